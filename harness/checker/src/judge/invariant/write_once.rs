//! Rules `duplicate-write` and `missing-write`: a job's external write is performed at most once
//! per generation, and exactly once if its terminal state requires it. Each route counts
//! separately.

use std::collections::BTreeMap;

use rehearsal_core::ids::MessageName;
use rustc_hash::FxHashMap;

use crate::history::Event;
use crate::judge::{Account, Evidence, Ledger, Rule, Violation};

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let mut violations = Vec::new();
    let routes = routes(evidence);
    for (message, account) in &ledger.accounts {
        let all = 0..account.series.len().max(1);
        for series in all.filter(|_| account.writes.len() > 1) {
            let mut by_route: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
            for seq in &account.writes {
                if account.series_at(*seq) == series {
                    let route = routes.get(seq).copied().unwrap_or_default();
                    by_route.entry(route).or_default().push(*seq);
                }
            }
            for (route, writes) in by_route.into_iter().filter(|(_, writes)| writes.len() > 1) {
                let at = if route.is_empty() {
                    String::new()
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
        violations.extend(never(evidence, (message, account), &routes));
    }
    for (at, job) in &ledger.strange_writes {
        // A write without any job ID is a gap in the harness's observations, not a violation.
        let Some(job) = job else { continue };
        violations.push(Violation {
            rule: Rule::DuplicateWrite,
            text: format!("an external write was performed for job {job:?}, which matches no message"),
            evidence: vec![*at],
        });
    }
    violations.extend(groups(evidence));
    violations
}

/// Reports terminal states that lack a required write. A later generation may rely on the write of
/// an earlier one.
fn never(
    evidence: Evidence<'_>,
    (message, account): (&MessageName, &Account),
    routes: &FxHashMap<u64, &str>,
) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (ended, end) in &account.ends {
        let Some(terminal) = evidence.manifest.terminal.get(end) else {
            continue;
        };
        let before = || account.writes.iter().filter(move |write| *write < ended);
        let lacks = |route: &&String| !before().any(|at| routes.get(at) == Some(&route.as_str()));
        let lacking = terminal.writes.iter().filter(lacks);
        let mut places: Vec<String> = lacking.map(|route| format!(" to `{route}`")).collect();
        if places.is_empty() && terminal.requires_write && before().next().is_none() {
            places.push(String::new());
        }
        violations.extend(places.into_iter().map(|at| Violation {
            rule: Rule::MissingWrite,
            text: format!("{message} finished as `{end}` without performing its external write{at}"),
            evidence: vec![*ended],
        }));
    }
    violations
}

/// Reports groups of jobs whose write was performed more than once.
fn groups(evidence: Evidence<'_>) -> Vec<Violation> {
    let mut writes: BTreeMap<(&str, &str), Vec<u64>> = BTreeMap::new();
    for entry in evidence.entries {
        if let Event::Performed {
            write: true,
            route,
            group: Some(group),
            ..
        } = &entry.event
        {
            let of = (route.as_deref().unwrap_or_default(), group.as_str());
            writes.entry(of).or_default().push(entry.seq);
        }
    }
    let twice = writes.into_iter().filter(|(_, writes)| writes.len() > 1);
    twice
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

/// Returns the route of each external request, by sequence number.
fn routes(evidence: Evidence<'_>) -> FxHashMap<u64, &str> {
    evidence
        .entries
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Performed { route, .. } => Some((entry.seq, route.as_deref()?)),
            _ => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::story::{MANIFEST, Story};

    #[test]
    fn a_write_at_one_route_does_not_stand_for_another() {
        let mut entries = Story::new().shipped("M1").quiet().entries();
        for entry in &mut entries {
            if let Event::Performed { route, .. } = &mut entry.event {
                *route = Some("POST /parcels".into());
            }
        }
        let mut manifest = MANIFEST.clone();
        let end = manifest.terminal.get_mut("shipped").unwrap();
        end.writes = vec!["POST /parcels".to_owned(), "POST /charges".to_owned()];
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        let found = check(evidence, &Ledger::of(evidence));
        let rules: Vec<Rule> = found.iter().map(|one| one.rule).collect();
        assert_eq!(rules, [Rule::MissingWrite]);
        insta::assert_snapshot!(found[0].text, @"M1 finished as `shipped` without performing its external write to `POST /charges`");
    }
}
