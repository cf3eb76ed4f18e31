//! One test for each rule that AWS specifies for standard queues, using simulated time.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use super::*;

pub(super) fn config() -> ServerConfig {
    ServerConfig {
        account: "000000000000".to_owned(),
        region: "us-east-1".to_owned(),
        stale_handle_deletes: false,
        recreate_at_once: false,
        in_flight_limit: 120_000,
    }
}

pub(super) fn at(seconds: u64) -> Timestamp {
    Timestamp::from_secs(1_000_000 + seconds)
}

pub(super) fn attributes(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}

fn with_queue(pairs: &[(&str, &str)]) -> QueueStore {
    let mut state = QueueStore::new(config());
    state
        .create("q", &attributes(pairs), &BTreeMap::new(), at(0))
        .unwrap();
    state
}

/// Creates a queue `q` that moves messages to the queue `dead` after `limit` receives.
fn with_dead_letters(limit: u32) -> QueueStore {
    let mut state = QueueStore::new(config());
    state
        .create("dead", &BTreeMap::new(), &BTreeMap::new(), at(0))
        .unwrap();
    let policy = format!(
        r#"{{"deadLetterTargetArn":"{}","maxReceiveCount":{limit}}}"#,
        state.config.arn("dead")
    );
    state
        .create(
            "q",
            &attributes(&[("RedrivePolicy", &policy)]),
            &BTreeMap::new(),
            at(0),
        )
        .unwrap();
    state
}

pub(super) fn outgoing(id: u128, body: &str, delay: Option<u32>) -> Outgoing {
    let content = Content::new(body.to_owned(), BTreeMap::new(), None, None).unwrap();
    Outgoing {
        id: Uuid::from_u128(id),
        content: Arc::new(content),
        delay,
        deduplication: None,
    }
}

pub(super) fn receive_request<'a>(max: usize, visibility: Option<u32>) -> ReceiveRequest<'a> {
    ReceiveRequest {
        max,
        visibility,
        ..ReceiveRequest::default()
    }
}

fn send(state: &mut QueueStore, body: &str, now: Timestamp) {
    let id = state.queue("q").unwrap().tally.sent + 1;
    let message = outgoing(u128::from(id), body, None);
    state.send("q", &[message], now).unwrap();
}

fn receive(state: &mut QueueStore, queue: &str, now: Timestamp) -> Vec<Delivery> {
    state
        .receive(queue, receive_request(10, None), now)
        .unwrap()
        .deliveries
}

pub(super) fn bodies(deliveries: &[Delivery]) -> Vec<&str> {
    deliveries
        .iter()
        .map(|delivery| delivery.message.content.body.as_str())
        .collect()
}

#[test]
fn message_reappears_after_visibility_timeout() {
    let mut state = with_queue(&[("VisibilityTimeout", "5")]);
    send(&mut state, "a", at(0));
    assert_eq!(bodies(&receive(&mut state, "q", at(0))), ["a"]);
    assert!(receive(&mut state, "q", at(4)).is_empty());
    let again = receive(&mut state, "q", at(5));
    assert_eq!(bodies(&again), ["a"]);
    assert_eq!(again[0].message.receives, 2);
    assert_eq!(again[0].message.first_received, Some(at(0)));
}

#[test]
fn message_delay_overrides_queue_delay() {
    let mut state = with_queue(&[("DelaySeconds", "10")]);
    send(&mut state, "default", at(0));
    state
        .send("q", &[outgoing(2, "none", Some(0))], at(0))
        .unwrap();
    assert_eq!(bodies(&receive(&mut state, "q", at(0))), ["none"]);
    assert_eq!(state.queue("q").unwrap().counts().delayed, 1);
    assert!(receive(&mut state, "q", at(9)).is_empty());
    assert_eq!(bodies(&receive(&mut state, "q", at(10))), ["default"]);
}

