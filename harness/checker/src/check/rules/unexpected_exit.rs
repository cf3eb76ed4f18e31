//! Rule `unexpected-exit`: reports a process exit that the scenario did not cause or expect.
//!
//! In two cases, the exit leads to the verdict `error` instead of `failed`:
//!
//! - No incarnation of the instance has made a call, so it probably failed to start.
//! - The process had received a message that the harness could not identify. That message may be
//!   one that the scenario expects to crash the process.
//!
//! If a process instance is restarted and exits in the same way again, the exits are reported
//! together.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{Incarnation, RoleName};
use rustc_hash::FxHashSet;

use crate::check::{Evidence, Finding, FindingKind, Ledger, Rule, Violation};
use crate::history::{Event, ExitCause};

/// The findings for all unexpected exits.
#[derive(Default)]
pub(in crate::check) struct UnexpectedExits {
    /// The exits that are blamed on the system.
    pub(in crate::check) violations: Vec<Violation>,
    /// The exits that the harness cannot explain.
    pub(in crate::check) errors: Vec<Finding>,
}

/// A reason not to blame the system for an exit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Exemption {
    None,
    /// No incarnation of the instance made a call before the exit.
    NeverCalled,
    /// The process received an unidentified message. It could be a kind that is expected to crash
    /// this role.
    MayBeExpected,
}

/// The key by which exits are grouped: the instance, the exemption and the exit status.
type GroupKey<'a> = ((&'a RoleName, u32), Exemption, String);

/// The exits that have the same [`GroupKey`].
#[derive(Default)]
struct Group<'a> {
    incarnations: Vec<&'a Incarnation>,
    evidence: Vec<u64>,
}

pub(in crate::check) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> UnexpectedExits {
    let mut callers: FxHashSet<(&RoleName, u32)> = FxHashSet::default();
    let mut output: BTreeMap<&Incarnation, String> = BTreeMap::new();
    let mut groups: BTreeMap<GroupKey<'_>, Group<'_>> = BTreeMap::new();
    let kinds = evidence.manifest.messages.kinds.values();
    let roles_expected_to_crash: BTreeSet<&RoleName> =
        kinds.filter_map(|kind| kind.kills.as_ref()).collect();
    for entry in evidence.entries {
        match &entry.event {
            Event::Called { caller, .. } => {
                if let Some(incarnation) = caller.incarnation() {
                    callers.insert(instance(incarnation));
                }
            }
            Event::OutputTail {
                incarnation,
                lines,
                log,
            } => {
                output.insert(incarnation, format_output_tail(lines, log));
            }
            Event::Exited {
                incarnation,
                code,
                signal,
                cause: ExitCause::Unexpected,
                ..
            } => {
                let status = match (code, signal) {
                    (_, Some(signal)) => format!("terminated with {signal}"),
                    (Some(code), None) => format!("exited with code {code}"),
                    (None, None) => "exited with an unknown status".to_owned(),
                };
                let key = instance(incarnation);
                let holds_unidentified = || {
                    let mut held = ledger.deliveries().undeleted_by(incarnation, entry.seq);
                    held.any(|delivery| delivery.message.is_none())
                };
                let exemption = if !callers.contains(&key) {
                    Exemption::NeverCalled
                } else if roles_expected_to_crash.contains(&incarnation.role)
                    && holds_unidentified()
                {
                    Exemption::MayBeExpected
                } else {
                    Exemption::None
                };
                let group = groups.entry((key, exemption, status)).or_default();
                group.incarnations.push(incarnation);
                group.evidence.push(entry.seq);
            }
            _ => {}
        }
    }
    UnexpectedExits::from_groups(groups, &output)
}

impl UnexpectedExits {
    fn from_groups(
        groups: BTreeMap<GroupKey<'_>, Group<'_>>,
        output: &BTreeMap<&Incarnation, String>,
    ) -> Self {
        let mut exits = Self::default();
        for ((_, exemption, status), group) in groups {
            let [first, .., last] = group.incarnations[..] else {
                let only = group.incarnations[0];
                let tail = output.get(only).map_or("", String::as_str);
                exits.add(exemption, &only.to_string(), &status, tail, group.evidence);
                continue;
            };
            let process = format!("{first} through {last}");
            let status = format!("{status} ({} times)", group.incarnations.len());
            let tail = output.get(last).map_or("", String::as_str);
            exits.add(exemption, &process, &status, tail, group.evidence);
        }
        exits
    }

