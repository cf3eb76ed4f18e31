//! Tests for [`Ledger`]. They also verify that reading a history one entry at a time gives the same
//! ledger as reading it all at once, and that checking a history takes linear time.

use super::*;
use crate::check::check_history;
use crate::check::story::{HistoryBuilder, MANIFEST, job, packer};

fn evidence(entries: &[Entry]) -> Evidence<'_> {
    Evidence {
        manifest: &MANIFEST,
        entries,
    }
}

/// Formats the ledger's state for comparison.
fn describe(ledger: &Ledger) -> String {
    format!(
        "{:?} {:?} {:?}",
        ledger.accounts,
        ledger.unattributed_writes,
        ledger.remaining_queue_messages()
    )
}

/// Builds a ledger one entry at a time. After each entry, asserts that the ledger equals a new
/// ledger that reads the same entries all at once.
fn build_incrementally(entries: &[Entry]) -> Ledger {
    let mut ledger = Ledger::default();
    for end in 1..=entries.len() {
        let so_far = evidence(&entries[..end]);
        ledger.catch_up(so_far);
        assert_eq!(
            describe(&ledger),
            describe(&Ledger::new(so_far)),
            "after {end}"
        );
    }
    ledger
}

/// Moves the `Accepted` events, which give the clients their job IDs, to the end of a history. Also
/// clears the `message` field of sends, deliveries, deletes and external writes, because the
/// harness would not know the message yet.
fn with_late_attribution(history: &HistoryBuilder) -> HistoryBuilder {
    let events = history.events().iter().cloned();
    let mut accepted = Vec::new();
    let mut events: Vec<Event> = events
        .filter_map(|mut event| {
            match &mut event {
                Event::Accepted { .. } => {
                    accepted.push(event);
                    return None;
                }
                Event::Sent { message, ids, .. } => {
                    let job_id = message.take().map(|message| job(message.as_str()));
                    *ids = job_id.into_iter().collect();
                }
                Event::Delivered { message, .. }
                | Event::Deleted { message, .. }
                | Event::Performed { message, .. } => *message = None,
                _ => {}
            }
            Some(event)
        })
        .collect();
    events.extend(accepted);
    HistoryBuilder::from_events(events)
}

fn account<'l>(ledger: &'l Ledger, message: &str) -> &'l Account {
    &ledger.accounts[&MessageName::new(message)]
}

#[test]
fn late_attribution_keeps_event_order() {
    let history = HistoryBuilder::new()
        .shipped("M1")
        .delivered("M1", "copy-of-M1")
        .shipped("M2");
    let known = build_incrementally(&history.entries());
    let late = build_incrementally(&with_late_attribution(&history).entries());
    for message in ["M1", "M2"] {
        let known = account(&known, message);
        let late = account(&late, message);
        assert_eq!(known.delivered.len(), late.delivered.len());
        assert_eq!(known.writes.len(), late.writes.len());
        assert_eq!(
            known.sent.keys().collect::<Vec<_>>(),
            late.sent.keys().collect::<Vec<_>>()
        );
        assert_eq!(known.deletions.len(), late.deletions.len());
        assert!(late.delivered.is_sorted());
    }
    assert!(late.unattributed_writes.is_empty());
    assert_eq!(
        known.remaining_queue_messages(),
        late.remaining_queue_messages()
    );
}

#[test]
fn write_for_unknown_job_stays_unattributed() {
    let history = with_late_attribution(&HistoryBuilder::new().shipped("M1"));
    let events = history.events();
    let truncated = HistoryBuilder::from_events(events[..events.len() - 1].to_vec());
    let ledger = build_incrementally(&truncated.entries());
    let jobs: Vec<_> = ledger
        .unattributed_writes
        .iter()
        .map(|(_, job)| job.clone())
        .collect();
    assert_eq!(jobs, [Some(job("M1").into())]);
}

#[test]
fn conflicting_id_resolves_to_last_message() {
    let twice = |history: HistoryBuilder| {
        history.then(Event::Accepted {
            message: "M2".into(),
            job: job("M1").into(),
        })
    };
    let history = with_late_attribution(&HistoryBuilder::new().shipped("M1").accepted("M2"));
    let ledger = build_incrementally(&twice(history.clone()).entries());
    assert_eq!(account(&ledger, "M2").writes.len(), 1);
    assert!(account(&ledger, "M1").writes.is_empty());
    // Later entries are still attributed correctly.
    let later = twice(history).sent("M3", "another").idle();
    assert_eq!(
        account(&build_incrementally(&later.entries()), "M3")
            .sent
            .len(),
        1
    );
}

/// Builds a history in which every message uses up its two attempts, and the system stores a
/// correct record of each failed job.
fn exhausted_history(messages: usize) -> Vec<Entry> {
    let mut history = HistoryBuilder::new();
    for number in 0..messages {
        let message = format!("M{number}");
        let message_id = format!("copy-{number}");
        history = history.accepted(&message).sent(&message, &message_id);
        for _ in 0..2 {
            history = history
                .delivered(&message, &message_id)
                .reached("tried", &message);
        }
        history = history
            .delivered(&message, &message_id)
            .reached_with("put-aside", &message, "label", "worn out")
            .deleted(&message, &message_id);
    }
    history = history.idle();
    for number in 0..messages {
        history = history.then(Event::Exhausted {
            message: MessageName::new(format!("M{number}")),
            limit: 2,
            counted: Some(2),
            content: Some(crate::history::Blob::new(b"content").into()),
            last_stage: Some("weighing".to_owned()),
        });
    }
    history.entries()
}

