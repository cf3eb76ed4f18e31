//! Tests the core rules with histories that they must accept and reject.

use rehearsal_manifest::Submit;

use super::Rule;
use crate::check::story::{Story, packer};

fn accepts(story: &Story) {
    assert_eq!(story.violated_rules(), [], "{story:#?}");
}

fn rejects(story: &Story, rule: Rule) {
    assert!(story.violated_rules().contains(&rule), "{story:#?}");
}

/// Builds a history in which M1 is put aside, replayed and sent again as `second`.
fn replayed() -> Story {
    Story::new()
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
        accepts(&Story::new().shipped("M1").idle());
    }

    #[test]
    fn rejects_delete_before_finish() {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .reached("tried", "M1")
            .wrote("M1")
            .deleted("M1", "copy")
            .reached("shipped", "M1");
        rejects(&story, Rule::EarlyDelete);
    }

    #[test]
    fn rejects_delete_started_before_finish() {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .reached("tried", "M1")
            .wrote("M1")
            .called(&packer(1), "DeleteMessage orders");
        let call = story.last_call();
        let story = story
            .reached("shipped", "M1")
            .deleted_by(call, "M1", "copy");
        rejects(&story, Rule::EarlyDelete);
    }

    #[test]
    fn accepts_delete_of_late_duplicate() {
        let story = Story::new()
            .shipped("M1")
            .sent("M1", "twin")
            .delivered("M1", "twin")
            .deleted("M1", "twin");
        accepts(&story);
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
        let story = Story::new()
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
        accepts(&story);
    }
}

mod message_loss {
    use super::*;

    #[test]
    fn accepts_message_waiting_in_queue() {
        accepts(&Story::new().accepted("M1").sent("M1", "copy").idle());
    }

    #[test]
    fn rejects_deleted_unfinished_message() {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .deleted("M1", "copy")
            .idle();
        rejects(&story, Rule::MessageLost);
    }

    #[test]
    fn accepts_one_remaining_duplicate() {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .sent("M1", "twin")
            .delivered("M1", "copy")
            .deleted("M1", "copy")
            .idle();
        assert!(!story.violated_rules().contains(&Rule::MessageLost));
    }

    #[test]
    fn rejects_unsent_message_once_idle() {
        accepts(&Story::new().accepted("M1"));
        rejects(&Story::new().accepted("M1").idle(), Rule::MessageLost);
    }

    #[test]
    fn rejects_replay_without_send() {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "first")
            .reached("put-aside", "M1")
            .deleted("M1", "first")
            .reached("tried-again", "M1")
            .idle();
        rejects(&story, Rule::MessageLost);
    }

    #[test]
    fn accepts_rejected_submission() {
        let story = Story::new()
            .declared("M1", None)
            .then(crate::history::Event::Rejected {
                message: "M1".into(),
                reason: "422".to_owned(),
            })
            .idle();
        accepts(&story);
    }
}

mod terminal_states {
    use super::*;

    #[test]
    fn accepts_one_per_generation() {
        let story = replayed()
            .reached("tried", "M1")
            .wrote("M1")
            .reached("shipped", "M1")
            .deleted("M1", "second");
        accepts(&story);
    }

    #[test]
    fn rejects_same_state_twice() {
        rejects(
            &Story::new().shipped("M1").reached("shipped", "M1"),
            Rule::DuplicateTerminalState,
        );
    }

    #[test]
    fn rejects_two_different_states() {
        rejects(
            &Story::new().shipped("M1").reached("put-aside", "M1"),
            Rule::DuplicateTerminalState,
        );
    }

    #[test]
    fn rejects_two_after_replay() {
        let story = replayed()
            .wrote("M1")
            .reached("shipped", "M1")
            .reached("put-aside", "M1");
        rejects(&story, Rule::DuplicateTerminalState);
    }
}

mod writes {
    use super::*;

    #[test]
    fn rejects_two_in_one_generation() {
        rejects(
            &Story::new().shipped("M1").wrote("M1"),
            Rule::DuplicateWrite,
        );
    }

    #[test]
    fn rejects_missing_required_write() {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .reached("tried", "M1")
            .reached("shipped", "M1")
            .deleted("M1", "copy");
        rejects(&story, Rule::MissingWrite);
    }

