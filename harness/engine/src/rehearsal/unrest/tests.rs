use super::*;

fn told(reason: Reason) -> Told {
    Told {
        reason,
        more: String::new(),
        forgotten: false,
        by_clock: false,
    }
}

fn held() -> Reason {
    Reason::Held {
        what: "COMMIT by packer-1#1".to_owned(),
    }
}

fn in_hand() -> Reason {
    Reason::InHand {
        owner: Incarnation {
            role: "packer".into(),
            instance: 1,
            start: 1,
        },
        message: "M1".to_owned(),
        receipt: "r".to_owned(),
    }
}

fn blame(reasons: Vec<Reason>, gets_on: bool) -> Blame {
    let pace = if gets_on {
        Pace::GetsOn { seq: 7 }
    } else {
        Pace::Stands {
            since: Duration::from_secs(30),
            seq: 7,
            round: None,
        }
    };
    let not_quiet = NotQuiet {
        within: Duration::from_secs(30),
        reasons: reasons.into_iter().map(told).collect(),
        own: Vec::new(),
        pace,
    };
    not_quiet.blame()
}

#[test]
fn a_system_that_stands_fails_and_one_that_gets_on_had_too_little_time() {
    assert_eq!(blame(vec![in_hand()], false), Blame::System);
    assert_eq!(blame(vec![in_hand()], true), Blame::Harness);
}

#[test]
fn what_a_clock_will_end_speaks_against_nobody_unless_it_goes_round() {
    let not_quiet = |reasons: Vec<Told>, round| NotQuiet {
        within: Duration::from_secs(30),
        reasons,
        own: Vec::new(),
        pace: Pace::Stands {
            since: Duration::from_secs(30),
            seq: 7,
            round,
        },
    };
    let by_clock = || Told {
        by_clock: true,
        ..told(in_hand())
    };
    assert_eq!(not_quiet(vec![by_clock()], None).blame(), Blame::Harness);
    let round = Some(("M1".to_owned(), 4));
    assert_eq!(not_quiet(vec![by_clock()], round).blame(), Blame::System);
    let other = vec![by_clock(), told(in_hand())];
    assert_eq!(not_quiet(other, None).blame(), Blame::System);
}

#[test]
fn what_the_harness_alone_holds_up_proves_nothing() {
    assert_eq!(blame(vec![held()], false), Blame::Scenario);
    assert_eq!(blame(vec![held(), in_hand()], false), Blame::System);
}

#[test]
fn a_timer_that_was_never_seen_is_the_manifests_alone_if_nothing_else_goes_on() {
    let never = |ever| Reason::NotTicked {
        timer: 0,
        incarnation: Incarnation {
            role: "shop".into(),
            instance: 1,
            start: 1,
        },
        call: "from unsent".to_owned(),
        ever,
    };
    assert_eq!(blame(vec![never(false)], false), Blame::Harness);
    assert_eq!(blame(vec![never(true)], false), Blame::System);
    assert_eq!(blame(vec![never(false), in_hand()], false), Blame::System);
}

#[test]
fn what_has_its_end_and_is_forgotten_is_more_than_late() {
    let not_quiet = |forgotten, pace| NotQuiet {
        within: Duration::from_secs(30),
        reasons: vec![Told {
            forgotten,
            ..told(in_hand())
        }],
        own: Vec::new(),
        pace,
    };
    let stands = || Pace::Stands {
        since: Duration::from_secs(30),
        seq: 7,
        round: None,
    };
    assert!(not_quiet(true, stands()).is_more_than_late());
    assert!(!not_quiet(false, stands()).is_more_than_late());
    assert!(!not_quiet(true, Pace::GetsOn { seq: 7 }).is_more_than_late());
}

#[test]
fn no_reason_is_read_back_from_its_words() {
    let outage = Reason::Outage {
        outage: "the harness is holding a call".to_owned(),
    };
    assert!(!outage.is_own_doing());
}

#[test]
fn of_many_reasons_the_first_are_told_and_all_are_weighed() {
    let mut reasons = vec![held(); LISTED];
    let words = |reasons: &[Reason]| listed(&reasons.iter().cloned().map(told).collect::<Vec<_>>());
    let all = words(&reasons);
    assert_eq!(all.split("; ").count(), LISTED);
    reasons.extend([in_hand(), in_hand()]);
    assert_eq!(words(&reasons), format!("{all}; and 2 more"));
    assert_eq!(blame(reasons, false), Blame::System);
}
