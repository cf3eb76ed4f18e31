use rehearsal_run::accepted::parse;

use super::Status::{Fixed, Gone, Known, New, Note, Unchecked};
use super::*;
use crate::compare::DifferenceKind::{self, Duplicate, Missing};
use crate::for_tests::{after, failed, flow, outcome};
use crate::model::fault_kind::FaultKind::{Kill, LongKill, Rejected, Unavailable};
use crate::model::flow::Flow;
use crate::model::jobs::SkippedSample;

const MAIL: (DifferenceKind, &str) = (Duplicate, "partner/mail");
const CHARGE: (DifferenceKind, &str) = (Duplicate, "partner/charges");

struct Explored {
    plan: TestPlan,
    outcomes: Vec<Outcome>,
    faults: Vec<FaultKind>,
    jobs: Vec<String>,
}

impl Explored {
    fn new(outcomes: &[Outcome]) -> Self {
        let tests = outcomes
            .iter()
            .map(|outcome| outcome.test.clone())
            .collect();
        let plan = TestPlan {
            tests,
            flows: vec![Flow::default()],
            ..TestPlan::default()
        };
        let outcomes = outcomes.to_vec();
        Self {
            plan,
            outcomes,
            faults: vec![Kill, Rejected],
            jobs: Vec::new(),
        }
    }

    /// Creates the kill tests of consecutive calls, each with its damage.
    fn kills(calls: &[(&str, &[(DifferenceKind, &str)])]) -> Self {
        Self::new(
            &calls
                .iter()
                .map(|(call, damage)| outcome(Kill, call, damage))
                .collect::<Vec<_>>(),
        )
    }

    fn with_effects(mut self, effects: &[&str]) -> Self {
        let effects = effects.iter().map(|state| Effect {
            state: (*state).to_owned(),
            ..Effect::default()
        });
        self.plan.coverage.effects.changed = effects.collect();
        self
    }

    fn run(&self) -> GatedRun<'_> {
        GatedRun {
            plan: &self.plan,
            outcomes: &self.outcomes,
            faults: &self.faults,
            processes: &[],
            jobs: &self.jobs,
            every: false,
            repeated: &[],
            denies_warnings: false,
        }
    }

    fn accepted(&self) -> AcceptedFindings {
        let mut accepted = AcceptedFindings::default();
        accepted.accept(&self.run());
        accepted
    }

    fn compared_with(&self, before: &Self) -> Vec<Status> {
        let result = before.accepted().check(&self.run());
        let all = result.damage.into_values().chain(result.lines);
        all.map(|(status, _)| status).collect()
    }
}

fn duplicate_mail() -> Explored {
    Explored::kills(&[("a", &[]), ("b", &[MAIL]), ("c", &[]), ("d", &[])])
}

#[test]
fn known_damage_passes_if_its_calls_change() {
    let edited = Explored::kills(&[("x", &[MAIL]), ("y", &[MAIL]), ("z", &[])]);
    assert_eq!(edited.compared_with(&duplicate_mail()), [Known]);
}

#[test]
fn new_damage_cannot_hide_behind_known_damage() {
    let both = Explored::kills(&[("b", &[MAIL, CHARGE])]);
    assert_eq!(both.compared_with(&duplicate_mail()), [New, Known]);
}

#[test]
fn damage_is_known_for_a_whole_class_of_faults() {
    let under = |fault| Explored::new(&[outcome(Kill, "a", &[]), outcome(fault, "b", &[MAIL])]);
    assert_eq!(
        under(FaultKind::LostReply).compared_with(&under(Rejected)),
        [Known]
    );
    assert_eq!(under(Kill).compared_with(&under(FaultKind::Race))[0], New);
    let lost = Explored::kills(&[("b", &[(Missing, "partner/mail")])]);
    assert_eq!(lost.compared_with(&duplicate_mail()), [New, Fixed]);
}

#[test]
fn an_entry_does_not_depend_on_the_number_of_a_sample() {
    let sample = |kind: &str| {
        let mut lost = failed(after(Kill, "take"), &[(Missing, "a")]);
        lost.test.kind = Some(kind.to_owned());
        let mut explored = Explored::new(&[lost]);
        explored.plan.flows = vec![flow("take, insert a")];
        explored.plan.flows[0].kind = Some(kind.to_owned());
        explored
    };
    assert_eq!(sample("ship#2").compared_with(&sample("ship#1")), [Known]);
    assert_eq!(sample("pack#1").compared_with(&sample("ship#1")), [New]);
}