    fn add(
        &mut self,
        exemption: Exemption,
        process: &str,
        status: &str,
        output: &str,
        evidence: Vec<u64>,
    ) {
        let text = match exemption {
            Exemption::None => {
                self.violations.push(Violation {
                    rule: Rule::UnexpectedExit,
                    text: format!("{process} unexpectedly {status}{output}"),
                    evidence,
                });
                return;
            }
            Exemption::NeverCalled => format!(
                "{process} {status} without making any call; check that it starts and that it uses the \
                 addresses in its environment{output}"
            ),
            Exemption::MayBeExpected => format!(
                "{process} {status} while holding an unidentified message, so the crash may have been \
                 expected; add a selector for the job ID under `messages.correlate`{output}"
            ),
        };
        self.errors
            .push(Finding::new(FindingKind::UnexplainedExit, text, evidence));
    }
}

fn instance(incarnation: &Incarnation) -> (&RoleName, u32) {
    (&incarnation.role, incarnation.instance)
}

fn format_output_tail(lines: &[String], log: &str) -> String {
    if lines.is_empty() {
        return format!("\nits log is empty ({log})");
    }
    format!("\nlast lines of its log ({log}):\n  {}", lines.join("\n  "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Verdict;
    use crate::check::story::{HistoryBuilder, packer};
    use rehearsal_core::ids::Caller;
    use rehearsal_manifest::Manifest;

    fn fixture() -> Manifest {
        let path = std::path::Path::new("../fixtures/judge/rehearsal.yaml");
        Manifest::load(path).unwrap()
    }

    fn with_exit(history: HistoryBuilder, start: u32) -> HistoryBuilder {
        let incarnation = Incarnation {
            role: "labeller".into(),
            instance: 1,
            start,
        };
        history
            .then(Event::Exited {
                incarnation: incarnation.clone(),
                code: Some(1),
                signal: None,
                cause: ExitCause::Unexpected,
                in_flight: Vec::new(),
            })
            .then(Event::OutputTail {
                incarnation,
                lines: vec![format!("no such option, start {start}")],
                log: "labeller-1.log".to_owned(),
            })
    }

    #[test]
    fn startup_failures_are_one_error() {
        let history = HistoryBuilder::new().shipped("M1").idle();
        let result = with_exit(with_exit(with_exit(history, 1), 2), 3).check();
        assert_eq!(result.verdict, Verdict::Error, "{result:?}");
        assert_eq!(result.errors.len(), 1);
        assert_eq!(result.errors[0].kind, FindingKind::UnexplainedExit);
        assert_eq!(result.errors[0].evidence.len(), 3);
        insta::assert_snapshot!(result.errors[0].text, @r"
    labeller-1#1 through labeller-1#3 exited with code 1 (3 times) without making any call; check that it starts and that it uses the addresses in its environment
    last lines of its log (labeller-1.log):
      no such option, start 3
    ");
    }

    fn receive_unidentified(history: HistoryBuilder) -> HistoryBuilder {
        let history = history.called(&packer(1), "ReceiveMessage orders");
        let call = history.last_call();
        history.then(Event::Delivered {
            via: (rehearsal_core::ids::ConnectionId(1), "queue".into()),
            call,
            caller: Caller::Process(packer(1)),
            queue: "orders".into(),
            message_id: "copy".into(),
            receipt: "copy-1".into(),
            message: None,
            deliverable: true,
            body: None,
        })
    }

    #[test]
    fn crash_with_unidentified_message_is_an_error() {
        let history = receive_unidentified(HistoryBuilder::new());
        let events = history.exited(ExitCause::Unexpected, &[]);
        let entries = events.entries();
        let manifest = fixture();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        let exits = check(evidence, &Ledger::new(evidence));
        assert!(exits.violations.is_empty(), "{:?}", exits.violations);
        assert_eq!(exits.errors[0].kind, FindingKind::UnexplainedExit);
        insta::assert_snapshot!(exits.errors[0].text, @"packer-1#1 terminated with SIGKILL while holding an unidentified message, so the crash \
         may have been expected; add a selector for the job ID under `messages.correlate`");

        let named = HistoryBuilder::new().delivered("M1", "copy");
        let entries = named.exited(ExitCause::Unexpected, &["M1"]).entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        assert_eq!(check(evidence, &Ledger::new(evidence)).violations.len(), 1);
    }
}
