//! Parses the arguments of the AMQP methods that the harness needs to understand.

use super::field::{FieldReader, Table};
use super::routing::{Binding, BindingTarget, TopologyChange};
pub(super) use rehearsal_manifest::protocol::amqp::method::{
    CONSUME, DELIVER, GET, Id, PUBLISH, id, is_receive, is_settlement, name,
};

/// Returns `true` if `reply` is the broker's response to `request`.
pub(super) fn is_reply_to(request: Id, reply: Id) -> bool {
    match request {
        id::PUBLISH => [id::ACK, id::NACK].contains(&reply),
        id::GET => [id::GET_OK, id::GET_EMPTY].contains(&reply),
        id::EXCHANGE_UNBIND => reply == id::EXCHANGE_UNBIND_OK,
        id::START_OK => reply == id::TUNE,
        (class, method) => reply == (class, method + 1),
    }
}

/// The consumer's response to a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Settlement {
    Acknowledged,
    Requeued,
    Rejected,
}

/// The queue that a consumer reads from, and its acknowledgement mode.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Source {
    pub(super) queue: String,
    pub(super) no_ack: bool,
}

/// A method with the arguments that the harness uses.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Method {
    Heartbeat,
    Tune {
        frame_max: u32,
        heartbeat: u16,
    },
    Open {
        vhost: String,
    },
    /// `connection.close` or `channel.close`.
    Close {
        code: u16,
        reason: String,
    },
    Topology {
        change: TopologyChange,
        no_wait: bool,
    },
    Declared {
        queue: String,
        ready: u32,
    },
    Consume {
        source: Source,
        consumer: String,
        no_wait: bool,
    },
    /// `basic.consume-ok` and `basic.cancel-ok`.
    Consumer(String),
    Get(Source),
    Publish {
        exchange: String,
        key: String,
    },
    /// `basic.deliver`, or `basic.get-ok` if `consumer` is `None`.
    Delivery {
        consumer: Option<String>,
        tag: u64,
        redelivered: bool,
        key: String,
    },
    /// An ack, nack, reject or recover. An ack or nack from the broker is a publisher confirm.
    Settle {
        tag: u64,
        multiple: bool,
        settlement: Settlement,
    },
    Other {
        no_wait: bool,
    },
}

impl Method {
    /// Parses a method. If its arguments are malformed, returns [`Self::Other`] instead of an
    /// error. The proxy then forwards the method, and the broker decides whether to close the
    /// connection.
    pub(super) fn parse(id: Id, mut fields: FieldReader) -> Self {
        arguments(id, &mut fields).unwrap_or(Self::Other { no_wait: false })
    }

    /// Returns the queue name in the arguments, if any.
    pub(super) fn queue_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::Consume { source, .. } | Self::Get(source) => Some(&mut source.queue),
            Self::Topology { change, .. } => change.queue_mut(),
            _ => None,
        }
    }
}