#[test]
fn a_run_of_one_job_leaves_the_entries_of_the_others_alone() {
    let explore = |jobs: &[&str], damage: &[(DifferenceKind, &str)]| {
        let mut explored = Explored::new(&[]);
        explored.plan.flows.clear();
        for job in jobs {
            let kind = Some(format!("{job}#1"));
            let mut outcome = failed(after(Kill, "take"), damage);
            outcome.test.kind.clone_from(&kind);
            explored.plan.tests.push(outcome.test.clone());
            explored.outcomes.push(outcome);
            explored.plan.flows.push(Flow {
                kind,
                ..flow("take, insert a")
            });
            explored.plan.coverage.effects.changed.insert(Effect {
                kind: Some((*job).to_owned()),
                state: (*job).to_owned(),
                ..Effect::default()
            });
        }
        explored
    };
    let select = |name: &str, damage| Explored {
        jobs: vec![name.to_owned()],
        ..explore(&["ship"], damage)
    };
    let whole = explore(&["pack", "ship"], &[MAIL]);
    assert_eq!(select("ship", &[MAIL]).compared_with(&whole), [Known, Note]);
    assert_eq!(select("ship", &[]).compared_with(&whole), [Fixed, Note]);
    // Another sample of the job may still show the damage.
    assert_eq!(select("ship#1", &[]).compared_with(&whole), [Note]);

    let mut accepted = whole.accepted();
    accepted.accept(&select("ship", &[MAIL]).run());
    assert_eq!(accepted, whole.accepted());
    accepted.accept(&select("ship", &[]).run());
    let jobs = accepted.findings.iter().map(|entry| entry.job.as_str());
    assert_eq!(jobs.collect::<Vec<_>>(), ["worker (pack)"]);
}

#[test]
fn new_damage_passes_only_if_a_repeat_has_a_verdict_without_it() {
    let accepted = Explored::kills(&[("b", &[])]).accepted();
    let new = Explored::kills(&[("b", &[MAIL])]);
    assert_eq!(
        accepted.suspects(&new.run()),
        [new.outcomes[0].test.clone()]
    );
    let status = |again: Outcome| {
        let result = accepted.check(&GatedRun {
            repeated: &[again],
            ..new.run()
        });
        result.damage.into_values().next().unwrap().0
    };
    let survived = outcome(Kill, "b", &[]);
    assert_eq!(status(survived.clone()), Status::NotRepeated);
    assert_eq!(status(outcome(Kill, "b", &[MAIL])), New);
    assert_eq!(
        status(Outcome {
            mark: Mark::Unreached,
            ..survived
        }),
        New
    );
}

#[test]
fn a_warning_needs_an_entry_only_if_warnings_are_denied() {
    let refused = Explored::new(&[outcome(FaultKind::PermanentError, "b", &[(Missing, "a")])]);
    let count = |denies_warnings| {
        GatedRun {
            denies_warnings,
            ..refused.run()
        }
        .found()
        .len()
    };
    assert_eq!([false, true].map(count), [0, 1]);
}

#[test]
fn harness_error_is_never_known() {
    let mut broken = duplicate_mail();
    broken.outcomes[1].mark = Mark::Error;
    assert_eq!(broken.accepted().findings, []);
    let result = duplicate_mail().accepted().check(&broken.run());
    assert_eq!(result.lines, [], "the finding is not fixed either");
}

#[test]
fn renamed_damage_is_new_and_keeps_its_reason_when_it_is_accepted() {
    let mut accepted = duplicate_mail().accepted();
    accepted.findings[0].reason = Some("harmless".to_owned());
    let renamed = Explored::kills(&[("b", &[(Duplicate, "partner/v2/mail")])]);
    let result = accepted.check(&renamed.run());
    let statuses: Vec<_> = result.damage.into_values().chain(result.lines).collect();
    assert!(matches!(&statuses[..], [(New, text)] if text.contains("`partner/mail`")));
    accepted.accept(&renamed.run());
    let [entry] = &accepted.findings[..] else {
        panic!("{accepted:?}")
    };
    assert_eq!(
        (entry.state.address().unwrap(), entry.reason.as_deref()),
        ("partner/v2/mail", Some("harmless"))
    );
}

#[test]
fn only_a_run_with_the_right_tests_can_fix_a_finding() {
    let fixed = || Explored::kills(&[("a", &[]), ("b", &[])]);
    let mut shard = fixed();
    let mut other_fault = Explored::new(&[outcome(Rejected, "b", &[])]);
    shard.outcomes.pop();
    other_fault.faults = vec![Rejected];
    for (run, statuses, remaining) in [
        (fixed(), &[Fixed][..], 0),
        (shard, &[], 1),
        (other_fault, &[Note], 1),
    ] {
        assert_eq!(run.compared_with(&duplicate_mail()), statuses);
        let mut accepted = duplicate_mail().accepted();
        accepted.accept(&run.run());
        assert_eq!(accepted.findings.len(), remaining);
    }
}