#[test]
fn returned_message_moves_to_the_back() {
    let mut state = with_queue(&[]);
    for body in ["a", "b"] {
        send(&mut state, body, at(0));
    }
    let first = state
        .receive("q", receive_request(1, Some(0)), at(0))
        .unwrap()
        .deliveries;
    assert_eq!(bodies(&first), ["a"]);
    assert_eq!(bodies(&receive(&mut state, "q", at(0))), ["b", "a"]);
}

#[test]
fn latest_handle_deletes_after_timeout() {
    let mut state = with_queue(&[("VisibilityTimeout", "1")]);
    send(&mut state, "a", at(0));
    let receipt = receive(&mut state, "q", at(0))[0].receipt;
    assert_eq!(
        state.delete("q", receipt, at(9)).unwrap(),
        Deletion::Deleted
    );
    assert_eq!(state.delete("q", receipt, at(9)).unwrap(), Deletion::Gone);
    assert!(receive(&mut state, "q", at(9)).is_empty());
}

#[test]
fn stale_handle_deletes_only_if_enabled() {
    for enabled in [false, true] {
        let mut state = with_queue(&[("VisibilityTimeout", "1")]);
        state.config.stale_handle_deletes = enabled;
        send(&mut state, "a", at(0));
        let old = receive(&mut state, "q", at(0))[0].receipt;
        receive(&mut state, "q", at(1));
        let expected = if enabled {
            Deletion::Deleted
        } else {
            Deletion::Stale
        };
        assert_eq!(state.delete("q", old, at(1)).unwrap(), expected);
        assert_eq!(receive(&mut state, "q", at(2)).is_empty(), enabled);
    }
}

#[test]
fn rejects_handle_from_another_queue() {
    let mut state = with_queue(&[]);
    state
        .create("other", &BTreeMap::new(), &BTreeMap::new(), at(0))
        .unwrap();
    send(&mut state, "a", at(0));
    let receipt = receive(&mut state, "q", at(0))[0].receipt;
    assert_eq!(
        state.delete("other", receipt, at(0)).unwrap_err().code,
        ErrorCode::ReceiptHandleIsInvalid
    );
}

#[test]
fn visibility_changes_are_capped_at_twelve_hours() {
    let mut state = with_queue(&[("VisibilityTimeout", "10")]);
    send(&mut state, "a", at(0));
    let receipt = receive(&mut state, "q", at(0))[0].receipt;
    state.change_visibility("q", receipt, 10, at(9)).unwrap();
    assert!(receive(&mut state, "q", at(18)).is_empty());
    assert_eq!(
        state
            .change_visibility("q", receipt, 43_190, at(18))
            .unwrap_err()
            .code,
        ErrorCode::InvalidParameterValue
    );
    state
        .change_visibility("q", receipt, 43_182, at(18))
        .unwrap();
    state.change_visibility("q", receipt, 0, at(20)).unwrap();
    state.change_visibility("q", receipt, 5, at(20)).unwrap();
    assert!(receive(&mut state, "q", at(20)).is_empty());
    state.change_visibility("q", receipt, 0, at(20)).unwrap();
    let again = receive(&mut state, "q", at(20));
    assert_eq!(bodies(&again), ["a"]);
    let superseded = state.change_visibility("q", receipt, 5, at(20));
    assert_eq!(
        superseded.unwrap_err().code,
        ErrorCode::InvalidParameterValue
    );
    state.delete("q", again[0].receipt, at(20)).unwrap();
    let gone = state.change_visibility("q", again[0].receipt, 5, at(20));
    assert_eq!(gone.unwrap_err().code, ErrorCode::InvalidParameterValue);
}

#[test]
fn dead_letters_on_receive_after_limit() {
    let mut state = with_dead_letters(2);
    send(&mut state, "poison", at(0));
    for seconds in [0, 30] {
        assert_eq!(
            bodies(&receive(&mut state, "q", at(seconds))),
            ["poison"],
            "{seconds}"
        );
    }
    state.advance_all(at(60));
    assert_eq!(state.queue("dead").unwrap().counts().total(), 0);
    send(&mut state, "other", at(60));
    assert_eq!(bodies(&receive(&mut state, "q", at(60))), ["other"]);
    let dead = receive(&mut state, "dead", at(61));
    assert_eq!(bodies(&dead), ["poison"]);
    assert_eq!(dead[0].message.id, Uuid::from_u128(1));
    assert_eq!(dead[0].message.sent, at(0));
    assert_eq!(dead[0].message.source, Some(state.config.arn("q")));
    assert_eq!(dead[0].message.receives, 3);
}

