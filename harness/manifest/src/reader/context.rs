//! The state that is shared while a manifest is read: the declared names, the errors so far and the
//! manifest's directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use indexmap::IndexMap;

use super::env;
use super::placeholders::Placeholders;
use super::query::Query;
use super::tls::check_text;
use crate::error::problem::{ManifestErrorKind, ManifestProblem};
use crate::presets::Library;
use crate::presets::PresetFiles;
use crate::protocol::Protocol;
use crate::suggestion::nearest;
use crate::values::noun::Noun;
use crate::values::template::{Template, TemplateError, TemplatePart};
use crate::yaml::source::{Source, Span};
use rehearsal_core::endpoint::Endpoint;

/// Stands for a value that a saved manifest lacks. It is valid in a URL, which a mask is not.
pub(crate) const UNSAVED: &str = "unsaved";

/// The state that is shared by the functions that read each section of a manifest.
///
/// When such a function finds an error, it adds the error to this context and returns `None`. Its
/// caller continues with the other keys, so that all errors are found in one pass.
pub(crate) struct Context<'n> {
    pub(crate) source: &'n Source<'n>,
    pub(crate) root: PathBuf,
    pub(crate) names: DeclaredNames<'n>,
    pub(crate) problems: Vec<ManifestProblem>,
    /// The queries read so far.
    pub(crate) queries: Vec<Query>,
    /// The placeholders read so far.
    pub(crate) used_placeholders: BTreeSet<String>,
    /// The names and values of the `${env.…}` placeholders read so far.
    pub(crate) env_values: Vec<(String, String)>,
    /// The names of the table queues that have no `insert` key.
    pub(crate) queues_without_insert: BTreeSet<String>,
    /// The addresses read so far.
    pub(crate) addresses: BTreeMap<Endpoint, Span>,
    /// The protocols of the dependencies at each of those addresses.
    pub(crate) protocols_at: BTreeMap<Endpoint, Vec<&'static str>>,
    /// Whether the manifest has build commands. If so, a missing program is not an error, because
    /// the build may create it.
    pub(crate) has_build: bool,
    /// Whether the files and variables that the manifest names are at hand. They are not for a saved one.
    pub(crate) has_project: bool,
    /// The text to save, from before the presets were expanded.
    pub(crate) written: String,
    pub(crate) preset_files: PresetFiles,
    /// The library of each dependency that uses a preset, with the span of `uses`.
    pub(crate) libraries: BTreeMap<String, (Library, Span)>,
}

/// The names that a manifest declares.
///
/// The names are collected before validation, so a section can refer to a later declaration. An
/// invalid declaration also causes no extra "unknown name" errors.
#[derive(Default)]
pub(crate) struct DeclaredNames<'n> {
    /// Whether `messages` has a `setup`. It is set when that section is read.
    pub(crate) has_setup: bool,
    pub(crate) dependencies: IndexMap<&'n str, DependencyNames<'n>>,
    pub(crate) processes: IndexMap<&'n str, ProcessNames>,
    pub(crate) settings: Vec<&'n str>,
    /// Each stage, with the names of the values it captures.
    pub(crate) stages: IndexMap<&'n str, Vec<&'n str>>,
    pub(crate) operator: Vec<&'n str>,
    pub(crate) observations: Vec<&'n str>,
    /// Each total, and whether it has an `observed` key.
    pub(crate) totals: IndexMap<&'n str, bool>,
    /// The stages that are defined with `before`.
    pub(crate) before_stages: Vec<&'n str>,
    /// Maps each terminal state to the name of its stage, or to `None` if the `stage` key is
    /// missing or is not a string.
    pub(crate) terminals: IndexMap<&'n str, Option<&'n str>>,
}

/// The parts of a dependency that other sections can refer to.
#[derive(Clone, Default)]
pub(crate) struct DependencyNames<'n> {
    /// The protocol, or `None` if the `protocol` key is missing or invalid. Both cases are reported
    /// when the dependency is read.
    pub(crate) protocol: Option<&'static dyn Protocol>,
    pub(crate) queues: Vec<&'n str>,
    /// The method and path of each HTTP route, as written in the route's `on` key.
    pub(crate) routes: Vec<&'n str>,
    /// The routes that can receive an external write.
    pub(crate) writes: Vec<&'n str>,
    /// Whether the dependency's proxies accept TLS connections.
    pub(crate) tls: bool,
}

/// The parts of a process that other sections can refer to.
#[derive(Clone, Copy, Default)]
pub(crate) struct ProcessNames {
    pub(crate) listens: bool,
}

impl<'n> Context<'n> {
    pub(crate) fn new(
        source: &'n Source<'n>,
        root: PathBuf,
        names: DeclaredNames<'n>,
        has_build: bool,
    ) -> Self {
        Self {
            source,
            root,
            names,
            problems: Vec::new(),
            queries: Vec::new(),
            env_values: Vec::new(),
            used_placeholders: BTreeSet::new(),
            queues_without_insert: BTreeSet::new(),
            addresses: BTreeMap::new(),
            protocols_at: BTreeMap::new(),
            has_build,
            has_project: true,
            written: String::new(),
            preset_files: PresetFiles::new(),
            libraries: BTreeMap::new(),
        }
    }

    pub(crate) fn report(&mut self, span: Span, kind: ManifestErrorKind) {
        let location = self.source.locate(span);
        self.problems.push(ManifestProblem {
            location,
            kind,
            conflict: None,
        });
    }

