//! Parses large feature files in chunks.
//!
//! The Gherkin parser takes quadratic time in the number of lines. Parsing a bounded number of
//! scenarios at a time keeps the total linear.

use gherkin::{Feature, GherkinEnv, ParseError, Scenario, Span};

/// Files smaller than this many bytes are parsed in one pass.
const MIN_CHUNKED_SIZE: usize = 32 * 1024;
const SCENARIOS_PER_CHUNK: usize = 100;
/// The header that lets a later chunk parse as a feature.
const CHUNK_HEADER: &str = "Feature: chunk\n";

pub(crate) fn parse(text: &str) -> Result<Feature, ParseError> {
    // If a chunk is invalid, parse the whole file so that the error has the right position.
    match parse_chunked(text) {
        Some(feature) => Ok(feature),
        None => Feature::parse(text, GherkinEnv::default()),
    }
}

/// Parses a file in chunks. Returns `None` if the file is small, cannot be split safely, or has an
/// invalid chunk.
fn parse_chunked(text: &str) -> Option<Feature> {
    if text.len() < MIN_CHUNKED_SIZE {
        return None;
    }
    let starts = scenario_starts(text)?;
    let chunk_starts: Vec<usize> = starts
        .iter()
        .copied()
        .step_by(SCENARIOS_PER_CHUNK)
        .skip(1)
        .collect();
    let first = chunk_starts.first()?;
    let mut whole = Feature::parse(&text[..*first], GherkinEnv::default()).ok()?;
    let ends = chunk_starts.iter().skip(1).copied().chain([text.len()]);
    for (start, end) in chunk_starts.iter().copied().zip(ends) {
        let chunk = format!("{CHUNK_HEADER}{}", &text[start..end]);
        let mut chunk = Feature::parse(&chunk, GherkinEnv::default()).ok()?;
        let has_only_scenarios = chunk.background.is_none() && chunk.rules.is_empty();
        if !has_only_scenarios || chunk.description.is_some() {
            return None;
        }
        for scenario in &mut chunk.scenarios {
            shift_spans(scenario, start);
        }
        whole.scenarios.append(&mut chunk.scenarios);
    }
    (whole.scenarios.len() == starts.len()).then_some(whole)
}

/// Finds the first part of a large file that does not parse. A part is either one scenario or the
/// text before the first scenario.
///
/// Returns that part as a standalone feature, together with a line offset. Add the offset to a line
/// number in the part to get the line number in the file.
pub(crate) fn find_invalid_chunk(text: &str) -> Option<(String, usize)> {
    if text.len() < MIN_CHUNKED_SIZE {
        return None;
    }
    let starts = scenario_starts(text)?;
    let line = |offset: usize| text[..offset].matches('\n').count();
    let ends = starts.iter().skip(1).copied().chain([text.len()]);
    let chunks = starts.iter().copied().zip(ends);
    let first = *starts.first()?;
    let preamble = text[..first].to_owned();
    if Feature::parse(&preamble, GherkinEnv::default()).is_err() {
        return Some((preamble, 0));
    }
    chunks
        .map(|(start, end)| (format!("{CHUNK_HEADER}{}", &text[start..end]), start))
        .find(|(chunk, _)| Feature::parse(chunk, GherkinEnv::default()).is_err())
        .map(|(chunk, start)| (chunk, line(start).saturating_sub(1)))
}

/// Returns the byte offset at which each scenario starts. Tags and comments directly above a
/// scenario count as part of it.
///
/// Returns `None` if the file has a `Rule:` section or a `# language:` line.
fn scenario_starts(text: &str) -> Option<Vec<usize>> {
    let mut starts = Vec::new();
    let mut open_fence: Option<&str> = None;
    let mut offset = 0;
    let mut tags_start = None;
    for line in text.split_inclusive('\n') {
        let trimmed = line.trim_start();
        let fence = ["\"\"\"", "```"]
            .into_iter()
            .find(|fence| trimmed.starts_with(fence));
        match (open_fence, fence) {
            (None, Some(fence)) => open_fence = Some(fence),
            (Some(open), Some(fence)) if open == fence => open_fence = None,
            (Some(_), _) => {}
            (None, None) => {
                let keyword = trimmed.split(':').next().unwrap_or_default();
                let starts_scenario = trimmed.contains(':')
                    && matches!(
                        keyword,
                        "Scenario" | "Example" | "Scenario Outline" | "Scenario Template"
                    );
                if keyword == "Rule" || trimmed.starts_with('#') && trimmed.contains("language") {
                    return None;
                } else if starts_scenario {
                    starts.push(tags_start.take().unwrap_or(offset));
                } else if trimmed.starts_with(['@', '#']) {
                    tags_start = tags_start.or(Some(offset));
                } else {
                    tags_start = None;
                }
            }
        }
        offset += line.len();
    }
    Some(starts)
}