#[test]
fn effect_may_be_renamed_but_not_removed_or_ignored() {
    let with = |effects: &[&str]| Explored::kills(&[("a", &[])]).with_effects(effects);
    let before = with(&["orders", "partner/charges"]);
    assert_eq!(
        with(&["orders", "partner/charges", "log"]).compared_with(&before),
        []
    );
    assert_eq!(
        with(&["orders", "partner/payments"]).compared_with(&before),
        [Note]
    );
    assert_eq!(with(&["orders", "log"]).compared_with(&before), [Unchecked]);
    let mut unused = with(&["log", "partner/charges"]);
    assert_eq!(unused.compared_with(&before), [Note]);
    unused.plan.coverage.compared = [(StoreKind::Table, vec!["orders".to_owned()])].into();
    assert_eq!(unused.compared_with(&before), [Unchecked]);
    for (entry, effects, statuses) in [
        ("orders", &["log", "partner/charges"][..], &[Unchecked][..]),
        ("orders.total", &["orders", "partner/charges"], &[Unchecked]),
        ("log", &["orders", "partner/charges"], &[]),
    ] {
        let mut ignoring = with(effects);
        ignoring.plan.coverage.ignored = vec![entry.to_owned()];
        assert_eq!(ignoring.compared_with(&before), statuses, "{entry}");
    }
}

#[test]
fn fault_must_stay_tested() {
    let before = Explored::new(&[outcome(Kill, "a", &[]), outcome(Rejected, "a", &[])]);
    assert_eq!(
        Explored::kills(&[("a", &[])]).compared_with(&before),
        [Unchecked]
    );
    let mut missed = Explored::new(&before.outcomes);
    missed.outcomes[1].mark = Mark::Unreached;
    assert_eq!(missed.compared_with(&before), [Unchecked]);
}

#[test]
fn file_survives_writing_and_reading() {
    let odd = Explored::kills(&[
        ("a", &[(Missing, "redis/a: #{b}"), MAIL]),
        ("b", &[(DifferenceKind::Unexpected, "null")]),
    ]);
    let mut accepted = odd.with_effects(&["true", "partner/mail"]).accepted();
    accepted.findings[0].reason = Some("see \"issue\": 7\nlater".to_owned());
    for file in [accepted, AcceptedFindings::default()] {
        assert_eq!(parse::<AcceptedFindings>(&file.to_yaml()).unwrap(), file);
    }
}

#[test]
fn finding_is_not_fixed_if_its_effect_or_its_test_is_gone() {
    let before = duplicate_mail().with_effects(&["partner/mail"]);
    let mut harmless = Explored::kills(&[("b", &[])]);
    assert_eq!(harmless.compared_with(&before), [Unchecked]);
    harmless = harmless.with_effects(&["partner/mail"]);
    assert_eq!(harmless.compared_with(&before), [Fixed]);
    harmless.outcomes[0].mark = Mark::Unreached;
    assert_eq!(harmless.compared_with(&before), [Unchecked]);
}

#[test]
fn accepted_update_may_gain_a_column_unless_that_is_counted_twice() {
    let explored = |calls: &str, damage: &[(DifferenceKind, &str)]| {
        let mut explored = Explored::kills(&[("b", damage)]);
        explored.plan.flows = vec![flow(calls)];
        explored
    };
    let together = "update t set a = ?,b = ?";
    for (calls, kind, expected) in [
        (together, Missing, &[Known, Known, Note][..]),
        (together, Duplicate, &[Known, New]),
        (
            "update t set a = ?, update t set b = ?",
            Missing,
            &[Known, New],
        ),
    ] {
        let before = explored("update t set a = ?", &[(kind, "t.a")]);
        let after = explored(calls, &[(kind, "t.a"), (kind, "t.b")]);
        assert_eq!(after.compared_with(&before), expected, "{calls}");
    }
}

#[test]
fn a_job_that_never_ran_fails_until_it_is_accepted() {
    let mut plan = TestPlan::default();
    plan.coverage.jobs.registered.insert("refund".to_owned());
    let run = GatedRun {
        jobs: &[],
        plan: &plan,
        outcomes: &[],
        faults: &[],
        processes: &[],
        every: false,
        repeated: &[],
        denies_warnings: false,
    };
    let mut accepted = AcceptedFindings::default();
    assert_eq!(
        accepted.check(&run).with_status(Status::Untested).count(),
        1
    );
    accepted.accept(&run);
    assert!(accepted.check(&run).lines.is_empty());
    assert!(accepted.to_yaml().ends_with("untested:\n  - refund\n"));
}

