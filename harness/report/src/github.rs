//! GitHub Actions annotations for findings, warnings and scenarios that did not pass.

use std::io::Write;

use rehearsal_run::Exit;

use super::{Report, ReportError};
use crate::{RunEvent, RunResult};

/// A report that prints workflow commands such as `::error`. GitHub Actions finds them in the job's
/// output and displays them as annotations.
pub struct Annotations<W> {
    writer: W,
}

impl<W: Write + Send> Annotations<W> {
    pub fn new(writer: W) -> Self {
        Self { writer }
    }

    fn write_annotations(&mut self, result: &RunResult) -> std::io::Result<()> {
        for evidence in &result.evidence {
            writeln!(
                self.writer,
                "::error title={}::{}",
                escape_property("rehearsal"),
                escape_data(&evidence.message)
            )?;
        }
        for finding in result
            .findings
            .iter()
            .filter(|finding| finding.verdict != Exit::Passed || finding.status.is_none())
        {
            let level = if finding.verdict == Exit::Passed {
                "warning"
            } else {
                "error"
            };
            let (file, line) = result.place(finding);
            writeln!(
                self.writer,
                "::{level} file={},line={line},title={}::{}",
                escape_property(file),
                escape_property(&finding.heading()),
                escape_data(finding.body().trim_end())
            )?;
        }
        for (scenario, outcome) in result.unexplained() {
            for warning in &outcome.warnings {
                writeln!(
                    self.writer,
                    "::warning file={},line={},title={}::{}",
                    escape_property(&scenario.path),
                    scenario.line,
                    escape_property(&scenario.name),
                    escape_data(&warning.message)
                )?;
            }
            if !outcome.ran || outcome.verdict == Exit::Passed {
                continue;
            }
            let cause = outcome.cause();
            let step = cause
                .and_then(|cause| cause.step)
                .and_then(|step| outcome.steps.get(step));
            let line = step.map_or(scenario.line, |step| step.line);
            let message = cause.map_or("", |cause| cause.message.as_str());
            writeln!(
                self.writer,
                "::error file={},line={line},title={}::{}",
                escape_property(&scenario.path),
                escape_property(&format!("{}: {}", outcome.label(), scenario.name)),
                escape_data(message)
            )?;
        }
        self.writer.flush()
    }
}

/// Escapes a property value of a workflow command.
fn escape_property(text: &str) -> String {
    escape_data(text).replace(':', "%3A").replace(',', "%2C")
}

/// Escapes the message of a workflow command.
fn escape_data(text: &str) -> String {
    text.replace('%', "%25")
        .replace('\r', "%0D")
        .replace('\n', "%0A")
}

impl<W: Write + Send> Report for Annotations<W> {
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError> {
        match event {
            RunEvent::RunEnded { result } => Ok(self.write_annotations(result)?),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_command_delimiters() {
        assert_eq!(escape_property("a,b: 5 %"), "a%2Cb%3A 5 %25");
        assert_eq!(escape_data("two\nlines: kept"), "two%0Alines: kept");
    }
}
