//! A parsed feature file: its text, scenarios, steps and tables.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use rehearsal_core::text::hex;
use sha2::{Digest as _, Sha256};

use miette::NamedSource;

/// The source text of a feature file.
#[derive(Debug)]
pub struct FeatureText {
    /// The path as the user gave it.
    pub path: String,
    /// The content, without a byte order mark.
    pub text: String,
    /// The byte offset of each line.
    line_starts: Vec<usize>,
    pub(crate) source: NamedSource<String>,
}

impl FeatureText {
    /// Creates the source text. Strips any byte order mark, because the parser rejects it. A
    /// carriage return without a line feed becomes a line feed, because editors start a line there.
    pub fn new(path: impl Into<String>, text: &str) -> Arc<Self> {
        let path = path.into();
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let lines = Vec::from_iter(text.split("\r\n").map(|line| line.replace('\r', "\n")));
        let text = lines.join("\r\n");
        let source = NamedSource::new(&path, text.clone());
        let line_starts = std::iter::once(0)
            .chain(text.match_indices('\n').map(|(at, _)| at + 1))
            .collect();
        Arc::new(Self {
            path,
            text,
            line_starts,
            source,
        })
    }

    /// Returns the 1-based line number of a byte offset.
    pub fn line(&self, position: usize) -> usize {
        self.line_starts.partition_point(|&start| start <= position)
    }

    /// Returns the lines starting at the 1-based `line`, without line endings.
    pub(crate) fn lines_from(&self, line: usize) -> impl Iterator<Item = &str> {
        let start = self.line_starts.get(line.saturating_sub(1));
        let rest = start.map_or("", |&start| &self.text[start..]);
        rest.lines()
    }

    /// Returns the byte range of a line, excluding leading and trailing whitespace.
    pub(crate) fn span(&self, line: usize) -> Range<usize> {
        let Some(&start) = self.line_starts.get(line.saturating_sub(1)) else {
            return self.text.len()..self.text.len();
        };
        let content = self.lines_from(line).next().unwrap_or_default();
        let indent = content.len() - content.trim_start().len();
        start + indent..(start + content.trim_end().len()).max(start + indent)
    }
}

/// Returns whether `c` is white space or cannot be seen. The joiners are not blank, because they are
/// part of some Persian keywords.
pub(crate) fn is_blank(c: char) -> bool {
    c.is_whitespace()
        || matches!(
            c,
            '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2060}' | '\u{feff}'
        )
}

/// The type of a step: `Given`, `When` or `Then`. `And` and `But` inherit the type of the previous
/// step.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum StepKind {
    /// A precondition.
    Given,
    /// An action.
    When,
    /// An assertion.
    Then,
}

impl fmt::Display for StepKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Given => "Given",
            Self::When => "When",
            Self::Then => "Then",
        })
    }
}

/// A parsed feature file.
#[derive(Clone, Debug)]
pub struct Feature {
    pub text: Arc<FeatureText>,
    pub name: String,
    pub scenarios: Vec<Arc<Scenario>>,
}

/// A scenario. Each row of a `Scenario Outline`'s `Examples` table is a separate scenario.
#[derive(Clone, Debug)]
pub struct Scenario {
    pub text: Arc<FeatureText>,
    /// The feature's name.
    pub feature: String,
    /// The name of the enclosing Gherkin `Rule`.
    pub rule: Option<String>,
    /// The scenario's name. For a row of an `Examples` table, the placeholders in the name are
    /// replaced with the row's values. If the name has no placeholders, the values are appended to
    /// it.
    pub name: String,
    /// The line of the scenario or example row.
    pub line: usize,
    /// The tags of the scenario and of the sections that contain it, without duplicates and without
    /// `@`.
    pub tags: Vec<String>,
    /// The steps, starting with those of the background.
    pub steps: Vec<StepText>,
    pub(crate) line_ranges: LineRanges,
    /// The lines of free text below its heading, and below those of the sections around it.
    pub(crate) description: Vec<usize>,
}

/// The line ranges through which `FILE:LINE` can select a scenario, from innermost to outermost.
#[derive(Clone, Debug)]
pub(crate) struct LineRanges {
    /// The `Examples` block that contains the scenario's row.
    pub(crate) examples: Option<Range<usize>>,
    /// The scenario or outline, including its tags.
    pub(crate) scenario: Range<usize>,
    pub(crate) rule: Option<Range<usize>>,
}

impl Scenario {
    /// Returns a short digest of the name and the steps. It ignores the location, comments and
    /// layout, so shards and resumed runs can check that they have the same scenarios.
    pub fn fingerprint(&self) -> String {
        let mut digest = Sha256::new();
        let mut add = |text: &str| {
            digest.update(text);
            digest.update([0]);
        };
        add(&self.name);
        for step in &self.steps {
            add(&step.text);
            let rows = step.table.iter().flat_map(|table| &table.rows);
            rows.flatten().for_each(|cell| add(cell));
            add(step
                .doc_string
                .as_ref()
                .map_or("", |doc_string| &doc_string.content));
        }
        hex(&digest.finalize()[..4])
    }

