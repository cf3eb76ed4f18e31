//! A job that is packed and audited side by side.

use std::collections::BTreeMap;
use std::path::PathBuf;

use rehearsal_core::ids::{Author, Incarnation, MessageName};
use rehearsal_manifest::built_in_totals::DEAD_LETTERS;
use rehearsal_manifest::{Manifest, ManifestError};

use crate::history::{CountSource, Event};
use crate::judge::story::Story;
use crate::judge::{Evidence, Judgement, Ledger, Rule, Verdict, judge};

type Altered<'a> = &'a [(&'a str, &'a str)];

const NO_SUBSCRIBERS: Altered<'_> = &[(", of: queue/orders", ""), (", of: queue/audit", "")];
const ONE_END: Altered<'_> = &[
    (", of: queue/orders", ""),
    ("  audited: { stage: audited, of: queue/audit }\n", ""),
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

fn one(role: &str) -> Incarnation {
    Incarnation {
        role: role.into(),
        instance: 1,
        start: 1,
    }
}

/// All of it is about M1. A copy is called as its first queue, and what follows a blank.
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

/// Also holds a ledger that grows with the story against one that reads it as a whole.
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

/// All that is found once it is quiet.
fn told(altered: Altered<'_>, story: Story) -> Vec<String> {
    let judged = judged(altered, &story.quiet());
    let found = judged.violations.into_iter().chain(judged.warnings);
    let errors = judged.errors.into_iter().map(|it| it.text);
    found.map(|it| it.text).chain(errors).collect()
}

#[track_caller]
fn right(altered: Altered<'_>, story: Story) {
    assert_eq!(told(altered, story), Vec::<String>::new());
}

#[track_caller]
fn doubted(altered: Altered<'_>, story: Story, says: &str) {
    let judged = judged(altered, &story.quiet());
    assert_eq!(judged.verdict, Verdict::Error, "{judged:?}");
    assert!(judged.doubts[0].text.contains(says), "{judged:?}");
    let rules: Vec<Rule> = judged.violations.iter().map(|it| it.rule).collect();
    assert!(rules.iter().all(|it| *it == Rule::MessageLost), "{rules:?}");
}

const AUDIT_LOST: [&str; 2] = [
    "a copy of M1 for `queue/audit` was deleted before any end of that subscriber was durable",
    "M1 for `queue/audit` was accepted, has no end, and all its copies were deleted",
];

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
    for given in [by_one_call, by_two_calls] {
        let story = given().packs().drops("auditor", "audit");
        assert_eq!(told(&[], story.clone()), AUDIT_LOST);
        let late = story.passes("auditor", "audited");
        assert_eq!(told(&[], late), AUDIT_LOST[..1]);
    }
}

#[test]
fn neither_do_its_rest_and_its_retry() {
    let parked = by_one_call().does("packer", "orders", "parked");
    assert_eq!(told(&[], parked.drops("auditor", "audit")), AUDIT_LOST);
    let story = by_one_call()
        .takes("auditor", "audit")
        .takes("packer", "orders")
        .sends("packer", &["later"])
        .deletes("packer", "orders")
        .deletes("auditor", "audit");
    assert_eq!(told(&[], story), AUDIT_LOST);
}

#[test]
fn a_subscriber_ends_a_job_once() {
    let story = by_one_call().packs().audits().passes("auditor", "audited");
    let twice = "M1 for `queue/audit` ended 2 times: audited, audited";
    assert_eq!(told(&[], story), [twice]);
}

#[test]
fn a_job_that_one_subscriber_never_got_is_lost_unless_it_gets_only_some() {
    let story = accepted().sends("shop", &["orders"]).packs();
    let found = told(&[], story.clone());
    assert!(matches!(&found[..], [it] if it.contains("`queue/audit` never got it")));
    let some = [("of: queue/audit", "of: queue/audit, every_job: false")];
    right(&some, story);
    let nobody = ["M1 was accepted and no queue ever got it"];
    assert_eq!(told(&some, accepted().called(&one("shop"), "Ask")), nobody);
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
    assert_eq!(told(&[], story.deletes("auditor", "later 2")), AUDIT_LOST);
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
    assert_eq!(told(&[], lost), AUDIT_LOST);
}

#[test]
fn what_may_be_for_either_subscriber_is_a_doubt() {
    let both = by_one_call()
        .takes_from("clerk", "dead", "orders")
        .takes_from("clerk", "dead", "audit");
    let aside = both.clone().passes("clerk", "put-aside");
    doubted(&[], aside.deletes("clerk", "audit"), "a stage of its own");
    doubted(&[], by_one_call().passes("clerk", "put-aside"), "of none");
    let later = both.sends("clerk", &["later"]).deletes("clerk", "audit");
    doubted(&[], later.clone(), "sent to `queue/later`");
    let said = [("of: queue/audit", "of: [queue/audit, queue/later]")];
    right(&said, later);
}

