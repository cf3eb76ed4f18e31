//! Read-only queries on the history and the process logs of a rehearsal.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use rehearsal_checker::check::{Account, Evidence, Ledger, count_each};
use rehearsal_checker::history::{CallGroup, Entry, Event, Tally};
use rehearsal_core::evidence::RejectionCause;
use rehearsal_core::ids::{
    CallId, Caller, DependencyName, Incarnation, MessageName, RoleName, StageName,
};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::built_in_totals::{EXTERNAL_REPETITIONS, EXTERNAL_REQUESTS};
use rehearsal_manifest::protocol::CallPattern;
use rehearsal_manifest::similar_calls_hint;
use rehearsal_manifest::{Manifest, StageTrigger};
use rehearsal_process::Logs;

use super::coordinator::{Coordinator, Payloads, ServiceRequest};
use super::messages::Contents;
use super::plan::Plan;
use super::resources::Resources;

/// A role, and optionally the number of one of its instances.
type ProcessFilter<'a> = (&'a RoleName, Option<u32>);

/// The number of log lines that are shown when a process fails.
const OUTPUT_TAIL_LINES: usize = 10;

/// Answers questions about what has happened so far.
pub struct Observer {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    contents: Arc<Contents>,
    directory: PathBuf,
    ledger: Mutex<Ledger>,
    stop_expected: bool,
}