fn arguments(id: Id, fields: &mut FieldReader) -> Option<Method> {
    let nack_settlement = |requeue| {
        if requeue {
            Settlement::Requeued
        } else {
            Settlement::Rejected
        }
    };
    Some(match id {
        id::TUNE | id::TUNE_OK => Method::Tune {
            frame_max: fields.u16().and(fields.u32())?,
            heartbeat: fields.u16()?,
        },
        id::CONNECTION_OPEN => Method::Open {
            vhost: fields.name()?,
        },
        id::CONNECTION_CLOSE | id::CHANNEL_CLOSE => Method::Close {
            code: fields.u16()?,
            reason: fields.name()?,
        },
        id::QUEUE_DECLARE_OK => Method::Declared {
            queue: fields.name()?,
            ready: fields.u32()?,
        },
        id::CONSUME => {
            let queue = first_name(fields)?;
            let consumer = fields.name()?;
            let [_, no_ack, _, no_wait, ..] = fields.bits()?;
            Method::Consume {
                source: Source { queue, no_ack },
                consumer,
                no_wait,
            }
        }
        id::CONSUME_OK | id::CANCEL_OK => Method::Consumer(fields.name()?),
        id::CANCEL => Method::Other {
            no_wait: fields.short_string().and(fields.bits())?[0],
        },
        id::CONFIRM_SELECT => Method::Other {
            no_wait: fields.bits()?[0],
        },
        id::GET => Method::Get(Source {
            queue: first_name(fields)?,
            no_ack: fields.bits()?[0],
        }),
        id::PUBLISH => Method::Publish {
            exchange: first_name(fields)?,
            key: fields.name()?,
        },
        id::DELIVER | id::GET_OK => Method::Delivery {
            consumer: (id == id::DELIVER).then(|| fields.name()).flatten(),
            tag: fields.u64()?,
            redelivered: fields.bits()?[0],
            key: fields.short_string().and(fields.name())?,
        },
        id::ACK | id::NACK | id::REJECT => {
            let tag = fields.u64()?;
            let [first, second, ..] = fields.bits()?;
            let (multiple, settlement) = match id {
                id::ACK => (first, Settlement::Acknowledged),
                id::NACK => (first, nack_settlement(second)),
                _ => (false, nack_settlement(first)),
            };
            Method::Settle {
                tag,
                multiple,
                settlement,
            }
        }
        id::RECOVER | id::RECOVER_ASYNC => Method::Settle {
            tag: 0,
            multiple: true,
            settlement: Settlement::Requeued,
        },
        _ => {
            let (change, no_wait) = change(id, fields)?;
            Method::Topology { change, no_wait }
        }
    })
}

/// Skips the reserved field with which many methods start, and reads the name that follows.
fn first_name(fields: &mut FieldReader) -> Option<String> {
    fields.u16().and(fields.name())
}

/// Parses a method that changes an exchange, a queue or a binding. Returns the change and the
/// method's `no-wait` flag.
fn change(id: Id, fields: &mut FieldReader) -> Option<(TopologyChange, bool)> {
    let name = first_name(fields)?;
    Some(match id {
        id::EXCHANGE_DECLARE => {
            let kind = fields.name()?;
            let [passive, _, _, _, no_wait, ..] = fields.bits()?;
            let kind = (!passive).then_some(kind);
            (
                TopologyChange::Exchange {
                    name,
                    kind,
                    arguments: fields.table()?,
                },
                no_wait,
            )
        }
        id::EXCHANGE_DELETE => (
            TopologyChange::Delete(BindingTarget::Exchange(name)),
            fields.bits()?[1],
        ),
        id::QUEUE_DECLARE => {
            let [passive, _, exclusive, auto_delete, no_wait, ..] = fields.bits()?;
            let arguments = if passive {
                Table::new()
            } else {
                fields.table()?
            };
            let temporary = exclusive || auto_delete;
            (
                TopologyChange::Queue {
                    name,
                    passive,
                    temporary,
                    arguments,
                },
                no_wait,
            )
        }
        id::QUEUE_PURGE => (TopologyChange::Purge(name), fields.bits()?[0]),
        id::QUEUE_DELETE => (
            TopologyChange::Delete(BindingTarget::Queue(name)),
            fields.bits()?[2],
        ),
        id::QUEUE_BIND | id::QUEUE_UNBIND | id::EXCHANGE_BIND | id::EXCHANGE_UNBIND => {
            let target = match id {
                id::QUEUE_BIND | id::QUEUE_UNBIND => BindingTarget::Queue(name),
                _ => BindingTarget::Exchange(name),
            };
            let exchange = fields.name()?;
            let key = fields.name()?;
            let no_wait = id != id::QUEUE_UNBIND && fields.bits()?[0];
            let mut arguments = fields.table()?;
            arguments.sort();
            let binding = Binding {
                exchange,
                key,
                arguments,
                target,
            };
            match id {
                id::QUEUE_BIND | id::EXCHANGE_BIND => (TopologyChange::Bind(binding), no_wait),
                _ => (TopologyChange::Unbind(binding), no_wait),
            }
        }
        _ => return None,
    })
}
