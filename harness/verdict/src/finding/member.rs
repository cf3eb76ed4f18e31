//! A window with its cause and its evidence, and the rules by which it explains another.

use std::collections::{BTreeSet, HashMap};

use rehearsal_core::normalized::Signature;
use rehearsal_core::state::StoreKind;
use rehearsal_manifest::presets::Shape;

use super::library_keys;
use super::rank::Rank;
use super::warning::{self, Warning};
use crate::cause::{Diagnosis, Owner, breaks_guarantee, race};
use crate::compare::Difference;
use crate::judge::damage::{Damaged, Window, windows};
use crate::model::conflict::actor;
use crate::model::fault_kind::FaultKind::Race;
use crate::model::flow::{CallKind, Flow, FlowCall, Source};
use crate::model::mark::Mark;
use crate::model::outcome::Outcome;
use crate::model::point::{TestCase, TestKey};

/// A window that is, or will be, a part of a finding.
pub(super) struct Member<'a> {
    pub(super) flow: &'a Flow,
    pub(super) window: Window<'a>,
    /// The index of the outcome of each test of the window.
    pub(super) tests: Vec<usize>,
    /// The same for the tests of a race that come from one window. Each is a member by itself, because
    /// two neighboring holds can show different races.
    pub(super) series: usize,
    pub(super) diagnosis: Diagnosis<'a>,
    pub(super) rank: Rank,
    pub(super) job: String,
    /// One for each test of the window.
    pub(super) warnings: Vec<Option<Warning>>,
}

/// Returns the windows of one kind of message, each with its cause and its evidence. `indexes` has the
/// position of each test in `outcomes`.
pub(super) fn members<'a>(
    flow: &'a Flow,
    flows: &[Flow],
    outcomes: &'a [Outcome],
    indexes: &HashMap<TestKey, usize>,
    logs: &BTreeSet<&str>,
) -> Vec<Member<'a>> {
    let mut members = Vec::new();
    for (series, window) in windows(flow, outcomes).into_iter().enumerate() {
        let mut kept = Vec::from_iter(0..window.tests.len());
        if matches!(window.key.state, Damaged::Reason(_)) {
            // A reason goes with the differences of its test, so it needs no finding of its own.
            kept.retain(|at| window.tests[*at].differences.is_empty());
        }
        let length = if window.trigger.fault == Race {
            1
        } else {
            usize::MAX
        };
        for part in kept.chunks(length).map(|part| window.part(part)) {
            members.push(Member {
                flow,
                series,
                tests: part
                    .tests
                    .iter()
                    .map(|outcome| indexes[&outcome.test.key()])
                    .collect(),
                diagnosis: Diagnosis::new(flow, &part),
                rank: Rank::of(flow, &part, logs),
                job: flow.job_at(&part.example().test),
                warnings: Vec::new(),
                window: part,
            });
        }
    }
    let unavoidable = members.iter().filter(|member| member.is_unavoidable());
    let lost: BTreeSet<usize> = unavoidable
        .flat_map(|member| member.tests.clone())
        .collect();
    for member in &mut members {
        let is_repeated_mail = member.is_repeated_mail();
        let is_library_key = member.blame_library_for_key(flows);
        let drops_failures = member.window.peers().any(breaks_guarantee);
        let warnings = member
            .window
            .tests
            .iter()
            .zip(&member.window.evidence)
            .zip(&member.tests)
            .map(|((outcome, own), index)| {
                let is_lost_by_library = lost.contains(index);
                let context = warning::Context {
                    is_lost_by_library,
                    is_repeated_mail,
                    is_library_key,
                    is_refusal_harmful: drops_failures || has_earlier_effect(flow, &outcome.test),
                };
                warning::find(outcome, &member.window.key, own, context, flows)
            });
        member.warnings = warnings.collect();
    }
    members
}

