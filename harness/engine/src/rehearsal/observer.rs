//! Read-only queries on the history, the ledger and the process logs of a rehearsal.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use rehearsal_checker::history::{Entry, Event, Made, Tally};
use rehearsal_checker::judge::{Account, Evidence, Ledger, count_each};
use rehearsal_core::ids::{Author, CallId, Incarnation, MessageName, RoleName, StageName};
use rehearsal_core::shape::Shape;
use rehearsal_manifest::built_in_totals::{OUTSIDE_REPETITIONS, OUTSIDE_REQUESTS};
use rehearsal_manifest::instead;
use rehearsal_manifest::protocol::Wanted;
use rehearsal_manifest::{Binding, Manifest};
use rehearsal_process::Logs;

use super::coordinator::Coordinator;
use super::plan::Plan;
use super::resources::Resources;

/// A role, optionally narrowed to one instance.
type Caller<'a> = (&'a RoleName, Option<u32>);

/// The number of log lines that are shown when a process fails.
const LAST_WORDS: usize = 10;

/// The reason why a submission returned no job ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The system rejected it or did not reply in time.
    System,
    /// A fault replied in place of the system, or dropped the call or its reply.
    Scenario,
    /// The harness is holding the process that should reply.
    Harness,
    /// The system accepted it, but the manifest's selector does not find the job ID.
    Manifest,
    /// No submission has been accepted, and the system reports that the request is malformed.
    Request,
}

/// Answers questions about what has happened so far.
pub(super) struct Observer {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    directory: PathBuf,
    ledger: Mutex<Ledger>,
    stop_expected: bool,
}

