//! Rule `unexpected-exit`: a process exits only if the scenario causes or expects it.
//!
//! Two cases are errors instead of violations:
//!
//! - The process never made a call, so it probably failed to start.
//! - The process held an unidentified message, which may be one that is expected to crash it.
//!
//! Identical exits of one instance are reported together.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{Incarnation, RoleName};
use rustc_hash::FxHashSet;

use crate::history::{DeathCause, Event};
use crate::judge::{Evidence, Finding, FindingKind, Ledger, Rule, Violation};

/// The findings for all unexpected exits.
#[derive(Default)]
pub(in crate::judge) struct Deaths {
    /// The exits that are the system's fault.
    pub(in crate::judge) violations: Vec<Violation>,
    /// The exits that the harness cannot explain.
    pub(in crate::judge) errors: Vec<Finding>,
}

/// A reason not to blame the system for an exit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Doubt {
    None,
    /// The process never made a call.
    NeverCalled,
    /// The process held an unidentified message, and some messages are expected to crash its role.
    MayBeAnnounced,
}

/// The key by which exits are grouped: the instance, the excuse and the exit status.
type Alike<'a> = ((&'a RoleName, u32), Doubt, String);

/// Identical exits of one instance.
#[derive(Default)]
struct Group<'a> {
    incarnations: Vec<&'a Incarnation>,
    evidence: Vec<u64>,
}

pub(in crate::judge) fn unexpected(evidence: Evidence<'_>, ledger: &Ledger) -> Deaths {
    let mut callers: FxHashSet<(&RoleName, u32)> = FxHashSet::default();
    let mut words: BTreeMap<&Incarnation, String> = BTreeMap::new();
    let mut groups: BTreeMap<Alike<'_>, Group<'_>> = BTreeMap::new();
    let kinds = evidence.manifest.messages.kinds.values();
    let killed: BTreeSet<&RoleName> = kinds.filter_map(|kind| kind.kills.as_ref()).collect();
    for entry in evidence.entries {
        match &entry.event {
            Event::Called { author, .. } => {
                if let Some(incarnation) = author.incarnation() {
                    callers.insert(instance(incarnation));
                }
            }
            Event::LastWords {
                incarnation,
                lines,
                log,
            } => {
                words.insert(incarnation, last_words(lines, log));
            }
            Event::Exited {
                incarnation,
                code,
                signal,
                cause: DeathCause::Unexpected,
                ..
            } => {
                let how = match (code, signal) {
                    (_, Some(signal)) => format!("terminated with {signal}"),
                    (Some(code), None) => format!("exited with code {code}"),
                    (None, None) => "exited with an unknown status".to_owned(),
                };
                let of = instance(incarnation);
                let holds_unnamed = || {
                    let mut held = ledger.deliveries().undeleted_by(incarnation, entry.seq);
                    held.any(|delivery| delivery.message.is_none())
                };
                let doubt = if !callers.contains(&of) {
                    Doubt::NeverCalled
                } else if killed.contains(&incarnation.role) && holds_unnamed() {
                    Doubt::MayBeAnnounced
                } else {
                    Doubt::None
                };
                let group = groups.entry((of, doubt, how)).or_default();
                group.incarnations.push(incarnation);
                group.evidence.push(entry.seq);
            }
            _ => {}
        }
    }
    Deaths::of(groups, &words)
}

impl Deaths {
    fn of(groups: BTreeMap<Alike<'_>, Group<'_>>, words: &BTreeMap<&Incarnation, String>) -> Self {
        let mut deaths = Self::default();
        for ((_, doubt, how), group) in groups {
            let [first, .., last] = group.incarnations[..] else {
                let only = group.incarnations[0];
                let told = words.get(only).map_or("", String::as_str);
                deaths.add(doubt, &only.to_string(), &how, told, group.evidence);
                continue;
            };
            let who = format!("{first} through {last}");
            let how = format!("{how} ({} times)", group.incarnations.len());
            let told = words.get(last).map_or("", String::as_str);
            deaths.add(doubt, &who, &how, told, group.evidence);
        }
        deaths
    }

