//! Finds the steps and headings that the parser has taken for a description.
//!
//! Any text may follow a heading, so a slip in a keyword there drops a line without a syntax error.
//! Two checks catch that. [`problems`] goes by the form of a line, and lets ordinary prose pass.
//! The runner then looks up the [`possible_steps`] of each remaining line in the library of steps.

use std::collections::BTreeSet;

use gherkin::{Background, Feature, Scenario, Span};

use super::heading::STEP_KEYWORDS;
use super::problem::ProblemKind;
use crate::scenario::{FeatureText, is_blank};

/// The longest keyword of any language has this many words.
const MAX_KEYWORD_WORDS: usize = 4;

/// Returns the line numbers of `description`, which follows the heading at byte offset `start`.
pub(super) fn lines(text: &FeatureText, start: usize, description: Option<&str>) -> Vec<usize> {
    let first = text.line(start) + 1;
    let mut source = (first..).zip(text.lines_from(first));
    let lines = description.unwrap_or_default().lines().map(str::trim);
    lines
        .filter(|line| !line.is_empty())
        .map_while(|line| Some(source.find(|(_, written)| written.trim() == line)?.0))
        .collect()
}

/// Returns each line of a description that has the form of a step or a heading.
pub(super) fn problems(text: &FeatureText, feature: &Feature) -> Vec<(usize, ProblemKind)> {
    let rules = &feature.rules;
    let backgrounds = rules.iter().filter_map(|rule| rule.background.as_ref());
    let backgrounds = Vec::from_iter(backgrounds.chain(&feature.background));
    let scenarios = rules.iter().flat_map(|rule| &rule.scenarios);
    let scenarios = Vec::from_iter(scenarios.chain(&feature.scenarios));
    // The parser does not list the keywords of a language, so the file's own steps supply them.
    let steps = backgrounds.iter().flat_map(|background| &background.steps);
    let steps = steps.chain(scenarios.iter().flat_map(|scenario| &scenario.steps));
    let keywords = steps.map(|step| step.keyword.trim()).chain(STEP_KEYWORDS);
    let mut check = Check {
        text,
        keywords: keywords.filter(|keyword| *keyword != "*").collect(),
        problems: Vec::new(),
    };
    let description = check.read(feature.span, feature.description.as_deref());
    check.above_scenarios(&description, scenarios.is_empty());
    for rule in rules {
        let description = check.read(rule.span, rule.description.as_deref());
        check.above_scenarios(&description, rule.scenarios.is_empty());
        check.headings(&description, |line| {
            line.starts_with(&format!("{}:", rule.keyword))
        });
    }
    for background in backgrounds {
        check.background(background);
    }
    for scenario in scenarios {
        check.scenario(scenario);
    }
    check.problems
}

/// A line of a description.
struct Line<'a> {
    number: usize,
    text: &'a str,
    /// Whether the line above is a sentence that has not ended.
    continues_sentence: bool,
    /// Whether this line or a later one of its paragraph ends a sentence. A step has no period.
    is_in_sentence: bool,
}

struct Check<'a> {
    text: &'a FeatureText,
    keywords: BTreeSet<&'a str>,
    problems: Vec<(usize, ProblemKind)>,
}

