//! Prints test progress and results in libtest's format.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Instant;

use rehearsal_core::normalized::SqlDetail;
use rehearsal_gherkin::report::RerunCommand;
use rehearsal_gherkin::report::terminal::color::Painter;
use rehearsal_gherkin::report::terminal::results::format_scenario;
use rehearsal_gherkin::{RunEvent, ScenarioInfo, ScenarioOutcome};
use rehearsal_run::Exit;

pub(super) struct Progress<'a> {
    out: &'a mut (dyn Write + Send),
    terse: bool,
    rerun_command: RerunCommand,
    names: Vec<String>,
    infos: Vec<Arc<ScenarioInfo>>,
    failures: BTreeMap<usize, Arc<ScenarioOutcome>>,
    passed: usize,
    ignored: usize,
    started: Instant,
    problems: Vec<String>,
    error: Option<io::Error>,
}

impl<'a> Progress<'a> {
    pub(super) fn new(
        out: &'a mut (dyn Write + Send),
        terse: bool,
        rerun_command: RerunCommand,
        names: Vec<String>,
    ) -> Self {
        Self {
            out,
            terse,
            rerun_command,
            names,
            infos: Vec::new(),
            failures: BTreeMap::new(),
            passed: 0,
            ignored: 0,
            started: Instant::now(),
            problems: Vec::new(),
            error: None,
        }
    }

    pub(super) fn begin(&mut self, ignored: impl Iterator<Item = String>) -> io::Result<()> {
        let ignored: Vec<String> = ignored.collect();
        self.ignored = ignored.len();
        let all = self.names.len() + ignored.len();
        writeln!(
            self.out,
            "\nrunning {all} test{}",
            if all == 1 { "" } else { "s" }
        )?;
        for name in ignored {
            self.line(&name, "ignored", "i")?;
        }
        Ok(())
    }

    fn line(&mut self, name: &str, state: &str, symbol: &str) -> io::Result<()> {
        if self.terse {
            write!(self.out, "{symbol}")?;
        } else {
            writeln!(self.out, "test {name} ... {state}")?;
        }
        self.out.flush()
    }

    pub(super) fn event(&mut self, event: &RunEvent) {
        let written = match event {
            RunEvent::RunStarted { scenarios, .. } => {
                self.infos.clone_from(scenarios);
                Ok(())
            }
            RunEvent::ScenarioEnded { scenario, outcome } => {
                let number = scenario.0;
                let name = self.names[number].clone();
                if !outcome.ran {
                    self.ignored += 1;
                    self.line(&name, "ignored, the run stopped early", "i")
                } else if outcome.verdict == Exit::Passed {
                    self.passed += 1;
                    self.line(&name, "ok", ".")
                } else {
                    self.failures.insert(number, Arc::clone(outcome));
                    self.line(&name, "FAILED", "F")
                }
            }
            RunEvent::RunEnded { result } => {
                let problems = result.evidence.iter();
                self.problems
                    .extend(problems.map(|one| format!("{}: {}", one.verdict, one.message)));
                Ok(())
            }
            _ => Ok(()),
        };
        if let Err(error) = written {
            self.error.get_or_insert(error);
        }
    }

    pub(super) fn end(mut self, filtered_out: usize) -> io::Result<()> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        if self.terse {
            writeln!(self.out)?;
        }
        for problem in &self.problems {
            writeln!(self.out, "\n{problem}")?;
        }
        if !self.failures.is_empty() {
            writeln!(self.out, "\nfailures:\n")?;
            for (number, outcome) in &self.failures {
                let painter = Painter { color: false };
                let text =
                    format_scenario(&self.infos[*number], outcome, painter, &self.rerun_command);
                let text = SqlDetail::Short.format_text(&text);
                writeln!(
                    self.out,
                    "---- {} stdout ----\n{text}\n",
                    self.names[*number]
                )?;
            }
            writeln!(self.out, "\nfailures:")?;
            for number in self.failures.keys() {
                writeln!(self.out, "    {}", self.names[*number])?;
            }
        }
        let is_ok = self.failures.is_empty() && self.problems.is_empty();
        writeln!(
            self.out,
            "\ntest result: {}. {} passed; {} failed; {} ignored; 0 measured; {filtered_out} \
             filtered out; finished in {:.2}s\n",
            if is_ok { "ok" } else { "FAILED" },
            self.passed,
            self.failures.len(),
            self.ignored,
            self.started.elapsed().as_secs_f64(),
        )?;
        self.out.flush()
    }
}
