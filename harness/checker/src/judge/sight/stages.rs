//! Finds terminal stages and totals that were never observed although there is evidence that they
//! happened.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{Author, CallId, DependencyName, MessageName, RoleName, StageName};
use rehearsal_core::shape::Shape;
use rehearsal_core::text::plural;
use rehearsal_manifest::instead;
use rehearsal_manifest::protocol::Wanted;
use rehearsal_manifest::protocol::redis::KeyPattern;
use rehearsal_manifest::{Binding, Pattern, Stage, Terminal};
use rustc_hash::FxHashSet;

use super::{listed, named};
use crate::history::{CountSource, Entry, Event};
use crate::judge::totals::last_counted;
use crate::judge::{Evidence, Finding, FindingKind, Ledger};

pub(super) fn doubts(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let stages = Stages::of(evidence);
    let mut doubts = ends_of_nobody(evidence, ledger, &stages);
    doubts.extend(unseen_totals(evidence, &stages));
    doubts.extend(ends_made_otherwise(evidence, ledger));
    doubts.extend(nameless_ends(evidence, ledger, &stages));
    doubts
}

/// The stages that were reached, and their unattributed hits.
struct Stages<'e> {
    passed: BTreeSet<&'e StageName>,
    of_nobody: BTreeMap<&'e StageName, Vec<u64>>,
}

impl<'e> Stages<'e> {
    fn of(evidence: Evidence<'e>) -> Self {
        let mut stages = Self {
            passed: BTreeSet::new(),
            of_nobody: BTreeMap::new(),
        };
        for entry in evidence.entries {
            if let Event::Stage { stage, message, .. } = &entry.event {
                stages.passed.insert(stage);
                if message.is_none() {
                    stages.of_nobody.entry(stage).or_default().push(entry.seq);
                }
            }
        }
        stages
    }
}

/// Detects terminal stage hits for unknown messages while known messages are unfinished.
fn ends_of_nobody(evidence: Evidence<'_>, ledger: &Ledger, stages: &Stages<'_>) -> Vec<Finding> {
    let unsettled = ledger.unsettled(None);
    if unsettled.is_empty() {
        return Vec::new();
    }
    let terminal = evidence.manifest.terminal.values();
    let ends: BTreeSet<&StageName> = terminal.map(|end| &end.stage).collect();
    ends.into_iter()
        .filter_map(|stage| {
            let places = stages.of_nobody.get(stage)?;
            let text = format!(
                "terminal stage `{stage}` was reached {} for an unknown message (history: {}), and {} never finished; {}",
                plural(places.len(), "time"),
                listed(places),
                named(&unsettled),
                evidence.manifest.how_to_recognise_at(stage),
            );
            Some(Finding::new(FindingKind::TerminalStageWithoutMessage, text, places.clone()))
        })
        .collect()
}

/// Detects totals for which the system reports a positive value although none of their stages was
/// observed.
fn unseen_totals(evidence: Evidence<'_>, stages: &Stages<'_>) -> Vec<Finding> {
    let figures = last_counted(evidence);
    evidence
        .manifest
        .totals
        .iter()
        .filter_map(|(name, total)| {
            let witness = total.witness.as_ref()?;
            let sum = |source: CountSource| -> Option<i64> {
                let figures = figures.get(name.as_str())?.get(&source)?;
                Some(figures.values().map(|(value, _)| value).sum())
            };
            let claimed = sum(CountSource::Claim)?;
            let claims = |name: &str| -> Vec<u64> {
                let claims = figures.get(name).and_then(|sources| sources.get(&CountSource::Claim));
                claims.into_iter().flatten().map(|(_, (_, seq))| *seq).collect()
            };
            let seen = witness.add.iter().any(|stage| stages.passed.contains(stage));
            if claimed <= 0 || sum(CountSource::Witness).is_some_and(|seen| seen > 0) || seen || witness.add.is_empty() {
                return None;
            }
            let bound: Vec<String> = witness.add.iter().map(|stage| bound(evidence, stage)).collect();
            let text = format!(
                "the system reports {claimed} for `{name}`, but none of its stages was reached: \
                 {}; check the call patterns in the manifest",
                bound.join(", ")
            );
            Some(Finding::new(FindingKind::TotalNotObserved, text, claims(name)))
        })
        .collect()
}