impl<'a> Check<'a> {
    fn read(&self, heading: Span, description: Option<&str>) -> Vec<Line<'a>> {
        let source = |number| &self.text.text[self.text.span(number)];
        let ends_sentence = |number: &usize| source(*number).ends_with(['.', '!', '?']);
        let numbers = lines(self.text, heading.start, description);
        let mut lines = Vec::new();
        for paragraph in numbers.chunk_by(|one, next| one + 1 == *next) {
            let last_end = paragraph.iter().rposition(ends_sentence);
            lines.extend(paragraph.iter().enumerate().map(|(index, number)| Line {
                number: *number,
                text: source(*number),
                continues_sentence: index > 0 && !ends_sentence(&(number - 1)),
                is_in_sentence: last_end.is_some_and(|end| index <= end),
            }));
        }
        lines
    }

    fn background(&mut self, background: &Background) {
        let description = self.read(background.span, background.description.as_deref());
        self.above_steps(&description);
        if background.steps.is_empty() {
            self.headings(&description, |line| line.starts_with("Rule:"));
            if starts_with_english_keyword(&background.name) {
                let line = self.text.line(background.span.start);
                let step = None;
                self.problems
                    .push((line, ProblemKind::IgnoredStep { step }));
            }
        }
    }

    fn scenario(&mut self, scenario: &Scenario) {
        let description = self.read(scenario.span, scenario.description.as_deref());
        self.above_steps(&description);
        self.headings(&description, |line| line == "Background:");
        for examples in &scenario.examples {
            let description = self.read(examples.span, examples.description.as_deref());
            self.above_steps(&description);
        }
    }

    fn headings(&mut self, description: &[Line<'_>], is_heading: impl Fn(&str) -> bool) {
        let headings = description.iter().filter(|line| is_heading(line.text));
        let problems = headings.map(|line| (line.number, ProblemKind::IgnoredHeading));
        self.problems.extend(problems);
    }

    /// Checks a description in whose place a step could stand.
    fn above_steps(&mut self, description: &[Line<'_>]) {
        for line in description {
            let mut keywords = self.keywords.iter();
            if let Some(keyword) = keywords.rfind(|keyword| resembles_step(line, keyword)) {
                let keyword = (*keyword).to_owned();
                let kind = ProblemKind::MisspelledKeyword { keyword };
                self.problems.push((line.number, kind));
            }
        }
    }

    /// Checks the description of a feature or a rule. Its prose often starts with "When", so one such
    /// line counts only if the section `is_empty`. Two in a row are a scenario without its heading.
    fn above_scenarios(&mut self, description: &[Line<'_>], is_empty: bool) {
        let is_step = |line: &Line<'_>| {
            let mut rests = (self.keywords.iter()).filter_map(|it| line.text.strip_prefix(it));
            !line.is_in_sentence && rests.any(|rest| rest.starts_with([' ', ':']))
        };
        let runs = description.chunk_by(|one, next| is_step(one) && is_step(next));
        let steps = runs.filter(|run| is_step(&run[0]) && (is_empty || run.len() > 1));
        let problems = steps.map(|run| (run[0].number, ProblemKind::IgnoredStep { step: None }));
        self.problems.extend(problems);
    }
}

/// Returns whether `line` is a step with a slip in `keyword`.
fn resembles_step(line: &Line<'_>, keyword: &str) -> bool {
    // Text that was copied from a terminal can have color codes, which hide the keyword.
    if line.text.starts_with(char::is_control) {
        return line.text.contains(keyword);
    }
    // Wrapped prose often starts with "and" or "but".
    let is_prose = line.is_in_sentence || line.continues_sentence && keyword.len() <= 3;
    let Some(rest) = strip_keyword(line.text, keyword) else {
        return !line.is_in_sentence && starts_with_typo(line.text, keyword);
    };
    let written = &line.text[..line.text.len() - rest.len()];
    let glued = rest.split(' ').next().unwrap_or_default();
    if glued.starts_with(char::is_lowercase) {
        // "Giventhe" lacks a space, but "Whenever" and "Button" are words.
        let is_glued = match keyword {
            "Given" | "When" | "Then" => {
                !["ever", "ce", "s"].iter().any(|it| glued.starts_with(it))
            }
            _ => ["the", "a", "an", "all", "no", "every"].contains(&glued),
        };
        return !line.is_in_sentence && (is_glued || starts_with_typo(line.text, keyword));
    }
    let is_shouted = written != keyword && !written.contains(char::is_lowercase);
    let is_word = glued.chars().all(char::is_uppercase) && is_shouted && !glued.is_empty();
    !is_word && (is_shouted || rest.trim_start().starts_with(':') || !is_prose)
}

/// Removes `keyword` from the start of `line`, whatever its case.
pub(super) fn strip_keyword<'a>(line: &'a str, keyword: &str) -> Option<&'a str> {
    let (start, rest) = line.split_at_checked(keyword.len())?;
    (start.to_lowercase() == keyword.to_lowercase()).then_some(rest)
}

