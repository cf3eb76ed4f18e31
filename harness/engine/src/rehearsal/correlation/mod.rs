//! Decides which message a call, a stage hit or a queue message belongs to.
//!
//! # Order of precedence
//!
//! [`Correlator::whom`] uses the first of these rules that gives a result:
//!
//! 1. **Own IDs.** The relevant part of the call has a known ID: a message name or key, a job ID, a
//!    queue message ID or a receipt. An ID always identifies the same message.
//! 2. **Inherited IDs.** An ID elsewhere in the same transaction is known.
//! 3. **Sole delivery.** The calling process holds exactly one delivery, and its message is known.
//!
//! If a job ID is still outstanding and the call has unknown IDs, the next rules give a *presumed*
//! message. It can trigger a fault, but is not recorded as the message of the call:
//!
//! 4. **Co-occurrence.** An unknown ID appeared earlier next to exactly one of the messages whose job
//!    ID is outstanding. Own IDs are tried before inherited IDs and the ID of the held delivery.
//! 5. **Co-occurrence of the delivery.** The process holds one uncorrelated delivery, and rule 4
//!    applies to the IDs that it was sent with.
//! 6. **Elimination.** Exactly one job ID is outstanding, and the process holds either nothing or one
//!    uncorrelated delivery.
//!
//! The results of rules 2 to 6 are provisional while a job ID is outstanding. The record is
//! [deferred], and is corrected when one of its own IDs becomes known. A call belongs to no message
//! if a proxy reported all its IDs as unrelated. The same is true for a hit of a global stage.
//!
//! A queue message is correlated by rule 1, or else by co-occurrence with a submission that got no
//! reply. If neither applies, it is reported as [unattributed] when the rehearsal ends.
//!
//! # Short IDs
//!
//! Three length limits guard against accidental matches, and each answers a different question:
//!
//! - [`is_telling`](rehearsal_proxy::call::is_telling): can a whole value be trusted as an ID, or is it a small
//!   number?
//! - `MIN_EMBEDDED_LEN` in [`search`]: is a match inside binary data worth suggesting to the user?
//! - `MIN_UNIQUE_LEN` in [`aliases`]: does a match count without word boundaries around it?

mod aliases;
mod co_occurrence;
pub(crate) mod deferred;
pub(crate) mod delivered_message;
pub(crate) mod occurrences;
pub mod search;
pub(crate) mod unattributed;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use indexmap::IndexSet;
use rehearsal_checker::history::Event;
use rehearsal_core::ids::{Author, DependencyName, Incarnation, MessageName, StageName};
use rehearsal_core::url::match_path;
use rehearsal_manifest::{Manifest, Stage};
use rehearsal_proxy::call::{Effect, IdCandidate, Request, Subject};
use rehearsal_proxy::dependency::stub::Performed;
use rehearsal_proxy::tap::Call;

use self::aliases::Aliases;
use self::co_occurrence::CoOccurrences;
use self::deferred::{About, Deferrals, Deferred, Strike, Waiting};
use self::delivered_message::DeliveredMessage;
use self::search::KnownIds;
use self::unattributed::{Content, Diagnosis, Sighting, Unattributed};
use crate::fault::armed::Faults;
use crate::rehearsal::tracking::QueueNames;
use crate::rehearsal::tracking::activity::Activity;
use crate::rehearsal::tracking::journal::Journal;
use crate::rehearsal::tracking::terminal_stages::TerminalStages;
use crate::stage::StageHit;

/// A stage hit whose message became known after the hit was recorded.
pub(crate) type LateHit = (StageName, MessageName, Incarnation);

/// The messages of a hit, as far as they are known now.
#[derive(Debug)]
pub(crate) struct Correlation {
    pub(crate) messages: BTreeSet<MessageName>,
    /// The message that rules 4 to 6 infer when no ID is known.
    pub(crate) presumed: Option<MessageName>,
    /// The IDs that may identify a message later.
    pub(crate) open: Option<Open>,
}