    #[test]
    fn rejects_required_write_after_finish() {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .reached("tried", "M1")
            .reached("shipped", "M1")
            .wrote("M1");
        rejects(&story, Rule::MissingWrite);
    }

    #[test]
    fn accepts_missing_optional_write() {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .reached("put-aside", "M1")
            .deleted("M1", "copy");
        accepts(&story);
    }

    #[test]
    fn replay_may_reuse_earlier_write() {
        let story = Story::new()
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
        accepts(&story);
    }

    #[test]
    fn accepts_one_per_generation() {
        let story = Story::new()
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
        accepts(&story);
    }

    #[test]
    fn counts_write_made_before_acceptance() {
        let story = Story::new()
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
                status: 202,
            })
            .accepted("M1")
            .sent("M1", "copy")
            .wrote("M1");
        rejects(&story, Rule::DuplicateWrite);
    }
}

mod ordering {
    use super::*;

    #[test]
    fn rejects_stage_before_prerequisite() {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .wrote("M1")
            .reached("shipped", "M1")
            .reached("tried", "M1")
            .deleted("M1", "copy");
        rejects(&story, Rule::StageOutOfOrder);
    }

    #[test]
    fn ignores_hits_of_other_messages() {
        let story = Story::new()
            .shipped("M2")
            .accepted("M1")
            .sent("M1", "copy")
            .wrote("M1")
            .reached("shipped", "M1");
        rejects(&story, Rule::StageOutOfOrder);
    }
}

mod job_ids {
    use super::*;
    use crate::check::story::{MANIFEST, job};
    use crate::check::{Evidence, Ledger, Violation};
    use crate::history::Event;

    fn with_job_id(story: Story, message: &str, job: String) -> Story {
        story.declared(message, None).then(Event::Accepted {
            message: message.into(),
            job: job.into(),
        })
    }

    /// Appends an event in which `message` reaches a stage that captures its job ID.
    fn created(story: Story, message: &str) -> Story {
        story.reached_with("tried", message, "job", &job(message))
    }

    #[test]
    fn accepts_own_id_twice() {
        let story = created(Story::new(), "M1");
        let story = with_job_id(story, "M1", job("M1"));
        let violated = with_job_id(story, "M1", job("M1")).violated_rules();
        assert!(!violated.contains(&Rule::WrongJobId), "{violated:?}");
    }

    #[test]
    fn rejects_id_of_other_message() {
        let story = created(created(Story::new(), "M1"), "M2");
        rejects(&with_job_id(story, "M2", job("M1")), Rule::WrongJobId);
    }

    #[test]
    fn rejects_unknown_id_if_ids_are_captured() {
        let story = created(Story::new(), "M1");
        rejects(
            &with_job_id(story, "M1", "unknown".to_owned()),
            Rule::WrongJobId,
        );
    }

    #[test]
    fn rejects_shared_id() {
        let story = with_job_id(Story::new(), "M1", job("M1"));
        rejects(&with_job_id(story, "M2", job("M1")), Rule::WrongJobId);
    }

    #[test]
    fn rejects_id_returned_before_commit() {
        let mut manifest = MANIFEST.clone();
        let Submit::Request(request) = &mut manifest.messages.submit else {
            panic!("the test manifest submits by request");
        };
        request.durable = Some("tried".into());
        let violations = |story: &Story| -> Vec<Violation> {
            let entries = story.entries();
            let evidence = Evidence {
                manifest: &manifest,
                entries: &entries,
            };
            crate::check::rules::wrong_job_id::check(evidence, &Ledger::new(evidence))
        };
        let early = with_job_id(Story::new(), "M1", job("M1")).reached("tried", "M1");
        assert_eq!(violations(&early).len(), 1);
        let late = with_job_id(Story::new().reached("tried", "M1"), "M1", job("M1"));
        assert_eq!(violations(&late).len(), 0);
        // The stage was reached for an unknown message, which may have been M1.
        let open = Story::new().reached_unattributed("tried");
        let open = with_job_id(open, "M1", job("M1")).reached("tried", "M1");
        assert_eq!(violations(&open).len(), 0);
        // The reply to the commit may have been lost.
        let unseen = with_job_id(Story::new(), "M1", job("M1"));
        assert_eq!(violations(&unseen).len(), 0);
    }
}