#[test]
fn redrive_policy_without_target_is_ignored() {
    let mut state = with_dead_letters(1);
    send(&mut state, "a", at(0));
    receive(&mut state, "q", at(0));
    state.delete_queue("dead", at(1)).unwrap();
    assert_eq!(bodies(&receive(&mut state, "q", at(30))), ["a"]);
}

#[test]
fn retention_drops_in_flight_messages() {
    let mut state = with_queue(&[("MessageRetentionPeriod", "60")]);
    send(&mut state, "a", at(0));
    send(&mut state, "b", at(1));
    receive(&mut state, "q", at(50));
    state.advance("q", at(60));
    let queue = state.queue("q").unwrap();
    assert_eq!(queue.counts().in_flight, 1);
    assert_eq!(queue.tally.expired, 1);
}

#[test]
fn in_flight_limit_fails_only_short_polls() {
    let mut state = with_queue(&[]);
    state.config.in_flight_limit = 2;
    for body in ["a", "b", "c"] {
        send(&mut state, body, at(0));
    }
    assert_eq!(receive(&mut state, "q", at(0)).len(), 2);
    let short = state.receive("q", receive_request(1, None), at(0));
    assert_eq!(short.unwrap_err().code, ErrorCode::OverLimit);
    let long_poll = ReceiveRequest {
        is_long_poll: true,
        ..receive_request(1, None)
    };
    let long = state.receive("q", long_poll, at(0)).unwrap();
    assert!(long.deliveries.is_empty());
}

#[test]
fn create_is_idempotent_for_same_attributes() {
    let mut state = with_queue(&[("DelaySeconds", "1")]);
    let mut create =
        |pairs: &[(&str, &str)]| state.create("q", &attributes(pairs), &BTreeMap::new(), at(1));
    assert_eq!(create(&[("DelaySeconds", "1")]), Ok(false));
    assert_eq!(create(&[]), Ok(false));
    let other = create(&[("DelaySeconds", "2")]);
    assert_eq!(other.unwrap_err().code, ErrorCode::QueueNameExists);
}

#[test]
fn enforces_cooldown_after_purge_and_delete() {
    let mut state = with_queue(&[]);
    send(&mut state, "a", at(0));
    state.purge("q", at(0)).unwrap();
    assert_eq!(state.queue("q").unwrap().counts().total(), 0);
    assert_eq!(
        state.purge("q", at(59)).unwrap_err().code,
        ErrorCode::PurgeQueueInProgress
    );
    state.purge("q", at(60)).unwrap();
    state.delete_queue("q", at(60)).unwrap();
    let mut create = |now| state.create("q", &BTreeMap::new(), &BTreeMap::new(), now);
    assert_eq!(
        create(at(119)).unwrap_err().code,
        ErrorCode::QueueDeletedRecently
    );
    assert_eq!(create(at(120)), Ok(true));
}

#[test]
fn validates_queue_names() {
    let mut state = QueueStore::new(config());
    let mut create = |name: &str| {
        state
            .create(name, &BTreeMap::new(), &BTreeMap::new(), at(0))
            .map_err(|error| error.code)
    };
    let longest = "x".repeat(80);
    for good in ["a", "A-b_9", &longest] {
        assert_eq!(create(good), Ok(true), "{good}");
    }
    let too_long = "x".repeat(81);
    for bad in ["", "a b", "a.b", "ü", "a.fifo", &too_long] {
        assert_eq!(create(bad), Err(ErrorCode::InvalidParameterValue), "{bad}");
    }
}

