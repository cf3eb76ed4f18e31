//! Invalid checkpoint requests get an error reply and are reported once.

use super::*;

fn doubts(bench: &Bench) -> Vec<String> {
    bench
        .entries()
        .into_iter()
        .filter_map(|entry| match entry.event {
            Event::Doubt { reason } => Some(reason),
            _ => None,
        })
        .collect()
}

async fn refused(bench: &Bench, call: &Arc<Call>) -> String {
    match bench.before(call).await {
        Before::Answer(ref reply) if let Some(reply) = reply.get::<HttpReply>() => {
            assert_eq!(reply.status, 404);
            String::from_utf8(reply.body.to_vec()).unwrap()
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_misspelt_stage_is_refused_with_the_one_that_was_meant() {
    let bench = Bench::new().with(&["M1"]);
    let told = refused(&bench, &bench.announcement("weighting")).await;
    insta::assert_snapshot!(told);
    assert_eq!(doubts(&bench), [told.trim_end()]);
    assert!(bench.passages().is_empty());
    // Report it only once, because a system may send the same checkpoint for every message.
    refused(&bench, &bench.announcement("weighting")).await;
    assert_eq!(doubts(&bench).len(), 1);
    refused(&bench, &bench.announcement("wrapping")).await;
    insta::assert_snapshot!(doubts(&bench)[1]);
}

#[tokio::test]
async fn a_stage_that_is_passed_by_a_call_cannot_be_announced() {
    let bench = Bench::new().with(&["M1"]);
    refused(&bench, &bench.announcement("shipped")).await;
    insta::assert_snapshot!(doubts(&bench)[0]);
}

#[tokio::test]
async fn a_stage_of_another_process_cannot_be_announced() {
    let bench = Bench::new().with(&["M1"]);
    let shop = Incarnation {
        role: "shop".into(),
        ..packer(1)
    };
    bench
        .coordinator
        .processes()
        .register(&shop, &Arc::default());
    let request = bench.announcement("weighing").request.clone();
    let call = bench.call(&shop, checkpoint::DEPENDENCY, request);
    refused(&bench, &call).await;
    insta::assert_snapshot!(doubts(&bench).join("\n"));
}

#[tokio::test]
async fn what_is_no_announcement_at_all_is_doubted_too() {
    let bench = Bench::new();
    let author = Author::Process(packer(1));
    bench
        .coordinator
        .misannounced(&author, "invalid token");
    assert_eq!(
        doubts(&bench),
        ["the packer sent an invalid checkpoint request: invalid token"]
    );
}
