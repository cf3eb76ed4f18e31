//! Tests calls that arrive before the client has learned the job ID.
//!
//! The proxy does not hold these calls. They are matched to a message once the ID is known. Until
//! then, the harness guesses the message to decide whether to inject a fault.

use rehearsal_core::ids::MessageName;

use super::*;

impl Fixture {
    /// Declares messages whose submissions have no reply yet.
    fn with_pending(self, messages: &[&str]) -> Self {
        for message in messages {
            let name: MessageName = (*message).into();
            self.coordinator.messages().declare(&name, &[message]);
            self.coordinator.messages().record_submitting(&name);
        }
        self
    }

    fn accept(&self, message: &str) {
        let job = format!("job-{message}");
        self.coordinator
            .messages()
            .record_accepted(&message.into(), &job);
    }

    fn arm_kill(&self, stage: &str, message: &str) {
        let times = Times::First(1);
        self.coordinator
            .faults()
            .arm(fault(Signal::SIGKILL, stage, Some(message), times));
    }

    /// Inserts a row that contains both the job ID and the message name.
    async fn store_job(&self, message: &str) {
        let job = format!("job-{message}");
        let sql = "insert into orders values ($1, $2, $3)";
        let call = self.statement(sql, &[&job, message, "pending"]);
        let _ = self.complete_call(&call).await;
    }

    async fn insert_try(&self, id: &str) -> ReplyAction {
        let call = self.insert("tries", id);
        let _ = self.before(&call).await;
        self.coordinator
            .after(Arc::clone(&call), success_reply(&call), true)
            .await
    }

    fn deferred_ambiguities(&self) -> Vec<String> {
        self.coordinator.messages().report_unresolved_faults();
        let ambiguity = |entry: Entry| match entry.event {
            Event::Ambiguous { reason } => Some(reason),
            _ => None,
        };
        self.entries().into_iter().filter_map(ambiguity).collect()
    }

    /// Returns the message that each delivery and each deletion is attributed to.
    fn queue_event_messages(&self) -> Vec<Option<String>> {
        let message_of = |entry: Entry| match entry.event {
            Event::Delivered { message, .. } | Event::Deleted { message, .. } => Some(message),
            _ => None,
        };
        let all = self.entries().into_iter().filter_map(message_of);
        all.map(|message| message.map(|message| message.to_string()))
            .collect()
    }
}

#[tokio::test]
async fn hit_is_correlated_on_acceptance() {
    let fixture = Fixture::new().with_pending(&["M1", "M2"]);
    assert!(matches!(
        fixture.insert_try("job-M2").await,
        ReplyAction::Deliver
    ));
    assert_eq!(fixture.stage_hits(), [hit("tried", None)]);
    fixture.accept("M2");
    assert_eq!(fixture.stage_hits(), [hit("tried", Some("M2"))]);
    let read = rehearsal_checker::history::read(&fixture.coordinator.history().path());
    // Reading fails because the fixture's history has no header entry.
    assert!(read.is_err());
    fixture.accept("M1");
    assert_eq!(fixture.stage_hits(), [hit("tried", Some("M2"))]);
    assert_eq!(fixture.deferred_ambiguities(), [""; 0]);
}

