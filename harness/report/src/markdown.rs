//! `summary.md`: a summary for pull requests and CI job pages.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use rehearsal_core::escape::{html, markdown_block, markdown_line};
use rehearsal_run::Exit;
#[cfg(feature = "explore")]
use rehearsal_verdict::GuaranteeReport;

use super::{Destination, Report, ReportError, RerunCommand, counts, scenario_hints};
use crate::model::finding::FindingReport;
use crate::{RunEvent, RunInfo, RunResult, ScenarioInfo, ScenarioOutcome};

/// The Markdown report.
pub struct Markdown {
    destination: Destination,
    rerun: RerunCommand,
    run: Option<Arc<RunInfo>>,
}

/// The maximum number of failures to list, and also the maximum number of warnings. The limit
/// exists because CI systems truncate long summaries.
const MAX_LISTED: usize = 50;
/// The number of findings that get diagrams. A page with many of them is slow to load.
const MAX_DIAGRAMS: usize = 10;
/// The maximum number of lines to show from each failure message.
const MAX_MESSAGE_LINES: usize = 12;

impl Markdown {
    pub fn new(destination: impl Into<Destination>, rerun: RerunCommand) -> Self {
        Self {
            destination: destination.into(),
            rerun,
            run: None,
        }
    }

    /// Creates a report that appends to a CI job summary, which other tools may also write to.
    pub fn appended(path: impl Into<PathBuf>, rerun: RerunCommand) -> Self {
        Self::new(Destination::Appended(path.into()), rerun)
    }

    fn page(&self, run: &RunInfo, result: &RunResult) -> String {
        let mut page = format!("## Rehearsal: {}\n\n", result.exit);
        let counts: Vec<String> = counts(result)
            .into_iter()
            .map(|(name, count)| format!("{count} {name}"))
            .collect();
        let _ = writeln!(
            page,
            "{}. {} {}s: {}. Finished in {:.2} s (run `{}`, seed {}).\n",
            capitalize(result.description()),
            result.scenarios.len(),
            result.noun(),
            counts.join(", "),
            result.duration.as_secs_f64(),
            run.id,
            run.seed
        );
        if let Some(origin) = &run.origin {
            let _ = writeln!(page, "Tested: {}\n", markdown_line(&origin.to_string()));
        }
        for evidence in &result.evidence {
            let _ = writeln!(
                page,
                "> **{}**: {}\n",
                evidence.verdict,
                with_code(&evidence.message)
            );
        }
        for (number, finding) in result.findings.iter().enumerate().take(MAX_LISTED) {
            write_finding(&mut page, finding, number < MAX_DIAGRAMS);
        }
        if result.findings.len() > MAX_LISTED {
            let _ = writeln!(
                page,
                "And {} more findings.\n",
                result.findings.len() - MAX_LISTED
            );
        }
        let failed: Vec<_> = result
            .unexplained()
            .filter(|(_, outcome)| outcome.ran && outcome.verdict != Exit::Passed)
            .collect();
        for (scenario, outcome) in failed.iter().take(MAX_LISTED) {
            self.write_scenario(&mut page, scenario, outcome);
        }
        if failed.len() > MAX_LISTED {
            let _ = writeln!(page, "And {} more.\n", failed.len() - MAX_LISTED);
        }
        warnings(&mut page, result);
        #[cfg(feature = "explore")]
        guarantees(&mut page, &result.guarantees);
        if !result.findings.is_empty() || !result.guarantees.is_empty() {
            page.push_str("### Coverage\n\n");
        }
        for fact in result.coverage.iter().flatten() {
            let label = markdown_line(&fact.label);
            let text = with_code(&fact.text);
            let _ = writeln!(page, "- **{label}**: {text}");
        }
        page
    }

