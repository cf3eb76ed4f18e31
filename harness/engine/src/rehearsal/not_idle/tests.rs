use rehearsal_core::evidence::StoredWork;
use rehearsal_core::ids::Incarnation;

use super::*;

fn explained(reason: Reason) -> ExplainedReason {
    ExplainedReason {
        reason,
        details: String::new(),
        is_finished_but_held: false,
        awaits_queue_timeout: false,
    }
}

fn held() -> Reason {
    Reason::Held {
        description: "COMMIT by packer-1#1".to_owned(),
    }
}

fn in_flight() -> Reason {
    Reason::InFlight {
        owner: Incarnation {
            role: "packer".into(),
            instance: 1,
            start: 1,
        },
        message: "M1".to_owned(),
        receipt: "r".to_owned(),
    }
}

fn blame(reasons: Vec<Reason>, is_progressing: bool) -> Blame {
    let progress = if is_progressing {
        ProgressStatus::Progressing { seq: 7 }
    } else {
        ProgressStatus::Stuck {
            since: Duration::from_secs(30),
            seq: 7,
            looping: None,
        }
    };
    let not_idle = NotIdle {
        timeout: Duration::from_secs(30),
        reasons: reasons.into_iter().map(explained).collect(),
        active_faults: Vec::new(),
        progress,
    };
    not_idle.blame()
}

#[test]
fn blames_system_only_if_stuck() {
    assert_eq!(blame(vec![in_flight()], false), Blame::System);
    assert_eq!(blame(vec![in_flight()], true), Blame::Harness);
}

#[test]
fn queue_timeout_blames_harness_unless_looping() {
    let not_idle = |reasons: Vec<ExplainedReason>, looping| NotIdle {
        timeout: Duration::from_secs(30),
        reasons,
        active_faults: Vec::new(),
        progress: ProgressStatus::Stuck {
            since: Duration::from_secs(30),
            seq: 7,
            looping,
        },
    };
    let awaiting_timeout = || ExplainedReason {
        awaits_queue_timeout: true,
        ..explained(in_flight())
    };
    assert_eq!(
        not_idle(vec![awaiting_timeout()], None).blame(),
        Blame::Harness
    );
    let looping = Some(("M1".to_owned(), 4));
    assert_eq!(
        not_idle(vec![awaiting_timeout()], looping).blame(),
        Blame::System
    );
    let other = vec![awaiting_timeout(), explained(in_flight())];
    assert_eq!(not_idle(other, None).blame(), Blame::System);
}

#[test]
fn held_call_alone_blames_scenario() {
    assert_eq!(blame(vec![held()], false), Blame::Scenario);
    assert_eq!(blame(vec![held(), in_flight()], false), Blame::System);
}

#[test]
fn unobserved_timer_alone_blames_harness() {
    let not_ticked = |observed_before| Reason::NotTicked {
        timer: 0,
        incarnation: Incarnation {
            role: "shop".into(),
            instance: 1,
            start: 1,
        },
        call: "from unsent".to_owned(),
        observed_before,
    };
    assert_eq!(blame(vec![not_ticked(false)], false), Blame::Harness);
    assert_eq!(blame(vec![not_ticked(true)], false), Blame::System);
    assert_eq!(
        blame(vec![not_ticked(false), in_flight()], false),
        Blame::System
    );
}

#[test]
fn detects_undeleted_finished_message() {
    let not_idle = |is_finished_but_held, progress| NotIdle {
        timeout: Duration::from_secs(30),
        reasons: vec![ExplainedReason {
            is_finished_but_held,
            ..explained(in_flight())
        }],
        active_faults: Vec::new(),
        progress,
    };
    let stuck = || ProgressStatus::Stuck {
        since: Duration::from_secs(30),
        seq: 7,
        looping: None,
    };
    assert!(not_idle(true, stuck()).has_undeleted_finished_message());
    assert!(!not_idle(false, stuck()).has_undeleted_finished_message());
    assert!(
        !not_idle(true, ProgressStatus::Progressing { seq: 7 }).has_undeleted_finished_message()
    );
}

#[test]
fn classification_ignores_text() {
    let outage = Reason::Outage {
        outage: "the harness is holding a call".to_owned(),
    };
    assert!(!outage.is_caused_by_fault());
}

#[test]
fn truncates_list_but_blames_by_all_reasons() {
    let mut reasons = vec![held(); MAX_LISTED];
    let render = |reasons: &[Reason]| {
        format_reasons(&reasons.iter().cloned().map(explained).collect::<Vec<_>>())
    };
    let all = render(&reasons);
    assert_eq!(all.split("; ").count(), MAX_LISTED);
    reasons.extend([in_flight(), in_flight()]);
    assert_eq!(render(&reasons), format!("{all}; and 2 more"));
    assert_eq!(blame(reasons, false), Blame::System);
}

#[test]
fn scheduled_job_is_not_stuck() {
    let stored = |due_in_seconds| {
        vec![Reason::Stored {
            dependency: "redis".into(),
            work: StoredWork {
                location: "retry".to_owned(),
                count: 1,
                due_in_seconds,
                is_presumed: false,
            },
        }]
    };
    assert_eq!(blame(stored(Some(40)), false), Blame::Scenario);
    assert_eq!(blame(stored(Some(-2)), false), Blame::Scenario);
    assert_eq!(blame(stored(Some(-60)), false), Blame::System);
    assert_eq!(blame(stored(None), false), Blame::System);
}
