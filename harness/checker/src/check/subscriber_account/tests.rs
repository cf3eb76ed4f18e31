//! Tests for a job with two subscribers, a packer and an auditor.

use std::collections::BTreeMap;
use std::path::PathBuf;

use rehearsal_core::ids::{Caller, Incarnation, MessageName};
use rehearsal_manifest::built_in_totals::DEAD_LETTERS;
use rehearsal_manifest::{Manifest, ManifestError};

use crate::check::story::HistoryBuilder;
use crate::check::{
    CheckResult, Evidence, Finding, FindingKind, Ledger, Rule, Verdict, check_history,
};
use crate::history::{CountSource, Event};

type Edits<'a> = &'a [(&'a str, &'a str)];

const NO_SUBSCRIBERS: Edits<'_> = &[
    (", subscriber: queue/orders", ""),
    (", subscriber: queue/audit", ""),
];
const ONE_TERMINAL: Edits<'_> = &[
    (", subscriber: queue/orders", ""),
    (
        "  audited: { stage: audited, subscriber: queue/audit }\n",
        "",
    ),
];
const ALLOW_EARLY_DELETE: (&str, &str) = ("replay:", "findings: { early_delete: off }\nreplay:");

fn manifest(edits: Edits<'_>) -> Result<Manifest, ManifestError> {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge/subscribers.yaml");
    let mut text = std::fs::read_to_string(&path).unwrap();
    for (from, to) in edits {
        assert!(text.contains(from), "{from}");
        text = text.replace(from, to);
    }
    Manifest::parse(&path, &text)
}

fn without_directory(text: &str) -> String {
    text.replace(
        concat!(env!("CARGO_MANIFEST_DIR"), "/../fixtures/judge/"),
        "",
    )
}

fn process(role: &str) -> Incarnation {
    Incarnation {
        role: role.into(),
        instance: 1,
        start: 1,
    }
}

/// Helpers that append events about M1. Each queue message ID starts with its queue's name. For
/// example, `audit` and `audit 2` are two messages in the queue `audit`.
impl HistoryBuilder {
    fn sends(self, role: &str, message_ids: &[&str]) -> Self {
        let with_call = self.called(&process(role), "SendMessage");
        let call = with_call.last_call();
        message_ids.iter().fold(with_call, |history, id| {
            history.then(Event::Sent {
                call,
                queue: format!("run-1-{}", id.split(' ').next().unwrap()).into(),
                message_id: (*id).into(),
                message: Some("M1".into()),
                ids: Vec::new(),
            })
        })
    }

    fn receives(self, role: &str, id: &str) -> Self {
        self.receives_from(role, id.split(' ').next().unwrap(), id)
    }

    fn receives_from(self, role: &str, queue: &str, id: &str) -> Self {
        let with_call = self.called(&process(role), "ReceiveMessage");
        let call = with_call.last_call();
        with_call.then(Event::Delivered {
            via: (rehearsal_core::ids::ConnectionId(1), "queue".into()),
            call,
            caller: Caller::Process(process(role)),
            queue: format!("run-1-{queue}").into(),
            message_id: id.into(),
            receipt: format!("{id}-{}", call.0).into(),
            message: Some("M1".into()),
            deliverable: true,
            body: None,
        })
    }

    fn reaches(self, role: &str, stage: &str) -> Self {
        let with_call = self.called(&process(role), "Announce");
        let call = with_call.last_call();
        with_call.then(Event::Stage {
            stage: stage.into(),
            incarnation: process(role),
            call,
            message: Some("M1".into()),
            captured: BTreeMap::new().into(),
            repeats: false,
        })
    }

    fn deletes(self, role: &str, id: &str) -> Self {
        let with_call = self.called(&process(role), "DeleteMessage");
        let call = with_call.last_call();
        with_call.then(Event::Deleted {
            call,
            caller: Caller::Process(process(role)),
            receipt: "current".into(),
            message_id: Some(id.into()),
            message: Some("M1".into()),
            kept: None,
        })
    }

    fn processes(self, role: &str, id: &str, stage: &str) -> Self {
        self.receives(role, id)
            .reaches(role, stage)
            .deletes(role, id)
    }

