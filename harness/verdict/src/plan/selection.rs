//! Chooses the tests of a run that is not `--thorough`, and the order of all tests.
//!
//! | Call | Tested with |
//! |---|---|
//! | A write, a request or an enqueue | Every fault |
//! | A read | One error for each actor and query |
//! | A worker library's own call | The same, but for only one kind of message |
//! | A call of a job that has the same effects for several samples | The same, but for only one sample |
//! | A call with which many routes begin | The same, but for only one route |
//! | A call in a long loop | The same, but in only its first two rounds and its last |
//! | A read of a job that changes files | A kill and a race too |
//! | A write to ignored state that is not a marker | Every fault but a race |
//! | A write that fills a cache | A kill, and one error after each effect |

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_core::normalized::Signature;
use rehearsal_core::state::is_file_address;
use rehearsal_manifest::sample::is_sample;

use crate::fault;
use crate::fault::planner::Traces;
use crate::fault::spot::{Spot, Worth, has_effect, is_library};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::model::point::{CrashPoint, Load, TestCase};
use crate::model::request::Request;
use crate::model::trace::Trace;
use crate::plan::TestPlan;
use crate::plan::ignored::Ignored;
use crate::plan::sites::Sites;

/// A fault in the second round of a loop already leaves a part of the work done.
const MAX_SAMPLED_ROUNDS: u32 = 2;
/// Fewer equal calls may come from different lines, such as the updates of one status.
const MIN_LOOP_ROUNDS: usize = 8;
/// Two routes can begin with the same query, and each handle its errors in its own way. Calls that more routes
/// share come from middleware.
const MIN_SHARING_ROUTES: usize = 3;

/// A loop with more rounds has crash points only in its first and last [`KEPT_ROUNDS`]. A shorter one is quick to
/// plan in full.
const MAX_PLANNED_ROUNDS: u32 = 100;
/// Enough that each test which [`reduce`] keeps has its neighbors.
const KEPT_ROUNDS: u32 = MAX_SAMPLED_ROUNDS + 2;

/// Leaves out the points of very long loops whose tests [`reduce`] would remove. The planning of each point
/// looks at all calls of the job, so its time would grow with the square of their number.
pub(super) fn shorten_loops(traces: &Traces, load: &Load, request: &Request) -> Traces {
    let is_reduced = request.each_site && !request.each_call && !request.thorough;
    let shorten = |trace: &Trace| {
        if is_reduced && load.messages == 1 {
            trace.without_inner_rounds(MAX_PLANNED_ROUNDS, KEPT_ROUNDS)
        } else {
            trace.clone()
        }
    };
    Traces {
        first_message: shorten(&traces.first_message),
        all_messages: shorten(&traces.all_messages),
        has_files: traces.has_files,
    }
}

/// Removes the tests that rarely show anything that the others do not.
pub(crate) fn reduce(plan: &mut TestPlan, request: &Request) {
    let mut selection = Selection {
        each_site: request.each_site,
        ..Selection::default()
    };
    let all = std::mem::take(&mut plan.tests);
    let ignored = Ignored::of(plan);
    let mut sites = Sites::default();
    let mut is_kept: Vec<bool> = all
        .iter()
        .map(|test| {
            let flow = plan.flow_of(test);
            test.fault.is_system_wide()
                || !is_repeated_job(test, plan)
                    && !is_late_in_loop(test)
                    && (!request.each_site || !is_amid_loop(test, flow))
                    && !is_race_on_ignored_state(test, plan, &ignored)
                    && selection.admit(test, flow)
                    && !is_in_middleware(test, &all, plan)
                    && (!request.each_site || sites.claim(test, flow))
        })
        .collect();
    // A fault that was asked for must be tried on each process, even on one that only reads.
    let subject = |index: usize| (all[index].fault, all[index].site.owner());
    let mut tried: BTreeSet<_> = (0..all.len())
        .filter(|index| is_kept[*index])
        .map(subject)
        .collect();
    let has_other_tests = !tried.is_empty();
    for (index, is_kept) in is_kept.iter_mut().enumerate().rev() {
        let test = &all[index];
        let flow = plan.flow_of(test);
        // A job that is acknowledged before it runs has no lease to lose.
        if has_other_tests
            && test.fault == FaultKind::Redelivered
            && flow.target(test).is_some_and(|call| is_library(flow, call))
        {
            continue;
        }

        *is_kept |= tried.insert(subject(index));
    }
    for (test, is_kept) in all.into_iter().zip(is_kept) {
        if is_kept {
            plan.tests.push(test);
        } else {
            plan.coverage.left_out += 1;
        }
    }
}

