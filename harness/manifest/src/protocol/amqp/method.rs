//! The numeric IDs and the names of AMQP methods.

/// A class ID and a method ID.
pub type Id = (u16, u16);

pub mod id {
    use super::Id;

    pub const START: Id = (10, 10);
    pub const START_OK: Id = (10, 11);
    pub const TUNE: Id = (10, 30);
    pub const TUNE_OK: Id = (10, 31);
    pub const CONNECTION_OPEN: Id = (10, 40);
    pub const CONNECTION_CLOSE: Id = (10, 50);
    pub const CHANNEL_OPEN: Id = (20, 10);
    pub const CHANNEL_CLOSE: Id = (20, 40);
    pub const CHANNEL_CLOSE_OK: Id = (20, 41);
    pub const EXCHANGE_DECLARE: Id = (40, 10);
    pub const EXCHANGE_DELETE: Id = (40, 20);
    pub const EXCHANGE_BIND: Id = (40, 30);
    pub const EXCHANGE_UNBIND: Id = (40, 40);
    pub const EXCHANGE_UNBIND_OK: Id = (40, 51);
    pub const QUEUE_DECLARE: Id = (50, 10);
    pub const QUEUE_DECLARE_OK: Id = (50, 11);
    pub const QUEUE_BIND: Id = (50, 20);
    pub const QUEUE_PURGE: Id = (50, 30);
    pub const QUEUE_DELETE: Id = (50, 40);
    pub const QUEUE_UNBIND: Id = (50, 50);
    pub const QOS: Id = (60, 10);
    pub const CONSUME: Id = (60, 20);
    pub const CONSUME_OK: Id = (60, 21);
    pub const CANCEL: Id = (60, 30);
    pub const CANCEL_OK: Id = (60, 31);
    pub const PUBLISH: Id = (60, 40);
    pub const RETURN: Id = (60, 50);
    pub const DELIVER: Id = (60, 60);
    pub const GET: Id = (60, 70);
    pub const GET_OK: Id = (60, 71);
    pub const GET_EMPTY: Id = (60, 72);
    pub const ACK: Id = (60, 80);
    pub const REJECT: Id = (60, 90);
    pub const RECOVER_ASYNC: Id = (60, 100);
    pub const RECOVER: Id = (60, 110);
    pub const NACK: Id = (60, 120);
    pub const CONFIRM_SELECT: Id = (85, 10);
    pub const TX_SELECT: Id = (90, 10);
    pub const TX_COMMIT: Id = (90, 20);
    pub const TX_ROLLBACK: Id = (90, 30);
}

pub const PUBLISH: &str = "basic.publish";
pub const DELIVER: &str = "basic.deliver";
pub const GET: &str = "basic.get";
pub const ACK: &str = "basic.ack";
pub const CONSUME: &str = "basic.consume";
const NACK: &str = "basic.nack";
const REJECT: &str = "basic.reject";

/// The methods that are recorded as calls.
const CALLS: [(Id, &str); 24] = [
    (id::PUBLISH, PUBLISH),
    (id::DELIVER, DELIVER),
    (id::GET, GET),
    (id::ACK, ACK),
    (id::NACK, NACK),
    (id::REJECT, REJECT),
    (id::CONSUME, CONSUME),
    (id::CANCEL, "basic.cancel"),
    (id::QOS, "basic.qos"),
    (id::RECOVER, "basic.recover"),
    (id::RECOVER_ASYNC, "basic.recover-async"),
    (id::CONFIRM_SELECT, "confirm.select"),
    (id::TX_SELECT, "tx.select"),
    (id::TX_COMMIT, "tx.commit"),
    (id::TX_ROLLBACK, "tx.rollback"),
    (id::QUEUE_DECLARE, "queue.declare"),
    (id::QUEUE_BIND, "queue.bind"),
    (id::QUEUE_UNBIND, "queue.unbind"),
    (id::QUEUE_PURGE, "queue.purge"),
    (id::QUEUE_DELETE, "queue.delete"),
    (id::EXCHANGE_DECLARE, "exchange.declare"),
    (id::EXCHANGE_BIND, "exchange.bind"),
    (id::EXCHANGE_UNBIND, "exchange.unbind"),
    (id::EXCHANGE_DELETE, "exchange.delete"),
];

/// Returns the names of all methods that are recorded as calls.
pub fn known() -> Vec<&'static str> {
    CALLS.iter().map(|(_, name)| *name).collect()
}

/// Returns the name of a method, if it is recorded as a call.
pub fn name(id: Id) -> Option<&'static str> {
    CALLS
        .iter()
        .find(|(candidate, _)| *candidate == id)
        .map(|(_, name)| *name)
}

/// Returns whether a method delivers a message to a consumer.
pub fn is_receive(name: &str) -> bool {
    [DELIVER, GET].contains(&name)
}

/// Returns whether a method acknowledges or rejects a delivery.
pub fn is_settlement(name: &str) -> bool {
    [ACK, NACK, REJECT].contains(&name)
}
