//! Naming what passed unclearly, once its ids are known.

use std::collections::BTreeSet;

use super::Coordinator;
use super::deferred::{About, Deferred, Waiting};
use super::state::State;
use crate::history::Event;
use crate::ids::{Author, Incarnation, MessageName, StageName};

impl Coordinator {
    /// Names whatever can be named since ids became known. Called after each
    /// [`State::learn`].
    pub(super) fn resolve(&self, state: &mut State) {
        let mut late = Vec::new();
        while let Some(number) = state.deferred.due.pop() {
            late.extend(self.resolve_one(state, number));
        }
        if let (false, Ok(runtime)) = (late.is_empty(), tokio::runtime::Handle::try_current()) {
            let coordinator = self.clone();
            runtime.spawn(async move {
                for (stage, message, incarnation) in late {
                    coordinator
                        .advance_by_stage(&stage, Some(&message), &incarnation, true)
                        .await;
                }
            });
        }
    }

    fn resolve_one(
        &self,
        state: &mut State,
        number: u64,
    ) -> Vec<(StageName, MessageName, Incarnation)> {
        let mut late = Vec::new();
        let Some(mut deferred) = state.deferred.all.remove(&number) else {
            return late;
        };
        let own = state.aliases.messages(&deferred.ids);
        let by_itself = !own.is_empty();
        let found = if by_itself {
            own
        } else {
            state.aliases.messages(&deferred.instead)
        };
        if by_itself {
            // What was guessed right stands; a wrong guess is put right by what is named.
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
                late.extend(self.name_one(state, &mut deferred, &message, true));
                deferred.named.insert(message);
            }
        } else if deferred.guessed.is_none()
            && let Some(message) = found.first()
        {
            late.extend(self.name_one(state, &mut deferred, message, false));
        }
        for doubt in deferred
            .struck
            .iter()
            .filter_map(|strike| strike.mistaken(&found))
        {
            self.0.history.append(Event::Doubt { reason: doubt });
        }
        if !found.is_empty() {
            deferred.struck.clear();
        }
        let waiting = std::mem::take(&mut deferred.waiting);
        self.missed_for(state, &found, waiting);
        let named = state.deferred.resolved.entry(number).or_default();
        named.extend(found);
        let is_over = deferred.entries.is_empty()
            || (by_itself && !matches!(deferred.about, About::StageHit { .. }));
        if is_over {
            state.deferred.forget(number, &deferred);
        } else {
            let unknown = deferred
                .ids
                .iter()
                .filter(|id| state.aliases.get(id).is_none());
            for id in unknown {
                state.deferred.await_id(id, number);
            }
            state.deferred.all.insert(number, deferred);
        }
        late
    }

    /// The next entry tells of this message.
    fn name_one(
        &self,
        state: &mut State,
        deferred: &mut Deferred,
        message: &MessageName,
        by_itself: bool,
    ) -> Option<(StageName, MessageName, Incarnation)> {
        if let About::StageHit { stage, untold, .. } = &deferred.about {
            let ended = (stage.clone(), message.clone());
            // A row that stood already: it met a conflict.
            if *untold && state.ends.ended.contains(&ended) {
                return None;
            }
        }
        let entry = if by_itself {
            deferred.entries.pop_front()?
        } else {
            deferred.guessed = Some(message.clone());
            *deferred.entries.front()?
        };
        let at = self.0.history.append(Event::Named {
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
                if self.0.manifest.is_end(&stage) {
                    state.ends.ended.insert((stage.clone(), message.clone()));
                }
                state
                    .activity
                    .effects
                    .note(&Author::Process(incarnation.clone()), at);
                if let Some(job) = job.filter(|job| state.learn(job, message)) {
                    self.0.history.append(Event::Alias {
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
                state.learn(&message_id, message);
                if let Some(receipt) = receipt {
                    state.learn(&receipt, message);
                }
                if let Some(body) = body {
                    state.bodies.entry(message.clone()).or_insert(body);
                }
                None
            }
            About::Entry => None,
        }
    }

    /// Faults that waited for these messages: it is known too late that they passed.
    pub(super) fn missed_for(
        &self,
        state: &mut State,
        named: &BTreeSet<MessageName>,
        waiting: Vec<Waiting>,
    ) {
        for Waiting { fault, at, .. } in waiting {
            let armed = state.faults.get(fault);
            for message in named {
                if armed.count_unseen(message) {
                    let reason = format!("{message} passed {at} before its id was known");
                    self.miss(fault, reason);
                }
            }
        }
    }
}
