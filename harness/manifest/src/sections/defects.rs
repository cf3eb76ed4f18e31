//! Reading `defects`: what a team builds into its own system on purpose, to see whether its
//! suite notices.

use std::collections::BTreeMap;
use std::path::PathBuf;

use indexmap::IndexMap;

use super::command::{COMMAND_LIST, Command, read_commands};
use super::container::read_plain_environment;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{list, named, scalar, text};
use crate::yaml::node::{Node, Value};

/// Stands in an environment for the defect's own name.
const NAME: &str = "${mutant}";

/// Defects of one's own, as the manifest describes them.
#[derive(Clone, Debug, Default)]
pub struct Defects {
    /// What builds the system with all of them in it, instead of `build`.
    pub build: Option<Vec<Command>>,
    /// What every process of a system with a defect gets. `${mutant}` is its name.
    pub environment: BTreeMap<String, String>,
    /// A file with further ones, relative to the manifest.
    pub file: Option<PathBuf>,
    /// By name.
    pub named: IndexMap<String, OwnDefect>,
}

/// One defect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnDefect {
    /// What is wrong with the system then, in a sentence.
    pub what: Option<String>,
    /// The rules that it breaks, as the team numbers or calls them.
    pub rules: Vec<String>,
    /// What every process gets; none: as it stands for all.
    pub environment: Option<BTreeMap<String, String>>,
    /// Command lines that build the system with this defect alone.
    pub build: Option<Vec<String>>,
    /// Whether `prepare` runs with it too: what it changes is in the database from the start.
    pub prepares: bool,
    /// The scenarios that are meant to see it: `features/brake.feature`, a line of one, or
    /// `brake: a part of a name`.
    pub scenarios: Vec<String>,
}

impl Defects {
    /// The variables that switch a defect on.
    pub fn variables(&self, name: &str, defect: &OwnDefect) -> BTreeMap<String, String> {
        let variables = defect.environment.as_ref().unwrap_or(&self.environment);
        variables
            .iter()
            .map(|(variable, value)| (variable.clone(), value.replace(NAME, name)))
            .collect()
    }
}

keys! {
    DefectsKeys: "defects", "What is wrong on purpose";

    /// Commands that build the system with all defects in it, instead of `build`.
    BUILD("build") {
        shape: COMMAND_LIST,
        default: Described("`build`"),
        example: "[cargo build --features defects]",
    }
    /// What every process of a system with a defect gets; `${mutant}` is its name.
    ENVIRONMENT("environment") {
        shape: Map(&Scalar),
        default: Described("none"),
        example: r#"{ DEFECT: "${mutant}" }"#,
    }
    /// A file with further defects, each as under `named`; relative to the manifest.
    FILE("file") { shape: Text, default: Described("none"), example: "defects.yaml" }
    /// Defects by name. See `defect`.
    NAMED("named") { shape: Map(&Table(DefectKeys::ALL)), default: Described("none") }
}

pub(crate) fn read_defects<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Defects> {
    let table = Table::read(cx, node, DefectsKeys::ALL, "`defects`")?;
    let build = match table.get(DefectsKeys::BUILD) {
        None => Some(None),
        Some(node) => {
            let what = table.what(DefectsKeys::BUILD);
            read_commands(cx, node, &what, &Placeholders::of_build()).map(Some)
        }
    };
    let environment = match table.get(DefectsKeys::ENVIRONMENT) {
        None => Some(BTreeMap::new()),
        Some(node) => read_plain_environment(cx, node, &table.what(DefectsKeys::ENVIRONMENT)),
    };
    let file = table.text(cx, DefectsKeys::FILE);
    let named = match table.get(DefectsKeys::NAMED) {
        None => Some(IndexMap::new()),
        Some(node) => read_named_defects(cx, node),
    };
    Some(Defects {
        build: build?,
        environment: environment?,
        file: file?.map(|(file, _)| PathBuf::from(file)),
        named: named?,
    })
}

pub(crate) fn read_named_defects<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<String, OwnDefect>> {
    let defects: Vec<_> = named(cx, node, "the defects")?
        .into_iter()
        .map(|(name, _, node)| Some((name.to_owned(), read_defect(cx, name, node)?)))
        .collect();
    defects.into_iter().collect()
}

keys! {
    DefectKeys: "defect", "One of them";

    /// What is wrong then, in a sentence.
    DESCRIPTION("description") {
        shape: Text,
        default: Described("none"),
        example: "A job is named before it is durable.",
    }
    /// The rules of the system that it breaks: numbers or words.
    RULES("rules") { shape: List(&Scalar), default: Described("none"), example: "[1, submit]" }
    /// What every process gets.
    ENVIRONMENT("environment") {
        shape: Map(&Scalar),
        default: Described("as under `defects`"),
        example: "{ EARLY: 1 }",
    }
    /// Command lines that build the system with this defect alone.
    BUILD("build") {
        shape: COMMAND_LIST,
        default: Described("as under `defects`"),
        example: "[make early]",
    }
    /// Whether `prepare` runs with it too: what it changes stands in the database from the start.
    /// Such a defect gets servers of its own.
    PREPARES("prepares") { shape: Flag, default: Literal("false"), example: "true" }
    /// The scenarios meant to see it: a feature, a line of one, or `FEATURE: PART OF A NAME`. All
    /// others are tried only where these do not.
    SCENARIOS("scenarios") {
        shape: List(&Text),
        default: Described("none"),
        example: r#"["submission: told early"]"#,
    }
}

fn read_defect<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<OwnDefect> {
    let table = Table::read(cx, node, DefectKeys::ALL, format!("defect `{name}`"))?;
    let what = table.text(cx, DefectKeys::DESCRIPTION);
    let environment = match table.get(DefectKeys::ENVIRONMENT) {
        None => Some(None),
        Some(node) => {
            read_plain_environment(cx, node, &table.what(DefectKeys::ENVIRONMENT)).map(Some)
        }
    };
    let rules = read_list(cx, &table, DefectKeys::RULES);
    let build = match table.get(DefectKeys::BUILD) {
        None => Some(None),
        Some(_) => read_list(cx, &table, DefectKeys::BUILD).map(Some),
    };
    let prepares = table.flag(cx, DefectKeys::PREPARES);
    let scenarios = read_list(cx, &table, DefectKeys::SCENARIOS);
    Some(OwnDefect {
        what: what?.map(|(what, _)| what.to_owned()),
        rules: rules?,
        environment: environment?,
        build: build?,
        prepares: prepares?,
        scenarios: scenarios?,
    })
}

/// A list of texts or numbers; one alone needs no list.
fn read_list<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &'static str,
) -> Option<Vec<String>> {
    let Some(node) = table.get(key) else {
        return Some(Vec::new());
    };
    let what = table.what(key);
    if matches!(node.value, Value::Text(_)) {
        return Some(vec![text(cx, node, &what)?.to_owned()]);
    }
    let items: Vec<_> = list(cx, node, &what)?
        .iter()
        .map(|item| scalar(cx, item, &what).map(str::to_owned))
        .collect();
    items.into_iter().collect()
}
