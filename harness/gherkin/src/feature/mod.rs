//! Parses a feature file and expands its backgrounds and outlines into scenarios.

pub(crate) mod chunk;
pub(crate) mod description;
pub(crate) mod heading;
pub(crate) mod lint;
pub(crate) mod problem;
pub(crate) mod selection;
mod spacing;

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use gherkin::StepType;

use self::problem::Problem;
use crate::StepKind;
use crate::scenario::{DocString, Feature, FeatureText, LineRanges, Scenario, StepText, Table};

/// Parses and lints a feature file.
///
/// # Errors
/// Returns every problem found in the file.
pub fn read(text: &Arc<FeatureText>) -> Result<Feature, Vec<Problem>> {
    let plain = spacing::normalize(text);
    // The user must see the line as it is written.
    let as_written = |problems: Vec<Problem>| {
        let relocate =
            |problem: Problem| Problem::at_line(text, plain.line(problem.span.start), problem.kind);
        Vec::from_iter(problems.into_iter().map(relocate))
    };
    let parsed =
        chunk::parse(&plain.text).map_err(|_| as_written(lint::locate_syntax_error(&plain)))?;
    let mut problems = as_written(lint::problems(&plain, &parsed));
    problems.extend(lint::separated_steps(text));
    if !problems.is_empty() {
        return Err(problems);
    }
    let expander = Expander {
        text,
        plain: &plain,
        feature: &parsed,
    };
    let mut scenarios = Vec::new();
    for scenario in &parsed.scenarios {
        scenarios.extend(expander.scenario(scenario, None));
    }
    for rule in &parsed.rules {
        for scenario in &rule.scenarios {
            scenarios.extend(expander.scenario(scenario, Some(rule)));
        }
    }
    disambiguate_names(&mut scenarios);
    Ok(Feature {
        text: Arc::clone(text),
        name: parsed.name.clone(),
        scenarios: scenarios.into_iter().map(Arc::new).collect(),
    })
}

/// Appends the line number to a scenario's name if an earlier scenario has the same name. Names
/// must be unique because reports identify scenarios by name.
fn disambiguate_names(scenarios: &mut [Scenario]) {
    let mut seen: HashSet<String> = HashSet::with_capacity(scenarios.len());
    for scenario in scenarios {
        if seen.contains(&scenario.name) {
            scenario.name = format!("{} (line {})", scenario.name, scenario.line);
        }
        seen.insert(scenario.name.clone());
    }
}

struct Expander<'a> {
    text: &'a Arc<FeatureText>,
    /// The text that was parsed. Its lines start at the same offsets.
    plain: &'a FeatureText,
    feature: &'a gherkin::Feature,
}

