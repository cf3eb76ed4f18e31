//! Tests for messages that a fanout exchange routes to several queues.

use std::sync::Arc;

use rehearsal_clock::Time;
use rehearsal_manifest::protocol::amqp::AmqpQueue;
use rehearsal_proxy::call::QueueEffect;

use super::super::BrokerView;
use super::super::message::AmqpMessage;
use super::super::method::Settlement;
use super::super::routing::{Binding, BindingTarget, TopologyChange};
use super::super::view::Disconnector;

#[test]
fn fanout_messages_are_acknowledged_per_queue() {
    let names = ["first", "second"];
    let listed = names.map(|name| {
        let queue = AmqpQueue {
            name: name.to_owned(),
            dead_letter: None,
            unconsumed: false,
            declare: false,
        };
        (name.to_owned(), queue)
    });
    let view = BrokerView::new("broker", "/", listed.into(), Time::Real);
    let mut queues = view.queues();
    for name in names {
        queues.topology.apply(TopologyChange::Bind(Binding {
            exchange: "amq.fanout".to_owned(),
            key: String::new(),
            arguments: Vec::new(),
            target: BindingTarget::Queue(name.to_owned()),
        }));
    }
    let message = Arc::new(AmqpMessage::json("a"));
    let route = queues.topology.route("amq.fanout", "", &message.fields);
    let indexes = queues.publish(&route, &message);
    let sent = [0, 1].map(|at| queues.item(indexes[at]));
    assert_ne!(sent[0].message_id, sent[1].message_id);
    for at in [1, 0] {
        let receipt = queues.deliver(names[at], "", &message, false, &Disconnector::default());
        let receipt = receipt.unwrap();
        let settled = queues.settle(&receipt, Settlement::Acknowledged);
        assert_eq!(settled, [QueueEffect::Deleted(sent[at].clone(), receipt)]);
        assert_eq!(queues.ready(), at);
    }
}
