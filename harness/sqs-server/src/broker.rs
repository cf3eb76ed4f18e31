//! Runs the state machine behind one lock, writes the journal, and wakes long polls.
//!
//! A long poll receives messages in its own task, and first checks that its client is still
//! connected. A client that disconnects therefore takes no messages with it, unless the response is
//! already being sent.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use super::journal::{Journal, Record};
use super::moment::{Clock, Moment};
use super::refusal::{Code, Refusal};
use super::state::{Asked, Delivery, QueueStore};

/// The thread-safe front end to all queues.
#[derive(Debug)]
pub(crate) struct Broker {
    desk: Mutex<Desk>,
    clock: Clock,
    /// Wakes the timer task when something becomes due before its next deadline.
    hurry: Notify,
}

#[derive(Debug)]
struct Desk {
    state: QueueStore,
    journal: Option<Journal>,
    /// The long polls of each queue that has any, by queue number.
    bells: BTreeMap<u64, Bell>,
    /// The timer task's next deadline.
    next_look: Option<Moment>,
}

/// The long polls that are waiting on one queue. The entry is removed with the last of them.
#[derive(Debug)]
struct Bell {
    queue: String,
    notify: Arc<Notify>,
    waiting: usize,
    /// The number of times that the long polls were released early.
    releases: u64,
}

/// The parameters of a receive.
#[derive(Clone, Debug)]
pub(crate) struct Want {
    pub(crate) queue: String,
    pub(crate) max: usize,
    pub(crate) visibility: Option<u32>,
    /// The wait time in seconds, or `None` for the queue's default.
    pub(crate) wait: Option<u32>,
    pub(crate) attempt: Option<String>,
}

/// The registration of one long poll in its queue's wait list. Dropping it unregisters the poll.
struct Waiter<'b> {
    broker: &'b Broker,
    number: u64,
    notify: Arc<Notify>,
    /// The wait list's release count when this poll registered.
    releases: u64,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut desk = self.broker.lock();
        if let Some(bell) = desk.bells.get_mut(&self.number) {
            bell.waiting -= 1;
            if bell.waiting == 0 {
                desk.bells.remove(&self.number);
            }
        }
    }
}

