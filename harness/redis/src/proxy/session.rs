//! Tracks the state of one connection: its transaction, subscriptions and protocol version.

use bytes::{Bytes, BytesMut};

use super::call::RedisRequest;
use super::command::Command;
use super::value::RespValue;

/// The way the proxy handles a client command.
#[derive(Debug, PartialEq)]
pub(super) enum Handling {
    Call(RedisRequest),
    /// The command and its reply are forwarded. The command is not reported as a call, because it
    /// does not read or change any data by itself.
    PassThrough(Command),
    /// The command is forwarded without waiting for a reply. Its confirmation arrives like a
    /// pub/sub message.
    Subscription(Command),
    /// The command is rejected with this error message. If it were forwarded, the proxy could no
    /// longer match replies to commands.
    Rejected(&'static str),
}

/// The state of one connection.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(super) struct Session {
    is_resp3: bool,
    /// Whether the client only asks for slots to learn if the server is a cluster, and works without one.
    probes_for_cluster: bool,
    /// Whether a `WATCH` is active. If so, scripts cannot be wrapped in a transaction, because
    /// `EXEC` would cancel the watch.
    pub(super) is_watching: bool,
    /// The number of the selected database.
    pub(super) database: u32,
    /// The commands since `MULTI`, if a transaction is open.
    queued: Option<Vec<Command>>,
    /// Whether the server refused to queue a command, which makes the whole transaction fail.
    aborted: bool,
    /// The raw bytes of `MULTI` and the queued commands.
    transaction_bytes: BytesMut,
    /// The number of replies to `MULTI` and the queued commands.
    transaction_replies: usize,
    /// The number of subscribed channels, according to the server's latest subscription
    /// confirmation.
    channels: i64,
    /// The number of subscription confirmations that are still expected.
    unconfirmed: usize,
}

impl Session {
    /// Decides how to handle a command.
    pub(super) fn classify(&self, command: Command) -> Handling {
        let name = command.name.as_str();
        if let Some(queued) = &self.queued {
            return match name {
                "EXEC" if !queued.is_empty() && !self.aborted => Handling::Call(RedisRequest {
                    commands: queued.clone(),
                    transaction: true,
                }),
                _ => Handling::PassThrough(command),
            };
        }
        match name {
            "MONITOR" | "SYNC" | "PSYNC" | "REPLCONF" => {
                Handling::Rejected("the rehearse proxy does not support replication or MONITOR")
            }
            "CLIENT" if command.uppercase_argument(0).as_deref() == Some("REPLY") => {
                Handling::Rejected(
                    "the rehearse proxy does not support CLIENT REPLY, because it needs the replies",
                )
            }
            "CLUSTER"
                if matches!(
                    command.uppercase_argument(0).as_deref(),
                    Some("SLOTS" | "SHARDS")
                ) && !self.probes_for_cluster =>
            {
                Handling::Rejected(
                    "Redis Cluster is not supported; configure the client for a single server",
                )
            }
            "SENTINEL" => Handling::Rejected(
                "Redis Sentinel is not supported; configure the client for a single server",
            ),
            "SUBSCRIBE" | "UNSUBSCRIBE" | "PSUBSCRIBE" | "PUNSUBSCRIBE" | "SSUBSCRIBE"
            | "SUNSUBSCRIBE" => Handling::Subscription(command),
            "MULTI" | "DISCARD" | "EXEC" | "UNWATCH" | "HELLO" | "AUTH" | "SELECT" | "CLIENT"
            | "READONLY" | "READWRITE" | "RESET" | "QUIT" | "COMMAND" => {
                Handling::PassThrough(command)
            }
            _ => Handling::Call(RedisRequest::single(command)),
        }
    }

    /// Records that a subscribe or unsubscribe command was forwarded.
    pub(super) fn on_subscription(&mut self, command: &Command) {
        self.unconfirmed += command.arguments.len().max(1);
    }

