//! The terminal reporter: live progress, one result per scenario and a final summary.

pub mod ending;
mod experience;
mod live;
pub mod paint;
mod screen;
pub(crate) mod table;

use std::collections::HashMap;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use self::experience::Experience;
use self::live::Live;
use self::paint::Paint;
use self::screen::Screen;
use super::repeat::Repeat;
use super::{Report, ReportError};
use crate::{Exit, RunEvent, RunInfo, ScenarioId, ScenarioInfo, ScenarioOutcome};

/// Terminal capabilities and output preferences.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "these are independent flags")]
pub struct TerminalOptions {
    pub colour: bool,
    /// Whether to show live progress below the results.
    pub live: bool,
    /// Returns the current terminal width, which can change during a run.
    pub width: fn() -> Option<usize>,
    /// Whether to also show the totals of passed scenarios.
    pub verbose: bool,
    /// Whether to hide passed scenarios and progress messages.
    pub quiet: bool,
    pub repeat: Repeat,
}

/// The redraw interval of the live display while no events arrive.
const REDRAWN: Duration = Duration::from_millis(200);

/// Writes human-readable progress and results.
pub struct Terminal<W> {
    to: Screen<W>,
    options: TerminalOptions,
    paint: Paint,
    live: Option<Live>,
    scenarios: Vec<Arc<ScenarioInfo>>,
    /// Maps each harness error to the first scenario that reported it.
    told: HashMap<String, String>,
    drawn: Instant,
}

impl<W: Write + Send + 'static> Terminal<W> {
    pub fn new(to: W, options: TerminalOptions) -> Self {
        let paint = Paint {
            colour: options.colour,
        };
        let to = Screen::new(to, options.width);
        Self {
            live: options.live.then(|| Live::new(to.clone(), paint)),
            to,
            options,
            paint,
            scenarios: Vec::new(),
            told: HashMap::new(),
            drawn: Instant::now(),
        }
    }

    /// Prints permanent output above the live display.
    fn say(&mut self, text: &str) -> io::Result<()> {
        let mut to = self.to.clone();
        let mut write = || writeln!(to, "{text}").and_then(|()| Write::flush(&mut to));
        match &self.live {
            Some(live) => live.aside(write),
            None => write(),
        }
    }

    fn begin(&mut self, run: &RunInfo, jobs: usize) -> io::Result<()> {
        let jobs = jobs.min(self.scenarios.len());
        if let Some(live) = &mut self.live {
            let reports = run.directory.parent().unwrap_or(Path::new("."));
            live.begin(&self.scenarios, jobs, Experience::of_runs(reports));
        }
        if self.options.quiet {
            return Ok(());
        }
        let count = ending::scenarios(self.scenarios.len());
        let side = if jobs > 1 {
            format!(", {jobs} in parallel")
        } else {
            String::new()
        };
        let line = format!("Starting run {}: {count}{side}, seed {}", run.id, run.seed);
        self.say(&self.paint.dim(&line))
    }

    fn ended(&mut self, scenario: ScenarioId, outcome: &ScenarioOutcome) -> io::Result<()> {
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
        let outcome = &ending::told_once(&info, outcome, &mut self.told);
        let mut text = ending::of_scenario(&info, outcome, self.paint, &self.options.repeat);
        if self.options.verbose && passed {
            text.extend(ending::totals(outcome).map(|line| format!("\n    {line}")));
        }
        self.say(&text)
    }

    fn tell(&mut self, event: &RunEvent) -> io::Result<()> {
        match event {
            RunEvent::RunStarted {
                run,
                scenarios,
                jobs,
            } => {
                self.scenarios.clone_from(scenarios);
                self.begin(run, *jobs)
            }
            RunEvent::RunNote { text } => match &mut self.live {
                Some(live) => {
                    live.note(text);
                    Ok(())
                }
                None if self.options.quiet => Ok(()),
                None => self.say(text),
            },
            RunEvent::ScenarioStarted { scenario } => {
                let info = Arc::clone(&self.scenarios[scenario.0]);
                if let Some(live) = &mut self.live {
                    live.started(*scenario, &info);
                }
                Ok(())
            }
            RunEvent::StepStarted { scenario, text, .. } => {
                if let Some(live) = &mut self.live {
                    live.step(*scenario, text);
                }
                Ok(())
            }
            RunEvent::StepEnded { scenario, .. } => {
                if let Some(live) = &mut self.live {
                    live.remark(*scenario, "");
                }
                Ok(())
            }
            RunEvent::ScenarioNote { scenario, text } => {
                if let Some(live) = &mut self.live {
                    live.remark(*scenario, text);
                }
                Ok(())
            }
            RunEvent::ScenarioEnded { scenario, outcome } => self.ended(*scenario, outcome),
            RunEvent::Interrupted => {
                let text =
                    "interrupted: stopping scenarios and cleaning up (press Ctrl-C again to \
                     exit immediately)";
                self.say(&self.paint.warning(text))
            }
            RunEvent::RunEnded { result } => {
                if let Some(mut live) = self.live.take() {
                    live.end();
                }
                self.say(&ending::of_run(result, self.paint))
            }
        }
    }
}

impl<W: Write + Send + 'static> Report for Terminal<W> {
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError> {
        Ok(self.tell(event)?)
    }

    fn tick(&mut self) -> Result<(), ReportError> {
        if let Some(live) = &mut self.live
            && self.drawn.elapsed() >= REDRAWN
        {
            live.tick();
            self.drawn = Instant::now();
        }
        Ok(())
    }
}
