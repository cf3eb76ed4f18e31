//! Detects likely errors that the Gherkin parser accepts silently, and locates syntax errors.

use std::sync::Arc;

use gherkin::{EnvError, GherkinEnv};

use super::problem::{Problem, ProblemKind};
use super::{chunk, description, heading};
use crate::library::parameter::nearest;
use crate::scenario::FeatureText;

const FENCES: [&str; 2] = ["\"\"\"", "```"];

/// Returns the line numbers of the rows in the table that begins at byte offset `start`. Blank
/// lines and comments between rows are skipped.
pub(crate) fn row_lines(text: &FeatureText, start: usize, rows: usize) -> Vec<usize> {
    let first = text.line(start);
    (first..)
        .zip(text.lines_from(first))
        .filter(|(_, line)| line.trim_start().starts_with('|'))
        .map(|(number, _)| number)
        .take(rows)
        .collect()
}

/// Lints a file that parsed successfully.
pub(crate) fn problems(text: &Arc<FeatureText>, feature: &gherkin::Feature) -> Vec<Problem> {
    let mut lint = Lint {
        text,
        problems: Vec::new(),
    };
    for (line, keyword) in heading::find_misspelled(text) {
        lint.add(line, ProblemKind::MisspelledHeading { keyword });
    }
    // The steps below a misspelled heading are not further mistakes.
    let has_all_headings = lint.problems.is_empty();
    for (line, kind) in description::problems(text, feature) {
        if has_all_headings || !matches!(kind, ProblemKind::IgnoredStep { .. }) {
            lint.add(line, kind);
        }
    }
    let rule_scenarios = feature.rules.iter().flat_map(|rule| &rule.scenarios);
    let backgrounds = feature.background.iter();
    let backgrounds = backgrounds.chain(
        feature
            .rules
            .iter()
            .filter_map(|rule| rule.background.as_ref()),
    );
    for background in backgrounds {
        lint.check_steps(&background.steps);
    }
    for scenario in feature.scenarios.iter().chain(rule_scenarios) {
        lint.check_scenario(scenario);
    }
    lint.problems.sort_by_key(|problem| problem.span.start);
    lint.problems
}

/// Reports each step that follows a character at which an editor may start a line, although Gherkin
/// does not. After a heading or in a comment, that step would be ignored.
pub(crate) fn separated_steps(text: &Arc<FeatureText>) -> impl Iterator<Item = Problem> {
    const SEPARATORS: [char; 5] = ['\u{b}', '\u{c}', '\u{85}', '\u{2028}', '\u{2029}'];
    let lines = (1..).zip(text.lines_from(1)).filter(|(_, line)| {
        let mut parts = line.trim().split(SEPARATORS).skip(1);
        parts.any(description::starts_with_english_keyword)
    });
    lines.map(|(number, _)| Problem::at_line(text, number, ProblemKind::LineSeparator))
}

struct Lint<'a> {
    text: &'a Arc<FeatureText>,
    problems: Vec<Problem>,
}

