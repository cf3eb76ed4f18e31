//! Prints the events of a run as they arrive.

use std::collections::HashMap;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rehearsal_core::normalized::SqlDetail;
use rehearsal_run::Exit;

use super::color::Painter;
use super::live::Live;
use super::results;
use super::screen::Screen;
use super::timings::Timings;
use crate::rerun_command::RerunCommand;
use crate::{Report, ReportError};
use crate::{RunEvent, RunInfo, ScenarioId, ScenarioInfo, ScenarioOutcome};

/// Terminal capabilities and output preferences.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "these are independent flags")]
pub struct TerminalOptions {
    pub color: bool,
    /// Whether to show live progress below the results.
    pub live: bool,
    /// Returns the current terminal width, which can change during a run.
    pub width: fn() -> Option<usize>,
    /// Whether to show SQL statements unabridged, and to show totals even for scenarios that
    /// passed.
    pub verbose: bool,
    /// Whether to hide progress messages and the results of scenarios that passed.
    pub quiet: bool,
    pub rerun: RerunCommand,
}

/// How often the live display is redrawn if no events arrive.
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// Writes human-readable progress and results.
pub struct Terminal<W> {
    screen: Screen<W>,
    options: TerminalOptions,
    painter: Painter,
    live: Option<Live>,
    scenarios: Vec<Arc<ScenarioInfo>>,
    /// Maps each harness error to the first scenario that reported it.
    reported_errors: HashMap<String, String>,
    last_redraw: Instant,
}

impl<W: Write + Send + 'static> Terminal<W> {
    pub fn new(writer: W, options: TerminalOptions) -> Self {
        let painter = Painter {
            color: options.color,
        };
        let writer = Screen::new(writer, options.width);
        Self {
            live: options.live.then(|| Live::new(writer.clone(), painter)),
            screen: writer,
            options,
            painter,
            scenarios: Vec::new(),
            reported_errors: HashMap::new(),
            last_redraw: Instant::now(),
        }
    }

    /// Prints `text` above the live display, where it stays on the screen.
    fn print(&mut self, text: &str) -> io::Result<()> {
        let text = SqlDetail::from_verbose(self.options.verbose).format_text(text);
        let mut screen = self.screen.clone();
        let mut write = || writeln!(screen, "{text}").and_then(|()| Write::flush(&mut screen));
        match &self.live {
            Some(live) => live.suspend(write),
            None => write(),
        }
    }

    fn on_run_started(&mut self, run: &RunInfo, jobs: usize) -> io::Result<()> {
        let jobs = jobs.min(self.scenarios.len());
        if let Some(live) = &mut self.live {
            let reports = run.directory.parent().unwrap_or(Path::new("."));
            live.on_run_started(&self.scenarios, jobs, Timings::load(reports));
        }
        if self.options.quiet {
            return Ok(());
        }
        let count = results::format_scenario_count(self.scenarios.len());
        let parallelism = if jobs > 1 {
            format!(", {jobs} in parallel")
        } else {
            String::new()
        };
        let line = format!(
            "Starting run {}: {count}{parallelism}, seed {}",
            run.id, run.seed
        );
        self.print(&self.painter.dim(&line))?;
        match &run.origin {
            Some(origin) => self.print(&self.painter.dim(&format!("Testing {origin}"))),
            None => Ok(()),
        }
    }

    fn on_scenario_ended(
        &mut self,
        scenario: ScenarioId,
        outcome: &ScenarioOutcome,
    ) -> io::Result<()> {
        if !outcome.ran {
            return Ok(());
        }
        let info = Arc::clone(&self.scenarios[scenario.0]);
        if let Some(live) = &mut self.live {
            live.ended(scenario, &info, outcome.verdict);
        }
        let passed = outcome.verdict == Exit::Passed;
        if self.options.quiet && passed {
            return Ok(());
        }
        let outcome = &results::deduplicate_errors(&info, outcome, &mut self.reported_errors);
        let mut text = results::format_scenario(&info, outcome, self.painter, &self.options.rerun);
        if self.options.verbose && passed {
            text.extend(results::format_totals(outcome).map(|line| format!("\n    {line}")));
        }
        self.print(&text)
    }

    fn handle_event(&mut self, event: &RunEvent) -> io::Result<()> {
        match event {
            RunEvent::RunStarted {
                run,
                scenarios,
                jobs,
            } => {
                self.scenarios.clone_from(scenarios);
                self.on_run_started(run, *jobs)
            }
            RunEvent::RunNote { text } => match &mut self.live {
                Some(live) => {
                    live.set_run_note(text);
                    Ok(())
                }
                None if self.options.quiet => Ok(()),
                None => self.print(text),
            },
            RunEvent::ScenarioStarted { scenario } => {
                let info = Arc::clone(&self.scenarios[scenario.0]);
                if let Some(live) = &mut self.live {
                    live.on_scenario_started(*scenario, &info);
                }
                Ok(())
            }
            RunEvent::StepStarted { scenario, text, .. } => {
                if let Some(live) = &mut self.live {
                    live.set_step(*scenario, text);
                }
                Ok(())
            }
            RunEvent::StepEnded { scenario, .. } => {
                if let Some(live) = &mut self.live {
                    live.set_scenario_note(*scenario, "");
                }
                Ok(())
            }
            RunEvent::ScenarioNote { scenario, text } => {
                if let Some(live) = &mut self.live {
                    live.set_scenario_note(*scenario, text);
                }
                Ok(())
            }
            RunEvent::ScenarioEnded { scenario, outcome } => {
                self.on_scenario_ended(*scenario, outcome)
            }
            RunEvent::Interrupted => {
                let text = "interrupted: stopping scenarios and cleaning up (press Ctrl-C again to \
                     exit immediately)";
                self.print(&self.painter.warning(text))
            }
            RunEvent::RunEnded { result } => {
                if let Some(mut live) = self.live.take() {
                    live.clear();
                }
                self.print(&results::format_run(result, self.painter))
            }
        }
    }
}

impl<W: Write + Send + 'static> Report for Terminal<W> {
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError> {
        Ok(self.handle_event(event)?)
    }

    fn tick(&mut self) -> Result<(), ReportError> {
        if let Some(live) = &mut self.live
            && self.last_redraw.elapsed() >= REDRAW_INTERVAL
        {
            live.tick();
            self.last_redraw = Instant::now();
        }
        Ok(())
    }
}
