//! Tests the core rules with valid and invalid histories.

use rehearsal_manifest::Submit;

use super::Rule;
use crate::check::story::{HistoryBuilder, packer};

fn accepts(history: &HistoryBuilder) {
    assert_eq!(history.violated_rules(), [], "{history:#?}");
}

fn rejects(history: &HistoryBuilder, rule: Rule) {
    assert!(history.violated_rules().contains(&rule), "{history:#?}");
}

/// Builds a history in which M1 finishes as `put-aside` and is then replayed. The replay sends a
/// queue message with the ID `second`.
fn replayed() -> HistoryBuilder {
    HistoryBuilder::new()
        .accepted("M1")
        .sent("M1", "first")
        .delivered("M1", "first")
        .reached("tried", "M1")
        .reached("put-aside", "M1")
        .deleted("M1", "first")
        .reached("tried-again", "M1")
        .sent("M1", "second")
        .delivered("M1", "second")
}

mod deletion {
    use super::*;

    #[test]
    fn accepts_delete_after_finish() {
        accepts(&HistoryBuilder::new().shipped("M1").idle());
    }

    #[test]
    fn rejects_delete_before_finish() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .reached("tried", "M1")
            .wrote("M1")
            .deleted("M1", "copy")
            .reached("shipped", "M1");
        rejects(&history, Rule::EarlyDelete);
    }

    #[test]
    fn rejects_delete_started_before_finish() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .reached("tried", "M1")
            .wrote("M1")
            .called(&packer(1), "DeleteMessage orders");
        let call = history.last_call();
        let history = history
            .reached("shipped", "M1")
            .deleted_by(call, "M1", "copy");
        rejects(&history, Rule::EarlyDelete);
    }

    #[test]
    fn accepts_delete_of_late_duplicate() {
        let history = HistoryBuilder::new()
            .shipped("M1")
            .sent("M1", "twin")
            .delivered("M1", "twin")
            .deleted("M1", "twin");
        accepts(&history);
    }

    #[test]
    fn replay_needs_its_own_terminal_state() {
        let finished = replayed()
            .reached("tried", "M1")
            .wrote("M1")
            .reached("shipped", "M1")
            .deleted("M1", "second");
        accepts(&finished);
        rejects(&replayed().deleted("M1", "second"), Rule::EarlyDelete);
    }

    #[test]
    fn accepts_delete_of_old_duplicate_during_replay() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "first")
            .sent("M1", "twin")
            .delivered("M1", "first")
            .reached("tried", "M1")
            .reached("put-aside", "M1")
            .deleted("M1", "first")
            .reached("tried-again", "M1")
            .delivered("M1", "twin")
            .deleted("M1", "twin")
            .sent("M1", "second");
        accepts(&history);
    }
}

mod message_loss {
    use super::*;

    #[test]
    fn accepts_message_waiting_in_queue() {
        accepts(
            &HistoryBuilder::new()
                .accepted("M1")
                .sent("M1", "copy")
                .idle(),
        );
    }

    #[test]
    fn rejects_deleted_unfinished_message() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .deleted("M1", "copy")
            .idle();
        rejects(&history, Rule::MessageLost);
    }

    #[test]
    fn accepts_one_remaining_duplicate() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .sent("M1", "twin")
            .delivered("M1", "copy")
            .deleted("M1", "copy")
            .idle();
        assert!(!history.violated_rules().contains(&Rule::MessageLost));
    }

    #[test]
    fn rejects_unsent_message_once_idle() {
        accepts(&HistoryBuilder::new().accepted("M1"));
        rejects(
            &HistoryBuilder::new().accepted("M1").idle(),
            Rule::MessageLost,
        );
    }

    #[test]
    fn rejects_replay_without_send() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "first")
            .reached("put-aside", "M1")
            .deleted("M1", "first")
            .reached("tried-again", "M1")
            .idle();
        rejects(&history, Rule::MessageLost);
    }

    #[test]
    fn accepts_rejected_submission() {
        let history = HistoryBuilder::new()
            .declared("M1", None)
            .then(crate::history::Event::Rejected {
                message: "M1".into(),
                reason: "422".to_owned(),
            })
            .idle();
        accepts(&history);
    }
}