impl Observer {
    pub(super) fn new(resources: &Resources, plan: &Plan) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            coordinator: resources.coordinator.clone(),
            directory: resources.directory.clone(),
            ledger: Mutex::default(),
            stop_expected: plan.stop_expected(),
        }
    }

    pub(super) fn evidence<T>(&self, look: impl FnOnce(Evidence<'_>) -> T) -> T {
        let manifest = &*self.manifest;
        self.coordinator
            .history()
            .read(|entries| look(Evidence { manifest, entries }))
    }

    pub(super) fn ledger<T>(&self, look: impl FnOnce(&Ledger) -> T) -> T {
        let mut ledger = self.ledger.lock().unwrap_or_else(PoisonError::into_inner);
        self.evidence(|evidence| ledger.catch_up(evidence));
        look(&ledger)
    }

    pub(super) fn with_ledger<T>(&self, look: impl FnOnce(Evidence<'_>, &Ledger) -> T) -> T {
        let mut ledger = self.ledger.lock().unwrap_or_else(PoisonError::into_inner);
        self.evidence(|evidence| {
            ledger.catch_up(evidence);
            look(evidence, &ledger)
        })
    }

    pub(super) fn job_of(&self, message: &MessageName) -> Option<String> {
        let history = self.coordinator.history();
        history.tally(|tally| tally.job(message).map(ToString::to_string))
    }

    pub(super) fn unexpected_stop(&self) -> Option<String> {
        if self.stop_expected {
            return None;
        }
        let stop = self.coordinator.processes().stop()?;
        Some(format!("{stop}, which the scenario did not expect"))
    }

    /// Returns whether the history has only calls, steps and connection events after `at`.
    pub(super) fn unchanged_since(&self, at: u64) -> bool {
        self.coordinator.history().read(|entries| {
            entries
                .iter()
                .rev()
                .take_while(|entry| entry.seq > at)
                .all(|entry| {
                    matches!(
                        entry.event,
                        Event::Called { .. }
                            | Event::Receiving { .. }
                            | Event::Replied { .. }
                            | Event::Step { .. }
                            | Event::Connected { .. }
                            | Event::Disconnected { .. }
                    )
                })
        })
    }

    pub(super) fn own_doings(&self) -> Vec<String> {
        let mut own = self.coordinator.outages().outages_in_force();
        own.extend(self.coordinator.quiescence().standing());
        own
    }

    pub(super) fn total_of_each(&self, name: &str, messages: &[MessageName]) -> Option<Vec<i64>> {
        let of_account = |look: fn(&Account) -> usize| {
            self.ledger(|ledger| {
                let figure = |message| ledger.accounts.get(message).map_or(0, look);
                let figures = messages.iter().map(figure);
                figures
                    .map(|figure| i64::try_from(figure).unwrap_or(i64::MAX))
                    .collect()
            })
        };
        match name {
            OUTSIDE_REQUESTS => return Some(of_account(|account| account.writes.len())),
            OUTSIDE_REPETITIONS => return Some(of_account(|account| account.repetitions.len())),
            _ => {}
        }
        let witness = self.manifest.totals.get(name)?.witness.as_ref()?;
        let each = self.evidence(|evidence| count_each(evidence, witness));
        let figure = |message| each.get(message).map_or(0, |figure| figure.values().sum());
        Some(messages.iter().map(figure).collect())
    }

    pub(super) fn refusal(&self, message: &MessageName, status: Option<u16>) -> Refusal {
        let role = self.manifest.messages.submit.role();
        let (touched, struck, accepted) = self.coordinator.history().read(|entries| {
            let since = since_submitted(entries, message);
            (
                is_touched(since),
                role.is_some_and(|role| is_struck(since, role)),
                entries
                    .iter()
                    .any(|entry| matches!(entry.event, Event::Accepted { .. })),
            )
        });
        // A killed process fails all its open requests, including those that the fault did not
        // target.
        if touched || (struck && status.is_none()) {
            Refusal::Scenario
        } else if status.is_some_and(|status| (200..300).contains(&status)) {
            Refusal::Manifest
        } else if !accepted && status.is_some_and(says_asked_wrongly) {
            Refusal::Request
        } else if status.is_none()
            && let Some(role) = role
            && self.coordinator.quiescence().is_held(role)
        {
            Refusal::Harness
        } else {
            Refusal::System
        }
    }

    /// Returns the IDs of a message's queue messages, in the order in which they were sent.
    pub(super) fn copies_in_order(&self, message: &MessageName) -> Vec<String> {
        let mut copies: Vec<String> = self.coordinator.history().read(|entries| {
            let sent = entries.iter().filter_map(|entry| match &entry.event {
                Event::Sent { message_id, .. } => Some(message_id.to_string()),
                _ => None,
            });
            sent.collect()
        });
        copies.retain(|copy| self.coordinator.messages().means(copy, message));
        copies
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        self.coordinator.history().read(|entries| {
            let warnings = entries.iter().filter_map(|entry| match &entry.event {
                Event::Warned { warning } => Some(warning.clone()),
                _ => None,
            });
            warnings.collect()
        })
    }

    pub(super) fn captured(
        &self,
        wanted: &MessageName,
        at: &StageName,
        name: &str,
    ) -> Option<String> {
        let history = self.coordinator.history();
        let last = history.tally(|tally| tally.last_passage(wanted, at));
        history.read(|entries| {
            let place = entries.partition_point(|entry| entry.seq < last);
            match &entries.get(place)?.event {
                Event::Stage { captured, .. } if last > 0 => captured.get(name).cloned(),
                _ => None,
            }
        })
    }

    pub(super) fn last_words(&self, role: &RoleName) -> String {
        let last = self.coordinator.history().read(|entries| {
            entries.iter().rev().find_map(|entry| match &entry.event {
                Event::Started { incarnation, .. } if incarnation.role == *role => {
                    Some(incarnation.clone())
                }
                _ => None,
            })
        });
        let Some(incarnation) = last else {
            return String::new();
        };
        let log = self
            .directory
            .join("processes")
            .join(format!("{incarnation}.log"));
        let lines = Logs::together(log.clone()).last_lines(LAST_WORDS);
        if lines.is_empty() {
            return String::new();
        }
        let (lines, log) = (lines.join("\n  "), log.display());
        format!("\nlast output of {incarnation} ({log}):\n  {lines}")
    }

    pub(super) fn has_logged(&self, role: &RoleName, text: &str) -> bool {
        let started: Vec<Incarnation> = self.coordinator.history().read(|entries| {
            let started = entries.iter().filter_map(|entry| match &entry.event {
                Event::Started { incarnation, .. } if incarnation.role == *role => {
                    Some(incarnation.clone())
                }
                _ => None,
            });
            started.collect()
        });
        let logs = self.directory.join("processes");
        started.iter().any(|incarnation| {
            let printed = std::fs::read(logs.join(format!("{incarnation}.log")));
            printed.is_ok_and(|printed| String::from_utf8_lossy(&printed).contains(text))
        })
    }

    fn is_poll(&self, stage: &StageName) -> bool {
        let stage = self.manifest.stages.get(stage);
        stage.is_some_and(|stage| stage.is_nobodys() && stage.is_bound_to_receive())
    }

    pub(super) async fn over_calls(&self, role: &RoleName, calls: usize) -> Vec<String> {
        let history = self.coordinator.history();
        let start = history.last();
        let made = || history.tally(|tally| tally.calls(role));
        let enough = made().saturating_add(calls);
        self.coordinator
            .until(|| (made() >= enough).then_some(()))
            .await;
        self.coordinator.history().read(|entries| {
            let later = entries.partition_point(|entry| entry.seq <= start);
            entries[later..]
                .iter()
                .filter_map(|entry| match &entry.event {
                    // A global stage that is bound to a receive is only a poll.
                    Event::Stage {
                        stage,
                        message: None,
                        ..
                    } if self.is_poll(stage) => None,
                    Event::Stage { stage, message, .. } => Some(match message {
                        Some(message) => format!("{message} reached {stage}"),
                        None => format!("{stage} was reached"),
                    }),
                    Event::Delivered { message_id, .. } => Some(format!("{message_id} was delivered")),
                    Event::Deleted { receipt, .. } => Some(format!("{receipt} was deleted")),
                    Event::Exited { incarnation, .. } => Some(format!("{incarnation} exited")),
                    Event::Performed {
                        request,
                        write: true,
                        ..
                    } => Some(format!("{request} was performed")),
                    _ => None,
                })
                .collect()
        })
    }

    pub(super) fn unpassed(&self) -> Vec<String> {
        let manifest = &self.manifest;
        let awaited = self.coordinator.log().awaited_stages();
        self.coordinator.history().tally(|tally| {
            let passed: Vec<&StageName> = tally.stages().collect();
            let never = awaited.iter().filter(|stage| !passed.contains(stage));
            let told = never.filter_map(|name| {
                let stage = manifest.stages.get(name)?;
                let made = tally
                    .made()
                    .filter(|made| stage.roles.contains(&made.by.role));
                let seen = instead(stage, made.map(|made| made.shape))?;
                let Binding::Boundary { pattern, .. } = &stage.binding else {
                    return None;
                };
                let described = pattern.describe();
                Some(format!("stage `{name}` ({described}) was never reached; {seen}"))
            });
            told.collect()
        })
    }

    pub(super) fn calls(
        &self,
        role: &RoleName,
        instance: Option<u32>,
        wanted: &Wanted,
    ) -> Vec<u64> {
        self.coordinator.history().tally(|tally| {
            let made = tally.made();
            let such = made.filter(|made| {
                shape(*made, (role, instance)).is_some_and(|shape| wanted.is(shape))
            });
            let mut times: Vec<u64> = such.flat_map(|made| made.at_us.all()).collect();
            times.sort_unstable();
            times
        })
    }

    pub(super) fn respelt(
        &self,
        role: &RoleName,
        instance: Option<u32>,
        wanted: &Wanted,
    ) -> Option<Wanted> {
        self.coordinator.history().tally(|tally| {
            let made = tally
                .made()
                .filter_map(|made| shape(made, (role, instance)));
            let shapes: BTreeSet<&Shape> = made.collect();
            wanted.respelt(&Vec::from_iter(shapes))
        })
    }

    pub(super) fn no_call_like(
        &self,
        role: &RoleName,
        instance: Option<u32>,
        wanted: &Wanted,
    ) -> String {
        self.coordinator
            .history()
            .tally(|tally| none_like(tally, (role, instance), wanted))
    }
}

/// Explains a missing call by listing the most similar calls that were made.
fn none_like(tally: &Tally, by: Caller<'_>, wanted: &Wanted) -> String {
    const SHOWN: usize = 5;
    let role = by.0;
    let made = tally.made().filter_map(|made| shape(made, by));
    let nearest: Vec<String> = wanted
        .nearest(made, SHOWN)
        .into_iter()
        .map(|shape| format!("\"{shape}\""))
        .collect();
    if nearest.is_empty() {
        return format!("the {role} made no calls");
    }
    format!(
        "the {role} never called \"{wanted}\"; most similar calls: {}",
        nearest.join(", ")
    )
}

fn shape<'t>(made: Made<'t>, (role, instance): Caller<'_>) -> Option<&'t Shape> {
    let is_its =
        made.by.role == *role && instance.is_none_or(|instance| made.by.instance == instance);
    is_its.then_some(made.shape)
}

/// Returns whether a status means that the request itself is wrong, regardless of the system's
/// state.
fn says_asked_wrongly(status: u16) -> bool {
    matches!(status, 404 | 405 | 406 | 411 | 415 | 501)
}

/// Returns the entries since the latest submission of a message.
fn since_submitted<'e>(entries: &'e [Entry], message: &MessageName) -> &'e [Entry] {
    let begun = entries.iter().rposition(
        |entry| matches!(&entry.event, Event::Submitting { message: of, .. } if of == message),
    );
    &entries[begun.unwrap_or(entries.len())..]
}

