//! Finds stages that the system apparently reached without the harness noticing. The usual cause is
//! a wrong call pattern in the manifest.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{CallId, Caller, DependencyName, MessageName, RoleName, StageName};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_core::text::plural;
use rehearsal_manifest::protocol::CallPattern;
use rehearsal_manifest::protocol::redis::KeyPattern;
use rehearsal_manifest::similar_calls_hint;
use rehearsal_manifest::{Pattern, Stage, StageTrigger, Terminal};
use rustc_hash::FxHashSet;

use super::{format_entries, format_messages};
use crate::check::totals::last_snapshot;
use crate::check::{Evidence, Finding, FindingKind, Ledger};
use crate::history::{CountSource, Entry, Event};

pub(super) fn ambiguities(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let stages = StageHits::new(evidence);
    let mut ambiguities = unattributed_terminal_hits(evidence, ledger, &stages);
    ambiguities.extend(unobserved_totals(evidence, &stages));
    ambiguities.extend(undeclared_terminal_calls(evidence, ledger));
    ambiguities.extend(unmatched_terminal_stages(evidence, ledger, &stages));
    ambiguities
}

/// The stages that were reached, and the entries at which a stage was reached for an unknown
/// message.
struct StageHits<'e> {
    reached: BTreeSet<&'e StageName>,
    unattributed: BTreeMap<&'e StageName, Vec<u64>>,
}

impl<'e> StageHits<'e> {
    fn new(evidence: Evidence<'e>) -> Self {
        let mut stages = Self {
            reached: BTreeSet::new(),
            unattributed: BTreeMap::new(),
        };
        for entry in evidence.entries {
            if let Event::Stage { stage, message, .. } = &entry.event {
                stages.reached.insert(stage);
                if message.is_none() {
                    stages
                        .unattributed
                        .entry(stage)
                        .or_default()
                        .push(entry.seq);
                }
            }
        }
        stages
    }
}

/// Detects a terminal stage that was reached for an unknown message. This matters only if some
/// message looks unfinished, because it could be that unknown message.
fn unattributed_terminal_hits(
    evidence: Evidence<'_>,
    ledger: &Ledger,
    stages: &StageHits<'_>,
) -> Vec<Finding> {
    let unsettled = ledger.unsettled(None);
    if unsettled.is_empty() {
        return Vec::new();
    }
    let terminal = evidence.manifest.terminal.values();
    let terminals: BTreeSet<&StageName> = terminal.map(|state| &state.stage).collect();
    terminals.into_iter()
        .filter_map(|stage| {
            let seqs = stages.unattributed.get(stage)?;
            let text = format!(
                "terminal stage `{stage}` was reached {} for an unknown message (history: {}), and {} never finished; {}",
                plural(seqs.len(), "time"),
                format_entries(seqs),
                format_messages(&unsettled),
                evidence.manifest.stage_correlation_hint(stage),
            );
            Some(Finding::new(FindingKind::TerminalStageWithoutMessage, text, seqs.clone()))
        })
        .collect()
}

/// Detects a positive reported total whose `add` stages were never reached.
fn unobserved_totals(evidence: Evidence<'_>, stages: &StageHits<'_>) -> Vec<Finding> {
    let snapshot = last_snapshot(evidence);
    evidence
        .manifest
        .totals
        .iter()
        .filter_map(|(name, total)| {
            let counter = total.observed.as_ref()?;
            let sum = |source: CountSource| -> Option<i64> {
                let snapshot = snapshot.get(name.as_str())?.get(&source)?;
                Some(snapshot.values().map(|(value, _)| value).sum())
            };
            let reported = sum(CountSource::Reported)?;
            let reports = |name: &str| -> Vec<u64> {
                let reports = snapshot
                    .get(name)
                    .and_then(|sources| sources.get(&CountSource::Reported));
                reports
                    .into_iter()
                    .flatten()
                    .map(|(_, (_, seq))| *seq)
                    .collect()
            };
            let is_any_stage_reached = counter
                .add
                .iter()
                .any(|stage| stages.reached.contains(stage));
            if reported <= 0
                || sum(CountSource::Observed).is_some_and(|seen| seen > 0)
                || is_any_stage_reached
                || counter.add.is_empty()
            {
                return None;
            }
            let described: Vec<String> = counter
                .add
                .iter()
                .map(|stage| describe_stage(evidence, stage))
                .collect();
            let text = format!(
                "the system reports {reported} for `{name}`, but none of its stages was reached: \
                 {}; check the call patterns in the manifest",
                described.join(", ")
            );
            Some(Finding::new(
                FindingKind::TotalNotObserved,
                text,
                reports(name),
            ))
        })
        .collect()
}

