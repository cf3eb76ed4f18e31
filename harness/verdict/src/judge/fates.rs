//! Gives each message of a test its [`Fate`], and finds the fates that the fault does not permit.
//!
//! A fault makes some messages *impossible*. Only those may be set aside or fail, and so may a message whose
//! request has an unknown outcome. Every other message must be done.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;
use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::ids::Incarnation;
use rehearsal_core::state::StoreKind;
use rehearsal_core::text::{plural, short_list};
use rehearsal_manifest::Template;

use crate::compare::{Difference, DifferenceKind, Direction, State};
use crate::judge::classify::Assessment;
use crate::judge::standing::Standing;
use crate::judge::test::Judge;
use crate::model::fate::Fate;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::CallKind;
use crate::model::mark::Mark;
use crate::model::outcome::ReasonId;
use crate::model::point::TestCase;
use crate::recording::test::{Circumstances, EndlessLoop, Observed};

static KEY: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\bkey-of-M(\d+)\b").expect("the regex is valid"));

/// The messages that a system has set aside.
pub struct SetAside {
    pub(super) count: usize,
    /// Says where one of them is, as in "M1 ended as `quarantined`".
    pub(super) place: String,
    /// Whether a queue has them, which tells no client.
    is_in_queue: bool,
    /// The numbers of those that are known by name.
    named: Vec<u32>,
}

/// Returns the messages that are set aside in `state`, if there are any.
pub fn set_aside(
    judge: &Judge<'_>,
    state: &State,
    circumstances: &Circumstances,
) -> Option<SetAside> {
    let explore = &judge.manifest().explore;
    let terminals = circumstances.terminals.iter();
    let ended: Vec<_> = terminals
        .filter(|(_, state)| explore.allowed.contains(state))
        .collect();
    if let Some((message, state)) = ended.first() {
        let numbers = ended
            .iter()
            .filter_map(|(name, _)| name.strip_prefix('M')?.parse().ok());
        return Some(SetAside {
            count: ended.len(),
            place: format!("{message} ended as `{state}`"),
            is_in_queue: false,
            named: numbers.collect(),
        });
    }
    // A job that is meant to fail has its dead letter in the control runs too.
    let is_usual = judge.workload.runs[0].symptoms.dead_letters.is_some();
    let is_persistent = judge.test.is_some_and(TestCase::is_persistent);
    let queue = circumstances
        .dead_letters
        .as_ref()
        .filter(|_| is_persistent || !is_usual);
    let (count, place) = match queue {
        Some(queue) => (
            circumstances.dead_letter_count.max(1),
            format!("a message moved to the dead-letter queue `{queue}`"),
        ),
        None => (
            state.count_new(&explore.set_aside),
            format!(
                "a message was set aside in {}",
                short_list(&explore.set_aside)
            ),
        ),
    };
    (count > 0).then(|| SetAside {
        count,
        place,
        is_in_queue: queue.is_some(),
        named: Vec::new(),
    })
}

/// Returns the numbers of the messages whose keys are in the record of `difference`.
pub(super) fn messages_in(difference: &Difference) -> Vec<u32> {
    let keys = KEY.captures_iter(&difference.record);
    keys.filter_map(|key| key[1].parse().ok()).collect()
}

/// Returns how many messages `test` may set aside.
fn permitted(judge: &Judge<'_>, test: &TestCase) -> usize {
    let is_one_impossible = test.load().victim.is_some() || test.fault == FaultKind::BadMessage;
    let are_all_impossible = test.every || test.fault.hits_retries() && !is_one_impossible;
    if are_all_impossible || judge.workload.runs[0].symptoms.dead_letters.is_some() {
        return usize::MAX;
    }
    let is_unknown = |part: &TestCase| judge.flow.has_unknown_outcome(part);
    // The second fault of a pair is at a call of the recovery, whose place in the job is not known.
    let messages =
        usize::from(is_one_impossible || test.parts().any(is_unknown) || test.then.is_some());
    // One message can lead to several jobs of the process.
    let calls = judge.flow.calls_of(test.site.owner());
    messages * calls.filter(|call| call.kind.is_delivery()).count().max(1)
}