    fn add(&mut self, doubt: Doubt, who: &str, how: &str, words: &str, evidence: Vec<u64>) {
        let text = match doubt {
            Doubt::None => {
                self.violations.push(Violation {
                    rule: Rule::UnexpectedExit,
                    text: format!("{who} unexpectedly {how}{words}"),
                    evidence,
                });
                return;
            }
            Doubt::NeverCalled => format!(
                "{who} {how} without making any call; check that it starts and that it uses the \
                 addresses in its environment{words}"
            ),
            Doubt::MayBeAnnounced => format!(
                "{who} {how} while holding an unidentified message, so the crash may have been \
                 expected; add a selector for the job ID under `messages.correlate`{words}"
            ),
        };
        self.errors
            .push(Finding::new(FindingKind::UnexplainedExit, text, evidence));
    }
}

fn instance(incarnation: &Incarnation) -> (&RoleName, u32) {
    (&incarnation.role, incarnation.instance)
}

fn last_words(lines: &[String], log: &str) -> String {
    if lines.is_empty() {
        return format!("\nits log is empty ({log})");
    }
    format!("\nlast lines of its log ({log}):\n  {}", lines.join("\n  "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::Verdict;
    use crate::judge::story::{Story, packer};
    use rehearsal_core::ids::Author;
    use rehearsal_manifest::Manifest;

    fn fixture() -> Manifest {
        let path = std::path::Path::new("../fixtures/judge/rehearsal.yaml");
        Manifest::load(path).unwrap()
    }

    fn dies(story: Story, start: u32) -> Story {
        let incarnation = Incarnation {
            role: "labeller".into(),
            instance: 1,
            start,
        };
        story
            .then(Event::Exited {
                incarnation: incarnation.clone(),
                code: Some(1),
                signal: None,
                cause: DeathCause::Unexpected,
                in_hand: Vec::new(),
            })
            .then(Event::LastWords {
                incarnation,
                lines: vec![format!("no such option, start {start}")],
                log: "labeller-1.log".to_owned(),
            })
    }

    #[test]
    fn a_process_that_never_made_a_call_did_not_start_and_is_told_once() {
        let story = Story::new().shipped("M1").quiet();
        let judgement = dies(dies(dies(story, 1), 2), 3).judged();
        assert_eq!(judgement.verdict, Verdict::Error, "{judgement:?}");
        assert_eq!(judgement.errors.len(), 1);
        assert_eq!(judgement.errors[0].kind, FindingKind::UnexplainedExit);
        assert_eq!(judgement.errors[0].evidence.len(), 3);
        insta::assert_snapshot!(judgement.errors[0].text, @r"
    labeller-1#1 through labeller-1#3 exited with code 1 (3 times) without making any call; check that it starts and that it uses the addresses in its environment
    last lines of its log (labeller-1.log):
      no such option, start 3
    ");
    }

    fn received_unnamed(story: Story) -> Story {
        let story = story.called(&packer(1), "ReceiveMessage orders");
        let call = story.last_call();
        story.then(Event::Delivered {
            via: (rehearsal_core::ids::ConnectionId(1), "queue".into()),
            call,
            author: Author::Process(packer(1)),
            queue: "orders".into(),
            message_id: "copy".into(),
            receipt: "copy-1".into(),
            message: None,
            deliverable: true,
            body: None,
        })
    }

    #[test]
    fn a_death_with_what_nobody_can_name_in_hand_convicts_nobody_where_content_may_kill() {
        let story = received_unnamed(Story::new());
        let events = story.exited(DeathCause::Unexpected, &[]);
        let entries = events.entries();
        let manifest = fixture();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        let deaths = unexpected(evidence, &Ledger::of(evidence));
        assert!(deaths.violations.is_empty(), "{:?}", deaths.violations);
        assert_eq!(deaths.errors[0].kind, FindingKind::UnexplainedExit);
        insta::assert_snapshot!(deaths.errors[0].text, @"packer-1#1 terminated with SIGKILL while holding an unidentified message, so the crash \
         may have been expected; add a selector for the job ID under `messages.correlate`");

        let named = Story::new().delivered("M1", "copy");
        let entries = named.exited(DeathCause::Unexpected, &["M1"]).entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        assert_eq!(
            unexpected(evidence, &Ledger::of(evidence)).violations.len(),
            1
        );
    }
}