/// Detects a terminal stage that is missing from the manifest.
///
/// For example, the system reports five finished messages, the harness observed three, and exactly
/// two messages look unfinished. Those two were probably finished by a call for which the manifest
/// defines no stage.
fn undeclared_terminal_calls(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let unsettled = ledger.unsettled(None);
    let snapshot = last_snapshot(evidence);
    let totals = evidence.manifest.totals.iter();
    let ambiguities = totals.filter_map(|(name, total)| {
        let added = &total.observed.as_ref()?.add;
        let terminal_stage = added
            .iter()
            .find(|stage| evidence.manifest.is_terminal(stage))?;
        let sources = snapshot.get(name.as_str())?;
        let observed = sources.get(&CountSource::Observed)?;
        let reports = sources.get(&CountSource::Reported)?;
        let observed: i64 = observed.values().map(|(value, _)| value).sum();
        let reported: i64 = reports.values().map(|(value, _)| value).sum();
        let is_explained = usize::try_from(reported - observed) == Ok(unsettled.len());
        (observed > 0 && reported > observed && is_explained).then(|| {
            let text = format!(
                "the system reports {reported} for `{name}`, but the harness observed {observed} and \
                 never saw {} finish; if a call other than {} finishes messages, define a stage \
                 for that call and list the stage under `terminal`",
                format_messages(&unsettled),
                describe_stage(evidence, terminal_stage)
            );
            Finding::new(
                FindingKind::UndeclaredTerminalCall,
                text,
                reports.values().map(|(_, seq)| *seq).collect(),
            )
        })
    });
    ambiguities.collect()
}

/// Describes a stage for an error message. The description includes the stage's call pattern and
/// the most similar observed calls.
fn describe_stage(evidence: Evidence<'_>, name: &StageName) -> String {
    let Some(stage) = evidence.manifest.stages.get(name) else {
        return format!("`{name}`");
    };
    let calls_made = evidence
        .entries
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Called {
                caller, normalized, ..
            } => {
                let process = caller.incarnation()?;
                let normalized: &NormalizedCall = normalized.as_ref()?;
                stage.roles.contains(&process.role).then_some(normalized)
            }
            _ => None,
        });
    let StageTrigger::Call { pattern, .. } = &stage.trigger else {
        return format!("`{name}`");
    };
    let mut described = pattern.describe();
    if !stage.when.is_empty() {
        described.push_str(", if its `when` condition holds");
    }
    match similar_calls_hint(stage, calls_made) {
        Some(hint) => format!("`{name}` ({described}; {hint})"),
        None => format!("`{name}` ({described})"),
    }
}

