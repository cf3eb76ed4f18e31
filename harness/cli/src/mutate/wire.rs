//! Protocol mutants, in which the proxy alters a call to imitate a bug. They are derived from the
//! calls of a run without faults, one per call site and mutation, and need no rebuild.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{CallId, RoleName, StageName};
use rehearsal_core::shape::Shape;
use rehearsal_gherkin::{FeatureText, Scenario, StepText, read};
use rehearsal_manifest::protocol::Misdeed;
use rehearsal_manifest::{Manifest, OPERATOR};

use super::variant::{Variant, VariantKind};

/// A feature without faults, used to discover the system's calls.
pub(super) const PLAIN: &str = "\
Feature: Protocol mutants

  Scenario: Messages are processed without faults
    Given the messages M1 to M3
    When all messages are submitted
    Then the system is idle
";

/// Returns the scenario in [`PLAIN`].
pub(super) fn plain() -> Arc<Scenario> {
    let feature = read(&FeatureText::new("protocol.feature", PLAIN));
    let scenario = feature.ok().and_then(|it| it.scenarios.into_iter().next());
    scenario.expect("the built-in feature has a scenario")
}

/// Returns all scenario indexes, with those most likely to catch a mutant first: scenarios that
/// mention one of `words`, and then shorter ones.
fn likeliest_first(scenarios: &[Arc<Scenario>], words: &[&str]) -> Vec<usize> {
    let has_one = |step: &StepText| step.text.split(' ').any(|word| words.contains(&word));
    let mut places: Vec<usize> = (0..scenarios.len()).collect();
    places.sort_by_cached_key(|place| {
        let steps = &scenarios[*place].steps;
        (!steps.iter().any(has_one), steps.len())
    });
    places
}

/// The wording of a protocol mutation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Phrase {
    /// The step text between the process and the call.
    phrase: &'static str,
    /// The text between the process and the call in the mutant's name.
    what: &'static str,
}

const AT_ONCE: Phrase = Phrase {
    phrase: "sends a duplicate request at",
    what: "immediately repeats",
};
const LATER: Phrase = Phrase {
    phrase: "replays its request 2s after",
    what: "waits 2s and repeats",
};
const PRETENCE: Phrase = Phrase {
    phrase: "gets a fake success reply to",
    what: "skips",
};
const ALTERED: Phrase = Phrase {
    phrase: "sends a corrupted request at",
    what: "corrupts",
};
const HIDDEN: Phrase = Phrase {
    phrase: "sets an excessive visibility timeout at",
    what: "sets a 12h visibility timeout in",
};
const EARLY: Phrase = Phrase {
    phrase: "gets a success reply 1s before",
    what: "does not wait for",
};
const ASKS_ON: Phrase = Phrase {
    phrase: "keeps polling at",
    what: "ignores pauses and SIGTERM and keeps calling",
};

/// Call sites by process and normalized call.
type Sites = BTreeMap<(RoleName, Shape), Site>;

#[derive(Clone, Debug, Default)]
struct Site {
    /// Whether any call from this site belonged to a message.
    carries: bool,
    /// The stages that this call reaches.
    stages: BTreeSet<StageName>,
    /// Whether the call commits a terminal state or the acceptance of a job.
    promises: bool,
}

/// Returns one mutant per call site and mutation. The scenario in [`PLAIN`] has the index
/// `scenarios.len()`.
pub(super) fn wire(
    manifest: &Manifest,
    entries: &[Entry],
    scenarios: &[Arc<Scenario>],
) -> Vec<Variant> {
    let mut variants = Vec::new();
    for ((role, shape), site) in sites(manifest, entries) {
        for misdeed in misdeeds(manifest, &shape, &site) {
            let Phrase { phrase, what } = misdeed;
            let given =
                format!("the {role} {phrase} \"{shape}\" of any message every time, if reached");
            // The scenario without faults never stops or pauses a process.
            let is_plain = misdeed != ASKS_ON;
            let words = match misdeed {
                ASKS_ON => vec!["stop", "pause"],
                // A long visibility timeout only matters after the consumer crashes.
                HIDDEN => vec!["killed", "crashed"],
                _ => site.stages.iter().map(StageName::as_str).collect(),
            };
            variants.push(Variant {
                kind: VariantKind::Wire,
                name: format!("the {role} {what} {shape}"),
                what: given.clone(),
                given: vec![given],
                changes: vec![format!("{role} {shape}")],
                left_out: Vec::new(),
                meant: is_plain.then_some(scenarios.len()).into_iter().collect(),
                others: likeliest_first(scenarios, &words),
                needs_text: misdeed == ALTERED,
                made: None,
            });
        }
    }
    variants
}

