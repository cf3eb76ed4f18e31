//! A parsed feature file: its text, scenarios, steps and tables.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use miette::NamedSource;

/// The text of a feature file, as the parser got it.
#[derive(Debug)]
pub struct FeatureText {
    /// The path as the user gave it.
    pub path: String,
    /// The content, without a byte order mark.
    pub text: String,
    /// Where each line begins.
    starts: Vec<usize>,
    pub(crate) source: NamedSource<String>,
}

impl FeatureText {
    /// Keeps a text with its path. A byte order mark is taken off; the parser would
    /// stumble over it.
    pub fn new(path: impl Into<String>, text: &str) -> Arc<Self> {
        let (path, text) = (path.into(), text.strip_prefix('\u{feff}').unwrap_or(text));
        let source = NamedSource::new(&path, text.to_owned());
        let starts = std::iter::once(0)
            .chain(text.match_indices('\n').map(|(at, _)| at + 1))
            .collect();
        Arc::new(Self {
            path,
            text: text.to_owned(),
            starts,
            source,
        })
    }

    /// The line of a position, from 1.
    pub fn line(&self, position: usize) -> usize {
        self.starts.partition_point(|&start| start <= position)
    }

    /// The lines from this one on (from 1), without their ends.
    pub(crate) fn lines_from(&self, line: usize) -> impl Iterator<Item = &str> {
        let start = self.starts.get(line.saturating_sub(1));
        let rest = start.map_or("", |&start| &self.text[start..]);
        rest.lines()
    }

    /// Where a line's text stands, white space at its edges left out.
    pub(crate) fn span(&self, line: usize) -> Range<usize> {
        let Some(&start) = self.starts.get(line.saturating_sub(1)) else {
            return self.text.len()..self.text.len();
        };
        let content = self.lines_from(line).next().unwrap_or_default();
        let indent = content.len() - content.trim_start().len();
        start + indent..(start + content.trim_end().len()).max(start + indent)
    }
}

/// Where in a scenario a phrase may stand. `And` and `But` take the kind of the step
/// before them.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum StepKind {
    /// What holds beforehand.
    Given,
    /// What happens.
    When,
    /// What must be seen.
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

/// What a feature file says.
#[derive(Clone, Debug)]
pub struct Feature {
    /// The file.
    pub text: Arc<FeatureText>,
    pub name: String,
    /// Its scenarios, in order.
    pub scenarios: Vec<Arc<Scenario>>,
}

/// A scenario, or one row of an outline's examples.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The file.
    pub text: Arc<FeatureText>,
    /// The feature's name.
    pub feature: String,
    /// The rule it stands under.
    pub rule: Option<String>,
    /// Its name; a row's values follow unless the name already has them.
    pub name: String,
    /// The line that selects it and nothing else.
    pub line: usize,
    /// Its tags and those of what it stands in, without `@`, each once.
    pub tags: Vec<String>,
    /// Its steps, background first.
    pub steps: Vec<StepText>,
    /// Which lines of the file mean it.
    pub(crate) extent: Extent,
}

/// The lines that mean a scenario, from the nearest to the widest.
#[derive(Clone, Debug)]
pub(crate) struct Extent {
    /// The examples that its row stands in.
    pub(crate) examples: Option<Range<usize>>,
    /// The scenario or outline, tags included.
    pub(crate) scenario: Range<usize>,
    pub(crate) rule: Option<Range<usize>>,
}

impl Scenario {
    /// The same under another name, with these steps left out and these set up first.
    #[must_use]
    pub fn altered(
        &self,
        called: &str,
        keeps: impl Fn(usize, &StepText) -> bool,
        given: &[String],
    ) -> Self {
        let set_up = given.iter().map(|text| StepText {
            keyword: "Given".to_owned(),
            kind: StepKind::Given,
            text: text.clone(),
            table: None,
            doc_string: None,
            line: self.line,
            span: 0..0,
            phrase: 0,
            verbatim: false,
        });
        let steps = self.steps.iter().enumerate();
        let kept = steps.filter(|(place, step)| keeps(*place, step));
        Self {
            name: format!("{called}: {}", self.name),
            steps: set_up.chain(kept.map(|(_, step)| step.clone())).collect(),
            ..self.clone()
        }
    }

    /// What selects it on the command line: `features/a.feature:12`.
    pub fn selector(&self) -> String {
        format!("{}:{}", self.text.path, self.line)
    }
}

