//! Tracks the state of one connection: its transaction, subscriptions and protocol version.

use bytes::{Bytes, BytesMut};

use super::call::RedisRequest;
use super::command::Command;
use super::value::RespValue;

/// The way the proxy handles a client command.
#[derive(Debug, PartialEq)]
pub(super) enum Class {
    Call(RedisRequest),
    /// Forwarded together with its reply, but not a call, because it has no effect by itself.
    Aside(Command),
    /// Forwarded without waiting, because its replies arrive as pushes.
    Subscription(Command),
    /// Rejected with this message, because the proxy could not follow the connection afterward.
    Refused(&'static str),
}

/// The state of one connection.
#[derive(Debug, Default)]
pub(super) struct Session {
    version3: bool,
    /// Whether keys are being watched. Wrapping a script in a transaction would cancel the watch.
    pub(super) watches: bool,
    /// The commands since `MULTI`, if a transaction is open.
    queued: Option<Vec<Command>>,
    /// Whether a command failed to queue, which makes the whole transaction fail.
    aborted: bool,
    /// The raw bytes of `MULTI` and the queued commands.
    opened: BytesMut,
    /// The number of replies to `MULTI` and the queued commands.
    queue_answers: usize,
    /// The number of subscribed channels, according to the last confirmation.
    channels: i64,
    /// The number of subscription confirmations that are still expected.
    unconfirmed: usize,
}

impl Session {
    /// Decides how to handle a command.
    pub(super) fn class(&self, command: Command) -> Class {
        let name = command.name.as_str();
        if let Some(queued) = &self.queued {
            return match name {
                "EXEC" if !queued.is_empty() && !self.aborted => Class::Call(RedisRequest {
                    commands: queued.clone(),
                    transaction: true,
                }),
                _ => Class::Aside(command),
            };
        }
        match name {
            "MONITOR" | "SYNC" | "PSYNC" | "REPLCONF" => {
                Class::Refused("the rehearse proxy does not support replication or MONITOR")
            }
            "CLIENT" if command.word(0).as_deref() == Some("REPLY") => Class::Refused(
                "the rehearse proxy does not support CLIENT REPLY, because it needs the replies",
            ),
            "SUBSCRIBE" | "UNSUBSCRIBE" | "PSUBSCRIBE" | "PUNSUBSCRIBE" | "SSUBSCRIBE"
            | "SUNSUBSCRIBE" => Class::Subscription(command),
            "MULTI" | "DISCARD" | "EXEC" | "UNWATCH" | "HELLO" | "AUTH" | "SELECT" | "CLIENT"
            | "READONLY" | "READWRITE" | "RESET" | "QUIT" | "COMMAND" => Class::Aside(command),
            _ => Class::Call(RedisRequest::single(command)),
        }
    }

    /// Records that a subscribe or unsubscribe command was forwarded.
    pub(super) fn subscribing(&mut self, command: &Command) {
        self.unconfirmed += command.arguments.len().max(1);
    }

    /// Updates the state after the server replied to a command.
    pub(super) fn answered(&mut self, command: &Command, sent: &Bytes, answer: &RespValue) {
        let failed = matches!(answer, RespValue::Error(_));
        match command.name.as_str() {
            "EXEC" | "DISCARD" | "RESET" if !failed || command.name == "EXEC" => {
                self.close_transaction();
                if command.name == "RESET" {
                    *self = Self::default();
                }
            }
            "MULTI" if self.queued.is_none() && !failed => {
                self.queued = Some(Vec::new());
                self.opened.extend_from_slice(sent);
                self.queue_answers = 1;
            }
            "UNWATCH" if self.queued.is_none() => self.watches = false,
            "HELLO" if !failed => {
                match command.arguments.first().map(std::convert::AsRef::as_ref) {
                    Some(b"3") => self.version3 = true,
                    Some(b"2") => self.version3 = false,
                    _ => {}
                }
            }
            _ => {
                let Some(queued) = &mut self.queued else {
                    return;
                };
                if answer.text().is_some_and(|text| text.as_ref() == b"QUEUED") {
                    queued.push(command.clone());
                    self.opened.extend_from_slice(sent);
                    self.queue_answers += 1;
                } else if failed && !matches!(command.name.as_str(), "MULTI" | "WATCH") {
                    self.aborted = true;
                }
            }
        }
    }

    pub(super) fn close_transaction(&mut self) {
        self.queued = None;
        self.watches = false;
        self.aborted = false;
        self.opened.clear();
        self.queue_answers = 0;
    }

    /// Returns the bytes that queue the same transaction again, and the number of replies to
    /// expect.
    pub(super) fn once_more(&self) -> (Bytes, usize) {
        (Bytes::copy_from_slice(&self.opened), self.queue_answers)
    }

