//! Rules `duplicate-write` and `missing-write`.
//!
//! `duplicate-write` reports an external write that was performed twice for one job. The count
//! restarts when the job is replayed. `missing-write` reports a job that finished without a write
//! that its terminal state requires. Each HTTP route is checked separately, and so is each
//! distinct mail. If the harness found the job by searching the request, only equal requests count
//! as the same write.

use std::collections::BTreeMap;

use rehearsal_core::ids::MessageName;
use rehearsal_core::redact::redactor;
use rehearsal_manifest::protocol::smtp::MAIL;
use rustc_hash::FxHashMap;

use crate::check::{Account, Evidence, Ledger, Rule, Violation};
use crate::history::Event;

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let mut violations = Vec::new();
    let routes = routes(evidence);
    let digests = evidence
        .entries
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Performed { digest, .. } => Some((entry.seq, digest.as_deref()?)),
            _ => None,
        });
    let digests: FxHashMap<u64, &str> = digests.collect();
    for (message, account) in &ledger.accounts {
        let all = 0..account.generations.len().max(1);
        for generation in all.filter(|_| account.writes.len() > 1) {
            let mut by_route: BTreeMap<_, Vec<u64>> = BTreeMap::new();
            for seq in &account.writes {
                if account.generation_at(*seq) == generation {
                    let (route, request) = routes.get(seq).copied().unwrap_or_default();
                    // Writes are the same if their target and digest are equal. All mails share one
                    // route, so a mail's target is its description. A write has a digest only if
                    // the manifest does not locate its job ID.
                    let target = if route == MAIL { request } else { route };
                    by_route
                        .entry((target, digests.get(seq)))
                        .or_default()
                        .push(*seq);
                }
            }
            for ((route, _), writes) in by_route.into_iter().filter(|(_, writes)| writes.len() > 1)
            {
                let at = if route.is_empty() {
                    String::new()
                } else if route.starts_with(MAIL) {
                    format!(" `{route}`")
                } else {
                    format!(" to `{route}`")
                };
                violations.push(Violation {
                    rule: Rule::DuplicateWrite,
                    text: format!(
                        "the external write{at} for {message} was performed {} times",
                        writes.len()
                    ),
                    evidence: writes,
                });
            }
        }
        violations.extend(missing_writes(evidence, (message, account), &routes));
    }
    for (at, job) in &ledger.unattributed_writes {
        // If the harness found no job ID in the request, it cannot tell whether the write is a
        // duplicate.
        let Some(job) = job else { continue };
        violations.push(Violation {
            rule: Rule::DuplicateWrite,
            text: format!(
                "an external write was performed for job {job:?}, which matches no message"
            ),
            evidence: vec![*at],
        });
    }
    violations.extend(duplicate_group_writes(evidence));
    violations
}

/// Reports a job that finished without a required external write. A replayed job does not have to
/// repeat its earlier writes.
fn missing_writes(
    evidence: Evidence<'_>,
    (message, account): (&MessageName, &Account),
    routes: &FxHashMap<u64, (&str, &str)>,
) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (finished_at, state) in &account.terminals {
        let Some(terminal) = evidence.manifest.terminal.get(state) else {
            continue;
        };
        let before = || {
            account
                .writes
                .iter()
                .filter(move |write| *write < finished_at)
        };
        let is_missing = |route: &&String| {
            !before().any(|at| {
                routes
                    .get(at)
                    .is_some_and(|written| redactor().is_saved_form(written.0, route))
            })
        };
        let missing = terminal.writes.iter().filter(is_missing);
        let mut suffixes: Vec<String> = missing.map(|route| format!(" to `{route}`")).collect();
        if suffixes.is_empty() && terminal.requires_write && before().next().is_none() {
            suffixes.push(String::new());
        }
        violations.extend(suffixes.into_iter().map(|at| Violation {
            rule: Rule::MissingWrite,
            text: format!(
                "{message} finished as `{state}` without performing its external write{at}"
            ),
            evidence: vec![*finished_at],
        }));
    }
    violations
}

/// Reports an external write that should happen once for a whole group of jobs, but was performed
/// more than once.
fn duplicate_group_writes(evidence: Evidence<'_>) -> Vec<Violation> {
    let mut writes: BTreeMap<(&str, &str), Vec<u64>> = BTreeMap::new();
    for entry in evidence.entries {
        if let Event::Performed {
            write: true,
            route,
            group: Some(group),
            ..
        } = &entry.event
        {
            let key = (route.as_deref().unwrap_or_default(), group.as_str());
            writes.entry(key).or_default().push(entry.seq);
        }
    }
    let duplicates = writes.into_iter().filter(|(_, writes)| writes.len() > 1);
    duplicates
        .map(|((route, group), writes)| Violation {
            rule: Rule::DuplicateWrite,
            text: format!(
                "the external write to `{route}` for group {group:?} was performed {} times",
                writes.len()
            ),
            evidence: writes,
        })
        .collect()
}

/// Maps the sequence number of each external request to its route and its description.
fn routes(evidence: Evidence<'_>) -> FxHashMap<u64, (&str, &str)> {
    evidence
        .entries
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Performed { route, request, .. } => {
                Some((entry.seq, (route.as_deref()?, request.as_str())))
            }
            _ => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, MANIFEST};

    #[test]
    fn only_equal_mails_are_duplicates() {
        for (second, duplicates) in [("MAIL receipt", 1), ("MAIL ticket", 0)] {
            let history = HistoryBuilder::new().accepted("M1").wrote("M1").wrote("M1");
            let mut entries = history.entries();
            let mut mails = ["MAIL receipt", second].into_iter();
            for entry in &mut entries {
                if let Event::Performed { route, request, .. } = &mut entry.event {
                    *route = Some(MAIL.into());
                    *request = mails.next().unwrap().into();
                }
            }
            let evidence = Evidence {
                manifest: &MANIFEST,
                entries: &entries,
            };
            assert_eq!(check(evidence, &Ledger::new(evidence)).len(), duplicates);
        }
    }

    #[test]
    fn requires_write_on_each_route() {
        let mut entries = HistoryBuilder::new().shipped("M1").idle().entries();
        for entry in &mut entries {
            if let Event::Performed { route, .. } = &mut entry.event {
                *route = Some("POST /parcels".into());
            }
        }
        let mut manifest = MANIFEST.clone();
        let terminal = manifest.terminal.get_mut("shipped").unwrap();
        terminal.writes = vec!["POST /parcels".to_owned(), "POST /charges".to_owned()];
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        let found = check(evidence, &Ledger::new(evidence));
        let rules: Vec<Rule> = found.iter().map(|one| one.rule).collect();
        assert_eq!(rules, [Rule::MissingWrite]);
        insta::assert_snapshot!(found[0].text, @"M1 finished as `shipped` without performing its external write to `POST /charges`");
    }
}