/// Returns whether `test` holds a write that no race can turn into damage. The other races concern the memory of a
/// process, its files, or a job that is already enqueued.
fn is_race_on_ignored_state(test: &TestCase, plan: &TestPlan, ignored: &Ignored) -> bool {
    let is_needless = |call| ignored.needs_no_race(call, &plan.flows, MIN_SHARING_ROUTES);
    test.fault == FaultKind::Race
        && !(test.in_one_process || test.races_its_job || changes_files(plan))
        && plan.flow_of(test).target(test).is_some_and(is_needless)
}

fn changes_files(plan: &TestPlan) -> bool {
    let mut changed = plan.coverage.effects.changed.iter();
    changed.any(|effect| is_file_address(&effect.state))
}

/// Returns whether `test` only repeats an earlier round of a sample's loop. The number of rounds
/// comes from the fixtures of a unit test, which the user has not chosen for this.
fn is_late_in_loop(test: &TestCase) -> bool {
    let round = test.points().map(|point| point.nth).min();
    test.kind.as_deref().is_some_and(is_sample) && round > Some(MAX_SAMPLED_ROUNDS)
}

/// Returns whether `test` is in a long loop, and in neither of its first two rounds nor its last.
fn is_amid_loop(test: &TestCase, flow: &Flow) -> bool {
    let is_inner = |point: &CrashPoint| {
        let calls = flow.calls_of(point.process.as_str());
        let rounds = calls.filter(|call| point.call.covers(&call.call)).count();
        rounds >= MIN_LOOP_ROUNDS && point.nth > MAX_SAMPLED_ROUNDS && (point.nth as usize) < rounds
    };
    test.messages == 1 + u32::from(test.fault == FaultKind::Race)
        && test.points().next().is_some()
        && test.points().all(is_inner)
}

/// Returns whether an earlier sample makes the process of `test` run the same jobs with the same calls.
/// Dozens of requests can end in one job that sends a mail.
fn is_repeated_job(test: &TestCase, plan: &TestPlan) -> bool {
    // A job races with its request too, and that differs for each sample.
    let Some(point) = test
        .site
        .crash_point()
        .filter(|_| test.fault != FaultKind::Race)
    else {
        return false;
    };
    let Some(own) = sampled_work(plan.flow_of(test), &point.process) else {
        return false;
    };
    let mut earlier = plan.flows.iter().take_while(|flow| flow.kind != test.kind);
    earlier.any(|flow| sampled_work(flow, &point.process).as_ref() == Some(&own))
}

/// Returns whether `test` hits a sampled request in calls with which the requests of many routes begin, and
/// an earlier sample has that test among `all`.
fn is_in_middleware(test: &TestCase, all: &[TestCase], plan: &TestPlan) -> bool {
    let own = plan.flow_of(test);
    let is_sampled = |flow: &Flow| flow.kind.as_deref().is_some_and(is_sample);
    let server = own.route.as_ref().filter(|_| is_sampled(own));
    let Some((server, _)) = server.filter(|(server, _)| server.as_str() == test.site.owner())
    else {
        return false;
    };
    // Nothing durable lies between the points of a kill, so the first one stands for all.
    let starts = test.points().filter_map(|point| own.up_to(point));
    let start = match test.fault {
        FaultKind::Kill => starts.min_by_key(Vec::len),
        _ => starts.max_by_key(Vec::len),
    };
    let Some(start) = start.filter(|calls| calls.iter().all(|call| call.kind != CallKind::Enqueue))
    else {
        return false;
    };
    let mut sharing = plan.flows.iter().filter(|flow| {
        is_sampled(flow)
            && flow
                .calls_of(server.as_str())
                .take(start.len())
                .eq(start.iter().copied())
    });
    let routes: BTreeSet<_> = sharing
        .clone()
        .filter_map(|flow| flow.route.as_ref())
        .collect();
    let has_twin = |first: &Flow| {
        all.iter().any(|other| {
            other.kind == first.kind && other.fault == test.fault && other.site == test.site
        })
    };
    routes.len() >= MIN_SHARING_ROUTES
        && !test.races_its_job
        && sharing
            .next()
            .is_some_and(|first| first.kind != own.kind && has_twin(first))
}

/// Returns the calls of `process` if `flow` is that of a sample, and the process takes a job with a name.
fn sampled_work<'f>(flow: &'f Flow, process: &'f RoleName) -> Option<Vec<&'f FlowCall>> {
    flow.kind.as_deref().filter(|kind| is_sample(kind))?;
    let calls: Vec<_> = flow.calls_of(process.as_str()).collect();
    let has_named_job = calls
        .iter()
        .any(|call| call.kind.is_delivery() && call.job.is_some());
    has_named_job.then_some(calls)
}

