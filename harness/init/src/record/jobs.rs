//! Finds the job ID in the response to a submission.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use rehearsal_manifest::{Manifest, PathStep, Pipeline, PipelineStep, Submit};
use rehearsal_proxy::http::{HttpReply, HttpRequest};
use rehearsal_proxy::intercept::Reply;
use serde_json::Value;

use super::observed::ObservedRun;

/// A scalar value in a response, with its path.
struct Leaf {
    path: Vec<PathStep>,
    value: String,
}

/// Returns a selector for the job ID, a response field that differs between submissions. Prefers a
/// value that reappears in later calls.
pub(super) fn job_id_selector(manifest: &Manifest, runs: &[ObservedRun]) -> Option<String> {
    let Submit::Request(submit) = &manifest.messages.submit else {
        return None;
    };
    // Collect the replies to the client's submissions, and the texts of the system's own calls.
    let mut responses: Vec<Vec<Leaf>> = Vec::new();
    let mut later_texts: Vec<String> = Vec::new();
    for run in runs {
        for recorded in &run.calls {
            let (Some(request), Some(reply), None) = (
                recorded.call.request.get::<HttpRequest>(),
                recorded.reply.as_deref().and_then(Reply::get::<HttpReply>),
                ObservedRun::role(recorded),
            ) else {
                let texts = recorded.call.request.inner().searchable_texts();
                later_texts.extend(
                    texts
                        .iter()
                        .map(|text| String::from_utf8_lossy(text).into_owned()),
                );
                continue;
            };
            let is_submission = recorded.call.dependency.as_str() == submit.role.as_str()
                && request.method.eq_ignore_ascii_case(&submit.method)
                && (200..300).contains(&reply.status);
            if is_submission {
                responses.push(leaves(reply));
            }
        }
    }
    // A candidate is a field that every response has, with at least two different values.
    let first = responses.first()?;
    let mut candidates = Vec::new();
    for leaf in first {
        let values: Vec<&String> = responses
            .iter()
            .filter_map(|response| response.iter().find(|other| other.path == leaf.path))
            .map(|leaf| &leaf.value)
            .collect();
        let distinct: BTreeSet<&String> = values.iter().copied().collect();
        if values.len() < responses.len() || distinct.len() < 2 {
            continue;
        }
        let reuses = distinct
            .iter()
            .filter(|value| later_texts.iter().any(|text| text.contains(value.as_str())))
            .count();
        let selector = Pipeline(vec![PipelineStep::Select(leaf.path.clone())]).to_string();
        // A value that later calls use is the best evidence, and a fitting name the next best.
        let evidence = (reuses > 0, looks_like_id(leaf), reuses);
        candidates.push((Reverse(evidence), leaf.path.len(), selector));
    }
    candidates.into_iter().min().map(|(.., selector)| selector)
}

fn looks_like_id(leaf: &Leaf) -> bool {
    let Some(PathStep::Member(name)) = leaf.path.last() else {
        return leaf.path.is_empty();
    };
    let name = name.to_lowercase();
    let words = ["id", "job", "key", "number", "uuid", "reference", "ticket"];
    words.iter().any(|word| name.contains(word))
}

fn leaves(reply: &HttpReply) -> Vec<Leaf> {
    let mut leaves = Vec::new();
    match serde_json::from_slice::<Value>(&reply.body) {
        Ok(value) => collect(&value, &mut Vec::new(), &mut leaves),
        Err(_) => {
            if let Ok(text) = std::str::from_utf8(&reply.body)
                && !text.trim().is_empty()
            {
                leaves.push(Leaf {
                    path: Vec::new(),
                    value: text.trim().to_owned(),
                });
            }
        }
    }
    leaves
}

fn collect(value: &Value, path: &mut Vec<PathStep>, leaves: &mut Vec<Leaf>) {
    match value {
        Value::Object(members) => {
            for (name, member) in members {
                path.push(PathStep::Member(name.clone()));
                collect(member, path, leaves);
                path.pop();
            }
        }
        Value::Array(elements) => {
            for (index, element) in elements.iter().enumerate() {
                path.push(PathStep::Element(index));
                collect(element, path, leaves);
                path.pop();
            }
        }
        Value::String(text) if !text.is_empty() => leaves.push(Leaf {
            path: path.clone(),
            value: text.clone(),
        }),
        Value::Number(number) => leaves.push(Leaf {
            path: path.clone(),
            value: number.to_string(),
        }),
        _ => {}
    }
}
