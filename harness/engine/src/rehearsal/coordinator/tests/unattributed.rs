//! Uncorrelated traffic is reported at the end, once for each queue or route.

use rehearsal_proxy::dependency::stub::Performed;
use serde_json::{Value, json};

use super::*;

impl Bench {
    /// Delivers this body to the packer under the given `MessageId`.
    async fn receives_body(&self, copy: &str, body: &str) {
        let message =
            json!({"MessageId": copy, "ReceiptHandle": format!("r-{copy}"), "Body": body});
        let call = self.receive(&self.packer);
        let _ = self.coordinator.before(Arc::clone(&call)).await;
        let reply = Arc::new(sqs(json!({"Messages": [message]})));
        let _ = self.coordinator.after(call, reply, true).await;
    }

    fn performs(&self, body: &Value, job: Option<&str>) {
        let post = self.post(body);
        let request = post.request.get::<HttpRequest>().unwrap();
        let performed = Performed {
            route: None,
            sequence: 1,
            request: request.clone(),
            job: job.map(str::to_owned),
            others: Vec::new(),
            group: None,
            message: None,
            write: true,
            repeated: false,
            status: 202,
            stray: false,
        };
        let job = performed.job.clone();
        let request = "POST /parcels".to_owned();
        self.coordinator
            .messages()
            .performed(&"carrier".into(), request, job, &performed);
    }

    fn doubts(&self) -> Vec<String> {
        self.coordinator.messages().doubt_unattributed();
        self.entries()
            .into_iter()
            .filter_map(|entry| match entry.event {
                Event::Doubt { reason } => Some(reason),
                _ => None,
            })
            .collect()
    }
}

#[tokio::test]
async fn deliveries_of_nobody_are_one_doubt_that_says_how_to_mend_it() {
    let bench = Bench::new().with(&["M1", "M2"]);
    for message in ["M1", "M2"] {
        let body = json!({"id": format!("job-{message}"), "secret": "hunter2"}).to_string();
        bench.receives_body(&format!("copy {message}"), &body).await;
    }
    let doubts = bench.doubts();
    let [doubt] = doubts.as_slice() else {
        panic!("{doubts:?}");
    };
    insta::assert_snapshot!(doubt);
    assert!(!doubt.contains("hunter2"), "{doubt}");
}

#[tokio::test]
async fn a_delivery_of_nobody_without_any_known_id_is_a_doubt_too() {
    let bench = Bench::new().with(&["M1"]);
    bench.receives_body("m", "\u{1}not JSON").await;
    let doubts = bench.doubts();
    assert_eq!(doubts.len(), 1);
    insta::assert_snapshot!(doubts[0]);
}

#[tokio::test]
async fn what_is_known_by_the_end_is_no_doubt() {
    let bench = Bench::new().with(&["M1"]);
    bench
        .receives_body("own", &json!({"order": "job-M1"}).to_string())
        .await;
    bench.coordinator.messages().putting(&"M2".into(), "poison");
    bench.receives_body("foreign", "poison").await;
    bench.receives_body("late", "elsewhere").await;
    bench
        .coordinator
        .messages()
        .put(&"M3".into(), &[("orders-7".into(), "late".into())]);
    assert!(bench.doubts().is_empty(), "{:?}", bench.doubts());
}

#[tokio::test]
async fn a_write_that_does_not_say_whose_it_is_is_a_doubt() {
    let bench = Bench::new().with(&["M1"]);
    bench.performs(&json!({"order": "job-M1"}), Some("job-M1"));
    assert!(bench.doubts().is_empty());
    bench.performs(&json!({"number": 12}), Some("12"));
    assert!(
        bench.doubts().is_empty(),
        "a write for an unknown job is a violation, not an ambiguous observation"
    );
    bench.performs(&json!({"data": {"id": "job-M1"}}), None);
    let doubts = bench.doubts();
    assert_eq!(doubts.len(), 1);
    insta::assert_snapshot!(doubts[0]);
}

#[tokio::test]
async fn a_wire_on_which_no_call_is_recognised_though_ids_stand_in_them_is_a_doubt() {
    let bench = Bench::new().with(&["M1"]);
    bench.whole(&bench.post(&json!({"data": "job-M1"}))).await;
    let doubts = bench.doubts();
    assert_eq!(doubts.len(), 1);
    insta::assert_snapshot!(doubts[0]);
    let bench = Bench::new().with(&["M1"]);
    bench.whole(&bench.post(&json!({"ping": 1}))).await;
    bench.whole(&bench.post(&json!({"order": "job-M1"}))).await;
    bench.whole(&bench.post(&json!({"data": "job-M1"}))).await;
    assert!(bench.doubts().is_empty());
}
