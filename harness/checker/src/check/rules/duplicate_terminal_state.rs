//! Rule `duplicate-terminal-state`: reports a job that reached more than one terminal state. Each
//! subscriber is checked separately, and the count restarts when the job is replayed.

use std::cell::LazyCell;

use crate::check::ambiguity::Fork;
use crate::check::hops::Hops;
use crate::check::{Evidence, Ledger, Rule, Violation};

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let hops = LazyCell::new(|| Hops::new(evidence, ledger));
    let mut violations = Vec::new();
    for view in ledger
        .subscriber_accounts()
        .filter(|view| view.account.terminals.len() > 1)
    {
        let account = view.account;
        // A job may finish several times because it has subscribers that the manifest does not
        // declare. In that case, the checker reports an ambiguity instead of a violation.
        let is_ambiguous = || {
            view.subscriber.is_none()
                && account.sent.len() > 1
                && Fork::find(evidence, ledger, &hops, view.message)
                    .is_some_and(|fork| fork.explains(account))
        };
        for generation in 0..account.generations.len().max(1) {
            let terminals = account.terminals_in(generation);
            if terminals.len() > 1 && !is_ambiguous() {
                let names: Vec<&str> = terminals
                    .iter()
                    .map(|(_, terminal)| terminal.as_str())
                    .collect();
                let mut text = format!(
                    "{view} reached a terminal state {} times: {}",
                    terminals.len(),
                    names.join(", ")
                );
                let differ = names.iter().any(|name| *name != names[0]);
                if differ && view.subscriber.is_none() && hops.has_several_queues(view.message) {
                    text += "; if the queues are independent subscribers, define a terminal state \
                        for each and set its `subscriber` (see docs/reference/queues.md)";
                }
                violations.push(Violation {
                    rule: Rule::DuplicateTerminalState,
                    text,
                    evidence: terminals.iter().map(|(seq, _)| *seq).collect(),
                });
            }
        }
    }
    violations
}
