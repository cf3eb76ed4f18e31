//! A finding as text. `summary.json` stores this form, so that every report can be written again from it.

use std::fmt::Write as _;

use rehearsal_run::Exit;
#[cfg(feature = "explore")]
use rehearsal_verdict::{Diagram, DiagramEvent, Location, Severity};
use serde::{Deserialize, Serialize};

#[cfg(feature = "explore")]
use super::outcome::sanitize;

/// A statement with a short label, such as `compared` or `fix`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fact {
    pub label: String,
    pub text: String,
}

impl Fact {
    pub fn new(label: &str, text: impl Into<String>) -> Self {
        Self {
            label: label.to_owned(),
            text: text.into(),
        }
    }
}

/// Returns `facts` as lines whose texts start in the same column.
pub(crate) fn align<'a>(facts: impl IntoIterator<Item = &'a Fact>) -> String {
    let mut text = String::new();
    for Fact { label, text: fact } in facts {
        let fact = fact.replace('\n', "\n         ");
        let _ = writeln!(text, "{:<8} {fact}", format!("{label}:"));
    }
    text
}

/// One finding of an exploration or a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindingReport {
    /// What happens, and under which fault.
    pub title: String,
    #[cfg(feature = "explore")]
    pub severity: Severity,
    /// `Passed` for a warning that is not denied, and for a finding that `--check` accepts.
    pub verdict: Exit,
    /// With `--check`: `new`, `known` or `not repeated`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// The ID of the shape, for `rehearse explain`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<String>,
    /// `application`, `library` or `trade-off`.
    pub owner: String,
    /// The jobs and routes in which the faults fall.
    pub jobs: Vec<String>,
    /// The addresses of the damaged state, starting with the most important.
    pub state: Vec<String>,
    /// The cause, the damage and the advice.
    pub details: Vec<Fact>,
    /// The lines in the repository between which the fault falls, if they are known.
    #[cfg(feature = "explore")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locations: Vec<Location>,
    /// The indexes of the tests that show the finding. The first is the example.
    pub tests: Vec<usize>,
    /// The command that runs the example again.
    pub rerun: String,
    #[cfg(feature = "explore")]
    pub with_fault: Diagram,
    #[cfg(feature = "explore")]
    pub without_fault: Diagram,
}

impl FindingReport {
    /// Returns the title, preceded by the status if there is one, and by whether it is a warning.
    pub fn heading(&self) -> String {
        #[cfg(feature = "explore")]
        let severity = (self.severity == Severity::Warning).then_some("warning");
        #[cfg(not(feature = "explore"))]
        let severity = None;
        let labels = self.status.as_deref().into_iter().chain(severity);
        let parts: Vec<&str> = labels.chain([self.title.as_str()]).collect();
        parts.join(": ")
    }

    /// Returns the details and the rerun command as aligned lines.
    pub fn body(&self) -> String {
        align(
            self.details
                .iter()
                .chain([&Fact::new("rerun", &self.rerun)]),
        )
    }

    /// Masks secrets and escapes control characters.
    #[cfg(feature = "explore")]
    pub(crate) fn sanitize(&mut self) {
        let Self {
            title,
            severity: _,
            verdict: _,
            status,
            shape,
            owner,
            jobs,
            state,
            details,
            locations,
            tests: _,
            rerun,
            with_fault,
            without_fault,
        } = self;
        // These are IDs, which a mask would spoil. A file from another machine can have anything in them.
        for id in status.iter_mut().chain(shape).chain([owner]) {
            *id = rehearsal_core::escape::terminal(id).into_owned();
        }
        let mut texts = vec![title, rerun];
        texts.extend(jobs.iter_mut().chain(state));
        texts.extend(details.iter_mut().map(|Fact { label: _, text }| text));
        texts.extend(locations.iter_mut().map(|Location { file, line: _ }| file));
        for Diagram {
            participants,
            events,
        } in [with_fault, without_fault]
        {
            texts.extend(participants);
            texts.extend(events.iter_mut().map(
                |DiagramEvent {
                     kind: _,
                     from: _,
                     to: _,
                     text,
                 }| text,
            ));
        }
        texts.into_iter().for_each(sanitize);
    }
}