impl Correlation {
    fn nobody() -> Self {
        Self {
            messages: BTreeSet::new(),
            presumed: None,
            open: None,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Open {
    pub(crate) ids: Vec<IdCandidate>,
    pub(crate) instead: Vec<IdCandidate>,
    /// Whether the messages are provisional.
    pub(crate) guessed: bool,
    /// The maximum number of further messages.
    pub(crate) more: usize,
}

/// Returns the candidates that are whole values.
fn exact(candidates: &[IdCandidate]) -> impl Iterator<Item = &String> {
    candidates.iter().filter_map(IdCandidate::as_exact)
}

/// Tracks the IDs of each message and correlates traffic with them.
pub(crate) struct Correlator {
    manifest: Arc<Manifest>,
    journal: Journal,
    aliases: Aliases,
    co_occurrences: CoOccurrences,
    deferred: Deferrals,
    unattributed: Unattributed,
    /// IDs that are known to belong to no message.
    unrelated: BTreeSet<String>,
    /// The first delivery of each message.
    bodies: BTreeMap<MessageName, DeliveredMessage>,
    /// The messages of the scenario, in order.
    declared: IndexSet<MessageName>,
    /// The bodies of the messages that the harness is putting on a queue.
    foreign: Vec<(String, MessageName)>,
}

impl Correlator {
    pub(crate) fn new(manifest: Arc<Manifest>, journal: Journal) -> Self {
        Self {
            manifest,
            journal,
            aliases: Aliases::default(),
            co_occurrences: CoOccurrences::default(),
            deferred: Deferrals::default(),
            unattributed: Unattributed::default(),
            unrelated: BTreeSet::new(),
            bodies: BTreeMap::new(),
            declared: IndexSet::new(),
            foreign: Vec::new(),
        }
    }

    /// Returns the message that an ID identifies.
    pub(crate) fn message_of(&self, id: &str) -> Option<&MessageName> {
        self.aliases.get(id)
    }

    /// Returns the messages that any of these IDs identify.
    pub(crate) fn messages_of<'a>(
        &self,
        ids: impl IntoIterator<Item = &'a IdCandidate>,
    ) -> BTreeSet<MessageName> {
        self.aliases.messages(ids)
    }

    /// Returns the messages that any of these whole values identify.
    pub(crate) fn messages_of_values<'a>(
        &self,
        values: impl IntoIterator<Item = &'a String>,
    ) -> BTreeSet<MessageName> {
        self.aliases.of_values(values)
    }

    /// Applies rules 1 and 2 only.
    pub(crate) fn messages_of_subject(&self, subject: &Subject) -> BTreeSet<MessageName> {
        self.aliases.of_subject(subject)
    }

    pub(crate) fn known(&self) -> &KnownIds {
        self.aliases.known()
    }

    pub(crate) fn add_declared(&mut self, message: &MessageName) {
        self.declared.insert(message.clone());
    }

    pub(crate) fn declared(&self) -> &IndexSet<MessageName> {
        &self.declared
    }

    /// Records that an ID belongs to no message.
    pub(crate) fn add_unrelated(&mut self, id: String) {
        self.unrelated.insert(id);
    }

    /// Records that the harness is about to put this body on a queue.
    pub(crate) fn expect_foreign(&mut self, message: &MessageName, body: &str) {
        self.foreign.push((body.to_owned(), message.clone()));
    }

    pub(crate) fn forget_foreign(&mut self, message: &MessageName) {
        self.foreign.retain(|(_, waiting)| waiting != message);
    }

    /// Stores the content of a message unless it was delivered before.
    pub(crate) fn note_first_delivery(
        &mut self,
        message: &MessageName,
        content: impl FnOnce() -> DeliveredMessage,
    ) {
        self.bodies.entry(message.clone()).or_insert_with(content);
    }

    pub(crate) fn first_delivery(&self, message: &MessageName) -> Option<&DeliveredMessage> {
        self.bodies.get(message)
    }

    /// Resolves the deferred records that have an ID that became known.
    pub(crate) fn resolve(
        &mut self,
        ends: &mut TerminalStages,
        activity: &mut Activity,
        faults: &mut Faults,
    ) -> Vec<LateHit> {
        let mut late = Vec::new();
        while let Some(number) = self.deferred.pop_due() {
            late.extend(self.resolve_one(ends, activity, faults, number));
        }
        late
    }

    /// Records an ambiguous observation for each group of uncorrelated traffic.
    pub(crate) fn doubt_unresolved_traffic(&self, queues: &QueueNames) {
        let diagnosis = Diagnosis::new(&self.manifest, queues);
        let all = self.unattributed.told(self.aliases.known());
        for telling in all.iter().filter(|telling| telling.is_doubt()) {
            self.journal.doubt_once(&diagnosis.explain(telling));
        }
    }

    /// Records an ambiguous observation for each fault decision that depends on an unresolved ID.
    pub(crate) fn doubt_unresolved_faults(&self) {
        for deferred in self.deferred.pending() {
            let struck = deferred.struck.iter().filter_map(Strike::unproven);
            let waiting = deferred.waiting.iter().map(|waiting| waiting.doubt.clone());
            for doubt in struck.chain(waiting) {
                self.journal.doubt_once(&doubt);
            }
        }
    }

    /// Correlates a part of a call, in the order of precedence at the top of this file.
    pub(crate) fn whom(&self, call: &Call, subject: &Subject) -> Correlation {
        let own = self.aliases.messages(&subject.ids);
        let mut messages = self.aliases.of_subject(subject);
        let guessed = own.is_empty();
        if messages.is_empty() {
            messages.extend(self.journal.sole_in_hand(&call.author));
        }
        let untold = self.journal.untold();
        let unknown = |ids: &[IdCandidate]| -> Vec<IdCandidate> {
            let unknown = |id: &&IdCandidate| {
                !id.as_exact().is_some_and(String::is_empty) && !self.aliases.knows(id)
            };
            ids.iter().filter(unknown).cloned().collect()
        };
        let ids = unknown(&subject.ids);
        let mut instead = Vec::new();
        if messages.is_empty() {
            instead = unknown(&subject.inherited);
            if let [one] = self.journal.glance_at_hand(&call.author).as_slice() {
                instead.push(IdCandidate::Exact(one.message_id.clone()));
            }
        }
        let nothing = ids.is_empty() && instead.is_empty();
        if untold.is_empty() || nothing {
            return Correlation {
                messages,
                presumed: None,
                open: None,
            };
        }
        let presumed = messages
            .is_empty()
            .then(|| self.presume(&call.author, &ids, &instead))
            .flatten();
        if let Some(message) = &presumed {
            tracing::trace!(call = %call.id, %message, "presumed the message of a call");
        }
        let others = untold.len() - untold.intersection(&messages).count();
        let rows_left = match subject.effect {
            Effect::Rows(rows) => usize::try_from(rows)
                .unwrap_or(usize::MAX)
                .saturating_sub(messages.len().max(1)),
            Effect::Whole | Effect::Untold(_) => usize::MAX,
        };
        // A guess uses up one candidate message and one unknown ID.
        let more = others
            .min(ids.len())
            .saturating_sub(usize::from(guessed))
            .min(rows_left);
        if !guessed && more == 0 {
            return Correlation {
                messages,
                presumed: None,
                open: None,
            };
        }
        Correlation {
            messages,
            presumed,
            open: Some(Open {
                ids,
                instead,
                guessed,
                more,
            }),
        }
    }

    /// Correlates a stage hit.
    pub(crate) fn passing(&self, call: &Call, stage: &StageName, subject: &Subject) -> Correlation {
        let stage = self.manifest.stages.get(stage);
        if stage.is_some_and(Stage::is_nobodys) {
            return Correlation::nobody();
        }
        self.whom(call, subject)
    }

    /// Returns the parts of a call that reach a stage. A part that is unrelated to all messages
    /// reaches only global stages.
    pub(crate) fn subjects<'p>(&self, passage: &'p StageHit) -> Vec<&'p Subject> {
        let stage = self.manifest.stages.get(&passage.stage);
        let of_fleet = stage.is_some_and(Stage::is_nobodys);
        let all = passage.subjects.iter();
        let is_named = |subject: &Subject| !self.aliases.messages(&subject.ids).is_empty();
        all.filter(|subject| !subject.repeats_row || (!of_fleet && is_named(subject)))
            .filter(|subject| of_fleet || !self.is_nobodys(subject))
            .collect()
    }

    /// Returns whether a part of a call has an unrelated ID, and no ID that could identify a
    /// message.
    pub(crate) fn is_nobodys(&self, subject: &Subject) -> bool {
        let ids = || exact(&subject.ids).chain(exact(&subject.inherited));
        !self.unrelated.is_empty()
            && ids().any(|id| self.unrelated.contains(id))
            && self.aliases.of_subject(subject).is_empty()
            && ids().all(|id| self.deferred.ids_of_copy(id).is_empty())
    }

    /// Returns the only message that a job can belong to.
    pub(crate) fn job_can_only_be(&self, job: &str) -> Option<MessageName> {
        if let Some(message) = self.aliases.get(job) {
            return Some(message.clone());
        }
        let untold = self.journal.untold();
        let by_company = self.co_occurrences.presume([&job.to_owned()], &untold);
        by_company.or_else(|| match untold.len() {
            1 => untold.first().cloned(),
            _ => None,
        })
    }

    /// Records the values that appear together in a call while a job ID is outstanding.
    pub(crate) fn note_company(&mut self, call: &Call) {
        if !self.journal.is_submitting() {
            return;
        }

        for together in call.together(&self.manifest) {
            self.co_occurrences.note(&together, &self.aliases);
        }
    }

    /// Assigns these IDs to a message whose submission got no reply, if they co-occurred with it.
    fn adopt(&mut self, ids: &[IdCandidate]) -> Option<MessageName> {
        let company = &self.co_occurrences;
        let message = self
            .journal
            .read(|model| company.presume(exact(ids), model.unanswered()))?;
        tracing::debug!(%message, "correlated a job with an unanswered submission");
        let of = BTreeSet::from([message.clone()]);
        let meant = exact(ids).filter(|id| company.presume([*id], &of).is_some());
        for id in meant.cloned().collect::<Vec<_>>() {
            if self.learn(&id, &message) {
                self.journal.append(Event::Alias {
                    id: id.into(),
                    message: message.clone(),
                });
            }
        }
        Some(message)
    }

    /// Applies [`Self::adopt`] to every uncorrelated queue message.
    pub(crate) fn adopt_copies(&mut self) {
        let copies = self.deferred.pending();
        let ids: Vec<Vec<IdCandidate>> = copies
            .filter(|deferred| matches!(deferred.about, About::Copy { .. }))
            .map(|deferred| deferred.ids.clone())
            .collect();
        for ids in ids {
            self.adopt(&ids);
        }
    }

    /// Correlates a queue message. If that fails, stores it as unattributed traffic.
    pub(crate) fn name_or_note(
        &mut self,
        call: &Call,
        kind: Sighting,
        ids: &[IdCandidate],
        item: &serde_json::Value,
    ) -> Option<MessageName> {
        let message = self.aliases.messages(ids).into_iter().next();
        let message = message.or_else(|| self.adopt(ids));
        if message.is_none() && call.author.incarnation().is_some() {
            self.unattributed.note(
                (call.dependency.clone(), kind),
                call.author.to_string(),
                ids.to_vec(),
                || Content::Message(item.clone()),
                self.aliases.known(),
            );
        }
        message
    }

    /// Records whether a call to a service was correlated by an ID.
    pub(crate) fn note_recognition(&mut self, call: &Call, ids: &[IdCandidate], by_id: bool) {
        if !call.request.asks().is_service_request()
            || call.author.incarnation().is_none()
            || !self
                .manifest
                .messages
                .recognise
                .contains_key(&call.dependency)
        {
            return;
        }
        if by_id {
            self.unattributed.note_named(&call.dependency);
            return;
        }
        self.unattributed.note(
            (call.dependency.clone(), Sighting::Called),
            call.author.to_string(),
            ids.to_vec(),
            || Content::Request(call.request.clone()),
            self.aliases.known(),
        );
    }

    /// Records a write to a stub service whose job belongs to no message.
    pub(crate) fn note_strange_write(
        &mut self,
        dependency: &DependencyName,
        performed: &Performed,
    ) {
        let request = &performed.request;
        let Some(service) = self.manifest.dependencies.get(dependency) else {
            return;
        };
        let fits = |method: &str, path: &str| {
            (method == "*" || method == request.method) && match_path(path, &request.path).is_some()
        };
        let mut routes = service.routes().iter();
        let Some(route) = routes.find(|route| fits(&route.method, &route.path)) else {
            return;
        };
        if route.job.is_none() {
            return;
        }
        let kind = Sighting::Written {
            route: format!("{} {}", route.method, route.path),
        };
        self.unattributed.note(
            (dependency.clone(), kind),
            dependency.to_string(),
            IdCandidate::each(performed.job.clone()),
            || Content::Request(Request::new(request.clone())),
            self.aliases.known(),
        );
    }

    /// Keeps a record open until its IDs are known, and returns the record's number.
    pub(crate) fn defer(
        &mut self,
        open: Open,
        whom: &BTreeSet<MessageName>,
        entries: impl IntoIterator<Item = u64>,
        about: About,
    ) -> u64 {
        let Open {
            ids,
            instead,
            guessed,
            ..
        } = open;
        // An ID may have become known since the call was correlated.
        let known = !self.aliases.messages(ids.iter().chain(&instead)).is_empty();
        let number = self.deferred.add(Deferred {
            entries: entries.into_iter().collect(),
            ids,
            instead,
            guessed: whom.first().filter(|_| guessed).cloned(),
            // Another ID of these messages must not count as a second hit.
            named: if guessed {
                BTreeSet::new()
            } else {
                whom.clone()
            },
            about,
            struck: Vec::new(),
            waiting: Vec::new(),
        });
        if known {
            self.deferred.mark_due(number);
        }
        number
    }

    /// Keeps a history entry without a message open until one of these IDs is known.
    pub(crate) fn defer_entry(&mut self, entry: u64, ids: &[IdCandidate], about: About) {
        self.deferred.add(Deferred {
            entries: VecDeque::from([entry]),
            ids: ids.to_vec(),
            instead: Vec::new(),
            guessed: None,
            named: BTreeSet::new(),
            about,
            struck: Vec::new(),
            waiting: Vec::new(),
        });
    }

    /// Returns the message that a deferred record has been resolved to.
    pub(crate) fn resolved(&self, number: u64) -> Option<MessageName> {
        let named = self.deferred.resolution(number)?;
        named.first().cloned()
    }

    /// Records faults that acted on a deferred record.
    pub(crate) fn note_strikes(&mut self, number: u64, strikes: Vec<Strike>) {
        let named = self.deferred.resolution(number).cloned();
        match (named, self.deferred.get_mut(number)) {
            (Some(named), _) => {
                let mistaken = strikes.iter().filter_map(|strike| strike.mistaken(&named));
                for reason in mistaken {
                    self.journal.append(Event::Doubt { reason });
                }
            }
            (None, Some(open)) => open.struck.extend(strikes),
            (None, None) => {}
        }
    }

    /// Records faults that could not act on a deferred record.
    pub(crate) fn note_waiting(&mut self, faults: &mut Faults, number: u64, waiting: Vec<Waiting>) {
        let named = self.deferred.resolution(number).cloned();
        match (self.deferred.get_mut(number), named) {
            (Some(open), None) => open.waiting.extend(waiting),
            (_, named) => self.missed_for(faults, &named.unwrap_or_default(), waiting),
        }
    }

    fn resolve_one(
        &mut self,
        ends: &mut TerminalStages,
        activity: &mut Activity,
        faults: &mut Faults,
        number: u64,
    ) -> Vec<LateHit> {
        let mut late = Vec::new();
        let Some(mut deferred) = self.deferred.take(number) else {
            return late;
        };
        let own = self.aliases.messages(&deferred.ids);
        let by_itself = !own.is_empty();
        let found = if by_itself {
            own
        } else {
            self.aliases.messages(&deferred.instead)
        };
        if by_itself {
            // Keep a correct guess. A wrong guess is overwritten below.
            let right = deferred
                .guessed
                .take()
                .filter(|guess| found.contains(guess));
            if let Some(right) = right {
                deferred.entries.pop_front();
                deferred.named.insert(right);
            }
            let fresh: Vec<MessageName> = found.difference(&deferred.named).cloned().collect();
            for message in fresh {
                late.extend(self.name_one(ends, activity, &mut deferred, &message, true));
                deferred.named.insert(message);
            }
        } else if deferred.guessed.is_none()
            && let Some(message) = found.first()
        {
            late.extend(self.name_one(ends, activity, &mut deferred, message, false));
        }
        for doubt in deferred
            .struck
            .iter()
            .filter_map(|strike| strike.mistaken(&found))
        {
            self.journal.append(Event::Doubt { reason: doubt });
        }
        if !found.is_empty() {
            deferred.struck.clear();
        }
        let waiting = std::mem::take(&mut deferred.waiting);
        self.missed_for(faults, &found, waiting);
        tracing::debug!(record = number, messages = ?found, "resolved a deferred record");
        self.deferred.add_resolution(number, found);
        let is_over = deferred.entries.is_empty()
            || (by_itself && !matches!(deferred.about, About::StageHit { .. }));
        if is_over {
            self.deferred.forget(number, &deferred);
        } else {
            let unknown = deferred.ids.iter().filter(|id| !self.aliases.knows(id));
            for id in unknown {
                self.deferred.await_id(id, number);
            }
            self.deferred.put_back(number, deferred);
        }
        late
    }

    /// Assigns the next history entry of a record to a message.
    fn name_one(
        &mut self,
        ends: &mut TerminalStages,
        activity: &mut Activity,
        deferred: &mut Deferred,
        message: &MessageName,
        by_itself: bool,
    ) -> Option<LateHit> {
        if let About::StageHit { stage, untold, .. } = &deferred.about {
            // The row already existed, so the insert hit a conflict.
            if *untold && ends.has_ended(stage, message) {
                return None;
            }
        }
        let entry = if by_itself {
            deferred.entries.pop_front()?
        } else {
            deferred.guessed = Some(message.clone());
            *deferred.entries.front()?
        };
        let at = self.journal.append(Event::Named {
            entry,
            message: message.clone(),
        });
        match deferred.about.clone() {
            About::StageHit {
                stage,
                incarnation,
                job,
                told,
                ..
            } => {
                ends.note_hit(&stage, message);
                activity.note_effect(&Author::Process(incarnation.clone()), at);
                if let Some(job) = job.filter(|job| self.learn(job, message)) {
                    self.journal.append(Event::Alias {
                        id: job.into(),
                        message: message.clone(),
                    });
                }
                (told.as_ref() != Some(message)).then(|| (stage, message.clone(), incarnation))
            }
            About::Copy {
                message_id,
                receipt,
                body,
            } => {
                self.learn(&message_id, message);
                if let Some(receipt) = receipt {
                    self.learn(&receipt, message);
                }
                if let Some(body) = body {
                    self.bodies.entry(message.clone()).or_insert(body);
                }
                None
            }
            About::Entry => None,
        }
    }

    /// Marks a fault as unconfirmed if its message was identified too late.
    fn missed_for(
        &self,
        faults: &mut Faults,
        named: &BTreeSet<MessageName>,
        waiting: Vec<Waiting>,
    ) {
        for Waiting { fault, at, .. } in waiting {
            let armed = faults.get(fault);
            for message in named {
                if armed.count_unseen(message) {
                    let reason = format!("{message} reached {at} before its job ID was known");
                    self.journal.append(Event::Missed { fault, reason });
                }
            }
        }
    }

    /// Adds an ID of a message. Returns false if the ID is empty or already known.
    pub(crate) fn learn(&mut self, id: &str, message: &MessageName) -> bool {
        let learnt = self.aliases.learn(id, message);
        if learnt {
            tracing::trace!(%message, "learned an ID");
            self.deferred.is_known(id);
        }
        learnt
    }

    /// Applies rules 4 to 6.
    pub(super) fn presume(
        &self,
        author: &Author,
        ids: &[IdCandidate],
        instead: &[IdCandidate],
    ) -> Option<MessageName> {
        let untold = self.journal.untold();
        let company = &self.co_occurrences;
        let by_company = company
            .presume(exact(ids), &untold)
            .or_else(|| company.presume(exact(instead), &untold));
        if by_company.is_some() {
            return by_company;
        }
        let hand = self.journal.glance_at_hand(author);
        let copy = match hand.as_slice() {
            [] => None,
            [one] if one.message.is_none() => Some(&one.message_id),
            // The call may belong to any of the held messages.
            _ => return None,
        };
        let sent_with = copy.map(|copy| self.deferred.ids_of_copy(copy));
        let by_copy = sent_with.and_then(|ids| company.presume(exact(&ids), &untold));
        by_copy.or_else(|| match untold.len() {
            1 => untold.first().cloned(),
            _ => None,
        })
    }

    /// Returns the message that the harness is putting on a queue with this body. Its first
    /// delivery can come before its `MessageId` is known.
    pub(crate) fn take_foreign(&mut self, body: &str) -> Option<MessageName> {
        let position = self.foreign.iter().position(|(known, _)| known == body)?;
        Some(self.foreign.remove(position).1)
    }
}
