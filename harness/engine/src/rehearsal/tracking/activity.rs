//! Tracks the most recent activity of each process. The harness uses this to decide whether a
//! process is ready, and whether it is idle.
//!
//! An *effect* is an event that changes the state of a message: a queue operation, a write or a
//! stage hit. A *timer* is a periodic task that the manifest lists under `background`, and a *tick*
//! is one run of that task. A *receive* or *poll* is a call that asks a queue for messages.
//!
//! If a table serves as a queue, a consumer receives a message by *claiming* a row with an ordinary
//! SQL statement. The harness treats a statement as a poll if the same statement has claimed rows
//! before. It also does so if the consumer repeats the statement with no effect in between.
//! Statements that differ only in their literals, such as the current time, are the same statement.
//!
//! Some consumers do not poll while they are idle. They subscribe to a pub/sub channel, and poll when
//! a message on it, a *notice*, announces a job.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use rehearsal_core::ids::{CallId, Caller, ConnectionId, DependencyName, Incarnation, RoleName};
use rehearsal_core::normalized::statement;
use rehearsal_manifest::protocol::ReceiveMode;
use rehearsal_manifest::{Manifest, Ready};
use rehearsal_proxy::intercept::Call;
use sha2::{Digest as _, Sha256};

use super::QueueNames;

/// The latest poll, timer tick, call and effect of each process.
pub(crate) struct Activity {
    manifest: Arc<Manifest>,
    queues: Arc<QueueNames>,
    /// The latest receive call for each consumer and queue. The key uses the queue's name on its
    /// server.
    receives: BTreeMap<(Incarnation, DependencyName, String), Receive>,
    /// The latest history entry number for each process and SQL statement. Only consumers of queue
    /// tables are tracked.
    last_statements: HashMap<(Incarnation, DependencyName, SqlDigest), u64>,
    claim_statements: ClaimStatements,
    /// The latest call on each connection that waits for jobs, but does not take one.
    job_waits: BTreeMap<ConnectionId, CallId>,
    /// The processes that have made their `ready` call.
    ready: BTreeSet<Incarnation>,
    /// The consumers that have subscribed to a channel of the dependency that makes them ready.
    subscribed: BTreeSet<Incarnation>,
    /// The subscribers that were declared ready without a poll, because they wait for a notice.
    waiting_for_notice: BTreeSet<Incarnation>,
    /// The latest tick of each timer in each process. A timer is identified by its index in the
    /// manifest's `background` list.
    ticks: BTreeMap<(usize, Incarnation), Tick>,
    /// The time of each caller's latest call or reply, not counting receives.
    last_calls: BTreeMap<Caller, Instant>,
    /// The sequence number of the latest effect of each live caller.
    effects: BTreeMap<Caller, u64>,
    last_effect: u64,
}

impl Activity {
    pub(crate) fn new(manifest: Arc<Manifest>, queues: Arc<QueueNames>) -> Self {
        Self {
            manifest,
            queues,
            receives: BTreeMap::new(),
            last_statements: HashMap::new(),
            claim_statements: ClaimStatements::default(),
            job_waits: BTreeMap::new(),
            ready: BTreeSet::new(),
            subscribed: BTreeSet::new(),
            waiting_for_notice: BTreeSet::new(),
            ticks: BTreeMap::new(),
            last_calls: BTreeMap::new(),
            effects: BTreeMap::new(),
            last_effect: 0,
        }
    }

    /// Records a call whose history entry has the sequence number `began`.
    pub(crate) fn record_call(&mut self, call: &Call, began: u64) {
        // This comes first, because `record_work` must know whether the call is a poll.
        self.record_statement(call, began);
        if call
            .request
            .inner()
            .awaits_jobs(&self.manifest, &call.dependency)
        {
            self.job_waits.insert(call.connection, call.id);
        }
        self.record_work(call);
        self.record_ticks(call, began);
    }

    /// Records that the calling process is working now. Polling a queue does not count as work.
    pub(crate) fn record_work(&mut self, call: &Call) {
        if !self.is_receive(call) {
            self.last_calls.insert(call.caller.clone(), Instant::now());
        }
    }

