//! Reading `profiles`: options of a run under one name.

use rehearsal_core::driver::DRIVERS;

use crate::keys::{Shape, keys};
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{choice, list, named_things, number, scalar, wrong_type};
use crate::values::noun::Noun;
use crate::yaml::node::{Node, Value};

/// Options of a run under one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    pub name: String,
    /// Each option with its values; flags are `true` or `false`.
    pub options: Vec<(String, Vec<String>)>,
}

/// Options that count from 1.
const COUNTS: [&str; 3] = [
    ProfileKeys::JOBS,
    ProfileKeys::FAIL_FAST,
    ProfileKeys::REPEAT,
];

/// More of anything than this is a slip of the pen.
const MOST: u64 = 100_000;

keys! {
    ProfileKeys: "profile", "Options of a run";

    /// Only scenarios with these tags; of several, all must hold.
    TAGS("tags") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("all"),
        example: "not @slow",
    }
    /// Only scenarios whose name matches one of these.
    NAME("name") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("all"),
        example: "[K9, K10]",
    }
    /// Only the K-th of N shares.
    SHARD("shard") { shape: Text, default: Described("all"), example: "1/3" }
    /// In which order they start: `defined`, or `random:SEED`.
    ORDER("order") { shape: Text, default: Literal("defined"), example: "random:7" }
    /// How many scenarios run side by side.
    JOBS("jobs") {
        shape: Integer,
        default: Described("two for each core, up to four more while one is idle"),
        example: "2",
    }
    /// After how many that did not pass no further one starts.
    FAIL_FAST("fail_fast") { shape: Integer, default: Described("never"), example: "1" }
    /// How often each scenario runs.
    REPEAT("repeat") { shape: Integer, default: Literal("1"), example: "5" }
    /// Further reports.
    REPORT("report") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("none"),
        example: "[junit=target/junit.xml]",
    }
    /// What stays of scenarios that passed: `all`, `failed` or `none`.
    KEEP("keep") { shape: Text, default: Literal("failed"), example: "none" }
    /// Where each run gets a directory.
    REPORTS("reports") { shape: Text, default: Literal("reports"), example: "target/reports" }
    /// Whether to wait for what happens by itself.
    REAL_TIME("real_time") { shape: Flag, default: Literal("false"), example: "true" }
    /// How processes are run.
    DRIVER("driver") {
        shape: Words(DRIVERS),
        default: Described("as `driver` says"),
        example: "containers",
    }
    /// Where every random choice comes from.
    SEED("seed") { shape: Integer, default: Literal("1"), example: "42" }
    /// Whether totals of scenarios that passed are shown.
    VERBOSE("verbose") { shape: Flag, default: Literal("false"), example: "true" }
    /// Whether nothing but what did not pass is shown.
    QUIET("quiet") { shape: Flag, default: Literal("false"), example: "true" }
    /// Whether to use colours: `auto`, `always` or `never`.
    COLOR("color") {
        shape: Words(&["auto", "always", "never"]),
        default: Literal("auto"),
        example: "never",
    }
}

pub(crate) fn read_profiles<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Vec<Profile>> {
    let entries = named_things(cx, node, "`profiles`", Noun::Profile, &[])?;
    let profiles: Vec<_> = entries
        .into_iter()
        .map(|(name, node)| {
            let table = Table::read(cx, node, ProfileKeys::ALL, format!("profile `{name}`"))?;
            let options: Vec<_> = ProfileKeys::ALL
                .names
                .iter()
                .filter_map(|&key| Some((key, table.get(key)?)))
                .map(|(key, node)| Some((key.to_owned(), read_option(cx, &table, key, node)?)))
                .collect();
            let options: Option<Vec<_>> = options.into_iter().collect();
            Some(Profile {
                name: name.to_owned(),
                options: options?,
            })
        })
        .collect();
    profiles.into_iter().collect()
}

fn read_option<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &'static str,
    node: &'n Node,
) -> Option<Vec<String>> {
    let what = table.what(key);
    let shape = &ProfileKeys::ALL.key(key).shape;
    if matches!(shape, Shape::Flag) {
        return match node.value {
            Value::Flag(flag, _) => Some(vec![flag.to_string()]),
            _ => wrong_type(cx, node, what, "true or false"),
        };
    }
    if COUNTS.contains(&key) {
        return Some(vec![number(cx, node, what, (1, MOST))?.to_string()]);
    }
    if matches!(shape, Shape::AnyOf(_)) && matches!(node.value, Value::List(_)) {
        let items = list(cx, node, &what)?.iter();
        let values: Vec<_> = items.map(|item| scalar(cx, item, &what)).collect();
        let values: Option<Vec<_>> = values.into_iter().collect();
        return Some(values?.into_iter().map(str::to_owned).collect());
    }
    let written = scalar(cx, node, &what)?;
    let Shape::Words(known) = shape else {
        return Some(vec![written.to_owned()]);
    };
    choice(cx, node.span, what, written, known).map(|choice| vec![choice.to_owned()])
}