#[tokio::test]
async fn queue_events_are_correlated_on_acceptance() {
    let fixture = Fixture::new().with_pending(&["M1", "M2"]);
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    let delete = fixture.action(
        &fixture.packer,
        "DeleteMessage",
        json!({"ReceiptHandle": "receipt-M1"}),
    );
    let _ = fixture.complete_call(&delete).await;
    assert_eq!(fixture.queue_event_messages(), [None, None]);
    fixture.accept("M1");
    let m1 = Some("M1".to_owned());
    assert_eq!(fixture.queue_event_messages(), [m1.clone(), m1]);
    assert_eq!(
        fixture
            .coordinator
            .messages()
            .delivered_body(&"M1".into())
            .as_deref(),
        Some(r#"{"order":"job-M1"}"#)
    );
}

#[tokio::test]
async fn fault_uses_co_occurrence() {
    let fixture = Fixture::new().with_pending(&["M1", "M2"]);
    fixture.arm_kill("tried", "M2");
    fixture.store_job("M1").await;
    fixture.store_job("M2").await;
    assert!(matches!(
        fixture.insert_try("job-M1").await,
        ReplyAction::Deliver
    ));
    assert!(matches!(
        fixture.insert_try("job-M2").await,
        ReplyAction::Disconnect(_)
    ));
    fixture.accept("M1");
    fixture.accept("M2");
    assert_eq!(fixture.deferred_ambiguities(), [""; 0]);
    assert_eq!(fixture.signals(), [Signal::SIGKILL]);
}

#[tokio::test]
async fn fault_uses_elimination() {
    let fixture = Fixture::new().with_messages(&["M2"]).with_pending(&["M1"]);
    fixture.arm_kill("tried", "M1");
    assert!(matches!(
        fixture.insert_try("job-M2").await,
        ReplyAction::Deliver
    ));
    assert!(matches!(
        fixture.insert_try("job-M1").await,
        ReplyAction::Disconnect(_)
    ));
    fixture.accept("M1");
    assert_eq!(fixture.deferred_ambiguities(), [""; 0]);
}

#[tokio::test]
async fn wrong_presumption_is_ambiguous() {
    let fixture = Fixture::new().with_pending(&["M1"]);
    fixture.arm_kill("tried", "M1");
    assert!(matches!(
        fixture.insert_try("job-M2").await,
        ReplyAction::Disconnect(_)
    ));
    fixture.accept("M1");
    let fixture = fixture.with_pending(&["M2"]);
    fixture.accept("M2");
    let ambiguities = fixture.deferred_ambiguities();
    insta::assert_snapshot!(ambiguities[0]);
}

#[tokio::test]
async fn unverified_presumption_is_ambiguous() {
    let fixture = Fixture::new().with_pending(&["M1"]);
    fixture.arm_kill("tried", "M1");
    let _ = fixture.insert_try("unknown-job").await;
    fixture
        .coordinator
        .messages()
        .record_rejected(&"M1".into(), "503");
    let ambiguities = fixture.deferred_ambiguities();
    insta::assert_snapshot!(ambiguities[0]);
}

#[tokio::test]
async fn late_correlation_leaves_fault_unconfirmed() {
    let fixture = Fixture::new().with_pending(&["M1", "M2"]);
    fixture.arm_kill("tried", "M2");
    assert!(matches!(
        fixture.insert_try("job-M2").await,
        ReplyAction::Deliver
    ));
    assert_eq!(
        fixture.deferred_ambiguities().len(),
        1,
        "the hit is ambiguous until the job ID is known"
    );
    let fixture = Fixture::new().with_pending(&["M1", "M2"]);
    fixture.arm_kill("tried", "M2");
    let _ = fixture.insert_try("job-M1").await;
    let _ = fixture.insert_try("job-M2").await;
    fixture.accept("M1");
    assert_eq!(fixture.fault_entries(), ["stage", "stage"]);
    fixture.accept("M2");
    assert_eq!(fixture.fault_entries(), ["stage", "stage", "unconfirmed"]);
    assert_eq!(fixture.deferred_ambiguities(), [""; 0]);
}

#[tokio::test]
async fn correlates_each_row_separately() {
    let fixture = Fixture::new()
        .with_messages(&["M1"])
        .with_pending(&["M2", "M3"]);
    let call = fixture.statement("insert into tries values ($1), ($2)", &["job-M1", "job-M3"]);
    let _ = fixture.before(&call).await;
    let mut durable = call.request.get::<SqlRequest>().unwrap().clone();
    durable.statements[0].row_count = Some(2);
    let call = fixture.call(&fixture.packer, "database", Request::new(durable));
    let _ = fixture.complete_call(&call).await;
    assert_eq!(fixture.stage_hits(), [hit("tried", Some("M1"))]);
    fixture.accept("M2");
    assert_eq!(fixture.stage_hits(), [hit("tried", Some("M1"))]);
    fixture.accept("M3");
    let both = [hit("tried", Some("M1")), hit("tried", Some("M3"))];
    assert_eq!(fixture.stage_hits(), both);
}

#[tokio::test]
async fn corrects_guess_from_in_flight_delivery() {
    let fixture = Fixture::new().with_messages(&["M1"]).with_pending(&["M2"]);
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    let _ = fixture.insert_try("job-M2").await;
    let tried = |fixture: &Fixture| fixture.stage_hits().last().cloned().unwrap();
    assert_eq!(tried(&fixture), hit("tried", Some("M1")));
    fixture.accept("M2");
    assert_eq!(tried(&fixture), hit("tried", Some("M2")));
}

#[tokio::test]
async fn late_correlation_makes_crash_expected() {
    let fixture = Fixture::new();
    fixture.coordinator.history().append(Event::Declared {
        message: "M1".into(),
        kind: "poison".to_owned(),
        kills: Some("packer".to_owned()),
        content: rehearsal_checker::history::Blob::new(b"plain").into(),
    });
    fixture
        .coordinator
        .messages()
        .record_submitting(&"M1".into());
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    fixture
        .coordinator
        .processes()
        .record_exited(&fixture.packer, Some(1), None, None);
    fixture.accept("M1");
    let entries = fixture.entries();
    let exited = entries.iter().find_map(|entry| match &entry.event {
        Event::Exited {
            cause, in_flight, ..
        } => Some((*cause, in_flight.clone())),
        _ => None,
    });
    assert_eq!(exited, Some((ExitCause::Expected, vec!["M1".into()])));
}

#[tokio::test]
async fn unanswered_submission_uses_co_occurrence() {
    let fixture = Fixture::new().with_pending(&["M1", "M2"]);
    fixture.store_job("M1").await;
    fixture
        .coordinator
        .messages()
        .record_rejected(&"M1".into(), "503");
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    assert_eq!(fixture.queue_event_messages(), [Some("M1".to_owned())]);
}

#[tokio::test]
async fn second_id_of_same_message_is_not_a_new_hit() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .messages()
        .declare(&"M2".into(), &["M2"]);
    fixture
        .coordinator
        .messages()
        .record_submitting(&"M2".into());
    let mut one = statement(
        "insert into tries values ($1, $2)",
        &["job-M1", "another-of-M1"],
    );
    one.row_count = Some(2);
    let request = Request::new(SqlRequest {
        statements: vec![one],
        transaction: rehearsal_postgres::proxy::Statements::default(),
        commits: true,
        other_database: None,
    });
    let call = fixture.call(&fixture.packer, "database", request);
    let _ = fixture.complete_call(&call).await;
    fixture
        .coordinator
        .messages()
        .learn_alias("another-of-M1", &"M1".into());
    let entries = fixture.entries();
    let count =
        |predicate: fn(&Event) -> bool| entries.iter().filter(|one| predicate(&one.event)).count();
    assert_eq!(
        count(|event| matches!(event, Event::UnattributedStage { .. })),
        1
    );
    assert_eq!(count(|event| matches!(event, Event::Attributed { .. })), 0);
}