    fn write_scenario(
        &self,
        page: &mut String,
        scenario: &ScenarioInfo,
        outcome: &ScenarioOutcome,
    ) {
        let _ = writeln!(
            page,
            "<details><summary><b>{}</b> {} <code>{}</code></summary>\n",
            html(&outcome.label()),
            html(&scenario.name),
            html(&scenario.location())
        );
        for evidence in &outcome.evidence {
            if let Some(step) = evidence.step.and_then(|step| outcome.steps.get(step)) {
                let _ = writeln!(page, "In *{}*:\n", markdown_line(&step.text));
            }
            let lines: Vec<&str> = evidence.message.lines().take(MAX_MESSAGE_LINES).collect();
            let _ = writeln!(page, "{}\n", markdown_block(&lines.join("\n")));
            if let Some(help) = &evidence.help {
                let _ = writeln!(page, "{}\n", markdown_block(&format!("help: {help}")));
            }
            if !evidence.rows.is_empty() {
                page.push_str("| total | expected | actual | |\n|---|--:|--:|---|\n");
                for row in &evidence.rows {
                    let mark = if row.is_match() { "" } else { "✗" };
                    let _ = writeln!(
                        page,
                        "| {} | {} | {} | {mark} |",
                        cell(&row.name),
                        cell(&row.expected),
                        cell(&row.actual)
                    );
                }
                page.push('\n');
            }
        }
        if !outcome.context.is_empty() {
            let _ = writeln!(page, "{}\n", markdown_block(&outcome.context.join("\n")));
        }
        for hint in scenario_hints(outcome) {
            let _ = writeln!(page, "{hint}\n");
        }
        if !outcome.excerpt.is_empty() {
            let _ = writeln!(page, "{}\n", markdown_block(&outcome.excerpt.join("\n")));
        }
        let _ = writeln!(
            page,
            "Rerun with: {}\n\n</details>\n",
            markdown_block(&self.rerun.for_scenario(scenario)).replacen("```", "\n\n```", 1)
        );
    }
}

#[cfg_attr(not(feature = "explore"), expect(unused_variables))]
fn write_finding(page: &mut String, finding: &FindingReport, with_diagrams: bool) {
    let _ = writeln!(page, "### {}\n", with_code(&capitalize(&finding.heading())));
    let has_passed = finding.verdict == Exit::Passed;
    let body = markdown_block(finding.body().trim_end());
    if has_passed {
        let _ = writeln!(
            page,
            "<details><summary>Details</summary>\n\n{body}\n\n</details>\n"
        );
        return;
    }
    let _ = writeln!(page, "{body}\n");
    #[cfg(feature = "explore")]
    for (caption, state, diagram) in [
        ("With the fault", " open", &finding.with_fault),
        ("Without faults", "", &finding.without_fault),
    ] {
        if with_diagrams && !diagram.events.is_empty() {
            let _ = writeln!(
                page,
                "<details{state}><summary>{caption}</summary>\n\n```mermaid\n{}```\n\n</details>\n",
                super::mermaid::source(diagram)
            );
        }
    }
}

/// Escapes the first line of `text`, and shows its parts in backticks as code.
fn with_code(text: &str) -> String {
    let parts = text
        .lines()
        .next()
        .unwrap_or_default()
        .split('`')
        .enumerate();
    let parts = parts.map(|(index, part)| match index % 2 {
        0 => markdown_line(part),
        _ => format!("<code>{}</code>", markdown_line(part)),
    });
    parts.collect::<Vec<_>>().concat()
}

#[cfg(feature = "explore")]
fn guarantees(page: &mut String, guarantees: &[GuaranteeReport]) {
    if guarantees.is_empty() {
        return;
    }
    page.push_str("### Guarantees\n\n| Guarantee | Result | Fact |\n|---|---|---|\n");
    for guarantee in guarantees {
        let GuaranteeReport {
            name,
            result,
            fact,
            is_selected: _,
        } = guarantee;
        let _ = writeln!(page, "| {name} | {result} | {} |", with_code(fact));
    }
    page.push('\n');
}

/// Appends the warnings of all scenarios.
fn warnings(page: &mut String, result: &RunResult) {
    let entries = result.scenarios.iter().flat_map(|(scenario, outcome)| {
        let warnings = outcome.warnings.iter();
        warnings.map(move |warning| (scenario, warning))
    });
    let count = entries.clone().count();
    for (scenario, warning) in entries.take(MAX_LISTED) {
        let _ = writeln!(
            page,
            "> **warning**: {} (<code>{}</code>)\n",
            markdown_line(&warning.message),
            html(&scenario.location())
        );
    }
    if count > MAX_LISTED {
        let _ = writeln!(page, "And {} more warnings.\n", count - MAX_LISTED);
    }
}

fn capitalize(text: &str) -> String {
    let mut letters = text.chars();
    let first = letters.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(letters).collect()
}

fn cell(text: &str) -> String {
    markdown_line(&text.replace('\n', " "))
}

impl Report for Markdown {
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError> {
        match event {
            RunEvent::RunStarted { run, .. } => self.run = Some(Arc::clone(run)),
            RunEvent::RunEnded { result } => {
                if let Some(run) = &self.run {
                    self.destination.write(&self.page(run, result))?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_cannot_contain_markup() {
        assert_eq!(
            with_code("*a* `<b>_c_`"),
            r"\*a\* <code>&lt;b&gt;\_c\_</code>"
        );
    }

    #[test]
    fn capitalizes_first_letter() {
        assert_eq!(capitalize("the system"), "The system");
    }
}
