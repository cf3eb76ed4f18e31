//! Plans the tests with two faults, from what the system did after the first.

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use crate::fault::planner::{Planner, Scope, Traces};
use crate::model::conflict::is_hold;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::Flow;
use crate::model::point::{CrashPoint, Phase, TestCase};
use crate::model::trace::Trace;

/// Returns the second faults that can follow `first`. `recovery` has the calls that came after it.
/// The flag of each tells whether only recovery makes its call.
pub(crate) fn second_faults(
    scope: Scope<'_>,
    first: &TestCase,
    recovery: &Trace,
    fault_free: &Traces,
) -> Vec<(bool, TestCase)> {
    let known = recovery.points();
    let load = first.load();
    let usual = |point: &CrashPoint| {
        let mut steps = fault_free.all_messages.steps.iter();
        steps.any(|step| step.point.call == point.call && step.point.reply == point.reply)
    };
    // The startup calls of a restarted process are tested by `--thorough`.
    let mut recovery = recovery.clone();
    recovery
        .steps
        .retain(|step| !step.is_startup_reply || usual(&step.point));
    let faults = scope.request.fault_kinds.iter();
    let tests = faults.filter(|fault| fault.can_follow()).flat_map(|fault| {
        let planner = Planner {
            scope,
            fault: *fault,
            load: &load,
            known: &known,
        };
        let roles = planner.roles().into_iter();
        let tests = roles.flat_map(|role| planner.at_calls(role, &recovery, fault_free.has_files));
        tests.collect::<Vec<_>>()
    });
    let is_new = |test: &TestCase| test.site.crash_point().is_some_and(|point| !usual(point));
    tests.map(|test| (is_new(&test), test)).collect()
}

/// Returns the second faults that can follow the race `first`: a hold of the actor that overtakes
/// it, and a crash of a consumer. `later` has the calls that came after the first hold. `flows` are
/// those of the held message and of the other one.
/// The flag is true for a hold, so `order_pairs` puts the holds before the crashes.
pub(crate) fn second_faults_of_race(
    scope: Scope<'_>,
    first: &TestCase,
    later: &Trace,
    [held, other]: [&Flow; 2],
) -> Vec<(bool, TestCase)> {
    let known = later.points();
    let load = first.load();
    let planner = |fault| Planner {
        scope,
        fault,
        load: &load,
        known: &known,
    };
    let holds = known.iter().filter(|point| {
        let usual = CrashPoint {
            phase: Phase::Work,
            ..(*point).clone()
        };
        // A later occurrence belongs to the first actor, after its release.
        let own = other.calls_of(point.process.as_str());
        own.filter(|call| call.call == point.call).count() >= point.nth as usize
            && is_hold(other, &usual, held)
    });
    let holds = holds.map(|point| (true, planner(FaultKind::Race).at_call(&[point])));
    let mut tests: Vec<_> = holds.collect();
    if scope.request.fault_kinds.contains(&FaultKind::Kill) {
        let planner = planner(FaultKind::Kill);
        // A client would repeat its request after the crash of a server, which no serial run does.
        let roles = planner.roles().into_iter();
        let consumers = roles.filter(|role| !scope.manifest.processes[*role].listens);
        let kills = consumers.flat_map(|role| planner.at_calls(role, later, false));
        tests.extend(kills.map(|test| (false, test)));
    }
    tests
}

/// Orders pairs of faults randomly, but with the calls that only recovery makes first.
pub(crate) fn order_pairs(mut pairs: Vec<(bool, TestCase)>, seed: u64) -> Vec<TestCase> {
    // The incoming order can depend on timing. Sort first, so that the seed alone decides.
    pairs.sort_by_cached_key(|(_, test)| test.key());
    pairs.shuffle(&mut StdRng::seed_from_u64(seed));
    // This sort is stable, so each half stays shuffled.
    pairs.sort_by_key(|(is_recovery_only, _)| !is_recovery_only);
    pairs.into_iter().map(|(_, test)| test).collect()
}
