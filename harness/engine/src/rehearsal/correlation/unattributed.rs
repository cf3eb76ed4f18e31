//! Collects traffic that could not be matched to any message.
//!
//! A few samples are kept until the rehearsal ends. Traffic that still matches no message at that
//! point is reported once per queue or route. Each report suggests a change to the manifest.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::{CorrelationRule, Dependency, Manifest, Selector};
use rehearsal_proxy::call::{Attribute, IdCandidate, MessageContent, Request};

use super::aliases::identified_messages;
use super::search;
use super::search::{IdMatch, KnownIds, Root};
use crate::rehearsal::tracking::QueueNames;

/// The number of samples that are kept for each queue, route or service.
const MAX_SAMPLES: usize = 8;

/// The kind of uncorrelated traffic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TrafficKind {
    /// A delivery from a queue.
    Delivered { queue: String },
    /// A message that a process sent to a queue.
    Sent { queue: String },
    /// An external write to an HTTP route for which the manifest has a `job` selector.
    Written { route: String },
    /// An HTTP call to a dependency that has selectors in `messages.correlate`.
    Called,
}

/// The content of a sample.
#[derive(Clone, Debug)]
pub(crate) enum SampleContent {
    Message(MessageContent),
    Request(Request),
}

/// The origin of one call or queue message, and the IDs that it may have.
pub(crate) struct Traffic {
    pub(crate) dependency: DependencyName,
    pub(crate) kind: TrafficKind,
    pub(crate) caller: String,
    pub(crate) ids: Vec<IdCandidate>,
}

/// One call or queue message that could not be correlated when it was observed.
#[derive(Clone, Debug)]
struct Sample {
    ids: Vec<IdCandidate>,
    content: SampleContent,
}

/// The uncorrelated traffic that has the same dependency and `TrafficKind`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Group {
    /// The possible IDs in each call or queue message. One of these IDs may become known later.
    all: Vec<Vec<IdCandidate>>,
    callers: BTreeSet<String>,
    samples: Vec<Sample>,
}

/// All uncorrelated traffic.
#[derive(Debug, Default)]
pub(crate) struct Unattributed {
    groups: BTreeMap<(DependencyName, TrafficKind), Group>,
    /// The dependencies with at least one call that was correlated by an ID.
    correlated: BTreeSet<DependencyName>,
}

impl Unattributed {
    pub(crate) fn record(
        &mut self,
        traffic: Traffic,
        content: impl FnOnce() -> SampleContent,
        known: &KnownIds,
    ) {
        let Traffic {
            dependency,
            kind,
            caller,
            ids,
        } = traffic;
        let group = self.groups.entry((dependency, kind)).or_default();
        group.all.push(ids.clone());
        group.callers.insert(caller);
        if group.samples.len() >= MAX_SAMPLES {
            // Early samples may only have been waiting for their job ID. They must not crowd out
            // the traffic that will be reported.
            group
                .samples
                .retain(|sample| is_uncorrelated(&sample.ids, known));
        }
        if group.samples.len() < MAX_SAMPLES {
            let content = content();
            group.samples.push(Sample { ids, content });
        }
    }

    /// Records that a call to this dependency was correlated by an ID.
    pub(super) fn mark_correlated(&mut self, dependency: &DependencyName) {
        if !self.correlated.contains(dependency) {
            self.correlated.insert(dependency.clone());
        }
    }

