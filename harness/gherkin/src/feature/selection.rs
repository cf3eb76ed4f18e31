//! Selects and orders scenarios by path, tag, name and shard.

mod error;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use gherkin::tagexpr::TagOperation;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use regex::Regex;

use super::problem::{Problem, Problems};
use super::read;
use crate::scenario::{Feature, FeatureText, Scenario};
use rehearsal_run::Shard;

pub use self::error::SelectionError;

/// The filters that choose which scenarios run. A scenario must pass all of them.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The paths to search. An empty list selects nothing.
    pub paths: Vec<PathFilter>,
    /// Tag expressions, all of which must match.
    pub tags: Vec<TagExpression>,
    /// Name patterns, at least one of which must match.
    pub names: Vec<Regex>,
    pub shard: Option<Shard>,
    pub order: Order,
}

/// A path argument on the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathFilter {
    /// A feature file, or a directory to search recursively.
    Path(PathBuf),
    /// The scenario, example row, rule or feature at a line of a file.
    Line(PathBuf, usize),
    /// A file that lists one `PATH` or `PATH:LINE` per line, such as `rerun.txt`.
    List(PathBuf),
}

impl FromStr for PathFilter {
    type Err = SelectionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(list) = text.strip_prefix('@') {
            return Ok(Self::List(list.into()));
        }
        let normalize = |path: &str| PathBuf::from(path.strip_prefix("./").unwrap_or(path));
        // Ignore a trailing column number, so that locations can be pasted from error messages.
        let ends_with_number = |text: &str| {
            text.rsplit_once(':')
                .is_some_and(|(_, number)| number.parse::<usize>().is_ok())
        };
        let text = match text.rsplit_once(':') {
            Some((prefix, _)) if ends_with_number(text) && ends_with_number(prefix) => prefix,
            _ => text,
        };
        match text.rsplit_once(':') {
            Some((path, line)) if !path.is_empty() => match line.parse() {
                Ok(line) if line > 0 => Ok(Self::Line(normalize(path), line)),
                _ => Err(SelectionError::Line {
                    text: text.to_owned(),
                }),
            },
            _ => Ok(Self::Path(normalize(text))),
        }
    }
}

/// A tag expression, such as `@slow and not @docker`.
#[derive(Clone, Debug)]
pub struct TagExpression(TagOperation);

impl TagExpression {
    /// Returns whether a scenario with these tags is selected. The tags have no `@`.
    pub fn matches(&self, tags: &[String]) -> bool {
        evaluate(&self.0, tags)
    }
}

fn evaluate(operation: &TagOperation, tags: &[String]) -> bool {
    match operation {
        TagOperation::And(left, right) => evaluate(left, tags) && evaluate(right, tags),
        TagOperation::Or(left, right) => evaluate(left, tags) || evaluate(right, tags),
        TagOperation::Not(inner) => !evaluate(inner, tags),
        TagOperation::Tag(tag) => tags.contains(tag),
    }
}

impl FromStr for TagExpression {
    type Err = SelectionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse()
            .map(Self)
            .map_err(|_| SelectionError::TagExpression {
                text: text.to_owned(),
            })
    }
}

/// The order in which scenarios start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// Source order, with files sorted by name.
    #[default]
    Defined,
    /// Shuffled with this seed.
    Random(u64),
}

impl FromStr for Order {
    type Err = SelectionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once(':') {
            None if text == "defined" => Ok(Self::Defined),
            Some(("random", seed)) => {
                seed.parse()
                    .map(Self::Random)
                    .map_err(|_| SelectionError::Order {
                        text: text.to_owned(),
                    })
            }
            _ => Err(SelectionError::Order {
                text: text.to_owned(),
            }),
        }
    }
}

impl Selection {
    /// Reads the feature files and returns the selected scenarios. Paths are relative to the
    /// current directory.
    ///
    /// # Errors
    /// Fails if a path or a feature file is invalid, or if no scenario matches.
    pub fn select(&self) -> Result<Vec<Arc<Scenario>>, SelectionError> {
        let mut paths = Vec::new();
        for filter in &self.paths {
            match filter {
                PathFilter::List(path) => paths.extend(read_list(path)?),
                other => paths.push(other.clone()),
            }
        }
        if let ([], [PathFilter::List(path), ..]) = (paths.as_slice(), self.paths.as_slice()) {
            return Err(SelectionError::EmptyRerunList { path: path.clone() });
        }
        let mut cache = FeatureCache::default();
        let mut selected: Vec<Arc<Scenario>> = Vec::new();
        let mut seen: HashSet<*const Scenario> = HashSet::new();
        for filter in &paths {
            let (path, line) = match filter {
                PathFilter::Line(path, line) => (path, Some(*line)),
                PathFilter::Path(path) | PathFilter::List(path) => (path, None),
            };
            for file in feature_files(path)? {
                let Some(feature) = cache.feature(&file)? else {
                    continue;
                };
                let found = match line {
                    None => feature.scenarios.clone(),
                    Some(line) => scenarios_at_line(&feature, line).ok_or_else(|| {
                        SelectionError::NoScenario {
                            path: path.clone(),
                            line,
                            lines: feature
                                .scenarios
                                .iter()
                                .map(|scenario| scenario.line)
                                .collect(),
                        }
                    })?,
                };
                for scenario in found {
                    if seen.insert(Arc::as_ptr(&scenario)) {
                        selected.push(scenario);
                    }
                }
            }
        }
        if !cache.problems.is_empty() {
            return Err(Problems {
                problems: cache.problems,
            }
            .into());
        }
        let features = cache.features.len();
        let scenarios = selected.len();
        selected.retain(|scenario| self.matches(scenario));
        if selected.is_empty() {
            return Err(SelectionError::NoMatch {
                features,
                scenarios,
            });
        }
        // A shard is empty if there are more shards than scenarios, which is not an error.
        if let Some(Shard { number, of }) = self.shard {
            let mut position = 0;
            selected.retain(|_| {
                position += 1;
                (position - 1) % of == number - 1
            });
        }
        if let Order::Random(seed) = self.order {
            selected.shuffle(&mut StdRng::seed_from_u64(seed));
        }
        Ok(selected)
    }

