//! Turns everything that one rehearsal showed into a [`Mark`] and its reasons.

use rehearsal_checker::check::{FindingKind, Rule};
use rehearsal_core::evidence::{FileAccess, Reason, RejectionCause};
use rehearsal_core::state::StoreKind;
use rehearsal_manifest::Manifest;

use crate::compare::{Comparison, Difference, DifferenceKind, Direction, Expectation};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::FlowCall;
use crate::model::mark::Mark;
use crate::model::outcome::{FollowUp, MarkReason, ReasonId};
use crate::model::point::TestCase;
use crate::recording::shortfall::Shortfall;
use crate::recording::test::{Abort, AbortCause, Check, Rejection};
use crate::timing::finish::Unfinished;

const REFUSAL: ReasonId = ReasonId::Diagnostic(FindingKind::RefusedConnection);

/// What a test saw before its deployment ended.
pub(crate) struct Observation<'a> {
    pub(crate) comparison: &'a Comparison,
    pub(crate) unfinished: Option<&'a Unfinished>,
    /// The number of the follow-up message, if `comparison` is from after that message.
    pub(crate) follow_up: Option<u32>,
    pub(crate) rejection: Option<&'a Rejection>,
    /// Why the client first repeated a submission that may have succeeded.
    pub(crate) uncertain_submission: Option<&'a str>,
    /// Whether every fault was triggered.
    pub(crate) is_reached: bool,
    /// The reason why a fault that was triggered could not have its full effect.
    pub(crate) shortfall: Option<&'a Shortfall>,
}

/// Everything that is wrong with one rehearsal.
#[derive(Clone, Debug, Default)]
pub struct Assessment {
    marks: Vec<Mark>,
    reasons: Vec<MarkReason>,
}

impl Assessment {
    pub fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    pub(crate) fn reasons(&self) -> &[MarkReason] {
        &self.reasons
    }

    /// Returns the reasons as a history records them.
    pub fn describe(&self) -> Vec<String> {
        self.reasons.iter().map(ToString::to_string).collect()
    }

    /// Returns the mark that outweighs the others.
    pub fn mark(&self) -> Mark {
        let order = [
            // A harness error or a fault that did not take effect may have caused any failure.
            Mark::Error,
            Mark::Inconclusive,
            // Extra work is certain. Work that is stuck also looks lost, but it is still there.
            Mark::Duplicated,
            Mark::Stuck,
            Mark::Lost,
            Mark::WrongState,
            // A system that fails without its fault has still failed.
            Mark::Unreached,
        ];
        let mark = order.into_iter().find(|mark| self.marks.contains(mark));
        mark.unwrap_or(Mark::Survived)
    }

    pub fn add(&mut self, mark: Mark, id: ReasonId, text: impl Into<String>) {
        self.marks.push(mark);
        self.reasons.push(MarkReason::new(id, text));
    }

    /// Adds messages that were wrongly set aside. Their dead letters are no sign that anything is stuck.
    pub(crate) fn add_set_aside(&mut self, id: ReasonId, text: String) {
        if self.reasons.is_empty() {
            self.marks.retain(|mark| *mark != Mark::Stuck);
        }
        self.add(Mark::Lost, id, text);
    }

    /// Adds a submission of a control run that was not accepted.
    pub fn add_rejection(&mut self, rejection: &Rejection) {
        let mark = match rejection.cause {
            RejectionCause::System | RejectionCause::Scenario => Mark::Stuck,
            _ => Mark::Error,
        };
        self.add(mark, ReasonId::NotAccepted, &rejection.reason);
    }

    /// Adds an error that ended a test. A process that can no longer start is the system's failure.
    pub fn add_abort(&mut self, abort: &Abort, test: Option<&TestCase>) {
        let cannot_start = match abort.cause {
            AbortCause::CrashLoop => true,
            // The process waits for something that the crash left behind (`lock-before-poll`). After
            // other faults, it may be waiting for a server or a call that is held.
            AbortCause::NeverReady => {
                test.is_some_and(|test| test.parts().all(|part| part.fault.stops_process()))
            }
            AbortCause::Harness => false,
        };
        if cannot_start {
            self.add(Mark::Stuck, ReasonId::CannotStart, &abort.text);
        } else {
            self.add(Mark::Error, ReasonId::RehearsalFailed, &abort.text);
        }
    }

