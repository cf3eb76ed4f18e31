//! Collects the facts that show why a scenario did not pass. None of them affects the verdict.

use std::path::PathBuf;
use std::sync::LazyLock;

use indexmap::{IndexMap, IndexSet};
use regex::Regex;
use rehearsal_checker::check::{CheckResult, Rule};
use rehearsal_checker::history::{Entry, Event};
use rehearsal_checker::timeline::{LocationKind, final_locations};
use rehearsal_core::ids::{Incarnation, MessageName};
use rehearsal_core::text::plural;
use rehearsal_engine::rehearsal::{ErrorReply, Rehearsal};
use rehearsal_gherkin::Evidence;

use super::content::{describe_values, shown};
use super::request::request_contents;

/// The most messages, and the most repeated requests, to describe.
const MAX_LISTED: usize = 3;
/// How much of the end of a log to search for an error, in bytes.
const MAX_SEARCHED: usize = 256 << 10;

/// How far the history and the logs had got before the shutdown, which causes errors of its own.
pub(super) struct Cutoff {
    entry: u64,
    /// The log of each incarnation, with its length.
    logs: Vec<(Incarnation, PathBuf, u64)>,
}

impl Cutoff {
    pub(super) fn now(rehearsal: &Rehearsal) -> Self {
        let logs = rehearsal
            .observer()
            .logs()
            .into_iter()
            .map(|(process, log)| {
                let length = log.metadata().map_or(0, |metadata| metadata.len());
                (process, log, length)
            });
        Self {
            entry: rehearsal.history().last(),
            logs: logs.collect(),
        }
    }
}

/// Returns the lines for the report. `named` has the messages of the step that failed.
pub(super) fn describe(
    rehearsal: &Rehearsal,
    cutoff: &Cutoff,
    result: &CheckResult,
    evidence: &[&Evidence],
    named: &[MessageName],
) -> Vec<String> {
    let mut messages = affected_messages(rehearsal, evidence, named);
    let others = messages.len().saturating_sub(MAX_LISTED);
    messages.truncate(MAX_LISTED);
    let mut lines = locations(rehearsal, &messages);
    if others > 0 && !lines.is_empty() {
        lines.push(format!("and {}", plural(others, "more message")));
    }
    lines.extend(repeated_requests(rehearsal, result));
    lines.extend(error_replies(rehearsal, cutoff, &messages));
    lines.extend(process_errors(rehearsal, cutoff, evidence));
    lines
}

fn find(entries: &[Entry], seq: u64) -> Option<&Event> {
    let index = entries.binary_search_by_key(&seq, |entry| entry.seq).ok()?;
    Some(&entries[index].event)
}

/// Returns the messages that the evidence cites. Without any, returns those of the failed step, or
/// else those that did not finish.
fn affected_messages(
    rehearsal: &Rehearsal,
    evidence: &[&Evidence],
    named: &[MessageName],
) -> Vec<MessageName> {
    rehearsal.observer().with_ledger(|history, ledger| {
        let cited = evidence.iter().flat_map(|one| &one.entries);
        let cited = cited.filter_map(|seq| match find(history.entries, *seq)? {
            Event::Accepted { message, .. } => Some(message),
            Event::Called { messages, .. } => messages.first(),
            Event::Stage { message, .. }
            | Event::Sent { message, .. }
            | Event::Delivered { message, .. }
            | Event::Deleted { message, .. }
            | Event::Performed { message, .. } => message.as_ref(),
            _ => None,
        });
        let mut messages: IndexSet<&MessageName> = cited.collect();
        let unsettled = ledger.unsettled(None);
        if messages.is_empty() {
            messages.extend(named);
            messages.sort_by_cached_key(|message| !unsettled.contains(message));
        }
        if messages.is_empty() {
            messages.extend(unsettled);
        }
        messages.into_iter().cloned().collect()
    })
}

