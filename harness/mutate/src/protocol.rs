//! Generates protocol mutants. For such a mutant, the proxy alters a call to imitate a bug, so the
//! system does not need to be rebuilt.
//!
//! The harness first runs the *discovery scenario*, which has no faults, to see which calls the
//! system makes. Calls belong to the same *call site* if they come from the same process and differ
//! only in values such as IDs. Each call site gets one mutant for every mutation that applies to
//! that site.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{CallId, RoleName, StageName};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_gherkin::{FeatureText, Scenario, StepText, read};
use rehearsal_manifest::protocol::ProtocolMutation;
use rehearsal_manifest::{Manifest, OPERATOR};

use crate::mutant::{Mutant, MutantKind};

/// The Gherkin source of the discovery scenario.
pub(crate) const DISCOVERY_FEATURE: &str = "\
Feature: Protocol mutants

  Scenario: Messages are processed without faults
    Given the messages M1 to M3
    When all messages are submitted
    Then the system is idle
";

/// Returns the scenario in [`DISCOVERY_FEATURE`].
pub(crate) fn discovery_scenario() -> Arc<Scenario> {
    let feature = read(&FeatureText::new("protocol.feature", DISCOVERY_FEATURE));
    let scenario = feature
        .ok()
        .and_then(|feature| feature.scenarios.into_iter().next());
    scenario.expect("the built-in feature has a scenario")
}

/// Returns the indexes of all scenarios, ordered by their chance of catching a mutant. Scenarios
/// that mention a keyword come first, and shorter scenarios break ties.
fn likeliest_first(scenarios: &[Arc<Scenario>], keywords: &[&str]) -> Vec<usize> {
    let has_keyword = |step: &StepText| step.text.split(' ').any(|word| keywords.contains(&word));
    let mut indexes: Vec<usize> = (0..scenarios.len()).collect();
    indexes.sort_by_cached_key(|index| {
        let steps = &scenarios[*index].steps;
        (!steps.iter().any(has_keyword), steps.len())
    });
    indexes
}

/// The text that describes a protocol mutation in steps and in mutant names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct MutationText {
    /// The step text that goes between the process name and the call, such as `keeps polling at`.
    step: &'static str,
    /// The verb in the mutant's name, such as `skips`.
    name_part: &'static str,
}

const DUPLICATE: MutationText = MutationText {
    step: "sends a duplicate request at",
    name_part: "immediately repeats",
};
const REPLAY: MutationText = MutationText {
    step: "replays its request 2s after",
    name_part: "waits 2s and repeats",
};
const FAKE_SUCCESS: MutationText = MutationText {
    step: "gets a fake success reply to",
    name_part: "skips",
};
const CORRUPT: MutationText = MutationText {
    step: "sends a corrupted request at",
    name_part: "corrupts",
};
const LONG_VISIBILITY: MutationText = MutationText {
    step: "sets an excessive visibility timeout at",
    name_part: "sets a 12h visibility timeout in",
};
const EARLY_REPLY: MutationText = MutationText {
    step: "gets a success reply 1s before",
    name_part: "does not wait for",
};
const KEEP_POLLING: MutationText = MutationText {
    step: "keeps polling at",
    name_part: "ignores pauses and SIGTERM and keeps calling",
};

/// The call sites, keyed by process and normalized call.
type CallSites = BTreeMap<(RoleName, NormalizedCall), CallSite>;

#[derive(Clone, Debug, Default)]
struct CallSite {
    /// Whether any call from this site belonged to a message.
    has_message: bool,
    /// The stages that a process reaches when it makes this call.
    stages: BTreeSet<StageName>,
    /// Whether the call commits a job's acceptance or its terminal state.
    commits_state: bool,
}

/// Returns one mutant for each combination of call site and mutation. The caller must append the
/// discovery scenario to `scenarios`, because the mutants expect to find it at index
/// `scenarios.len()`.
pub(crate) fn protocol_mutants(
    manifest: &Manifest,
    entries: &[Entry],
    scenarios: &[Arc<Scenario>],
) -> Vec<Mutant> {
    let mut mutants = Vec::new();
    for ((role, normalized), site) in sites(manifest, entries) {
        for mutation in mutations(manifest, &normalized, &site) {
            let MutationText { step, name_part } = mutation;
            let given =
                format!("the {role} {step} \"{normalized}\" of any message every time, if reached");
            // The discovery scenario never stops or pauses a process, so it cannot catch
            // `KEEP_POLLING`.
            let applies_without_faults = mutation != KEEP_POLLING;
            let keywords = match mutation {
                KEEP_POLLING => vec!["stop", "pause"],
                // A long visibility timeout only matters after the consumer crashes.
                LONG_VISIBILITY => vec!["killed", "crashed"],
                _ => site.stages.iter().map(StageName::as_str).collect(),
            };
            mutants.push(Mutant {
                kind: MutantKind::Protocol,
                name: format!("the {role} {name_part} {normalized}"),
                description: given.clone(),
                given: vec![given],
                changes: vec![format!("{role} {normalized}")],
                removed_steps: Vec::new(),
                targeted: applies_without_faults
                    .then_some(scenarios.len())
                    .into_iter()
                    .collect(),
                fallback_scenarios: likeliest_first(scenarios, &keywords),
                needs_text: mutation == CORRUPT,
                build_change: None,
            });
        }
    }
    mutants
}

