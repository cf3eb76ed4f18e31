//! A finding as people read it. The explorer writes it, and the terminal and every report show it.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use crate::exit::Exit;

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
pub fn align<'a>(facts: impl IntoIterator<Item = &'a Fact>) -> String {
    let mut text = String::new();
    for Fact { label, text: fact } in facts {
        let fact = fact.replace('\n', "\n         ");
        let _ = writeln!(text, "{:<8} {fact}", format!("{label}:"));
    }
    text
}

/// Whether a finding fails a run by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// Somebody should change something.
    #[default]
    Error,
    /// A test has shown that the damage is harmless, or that the application cannot prevent it.
    Warning,
}

/// How one job fares under one class of faults. One error is enough for `Unsafe`, but `Safe` and `Warning`
/// need all tests of the class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Safety {
    /// No test has failed, but not all have a verdict.
    #[default]
    Untested,
    Safe,
    /// The tests have only warnings.
    Warning,
    Unsafe,
}

/// The results of one job type or route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobReport {
    pub name: String,
    pub crashes: Safety,
    pub errors: Safety,
    pub repeats: Safety,
    pub races: Safety,
    pub hangs: Safety,
    /// The names of the fields above that are `Untested` although some of their tests have a verdict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partly_tested: Vec<String>,
    /// Indexes into the findings of the run.
    pub findings: Vec<usize>,
    /// The reason why the job never ran, if it did not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub never_ran: Option<String>,
}

impl JobReport {
    /// Returns the texts that can come from the system under test.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.never_ran.iter_mut().chain([&mut self.name])
    }
}

/// A line of the application's source code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    /// The path, relative to the directory in which `rehearse` ran if the file is in it.
    pub file: String,
    /// The line, counted from 1.
    pub line: u32,
}

/// One bug that an exploration found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindingReport {
    /// What happens, and under which fault.
    pub title: String,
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
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locations: Vec<Location>,
    /// The indexes of the tests that show the finding. The first is the example.
    pub tests: Vec<usize>,
    /// The command that runs the example again.
    pub rerun: String,
    pub with_fault: Diagram,
    pub without_fault: Diagram,
}

impl FindingReport {
    /// Returns the title, preceded by the status if there is one, and by whether it is a warning.
    pub fn heading(&self) -> String {
        let severity = (self.severity == Severity::Warning).then_some("warning");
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

    /// Returns every text that can come from the system under test.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let diagrams = [&mut self.with_fault, &mut self.without_fault].into_iter();
        let events = diagrams.flat_map(|diagram| &mut diagram.events);
        let details = self.details.iter_mut().map(|detail| &mut detail.text);
        let texts = events.map(|event| &mut event.text).chain(details);
        texts
            .chain(&mut self.jobs)
            .chain(&mut self.state)
            .chain([&mut self.title])
    }
}

/// A sequence diagram. Its events are in order, and it has no time axis.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagram {
    /// The names of the processes and dependencies, from left to right.
    pub participants: Vec<String>,
    pub events: Vec<DiagramEvent>,
}

/// One row of a [`Diagram`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiagramEvent {
    pub kind: EventKind,
    /// An index into the participants.
    pub from: usize,
    /// The same as `from`, unless the event is a call.
    pub to: usize,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    Call,
    /// A call that does the damage, or that the fault keeps from happening.
    MarkedCall,
    Fault,
    Note,
}

impl Diagram {
    /// Returns the source of the diagram for Mermaid.
    pub fn to_mermaid(&self) -> String {
        let mut text = "sequenceDiagram\n".to_owned();
        for (index, name) in self.participants.iter().enumerate() {
            let _ = writeln!(text, "    participant p{index} as {}", escape(name));
        }
        for event in &self.events {
            let from = event.from;
            let to = event.to;
            let label = escape(&event.text);
            let row = match event.kind {
                EventKind::Call | EventKind::MarkedCall => format!("p{from}->>p{to}: {label}"),
                EventKind::Fault | EventKind::Note => format!("Note over p{from}: {label}"),
            };
            let _ = match event.kind {
                // A translucent background is readable in the light and the dark theme.
                EventKind::MarkedCall | EventKind::Fault => {
                    writeln!(text, "    rect rgba(255, 0, 0, 0.15)\n    {row}\n    end")
                }
                EventKind::Call | EventKind::Note => writeln!(text, "    {row}"),
            };
        }
        text
    }
}

/// Replaces the characters that could end a Mermaid statement or its code block with entity codes.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if character.is_alphanumeric() || " _-./(),".contains(character) {
            escaped.push(character);
        } else {
            let _ = write!(escaped, "#{};", u32::from(character));
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_end_a_mermaid_statement() {
        let event = |kind, to, text: &str| DiagramEvent {
            kind,
            from: 0,
            to,
            text: text.to_owned(),
        };
        let diagram = Diagram {
            participants: vec!["worker".to_owned(), "redis".to_owned()],
            events: vec![
                event(EventKind::Call, 1, "SET a; `b`\n"),
                event(EventKind::Fault, 0, "killed"),
            ],
        };
        let expected = [
            "sequenceDiagram",
            "participant p0 as worker",
            "participant p1 as redis",
            "p0->>p1: SET a#59; #96;b#96;#10;",
            "rect rgba(255, 0, 0, 0.15)",
            "Note over p0: killed",
            "end",
        ];
        let text = diagram.to_mermaid();
        assert_eq!(text.lines().map(str::trim).collect::<Vec<_>>(), expected);
    }
}
