//! Calls that misbehave as if the system were broken: chosen from what it was seen to do in
//! a rehearsal without faults, one for each call site and kind. No program is built anew.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;

use super::variant::{Variant, VariantKind};
use crate::gherkin::{FeatureText, Scenario, read};
use crate::history::{Entry, Event};
use crate::ids::{CallId, RoleName, StageName};
use crate::manifest::{Manifest, OPERATOR};
use crate::protocol::Misdeed;
use crate::shape::Shape;

/// The feature that shows what a system does when nothing goes wrong.
pub(super) const PLAIN: &str = "\
Feature: wire

  Scenario: nothing goes wrong
    Given the messages M1 to M3
    When all messages are submitted
    Then everything is quiet
";

/// The scenario of [`PLAIN`].
pub(super) fn plain() -> Arc<Scenario> {
    let feature = read(&FeatureText::new("wire.feature", PLAIN));
    let scenario = feature.ok().and_then(|it| it.scenarios.into_iter().next());
    scenario.expect("the plain feature has a scenario")
}

pub(super) fn pauses_or_stops(scenario: &Scenario) -> bool {
    let mut texts = scenario.steps.iter().map(|step| &step.text);
    texts.any(|text| text.contains("SIGTERM") || text.contains("runs pause"))
}

/// How a call misbehaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Phrase {
    /// What a step says of it, up to the call.
    phrase: &'static str,
    /// What it means, before the call.
    what: &'static str,
}

const AT_ONCE: Phrase = Phrase {
    phrase: "is heard twice at",
    what: "repeats at once",
};
const LATER: Phrase = Phrase {
    phrase: "is heard again 2s after",
    what: "repeats two seconds later",
};
const PRETENCE: Phrase = Phrase {
    phrase: "is told falsely that all is done at",
    what: "goes on as if done, and never makes,",
};
const ALTERED: Phrase = Phrase {
    phrase: "gets one letter wrong at",
    what: "alters a byte of",
};
const HIDDEN: Phrase = Phrase {
    phrase: "hides too long at",
    what: "hides for twelve hours with",
};
const EARLY: Phrase = Phrase {
    phrase: "is answered 1s before",
    what: "goes on a second before it is durable, at",
};
const ASKS_ON: Phrase = Phrase {
    phrase: "goes on to ask at",
    what: "asks in a pause and after SIGTERM with",
};

/// Where calls are made, and what is known of them.
type Sites = BTreeMap<(RoleName, Shape), Site>;

#[derive(Clone, Copy, Debug, Default)]
struct Site {
    /// Its transaction makes an end, or an accepted job, durable.
    promises: bool,
}

/// One variant for each call site and misdeed.
pub(super) fn wire(
    manifest: &Manifest,
    entries: &[Entry],
    plain: usize,
    others: &[usize],
) -> Vec<Variant> {
    let mut variants = Vec::new();
    for ((role, shape), site) in sites(manifest, entries) {
        for misdeed in misdeeds(manifest, &shape, site) {
            let Phrase { phrase, what } = misdeed;
            let given = format!(
                "the {role} {phrase} \"{shape}\" of any message every time, if it gets there"
            );
            // Without faults nobody is told to end, and nothing pauses.
            let is_plain = misdeed != ASKS_ON;
            variants.push(Variant {
                kind: VariantKind::Wire,
                name: format!("the {role} {what} {shape}"),
                what: given.clone(),
                given: vec![given],
                changes: vec![format!("{role} {shape}")],
                left_out: Vec::new(),
                meant: is_plain.then_some(plain).into_iter().collect(),
                others: others.to_vec(),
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
                ..
            } => {
                let by = author.incarnation();
                if let Some(by) = by.filter(|by| by.role.as_str() != OPERATOR) {
                    let site = (by.role.clone(), (**shape).clone());
                    sites.entry(site.clone()).or_default();
                    calls.insert(*call, site);
                }
            }
            Event::Stage { stage, call, .. } if ends.contains(stage) || Some(stage) == accepted => {
                let site = calls.get(call).and_then(|of| sites.get_mut(of));
                if let Some(site) = site {
                    site.promises = true;
                }
            }
            _ => {}
        }
    }
    sites
}

/// What can be done to such a call that breaks a right system.
fn misdeeds(manifest: &Manifest, shape: &Shape, site: Site) -> Vec<Phrase> {
    let dependency = manifest.dependencies.get(&shape.dependency);
    let possible = dependency.map_or(&[][..], |one| one.protocol.misdeeds(&shape.asked));
    let told = possible.iter().filter_map(|misdeed| {
        Some(match misdeed {
            Misdeed::Twice => AT_ONCE,
            Misdeed::Later => LATER,
            Misdeed::Pretence => PRETENCE,
            Misdeed::Altered => ALTERED,
            Misdeed::Hidden => HIDDEN,
            Misdeed::AsksOn => ASKS_ON,
            Misdeed::Early if site.promises => EARLY,
            Misdeed::Early => return None,
        })
    });
    told.collect()
}

/// Whether each fault of a try took place, in the order in which they were set up: the
/// misdeeds come before all faults of the scenario.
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

/// The entries of a history.
pub(super) fn entries(history: &Path) -> Option<Vec<Entry>> {
    crate::history::read(history).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::story::{MANIFEST, Story, packer};
    use crate::shape::Asked;

    fn asked(asked: Asked) -> Shape {
        Shape {
            dependency: "database".into(),
            asked,
        }
    }

    fn phrases(shape: &Shape, promises: bool) -> Vec<&'static str> {
        let misdeeds = misdeeds(&MANIFEST, shape, Site { promises });
        misdeeds.into_iter().map(|one| one.phrase).collect()
    }

    #[test]
    fn what_makes_a_promise_durable_is_also_answered_too_early() {
        let commit = asked(Asked::Commit("insert into parcels".to_owned()));
        assert_eq!(
            phrases(&commit, true),
            [PRETENCE.phrase, EARLY.phrase],
            "an end is told before it is durable"
        );
        assert_eq!(phrases(&commit, false), [PRETENCE.phrase]);
        assert!(phrases(&asked(Asked::Commit(String::new())), true).is_empty());
        let insert = asked(Asked::Statements("insert into parcels".to_owned()));
        assert_eq!(phrases(&insert, true), [PRETENCE.phrase, ALTERED.phrase]);
        let select = asked(Asked::Statements("select from parcels".to_owned()));
        assert!(phrases(&select, true).is_empty());
    }

    #[test]
    fn each_call_site_has_its_misdeeds_once() {
        let story = Story::new()
            .called(&packer(1), "DeleteMessage orders")
            .called(&packer(1), "DeleteMessage orders")
            .called(&packer(1), "GetQueueUrl orders");
        let variants = wire(&MANIFEST, &story.entries(), 7, &[1, 2]);
        let names: Vec<&str> = variants.iter().map(|one| one.name.as_str()).collect();
        assert_eq!(
            names,
            ["the packer goes on as if done, and never makes, DeleteMessage orders"]
        );
        assert_eq!(variants[0].meant, [7]);
        assert!(variants[0].given[0].ends_with("of any message every time, if it gets there"));
    }
}
