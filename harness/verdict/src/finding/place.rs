//! Says where in the source code the fault of a finding falls.

use serde::{Deserialize, Serialize};

use crate::judge::damage::Window;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{Flow, FlowCall, MissingLine, Source};

/// A line of the application's source code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    /// The path, relative to the directory in which `rehearse` ran if the file is in it.
    pub file: String,
    /// The line, counted from 1.
    pub line: u32,
}

/// The code around a fault.
#[derive(Clone, Debug, Default)]
pub struct Place {
    summary: String,
    sources: Vec<Source>,
    /// Why none of the `sources` is a line.
    missing_line: Option<MissingLine>,
}

impl Place {
    /// In a race, the place includes the `blamed` call, which can be far from the held one. The `overwrite` of
    /// a lost update says more than the held call.
    pub(crate) fn of(
        flow: &Flow,
        window: &Window<'_>,
        blamed: Option<&FlowCall>,
        overwrite: Option<&FlowCall>,
    ) -> Option<Self> {
        let test = &window.example().test;
        let source = |call: Option<&FlowCall>| call?.source.clone();
        let bounds = window.bounds(flow);
        let target = overwrite
            .filter(|call| call.source.is_some())
            .or(flow.target(test));
        let (place, calls) = if test.fault.kills() && bounds != [None, None] {
            (Self::between(bounds.map(source)), bounds)
        } else if test.fault == FaultKind::Race
            && source(blamed).is_some()
            && source(target).is_some()
        {
            (
                Self::between([blamed, target].map(source)),
                [blamed, target],
            )
        } else {
            (
                source(target).map(|source| Self::new("at", source)),
                [target, None],
            )
        };
        let is_line = |call: &FlowCall| matches!(call.source, Some(Source::Line { .. }));
        let mut calls = calls.into_iter().flatten();
        let has_line = calls.clone().any(is_line);
        match calls.find_map(|call| call.missing_line) {
            // If the job's code passes for a library, all of its calls seem to be the worker library's.
            Some(reason @ MissingLine::OnlyLibraries) if !has_line => Some(Self {
                missing_line: Some(reason),
                ..Self::default()
            }),
            Some(reason) if !has_line => Some(Self {
                missing_line: Some(reason),
                ..place.unwrap_or_default()
            }),
            _ => place,
        }
    }

    fn between(bounds: [Option<Source>; 2]) -> Option<Self> {
        Some(match bounds {
            [Some(first), Some(second)] if first == second => Self::new("at", first),
            [Some(first), Some(second)] => Self {
                summary: format!("between {} and {}", name(&first), name(&second)),
                sources: vec![first, second],
                missing_line: None,
            },
            [Some(first), None] => Self::new("after", first),
            [None, Some(second)] => Self::new("before", second),
            [None, None] => return None,
        })
    }

    fn new(preposition: &str, source: Source) -> Self {
        let summary = match (preposition, &source) {
            ("at", Source::Library(_)) => source.label(),
            _ => format!("{preposition} {}", name(&source)),
        };
        Self {
            summary,
            sources: vec![source],
            missing_line: None,
        }
    }

    /// Returns each line of code, or else says which library makes the calls, or why the line is unknown.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for source in &self.sources {
            if let Source::Line {
                file,
                line,
                function,
                excerpt,
                ..
            } = source
            {
                let function = if function.is_empty() {
                    String::new()
                } else {
                    format!(" in {function}")
                };
                let separator = if excerpt.is_empty() { "" } else { ": " };
                lines.push(format!("{file}:{line}{function}{separator}{excerpt}"));
            }
        }
        if lines.len() < self.sources.len() {
            lines.insert(0, self.summary.clone());
        }
        lines.extend(
            self.missing_line
                .map(|reason| format!("no line, because {}", explain(reason))),
        );
        lines
    }

    /// Returns the lines that are in the repository.
    pub fn locations(&self) -> Vec<Location> {
        let locations = self.sources.iter().filter_map(|source| match source {
            Source::Line {
                file,
                line,
                is_installed: false,
                ..
            } => Some(Location {
                file: file.clone(),
                line: *line,
            }),
            _ => None,
        });
        locations.collect()
    }
}

fn explain(reason: MissingLine) -> &'static str {
    match reason {
        MissingLine::RunFailed => {
            "the run that records stacks has failed; its logs are in `source-lines*` in the run's directory"
        }
        MissingLine::NoStacks => {
            "its process shows no stack; that needs Python, Ruby, Node.js, Java, Rust with debug information, or Go on x86-64 without `-buildmode=pie`"
        }
        MissingLine::OnlyLibraries => {
            "no stack of its process has a file of yours; list your directories or packages under `source`, and keep their debug information"
        }
        MissingLine::OtherTask => "a library sends the call from a task or thread of its own",
        MissingLine::Ambiguous => {
            "the run that records stacks has not made the call from exactly one line"
        }
    }
}

fn name(source: &Source) -> String {
    match source {
        Source::Line { .. } => format!("`{}`", source.label()),
        Source::Library(_) => format!("a call {}", source.label()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_as_much_of_a_window_as_is_known() {
        let line = |line| {
            let [file, function, excerpt] =
                ["shop/views.py", "create", "order.save()"].map(str::to_owned);
            Some(Source::Line {
                file,
                line,
                function,
                excerpt,
                is_installed: false,
            })
        };
        let celery = || Some(Source::Library("Celery".to_owned()));
        let summary = |bounds| Place::between(bounds).map(|place| place.summary);
        assert_eq!(
            summary([line(266), line(267)]).unwrap(),
            "between `views.py:266` and `views.py:267`"
        );
        assert_eq!(
            summary([line(266), celery()]).unwrap(),
            "between `views.py:266` and a call inside Celery"
        );
        assert_eq!(summary([celery(), celery()]).unwrap(), "inside Celery");
        assert_eq!(summary([None, None]), None);
        let place = Place::between([None, line(7)]).unwrap();
        assert_eq!(place.lines(), ["shop/views.py:7 in create: order.save()"]);
        assert_eq!(place.locations().len(), 1);
    }
}