    /// Summarizes the traffic that is still uncorrelated.
    pub(super) fn summarize(&self, known: &KnownIds) -> Vec<TrafficSummary> {
        let mut summaries = Vec::new();
        for ((dependency, kind), group) in &self.groups {
            let count = group
                .all
                .iter()
                .filter(|ids| is_uncorrelated(ids, known))
                .count();
            // One correlated call shows that the service's selectors work.
            if count == 0 || (*kind == TrafficKind::Called && self.correlated.contains(dependency))
            {
                continue;
            }
            let uncorrelated = group
                .samples
                .iter()
                .filter(|sample| is_uncorrelated(&sample.ids, known));
            let uncorrelated: Vec<&Sample> = uncorrelated.collect();
            let matches: Vec<IdMatch> = uncorrelated
                .iter()
                .flat_map(|sample| sample.content.find_ids(known))
                .collect();
            summaries.push(TrafficSummary {
                dependency: dependency.clone(),
                kind: kind.clone(),
                count,
                callers: group.callers.iter().cloned().collect(),
                structure: uncorrelated
                    .first()
                    .map(|sample| sample.content.structure(known)),
                has_empty_sample: uncorrelated.iter().any(|sample| sample.ids.is_empty()),
                matches: search::rank(matches),
            });
        }
        // An unknown queue message is recorded twice: when it is sent and when it is delivered.
        // Report only the delivery.
        let delivered: BTreeSet<(DependencyName, String)> = summaries
            .iter()
            .filter_map(|summary| match &summary.kind {
                TrafficKind::Delivered { queue } => {
                    Some((summary.dependency.clone(), queue.clone()))
                }
                _ => None,
            })
            .collect();
        summaries.retain(|summary| match &summary.kind {
            TrafficKind::Sent { queue } => {
                !delivered.contains(&(summary.dependency.clone(), queue.clone()))
            }
            _ => true,
        });
        summaries
    }
}

fn is_uncorrelated(ids: &[IdCandidate], known: &KnownIds) -> bool {
    ids.iter()
        .all(|id| identified_messages(known, id).is_empty())
}

/// A summary of the uncorrelated traffic that has the same dependency and `TrafficKind`.
#[derive(Clone, Debug)]
pub(crate) struct TrafficSummary {
    pub(crate) dependency: DependencyName,
    pub(crate) kind: TrafficKind,
    pub(crate) count: usize,
    pub(crate) callers: Vec<String>,
    pub(crate) structure: Option<String>,
    /// Whether the selectors found no value in at least one sample.
    has_empty_sample: bool,
    pub(crate) matches: Vec<IdMatch>,
}

impl TrafficSummary {
    /// Returns whether the traffic must be recorded as an `Ambiguous` event, which makes the
    /// verdict `error`. Deliveries are always recorded, and so are writes that have no job ID.
    /// Other traffic is recorded only if it contains a known ID that the selectors missed.
    pub(super) fn is_ambiguous(&self) -> bool {
        match self.kind {
            TrafficKind::Delivered { .. } => true,
            TrafficKind::Written { .. } => self.has_empty_sample || !self.matches.is_empty(),
            TrafficKind::Sent { .. } | TrafficKind::Called => !self.matches.is_empty(),
        }
    }
}

impl SampleContent {
    fn find_ids(&self, known: &KnownIds) -> Vec<IdMatch> {
        match self {
            Self::Message(message) => {
                let body = &message.body;
                let mut matches = search::find(known, &Root::Body, body.as_bytes());
                for Attribute { name, value, .. } in &message.attributes {
                    let root = Root::Named("attribute", name.to_owned());
                    matches.extend(search::find(known, &root, value));
                }
                matches
            }
            Self::Request(request) => {
                let mut matches =
                    search::find(known, &Root::Body, &request.inner().payload().content);
                for (name, value) in request.inner().headers() {
                    let root = Root::Named("header", name.clone());
                    matches.extend(search::find(known, &root, value.as_bytes()));
                }
                matches
            }
        }
    }

    pub(crate) fn structure(&self, known: &KnownIds) -> String {
        match self {
            Self::Message(message) => {
                let body = &message.body;
                let body = search::describe_structure(known, body.as_bytes());
                let attributes: Vec<String> = message
                    .attributes
                    .iter()
                    .map(|Attribute { name, value, .. }| {
                        format!("{name}: {}", search::describe_structure(known, value))
                    })
                    .collect();
                if attributes.is_empty() {
                    body
                } else {
                    format!("{body}, with the attributes {}", attributes.join(", "))
                }
            }
            Self::Request(request) => {
                let body = search::describe_structure(known, &request.inner().payload().content);
                format!("{}: {body}", request.inner().describe())
            }
        }
    }
}

/// Explains why the manifest's selectors did not match some traffic to a message.
pub(crate) struct Diagnosis<'a> {
    manifest: &'a Manifest,
    queues: &'a QueueNames,
}

impl<'a> Diagnosis<'a> {
    pub(crate) fn new(manifest: &'a Manifest, queues: &'a QueueNames) -> Self {
        Self { manifest, queues }
    }