mod terminal_states {
    use super::*;

    #[test]
    fn accepts_one_per_generation() {
        let history = replayed()
            .reached("tried", "M1")
            .wrote("M1")
            .reached("shipped", "M1")
            .deleted("M1", "second");
        accepts(&history);
    }

    #[test]
    fn rejects_same_state_twice() {
        rejects(
            &HistoryBuilder::new().shipped("M1").reached("shipped", "M1"),
            Rule::DuplicateTerminalState,
        );
    }

    #[test]
    fn rejects_two_different_states() {
        rejects(
            &HistoryBuilder::new()
                .shipped("M1")
                .reached("put-aside", "M1"),
            Rule::DuplicateTerminalState,
        );
    }

    #[test]
    fn rejects_two_after_replay() {
        let history = replayed()
            .wrote("M1")
            .reached("shipped", "M1")
            .reached("put-aside", "M1");
        rejects(&history, Rule::DuplicateTerminalState);
    }
}

mod writes {
    use super::*;

    #[test]
    fn rejects_two_in_one_generation() {
        rejects(
            &HistoryBuilder::new().shipped("M1").wrote("M1"),
            Rule::DuplicateWrite,
        );
    }

    #[test]
    fn rejects_missing_required_write() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .reached("tried", "M1")
            .reached("shipped", "M1")
            .deleted("M1", "copy");
        rejects(&history, Rule::MissingWrite);
    }

    #[test]
    fn rejects_required_write_after_finish() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .reached("tried", "M1")
            .reached("shipped", "M1")
            .wrote("M1");
        rejects(&history, Rule::MissingWrite);
    }

    #[test]
    fn accepts_missing_optional_write() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .reached("put-aside", "M1")
            .deleted("M1", "copy");
        accepts(&history);
    }

    #[test]
    fn replay_may_reuse_earlier_write() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "first")
            .delivered("M1", "first")
            .reached("tried", "M1")
            .wrote("M1")
            .reached("put-aside", "M1")
            .deleted("M1", "first")
            .reached("tried-again", "M1")
            .sent("M1", "second")
            .reached("shipped", "M1")
            .deleted("M1", "second");
        accepts(&history);
    }

    #[test]
    fn accepts_one_per_generation() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "first")
            .delivered("M1", "first")
            .reached("tried", "M1")
            .wrote("M1")
            .reached("put-aside", "M1")
            .deleted("M1", "first")
            .reached("tried-again", "M1")
            .sent("M1", "second")
            .wrote("M1")
            .reached("shipped", "M1")
            .deleted("M1", "second");
        accepts(&history);
    }

    #[test]
    fn counts_write_made_before_acceptance() {
        let history = HistoryBuilder::new()
            .declared("M1", None)
            .then(crate::history::Event::Performed {
                dependency: "carrier".into(),
                request: "POST /parcels".into(),
                route: Some("POST /parcels".into()),
                write: true,
                repeated: false,
                message: None,
                job: Some(crate::check::story::job("M1").into()),
                others: Vec::new().into(),
                group: None,
                bare: false,
                digest: None,
                status: 202,
            })
            .accepted("M1")
            .sent("M1", "copy")
            .wrote("M1");
        rejects(&history, Rule::DuplicateWrite);
    }
}

mod ordering {
    use super::*;

    #[test]
    fn rejects_stage_before_prerequisite() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .wrote("M1")
            .reached("shipped", "M1")
            .reached("tried", "M1")
            .deleted("M1", "copy");
        rejects(&history, Rule::StageOutOfOrder);
    }

    #[test]
    fn ignores_hits_of_other_messages() {
        let history = HistoryBuilder::new()
            .shipped("M2")
            .accepted("M1")
            .sent("M1", "copy")
            .wrote("M1")
            .reached("shipped", "M1");
        rejects(&history, Rule::StageOutOfOrder);
    }
}

