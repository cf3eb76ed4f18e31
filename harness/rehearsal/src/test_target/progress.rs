//! Prints test progress and results in libtest's format.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Instant;

use rehearsal_core::normalized::SqlDetail;
use rehearsal_gherkin::{RunEvent, ScenarioInfo};
use rehearsal_report::RerunCommand;
use rehearsal_report::terminal::color::Painter;
use rehearsal_report::terminal::results::format_scenario;
use rehearsal_run::Exit;

pub(super) struct Progress<'a> {
    out: &'a mut (dyn Write + Send),
    terse: bool,
    rerun_command: RerunCommand,
    names: Vec<String>,
    infos: Vec<Arc<ScenarioInfo>>,
    /// The output of each test that failed, by its position in `names`.
    failures: BTreeMap<usize, String>,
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
        match event {
            RunEvent::RunStarted { scenarios, .. } => self.infos.clone_from(scenarios),
            RunEvent::ScenarioEnded { scenario, outcome } => {
                let info = &self.infos[scenario.0];
                let painter = Painter { color: false };
                let result = outcome.ran.then(|| {
                    let text = format_scenario(info, outcome, painter, &self.rerun_command);
                    (outcome.verdict, SqlDetail::Short.format_text(&text))
                });
                self.record(scenario.0, result);
            }
            RunEvent::RunEnded { result } => {
                let problems = result.evidence.iter();
                self.problems
                    .extend(problems.map(|one| format!("{}: {}", one.verdict, one.message)));
            }
            _ => {}
        }
    }

    /// Records the verdict and the output of a test, or `None` if the test did not run.
    pub(super) fn record(&mut self, number: usize, result: Option<(Exit, String)>) {
        let name = self.names[number].clone();
        let written = match result {
            None => {
                self.ignored += 1;
                self.line(&name, "ignored, the run stopped early", "i")
            }
            Some((Exit::Passed, _)) => {
                self.passed += 1;
                self.line(&name, "ok", ".")
            }
            Some((_, output)) => {
                self.failures.insert(number, output);
                self.line(&name, "FAILED", "F")
            }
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
            for (number, text) in &self.failures {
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
