//! Reads the `operator` and `observations` sections. Operator commands let a scenario act as a
//! human operator. Observations let a scenario read a value from the system.

use indexmap::IndexMap;
use rehearsal_core::ids::RoleName;

use super::command::{Command, CommandKeys, read_command, reject_inputs};
use super::totals::{QueryKeys, QueryLimits, SqlQuery, read_query};
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{child_path, named_entries, read_each};
use crate::values::json_path::PathStep;
use crate::values::noun::Noun;
use crate::values::route::{RouteError, split_request};
use crate::values::template::Template;
use crate::yaml::node::Node;

/// The role name that operator commands run under. A stage's `process` key can be set to this name.
pub const OPERATOR: &str = ObservationKeys::OPERATOR;

/// A command that an operator can run.
#[derive(Clone, Debug)]
pub struct OperatorCommand {
    /// The command, which can use `${message.job}` and `${argument}`.
    pub command: Command,
}

/// A way to look up a value for one message.
#[derive(Clone, Debug)]
pub enum Observation {
    /// An SQL query that takes the job ID as `$1` and returns one value.
    Query {
        query: SqlQuery,
        /// Whether the value must be decoded from base64.
        base64: bool,
    },
    /// A value in the JSON output of an operator command.
    Operator {
        /// The name of the operator command.
        command: String,
        /// The JSON path of the value.
        path: Vec<PathStep>,
        /// Whether the value must be decoded from base64.
        base64: bool,
    },
    /// A value in the JSON response that a process returns for a GET request.
    Request {
        role: RoleName,
        /// The request path.
        path: Template,
        /// The JSON path of the value.
        json: Vec<PathStep>,
    },
}

pub(crate) fn read_operator<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<String, OperatorCommand>> {
    let entries = named_entries(cx, node, "`operator`", Noun::OperatorCommand, &[])?;
    let placeholders = Placeholders::for_operator(&cx.names);
    read_each(entries, |(name, node)| {
        let table = Table::read(cx, node, CommandKeys::ALL, child_path("`operator`", name))?;
        reject_inputs(cx, &table);
        let command = read_command(cx, &table, &placeholders)?;
        Some((name.to_owned(), OperatorCommand { command }))
    })
}

pub(crate) fn read_observations<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<String, Observation>> {
    let entries = named_entries(cx, node, "`observations`", Noun::Observation, &[])?;
    read_each(entries, |(name, node)| {
        Some((name.to_owned(), read_observation(cx, name, node)?))
    })
}

keys! {
    ObservationKeys: "observation", "Observations";

    /// With `query`: the database to query.
    DEPENDENCY(QueryKeys::DEPENDENCY) {
        shape: Text,
        default: Described("required with `query`"),
        example: "database",
    }
    /// An SQL query that returns one value. `$1` is the job ID.
    QUERY(QueryKeys::QUERY) {
        shape: Text,
        default: Unset,
        example: "select state from orders where id = $1::uuid",
    }
    /// The name of an operator command that prints JSON.
    OPERATOR("operator") { shape: Text, default: Unset, example: "show" }
    /// With `operator`: the JSON path of the value in the command's output.
    PATH("path") { shape: Text, default: Described("required with `operator`"), example: "$.label" }
    /// With `query` or `operator`: decodes the value from base64.
    BASE64("base64") { shape: Flag, default: Literal("false"), example: "true" }
    /// A listening process that returns the value over HTTP.
    PROCESS("process") { shape: Text, default: Unset, example: "api" }
    /// With `process`: the path to request with GET. It can contain placeholders.
    REQUEST("request") {
        shape: Text,
        default: Described("required with `process`"),
        example: "/orders/${message.job}",
    }
    /// With `process`: the JSON path of the value in the response.
    JSON("json") { shape: Text, default: Described("required with `process`"), example: "$.state" }
}

fn read_observation<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Observation> {
    let table = Table::read(
        cx,
        node,
        ObservationKeys::ALL,
        child_path("`observations`", name),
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
            table.reject(
                cx,
                &[ObservationKeys::PATH],
                "an observation with `operator`",
            );
            table.reject(
                cx,
                &[ObservationKeys::REQUEST, ObservationKeys::JSON],
                "an observation with `process`",
            );
            let query = read_query(cx, &table, QueryLimits::PER_JOB);
            let base64 = table.flag(cx, ObservationKeys::BASE64);
            Some(Observation::Query {
                query: query?,
                base64: base64?,
            })
        }
        ObservationKeys::OPERATOR => {
            table.reject(
                cx,
                &[ObservationKeys::DEPENDENCY],
                "an observation with `query`",
            );
            table.reject(
                cx,
                &[ObservationKeys::REQUEST, ObservationKeys::JSON],
                "an observation with `process`",
            );
            let command =
                table
                    .require_text(cx, ObservationKeys::OPERATOR)
                    .and_then(|(command, span)| {
                        let known = cx.names.operator.clone();
                        cx.check_name(span, Noun::OperatorCommand, command, &known)?;
                        Some(command.to_owned())
                    });
            let path = table.require_json_path(cx, ObservationKeys::PATH);
            let base64 = table.flag(cx, ObservationKeys::BASE64);
            Some(Observation::Operator {
                command: command?,
                path: path?,
                base64: base64?,
            })
        }
        _ => {
            table.reject(
                cx,
                &[ObservationKeys::DEPENDENCY],
                "an observation with `query`",
            );
            table.reject(
                cx,
                &[ObservationKeys::PATH, ObservationKeys::BASE64],
                "an observation with `operator`",
            );
            read_request_observation(cx, &table)
        }
    }
}

/// Reads an observation that sends a GET request to a process.
fn read_request_observation<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Observation> {
    let role = table
        .require_text(cx, ObservationKeys::PROCESS)
        .and_then(|(role, span)| {
            cx.check_listens(span, role, &table.title)?;
            Some(RoleName::new(role))
        });
    let path = table
        .require_text(cx, ObservationKeys::REQUEST)
        .and_then(|(written, span)| {
            let path = match written.strip_prefix('/') {
                Some(_) => Ok(written),
                None => match split_request(written) {
                    Ok(("GET", path)) => Ok(path),
                    Ok((method, _)) => Err(RouteError::NotGet(method.to_owned())),
                    Err(error) => Err(error),
                },
            };
            match path {
                Ok(path) => cx.template(span, path, &Placeholders::for_observation()),
                Err(error) => {
                    let kind = ManifestErrorKind::Route {
                        written: written.to_owned(),
                        error,
                    };
                    cx.fail(span, kind)
                }
            }
        });
    let json = table.require_json_path(cx, ObservationKeys::JSON);
    Some(Observation::Request {
        role: role?,
        path: path?,
        json: json?,
    })
}