    /// Returns `true` if a frame is a push instead of a reply, and updates the subscription state.
    pub(super) fn takes_push(&mut self, frame: &RespValue) -> bool {
        let subscribed = self.channels > 0 || self.unconfirmed > 0;
        let kind = match frame {
            RespValue::Push(items) => items.first(),
            RespValue::List(items) if subscribed && !self.version3 => items.first(),
            _ => return false,
        };
        let kind = kind.and_then(RespValue::text).map_or(&b""[..], |kind| kind);
        match kind {
            b"subscribe" | b"unsubscribe" | b"psubscribe" | b"punsubscribe" | b"ssubscribe"
            | b"sunsubscribe" => {
                self.unconfirmed = self.unconfirmed.saturating_sub(1);
                if let Some(RespValue::Integer(channels)) = frame.items().last() {
                    self.channels = *channels;
                }
                true
            }
            b"message" | b"pmessage" | b"smessage" => true,
            _ => matches!(frame, RespValue::Push(_)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(line: &str) -> Command {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        Command::new(&words)
    }

    fn aside(line: &str) -> Class {
        Class::Aside(command(line))
    }

    fn status(text: &'static str) -> RespValue {
        RespValue::Status(Bytes::from_static(text.as_bytes()))
    }

    fn does(session: &mut Session, line: &str, answer: &RespValue) -> Class {
        let command = command(line);
        let class = session.class(command.clone());
        session.answered(&command, &Bytes::copy_from_slice(line.as_bytes()), answer);
        class
    }

    #[test]
    fn a_transaction_is_one_call_at_its_end() {
        let mut session = Session::default();
        assert_eq!(does(&mut session, "MULTI", &status("OK")), aside("MULTI"));
        assert_eq!(
            does(&mut session, "LPUSH a b", &status("QUEUED")),
            aside("LPUSH a b")
        );
        assert_eq!(
            session.once_more(),
            (Bytes::from_static(b"MULTILPUSH a b"), 2)
        );
        let executed = does(
            &mut session,
            "EXEC",
            &RespValue::List(vec![RespValue::Integer(1)]),
        );
        let commands = vec![command("LPUSH a b")];
        let transaction = true;
        assert_eq!(
            executed,
            Class::Call(RedisRequest {
                commands,
                transaction
            })
        );
        assert!(matches!(
            session.class(command("LPUSH a b")),
            Class::Call(_)
        ));
    }

    #[test]
    fn a_transaction_that_cannot_be_executed_is_no_call() {
        let mut session = Session::default();
        does(&mut session, "MULTI", &status("OK"));
        assert_eq!(session.class(command("EXEC")), aside("EXEC"));
        does(
            &mut session,
            "NOSUCH",
            &RespValue::Error(Bytes::from_static(b"ERR unknown")),
        );
        does(&mut session, "LPUSH a b", &status("QUEUED"));
        assert_eq!(session.class(command("EXEC")), aside("EXEC"));
        does(&mut session, "DISCARD", &status("OK"));
        assert!(matches!(
            session.class(command("LPUSH a b")),
            Class::Call(_)
        ));
    }

    #[test]
    fn what_is_pushed_answers_nothing() {
        let mut session = Session::default();
        let list = |words: &[&'static str], number: Option<i64>| {
            let words = words
                .iter()
                .map(|word| RespValue::Text(Bytes::from_static(word.as_bytes())));
            RespValue::List(words.chain(number.map(RespValue::Integer)).collect())
        };
        assert!(
            !session.takes_push(&list(&["message", "c", "text"], None)),
            "without a subscription, this is an ordinary reply"
        );
        session.subscribing(&command("SUBSCRIBE c"));
        assert!(session.takes_push(&list(&["subscribe", "c"], Some(1))));
        assert!(session.takes_push(&list(&["message", "c", "text"], None)));
        assert!(!session.takes_push(&list(&["pong", ""], None)));
        session.subscribing(&command("UNSUBSCRIBE c"));
        assert!(session.takes_push(&list(&["unsubscribe", "c"], Some(0))));
        assert!(!session.takes_push(&list(&["message", "c", "text"], None)));
        let tracked = RespValue::Push(vec![RespValue::Text(Bytes::from_static(b"invalidate"))]);
        assert!(session.takes_push(&tracked));
    }

    #[test]
    fn what_would_hide_the_replies_is_refused() {
        let session = Session::default();
        assert!(matches!(
            session.class(command("MONITOR")),
            Class::Refused(_)
        ));
        assert!(matches!(
            session.class(command("CLIENT REPLY OFF")),
            Class::Refused(_)
        ));
        assert_eq!(
            session.class(command("CLIENT SETNAME x")),
            aside("CLIENT SETNAME x")
        );
    }
}