    /// Returns a modified copy of the scenario.
    ///
    /// Prepends `prefix` to the name, removes the steps that `keep_step` rejects, and inserts the
    /// `given` steps at the start.
    #[must_use]
    pub fn with_modified_steps(
        &self,
        prefix: &str,
        keep_step: impl Fn(usize, &StepText) -> bool,
        given: &[String],
    ) -> Self {
        let setup = given.iter().map(|text| StepText {
            line: self.line,
            ..StepText::new(StepKind::Given, text.clone())
        });
        let steps = self.steps.iter().enumerate();
        let kept = steps.filter(|(index, step)| keep_step(*index, step));
        Self {
            name: format!("{prefix}: {}", self.name),
            steps: setup.chain(kept.map(|(_, step)| step.clone())).collect(),
            ..self.clone()
        }
    }

    /// Returns the location as `FILE:LINE`, such as `features/a.feature:12`.
    pub fn location(&self) -> String {
        format!("{}:{}", self.text.path, self.line)
    }
}

/// A step in a feature file. In a `Scenario Outline`, each `<placeholder>` has already been
/// replaced with its value.
#[derive(Clone, Debug)]
pub struct StepText {
    /// The keyword as written, such as `And`.
    pub keyword: String,
    pub kind: StepKind,
    /// The text after the keyword.
    pub text: String,
    pub table: Option<Table>,
    pub doc_string: Option<DocString>,
    pub line: usize,
    /// The byte range in the file.
    pub(crate) span: Range<usize>,
    /// The byte offset of the text after the keyword.
    pub(crate) text_start: usize,
    /// Whether `text` is exactly as written in the file.
    pub(crate) verbatim: bool,
}

impl StepText {
    /// Creates a step that is not in any file.
    pub fn new(kind: StepKind, text: String) -> Self {
        Self {
            keyword: kind.to_string(),
            kind,
            text,
            table: None,
            doc_string: None,
            line: 0,
            span: 0..0,
            text_start: 0,
            verbatim: false,
        }
    }
}

/// The data table of a step. All rows have the same width.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// The rows, with whitespace trimmed from each cell. Each step definition decides whether it
    /// treats the first row as a header.
    pub rows: Vec<Vec<String>>,
    /// The line number of each row.
    pub lines: Vec<usize>,
}

impl Table {
    /// Returns the rows as pairs, or `None` if the table does not have exactly two columns.
    pub fn pairs(&self) -> Option<Vec<(&str, &str)>> {
        self.rows
            .iter()
            .map(|row| match row.as_slice() {
                [name, value] => Some((name.as_str(), value.as_str())),
                _ => None,
            })
            .collect()
    }
}

/// A block of text below a step, delimited by `"""` or ```` ``` ````.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocString {
    /// The media type after the opening delimiter, such as `json`.
    pub media_type: Option<String>,
    /// The lines between the delimiters, with the opening delimiter's indentation removed.
    pub content: String,
}

impl DocString {
    /// Reads the first doc string at or after the byte offset `start`.
    ///
    /// The Gherkin parser's own result is unusable. It loses the indentation, and includes the
    /// media type and extra line breaks.
    pub(crate) fn read(text: &str, start: usize) -> Option<Self> {
        let rest = &text[start..];
        // Search line by line. Scanning the rest of the file for each doc string would take
        // quadratic time.
        let mut offset = 0;
        let (opening, fence) = rest.split_inclusive('\n').find_map(|line| {
            let line_offset = offset;
            offset += line.len();
            let found = ["\"\"\"", "```"]
                .into_iter()
                .filter_map(|fence| Some((line_offset + line.find(fence)?, fence)));
            found.min_by_key(|(position, _)| *position)
        })?;
        let line_start = rest[..opening]
            .rfind('\n')
            .map_or(0, |position| position + 1);
        let indent = opening - line_start;
        let body = &rest[opening + fence.len()..];
        let end = body.find(fence)?;
        let mut lines = body[..end]
            .split('\n')
            .map(|line| line.trim_end_matches('\r'));
        let media_type = lines.next().map(str::trim).filter(|kind| !kind.is_empty());
        let mut content: Vec<&str> = lines.map(|line| dedent(line, indent)).collect();
        if content
            .last()
            .is_some_and(|line| line.chars().all(is_blank))
        {
            content.pop();
        }
        Some(Self {
            media_type: media_type.map(str::to_owned),
            content: content.join("\n"),
        })
    }
}

fn dedent(line: &str, indent: usize) -> &str {
    let whitespace = line.len() - line.trim_start_matches(is_blank).len();
    &line[line.floor_char_boundary(whitespace.min(indent))..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doc_string_is_dedented_to_delimiter() {
        let text = "  Given it\n    \"\"\"json\n    {\n      \"a\": 1\n    }\n\n    \"\"\"\n";
        let doc_string = DocString::read(text, 10).unwrap();
        assert_eq!(doc_string.media_type.as_deref(), Some("json"));
        assert_eq!(doc_string.content, "{\n  \"a\": 1\n}\n");
    }
}
