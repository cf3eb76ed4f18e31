//! Tells a test that cannot happen from one that did not happen.
//!
//! The first kind leaves the plan, which takes evidence. The second kind runs again, and is inconclusive if it
//! never happens.

use rehearsal_core::evidence::{AnsweredCall, Hit};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::Manifest;

use crate::model::fault_kind::FaultKind;
use crate::model::flow::Flow;
use crate::model::point::TestCase;
use crate::recording::shortfall::Shortfall;
use crate::recording::test::Injected;

const LESS_LOAD: &str = "if the machine is busy, lower `--jobs`";

/// Why the fault of a test did not have its effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Miss {
    /// No run of this test can have it. The text is the evidence.
    Impossible(&'static str),
    /// Another run may have it, but a correct one need not. If none does, the text is the evidence.
    Optional(&'static str),
    /// Another run may have it. The text says how to make that likely.
    Chance(&'static str),
}

/// One run of a test.
pub(super) struct Run<'a> {
    pub(super) manifest: &'a Manifest,
    pub(super) flow: &'a Flow,
    pub(super) test: &'a TestCase,
    pub(super) hits: &'a [Option<Hit>],
    pub(super) injected: &'a Injected,
    pub(super) calls: &'a [AnsweredCall],
}

impl Run<'_> {
    /// Returns `None` if the faults have had their full effect.
    pub(super) fn miss(&self) -> Option<Miss> {
        match self.hits {
            [None, ..] if self.test.load().victim.is_some() && self.has_made_call() => {
                return Some(Miss::Impossible(
                    "the call does not show which of the five messages it is for",
                ));
            }
            [None, ..] if self.test.messages > 1 && self.has_fewer_occurrences() => {
                return Some(Miss::Optional(
                    "the messages were done in fewer of these calls than in the control runs",
                ));
            }
            // The write is known from a start without these rows, such as the insert of a first user.
            [None, ..] if self.test.races_at_startup() && self.test.load().is_sample() => {
                return Some(Miss::Optional(
                    "with the rows of the sample, the start does not make this write",
                ));
            }
            [None, ..] => return Some(Miss::Chance(LESS_LOAD)),
            // Pairs are a sample of what one recovery has done, and another can take another path.
            [Some(_), None] => {
                return Some(Miss::Impossible(
                    "the recovery did not make the call of the second fault",
                ));
            }
            _ => {}
        }
        let Some(shortfall) = &self.injected.shortfall else {
            return self.injected.has_timed_out.then_some(Miss::Chance(
                "lower `--jobs`, or increase the timeout of its client",
            ));
        };
        Some(match shortfall {
            Shortfall::NoSubscriber => Miss::Impossible("no process subscribes to a queue"),
            Shortfall::NoGroup => Miss::Impossible("the process is not a member of a group"),
            Shortfall::NoLease => {
                Miss::Impossible("the job has no lease that can end at this call")
            }
            Shortfall::NoClock(_) => Miss::Impossible(
                "a fault of minutes needs skipped time, and the system does not follow the clock",
            ),
            Shortfall::NoTakeover(_) if self.has_locked_its_job() => {
                Miss::Impossible("the job's open transaction keeps other instances from its row")
            }
            Shortfall::NoRival if self.holds_request() => {
                Miss::Impossible("the server takes no second request while this call is held")
            }
            Shortfall::NoRival | Shortfall::WaitingRival if self.holds_singleton() => {
                Miss::Impossible("the only instance takes no second job while this call is held")
            }
            Shortfall::NoTakeover(_) if self.test.fault == FaultKind::Paused => {
                Miss::Chance("if the system's lease is longer than that, increase `limits.idle`")
            }
            Shortfall::NoTakeover(_) | Shortfall::NoRival | Shortfall::WaitingRival => {
                Miss::Chance(
                    "if only one instance ever works at a time, give the process `instances: 1`; if the \
                 machine is busy, lower `--jobs`",
                )
            }
            Shortfall::BusyRival | Shortfall::CutShort(_) => {
                Miss::Chance("increase `limits.idle`, or lower `--jobs` if the machine is busy")
            }
            Shortfall::RejectedRival(_) => Miss::Chance(LESS_LOAD),
        })
    }

    /// Returns whether the process has made the call, but not as often as the test needs. Timing decides how many
    /// messages one poll or one batch gets.
    fn has_fewer_occurrences(&self) -> bool {
        let point = self.test.site.crash_point();
        point.is_some_and(|point| point.nth > 1) && self.has_made_call()
    }

    fn has_made_call(&self) -> bool {
        self.test.site.crash_point().is_some_and(|point| {
            self.calls.iter().any(|answered| {
                answered.call.incarnation.role == point.process
                    && point.call.covers(&answered.call.normalized)
            })
        })
    }

    /// Returns whether the held call is part of a request. A server that was only slow would have been awake,
    /// which is another shortfall.
    fn holds_request(&self) -> bool {
        self.test.site.crash_point().is_some_and(|point| {
            self.flow.servers.contains(&point.process)
                && (self.manifest.processes[&point.process].consumes.is_empty()
                    || self.flow.delivery_before(self.test).is_none())
        })
    }

    fn holds_singleton(&self) -> bool {
        let point = self.test.site.crash_point();
        let process = point.and_then(|point| self.manifest.processes.get(&point.process));
        process.is_some_and(|process| process.is_singleton)
    }

    /// Returns whether the held process has used the table of its queue in a transaction that is still open.
    fn has_locked_its_job(&self) -> bool {
        let delivery = self.flow.delivery_before(self.test);
        let Some((delivery, Some(hit))) = delivery.zip(self.hits.first()) else {
            return false;
        };
        let queue_tables = tables(&delivery.call);
        let earlier = self.calls.iter().rev().filter(|answered| {
            answered.call.incarnation == hit.incarnation
                && answered.call.id < hit.call
                && answered.call.normalized.dependency == delivery.call.dependency
        });
        earlier
            .take_while(|answered| answered.is_in_transaction)
            .flat_map(|answered| tables(&answered.call.normalized))
            .any(|table| queue_tables.contains(&table))
    }
}