/// Detects a total of a terminal stage whose reported value exceeds the observed one by exactly the
/// number of unfinished messages. A call without a stage probably finishes messages too.
fn ends_made_otherwise(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let unsettled = ledger.unsettled(None);
    let figures = last_counted(evidence);
    let totals = evidence.manifest.totals.iter();
    let doubts = totals.filter_map(|(name, total)| {
        let added = &total.witness.as_ref()?.add;
        let end = added.iter().find(|stage| evidence.manifest.is_end(stage))?;
        let sources = figures.get(name.as_str())?;
        let (seen, claims) = (sources.get(&CountSource::Witness)?, sources.get(&CountSource::Claim)?);
        let seen: i64 = seen.values().map(|(value, _)| value).sum();
        let claimed: i64 = claims.values().map(|(value, _)| value).sum();
        let is_explained = usize::try_from(claimed - seen) == Ok(unsettled.len());
        (seen > 0 && claimed > seen && is_explained).then(|| {
            let text = format!(
                "the system reports {claimed} for `{name}`, but the harness observed {seen} and \
                 never saw {} finish; if a call other than {} finishes messages, give it a \
                 stage and list that under `terminal`",
                named(&unsettled),
                bound(evidence, end)
            );
            Finding::new(FindingKind::UndeclaredTerminalCall, text, claims.values().map(|(_, seq)| *seq).collect())
        })
    });
    doubts.collect()
}

/// Describes a stage by its call pattern and by the most similar calls that were observed.
fn bound(evidence: Evidence<'_>, name: &StageName) -> String {
    let Some(stage) = evidence.manifest.stages.get(name) else {
        return format!("`{name}`");
    };
    let made = evidence
        .entries
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Called { author, shape, .. } => {
                let by = author.incarnation()?;
                let shape: &Shape = shape.as_ref()?;
                stage.roles.contains(&by.role).then_some(shape)
            }
            _ => None,
        });
    let Binding::Boundary { pattern, .. } = &stage.binding else {
        return format!("`{name}`");
    };
    let mut described = pattern.describe();
    if !stage.when.is_empty() {
        described.push_str(", if its `when` condition holds");
    }
    match instead(stage, made) {
        Some(seen) => format!("`{name}` ({described}; {seen})"),
        None => format!("`{name}` ({described})"),
    }
}

/// Detects a terminal stage that was never reached, although one of its roles wrote for an
/// unfinished message with a similar call that matches no stage.
fn nameless_ends(evidence: Evidence<'_>, ledger: &Ledger, stages: &Stages<'_>) -> Vec<Finding> {
    let unsettled = BTreeSet::from_iter(ledger.unsettled(None));
    let terminal = &evidence.manifest.terminal;
    // Observing the terminal stages of one subscriber does not validate those of another.
    let is_unseen = |end: &&Terminal| {
        let all = terminal.values();
        let mut alike =
            all.filter(|it| end.subscriber.is_none() || it.subscriber == end.subscriber);
        !alike.any(|it| stages.passed.contains(&it.stage))
    };
    let unseen = terminal.values().filter(is_unseen);
    let unseen: Vec<&StageName> = unseen.map(|end| &end.stage).collect();
    if unsettled.is_empty() || unseen.is_empty() {
        return Vec::new();
    }
    let passes = |entry: &Entry| match entry.event {
        Event::Stage { call, .. } => Some(call),
        _ => None,
    };
    let passing: FxHashSet<CallId> = evidence.entries.iter().filter_map(passes).collect();
    let mut asked: BTreeMap<CallId, (u64, &MessageName)> = BTreeMap::new();
    let mut found: BTreeMap<&StageName, Vec<u64>> = BTreeMap::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Called { call, messages, .. } => {
                let of = messages.iter().find(|message| unsettled.contains(message));
                if let Some(message) = of {
                    asked.insert(*call, (entry.seq, message));
                }
            }
            Event::Replied {
                call, wrote: true, ..
            } if asked.contains_key(call) && !passing.contains(call) => {
                let (seq, _) = asked[call];
                let index = evidence.entries.partition_point(|one| one.seq < seq);
                let Event::Called {
                    author,
                    dependency,
                    actions,
                    ..
                } = &evidence.entries[index].event
                else {
                    continue;
                };
                for stage in could_have_passed(evidence, &unseen, author, dependency, actions) {
                    found.entry(stage).or_default().push(seq);
                }
            }
            _ => {}
        }
    }
    found
        .into_iter()
        .map(|(stage, places)| {
            let text = format!(
                "terminal stage {} was never reached, but a similar call wrote data for an \
                 unfinished message (history: {}); check the stage's call pattern",
                bound(evidence, stage),
                listed(&places)
            );
            Finding::new(FindingKind::TerminalStageNotMatched, text, places)
        })
        .collect()
}