fn sites(manifest: &Manifest, entries: &[Entry]) -> CallSites {
    let mut sites = CallSites::new();
    let mut calls: HashMap<CallId, (RoleName, NormalizedCall)> = HashMap::new();
    let accepted = manifest.messages.submit.durable();
    let terminal_stages: BTreeSet<&StageName> =
        manifest.terminal.values().map(|one| &one.stage).collect();
    for entry in entries {
        match &entry.event {
            Event::Called {
                call,
                caller,
                normalized: Some(normalized),
                messages,
                ..
            } => {
                let incarnation = caller.incarnation();
                if let Some(incarnation) =
                    incarnation.filter(|incarnation| incarnation.role.as_str() != OPERATOR)
                {
                    let site = (incarnation.role.clone(), (**normalized).clone());
                    sites.entry(site.clone()).or_default().has_message |= !messages.is_empty();
                    calls.insert(*call, site);
                }
            }
            Event::Stage { stage, call, .. } => {
                let site = calls.get(call).and_then(|key| sites.get_mut(key));
                if let Some(site) = site {
                    site.commits_state |=
                        terminal_stages.contains(stage) || Some(stage) == accepted;
                    site.stages.insert(stage.clone());
                }
            }
            _ => {}
        }
    }
    sites
}

/// Returns the mutations that would break a correct system if applied to this call.
fn mutations(
    manifest: &Manifest,
    normalized: &NormalizedCall,
    site: &CallSite,
) -> Vec<MutationText> {
    let dependency = manifest.dependencies.get(&normalized.dependency);
    let possible = dependency.map_or(&[][..], |one| one.protocol.mutations(&normalized.signature));
    let mutation_texts = possible.iter().filter_map(|mutation| {
        Some(match mutation {
            ProtocolMutation::Duplicate => DUPLICATE,
            ProtocolMutation::Replay => REPLAY,
            ProtocolMutation::FakeSuccess => FAKE_SUCCESS,
            ProtocolMutation::Corrupt if site.has_message => CORRUPT,
            ProtocolMutation::LongVisibility => LONG_VISIBILITY,
            ProtocolMutation::KeepPolling => KEEP_POLLING,
            ProtocolMutation::EarlyReply if site.commits_state => EARLY_REPLY,
            ProtocolMutation::EarlyReply | ProtocolMutation::Corrupt => return None,
        })
    });
    mutation_texts.collect()
}

/// Returns whether each fault in a run took effect. Each protocol mutant is implemented as a fault.
/// These faults come first, followed by the scenario's own faults.
pub(crate) fn confirmed_faults(history: Option<&Path>) -> Vec<bool> {
    let entries = history.and_then(entries).unwrap_or_default();
    let events = || entries.iter().map(|entry| &entry.event);
    let armed = events().filter_map(|event| match event {
        Event::Armed { fault, .. } => Some(fault),
        _ => None,
    });
    let is_confirmed = |armed| {
        events().any(|event| matches!(event, Event::Confirmed { fault, .. } if fault == armed))
    };
    armed.map(is_confirmed).collect()
}

pub(crate) fn entries(history: &Path) -> Option<Vec<Entry>> {
    rehearsal_checker::history::read(history).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::check::story::{HistoryBuilder, MANIFEST, packer};
    use rehearsal_core::normalized::Signature;

    fn database_call(operation: Signature) -> NormalizedCall {
        NormalizedCall {
            dependency: "database".into(),
            signature: operation,
        }
    }

    fn steps(normalized: &NormalizedCall, commits_state: bool) -> Vec<&'static str> {
        let site = CallSite {
            commits_state,
            has_message: true,
            ..CallSite::default()
        };
        let mutations = mutations(&MANIFEST, normalized, &site);
        mutations.into_iter().map(|one| one.step).collect()
    }

    #[test]
    fn state_commits_also_get_early_reply() {
        let commit = database_call(Signature::Commit("insert into parcels".to_owned()));
        assert_eq!(
            steps(&commit, true),
            [FAKE_SUCCESS.step, EARLY_REPLY.step],
            "the reply arrives before the terminal state is committed"
        );
        assert_eq!(steps(&commit, false), [FAKE_SUCCESS.step]);
        assert!(steps(&database_call(Signature::Commit(String::new())), true).is_empty());
        let insert = database_call(Signature::Statements("insert into parcels".to_owned()));
        assert_eq!(steps(&insert, true), [FAKE_SUCCESS.step, CORRUPT.step]);
        let select = database_call(Signature::Statements("select from parcels".to_owned()));
        assert!(steps(&select, true).is_empty());
    }

    #[test]
    fn orders_scenarios_by_keyword_then_length() {
        let text = "Feature: f\n  Scenario: a\n    When M1 is tried\n  \
                    Scenario: b\n    When M1 is shipped\n    And so on\n    And on\n  \
                    Scenario: c\n    When M1 is shipped\n    And so on\n";
        let scenarios = read(&FeatureText::new("a.feature", text))
            .unwrap()
            .scenarios;
        assert_eq!(likeliest_first(&scenarios, &["shipped"]), [2, 1, 0]);
    }

    #[test]
    fn creates_each_mutant_once_per_call_site() {
        let story = HistoryBuilder::new()
            .called(&packer(1), "DeleteMessage orders")
            .called(&packer(1), "DeleteMessage orders")
            .called(&packer(1), "GetQueueUrl orders");
        let mutants = protocol_mutants(
            &MANIFEST,
            &story.entries(),
            &[discovery_scenario(), discovery_scenario()],
        );
        let names: Vec<&str> = mutants.iter().map(|one| one.name.as_str()).collect();
        insta::assert_debug_snapshot!(names);
        assert_eq!(mutants[0].targeted, [2]);
        insta::assert_snapshot!(mutants[0].given[0]);
    }
}
