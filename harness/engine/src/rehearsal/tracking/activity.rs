//! The most recent activity of each process. Readiness and idleness are derived from it.
//!
//! Nothing in a SQL statement marks it as a poll of a table queue. A statement counts as a poll if
//! it has claimed rows before, or if its caller repeats it with no effect in between.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use rehearsal_core::ids::{Author, CallId, DependencyName, Incarnation, RoleName};
use rehearsal_manifest::protocol::Receiving;
use rehearsal_manifest::{Manifest, Ready};
use rehearsal_proxy::tap::Call;
use sha2::{Digest as _, Sha256};

use super::QueueNames;

/// Receives, timer ticks, calls and effects, by process.
pub(crate) struct Activity {
    manifest: Arc<Manifest>,
    queues: Arc<QueueNames>,
    /// The latest receive of each consumer on each queue, by the queue's name on its server.
    receives: BTreeMap<(Incarnation, DependencyName, String), Receive>,
    /// The sequence number of the latest call with each SQL text, for consumers of table queues.
    rounds: HashMap<(Incarnation, DependencyName, Text), u64>,
    claiming: Claiming,
    /// Processes that have made the call that shows they are ready.
    called: BTreeSet<Incarnation>,
    /// Keyed by the timer's index in the manifest.
    ticks: BTreeMap<(usize, Incarnation), Tick>,
    /// The time of each caller's latest call or reply, not counting receives.
    last_calls: BTreeMap<Author, Instant>,
    /// The sequence number of the latest effect of each live caller.
    effects: BTreeMap<Author, u64>,
    last_effect: u64,
}

impl Activity {
    pub(crate) fn new(manifest: Arc<Manifest>, queues: Arc<QueueNames>) -> Self {
        Self {
            manifest,
            queues,
            receives: BTreeMap::new(),
            rounds: HashMap::new(),
            claiming: Claiming::default(),
            called: BTreeSet::new(),
            ticks: BTreeMap::new(),
            last_calls: BTreeMap::new(),
            effects: BTreeMap::new(),
            last_effect: 0,
        }
    }

    /// Records a call whose history entry has the sequence number `began`.
    pub(crate) fn note_call(&mut self, call: &Call, began: u64) {
        self.note_rounds(call, began);
        self.note_work(call);
        self.note_ticks(call, began);
    }

    /// Records that the caller is working now, unless the call is a receive.
    pub(crate) fn note_work(&mut self, call: &Call) {
        if !self.is_receive(call) {
            self.last_calls.insert(call.author.clone(), Instant::now());
        }
    }

    /// Records that a consumer has polled a queue.
    pub(crate) fn note_receive(
        &mut self,
        consumer: &Incarnation,
        call: &Call,
        queue: String,
        began: u64,
    ) {
        let at = (consumer.clone(), call.dependency.clone(), queue);
        self.receives.insert(
            at,
            Receive {
                call: call.id,
                began,
                empty_handed: true,
            },
        );
    }

    /// Records that a call has received a message from a queue.
    pub(crate) fn note_delivery(&mut self, call: &Call, queue: &str) {
        self.note_claim(call);
        let mut receives = self.receives.iter_mut();
        let receive = receives.find(|((_, _, at), receive)| receive.call == call.id && at == queue);
        if let Some((_, receive)) = receive {
            receive.empty_handed = false;
        }
    }

    pub(crate) fn note_effect(&mut self, author: &Author, seq: u64) {
        self.last_effect = self.last_effect.max(seq);
        self.effects.insert(author.clone(), seq);
    }

    /// Forgets a process that has exited.
    pub(crate) fn forget(&mut self, incarnation: &Incarnation) {
        self.receives.retain(|(by, ..), _| by != incarnation);
        self.called.remove(incarnation);
        self.effects.remove(&Author::Process(incarnation.clone()));
    }

    /// Returns the sequence number of a caller's latest effect, or 0.
    pub(crate) fn last_effect_of(&self, author: &Author) -> u64 {
        self.effects.get(author).copied().unwrap_or_default()
    }

    /// Returns the sequence number of the latest effect of any caller, or 0.
    pub(crate) fn last_effect(&self) -> u64 {
        self.last_effect
    }

    pub(crate) fn last_call_of(&self, author: &Author) -> Option<Instant> {
        self.last_calls.get(author).copied()
    }

    pub(crate) fn has_shown_readiness(&self, incarnation: &Incarnation) -> bool {
        self.called.contains(incarnation)
    }

    pub(crate) fn is_latest_receive(&self, call: CallId) -> bool {
        self.receives.values().any(|receive| receive.call == call)
    }

    pub(crate) fn has_received_after(&self, consumer: &Incarnation, call: CallId) -> bool {
        self.receives
            .iter()
            .any(|((by, ..), receive)| by == consumer && receive.call > call)
    }

    pub(crate) fn latest_tick(&self, timer: usize, incarnation: &Incarnation) -> Option<Tick> {
        self.ticks.get(&(timer, incarnation.clone())).copied()
    }

    pub(crate) fn has_ever_ticked(&self, timer: usize, role: &RoleName) -> bool {
        self.ticks
            .keys()
            .any(|(index, by)| *index == timer && by.role == *role)
    }

    /// Marks the caller as ready if the call matches its readiness condition.
    pub(crate) fn note_readiness(&mut self, call: &Call) {
        let shows_ready = call.author.incarnation().filter(|incarnation| {
            let process = self.manifest.processes.get(&incarnation.role);
            process.is_some_and(|process| match &process.ready {
                Ready::Call {
                    dependency,
                    pattern,
                } => {
                    *dependency == call.dependency
                        && call.is_meant(pattern, &self.manifest, &self.queues)
                }
                _ => false,
            })
        });
        if let Some(incarnation) = shows_ready {
            self.called.insert(incarnation.clone());
        }
    }