fn sites(manifest: &Manifest, entries: &[Entry]) -> Sites {
    let mut sites = Sites::new();
    let mut calls: HashMap<CallId, (RoleName, Shape)> = HashMap::new();
    let accepted = manifest.messages.submit.durable();
    let ends: BTreeSet<&StageName> = manifest.terminal.values().map(|one| &one.stage).collect();
    for entry in entries {
        match &entry.event {
            Event::Called {
                call,
                author,
                shape: Some(shape),
                messages,
                ..
            } => {
                let by = author.incarnation();
                if let Some(by) = by.filter(|by| by.role.as_str() != OPERATOR) {
                    let site = (by.role.clone(), (**shape).clone());
                    sites.entry(site.clone()).or_default().carries |= !messages.is_empty();
                    calls.insert(*call, site);
                }
            }
            Event::Stage { stage, call, .. } => {
                let site = calls.get(call).and_then(|of| sites.get_mut(of));
                if let Some(site) = site {
                    site.promises |= ends.contains(stage) || Some(stage) == accepted;
                    site.stages.insert(stage.clone());
                }
            }
            _ => {}
        }
    }
    sites
}

/// Returns the mutations of this call that would break a correct system.
fn misdeeds(manifest: &Manifest, shape: &Shape, site: &Site) -> Vec<Phrase> {
    let dependency = manifest.dependencies.get(&shape.dependency);
    let possible = dependency.map_or(&[][..], |one| one.protocol.misdeeds(&shape.asked));
    let told = possible.iter().filter_map(|misdeed| {
        Some(match misdeed {
            Misdeed::Twice => AT_ONCE,
            Misdeed::Later => LATER,
            Misdeed::Pretence => PRETENCE,
            Misdeed::Altered if site.carries => ALTERED,
            Misdeed::Hidden => HIDDEN,
            Misdeed::AsksOn => ASKS_ON,
            Misdeed::Early if site.promises => EARLY,
            Misdeed::Early | Misdeed::Altered => return None,
        })
    });
    told.collect()
}

/// Returns whether each fault in a run was confirmed, in the order of arming. Mutations come before
/// the scenario's own faults.
pub(super) fn landed(history: Option<&Path>) -> Vec<bool> {
    let entries = history.and_then(entries).unwrap_or_default();
    let events = || entries.iter().map(|entry| &entry.event);
    let armed = events().filter_map(|event| match event {
        Event::Armed { fault, .. } => Some(fault),
        _ => None,
    });
    let landed =
        |armed| events().any(|it| matches!(it, Event::Landed { fault, .. } if fault == armed));
    armed.map(landed).collect()
}

pub(super) fn entries(history: &Path) -> Option<Vec<Entry>> {
    rehearsal_checker::history::read(history).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::judge::story::{MANIFEST, Story, packer};
    use rehearsal_core::shape::Asked;

    fn asked(asked: Asked) -> Shape {
        Shape {
            dependency: "database".into(),
            asked,
        }
    }

    fn phrases(shape: &Shape, promises: bool) -> Vec<&'static str> {
        let site = Site {
            promises,
            carries: true,
            ..Site::default()
        };
        let misdeeds = misdeeds(&MANIFEST, shape, &site);
        misdeeds.into_iter().map(|one| one.phrase).collect()
    }

    #[test]
    fn what_makes_a_promise_durable_is_also_answered_too_early() {
        let commit = asked(Asked::Commit("insert into parcels".to_owned()));
        assert_eq!(
            phrases(&commit, true),
            [PRETENCE.phrase, EARLY.phrase],
            "the reply arrives before the terminal state is committed"
        );
        assert_eq!(phrases(&commit, false), [PRETENCE.phrase]);
        assert!(phrases(&asked(Asked::Commit(String::new())), true).is_empty());
        let insert = asked(Asked::Statements("insert into parcels".to_owned()));
        assert_eq!(phrases(&insert, true), [PRETENCE.phrase, ALTERED.phrase]);
        let select = asked(Asked::Statements("select from parcels".to_owned()));
        assert!(phrases(&select, true).is_empty());
    }

    #[test]
    fn scenarios_that_speak_of_a_call_come_first_and_of_those_the_shortest() {
        let text = "Feature: f\n  Scenario: a\n    When M1 is tried\n  \
                    Scenario: b\n    When M1 is shipped\n    And so on\n    And on\n  \
                    Scenario: c\n    When M1 is shipped\n    And so on\n";
        let scenarios = read(&FeatureText::new("a.feature", text))
            .unwrap()
            .scenarios;
        assert_eq!(likeliest_first(&scenarios, &["shipped"]), [2, 1, 0]);
    }

    #[test]
    fn each_call_site_has_its_misdeeds_once() {
        let story = Story::new()
            .called(&packer(1), "DeleteMessage orders")
            .called(&packer(1), "DeleteMessage orders")
            .called(&packer(1), "GetQueueUrl orders");
        let variants = wire(&MANIFEST, &story.entries(), &[plain(), plain()]);
        let names: Vec<&str> = variants.iter().map(|one| one.name.as_str()).collect();
        insta::assert_debug_snapshot!(names);
        assert_eq!(variants[0].meant, [2]);
        insta::assert_snapshot!(variants[0].given[0]);
    }
}
