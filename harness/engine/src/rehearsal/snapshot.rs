//! Counts all totals once the system is idle, and records both the observed and reported values.

use std::collections::BTreeMap;
use std::sync::Arc;

use rehearsal_checker::history::{CountSource, Event};
use rehearsal_checker::judge;
use rehearsal_checker::judge::{COPIES, Figure, Ledger, count, performed_writes, repeated_writes};
use rehearsal_core::ids::MessageName;
use rehearsal_manifest::built_in_totals::{
    DEAD_LETTERS, LEFT_IN_QUEUE, OUTSIDE_REPETITIONS, OUTSIDE_REQUESTS,
};
use rehearsal_manifest::{Manifest, Total};

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::error::RehearsalError;
use super::observer::Observer;
use super::operator::Operator;
use super::queue_admin::QueueAdmin;
use super::resources::Resources;

/// All totals at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The counts of each total by label. A total without labels uses the empty label.
    pub totals: BTreeMap<String, Figure>,
}

impl Snapshot {
    /// Returns the count for one label of a total, or the sum of all its labels.
    pub fn total(&self, name: &str, label: Option<&str>) -> i64 {
        let Some(figure) = self.totals.get(name) else {
            return 0;
        };
        match label {
            Some(label) => figure.get(label).copied().unwrap_or_default(),
            None => figure.values().sum(),
        }
    }
}

/// Takes snapshots of the totals and of the final state of each message.
pub(super) struct Accounting {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
    observer: Arc<Observer>,
    queues: Arc<QueueAdmin>,
    operator: Arc<Operator>,
}

