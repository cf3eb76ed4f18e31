//! Computes the value of every total once the system is idle. Records both the value that the
//! harness observed and the value that the system reports.

use std::collections::BTreeMap;
use std::sync::Arc;

use rehearsal_checker::check;
use rehearsal_checker::check::{
    Ledger, QUEUE_MESSAGES, TotalValues, count, performed_writes, repeated_writes,
};
use rehearsal_checker::history::{CountSource, Event};
use rehearsal_core::ids::MessageName;
use rehearsal_manifest::built_in_totals::{
    DEAD_LETTERS, EXTERNAL_REPETITIONS, EXTERNAL_REQUESTS, LEFT_IN_QUEUE,
};
use rehearsal_manifest::{Manifest, Total};

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::error::RehearsalError;
use super::observer::Observer;
use super::operator::Operator;
use super::processes::Processes;
use super::queue_admin::{QueueAdmin, QueueTotals};
use super::resources::Resources;

/// The values of all totals at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The counts of each total, keyed by label. A total without labels has one count, whose key is
    /// the empty string.
    pub totals: BTreeMap<String, TotalValues>,
    /// The number of messages in each queue, by its name in the manifest.
    pub queues: BTreeMap<String, i64>,
}

impl Snapshot {
    /// Returns a total's count for `label`. If `label` is `None`, returns the sum of the counts for
    /// all labels.
    pub fn total(&self, name: &str, label: Option<&str>) -> i64 {
        let Some(counts) = self.totals.get(name) else {
            return 0;
        };
        match label {
            Some(label) => counts.get(label).copied().unwrap_or_default(),
            None => counts.values().sum(),
        }
    }
}

/// Takes snapshots of the totals and of the final state of each message.
pub(super) struct Snapshotter {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
    processes: Processes,
    observer: Arc<Observer>,
    queues: Arc<QueueAdmin>,
    operator: Arc<Operator>,
}

