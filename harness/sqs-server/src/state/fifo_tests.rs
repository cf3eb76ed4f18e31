//! One test for each rule that AWS specifies for FIFO queues.

use super::tests::{at, attributes, bodies, config, outgoing, receive_request};
use super::*;

const QUEUE: &str = "q.fifo";

fn with_queue(pairs: &[(&str, &str)]) -> QueueStore {
    let mut state = QueueStore::new(config());
    create(&mut state, QUEUE, pairs).unwrap();
    state
}

fn create(state: &mut QueueStore, name: &str, pairs: &[(&str, &str)]) -> Result<bool, ApiError> {
    let mut pairs = pairs.to_vec();
    pairs.push(("FifoQueue", "true"));
    state.create(name, &attributes(&pairs), &BTreeMap::new(), at(0))
}

/// Sends a message to a group, using the body as the deduplication ID.
fn send(state: &mut QueueStore, group: &str, body: &str, now: Timestamp) -> Sent {
    send_with_id(state, group, body, body, now)
}

fn send_with_id(state: &mut QueueStore, group: &str, body: &str, id: &str, now: Timestamp) -> Sent {
    let number = u128::from(state.queue(QUEUE).unwrap().tally.sent) + 1;
    let content = Content::new(
        body.to_owned(),
        BTreeMap::new(),
        None,
        Some(group.to_owned()),
    );
    let message = Outgoing {
        content: Arc::new(content.unwrap()),
        deduplication: Some(id.to_owned()),
        ..outgoing(number, "x", None)
    };
    state.send(QUEUE, &[message], now).unwrap().remove(0)
}

fn receive(state: &mut QueueStore, max: usize, now: Timestamp) -> Vec<Delivery> {
    let received = state.receive(QUEUE, receive_request(max, None), now);
    received.unwrap().deliveries
}

#[test]
fn receive_drains_one_group_before_the_next() {
    let mut state = with_queue(&[]);
    for (group, body) in [
        ("g", "g1"),
        ("h", "h1"),
        ("g", "g2"),
        ("h", "h2"),
        ("g", "g3"),
    ] {
        send(&mut state, group, body, at(0));
    }
    assert_eq!(
        bodies(&receive(&mut state, 4, at(0))),
        ["g1", "g2", "g3", "h1"]
    );
    assert!(
        receive(&mut state, 10, at(0)).is_empty(),
        "both groups should be blocked"
    );
    assert_eq!(state.queue(QUEUE).unwrap().counts().visible, 1);
}

#[test]
fn group_is_blocked_while_in_flight() {
    let mut state = with_queue(&[]);
    for body in ["a", "b", "c"] {
        send(&mut state, "g", body, at(0));
    }
    let two = receive(&mut state, 2, at(0));
    assert_eq!(bodies(&two), ["a", "b"]);
    state.delete(QUEUE, two[0].receipt, at(1)).unwrap();
    assert!(receive(&mut state, 1, at(1)).is_empty());
    state.delete(QUEUE, two[1].receipt, at(1)).unwrap();
    assert_eq!(bodies(&receive(&mut state, 1, at(1))), ["c"]);
}

#[test]
fn returned_message_keeps_its_position() {
    let mut state = with_queue(&[("VisibilityTimeout", "5")]);
    for body in ["a", "b", "c"] {
        send(&mut state, "g", body, at(0));
    }
    let two = receive(&mut state, 2, at(0));
    state
        .change_visibility(QUEUE, two[0].receipt, 0, at(1))
        .unwrap();
    assert!(
        receive(&mut state, 10, at(1)).is_empty(),
        "`b` is still in flight"
    );
    assert_eq!(bodies(&receive(&mut state, 10, at(5))), ["a", "b", "c"]);
}

#[test]
fn deduplicates_for_five_minutes() {
    let mut state = with_queue(&[]);
    let first = send_with_id(&mut state, "g", "a", "id", at(0));
    let again = send_with_id(&mut state, "h", "other", "id", at(299));
    assert_eq!(
        first, again,
        "a duplicate should return the IDs of the first message"
    );
    let received = receive(&mut state, 10, at(299));
    assert_eq!(bodies(&received), ["a"]);
    state.delete(QUEUE, received[0].receipt, at(299)).unwrap();
    assert_eq!(send_with_id(&mut state, "g", "a", "id", at(299)), first);
    let new = send_with_id(&mut state, "g", "a", "id", at(300));
    assert_ne!(new.id, first.id);
    assert!(new.sequence > first.sequence);
}

