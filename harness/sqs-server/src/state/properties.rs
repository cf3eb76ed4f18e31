//! Property tests that run random sequences of calls. They check that no message is lost, that no
//! message is delivered while it is already in flight, and that a replay reaches the same state.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use uuid::Uuid;

use super::tests::{at, config, outgoing, receive_request};
use super::*;

#[derive(Clone, Debug)]
enum Step {
    Wait(u32),
    Send {
        dead: bool,
        delay: Option<u32>,
    },
    Receive {
        dead: bool,
        max: usize,
        visibility: Option<u32>,
    },
    Delete(usize),
    Change(usize, u32),
    Purge,
    Move {
        rate: Option<u32>,
    },
    Read,
}

fn step() -> impl Strategy<Value = Step> {
    let visibility = || prop_oneof![Just(None), (0_u32..20).prop_map(Some)];
    prop_oneof![
        3 => (0_u32..20_000).prop_map(Step::Wait),
        4 => (prop::bool::weighted(0.1), prop_oneof![Just(None), (0_u32..10).prop_map(Some)])
            .prop_map(|(dead, delay)| Step::Send { dead, delay }),
        5 => (prop::bool::weighted(0.2), 1_usize..=10, visibility())
            .prop_map(|(dead, max, visibility)| Step::Receive { dead, max, visibility }),
        3 => any::<usize>().prop_map(Step::Delete),
        2 => (any::<usize>(), 0_u32..30).prop_map(|(index, seconds)| Step::Change(index, seconds)),
        1 => any::<usize>().prop_map(|index| Step::Change(index, 0)),
        1 => Just(Step::Purge),
        1 => prop_oneof![Just(None), (1_u32..5).prop_map(Some)].prop_map(|rate| Step::Move { rate }),
        2 => Just(Step::Read),
    ]
}

fn name(dead: bool) -> &'static str {
    if dead { "dead" } else { "q" }
}

fn initial_state() -> QueueStore {
    let mut state = QueueStore::new(config());
    let attributes = |pairs: &[(&str, &str)]| {
        pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect::<BTreeMap<_, _>>()
    };
    let none = BTreeMap::new();
    state.create("dead", &none, &none, at(0)).unwrap();
    let policy = format!(
        r#"{{"deadLetterTargetArn":"{}","maxReceiveCount":2}}"#,
        state.config.arn("dead")
    );
    let settings = attributes(&[
        ("RedrivePolicy", &policy),
        ("VisibilityTimeout", "5"),
        ("MessageRetentionPeriod", "60"),
    ]);
    state.create("q", &settings, &none, at(0)).unwrap();
    state
}

/// Runs the steps. If `with_reads` is `false`, skips every `Step::Read`. This imitates replaying a
/// journal, which does not record reads.
fn run(steps: &[Step], with_reads: bool) -> QueueStore {
    let mut state = initial_state();
    let mut now = at(0);
    let mut receipts: Vec<(Receipt, Uuid)> = Vec::new();
    // The end of each in-flight message's visibility timeout.
    let mut in_flight_until: BTreeMap<Uuid, Timestamp> = BTreeMap::new();
    for (number, step) in (1_u128..).zip(steps) {
        let pick = |index: usize| receipts.get(index % receipts.len().max(1)).copied();
        match step {
            Step::Wait(millis) => now = now.plus(Duration::from_millis(u64::from(*millis))),
            Step::Send { dead, delay } => {
                let message = outgoing(number, "x", *delay);
                state.send(name(*dead), &[message], now).unwrap();
            }
            Step::Receive {
                dead,
                max,
                visibility,
            } => {
                let received = state
                    .receive(name(*dead), receive_request(*max, *visibility), now)
                    .unwrap();
                let seconds = visibility.unwrap_or(if *dead { 30 } else { 5 });
                for delivery in received.deliveries {
                    let id = delivery.message.id;
                    let until =
                        in_flight_until.insert(id, now.plus(Duration::from_secs(seconds.into())));
                    assert!(
                        until.is_none_or(|until| until <= now),
                        "{id} is in flight twice"
                    );
                    receipts.push((delivery.receipt, id));
                }
            }
            Step::Delete(index) => {
                if let Some((receipt, _)) = pick(*index) {
                    let queue = state.name_of(receipt.queue).unwrap().to_owned();
                    state.delete(&queue, receipt, now).unwrap();
                }
            }
            Step::Change(index, seconds) => {
                if let Some((receipt, id)) = pick(*index) {
                    let queue = state.name_of(receipt.queue).unwrap().to_owned();
                    let changed = state.change_visibility(&queue, receipt, *seconds, now);
                    if changed.is_ok() {
                        in_flight_until
                            .insert(id, now.plus(Duration::from_secs(u64::from(*seconds))));
                    }
                }
            }
            Step::Purge => {
                let _ = state.purge("q", now);
            }
            Step::Move { rate } => {
                let dead = state.config.arn("dead");
                let id = Uuid::from_u128(number << 64);
                let _ = state.start_move_task(id, &dead, None, *rate, now);
            }
            Step::Read if with_reads => state.advance_all(now),
            Step::Read => {}
        }
        for queue in state.queues() {
            let totals = queue.tally;
            assert_eq!(
                totals.sent + totals.moved_in,
                queue.counts().total()
                    + totals.deleted
                    + totals.expired
                    + totals.purged
                    + totals.dead_lettered
                    + totals.moved_out,
                "the message counts of {} do not add up after {step:?}",
                queue.name
            );
        }
    }
    state.advance_all(now);
    state
}

fn as_json(state: &QueueStore) -> String {
    serde_json::to_string(state).unwrap()
}

proptest! {
    #[test]
    fn no_message_is_lost_or_in_flight_twice(steps in prop::collection::vec(step(), 1..120)) {
        run(&steps, true);
    }

    #[test]
    fn moves_between_queues_balance(
        steps in prop::collection::vec(step(), 1..120)
    ) {
        let state = run(&steps, true);
        let tally = |name: &str| state.queue(name).unwrap().tally;
        prop_assert_eq!(
            tally("q").dead_lettered + tally("dead").moved_out,
            tally("dead").moved_in + tally("q").moved_in
        );
    }

    #[test]
    fn reads_change_nothing(steps in prop::collection::vec(step(), 1..120)) {
        prop_assert_eq!(as_json(&run(&steps, true)), as_json(&run(&steps, false)));
    }

    #[test]
    fn state_round_trips_through_json(steps in prop::collection::vec(step(), 1..60)) {
        let state = run(&steps, true);
        let mut read: QueueStore = serde_json::from_str(&as_json(&state)).unwrap();
        read.restore();
        for (ours, theirs) in state.queues().zip(read.queues()) {
            prop_assert_eq!(ours.counts(), theirs.counts());
            prop_assert_eq!(ours.next_due(), theirs.next_due());
        }
        prop_assert_eq!(as_json(&state), as_json(&read));
    }
}
