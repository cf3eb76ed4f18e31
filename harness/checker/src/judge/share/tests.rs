//! Tests for a job with two subscribers, a packer and an auditor.

use std::collections::BTreeMap;
use std::path::PathBuf;

use rehearsal_core::ids::{Author, Incarnation, MessageName};
use rehearsal_manifest::built_in_totals::DEAD_LETTERS;
use rehearsal_manifest::{Manifest, ManifestError};

use crate::history::{CountSource, Event};
use crate::judge::story::Story;
use crate::judge::{Evidence, Finding, FindingKind, Judgement, Ledger, Rule, Verdict, judge};

type Altered<'a> = &'a [(&'a str, &'a str)];

const NO_SUBSCRIBERS: Altered<'_> = &[(", subscriber: queue/orders", ""), (", subscriber: queue/audit", "")];
const ONE_END: Altered<'_> = &[
    (", subscriber: queue/orders", ""),
    ("  audited: { stage: audited, subscriber: queue/audit }\n", ""),
];
const FOR_ALL: (&str, &str) = ("replay:", "findings: { early_delete: off }\nreplay:");

fn manifest(altered: Altered<'_>) -> Result<Manifest, ManifestError> {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge/subscribers.yaml");
    let mut text = std::fs::read_to_string(&path).unwrap();
    for (as_it_is, instead) in altered {
        assert!(text.contains(as_it_is), "{as_it_is}");
        text = text.replace(as_it_is, instead);
    }
    Manifest::parse(&path, &text)
}

fn without_directory(text: &str) -> String {
    text.replace(
        concat!(env!("CARGO_MANIFEST_DIR"), "/../fixtures/judge/"),
        "",
    )
}

fn one(role: &str) -> Incarnation {
    Incarnation {
        role: role.into(),
        instance: 1,
        start: 1,
    }
}

/// Helpers for events about M1. A queue message's ID is the name of its first queue, optionally
/// followed by a space and a suffix.
impl Story {
    fn sends(self, role: &str, copies: &[&str]) -> Self {
        let told = self.called(&one(role), "SendMessage");
        let call = told.last_call();
        copies.iter().fold(told, |story, copy| {
            story.then(Event::Sent {
                call,
                queue: format!("run-1-{}", copy.split(' ').next().unwrap()).into(),
                message_id: (*copy).into(),
                message: Some("M1".into()),
                ids: Vec::new(),
            })
        })
    }

    fn takes(self, role: &str, copy: &str) -> Self {
        self.takes_from(role, copy.split(' ').next().unwrap(), copy)
    }

    fn takes_from(self, role: &str, queue: &str, copy: &str) -> Self {
        let told = self.called(&one(role), "ReceiveMessage");
        let call = told.last_call();
        told.then(Event::Delivered {
            via: (rehearsal_core::ids::ConnectionId(1), "queue".into()),
            call,
            author: Author::Process(one(role)),
            queue: format!("run-1-{queue}").into(),
            message_id: copy.into(),
            receipt: format!("{copy}-{}", call.0).into(),
            message: Some("M1".into()),
            deliverable: true,
            body: None,
        })
    }

    fn passes(self, role: &str, stage: &str) -> Self {
        let told = self.called(&one(role), "Announce");
        let call = told.last_call();
        told.then(Event::Stage {
            stage: stage.into(),
            incarnation: one(role),
            call,
            message: Some("M1".into()),
            captured: BTreeMap::new().into(),
            repeats: false,
        })
    }

    fn deletes(self, role: &str, copy: &str) -> Self {
        let told = self.called(&one(role), "DeleteMessage");
        let call = told.last_call();
        told.then(Event::Deleted {
            call,
            author: Author::Process(one(role)),
            receipt: "current".into(),
            message_id: Some(copy.into()),
            message: Some("M1".into()),
            kept: None,
        })
    }

    fn does(self, role: &str, copy: &str, stage: &str) -> Self {
        self.takes(role, copy)
            .passes(role, stage)
            .deletes(role, copy)
    }

    fn packs(self) -> Self {
        self.does("packer", "orders", "shipped")
    }

    fn audits(self) -> Self {
        self.does("auditor", "audit", "audited")
    }

    fn drops(self, role: &str, copy: &str) -> Self {
        self.takes(role, copy).deletes(role, copy)
    }
}

fn accepted() -> Story {
    Story::new().accepted("M1")
}

fn by_one_call() -> Story {
    accepted().sends("shop", &["orders", "audit"])
}

fn by_two_calls() -> Story {
    let first = accepted().sends("shop", &["orders"]);
    first.sends("shop", &["audit"])
}