    /// Updates the state after the server replied to a command.
    pub(super) fn on_reply(&mut self, command: &Command, sent: &Bytes, reply: &RespValue) {
        let failed = matches!(reply, RespValue::Error(_));
        match command.name.as_str() {
            // `EXEC` ends the transaction even if it fails.
            "EXEC" | "DISCARD" | "RESET" if !failed || command.name == "EXEC" => {
                self.close_transaction();
                if command.name == "RESET" {
                    *self = Self::default();
                }
            }
            "MULTI" if self.queued.is_none() && !failed => {
                self.queued = Some(Vec::new());
                self.transaction_bytes.extend_from_slice(sent);
                self.transaction_replies = 1;
            }
            // Inside a transaction, `SELECT` and `UNWATCH` are only queued, like any other command.
            "SELECT" if self.queued.is_none() && !failed => {
                let number = command
                    .uppercase_argument(0)
                    .and_then(|argument| argument.parse().ok());
                self.database = number.unwrap_or(self.database);
            }
            "UNWATCH" if self.queued.is_none() => self.is_watching = false,
            // rueidis and its fork valkey-go start with `CLUSTER SLOTS` on any server.
            "CLIENT"
                if self.queued.is_none()
                    && command.uppercase_argument(1).as_deref() == Some("LIB-NAME") =>
            {
                self.probes_for_cluster = matches!(
                    command.uppercase_argument(2).as_deref(),
                    Some("RUEIDIS" | "VALKEY")
                );
            }
            "HELLO" if !failed => {
                match command.arguments.first().map(std::convert::AsRef::as_ref) {
                    Some(b"3") => self.is_resp3 = true,
                    Some(b"2") => self.is_resp3 = false,
                    _ => {}
                }
            }
            _ => {
                let Some(queued) = &mut self.queued else {
                    return;
                };
                if reply.text().is_some_and(|text| text.as_ref() == b"QUEUED") {
                    queued.push(command.clone());
                    self.transaction_bytes.extend_from_slice(sent);
                    self.transaction_replies += 1;
                } else if failed && !matches!(command.name.as_str(), "MULTI" | "WATCH") {
                    // Redis will refuse the `EXEC`. Only a misplaced `MULTI` or `WATCH` is forgiven.
                    self.aborted = true;
                }
            }
        }
    }

    pub(super) fn close_transaction(&mut self) {
        self.queued = None;
        self.is_watching = false;
        self.aborted = false;
        self.transaction_bytes.clear();
        self.transaction_replies = 0;
    }

    /// Returns the bytes to send in order to queue the same transaction again. Also returns the
    /// number of replies to expect.
    pub(super) fn replay_transaction(&self) -> (Bytes, usize) {
        (
            Bytes::copy_from_slice(&self.transaction_bytes),
            self.transaction_replies,
        )
    }

