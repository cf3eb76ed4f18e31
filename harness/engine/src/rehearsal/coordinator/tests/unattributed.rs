//! Tests that unmatched traffic is reported at the end, once per queue or route.

use rehearsal_proxy::dependency::stub::HandledRequest;
use serde_json::{Value, json};

use super::*;

impl Fixture {
    /// Delivers a queue message with this `MessageId` and body to the `packer` process.
    async fn receive_body(&self, message_id: &str, body: &str) {
        let message = json!({"MessageId": message_id, "ReceiptHandle": format!("r-{message_id}"), "Body": body});
        let call = self.receive(&self.packer);
        let _ = self.coordinator.before(Arc::clone(&call)).await;
        let reply = Arc::new(sqs(json!({"Messages": [message]})));
        let _ = self.coordinator.after(call, reply, true).await;
    }

    fn perform_write(&self, body: &Value, job: Option<&str>) {
        let post = self.post(body);
        let request = post.request.get::<HttpRequest>().unwrap();
        let performed = HandledRequest {
            route: Some("POST /parcels".to_owned()),
            sequence: 1,
            request: request.clone(),
            job: job.map(str::to_owned),
            other_jobs: Vec::new(),
            group: None,
            message: None,
            is_write: true,
            is_deduplicated: false,
            repeated_key: None,
            status: 202,
            is_configured_error: false,
            stored_key: None,
        };
        let job = performed.job.clone();
        let request = "POST /parcels".to_owned();
        self.coordinator.messages().record_external_request(
            &"carrier".into(),
            request,
            job,
            &performed,
        );
    }

    fn ambiguities(&self) -> Vec<String> {
        self.coordinator.messages().report_uncorrelated_traffic();
        self.entries()
            .into_iter()
            .filter_map(|entry| match entry.event {
                Event::Ambiguous { reason } => Some(reason),
                _ => None,
            })
            .collect()
    }
}

#[tokio::test]
async fn uncorrelated_deliveries_are_reported_once_with_fix() {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    for message in ["M1", "M2"] {
        let body = json!({"id": format!("job-{message}"), "secret": "hunter2"}).to_string();
        fixture
            .receive_body(&format!("copy {message}"), &body)
            .await;
    }
    let ambiguities = fixture.ambiguities();
    let [ambiguity] = ambiguities.as_slice() else {
        panic!("{ambiguities:?}");
    };
    insta::assert_snapshot!(ambiguity);
    assert!(!ambiguity.contains("hunter2"), "{ambiguity}");
}

#[tokio::test]
async fn delivery_without_known_id_is_ambiguous() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture.receive_body("m", "\u{1}not JSON").await;
    let ambiguities = fixture.ambiguities();
    assert_eq!(ambiguities.len(), 1);
    insta::assert_snapshot!(ambiguities[0]);
}

#[tokio::test]
async fn late_correlation_is_not_ambiguous() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .receive_body("own", &json!({"order": "job-M1"}).to_string())
        .await;
    fixture
        .coordinator
        .messages()
        .begin_put(&"M2".into(), "poison");
    fixture.receive_body("foreign", "poison").await;
    fixture.receive_body("late", "elsewhere").await;
    fixture
        .coordinator
        .messages()
        .record_put(&"M3".into(), &[("orders-7".into(), "late".into())]);
    assert!(
        fixture.ambiguities().is_empty(),
        "{:?}",
        fixture.ambiguities()
    );
}

#[tokio::test]
async fn write_without_job_id_is_ambiguous() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture.perform_write(&json!({"order": "job-M1"}), Some("job-M1"));
    assert!(fixture.ambiguities().is_empty());
    fixture.perform_write(&json!({"number": 12}), Some("12"));
    assert!(
        fixture.ambiguities().is_empty(),
        "a write for an unknown job is a violation, not an ambiguous observation"
    );
    fixture.perform_write(&json!({"data": {"id": "job-M1"}}), None);
    let ambiguities = fixture.ambiguities();
    assert_eq!(ambiguities.len(), 1);
    insta::assert_snapshot!(ambiguities[0]);
}

#[tokio::test]
async fn id_outside_selectors_is_ambiguous() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .complete_call(&fixture.post(&json!({"data": "job-M1"})))
        .await;
    let ambiguities = fixture.ambiguities();
    assert_eq!(ambiguities.len(), 1);
    insta::assert_snapshot!(ambiguities[0]);
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .complete_call(&fixture.post(&json!({"ping": 1})))
        .await;
    fixture
        .complete_call(&fixture.post(&json!({"order": "job-M1"})))
        .await;
    fixture
        .complete_call(&fixture.post(&json!({"data": "job-M1"})))
        .await;
    assert!(fixture.ambiguities().is_empty());
}
