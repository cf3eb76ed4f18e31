//! Proposes the ID selectors for `messages.correlate`.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{DependencyName, MessageName};
use rehearsal_core::url::match_path;
use rehearsal_engine::rehearsal::search;
use rehearsal_engine::rehearsal::search::{IdMatch, KnownIds};
use rehearsal_manifest::{Manifest, SelectorTarget};
use rehearsal_postgres::proxy::{PgRequest, Statement};
use rehearsal_proxy::http::HttpRequest;
use rehearsal_sqs::proxy as sqs;

use super::names;
use super::observed::{IdLocation, ObservedRun, delivered, sent};

/// The proposed selectors for one dependency.
pub(super) struct Proposal {
    /// The YAML value.
    pub(super) value: String,
    /// A comment to write next to the value in the manifest.
    pub(super) comment: String,
}

/// A numeric ID with fewer digits than this may be equal to an unrelated value by chance.
const MIN_UNIQUE_DIGITS: usize = 12;

/// Proposes selectors for a dependency. Returns `None` if its calls contained no known ID.
pub(super) fn propose(
    manifest: &Manifest,
    dependency: &DependencyName,
    runs: &[ObservedRun],
) -> Option<Proposal> {
    let protocol = manifest.dependencies.get(dependency)?.protocol;
    match protocol.syntax().selector_target {
        None => propose_for_binds(dependency, runs),
        Some(SelectorTarget::Request) => propose_for_requests(manifest, dependency, runs),
        Some(_) if protocol == sqs::SQS => propose_for_messages(dependency, runs),
        Some(_) => {
            let mut occurrences = runs.iter().flat_map(|run| {
                let calls = run.calls_to(dependency);
                calls.flat_map(|recorded| run.occurrences(recorded))
            });
            occurrences.next().map(|occurrence| Proposal {
                value: "any-value".to_owned(),
                comment: format!(
                    "For example, {:?} identifies {}.",
                    occurrence.id, occurrence.message
                ),
            })
        }
    }
}

fn propose_for_messages(dependency: &DependencyName, runs: &[ObservedRun]) -> Option<Proposal> {
    let mut payloads = Vec::new();
    for run in runs {
        for recorded in run.calls_to(dependency) {
            let messages = delivered(recorded).chain(sent(recorded));
            payloads.extend(messages.map(|message| run.ids_in_message(message)));
        }
    }
    covering_selectors(payloads)
}

fn propose_for_requests(
    manifest: &Manifest,
    dependency: &DependencyName,
    runs: &[ObservedRun],
) -> Option<Proposal> {
    let routes = manifest.dependencies.get(dependency)?.routes();
    let mut payloads = Vec::new();
    for run in runs {
        for recorded in run.calls_to(dependency) {
            let Some(request) = recorded.call.request.get::<HttpRequest>() else {
                continue;
            };
            let mut id_matches = run.ids_in_request(request);
            for route in routes {
                let Some(captures) = match_path(&route.path, &request.path) else {
                    continue;
                };
                id_matches.extend(["job", "message"].into_iter().filter_map(|name| {
                    let id = captures.get(name)?;
                    Some(IdMatch {
                        selector: format!("{{ path: {name} }}"),
                        id: id.to_owned(),
                        message: run.known_ids.get(id)?.clone(),
                        exact: true,
                    })
                }));
            }
            payloads.push(id_matches);
        }
    }
    covering_selectors(payloads)
}

/// Chooses a few selectors that together find an ID in every payload. Each element of `payloads`
/// lists the IDs in one request or queue message. Payloads without an ID are ignored.
fn covering_selectors(mut payloads: Vec<Vec<IdMatch>>) -> Option<Proposal> {
    payloads.retain(|id_matches| id_matches.iter().any(|id_match| id_match.exact));
    let mut selectors: Vec<IdMatch> = Vec::new();
    while !payloads.is_empty() {
        let best = best(payloads.iter().flatten())?;
        payloads.retain(|id_matches| {
            !id_matches
                .iter()
                .any(|id_match| id_match.selector == best.selector)
        });
        selectors.push(best);
    }
    let first = selectors.first()?;
    let entries: Vec<&str> = selectors
        .iter()
        .map(|id_match| id_match.selector.as_str())
        .collect();
    Some(Proposal {
        value: format!("[{}]", entries.join(", ")),
        comment: format!("For example, {:?} identifies {}.", first.id, first.message),
    })
}

