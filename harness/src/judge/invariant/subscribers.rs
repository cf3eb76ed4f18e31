//! A job has one end. Where one call hands it to several queues, whose receivers each have work
//! of their own, that end answers for all of them: what the others lose is not seen, and who is
//! done before it has deleted early. No rule is broken by this, but whoever reads a verdict must know.

use crate::history::{Entry, Event};
use crate::ids::CallId;
use crate::judge::account::Account;
use crate::judge::{Evidence, Ledger, Violation};

const NAME: &str = "a job has one end";

/// Tells of the first such job.
pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    if evidence.manifest.terminal.is_empty() {
        return Vec::new();
    }
    let first = ledger.accounts.iter().find_map(|(message, account)| {
        let [one, other] = side_by_side(evidence.entries, account)?;
        Some(Violation {
            invariant: NAME,
            text: format!(
                "one call gave {message} to `{}` and to `{}`, and both copies were taken; the job's end answers for both, \
                 so work that one of them lost is not seen: count each receiver's stage in a total (docs/queues.md)",
                one.queue, other.queue
            ),
            evidence: vec![one.at, other.at],
        })
    });
    first.into_iter().collect()
}

#[derive(Clone, Copy)]
struct Sent<'e> {
    call: CallId,
    queue: &'e str,
    at: u64,
}

/// Two copies that one call put into different queues, and that their receivers deleted.
fn side_by_side<'e>(entries: &'e [Entry], account: &Account) -> Option<[Sent<'e>; 2]> {
    if account.deletions.len() < 2 {
        return None;
    }
    let sent = account.deletions.iter().filter_map(|deletion| {
        let at = *account.sent.get(deletion.copy.as_ref()?)?;
        let place = entries.binary_search_by_key(&at, |entry| entry.seq).ok()?;
        match &entries[place].event {
            Event::Sent { call, queue, .. } => Some(Sent {
                call: *call,
                queue,
                at,
            }),
            _ => None,
        }
    });
    let mut sent: Vec<Sent<'e>> = sent.collect();
    sent.sort_unstable_by_key(|it| (it.call, it.at));
    let mut pairs = sent.array_windows().copied();
    pairs.find(|[one, other]| one.call == other.call && one.queue != other.queue)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::story::Story;

    /// M1 is sent to `orders` and to `audit`, by one call or by two, and both copies are deleted.
    fn told(calls: u64) -> usize {
        let story = Story::new().accepted("M1").sent("M1", "one");
        let call = CallId(story.last_call().0 + calls - 1);
        let story = story.calling_from(call.0).then(Event::Sent {
            call,
            queue: "audit".into(),
            message_id: "other".into(),
            message: Some("M1".into()),
            ids: Vec::new(),
        });
        let story = story
            .delivered("M1", "one")
            .passed("tried", "M1")
            .passed("shipped", "M1");
        let story = story
            .deleted("M1", "one")
            .delivered_from("audit", "M1", "other");
        let warnings = story.deleted("M1", "other").judged().warnings;
        warnings.iter().filter(|it| it.invariant == NAME).count()
    }

    #[test]
    fn a_job_that_one_call_gave_to_two_queues_is_told() {
        assert_eq!((told(1), told(2)), (1, 0));
    }
}