fn mails(fault: FaultKind, count: usize) -> Outcome {
    outcome(fault, "b", &vec![MAIL; count])
}

/// Creates one test for each kind of message, which changes one address and repeats a number of mails.
fn actions(kinds: &[(Option<&str>, &str, usize)]) -> Explored {
    let outcomes = kinds.iter().map(|(kind, _, count)| {
        let mut outcome = failed(after(Kill, "take"), &vec![MAIL; *count]);
        outcome.test.kind = kind.map(str::to_owned);
        outcome
    });
    let mut explored = Explored::new(&outcomes.collect::<Vec<_>>());
    explored.plan.flows.clear();
    for (kind, address, _) in kinds {
        explored.plan.flows.push(Flow {
            kind: kind.map(str::to_owned),
            ..flow("take, insert a")
        });
        explored.plan.coverage.effects.changed.insert(Effect {
            kind: kind.map(|kind| action_of(kind).to_owned()),
            state: (*address).to_owned(),
            ..Effect::default()
        });
    }
    explored
}

#[test]
fn damage_may_shrink_but_not_grow_under_any_fault() {
    let explored = |kill, rejected| Explored::new(&[mails(Kill, kill), mails(Rejected, rejected)]);
    assert_eq!(
        explored(2, 1).compared_with(&explored(2, 5)),
        [Known, Known]
    );
    assert_eq!(explored(5, 5).compared_with(&explored(1, 5)), [New, Known]);
    let retried = |count| Explored::new(&[mails(Kill, 0), mails(Unavailable, count)]);
    assert_eq!(retried(9).compared_with(&retried(2))[0], Known);
}

#[test]
fn growth_fails_only_if_every_repeat_shows_it() {
    let accepted = Explored::new(&[mails(Kill, 1)]).accepted();
    let grown = Explored::new(&[mails(Kill, 5)]);
    for (amounts, repeats, status) in [
        ([5; 9], 5, New),
        ([1; 9], 1, Known),
        ([5, 5, 2, 5, 5, 5, 5, 5, 5], 3, Known),
    ] {
        let mut repeated = Vec::new();
        let result = loop {
            let run = GatedRun {
                repeated: &repeated,
                ..grown.run()
            };
            if accepted.suspects(&run).is_empty() {
                break accepted.check(&run);
            }
            repeated.push(mails(Kill, amounts[repeated.len()]));
        };
        assert_eq!(repeated.len(), repeats);
        assert_eq!(result.damage.into_values().next().unwrap().0, status);
    }
}

#[test]
fn an_entry_without_an_amount_accepts_any_until_it_is_accepted_again() {
    let grown = Explored::new(&[mails(Kill, 5)]);
    let file = Explored::new(&[mails(Kill, 1)]).accepted().to_yaml();
    for (line, amount) in [
        ("", Amount::UpTo(5)),
        ("amounts: { kill: any }", Amount::Any),
    ] {
        let mut accepted: AcceptedFindings =
            parse(&file.replace("amounts: { kill: 1 }", line)).unwrap();
        assert_eq!(
            accepted
                .check(&grown.run())
                .damage
                .into_values()
                .next()
                .unwrap()
                .0,
            Known
        );
        accepted.accept(&grown.run());
        assert_eq!(
            Vec::from_iter(accepted.findings[0].amounts.values()),
            [&amount]
        );
    }
}

#[test]
fn a_new_sample_may_have_a_larger_batch() {
    let before = actions(&[(Some("ship#1"), "a", 2)]);
    let with =
        |first, second| actions(&[(Some("ship#1"), "a", first), (Some("ship#2"), "a", second)]);
    assert_eq!(with(7, 2).compared_with(&before), [Known]);
    assert_eq!(with(7, 3).compared_with(&before), [New]);
    assert_eq!(with(8, 2).compared_with(&with(7, 2)), [New]);
}

#[test]
fn an_entry_does_not_move_to_a_new_action_that_does_more() {
    let only = actions(&[(None, "a", 1)]);
    let mut later = actions(&[(Some("resend"), "a", 1), (Some("ship"), "a", 0)]);
    later.plan.coverage.effects.changed.insert(Effect {
        kind: Some("resend".to_owned()),
        state: "b".to_owned(),
        ..Effect::default()
    });
    assert_eq!(later.compared_with(&only), [New]);
}

