//! From a file to a checked [`Manifest`].

use std::path::{Path, PathBuf};

use rehearsal_core::driver::{DRIVERS, PROCESSES};
use rehearsal_core::redact::Redactor;

use super::Manifest;
use super::attempts::read_attempts;
use super::background::read_background;
use super::command::read_commands;
use super::consumption::read_consumption;
use super::context::Context;
use super::defects::read_defects;
use super::dependencies::read_dependencies;
use super::error::{Invalid, ManifestError};
use super::explore::read_explore;
use super::findings::read_findings;
use super::keys;
use super::limits::read_limits;
use super::messages::read_messages;
use super::node::{Node, Value};
use super::operator::{read_observations, read_operator};
use super::placeholders::Placeholders;
use super::problem::{Defect, Mistake};
use super::processes::read_processes;
use super::profiles::read_profiles;
use super::remarks::{misplaced_ends, remarks, unbacked_totals};
use super::secrets::read_secrets;
use super::settings::read_settings;
use super::source::Source;
use super::stages::read_stages;
use super::table::Table;
use super::totals::{read_order, read_resting, read_stage_name, read_terminal, read_totals};
use super::value::{choice, text, wrong_type};

/// The version of the manifest that is read here.
const VERSION: &str = "1";

impl Manifest {
    /// Reads and checks a manifest. Nothing is started or changed.
    ///
    /// # Errors
    /// The file cannot be read, or holds mistakes: all of them are reported together.
    pub fn load(path: &Path) -> Result<Self, ManifestError> {
        let text =
            rehearsal_core::text::read(path).map_err(|source| ManifestError::Unreadable {
                path: path.to_owned(),
                source,
            })?;
        Self::parse(path, &text)
    }

    /// Checks the text of a manifest that stands, or would stand, at `path`.
    ///
    /// # Errors
    /// The text holds mistakes: all of them are reported together.
    pub fn parse(path: &Path, text: &str) -> Result<Self, ManifestError> {
        let source = Source::new(text);
        let invalid = |problems: Vec<Mistake>| {
            let name = path.display().to_string();
            ManifestError::Invalid(Box::new(Invalid::new(name, source.masked(), problems)))
        };
        let file = match Node::parse(&source, text) {
            Ok(file) => file,
            Err((span, defect)) => {
                let spot = source.spot(span);
                return Err(invalid(vec![Mistake {
                    spot,
                    defect,
                    earlier: None,
                }]));
            }
        };
        let root = match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
            _ => PathBuf::from("."),
        };
        let mut cx = Context::new(&source, root, &file);
        match read_manifest(&mut cx, &file, path) {
            Some(manifest) if cx.problems.is_empty() => Ok(manifest),
            _ => Err(invalid(cx.problems)),
        }
    }

    /// Registers the passwords and the `secrets` of this manifest.
    pub fn register_secrets(&self, redactor: &Redactor) {
        self.secrets.register(self, redactor);
    }
}

