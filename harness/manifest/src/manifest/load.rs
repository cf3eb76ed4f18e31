//! Declares the top-level keys and builds a validated [`Manifest`] from a file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use indexmap::IndexMap;
use rehearsal_core::driver::DRIVERS;

use super::Manifest;
use super::names::{declared_names, has_build};
use super::saved::{SavedManifest, to_text};
use super::versions::Expanded;
use super::warnings::{subscriber_mismatches, unverified_totals, warnings};
use crate::error::problem::{ManifestErrorKind, ManifestProblem};
use crate::error::{InvalidManifest, ManifestError};
use crate::keys::keys;
use crate::presets::{self, PresetFiles};
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{choice, text, wrong_type};
use crate::sections::attempts::{AttemptsKeys, read_attempts};
use crate::sections::background::{BackgroundKeys, read_background};
use crate::sections::command::{COMMAND_LIST, Command, CommandKeys, PREPARE, read_commands};
use crate::sections::consumption::{ConsumptionKeys, read_consumption};
use crate::sections::dependencies::{DependencyKeys, read_dependencies};
use crate::sections::explore::{ExploreKeys, read_explore, read_texts};
use crate::sections::files::{FilesKeys, read_files};
use crate::sections::findings::{FindingsKeys, read_findings};
use crate::sections::limits::{LimitsKeys, read_limits};
use crate::sections::messages::{MessagesKeys, read_messages};
use crate::sections::mutants::{CodeMutant, MutantsKeys, read_mutants, read_named_mutants};
use crate::sections::network::{NetworkKeys, read_network};
use crate::sections::operator::{ObservationKeys, read_observations, read_operator};
use crate::sections::processes::{ProcessKeys, read_processes};
use crate::sections::rollout::{RolloutKeys, read_rollout};
use crate::sections::secrets::{SecretsKeys, read_secrets};
use crate::sections::settings::{SettingKeys, read_settings};
use crate::sections::stages::{StageKeys, read_stages};
use crate::sections::totals::{
    OrderKeys, TerminalKeys, TotalKeys, read_order, read_parked, read_stage_name, read_terminal,
    read_totals,
};
use crate::yaml::node::{Node, Value};
use crate::yaml::source::Source;

pub(super) fn read_mutants_file(
    path: &Path,
) -> Result<IndexMap<String, CodeMutant>, ManifestError> {
    let content = rehearsal_core::text::read(path).map_err(|source| ManifestError::Unreadable {
        path: path.to_owned(),
        source,
    })?;
    read_file(path, &content, FileKind::Mutants, |cx, node| {
        read_named_mutants(cx, node, "the mutants file")
    })
}

/// The supported version of the manifest format.
const VERSION: &str = "1";