#[test]
fn an_entry_keeps_its_job_if_actions_are_added_or_renamed() {
    let (ship, tag) = (Some("ship"), Some("tag"));
    let only = actions(&[(None, "a", 1)]);
    for (kinds, expected) in [
        (&[(tag, "b", 0), (ship, "a", 1)][..], &[Known][..]),
        (&[(tag, "a", 0), (ship, "a", 1)], &[Known]),
        (
            &[(ship, "a", 1), (Some("POST-orders#1"), "a", 1)],
            &[Known, Known],
        ),
        (
            &[(ship, "a", 1), (Some("POST-tags#1"), "b", 1)],
            &[New, Known],
        ),
        (&[(tag, "b", 1), (ship, "a", 1)], &[Known, New]),
        (&[(tag, "b", 1), (ship, "a", 0)], &[New]),
        (&[(tag, "b", 0), (ship, "a", 5)], &[New]),
    ] {
        assert_eq!(actions(kinds).compared_with(&only), expected, "{kinds:?}");
    }
    let both = actions(&[(tag, "b", 0), (ship, "a", 1)]);
    let renamed = actions(&[(tag, "b", 0), (Some("send"), "a", 1)]);
    assert_eq!(renamed.compared_with(&both), [Known]);
    let mut accepted = only.accepted();
    accepted.findings[0].reason = Some("harmless".to_owned());
    accepted.accept(&both.run());
    let mut expected = both.accepted();
    expected.findings[0].reason = Some("harmless".to_owned());
    assert_eq!(accepted, expected);
}

#[test]
fn a_narrow_run_says_which_findings_it_has_tested_in_vain() {
    let whole = |kill, long| Explored {
        faults: vec![Kill, LongKill],
        ..Explored::new(&[mails(Kill, kill), mails(LongKill, long)])
    };
    let one_fault = Explored::new(&[mails(Kill, 0)]);
    assert_eq!(one_fault.compared_with(&whole(1, 0)), [Fixed, Note]);
    assert_eq!(one_fault.compared_with(&whole(1, 1)), [Gone, Note]);
    assert_eq!(one_fault.compared_with(&whole(0, 1)), [Note]);
    let mut cut_short = whole(0, 0);
    cut_short.outcomes.pop();
    assert_eq!(cut_short.compared_with(&whole(1, 0)), [Fixed]);
    assert_eq!(cut_short.compared_with(&whole(1, 1)), [Gone]);
    let mut without_amounts = whole(1, 0).accepted();
    without_amounts.findings[0].amounts.clear();
    assert_eq!(without_amounts.check(&one_fault.run()).lines[0].0, Gone);
}

#[test]
fn a_run_of_one_process_can_fix_its_findings() {
    let fixed = Explored::new(&[mails(Kill, 0)]);
    let mut accepted = Explored::new(&[mails(Kill, 1)]).accepted();
    accepted
        .tested
        .insert("api".to_owned(), accepted.tested["worker"].clone());
    let run = GatedRun {
        processes: &["worker".into()],
        ..fixed.run()
    };
    assert_eq!(accepted.check(&run).with_status(Fixed).count(), 1);
}

#[test]
fn a_bounded_run_adds_its_findings_and_keeps_those_of_tests_that_did_not_run() {
    let mut accepted = Explored::kills(&[("a", &[]), ("b", &[MAIL])]).accepted();
    let mut bounded = Explored::kills(&[("a", &[CHARGE]), ("b", &[])]);
    bounded.outcomes.pop();
    accepted.accept(&bounded.run());
    assert_eq!(accepted.findings.len(), 2);
}

#[test]
fn a_postponed_sample_keeps_its_entries_and_is_not_a_blind_spot() {
    let mut whole = Explored::kills(&[("a", &[MAIL])]);
    whole.plan.coverage.effects.changed = [Effect {
        kind: Some("ship".to_owned()),
        state: "parcels".to_owned(),
        ..Effect::default()
    }]
    .into();
    let mut accepted = whole.accepted();
    let mut bounded = Explored::kills(&[("b", &[])]);
    bounded.plan.coverage.jobs.skipped.push(SkippedSample {
        name: "ship#1".to_owned(),
        job: Some("ship".to_owned()),
        reason: String::new(),
        is_certain: false,
        is_postponed: true,
    });
    let result = accepted.check(&bounded.run());
    assert!(result.lines.iter().all(|(status, _)| *status == Note));
    accepted.accept(&bounded.run());
    assert_eq!(accepted, whole.accepted());
}
