//! Compares a new control run with the saved ones of its kind. Saved results are reused only if it does the same.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::ids::RoleName;
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::Manifest;

use super::baseline::{Baseline, check_job};
use super::workload::Workload;
use crate::model::flow::Flow;
use crate::model::health::StackTrace;
use crate::model::reuse::Kind;
use crate::model::routine::Routine;
use crate::model::trace::{GeneratedNames, Span, Trace};
use crate::recording::Recording;
use crate::recording::control::{FaultFree, Serial, Variant};

/// The first way in which a control run differs from the saved ones. It displays as a predicate of that run.
#[derive(Debug, PartialEq, Eq)]
pub enum Departure {
    Fails,
    /// The address of a record that differs.
    Effect(String),
    Calls(RoleName),
}

impl fmt::Display for Departure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fails => f.write_str("now fails"),
            Self::Effect(address) => write!(f, "has another effect on `{address}`"),
            Self::Calls(role) => write!(f, "has other calls by `{role}`"),
        }
    }
}

/// The saved control runs of some kinds of message.
pub struct SavedControls {
    manifest: Arc<Manifest>,
    baseline: Baseline,
    idle_exceptions: Vec<StackTrace>,
}

impl SavedControls {
    /// Returns `None` if the control runs in `recording` allow no comparison.
    pub fn new(manifest: &Arc<Manifest>, recording: &Recording) -> Option<Self> {
        let baseline = Baseline::new(manifest, recording).ok()?;
        baseline.apply_further_controls();
        let idle = recording.all_first();
        Some(Self {
            manifest: Arc::clone(manifest),
            baseline,
            idle_exceptions: idle.flat_map(|one| one.idle_exceptions.clone()).collect(),
        })
    }

    /// Describes the run to make for `kind`, and the routine of its system. Returns `None` for a sample that
    /// was skipped.
    pub fn control(&self, kind: &Kind) -> Option<(Serial, &Routine)> {
        let mut workloads = self.baseline.workloads.values();
        let workload = workloads.find(|workload| workload.load.kind == *kind)?;
        let order: Vec<u32> = (1..=workload.load.messages).collect();
        Some((workload.serial(&order, Variant::FIRST), workload.routine()))
    }

    /// Compares the result of a `control`. Processes that are `warm` have run another job before.
    pub fn compare(&self, control: &Serial, run: &FaultFree, is_warm: bool) -> Option<Departure> {
        let workload = &self.baseline.workloads[&control.load];
        let runs = std::slice::from_ref(run);
        if check_job(&self.manifest, &control.load, runs, &self.idle_exceptions).is_err() {
            return Some(Departure::Fails);
        }
        let comparison = workload.compare(&run.state);
        if let Some(difference) = comparison
            .differences
            .iter()
            .chain(&comparison.notes)
            .next()
        {
            return Some(Departure::Effect(difference.address.clone()));
        }
        let saved = [0, 1].map(|index| self.steps(workload, &workload.runs[index].calls));
        let made = self.steps(workload, &run.calls);
        let mut roles = saved.iter().chain([&made]).flat_map(BTreeMap::keys);
        let none = Steps::default();
        let differs = |role: &&&RoleName| {
            let [made, one, other] =
                [&made, &saved[0], &saved[1]].map(|steps| steps.get(**role).unwrap_or(&none));
            !made.fits([one, other], is_warm)
        };
        roles
            .find(differs)
            .map(|role| Departure::Calls((*role).clone()))
    }

    /// Returns the calls of each role, apart from those that it makes without a message.
    fn steps<'a>(
        &'a self,
        workload: &Workload,
        calls: &'a [AnsweredCall],
    ) -> BTreeMap<&'a RoleName, Steps<'a>> {
        let routine = workload.routine();
        let generated: &GeneratedNames = &self.baseline.generated_names;
        let trace = Trace::new(calls, routine, generated, Span::ONE_MESSAGE);
        let libraries = &self.baseline.libraries;
        let flow = Flow::new(&self.manifest, None, &trace, calls, libraries);
        let mut steps: BTreeMap<_, Steps<'_>> = BTreeMap::new();
        for answered in calls {
            let call = &*answered.call.normalized;
            let moves_message = answered.sent + answered.received + answered.settled > 0;
            let is_background = routine.is_idle_reply(answered) || workload.is_timer_call(call);
            // A library declares its queues only at their first use.
            let is_upkeep = call.is_preparation() || flow.uses_library(call);
            if !moves_message && (is_background || is_upkeep) {
                continue;
            }
            let own = steps.entry(&answered.call.incarnation.role).or_default();
            if moves_message || answered.is_durable {
                own.effects.push(generated.resolve(call));
            } else {
                own.others.insert(generated.resolve(call));
            }
        }
        steps
    }
}

/// The calls of one role in one run.
#[derive(Default)]
struct Steps<'a> {
    /// Those that outlast a crash. Their order decides what a crash can do.
    effects: Vec<&'a NormalizedCall>,
    others: BTreeSet<&'a NormalizedCall>,
}

impl Steps<'_> {
    /// Returns whether these steps have all that the two `saved` runs agree on, and nothing that neither has.
    fn fits(&self, saved: [&Self; 2], is_warm: bool) -> bool {
        let [one, other] = saved;
        let has_effects = if one.effects == other.effects {
            self.effects == one.effects
        } else {
            let [own, one, other] =
                [self, one, other].map(|steps| steps.effects.iter().collect::<BTreeSet<_>>());
            own.is_superset(&(&one & &other)) && own.is_subset(&(&one | &other))
        };
        // A process makes many reads only once, such as those of its database's types.
        let has_others = is_warm || self.others.is_superset(&(&one.others & &other.others));
        has_effects && has_others && self.others.is_subset(&(&one.others | &other.others))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::call;

    /// Each run is a list of calls, of which all but `select` are effects.
    fn fits(runs: [&str; 3], is_warm: bool) -> bool {
        let calls = runs.map(|run| {
            let names = run.split(", ");
            Vec::from_iter(names.map(|name| (name.starts_with("select"), call(name, 1))))
        });
        let [made, one, other] = calls.each_ref().map(|calls| {
            let those = |are_reads| {
                let calls = calls
                    .iter()
                    .filter(move |(is_read, _)| *is_read == are_reads);
                calls.map(|(_, answered)| &*answered.call.normalized)
            };
            Steps {
                effects: those(false).collect(),
                others: those(true).collect(),
            }
        });
        made.fits([&one, &other], is_warm)
    }

    #[test]
    fn only_a_warm_process_may_leave_out_a_read() {
        const JOB: &str = "select from a, update a, POST /mail";
        for (made, expected) in [
            (JOB, [true, true]),
            ("update a, POST /mail", [false, true]),
            (
                "select from a, select from b, update a, POST /mail",
                [false, false],
            ),
            ("select from a, POST /mail, update a", [false, false]),
            (
                "select from a, update a, update a, POST /mail",
                [false, false],
            ),
            ("select from a, update a", [false, false]),
        ] {
            let found = [false, true].map(|is_warm| fits([made, JOB, JOB], is_warm));
            assert_eq!(found, expected, "{made}");
        }
    }

    #[test]
    fn an_order_that_varies_without_a_change_does_not_count() {
        let saved = ["update a, update b, update c", "update b, update a"];
        for (made, expected) in [
            ("update b, update c, update a", true),
            ("update a, update c", false),
            ("update a, update b, update d", false),
        ] {
            assert_eq!(fits([made, saved[0], saved[1]], false), expected, "{made}");
        }
    }
}
