//! Guards the queue state (`QueueStore`) with one lock, writes changes to the journal, and wakes
//! waiting long polls.
//!
//! Before a long poll takes any messages, it checks that its client is still connected. Otherwise,
//! messages would become invisible without anyone receiving them. That can still happen if the
//! client disconnects after the check.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use super::api_error::{ApiError, ErrorCode};
use super::journal::{Journal, Record};
use super::state::{Delivery, QueueStore, ReceiveRequest};
use super::time::{Clock, Timestamp};

/// The thread-safe front end to all queues.
#[derive(Debug)]
pub(crate) struct Broker {
    inner: Mutex<BrokerState>,
    clock: Clock,
    /// Wakes [`Self::run_timer`] when an earlier deadline is scheduled.
    timer_wakeup: Notify,
}

#[derive(Debug)]
struct BrokerState {
    state: QueueStore,
    journal: Option<Journal>,
    /// The waiting long polls, by queue number. Queues without long polls have no entry.
    wait_lists: BTreeMap<u64, WaitList>,
    /// The timer task's next deadline.
    next_deadline: Option<Timestamp>,
}

/// The long polls that are waiting on one queue. The list is removed when the last poll ends.
#[derive(Debug)]
struct WaitList {
    queue: String,
    notify: Arc<Notify>,
    waiting: usize,
    /// The number of times that [`Broker::release`] ended these long polls early.
    releases: u64,
}

/// The parameters of a receive.
#[derive(Clone, Debug)]
pub(crate) struct ReceiveOptions {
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
    /// The value of [`WaitList::releases`] when this poll registered.
    releases: u64,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut inner = self.broker.lock();
        if let Some(wait_list) = inner.wait_lists.get_mut(&self.number) {
            wait_list.waiting -= 1;
            if wait_list.waiting == 0 {
                inner.wait_lists.remove(&self.number);
            }
        }
    }
}