impl Lint<'_> {
    fn add(&mut self, line: usize, kind: ProblemKind) {
        self.problems.push(Problem::at_line(self.text, line, kind));
    }

    fn check_scenario(&mut self, scenario: &gherkin::Scenario) {
        let line = self.text.line(scenario.span.start);
        let span = scenario.span.start..scenario.span.end;
        let is_explained = || (self.problems.iter()).any(|it| span.contains(&it.span.start));
        if scenario.steps.is_empty() && !is_explained() {
            self.add(line, ProblemKind::NoSteps);
        }
        self.check_steps(&scenario.steps);
        let keyword = scenario.keyword.to_lowercase();
        if scenario.examples.is_empty()
            && (keyword.contains("outline") || keyword.contains("template"))
        {
            self.add(line, ProblemKind::NoExamples);
        }
        for examples in &scenario.examples {
            match &examples.table {
                Some(table) if table.rows.len() > 1 => {
                    self.check_table(table);
                    let problem_count = self.problems.len();
                    self.check_placeholders(scenario, &table.rows[0]);
                    // A misspelled placeholder also leaves its column unused.
                    if problem_count == self.problems.len() {
                        self.check_columns(scenario, table);
                    }
                }
                _ => self.add(self.text.line(examples.span.start), ProblemKind::NoRows),
            }
        }
    }

    /// Checks that all rows have the same number of cells. The parser silently drops the extra
    /// cells of a row that is longer than the first row.
    fn check_table(&mut self, table: &gherkin::Table) {
        let expected = table.row_width();
        for line in row_lines(self.text, table.span.start, table.rows.len()) {
            let source_line = self.text.lines_from(line).next();
            let cells = cells(source_line.unwrap_or_default());
            if cells != expected {
                self.add(line, ProblemKind::UnevenRow { cells, expected });
            }
        }
    }

    /// Checks that each column is used. A column of expected values that no step reads checks nothing.
    fn check_columns(&mut self, scenario: &gherkin::Scenario, examples: &gherkin::Table) {
        let texts = scenario.steps.iter().flat_map(|step| {
            let cells = step
                .table
                .iter()
                .flat_map(|table| table.rows.iter().flatten());
            cells.chain([&step.value]).chain(&step.docstring)
        });
        let used: Vec<&str> = texts
            .chain([&scenario.name])
            .flat_map(|text| placeholders(text))
            .collect();
        let line = row_lines(self.text, examples.span.start, 1)[0];
        for name in examples.rows[0]
            .iter()
            .filter(|column| !used.contains(&column.as_str()))
        {
            self.add(line, ProblemKind::UnusedColumn { name: name.clone() });
        }
        for (index, name) in examples.rows[0].iter().enumerate() {
            if examples.rows[0][..index].contains(name) {
                self.add(line, ProblemKind::RepeatedColumn { name: name.clone() });
            }
        }
    }

    fn check_placeholders(&mut self, scenario: &gherkin::Scenario, header: &[String]) {
        for step in &scenario.steps {
            let line = self.text.line(step.span.start);
            let cells = step
                .table
                .iter()
                .flat_map(|table| table.rows.iter().flatten());
            let mut names: Vec<&str> = std::iter::once(&step.value)
                .chain(cells)
                .flat_map(|text| placeholders(text))
                .collect();
            names.sort_unstable();
            names.dedup();
            for name in names {
                if !header.iter().any(|column| column == name) {
                    let nearest = nearest(name, header).map(str::to_owned);
                    self.add(
                        line,
                        ProblemKind::NoColumn {
                            name: name.to_owned(),
                            nearest,
                        },
                    );
                }
            }
        }
    }

    /// Checks that each doc string has nothing but a media type on its first line. Other text there
    /// would not be part of its content.
    fn check_doc_string(&mut self, step: &gherkin::Step) {
        let first = self.text.line(step.span.start) + 1;
        let mut lines = (first..).zip(self.text.lines_from(first).map(str::trim));
        let opening = lines.find_map(|(number, line)| {
            let fence = FENCES.into_iter().find(|fence| line.starts_with(fence))?;
            Some((number, line[fence.len()..].trim()))
        });
        let is_type = |c: char| c.is_ascii_alphanumeric() || "/+.-_;= ".contains(c);
        if let Some((number, rest)) = opening
            && !(rest.chars().all(is_type) && (rest.contains('/') || !rest.contains(' ')))
        {
            self.add(number, ProblemKind::TextAfterFence);
        }
    }

    fn check_steps(&mut self, steps: &[gherkin::Step]) {
        for step in steps {
            if let Some(table) = &step.table {
                self.check_table(table);
            }
            if step.docstring.is_some() {
                self.check_doc_string(step);
            }
        }
    }
}

/// Returns the names between `<` and `>`.
fn placeholders(text: &str) -> impl Iterator<Item = &str> {
    text.split('<').skip(1).filter_map(|rest| {
        let name = &rest[..rest.find('>')?];
        let is_name = !name.is_empty() && name.trim() == name;
        is_name.then_some(name)
    })
}

/// Counts the cells in the source text of a row.
fn cells(row: &str) -> usize {
    let mut bars = 0_usize;
    let mut escaped = false;
    for c in row.trim().chars() {
        match c {
            '\\' if !escaped => escaped = true,
            '|' if !escaped => bars += 1,
            _ => escaped = false,
        }
    }
    bars.saturating_sub(1)
}

/// Locates a syntax error by finding the longest prefix of the file that parses. The error is on
/// the first line after that prefix.
///
/// The parser's own error position is misleading, because the parser backtracks.
pub(crate) fn locate_syntax_error(text: &Arc<FeatureText>) -> Vec<Problem> {
    let Some((chunk, line_offset)) = chunk::find_invalid_chunk(&text.text) else {
        return locate(text);
    };
    let found = locate(&FeatureText::new(text.path.as_str(), &chunk));
    let relocate = |problem: Problem| {
        let line = problem.text.line(problem.span.start) + line_offset;
        Problem::at_line(text, line, problem.kind)
    };
    found.into_iter().map(relocate).collect()
}

