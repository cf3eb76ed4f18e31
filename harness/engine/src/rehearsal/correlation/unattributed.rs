//! Traffic that could not be correlated with any message.
//!
//! Samples are kept until the rehearsal ends. Any traffic that is still uncorrelated then is
//! reported once per queue or route, along with the manifest change that would fix it.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::lookup;
use rehearsal_manifest::{Dependency, Manifest, Place, Recognise};
use rehearsal_proxy::call::{IdCandidate, Request};
use serde_json::Value;

use super::aliases::meanings;
use super::search;
use super::search::{Find, KnownIds, Root};
use crate::rehearsal::tracking::QueueNames;

/// The number of samples that are kept for each kind.
const MOST_SAMPLES: usize = 8;

/// The kind of uncorrelated traffic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sighting {
    /// A delivery from a queue.
    Delivered { queue: String },
    /// A send to a queue.
    Sent { queue: String },
    /// A write to a route that has a `job` selector.
    Written { route: String },
    /// An HTTP call to a dependency that has selectors in `messages.correlate`.
    Called,
}

/// The content of a sample.
#[derive(Clone, Debug)]
pub(crate) enum Content {
    Message(Value),
    Request(Request),
}

/// One call or queue message that could not be correlated when it was observed.
#[derive(Clone, Debug)]
struct Sample {
    ids: Vec<IdCandidate>,
    content: Content,
}

/// All traffic of one kind on one dependency.
#[derive(Clone, Debug, Default)]
pub(crate) struct Group {
    /// The candidate IDs of each item, which may still correlate it later.
    all: Vec<Vec<IdCandidate>>,
    who: BTreeSet<String>,
    samples: Vec<Sample>,
}

/// All uncorrelated traffic.
#[derive(Debug, Default)]
pub(crate) struct Unattributed {
    groups: BTreeMap<(DependencyName, Sighting), Group>,
    /// The dependencies with at least one call that was correlated by an ID.
    named: BTreeSet<DependencyName>,
}

impl Unattributed {
    pub(crate) fn note(
        &mut self,
        (dependency, kind): (DependencyName, Sighting),
        who: String,
        ids: Vec<IdCandidate>,
        content: impl FnOnce() -> Content,
        known: &KnownIds,
    ) {
        let group = self.groups.entry((dependency, kind)).or_default();
        group.all.push(ids.clone());
        group.who.insert(who);
        if group.samples.len() >= MOST_SAMPLES {
            group
                .samples
                .retain(|sample| is_unnamed(&sample.ids, known));
        }
        if group.samples.len() < MOST_SAMPLES {
            let content = content();
            group.samples.push(Sample { ids, content });
        }
    }

    /// Records that a call to this dependency was correlated by an ID.
    pub(super) fn note_named(&mut self, dependency: &DependencyName) {
        if !self.named.contains(dependency) {
            self.named.insert(dependency.clone());
        }
    }

    /// Summarizes the traffic that is still uncorrelated.
    pub(super) fn told(&self, known: &KnownIds) -> Vec<Telling> {
        let mut told = Vec::new();
        for ((dependency, kind), group) in &self.groups {
            let count = group
                .all
                .iter()
                .filter(|ids| is_unnamed(ids, known))
                .count();
            if count == 0 || (*kind == Sighting::Called && self.named.contains(dependency)) {
                continue;
            }
            let open = group
                .samples
                .iter()
                .filter(|sample| is_unnamed(&sample.ids, known));
            let open: Vec<&Sample> = open.collect();
            let finds: Vec<Find> = open
                .iter()
                .flat_map(|sample| sample.content.finds(known))
                .collect();
            told.push(Telling {
                dependency: dependency.clone(),
                kind: kind.clone(),
                count,
                who: group.who.iter().cloned().collect(),
                shape: open.first().map(|sample| sample.content.shape(known)),
                unread: open.iter().any(|sample| sample.ids.is_empty()),
                finds: search::ranked(finds),
            });
        }
        // A delivered queue message was also sent. Report it only once.
        let delivered: BTreeSet<(DependencyName, String)> = told
            .iter()
            .filter_map(|telling| match &telling.kind {
                Sighting::Delivered { queue } => Some((telling.dependency.clone(), queue.clone())),
                _ => None,
            })
            .collect();
        told.retain(|telling| match &telling.kind {
            Sighting::Sent { queue } => {
                !delivered.contains(&(telling.dependency.clone(), queue.clone()))
            }
            _ => true,
        });
        told
    }
}

fn is_unnamed(ids: &[IdCandidate], known: &KnownIds) -> bool {
    ids.iter().all(|id| meanings(known, id).is_empty())
}

/// A summary of one group of uncorrelated traffic.
#[derive(Clone, Debug)]
pub(crate) struct Telling {
    pub(crate) dependency: DependencyName,
    pub(crate) kind: Sighting,
    pub(crate) count: usize,
    pub(crate) who: Vec<String>,
    pub(crate) shape: Option<String>,
    /// Whether the manifest's selectors found no value in some sample.
    unread: bool,
    pub(crate) finds: Vec<Find>,
}

impl Telling {
    /// Returns whether this makes the verdict an error. Deliveries and writes without a job ID
    /// always do. Other traffic does only if a known ID was found in an unexpected place.
    pub(super) fn is_doubt(&self) -> bool {
        match self.kind {
            Sighting::Delivered { .. } => true,
            Sighting::Written { .. } => self.unread || !self.finds.is_empty(),
            Sighting::Sent { .. } | Sighting::Called => !self.finds.is_empty(),
        }
    }
}