fn read_manifest<'n>(cx: &mut Context<'n>, file: &'n Node, path: &Path) -> Option<Manifest> {
    let table = read_root(cx, file)?;
    let name = table.need_text(cx, "name").map(|(name, _)| name.to_owned());
    let build = table.optional(cx, "build", |cx, node| {
        read_commands(cx, node, "`build`", &Placeholders::of_build())
    });
    let prepare = table.optional(cx, "prepare", |cx, node| {
        let placeholders = Placeholders::of_prepare(&cx.names);
        read_commands(cx, node, "`prepare`", &placeholders)
    });
    let dependencies = table.required(cx, "dependencies", read_dependencies);
    let processes = table.required(cx, "processes", read_processes);
    let settings = table.optional(cx, "settings", read_settings);
    let messages = table.required(cx, "messages", read_messages);
    let stages = table.optional(cx, "stages", read_stages);
    let totals = table.optional(cx, "totals", read_totals);
    let terminal = table.optional(cx, "terminal", read_terminal);
    let replay = table.optional(cx, "replay", |cx, node| {
        read_stage_name(cx, node, "`replay`").map(Some)
    });
    let order = table.optional(cx, "order", read_order);
    let resting = table.optional(cx, "resting", read_resting);
    let attempts = table.optional(cx, "attempts", |cx, node| read_attempts(cx, node).map(Some));
    let operator = table.optional(cx, "operator", read_operator);
    let observations = table.optional(cx, "observations", read_observations);
    let background = table.optional(cx, "background", read_background);
    let consumption = table.optional(cx, "consumption", |cx, node| {
        read_consumption(cx, node).map(Some)
    });
    let findings = table.optional(cx, "findings", read_findings);
    let explore = table.optional(cx, "explore", read_explore);
    let defects = table.optional(cx, "defects", read_defects);
    let secrets = table.optional(cx, "secrets", read_secrets);
    let limits = table.optional(cx, "limits", read_limits);
    let driver = table
        .get("driver")
        .map_or(Some(PROCESSES), |node| read_driver(cx, node));
    let profiles = table.optional(cx, "profiles", read_profiles);
    let (dependencies, processes, background) = (dependencies?, processes?, background?);
    let (terminal, subscribers) = terminal.unzip();
    let name_of_file = path.display().to_string();
    let (remarks, unused_settings) = remarks(cx, &table, &dependencies, &processes, &name_of_file);
    let mut manifest = Manifest {
        path: path.to_owned(),
        root: cx.root.clone(),
        name: name?,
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
        resting: resting?,
        attempts: attempts?,
        operator: operator?,
        observations: observations?,
        background: background.timers,
        settle: background.settle,
        consumption: consumption?,
        findings: findings?,
        explore: explore?,
        defects: defects?,
        secrets: secrets?,
        limits: limits?,
        driver: driver?,
        profiles: profiles?,
        unused_settings,
        remarks,
        objections: Vec::new(),
        queries: std::mem::take(&mut cx.queries),
        text: cx.source.masked(),
    };
    add_warnings(cx, &table, &mut manifest);
    Some(manifest)
}

/// Adds the warnings that depend on the whole manifest.
fn add_warnings<'n>(cx: &mut Context<'n>, table: &Table<'n>, manifest: &mut Manifest) {
    let misplaced = misplaced_ends(cx, table, manifest);
    manifest.remarks.extend(misplaced);
    if let Some(why) = manifest.blind_to_quiet() {
        manifest
            .remarks
            .push(format!("{}: {why}", manifest.path.display()));
    }
    manifest.objections = unbacked_totals(cx, table, manifest);
}

/// The keys of the file, if it is of this version.
fn read_root<'n>(cx: &mut Context<'n>, file: &'n Node) -> Option<Table<'n>> {
    let version = version_of(file);
    if let Some((node, written)) = version
        && written != VERSION
    {
        // Another version may have other keys: complaining of them would mislead.
        cx.report(node.span, Defect::Version(written.to_owned()));
        return None;
    }
    let table = Table::read(cx, file, keys::ROOT, "the manifest")?;
    if let Some(node) = table.need(cx, "version")
        && !matches!(&node.value, Value::Number(written) | Value::Text(written) if written == VERSION)
    {
        wrong_type::<()>(cx, node, table.what("version"), "the number 1");
    }
    Some(table)
}

fn read_driver<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<&'static str> {
    let what = "`driver` of the manifest".to_owned();
    let written = text(cx, node, &what)?;
    choice(cx, node.span, what, written, DRIVERS)
}

/// The value under `version`, if the file has one.
fn version_of(file: &Node) -> Option<(&Node, &str)> {
    let Value::Table(entries) = &file.value else {
        return None;
    };
    entries
        .iter()
        .find_map(|(key, value)| match (&key.value, &value.value) {
            (Value::Text(key), Value::Number(version) | Value::Text(version))
                if key == "version" =>
            {
                Some((value, version.as_str()))
            }
            _ => None,
        })
}
