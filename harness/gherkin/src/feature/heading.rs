//! Detects misspelled Gherkin keywords and suggests fixes for lines that do not parse.

use crate::scenario::FeatureText;

/// The English section keywords.
const HEADINGS: [&str; 8] = [
    "Feature",
    "Background",
    "Scenario",
    "Scenario Outline",
    "Scenario Template",
    "Scenarios",
    "Example",
    "Examples",
];

pub(super) const STEP_KEYWORDS: [&str; 5] = ["Given", "When", "Then", "And", "But"];

/// Suggests a heading if `line` looks like a misspelled one. Returns `None` for a valid heading.
fn suggest_heading(line: &str) -> Option<&'static str> {
    let line = line.trim();
    let head = match line.split_once(':') {
        Some((head, _)) => head.trim_end(),
        // The colon may be missing.
        None => HEADINGS
            .into_iter()
            .filter(|heading| {
                let rest = line.strip_prefix(heading);
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
            })
            .max_by_key(|heading| heading.len())?,
    };
    if line.contains(':') && (HEADINGS.contains(&head) || head == "Rule") {
        return None;
    }
    let distance = |heading: &&str| {
        let heading = heading.to_lowercase();
        strsim::damerau_levenshtein(&heading, &head.to_lowercase())
    };
    let nearest = HEADINGS.into_iter().min_by_key(distance)?;
    (distance(&nearest) <= 2).then_some(nearest)
}

/// Returns the line number and intended keyword of each misspelled heading.
///
/// The parser treats a misspelled heading as free-form description text. A real description could
/// also resemble a heading, so a line is reported only if a step or a table row follows it.
pub(crate) fn find_misspelled(text: &FeatureText) -> Vec<(usize, &'static str)> {
    let is_english = |line: &str| {
        let language = line.trim_start().strip_prefix('#').map(str::trim_start);
        let language = language.and_then(|rest| rest.strip_prefix("language"));
        language.is_none_or(|rest| rest.trim_start_matches([':', ' ']).trim().starts_with("en"))
    };
    let mut found = Vec::new();
    let mut open_fence: Option<&str> = None;
    let mut candidate: Option<(usize, &'static str)> = None;
    for (number, line) in (1..).zip(text.lines_from(1)) {
        let line = line.trim();
        // Only the English keywords are known here.
        if !is_english(line) {
            return Vec::new();
        }
        // A doc string can contain any text.
        if let Some(fence) = open_fence {
            open_fence = Some(fence).filter(|fence| !line.starts_with(fence));
            continue;
        }
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let fences = ["\"\"\"", "```"].into_iter();
        open_fence = fences.into_iter().find(|fence| line.starts_with(fence));
        let word = line.split_whitespace().next().unwrap_or_default();
        let is_step_or_row = STEP_KEYWORDS.contains(&word) || line.starts_with(['|', '*']);
        if let Some(heading) = candidate.take()
            && is_step_or_row
        {
            found.push(heading);
        }
        if !is_step_or_row && open_fence.is_none() {
            candidate = suggest_heading(line).map(|heading| (number, heading));
        }
    }
    found
}

/// Returns a hint for a line that does not parse.
pub(crate) fn help(line: &str) -> Option<String> {
    let line = line.trim();
    if line.starts_with('|') && !line.ends_with('|') {
        return Some("end each row of a table with `|`".to_owned());
    }
    if line.starts_with('|') {
        return Some("a table must follow a step or `Examples:`".to_owned());
    }
    if let Some(fence) = ["\"\"\"", "```"]
        .iter()
        .find(|fence| line.starts_with(**fence))
    {
        return Some(format!(
            "this doc string is not closed; add a closing `{fence}` line"
        ));
    }
    if line.starts_with("Feature:") {
        return Some(
            "a file can contain only one feature; move this one to its own file".to_owned(),
        );
    }
    if let Some(heading) = suggest_heading(line) {
        return Some(format!("did you mean `{heading}: …`?"));
    }
    let word = line.split_whitespace().next()?;
    if STEP_KEYWORDS.contains(&word) {
        return Some("a step must be inside a `Scenario:` or `Background:`".to_owned());
    }
    let distance = |step: &&str| {
        let step = step.to_lowercase();
        let word = word.to_lowercase();
        strsim::damerau_levenshtein(&step, word.trim_end_matches(':'))
    };
    let step = STEP_KEYWORDS.into_iter().min_by_key(distance)?;
    let max_distance = 1 + usize::from(step.len() > 4);
    (distance(&step) <= max_distance).then(|| format!("did you mean `{step} …`?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headings(text: &str) -> Vec<(usize, &'static str)> {
        find_misspelled(&FeatureText::new("a.feature", text))
    }

    #[test]
    fn detects_misspelled_headings() {
        let text = "Feature: F\n  Scenaro: S\n    Given it\n\n  Scenario outlin: S\n\n    # so\n    Given <it>\n    Exampels:\n      | it |\n  Scenario T\n    When it\n  scenario: U\n    * it\n";
        assert_eq!(
            headings(text),
            [
                (2, "Scenario"),
                (5, "Scenario Outline"),
                (9, "Examples"),
                (11, "Scenario"),
                (13, "Scenario")
            ]
        );
    }

    #[test]
    fn ignores_prose_doc_strings_and_other_languages() {
        let prose = "Feature: F\n  Scenarios that matter: all\n  Scenario planning is hard.\n  Sample: one\n\n  Rule: R\n  Scenario: S\n    Given it\n      \"\"\"\n      Scenaro: S\n      Given it\n      \"\"\"\n";
        assert_eq!(headings(prose), []);
        let german = "# language: de\nFunktionalität: F\n  Szenario: S\n    * it\n";
        assert_eq!(headings(german), []);
    }

    #[test]
    fn suggests_fixes_for_invalid_lines() {
        for (line, expected) in [
            ("  | a | 3 ", "end each row of a table with `|`"),
            ("\"\"\"", "add a closing `\"\"\"` line"),
            ("Feature: G", "only one feature"),
            ("Scenaro: S", "did you mean `Scenario: …`?"),
            ("Scenario S", "did you mean `Scenario: …`?"),
            ("Whn it", "did you mean `When …`?"),
            ("given: it", "did you mean `Given …`?"),
            ("Then it", "a step must be inside"),
        ] {
            let help = help(line).unwrap_or_default();
            assert!(help.contains(expected), "{line}: {help}");
        }
        assert_eq!(help("it runs"), None);
    }
}
