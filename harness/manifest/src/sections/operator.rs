//! Reading `operator` and `observations`: what can be done and read from outside.

use indexmap::IndexMap;
use rehearsal_core::ids::RoleName;

use super::command::{Command, CommandKeys, read_command};
use super::totals::{Claim, ClaimKeys, read_claim};
use crate::error::problem::Defect;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::named_things;
use crate::values::json_path::PathStep;
use crate::values::noun::Noun;
use crate::values::route::{RouteFault, split_request};
use crate::values::template::Template;
use crate::yaml::node::Node;

/// The role under which operator commands appear: stages may be bound to it.
pub const OPERATOR: &str = ObservationKeys::OPERATOR;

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
                CommandKeys::ALL,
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

keys! {
    ObservationKeys: "observation", "What can be read about one message";

    /// With `query`: the database.
    DEPENDENCY(ClaimKeys::DEPENDENCY) {
        shape: Text,
        default: Described("required with `query`"),
        example: "database",
    }
    /// One value by query; `$1` is the job id.
    QUERY(ClaimKeys::QUERY) {
        shape: Text,
        default: Unset,
        example: "select state from orders where id = $1::uuid",
    }
    /// An operator command that prints JSON.
    OPERATOR("operator") { shape: Text, default: Unset, example: "show" }
    /// With `operator`: where in its output.
    PATH("path") { shape: Text, default: Described("required with `operator`"), example: "$.label" }
    /// With `query` and `operator`: whether the value is base64 of the real one.
    BASE64("base64") { shape: Flag, default: Literal("false"), example: "true" }
    /// A process that is asked; it listens.
    PROCESS("process") { shape: Text, default: Unset, example: "api" }
    /// With `process`: GET this path, a template.
    REQUEST("request") {
        shape: Text,
        default: Described("required with `process`"),
        example: "/orders/${message.job}",
    }
    /// With `process`: where in its answer.
    JSON("json") { shape: Text, default: Described("required with `process`"), example: "$.state" }
}

fn read_observation<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Observation> {
    let table = Table::read(
        cx,
        node,
        ObservationKeys::ALL,
        format!("observation `{name}`"),
    )?;
    let (key, _) = table.exactly_one(
        cx,
        &[
            ObservationKeys::QUERY,
            ObservationKeys::OPERATOR,
            ObservationKeys::PROCESS,
        ],
    )?;
    match key {
        ObservationKeys::QUERY => {
            table.refuse(cx, &[ObservationKeys::PATH], "an observation by `operator`");
            table.refuse(
                cx,
                &[ObservationKeys::REQUEST, ObservationKeys::JSON],
                "an observation by `process`",
            );
            let claim = read_claim(cx, &table, (1, 1));
            let base64 = table.flag(cx, ObservationKeys::BASE64);
            Some(Observation::Query {
                claim: claim?,
                base64: base64?,
            })
        }
        ObservationKeys::OPERATOR => {
            table.refuse(
                cx,
                &[ObservationKeys::DEPENDENCY],
                "an observation by `query`",
            );
            table.refuse(
                cx,
                &[ObservationKeys::REQUEST, ObservationKeys::JSON],
                "an observation by `process`",
            );
            let command =
                table
                    .need_text(cx, ObservationKeys::OPERATOR)
                    .and_then(|(command, span)| {
                        let known = cx.names.operator.clone();
                        cx.one_of(span, Noun::OperatorCommand, command, &known)?;
                        Some(command.to_owned())
                    });
            let path = table.need_json_path(cx, ObservationKeys::PATH);
            let base64 = table.flag(cx, ObservationKeys::BASE64);
            Some(Observation::Operator {
                command: command?,
                path: path?,
                base64: base64?,
            })
        }
        _ => {
            table.refuse(
                cx,
                &[ObservationKeys::DEPENDENCY],
                "an observation by `query`",
            );
            table.refuse(
                cx,
                &[ObservationKeys::PATH, ObservationKeys::BASE64],
                "an observation by `operator`",
            );
            read_request_observation(cx, &table)
        }
    }
}

/// Reads an observation that sends a GET request to a process.
fn read_request_observation<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Observation> {
    let role = table
        .need_text(cx, ObservationKeys::PROCESS)
        .and_then(|(role, span)| {
            cx.listening(span, role, &table.title)?;
            Some(RoleName::new(role))
        });
    let path = table
        .need_text(cx, ObservationKeys::REQUEST)
        .and_then(|(written, span)| {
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
    let json = table.need_json_path(cx, ObservationKeys::JSON);
    Some(Observation::Request {
        role: role?,
        path: path?,
        json: json?,
    })
}