#[test]
fn move_task_returns_dead_letters_as_new_messages() {
    let mut state = with_dead_letters(1);
    for body in ["a", "b"] {
        send(&mut state, body, at(0));
    }
    receive(&mut state, "q", at(0));
    receive(&mut state, "q", at(30));
    assert_eq!(state.queue("dead").unwrap().counts().visible, 2);
    let dead = state.config.arn("dead");
    state
        .start_move_task(Uuid::from_u128(7), &dead, None, None, at(40))
        .unwrap();
    let task = state.move_tasks_for(&dead).unwrap()[0].clone();
    assert_eq!((task.status, task.moved), (Status::Completed, 2));
    let back = receive(&mut state, "q", at(40));
    assert_eq!(bodies(&back), ["a", "b"]);
    assert_eq!(back[0].message.receives, 1);
    assert_eq!(back[0].message.sent, at(40));
    assert_ne!(back[0].message.id, Uuid::from_u128(1));
}

#[test]
fn move_task_respects_rate_and_cancellation() {
    let mut state = with_dead_letters(1);
    let messages: Vec<_> = (1..=5).map(|n| outgoing(n, "x", None)).collect();
    state.send("dead", &messages, at(0)).unwrap();
    let dead = state.config.arn("dead");
    let q = state.config.arn("q");
    let id = Uuid::from_u128(7);
    state
        .start_move_task(id, &dead, Some(&q), Some(1), at(0))
        .unwrap();
    let second = state.start_move_task(Uuid::from_u128(8), &dead, Some(&q), None, at(0));
    assert_eq!(second.unwrap_err().code, ErrorCode::UnsupportedOperation);
    assert_eq!(state.next_due("q"), Some(at(1)));
    state.advance_all(at(2));
    assert_eq!(state.queue("q").unwrap().counts().visible, 3);
    assert_eq!(state.cancel_move_task(id, at(2)), Ok(3));
    state.advance_all(at(60));
    assert_eq!(state.queue("dead").unwrap().counts().visible, 2);
}

#[test]
fn messages_that_were_due_to_move_outlive_their_queue() {
    let mut state = with_dead_letters(1);
    let messages: Vec<_> = (1..=5).map(|number| outgoing(number, "x", None)).collect();
    state.send("dead", &messages, at(0)).unwrap();
    let source = state.config.arn("dead");
    let target = state.config.arn("q");
    state
        .start_move_task(Uuid::from_u128(7), &source, Some(&target), Some(1), at(0))
        .unwrap();
    state.delete_queue("dead", at(2)).unwrap();
    assert_eq!(state.queue("q").unwrap().counts().visible, 3);
}

#[test]
fn move_task_fails_without_source_queue() {
    let mut state = with_dead_letters(1);
    state
        .send("dead", &[outgoing(1, "x", None)], at(0))
        .unwrap();
    let dead = state.config.arn("dead");
    state
        .start_move_task(Uuid::from_u128(7), &dead, None, None, at(0))
        .unwrap();
    let task = state.move_tasks_for(&dead).unwrap()[0];
    assert_eq!(task.status, Status::Failed);
    assert_eq!(
        task.failure.as_deref(),
        Some("CouldNotDetermineMessageSource")
    );
    assert_eq!(state.queue("dead").unwrap().counts().visible, 1);
}

#[test]
fn rejects_denied_or_missing_redrive_target() {
    let mut state = with_queue(&[]);
    state
        .create(
            "closed",
            &attributes(&[("RedriveAllowPolicy", r#"{"redrivePermission":"denyAll"}"#)]),
            &BTreeMap::new(),
            at(0),
        )
        .unwrap();
    for target in ["closed", "missing"] {
        let policy = format!(
            r#"{{"deadLetterTargetArn":"{}","maxReceiveCount":1}}"#,
            state.config.arn(target)
        );
        let set = state.set_attributes("q", &attributes(&[("RedrivePolicy", &policy)]), at(0));
        assert_eq!(
            set.unwrap_err().code,
            ErrorCode::InvalidParameterValue,
            "{target}"
        );
    }
}