keys! {
    RootKeys: "manifest", "Top-level keys";

    /// The version of the manifest format.
    VERSION("version") { shape: AnyOf(&[Integer, Word("1")]), default: Required, example: "1" }
    /// The name of the system under test.
    NAME("name") { shape: Text, default: Required, example: "shop" }
    /// Commands that build the system. They run in order, once before the first rehearsal. See
    /// `command`.
    BUILD("build") {
        shape: COMMAND_LIST,
        default: Described("none"),
        example: "[cargo build --quiet]",
    }
    /// Commands that set up a new database, such as migrations. They run once, before the first
    /// rehearsal. Each rehearsal then gets its own copy of the database. The commands can use the
    /// other dependencies too. Their S3 objects are kept, and their other writes are discarded. See
    /// `command`.
    PREPARE("prepare") {
        shape: COMMAND_LIST,
        default: Described("none"),
        example: r#"[{ command: [bin/shop, migrate], environment: { DATABASE_URL: "${database.url}" } }]"#,
    }
    /// The databases, queues and services that your processes connect to, by name. See
    /// `dependency`.
    DEPENDENCIES("dependencies") { shape: Map(&Table(DependencyKeys::ALL)), default: Required }
    /// The processes of your system, by name. They start in the order listed. See `process`.
    PROCESSES("processes") { shape: Map(&Table(ProcessKeys::ALL)), default: Required }
    /// Addresses that belong to no dependency. A connection to any other address is refused, and
    /// the verdict is `error`. See `network`.
    NETWORK("network") {
        shape: Table(NetworkKeys::ALL),
        default: Described("none"),
        example: "{ refuse: [sentry.io] }",
    }
    /// The real files that your processes may change. Each test has its own copy of the project, the
    /// home directory and `/tmp`, and any other write is refused. See `files`.
    FILES("files") {
        shape: Table(FilesKeys::ALL),
        default: Described("none"),
        example: "{ allow: [/var/log/shop] }",
    }
    /// The directories and installed packages that hold your application's code. Findings show
    /// lines in that code (docs/guides/explore.md). An empty list turns this off.
    SOURCE("source") {
        shape: List(&Text),
        default: Described("the manifest's directory, and the packages that the system's `name` or commands name"),
        example: "[../src, shop]",
    }
    /// Values that a scenario can override, by name. See `setting`.
    SETTINGS("settings") {
        shape: Map(&Table(SettingKeys::ALL)),
        default: Described("none"),
        example: "attempt limit: { default: 3 }",
    }
    /// Defines how to submit a message and how to find its ID in later calls. See `messages`.
    MESSAGES("messages") { shape: Table(MessagesKeys::ALL), default: Required }
    /// Named points in the processing of a message, which scenarios can refer to. `rehearse
    /// explore` does not need them. See `stage`.
    STAGES("stages") { shape: Map(&Table(StageKeys::ALL)), default: Described("none") }
    /// Counts that scenarios can check, by name. See `total`.
    TOTALS("totals") { shape: Map(&Table(TotalKeys::ALL)), default: Described("none") }
    /// The terminal states of a job, by name. Without them, only `rehearse explore` can detect a
    /// lost message, and every run prints a warning. See `terminal`.
    TERMINAL("terminal") {
        shape: Map(&Table(TerminalKeys::ALL)),
        default: Described("none"),
        example: "completed: { stage: packed }",
    }
    /// The stage that is reached when an operator replays a job. After each replay, the job may
    /// reach a terminal state once more.
    REPLAY("replay") { shape: Text, default: Described("none"), example: "replay: replayed" }
    /// Pairs of stages that each message must reach in a fixed order. See `order`.
    ORDER("order") {
        shape: List(&Table(OrderKeys::ALL)),
        default: Described("none"),
        example: "[{ stage: marked, after: accepted }]",
    }
    /// Stages at which a job leaves all queues and waits for an operator. A parked job does not
    /// count as lost, and its queue message may be deleted. If a process picks such jobs up from a
    /// table, declare that table as a queue instead (docs/reference/queues.md).
    PARKED("parked") { shape: List(&Text), default: Described("none"), example: "[unsendable]" }
    /// Defines how attempts are counted, and what must be stored when a job runs out of attempts.
    /// See `attempts`.
    ATTEMPTS("attempts") {
        shape: Table(AttemptsKeys::ALL),
        default: Described("not checked"),
        example: "{ started: attempts started }",
    }
    /// Operator commands that scenarios can run, by name. See `command`.
    OPERATOR("operator") {
        shape: Map(&Table(CommandKeys::ALL)),
        default: Described("none"),
        example: r#"show: { command: [bin/shop, show, "${message.job}"] }"#,
    }
    /// Values that scenarios can look up for a single message, by name. See `observation`.
    OBSERVATIONS("observations") {
        shape: Map(&Table(ObservationKeys::ALL)),
        default: Described("none"),
    }
    /// Background tasks, such as an outbox publisher, that must run before the system counts as
    /// idle. See `background`.
    BACKGROUND("background") {
        shape: AnyOf(&[Table(BackgroundKeys::ALL), List(&Table(BackgroundKeys::ALL))]),
        default: Described("none"),
    }
    /// Defines a consumer's concurrency limit and how it pauses. See `consumption`.
    CONSUMPTION("consumption") {
        shape: Table(ConsumptionKeys::ALL),
        default: Described("not checked"),
    }
    /// Sets the severity (`off`, `warn` or `fail`) of behavior that is not always a bug, such as
    /// redelivery. See `findings`.
    FINDINGS("findings") {
        shape: Table(FindingsKeys::ALL),
        default: Described("see `findings`"),
        example: "{ two_owners: fail }",
    }
    /// Differences from the fault-free runs that `rehearse explore` should accept. See `explore`.
    EXPLORE("explore") { shape: Table(ExploreKeys::ALL), default: Described("none") }
    /// How `rehearse rollout` deploys this version over an earlier one. See `rollout`.
    ROLLOUT("rollout") { shape: Table(RolloutKeys::ALL), default: Described("none") }
    /// Deliberate bugs that `rehearse mutate` uses to test your scenarios. See `mutants`.
    MUTANTS("mutants") { shape: Table(MutantsKeys::ALL), default: Described("none") }
    /// Timeouts. See `limits`.
    LIMITS("limits") { shape: Table(LimitsKeys::ALL), default: Described("see `limits`") }
    /// Runs your processes directly on this machine (`processes`) or in containers (`containers`).
    /// `--driver` overrides this.
    DRIVER("driver") { shape: Words(DRIVERS), default: Literal("processes"), example: "containers" }
    /// Values that logs and reports must not contain. See `secrets`.
    SECRETS("secrets") {
        shape: Table(SecretsKeys::ALL),
        default: Described("none"),
        example: "{ environment: [API_TOKEN] }",
    }
}