    /// Describes the traffic and suggests a change to the manifest.
    pub(super) fn explain(&self, summary: &TrafficSummary) -> String {
        self.describe_traffic(summary) + &self.suggest_fix(summary)
    }

    fn describe_traffic(&self, summary: &TrafficSummary) -> String {
        let TrafficSummary {
            dependency,
            kind,
            count,
            callers,
            structure,
            ..
        } = summary;
        let times = match count {
            1 => "once".to_owned(),
            count => format!("{count} times"),
        };
        let callers = callers.join(" and ");
        let mut description = match kind {
            TrafficKind::Delivered { queue } => {
                let queue = self.queue_in_manifest(dependency, queue);
                format!(
                    "queue `{dependency}/{queue}` delivered an unknown message {times} to {callers}"
                )
            }
            TrafficKind::Sent { queue } => {
                let queue = self.queue_in_manifest(dependency, queue);
                format!("{callers} sent an unknown message to queue `{dependency}/{queue}` {times}")
            }
            TrafficKind::Written { route } => {
                format!("`{dependency}` handled `{route}` for an unknown message {times}")
            }
            TrafficKind::Called => {
                format!(
                    "no call from {callers} to `{dependency}` could be correlated with a message"
                )
            }
        };
        if let Some(structure) = structure {
            description.push_str(", for example: ");
            description.push_str(structure);
        }
        description
    }

    fn suggest_fix(&self, summary: &TrafficSummary) -> String {
        let TrafficSummary {
            dependency,
            kind,
            matches,
            ..
        } = summary;
        let (key, suggestion): (String, fn(&str) -> String) = match kind {
            TrafficKind::Written { route } => {
                (format!("the `job` key of route `{route}`"), |selector| {
                    format!("job: {selector}")
                })
            }
            _ => (format!("`messages.correlate.{dependency}`"), |selector| {
                format!("[{selector}]")
            }),
        };
        let current = self.describe_selectors(summary);
        match matches.first() {
            Some(found) if found.exact => {
                let suggestion = match kind {
                    TrafficKind::Written { .. } => suggestion(&found.selector),
                    _ => format!("{dependency}: {}", suggestion(&found.selector)),
                };
                format!(
                    "; {key} {current}, but the ID {:?} of {} appears elsewhere; use `{suggestion}`",
                    found.id, found.message
                )
            }
            Some(found) => format!(
                "; {key} {current}, but the ID {:?} of {} is embedded in {}, where no selector \
                 can read it; make the system also send the ID in its own field or attribute",
                found.id, found.message, found.selector
            ),
            None => format!(
                "; {key} {current}, and the content has no known ID, even after decoding; add \
                 a selector for the job ID, or name the message in the scenario if another \
                 producer sends it"
            ),
        }
    }

    /// Describes the selectors that the manifest currently has.
    fn describe_selectors(&self, summary: &TrafficSummary) -> String {
        let messages = &self.manifest.messages;
        let selectors: Vec<String> = match &summary.kind {
            TrafficKind::Written { route } => self.route_selector(&summary.dependency, route),
            _ => match messages.correlate.get(&summary.dependency) {
                Some(CorrelationRule::Selectors(selectors)) => {
                    selectors.iter().map(Selector::to_string).collect()
                }
                Some(CorrelationRule::AnyValue) => vec!["any-value".to_owned()],
                Some(CorrelationRule::AnyBind) => vec!["any-bind".to_owned()],
                _ => Vec::new(),
            },
        };
        if selectors.is_empty() {
            "is not set".to_owned()
        } else {
            format!("is set to `{}`", selectors.join("`, `"))
        }
    }

    fn route_selector(&self, dependency: &DependencyName, name: &str) -> Vec<String> {
        let dependency = self.manifest.dependencies.get(dependency);
        let mut routes = dependency.into_iter().flat_map(Dependency::routes);
        let route = routes.find(|route| format!("{} {}", route.method, route.path) == name);
        let selector = route.and_then(|route| route.job.as_ref());
        selector.map(Selector::to_string).into_iter().collect()
    }

    fn queue_in_manifest(&self, dependency: &DependencyName, queue: &str) -> String {
        let mut names = self.queues.iter();
        names
            .find(|((owner, _), name)| owner == dependency && *name == queue)
            .map_or_else(|| queue.to_owned(), |((_, name), _)| name.clone())
    }
}
