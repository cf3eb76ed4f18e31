//! What every reader of a section needs: the names the manifest defines, the place to
//! report mistakes at, and the file's directory.

use std::collections::BTreeSet;
use std::path::PathBuf;

use indexmap::{IndexMap, IndexSet};

use super::placeholders::Placeholders;
use super::query::Query;
use super::tls::check_text;
use crate::error::problem::{Defect, Mistake};
use crate::protocol::Protocol;
use crate::suggestion::nearest;
use crate::values::noun::Noun;
use crate::values::template::{Template, TemplateFault};
use crate::yaml::source::{Source, Span};

/// See the module.
pub(crate) struct Context<'n> {
    pub(crate) source: &'n Source<'n>,
    pub(crate) root: PathBuf,
    pub(crate) names: DeclaredNames<'n>,
    pub(crate) problems: Vec<Mistake>,
    /// The warnings about old spellings, each with its location.
    pub(crate) rename_warnings: IndexSet<String>,
    /// The queries read so far.
    pub(crate) queries: Vec<Query>,
    /// The placeholders read so far.
    pub(crate) used: BTreeSet<String>,
    /// Tables that are queues, and that the harness cannot put anything on.
    pub(crate) without_put: BTreeSet<String>,
    /// Whether something builds programs, so that they may be missing now.
    pub(crate) builds: bool,
}

/// The names that a manifest defines, gathered before anything is checked, so that the
/// order of sections does not matter and one mistake does not cause others.
#[derive(Default)]
pub(crate) struct DeclaredNames<'n> {
    pub(crate) dependencies: IndexMap<&'n str, DependencyNames<'n>>,
    pub(crate) processes: IndexMap<&'n str, ProcessNames>,
    pub(crate) settings: Vec<&'n str>,
    /// Each stage with the names it captures.
    pub(crate) stages: IndexMap<&'n str, Vec<&'n str>>,
    pub(crate) operator: Vec<&'n str>,
    pub(crate) observations: Vec<&'n str>,
    /// Each total, and whether it has a witness.
    pub(crate) totals: IndexMap<&'n str, bool>,
    /// Stages that are passed before their calls.
    pub(crate) passed_before: Vec<&'n str>,
    /// Each end with its stage, if that is readable.
    pub(crate) ends: IndexMap<&'n str, Option<&'n str>>,
}

/// What others may refer to in a dependency.
#[derive(Clone, Default)]
pub(crate) struct DependencyNames<'n> {
    /// None when it is missing or unknown, which is reported elsewhere.
    pub(crate) protocol: Option<&'static dyn Protocol>,
    pub(crate) queues: Vec<&'n str>,
    /// The routes as written.
    pub(crate) routes: Vec<&'n str>,
    /// Those of them that may take a write.
    pub(crate) writes: Vec<&'n str>,
    /// Whether its taps offer TLS.
    pub(crate) tls: bool,
}

/// What others may refer to in a process.
#[derive(Clone, Copy, Default)]
pub(crate) struct ProcessNames {
    pub(crate) listens: bool,
}

impl<'n> Context<'n> {
    pub(crate) fn new(
        source: &'n Source<'n>,
        root: PathBuf,
        names: DeclaredNames<'n>,
        builds: bool,
    ) -> Self {
        Self {
            source,
            root,
            names,
            problems: Vec::new(),
            rename_warnings: IndexSet::new(),
            queries: Vec::new(),
            used: BTreeSet::new(),
            without_put: BTreeSet::new(),
            builds,
        }
    }

    pub(crate) fn report(&mut self, span: Span, defect: Defect) {
        let spot = self.source.spot(span);
        self.problems.push(Mistake {
            spot,
            defect,
            earlier: None,
        });
    }

    pub(crate) fn report_clash(&mut self, span: Span, earlier: Span, defect: Defect) {
        let spot = self.source.spot(span);
        let earlier = Some(self.source.spot(earlier));
        self.problems.push(Mistake {
            spot,
            defect,
            earlier,
        });
    }

    /// Reports a name that nothing carries.
    fn report_unknown_name(&mut self, span: Span, noun: Noun, name: &str, known: &[&str]) {
        self.report(
            span,
            Defect::UnknownName {
                noun,
                name: name.to_owned(),
                nearest: nearest(name, known.iter().copied()),
                known: known.iter().map(|&name| name.to_owned()).collect(),
            },
        );
    }

    /// The dependency of that name, or a report.
    pub(crate) fn dependency(&mut self, span: Span, name: &str) -> Option<DependencyNames<'n>> {
        let found = self.names.dependencies.get(name).cloned();
        if found.is_none() {
            let known: Vec<_> = self.names.dependencies.keys().copied().collect();
            self.report_unknown_name(span, Noun::Dependency, name, &known);
        }
        found
    }

    /// The dependency of that name if it speaks that protocol, or a report.
    pub(crate) fn dependency_speaking(
        &mut self,
        span: Span,
        name: &str,
        needed: &'static dyn Protocol,
        what: &str,
    ) -> Option<()> {
        match self.dependency(span, name)?.protocol {
            Some(protocol) if protocol != needed => {
                let (what, dependency) = (what.to_owned(), name.to_owned());
                self.report(
                    span,
                    Defect::WrongProtocol {
                        what,
                        needed,
                        dependency,
                        protocol,
                    },
                );
                None
            }
            _ => Some(()),
        }
    }

    /// The process of that name, or a report.
    pub(crate) fn process(&mut self, span: Span, name: &str) -> Option<ProcessNames> {
        let found = self.names.processes.get(name).copied();
        if found.is_none() {
            let known: Vec<_> = self.names.processes.keys().copied().collect();
            self.report_unknown_name(span, Noun::Process, name, &known);
        }
        found
    }

    /// The process of that name if it listens, or a report.
    pub(crate) fn listening(&mut self, span: Span, name: &str, what: &str) -> Option<()> {
        if self.process(span, name)?.listens {
            return Some(());
        }
        let (what, process) = (what.to_owned(), name.to_owned());
        self.report(span, Defect::NotListening { what, process });
        None
    }

    /// What the stage of that name captures, or a report.
    pub(crate) fn stage(&mut self, span: Span, name: &str) -> Option<Vec<&'n str>> {
        let found = self.names.stages.get(name).cloned();
        if found.is_none() {
            let known: Vec<_> = self.names.stages.keys().copied().collect();
            self.report_unknown_name(span, Noun::Stage, name, &known);
        }
        found
    }

    /// Reports the name unless one of `known` is it.
    pub(crate) fn one_of(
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

    /// A template whose placeholders all have a value, or reports.
    pub(crate) fn template(
        &mut self,
        span: Span,
        text: &str,
        placeholders: &Placeholders,
    ) -> Option<Template> {
        let template = match Template::parse(text) {
            Ok(template) => template,
            Err(fault) => {
                let span = match fault {
                    TemplateFault::Unclosed | TemplateFault::Empty => {
                        self.source.narrow(span, "${")
                    }
                    TemplateFault::LoneDollar => span,
                };
                self.report(
                    span,
                    Defect::Template {
                        written: text.to_owned(),
                        fault,
                    },
                );
                return None;
            }
        };
        let before = self.problems.len();
        check_text(self, span, text, &template);
        for name in template.placeholders() {
            self.used.insert(name.to_owned());
            if !placeholders.accepts(name) {
                let span = self.source.narrow(span, name);
                self.report(span, placeholders.refusal(name));
            }
        }
        (self.problems.len() == before).then_some(template)
    }
}