impl Broker {
    pub(crate) fn new(state: QueueStore, journal: Option<Journal>, last: Timestamp) -> Self {
        Self {
            inner: Mutex::new(BrokerState {
                state,
                journal,
                wait_lists: BTreeMap::new(),
                next_deadline: None,
            }),
            clock: Clock::start(last),
            timer_wakeup: Notify::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, BrokerState> {
        // `QueueStore` never panics partway through an update, so the state is consistent even if
        // the lock is poisoned.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `operation` with the state and the current time. Nothing is written to the journal.
    pub(crate) fn read<T>(&self, operation: impl FnOnce(&mut QueueStore, Timestamp) -> T) -> T {
        let mut inner = self.lock();
        let now = self.clock.now();
        let value = operation(&mut inner.state, now);
        self.wake_waiters(&mut inner);
        value
    }

    /// Changes the state and writes the change to the journal. The caller responds to the client
    /// only after this returns.
    pub(crate) fn update<T>(
        &self,
        operation: impl FnOnce(&mut QueueStore, Timestamp) -> Result<(T, Option<Record>), ApiError>,
    ) -> Result<T, ApiError> {
        let mut inner = self.lock();
        let now = self.clock.now();
        let result = operation(&mut inner.state, now);
        self.wake_waiters(&mut inner);
        let (value, record) = result?;
        if let Some(record) = record {
            inner.write(&record, now)?;
        }
        Ok(value)
    }

    /// Deletes a queue and wakes its long polls.
    pub(crate) fn delete_queue(&self, name: &str) -> Result<(), ApiError> {
        let mut inner = self.lock();
        let now = self.clock.now();
        let number = inner.state.delete_queue(name, now)?;
        if let Some(wait_list) = inner.wait_lists.get(&number) {
            wait_list.notify.notify_waiters();
        }
        inner.write(
            &Record::DeleteQueue {
                queue: name.to_owned(),
            },
            now,
        )
    }

    /// Ends every long poll on a queue as if its wait time had expired. Returns the number of
    /// polls.
    pub(crate) fn release(&self, name: &str) -> Result<usize, ApiError> {
        let mut inner = self.lock();
        let number = inner.state.queue(name)?.number;
        let Some(wait_list) = inner.wait_lists.get_mut(&number) else {
            return Ok(0);
        };
        wait_list.releases += 1;
        wait_list.notify.notify_waiters();
        Ok(wait_list.waiting)
    }

    /// Receives messages, waiting up to the requested time. `is_connected` is checked just before
    /// any message is taken.
    pub(crate) async fn receive(
        &self,
        options: ReceiveOptions,
        is_connected: impl Fn() -> bool,
    ) -> Result<Vec<Delivery>, ApiError> {
        let mut deadline = None;
        let mut waiter: Option<Waiter<'_>> = None;
        loop {
            if !is_connected() {
                // The client is gone. This poll may have been woken for a new message, so wake
                // another poll in its place.
                if let Some(waiter) = waiter {
                    waiter.notify.notify_one();
                }
                return Ok(Vec::new());
            }
            let (mut wakeup, until) = {
                let mut inner = self.lock();
                let now = self.clock.now();
                let queue = inner.state.queue(&options.queue)?;
                let number = queue.number;
                if waiter
                    .as_ref()
                    .is_some_and(|waiter| waiter.number != number)
                {
                    // The queue was deleted and recreated under the same name.
                    return Err(ApiError::queue_not_found());
                }
                let seconds = options.wait.unwrap_or(queue.settings.wait);
                let until = *deadline
                    .get_or_insert_with(|| now.plus(Duration::from_secs(u64::from(seconds))));
                let deliveries = inner.try_receive(&options, seconds > 0, now)?;
                self.wake_waiters(&mut inner);
                let is_released = waiter
                    .as_ref()
                    .is_some_and(|waiter| inner.has_released(waiter));
                if !deliveries.is_empty() || now >= until || is_released {
                    return Ok(deliveries);
                }
                let notify = inner.register(self, number, &options.queue, &mut waiter);
                let mut notified = Box::pin(notify.notified_owned());
                // Start listening while the lock is held, so that no wakeup is missed between the
                // empty receive and the wait below.
                notified.as_mut().enable();
                let due = inner.state.next_due(&options.queue);
                self.schedule_timer(&mut inner, due);
                (notified, until)
            };
            tokio::select! {
                () = wakeup.as_mut() => {}
                () = tokio::time::sleep_until(self.clock.to_instant(until).into()) => {}
            }
        }
    }

    /// Runs the timer task, which wakes long polls when a delay or visibility timeout ends. Never
    /// returns.
    pub(crate) async fn run_timer(self: Arc<Self>) {
        loop {
            let next = {
                let mut inner = self.lock();
                let now = self.clock.now();
                let BrokerState {
                    state, wait_lists, ..
                } = &mut *inner;
                for wait_list in wait_lists.values() {
                    state.advance(&wait_list.queue, now);
                }
                let due = wait_lists
                    .values()
                    .filter_map(|wait_list| state.next_due(&wait_list.queue));
                inner.next_deadline = due.min();
                self.wake_waiters(&mut inner);
                inner.next_deadline
            };
            match next {
                Some(moment) => {
                    let instant = self.clock.to_instant(moment);
                    tokio::select! {
                        () = tokio::time::sleep_until(instant.into()) => {}
                        () = self.timer_wakeup.notified() => {}
                    }
                }
                None => self.timer_wakeup.notified().await,
            }
        }
    }

    /// Wakes one long poll for each message that became visible. Also wakes the timer task if
    /// something is now due before that task's current deadline.
    ///
    /// For speed, inspects only the queues that the last operation accessed.
    fn wake_waiters(&self, inner: &mut BrokerState) {
        let touched = inner.state.take_touched();
        if inner.wait_lists.is_empty() {
            return;
        }
        let mut due = inner.state.next_move_due();
        for queue in touched {
            if let Some(wait_list) = inner.wait_lists.get(&queue.number) {
                for _ in 0..queue.newly_visible.min(wait_list.waiting) {
                    wait_list.notify.notify_one();
                }
                due = due.into_iter().chain(queue.due).min();
            }
        }
        self.schedule_timer(inner, due);
    }

    fn schedule_timer(&self, inner: &mut BrokerState, due: Option<Timestamp>) {
        if let Some(due) = due
            && inner.next_deadline.is_none_or(|deadline| due < deadline)
        {
            inner.next_deadline = Some(due);
            self.timer_wakeup.notify_one();
        }
    }
}

impl BrokerState {
    /// Receives the messages that are available now.
    fn try_receive(
        &mut self,
        options: &ReceiveOptions,
        is_long_poll: bool,
        now: Timestamp,
    ) -> Result<Vec<Delivery>, ApiError> {
        let request = ReceiveRequest {
            max: options.max,
            visibility: options.visibility,
            is_long_poll,
            attempt: options.attempt.as_deref(),
        };
        let received = self.state.receive(&options.queue, request, now)?;
        if !received.deliveries.is_empty() || received.dead_lettered {
            let record = Record::Receive {
                queue: options.queue.clone(),
                max: options.max,
                visibility: options.visibility,
                attempt: options.attempt.clone(),
            };
            self.write(&record, now)?;
        }
        Ok(received.deliveries)
    }

    /// Adds a long poll to its queue's wait list if it is not there yet. Returns the list's
    /// notifier.
    fn register<'b>(
        &mut self,
        broker: &'b Broker,
        number: u64,
        queue: &str,
        waiter: &mut Option<Waiter<'b>>,
    ) -> Arc<Notify> {
        let wait_list = self.wait_lists.entry(number).or_insert_with(|| WaitList {
            queue: queue.to_owned(),
            notify: Arc::default(),
            waiting: 0,
            releases: 0,
        });
        if waiter.is_none() {
            wait_list.waiting += 1;
            *waiter = Some(Waiter {
                broker,
                number,
                notify: Arc::clone(&wait_list.notify),
                releases: wait_list.releases,
            });
        }
        Arc::clone(&wait_list.notify)
    }

    /// Returns `true` if [`Broker::release`] was called for the queue after `waiter` registered.
    fn has_released(&self, waiter: &Waiter<'_>) -> bool {
        let wait_list = self.wait_lists.get(&waiter.number);
        wait_list.is_some_and(|wait_list| wait_list.releases > waiter.releases)
    }

    fn write(&mut self, record: &Record, now: Timestamp) -> Result<(), ApiError> {
        let Some(journal) = &mut self.journal else {
            return Ok(());
        };
        journal.append(record, &self.state, now).map_err(|error| {
            ApiError::new(
                ErrorCode::InternalFailure,
                format!(
                    "Cannot write the journal, so the call was not acknowledged: {error}. \
                     Restart the server with a --data directory that has free space."
                ),
            )
        })
    }
}
