//! Says where in the source code the fault of a finding falls.

use serde::{Deserialize, Serialize};

use crate::judge::damage::Window;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{Flow, FlowCall, Source};

/// A line of the application's source code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    /// The path, relative to the directory in which `rehearse` ran if the file is in it.
    pub file: String,
    /// The line, counted from 1.
    pub line: u32,
}

/// The code around a fault.
#[derive(Clone, Debug)]
pub struct Place {
    summary: String,
    sources: Vec<Source>,
}

impl Place {
    /// In a race, the place includes the `blamed` call, which can be far from the held one.
    pub(crate) fn of(flow: &Flow, window: &Window<'_>, blamed: Option<&FlowCall>) -> Option<Self> {
        let test = &window.example().test;
        let source = |call: Option<&FlowCall>| call?.source.clone();
        let bounds = window.bounds(flow);
        if test.fault.kills() && bounds != [None, None] {
            Self::between(bounds.map(source))
        } else if test.fault == FaultKind::Race
            && source(blamed).is_some()
            && source(flow.target(test)).is_some()
        {
            Self::between([blamed, flow.target(test)].map(source))
        } else {
            source(flow.target(test)).map(|source| Self::new("at", source))
        }
    }

    fn between(bounds: [Option<Source>; 2]) -> Option<Self> {
        Some(match bounds {
            [Some(first), Some(second)] if first == second => Self::new("at", first),
            [Some(first), Some(second)] => Self {
                summary: format!("between {} and {}", name(&first), name(&second)),
                sources: vec![first, second],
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
        }
    }

    /// Returns each line of code, or else says which library makes the calls.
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