/// Detects a terminal stage whose call pattern is probably wrong. This is reported if the stage was
/// never reached, but a call that resembles the pattern wrote data for an unfinished message. Calls
/// that match another stage are ignored.
fn unmatched_terminal_stages(
    evidence: Evidence<'_>,
    ledger: &Ledger,
    stages: &StageHits<'_>,
) -> Vec<Finding> {
    let unsettled = BTreeSet::from_iter(ledger.unsettled(None));
    let terminal = &evidence.manifest.terminal;
    // Check each subscriber separately. The call pattern of one subscriber's terminal stage can be
    // wrong even if other subscribers reached their terminal stages.
    let is_unreached = |state: &&Terminal| {
        let all = terminal.values();
        let mut same_subscriber =
            all.filter(|other| state.subscriber.is_none() || other.subscriber == state.subscriber);
        !same_subscriber.any(|other| stages.reached.contains(&other.stage))
    };
    let unreached = terminal.values().filter(is_unreached);
    let unreached: Vec<&StageName> = unreached.map(|state| &state.stage).collect();
    if unsettled.is_empty() || unreached.is_empty() {
        return Vec::new();
    }
    // Find the calls that were about an unfinished message, wrote data and reached no stage.
    // `found` maps each unreached stage to the entries of the calls that resemble its pattern.
    let stage_call = |entry: &Entry| match entry.event {
        Event::Stage { call, .. } => Some(call),
        _ => None,
    };
    let stage_calls: FxHashSet<CallId> = evidence.entries.iter().filter_map(stage_call).collect();
    let mut candidate_calls: BTreeMap<CallId, (u64, &MessageName)> = BTreeMap::new();
    let mut found: BTreeMap<&StageName, Vec<u64>> = BTreeMap::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Called { call, messages, .. } => {
                let unfinished = messages.iter().find(|message| unsettled.contains(message));
                if let Some(message) = unfinished {
                    candidate_calls.insert(*call, (entry.seq, message));
                }
            }
            Event::Replied {
                call, wrote: true, ..
            } if candidate_calls.contains_key(call) && !stage_calls.contains(call) => {
                let (seq, _) = candidate_calls[call];
                let index = evidence.entries.partition_point(|one| one.seq < seq);
                let Event::Called {
                    caller,
                    dependency,
                    actions,
                    ..
                } = &evidence.entries[index].event
                else {
                    continue;
                };
                for stage in similar_stages(evidence, &unreached, caller, dependency, actions) {
                    found.entry(stage).or_default().push(seq);
                }
            }
            _ => {}
        }
    }
    found
        .into_iter()
        .map(|(stage, seqs)| {
            let text = format!(
                "terminal stage {} was never reached, but a similar call wrote data for an \
                 unfinished message (history: {}); check the stage's call pattern",
                describe_stage(evidence, stage),
                format_entries(&seqs)
            );
            Finding::new(FindingKind::TerminalStageNotMatched, text, seqs)
        })
        .collect()
}

/// Returns the stages in `terminals` whose pattern almost matches the given call.
fn similar_stages<'e>(
    evidence: Evidence<'_>,
    terminals: &[&'e StageName],
    caller: &Caller,
    dependency: &DependencyName,
    actions: &[String],
) -> Vec<&'e StageName> {
    let Some(process) = caller.incarnation() else {
        return Vec::new();
    };
    terminals
        .iter()
        .copied()
        .filter(|name| {
            evidence.manifest.stages.get(*name).is_some_and(|stage| {
                stage.roles.contains(&process.role)
                    && match &stage.trigger {
                        StageTrigger::Call {
                            dependency: stage_dependency,
                            pattern,
                            ..
                        } => stage_dependency == dependency && is_similar(pattern, actions),
                        StageTrigger::Checkpoint(_) => false,
                    }
            })
        })
        .collect()
}

/// The Jaro-Winkler similarity at or above which two words count as a possible typo.
const TYPO_SIMILARITY: f64 = 0.85;

