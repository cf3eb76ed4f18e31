//! Prints the progress of an exploration. Each error is named as soon as it is confirmed. With `--verbose`,
//! each test is printed too.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::redact::printable;
use rehearsal_core::text::plural;
use rehearsal_explore::{Inspection, Progress, Suspicion};
use rehearsal_manifest::{Manifest, Provide};
use rehearsal_report::TestCommand;
use rehearsal_report::terminal::StatusBar;
use rehearsal_run::Exit;
use rehearsal_verdict::gate::AcceptedFindings;
use rehearsal_verdict::model::reuse::Reuse;
use rehearsal_verdict::{DamageKey, Outcome, TestPlan, findings};

use crate::cli::Console;

/// A whole row can fill a screen, and the finding shows it later.
const MAX_SUSPICION_LEN: usize = 120;
/// A log has no progress bar, so it gets a line this often.
const LOG_INTERVAL: Duration = Duration::from_mins(1);
const CONTROLS: &str = "running the system without faults";
const RECHECK: &str = "checking the saved results with a control run for each job";

/// Prints the events of `explore`. A second thread prints the lines of a log, because a control run or a test
/// can go on for minutes without any event.
pub(super) fn with_progress<T>(
    printer: &mut ProgressPrinter<'_>,
    console: &mut Console,
    explore: impl FnOnce(&mut dyn FnMut(Progress<'_>)) -> T,
) -> T {
    let output = Mutex::new((printer, console));
    let output = || output.lock().unwrap_or_else(PoisonError::into_inner);
    let log = |elapsed| {
        let (printer, console) = &mut *output();
        console.print(&printer.log_line(elapsed).unwrap_or_default());
    };
    with_ticks(LOG_INTERVAL, log, || {
        explore(&mut |progress| {
            let (printer, console) = &mut *output();
            printer.print(&progress, console);
        })
    })
}

/// Runs `work`, and meanwhile passes its duration so far to `on_tick` after each `interval`.
fn with_ticks<T>(
    interval: Duration,
    on_tick: impl Fn(Duration) + Send,
    work: impl FnOnce() -> T,
) -> T {
    let started = Instant::now();
    std::thread::scope(|scope| {
        let (_working, ended) = channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                on_tick(started.elapsed());
            }
        });
        work()
    })
}

pub(super) struct ProgressPrinter<'a> {
    manifest: &'a Manifest,
    sql: SqlDetail,
    rerun: &'a TestCommand,
    accepted: Option<&'a AcceptedFindings>,
    /// The live line, if the output is a terminal.
    bar: Option<StatusBar>,
    plan: TestPlan,
    /// The damage of the findings that have been printed.
    printed: BTreeSet<DamageKey>,
    /// The parts of the state that have been printed as unconfirmed.
    suspected: BTreeSet<String>,
    failed: usize,
    /// What the exploration is doing, for the lines of a log. It is empty if nothing is in progress.
    status: String,
}

impl<'a> ProgressPrinter<'a> {
    pub(super) fn new(
        manifest: &'a Manifest,
        sql: SqlDetail,
        rerun: &'a TestCommand,
        accepted: Option<&'a AcceptedFindings>,
    ) -> Self {
        Self {
            manifest,
            sql,
            rerun,
            accepted,
            bar: None,
            plan: TestPlan::default(),
            printed: BTreeSet::new(),
            suspected: BTreeSet::new(),
            failed: 0,
            status: String::new(),
        }
    }

    /// Shows `bar` below the output from now on.
    pub(super) fn set_bar(&mut self, bar: Option<StatusBar>) {
        self.bar = bar;
    }

    /// Returns the line of progress for a log, unless there is a bar.
    fn log_line(&self, elapsed: Duration) -> Option<String> {
        (self.bar.is_none() && !self.status.is_empty())
            .then(|| format!("after {} min: {}\n", elapsed.as_secs() / 60, self.status))
    }