fn tables(call: &NormalizedCall) -> Vec<&str> {
    let statements = call.facts.statements().iter();
    statements
        .flat_map(|statement| statement.tables())
        .collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rehearsal_core::ids::FaultId;

    use super::*;
    use crate::for_tests::{call, flow, manifest, test};
    use crate::model::point::{Phase, Site};

    fn miss(flow: &Flow, is_hit: &[bool], injected: &Injected) -> Option<Miss> {
        let held = call("update a", 10);
        let hit = Hit {
            fault: FaultId(1),
            incarnation: held.call.incarnation.clone(),
            call: held.call.id,
            values: [0; 2],
            at: held.answered,
        };
        let hits = is_hit.iter().map(|is_hit| is_hit.then(|| hit.clone()));
        let run = Run {
            manifest: &manifest(""),
            flow,
            test: &test(FaultKind::Race, "update a"),
            hits: &hits.collect::<Vec<_>>(),
            injected,
            calls: &[],
        };
        run.miss()
    }

    fn short(shortfall: Shortfall) -> Injected {
        Injected {
            shortfall: Some(shortfall),
            ..Injected::default()
        }
    }

    #[test]
    fn the_rows_of_a_sample_can_spare_a_start_its_write() {
        let miss = |kind: &str| {
            let mut test = test(FaultKind::Race, "insert into users");
            test.kind = Some(kind.to_owned());
            if let Site::Call(point) = &mut test.site {
                point.phase = Phase::Startup;
            }
            let run = Run {
                manifest: &manifest(""),
                flow: &flow("update a"),
                test: &test,
                hits: &[None],
                injected: &Injected::default(),
                calls: &[],
            };
            run.miss()
        };
        assert!(matches!(miss("pay#1"), Some(Miss::Optional(_))));
        assert!(matches!(miss("pay"), Some(Miss::Chance(_))));
    }

    #[test]
    fn only_a_later_occurrence_among_several_messages_is_optional() {
        let miss = |messages, nth, made| {
            let mut test = test(FaultKind::Kill, "update a");
            test.messages = messages;
            if let Site::Call(point) = &mut test.site {
                point.nth = nth;
            }
            let run = Run {
                manifest: &manifest(""),
                flow: &flow("update a"),
                test: &test,
                hits: &[None],
                injected: &Injected::default(),
                calls: &[call(made, 10)],
            };
            run.miss()
        };
        assert!(matches!(miss(3, 3, "update a"), Some(Miss::Optional(_))));
        for (messages, nth, made) in [(1, 3, "update a"), (3, 1, "update a"), (3, 3, "update b")] {
            assert!(matches!(miss(messages, nth, made), Some(Miss::Chance(_))));
        }
    }

    #[test]
    fn only_evidence_makes_a_test_impossible() {
        let worker = flow("select from a, update a");
        let mut server = worker.clone();
        server.servers.extend(["worker".into()]);
        let time = Duration::from_secs(8);
        let timed_out = Injected {
            has_timed_out: true,
            ..Injected::default()
        };
        assert_eq!(miss(&worker, &[true], &Injected::default()), None);
        for (flow, is_hit, injected, is_impossible) in [
            (&worker, &[false][..], Injected::default(), false),
            (&worker, &[false, false], Injected::default(), false),
            (&worker, &[true, false], Injected::default(), true),
            (&server, &[true], timed_out, false),
            (&worker, &[true], short(Shortfall::NoRival), false),
            (&server, &[true], short(Shortfall::NoRival), true),
            (&server, &[true], short(Shortfall::BusyRival), false),
            (&server, &[true], short(Shortfall::WaitingRival), false),
            (&worker, &[true], short(Shortfall::NoTakeover(time)), false),
            (&worker, &[true], short(Shortfall::CutShort(time)), false),
            (&worker, &[true], short(Shortfall::NoClock(time)), true),
        ] {
            let miss = miss(flow, is_hit, &injected).unwrap();
            assert_eq!(
                matches!(miss, Miss::Impossible(_)),
                is_impossible,
                "{miss:?}"
            );
        }
    }
}