impl Member<'_> {
    /// Makes a library the owner if the damage is in keys that only it uses. Returns whether it is.
    fn blame_library_for_key(&mut self, flows: &[Flow]) -> bool {
        let keys = self.window.differences();
        let owners: Option<Vec<_>> = keys
            .map(|key| library_keys::owner(key, self.flow, flows))
            .collect();
        let library = owners.and_then(|owners| owners.first().copied());
        // A job that the library has lost explains its missing records too.
        let Some(library) = library.filter(|_| !self.is_known_window()) else {
            return false;
        };
        self.diagnosis = Diagnosis {
            cause: None,
            owner: Owner::Library {
                name: library.name.clone(),
                behavior: "writes this key by itself".to_owned(),
                fix: "if the key is bookkeeping, add it to `explore.ignore`".to_owned(),
                is_unavoidable: false,
            },
        };
        true
    }

    /// Returns whether both windows open together, so that the same call has made their damage possible.
    pub(super) fn opens_with(&self, later: &Member<'_>) -> bool {
        self.tests[0] == later.tests[0]
    }

    /// Returns whether `later` has no other cause, and shows only in tests that the cause of this member explains.
    pub(super) fn contains(&self, later: &Member<'_>) -> bool {
        // One retry restores all that a failed job has left undone, but each repeated write needs a key of its own.
        let lacks_retry =
            |member: &Member<'_>| member.diagnosis.shape() == Some(Shape::ErrorNotRetried);
        self.diagnosis.cause.is_some()
            && (later.diagnosis.cause.is_none() || lacks_retry(self) && lacks_retry(later))
            && self.is_warning() == later.is_warning()
            && later.tests.iter().all(|test| self.tests.contains(test))
    }

    /// Returns whether `later` has the cause of this member, which comes before it in a finding.
    pub(super) fn explains(&self, later: &Member<'_>) -> bool {
        let is_comparable = self.window.key.process == later.window.key.process
            && self.is_inconclusive() == later.is_inconclusive()
            && self.is_race() == later.is_race()
            // The same fix ends all repeats of a mail, apart from the last.
            && (self.is_warning() == later.is_warning() || later.is_repeated_mail() || self.is_repeated_mail());
        if !is_comparable {
            return false;
        }
        if self.is_race() {
            return self.series == later.series
                && (later.diagnosis.cause.is_none() || self.blames_call_of(later));
        }
        self.window.key == later.window.key && self.advice_fits(later) && self.is_at_calls_of(later)
    }

    /// Returns whether both have a cause, and blame the same code.
    pub(super) fn blames_call_of(&self, other: &Member<'_>) -> bool {
        let causes = self.diagnosis.cause.zip(other.diagnosis.cause);
        causes.is_some_and(|(one, two)| match (one.blamed, two.blamed) {
            (Some(one), Some(two)) => is_same_code(one, two),
            // A cause that blames no call is about the whole job.
            (None, None) => one.shape == two.shape,
            (Some(_), None) | (None, Some(_)) => false,
        })
    }

    /// Returns whether both do the same damage, and the same line of the application is to blame.
    pub(super) fn shares_line_with(&self, other: &Member<'_>) -> bool {
        let [one, two] = [self.suspect(), other.suspect()];
        self.window.key.state == other.window.key.state
            && one.zip(two).is_some_and(|(one, two)| {
                matches!(one.source, Some(Source::Line { .. }))
                    && one.source == two.source
                    && is_same_code(one, two)
            })
    }

    /// Returns the call that writes an outdated value back, if the cause is a lost update.
    pub(super) fn overwrite(&self) -> Option<&FlowCall> {
        let race = race::Race::new(self.flow, self.window.example())?;
        let overwrite = race.overwrite(self.window.difference()?);
        overwrite.filter(|_| self.diagnosis.shape() == Some(Shape::LostUpdate))
    }

    /// Returns whether the jobs of this member's tests have met by themselves, and lost the update of `race`. Each
    /// has made its write, so the fault has only made them wait for the same moment.
    pub(super) fn reproduces(&self, race: &Member<'_>) -> bool {
        let Some(damage) = self.window.difference() else {
            return false;
        };
        let mut calls = self.flow.calls.iter();
        let write = calls.rfind(|call| call.kind == CallKind::Write && call.writes(damage));
        let has_all_writes = |outcome: &&Outcome| {
            let load = outcome.test.load();
            let jobs = load.messages - u32::from(load.victim.is_some());
            let writes = write.map_or(0, |write| outcome.count(write));
            jobs > 1 && writes >= jobs as usize
        };
        !self.is_race()
            && race.diagnosis.shape() == Some(Shape::LostUpdate)
            && self.window.key == race.window.key
            && self.window.tests.iter().all(has_all_writes)
    }

    fn suspect(&self) -> Option<&FlowCall> {
        let blamed = self.diagnosis.cause.and_then(|cause| cause.blamed);
        blamed.or_else(|| self.target())
    }

    /// Returns how many other damaged tables refer to the record of this member.
    pub(super) fn referrers(&self) -> usize {
        let Some(own) = self
            .window
            .difference()
            .filter(|own| !own.content.key.is_empty())
        else {
            return 0;
        };
        // A short value is equal to another by chance.
        let ids: Vec<_> = own
            .content
            .identity()
            .filter(|id| id.to_string().len() > 4)
            .collect();
        let others = self.window.example().differences.iter().filter(|other| {
            let mut leaves = other.content.leaves.iter();
            other.store != own.store
                && leaves.any(|(path, value)| {
                    ids.contains(&value) && other.content.key != [path.as_str()]
                })
        });
        others
            .map(|other| &other.store)
            .collect::<BTreeSet<_>>()
            .len()
    }

    /// Returns whether the cause and the fix of this member are right for `later` too.
    fn advice_fits(&self, later: &Member<'_>) -> bool {
        let shape = self.diagnosis.shape();
        // Neither a library's setting nor a retry saves a job that cannot succeed.
        let needs_success = self.is_known_window() || shape == Some(Shape::ErrorNotRetried);
        if later.dooms_job() && !self.dooms_job() && needs_success {
            return false;
        }
        match later.diagnosis.shape() {
            None => true,
            later_shape => {
                shape == later_shape && self.is_known_window() == later.is_known_window()
            }
        }
    }

    /// Returns whether the faults of both members hit the same part of their flow.
    fn is_at_calls_of(&self, later: &Member<'_>) -> bool {
        let flow = self.flow;
        match (&self.window.positions, &later.window.positions) {
            // A job that cannot succeed loses its work for a reason of its own, unless a crash at
            // each of those calls would lose it too.
            (Some(outer), Some(inner)) if self.dooms_job() != later.dooms_job() => {
                outer.contains(inner.start()) && outer.contains(inner.end())
            }
            (Some(first), Some(second)) => {
                let overlaps = first.start() <= second.end() && second.start() <= first.end();
                // A loop has the same window once in each iteration.
                let calls = |window: &Window<'_>| {
                    window
                        .bounds(flow)
                        .map(|bound| bound.map(|flow_call| &flow_call.call))
                };
                overlaps || calls(&self.window) == calls(&later.window)
            }
            // Neither fault is at a call of the flow, as with a restart before the workload.
            (None, None) => self.window.trigger == later.window.trigger,
            (Some(_), None) | (None, Some(_)) => false,
        }
    }

    pub(super) fn is_inconclusive(&self) -> bool {
        self.window.key.kind == Mark::Inconclusive
    }

    pub(super) fn is_known_window(&self) -> bool {
        matches!(self.diagnosis.owner, Owner::Library { .. })
    }

    fn dooms_job(&self) -> bool {
        // A poison message loses what a single crash would.
        let fault = self.window.trigger.fault;
        fault.dooms_job() && !fault.kills()
    }

    pub(super) fn is_race(&self) -> bool {
        self.window.trigger.fault == Race
    }

    pub(super) fn is_warning(&self) -> bool {
        self.warnings.iter().all(Option::is_some)
    }

    pub(super) fn is_unavoidable(&self) -> bool {
        matches!(
            self.diagnosis.owner,
            Owner::Library {
                is_unavoidable: true,
                ..
            }
        )
    }

    fn is_repeated_mail(&self) -> bool {
        matches!(self.diagnosis.owner, Owner::TradeOff { .. })
            && self
                .window
                .difference()
                .is_some_and(|difference| is_mail(self.flow, difference))
    }

    pub(super) fn example(&self) -> &TestCase {
        &self.window.example().test
    }

    pub(super) fn target(&self) -> Option<&FlowCall> {
        self.flow.target(self.example())
    }
}

/// Returns whether the job or request that `test` hits has done a part of its work by then.
fn has_earlier_effect(flow: &Flow, test: &TestCase) -> bool {
    let earlier = test.site.crash_point().and_then(|point| actor(flow, point));
    earlier.is_some_and(|(_, earlier)| {
        earlier.iter().any(|call| {
            let is_work = !matches!(
                call.kind,
                CallKind::Read | CallKind::Acknowledge | CallKind::Lock
            );
            is_work && !call.kind.is_delivery() && !flow.is_library_call(call)
        })
    })
}

/// A service speaks HTTP or SMTP, and only the calls of SMTP are actions.
fn is_mail(flow: &Flow, difference: &Difference) -> bool {
    let mut calls = flow.calls.iter().filter(|call| call.writes(difference));
    difference.store_kind == StoreKind::Requests
        && calls.any(|call| matches!(call.call.signature, Signature::Action { .. }))
}

/// Returns whether two calls are equal, and are not known to come from different lines.
pub(super) fn is_same_code(one: &FlowCall, other: &FlowCall) -> bool {
    let sources = one.source.as_ref().zip(other.source.as_ref());
    one.process == other.process
        && one.call == other.call
        && sources.is_none_or(|(one, other)| one == other)
}