    fn print(&mut self, progress: &Progress<'_>, console: &mut Console) {
        let text = match *progress {
            Progress::UnusableCache(error) => {
                printable(&format!("warning: ignoring the saved results in {error}\n"))
            }
            Progress::NotSaved(error) => printable(&format!(
                "the results are not saved for later runs: {error}\n"
            )),
            Progress::Recheck => {
                RECHECK.clone_into(&mut self.status);
                format!("{RECHECK}\n")
            }
            Progress::Controls(reuse) => {
                CONTROLS.clone_into(&mut self.status);
                self.describe_controls(reuse)
            }
            Progress::NoReuse { kind, reason } => {
                let tests = kind.map_or_else(String::new, |kind| format!(" of `{kind}`"));
                printable(&format!(
                    "the remaining tests{tests} get fresh processes, because {reason}\n"
                ))
            }
            Progress::Planned {
                plan,
                selected,
                reused,
                done,
                duration,
                estimate,
                limit,
            } => {
                self.plan = plan.clone();
                self.status = format!("0 of {} tests", selected - reused - done);
                self.update_bar(done, selected - reused, String::new());
                let coverage = &plan.coverage;
                let reuse = coverage.jobs.is_selection.then_some(&coverage.reuse);
                let mut text = self.describe_reuse(reuse);
                if reused < selected || reused == 0 {
                    text += &describe_plan(plan, selected, done, duration);
                    if reused > 0 {
                        let _ = write!(text, ", {} of them to run", selected - reused);
                    }
                    let _ = writeln!(text, ", {}", describe_estimate(estimate, limit));
                }
                text
            }
            Progress::Suspected(_) if self.sql == SqlDetail::Short => return,
            Progress::Suspected(suspicion) => self.describe_suspicion(suspicion),
            Progress::Tested {
                outcome,
                done,
                total,
                remaining,
            } => self.describe_test(outcome, done, total, remaining, console),
            Progress::Inspecting(inspection) => {
                self.bar = None;
                self.status.clear();
                describe_inspection(inspection, self.manifest, self.sql)
            }
        };
        match &self.bar {
            Some(bar) => bar.suspend(|| console.print_styled(&text)),
            None => console.print_styled(&text),
        }
    }

    fn describe_reuse(&self, reuse: Option<&Reuse>) -> String {
        let facts = reuse
            .into_iter()
            .flat_map(|reuse| reuse.facts(self.sql == SqlDetail::Full));
        let lines: Vec<_> = facts
            .map(|(label, text)| format!("{label}: {text}\n"))
            .collect();
        printable(&lines.concat())
    }

    fn describe_controls(&self, reuse: Option<&Reuse>) -> String {
        let mut text = self.describe_reuse(reuse);
        match &self.bar {
            _ if reuse.is_some_and(|reuse| reuse.reruns.is_empty() && reuse.resumed.is_empty()) => {
            }
            Some(bar) => bar.set_message(CONTROLS),
            None => _ = writeln!(text, "{CONTROLS}"),
        }
        text
    }

    /// Returns a line about a difference that a running test has seen but not confirmed yet. The
    /// text is empty if all parts of the state that differ were suspected before.
    fn describe_suspicion(&mut self, suspicion: &Suspicion) -> String {
        let known = self.suspected.clone();
        self.suspected.extend(
            suspicion
                .differences
                .iter()
                .map(|difference| difference.address.clone()),
        );
        let new = suspicion
            .differences
            .iter()
            .find(|difference| !known.contains(&difference.address));
        // With `--check`, print nothing. Most wrong states are then accepted ones, and only the end
        // of a test shows which.
        let Some(difference) = new.filter(|_| self.accepted.is_none()) else {
            return String::new();
        };
        let mut difference = format!("{difference:#}");
        if let Some((end, _)) = difference.char_indices().nth(MAX_SUSPICION_LEN) {
            difference.replace_range(end.., "…");
        }
        printable(&self.sql.format_text(&format!(
            "{:10}unconfirmed   {}: {difference}\n",
            "", suspicion.test
        )))
    }

    fn update_bar(&self, done: usize, total: usize, message: String) {
        if let Some(bar) = &self.bar {
            bar.set_message(message);
            bar.set_progress(done, total);
        }
    }

