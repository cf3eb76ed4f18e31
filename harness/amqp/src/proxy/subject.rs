//! Extracts IDs from AMQP calls and matches the calls against stages.

use bytes::Bytes;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::shape::Asked;
use rehearsal_manifest::lookup;
use rehearsal_manifest::{CapturePlace, Manifest, Pattern, Place, Recognise, Stage};
use rehearsal_proxy::call::{Concerns, IdCandidate, Item, Subject, Wire, subjects_of};
use rehearsal_proxy::tap::Reply;

use super::call::{AmqpReply, AmqpRequest, Operation};
use super::method::GET;

impl Concerns for AmqpRequest {
    fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate> {
        let subjects = self.concerned(manifest, dependency).into_iter();
        subjects.flat_map(|subject| subject.ids).collect()
    }

    fn together(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Vec<String>> {
        let items = self.operations.iter().filter_map(|one| one.item.as_ref());
        let of_each = items.map(|item| ids_in_item(manifest, dependency, item));
        of_each.map(IdCandidate::exact_values).collect()
    }

    fn concerned(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Subject> {
        let items = self.operations.iter().map(|one| one.item.as_ref());
        subjects_of(items.map(|item| ids(manifest, dependency, item)))
    }

    fn concerned_after(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        let items = self.operations.iter().map(|one| item(one, Some(reply)));
        Some(subjects_of(
            items.map(|item| ids(manifest, dependency, item)),
        ))
    }

    fn matches(&self, _: Wire<'_>, pattern: &Pattern) -> bool {
        match pattern {
            // Every protocol uses the SQS action name to match a consumer's first receive.
            Pattern::Action { action, queue } if action == "ReceiveMessage" => self
                .asks_of()
                .is_some_and(|asked| queue.as_ref().is_none_or(|it| it == asked)),
            Pattern::Action { action, queue } => self.meant(action, queue.as_deref()).count() > 0,
            _ => false,
        }
    }

    fn passes_before(
        &self,
        wire: Wire<'_>,
        stage: &Stage,
        pattern: &Pattern,
    ) -> Option<Vec<Subject>> {
        passed(self, wire, stage, pattern, None)
    }

    fn passes_after(
        &self,
        wire: Wire<'_>,
        stage: &Stage,
        pattern: &Pattern,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        passed(self, wire, stage, pattern, Some(reply)).filter(|_| reply.took_place())
    }

    fn ids_in_item(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        item: &Item,
    ) -> Vec<IdCandidate> {
        ids_in_item(manifest, dependency, item)
    }

    fn asked(&self, _: Wire<'_>) -> Asked {
        Asked::Action {
            action: self.method.to_owned(),
            queue: self.queue().cloned(),
        }
    }

    fn wants(&self, _: &Manifest, _: &DependencyName) -> Vec<(String, u32)> {
        Vec::from_iter(self.asks_of().map(|queue| (queue.clone(), 1)))
    }
}

fn passed(
    request: &AmqpRequest,
    wire: Wire<'_>,
    stage: &Stage,
    pattern: &Pattern,
    reply: Option<&Reply>,
) -> Option<Vec<Subject>> {
    let Pattern::Action { action, queue } = pattern else {
        return None;
    };
    let mut subjects: Vec<Subject> = Vec::new();
    for operation in request.meant(action, queue.as_deref()) {
        let item = item(operation, reply);
        let captured = stage
            .capture
            .iter()
            .filter_map(|(name, place)| match place {
                CapturePlace::Place(place) => {
                    Some((name.clone(), at_place(item?, place).into_iter().next()?))
                }
                CapturePlace::Bind(_) | CapturePlace::Column(_) => None,
            });
        let ids = ids(wire.manifest, wire.dependency, item);
        match subjects.first_mut() {
            // A commit is a single stage hit, regardless of how many operations it contains.
            Some(commit) if operation.method != action => {
                commit.ids.extend(ids);
                commit.captured.extend(captured);
            }
            _ => subjects.push(Subject {
                ids,
                captured: captured.collect(),
                ..Subject::default()
            }),
        }
    }
    if subjects.is_empty() {
        return None;
    }
    let of_nobody = stage.is_nobodys() && pattern.is_receive();
    Some(if of_nobody {
        vec![Subject::of_nobody(subjects)]
    } else {
        subjects
    })
}

/// Returns the message of an operation. For `basic.get`, the message is in the reply.
fn item<'c>(operation: &'c Operation, reply: Option<&'c Reply>) -> Option<&'c Item> {
    match reply.and_then(Reply::get::<AmqpReply>) {
        Some(reply) if operation.method == GET => reply.delivered().next(),
        _ => operation.item.as_ref(),
    }
}

fn ids(manifest: &Manifest, dependency: &DependencyName, item: Option<&Item>) -> Vec<IdCandidate> {
    let Some(item) = item else { return Vec::new() };
    let mut ids = ids_in_item(manifest, dependency, item);
    ids.extend((!item.copy.is_empty()).then(|| IdCandidate::Exact(item.copy.clone())));
    ids
}

/// Returns the candidate IDs in a message.
fn ids_in_item(manifest: &Manifest, dependency: &DependencyName, item: &Item) -> Vec<IdCandidate> {
    match manifest.messages.recognise.get(dependency) {
        Some(Recognise::AnyValue) => values(item).map(|text| IdCandidate::text(text)).collect(),
        Some(Recognise::Places(places)) => places
            .iter()
            .flat_map(|place| at_place(item, place))
            .map(IdCandidate::Exact)
            .collect(),
        Some(Recognise::Binds(_) | Recognise::AnyBind) | None => Vec::new(),
    }
}

pub(super) fn values(item: &Item) -> impl Iterator<Item = &Bytes> {
    let fields = item.fields.iter().map(|(_, value)| value);
    std::iter::once(&item.text)
        .chain(fields)
        .filter(|value| !value.is_empty())
}

fn at_place(item: &Item, wanted: &Place) -> Vec<String> {
    let Place::Attribute(name, _) = wanted else {
        return lookup::lookup_content(wanted, &item.text);
    };
    let named = item.fields.iter().filter(|(field, _)| field == name);
    named
        .flat_map(|(_, value)| lookup::lookup_content(wanted, value))
        .collect()
}