impl Snapshotter {
    pub(super) fn new(
        resources: &Resources,
        observer: Arc<Observer>,
        queues: Arc<QueueAdmin>,
        operator: Arc<Operator>,
    ) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            coordinator: resources.coordinator.clone(),
            dependencies: Arc::clone(&resources.dependencies),
            processes: resources.processes.clone(),
            observer,
            queues,
            operator,
        }
    }

    pub(super) async fn take_snapshot(&self) -> Result<Snapshot, RehearsalError> {
        let mut snapshot = Snapshot::default();
        let manifest = Arc::clone(&self.manifest);
        for (name, total) in &manifest.totals {
            let counts = self.count_total(name, total).await?;
            snapshot.totals.insert(name.clone(), counts);
        }
        let queues = self.count_queues().await?;
        snapshot.queues = queues.by_queue;
        let external_writes = self.observer.evidence(performed_writes);
        for (name, value) in [
            (LEFT_IN_QUEUE, queues.left),
            (DEAD_LETTERS, queues.dead),
            (EXTERNAL_REQUESTS, external_writes),
        ] {
            snapshot
                .totals
                .insert(name.to_owned(), TotalValues::from([(String::new(), value)]));
        }
        self.record_exhausted().await?;
        self.record_observations().await?;
        if self.can_deduplicate() {
            let repetitions =
                TotalValues::from([(String::new(), self.observer.evidence(repeated_writes))]);
            let name = EXTERNAL_REPETITIONS.to_owned();
            snapshot.totals.insert(name, repetitions);
        }
        Ok(snapshot)
    }

    /// Returns whether any route of a service supports idempotency keys or idempotent methods.
    fn can_deduplicate(&self) -> bool {
        let mut dependencies = self.manifest.dependencies.values();
        dependencies.any(|dependency| {
            let mut routes = dependency.routes().iter();
            routes.any(|route| {
                route.key_header.is_some()
                    || route.may_write() && matches!(route.method.as_str(), "PUT" | "DELETE" | "*")
            })
        })
    }

    async fn count_total(&self, name: &str, total: &Total) -> Result<TotalValues, RehearsalError> {
        let observed_counts = total
            .observed
            .as_ref()
            .map(|observed| self.observer.evidence(|evidence| count(evidence, observed)));
        self.record_counts(name, total, CountSource::Observed, observed_counts.as_ref());
        let reported_counts = match &total.reported {
            Some(reported) => Some(
                self.dependencies
                    .query_counts(&reported.dependency, &reported.query, None)
                    .await?,
            ),
            None => None,
        };
        self.record_counts(name, total, CountSource::Reported, reported_counts.as_ref());
        Ok(observed_counts.or(reported_counts).unwrap_or_default())
    }

    fn record_counts(
        &self,
        name: &str,
        total: &Total,
        source: CountSource,
        counts: Option<&TotalValues>,
    ) {
        for (label, value) in counts.into_iter().flatten() {
            self.record_count(name, label, source, *value);
            self.check_label(name, total, label);
        }
    }

    /// Records an `Ambiguous` event if the manifest does not list `label` for this total. Without
    /// the event, the count for that label would be silently ignored.
    fn check_label(&self, name: &str, total: &Total, label: &str) {
        if label.is_empty() || total.labels.iter().any(|known| known == label) {
            return;
        }
        self.coordinator.record_ambiguous_once(&format!(
            "the total `{name}` has a count for the unknown label `{label}`; add it to the \
             total's `labels` in the manifest"
        ));
    }

    fn record_count(&self, total: &str, label: &str, source: CountSource, value: i64) {
        self.coordinator.history().append(Event::Counted {
            total: total.to_owned(),
            label: (!label.is_empty()).then(|| label.to_owned()),
            source,
            value,
        });
    }

    /// Counts the messages in the queues. Records these counts, and also the number of messages
    /// that the history predicts.
    async fn count_queues(&self) -> Result<QueueTotals, RehearsalError> {
        let queues = self.queues.count_messages().await?;
        // The harness cannot always tell whether a deletion took effect, so the history predicts a
        // range. Accept any count within that range.
        let (min, max) = self.observer.ledger(Ledger::remaining_queue_messages);
        let held = queues.all();
        self.record_count(
            QUEUE_MESSAGES,
            "",
            CountSource::Observed,
            held.clamp(min, max),
        );
        self.record_count(QUEUE_MESSAGES, "", CountSource::Reported, held);
        self.record_count(LEFT_IN_QUEUE, "", CountSource::Reported, queues.left);
        self.record_count(DEAD_LETTERS, "", CountSource::Reported, queues.dead);
        Ok(queues)
    }

    /// Records the stored data of each message that used up its attempts. If a value cannot be
    /// read, records an `Ambiguous` event.
    async fn record_exhausted(&self) -> Result<(), RehearsalError> {
        let attempts = self.manifest.attempts.clone();
        let Some(exhausted) = attempts.and_then(|attempts| attempts.exhausted) else {
            return Ok(());
        };
        let messages = self.observer.evidence(check::exhausted);
        for (message, at) in messages {
            let process = self.coordinator.history().read(|entries| {
                match &entries
                    .get(entries.partition_point(|entry| entry.seq < at))?
                    .event
                {
                    Event::Stage { incarnation, .. } => Some(incarnation.clone()),
                    _ => None,
                }
            });
            let raw_limit = self
                .processes
                .render_for(&exhausted.limit, process.as_ref());
            let Ok(limit) = raw_limit.trim().parse() else {
                self.coordinator.record_ambiguous(format!(
                    "invalid attempt limit `{raw_limit}`: expected a number"
                ));
                return Ok(());
            };
            let counted = self
                .read_observation(exhausted.counted.as_ref(), &message)
                .await?;
            let content = self
                .read_observation(exhausted.content.as_ref(), &message)
                .await?;
            let last_stage = self
                .read_observation(exhausted.last_stage.as_ref(), &message)
                .await?;
            let (Some(counted), Some(content), Some(last_stage)) = (counted, content, last_stage)
            else {
                continue;
            };
            let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
            let counted = match counted.map(text) {
                None => None,
                Some(raw) => {
                    let Ok(number) = raw.trim().parse() else {
                        self.coordinator.record_ambiguous(format!(
                            "invalid attempt count {raw:?} for {message}: expected a number"
                        ));
                        continue;
                    };
                    Some(number)
                }
            };
            let history = self.coordinator.history();
            history.append(Event::Exhausted {
                limit,
                counted,
                content: content.map(|content| history.blob(&content).into()),
                last_stage: last_stage.map(text),
                message,
            });
        }
        Ok(())
    }

    /// Records each finished message's stored value, using its terminal state's observation.
    /// If the system reports a finish that the harness never saw, records an `Ambiguous` event.
    async fn record_observations(&self) -> Result<(), RehearsalError> {
        let terminal_states = self.manifest.terminal.clone();
        for (state, expectation) in terminal_states
            .iter()
            .filter_map(|(state, terminal)| Some((state, terminal.expectation.as_ref()?)))
        {
            let subscriber = terminal_states[state].subscriber;
            let subscriber = subscriber.map(|index| self.manifest.subscribers[index].name.as_str());
            let (finished, unsettled) = self.observer.ledger(|ledger| {
                let finished = ledger.finished_as(state);
                let mut unsettled = ledger.unsettled(subscriber);
                unsettled.retain(|message| !finished.contains(message));
                let finished: Vec<MessageName> = finished.into_iter().cloned().collect();
                (finished, unsettled.into_iter().cloned().collect::<Vec<_>>())
            });
            let observation = &expectation.observation;
            let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
            for message in finished {
                if let Some(value) = self.read_observation(Some(observation), &message).await? {
                    self.coordinator.history().append(Event::Observed {
                        message,
                        terminal: state.clone(),
                        observation: observation.clone(),
                        value: value.map(text),
                    });
                }
            }
            for message in unsettled {
                let value = self.read_observation(Some(observation), &message).await?;
                let value = value.flatten().map(text);
                if expectation.expected.is_some() && expectation.is_met_by(value.as_deref()) {
                    self.coordinator.record_ambiguous_once(&format!(
                        "the system reports that {message} finished (`{observation}` is {:?}), \
                         but the message never reached the stage `{}`; check the pattern of \
                         that stage",
                        value.unwrap_or_default(),
                        terminal_states[state].stage
                    ));
                }
            }
        }
        Ok(())
    }

    /// Reads one of the manifest's observations for `message`. Returns `Ok(None)` if the read
    /// failed, and `Ok(Some(None))` if there is no value.
    async fn read_observation(
        &self,
        observation: Option<&String>,
        message: &MessageName,
    ) -> Result<Option<Option<Vec<u8>>>, RehearsalError> {
        let Some(observation) = observation else {
            return Ok(Some(None));
        };
        match self.operator.observe(observation, message).await? {
            Ok(value) => Ok(Some(value)),
            Err(error) => {
                self.coordinator.record_ambiguous(format!(
                    "cannot read the observation `{observation}` of {message}: {error}"
                ));
                Ok(None)
            }
        }
    }
}