    /// Adds all that a test saw. Returns the result of its follow-up message.
    pub(crate) fn add_observation(
        &mut self,
        observed: &Observation<'_>,
        test: Option<&TestCase>,
        manifest: &Manifest,
    ) -> Option<FollowUp> {
        self.add_state(observed.comparison, observed.unfinished, manifest);
        let follow_up = observed.follow_up.map(|number| {
            if self.is_empty() {
                return FollowUp::Passed;
            }
            let reason = format!(
                "the state was correct after the fault, but not after the follow-up message, M{number}"
            );
            self.reasons.insert(0, MarkReason::new(ReasonId::FollowUpFailed, reason));
            FollowUp::Failed
        });
        // An API may reject the retry of a submission that it has already accepted, so a failed
        // submission counts only if the state is wrong.
        if !self.is_empty() {
            self.add_submissions(observed, can_disturb_client(test, manifest));
        }
        if !observed.is_reached {
            self.add(
                Mark::Unreached,
                ReasonId::NotReached,
                "the crash point was not reached",
            );
        } else if let Some(shortfall) = observed.shortfall {
            self.add(
                Mark::Unreached,
                ReasonId::FaultIncomplete,
                shortfall.to_string(),
            );
        }
        follow_up
    }

    /// Adds the failed submissions that can explain a wrong state.
    fn add_submissions(&mut self, observed: &Observation<'_>, can_disturb_client: bool) {
        if let Some(rejection) = observed.rejection {
            // The control runs were accepted, so the request and its selector are right.
            let mark = match rejection.cause {
                RejectionCause::Command => Mark::Error,
                _ => Mark::Stuck,
            };
            self.add(mark, ReasonId::NotAccepted, &rejection.reason);
            // The system never accepted the message, so the repeats cannot be the cause.
            if rejection.cause == RejectionCause::System {
                return;
            }
        }
        if let Some(reason) = observed.uncertain_submission
            && !can_disturb_client
        {
            let text = format!(
                "the client repeated a submission that may have succeeded, although no fault hit \
                 a server that it uses: {reason}\nif the machine is busy, lower `--jobs` or \
                 increase `limits.step`"
            );
            self.add(Mark::Inconclusive, ReasonId::RepeatedSubmission, text);
        }
    }

    /// Adds the differences of a test, and the work that it had left at the time limit.
    pub(crate) fn add_state(
        &mut self,
        comparison: &Comparison,
        unfinished: Option<&Unfinished>,
        manifest: &Manifest,
    ) {
        let differences = || comparison.differences.iter();
        self.marks.extend(differences().map(mark_of));
        // Waiting does not undo work that was done twice.
        let is_final = differences().any(|difference| difference.kind == DifferenceKind::Duplicate);
        let Some(unfinished) = unfinished.filter(|_| !is_final) else {
            return;
        };
        // `is_incomplete`: an expected record is missing or wrong. `has_extra_record`: the system
        // stores a record that the fault-free runs do not have.
        let is_incomplete =
            differences().any(|difference| difference.kind != DifferenceKind::Unexpected);
        let has_extra_record = differences().any(|difference| {
            difference.kind == DifferenceKind::Unexpected
                && difference.store_kind != StoreKind::Requests
        });
        let timer = comparison.timer.as_deref().or(comparison.expiry.as_deref());
        // Pending work is judged by itself. Without any, the result is inconclusive if there is a
        // sign that the system would still change the state.
        if !unfinished.reasons.is_empty() {
            self.add_unfinished(unfinished, timer, manifest);
        } else if comparison.has_leftovers && timer.is_some() {
            // A record with a time in the future is a lease or a retry that is not due yet.
            self.add_limit(
                Mark::Inconclusive,
                "the state below",
                timer,
                time_limit(unfinished, manifest),
            );
        } else if is_incomplete && unfinished.is_progressing && unfinished.waited.is_some() {
            // A sweeper may be repairing this very state (`slow-cron-repairs`).
            self.add_limit(
                Mark::Inconclusive,
                "the state below",
                Some("the system is still working"),
                time_limit(unfinished, manifest),
            );
        } else if is_incomplete && has_extra_record {
            // The extra record may be a job that is still waiting, or one that was given up.
            let WaitLimit { limit, advice } = time_limit(unfinished, manifest);
            let text = format!("this state is from the end of the time limit of {limit}\n{advice}");
            self.reasons
                .push(MarkReason::new(ReasonId::TimeLimit, text));
        }
    }

