//! Reading `operator` and `observations`: what can be done and read from outside.

use indexmap::IndexMap;
use rehearsal_core::ids::RoleName;

use super::Claim;
use super::Command;
use super::PathStep;
use super::Template;
use super::command::read_command;
use super::context::Context;
use super::keys;
use super::node::Node;
use super::noun::Noun;
use super::placeholders::Placeholders;
use super::problem::Defect;
use super::route::{RouteFault, split_request};
use super::table::Table;
use super::totals::read_claim;
use super::value::named_things;

/// The role under which operator commands appear: stages may be bound to it.
pub const OPERATOR: &str = "operator";

/// What an operator can do.
#[derive(Clone, Debug)]
pub struct OperatorCommand {
    /// The command; may name `${message.job}` and `${argument}`.
    pub command: Command,
}

/// What can be read about one message.
#[derive(Clone, Debug)]
pub enum Observation {
    /// One value by query; `$1` is the job id.
    Query {
        /// The query.
        claim: Claim,
        /// Whether the value is base64 of the real one.
        base64: bool,
    },
    /// A member of the JSON that an operator command prints.
    Operator {
        /// The command's name.
        command: String,
        /// Where in its output.
        path: Vec<PathStep>,
        /// Whether the value is base64 of the real one.
        base64: bool,
    },
    /// A member of the JSON that a process answers.
    Request {
        /// The process that is asked.
        role: RoleName,
        /// GET this path.
        path: Template,
        /// Where in its answer.
        json: Vec<PathStep>,
    },
}

pub(crate) fn read_operator<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<String, OperatorCommand>> {
    let entries = named_things(cx, node, "`operator`", Noun::OperatorCommand, &[])?;
    let placeholders = Placeholders::of_operator(&cx.names);
    let commands: Vec<_> = entries
        .into_iter()
        .map(|(name, node)| {
            let table = Table::read(
                cx,
                node,
                keys::COMMAND,
                format!("operator command `{name}`"),
            )?;
            let command = read_command(cx, &table, &placeholders)?;
            Some((name.to_owned(), OperatorCommand { command }))
        })
        .collect();
    commands.into_iter().collect()
}

pub(crate) fn read_observations<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<String, Observation>> {
    let entries = named_things(cx, node, "`observations`", Noun::Observation, &[])?;
    let observations: Vec<_> = entries
        .into_iter()
        .map(|(name, node)| Some((name.to_owned(), read_observation(cx, name, node)?)))
        .collect();
    observations.into_iter().collect()
}

fn read_observation<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Observation> {
    let table = Table::read(cx, node, keys::OBSERVATION, format!("observation `{name}`"))?;
    let (key, _) = table.exactly_one(cx, &["query", "operator", "process"])?;
    match key {
        "query" => {
            table.refuse(cx, &["path"], "an observation by `operator`");
            table.refuse(cx, &["request", "json"], "an observation by `process`");
            let claim = read_claim(cx, &table, (1, 1));
            let base64 = table.flag(cx, "base64", false);
            Some(Observation::Query {
                claim: claim?,
                base64: base64?,
            })
        }
        "operator" => {
            table.refuse(cx, &["dependency"], "an observation by `query`");
            table.refuse(cx, &["request", "json"], "an observation by `process`");
            let command = table.need_text(cx, "operator").and_then(|(command, span)| {
                let known = cx.names.operator.clone();
                cx.one_of(span, Noun::OperatorCommand, command, &known)?;
                Some(command.to_owned())
            });
            let path = table.need_json_path(cx, "path");
            let base64 = table.flag(cx, "base64", false);
            Some(Observation::Operator {
                command: command?,
                path: path?,
                base64: base64?,
            })
        }
        _ => {
            table.refuse(cx, &["dependency"], "an observation by `query`");
            table.refuse(cx, &["path", "base64"], "an observation by `operator`");
            let role = table.need_text(cx, "process").and_then(|(role, span)| {
                cx.listening(span, role, &table.title)?;
                Some(RoleName::new(role))
            });
            let path = table.need_text(cx, "request").and_then(|(written, span)| {
                let path = match written.strip_prefix('/') {
                    Some(_) => Ok(written),
                    None => match split_request(written) {
                        Ok(("GET", path)) => Ok(path),
                        Ok((method, _)) => Err(RouteFault::NotGet(method.to_owned())),
                        Err(fault) => Err(fault),
                    },
                };
                match path {
                    Ok(path) => cx.template(span, path, &Placeholders::of_observation()),
                    Err(fault) => {
                        cx.report(
                            span,
                            Defect::Route {
                                written: written.to_owned(),
                                fault,
                            },
                        );
                        None
                    }
                }
            });
            let json = table.need_json_path(cx, "json");
            Some(Observation::Request {
                role: role?,
                path: path?,
                json: json?,
            })
        }
    }
}