/// Returns whether a fault sent a signal to a process of this role.
fn is_struck(since: &[Entry], role: &RoleName) -> bool {
    since.iter().any(|entry| {
        matches!(&entry.event, Event::Signalled { incarnation, fault: Some(_), .. }
            if incarnation.role == *role)
    })
}

/// Returns whether a fault acted on one of the client's calls.
fn is_touched(since: &[Entry]) -> bool {
    let of_client = |wanted: CallId| {
        since.iter().any(|entry| {
            matches!(&entry.event, Event::Called { call, author: Author::Client, .. } if *call == wanted)
        })
    };
    since.iter().any(|entry| match &entry.event {
        Event::Injected { call, .. } => of_client(*call),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::history::{Attribution, Text};
    use rehearsal_checker::judge::story::{Story, packer};
    use rehearsal_core::boundary::Side;
    use rehearsal_core::ids::{ConnectionId, FaultId};

    fn injected(author: Author) -> Vec<Entry> {
        let story = Story::new()
            .then(Event::Submitting {
                message: "M1".into(),
                probe: false,
            })
            .then(Event::Called {
                kind: None,
                shape: None,
                call: CallId(1),
                connection: ConnectionId(1),
                author,
                dependency: "shop".into(),
                summary: Text::default(),
                actions: vec!["POST".to_owned()].into(),
                messages: Vec::new().into(),
                attribution: Attribution::None,
                receipts: Vec::new().into(),
                content: None,
            })
            .then(Event::Injected {
                handling: rehearsal_checker::history::Handling::Dropped,
                call: CallId(1),
                side: Side::Before,
                what: "answered 503".to_owned(),
                fault: None,
            });
        story.entries()
    }

    #[test]
    fn what_the_scenario_did_to_the_clients_call_is_no_refusal_of_the_system() {
        let touched =
            |author, message: &str| is_touched(since_submitted(&injected(author), &message.into()));
        assert!(touched(Author::Client, "M1"));
        assert!(!touched(Author::Process(packer(1)), "M1"));
        assert!(!touched(Author::Client, "M2"));
    }

    #[test]
    fn whoever_is_killed_by_a_fault_owes_nobody_an_answer() {
        let signalled = |fault| Event::Signalled {
            incarnation: packer(1),
            signal: "SIGKILL".to_owned(),
            fault,
        };
        let story = injected_nothing().then(signalled(Some(FaultId(1))));
        assert!(is_struck(&story.entries(), &packer(1).role));
        assert!(!is_struck(&story.entries(), &"shop".into()));
        let ended = injected_nothing().then(signalled(None));
        assert!(!is_struck(&ended.entries(), &packer(1).role));
    }

    fn injected_nothing() -> Story {
        Story::new().then(Event::Submitting {
            message: "M1".into(),
            probe: false,
        })
    }
}
