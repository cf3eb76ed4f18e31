//! Rule `stale-receipt-reused`: reports a process that keeps using a receipt handle after the
//! message was deleted or released. A use counts even if the queue rejects the call.
//!
//! The usual cause is a background task that keeps extending the visibility timeout after the work
//! is done.

use std::collections::BTreeSet;

use rehearsal_core::ids::CallId;
use rustc_hash::FxHashMap;

use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::Event;

/// How often a receipt handle may be used after its message was deleted or released. One call may
/// already have been under way at that moment.
const MAX_RACING_CALLS: usize = 1;

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let lost_replies = lost_replies(evidence);
    let table = ledger.deliveries();
    // Maps each receipt handle to a pair of values. The first is the entry at which the message was
    // deleted or released. The second lists the later calls that used the handle.
    let mut late_uses: FxHashMap<&str, (u64, Vec<u64>)> = FxHashMap::default();
    for entry in evidence.entries {
        let Event::Called {
            receipts, caller, ..
        } = &entry.event
        else {
            continue;
        };
        for receipt in receipts {
            let delivery = table
                .by_receipt(receipt)
                .rfind(|delivery| delivery.at < entry.seq);
            let mut settling = table.settling_calls(receipt);
            if let Some((settled_at, _)) = settling.find(|(_, call)| !lost_replies.contains(call))
                && settled_at < entry.seq
                && delivery.is_some_and(|delivery| delivery.receiver == *caller)
            {
                let (_, uses) = late_uses.entry(receipt).or_insert((settled_at, Vec::new()));
                uses.push(entry.seq);
            }
        }
    }
    let mut violations: Vec<Violation> = late_uses
        .into_values()
        .filter(|(_, uses)| uses.len() > MAX_RACING_CALLS)
        .map(|(settled_at, uses)| Violation {
            rule: Rule::StaleReceiptReused,
            text: format!(
                "a receipt handle was used {} times after its message was deleted or released; \
                 stop extending the visibility timeout once the work is done",
                uses.len()
            ),
            evidence: std::iter::once(settled_at)
                .chain(uses.iter().copied().take(5))
                .collect(),
        })
        .collect();
    violations.sort_by(|one, other| one.evidence.cmp(&other.evidence));
    violations
}

/// Returns the calls for which the caller never received the dependency's reply. The caller cannot
/// know whether such a call succeeded, so it may retry.
fn lost_replies(evidence: Evidence<'_>) -> BTreeSet<CallId> {
    let entries = evidence.entries.iter();
    entries
        .filter_map(|entry| match &entry.event {
            Event::Injected { call, .. }
            | Event::Abandoned { call, .. }
            | Event::Replied {
                call,
                deliverable: false,
                ..
            } => Some(*call),
            _ => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, packer};
    use rehearsal_core::call::Side;
    use rehearsal_core::ids::{Caller, Incarnation};

    /// Builds a history in which M1 is received and deleted. Also returns the delete call and the
    /// receipt.
    fn deleted() -> (HistoryBuilder, CallId, String) {
        let history = HistoryBuilder::new().delivered("M1", "copy");
        let receipt = format!("copy-{}", history.last_call().0);
        let history = history.called(&packer(1), "DeleteMessage orders");
        let call = history.last_call();
        let history = history.then(Event::Deleted {
            call,
            caller: Caller::Process(packer(1)),
            receipt: receipt.as_str().into(),
            message_id: Some("copy".into()),
            message: Some("M1".into()),
            kept: None,
        });
        (history, call, receipt)
    }

    /// Appends a call that extends the visibility timeout with this receipt.
    fn extend(history: HistoryBuilder, process: &Incarnation, receipt: &str) -> HistoryBuilder {
        let with_call = history.called(process, "ChangeMessageVisibility orders");
        let mut events = with_call.events().to_vec();
        if let Some(Event::Called { receipts, .. }) = events.last_mut() {
            *receipts = vec![receipt.to_owned()].into();
        }
        HistoryBuilder::from_events(events).with_last_call_id(with_call.last_call().0)
    }

    fn extend_twice(
        history: HistoryBuilder,
        process: &Incarnation,
        receipt: &str,
    ) -> HistoryBuilder {
        extend(extend(history, process, receipt), process, receipt)
    }

    fn is_violated(history: &HistoryBuilder) -> bool {
        history.violated_rules().contains(&Rule::StaleReceiptReused)
    }

    #[test]
    fn rejects_repeated_use_after_delete() {
        let (history, _, receipt) = deleted();
        let once = extend(history, &packer(1), &receipt);
        assert!(!is_violated(&once), "one call may race with the delete");
        assert!(is_violated(&extend(once, &packer(1), &receipt)));
    }

    #[test]
    fn accepts_retry_after_lost_reply() {
        let (history, call, receipt) = deleted();
        let history = history.then(Event::Injected {
            handling: crate::history::Handling::Dropped,
            call,
            side: Side::After,
            description: "reply dropped".to_owned(),
            fault: None,
        });
        assert!(!is_violated(&extend_twice(history, &packer(1), &receipt)));
    }

    #[test]
    fn ignores_other_receipts_and_owners() {
        let (history, _, receipt) = deleted();
        assert!(!is_violated(&extend_twice(
            history.clone(),
            &packer(1),
            "another"
        )));
        assert!(!is_violated(&extend_twice(history, &packer(2), &receipt)));
    }
}