    /// Records that a consumer has polled a queue.
    pub(crate) fn record_receive(
        &mut self,
        consumer: &Incarnation,
        call: &Call,
        queue: String,
        began: u64,
    ) {
        let key = (consumer.clone(), call.dependency.clone(), queue);
        self.receives.insert(
            key,
            Receive {
                call: call.id,
                began,
                is_empty: true,
            },
        );
    }

    /// Records that a call has received a message from a queue.
    pub(crate) fn record_delivery(&mut self, call: &Call, queue: &str) {
        self.record_claim(call);
        let mut receives = self.receives.iter_mut();
        let receive =
            receives.find(|((_, _, name), receive)| receive.call == call.id && name == queue);
        if let Some((_, receive)) = receive {
            receive.is_empty = false;
        }
    }

    pub(crate) fn record_effect(&mut self, caller: &Caller, seq: u64) {
        self.last_effect = self.last_effect.max(seq);
        self.effects.insert(caller.clone(), seq);
    }

    /// Dates all that it knows before the first entry of a new history.
    pub(crate) fn start_over(&mut self) {
        self.receives
            .values_mut()
            .for_each(|receive| receive.began = 0);
        self.last_statements.values_mut().for_each(|seq| *seq = 0);
        for tick in self.ticks.values_mut() {
            tick.began = 0;
            tick.previous = None;
        }
        self.effects.clear();
        self.last_effect = 0;
    }

    /// Forgets a process that has exited.
    pub(crate) fn forget(&mut self, incarnation: &Incarnation) {
        self.receives
            .retain(|(process, ..), _| process != incarnation);
        self.ready.remove(incarnation);
        self.effects.remove(&Caller::Process(incarnation.clone()));
    }

    /// Returns the sequence number of a caller's latest effect, or 0.
    pub(crate) fn last_effect_of(&self, caller: &Caller) -> u64 {
        self.effects.get(caller).copied().unwrap_or_default()
    }

    /// Returns the sequence number of the latest effect of any caller, or 0.
    pub(crate) fn last_effect(&self) -> u64 {
        self.last_effect
    }

    pub(crate) fn last_call_of(&self, caller: &Caller) -> Option<Instant> {
        self.last_calls.get(caller).copied()
    }

    /// Returns whether a process has made no call yet.
    pub(crate) fn is_silent(&self, process: &Incarnation) -> bool {
        let caller = Caller::Process(process.clone());
        !self.last_calls.contains_key(&caller)
            && !self.waits_for_notice(process)
            && self.receives.keys().all(|(other, ..)| other != process)
    }

    pub(crate) fn has_shown_readiness(&self, incarnation: &Incarnation) -> bool {
        self.ready.contains(incarnation)
    }

    pub(crate) fn record_subscription(
        &mut self,
        process: &Incarnation,
        dependency: &DependencyName,
    ) {
        let declared = self.manifest.processes.get(&process.role);
        if declared.is_some_and(|declared| declared.ready.is_first_receive(dependency)) {
            self.subscribed.insert(process.clone());
        }
    }

    pub(crate) fn has_subscribed(&self, process: &Incarnation) -> bool {
        self.subscribed.contains(process)
    }

    pub(crate) fn record_waits_for_notice(&mut self, process: &Incarnation) {
        self.waiting_for_notice.insert(process.clone());
    }

    /// Returns whether a consumer polls only when a pub/sub message wakes it up.
    pub(crate) fn waits_for_notice(&self, process: &Incarnation) -> bool {
        self.waiting_for_notice.contains(process)
    }

    /// Returns whether `call` can stay open while its caller is idle.
    pub(crate) fn is_idle_wait(&self, call: CallId) -> bool {
        self.is_latest_receive(call) || self.job_waits.values().any(|wait| *wait == call)
    }

    fn is_latest_receive(&self, call: CallId) -> bool {
        self.receives.values().any(|receive| receive.call == call)
    }