impl Broker {
    pub(crate) fn new(state: QueueStore, journal: Option<Journal>, last: Moment) -> Self {
        Self {
            desk: Mutex::new(Desk {
                state,
                journal,
                bells: BTreeMap::new(),
                next_look: None,
            }),
            clock: Clock::start(last),
            hurry: Notify::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Desk> {
        // The state machine does not panic in the middle of an update, so a poisoned lock is safe
        // to use.
        self.desk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the state at the current time.
    pub(crate) fn read<T>(&self, work: impl FnOnce(&mut QueueStore, Moment) -> T) -> T {
        let mut desk = self.lock();
        let now = self.clock.now();
        let value = work(&mut desk.state, now);
        self.settle(&mut desk);
        value
    }

    /// Changes the state, and writes the change to the journal before the caller can respond.
    pub(crate) fn change<T>(
        &self,
        work: impl FnOnce(&mut QueueStore, Moment) -> Result<(T, Option<Record>), Refusal>,
    ) -> Result<T, Refusal> {
        let mut desk = self.lock();
        let now = self.clock.now();
        let result = work(&mut desk.state, now);
        self.settle(&mut desk);
        let (value, record) = result?;
        if let Some(record) = record {
            desk.write(&record, now)?;
        }
        Ok(value)
    }

    /// Deletes a queue and wakes its long polls.
    pub(crate) fn delete_queue(&self, name: &str) -> Result<(), Refusal> {
        let mut desk = self.lock();
        let now = self.clock.now();
        let number = desk.state.delete_queue(name, now)?;
        if let Some(bell) = desk.bells.get(&number) {
            bell.notify.notify_waiters();
        }
        desk.write(
            &Record::DeleteQueue {
                queue: name.to_owned(),
            },
            now,
        )
    }

    /// Ends every long poll on a queue as if its wait time had expired. Returns the number of
    /// polls.
    pub(crate) fn release(&self, name: &str) -> Result<usize, Refusal> {
        let mut desk = self.lock();
        let number = desk.state.queue(name)?.number;
        let Some(bell) = desk.bells.get_mut(&number) else {
            return Ok(0);
        };
        bell.releases += 1;
        bell.notify.notify_waiters();
        Ok(bell.waiting)
    }

    /// Receives messages, waiting up to the requested time. `is_connected` is checked just before
    /// any message is taken.
    pub(crate) async fn receive(
        &self,
        want: Want,
        is_client_there: impl Fn() -> bool,
    ) -> Result<Vec<Delivery>, Refusal> {
        let mut deadline = None;
        let mut place: Option<Waiter<'_>> = None;
        loop {
            if !is_client_there() {
                // Pass the wakeup on, because another poll may want the message.
                if let Some(place) = place {
                    place.notify.notify_one();
                }
                return Ok(Vec::new());
            }
            let (mut bell, until) = {
                let mut desk = self.lock();
                let now = self.clock.now();
                let queue = desk.state.queue(&want.queue)?;
                let number = queue.number;
                if place.as_ref().is_some_and(|place| place.number != number) {
                    // The queue was deleted and recreated under the same name.
                    return Err(Refusal::no_queue());
                }
                let seconds = want.wait.unwrap_or(queue.settings.wait);
                let until = *deadline
                    .get_or_insert_with(|| now.plus(Duration::from_secs(u64::from(seconds))));
                let deliveries = desk.take(&want, seconds > 0, now)?;
                self.settle(&mut desk);
                let is_released = place.as_ref().is_some_and(|place| desk.has_released(place));
                if !deliveries.is_empty() || now >= until || is_released {
                    return Ok(deliveries);
                }
                let notify = desk.take_place(self, number, &want.queue, &mut place);
                let mut rung = Box::pin(notify.notified_owned());
                rung.as_mut().enable();
                let due = desk.state.next_due(&want.queue);
                self.look_by(&mut desk, due);
                (rung, until)
            };
            tokio::select! {
                () = bell.as_mut() => {}
                () = tokio::time::sleep_until(self.clock.instant_of(until).into()) => {}
            }
        }
    }

    /// Runs the timer task, which wakes long polls when a delay or visibility timeout ends. Never
    /// returns.
    pub(crate) async fn keep_time(self: Arc<Self>) {
        loop {
            let next = {
                let mut desk = self.lock();
                let now = self.clock.now();
                let Desk { state, bells, .. } = &mut *desk;
                for bell in bells.values() {
                    state.advance(&bell.queue, now);
                }
                let due = bells
                    .values()
                    .filter_map(|bell| state.next_due(&bell.queue));
                desk.next_look = due.min();
                self.settle(&mut desk);
                desk.next_look
            };
            match next {
                Some(moment) => {
                    let instant = self.clock.instant_of(moment);
                    tokio::select! {
                        () = tokio::time::sleep_until(instant.into()) => {}
                        () = self.hurry.notified() => {}
                    }
                }
                None => self.hurry.notified().await,
            }
        }
    }

    /// Wakes one long poll per message that became visible, and the timer task if its deadline
    /// moved forward.
    ///
    /// This runs after every operation, so it only inspects the queues that the operation touched.
    fn settle(&self, desk: &mut Desk) {
        let touched = desk.state.take_touched();
        if desk.bells.is_empty() {
            return;
        }
        let mut due = desk.state.transfer_due();
        for queue in touched {
            if let Some(bell) = desk.bells.get(&queue.number) {
                for _ in 0..queue.fresh.min(bell.waiting) {
                    bell.notify.notify_one();
                }
                due = due.into_iter().chain(queue.due).min();
            }
        }
        self.look_by(desk, due);
    }

    fn look_by(&self, desk: &mut Desk, due: Option<Moment>) {
        if let Some(due) = due
            && desk.next_look.is_none_or(|look| due < look)
        {
            desk.next_look = Some(due);
            self.hurry.notify_one();
        }
    }
}

impl Desk {
    /// Receives the messages that are available now.
    fn take(&mut self, want: &Want, patient: bool, now: Moment) -> Result<Vec<Delivery>, Refusal> {
        let asked = Asked {
            max: want.max,
            visibility: want.visibility,
            patient,
            attempt: want.attempt.as_deref(),
        };
        let received = self.state.receive(&want.queue, asked, now)?;
        if !received.deliveries.is_empty() || received.dead_lettered {
            let record = Record::Receive {
                queue: want.queue.clone(),
                max: want.max,
                visibility: want.visibility,
                attempt: want.attempt.clone(),
            };
            self.write(&record, now)?;
        }
        Ok(received.deliveries)
    }

    /// Registers a long poll in a queue's wait list, unless it is already registered, and returns
    /// the list's notifier.
    fn take_place<'b>(
        &mut self,
        broker: &'b Broker,
        number: u64,
        queue: &str,
        place: &mut Option<Waiter<'b>>,
    ) -> Arc<Notify> {
        let bell = self.bells.entry(number).or_insert_with(|| Bell {
            queue: queue.to_owned(),
            notify: Arc::default(),
            waiting: 0,
            releases: 0,
        });
        if place.is_none() {
            bell.waiting += 1;
            *place = Some(Waiter {
                broker,
                number,
                notify: Arc::clone(&bell.notify),
                releases: bell.releases,
            });
        }
        Arc::clone(&bell.notify)
    }

    /// Returns `true` if the queue's long polls were released since this one registered.
    fn has_released(&self, place: &Waiter<'_>) -> bool {
        let bell = self.bells.get(&place.number);
        bell.is_some_and(|bell| bell.releases > place.releases)
    }

    fn write(&mut self, record: &Record, now: Moment) -> Result<(), Refusal> {
        let Some(journal) = &mut self.journal else {
            return Ok(());
        };
        journal
            .append(record, &self.state, now)
            .map_err(|error| {
                Refusal::new(
                    Code::InternalFailure,
                    format!("Cannot write the journal, so the call was not acknowledged: {error}. \
                     Restart the server with a --data directory that has free space."),
                )
            })
    }
}