/// Converts a scenario's spans from chunk offsets to file offsets.
fn shift_spans(scenario: &mut Scenario, offset: usize) {
    let shift = |span: &mut Span| {
        span.start = span.start + offset - CHUNK_HEADER.len();
        span.end = span.end + offset - CHUNK_HEADER.len();
    };
    shift(&mut scenario.span);
    for step in &mut scenario.steps {
        shift(&mut step.span);
        step.table
            .iter_mut()
            .for_each(|table| shift(&mut table.span));
    }
    for examples in &mut scenario.examples {
        shift(&mut examples.span);
        examples
            .table
            .iter_mut()
            .for_each(|table| shift(&mut table.span));
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;
    use std::time::{Duration, Instant};

    use super::*;
    use crate::FeatureText;
    use crate::read;

    fn large(scenarios: usize) -> String {
        let mut text = "Feature: F\n  Background:\n    Given it\n".to_owned();
        for number in 0..scenarios {
            let _ = write!(
                text,
                "\n  # one\n  @tag\n  Scenario: number {number}\n    When it runs\n      | a | {number} |\n    Then it is\n      \"\"\"\n      Scenario: none\n      \"\"\"\n"
            );
            if number % 7 == 0 {
                text += "\n  Scenario Outline: ö <n>\n    When <n> runs\n    Examples:\n      | n |\n      | 1 |\n";
            }
        }
        text
    }

    #[test]
    fn chunked_parse_matches_full_parse() {
        let text = large(700);
        let chunks = parse_chunked(&text).unwrap();
        let whole = Feature::parse(&text, GherkinEnv::default()).unwrap();
        assert_eq!(chunks.scenarios.len(), whole.scenarios.len());
        for (chunk, whole) in chunks.scenarios.iter().zip(&whole.scenarios) {
            assert_eq!(
                (&chunk.name, &chunk.tags, chunk.span.start),
                (&whole.name, &whole.tags, whole.span.start)
            );
            let spans = |scenario: &Scenario| -> Vec<_> {
                let steps = scenario.steps.iter();
                steps
                    .map(|step| (step.span, step.table.as_ref().map(|table| table.span)))
                    .collect()
            };
            assert_eq!(spans(chunk), spans(whole));
        }
        let outline = large(1).replace("Scenario Outline", "Rule: R\n  Scenario Outline");
        assert!(parse_chunked(&outline.repeat(400)).is_none());
        assert!(parse_chunked(&large(700).replacen("Then", "Thn", 1)).is_none());
    }

    #[test]
    fn locates_syntax_error_in_large_file() {
        for (keyword, nth) in [("    When it runs", 3), ("    When it runs", 698)] {
            let text = large(700);
            let at = text.match_indices(keyword).nth(nth).unwrap().0;
            let broken = format!(
                "{}    Whan it runs{}",
                &text[..at],
                &text[at + keyword.len()..]
            );
            let text = FeatureText::new("a.feature", &broken);
            let problems = read(&text).unwrap_err();
            let line = broken[..at].matches('\n').count() + 1;
            assert_eq!(problems[0].location(), format!("a.feature:{line}"));
        }
    }

    #[test]
    fn parse_time_is_linear() {
        let measure = |scenarios: usize| {
            let text = FeatureText::new("a.feature", &large(scenarios));
            let reads = (0..3).map(|_| {
                let started = Instant::now();
                read(&text).unwrap();
                started.elapsed()
            });
            reads.min().unwrap_or(Duration::MAX)
        };
        let small = measure(500);
        let large = measure(4000);
        // The large file has 8 times as many scenarios, so quadratic parsing would take 64 times as
        // long.
        assert!(large < small * 24, "{small:?} and {large:?}");
    }
}