impl Observer {
    pub(super) fn new(resources: &Resources, plan: &Plan) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            coordinator: resources.coordinator.clone(),
            contents: Arc::clone(&resources.contents),
            directory: resources.directory.clone(),
            ledger: Mutex::default(),
            stop_expected: plan.stop_expected(),
        }
    }

    pub(super) fn evidence<T>(&self, f: impl FnOnce(Evidence<'_>) -> T) -> T {
        let manifest = &*self.manifest;
        self.coordinator
            .history()
            .read(|entries| f(Evidence { manifest, entries }))
    }

    /// Calls `f` with the [`Ledger`], which summarizes what has happened to each message so far.
    pub fn ledger<T>(&self, f: impl FnOnce(&Ledger) -> T) -> T {
        let mut ledger = self.ledger.lock().unwrap_or_else(PoisonError::into_inner);
        self.evidence(|evidence| ledger.catch_up(evidence));
        f(&ledger)
    }

    /// Calls `f` with the history so far and the [`Ledger`] that summarizes it.
    pub fn with_ledger<T>(&self, f: impl FnOnce(Evidence<'_>, &Ledger) -> T) -> T {
        let mut ledger = self.ledger.lock().unwrap_or_else(PoisonError::into_inner);
        self.evidence(|evidence| {
            ledger.catch_up(evidence);
            f(evidence, &ledger)
        })
    }

    /// Returns the job ID that the client received for a message. If the client received none,
    /// returns an ID that the harness saw in the traffic. For a message that the harness enqueued
    /// itself, that is its `MessageId`.
    pub fn job_of(&self, message: &MessageName) -> Option<String> {
        let history = self.coordinator.history();
        history.tally(|tally| tally.job(message).map(ToString::to_string))
    }

    pub fn payloads(&self) -> &Payloads {
        self.coordinator.payloads()
    }

    /// Returns the requests that the system sent to `service`, or `None` if they were not all kept.
    pub fn requests(&self, service: &DependencyName) -> Option<Vec<ServiceRequest>> {
        let mut requests = self.payloads().requests(service)?;
        // A request can be sent before the harness knows its job ID.
        for request in requests.iter_mut().filter(|one| one.messages.is_empty()) {
            let messages = self.coordinator.messages();
            request.messages = messages.messages_of_call(&request.call, None);
        }
        Some(requests)
    }

    /// Returns each incarnation that was started, oldest first, with the path of its flushed log.
    pub fn logs(&self) -> Vec<(Incarnation, PathBuf)> {
        let directory = self.directory.join("processes");
        let logs: Vec<_> = self.coordinator.history().read(|entries| {
            let started = entries.iter().filter_map(|entry| match &entry.event {
                Event::Started { incarnation, .. } => Some(incarnation),
                _ => None,
            });
            started
                .map(|process| (process.clone(), directory.join(format!("{process}.log"))))
                .collect()
        });
        for (_, log) in &logs {
            // Output that is still in its pipe could hold the exception that fails a job.
            rehearsal_process::flush_log(log);
        }
        logs
    }

    /// Returns a description if the consumers have stopped and the scenario did not expect that.
    pub fn unexpected_stop(&self) -> Option<String> {
        if self.stop_expected {
            return None;
        }
        let stop = self.coordinator.processes().consumer_stop()?;
        Some(format!("{stop}, which the scenario did not expect"))
    }

    /// Returns whether nothing relevant happened after history entry `since`. Calls, replies,
    /// scenario steps and connection events are ignored.
    pub(super) fn unchanged_since(&self, since: u64) -> bool {
        self.coordinator.history().read(|entries| {
            entries
                .iter()
                .rev()
                .take_while(|entry| entry.seq > since)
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

    pub(super) fn active_faults(&self) -> Vec<String> {
        let mut faults = self.coordinator.outages().active_outages();
        faults.extend(self.coordinator.pending_work().active_interventions());
        faults
    }

    /// Returns how much each of `messages` contributes to the total called `name`. Returns `None`
    /// if the harness does not count that total itself.
    pub fn total_of_each(&self, name: &str, messages: &[MessageName]) -> Option<Vec<i64>> {
        let count_in_accounts = |f: fn(&Account) -> usize| {
            self.ledger(|ledger| {
                let count = |message| ledger.accounts.get(message).map_or(0, f);
                let counts = messages.iter().map(count);
                counts
                    .map(|count| i64::try_from(count).unwrap_or(i64::MAX))
                    .collect()
            })
        };
        match name {
            EXTERNAL_REQUESTS => return Some(count_in_accounts(|account| account.writes.len())),
            EXTERNAL_REPETITIONS => {
                return Some(count_in_accounts(|account| {
                    account.deduplicated_writes.len()
                }));
            }
            _ => {}
        }
        let observed = self.manifest.totals.get(name)?.observed.as_ref()?;
        let each = self.evidence(|evidence| count_each(evidence, observed));
        let count = |message| each.get(message).map_or(0, |count| count.values().sum());
        Some(messages.iter().map(count).collect())
    }

    /// Returns the way in which `message` is submitted.
    pub fn submit_of(&self, message: &MessageName) -> &rehearsal_manifest::Submit {
        self.manifest
            .messages
            .submit_of(self.contents.kind(message).as_deref())
    }

    /// Returns why the system gave no job ID when `message` was last submitted. `status` is the
    /// HTTP status of the reply, or `None` if there was none.
    pub fn rejection_cause(&self, message: &MessageName, status: Option<u16>) -> RejectionCause {
        let submit = self.submit_of(message);
        if submit.command().is_some() && status.is_none() {
            // A command does not say why it failed, so any earlier fault may be the cause.
            let history = self.coordinator.history();
            return if history.read(|entries| entries.iter().any(is_disturbance)) {
                RejectionCause::Scenario
            } else {
                RejectionCause::Command
            };
        }
        let role = submit.role();
        let (call_affected, signaled, accepted) = self.coordinator.history().read(|entries| {
            let since = since_submitted(entries, message);
            (
                was_client_call_affected(since),
                role.is_some_and(|role| was_signaled(since, role)),
                entries
                    .iter()
                    .any(|entry| matches!(entry.event, Event::Accepted { .. })),
            )
        });
        // Killing a process also fails requests that the fault did not target.
        if call_affected || (signaled && status.is_none()) {
            RejectionCause::Scenario
        } else if status.is_some_and(|status| (200..300).contains(&status)) {
            RejectionCause::Manifest
        } else if !accepted && status.is_some_and(is_malformed_request) {
            RejectionCause::Request
        } else if status.is_none()
            && let Some(role) = role
            && self.coordinator.pending_work().is_held(role)
        {
            RejectionCause::Harness
        } else {
            RejectionCause::System
        }
    }

    /// Returns the ID of each queue message that was sent for `message`, oldest first. Those in
    /// an output queue are left out.
    pub(super) fn queue_message_ids(&self, message: &MessageName) -> Vec<String> {
        let is_output = |queue: &str| {
            let found = self.manifest.find_queue(None, queue);
            found.is_some_and(|(dependency, name)| self.manifest.is_output_queue(dependency, name))
        };
        let mut message_ids: Vec<String> = self.coordinator.history().read(|entries| {
            let sent = entries.iter().filter_map(|entry| match &entry.event {
                Event::Sent {
                    message_id, queue, ..
                } if !is_output(queue) => Some(message_id.to_string()),
                _ => None,
            });
            sent.collect()
        });
        // This needs the coordinator's lock, whose holders append to the history. Taking it inside
        // `read` could deadlock.
        message_ids.retain(|id| self.coordinator.messages().identifies(id, message));
        message_ids
    }

    /// Returns the warnings so far, including those from the checks that ran before the rehearsal
    /// started.
    pub fn warnings(&self) -> Vec<String> {
        self.coordinator.history().read(|entries| {
            let warnings = entries.iter().filter_map(|entry| match &entry.event {
                Event::Warned { warning } => Some(warning.clone()),
                _ => None,
            });
            warnings.collect()
        })
    }

    /// Returns the captured value `name` from the last time `message` reached `stage`.
    pub fn captured(&self, message: &MessageName, stage: &StageName, name: &str) -> Option<String> {
        let history = self.coordinator.history();
        let last = history.tally(|tally| tally.last_hit(message, stage));
        history.read(|entries| {
            let index = entries.partition_point(|entry| entry.seq < last);
            match &entries.get(index)?.event {
                Event::Stage { captured, .. } if last > 0 => captured.get(name).cloned(),
                _ => None,
            }
        })
    }

    /// Returns the log path and last output lines of the role's newest process. The text starts
    /// with a newline, or is empty if the process printed nothing.
    pub fn output_tail(&self, role: &RoleName) -> String {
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
        let lines = Logs::combined(log.clone()).last_lines(OUTPUT_TAIL_LINES);
        if lines.is_empty() {
            return String::new();
        }
        let lines = lines.join("\n  ");
        let log = log.display();
        format!("\nlast output of {incarnation} ({log}):\n  {lines}")
    }

    /// Returns whether any incarnation of a role has printed this text.
    pub fn has_logged(&self, role: &RoleName, text: &str) -> bool {
        self.output_of(role).contains(text)
    }

    /// Returns all that the incarnations of a role have printed.
    pub fn output_of(&self, role: &RoleName) -> String {
        let logs = self.logs().into_iter();
        let printed: Vec<Vec<u8>> = logs
            .filter(|(process, _)| process.role == *role)
            .flat_map(|(_, log)| std::fs::read(log))
            .collect();
        String::from_utf8_lossy(&printed.join(&b'\n')).into_owned()
    }

    fn is_poll(&self, stage: &StageName) -> bool {
        let stage = self.manifest.stages.get(stage);
        stage.is_some_and(|stage| stage.is_global() && stage.is_bound_to_receive())
    }

    /// Waits until `role` has made `calls` more calls. Returns a description of each stage hit,
    /// delivery, deletion, exit and external write that happened in the meantime.
    pub async fn events_during_calls(&self, role: &RoleName, calls: usize) -> Vec<String> {
        let history = self.coordinator.history();
        let start = history.last();
        let count = || history.tally(|tally| tally.calls(role));
        let target = count().saturating_add(calls);
        self.coordinator
            .wait_until(|| (count() >= target).then_some(()))
            .await;
        self.coordinator.history().read(|entries| {
            let later = entries.partition_point(|entry| entry.seq <= start);
            entries[later..]
                .iter()
                .filter_map(|entry| match &entry.event {
                    // Ignore a stage that every poll reaches. Reaching such a stage does not mean
                    // that the system worked on a message.
                    Event::Stage {
                        stage,
                        message: None,
                        ..
                    } if self.is_poll(stage) => None,
                    Event::Stage { stage, message, .. } => Some(match message {
                        Some(message) => format!("{message} reached {stage}"),
                        None => format!("{stage} was reached"),
                    }),
                    Event::Delivered { message_id, .. } => {
                        Some(format!("{message_id} was delivered"))
                    }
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

    /// Describes each unreached stage that a fault targets, and lists the most similar calls.
    pub fn unreached_stages(&self) -> Vec<String> {
        let manifest = &self.manifest;
        let awaited = self.coordinator.log().awaited_stages();
        self.coordinator.history().tally(|tally| {
            let reached: Vec<&StageName> = tally.stages().collect();
            let unreached = awaited.iter().filter(|stage| !reached.contains(stage));
            let descriptions = unreached.filter_map(|name| {
                let stage = manifest.stages.get(name)?;
                let calls_made = tally
                    .call_groups()
                    .filter(|calls_made| stage.roles.contains(&calls_made.caller.role));
                let similar =
                    similar_calls_hint(stage, calls_made.map(|calls_made| calls_made.normalized))?;
                let StageTrigger::Call { pattern, .. } = &stage.trigger else {
                    return None;
                };
                let described = pattern.describe();
                Some(format!(
                    "stage `{name}` ({described}) was never reached; {similar}"
                ))
            });
            descriptions.collect()
        })
    }

    /// Returns the times at which a process made calls that match `pattern`, in microseconds since
    /// the rehearsal began.
    pub fn call_times(
        &self,
        role: &RoleName,
        instance: Option<u32>,
        pattern: &CallPattern,
    ) -> Vec<u64> {
        self.coordinator.history().tally(|tally| {
            let calls_made = tally.call_groups();
            let matching = calls_made.filter(|calls_made| {
                normalized_if_matches(*calls_made, (role, instance))
                    .is_some_and(|normalized| pattern.matches(normalized))
            });
            let mut times: Vec<u64> = matching
                .flat_map(|calls_made| calls_made.at_us.all())
                .collect();
            times.sort_unstable();
            times
        })
    }

    /// Suggests a corrected pattern if `pattern` seems to contain a typo.
    pub fn suggest_pattern(
        &self,
        role: &RoleName,
        instance: Option<u32>,
        pattern: &CallPattern,
    ) -> Option<CallPattern> {
        self.coordinator.history().tally(|tally| {
            let calls_made = tally
                .call_groups()
                .filter_map(|calls_made| normalized_if_matches(calls_made, (role, instance)));
            let calls: BTreeSet<&NormalizedCall> = calls_made.collect();
            pattern.correct_typo(&Vec::from_iter(calls))
        })
    }

    /// Explains that no call matched `pattern`, and lists the process's most similar calls.
    pub fn describe_missing_call(
        &self,
        role: &RoleName,
        instance: Option<u32>,
        pattern: &CallPattern,
    ) -> String {
        self.coordinator
            .history()
            .tally(|tally| describe_similar_calls(tally, (role, instance), pattern))
    }
}

/// Explains that no call matched `pattern`, and lists the most similar calls that were made.
fn describe_similar_calls(
    tally: &Tally,
    filter: ProcessFilter<'_>,
    pattern: &CallPattern,
) -> String {
    const MAX_SUGGESTIONS: usize = 5;
    let role = filter.0;
    let calls_made = tally
        .call_groups()
        .filter_map(|calls_made| normalized_if_matches(calls_made, filter));
    let nearest: Vec<String> = pattern
        .nearest(calls_made, MAX_SUGGESTIONS)
        .into_iter()
        .map(|normalized| format!("\"{normalized}\""))
        .collect();
    if nearest.is_empty() {
        return format!("the {role} made no calls");
    }
    format!(
        "the {role} never called \"{pattern}\"; most similar calls: {}",
        nearest.join(", ")
    )
}

fn normalized_if_matches<'t>(
    calls_made: CallGroup<'t>,
    (role, instance): ProcessFilter<'_>,
) -> Option<&'t NormalizedCall> {
    let is_match = calls_made.caller.role == *role
        && instance.is_none_or(|instance| calls_made.caller.instance == instance);
    is_match.then_some(calls_made.normalized)
}

/// Returns whether a status means that the request itself is wrong, regardless of the system's
/// state.
fn is_malformed_request(status: u16) -> bool {
    matches!(status, 404 | 405 | 406 | 411 | 415 | 501)
}

/// Returns the entries since the latest submission of a message.
fn since_submitted<'e>(entries: &'e [Entry], message: &MessageName) -> &'e [Entry] {
    let start = entries.iter().rposition(
        |entry| matches!(&entry.event, Event::Submitting { message: submitted, .. } if submitted == message),
    );
    &entries[start.unwrap_or(entries.len())..]
}

/// Returns whether `entry` shows that a fault has acted on the system.
fn is_disturbance(entry: &Entry) -> bool {
    matches!(
        entry.event,
        Event::Triggered { .. }
            | Event::Confirmed { .. }
            | Event::Injected { .. }
            | Event::Partitioned { .. }
            | Event::Signaled { fault: Some(_), .. }
    )
}

/// Returns whether a fault sent a signal to a process of this role.
fn was_signaled(since: &[Entry], role: &RoleName) -> bool {
    since.iter().any(|entry| {
        matches!(&entry.event, Event::Signaled { incarnation, fault: Some(_), .. }
            if incarnation.role == *role)
    })
}

/// Returns whether a fault was injected into one of the client's calls.
fn was_client_call_affected(since: &[Entry]) -> bool {
    let is_client_call = |call_id: CallId| {
        since.iter().any(|entry| {
            matches!(&entry.event, Event::Called { call, caller: Caller::Client, .. } if *call == call_id)
        })
    };
    since.iter().any(|entry| match &entry.event {
        Event::Injected { call, .. } => is_client_call(*call),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::check::story::{HistoryBuilder, packer};
    use rehearsal_checker::history::{Attribution, Text};
    use rehearsal_core::call::Side;
    use rehearsal_core::ids::{ConnectionId, FaultId};

    fn injected(caller: Caller) -> Vec<Entry> {
        let story = HistoryBuilder::new()
            .then(Event::Submitting {
                message: "M1".into(),
                probe: false,
            })
            .then(Event::Called {
                kind: None,
                normalized: None,
                call: CallId(1),
                connection: ConnectionId(1),
                caller,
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
                description: "answered 503".to_owned(),
                fault: None,
            });
        story.entries()
    }

    #[test]
    fn detects_fault_on_client_call() {
        let call_affected = |caller, message: &str| {
            was_client_call_affected(since_submitted(&injected(caller), &message.into()))
        };
        assert!(call_affected(Caller::Client, "M1"));
        assert!(!call_affected(Caller::Process(packer(1)), "M1"));
        assert!(!call_affected(Caller::Client, "M2"));
    }

    #[test]
    fn detects_signal_from_fault() {
        let signaled = |fault| Event::Signaled {
            incarnation: packer(1),
            signal: "SIGKILL".to_owned(),
            fault,
        };
        let story = submitting_story().then(signaled(Some(FaultId(1))));
        assert!(was_signaled(&story.entries(), &packer(1).role));
        assert!(!was_signaled(&story.entries(), &"shop".into()));
        let ended = submitting_story().then(signaled(None));
        assert!(!was_signaled(&ended.entries(), &packer(1).role));
    }

    fn submitting_story() -> HistoryBuilder {
        HistoryBuilder::new().then(Event::Submitting {
            message: "M1".into(),
            probe: false,
        })
    }
}