/// A request or job: its kind of message, its process, and the deliveries of that process so far.
type Actor = (Option<String>, RoleName, usize);

/// What the tests that were admitted so far cover.
#[derive(Default)]
struct Selection {
    /// See [`Request::each_site`].
    each_site: bool,
    reads: BTreeSet<(FaultKind, Actor, DependencyName, Option<Signature>)>,
    /// Each actor with the number of its effects before a cache write that gets an error.
    cache_writes: BTreeSet<(Actor, usize)>,
    library_points: BTreeSet<(FaultKind, CrashPoint)>,
}

impl Selection {
    /// Returns whether to keep `test`, and records what it covers. Of several tests that cover the
    /// same reads or the same point of a library, only the first is kept.
    fn admit(&mut self, test: &TestCase, flow: &Flow) -> bool {
        let Some(spot) = Spot::of(test, flow) else {
            return true;
        };
        let point = spot.point;
        let deliveries = spot.earlier.iter().filter(|call| call.kind.is_delivery());
        let actor = (test.kind.clone(), point.process.clone(), deliveries.count());
        let is_useful = match fault::of(test.fault).worth(&spot) {
            Worth::Needless => false,
            Worth::Needed => true,
            Worth::NeededForFiles => flow.has_files,
            Worth::NeededForEachKind => return true,
            Worth::OnceForReads => {
                let dependency = point.call.dependency.clone();
                let is_own_site = self.each_site && !is_library(flow, spot.target);
                let query = is_own_site.then(|| point.call.signature.clone());
                self.reads.insert((test.fault, actor, dependency, query))
            }
            Worth::NeededForLocks => return self.each_site,
            Worth::OnceBetweenEffects => {
                let earlier = spot.earlier.iter();
                let effects =
                    earlier.filter(|call| has_effect(call) && !call.call.facts.is_cache_write());
                self.cache_writes.insert((actor, effects.count()))
            }
        };
        let is_shared = spot.covered.iter().all(|call| is_library(flow, call));
        is_useful && (!is_shared || self.library_points.insert((test.fault, point.clone())))
    }
}

/// What can go wrong at the call of a test, starting with the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stake {
    /// A request to a service, which nothing can undo.
    Outside,
    /// A write or an enqueue of the application.
    Own,
    /// A read, a library's own call, or a write to ignored state.
    Minor,
}

impl Stake {
    fn of(target: Option<&FlowCall>, flow: &Flow, ignored: &Ignored) -> Self {
        let is_major =
            |call: &&FlowCall| has_effect(call) && !is_library(flow, call) && !ignored.hides(call);
        match target.filter(is_major).map(|call| call.kind) {
            Some(CallKind::Request | CallKind::IdempotentRequest) => Self::Outside,
            Some(_) => Self::Own,
            None => Self::Minor,
        }
    }
}

