//! Calls that arrive before the client has learned the job ID.
//!
//! These calls are not held. They are correlated once the ID is known, and faults act on the
//! presumed message in the meantime.

use rehearsal_core::ids::MessageName;

use super::*;

impl Bench {
    /// Declares messages whose submissions have no reply yet.
    fn submitting(self, messages: &[&str]) -> Self {
        for message in messages {
            let name: MessageName = (*message).into();
            self.coordinator.messages().declare(&name, &[message]);
            self.coordinator.messages().submitting(&name);
        }
        self
    }

    fn accepted(&self, message: &str) {
        let job = format!("job-{message}");
        self.coordinator.messages().accepted(&message.into(), &job);
    }

    fn kills(&self, stage: &str, message: &str) {
        let times = Times::First(1);
        self.coordinator
            .faults()
            .arm(fault(Signal::SIGKILL, stage, Some(message), times));
    }

    /// Inserts a row that has the job ID next to the message name.
    async fn writes_down(&self, message: &str) {
        let job = format!("job-{message}");
        let sql = "insert into orders values ($1, $2, $3)";
        let call = self.statement(sql, &[&job, message, "pending"]);
        let _ = self.whole(&call).await;
    }

    async fn tries(&self, id: &str) -> After {
        let call = self.insert("tries", id);
        let _ = self.before(&call).await;
        self.coordinator
            .after(Arc::clone(&call), success(&call), true)
            .await
    }

    fn unclear_doubts(&self) -> Vec<String> {
        self.coordinator.messages().doubt_deferred();
        let doubt = |entry: Entry| match entry.event {
            Event::Doubt { reason } => Some(reason),
            _ => None,
        };
        self.entries().into_iter().filter_map(doubt).collect()
    }

    /// Returns the message of each delivery and deletion.
    fn at_the_queue(&self) -> Vec<Option<String>> {
        let of = |entry: Entry| match entry.event {
            Event::Delivered { message, .. } | Event::Deleted { message, .. } => Some(message),
            _ => None,
        };
        let all = self.entries().into_iter().filter_map(of);
        all.map(|message| message.map(|message| message.to_string()))
            .collect()
    }
}

#[tokio::test]
async fn a_passage_is_recorded_at_once_and_named_when_the_client_is_told() {
    let bench = Bench::new().submitting(&["M1", "M2"]);
    assert!(matches!(bench.tries("job-M2").await, After::Deliver));
    assert_eq!(bench.passages(), [passed("tried", None)]);
    bench.accepted("M2");
    assert_eq!(bench.passages(), [passed("tried", Some("M2"))]);
    let read = rehearsal_checker::history::read(bench.coordinator.history().path());
    // Reading fails because the fixture's history has no header entry.
    assert!(read.is_err());
    bench.accepted("M1");
    assert_eq!(bench.passages(), [passed("tried", Some("M2"))]);
    assert_eq!(bench.unclear_doubts(), [""; 0]);
}