pub(super) fn read_manifest<'n>(
    cx: &mut Context<'n>,
    file: &'n Node,
    path: &Path,
) -> Option<Manifest> {
    let table = read_root(cx, file)?;
    // Read every section before the first `?`, so that one pass reports all errors. The order
    // matters for sections that leave something in `cx`. For example, `processes` checks its ports
    // against the addresses of `dependencies`.
    let name = table.require_text(cx, RootKeys::NAME);
    let build = table.optional(cx, RootKeys::BUILD, read_build);
    let prepare = table.optional(cx, RootKeys::PREPARE, read_prepare);
    let dependencies = table.required(cx, RootKeys::DEPENDENCIES, read_dependencies);
    let processes = table.required(cx, RootKeys::PROCESSES, read_processes);
    let network = table.optional(cx, RootKeys::NETWORK, read_network);
    let source = read_source(cx, &table);
    let settings = table.optional(cx, RootKeys::SETTINGS, read_settings);
    let messages = table.required(cx, RootKeys::MESSAGES, read_messages);
    let stages = table.optional(cx, RootKeys::STAGES, read_stages);
    let totals = table.optional(cx, RootKeys::TOTALS, read_totals);
    let terminal = table.optional(cx, RootKeys::TERMINAL, read_terminal);
    let replay = table.optional(cx, RootKeys::REPLAY, |cx, node| {
        read_stage_name(cx, node, "`replay`").map(Some)
    });
    let order = table.optional(cx, RootKeys::ORDER, read_order);
    let parked = table.optional(cx, RootKeys::PARKED, read_parked);
    let attempts = table.optional(cx, RootKeys::ATTEMPTS, |cx, node| {
        read_attempts(cx, node).map(Some)
    });
    let operator = table.optional(cx, RootKeys::OPERATOR, read_operator);
    let observations = table.optional(cx, RootKeys::OBSERVATIONS, read_observations);
    let background = table.optional(cx, RootKeys::BACKGROUND, read_background);
    let consumption = table.optional(cx, RootKeys::CONSUMPTION, |cx, node| {
        read_consumption(cx, node).map(Some)
    });
    let files = table.optional(cx, RootKeys::FILES, read_files);
    let findings = table.optional(cx, RootKeys::FINDINGS, read_findings);
    let explore = table.optional(cx, RootKeys::EXPLORE, read_explore);
    let rollout = table.optional(cx, RootKeys::ROLLOUT, read_rollout);
    let mutants = table.optional(cx, RootKeys::MUTANTS, read_mutants);
    let secrets = table.optional(cx, RootKeys::SECRETS, read_secrets);
    let limits = table.optional(cx, RootKeys::LIMITS, read_limits);
    let driver = read_driver(cx, &table);
    let dependencies = dependencies?;
    let processes = processes?;
    let background = background?;
    let (terminal, subscribers) = terminal.unzip();
    let file_name = path.display().to_string();
    let (warnings, unused_settings) = warnings(cx, &table, &dependencies, &processes, &file_name);
    let mut manifest = Manifest {
        path: path.to_owned(),
        root: cx.root.clone(),
        name: name?.0.to_owned(),
        build: build?,
        prepare: prepare?,
        dependencies,
        processes,
        settings: settings?,
        messages: messages?,
        stages: stages?,
        totals: totals?,
        terminal: terminal?,
        subscribers: subscribers?,
        replay: replay?,
        order: order?,
        parked: parked?,
        attempts: attempts?,
        operator: operator?,
        observations: observations?,
        background: background.tasks,
        settle: background.settle,
        consumption: consumption?,
        findings: findings?,
        explore: explore?,
        rollout: rollout?,
        mutants: mutants?,
        secrets: secrets?,
        env_values: std::mem::take(&mut cx.env_values),
        limits: limits?,
        driver: driver?,
        unused_settings,
        uses_scratch: cx.used_placeholders.contains("scratch"),
        network: network?,
        files: files?,
        source: source?,
        warnings,
        lint_errors: Vec::new(),
        queries: std::mem::take(&mut cx.queries),
        text: cx.source.masked(SecretsKeys::ALL.names),
        unmasked: cx.source.text().into(),
        text_digest: cx.source.digest(),
        versions: None,
        saved: SavedManifest::new(path, cx.written.clone(), cx.preset_files.clone()),
    };
    add_warnings(cx, &table, &mut manifest);
    Some(manifest)
}