/// Returns how many good messages a poison message has caught with a request whose outcome is unknown. Each has got
/// as far as the last effect before that request, in a process that was then killed.
pub(super) fn caught_in_doubt(judge: &Judge<'_>, calls: &[AnsweredCall]) -> usize {
    let Some(test) = judge.test.filter(|test| test.fault == FaultKind::Poison) else {
        return 0;
    };
    let effects = judge.flow.effects(test.site.owner());
    let mut kinds = effects.iter().map(|call| call.kind);
    let Some(request @ 1..) = kinds.position(|kind| kind == CallKind::Request) else {
        return 0;
    };
    let before = effects[request - 1];
    let is_own_write = before.kind == CallKind::Write && !judge.flow.is_library_call(before);
    let index = request - usize::from(is_own_write);
    let first = effects[index];
    let poisoned = usize::from(judge.flow.position(test) > Some(index));
    let mut processes: BTreeMap<&Incarnation, [usize; 3]> = BTreeMap::new();
    for answered in calls {
        let [received, begun, settled] = processes.entry(&answered.call.incarnation).or_default();
        *received += answered.received;
        *begun += usize::from(first.call.covers(&answered.call.normalized));
        *settled += answered.settled;
    }
    // One of the messages that a killed process has left is the poison message, which may have begun too.
    let counts = processes.into_values().map(|[received, begun, settled]| {
        let good = received.saturating_sub(1);
        good.min(begun.saturating_sub(poisoned))
            .saturating_sub(settled)
    });
    counts.sum()
}

/// Returns whether `standing` has more messages set aside than its fault permits.
pub(super) fn has_excess(judge: &Judge<'_>, standing: &Standing<'_>) -> bool {
    let set_aside = standing.allowances.set_aside.as_ref().zip(judge.test);
    set_aside.is_some_and(|(set_aside, test)| {
        // The fault-free runs may end in the same terminal state.
        let differs = || {
            !standing
                .workload
                .compare(&standing.settled.state)
                .differences
                .is_empty()
        };
        set_aside.count - standing.allowances.in_doubt > permitted(judge, test)
            && (set_aside.is_in_queue || differs())
    })
}

/// Returns how many deliveries the process of `test` needs to give up by itself, if the manifest says that it does.
fn declared_receives(judge: &Judge<'_>, test: &TestCase) -> Option<usize> {
    let manifest = judge.manifest();
    let number = |template: &Option<Template>| -> Option<usize> {
        let value = template.as_ref()?.render(&|name| manifest.default_of(name));
        value.ok()?.parse().ok()
    };
    let queues = manifest
        .processes
        .get(&test.site.crash_point()?.process)?
        .consumes
        .iter();
    let limits = queues.map(|(dependency, queue)| {
        let policy = manifest.dependencies[dependency]
            .config
            .redrive_policy(queue)?;
        Some(number(&policy.attempts)? + 1 + number(&policy.extra_receives).unwrap_or_default())
    });
    limits.collect::<Option<Vec<_>>>()?.into_iter().max()
}

/// Returns `false` for another value in a record that all messages share, such as the state of a circuit breaker.
fn is_work_of_message(difference: &Difference) -> bool {
    difference.direction() == Direction::TooLittle
        || difference.content.is_new
        || !messages_in(difference).is_empty()
}