impl Accounting {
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
            observer,
            queues,
            operator,
        }
    }

    pub(super) async fn take_snapshot(&self) -> Result<Snapshot, RehearsalError> {
        let mut snapshot = Snapshot::default();
        let manifest = Arc::clone(&self.manifest);
        for (name, total) in &manifest.totals {
            let figure = self.count_total(name, total).await?;
            snapshot.totals.insert(name.clone(), figure);
        }
        let (left, dead) = self.count_queues().await?;
        let outside = self.observer.evidence(performed_writes);
        for (name, value) in [
            (LEFT_IN_QUEUE, left),
            (DEAD_LETTERS, dead),
            (OUTSIDE_REQUESTS, outside),
        ] {
            snapshot
                .totals
                .insert(name.to_owned(), Figure::from([(String::new(), value)]));
        }
        self.note_exhausted().await?;
        self.note_observed().await?;
        if self.honours_keys() {
            let repetitions =
                Figure::from([(String::new(), self.observer.evidence(repeated_writes))]);
            let name = OUTSIDE_REPETITIONS.to_owned();
            snapshot.totals.insert(name, repetitions);
        }
        Ok(snapshot)
    }

    /// Returns whether any route of a service supports idempotency keys.
    fn honours_keys(&self) -> bool {
        let mut dependencies = self.manifest.dependencies.values();
        dependencies.any(|dependency| {
            let mut routes = dependency.routes().iter();
            routes.any(|route| route.key_header.is_some())
        })
    }

    async fn count_total(&self, name: &str, total: &Total) -> Result<Figure, RehearsalError> {
        let witnessed = total
            .witness
            .as_ref()
            .map(|witness| self.observer.evidence(|evidence| count(evidence, witness)));
        self.note_figure(name, total, CountSource::Witness, witnessed.as_ref());
        let claimed = match &total.claim {
            Some(claim) => Some(
                self.dependencies
                    .figure(&claim.dependency, &claim.query, None)
                    .await?,
            ),
            None => None,
        };
        self.note_figure(name, total, CountSource::Claim, claimed.as_ref());
        Ok(witnessed.or(claimed).unwrap_or_default())
    }

    fn note_figure(&self, name: &str, total: &Total, source: CountSource, figure: Option<&Figure>) {
        for (label, value) in figure.into_iter().flatten() {
            self.note(name, label, source, *value);
            self.check_label(name, total, label);
        }
    }

    /// Reports a label that the manifest does not list, because every comparison would skip it.
    fn check_label(&self, name: &str, total: &Total, label: &str) {
        if label.is_empty() || total.labels.iter().any(|known| known == label) {
            return;
        }
        self.coordinator.doubt_once(&format!(
            "the total `{name}` has a count for the unknown label `{label}`; add it to the \
             total's `labels` in the manifest"
        ));
    }

    fn note(&self, total: &str, label: &str, source: CountSource, value: i64) {
        self.coordinator.history().append(Event::Counted {
            total: total.to_owned(),
            label: (!label.is_empty()).then(|| label.to_owned()),
            source,
            value,
        });
    }

    /// Counts the messages in source and dead-letter queues, and records the counts next to the
    /// number that the history predicts.
    async fn count_queues(&self) -> Result<(i64, i64), RehearsalError> {
        let (left, dead) = self.queues.held_by_queues().await?;
        // If some deletions are uncertain, accept any count within the possible range.
        let (least, most) = self.observer.ledger(Ledger::copies_left);
        let held = left + dead;
        self.note(COPIES, "", CountSource::Witness, held.clamp(least, most));
        self.note(COPIES, "", CountSource::Claim, held);
        self.note(LEFT_IN_QUEUE, "", CountSource::Claim, left);
        self.note(DEAD_LETTERS, "", CountSource::Claim, dead);
        Ok((left, dead))
    }

    /// Records the system's data about each message that used up its attempts, for the checker. A
    /// value that cannot be read is an ambiguous observation.
    async fn note_exhausted(&self) -> Result<(), RehearsalError> {
        let attempts = self.manifest.attempts.clone();
        let Some(exhausted) = attempts.and_then(|attempts| attempts.exhausted) else {
            return Ok(());
        };
        let messages = self.observer.evidence(judge::exhausted);
        let lookup = |name: &str| self.dependencies.settings().get(name).cloned();
        let written = exhausted.limit.render(&lookup).unwrap_or_default();
        for message in messages.into_keys() {
            let Ok(limit) = written.trim().parse() else {
                self.coordinator
                    .doubt(format!("invalid attempt limit `{written}`: expected a number"));
                return Ok(());
            };
            let counted = self.on_record(exhausted.counted.as_ref(), &message).await?;
            let content = self.on_record(exhausted.content.as_ref(), &message).await?;
            let last_stage = self
                .on_record(exhausted.last_stage.as_ref(), &message)
                .await?;
            let (Some(counted), Some(content), Some(last_stage)) = (counted, content, last_stage)
            else {
                continue;
            };
            let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
            let counted = match counted.map(text) {
                None => None,
                Some(figure) => {
                    let Ok(number) = figure.trim().parse() else {
                        self.coordinator.doubt(format!(
                            "invalid attempt count {figure:?} for {message}: expected a number"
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

    /// Records the observation of each finished message, for the checker. Also checks whether the
    /// system reports an unfinished message as finished.
    async fn note_observed(&self) -> Result<(), RehearsalError> {
        let ends = self.manifest.terminal.clone();
        for (end, observed) in ends
            .iter()
            .filter_map(|(end, it)| Some((end, it.observed.as_ref()?)))
        {
            let subscriber = ends[end].subscriber;
            let subscriber = subscriber.map(|place| self.manifest.subscribers[place].name.as_str());
            let (ended, unsettled) = self.observer.ledger(|ledger| {
                let ended = ledger.ended(end);
                let mut unsettled = ledger.unsettled(subscriber);
                unsettled.retain(|message| !ended.contains(message));
                let ended: Vec<MessageName> = ended.into_iter().cloned().collect();
                (ended, unsettled.into_iter().cloned().collect::<Vec<_>>())
            });
            let observation = &observed.observation;
            let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
            for message in ended {
                if let Some(value) = self.on_record(Some(observation), &message).await? {
                    self.coordinator.history().append(Event::Observed {
                        message,
                        end: end.clone(),
                        observation: observation.clone(),
                        value: value.map(text),
                    });
                }
            }
            for message in unsettled {
                let value = self.on_record(Some(observation), &message).await?;
                let value = value.flatten().map(text);
                if observed.reads.is_some() && observed.is_met_by(value.as_deref()) {
                    self.coordinator.doubt_once(&format!(
                        "the system reports that {message} finished (`{observation}` is {:?}), \
                         but the message never reached the stage `{}`; check the pattern of \
                         that stage",
                        value.unwrap_or_default(),
                        ends[end].stage
                    ));
                }
            }
        }
        Ok(())
    }

    /// Reads one observation. The outer `None` means that reading it failed.
    async fn on_record(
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
                self.coordinator.doubt(format!(
                    "cannot read the observation `{observation}` of {message}: {error}"
                ));
                Ok(None)
            }
        }
    }
}