/// Returns whether `pattern` was probably meant to match a call with these `actions`. For HTTP and
/// queue calls, the pattern must have the same method or action as the call. For SQL and Redis, the
/// pattern's statement or key must look like a misspelling of the one in the call.
fn is_similar(pattern: &Pattern, actions: &[String]) -> bool {
    let expected = match pattern {
        Pattern::Statement(text) | Pattern::Transaction(text) => text.to_lowercase(),
        Pattern::Action { action, .. } | Pattern::Object { action, .. } => {
            return actions.contains(action);
        }
        Pattern::Request { method, .. } => return actions.contains(method),
        // A row pattern contains no statement or command that could be misspelled.
        Pattern::Row { .. } => return false,
        Pattern::Command { command, key } => {
            return actions.iter().any(|action| {
                let (name, actual) = action.split_once(' ').unwrap_or((action, ""));
                // If the key matches exactly, there is no typo. The stage was not reached because
                // the call had no effect.
                let is_similar_key = |key: &KeyPattern| {
                    key.matches(actual).is_none()
                        && strsim::jaro_winkler(&key.to_string(), actual) >= TYPO_SIMILARITY
                };
                name == command && key.as_ref().is_some_and(is_similar_key)
            });
        }
    };
    let is_typo = |action: &String| {
        // If the statement matches exactly, there is no typo. The stage was not reached because the
        // call made no durable change.
        if action.starts_with(&expected) {
            return false;
        }
        let mut words = expected.split_whitespace().zip(action.split_whitespace());
        words.all(|(expected, actual)| strsim::jaro_winkler(expected, actual) >= TYPO_SIMILARITY)
    };
    actions.iter().any(is_typo)
}

/// Detects a typo in a stage's call pattern. The stage was never reached, but an observed call
/// differs from the pattern by only one misspelled word.
pub(super) fn misspelled_stages(evidence: Evidence<'_>) -> Vec<Finding> {
    let mut reached: BTreeSet<&StageName> = BTreeSet::new();
    // The entry at which each role first made each normalized call.
    let mut calls_made: BTreeMap<(&RoleName, &NormalizedCall), u64> = BTreeMap::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Stage { stage, .. } => {
                reached.insert(stage);
            }
            Event::Called {
                caller,
                normalized: Some(normalized),
                ..
            } => {
                if let Some(process) = caller.incarnation() {
                    let normalized: &NormalizedCall = normalized;
                    calls_made
                        .entry((&process.role, normalized))
                        .or_insert(entry.seq);
                }
            }
            _ => {}
        }
    }
    let manifest = evidence.manifest;
    // Skip terminal stages, because `unmatched_terminal_stages` checks those.
    let unreached = manifest
        .stages
        .iter()
        .filter(|(name, _)| !reached.contains(name) && !manifest.is_terminal(name));
    let ambiguities = unreached.filter_map(|(name, stage)| {
        let StageTrigger::Call {
            dependency,
            side,
            pattern,
        } = &stage.trigger
        else {
            return None;
        };
        let role_calls = || {
            calls_made.iter().filter(|((role, normalized), _)| {
                stage.roles.contains(role) && normalized.dependency == *dependency
            })
        };
        let candidates: Vec<&NormalizedCall> = role_calls()
            .map(|((_, normalized), _)| *normalized)
            .collect();
        let suggestion = CallPattern::parse(&pattern.to_step_syntax())
            .ok()?
            .correct_typo(&candidates)?;
        let calls: Vec<u64> = role_calls()
            .filter(|((_, normalized), _)| suggestion.matches(normalized))
            .map(|(_, first)| *first)
            .collect();
        // If the manifest has another stage for the suggested spelling, the two calls are really
        // different and there is no typo.
        let has_own_stage = |other: &Stage| match &other.trigger {
            StageTrigger::Call {
                side: at, pattern, ..
            } => {
                at == side
                    && other.when.is_empty()
                    && pattern.to_step_syntax() == suggestion.to_string()
            }
            StageTrigger::Checkpoint(_) => false,
        };
        if manifest.stages.values().any(has_own_stage) {
            return None;
        }
        let text = format!(
            "stage `{name}` ({}) was never reached, but the system called \"{suggestion}\"; fix \
             the spelling, or add a separate stage if these are different calls",
            pattern.describe()
        );
        Some(Finding::new(FindingKind::MisspelledStage, text, calls))
    });
    ambiguities.collect()
}