    pub(crate) fn latest_tick(&self, timer: usize, incarnation: &Incarnation) -> Option<Tick> {
        self.ticks.get(&(timer, incarnation.clone())).copied()
    }

    pub(crate) fn has_ever_ticked(&self, timer: usize, role: &RoleName) -> bool {
        self.ticks
            .keys()
            .any(|(index, process)| *index == timer && process.role == *role)
    }

    /// Marks the calling process as ready if `call` matches the process's `ready` setting in the
    /// manifest.
    pub(crate) fn record_readiness(&mut self, call: &Call) {
        let shows_ready = call.caller.incarnation().filter(|incarnation| {
            let process = self.manifest.processes.get(&incarnation.role);
            process.is_some_and(|process| match &process.ready {
                Ready::Call {
                    dependency,
                    pattern,
                } => {
                    *dependency == call.dependency
                        && call.matches(pattern, &self.manifest, &self.queues)
                }
                _ => false,
            })
        });
        if let Some(incarnation) = shows_ready {
            self.ready.insert(incarnation.clone());
        }
    }

    fn record_ticks(&mut self, call: &Call, began: u64) {
        let Some(incarnation) = call.caller.incarnation() else {
            return;
        };
        for (index, background) in self.manifest.background.iter().enumerate() {
            let ticks = background.call.as_ref().is_some_and(|tick| {
                tick.dependency == call.dependency
                    && call.matches(&tick.pattern, &self.manifest, &self.queues)
            });
            if incarnation.role == background.role && ticks {
                let timer = (index, incarnation.clone());
                let previous = self.ticks.get(&timer).map(|tick| tick.began);
                let call = call.id;
                self.ticks.insert(
                    timer,
                    Tick {
                        call,
                        began,
                        previous,
                    },
                );
            }
        }
    }

    /// Records a statement by the consumer of a queue table. It can show that the consumer is ready,
    /// and it can be a poll.
    fn record_statement(&mut self, call: &Call, began: u64) {
        let manifest = Arc::clone(&self.manifest);
        let Some(consumer) = call.caller.incarnation() else {
            return;
        };
        let Some(process) = manifest.processes.get(&consumer.role) else {
            return;
        };
        let tables: Vec<&String> = process
            .consumes
            .iter()
            .filter(|(owner, _)| *owner == call.dependency)
            .map(|(_, queue)| queue)
            .collect();
        if tables.is_empty() || !self.is_to_database(call) {
            return;
        }
        let Some(text) = call.request.inner().query_text() else {
            return;
        };
        // A pool repeats `SET` for each of its connections, long before the first poll.
        if starts_with_keyword(&text, "set ") {
            return;
        }
        let statement = digest(&text);
        let has_claimed_rows = self.claim_statements.contains(&call.dependency, statement);
        if self.last_statements.len() >= MAX_TEXTS {
            self.last_statements.clear();
        }
        let key = (consumer.clone(), call.dependency.clone(), statement);
        let previous_run = self.last_statements.insert(key, began);

        // After `LISTEN`, the consumer polls as soon as PostgreSQL wakes it up.
        let is_polling =
            has_claimed_rows || previous_run.is_some() || starts_with_keyword(&text, "listen");
        if is_polling && process.ready.is_first_receive(&call.dependency) {
            self.ready.insert(consumer.clone());
        }

        // Two jobs can run the same statement too, but an effect then lies between the two runs.
        let last_effect = self.last_effect_of(&call.caller);
        let is_idle_repeat = previous_run.is_some_and(|previous| previous > last_effect);
        if has_claimed_rows || is_idle_repeat {
            // The statement is not parsed, so it counts for each of the consumer's tables.
            for table in tables {
                self.record_receive(consumer, call, table.clone(), began);
            }
        }
    }

    /// Records that a call has claimed a row.
    fn record_claim(&mut self, call: &Call) {
        if self.is_to_database(call) && self.claim_statements.record(call) {
            // For some jobs, the statement that claims the row does all the work, so count it as
            // work.
            self.last_calls.insert(call.caller.clone(), Instant::now());
        }
    }