mod job_ids {
    use super::*;
    use crate::check::story::{MANIFEST, job};
    use crate::check::{Evidence, Ledger, Violation};
    use crate::history::Event;

    fn with_job_id(history: HistoryBuilder, message: &str, job: String) -> HistoryBuilder {
        history.declared(message, None).then(Event::Accepted {
            message: message.into(),
            job: job.into(),
        })
    }

    /// Appends a `Stage` event that captures the job ID of `message`.
    fn created(history: HistoryBuilder, message: &str) -> HistoryBuilder {
        history.reached_with("tried", message, "job", &job(message))
    }

    #[test]
    fn accepts_own_id_twice() {
        let history = created(HistoryBuilder::new(), "M1");
        let history = with_job_id(history, "M1", job("M1"));
        let violated = with_job_id(history, "M1", job("M1")).violated_rules();
        assert!(!violated.contains(&Rule::WrongJobId), "{violated:?}");
    }

    #[test]
    fn rejects_id_of_other_message() {
        let history = created(created(HistoryBuilder::new(), "M1"), "M2");
        rejects(&with_job_id(history, "M2", job("M1")), Rule::WrongJobId);
    }

    #[test]
    fn rejects_unknown_id_if_ids_are_captured() {
        let history = created(HistoryBuilder::new(), "M1");
        rejects(
            &with_job_id(history, "M1", "unknown".to_owned()),
            Rule::WrongJobId,
        );
    }

    #[test]
    fn rejects_shared_id() {
        let history = with_job_id(HistoryBuilder::new(), "M1", job("M1"));
        rejects(&with_job_id(history, "M2", job("M1")), Rule::WrongJobId);
    }

    #[test]
    fn rejects_id_returned_before_commit() {
        let mut manifest = MANIFEST.clone();
        let Submit::Request(request) = &mut manifest.messages.submit else {
            panic!("the test manifest submits by request");
        };
        request.durable = Some("tried".into());
        let violations = |history: &HistoryBuilder| -> Vec<Violation> {
            let entries = history.entries();
            let evidence = Evidence {
                manifest: &manifest,
                entries: &entries,
            };
            crate::check::rules::wrong_job_id::check(evidence, &Ledger::new(evidence))
        };
        let early = with_job_id(HistoryBuilder::new(), "M1", job("M1")).reached("tried", "M1");
        assert_eq!(violations(&early).len(), 1);
        let late = with_job_id(
            HistoryBuilder::new().reached("tried", "M1"),
            "M1",
            job("M1"),
        );
        assert_eq!(violations(&late).len(), 0);
        // The stage was reached for an unknown message, which may have been M1.
        let open = HistoryBuilder::new().reached_unattributed("tried");
        let open = with_job_id(open, "M1", job("M1")).reached("tried", "M1");
        assert_eq!(violations(&open).len(), 0);
        // The harness never saw the commit succeed. That is no violation, because the database's
        // reply may have been lost.
        let unseen = with_job_id(HistoryBuilder::new(), "M1", job("M1"));
        assert_eq!(violations(&unseen).len(), 0);
        // Only a second request can read the job while the reply to the commit is on its way.
        for (requests, has_commit_begun, expected) in [(1, true, 1), (2, false, 1), (2, true, 0)] {
            let request = Event::Submitting {
                message: "M1".into(),
                probe: false,
            };
            let history = HistoryBuilder::from_events(vec![request; requests]);
            let history = history.with_last_call_id(0).called(&packer(1), "COMMIT");
            // The stage belongs to the next call ID, which is that of the commit or a new one.
            let history = history.with_last_call_id(u64::from(!has_commit_begun));
            let history = with_job_id(history, "M1", job("M1")).reached("tried", "M1");
            assert_eq!(violations(&history).len(), expected, "{requests} requests");
        }
    }
}
