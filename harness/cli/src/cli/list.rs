//! `rehearse run --list`: prints the selected scenarios.

use std::sync::Arc;

use rehearsal_core::escape;
use rehearsal_gherkin::Scenario;
use rehearsal_run::Exit;
use serde::Serialize;

use super::{CommandError, Console};

/// The output format of `--list`.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Format {
    /// One line per scenario
    Text,
    /// A JSON array
    Json,
}

#[derive(Serialize)]
struct ListedScenario<'a> {
    location: String,
    path: &'a str,
    line: usize,
    feature: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule: Option<&'a str>,
    name: &'a str,
    tags: &'a [String],
}

pub(super) fn list(
    scenarios: &[Arc<Scenario>],
    format: Format,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    if matches!(format, Format::Json) {
        let listed = scenarios.iter().map(|scenario| ListedScenario {
            location: scenario.location(),
            path: &scenario.text.path,
            line: scenario.line,
            feature: &scenario.feature,
            rule: scenario.rule.as_deref(),
            name: &scenario.name,
            tags: &scenario.tags,
        });
        let text = serde_json::to_string_pretty(&listed.collect::<Vec<_>>());
        let text = text.map_err(|error| CommandError::harness_error(miette::miette!("{error}")))?;
        let text = escape::json(&text);
        writeln!(console.out, "{text}").map_err(|error| CommandError::from_output_error(&error))?;
        return Ok(Exit::Passed);
    }
    let width = scenarios
        .iter()
        .map(|scenario| scenario.location().len())
        .max()
        .unwrap_or(0);
    for scenario in scenarios {
        let tags: Vec<String> = scenario
            .tags
            .iter()
            .map(|tag| format!("  @{tag}"))
            .collect();
        let line = format!(
            "{:width$}  {}{}",
            scenario.location(),
            scenario.name,
            tags.concat()
        );
        let line = escape::terminal(&line);
        writeln!(console.out, "{line}").map_err(|error| CommandError::from_output_error(&error))?;
    }
    console
        .out
        .flush()
        .map_err(|error| CommandError::from_output_error(&error))?;
    Ok(Exit::Passed)
}