fn locations(rehearsal: &Rehearsal, messages: &[MessageName]) -> Vec<String> {
    rehearsal.observer().with_ledger(|history, ledger| {
        let all = final_locations(history, ledger);
        let describe = |message: &MessageName| {
            let own = all
                .iter()
                .filter(|location| location.messages.iter().any(|(own, _)| own == message));
            let places = own.filter_map(|location| {
                let name = &location.name;
                Some(match location.kind {
                    LocationKind::Client => "was not accepted".to_owned(),
                    LocationKind::Unsent => "was never sent to a queue".to_owned(),
                    LocationKind::Queue => format!("is in the queue `{name}`"),
                    LocationKind::InFlight => format!("is in flight in {name}"),
                    LocationKind::DeadLetters => format!("is in the dead-letter queue `{name}`"),
                    LocationKind::Parked => "is parked".to_owned(),
                    LocationKind::Finished => format!("is {name}"),
                    LocationKind::Lost => "is deleted and has no terminal state".to_owned(),
                    LocationKind::External => return None,
                })
            });
            let places = places.collect::<Vec<_>>().join(" and ");
            let deliveries = match ledger.accounts.get(message)?.delivered.len() {
                0 => String::new(),
                count => format!(" (delivered {})", plural(count, "time")),
            };
            (!places.is_empty()).then(|| format!("at the end, {message} {places}{deliveries}"))
        };
        messages.iter().filter_map(describe).collect()
    })
}

/// Shows the idempotency keys of each write that a service has performed more than once.
fn repeated_requests(rehearsal: &Rehearsal, result: &CheckResult) -> Vec<String> {
    let violations = result
        .violations
        .iter()
        .filter(|violation| violation.rule == Rule::DuplicateWrite && violation.evidence.len() > 1);
    let lines = violations.filter_map(|violation| {
        let (service, route, message) = rehearsal.history().read(|entries| {
            match find(entries, violation.evidence[0])? {
                Event::Performed { dependency, route: Some(route), message: Some(message), .. } => {
                    Some((dependency.clone(), route.to_string(), message.clone()))
                }
                _ => None,
            }
        })?;
        let mut requests = request_contents(rehearsal, &service, None).ok()?;
        requests.retain(|request| request.message.as_ref() == Some(&message) && request.destination == route);
        let keys: Vec<_> = requests.iter().map(super::content::Content::idempotency_key).collect();
        let subject = format!("the requests `{route}` for {message}");
        Some(match keys.as_slice() {
            [] | [_] => return None,
            keys if keys.iter().all(Option::is_none) => format!("{subject} have no idempotency key"),
            [first, rest @ ..] if rest.iter().any(|key| key != first) => {
                format!("{subject} have different idempotency keys: {}", describe_values(&keys))
            }
            _ if rehearsal.key_headers(&service).is_empty() => format!(
                "{subject} have the same idempotency key, but the route has no `idempotency` in the manifest"
            ),
            _ => format!("{subject} have the same idempotency key"),
        })
    });
    lines.take(MAX_LISTED).collect()
}

/// Shows the last error of each dependency, unless it was about another message.
fn error_replies(rehearsal: &Rehearsal, cutoff: &Cutoff, messages: &[MessageName]) -> Vec<String> {
    let errors = rehearsal.observer().payloads().errors();
    let is_relevant = |error: &&ErrorReply| {
        rehearsal.history().read(|entries| {
            let earlier = &entries[..entries.partition_point(|entry| entry.seq <= error.entry)];
            let owners = earlier.iter().rev().find_map(|entry| match &entry.event {
                Event::Called { call, messages, .. } if *call == error.call => Some(messages),
                _ => None,
            });
            owners.is_none_or(|owners| {
                owners.is_empty()
                    || messages.is_empty()
                    || owners.iter().any(|owner| messages.contains(owner))
            })
        })
    };
    let mut latest: IndexMap<_, &ErrorReply> = IndexMap::new();
    for error in errors
        .iter()
        .rev()
        .filter(|error| error.entry <= cutoff.entry)
    {
        if !latest.contains_key(&error.dependency) && is_relevant(&error) {
            latest.insert(&error.dependency, error);
        }
    }
    let lines = latest.into_iter().map(|(dependency, error)| {
        format!(
            "last error reply of the {dependency}: {} → {}",
            shown(&error.request),
            shown(&error.reply)
        )
    });
    lines.collect()
}