/// Checks the history. Also asserts that an incrementally built ledger matches a full read.
fn judged(altered: Altered<'_>, story: &Story) -> Judgement {
    let (manifest, entries) = (manifest(altered).unwrap(), story.entries());
    let up_to = |end: usize| Evidence {
        manifest: &manifest,
        entries: &entries[..end],
    };
    let shares = |ledger: &Ledger| format!("{:?}", ledger.shares().collect::<Vec<_>>());
    let mut grown = Ledger::default();
    for end in 1..=entries.len() {
        grown.catch_up(up_to(end));
        assert_eq!(shares(&grown), shares(&Ledger::of(up_to(end))));
    }
    judge(up_to(entries.len()))
}

/// Returns the IDs of all violations, warnings and errors once the system is idle.
fn ids(altered: Altered<'_>, story: Story) -> Vec<&'static str> {
    let judged = judged(altered, &story.quiet());
    let found = judged.violations.iter().chain(&judged.warnings);
    let errors = judged.errors.iter().map(|it| it.kind.id());
    found.map(|it| it.rule.id()).chain(errors).collect()
}

/// Like [`ids`], but includes the texts, because only they name the subscriber.
fn report(altered: Altered<'_>, story: Story) -> String {
    let judged = judged(altered, &story.quiet());
    let found = judged.violations.iter().chain(&judged.warnings);
    let lines = found.map(|it| format!("{}: {}", it.rule, it.text));
    let errors = judged.errors.iter().map(ToString::to_string);
    lines.chain(errors).collect::<Vec<_>>().join("\n")
}

#[track_caller]
fn right(altered: Altered<'_>, story: Story) {
    assert_eq!(report(altered, story), "");
}

/// Asserts that the verdict is `error` and that the first ambiguity has this kind, and returns it.
#[track_caller]
fn doubted(altered: Altered<'_>, story: Story, kind: FindingKind) -> Finding {
    let mut judged = judged(altered, &story.quiet());
    assert_eq!(judged.verdict, Verdict::Error, "{judged:?}");
    assert_eq!(judged.doubts[0].kind, kind, "{judged:?}");
    let rules: Vec<Rule> = judged.violations.iter().map(|it| it.rule).collect();
    assert!(rules.iter().all(|it| *it == Rule::MessageLost), "{rules:?}");
    judged.doubts.remove(0)
}

/// Returns the queue without a declared subscriber, from the first entry that the finding cites.
#[track_caller]
fn undeclared(altered: Altered<'_>, story: Story) -> String {
    let entries = story.entries();
    let doubt = doubted(altered, story, FindingKind::UndeclaredSubscriber);
    let cited = entries.iter().find(|it| it.seq == doubt.evidence[0]);
    let Event::Sent { message_id, .. } = &cited.unwrap().event else {
        panic!("{doubt:?}");
    };
    message_id.to_string()
}

/// Asserts that the findings match those for an auditor that deletes its message without finishing.
#[track_caller]
fn audit_lost(story: Story) {
    let dropped = by_one_call().packs().drops("auditor", "audit");
    assert_eq!(report(&[], story), report(&[], dropped));
}

#[test]
fn each_subscriber_ends_a_job_for_itself_in_any_order() {
    for given in [by_one_call, by_two_calls] {
        right(&[], given().packs().audits());
        right(&[], given().audits().packs());
        right(&[], given().packs());
    }
}

#[test]
fn the_end_of_one_does_not_answer_for_another() {
    let dropped = by_one_call().packs().drops("auditor", "audit");
    insta::assert_snapshot!(report(&[], dropped), @r"
    early-delete: M1 (subscriber `queue/audit`) was deleted from the queue before it reached a terminal state; commit the result before you delete the message
    message-lost: M1 (subscriber `queue/audit`) was accepted, but was deleted from the queue and never reached a terminal state
    ");
    for given in [by_one_call, by_two_calls] {
        let story = given().packs().drops("auditor", "audit");
        audit_lost(story.clone());
        let late = story.passes("auditor", "audited");
        assert_eq!(ids(&[], late), [Rule::EarlyDelete.id()]);
    }
}

#[test]
fn neither_do_its_rest_and_its_retry() {
    let parked = by_one_call().does("packer", "orders", "parked");
    audit_lost(parked.drops("auditor", "audit"));
    let story = by_one_call()
        .takes("auditor", "audit")
        .takes("packer", "orders")
        .sends("packer", &["later"])
        .deletes("packer", "orders")
        .deletes("auditor", "audit");
    audit_lost(story);
}

#[test]
fn a_subscriber_ends_a_job_once() {
    let story = by_one_call().packs().audits().passes("auditor", "audited");
    insta::assert_snapshot!(report(&[], story), @"duplicate-terminal-state: M1 (subscriber `queue/audit`) reached a terminal state 2 times: \
     audited, audited");
}

#[test]
fn a_job_that_one_subscriber_never_got_is_lost_unless_it_gets_only_some() {
    let story = accepted().sends("shop", &["orders"]).packs();
    insta::assert_snapshot!(report(&[], story.clone()), @"message-lost: M1 was sent to another subscriber but never to `queue/audit`; if this \
     subscriber gets only some jobs, set `every_job: false`");
    let some = [("subscriber: queue/audit", "subscriber: queue/audit, every_job: false")];
    right(&some, story);
    insta::assert_snapshot!(report(&some, accepted().called(&one("shop"), "Ask")), @"message-lost: M1 was accepted but never sent to a queue");
}

#[test]
fn retries_through_one_queue_stay_with_their_subscribers() {
    let retries = |story: Story, role, copy, next| {
        story
            .takes(role, copy)
            .sends(role, &[next])
            .deletes(role, copy)
    };
    let story = retries(by_one_call(), "packer", "orders", "later 1");
    let story = retries(story, "auditor", "audit", "later 2")
        .takes("packer", "later 1")
        .takes("auditor", "later 2")
        .passes("packer", "shipped")
        .deletes("packer", "later 1");
    let audited = story.clone().passes("auditor", "audited");
    right(&[], audited.deletes("auditor", "later 2"));
    audit_lost(story.deletes("auditor", "later 2"));
}

#[test]
fn who_puts_a_dead_letter_aside_ends_the_job_for_its_subscriber() {
    let aside = |story: Story, copy| {
        let taken = story.takes_from("clerk", "dead", copy);
        taken.passes("clerk", "put-aside").deletes("clerk", copy)
    };
    right(&[], aside(by_one_call().packs(), "audit"));
    right(&[], aside(aside(by_one_call(), "orders"), "audit"));
    let lost = aside(by_one_call(), "orders").drops("auditor", "audit");
    audit_lost(lost);
}

#[test]
fn what_may_be_for_either_subscriber_is_a_doubt() {
    let both = by_one_call()
        .takes_from("clerk", "dead", "orders")
        .takes_from("clerk", "dead", "audit");
    let aside = both.clone().passes("clerk", "put-aside");
    let ambiguous = |story| doubted(&[], story, FindingKind::AmbiguousSubscriber).text;
    let of_both = ambiguous(aside.deletes("clerk", "audit"));
    insta::assert_snapshot!(of_both, @"cannot determine the subscriber for which clerk-1#1 reached stage `put-aside` with M1; \
     give each subscriber its own stage under `terminal`, and set its `subscriber`");
    assert_eq!(
        ambiguous(by_one_call().passes("clerk", "put-aside")),
        of_both
    );
    let later = both.sends("clerk", &["later"]).deletes("clerk", "audit");
    insta::assert_snapshot!(ambiguous(later.clone()), @"cannot determine the subscriber for which M1 was sent to `queue/later`, because the sender \
     held messages of several; add this queue to the right `subscriber` under `terminal`");
    let said = [("subscriber: queue/audit", "subscriber: [queue/audit, queue/later]")];
    right(&said, later);
}

#[test]
fn a_job_that_is_put_back_for_one_subscriber_stays_ended_for_the_other() {
    let again = by_one_call().packs().audits().passes("clerk", "again");
    assert_eq!(ids(&[], again.clone()).len(), 1);
    let sent = again.sends("clerk", &["audit 2"]);
    right(&[], sent.clone().does("auditor", "audit 2", "audited"));
    audit_lost(sent.drops("auditor", "audit 2"));
}

#[test]
fn a_dead_letter_is_finished_work_by_the_end_of_its_own_subscriber() {
    let warnings = |story: Story| {
        let counted = story
            .quiet()
            .counted(DEAD_LETTERS, None, CountSource::Claim, 1);
        judged(&[], &counted).warnings.len()
    };
    let taken = by_one_call().packs().takes("auditor", "audit");
    assert_eq!(warnings(taken.clone()), 0);
    assert_eq!(warnings(taken.passes("auditor", "audited")), 1);
}

#[test]
fn only_a_subscriber_that_has_ended_is_late_after_quiet() {
    let lingers = by_one_call().packs().quiet().then(Event::Lingers);
    let late = |story: Story| judged(&[], &story).violations.len();
    assert_eq!(late(lingers.clone().audits()), 0);
    assert_eq!(late(lingers.passes("packer", "parked")), 1);
}

#[test]
fn a_job_has_the_end_of_each_subscriber_and_lacks_the_others() {
    let (manifest, entries) = (manifest(&[]).unwrap(), by_one_call().packs().entries());
    let ledger = Ledger::of(Evidence {
        manifest: &manifest,
        entries: &entries,
    });
    let job = MessageName::new("M1");
    assert!(ledger.ended("shipped").contains(&job) && ledger.ended("audited").is_empty());
    assert_eq!(ledger.unsettled(None), [&job]);
    assert!(ledger.unsettled(Some("queue/orders")).is_empty());
}

#[test]
fn a_subscriber_without_an_end_is_neither_innocent_nor_guilty() {
    for given in [by_one_call, by_two_calls] {
        undeclared(ONE_END, given().packs().drops("auditor", "audit"));
        undeclared(ONE_END, given().audits().packs());
        let third = (
            "stage: put-aside",
            "stage: put-aside, subscriber: queue/dead, every_job: false",
        );
        assert_eq!(
            undeclared(&[ONE_END[1], third], given().packs().audits()),
            "audit"
        );
        assert_eq!(
            undeclared(&[ONE_END[0], third], given().packs().audits()),
            "orders"
        );
    }
    assert_eq!(undeclared(ONE_END, by_one_call().audits()), "audit");
    insta::assert_snapshot!(report(ONE_END, by_one_call().audits()), @"undeclared-subscriber: M1 was sent to both `queue/audit` and `queue/orders` and deleted \
     from `queue/audit`, which has no terminal state; add one for each subscriber under \
     `terminal`, such as `NAME: { stage: STAGE, subscriber: queue/audit }` (see \
     docs/reference/queues.md)");
    let both = by_one_call().packs().audits();
    undeclared(NO_SUBSCRIBERS, both.clone());
    undeclared(NO_SUBSCRIBERS, both.packs());
}

#[test]
fn one_end_answers_for_all_where_the_manifest_says_so() {
    let story = by_one_call().audits().packs();
    right(&[ONE_END[0], ONE_END[1], FOR_ALL], story.clone());
    let two_ends = [NO_SUBSCRIBERS[0], NO_SUBSCRIBERS[1], FOR_ALL];
    undeclared(&two_ends, story);
}

#[test]
fn a_doubt_about_subscribers_undoes_no_second_end_of_one() {
    let story = by_one_call().packs().passes("packer", "shipped").audits();
    assert_eq!(judged(ONE_END, &story).verdict, Verdict::Failed);
}

#[test]
fn without_subscribers_a_job_in_two_queues_is_one_line_of_work() {
    let astray = by_two_calls().packs().audits();
    insta::assert_snapshot!(report(NO_SUBSCRIBERS, astray), @"duplicate-terminal-state: M1 reached a terminal state 2 times: shipped, audited; if each \
     queue has its own work, give each a terminal state with `subscriber` (see \
     docs/reference/queues.md)");
    let in_steps = accepted()
        .sends("shop", &["audit"])
        .takes("auditor", "audit")
        .sends("shop", &["orders"])
        .deletes("auditor", "audit");
    right(ONE_END, in_steps.packs());
    right(ONE_END, by_one_call().packs());
}

#[test]
fn no_queue_and_no_stage_is_of_two_subscribers() {
    let errors = [
        ("subscriber: queue/audit", "subscriber: [queue/audit, queue/orders]"),
        ("stage: audited", "stage: shipped"),
        ("subscriber: queue/audit", "every_job: false"),
        ONE_END[0],
    ]
    .map(|altered| manifest(&[altered]).unwrap_err().plain());
    insta::assert_snapshot!(without_directory(&errors.join("\n")), @r"
    `subscribers.yaml` has a mistake
    subscribers.yaml:31:30: queue `queue/orders` is named for two subscribers; ends are of one subscriber if `of` begins with the same queue; give each subscriber stages of its own, and leave a queue that they share out of `of`
    `subscribers.yaml` has a mistake
    subscribers.yaml:31:3: stage `shipped` is named for two subscribers; ends are of one subscriber if `of` begins with the same queue; give each subscriber stages of its own, and leave a queue that they share out of `of`
    `subscribers.yaml` has 2 mistakes
    subscribers.yaml:29:1: `queue/orders` is the only subscriber, so its end would answer for the whole job; give the ends of the job's other queue an `of` too, or leave `of` out
    subscribers.yaml:31:30: `every_job` means nothing in end `audited`: it belongs to an end with `of`; remove `every_job`, or make this an end with `of`
    `subscribers.yaml` has a mistake
    subscribers.yaml:29:1: `queue/audit` is the only subscriber, so its end would answer for the whole job; give the ends of the job's other queue an `of` too, or leave `of` out
    ");
}

#[test]
fn an_end_of_a_queue_that_its_process_does_not_consume_is_remarked() {
    let remarks = |altered| without_directory(&manifest(altered).unwrap().remarks.join("\n"));
    insta::assert_snapshot!(remarks(&[]), @"subscribers.yaml:7:3: no process is given the address of `queue`, so nothing of it is seen: put `${queue.url}` into an environment, or remove it");
    let swapped = [
        ("shipped, subscriber: queue/orders", "shipped, subscriber: queue/audit"),
        ("audited, subscriber: queue/audit", "audited, subscriber: queue/orders"),
    ];
    insta::assert_snapshot!(remarks(&swapped), @r"
    subscribers.yaml:7:3: no process is given the address of `queue`, so nothing of it is seen: put `${queue.url}` into an environment, or remove it
    subscribers.yaml:30:3: the end `shipped` is of `queue/audit`, and whoever passes its stage consumes `queue/orders` instead: look at its `of`
    subscribers.yaml:31:3: the end `audited` is of `queue/orders`, and whoever passes its stage consumes `queue/audit` instead: look at its `of`
    ");
}

/// Builds a history in which the shop has received the job from a queue and will relay it to the
/// subscribers.
fn taken() -> Story {
    let sent = accepted().sent_by(&one("gateway"), "intake", "M1", "intake");
    sent.takes("shop", "intake")
}

#[test]
fn a_relay_hands_a_job_on_to_subscribers_or_ends_it_before_them() {
    let taken = accepted().sent_by(&one("gateway"), "intake", "M1", "intake");
    right(&[], taken.clone().does("shop", "intake", "put-aside"));
    let half = taken.takes("shop", "intake").sends("shop", &["orders"]);
    right(&[], half.clone().packs());
    assert_eq!(ids(&[], half.clone().deletes("shop", "intake")).len(), 1);
    let whole = half.sends("shop", &["audit"]).deletes("shop", "intake");
    let done = whole.packs().audits();
    right(
        &[],
        done.sends("gateway", &["intake 2"]).drops("shop", "intake 2"),
    );
}

#[test]
fn its_end_answers_for_who_lacks_the_job_only_if_it_gave_up_halfway() {
    let gave_up = taken()
        .sends("shop", &["orders"])
        .passes("shop", "put-aside");
    right(&[], gave_up.deletes("shop", "intake").packs());
    let went_on = taken()
        .passes("shop", "put-aside")
        .sends("shop", &["orders"]);
    let judged = judged(&[], &went_on.deletes("shop", "intake").packs().quiet());
    let [lost] = &judged.violations[..] else {
        panic!("{judged:?}");
    };
    assert_eq!(lost.rule, Rule::MessageLost);
    insta::assert_snapshot!(lost.text, @"M1 was sent to another subscriber but never to `queue/audit`; if this subscriber gets only \
     some jobs, set `every_job: false`");
    // The submission, the send to the other subscriber, and the deletion.
    assert_eq!(lost.evidence.len(), 3);
}

#[test]
fn it_deletes_its_copy_only_after_the_last_of_its_sends() {
    let half = || taken().sends("shop", &["orders"]).deletes("shop", "intake");
    let late = half().sends("shop", &["audit"]).packs().audits();
    insta::assert_snapshot!(report(&[], late), @"early-delete: M1 was deleted from the queue before it was forwarded; send the new message \
     before you delete the old one");
    let packed = || half().takes("packer", "orders").passes("packer", "shipped");
    let chain = packed()
        .sends("packer", &["audit"])
        .deletes("packer", "orders");
    right(&[], chain.audits());
    let asked_again = packed()
        .sends("packer", &["intake 2"])
        .deletes("packer", "orders")
        .takes("shop", "intake 2")
        .sends("shop", &["audit"])
        .deletes("shop", "intake 2");
    right(&[], asked_again.audits());
}

#[test]
fn its_dead_letter_is_no_finished_work_while_a_subscriber_lacks_the_job() {
    let warnings = |copies| {
        let story = taken().sends("shop", copies).packs();
        let story = if copies.len() > 1 {
            story.audits()
        } else {
            story
        };
        let counted = story
            .quiet()
            .counted(DEAD_LETTERS, None, CountSource::Claim, 1);
        judged(&[], &counted).warnings.len()
    };
    assert_eq!(warnings(&["orders"]), 0);
    assert_eq!(warnings(&["orders", "audit"]), 1);
}