#[tokio::test]
async fn what_a_queue_tells_is_named_later() {
    let bench = Bench::new().submitting(&["M1", "M2"]);
    let _ = bench.receives(&bench.packer, &["M1"]).await;
    let delete = bench.action(
        &bench.packer,
        "DeleteMessage",
        json!({"ReceiptHandle": "receipt-M1"}),
    );
    let _ = bench.whole(&delete).await;
    assert_eq!(bench.at_the_queue(), [None, None]);
    bench.accepted("M1");
    let m1 = Some("M1".to_owned());
    assert_eq!(bench.at_the_queue(), [m1.clone(), m1]);
    assert_eq!(
        bench
            .coordinator
            .messages()
            .delivered_body(&"M1".into())
            .as_deref(),
        Some(r#"{"order":"job-M1"}"#)
    );
}

#[tokio::test]
async fn a_fault_strikes_whom_the_company_of_an_id_tells() {
    let bench = Bench::new().submitting(&["M1", "M2"]);
    bench.kills("tried", "M2");
    bench.writes_down("M1").await;
    bench.writes_down("M2").await;
    assert!(matches!(bench.tries("job-M1").await, After::Deliver));
    assert!(matches!(bench.tries("job-M2").await, After::Discard(_)));
    bench.accepted("M1");
    bench.accepted("M2");
    assert_eq!(bench.unclear_doubts(), [""; 0]);
    assert_eq!(bench.asked(), [Signal::SIGKILL]);
}

#[tokio::test]
async fn a_fault_strikes_the_only_one_that_is_not_told() {
    let bench = Bench::new().with(&["M2"]).submitting(&["M1"]);
    bench.kills("tried", "M1");
    assert!(matches!(bench.tries("job-M2").await, After::Deliver));
    assert!(matches!(bench.tries("job-M1").await, After::Discard(_)));
    bench.accepted("M1");
    assert_eq!(bench.unclear_doubts(), [""; 0]);
}

#[tokio::test]
async fn whoever_was_struck_in_another_s_stead_is_a_doubt() {
    let bench = Bench::new().submitting(&["M1"]);
    bench.kills("tried", "M1");
    assert!(matches!(bench.tries("job-M2").await, After::Discard(_)));
    bench.accepted("M1");
    let bench = bench.submitting(&["M2"]);
    bench.accepted("M2");
    let doubts = bench.unclear_doubts();
    insta::assert_snapshot!(doubts[0]);
}

#[tokio::test]
async fn whoever_was_struck_and_is_never_told_is_a_doubt() {
    let bench = Bench::new().submitting(&["M1"]);
    bench.kills("tried", "M1");
    let _ = bench.tries("unknown-job").await;
    bench.coordinator.messages().refused(&"M1".into(), "503");
    let doubts = bench.unclear_doubts();
    insta::assert_snapshot!(doubts[0]);
}

#[tokio::test]
async fn a_fault_that_could_not_tell_in_time_has_missed() {
    let bench = Bench::new().submitting(&["M1", "M2"]);
    bench.kills("tried", "M2");
    assert!(matches!(bench.tries("job-M2").await, After::Deliver));
    assert_eq!(bench.unclear_doubts().len(), 1, "the hit is ambiguous until the job ID is known");
    let bench = Bench::new().submitting(&["M1", "M2"]);
    bench.kills("tried", "M2");
    let _ = bench.tries("job-M1").await;
    let _ = bench.tries("job-M2").await;
    bench.accepted("M1");
    assert_eq!(bench.fault_entries(), ["stage", "stage"]);
    bench.accepted("M2");
    assert_eq!(bench.fault_entries(), ["stage", "stage", "unconfirmed"]);
    assert_eq!(bench.unclear_doubts(), [""; 0]);
}

#[tokio::test]
async fn a_statement_of_several_rows_is_named_row_by_row() {
    let bench = Bench::new().with(&["M1"]).submitting(&["M2", "M3"]);
    let call = bench.statement("insert into tries values ($1), ($2)", &["job-M1", "job-M3"]);
    let _ = bench.before(&call).await;
    let mut durable = call.request.get::<PgRequest>().unwrap().clone();
    durable.statements[0].wrote = Some(2);
    let call = bench.call(&bench.packer, "database", Request::new(durable));
    let _ = bench.whole(&call).await;
    assert_eq!(bench.passages(), [passed("tried", Some("M1"))]);
    bench.accepted("M2");
    assert_eq!(bench.passages(), [passed("tried", Some("M1"))]);
    bench.accepted("M3");
    let both = [passed("tried", Some("M1")), passed("tried", Some("M3"))];
    assert_eq!(bench.passages(), both);
}

#[tokio::test]
async fn a_guess_by_what_is_in_hand_is_put_right() {
    let bench = Bench::new().with(&["M1"]).submitting(&["M2"]);
    let _ = bench.receives(&bench.packer, &["M1"]).await;
    let _ = bench.tries("job-M2").await;
    let tried = |bench: &Bench| bench.passages().last().cloned().unwrap();
    assert_eq!(tried(&bench), passed("tried", Some("M1")));
    bench.accepted("M2");
    assert_eq!(tried(&bench), passed("tried", Some("M2")));
}

#[tokio::test]
async fn a_death_with_what_is_named_later_was_announced() {
    let bench = Bench::new();
    bench.coordinator.history().append(Event::Declared {
        message: "M1".into(),
        kind: "poison".to_owned(),
        kills: Some("packer".to_owned()),
        content: rehearsal_checker::history::Blob::of(b"plain").into(),
    });
    bench.coordinator.messages().submitting(&"M1".into());
    let _ = bench.receives(&bench.packer, &["M1"]).await;
    bench
        .coordinator
        .processes()
        .exited(&bench.packer, Some(1), None, None);
    bench.accepted("M1");
    let entries = bench.entries();
    let exited = entries.iter().find_map(|entry| match &entry.event {
        Event::Exited { cause, in_hand, .. } => Some((*cause, in_hand.clone())),
        _ => None,
    });
    assert_eq!(exited, Some((DeathCause::Announced, vec!["M1".into()])));
}

#[tokio::test]
async fn a_client_that_got_no_answer_has_the_job_that_stood_beside_its_message() {
    let bench = Bench::new().submitting(&["M1", "M2"]);
    bench.writes_down("M1").await;
    bench.coordinator.messages().refused(&"M1".into(), "503");
    let _ = bench.receives(&bench.packer, &["M1"]).await;
    assert_eq!(bench.at_the_queue(), [Some("M1".to_owned())]);
}

#[tokio::test]
async fn another_id_of_whom_a_passage_named_already_tells_of_no_other_passage() {
    let bench = Bench::new().with(&["M1"]);
    bench.coordinator.messages().declare(&"M2".into(), &["M2"]);
    bench.coordinator.messages().submitting(&"M2".into());
    let mut one = statement(
        "insert into tries values ($1, $2)",
        &["job-M1", "another-of-M1"],
    );
    one.wrote = Some(2);
    let request = Request::new(PgRequest {
        statements: vec![one],
        transaction: rehearsal_postgres::proxy::Statements::default(),
        commits: true,
        elsewhere: None,
    });
    let call = bench.call(&bench.packer, "database", request);
    let _ = bench.whole(&call).await;
    bench
        .coordinator
        .messages()
        .learn_alias("another-of-M1", &"M1".into());
    let entries = bench.entries();
    let is = |wanted: fn(&Event) -> bool| entries.iter().filter(|one| wanted(&one.event)).count();
    assert_eq!(is(|event| matches!(event, Event::Unclear { .. })), 1);
    assert_eq!(is(|event| matches!(event, Event::Named { .. })), 0);
}
