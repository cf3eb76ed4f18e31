//! Property tests that run random sequences of calls on standard and FIFO queues. They check each
//! count against the replies that a client has seen, that no message is lost, delivered out of order or
//! in flight twice, and that a replay reaches the same state.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use uuid::Uuid;

use super::counts::Counts;
use super::tests::{at, attributes, config, outgoing, receive_request};
use super::*;

#[derive(Clone, Debug)]
enum Step {
    Wait(u32),
    Send {
        dead: bool,
        delay: Option<u32>,
        group: u8,
        /// Repeats the deduplication ID of other messages with this number.
        repeat: Option<u8>,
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
        /// Whether the task names the queue, instead of using each message's source.
        has_destination: bool,
    },
    Read,
}

fn step() -> impl Strategy<Value = Step> {
    use prop::{bool::weighted, option};
    prop_oneof![
        3 => (0_u32..20_000).prop_map(Step::Wait),
        4 => (weighted(0.1), option::of(0_u32..10), 0_u8..3, option::weighted(0.2, 0_u8..2))
            .prop_map(|(dead, delay, group, repeat)| Step::Send { dead, delay, group, repeat }),
        5 => (weighted(0.2), 1_usize..=10, option::of(0_u32..20))
            .prop_map(|(dead, max, visibility)| Step::Receive { dead, max, visibility }),
        3 => any::<usize>().prop_map(Step::Delete),
        2 => (any::<usize>(), 0_u32..30).prop_map(|(index, seconds)| Step::Change(index, seconds)),
        1 => any::<usize>().prop_map(|index| Step::Change(index, 0)),
        1 => Just(Step::Purge),
        1 => (option::of(1_u32..5), any::<bool>())
            .prop_map(|(rate, has_destination)| Step::Move { rate, has_destination }),
        4 => Just(Step::Read),
    ]
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(step(), 1..120)
}

fn seconds(number: u32) -> Duration {
    Duration::from_secs(number.into())
}

/// A queue with its dead-letter queue, and what a client knows about them.
struct Session {
    state: QueueStore,
    is_fifo: bool,
    now: Timestamp,
    receipts: Vec<(Receipt, Uuid)>,
    /// The end of each message's latest visibility timeout.
    in_flight_until: BTreeMap<Uuid, Timestamp>,
    delayed_until: BTreeMap<Uuid, Timestamp>,
    /// The number of successful sends, deliveries and deletions of each queue.
    seen: BTreeMap<String, [u64; 3]>,
}

impl Session {
    fn new(is_fifo: bool) -> Self {
        let mut session = Self {
            state: QueueStore::new(config()),
            is_fifo,
            now: at(0),
            receipts: Vec::new(),
            in_flight_until: BTreeMap::new(),
            delayed_until: BTreeMap::new(),
            seen: BTreeMap::new(),
        };
        let policy = format!(
            r#"{{"deadLetterTargetArn":"{}","maxReceiveCount":2}}"#,
            session.state.config.arn(session.name(true))
        );
        let redrive = vec![
            ("RedrivePolicy", policy.as_str()),
            ("MessageRetentionPeriod", "60"),
        ];
        for (dead, mut settings) in [(true, Vec::new()), (false, redrive)] {
            settings.push(("VisibilityTimeout", "5"));
            settings.extend(is_fifo.then_some(("FifoQueue", "true")));
            let (name, settings) = (session.name(dead), attributes(&settings));
            let tags = BTreeMap::new();
            session.state.create(name, &settings, &tags, at(0)).unwrap();
        }
        session
    }

    /// Runs the steps. If `with_reads` is `false`, skips every `Step::Read`. This imitates replaying a
    /// journal, which does not record reads.
    fn run(is_fifo: bool, steps: &[Step], with_reads: bool) -> Self {
        let mut session = Self::new(is_fifo);
        for (number, step) in (1_u128..).zip(steps) {
            if with_reads || !matches!(step, Step::Read) {
                session.perform(number, step);
                session.check_totals();
            }
        }
        session.read();
        session
    }