impl Expander<'_> {
    fn scenario(
        &self,
        scenario: &gherkin::Scenario,
        rule: Option<&gherkin::Rule>,
    ) -> Vec<Scenario> {
        let mut tags = Tags::default();
        tags.add(&self.feature.tags);
        tags.add(rule.map_or(&[][..], |rule| &rule.tags));
        tags.add(&scenario.tags);
        let backgrounds = self.feature.background.iter();
        let backgrounds = backgrounds.chain(rule.and_then(|rule| rule.background.as_ref()));
        let background: Vec<StepText> = backgrounds
            .flat_map(|background| self.steps(&background.steps, &ExampleRow::NONE))
            .collect();
        let line_ranges = LineRanges {
            examples: None,
            scenario: self.lines(scenario.span),
            rule: rule.map(|rule| self.lines(rule.span)),
        };
        let description = self.description_lines(scenario, rule);
        let expand = |row: &ExampleRow<'_>, tags: Tags, line: usize, line_ranges: LineRanges| {
            let own_steps = self.steps(&scenario.steps, row);
            Scenario {
                text: Arc::clone(self.text),
                feature: self.feature.name.clone(),
                rule: rule.map(|rule| rule.name.clone()),
                name: row.name(&scenario.name),
                line,
                tags: tags.0,
                steps: background.iter().cloned().chain(own_steps).collect(),
                line_ranges,
                description: description.clone(),
            }
        };
        if scenario.examples.is_empty() {
            let line = self.text.line(scenario.span.start);
            return vec![expand(&ExampleRow::NONE, tags, line, line_ranges)];
        }
        let mut scenarios = Vec::new();
        for examples in &scenario.examples {
            let Some(table) = &examples.table else {
                continue;
            };
            let Some((header, rows)) = table.rows.split_first() else {
                continue;
            };
            let lines = lint::row_lines(self.plain, table.span.start, table.rows.len());
            let mut tags = tags.clone();
            tags.add(&examples.tags);
            let block =
                self.text.line(examples.span.start)..lines.last().map_or(0, |line| line + 1);
            for (row, line) in rows.iter().zip(lines.into_iter().skip(1)) {
                let line_ranges = LineRanges {
                    examples: Some(block.clone()),
                    ..line_ranges.clone()
                };
                scenarios.push(expand(
                    &ExampleRow { header, cells: row },
                    tags.clone(),
                    line,
                    line_ranges,
                ));
            }
        }
        scenarios
    }

    /// Returns the numbers of the lines of free text around a scenario. The parser takes a step
    /// with a misspelled keyword for such text, so they are checked later.
    fn description_lines(
        &self,
        scenario: &gherkin::Scenario,
        rule: Option<&gherkin::Rule>,
    ) -> Vec<usize> {
        let own = [
            (self.feature.span, &self.feature.description),
            (scenario.span, &scenario.description),
        ];
        let sections = (self.feature.background.iter())
            .chain(rule.and_then(|rule| rule.background.as_ref()))
            .map(|background| (background.span, &background.description))
            .chain(rule.map(|rule| (rule.span, &rule.description)))
            .chain(own)
            .chain((scenario.examples.iter()).map(|block| (block.span, &block.description)));
        sections
            .flat_map(|(span, text)| description::lines(self.plain, span.start, text.as_deref()))
            .collect()
    }

    /// Converts the steps of one background or scenario.
    ///
    /// The parser treats `*`, and any following `And` or `But`, as `Given`. Here they inherit the
    /// previous step's `StepKind` instead.
    fn steps(&self, steps: &[gherkin::Step], row: &ExampleRow<'_>) -> Vec<StepText> {
        let mut previous_kind = StepKind::Given;
        let mut inherits_kind = false;
        let mut texts = Vec::new();
        for step in steps {
            let mut text = self.step(step, row);
            inherits_kind = text.keyword == "*" || (inherits_kind && self.is_conjunction(step));
            if inherits_kind {
                text.kind = previous_kind;
            }
            previous_kind = text.kind;
            texts.push(text);
        }
        texts
    }

    /// Returns whether the step's keyword means `And` or `But`, in any language.
    ///
    /// The parser does not list these keywords, so this guesses from the other steps of the file. If
    /// German `Und` is a `Given` here and a `Then` elsewhere, it must be a conjunction.
    fn is_conjunction(&self, step: &gherkin::Step) -> bool {
        let keyword = step.keyword.trim();
        let scenarios = self.feature.rules.iter().flat_map(|rule| &rule.scenarios);
        let scenarios = self.feature.scenarios.iter().chain(scenarios);
        matches!(keyword, "And" | "But")
            || step.ty == StepType::Given
                && scenarios
                    .flat_map(|scenario| &scenario.steps)
                    .any(|other| other.keyword.trim() == keyword && other.ty != StepType::Given)
    }

    fn step(&self, step: &gherkin::Step, row: &ExampleRow<'_>) -> StepText {
        let table = step.table.as_ref().map(|table| Table {
            rows: table
                .rows
                .iter()
                .map(|cells| cells.iter().map(|cell| row.fill(cell)).collect())
                .collect(),
            lines: lint::row_lines(self.plain, table.span.start, table.rows.len()),
        });
        let doc_string = step
            .docstring
            .as_ref()
            .and_then(|_| DocString::read(&self.text.text, self.clamped_end(step.span)))
            .map(|doc_string| DocString {
                content: row.fill(&doc_string.content),
                ..doc_string
            });
        let start = self.text.span(self.text.line(step.span.start)).start;
        let source = self.text.text[start..self.clamped_end(step.span)].trim_end();
        let value = spacing::after_keyword(source, &step.keyword);
        let filled = row.fill(&spacing::with_plain_spaces(value));
        StepText {
            keyword: step.keyword.trim().to_owned(),
            kind: match step.ty {
                StepType::Given => StepKind::Given,
                StepType::When => StepKind::When,
                StepType::Then => StepKind::Then,
            },
            verbatim: filled == value,
            text: filled,
            table,
            doc_string,
            line: self.text.line(step.span.start),
            text_start: start + source.len() - value.len(),
            span: start..start + source.len(),
        }
    }

    /// Returns the end of `span`, limited to the length of the file. The parser counts a final
    /// newline even if the file has none.
    fn clamped_end(&self, span: gherkin::Span) -> usize {
        span.end.min(self.text.text.len())
    }

    /// Returns the range of line numbers that a scenario or rule covers, including the tags and
    /// comments directly above it.
    fn lines(&self, span: gherkin::Span) -> Range<usize> {
        let mut first = self.text.line(span.start);
        let is_tag_or_comment = |line: usize| {
            let source = self.plain.lines_from(line).next().unwrap_or_default();
            source.trim_start().starts_with(['@', '#'])
        };
        while first > 1 && is_tag_or_comment(first - 1) {
            first -= 1;
        }
        let content = self.plain.text[..self.clamped_end(span)].trim_end().len();
        first..self.text.line(content) + 1
    }
}

#[derive(Clone, Default)]
struct Tags(Vec<String>);

