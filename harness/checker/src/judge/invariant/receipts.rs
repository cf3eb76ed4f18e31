//! Rule `stale-receipt-reused`: a receipt is not used after its message was deleted or released,
//! even if the queue rejects the call.
//!
//! This typically catches a heartbeat that keeps running after the work is done.

use std::collections::BTreeSet;

use rehearsal_core::ids::CallId;
use rustc_hash::FxHashMap;

use crate::history::Event;
use crate::judge::{Evidence, Ledger, Rule, Violation};

/// The number of late calls to tolerate, because one may race with the delete or release.
const ON_THEIR_WAY: usize = 1;

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let unheard = unheard(evidence);
    let table = ledger.deliveries();
    // By receipt: the entry that settled it, and the owner's later calls with it.
    let mut touched: FxHashMap<&str, (u64, Vec<u64>)> = FxHashMap::default();
    for entry in evidence.entries {
        let Event::Called {
            receipts, author, ..
        } = &entry.event
        else {
            continue;
        };
        for receipt in receipts {
            let delivery = table.of_receipt(receipt).rfind(|it| it.at < entry.seq);
            let mut settling = table.settling_calls(receipt);
            if let Some((ended, _)) = settling.find(|(_, call)| !unheard.contains(call))
                && ended < entry.seq
                && delivery.is_some_and(|it| it.receiver == *author)
            {
                let (_, places) = touched.entry(receipt).or_insert((ended, Vec::new()));
                places.push(entry.seq);
            }
        }
    }
    let mut violations: Vec<Violation> = touched
        .into_values()
        .filter(|(_, places)| places.len() > ON_THEIR_WAY)
        .map(|(ended, places)| Violation {
            rule: Rule::StaleReceiptReused,
            text: format!(
                "a receipt was used {} times after its message was deleted or released; stop \
                 extending the visibility timeout once the work is done",
                places.len()
            ),
            evidence: std::iter::once(ended)
                .chain(places.iter().copied().take(5))
                .collect(),
        })
        .collect();
    violations.sort_by(|one, other| one.evidence.cmp(&other.evidence));
    violations
}

/// Returns the calls whose reply never reached the caller. Retrying them is correct.
fn unheard(evidence: Evidence<'_>) -> BTreeSet<CallId> {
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
    use crate::judge::story::{Story, packer};
    use rehearsal_core::boundary::Side;
    use rehearsal_core::ids::{Author, Incarnation};

    /// Builds a history in which M1 is received and deleted. Also returns the delete call and the
    /// receipt.
    fn ended() -> (Story, CallId, String) {
        let story = Story::new().delivered("M1", "copy");
        let receipt = format!("copy-{}", story.last_call().0);
        let story = story.called(&packer(1), "DeleteMessage orders");
        let call = story.last_call();
        let story = story.then(Event::Deleted {
            call,
            author: Author::Process(packer(1)),
            receipt: receipt.as_str().into(),
            message_id: Some("copy".into()),
            message: Some("M1".into()),
            kept: None,
        });
        (story, call, receipt)
    }

    /// Appends a call that extends the visibility timeout with this receipt.
    fn touched(story: Story, by: &Incarnation, receipt: &str) -> Story {
        let told = story.called(by, "ChangeMessageVisibility orders");
        let mut events = told.events().to_vec();
        if let Some(Event::Called { receipts, .. }) = events.last_mut() {
            *receipts = vec![receipt.to_owned()].into();
        }
        Story::of(events).calling_from(told.last_call().0)
    }

    fn twice(story: Story, by: &Incarnation, receipt: &str) -> Story {
        touched(touched(story, by, receipt), by, receipt)
    }

    fn broken(story: &Story) -> bool {
        story.broken_rules().contains(&Rule::StaleReceiptReused)
    }

    #[test]
    fn asking_again_and_again_for_what_is_over_is_wrong_even_if_it_is_refused() {
        let (story, _, receipt) = ended();
        let once = touched(story, &packer(1), &receipt);
        assert!(!broken(&once), "one call may race with the delete");
        assert!(broken(&touched(once, &packer(1), &receipt)));
    }

    #[test]
    fn whoever_never_heard_the_answer_asks_again() {
        let (story, call, receipt) = ended();
        let story = story.then(Event::Injected {
            handling: crate::history::Handling::Dropped,
            call,
            side: Side::After,
            what: "reply dropped".to_owned(),
            fault: None,
        });
        assert!(!broken(&twice(story, &packer(1), &receipt)));
    }

    #[test]
    fn another_receipt_and_another_owner_are_another_matter() {
        let (story, _, receipt) = ended();
        assert!(!broken(&twice(story.clone(), &packer(1), "another")));
        assert!(!broken(&twice(story, &packer(2), &receipt)));
    }
}