    fn note_ticks(&mut self, call: &Call, began: u64) {
        let Some(incarnation) = call.author.incarnation() else {
            return;
        };
        for (index, background) in self.manifest.background.iter().enumerate() {
            let ticks = background.tick.as_ref().is_some_and(|tick| {
                tick.dependency == call.dependency
                    && call.is_meant(&tick.pattern, &self.manifest, &self.queues)
            });
            if incarnation.role == background.role && ticks {
                let timer = (index, incarnation.clone());
                let over = self.ticks.get(&timer).map(|tick| tick.began);
                let call = call.id;
                self.ticks.insert(timer, Tick { call, began, over });
            }
        }
    }

    /// Records a call that may poll a table queue.
    fn note_rounds(&mut self, call: &Call, began: u64) {
        let Some(incarnation) = call.author.incarnation().filter(|_| self.claims_rows(call)) else {
            return;
        };
        let Some(process) = self.manifest.processes.get(&incarnation.role) else {
            return;
        };
        let consumed: Vec<&String> = process
            .consumes
            .iter()
            .filter(|(of, _)| *of == call.dependency)
            .map(|(_, queue)| queue)
            .collect();
        if consumed.is_empty() {
            return;
        }
        let Some(text) = call.request.asks().query_text() else {
            return;
        };
        let said = digest(&text);
        let claims = (call.dependency.clone(), said);
        let claims = self.claiming.texts.contains(&claims);
        if self.rounds.len() >= MAX_TEXTS {
            self.rounds.clear();
        }
        // A consumer that runs `LISTEN` has polled, or will poll when it is notified.
        let listens = text.trim_start().to_lowercase().starts_with("listen");
        let round = (incarnation.clone(), call.dependency.clone(), said);
        let before = self.rounds.insert(round, began);
        let asks = process.ready.is_first_receive(&call.dependency);
        if asks && (claims || listens || before.is_some()) {
            self.called.insert(incarnation.clone());
        }
        let effect = self.last_effect_of(&Author::Process(incarnation.clone()));
        if !claims && before.is_none_or(|before| before <= effect) {
            return;
        }
        for queue in consumed {
            let at = (incarnation.clone(), call.dependency.clone(), queue.clone());
            let receive = Receive {
                call: call.id,
                began,
                empty_handed: true,
            };
            self.receives.insert(at, receive);
        }
    }

    /// Records that a call has claimed a row.
    fn note_claim(&mut self, call: &Call) {
        if self.claims_rows(call) && self.claiming.note(call) {
            // Claiming the row may be the whole job, so count it as work.
            self.last_calls.insert(call.author.clone(), Instant::now());
        }
    }

    /// Returns whether the consumers of a call's dependency receive by claiming rows.
    fn claims_rows(&self, call: &Call) -> bool {
        self.manifest.protocol_of(&call.dependency).receiving() == Some(Receiving::Claimed)
    }

    /// Returns whether a call asks for messages. An idle consumer makes such calls forever.
    pub(crate) fn is_receive(&self, call: &Call) -> bool {
        if self.claims_rows(call) {
            return self.is_latest_receive(call.id);
        }
        !self.asked_for(call).is_empty()
    }

    /// Returns the queues that a call receives from, each with the maximum number of messages.
    pub(crate) fn asked_for(&self, call: &Call) -> Vec<(String, u32)> {
        call.request.asks().wants(&self.manifest, &call.dependency)
    }

    /// Returns a consumer's latest receive on a queue of the manifest.
    pub(crate) fn latest_receive(
        &self,
        by: &Incarnation,
        dependency: &DependencyName,
        queue: &str,
    ) -> Option<Receive> {
        let at = (dependency.clone(), queue.to_owned());
        let served = self.queues.get(&at).cloned().unwrap_or(at.1);
        self.receives.get(&(by.clone(), at.0, served)).copied()
    }
}

/// The latest tick of a timer. A tick counts as finished only when the next one begins.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tick {
    pub(crate) call: CallId,
    pub(crate) began: u64,
    /// The sequence number of the previous tick, which is the last finished one.
    pub(crate) over: Option<u64>,
}

/// The latest receive of a consumer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Receive {
    pub(crate) call: CallId,
    pub(crate) began: u64,
    /// Whether the receive is still open or returned no messages.
    pub(crate) empty_handed: bool,
}

/// Limits memory use, because every statement with inline values has a different text.
const MAX_TEXTS: usize = 4_096;

/// The digest of the SQL of a call.
type Text = [u8; 32];

/// The statements that have claimed rows.
#[derive(Debug, Default)]
struct Claiming {
    texts: HashSet<(DependencyName, Text)>,
    /// Whether each recent call has SQL text. This is cached because a call is reported once per
    /// row.
    read: HashMap<CallId, bool>,
}

impl Claiming {
    /// Stores the text of a call. Returns whether it has one.
    pub(crate) fn note(&mut self, call: &Call) -> bool {
        if self.read.len() >= MAX_TEXTS {
            self.read.clear();
        }
        *self.read.entry(call.id).or_insert_with(|| {
            let Some(text) = call.request.asks().query_text() else {
                return false;
            };
            self.texts.insert((call.dependency.clone(), digest(&text)));
            true
        })
    }
}

fn digest(text: &str) -> Text {
    Sha256::digest(text).into()
}