    /// Returns whether `call` goes to a database that can serve as a queue.
    fn is_to_database(&self, call: &Call) -> bool {
        self.manifest.protocol_of(&call.dependency).receive_mode() == Some(ReceiveMode::Claimed)
    }

    /// Returns whether an equal statement has claimed a row of a queue table before.
    pub(crate) fn is_claim(&self, call: &Call) -> bool {
        let text = self
            .is_to_database(call)
            .then(|| call.request.inner().query_text());
        text.flatten().is_some_and(|text| {
            self.claim_statements
                .contains(&call.dependency, digest(&text))
        })
    }

    /// Returns whether a call asks for messages. An idle consumer makes such calls forever.
    pub(crate) fn is_receive(&self, call: &Call) -> bool {
        if self.is_to_database(call) {
            return self.is_latest_receive(call.id);
        }
        !self.polled_queues(call).is_empty()
    }

    /// Returns the queues that `call` polls, and the maximum number of messages that it requests
    /// from each.
    pub(crate) fn polled_queues(&self, call: &Call) -> Vec<(String, u32)> {
        call.request
            .inner()
            .polled_queues(&self.manifest, &call.dependency)
    }

    /// Returns the last poll that `process` made on `queue`, which is a name from the manifest.
    pub(crate) fn latest_receive(
        &self,
        process: &Incarnation,
        dependency: &DependencyName,
        queue: &str,
    ) -> Option<Receive> {
        let key = (dependency.clone(), queue.to_owned());
        let server_name = self.queues.get(&key).cloned().unwrap_or(key.1);
        self.receives
            .get(&(process.clone(), key.0, server_name))
            .copied()
    }
}

/// The latest tick of a timer. A tick counts as finished only when the next one begins.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tick {
    pub(crate) call: CallId,
    pub(crate) began: u64,
    /// The number of the history entry at which the previous tick began. The previous tick is the
    /// last one that has finished.
    pub(crate) previous: Option<u64>,
}

/// A consumer's latest poll of a queue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Receive {
    pub(crate) call: CallId,
    pub(crate) began: u64,
    /// Whether the poll has returned no messages. This is also true while the poll is still
    /// waiting.
    pub(crate) is_empty: bool,
}

/// The maximum number of statements to remember. A system can generate any number of different
/// statements, and memory use would grow without a limit.
const MAX_TEXTS: usize = 4_096;

/// The SHA-256 hash of a call's normalized SQL text.
type SqlDigest = [u8; 32];

/// The statements that have claimed rows.
#[derive(Debug, Default)]
struct ClaimStatements {
    texts: HashSet<(DependencyName, SqlDigest)>,
    /// Whether each recent call has SQL text. This is cached because `record` runs once for every
    /// row that a call claims.
    has_text: HashMap<CallId, bool>,
}

impl ClaimStatements {
    fn contains(&self, database: &DependencyName, statement: SqlDigest) -> bool {
        self.texts.contains(&(database.clone(), statement))
    }

    /// Stores the SQL text of a call. Returns false if the call has no SQL text.
    pub(crate) fn record(&mut self, call: &Call) -> bool {
        if self.has_text.len() >= MAX_TEXTS {
            self.has_text.clear();
        }
        *self.has_text.entry(call.id).or_insert_with(|| {
            let Some(text) = call.request.inner().query_text() else {
                return false;
            };
            self.texts.insert((call.dependency.clone(), digest(&text)));
            true
        })
    }
}

fn starts_with_keyword(text: &str, keyword: &str) -> bool {
    let start = text.trim_start().get(..keyword.len());
    start.is_some_and(|start| start.eq_ignore_ascii_case(keyword))
}

fn digest(text: &str) -> SqlDigest {
    Sha256::digest(statement::normalize(text)).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_that_differ_in_literals_are_the_same_statement() {
        let poll = |time: &str| digest(&format!("select * from jobs where run_at <= '{time}'"));
        assert_eq!(poll("12:00:00.1"), poll("12:00:00.4"));
        assert_ne!(poll("12:00:00.1"), digest("select * from orders"));
    }
}