    fn packs(self) -> Self {
        self.processes("packer", "orders", "shipped")
    }

    fn audits(self) -> Self {
        self.processes("auditor", "audit", "audited")
    }

    fn drops(self, role: &str, id: &str) -> Self {
        self.receives(role, id).deletes(role, id)
    }
}

fn accepted() -> HistoryBuilder {
    HistoryBuilder::new().accepted("M1")
}

fn fanned_out_in_one_call() -> HistoryBuilder {
    accepted().sends("shop", &["orders", "audit"])
}

fn fanned_out_in_two_calls() -> HistoryBuilder {
    let first = accepted().sends("shop", &["orders"]);
    first.sends("shop", &["audit"])
}

/// Checks the history. Also asserts that reading it one entry at a time gives the same ledger as
/// reading it all at once.
fn check_story(edits: Edits<'_>, history: &HistoryBuilder) -> CheckResult {
    let manifest = manifest(edits).unwrap();
    let entries = history.entries();
    let up_to = |end: usize| Evidence {
        manifest: &manifest,
        entries: &entries[..end],
    };
    let accounts =
        |ledger: &Ledger| format!("{:?}", ledger.subscriber_accounts().collect::<Vec<_>>());
    let mut incremental = Ledger::default();
    for end in 1..=entries.len() {
        incremental.catch_up(up_to(end));
        assert_eq!(accounts(&incremental), accounts(&Ledger::new(up_to(end))));
    }
    check_history(up_to(entries.len()))
}

