//! The kinds of message that an exploration submits. A kind is an entry of `messages.kinds`, or a sample.

use crate::model::point::Load;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::sample::is_sample;

use crate::model::flow::Flow;

/// Returns the kinds of message to test. Returns `[None]` if there is only one and it is not a sample, so
/// that no output names it.
pub fn kinds(manifest: &Manifest) -> Vec<Option<String>> {
    // A kind that crashes its process has no fault-free run.
    let kinds = manifest
        .messages
        .kinds
        .iter()
        .filter(|(_, kind)| kind.kills.is_none());
    let kinds: Vec<_> = kinds.map(|(name, _)| Some(name.clone())).collect();
    let has_samples = kinds.iter().flatten().any(|kind| is_sample(kind));
    if kinds.len() > 1 || has_samples {
        kinds
    } else {
        vec![None]
    }
}

/// Returns the job for which `kind` was saved, if it is a sample.
pub fn job_of<'m>(manifest: &'m Manifest, kind: Option<&String>) -> Option<&'m String> {
    manifest
        .messages
        .submit_of(Some(kind?))
        .sample()?
        .head
        .job
        .as_ref()
}

/// Returns the kind whose sample has the rows that `load` starts with. In a race, that is the older one. The rows of
/// the other may show its effect already, and an edit that changes nothing cannot be lost.
pub fn starting_kind<'l>(manifest: &Manifest, load: &'l Load) -> Option<&'l String> {
    let time = |kind: &String| manifest.messages.submit_of(Some(kind)).sample()?.head.time;
    let is_older = |rival: &&String| {
        let own = load.kind.as_ref().and_then(time);
        load.is_race && time(rival).zip(own).is_some_and(|(rival, own)| rival < own)
    };
    load.against
        .as_ref()
        .filter(is_older)
        .or(load.kind.as_ref())
}

/// Returns whether a message of `other` can run in a rehearsal of `one`. A sample needs its own rows, or those of
/// another sample about the same record.
pub(crate) fn can_share_rehearsal(
    manifest: &Manifest,
    one: Option<&String>,
    other: Option<&String>,
) -> bool {
    let sample = |kind: Option<&String>| manifest.messages.submit_of(Some(kind?)).sample();
    match (sample(one), sample(other)) {
        (None, None) => true,
        (Some(first), Some(second)) => {
            one == other
                || first.head.resource.is_some() && first.head.resource == second.head.resource
        }
        _ => false,
    }
}

/// Removes the flows of the kinds that differ from an earlier kind only in their content, and cause
/// the same calls. Returns their names.
pub(crate) fn merge_kinds(manifest: &Manifest, flows: &mut Vec<Flow>) -> Vec<String> {
    let may_merge = |flow: &Flow| {
        let Some(name) = &flow.kind else {
            return false;
        };
        let kind = &manifest.messages.kinds[name];
        let only_sets_content = kind.submit.is_none() && kind.content.is_some();
        // Without a job's name, equal calls could come from different jobs.
        let is_named_sample = is_sample(name) && flow.jobs().next().is_some();
        only_sets_content || is_named_sample
    };
    let mut kept: Vec<Flow> = Vec::new();
    let mut merged = Vec::new();
    for flow in flows.drain(..) {
        if may_merge(&flow)
            && kept
                .iter()
                .any(|earlier| may_merge(earlier) && earlier.calls == flow.calls)
        {
            merged.extend(flow.kind);
        } else {
            kept.push(flow);
        }
    }
    *flows = kept;
    merged
}