#[expect(
    clippy::option_option,
    reason = "the outer `None` is an error, as in all readers"
)]
fn read_source<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Option<Vec<String>>> {
    table.if_set(cx, RootKeys::SOURCE, |cx, _, _| {
        read_texts(cx, table, RootKeys::SOURCE, |_, _, _| Some(()))
    })
}

fn read_prepare<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Vec<Command>> {
    let placeholders = Placeholders::for_prepare(&cx.names);
    read_commands(cx, node, PREPARE, &placeholders)
}

fn read_build<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Vec<Command>> {
    read_commands(cx, node, "`build`", &Placeholders::for_build())
}

/// Adds the warnings that depend on the whole manifest.
fn add_warnings<'n>(cx: &mut Context<'n>, table: &Table<'n>, manifest: &mut Manifest) {
    let misplaced = subscriber_mismatches(cx, table, manifest);
    manifest.warnings.extend(misplaced);
    if let Some(reason) = manifest.idle_detection_warning() {
        manifest
            .warnings
            .push(format!("{}: {reason}", manifest.path.display()));
    }
    manifest.lint_errors = unverified_totals(cx, table, manifest);
}

/// Reads the top-level mapping and checks the format version.
fn read_root<'n>(cx: &mut Context<'n>, file: &'n Node) -> Option<Table<'n>> {
    let version = find_version(file);
    if let Some((node, written)) = version
        && written != VERSION
    {
        // Stop here. A different format version may have different keys, so any further errors
        // would be misleading.
        let versions = written.parse().ok().zip(VERSION.parse().ok());
        let newer =
            versions.and_then(|(found, known)| rehearsal_core::format::check(found, known).err());
        let unknown = || ManifestErrorKind::Version(written.to_owned());
        return cx.fail(
            node.span,
            newer.map_or_else(unknown, ManifestErrorKind::Newer),
        );
    }
    if !matches!(file.value, Value::Table(_)) {
        return cx.fail(file.span, ManifestErrorKind::RootType(file.kind()));
    }
    let table = Table::read(cx, file, RootKeys::ALL, "the manifest")?;
    if let Some(node) = table.require(cx, RootKeys::VERSION)
        && !matches!(&node.value, Value::Number(written) | Value::Text(written) if written == VERSION)
    {
        wrong_type::<()>(cx, node, table.key_path(RootKeys::VERSION), "the number 1");
    }
    Some(table)
}

fn read_driver<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<&'static str> {
    let Some(node) = table.get(RootKeys::DRIVER) else {
        return Some(RootKeys::ALL.key(RootKeys::DRIVER).default_literal());
    };
    let key_path = table.key_path(RootKeys::DRIVER);
    let written = text(cx, node, &key_path)?;
    choice(cx, node.span, key_path, written, DRIVERS)
}

/// Returns the `version` node and its text, if present.
fn find_version(file: &Node) -> Option<(&Node, &str)> {
    let Value::Table(entries) = &file.value else {
        return None;
    };
    entries
        .iter()
        .find_map(|(key, value)| match (&key.value, &value.value) {
            (Value::Text(key), Value::Number(version) | Value::Text(version))
                if key == RootKeys::VERSION =>
            {
                Some((value, version.as_str()))
            }
            _ => None,
        })
}

