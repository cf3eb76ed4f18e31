//! A job has exactly one terminal state per series, and one for each subscriber where it has
//! such; late writers are refused.

use std::cell::LazyCell;

use crate::judge::hops::Hops;
use crate::judge::sight::Fork;
use crate::judge::{Evidence, Ledger, Rule, Violation};

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let hops = LazyCell::new(|| Hops::of(evidence, ledger));
    let mut violations = Vec::new();
    for share in ledger.shares().filter(|it| it.account.ends.len() > 1) {
        let account = share.account;
        // Ends of subscribers that the manifest does not tell apart are a doubt.
        let is_doubted = || {
            share.subscriber.is_none()
                && account.sent.len() > 1
                && Fork::of(evidence, ledger, &hops, share.message)
                    .is_some_and(|fork| fork.explains(account))
        };
        for series in 0..account.series.len().max(1) {
            let ends = account.ends_in(series);
            if ends.len() > 1 && !is_doubted() {
                let names: Vec<&str> = ends.iter().map(|(_, end)| end.as_str()).collect();
                let mut text = format!("{share} ended {} times: {}", ends.len(), names.join(", "));
                let differ = names.iter().any(|name| *name != names[0]);
                if differ && share.subscriber.is_none() && hops.has_several_queues(share.message) {
                    text += " (where each queue has work of its own, `of` gives each an end: docs/queues.md)";
                }
                violations.push(Violation {
                    rule: Rule::DuplicateTerminalState,
                    text,
                    evidence: ends.iter().map(|(seq, _)| *seq).collect(),
                });
            }
        }
    }
    violations
}