    /// Adds the work that was pending at the time limit. `timer` describes a visible timer. The
    /// work is stuck only if nothing suggests that the system would still do it.
    pub fn add_unfinished(
        &mut self,
        unfinished: &Unfinished,
        timer: Option<&str>,
        manifest: &Manifest,
    ) {
        let reasons = || unfinished.reasons.iter();
        if unfinished.reasons.is_empty() {
            return;
        }
        let is_delayed =
            reasons().any(|reason| matches!(reason, Reason::Queue { delayed: 1.., .. }));
        let timer = timer.or(is_delayed.then_some("a message is not due yet"));
        let timer = timer.or(unfinished
            .is_progressing
            .then_some("the system is still working"));
        let is_harness = |reason: &Reason| {
            reason.is_caused_by_fault() || matches!(reason, Reason::Outage { .. })
        };
        let mark = if timer.is_some()
            || reasons().any(|reason| is_harness(reason) || reason.is_scheduled())
        {
            Mark::Inconclusive
        } else {
            Mark::Stuck
        };
        let work: Vec<String> = reasons().map(ToString::to_string).collect();
        self.add_limit(
            mark,
            &work.join("; "),
            timer,
            time_limit(unfinished, manifest),
        );
    }

    /// Adds the reason that `work` is unfinished.
    fn add_limit(&mut self, mark: Mark, work: &str, timer: Option<&str>, wait: WaitLimit) {
        let WaitLimit { limit, advice } = wait;
        let timer = timer.map_or_default(|timer| format!(", and {timer}"));
        let text = format!("work is unfinished after {limit}: {work}{timer}\n{advice}");
        self.add(mark, ReasonId::UnfinishedWork, text);
    }

    /// Blames the harness for a failure if it has refused a write that the fault-free run did not make.
    /// The system may need that file for its recovery.
    pub(crate) fn add_refused_writes(&mut self, test: &FileAccess, fault_free: &FileAccess) {
        if self.mark() == Mark::Survived {
            return;
        }
        let refusals = test
            .describe_refusals_if(|write| !write.is_from_startup && !fault_free.has_refused(write));
        for refusal in refusals.into_iter().rev() {
            self.add(Mark::Error, ReasonId::RefusedWrite, refusal);
            self.reasons.rotate_right(1);
        }
    }

    /// Adds the checker's results. They rely on the correlation of calls with messages, so they
    /// only add to the comparison of the state.
    pub fn add_check(&mut self, check: &Check, has_fault: bool) {
        for error in &check.errors {
            // The engine also writes the error that ended a rehearsal into its history. That copy
            // has no ID, and would turn a process that cannot start into a harness error.
            let is_copy = self
                .reasons
                .iter()
                .any(|reason| reason.text.contains(&error.text));
            if !is_copy {
                self.add(Mark::Error, error.id, &error.text);
            }
        }
        for finding in &check.inconclusive {
            // The other kinds are about stages and totals, on which no test relies.
            if matches!(
                finding.id,
                ReasonId::Diagnostic(FindingKind::FaultNotConfirmed | FindingKind::NoCallsObserved)
            ) {
                self.add(Mark::Inconclusive, finding.id, &finding.text);
            }
        }
        // A queue message may vanish if a sweeper does its work, which the comparison shows.
        let queue_mismatches = check.queue_mismatches.iter().filter(|_| !has_fault);
        for violation in check.violations.iter().chain(queue_mismatches) {
            let mark = match violation.id {
                // The comparison shows whether these did any harm.
                ReasonId::Rule(
                    Rule::EarlyDelete
                    | Rule::DuplicateWrite
                    | Rule::MissingWrite
                    | Rule::UnattributedWrite
                    | Rule::StepFailed,
                ) => continue,
                // A process may react to a fault by exiting. It is then restarted.
                ReasonId::Rule(Rule::UnexpectedExit) if has_fault => continue,
                ReasonId::Rule(Rule::MessageLost) => Mark::Lost,
                _ => Mark::WrongState,
            };
            self.add(mark, violation.id, &violation.text);
        }
        // The stub's 404 may have caused the failure. If there is none, the request did no harm.
        if let Some(request) = &check.unmatched_request
            && self.mark().is_failure()
        {
            self.add(Mark::Error, request.id, &request.text);
            self.reasons.rotate_right(1);
        }
        // A refusal explains everything that went wrong after it.
        self.reasons.sort_by_key(|reason| reason.id != REFUSAL);
    }