#[test]
fn deduplicates_per_group_with_group_scope() {
    let mut state = with_queue(&[("DeduplicationScope", "messageGroup")]);
    let one = send_with_id(&mut state, "g", "a", "id", at(0));
    let other = send_with_id(&mut state, "h", "a", "id", at(0));
    assert_ne!(one.id, other.id);
    assert_eq!(send_with_id(&mut state, "g", "a", "id", at(1)), one);
}

#[test]
fn forget_ends_deduplication() {
    let mut state = with_queue(&[]);
    let first = send_with_id(&mut state, "g", "a", "id", at(0));
    assert_eq!(state.forget_sent(first.id).as_deref(), Some(QUEUE));
    assert_eq!(state.forget_sent(first.id), None);
    assert_ne!(send_with_id(&mut state, "g", "a", "id", at(1)).id, first.id);
}

#[test]
fn delay_change_applies_to_existing_messages() {
    let mut state = with_queue(&[("DelaySeconds", "10")]);
    send(&mut state, "g", "a", at(0));
    send(&mut state, "g", "b", at(5));
    assert!(receive(&mut state, 10, at(9)).is_empty());
    assert_eq!(bodies(&receive(&mut state, 10, at(10))), ["a"]);
    let mut state = with_queue(&[("DelaySeconds", "10")]);
    send(&mut state, "g", "a", at(0));
    state
        .set_attributes(QUEUE, &attributes(&[("DelaySeconds", "2")]), at(1))
        .unwrap();
    assert!(receive(&mut state, 10, at(1)).is_empty());
    assert_eq!(bodies(&receive(&mut state, 10, at(2))), ["a"]);
}

#[test]
fn make_due_preserves_order() {
    let mut state = with_queue(&[("DelaySeconds", "10")]);
    let first = send(&mut state, "g", "a", at(0));
    let second = send(&mut state, "g", "b", at(0));
    assert_eq!(state.make_due(second.id, at(1)).as_deref(), Some(QUEUE));
    assert!(receive(&mut state, 10, at(1)).is_empty());
    assert_eq!(state.make_due(first.id, at(1)).as_deref(), Some(QUEUE));
    assert_eq!(state.make_due(first.id, at(1)), None);
    assert_eq!(bodies(&receive(&mut state, 10, at(1))), ["a", "b"]);
}

#[test]
fn rejects_expired_handle() {
    let mut state = with_queue(&[("VisibilityTimeout", "5")]);
    send(&mut state, "g", "a", at(0));
    let old = receive(&mut state, 1, at(0))[0].receipt;
    let error = state.delete(QUEUE, old, at(5)).unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidParameterValue);
    assert!(error.message.contains("expired"), "{error}");
    let new = receive(&mut state, 1, at(5))[0].receipt;
    assert!(state.delete(QUEUE, old, at(5)).is_err());
    assert_eq!(state.delete(QUEUE, new, at(5)), Ok(Deletion::Deleted));
    assert_eq!(state.delete(QUEUE, new, at(5)), Ok(Deletion::Gone));
}