    /// Reports an error and returns `None`, which is the result of reading an invalid value.
    pub(crate) fn fail<T>(&mut self, span: Span, kind: ManifestErrorKind) -> Option<T> {
        self.report(span, kind);
        None
    }

    /// Reports that the value at `key_path` must not be empty, and returns `None`.
    pub(crate) fn fail_empty<T>(&mut self, span: Span, key_path: &str) -> Option<T> {
        let key_path = key_path.to_owned();
        self.fail(span, ManifestErrorKind::Empty { key_path })
    }

    pub(crate) fn report_conflict(&mut self, span: Span, earlier: Span, kind: ManifestErrorKind) {
        let location = self.source.locate(span);
        let conflict = Some(self.source.locate(earlier));
        self.problems.push(ManifestProblem {
            location,
            kind,
            conflict,
        });
    }

    fn report_unknown_name(&mut self, span: Span, noun: Noun, name: &str, known: &[&str]) {
        self.report(
            span,
            ManifestErrorKind::UnknownName {
                noun,
                name: name.to_owned(),
                nearest: nearest(name, known.iter().copied()),
                known: known.iter().map(|&name| name.to_owned()).collect(),
            },
        );
    }

    /// Looks up a dependency, and reports an error if it does not exist.
    pub(crate) fn dependency(&mut self, span: Span, name: &str) -> Option<DependencyNames<'n>> {
        let found = self.names.dependencies.get(name).cloned();
        if found.is_none() {
            let known: Vec<_> = self.names.dependencies.keys().copied().collect();
            self.report_unknown_name(span, Noun::Dependency, name, &known);
        }
        found
    }

    /// Checks that a dependency exists and uses the `needed` protocol.
    pub(crate) fn check_protocol(
        &mut self,
        span: Span,
        name: &str,
        needed: &'static dyn Protocol,
        key_path: &str,
    ) -> Option<()> {
        match self.dependency(span, name)?.protocol {
            Some(protocol)
                if protocol != needed && !(protocol.is_database() && needed.is_database()) =>
            {
                let key_path = key_path.to_owned();
                let dependency = name.to_owned();
                let kind = ManifestErrorKind::WrongProtocol {
                    key_path,
                    needed,
                    dependency,
                    protocol,
                };
                self.fail(span, kind)
            }
            _ => Some(()),
        }
    }

    /// Looks up a process, and reports an error if it does not exist.
    pub(crate) fn process(&mut self, span: Span, name: &str) -> Option<ProcessNames> {
        let found = self.names.processes.get(name).copied();
        if found.is_none() {
            let known: Vec<_> = self.names.processes.keys().copied().collect();
            self.report_unknown_name(span, Noun::Process, name, &known);
        }
        found
    }

    /// Checks that a process exists and listens on a port.
    pub(crate) fn check_listens(&mut self, span: Span, name: &str, key_path: &str) -> Option<()> {
        if self.process(span, name)?.listens {
            return Some(());
        }
        let key_path = key_path.to_owned();
        let process = name.to_owned();
        self.fail(span, ManifestErrorKind::NotListening { key_path, process })
    }

    /// Returns the names of the values that a stage captures. Reports an error if the stage does
    /// not exist.
    pub(crate) fn stage(&mut self, span: Span, name: &str) -> Option<Vec<&'n str>> {
        let found = self.names.stages.get(name).cloned();
        if found.is_none() {
            let known: Vec<_> = self.names.stages.keys().copied().collect();
            self.report_unknown_name(span, Noun::Stage, name, &known);
        }
        found
    }

    /// Checks that `name` is in `known`.
    pub(crate) fn check_name(
        &mut self,
        span: Span,
        noun: Noun,
        name: &str,
        known: &[&str],
    ) -> Option<()> {
        if known.contains(&name) {
            return Some(());
        }
        self.report_unknown_name(span, noun, name, known);
        None
    }

    /// Parses a template and checks that it uses only the given `placeholders`.
    pub(crate) fn template(
        &mut self,
        span: Span,
        text: &str,
        placeholders: &Placeholders,
    ) -> Option<Template> {
        let mut template = match Template::parse(text) {
            Ok(template) => template,
            Err(error) => {
                let span = match error {
                    TemplateError::Unclosed | TemplateError::Empty => {
                        self.source.narrow(span, "${")
                    }
                    TemplateError::LoneDollar => span,
                };
                let kind = ManifestErrorKind::Template {
                    written: text.to_owned(),
                    error,
                };
                return self.fail(span, kind);
            }
        };
        let before = self.problems.len();
        check_text(self, span, text, &template);
        for part in &mut template.parts {
            if let TemplatePart::Placeholder(name) = part
                && let Some(reference) = placeholders.env_reference(name)
            {
                if !self.has_project {
                    *part = TemplatePart::Text(UNSAVED.to_owned());
                    continue;
                }
                match env::look_up(reference, &self.root) {
                    Ok((name, value)) => {
                        *part = TemplatePart::Text(value.clone());
                        self.env_values.push((name, value));
                    }
                    Err(kind) => return self.fail(self.source.narrow(span, name), *kind),
                }
            }
        }
        for name in template.placeholders() {
            self.used_placeholders.insert(name.to_owned());
            if !placeholders.accepts(name) {
                let span = self.source.narrow(span, name);
                self.report(span, placeholders.error_for(name));
            }
        }
        (self.problems.len() == before).then_some(template)
    }
}