#[test]
fn a_job_that_is_put_back_for_one_subscriber_stays_ended_for_the_other() {
    let again = by_one_call().packs().audits().passes("clerk", "again");
    assert_eq!(told(&[], again.clone()).len(), 1);
    let sent = again.sends("clerk", &["audit 2"]);
    right(&[], sent.clone().does("auditor", "audit 2", "audited"));
    assert_eq!(told(&[], sent.drops("auditor", "audit 2")), AUDIT_LOST);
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
        let says = "under `terminal`, like `NAME: { stage: STAGE, of: queue/";
        doubted(ONE_END, given().packs().drops("auditor", "audit"), says);
        doubted(ONE_END, given().audits().packs(), says);
        let third = (
            "stage: put-aside",
            "stage: put-aside, of: queue/dead, every_job: false",
        );
        doubted(
            &[ONE_END[1], third],
            given().packs().audits(),
            "of: queue/audit",
        );
        doubted(
            &[ONE_END[0], third],
            given().packs().audits(),
            "of: queue/orders",
        );
    }
    doubted(ONE_END, by_one_call().audits(), "of: queue/audit");
    let both = by_one_call().packs().audits();
    doubted(NO_SUBSCRIBERS, both.clone(), "of: queue/");
    doubted(NO_SUBSCRIBERS, both.packs(), "of: queue/");
}

#[test]
fn one_end_answers_for_all_where_the_manifest_says_so() {
    let story = by_one_call().audits().packs();
    right(&[ONE_END[0], ONE_END[1], FOR_ALL], story.clone());
    let two_ends = [NO_SUBSCRIBERS[0], NO_SUBSCRIBERS[1], FOR_ALL];
    doubted(&two_ends, story, "of: queue/");
}

#[test]
fn a_doubt_about_subscribers_undoes_no_second_end_of_one() {
    let story = by_one_call().packs().passes("packer", "shipped").audits();
    assert_eq!(judged(ONE_END, &story).verdict, Verdict::Failed);
}

#[test]
fn without_subscribers_a_job_in_two_queues_is_one_line_of_work() {
    let astray = by_two_calls().packs().audits();
    let found = told(NO_SUBSCRIBERS, astray);
    let twice = "M1 ended 2 times: shipped, audited (where each queue has work of its own, `of`";
    assert!(
        matches!(&found[..], [it] if it.starts_with(twice)),
        "{found:?}"
    );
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
    for (altered, says) in [
        (
            ("of: queue/audit", "of: [queue/audit, queue/orders]"),
            "queue `queue/orders` is named for two subscribers",
        ),
        (
            ("stage: audited", "stage: shipped"),
            "stage `shipped` is named for two subscribers",
        ),
        (("of: queue/audit", "every_job: false"), "an end with `of`"),
        (ONE_END[0], "`queue/audit` is the only subscriber"),
    ] {
        let told = manifest(&[altered]).unwrap_err().plain();
        assert!(told.contains(says), "{told}");
    }
}

#[test]
fn an_end_of_a_queue_that_its_process_does_not_consume_is_remarked() {
    let remarks = |altered| manifest(altered).unwrap().remarks.join("\n");
    assert!(!remarks(&[]).contains("`of`"));
    let swapped = [
        ("shipped, of: queue/orders", "shipped, of: queue/audit"),
        ("audited, of: queue/audit", "audited, of: queue/orders"),
    ];
    assert!(remarks(&swapped).contains("`shipped` is of `queue/audit`"));
}

/// The shop has received the job from a queue and will relay it to the subscribers.
fn taken() -> Story {
    let sent = accepted().sent_by(&one("door"), "intake", "M1", "intake");
    sent.takes("shop", "intake")
}

#[test]
fn a_relay_hands_a_job_on_to_subscribers_or_ends_it_before_them() {
    let taken = accepted().sent_by(&one("door"), "intake", "M1", "intake");
    right(&[], taken.clone().does("shop", "intake", "put-aside"));
    let half = taken.takes("shop", "intake").sends("shop", &["orders"]);
    right(&[], half.clone().packs());
    assert_eq!(told(&[], half.clone().deletes("shop", "intake")).len(), 1);
    let whole = half.sends("shop", &["audit"]).deletes("shop", "intake");
    let done = whole.packs().audits();
    right(
        &[],
        done.sends("door", &["intake 2"]).drops("shop", "intake 2"),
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
    assert!(lost.text.contains("`queue/audit` never got it"));
    // The submission, the other's copy, and the deletion.
    assert_eq!(lost.evidence.len(), 3);
}

#[test]
fn it_deletes_its_copy_only_after_the_last_of_its_sends() {
    let half = || taken().sends("shop", &["orders"]).deletes("shop", "intake");
    let late = half().sends("shop", &["audit"]).packs().audits();
    let early = "a copy of M1 was deleted before the copy that carries its job on was in any queue";
    assert_eq!(told(&[], late), [early]);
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
