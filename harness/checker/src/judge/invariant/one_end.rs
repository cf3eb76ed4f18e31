//! Rule `duplicate-terminal-state`: a job reaches at most one terminal state per generation. This
//! applies to each subscriber separately.

use std::cell::LazyCell;

use crate::judge::hops::Hops;
use crate::judge::sight::Fork;
use crate::judge::{Evidence, Ledger, Rule, Violation};

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let hops = LazyCell::new(|| Hops::of(evidence, ledger));
    let mut violations = Vec::new();
    for share in ledger.shares().filter(|it| it.account.ends.len() > 1) {
        let account = share.account;
        // Terminal states that may belong to undeclared subscribers are reported as an ambiguity
        // instead.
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
                let mut text = format!(
                    "{share} reached a terminal state {} times: {}",
                    ends.len(),
                    names.join(", ")
                );
                let differ = names.iter().any(|name| *name != names[0]);
                if differ && share.subscriber.is_none() && hops.has_several_queues(share.message) {
                    text += "; if each queue has its own work, give each a terminal state with \
                     `subscriber` (see docs/reference/queues.md)";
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