    fn describe_test(
        &mut self,
        outcome: &Outcome,
        done: usize,
        total: usize,
        remaining: Duration,
        console: &Console,
    ) -> String {
        let painter = console.painter();
        let verdict = outcome.mark.exit();
        let safe = |text: &str| printable(&self.sql.format_text(text));
        // After the limit of `--for`, the tests that have started still run to their end.
        let left = if remaining.is_zero() && done < total {
            "finishing the running tests".to_owned()
        } else {
            format!("about {} s left", remaining.as_secs())
        };
        let mut time = format!("{:.2} s", outcome.duration.as_secs_f64());
        if self.bar.is_none() && done < total {
            let _ = write!(time, ", {left}");
        }
        let line = format!(
            "[{done:>3}/{total}] {}  {}  {}\n",
            painter.verdict(verdict, &format!("{:<12}", outcome.mark)),
            safe(&outcome.test.to_string()),
            painter.dim(&time),
        );
        let (mut text, indent) = match self.sql {
            SqlDetail::Full => (line, 10),
            SqlDetail::Short => (String::new(), 0),
        };
        // One test shows only a part of a window. The summary at the end has all of it.
        let mut errors = findings(&self.plan, std::slice::from_ref(outcome));
        errors.retain(|finding| {
            verdict == Exit::Failed
                && finding.warnings.is_empty()
                && !self
                    .accepted
                    .is_some_and(|accepted| accepted.lists(finding))
        });
        self.failed += usize::from(!errors.is_empty());
        for finding in errors {
            if !self.printed.contains(&finding.damage[0]) {
                let title = painter.verdict(verdict, &safe(&format!("found: {}", finding.title)));
                let rerun = safe(&self.rerun.command(&outcome.test));
                let _ = writeln!(text, "{:indent$}{title}\n{:indent$}rerun: {rerun}", "", "");
            }
            self.printed.extend(finding.damage);
        }
        let failed = (self.failed > 0).then(|| format!("{} failed · ", self.failed));
        let status = failed.unwrap_or_default() + &left;
        self.status = format!("{done} of {total} tests, {status}");
        self.update_bar(done, total, status);
        text
    }
}

fn describe_estimate(estimate: Duration, limit: Option<Duration>) -> String {
    let seconds = estimate.as_secs();
    match limit.filter(|limit| *limit < estimate) {
        Some(limit) => format!(
            "which would take about {seconds} s; they may start for another {} s",
            limit.as_secs()
        ),
        None => format!("which will take about {seconds} s"),
    }
}

fn describe_plan(plan: &TestPlan, selected: usize, done: usize, duration: Duration) -> String {
    let mut text = format!(
        "control runs finished in {:.2} s and found {}: {}",
        duration.as_secs_f64(),
        plural(plan.points(), "crash point"),
        plural(plan.tests.len(), "test"),
    );
    if selected < plan.tests.len() {
        let _ = write!(text, ", {selected} in this shard");
    }
    if done > 0 {
        let _ = write!(
            text,
            ", {done} reused from the earlier run (not rerun, even if the system has changed)"
        );
    }
    text
}

/// Lists the differences and the addresses of a running deployment. The addresses include the
/// passwords that the harness generated for this run, but not those of external servers.
fn describe_inspection(inspection: &Inspection, manifest: &Manifest, sql: SqlDetail) -> String {
    let mut text = String::new();
    for difference in &inspection.differences {
        let _ = writeln!(
            text,
            "{}",
            printable(&sql.format_text(&difference.to_string()))
        );
    }
    text += "the test is over, and its deployment is still running:\n";
    for (name, address) in &inspection.addresses {
        let owner = name.split('.').next();
        let is_external = manifest.dependencies.iter().any(|(name, dependency)| {
            Some(name.as_str()) == owner && matches!(dependency.provide, Provide::External { .. })
        });
        let address = if is_external {
            printable(address)
        } else {
            rehearsal_core::escape::terminal(address).into_owned()
        };
        let _ = writeln!(text, "  {name}: {address}");
    }
    text + "press Ctrl-C to stop it\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_come_while_the_work_is_blocked_and_end_with_it() {
        let (sender, ticks) = channel();
        let on_tick = move |elapsed| _ = sender.send(elapsed);
        let wait = || [ticks.recv().unwrap(), ticks.recv().unwrap()];
        let [first, second] = with_ticks(Duration::from_millis(1), on_tick, wait);
        assert!(first < second);
    }

    #[test]
    fn estimate_mentions_only_a_limit_that_it_exceeds() {
        let describe =
            |limit| describe_estimate(Duration::from_secs(90), Some(Duration::from_secs(limit)));
        assert!(describe(10).contains("90 s") && describe(10).contains("10 s"));
        assert!(!describe(200).contains("200 s"));
    }
}