    fn name(&self, dead: bool) -> &'static str {
        match (dead, self.is_fifo) {
            (false, false) => "q",
            (true, false) => "dead",
            (false, true) => "q.fifo",
            (true, true) => "dead.fifo",
        }
    }

    fn queue(&self, dead: bool) -> &Queue {
        self.state.queue(self.name(dead)).unwrap()
    }

    fn seen(&mut self, name: &str) -> &mut [u64; 3] {
        self.seen.entry(name.to_owned()).or_default()
    }

    fn pick(&self, index: usize) -> Option<(String, Receipt, Uuid)> {
        let (receipt, id) = self.receipts[index.checked_rem(self.receipts.len())?];
        let name = self.state.name_of(receipt.queue).unwrap();
        Some((name.to_owned(), receipt, id))
    }

    fn is_ahead(&self, ends: &BTreeMap<Uuid, Timestamp>, message: &Message) -> bool {
        ends.get(&message.id).is_some_and(|end| *end > self.now)
    }

    fn perform(&mut self, number: u128, step: &Step) {
        let now = self.now;
        match *step {
            Step::Wait(millis) => self.now = now.plus(Duration::from_millis(millis.into())),
            Step::Send {
                dead,
                delay,
                group,
                repeat,
            } => {
                let mut message = outgoing(number, "x", delay);
                if self.is_fifo {
                    let group = Some(group.to_string());
                    let content = Content::new("x".to_owned(), BTreeMap::new(), None, group);
                    message.content = Arc::new(content.unwrap());
                    let id = repeat.map_or(number.to_string(), |id| format!("repeat-{id}"));
                    message.deduplication = Some(id);
                }
                let (name, id) = (self.name(dead), message.id);
                if self.state.send(name, &[message], now).unwrap()[0].id == id {
                    self.seen(name)[0] += 1;
                    let until = now.plus(seconds(delay.unwrap_or(0)));
                    self.delayed_until.insert(id, until);
                }
            }
            Step::Receive {
                dead,
                max,
                visibility,
            } => drop(self.receive(dead, max, visibility)),
            Step::Delete(index) => {
                if let Some((name, receipt, _)) = self.pick(index) {
                    match self.state.delete(&name, receipt, now) {
                        Ok(deletion) => {
                            self.seen(&name)[2] += u64::from(deletion == Deletion::Deleted);
                        }
                        Err(error) => assert!(self.is_fifo, "{error:?}"),
                    }
                }
            }
            Step::Change(index, timeout) => {
                if let Some((name, receipt, id)) = self.pick(index)
                    && (self.state.change_visibility(&name, receipt, timeout, now)).is_ok()
                {
                    self.in_flight_until.insert(id, now.plus(seconds(timeout)));
                }
            }
            Step::Purge => {
                if self.state.purge(self.name(false), now).is_ok() {
                    assert_eq!(self.queue(false).counts(), Counts::default());
                }
            }
            Step::Move {
                rate,
                has_destination,
            } => self.redrive(Uuid::from_u128(number << 64), rate, has_destination),
            Step::Read => self.read(),
        }
    }

    fn receive(&mut self, dead: bool, max: usize, visibility: Option<u32>) -> Vec<Delivery> {
        let name = self.name(dead);
        let request = receive_request(max, visibility);
        let received = self.state.receive(name, request, self.now).unwrap();
        let deliveries = received.deliveries;
        for Delivery { receipt, message } in &deliveries {
            assert!(!self.is_ahead(&self.in_flight_until, message), "in flight");
            assert!(!self.is_ahead(&self.delayed_until, message), "delayed");
            if self.is_fifo {
                let earlier = self.queue(dead).messages.range(..receipt.message);
                for (_, other) in earlier.filter(|(_, other)| other.group() == message.group()) {
                    let is_delivered = deliveries.iter().any(|it| it.message.id == other.id);
                    assert!(is_delivered, "{} overtakes {}", message.id, other.id);
                }
            }
            let until = self.now.plus(seconds(visibility.unwrap_or(5)));
            self.in_flight_until.insert(message.id, until);
            self.receipts.push((*receipt, message.id));
            self.seen(name)[1] += 1;
        }
        deliveries
    }

    fn redrive(&mut self, id: Uuid, rate: Option<u32>, has_destination: bool) {
        self.read();
        let waiting = self.queue(true).counts().visible;
        let [dead, live] = [true, false].map(|dead| self.state.config.arn(self.name(dead)));
        let destination = has_destination.then_some(live.as_str());
        let started = (self.state).start_move_task(id, &dead, destination, rate, self.now);
        if started.is_err() {
            return;
        }
        let task = self.state.move_tasks_for(&dead).unwrap()[0].clone();
        assert_eq!(task.to_move, waiting);
        self.read();
        assert_eq!(self.queue(true).counts().visible, waiting - task.moved);
        if has_destination && rate.is_none() {
            assert_eq!((task.status, task.moved), (Status::Completed, waiting));
        }
    }

    /// Checks the current counts, as `GetQueueAttributes` reports them.
    fn read(&mut self) {
        self.state.advance_all(self.now);
        for queue in self.state.queues() {
            let mut expected = Counts::default();
            for message in queue.messages.values() {
                if self.is_ahead(&self.in_flight_until, message) {
                    expected.in_flight += 1;
                } else if self.is_ahead(&self.delayed_until, message) {
                    expected.delayed += 1;
                } else {
                    expected.visible += 1;
                }
            }
            assert_eq!(queue.counts(), expected, "{}", queue.name);
        }
    }

    fn check_totals(&self) {
        for queue in self.state.queues() {
            let totals = queue.tally;
            let seen = self.seen.get(&queue.name).copied().unwrap_or_default();
            assert_eq!([totals.sent, totals.received, totals.deleted], seen);
            assert_eq!(
                totals.sent + totals.moved_in,
                queue.counts().total()
                    + totals.deleted
                    + totals.expired
                    + totals.purged
                    + totals.dead_lettered
                    + totals.moved_out,
                "the message counts of {} do not add up",
                queue.name
            );
        }
        let [dead, live] = [true, false].map(|dead| self.queue(dead).tally);
        assert_eq!(live.dead_lettered, dead.moved_in);
        assert_eq!(dead.moved_out, live.moved_in);
    }
}