/// Shows the last error of each process, with the path of its log. A consumer's log is named even if
/// it has no error.
fn process_errors(rehearsal: &Rehearsal, cutoff: &Cutoff, evidence: &[&Evidence]) -> Vec<String> {
    let processes = &rehearsal.manifest().processes;
    let has_consumer = processes
        .values()
        .any(|process| !process.consumes.is_empty());
    let mut lines = Vec::new();
    for (role, declared) in processes {
        let logs = cutoff
            .logs
            .iter()
            .rev()
            .filter(|(process, ..)| process.role == *role);
        let outputs = logs.map(|(process, log, length)| {
            let bytes = std::fs::read(log).unwrap_or_default();
            let end =
                usize::try_from(*length).map_or(bytes.len(), |length| length.min(bytes.len()));
            let text = String::from_utf8_lossy(&bytes[end.saturating_sub(MAX_SEARCHED)..end]);
            (process, log, text.into_owned())
        });
        let error = outputs.clone().find_map(|(process, log, text)| {
            Some((
                log,
                Some(format!(
                    "last error of {process}: {}",
                    shown(&last_error(&text)?)
                )),
            ))
        });
        let output = || {
            let (process, log, text) = outputs.clone().next()?;
            let last = text.lines().rfind(|line| !line.trim().is_empty());
            Some((
                log,
                last.map(|line| format!("last output of {process}: {}", shown(line))),
            ))
        };
        let is_consumer = !has_consumer || !declared.consumes.is_empty();
        let Some((log, line)) = error.or_else(|| is_consumer.then(output)?) else {
            continue;
        };
        // The report of an unexpected exit already has the end of the log.
        let log = log.display().to_string();
        if !evidence.iter().any(|one| one.message.contains(&log)) {
            lines.extend(line);
            lines.push(format!("log:     {log}"));
        }
    }
    lines
}

/// Returns the last line of a log that looks like an error.
fn last_error(log: &str) -> Option<String> {
    static ERROR: LazyLock<Regex> = LazyLock::new(|| {
        let words = r"(?i)error|exception|panic|fatal|\b(?:fail(?:s|ed|ure)?|cannot|could not|unable to|invalid|timed out)\b";
        Regex::new(words).expect("the pattern is valid")
    });
    let lines: Vec<&str> = log.lines().collect();
    // The frames of a stack trace are indented, and their function names often contain these words.
    let is_error = |line: &&str| !line.starts_with([' ', '\t']) && ERROR.is_match(line);
    let index = lines.iter().rposition(is_error)?;
    // A line that ends with a colon, such as that of a Rust panic, has its reason on the next line.
    let reason = lines.get(index + 1).filter(|_| lines[index].ends_with(':'));
    Some(format!("{} {}", lines[index], reason.unwrap_or(&"")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_last_error_of_a_log() {
        for (log, expected) in [
            (
                "failed once\nKeyError: 'id'\npolling",
                Some("KeyError: 'id'"),
            ),
            (
                "thread 'main' panicked at a.rs:1:1:\nno id\nnote: run with `RUST_BACKTRACE=1`",
                Some("thread 'main' panicked at a.rs:1:1: no id"),
            ),
            (
                "TypeError: x\n    at onError (a.js:1)",
                Some("TypeError: x"),
            ),
            ("started\npolling", None),
        ] {
            assert_eq!(last_error(log).as_deref().map(str::trim), expected);
        }
    }
}