/// Appends an `Idle` event, checks the history, and returns the IDs of all violations, warnings and
/// errors.
fn ids(edits: Edits<'_>, history: HistoryBuilder) -> Vec<&'static str> {
    let result = check_story(edits, &history.idle());
    let found = result.violations.iter().chain(&result.warnings);
    let errors = result.errors.iter().map(|error| error.kind.id());
    found
        .map(|violation| violation.rule.id())
        .chain(errors)
        .collect()
}

/// Like [`ids`], but includes the descriptions, because the IDs do not name the subscriber.
fn report(edits: Edits<'_>, history: HistoryBuilder) -> String {
    let result = check_story(edits, &history.idle());
    let found = result.violations.iter().chain(&result.warnings);
    let lines = found.map(|violation| format!("{}: {}", violation.rule, violation.text));
    let errors = result.errors.iter().map(ToString::to_string);
    lines.chain(errors).collect::<Vec<_>>().join("\n")
}

#[track_caller]
fn assert_clean(edits: Edits<'_>, history: HistoryBuilder) {
    assert_eq!(report(edits, history), "");
}

/// Asserts that the verdict is `error` and that the first ambiguity matches `kind`. Returns that
/// ambiguity.
#[track_caller]
fn assert_ambiguous(edits: Edits<'_>, history: HistoryBuilder, kind: FindingKind) -> Finding {
    let mut result = check_story(edits, &history.idle());
    assert_eq!(result.verdict, Verdict::Error, "{result:?}");
    assert_eq!(result.ambiguities[0].kind, kind, "{result:?}");
    let rules: Vec<Rule> = result
        .violations
        .iter()
        .map(|violation| violation.rule)
        .collect();
    assert!(
        rules.iter().all(|rule| *rule == Rule::MessageLost),
        "{rules:?}"
    );
    result.ambiguities.remove(0)
}

/// Asserts that the checker reports an undeclared subscriber, and returns the name of that
/// subscriber's queue.
#[track_caller]
fn undeclared(edits: Edits<'_>, history: HistoryBuilder) -> String {
    let entries = history.entries();
    let finding = assert_ambiguous(edits, history, FindingKind::UndeclaredSubscriber);
    let cited = entries
        .iter()
        .find(|entry| entry.seq == finding.evidence[0]);
    let Event::Sent { message_id, .. } = &cited.unwrap().event else {
        panic!("{finding:?}");
    };
    message_id.to_string()
}

/// Asserts that only one problem is reported: the auditor deleted its queue message without
/// finishing the job.
#[track_caller]
fn assert_audit_lost(history: HistoryBuilder) {
    let dropped = fanned_out_in_one_call().packs().drops("auditor", "audit");
    assert_eq!(report(&[], history), report(&[], dropped));
}

#[test]
fn subscribers_finish_independently() {
    for fan_out in [fanned_out_in_one_call, fanned_out_in_two_calls] {
        assert_clean(&[], fan_out().packs().audits());
        assert_clean(&[], fan_out().audits().packs());
        assert_clean(&[], fan_out().packs());
    }
}

#[test]
fn terminal_state_covers_only_its_subscriber() {
    let dropped = fanned_out_in_one_call().packs().drops("auditor", "audit");
    insta::assert_snapshot!(report(&[], dropped), @r"
    early-delete: M1 (subscriber `queue/audit`) was deleted from the queue before the job reached a terminal state; commit the result before you delete the message
    message-lost: M1 (subscriber `queue/audit`) was accepted, but was deleted from the queue and never reached a terminal state
    ");
    for fan_out in [fanned_out_in_one_call, fanned_out_in_two_calls] {
        let history = fan_out().packs().drops("auditor", "audit");
        assert_audit_lost(history.clone());
        let late = history.reaches("auditor", "audited");
        assert_eq!(ids(&[], late), [Rule::EarlyDelete.id()]);
    }
}

#[test]
fn parking_and_retry_cover_only_their_subscriber() {
    let parked = fanned_out_in_one_call().processes("packer", "orders", "parked");
    assert_audit_lost(parked.drops("auditor", "audit"));
    let history = fanned_out_in_one_call()
        .receives("auditor", "audit")
        .receives("packer", "orders")
        .sends("packer", &["later"])
        .deletes("packer", "orders")
        .deletes("auditor", "audit");
    assert_audit_lost(history);
}

#[test]
fn rejects_subscriber_finishing_twice() {
    let history = fanned_out_in_one_call()
        .packs()
        .audits()
        .reaches("auditor", "audited");
    insta::assert_snapshot!(report(&[], history), @"duplicate-terminal-state: M1 (subscriber `queue/audit`) reached a terminal state 2 times: \
     audited, audited");
}

#[test]
fn skipped_subscriber_loses_job_unless_optional() {
    let history = accepted().sends("shop", &["orders"]).packs();
    insta::assert_snapshot!(report(&[], history.clone()), @"message-lost: M1 was sent to another subscriber but never to `queue/audit`; if this \
     subscriber gets only some jobs, set `every_job: false`");
    let some = [(
        "subscriber: queue/audit",
        "subscriber: queue/audit, every_job: false",
    )];
    assert_clean(&some, history);
    insta::assert_snapshot!(report(&some, accepted().called(&process("shop"), "Ask")), @"message-lost: M1 was accepted but never sent to a queue");
}

#[test]
fn shared_retry_queue_keeps_subscribers_apart() {
    let retries = |history: HistoryBuilder, role, id, next| {
        history
            .receives(role, id)
            .sends(role, &[next])
            .deletes(role, id)
    };
    let history = retries(fanned_out_in_one_call(), "packer", "orders", "later 1");
    let history = retries(history, "auditor", "audit", "later 2")
        .receives("packer", "later 1")
        .receives("auditor", "later 2")
        .reaches("packer", "shipped")
        .deletes("packer", "later 1");
    let audited = history.clone().reaches("auditor", "audited");
    assert_clean(&[], audited.deletes("auditor", "later 2"));
    assert_audit_lost(history.deletes("auditor", "later 2"));
}

#[test]
fn dead_letter_handler_finishes_job_for_its_subscriber() {
    let aside = |history: HistoryBuilder, id| {
        let received = history.receives_from("clerk", "dead", id);
        received.reaches("clerk", "put-aside").deletes("clerk", id)
    };
    assert_clean(&[], aside(fanned_out_in_one_call().packs(), "audit"));
    assert_clean(
        &[],
        aside(aside(fanned_out_in_one_call(), "orders"), "audit"),
    );
    let lost = aside(fanned_out_in_one_call(), "orders").drops("auditor", "audit");
    assert_audit_lost(lost);
}

#[test]
fn event_for_either_subscriber_is_ambiguous() {
    let both = fanned_out_in_one_call()
        .receives_from("clerk", "dead", "orders")
        .receives_from("clerk", "dead", "audit");
    let aside = both.clone().reaches("clerk", "put-aside");
    let ambiguous = |history| assert_ambiguous(&[], history, FindingKind::AmbiguousSubscriber).text;
    let with_both = ambiguous(aside.deletes("clerk", "audit"));
    insta::assert_snapshot!(with_both, @"clerk-1#1 reached stage `put-aside` with M1, but the subscriber is ambiguous; \
     give each subscriber its own stage under `terminal`, and set its `subscriber`");
    assert_eq!(
        ambiguous(fanned_out_in_one_call().reaches("clerk", "put-aside")),
        with_both
    );
    let later = both.sends("clerk", &["later"]).deletes("clerk", "audit");
    insta::assert_snapshot!(ambiguous(later.clone()), @"M1 was sent to `queue/later` by a process that held messages from several \
     subscribers; list this queue in the `subscriber` key of the terminal state that it belongs to");
    let declared = [(
        "subscriber: queue/audit",
        "subscriber: [queue/audit, queue/later]",
    )];
    assert_clean(&declared, later);
}

#[test]
fn replay_affects_only_its_subscriber() {
    let again = fanned_out_in_one_call()
        .packs()
        .audits()
        .reaches("clerk", "again");
    assert_eq!(ids(&[], again.clone()).len(), 1);
    let sent = again.sends("clerk", &["audit 2"]);
    assert_clean(&[], sent.clone().processes("auditor", "audit 2", "audited"));
    assert_audit_lost(sent.drops("auditor", "audit 2"));
}

#[test]
fn finished_dead_letter_is_per_subscriber() {
    let warnings = |history: HistoryBuilder| {
        let counted = history
            .idle()
            .counted(DEAD_LETTERS, None, CountSource::Reported, 1);
        check_story(&[], &counted).warnings.len()
    };
    let received = fanned_out_in_one_call()
        .packs()
        .receives("auditor", "audit");
    assert_eq!(warnings(received.clone()), 0);
    assert_eq!(warnings(received.reaches("auditor", "audited")), 1);
}

#[test]
fn activity_after_idle_is_per_subscriber() {
    let observing = fanned_out_in_one_call()
        .packs()
        .idle()
        .then(Event::Observing);
    let late = |history: HistoryBuilder| check_story(&[], &history).violations.len();
    assert_eq!(late(observing.clone().audits()), 0);
    assert_eq!(late(observing.reaches("packer", "parked")), 1);
}

#[test]
fn ledger_tracks_terminal_states_per_subscriber() {
    let manifest = manifest(&[]).unwrap();
    let entries = fanned_out_in_one_call().packs().entries();
    let ledger = Ledger::new(Evidence {
        manifest: &manifest,
        entries: &entries,
    });
    let job = MessageName::new("M1");
    assert!(
        ledger.finished_as("shipped").contains(&job) && ledger.finished_as("audited").is_empty()
    );
    assert_eq!(ledger.unsettled(None), [&job]);
    assert!(ledger.unsettled(Some("queue/orders")).is_empty());
}

#[test]
fn undeclared_subscriber_is_an_error() {
    for fan_out in [fanned_out_in_one_call, fanned_out_in_two_calls] {
        undeclared(ONE_TERMINAL, fan_out().packs().drops("auditor", "audit"));
        undeclared(ONE_TERMINAL, fan_out().audits().packs());
        let third = (
            "stage: put-aside",
            "stage: put-aside, subscriber: queue/dead, every_job: false",
        );
        assert_eq!(
            undeclared(&[ONE_TERMINAL[1], third], fan_out().packs().audits()),
            "audit"
        );
        assert_eq!(
            undeclared(&[ONE_TERMINAL[0], third], fan_out().packs().audits()),
            "orders"
        );
    }
    assert_eq!(
        undeclared(ONE_TERMINAL, fanned_out_in_one_call().audits()),
        "audit"
    );
    insta::assert_snapshot!(report(ONE_TERMINAL, fanned_out_in_one_call().audits()), @"undeclared-subscriber: M1 was sent to both `queue/audit` and `queue/orders` and deleted \
     from `queue/audit`, which has no terminal state; add one for each subscriber under \
     `terminal`, such as `NAME: { stage: STAGE, subscriber: queue/audit }` (see \
     docs/reference/queues.md)");
    let both = fanned_out_in_one_call().packs().audits();
    undeclared(NO_SUBSCRIBERS, both.clone());
    undeclared(NO_SUBSCRIBERS, both.packs());
}

#[test]
fn one_terminal_state_suffices_if_early_delete_is_off() {
    let history = fanned_out_in_one_call().audits().packs();
    assert_clean(
        &[ONE_TERMINAL[0], ONE_TERMINAL[1], ALLOW_EARLY_DELETE],
        history.clone(),
    );
    let two_terminals = [NO_SUBSCRIBERS[0], NO_SUBSCRIBERS[1], ALLOW_EARLY_DELETE];
    undeclared(&two_terminals, history);
}

#[test]
fn duplicate_terminal_state_overrides_ambiguity() {
    let history = fanned_out_in_one_call()
        .packs()
        .reaches("packer", "shipped")
        .audits();
    assert_eq!(check_story(ONE_TERMINAL, &history).verdict, Verdict::Failed);
}

#[test]
fn job_without_subscribers_finishes_once() {
    let unrelated = fanned_out_in_two_calls().packs().audits();
    insta::assert_snapshot!(report(NO_SUBSCRIBERS, unrelated), @"duplicate-terminal-state: M1 reached a terminal state 2 times: shipped, audited; if the queues are independent subscribers, define a terminal state for each and set its `subscriber` (see \
     docs/reference/queues.md)");
    let in_steps = accepted()
        .sends("shop", &["audit"])
        .receives("auditor", "audit")
        .sends("shop", &["orders"])
        .deletes("auditor", "audit");
    assert_clean(ONE_TERMINAL, in_steps.packs());
    assert_clean(ONE_TERMINAL, fanned_out_in_one_call().packs());
}

#[test]
fn rejects_invalid_subscriber_declarations() {
    let errors = [
        (
            "subscriber: queue/audit",
            "subscriber: [queue/audit, queue/orders]",
        ),
        ("stage: audited", "stage: shipped"),
        ("subscriber: queue/audit", "every_job: false"),
        ONE_TERMINAL[0],
    ]
    .map(|edits| manifest(&[edits]).unwrap_err().to_plain_text());
    insta::assert_snapshot!(without_directory(&errors.join("\n")), @r"
    `subscribers.yaml` has 1 error
    subscribers.yaml:31:30: queue `queue/orders` belongs to two subscribers; give each subscriber its own stages and queues; a subscriber is identified by the first queue in its `subscriber` key
    `subscribers.yaml` has 1 error
    subscribers.yaml:31:3: stage `shipped` belongs to two subscribers; give each subscriber its own stages and queues; a subscriber is identified by the first queue in its `subscriber` key
    `subscribers.yaml` has 2 errors
    subscribers.yaml:29:1: `queue/orders` is the only subscriber, but a fan-out needs at least two; add `subscriber` to the terminal states for the other queues, or remove the existing `subscriber` key
    subscribers.yaml:31:30: `every_job` is not allowed in `terminal.audited`; remove `every_job`; it only applies to a terminal state with `subscriber`
    `subscribers.yaml` has 1 error
    subscribers.yaml:29:1: `queue/audit` is the only subscriber, but a fan-out needs at least two; add `subscriber` to the terminal states for the other queues, or remove the existing `subscriber` key
    ");
}

#[test]
fn warns_about_subscriber_queue_not_consumed() {
    let warnings = |edits| without_directory(&manifest(edits).unwrap().warnings.join("\n"));
    insta::assert_snapshot!(warnings(&[]), @"subscribers.yaml:7:3: dependency `queue` is never used; give it an `address`, pass `${queue.url}` to a process, or remove it");
    let swapped = [
        (
            "shipped, subscriber: queue/orders",
            "shipped, subscriber: queue/audit",
        ),
        (
            "audited, subscriber: queue/audit",
            "audited, subscriber: queue/orders",
        ),
    ];
    insta::assert_snapshot!(warnings(&swapped), @r"
    subscribers.yaml:7:3: dependency `queue` is never used; give it an `address`, pass `${queue.url}` to a process, or remove it
    subscribers.yaml:30:3: terminal state `shipped` may have the wrong subscriber; its `subscriber` is `queue/audit`, but the process that reaches it consumes `queue/orders`
    subscribers.yaml:31:3: terminal state `audited` may have the wrong subscriber; its `subscriber` is `queue/orders`, but the process that reaches it consumes `queue/audit`
    ");
}

/// Builds a history in which the `shop` process has received the job from the `intake` queue, but
/// has not forwarded the job to the subscribers yet.
fn received() -> HistoryBuilder {
    let sent = accepted().sent_by(&process("gateway"), "intake", "M1", "intake");
    sent.receives("shop", "intake")
}

#[test]
fn relay_fans_out_or_finishes_job() {
    let received = accepted().sent_by(&process("gateway"), "intake", "M1", "intake");
    assert_clean(
        &[],
        received.clone().processes("shop", "intake", "put-aside"),
    );
    let half = received
        .receives("shop", "intake")
        .sends("shop", &["orders"]);
    assert_clean(&[], half.clone().packs());
    assert_eq!(ids(&[], half.clone().deletes("shop", "intake")).len(), 1);
    let whole = half.sends("shop", &["audit"]).deletes("shop", "intake");
    let done = whole.packs().audits();
    assert_clean(
        &[],
        done.sends("gateway", &["intake 2"])
            .drops("shop", "intake 2"),
    );
}

#[test]
fn relay_may_skip_subscriber_only_by_finishing_midway() {
    let gave_up = received()
        .sends("shop", &["orders"])
        .reaches("shop", "put-aside");
    assert_clean(&[], gave_up.deletes("shop", "intake").packs());
    let continued = received()
        .reaches("shop", "put-aside")
        .sends("shop", &["orders"]);
    let result = check_story(&[], &continued.deletes("shop", "intake").packs().idle());
    let [lost] = &result.violations[..] else {
        panic!("{result:?}");
    };
    assert_eq!(lost.rule, Rule::MessageLost);
    insta::assert_snapshot!(lost.text, @"M1 was sent to another subscriber but never to `queue/audit`; if this subscriber gets only \
     some jobs, set `every_job: false`");
    // The evidence is the submission, the send to `orders`, and the deletion from `intake`.
    assert_eq!(lost.evidence.len(), 3);
}

#[test]
fn relay_must_delete_after_last_send() {
    let half = || {
        received()
            .sends("shop", &["orders"])
            .deletes("shop", "intake")
    };
    let late = half().sends("shop", &["audit"]).packs().audits();
    insta::assert_snapshot!(report(&[], late), @"early-delete: M1 was deleted from the queue before the job was forwarded; send the new message \
     before you delete the old one");
    let packed = || {
        half()
            .receives("packer", "orders")
            .reaches("packer", "shipped")
    };
    let chain = packed()
        .sends("packer", &["audit"])
        .deletes("packer", "orders");
    assert_clean(&[], chain.audits());
    let requeued = packed()
        .sends("packer", &["intake 2"])
        .deletes("packer", "orders")
        .receives("shop", "intake 2")
        .sends("shop", &["audit"])
        .deletes("shop", "intake 2");
    assert_clean(&[], requeued.audits());
}

#[test]
fn relay_dead_letter_is_unfinished_until_fully_fanned_out() {
    let warnings = |message_ids| {
        let history = received().sends("shop", message_ids).packs();
        let history = if message_ids.len() > 1 {
            history.audits()
        } else {
            history
        };
        let counted = history
            .idle()
            .counted(DEAD_LETTERS, None, CountSource::Reported, 1);
        check_story(&[], &counted).warnings.len()
    };
    assert_eq!(warnings(&["orders"]), 0);
    assert_eq!(warnings(&["orders", "audit"]), 1);
}