fn as_json(state: &QueueStore) -> String {
    serde_json::to_string(state).unwrap()
}

proptest! {
    #[test]
    fn counts_are_exact_and_every_message_can_be_received(is_fifo: bool, steps in steps()) {
        let mut session = Session::run(is_fifo, &steps, true);
        // This is longer than any delay or timeout of a step.
        session.now = session.now.plus(seconds(30));
        let mut rounds = 0..steps.len() * 4;
        while session.state.queues().any(|queue| !queue.messages.is_empty()) {
            prop_assert!(rounds.next().is_some(), "a message is never delivered");
            for dead in [false, true] {
                for delivery in session.receive(dead, 10, None) {
                    let name = session.name(dead);
                    session.state.delete(name, delivery.receipt, session.now).unwrap();
                }
            }
        }
        prop_assert!(session.state.queues().all(|queue| queue.counts() == Counts::default()));
    }

    #[test]
    fn reads_change_nothing(is_fifo: bool, steps in steps()) {
        let [with, without] = [true, false].map(|reads| Session::run(is_fifo, &steps, reads));
        prop_assert_eq!(as_json(&with.state), as_json(&without.state));
    }

    #[test]
    fn state_round_trips_through_json(is_fifo: bool, steps in steps()) {
        let state = Session::run(is_fifo, &steps, true).state;
        let mut read: QueueStore = serde_json::from_str(&as_json(&state)).unwrap();
        read.restore();
        for (ours, theirs) in state.queues().zip(read.queues()) {
            prop_assert_eq!(ours.counts(), theirs.counts());
            prop_assert_eq!(ours.next_due(), theirs.next_due());
        }
        prop_assert_eq!(as_json(&state), as_json(&read));
    }
}