/// Returns the terminal stages that this call could have reached if its text were slightly
/// different.
fn could_have_passed<'e>(
    evidence: Evidence<'_>,
    ends: &[&'e StageName],
    author: &Author,
    dependency: &DependencyName,
    actions: &[String],
) -> Vec<&'e StageName> {
    let Some(by) = author.incarnation() else {
        return Vec::new();
    };
    ends.iter()
        .copied()
        .filter(|name| {
            evidence.manifest.stages.get(*name).is_some_and(|stage| {
                stage.roles.contains(&by.role)
                    && match &stage.binding {
                        Binding::Boundary {
                            dependency: of,
                            pattern,
                            ..
                        } => of == dependency && is_alike(pattern, actions),
                        Binding::Checkpoint(_) => false,
                    }
            })
        })
        .collect()
}

/// The Jaro-Winkler similarity from which two words count as a possible typo.
const MISSPELT: f64 = 0.85;

/// Returns whether a pattern may have been meant for a call with these actions. That requires the
/// same method or action, or a statement whose first words differ only in spelling.
fn is_alike(pattern: &Pattern, actions: &[String]) -> bool {
    let wanted = match pattern {
        Pattern::Statement(text) | Pattern::Transaction(text) => text.to_lowercase(),
        Pattern::Action { action, .. } => return actions.contains(action),
        Pattern::Request { method, .. } => return actions.contains(method),
        // A row pattern has no call text that could be misspelled.
        Pattern::Row { .. } => return false,
        Pattern::Command { command, key } => {
            return actions.iter().any(|action| {
                let (name, done) = action.split_once(' ').unwrap_or((action, ""));
                // If the key matches exactly, the pattern is right and the call had no effect.
                let near = |key: &KeyPattern| {
                    key.matches(done).is_none()
                        && strsim::jaro_winkler(&key.to_string(), done) >= MISSPELT
                };
                name == command && key.as_ref().is_some_and(near)
            });
        }
    };
    let is_meant = |action: &String| {
        // If the spelling matches, the pattern is right and the call made no durable change.
        if action.starts_with(&wanted) {
            return false;
        }
        let mut words = wanted.split_whitespace().zip(action.split_whitespace());
        words.all(|(wanted, done)| strsim::jaro_winkler(wanted, done) >= MISSPELT)
    };
    actions.iter().any(is_meant)
}

/// Detects stages that were never reached although a call differs from their pattern by one
/// misspelled word.
pub(super) fn misspelled(evidence: Evidence<'_>) -> Vec<Finding> {
    let mut passed: BTreeSet<&StageName> = BTreeSet::new();
    // The first call of each normalized form.
    let mut made: BTreeMap<(&RoleName, &Shape), u64> = BTreeMap::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Stage { stage, .. } => {
                passed.insert(stage);
            }
            Event::Called {
                author,
                shape: Some(shape),
                ..
            } => {
                if let Some(by) = author.incarnation() {
                    let shape: &Shape = shape;
                    made.entry((&by.role, shape)).or_insert(entry.seq);
                }
            }
            _ => {}
        }
    }
    let manifest = evidence.manifest;
    // A misspelled terminal stage leaves messages unfinished, which is reported separately.
    let unpassed = manifest
        .stages
        .iter()
        .filter(|(name, _)| !passed.contains(name) && !manifest.is_end(name));
    let doubts = unpassed.filter_map(|(name, stage)| {
        let Binding::Boundary {
            dependency,
            side,
            pattern,
        } = &stage.binding
        else {
            return None;
        };
        let there = || {
            made.iter().filter(|((role, shape), _)| {
                stage.roles.contains(role) && shape.dependency == *dependency
            })
        };
        let shapes: Vec<&Shape> = there().map(|((_, shape), _)| *shape).collect();
        let meant = Wanted::parse(&pattern.written()).ok()?.respelt(&shapes)?;
        let calls: Vec<u64> = there()
            .filter(|((_, shape), _)| meant.is(shape))
            .map(|(_, first)| *first)
            .collect();
        // If the similar call has its own stage, the difference is intentional.
        let is_meant = |other: &Stage| match &other.binding {
            Binding::Boundary {
                side: at, pattern, ..
            } => at == side && other.when.is_empty() && pattern.written() == meant.to_string(),
            Binding::Checkpoint(_) => false,
        };
        if manifest.stages.values().any(is_meant) {
            return None;
        }
        let text = format!(
            "stage `{name}` ({}) was never reached, but the system called \"{meant}\"; fix the \
             spelling, or give that call its own stage if it is a different one",
            pattern.describe()
        );
        Some(Finding::new(FindingKind::MisspelledStage, text, calls))
    });
    doubts.collect()
}