impl Content {
    fn finds(&self, known: &KnownIds) -> Vec<Find> {
        match self {
            Self::Message(message) => {
                let body = lookup::message_body(message).unwrap_or_default();
                let mut finds = search::find(known, &Root::Body, body.as_bytes());
                for (name, value) in lookup::attributes(message) {
                    let root = Root::Named("attribute", name.to_owned());
                    finds.extend(search::find(known, &root, &value));
                }
                finds
            }
            Self::Request(request) => {
                let mut finds = search::find(known, &Root::Body, &request.asks().said().content);
                for (name, value) in request.asks().headers() {
                    let root = Root::Named("header", name.clone());
                    finds.extend(search::find(known, &root, value.as_bytes()));
                }
                finds
            }
        }
    }

    pub(crate) fn shape(&self, known: &KnownIds) -> String {
        match self {
            Self::Message(message) => {
                let body = lookup::message_body(message).unwrap_or_default();
                let body = search::shape(known, body.as_bytes());
                let attributes = lookup::attributes(message);
                let attributes: Vec<String> = attributes
                    .into_iter()
                    .map(|(name, value)| format!("{name}: {}", search::shape(known, &value)))
                    .collect();
                if attributes.is_empty() {
                    body
                } else {
                    format!("{body}, with the attributes {}", attributes.join(", "))
                }
            }
            Self::Request(request) => {
                let body = search::shape(known, &request.asks().said().content);
                format!("{}: {body}", request.asks().describe())
            }
        }
    }
}

/// Explains uncorrelated traffic in terms of the manifest.
pub(crate) struct Diagnosis<'a> {
    manifest: &'a Manifest,
    queues: &'a QueueNames,
}

impl<'a> Diagnosis<'a> {
    pub(crate) fn new(manifest: &'a Manifest, queues: &'a QueueNames) -> Self {
        Self { manifest, queues }
    }

    /// Describes the traffic and how to correlate it.
    pub(super) fn explain(&self, telling: &Telling) -> String {
        self.what_was_seen(telling) + &self.where_it_stands(telling)
    }

    fn what_was_seen(&self, telling: &Telling) -> String {
        let Telling {
            dependency,
            kind,
            count,
            who,
            shape,
            ..
        } = telling;
        let times = match count {
            1 => "once".to_owned(),
            count => format!("{count} times"),
        };
        let who = who.join(" and ");
        let mut seen = match kind {
            Sighting::Delivered { queue } => {
                let queue = self.queue_in_manifest(dependency, queue);
                format!(
                    "queue `{queue}` of `{dependency}` delivered an unknown message to {who} {times}"
                )
            }
            Sighting::Sent { queue } => {
                let queue = self.queue_in_manifest(dependency, queue);
                format!(
                    "{who} sent an unknown message to queue `{queue}` of `{dependency}` {times}"
                )
            }
            Sighting::Written { route } => {
                format!("`{dependency}` handled `{route}` for an unknown message {times}")
            }
            Sighting::Called => {
                format!("no call from {who} to `{dependency}` could be correlated with a message")
            }
        };
        if let Some(shape) = shape {
            seen.push_str(", for example: ");
            seen.push_str(shape);
        }
        seen
    }

    fn where_it_stands(&self, telling: &Telling) -> String {
        let Telling {
            dependency,
            kind,
            finds,
            ..
        } = telling;
        let (table, proposal): (String, fn(&str) -> String) = match kind {
            Sighting::Written { route } => (format!("the `job` key of route `{route}`"), |place| {
                format!("job: {place}")
            }),
            _ => (format!("`messages.correlate.{dependency}`"), |place| {
                format!("[{place}]")
            }),
        };
        let looked = self.places_now(telling);
        match finds.first() {
            Some(find) if find.exact => {
                let proposal = match kind {
                    Sighting::Written { .. } => proposal(&find.place),
                    _ => format!("{dependency}: {}", proposal(&find.place)),
                };
                format!(
                    "; {table} {looked}, but the ID {:?} of {} appears elsewhere; use `{proposal}`",
                    find.id, find.message
                )
            }
            Some(find) => format!(
                "; {table} {looked}, but the ID {:?} of {} is embedded in {}, where no selector \
                 can read it; make the system also send the ID in its own field or attribute",
                find.id, find.message, find.place
            ),
            None => format!(
                "; {table} {looked}, and the content has no known ID, even after decoding; add \
                 a selector for the job ID, or name the message in the scenario if another \
                 producer sends it"
            ),
        }
    }

    /// Describes the selectors that the manifest currently has.
    fn places_now(&self, telling: &Telling) -> String {
        let messages = &self.manifest.messages;
        let places: Vec<String> = match &telling.kind {
            Sighting::Written { route } => self.route_place(&telling.dependency, route),
            _ => match messages.recognise.get(&telling.dependency) {
                Some(Recognise::Places(places)) => places.iter().map(Place::to_string).collect(),
                Some(Recognise::AnyValue) => vec!["any-value".to_owned()],
                Some(Recognise::AnyBind) => vec!["any-bind".to_owned()],
                _ => Vec::new(),
            },
        };
        if places.is_empty() {
            "is not set".to_owned()
        } else {
            format!("is set to `{}`", places.join("`, `"))
        }
    }

    fn route_place(&self, dependency: &DependencyName, wanted: &str) -> Vec<String> {
        let dependency = self.manifest.dependencies.get(dependency);
        let mut routes = dependency.into_iter().flat_map(Dependency::routes);
        let route = routes.find(|route| format!("{} {}", route.method, route.path) == wanted);
        let place = route.and_then(|route| route.job.as_ref());
        place.map(Place::to_string).into_iter().collect()
    }

    fn queue_in_manifest(&self, dependency: &DependencyName, queue: &str) -> String {
        let mut names = self.queues.iter();
        names
            .find(|((of, _), name)| of == dependency && *name == queue)
            .map_or_else(|| queue.to_owned(), |((_, name), _)| name.clone())
    }
}
