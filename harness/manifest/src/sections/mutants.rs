//! Reads `mutants`: deliberate bugs that a good test suite should catch.

use std::collections::BTreeMap;
use std::path::PathBuf;

use indexmap::IndexMap;

use super::command::{COMMAND_LIST, Command, read_commands};
use super::container::read_plain_environment;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{child_path, list, mapping, read_each, scalar, text};
use crate::yaml::node::{Node, Value};

/// The placeholder that stands for the mutant's name in the value of an environment variable.
const NAME_PLACEHOLDER: &str = "${mutant}";

/// The `mutants` section.
#[derive(Clone, Debug, Default)]
pub struct Mutants {
    /// Commands that build the system with all mutants compiled in. They replace the top-level
    /// `build`.
    pub build: Option<Vec<Command>>,
    /// The environment variables that enable a mutant in every process. `${mutant}` is replaced by
    /// the mutant's name.
    pub environment: BTreeMap<String, String>,
    /// The path of a file that defines more mutants, relative to the manifest's directory.
    pub file: Option<PathBuf>,
    pub named: IndexMap<String, CodeMutant>,
}

/// A deliberate bug in the system's code.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CodeMutant {
    /// A one-sentence description of the bug.
    pub description: Option<String>,
    /// The design requirements that this bug violates, by number or name. The user defines these rules;
    /// they are not the harness's built-in rules.
    pub rules: Vec<String>,
    /// Variables that replace [`Mutants::environment`] for this mutant.
    pub environment: Option<BTreeMap<String, String>>,
    /// Command lines that build the system with only this mutant.
    pub build: Option<Vec<String>>,
    /// Whether the mutant must also be enabled while the `prepare` commands run.
    pub prepares: bool,
    /// The scenarios that should catch this mutant. Each entry is a feature file, `FILE:LINE` or
    /// `FEATURE: PART OF A NAME`.
    pub scenarios: Vec<String>,
}

impl Mutants {
    /// Returns the environment variables that enable a mutant.
    pub fn variables(&self, name: &str, mutant: &CodeMutant) -> BTreeMap<String, String> {
        let variables = mutant.environment.as_ref().unwrap_or(&self.environment);
        variables
            .iter()
            .map(|(variable, value)| (variable.clone(), value.replace(NAME_PLACEHOLDER, name)))
            .collect()
    }
}

keys! {
    MutantsKeys: "mutants", "Mutation testing";

    /// Commands that build the system with all mutants compiled in. They replace the top-level
    /// `build`.
    BUILD("build") {
        shape: COMMAND_LIST,
        default: Described("the top-level `build`"),
        example: "[cargo build --features mutants]",
    }
    /// Environment variables that enable a mutant in every process. `${mutant}` is replaced by the
    /// mutant's name.
    ENVIRONMENT("environment") {
        shape: Map(&Scalar),
        default: Described("none"),
        example: r#"{ MUTANT: "${mutant}" }"#,
    }
    /// A file with more mutants, in the same format as `named`. The path is relative to the
    /// manifest.
    FILE("file") { shape: Text, default: Described("none"), example: "mutants.yaml" }
    /// The mutants, by name. See `mutant`.
    NAMED("named") { shape: Map(&Table(MutantKeys::ALL)), default: Described("none") }
}

pub(crate) fn read_mutants<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Mutants> {
    let table = Table::read(cx, node, MutantsKeys::ALL, "`mutants`")?;
    let build = table.if_set(cx, MutantsKeys::BUILD, |cx, node, path| {
        read_commands(cx, node, path, &Placeholders::for_build())
    });
    let environment = table.or_default(cx, MutantsKeys::ENVIRONMENT, read_plain_environment);
    let file = table.text(cx, MutantsKeys::FILE);
    let named = table.or_default(cx, MutantsKeys::NAMED, read_named_mutants);
    Some(Mutants {
        build: build?,
        environment: environment?,
        file: file?.map(|(file, _)| PathBuf::from(file)),
        named: named?,
    })
}

pub(crate) fn read_named_mutants<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
) -> Option<IndexMap<String, CodeMutant>> {
    read_each(mapping(cx, node, title)?, |(name, _, node)| {
        Some((
            name.to_owned(),
            read_mutant(cx, &child_path(title, name), node)?,
        ))
    })
}

keys! {
    MutantKeys: "mutant", "Mutants";

    /// A one-sentence description of the bug.
    DESCRIPTION("description") {
        shape: Text,
        default: Described("none"),
        example: "The API returns a job ID before the job is committed.",
    }
    /// The numbers or names of your own design requirements that this bug violates.
    RULES("rules") { shape: List(&Scalar), default: Described("none"), example: "[1, submit]" }
    /// Environment variables that enable this mutant in every process.
    ENVIRONMENT("environment") {
        shape: Map(&Scalar),
        default: Described("`mutants.environment`"),
        example: "{ EARLY: 1 }",
    }
    /// Commands that build the system with only this mutant.
    BUILD("build") {
        shape: COMMAND_LIST,
        default: Described("`mutants.build`"),
        example: "[make early]",
    }
    /// Set this if the mutant changes the `prepare` commands, such as a migration. The mutant then
    /// runs with its own servers.
    PREPARES("prepares") { shape: Flag, default: Literal("false"), example: "true" }
    /// The scenarios that should catch this mutant. Each entry is a feature file, `FILE:LINE`, or
    /// `FEATURE: PART OF A NAME`. Other scenarios run only if these miss the mutant.
    SCENARIOS("scenarios") {
        shape: List(&Text),
        default: Described("none"),
        example: r#"["submission: early reply"]"#,
    }
}

fn read_mutant<'n>(cx: &mut Context<'n>, title: &str, node: &'n Node) -> Option<CodeMutant> {
    let table = Table::read(cx, node, MutantKeys::ALL, title)?;
    let description = table.text(cx, MutantKeys::DESCRIPTION);
    let environment = table.if_set(cx, MutantKeys::ENVIRONMENT, read_plain_environment);
    let rules = read_list(cx, &table, MutantKeys::RULES);
    let build = match table.get(MutantKeys::BUILD) {
        None => Some(None),
        Some(_) => read_list(cx, &table, MutantKeys::BUILD).map(Some),
    };
    let prepares = table.flag(cx, MutantKeys::PREPARES);
    let scenarios = read_list(cx, &table, MutantKeys::SCENARIOS);
    Some(CodeMutant {
        description: description?.map(|(text, _)| text.to_owned()),
        rules: rules?,
        environment: environment?,
        build: build?,
        prepares: prepares?,
        scenarios: scenarios?,
    })
}

/// Reads a list of scalars, or a single string.
fn read_list<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &'static str,
) -> Option<Vec<String>> {
    let Some(node) = table.get(key) else {
        return Some(Vec::new());
    };
    let key_path = table.key_path(key);
    if matches!(node.value, Value::Text(_)) {
        return Some(vec![text(cx, node, &key_path)?.to_owned()]);
    }
    read_each(list(cx, node, &key_path)?, |item| {
        scalar(cx, item, &key_path).map(str::to_owned)
    })
}