/// One step as it stands in the feature, placeholders filled in.
#[derive(Clone, Debug)]
pub struct StepText {
    /// The keyword as written: `And`.
    pub keyword: String,
    /// What kind that makes it.
    pub kind: StepKind,
    /// The phrase.
    pub text: String,
    pub table: Option<Table>,
    pub doc_string: Option<DocString>,
    /// Where it stands.
    pub line: usize,
    /// Where exactly.
    pub(crate) span: Range<usize>,
    /// Where its text begins, keyword left out.
    pub(crate) phrase: usize,
    /// Whether the text is as written, with no placeholder filled in.
    pub(crate) verbatim: bool,
}

/// A data table of a step, all rows as wide as the first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    /// The rows, cells trimmed. Whether the first is a heading is the step's matter.
    pub rows: Vec<Vec<String>>,
    /// The line of the feature file that each row stands on.
    pub lines: Vec<usize>,
}

impl Table {
    /// The rows of a table of two columns, as pairs.
    pub fn pairs(&self) -> Option<Vec<(&str, &str)>> {
        self.rows
            .iter()
            .map(|row| match row.as_slice() {
                [name, value] => Some((name.as_str(), value.as_str())),
                _ => None,
            })
            .collect()
    }

    /// The first row, and each further row keyed by it.
    pub fn records(&self) -> impl Iterator<Item = Vec<(&str, &str)>> {
        let heading = self.rows.first().map_or(&[][..], Vec::as_slice);
        self.rows.iter().skip(1).map(move |row| {
            heading
                .iter()
                .zip(row)
                .map(|(name, cell)| (name.as_str(), cell.as_str()))
                .collect()
        })
    }
}

/// A text below a step, between lines of `"""` or ```` ``` ````.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocString {
    /// What follows the opening marks: `json`.
    pub media_type: Option<String>,
    /// The lines between the marks, without the marks' own indentation and without a
    /// line break at either edge.
    pub content: String,
}

impl DocString {
    /// Reads the doc string that begins at or after `start` in the feature's text. The
    /// parser's own value still holds the media type and the edge line breaks, and
    /// loses indentation that belongs to the content.
    pub(crate) fn read(text: &str, start: usize) -> Option<Self> {
        let rest = &text[start..];
        // Looking for each of the marks in the whole rest would read a large file again and
        // again.
        let mut offset = 0;
        let (opening, marks) = rest.split_inclusive('\n').find_map(|line| {
            let before = offset;
            offset += line.len();
            let found = ["\"\"\"", "```"]
                .into_iter()
                .filter_map(|marks| Some((before + line.find(marks)?, marks)));
            found.min_by_key(|(position, _)| *position)
        })?;
        let line_start = rest[..opening]
            .rfind('\n')
            .map_or(0, |position| position + 1);
        let indent = opening - line_start;
        let body = &rest[opening + marks.len()..];
        let end = body.find(marks)?;
        let mut lines = body[..end]
            .split('\n')
            .map(|line| line.trim_end_matches('\r'));
        let media_type = lines.next().map(str::trim).filter(|kind| !kind.is_empty());
        let mut content: Vec<&str> = lines.map(|line| dedent(line, indent)).collect();
        if content.last().is_some_and(|line| line.trim().is_empty()) {
            content.pop();
        }
        Some(Self {
            media_type: media_type.map(str::to_owned),
            content: content.join("\n"),
        })
    }
}

fn dedent(line: &str, indent: usize) -> &str {
    let blank = line.len() - line.trim_start_matches([' ', '\t']).len();
    &line[blank.min(indent)..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doc_string_loses_the_marks_indentation_and_nothing_else() {
        let text = "  Given it\n    \"\"\"json\n    {\n      \"a\": 1\n    }\n\n    \"\"\"\n";
        let doc_string = DocString::read(text, 10).unwrap();
        assert_eq!(doc_string.media_type.as_deref(), Some("json"));
        assert_eq!(doc_string.content, "{\n  \"a\": 1\n}\n");
    }

    #[test]
    fn a_table_gives_records_by_its_heading() {
        let rows = [["name", "kind"], ["M1", "harmless"]];
        let rows = rows
            .iter()
            .map(|row| row.map(str::to_owned).to_vec())
            .collect();
        let table = Table {
            rows,
            lines: vec![3, 4],
        };
        let records: Vec<_> = table.records().collect();
        assert_eq!(records, [vec![("name", "M1"), ("kind", "harmless")]]);
    }
}