/// Returns a match whose selector identifies the most messages. In a tie, generated IDs beat names
/// such as `M1`, and header selectors come last.
fn best<'f>(id_matches: impl Iterator<Item = &'f IdMatch>) -> Option<IdMatch> {
    let mut selectors: BTreeMap<&str, (BTreeSet<&MessageName>, &IdMatch)> = BTreeMap::new();
    for id_match in id_matches.filter(|id_match| id_match.exact) {
        let selector = selectors
            .entry(&id_match.selector)
            .or_insert_with(|| (BTreeSet::new(), id_match));
        selector.0.insert(&id_match.message);
    }
    let best = selectors.into_values().min_by_key(|(messages, id_match)| {
        (
            std::cmp::Reverse(messages.len()),
            id_match.id == id_match.message.as_str(),
            id_match.selector.starts_with("{ header"),
            std::cmp::Reverse(id_match.id.len()),
            id_match.selector.len(),
        )
    });
    best.map(|(_, id_match)| id_match.clone())
}

fn propose_for_binds(dependency: &DependencyName, runs: &[ObservedRun]) -> Option<Proposal> {
    let mut statements: Vec<(&Statement, usize, String, MessageName)> = Vec::new();
    let mut literal = None;
    for run in runs {
        for recorded in run.calls_to(dependency) {
            let Some(request) = recorded.call.request.get::<PgRequest>() else {
                continue;
            };
            for statement in &request.statements {
                for occurrence in run.ids_in_statement(statement) {
                    match occurrence.location {
                        IdLocation::Bind(bind) => {
                            statements.push((statement, bind, occurrence.id, occurrence.message));
                        }
                        _ => literal = Some((occurrence.id, occurrence.message)),
                    }
                }
            }
        }
    }
    let example =
        |id: &str, message: &MessageName| format!("For example, {id:?} identifies {message}.");
    let Some((_, _, id, message)) = statements.first() else {
        let (id, message) = literal?;
        return Some(Proposal {
            value: "any-bind".to_owned(),
            comment: example(&id, &message),
        });
    };
    let comment = example(id, message);
    let is_plain_number =
        |id: &String| id.len() < MIN_UNIQUE_DIGITS && id.chars().all(|c| c.is_ascii_digit());
    if !statements.iter().any(|(_, _, id, _)| is_plain_number(id)) {
        return Some(Proposal {
            value: "any-bind".to_owned(),
            comment,
        });
    }
    Some(Proposal {
        value: list_binds(&statements, runs, dependency)?,
        comment: format!(
            "{comment} Other numbers could match by chance, so the statements are listed."
        ),
    })
}

/// Returns a YAML list of the bind parameters that held IDs, each with a pattern for its statement.
/// A parameter must match for every message, because a single match can be a coincidence.
fn list_binds(
    statements: &[(&Statement, usize, String, MessageName)],
    runs: &[ObservedRun],
    dependency: &DependencyName,
) -> Option<String> {
    let all = all_statements(runs, dependency);
    let mut binds: BTreeMap<(String, usize), BTreeSet<&MessageName>> = BTreeMap::new();
    // A value equal to the message's name, such as `M1`, is payload content rather than an ID.
    let is_id = |id: &str, message: &MessageName| id != message.as_str();
    let any_id = statements
        .iter()
        .any(|(_, _, id, message)| is_id(id, message));
    for (statement, bind, id, message) in statements {
        if any_id && !is_id(id, message) {
            continue;
        }
        let others = names::other_statements(statement, all.iter().copied());
        let Some(name) =
            names::statement(statement, &others).or_else(|| names::statement(statement, &[]))
        else {
            continue;
        };
        binds.entry((name, *bind)).or_default().insert(message);
    }
    let messages: BTreeSet<&MessageName> = binds.values().flatten().copied().collect();
    let entries: Vec<String> = binds
        .iter()
        .filter(|(_, matched)| matched.len() == messages.len())
        .map(|((name, bind), _)| {
            format!(
                "{{ statement: {}, bind: {bind} }}",
                names::yaml_string(name)
            )
        })
        .collect();
    (!entries.is_empty()).then(|| format!("[{}]", entries.join(", ")))
}

pub(super) fn all_statements<'s>(
    runs: &'s [ObservedRun],
    dependency: &'s DependencyName,
) -> Vec<&'s Statement> {
    let calls = runs.iter().flat_map(|run| run.calls_to(dependency));
    let requests = calls.filter_map(|recorded| recorded.call.request.get::<PgRequest>());
    requests.flat_map(|request| &request.statements).collect()
}

/// Describes the first delivered queue message that contains no known ID.
pub(super) fn describe_uncorrelated(
    dependency: &DependencyName,
    runs: &[ObservedRun],
) -> Option<String> {
    for run in runs {
        for recorded in run.calls_to(dependency) {
            let mut messages = delivered(recorded);
            let unknown = messages.find(|message| run.ids_in_message(message).is_empty());
            if let Some(message) = unknown {
                let body = rehearsal_manifest::lookup::message_body(message).unwrap_or_default();
                let outline = search::describe_structure(&KnownIds::new(), body.as_bytes());
                return Some(format!(
                    "{dependency} delivered a message with no known ID: {outline}; include the \
                     job ID or the request key in the message"
                ));
            }
        }
    }
    None
}