    /// Returns whether the harness has refused a connection.
    pub fn has_refusal(&self) -> bool {
        self.reasons.iter().any(|reason| reason.id == REFUSAL)
    }
}

/// Says how long a test has waited, and how to make it wait longer.
struct WaitLimit {
    limit: String,
    advice: String,
}

fn time_limit(unfinished: &Unfinished, manifest: &Manifest) -> WaitLimit {
    // A busy system may have skipped almost nothing. Only `limits.idle` can then give it more time.
    let (limit, key) = match unfinished
        .waited
        .filter(|waited| *waited > manifest.limits.idle)
    {
        Some(waited) => (rehearsal_core::duration::describe(waited), "horizon"),
        None => (format!("{:?}", manifest.limits.idle), "idle"),
    };
    let advice = format!("if the system recovers later, increase `limits.{key}` in the manifest");
    WaitLimit { limit, advice }
}

pub(crate) fn mark_of(difference: &Difference) -> Mark {
    match difference.direction() {
        Direction::TooLittle => Mark::Lost,
        Direction::TooMuch => Mark::Duplicated,
        // An extra message in a queue is work that no process has taken.
        Direction::Unknown if difference.store_kind == StoreKind::Queue => Mark::Stuck,
        Direction::Unknown => Mark::WrongState,
    }
}

/// Returns whether a fault hits a server that a submission may use.
fn can_disturb_client(test: Option<&TestCase>, manifest: &Manifest) -> bool {
    test.into_iter().flat_map(TestCase::parts).any(|part| {
        let point = part.site.crash_point();
        matches!(part.fault, FaultKind::Restart | FaultKind::Outage)
            || point.is_some_and(|point| {
                manifest
                    .processes
                    .get(&point.process)
                    .is_some_and(|process| process.listens)
            })
    })
}

/// Drops the differences that giving up on a message explains.
pub(crate) fn keep_only_duplicates(comparison: &mut Comparison) {
    comparison.differences.retain(|difference| {
        let mut changes = difference.changes.iter();
        // A value that only the test has, such as an error text, is a record of giving up.
        difference.kind == DifferenceKind::Duplicate
            || changes.any(|change| {
                change.direction == Direction::TooMuch && change.expected != Expectation::Absent
            })
    });
}

/// Drops one duplicate for each of `requests`, which `delivery: at-least-once` allows the system to
/// repeat. Returns whether there was any.
pub(crate) fn drop_repeats(comparison: &mut Comparison, requests: &[&FlowCall]) -> bool {
    let differences = &mut comparison.differences;
    let count = differences.len();
    for request in requests {
        let is_repeat = |difference: &Difference| {
            difference.kind == DifferenceKind::Duplicate && request.writes(difference)
        };
        if let Some(index) = differences.iter().position(is_repeat) {
            differences.remove(index);
        }
    }
    differences.len() < count
}

/// Returns whether `status` is a final refusal of a request in a race. That is a client error that
/// is not retryable, or a 500. A race injects no fault that could explain a 500, so a retry would
/// only hide an exception.
pub fn is_refusal(status: u16) -> bool {
    status == 500 || status >= 400 && !is_retryable(Some(status))
}