    /// Returns `true` if `frame` is a pub/sub message, a subscription confirmation or another push,
    /// rather than an ordinary reply. Also updates the subscription state.
    pub(super) fn consume_push(&mut self, frame: &RespValue) -> bool {
        let subscribed = self.channels > 0 || self.unconfirmed > 0;
        let kind = match frame {
            RespValue::Push(items) => items.first(),
            RespValue::List(items) if subscribed && !self.is_resp3 => items.first(),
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

    fn pass_through(line: &str) -> Handling {
        Handling::PassThrough(command(line))
    }

    fn status(text: &'static str) -> RespValue {
        RespValue::Status(Bytes::from_static(text.as_bytes()))
    }

    fn execute(session: &mut Session, line: &str, reply: &RespValue) -> Handling {
        let command = command(line);
        let handling = session.classify(command.clone());
        session.on_reply(&command, &Bytes::copy_from_slice(line.as_bytes()), reply);
        handling
    }

    #[test]
    fn transaction_is_one_call_at_exec() {
        let mut session = Session::default();
        assert_eq!(
            execute(&mut session, "MULTI", &status("OK")),
            pass_through("MULTI")
        );
        assert_eq!(
            execute(&mut session, "LPUSH a b", &status("QUEUED")),
            pass_through("LPUSH a b")
        );
        assert_eq!(
            session.replay_transaction(),
            (Bytes::from_static(b"MULTILPUSH a b"), 2)
        );
        let executed = execute(
            &mut session,
            "EXEC",
            &RespValue::List(vec![RespValue::Integer(1)]),
        );
        let commands = vec![command("LPUSH a b")];
        let transaction = true;
        assert_eq!(
            executed,
            Handling::Call(RedisRequest {
                commands,
                transaction
            })
        );
        assert!(matches!(
            session.classify(command("LPUSH a b")),
            Handling::Call(_)
        ));
    }

    #[test]
    fn empty_or_aborted_transaction_is_not_a_call() {
        let mut session = Session::default();
        execute(&mut session, "MULTI", &status("OK"));
        assert_eq!(session.classify(command("EXEC")), pass_through("EXEC"));
        execute(
            &mut session,
            "NOSUCH",
            &RespValue::Error(Bytes::from_static(b"ERR unknown")),
        );
        execute(&mut session, "LPUSH a b", &status("QUEUED"));
        assert_eq!(session.classify(command("EXEC")), pass_through("EXEC"));
        execute(&mut session, "DISCARD", &status("OK"));
        assert!(matches!(
            session.classify(command("LPUSH a b")),
            Handling::Call(_)
        ));
    }

    #[test]
    fn distinguishes_pushes_from_replies() {
        let mut session = Session::default();
        let list = |words: &[&'static str], number: Option<i64>| {
            let words = words
                .iter()
                .map(|word| RespValue::Text(Bytes::from_static(word.as_bytes())));
            RespValue::List(words.chain(number.map(RespValue::Integer)).collect())
        };
        assert!(
            !session.consume_push(&list(&["message", "c", "text"], None)),
            "without a subscription, this is an ordinary reply"
        );
        session.on_subscription(&command("SUBSCRIBE c"));
        assert!(session.consume_push(&list(&["subscribe", "c"], Some(1))));
        assert!(session.consume_push(&list(&["message", "c", "text"], None)));
        assert!(!session.consume_push(&list(&["pong", ""], None)));
        session.on_subscription(&command("UNSUBSCRIBE c"));
        assert!(session.consume_push(&list(&["unsubscribe", "c"], Some(0))));
        assert!(!session.consume_push(&list(&["message", "c", "text"], None)));
        let tracked = RespValue::Push(vec![RespValue::Text(Bytes::from_static(b"invalidate"))]);
        assert!(session.consume_push(&tracked));
    }

    #[test]
    fn rejects_a_cluster_client_but_not_a_probe() {
        let mut session = Session::default();
        let is_rejected = |session: &Session, line| {
            matches!(session.classify(command(line)), Handling::Rejected(_))
        };
        assert!(is_rejected(&session, "cluster slots"));
        assert!(is_rejected(&session, "SENTINEL masters"));
        assert!(!is_rejected(&session, "CLUSTER INFO"));
        execute(
            &mut session,
            "CLIENT SETINFO LIB-NAME rueidis",
            &status("OK"),
        );
        assert!(!is_rejected(&session, "CLUSTER SLOTS"));
    }

    #[test]
    fn rejects_monitor_and_client_reply() {
        let session = Session::default();
        assert!(matches!(
            session.classify(command("MONITOR")),
            Handling::Rejected(_)
        ));
        assert!(matches!(
            session.classify(command("CLIENT REPLY OFF")),
            Handling::Rejected(_)
        ));
        assert_eq!(
            session.classify(command("CLIENT SETNAME x")),
            pass_through("CLIENT SETNAME x")
        );
    }
}