impl Tags {
    fn add(&mut self, tags: &[String]) {
        for tag in tags {
            if !self.0.contains(tag) {
                self.0.push(tag.clone());
            }
        }
    }
}

/// One row of an `Examples` table.
struct ExampleRow<'a> {
    header: &'a [String],
    cells: &'a [String],
}

impl ExampleRow<'static> {
    const NONE: Self = Self {
        header: &[],
        cells: &[],
    };
}

impl ExampleRow<'_> {
    /// Replaces each `<column>` in `text` with this row's value. This is done in one pass, so a
    /// `<column>` inside an inserted value is not replaced.
    fn fill(&self, text: &str) -> String {
        let mut filled = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(start) = rest.find('<') {
            let (prefix, from) = rest.split_at(start);
            filled.push_str(prefix);
            let value = from.find('>').and_then(|end| {
                let column = self.header.iter().position(|name| *name == from[1..end])?;
                Some((end, self.cells.get(column)?))
            });
            if let Some((end, value)) = value {
                filled.push_str(value);
                rest = &from[end + 1..];
            } else {
                filled.push('<');
                rest = &from[1..];
            }
        }
        filled.push_str(rest);
        filled
    }

    fn name(&self, name: &str) -> String {
        let filled = self.fill(name);
        if self.header.is_empty() || filled != name {
            return filled;
        }
        let values = self.header.iter().zip(self.cells);
        let values: Vec<String> = values
            .map(|(name, value)| format!("{name}: {value}"))
            .collect();
        format!("{name} ({})", values.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_feature(text: &str) -> Feature {
        read(&FeatureText::new("a.feature", text)).unwrap()
    }

    #[test]
    fn expands_each_example_row() {
        let feature = parse_feature(
            "\u{feff}@all\r\nFeature: Limits\r\n  Background:\r\n    Given a deployment\r\n\r\n  @outline\r\n  Scenario Outline: gives up\r\n    Given the limit is <limit>\r\n      | <left> | <limit> |\r\n\r\n    @some\r\n    Examples:\r\n      | limit | left |\r\n      # the default\r\n      | 3     | <limit> |\r\n      | 5     | 0 |\r\n",
        );
        let [first, second] = feature.scenarios.as_slice() else {
            panic!("expected two rows")
        };
        assert_eq!(first.name, "gives up (limit: 3, left: <limit>)");
        assert_eq!((first.line, second.line), (15, 16));
        assert_eq!(first.tags, ["all", "outline", "some"]);
        assert_eq!(first.steps[0].text, "a deployment");
        assert_eq!(second.steps[1].text, "the limit is 5");
        assert_eq!(second.steps[1].table.as_ref().unwrap().rows, [["0", "5"]]);
        assert_eq!(second.steps[1].table.as_ref().unwrap().lines, [9]);
        assert_eq!(second.line_ranges.scenario, 6..17);
        assert_eq!(second.line_ranges.examples, Some(12..17));
    }

    #[test]
    fn star_inherits_previous_step_kind() {
        use StepKind::{Given, Then, When};
        let feature = parse_feature(
            "Feature: F\n  Background:\n    * one\n  Scenario: S\n    * two\n    When three\n    * four\n    And five\n    Then six\n    * seven\n    But eight\n    Given nine\n    * ten\n",
        );
        let kinds = feature.scenarios[0].steps.iter().map(|step| step.kind);
        let expected = [
            Given, Given, When, When, When, Then, Then, Then, Given, Given,
        ];
        assert_eq!(kinds.collect::<Vec<_>>(), expected);
        let german = parse_feature(
            "# language: de\nFunktionalität: F\n  Szenario: S\n    Wenn eins\n    Und zwei\n    * drei\n    Und vier\n",
        );
        let kinds = german.scenarios[0].steps.iter().map(|step| step.kind);
        assert_eq!(kinds.collect::<Vec<_>>(), [When; 4]);
    }

    #[test]
    fn rule_background_follows_feature_background() {
        let feature = parse_feature(
            "Feature: F\n  Background:\n    Given one\n  Scenario: plain\n    When it runs\n  @slow\n  Rule: R\n    Background:\n      Given two\n    Scenario: ruled\n      When it runs\n        \"\"\"\n        text\n        \"\"\"\n",
        );
        let [plain, in_rule] = feature.scenarios.as_slice() else {
            panic!("expected two scenarios")
        };
        assert_eq!(plain.steps.len(), 2);
        let texts: Vec<&str> = in_rule
            .steps
            .iter()
            .map(|step| step.text.as_str())
            .collect();
        assert_eq!(texts, ["one", "two", "it runs"]);
        assert_eq!(in_rule.rule.as_deref(), Some("R"));
        assert_eq!(in_rule.tags, ["slow"]);
        assert_eq!(
            in_rule.steps[2].doc_string.as_ref().unwrap().content,
            "text"
        );
    }
}
