//! Prints the progress of an exploration. With `--verbose`, it also prints each test, and each error as
//! soon as a test shows it.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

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
/// A log has no progress bar, so it gets a line after this many tests.
const LOG_INTERVAL: usize = 25;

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
        }
    }

    /// Shows `bar` below the output from now on.
    pub(super) fn set_bar(&mut self, bar: Option<StatusBar>) {
        self.bar = bar;
    }

    pub(super) fn print(&mut self, progress: &Progress<'_>, console: &mut Console) {
        let text = match *progress {
            Progress::UnusableCache(error) => {
                printable(&format!("warning: ignoring the saved results in {error}\n"))
            }
            Progress::NotSaved(error) => printable(&format!(
                "the results are not saved for later runs: {error}\n"
            )),
            Progress::Recheck => {
                "checking the saved results with a control run for each job\n".to_owned()
            }
            Progress::Controls(reuse) => self.describe_controls(reuse),
            Progress::NoSourceLine(reason) => printable(&format!(
                "a finding can lack its source line, because {reason}\n"
            )),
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
        let status = "running the system without faults";
        match &self.bar {
            _ if reuse.is_some_and(|reuse| reuse.reruns.is_empty() && reuse.resumed.is_empty()) => {
            }
            Some(bar) => bar.set_message(status),
            None => _ = writeln!(text, "{status}"),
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
        let mut text = format!(
            "[{done:>3}/{total}] {}  {}  {}\n",
            painter.verdict(verdict, &format!("{:<12}", outcome.mark)),
            safe(&outcome.test.to_string()),
            painter.dim(&time),
        );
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
                let _ = writeln!(text, "{:10}{title}\n{:10}rerun: {rerun}", "", "");
            }
            self.printed.extend(finding.damage);
        }
        let failed = (self.failed > 0).then(|| format!("{} failed · ", self.failed));
        let status = failed.unwrap_or_default() + &left;
        self.update_bar(done, total, status.clone());
        match self.sql {
            SqlDetail::Full => text,
            SqlDetail::Short
                if self.bar.is_none() && done < total && done.is_multiple_of(LOG_INTERVAL) =>
            {
                format!("{done} of {total} tests: {status}\n")
            }
            SqlDetail::Short => String::new(),
        }
    }
}

fn describe_estimate(estimate: Duration, limit: Option<Duration>) -> String {
    let seconds = estimate.as_secs();
    match limit.filter(|limit| *limit < estimate) {
        Some(limit) => format!(
            "which would take about {seconds} s; none starts after {} s",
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
    fn estimate_mentions_only_a_limit_that_it_exceeds() {
        let describe =
            |limit| describe_estimate(Duration::from_secs(90), Some(Duration::from_secs(limit)));
        assert!(describe(10).contains("90 s") && describe(10).contains("10 s"));
        assert!(!describe(200).contains("200 s"));
    }
}