/// Returns whether a client should submit again after a reply with this HTTP `status`, or after no
/// reply. A retry does not help after a client error, except for a timeout or a rate limit.
pub fn is_retryable(status: Option<u16>) -> bool {
    status.is_none_or(|status| matches!(status, 408 | 429 | 500..))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rehearsal_checker::check::{CheckResult, Finding, QUEUE_MESSAGES, Verdict, Violation};
    use rehearsal_checker::history::{CountSource, Entry, Event};
    use rehearsal_core::evidence::RefusedWrite;

    use super::*;
    use crate::compare::Change;
    use crate::compare::DifferenceKind::{Changed, Duplicate, Missing, Unexpected};
    use crate::for_tests::{comparison, damaged, difference, flow, manifest, queue, test};

    fn seen(comparison: &Comparison) -> Observation<'_> {
        Observation {
            comparison,
            unfinished: None,
            follow_up: None,
            rejection: None,
            uncertain_submission: None,
            is_reached: true,
            shortfall: None,
        }
    }

    #[test]
    fn only_a_refused_write_that_is_new_in_a_test_explains_its_failure() {
        let refused = |path: &str| FileAccess {
            refused: vec![RefusedWrite {
                role: "worker".to_owned(),
                path: path.to_owned(),
                entry: ".".to_owned(),
                is_entry_missing: false,
                explanation: String::new(),
                is_from_startup: false,
            }],
            ..FileAccess::default()
        };
        let mark = |found: Option<Mark>, path| {
            let mut assessment = Assessment::default();
            assessment.marks.extend(found);
            assessment.add_refused_writes(&refused(path), &refused("./log"));
            assessment.mark()
        };
        assert_eq!(mark(Some(Mark::Lost), "./marker"), Mark::Error);
        assert_eq!(mark(Some(Mark::Lost), "./log"), Mark::Lost);
        assert_eq!(mark(None, "./marker"), Mark::Survived);
    }

    fn result(assessment: &Assessment) -> (Mark, Vec<ReasonId>) {
        let ids = assessment.reasons().iter().map(|reason| reason.id);
        (assessment.mark(), ids.collect())
    }

    fn classify(fault: FaultKind, observed: &Observation<'_>) -> (Mark, Vec<ReasonId>) {
        let mut assessment = Assessment::default();
        assessment.add_observation(observed, Some(&test(fault, "INSERT")), &manifest(""));
        result(&assessment)
    }

    fn at_limit(comparison: &Comparison, reasons: Vec<Reason>, is_progressing: bool) -> Mark {
        let unfinished = Unfinished {
            reasons,
            is_progressing,
            ..Unfinished::default()
        };
        let observed = Observation {
            unfinished: Some(&unfinished),
            ..seen(comparison)
        };
        classify(FaultKind::Kill, &observed).0
    }

    fn check(rules: &[Rule]) -> CheckResult {
        let violation = |rule: &Rule| Violation {
            rule: *rule,
            text: String::new(),
            evidence: Vec::new(),
        };
        CheckResult {
            verdict: Verdict::Failed,
            violations: rules.iter().map(violation).collect(),
            errors: Vec::new(),
            ambiguities: Vec::new(),
            inconclusive: Vec::new(),
            warnings: Vec::new(),
            faults: BTreeMap::new(),
        }
    }

    fn checked(check: &CheckResult, has_fault: bool) -> (Mark, Vec<ReasonId>) {
        let mut assessment = Assessment::default();
        assessment.add_check(&Check::new(check, &[]), has_fault);
        result(&assessment)
    }

    #[test]
    fn differences_decide_the_mark() {
        for (kinds, mark) in [
            (&[][..], Mark::Survived),
            (&[Missing], Mark::Lost),
            (&[Unexpected], Mark::WrongState),
            (&[Unexpected, Missing], Mark::Lost),
            (&[Missing, Duplicate], Mark::Duplicated),
        ] {
            assert_eq!(classify(FaultKind::Kill, &seen(&comparison(kinds))).0, mark);
        }
        assert_eq!(
            mark_of(&difference(Unexpected, StoreKind::Queue)),
            Mark::Stuck
        );
    }

    #[test]
    fn unfinished_work_is_stuck_only_without_a_sign_of_life() {
        let lost = comparison(&[Missing]);
        let held = Reason::Held {
            description: String::new(),
        };
        assert_eq!(at_limit(&lost, vec![], false), Mark::Lost);
        assert_eq!(at_limit(&lost, vec![queue(1, 0)], false), Mark::Stuck);
        assert_eq!(at_limit(&lost, vec![queue(1, 0)], true), Mark::Inconclusive);
        assert_eq!(
            at_limit(&lost, vec![queue(0, 1)], false),
            Mark::Inconclusive
        );
        assert_eq!(at_limit(&lost, vec![held], false), Mark::Inconclusive);
        let leased = Comparison {
            has_leftovers: true,
            timer: Some(String::new()),
            ..lost
        };
        assert_eq!(at_limit(&leased, vec![], false), Mark::Inconclusive);
    }

    #[test]
    fn duplicate_fails_even_if_the_system_is_still_working() {
        assert_eq!(
            at_limit(&comparison(&[Duplicate]), vec![queue(0, 1)], true),
            Mark::Duplicated
        );
    }

    #[test]
    fn missed_fault_is_not_a_pass_and_does_not_hide_a_failure() {
        for (kinds, mark) in [(&[][..], Mark::Unreached), (&[Missing], Mark::Lost)] {
            let comparison = comparison(kinds);
            let missed = Observation {
                is_reached: false,
                ..seen(&comparison)
            };
            assert_eq!(
                classify(FaultKind::Kill, &missed),
                (mark, vec![ReasonId::NotReached])
            );
            let partial = Observation {
                shortfall: Some(&Shortfall::NoRival),
                ..seen(&comparison)
            };
            assert_eq!(
                classify(FaultKind::Paused, &partial),
                (mark, vec![ReasonId::FaultIncomplete])
            );
        }
    }

    #[test]
    fn rejection_counts_only_if_the_state_is_wrong() {
        for (kinds, cause, mark) in [
            (&[][..], RejectionCause::System, Mark::Survived),
            (&[Missing], RejectionCause::System, Mark::Stuck),
            (&[Missing], RejectionCause::Command, Mark::Error),
        ] {
            let comparison = comparison(kinds);
            let reason = String::new();
            let rejection = Rejection { reason, cause };
            let observed = Observation {
                rejection: Some(&rejection),
                ..seen(&comparison)
            };
            assert_eq!(classify(FaultKind::Kill, &observed).0, mark);
        }
    }

    #[test]
    fn repeated_submission_excuses_a_duplicate_unless_the_fault_caused_it() {
        let twice = comparison(&[Duplicate]);
        let observed = Observation {
            uncertain_submission: Some("timed out"),
            ..seen(&twice)
        };
        assert_eq!(classify(FaultKind::Kill, &observed).0, Mark::Inconclusive);
        assert_eq!(classify(FaultKind::Restart, &observed).0, Mark::Duplicated);
    }

    #[test]
    fn names_a_failed_follow_up() {
        let lost = comparison(&[Missing]);
        let observed = Observation {
            follow_up: Some(2),
            ..seen(&lost)
        };
        assert_eq!(
            classify(FaultKind::LostReply, &observed),
            (Mark::Lost, vec![ReasonId::FollowUpFailed])
        );
    }

    #[test]
    fn rules_add_to_the_comparison() {
        let lost = Rule::MessageLost;
        assert_eq!(
            checked(&check(&[lost]), true),
            (Mark::Lost, vec![ReasonId::Rule(lost)])
        );
        assert_eq!(
            checked(&check(&[Rule::EarlyDelete]), true).0,
            Mark::Survived
        );
        for (total, has_fault, mark) in [
            (QUEUE_MESSAGES, true, Mark::Survived),
            (QUEUE_MESSAGES, false, Mark::WrongState),
            ("orders", true, Mark::WrongState),
        ] {
            let mut mismatch = check(&[Rule::TotalMismatch]);
            mismatch.violations[0].evidence = vec![1];
            let event = Event::Counted {
                total: total.to_owned(),
                label: None,
                source: CountSource::Observed,
                value: 1,
            };
            let history = [Entry {
                seq: 1,
                at_us: 0,
                event,
            }];
            let mut assessment = Assessment::default();
            assessment.add_check(&Check::new(&mismatch, &history), has_fault);
            assert_eq!(assessment.mark(), mark, "{total}");
        }
        assert_eq!(
            checked(&check(&[Rule::UnexpectedExit]), true).0,
            Mark::Survived
        );
        assert_eq!(
            checked(&check(&[Rule::UnexpectedExit]), false).0,
            Mark::WrongState
        );
    }

    #[test]
    fn harness_error_outweighs_a_failure_but_an_ambiguity_does_not() {
        let mut check = check(&[Rule::UnexpectedExit]);
        check.errors.push(Finding::new(
            FindingKind::HarnessError,
            "disk full",
            Vec::new(),
        ));
        assert_eq!(checked(&check, false).0, Mark::Error);
        check.ambiguities.clone_from(&check.errors);
        assert_eq!(checked(&check, false).0, Mark::WrongState);
    }

    #[test]
    fn error_is_not_blamed_on_the_system_or_reported_twice() {
        let abort = Abort {
            cause: AbortCause::Harness,
            text: "`worker` is not running".to_owned(),
        };
        let mut assessment = Assessment::default();
        let mut check = check(&[]);
        check.errors.push(Finding::new(
            FindingKind::HarnessError,
            &abort.text,
            Vec::new(),
        ));
        assessment.add_abort(&abort, Some(&test(FaultKind::Kill, "INSERT")));
        assessment.add_check(&Check::new(&check, &[]), true);
        assert_eq!(
            result(&assessment),
            (Mark::Error, vec![ReasonId::RehearsalFailed])
        );
    }

    #[test]
    fn giving_up_excuses_everything_but_repeated_work() {
        let grown = |expected| Difference {
            changes: vec![Change {
                path: "total".to_owned(),
                expected,
                actual: Some(20.into()),
                seconds_from_now: None,
                direction: Direction::TooMuch,
                amount: 1,
            }],
            ..difference(Changed, StoreKind::Table)
        };
        let mut all = comparison(&[Missing, Unexpected, Duplicate]);
        all.differences.extend([
            grown(Expectation::Absent),
            grown(Expectation::Value(10.into())),
        ]);
        let repeated = [all.differences[2].clone(), all.differences[4].clone()];
        keep_only_duplicates(&mut all);
        assert_eq!(all.differences, repeated);
    }

    #[test]
    fn allowed_repeat_excuses_one_duplicate_of_its_own_request() {
        let own = damaged(Duplicate, "partner/a");
        let other = damaged(Duplicate, "partner/b");
        let mut comparison = Comparison {
            differences: vec![other.clone(), own.clone(), own.clone()],
            ..Comparison::default()
        };
        assert!(drop_repeats(&mut comparison, &[&flow("POST /a").calls[0]]));
        assert_eq!(comparison.differences, [other, own]);
    }

    #[test]
    fn retries_only_transient_rejections() {
        assert!(
            [None, Some(408), Some(429), Some(503)]
                .into_iter()
                .all(is_retryable)
        );
        assert!(
            ![Some(200), Some(400), Some(409)]
                .into_iter()
                .any(is_retryable)
        );
    }

    #[test]
    fn work_is_not_lost_if_the_wait_has_ended_during_a_periodic_task() {
        let mark = |is_progressing| {
            let unfinished = Unfinished {
                reasons: Vec::new(),
                is_progressing,
                waited: Some(std::time::Duration::from_hours(1)),
            };
            let mut assessment = Assessment::default();
            assessment.add_state(
                &comparison(&[DifferenceKind::Missing]),
                Some(&unfinished),
                &manifest(""),
            );
            assessment.mark()
        };
        assert_eq!(mark(true), Mark::Inconclusive);
        assert_eq!(mark(false), Mark::Lost);
    }
}