/// Orders tests by what is at stake, so that a run that ends early has seen the most. Each job first gets its
/// likeliest test of each fault, which covers the guarantees. Its other requests and writes follow, and the
/// minor calls come last. Jobs that have changed come before all others.
///
/// Each test comes with its index in `plan`. Returns the *rounds*, each of which has at most one test of each
/// job and fault.
pub fn rounds(tests: Vec<(usize, TestCase)>, plan: &TestPlan) -> Vec<Vec<(usize, TestCase)>> {
    let ignored = Ignored::of(plan);
    let with_stake = |(index, test): (usize, TestCase)| {
        let flow = plan.flow_of(&test);
        (Stake::of(flow.target(&test), flow, &ignored), index, test)
    };
    let mut tests: Vec<_> = tests.into_iter().map(with_stake).collect();
    tests.sort_by_cached_key(|(stake, _, test)| {
        let flow = plan.flow_of(test);
        // A client repeats a request that has failed, which repairs much of what a fault does to it.
        let target = flow.target(test);
        let is_request = target.is_some_and(|call| flow.servers.contains(&call.process));
        let priority = fault::of(test.fault).priority(test, flow);
        (*stake == Stake::Minor, priority, is_request, *stake)
    });
    let changed = &plan.coverage.reuse.changed;
    let mut turns: BTreeMap<(String, FaultKind), usize> = BTreeMap::new();
    let mut rounds: BTreeMap<(bool, bool, usize), Vec<_>> = BTreeMap::new();
    for (stake, index, test) in tests {
        let job = plan.flow_of(&test).job_at(&test);
        let turn = turns.entry((job, test.fault)).or_default();
        *turn += 1;
        let can_wait = stake == Stake::Minor && *turn > 1;
        let round = rounds.entry((!changed.contains(&test.kind), can_wait, *turn));
        round.or_default().push((index, test));
    }
    rounds.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{flow, nth, test};
    use crate::model::flow::UsedLibrary;

    /// Plans `fault` at each of `calls` for each of `kinds`.
    fn plan(fault: FaultKind, calls: &str, kinds: &[&str]) -> TestPlan {
        let mut plan = TestPlan::default();
        for kind in kinds {
            let kind = Some((*kind).to_owned());
            let tests = calls.split(", ").map(|call| TestCase {
                kind: kind.clone(),
                ..test(fault, call)
            });
            plan.tests.extend(tests);
            let library = UsedLibrary {
                name: "Courier".to_owned(),
                dependency: "queue".into(),
                windows: Vec::new(),
                bookkeeping: Vec::new(),
            };
            plan.flows.push(Flow {
                kind,
                libraries: vec![library],
                ..flow(calls)
            });
        }
        plan
    }

    fn request() -> Request {
        Request::new(String::new(), std::path::PathBuf::new())
    }

    fn kept(fault: FaultKind, calls: &str, kinds: &[&str]) -> String {
        let mut plan = plan(fault, calls, kinds);
        let planned = plan.tests.len();
        reduce(&mut plan, &request());
        assert_eq!(plan.tests.len() + plan.coverage.left_out, planned);
        let calls = plan
            .tests
            .iter()
            .flat_map(TestCase::points)
            .map(|point| point.call.to_string());
        calls.collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn each_actor_gets_one_error_at_each_query() {
        let calls = "select ?, select from a, select from b, update a, receive, select from c";
        assert_eq!(
            kept(FaultKind::Rejected, calls, &["pay"]),
            "select from a, select from b, update a, receive, select from c"
        );
        assert_eq!(
            kept(FaultKind::LostReply, calls, &["pay"]),
            "update a, receive"
        );
    }

    #[test]
    fn a_library_is_tested_for_one_kind_and_an_enqueue_for_each() {
        assert_eq!(
            kept(
                FaultKind::Kill,
                "receive, update a, send, ack",
                &["pay", "ship"]
            ),
            "receive, update a, send, ack, update a, send"
        );
    }

    #[test]
    fn a_read_is_held_only_after_a_write_that_another_read_could_see() {
        let held = |calls| kept(FaultKind::Race, calls, &["pay"]);
        assert_eq!(held("update a, select from b"), "update a, select from b");

        let mut plan = plan(FaultKind::Race, "POST /a, select from b", &["pay"]);
        plan.flows[0].calls[0].call.dependency = "payments".into();
        plan.tests.remove(0);
        let [read] = &plan.tests[..] else {
            panic!("one test is left");
        };
        assert!(!Selection::default().admit(read, &plan.flows[0]));
    }

    #[test]
    fn a_server_is_not_killed_before_its_request_has_done_anything() {
        let plan = plan(FaultKind::Kill, "select from a, update a", &["pay"]);
        let mut server = plan.flows[0].clone();
        server.servers.insert("worker".into());
        let single = &plan.tests[0];
        let merged = TestCase {
            equivalents: plan.tests[1].points().cloned().collect(),
            ..single.clone()
        };
        assert!(!Selection::default().admit(&merged, &server));
        assert!(Selection::default().admit(&merged, &plan.flows[0]));
        // Kills are not merged across calls if the system writes files.
        assert!(Selection::default().admit(single, &server));
    }

    #[test]
    fn a_cache_write_gets_one_error_after_each_effect_and_no_race() {
        let calls = "update a, SETEX x, SETEX y, update b, SETEX z";
        assert_eq!(
            kept(FaultKind::Rejected, calls, &["pay"]),
            "update a, SETEX x, update b, SETEX z"
        );
        assert_eq!(kept(FaultKind::Race, calls, &["pay"]), "update a, update b");
    }

    #[test]
    fn the_calls_with_which_many_routes_begin_are_tested_once() {
        let count = |routes: &[&str]| {
            let mut all = TestPlan::default();
            for route in routes {
                let calls = format!("update users, update {route}");
                let mut one = plan(FaultKind::Rejected, &calls, &[&format!("{route}#request1")]);
                one.flows[0].route = Some(("worker".into(), (*route).to_owned()));
                all.flows.extend(one.flows);
                all.tests.extend(one.tests);
            }
            reduce(&mut all, &request());
            all.tests.len()
        };
        assert_eq!(count(&["a", "b"]), 4);
        assert_eq!(count(&["a", "b", "c"]), 4);
    }

    #[test]
    fn a_fault_keeps_at_least_one_test() {
        assert_eq!(
            kept(
                FaultKind::LostReply,
                "select from a, select from b",
                &["pay"]
            ),
            "select from b"
        );
    }

    #[test]
    fn the_kinds_take_turns_and_start_with_their_own_writes() {
        let mut plan = plan(
            FaultKind::Kill,
            "receive, update a, update b",
            &["pay", "ship"],
        );
        assert_eq!(ordered(&plan), [1, 4, 2, 5, 0, 3]);
        plan.coverage.reuse.changed = [Some("ship".to_owned())].into();
        assert_eq!(ordered(&plan), [4, 5, 3, 1, 2, 0]);
    }

    #[test]
    fn each_fault_gets_a_test_before_any_gets_a_second() {
        let [mut races, kills] = [FaultKind::Race, FaultKind::Kill]
            .map(|fault| plan(fault, "update a, update b", &["pay"]));
        races.tests.extend(kills.tests);
        assert_eq!(ordered(&races), [0, 2, 1, 3]);
    }

    #[test]
    fn requests_come_before_writes_and_minor_calls_after_all_of_them() {
        let mut both = plan(FaultKind::Kill, "UPDATE, INSERT, POST /mails", &["pay"]);
        let reads = plan(FaultKind::Rejected, "select a, select b", &["pay"]);
        both.tests.extend(reads.tests);
        both.flows[0].calls.extend(reads.flows[0].calls.clone());
        assert_eq!(ordered(&both), [2, 3, 0, 1, 4]);
    }

    fn ordered(plan: &TestPlan) -> Vec<usize> {
        let tests = plan.tests.iter().cloned().enumerate().collect();
        let ordered = rounds(tests, plan).into_iter().flatten();
        ordered.map(|(index, _)| index).collect()
    }

    #[test]
    fn a_library_loses_only_the_reply_that_has_its_job() {
        assert_eq!(
            kept(
                FaultKind::LostReply,
                "receive, update a, send, ack",
                &["pay"]
            ),
            "receive, update a, send"
        );
    }

    #[test]
    fn a_second_delivery_is_tested_only_inside_the_job() {
        assert_eq!(
            kept(FaultKind::Redelivered, "update a, ack", &["pay"]),
            "update a"
        );

        let mut early_ack = plan(FaultKind::Kill, "ack, update a", &["pay"]);
        let kills = early_ack.tests.clone();
        early_ack.tests.push(TestCase {
            fault: FaultKind::Redelivered,
            ..kills[0].clone()
        });
        reduce(&mut early_ack, &request());
        assert_eq!(early_ack.tests.len(), kills.len());
    }

    #[test]
    fn a_job_that_runs_alike_for_two_samples_is_tested_for_the_first() {
        let is_repeated = |fault, kinds: [&str; 2], jobs: [&str; 2]| {
            let mut plan = plan(fault, "receive, update a", &kinds);
            for (flow, job) in plan.flows.iter_mut().zip(jobs) {
                flow.calls[0].job = Some(job.to_owned());
            }
            assert!(!is_repeated_job(&plan.tests[1], &plan));
            is_repeated_job(&plan.tests[3], &plan)
        };
        let samples = ["mail#1", "mail#request1"];
        assert!(is_repeated(FaultKind::Kill, samples, ["mail", "mail"]));
        assert!(!is_repeated(FaultKind::Race, samples, ["mail", "mail"]));
        assert!(!is_repeated(FaultKind::Kill, samples, ["mail", "push"]));
        assert!(!is_repeated(
            FaultKind::Kill,
            ["pay", "ship"],
            ["mail", "mail"]
        ));
    }

    #[test]
    fn a_long_loop_is_tested_at_its_start_and_its_end() {
        let tested = |rounds: u32| {
            let flow = flow(&vec!["update a"; rounds as usize].join(", "));
            let is_tested =
                |round: &u32| !is_amid_loop(&nth(test(FaultKind::Kill, "update a"), *round), &flow);
            (1..=rounds).filter(is_tested).collect::<Vec<_>>()
        };
        assert_eq!(tested(1000), [1, 2, 1000]);
        assert_eq!(tested(4), [1, 2, 3, 4]);
    }

    #[test]
    fn only_the_loop_of_a_sample_ends_after_two_rounds() {
        let is_late = |kind: &str, round| {
            is_late_in_loop(&TestCase {
                kind: Some(kind.to_owned()),
                ..nth(test(FaultKind::Kill, "insert a"), round)
            })
        };
        assert!(is_late("report#1", 3));
        assert!(!is_late("report#1", 2));
        assert!(!is_late("report", 3));
    }
}