#[test]
fn checking_takes_linear_time() {
    let reads = |messages| {
        let entries = exhausted_history(messages);
        let read = read_counter::during(|| {
            assert!(check_history(evidence(&entries)).violations.is_empty());
        });
        assert_eq!(read % entries.len(), 0, "{read} of {}", entries.len());
        read / entries.len()
    };
    let short = reads(5);
    assert!(short > 0);
    assert_eq!(reads(500), short);
}

#[test]
fn catch_up_reads_each_entry_once() {
    let entries = exhausted_history(50);
    let mut ledger = Ledger::default();
    let read = read_counter::during(|| {
        for end in 0..=entries.len() {
            ledger.catch_up(evidence(&entries[..end]));
        }
    });
    assert_eq!(read, entries.len());
}

/// Builds a history in which M1 is received twice. Also returns the receipt handle of the first
/// delivery.
fn received_twice() -> (HistoryBuilder, String) {
    let first = HistoryBuilder::new()
        .accepted("M1")
        .sent("M1", "copy")
        .delivered("M1", "copy");
    let receipt = format!("copy-{}", first.last_call().0);
    (first.delivered("M1", "copy"), receipt)
}

fn delete(history: HistoryBuilder, receipt: &str) -> HistoryBuilder {
    delete_with_outcome(history, receipt, None)
}

/// Appends a delete with this receipt. `kept` says whether the queue kept the message.
fn delete_with_outcome(
    history: HistoryBuilder,
    receipt: &str,
    kept: Option<bool>,
) -> HistoryBuilder {
    let with_call = history.called(&crate::check::story::packer(1), "DeleteMessage orders");
    let call = with_call.last_call();
    with_call.then(Event::Deleted {
        call,
        caller: rehearsal_core::ids::Caller::Process(crate::check::story::packer(1)),
        receipt: receipt.into(),
        message_id: Some("copy".into()),
        message: Some("M1".into()),
        kept,
    })
}

#[test]
fn kept_flag_decides_deletion() {
    // The receipt handle is from the latest delivery, but the queue kept the message, for example
    // because the message had already moved to the dead-letter queue.
    let received = HistoryBuilder::new()
        .accepted("M1")
        .sent("M1", "copy")
        .delivered("M1", "copy");
    let receipt = format!("copy-{}", received.last_call().0);
    let kept = build_incrementally(&delete_with_outcome(received, &receipt, Some(true)).entries());
    assert_eq!(kept.remaining_queue_messages(), (1, 1));
    assert!(account(&kept, "M1").deletions.is_empty());
    // The receipt handle is from an earlier delivery, but the queue deleted the message anyway.
    let (history, stale) = received_twice();
    let deleted = build_incrementally(&delete_with_outcome(history, &stale, Some(false)).entries());
    assert_eq!(deleted.remaining_queue_messages(), (0, 0));
    assert_eq!(account(&deleted, "M1").deletions.len(), 1);
}

#[test]
fn delete_with_stale_receipt_is_uncertain() {
    let (history, stale) = received_twice();
    let ledger = build_incrementally(&delete(history.clone(), &stale).entries());
    assert_eq!(ledger.remaining_queue_messages(), (0, 1));
    assert!(account(&ledger, "M1").deletions.is_empty());
    let current = format!("copy-{}", history.last_call().0);
    let ledger = build_incrementally(&delete(history, &current).entries());
    assert_eq!(ledger.remaining_queue_messages(), (0, 0));
    assert_eq!(account(&ledger, "M1").deletions.len(), 1);
}

#[test]
fn redelivery_undoes_deletion() {
    let (history, _) = received_twice();
    let current = format!("copy-{}", history.last_call().0);
    let history = delete(history, &current).delivered_from("orders-dead", "M1", "copy");
    let ledger = build_incrementally(&history.entries());
    assert_eq!(ledger.remaining_queue_messages(), (1, 1));
    assert_eq!(account(&ledger, "M1").undeleted().len(), 1);
}

/// Builds a history in which one queue message contains the job IDs of M1 and M2. The queue message
/// is sent before the client receives the job ID of M2.
fn multi_job_message() -> HistoryBuilder {
    let sending = HistoryBuilder::new()
        .accepted("M1")
        .called(&packer(1), "SendMessage orders");
    let sent = Event::Sent {
        call: sending.last_call(),
        queue: "run-1-orders".into(),
        message_id: "both".into(),
        message: Some("M1".into()),
        ids: vec!["job-of-M1".to_owned(), "job-of-M2".to_owned()],
    };
    let history = sending.then(sent).accepted("M2");
    history.delivered("M1", "both")
}

#[test]
fn multi_job_message_counts_for_each_job() {
    let ship = |history: HistoryBuilder, message| {
        let tried = history.reached("tried", message);
        tried.wrote(message).reached("shipped", message)
    };
    assert!(multi_job_message().idle().violated_rules().is_empty());
    let first = ship(multi_job_message(), "M1");
    let correct = ship(first.clone(), "M2").deleted("M1", "both").idle();
    assert!(correct.violated_rules().is_empty());
    let early = ship(first.deleted("M1", "both"), "M2").idle();
    assert_eq!(early.violated_rules(), [crate::check::Rule::EarlyDelete]);
    insta::assert_snapshot!(early.check().violations[0].text, @"M2 was deleted from the queue before the job reached a terminal state; commit the result before \
     you delete the message");
}

#[test]
fn multi_job_message_can_arrive_before_send_reply() {
    let mut events = multi_job_message().events().to_vec();
    let sent = events
        .iter()
        .position(|event| matches!(event, Event::Sent { .. }));
    let sent = events.remove(sent.unwrap());
    let entries = HistoryBuilder::from_events(events).then(sent).entries();
    for account in Ledger::new(evidence(&entries)).accounts.values() {
        assert_eq!((account.sent.len(), account.delivered.len()), (1, 1));
    }
}
