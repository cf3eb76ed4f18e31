//! Reads `profiles`. A profile is a named set of options for `rehearse run`.

use rehearsal_core::driver::DRIVERS;

use crate::error::problem::Expected;
use crate::keys::{ValueType, keys};
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{child_path, choice, list, named_entries, number, scalar, wrong_type};
use crate::values::noun::Noun;
use crate::yaml::node::{Node, Value};

/// A named set of options for `rehearse run`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    pub name: String,
    /// The name of each option, paired with its values. A boolean option has the single value
    /// `true` or `false`.
    pub options: Vec<(String, Vec<String>)>,
}

/// The options that must be positive integers.
const COUNTS: [&str; 3] = [
    ProfileKeys::JOBS,
    ProfileKeys::FAIL_FAST,
    ProfileKeys::REPEAT,
];

/// The maximum value of the options in [`COUNTS`]. A larger value is probably a typo.
const MAX_COUNT: u64 = 100_000;

keys! {
    ProfileKeys: "profile", "Profiles";

    /// Runs only scenarios that match all of these tag expressions.
    TAGS("tags") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("all"),
        example: "not @slow",
    }
    /// Runs only scenarios whose name matches one of these patterns.
    NAME("name") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("all"),
        example: "[K9, K10]",
    }
    /// Runs only shard K of N, written as `K/N`.
    SHARD("shard") { shape: Text, default: Described("all"), example: "1/3" }
    /// The order in which scenarios start: `defined` or `random:SEED`.
    ORDER("order") { shape: Text, default: Literal("defined"), example: "random:7" }
    /// The number of scenarios to run in parallel.
    JOBS("jobs") {
        shape: Integer,
        default: Described("two per core, plus up to four more when a core is idle"),
        example: "2",
    }
    /// Stops starting new scenarios after this many have not passed.
    FAIL_FAST("fail_fast") { shape: Integer, default: Described("never"), example: "1" }
    /// The number of times to run each scenario.
    REPEAT("repeat") { shape: Integer, default: Literal("1"), example: "5" }
    /// Additional reports to write, each as `FORMAT=PATH`.
    REPORT("report") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("none"),
        example: "[junit=target/junit.xml]",
    }
    /// The scenarios whose files are kept after the run: `all`, `failed` or `none`.
    KEEP("keep") { shape: Text, default: Literal("failed"), example: "none" }
    /// The directory in which each run creates its report directory.
    REPORTS("reports") { shape: Text, default: Literal("reports"), example: "target/reports" }
    /// Waits for timeouts to expire in real time instead of skipping ahead.
    REAL_TIME("real_time") { shape: Flag, default: Literal("false"), example: "true" }
    /// The way processes are run: `processes` or `containers`.
    DRIVER("driver") {
        shape: Words(DRIVERS),
        default: Described("the top-level `driver`"),
        example: "containers",
    }
    /// The seed for the random number generator.
    SEED("seed") { shape: Integer, default: Literal("1"), example: "42" }
    /// Shows SQL statements in full, and the totals of scenarios that passed.
    VERBOSE("verbose") { shape: Flag, default: Literal("false"), example: "true" }
    /// Shows only scenarios that did not pass.
    QUIET("quiet") { shape: Flag, default: Literal("false"), example: "true" }
    /// Controls colored output: `auto`, `always` or `never`.
    COLOR("color") {
        shape: Words(&["auto", "always", "never"]),
        default: Literal("auto"),
        example: "never",
    }
}

pub(crate) fn read_profiles<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Vec<Profile>> {
    let entries = named_entries(cx, node, "`profiles`", Noun::Profile, &[])?;
    let profiles: Vec<_> = entries
        .into_iter()
        .map(|(name, node)| {
            let table = Table::read(cx, node, ProfileKeys::ALL, child_path("`profiles`", name))?;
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
    let key_path = table.key_path(key);
    let shape = &ProfileKeys::ALL.key(key).shape;
    if matches!(shape, ValueType::Flag) {
        return match node.value {
            Value::Flag(flag, _) => Some(vec![flag.to_string()]),
            _ => wrong_type(cx, node, key_path, Expected::Boolean),
        };
    }
    if COUNTS.contains(&key) {
        return Some(vec![
            number(cx, node, key_path, (1, MAX_COUNT))?.to_string(),
        ]);
    }
    if matches!(shape, ValueType::AnyOf(_)) && matches!(node.value, Value::List(_)) {
        let items = list(cx, node, &key_path)?.iter();
        let values: Vec<_> = items.map(|item| scalar(cx, item, &key_path)).collect();
        let values: Option<Vec<_>> = values.into_iter().collect();
        return Some(values?.into_iter().map(str::to_owned).collect());
    }
    let written = scalar(cx, node, &key_path)?;
    let ValueType::Words(known) = shape else {
        return Some(vec![written.to_owned()]);
    };
    choice(cx, node.span, key_path, written, known).map(|choice| vec![choice.to_owned()])
}