    /// Returns whether a tag, name or shard filter is set.
    pub fn has_filters(&self) -> bool {
        !self.tags.is_empty() || !self.names.is_empty() || self.shard.is_some()
    }

    fn matches(&self, scenario: &Scenario) -> bool {
        self.tags.iter().all(|tags| tags.matches(&scenario.tags))
            && (self.names.is_empty()
                || self.names.iter().any(|name| name.is_match(&scenario.name)))
    }
}

/// The features parsed so far, so that each file is parsed once.
#[derive(Default)]
struct FeatureCache {
    features: Vec<(PathBuf, Option<Feature>)>,
    problems: Vec<Problem>,
}

impl FeatureCache {
    fn feature(&mut self, path: &Path) -> Result<Option<Feature>, SelectionError> {
        if let Some((_, feature)) = self.features.iter().find(|(known, _)| known == path) {
            return Ok(feature.clone());
        }
        let unreadable = |source| SelectionError::Unreadable {
            path: path.to_owned(),
            source,
        };
        let text = rehearsal_core::text::read(path).map_err(unreadable)?;
        let feature = match read(&FeatureText::new(path.display().to_string(), &text)) {
            Ok(feature) => Some(feature),
            Err(problems) => {
                self.problems.extend(problems);
                None
            }
        };
        self.features.push((path.to_owned(), feature.clone()));
        Ok(feature)
    }
}

fn read_list(path: &Path) -> Result<Vec<PathFilter>, SelectionError> {
    let text = rehearsal_core::text::read(path).map_err(|source| match source.kind() {
        std::io::ErrorKind::NotFound => SelectionError::Missing {
            path: path.to_owned(),
        },
        _ => SelectionError::Unreadable {
            path: path.to_owned(),
            source,
        },
    })?;
    let lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(str::parse).collect()
}

fn feature_files(path: &Path) -> Result<Vec<PathBuf>, SelectionError> {
    let unreadable = |source| SelectionError::Unreadable {
        path: path.to_owned(),
        source,
    };
    let metadata = fs::metadata(path).map_err(|source| match source.kind() {
        std::io::ErrorKind::NotFound => SelectionError::Missing {
            path: path.to_owned(),
        },
        _ => unreadable(source),
    })?;
    let is_feature = |path: &Path| {
        path.extension()
            .is_some_and(|extension| extension.eq_ignore_ascii_case("feature"))
    };
    if !metadata.is_dir() {
        return if is_feature(path) {
            Ok(vec![path.to_owned()])
        } else {
            Err(SelectionError::NotAFeature {
                path: path.to_owned(),
            })
        };
    }
    let mut entries = fs::read_dir(path)
        .and_then(Iterator::collect::<Result<Vec<_>, _>>)
        .map_err(unreadable)?;
    entries.sort_by_key(fs::DirEntry::file_name);
    let mut files = Vec::new();
    for entry in entries {
        let path = entry.path();
        // Editors and archives from macOS put hidden files beside a feature.
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        if !is_hidden && (path.is_dir() || is_feature(&path)) {
            files.extend(feature_files(&path)?);
        }
    }
    Ok(files)
}

/// Returns the scenarios in the innermost element that contains `line`. From innermost to
/// outermost, the elements are an example row, an `Examples` table, a scenario, a rule and the
/// feature.
fn scenarios_at_line(feature: &Feature, line: usize) -> Option<Vec<Arc<Scenario>>> {
    let matching = |predicate: &dyn Fn(&Scenario) -> bool| {
        let found: Vec<_> = feature
            .scenarios
            .iter()
            .filter(|scenario| predicate(scenario))
            .cloned()
            .collect();
        (!found.is_empty()).then_some(found)
    };
    let first = feature
        .scenarios
        .iter()
        .map(|scenario| scenario.line_ranges.scenario.start)
        .min()?;
    matching(&|scenario| scenario.line == line)
        .or_else(|| {
            matching(&|scenario| {
                scenario
                    .line_ranges
                    .examples
                    .as_ref()
                    .is_some_and(|lines| lines.contains(&line))
            })
        })
        .or_else(|| matching(&|scenario| scenario.line_ranges.scenario.contains(&line)))
        .or_else(|| {
            matching(&|scenario| {
                scenario
                    .line_ranges
                    .rule
                    .as_ref()
                    .is_some_and(|lines| lines.contains(&line))
            })
        })
        .or_else(|| (line < first).then(|| feature.scenarios.clone()))
}
