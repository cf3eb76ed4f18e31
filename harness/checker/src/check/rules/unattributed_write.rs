//! Rule `unattributed-write`: reports an external write that belongs to no job.
//!
//! The rule reports an empty request to an HTTP route if other requests to that route contain a job
//! ID. No selector could find an ID in an empty request, so the bug is in the system and not in the
//! manifest. If the request has data but no recognizable ID, the checker reports an ambiguity
//! instead.

use std::collections::BTreeSet;

use rehearsal_core::ids::DependencyName;

use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::Event;

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let entries = evidence.entries;
    let routes_with_jobs: BTreeSet<(&DependencyName, &str)> = entries
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Performed {
                dependency,
                route: Some(route),
                write: true,
                job: Some(_),
                ..
            } => Some((dependency, route.as_str())),
            _ => None,
        })
        .collect();
    let violations = entries.iter().filter_map(|entry| match &entry.event {
        Event::Performed {
            dependency,
            route: Some(route),
            write: true,
            bare: true,
            message: None,
            job: None,
            group: None,
            ..
        } if routes_with_jobs.contains(&(dependency, route.as_str())) => Some(Violation {
            rule: Rule::UnattributedWrite,
            text: format!(
                "`{dependency}` performed `{route}` for an empty request that belongs to no job"
            ),
            evidence: vec![entry.seq],
        }),
        _ => None,
    });
    violations.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, MANIFEST};

    /// Counts the violations in a history with two external writes, of which only the first has a
    /// job ID. `is_bare` says whether the second request is empty.
    fn violation_count(is_bare: bool) -> usize {
        let mut entries = HistoryBuilder::new().wrote("M1").wrote("M1").entries();
        if let Some(entry) = entries.last_mut()
            && let Event::Performed {
                message, job, bare, ..
            } = &mut entry.event
        {
            *message = None;
            *job = None;
            *bare = is_bare;
        }
        let evidence = Evidence {
            manifest: &MANIFEST,
            entries: &entries,
        };
        check(evidence, &Ledger::new(evidence)).len()
    }

    #[test]
    fn rejects_empty_write() {
        assert_eq!(violation_count(true), 1);
    }

    #[test]
    fn ignores_write_with_unrecognized_data() {
        assert_eq!(violation_count(false), 0);
    }
}