/// Adds the fates that are wrong to `assessment`. Returns the records that still call a dead letter pending.
pub(super) fn assess(
    judge: &Judge<'_>,
    observed: &Observed,
    standing: &Standing<'_>,
    assessment: &mut Assessment,
) -> Vec<Difference> {
    let Some(test) = judge.test else {
        return Vec::new();
    };
    let hits = standing.settled.circumstances.hit_counts.first().copied();
    if let Some((evidence, hits)) = observed.injected.endless_loop.zip(hits) {
        let end = match evidence {
            EndlessLoop::Uncounted => "and nothing durable counts its attempts",
            EndlessLoop::Unlimited => "and was still delivered again",
        };
        let reason = format!(
            "the message killed its worker {}, {end}",
            plural(hits, "time")
        );
        assessment.add(Mark::Stuck, ReasonId::CrashLoop, reason);
    } else if test.fault == FaultKind::Poison
        && let Some((limit, hits)) = declared_receives(judge, test).zip(hits)
        && hits > limit
    {
        let reason = format!(
            "the message killed its worker {hits} times, although the manifest's `attempts` allow for {limit} deliveries"
        );
        assessment.add(Mark::Stuck, ReasonId::CrashLoop, reason);
    }
    let set_aside = standing.allowances.set_aside.as_ref();
    let excess = set_aside.filter(|_| has_excess(judge, standing));
    let has_victim = test.load().victim.is_some() || test.fault == FaultKind::BadMessage;
    match excess {
        Some(SetAside { count, place, .. }) if has_victim => {
            let reason =
                format!("{place}, and {count} were set aside in all, although only one is bad");
            assessment.add_set_aside(ReasonId::SharedFate, reason);
        }
        Some(SetAside { place, .. }) => {
            let reason = format!("{place}, although a later attempt could have succeeded");
            assessment.add_set_aside(ReasonId::SetAside, reason);
        }
        None if standing.settled.is_idle() && standing.owed().iter().any(is_work_of_message) => {
            let reason = "the work of a message without a fault is missing";
            assessment.add(Mark::Lost, ReasonId::SharedFate, reason);
        }
        None => {}
    }
    let is_dead_letter = set_aside.is_some_and(|set_aside| set_aside.is_in_queue);
    let doomed = standing
        .allowances
        .doomed
        .as_ref()
        .filter(|_| is_dead_letter && assessment.is_empty());
    let pending = doomed.map_or_default(|job| {
        job.pending_statuses(
            judge.flow,
            standing.workload.compare(&standing.settled.state),
        )
    });
    if !pending.is_empty() {
        let reason = "the message is a dead letter, and its status does not show that";
        assessment.add(Mark::WrongState, ReasonId::StaysPending, reason);
    }
    pending
}

/// Returns the fate of each message, as far as the state tells it. `damage` has the differences that count.
pub(super) fn of_messages(
    judge: &Judge<'_>,
    observed: &Observed,
    standing: &Standing<'_>,
    damage: &[Difference],
) -> Vec<Option<Fate>> {
    let load = &judge.workload.load;
    let settled = standing.settled;
    let set_aside = standing.allowances.set_aside.as_ref();
    let mut all = standing.workload.compare(&settled.state);
    let lacks_work = |difference: &&Difference| match difference.kind {
        DifferenceKind::Missing | DifferenceKind::Changed => {
            difference.direction() != Direction::TooMuch
        }
        _ => false,
    };
    let dead_letters = all.differences.iter().filter(|difference| {
        difference.store_kind == StoreKind::Queue && difference.kind == DifferenceKind::Unexpected
    });
    let mut named: Vec<u32> = dead_letters
        .filter(|_| settled.is_idle())
        .flat_map(messages_in)
        .collect();
    named.extend(set_aside.iter().flat_map(|set_aside| &set_aside.named));
    let is_incomplete = all
        .differences
        .iter()
        .any(|difference| lacks_work(&difference));
    let is_recorded = standing
        .allowances
        .doomed
        .as_ref()
        // The record may be a key that has expired while the test waited.
        .is_some_and(|job| job.excuse(&mut all) || is_incomplete && damage.is_empty());
    let hits = settled
        .circumstances
        .hit_counts
        .first()
        .copied()
        .unwrap_or_default();
    let unfinished = if settled.is_idle() {
        Fate::Vanished
    } else {
        Fate::Waiting
    };
    let owners: Vec<Vec<u32>> = damage.iter().filter(lacks_work).map(messages_in).collect();
    let fate_of_target = || match set_aside {
        _ if observed.injected.endless_loop.is_some() => Fate::Looping,
        Some(_) => Fate::SetAside,
        None if !settled.is_idle() && hits > 1 => Fate::Looping,
        None if is_recorded && settled.is_idle() => Fate::Failed,
        None if is_incomplete && (load.victim.is_some() || !owners.is_empty()) => unfinished,
        None => Fate::Done,
    };
    let has_nameless_damage = || {
        let owed = standing.owed();
        load.victim.is_none() && owners.iter().any(Vec::is_empty)
            || owed.iter().any(|owed| messages_in(owed).is_empty())
    };
    let fate = |number: u32| {
        if load.messages == 1 || load.victim == Some(number) {
            Some(fate_of_target())
        } else if set_aside.is_some() && named.contains(&number) {
            Some(Fate::SetAside)
        } else if set_aside.is_some_and(|set_aside| set_aside.count > named.len().max(1)) {
            None
        } else if owners.iter().any(|owners| owners.contains(&number)) {
            Some(unfinished)
        } else {
            (!has_nameless_damage()).then_some(Fate::Done)
        }
    };
    (1..=load.messages).map(fate).collect()
}