#[test]
fn dead_lettering_needs_fifo_target_and_unblocks_group() {
    let mut state = QueueStore::new(config());
    create(&mut state, "dead.fifo", &[]).unwrap();
    state
        .create("dead", &BTreeMap::new(), &BTreeMap::new(), at(0))
        .unwrap();
    let policy = |name: &str| {
        let arn = config().arn(name);
        format!(r#"{{"deadLetterTargetArn":"{arn}","maxReceiveCount":1}}"#)
    };
    let rejected = create(&mut state, QUEUE, &[("RedrivePolicy", &policy("dead"))]);
    assert_eq!(rejected.unwrap_err().code, ErrorCode::InvalidParameterValue);
    let standard = attributes(&[("RedrivePolicy", &policy("dead.fifo"))]);
    let rejected = state.create("standard", &standard, &BTreeMap::new(), at(0));
    assert_eq!(rejected.unwrap_err().code, ErrorCode::InvalidParameterValue);

    create(
        &mut state,
        QUEUE,
        &[("RedrivePolicy", &policy("dead.fifo"))],
    )
    .unwrap();
    let sent = send(&mut state, "g", "poison", at(0));
    send(&mut state, "g", "next", at(0));
    assert_eq!(bodies(&receive(&mut state, 1, at(0))), ["poison"]);
    assert_eq!(bodies(&receive(&mut state, 1, at(30))), ["next"]);
    let dead = state
        .receive("dead.fifo", receive_request(1, None), at(30))
        .unwrap()
        .deliveries;
    assert_eq!(bodies(&dead), ["poison"]);
    assert_eq!(dead[0].message.id, sent.id);
    assert_eq!(dead[0].message.deduplication.as_deref(), Some("poison"));

    let to = Some(config().arn("dead"));
    let task = Uuid::from_u128(9);
    let other_type = state.start_move_task(
        task,
        &config().arn("dead.fifo"),
        to.as_deref(),
        None,
        at(60),
    );
    assert_eq!(
        other_type.unwrap_err().code,
        ErrorCode::InvalidParameterValue
    );
    state
        .start_move_task(task, &config().arn("dead.fifo"), None, None, at(60))
        .unwrap();
    let back = receive(&mut state, 10, at(60));
    assert_eq!(
        bodies(&back),
        ["poison"],
        "`next` should be dead-lettered by now"
    );
}

#[test]
fn retried_attempt_returns_same_deliveries() {
    let mut state = with_queue(&[("VisibilityTimeout", "5")]);
    send(&mut state, "g", "a", at(0));
    let attempt = ReceiveRequest {
        attempt: Some("try"),
        ..receive_request(10, None)
    };
    let mut receipts = |now| {
        let deliveries = state.receive(QUEUE, attempt, now).unwrap().deliveries;
        deliveries
            .iter()
            .map(|delivery| delivery.receipt)
            .collect::<Vec<_>>()
    };
    let first = receipts(at(0));
    assert_eq!(
        receipts(at(4)),
        first,
        "a retry should return the same receipts"
    );
    assert_eq!(receipts(at(8)), first);
    let later = receipts(at(13));
    assert_eq!((later.len(), later == first), (1, false));
}

#[test]
fn validates_fifo_name_and_type() {
    let mut state = QueueStore::new(config());
    for bad in [
        "q",
        ".fifo",
        "a b.fifo",
        &format!("{}.fifo", "x".repeat(76)),
    ] {
        let rejected = create(&mut state, bad, &[]).unwrap_err();
        assert_eq!(rejected.code, ErrorCode::InvalidParameterValue, "{bad}");
    }
    assert_eq!(create(&mut state, QUEUE, &[]), Ok(true));
    assert_eq!(create(&mut state, QUEUE, &[]), Ok(false));
    let changed = state.set_attributes(QUEUE, &attributes(&[("FifoQueue", "false")]), at(0));
    assert_eq!(changed.unwrap_err().code, ErrorCode::InvalidAttributeValue);
}

#[test]
fn order_and_deduplication_survive_a_restart() {
    let mut state = with_queue(&[]);
    for body in ["a", "b"] {
        send(&mut state, "g", body, at(0));
    }
    receive(&mut state, 1, at(0));
    let text = serde_json::to_string(&state).unwrap();
    let mut state: QueueStore = serde_json::from_str(&text).unwrap();
    state.restore();
    assert!(
        receive(&mut state, 10, at(1)).is_empty(),
        "`a` is in flight"
    );
    send(&mut state, "g", "b", at(1));
    assert_eq!(bodies(&receive(&mut state, 10, at(30))), ["a", "b"]);
}

mod order {
    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Step {
        Wait(u64),
        Send(u8),
        Receive(usize, Option<u32>),
        Delete(usize),
        Change(usize, u32),
        Expire(usize),
    }

    fn step() -> impl Strategy<Value = Step> {
        let visibility = prop_oneof![Just(None), (0_u32..9).prop_map(Some)];
        prop_oneof![
            1 => (0_u64..8).prop_map(Step::Wait),
            4 => (0_u8..3).prop_map(Step::Send),
            4 => (1_usize..=10, visibility).prop_map(|(max, timeout)| Step::Receive(max, timeout)),
            3 => any::<usize>().prop_map(Step::Delete),
            1 => (any::<usize>(), 0_u32..9).prop_map(|(which, timeout)| Step::Change(which, timeout)),
            1 => any::<usize>().prop_map(Step::Expire),
        ]
    }

    /// The IDs of the messages in each group, in order. For an in-flight message, the timestamp is
    /// when its visibility timeout ends.
    type Model = BTreeMap<String, Vec<(Uuid, Option<Timestamp>)>>;

    fn check(model: &mut Model, delivered: &[Delivery], until: Timestamp, now: Timestamp) {
        let mut seen = BTreeMap::<&str, usize>::new();
        for delivery in delivered {
            let group = delivery.message.group();
            let position = seen.entry(group).or_default();
            let members = model.get_mut(group).unwrap();
            let free = |held: &Option<Timestamp>| held.is_none_or(|until| until <= now);
            if *position == 0 {
                assert!(
                    members.iter().all(|(_, held)| free(held)),
                    "{group} should be blocked"
                );
            }
            assert_eq!(
                members[*position].0, delivery.message.id,
                "out of order in {group}"
            );
            *position += 1;
        }
        for delivery in delivered {
            let members = model.get_mut(delivery.message.group()).unwrap();
            let member = members
                .iter_mut()
                .find(|(id, _)| *id == delivery.message.id);
            member.unwrap().1 = Some(until);
        }
    }

    proptest! {
        #[test]
        fn groups_deliver_in_order_to_one_consumer(
            steps in prop::collection::vec(step(), 1..120)
        ) {
            let mut state = with_queue(&[("VisibilityTimeout", "5")]);
            let mut now = at(0);
            let mut model = Model::new();
            let mut receipts: Vec<(Receipt, String, Uuid)> = Vec::new();
            for (number, step) in steps.into_iter().enumerate() {
                let pick = |which: usize| receipts.get(which % receipts.len().max(1)).cloned();
                match step {
                    Step::Wait(seconds) => now = now.plus(Duration::from_secs(seconds)),
                    Step::Send(group) => {
                        let sent = send(&mut state, &group.to_string(), &number.to_string(), now);
                        model.entry(group.to_string()).or_default().push((sent.id, None));
                    }
                    Step::Receive(max, timeout) => {
                        let received = state.receive(QUEUE, receive_request(max, timeout), now).unwrap().deliveries;
                        let timeout = Duration::from_secs(timeout.unwrap_or(5).into());
                        check(&mut model, &received, now.plus(timeout), now);
                        receipts.extend(received.iter().map(|delivery| {
                            let group = delivery.message.group().to_owned();
                            (delivery.receipt, group, delivery.message.id)
                        }));
                    }
                    Step::Delete(which) => {
                        if let Some((receipt, group, id)) = pick(which)
                            && state.delete(QUEUE, receipt, now) == Ok(Deletion::Deleted)
                        {
                            model.get_mut(&group).unwrap().retain(|(known, _)| *known != id);
                        }
                    }
                    Step::Change(which, timeout) => {
                        if let Some((receipt, group, id)) = pick(which)
                            && state.change_visibility(QUEUE, receipt, timeout, now).is_ok()
                        {
                            let until = now.plus(Duration::from_secs(timeout.into()));
                            let members = model.get_mut(&group).unwrap();
                            members.iter_mut().find(|(known, _)| *known == id).unwrap().1 = Some(until);
                        }
                    }
                    Step::Expire(which) => {
                        if let Some((receipt, group, id)) = pick(which)
                            && state.change_visibility(QUEUE, receipt, 0, now).is_ok()
                        {
                            let members = model.get_mut(&group).unwrap();
                            members.iter_mut().find(|(known, _)| *known == id).unwrap().1 = None;
                        }
                    }
                }
            }
        }
    }
}

#[test]
fn dead_letters_get_a_new_retention_period_and_are_all_redriven() {
    let mut state = QueueStore::new(config());
    create(&mut state, "dead.fifo", &[("MessageRetentionPeriod", "60")]).unwrap();
    let dead = state.config.arn("dead.fifo");
    let policy = format!(r#"{{"deadLetterTargetArn":"{dead}","maxReceiveCount":1}}"#);
    create(&mut state, QUEUE, &[("RedrivePolicy", &policy)]).unwrap();
    send(&mut state, "g", "one", at(0));
    send(&mut state, "g", "two", at(0));
    assert_eq!(state.queue(QUEUE).unwrap().counts().visible, 2);
    receive(&mut state, 10, at(0));
    assert!(receive(&mut state, 10, at(50)).is_empty());
    let task = Uuid::from_u128(9);
    (state.start_move_task(task, &dead, None, None, at(100))).unwrap();
    assert_eq!(bodies(&receive(&mut state, 10, at(100))), ["one", "two"]);
}