/// Does the search of `locate_syntax_error` in `text`, which is a whole file or one chunk of it.
/// Reports an unsupported language or an uneven table row as such, instead of as a syntax error.
fn locate(text: &Arc<FeatureText>) -> Vec<Problem> {
    let lines: Vec<&str> = text.text.split_inclusive('\n').collect();
    let has_content = |line: &&str| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    let content_lines: Vec<usize> = (1..)
        .zip(&lines)
        .filter(|(_, line)| has_content(line))
        .map(|(number, _)| number)
        .collect();
    let find_unsupported_language = || {
        lines.iter().position(|line| {
            let directive = line.trim_start().strip_prefix('#').map(str::trim_start);
            let language = directive.and_then(|text| text.strip_prefix("language"));
            language
                .and_then(|text| text.trim_start().strip_prefix(':'))
                .is_some_and(|language| {
                    matches!(
                        GherkinEnv::new(language.trim()),
                        Err(EnvError::UnsupportedLanguage(_))
                    )
                })
        })
    };
    if let Some(line) = find_unsupported_language() {
        return vec![Problem::at_line(
            text,
            line + 1,
            ProblemKind::UnsupportedLanguage,
        )];
    }
    let last_valid = content_lines.iter().rev().skip(1).copied().find(|number| {
        let prefix = lines[..*number].concat();
        gherkin::Feature::parse(prefix, GherkinEnv::default()).is_ok()
    });
    let error_line = match last_valid {
        None => {
            let line = content_lines.first().copied().unwrap_or(1);
            return vec![Problem::at_line(text, line, ProblemKind::NoFeature)];
        }
        Some(last) => content_lines
            .iter()
            .copied()
            .find(|number| *number > last)
            .unwrap_or(last),
    };
    let is_row = |line: usize| lines[line - 1].trim_start().starts_with('|');
    if is_row(error_line) {
        let mut first = error_line;
        for number in content_lines
            .iter()
            .rev()
            .copied()
            .filter(|number| *number < error_line)
        {
            if !is_row(number) {
                break;
            }
            first = number;
        }
        let expected = cells(lines[first - 1]);
        let cells = cells(lines[error_line - 1]);
        if expected != cells {
            return vec![Problem::at_line(
                text,
                error_line,
                ProblemKind::UnevenRow { cells, expected },
            )];
        }
    }
    let help = heading::help(lines[error_line - 1]);
    vec![Problem::at_line(
        text,
        error_line,
        ProblemKind::Syntax { help },
    )]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read;

    fn found(text: &str) -> Vec<(usize, String)> {
        let problems = read(&FeatureText::new("a.feature", text)).unwrap_err();
        let summarize = |problem: Problem| {
            (
                problem.text.line(problem.span.start),
                problem.kind.to_string(),
            )
        };
        problems.into_iter().map(summarize).collect()
    }

    #[test]
    fn reports_uneven_rows() {
        let wide =
            "Feature: F\n  Scenario: S\n    Given it\n      | a | b |\n      | 1 | 2 | 3 |\n";
        assert_eq!(
            found(wide),
            [(5, "expected 2 cells in this row, found 3".to_owned())]
        );
        let narrow = "Feature: F\n  Scenario: S\n    Given it\n      | a | b |\n      | 1 |\n    Then it is\n";
        assert_eq!(
            found(narrow),
            [(5, "expected 2 cells in this row, found 1".to_owned())]
        );
    }

    #[test]
    fn reports_missing_example_rows_and_columns() {
        let text = "Feature: F\n  Scenario Outline: S\n    Given <limit>\n    Examples:\n      | limit |\n\n  Scenario Outline: T\n    Given <limits>\n    Examples:\n      | limit |\n      | 1 |\n  Scenario Outline: U\n    Given it\n";
        let found = found(text);
        assert_eq!(
            found.iter().map(|(line, _)| *line).collect::<Vec<_>>(),
            [4, 8, 12]
        );
        assert_eq!(found[1].1, "the `Examples` table has no column `limits`");
    }

    #[test]
    fn reports_a_column_that_nothing_uses() {
        let text = "Feature: F\n  Scenario Outline: S <case>\n    Given <limit>\n    Examples:\n      | case | limit | left |\n      | a | 1 | 2 |\n";
        assert_eq!(
            found(text),
            [(5, "no step uses the column `left`".to_owned())]
        );
    }

    #[test]
    fn reports_text_that_nothing_would_read() {
        for (rest, line) in [
            ("Given it\n\"\"\"{}\"\"\"\n", 4),
            ("Given it\n```the first line\nthe second\n```\n", 4),
            ("Given <a>\nExamples:\n| a | a |\n| 1 | 2 |\n", 5),
            ("# a fault\u{2028}Given a kill\nWhen it runs\n", 3),
        ] {
            let found = found(&format!("Feature: F\nScenario: S\n{rest}"));
            assert_eq!(Vec::from_iter(found.iter().map(|it| it.0)), [line]);
        }
    }

    #[test]
    fn reports_a_colon_after_a_keyword() {
        let text =
            "Feature: F\n  Scenario: S\n    Note: slow\n    And: a fault\n    When it runs\n";
        assert_eq!(
            found(text)
                .iter()
                .map(|problem| problem.0)
                .collect::<Vec<_>>(),
            [4]
        );
    }

    #[test]
    fn reports_scenario_without_steps() {
        let text = "Feature: F\n  Scenario: S\n    it describes\n\n  Scenario: T\n    Givn five messages\n    When it runs\n";
        let found = found(text);
        assert_eq!(found[0].0, 2);
        assert_eq!(found[1].0, 6);
    }

    #[test]
    fn syntax_error_has_line_number() {
        let text = "Feature: F\n  Scenario: S\n    Given it\n    Whan it runs\n    Then it is\n";
        assert_eq!(found(text), [(4, "invalid Gherkin syntax".to_owned())]);
        assert_eq!(found("")[0].1, "no feature found in this file");
        assert_eq!(found("\n# language: xx\nFeature: F\n")[0].0, 2);
    }
}
