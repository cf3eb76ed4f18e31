//! Tracks the most recent activity of each process, to decide whether it is ready or idle.
//!
//! An *effect* is anything that changes the state of a message: a queue operation, a write or
//! reaching a stage. A *timer* is a periodic task under `background` in the manifest, and a *tick*
//! is one run of that task.
//!
//! If a table serves as a queue, a poll looks like any other SQL statement. A statement counts as a
//! poll if it has claimed rows before. It also counts if the caller repeats it with no effect in
//! between.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use rehearsal_core::ids::{CallId, Caller, DependencyName, Incarnation, RoleName};
use rehearsal_manifest::protocol::ReceiveMode;
use rehearsal_manifest::{Manifest, Ready};
use rehearsal_proxy::intercept::Call;
use sha2::{Digest as _, Sha256};

use super::QueueNames;

/// Receives, timer ticks, calls and effects, by process.
pub(crate) struct Activity {
    manifest: Arc<Manifest>,
    queues: Arc<QueueNames>,
    /// The latest receive call for each consumer and queue. The key uses the queue's name on its
    /// server.
    receives: BTreeMap<(Incarnation, DependencyName, String), Receive>,
    /// The sequence number at which each process last ran each SQL statement. This is tracked only
    /// for processes that use a table as a queue.
    last_statements: HashMap<(Incarnation, DependencyName, SqlDigest), u64>,
    claim_statements: ClaimStatements,
    /// Processes that have made the call that shows they are ready.
    ready: BTreeSet<Incarnation>,
    /// Keyed by the timer's index in the manifest.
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
            ready: BTreeSet::new(),
            ticks: BTreeMap::new(),
            last_calls: BTreeMap::new(),
            effects: BTreeMap::new(),
            last_effect: 0,
        }
    }

    /// Records a call whose history entry has the sequence number `began`.
    pub(crate) fn record_call(&mut self, call: &Call, began: u64) {
        self.record_table_poll(call, began);
        self.record_work(call);
        self.record_ticks(call, began);
    }

    /// Records that the caller is working now, unless the call is a receive.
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

    pub(crate) fn has_shown_readiness(&self, incarnation: &Incarnation) -> bool {
        self.ready.contains(incarnation)
    }

    pub(crate) fn is_latest_receive(&self, call: CallId) -> bool {
        self.receives.values().any(|receive| receive.call == call)
    }

    pub(crate) fn has_received_after(&self, consumer: &Incarnation, call: CallId) -> bool {
        self.receives
            .iter()
            .any(|((process, ..), receive)| process == consumer && receive.call > call)
    }

    pub(crate) fn latest_tick(&self, timer: usize, incarnation: &Incarnation) -> Option<Tick> {
        self.ticks.get(&(timer, incarnation.clone())).copied()
    }

    pub(crate) fn has_ever_ticked(&self, timer: usize, role: &RoleName) -> bool {
        self.ticks
            .keys()
            .any(|(index, process)| *index == timer && process.role == *role)
    }

    /// Marks the caller as ready if the call matches its readiness condition.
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

    /// Records a call that may poll a table queue.
    fn record_table_poll(&mut self, call: &Call, began: u64) {
        let Some(incarnation) = call.caller.incarnation().filter(|_| self.claims_rows(call)) else {
            return;
        };
        let Some(process) = self.manifest.processes.get(&incarnation.role) else {
            return;
        };
        let consumed: Vec<&String> = process
            .consumes
            .iter()
            .filter(|(owner, _)| *owner == call.dependency)
            .map(|(_, queue)| queue)
            .collect();
        if consumed.is_empty() {
            return;
        }
        let Some(text) = call.request.inner().query_text() else {
            return;
        };
        let text_digest = digest(&text);
        let claims = (call.dependency.clone(), text_digest);
        let claims = self.claim_statements.texts.contains(&claims);
        if self.last_statements.len() >= MAX_TEXTS {
            self.last_statements.clear();
        }
        // A consumer that runs `LISTEN` has polled, or will poll when it is notified.
        let listens = text.trim_start().to_lowercase().starts_with("listen");
        let key = (incarnation.clone(), call.dependency.clone(), text_digest);
        let before = self.last_statements.insert(key, began);
        let is_ready_on_poll = process.ready.is_first_receive(&call.dependency);
        if is_ready_on_poll && (claims || listens || before.is_some()) {
            self.ready.insert(incarnation.clone());
        }
        let effect = self.last_effect_of(&Caller::Process(incarnation.clone()));
        if !claims && before.is_none_or(|before| before <= effect) {
            return;
        }
        for queue in consumed {
            let receive_key = (incarnation.clone(), call.dependency.clone(), queue.clone());
            let receive = Receive {
                call: call.id,
                began,
                is_empty: true,
            };
            self.receives.insert(receive_key, receive);
        }
    }

    /// Records that a call has claimed a row.
    fn record_claim(&mut self, call: &Call) {
        if self.claims_rows(call) && self.claim_statements.record(call) {
            // Claiming the row may be the whole job, so count it as work.
            self.last_calls.insert(call.caller.clone(), Instant::now());
        }
    }

    /// Returns whether the consumers of a call's dependency receive by claiming rows.
    fn claims_rows(&self, call: &Call) -> bool {
        self.manifest.protocol_of(&call.dependency).receive_mode() == Some(ReceiveMode::Claimed)
    }

    /// Returns whether a call asks for messages. An idle consumer makes such calls forever.
    pub(crate) fn is_receive(&self, call: &Call) -> bool {
        if self.claims_rows(call) {
            return self.is_latest_receive(call.id);
        }
        !self.polled_queues(call).is_empty()
    }

    /// Returns the queues that a call receives from, each with the maximum number of messages.
    pub(crate) fn polled_queues(&self, call: &Call) -> Vec<(String, u32)> {
        call.request
            .inner()
            .polled_queues(&self.manifest, &call.dependency)
    }

    /// Returns the last receive call that `process` made on `queue`. The queue is named as in the
    /// manifest.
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
    /// The sequence number of the previous tick, which is the last finished one.
    pub(crate) previous: Option<u64>,
}

/// The latest receive of a consumer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Receive {
    pub(crate) call: CallId,
    pub(crate) began: u64,
    /// Whether the receive is still open or returned no messages.
    pub(crate) is_empty: bool,
}

/// The maximum number of statements to remember. Without a limit, statements with inline values
/// would fill the memory, because each has a different text.
const MAX_TEXTS: usize = 4_096;

/// The digest of the SQL of a call.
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

fn digest(text: &str) -> SqlDigest {
    Sha256::digest(text).into()
}