/// The kinds of file that [`read_file`] reads. Only a manifest can use presets.
#[derive(Clone, Copy)]
pub(super) enum FileKind<'a> {
    Manifest,
    /// A [`SavedManifest`], with its preset files.
    Saved(&'a PresetFiles),
    /// A manifest that gets the additions of this older one.
    United(&'a Manifest),
    Mutants,
}

/// Parses `text` as YAML and passes the tree to `read`. If `read` reports any errors, returns all
/// of them.
pub(super) fn read_file<T>(
    path: &Path,
    text: &str,
    kind: FileKind<'_>,
    read: impl for<'n> FnOnce(&mut Context<'n>, &'n Node) -> Option<T>,
) -> Result<T, ManifestError> {
    let source = Source::new(text);
    let file = parse(path, &source)?;
    let root = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        _ => PathBuf::from("."),
    };
    let written = to_text(&file);
    let mut preset_files = match kind {
        FileKind::Saved(files) => files.clone(),
        _ => PresetFiles::new(),
    };
    let mut expanded = match kind {
        FileKind::Mutants => Expanded {
            file,
            libraries: BTreeMap::new(),
        },
        _ => expand(path, &source, file, &root, &mut preset_files)?,
    };
    if let FileKind::United(old) = kind {
        let source = Source::new(&old.unmasked);
        let file = parse(&old.path, &source)?;
        expanded.unite(expand(
            &old.path,
            &source,
            file,
            &old.root,
            &mut PresetFiles::new(),
        )?);
    }
    let Expanded { file, libraries } = expanded;
    // Each version has been checked for its own programs, which the other one's directory may lack.
    let has_build = has_build(&file) || matches!(kind, FileKind::United(_));
    let mut cx = Context::new(&source, root, declared_names(&file), has_build);
    cx.libraries = libraries;
    cx.written = written;
    cx.preset_files = preset_files;
    cx.has_project = !matches!(kind, FileKind::Saved(_));
    match read(&mut cx, &file) {
        Some(value) if cx.problems.is_empty() => Ok(value),
        _ => Err(invalid(path, &source, cx.problems)),
    }
}

fn parse(path: &Path, source: &Source<'_>) -> Result<Node, ManifestError> {
    Node::parse(source, source.text()).map_err(|(span, error)| {
        let problem = ManifestProblem {
            location: source.locate(span),
            kind: ManifestErrorKind::Yaml(error),
            conflict: None,
        };
        invalid(path, source, vec![problem])
    })
}

/// Fails at once, because the other sections would only report the queues that a broken preset did not declare.
fn expand(
    path: &Path,
    source: &Source<'_>,
    mut file: Node,
    root: &Path,
    preset_files: &mut PresetFiles,
) -> Result<Expanded, ManifestError> {
    let libraries = presets::expand(&mut file, root, preset_files).map_err(|problems| {
        let problems = problems.into_iter().map(|(span, kind)| ManifestProblem {
            location: source.locate(span),
            kind: *kind,
            conflict: None,
        });
        invalid(path, source, problems.collect())
    })?;
    Ok(Expanded { file, libraries })
}

fn invalid(path: &Path, source: &Source<'_>, problems: Vec<ManifestProblem>) -> ManifestError {
    let name = path.display().to_string();
    let masked = source.masked(SecretsKeys::ALL.names);
    ManifestError::Invalid(Box::new(InvalidManifest::new(name, masked, problems)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Mutants;

    #[test]
    fn reads_mutants_file_and_locates_errors() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("mutants.yaml");
        let good = "no-brake:\n  rules: [29, brake]\n  description: It never stops.\n  scenarios: [\"brake: full\"]\n\
                    other: { environment: { X: 1 }, scenarios: features/a.feature }\n";
        std::fs::write(&path, good).unwrap();
        let mutants = read_mutants_file(&path).unwrap();
        assert_eq!(mutants["no-brake"].rules, ["29", "brake"]);
        assert_eq!(mutants["other"].scenarios, ["features/a.feature"]);
        let all = Mutants {
            environment: BTreeMap::from([("MUTANT".to_owned(), "${mutant}".to_owned())]),
            ..Mutants::default()
        };
        let chosen = all.variables("no-brake", &mutants["no-brake"]);
        assert_eq!(chosen["MUTANT"], "no-brake");
        assert_eq!(all.variables("other", &mutants["other"])["X"], "1");
        std::fs::write(&path, "no-brake: { rule: 29 }\n").unwrap();
        let error = read_mutants_file(&path).unwrap_err();
        let first = &error.problems()[0];
        assert!(matches!(&first.kind, ManifestErrorKind::UnknownKey { key, .. } if key == "rule"));
        assert_eq!(first.location.line, 1);
        assert!(read_mutants_file(Path::new("/missing.yaml")).is_err());
    }
}
