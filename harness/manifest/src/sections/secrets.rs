//! Reads `secrets`: the values that logs and reports must not contain.

use rehearsal_core::redact::Source;

use super::explore::read_texts;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::yaml::node::Node;

/// The names of the environment variables, columns, headers and JSON fields that hold sensitive
/// values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Secrets(pub(crate) Vec<(Source, String)>);

keys! {
    SecretsKeys: "secrets", "Values to keep out of reports";

    /// Environment variables whose values are replaced with `***`. This applies to every command
    /// and container. Variables with the usual names, such as `*_TOKEN`, need not be listed.
    ENVIRONMENT("environment") {
        shape: List(&Text),
        default: Described("none"),
        example: "[API_TOKEN]",
    }
    /// Columns whose values are stored as digests. Write `table.column`, or `column` for all
    /// tables. If an `INSERT` has no column list, all of its values are stored as digests.
    COLUMNS("columns") {
        shape: List(&Text),
        default: Described("none"),
        example: "[users.password_hash]",
    }
    /// HTTP request headers, AMQP headers and SQS message attributes whose values are stored as
    /// digests. Case is ignored.
    HEADERS("headers") {
        shape: List(&Text),
        default: Described("none"),
        example: "[Authorization]",
    }
    /// JSON members whose values are stored as digests. The names match at any depth.
    MEMBERS("members") { shape: List(&Text), default: Described("none"), example: "[card_number]" }
}

pub(crate) fn read_secrets<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Secrets> {
    let table = Table::read(cx, node, SecretsKeys::ALL, "`secrets`")?;
    let lists = [
        (SecretsKeys::ENVIRONMENT, Source::Variable),
        (SecretsKeys::COLUMNS, Source::Column),
        (SecretsKeys::HEADERS, Source::Header),
        (SecretsKeys::MEMBERS, Source::Member),
    ]
    .map(|(key, source)| (source, read_texts(cx, &table, key, |_, _, _| Some(()))));
    let mut names = Vec::new();
    for (source, list) in lists {
        names.extend(list?.into_iter().map(|name| (source, name)));
    }
    Some(Secrets(names))
}