/// Returns whether the first word of `line` is one edit away from `keyword`.
pub(super) fn starts_with_typo(line: &str, keyword: &str) -> bool {
    let word = line.split(is_blank).next().unwrap_or_default();
    let word = word.trim_end_matches(':').to_lowercase();
    // Many short words are one edit away from a keyword, as "Any" is from "And".
    word.chars().count() >= 4
        && strsim::damerau_levenshtein(&keyword.to_lowercase(), &word) == 1
        && !["they", "them", "than", "gives"].contains(&word.as_str())
        && (keyword.len() > 3 || word.starts_with(&keyword.to_lowercase()[..1]))
}

pub(super) fn starts_with_english_keyword(text: &str) -> bool {
    let word = text.split(is_blank).find(|word| !word.is_empty());
    word.is_some_and(|word| STEP_KEYWORDS.contains(&word))
}

/// Removes the blanks, bullets and punctuation at the start of `text`.
pub(super) fn trim_marks(text: &str) -> &str {
    text.trim_start_matches(|c: char| !c.is_alphanumeric() && !"\"'<`".contains(c))
}

/// Returns the texts that `line` would have as a step of `scenario`, if its author meant it as one.
pub(crate) fn possible_steps(line: &str, scenario: &crate::Scenario) -> Vec<String> {
    let words = Vec::from_iter(line.split(is_blank).filter(|word| !word.is_empty()));
    let line = words.join(" ");
    let line = trim_marks(line.trim_end_matches(['.', ',', ';']));
    // A list can number its items.
    let unnumbered = line.trim_start_matches(|c: char| c.is_ascii_digit());
    let line = unnumbered.strip_prefix(['.', ')']).map_or(line, trim_marks);
    let mut texts = vec![line];
    texts.extend(
        STEP_KEYWORDS
            .iter()
            .filter_map(|it| strip_keyword(line, it)),
    );
    // Anything may precede a keyword that is spelled correctly.
    let parts = STEP_KEYWORDS.iter().filter_map(|it| line.split_once(it));
    texts.extend(parts.map(|(_, rest)| rest));
    // Steps are in English, so in another language whatever precedes one was meant as a keyword.
    let mut keywords = scenario.steps.iter().map(|step| step.keyword.as_str());
    let is_english = keywords.all(|keyword| keyword == "*" || STEP_KEYWORDS.contains(&keyword));
    let is_keyword = |start: &str| {
        let start = start.trim_end_matches(':').to_lowercase();
        let distance = |keyword: &str| strsim::damerau_levenshtein(&keyword.to_lowercase(), &start);
        !is_english || STEP_KEYWORDS.into_iter().any(|it| distance(it) <= 2)
    };
    let ends = line.match_indices([' ', ':']).take(MAX_KEYWORD_WORDS);
    texts.extend(ends.filter_map(|(end, _)| is_keyword(&line[..end]).then_some(&line[end..])));
    let texts = texts.into_iter().map(trim_marks);
    texts.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read;

    fn error_lines(text: &str) -> Vec<usize> {
        let text = FeatureText::new("a.feature", text);
        let problems = read(&text).err().unwrap_or_default();
        Vec::from_iter(problems.iter().map(|it| text.line(it.span.start)))
    }

    #[test]
    fn a_slip_in_the_first_keyword_is_an_error() {
        for (line, fixed) in [
            ("given a kill", "Given a kill"),
            ("GIVEN a kill", "Given a kill"),
            ("Given: a kill", "Given a kill"),
            ("given:a kill.", "Given a kill."),
            ("Given, a kill", "Given a kill"),
            ("Giventhe kill", "Given the kill"),
            ("Givenn a kill", "Given a kill"),
            ("Gvien\ta kill", "Given a kill"),
            ("and a kill", "And a kill"),
            ("Andthe kill", "And the kill"),
            ("ThenM1 ends", "Then M1 ends"),
        ] {
            for heading in ["Background:", "Scenario: S"] {
                let text = format!("Feature: F\n{heading}\n{line}\nWhen it runs\n");
                let problems = read(&FeatureText::new("a.feature", &text)).expect_err(line);
                assert_eq!(problems[0].location(), "a.feature:3");
                assert_eq!(problems[0].replacements(), [fixed]);
            }
        }
    }

    #[test]
    fn a_step_or_heading_in_another_description_is_an_error() {
        let scenario = "Scenario: S\nWhen it runs\n";
        for (text, line) in [
            (format!("Given a kill\nAnd a restart\n{scenario}"), 2),
            (
                "Scenario: S\n\u{1b}[1mGiven a kill\nWhen it runs\n".to_owned(),
                3,
            ),
            ("Szenario - S\nWhen it runs\n".to_owned(), 3),
            (format!("{scenario}Rule: R\nThen it ends\n"), 5),
            (format!("Background: Given a kill\n{scenario}"), 2),
            (format!("Background:\nRule: R\n{scenario}"), 3),
            (format!("Rule: Q\nRule: R\n{scenario}"), 3),
            ("Scenario: S\nBackground:\nGiven a kill\n".to_owned(), 3),
            (
                "Scenario: S\nWhen <n>\nExamples:\nthen it ends\n| n |\n| 1 |\n".to_owned(),
                5,
            ),
        ] {
            assert_eq!(
                error_lines(&format!("Feature: F\n{text}")),
                [line],
                "{text}"
            );
        }
        let german = "# language: de\nFunktionalität: F\nSzenario: S\nwenn: eins\nWenn zwei\n";
        assert_eq!(error_lines(german), [4]);
    }

    #[test]
    fn prose_is_not_an_error() {
        for prose in [
            "Whenever a worker dies",
            "Button presses and Android clients",
            "Android clients",
            "They retry",
            "ANDROID",
            "Any worker",
            "The job returns\nand another worker takes it",
            "The job returns\nwhen its timeout ends, and\nthen it runs again.",
            "Then, much later, it runs.",
            "Background: an incident",
            "Rule: lose nothing",
        ] {
            let text = format!("Feature: F\nScenario: S\n{prose}\nWhen it runs\n");
            assert_eq!(error_lines(&text), [0; 0], "{prose}");
        }
        let story = "Feature: F\nWhen a worker dies, it returns.\nThen it runs.\n\n\
                     When in doubt\n* retry\n* retry again\nScenario: S\nWhen it runs\n";
        assert_eq!(error_lines(story), [0; 0]);
    }

    #[test]
    fn finds_the_step_behind_anything_like_a_keyword() {
        let has_step = |feature: &str, line: &str| {
            let feature = read(&FeatureText::new("a.feature", feature)).unwrap();
            let texts = possible_steps(line, &feature.scenarios[0]);
            texts.iter().any(|text| text == "it runs")
        };
        let english = "Feature: F\nScenario: S\nWhen it runs\n";
        for line in [
            "it runs",
            "Given\tit\u{a0}runs.",
            "Whn it runs",
            "Andit runs",
            "- Given it runs",
            "*it runs",
            "Step one: When it runs",
            "1. When: it runs",
        ] {
            assert!(has_step(english, line), "{line}");
        }
        assert!(!has_step(english, "Checks that it runs"));
        let german = "# language: de\nFunktionalität: F\nSzenario: S\nWenn it runs\n";
        assert!(has_step(german, "gegeben sei it runs"));
    }
}
