//! Redis requests and replies as the proxy records them.

use bytes::Bytes;
use rehearsal_core::call::Payload;
use rehearsal_core::redact::Redactor;
use rehearsal_manifest::protocol::redis::KeyPattern;
use rehearsal_proxy::call::{PollKind, ProtocolRequest, ProtocolResponse};
use rehearsal_proxy::intercept::{Reply, Request};
use rehearsal_proxy::protocol::{INJECTED_ERROR_TEXT, truncate_line};

use super::command::Command;
use super::value::RespValue;
use super::view::QueueEffect;
use super::{correlation, describe};

/// One command, or a whole transaction. A transaction is reported as one call when the client sends
/// `EXEC`, because queued commands have no effect before then.
#[derive(Clone, Debug, PartialEq)]
pub struct RedisRequest {
    /// The commands that this call executes, in order. Never empty.
    pub commands: Vec<Command>,
    /// Whether the call is the `EXEC` of a transaction.
    pub transaction: bool,
}

/// The server's reply to a call.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RedisReply {
    /// The result of each command, in order. Empty if nothing was executed.
    pub results: Vec<RespValue>,
    /// The error, if the whole call failed.
    pub error: Option<String>,
    /// The changes that the call made to queues.
    pub effects: Vec<QueueEffect>,
    /// Whether the call ran a script. A script's result does not show whether it wrote anything.
    pub ran_script: bool,
}

impl RedisRequest {
    /// Creates a request for one command outside a transaction.
    pub fn single(command: Command) -> Self {
        Self {
            commands: vec![command],
            transaction: false,
        }
    }

    /// Returns the commands that took effect, each with its result.
    pub fn effective_commands<'r>(
        &'r self,
        reply: &'r RedisReply,
    ) -> impl Iterator<Item = (&'r Command, &'r RespValue)> {
        let pairs = self.commands.iter().zip(&reply.results);
        pairs.filter(|(command, result)| command.took_effect(result))
    }
}

impl RedisReply {
    /// Builds the reply to `request`. If a transaction was aborted because a key under `WATCH`
    /// changed, the reply has no results.
    pub(super) fn from_value(request: &RedisRequest, value: RespValue) -> Self {
        let has_script = request.commands.iter().any(Command::is_script);
        if let Some(error) = value.error() {
            // Redis does not undo the writes of a script that fails halfway.
            let ran_script = has_script && !error.starts_with("NOSCRIPT");
            return Self {
                ran_script,
                ..Self::failed(error)
            };
        }
        let results = match value {
            RespValue::List(items) if request.transaction => items,
            _ if request.transaction => Vec::new(),
            value => vec![value],
        };
        Self {
            results,
            ran_script: has_script,
            ..Self::default()
        }
    }

    /// Creates an error reply. `error` must start with the error code.
    pub fn failed(error: impl Into<String>) -> Self {
        Self {
            error: Some(error.into()),
            ..Self::default()
        }
    }

    /// Encodes the reply as RESP. Returns `None` unless the reply is an error, an integer or a
    /// simple string such as `OK`.
    pub(super) fn encode(&self) -> Option<Bytes> {
        let line = match (&self.error, self.results.as_slice()) {
            (Some(error), _) => format!("-{}", error.replace(['\r', '\n'], " ")),
            (None, [RespValue::Integer(number)]) => format!(":{number}"),
            (None, [RespValue::Status(status)]) => format!("+{}", String::from_utf8_lossy(status)),
            _ => return None,
        };
        Some(Bytes::from(format!("{line}\r\n")))
    }
}

impl ProtocolRequest for RedisRequest {
    fn poll_kind(&self) -> PollKind {
        if self.commands.iter().any(Command::is_script) {
            PollKind::Script
        } else {
            PollKind::Request
        }
    }

    fn takes_permanent_lock(&self) -> bool {
        self.commands
            .iter()
            .any(|command| match (&*command.name, &command.arguments[..]) {
                ("SET", [_, _, option]) => option.eq_ignore_ascii_case(b"NX"),
                (name, _) => name == "SETNX",
            })
    }

    fn describe(&self) -> String {
        truncate_line(&describe::request(self))
    }

    fn actions(&self) -> Vec<String> {
        self.commands.iter().map(describe::command).collect()
    }

    fn register_sensitive(&self, redactor: &Redactor) {
        for command in &self.commands {
            let text = String::from_utf8_lossy;
            match (&*command.name, &command.arguments[..]) {
                // Options and IDs come before the fields of a stream entry.
                ("HSET" | "HMSET" | "HSETNX" | "XADD", [_, fields @ ..]) => {
                    for [field, value] in fields.as_rchunks().1 {
                        redactor.observe_field(&text(field), &text(value));
                    }
                }
                ("SET" | "SETNX" | "GETSET", [key, value, ..])
                | ("SETEX" | "PSETEX", [key, _, value]) => {
                    let key = text(key);
                    redactor
                        .observe_field(key.rsplit(':').next().unwrap_or_default(), &text(value));
                }
                _ => {}
            }
        }
    }

    fn payload(&self) -> Payload {
        Payload {
            statements: None,
            content: describe::content(self),
        }
    }

    fn matches_filter(&self, filter: &str) -> bool {
        let (name, key) = filter.split_once(' ').unwrap_or((filter, "*"));
        let key = KeyPattern::parse(key).ok().filter(|_| filter.contains(' '));
        let mut commands = self.commands.iter();
        commands.any(|command| correlation::command_matches(command, name, key.as_ref()))
    }

    fn error_reply(&self, code: &str) -> Result<Reply, String> {
        let code = if code.starts_with(|first: char| first.is_ascii_digit()) {
            format!("ERR {code}")
        } else {
            code.to_owned()
        };
        Ok(Reply::new(RedisReply::failed(format!(
            "{code} {INJECTED_ERROR_TEXT} {code}"
        ))))
    }

    fn searchable_texts(&self) -> Vec<Bytes> {
        let commands = self.commands.iter();
        commands
            .flat_map(|command| command.arguments.iter().cloned())
            .collect()
    }
}

impl ProtocolResponse for RedisReply {
    fn describe(&self) -> String {
        describe::reply(self)
    }

    fn content(&self) -> Vec<u8> {
        describe::reply_content(self)
    }

    fn is_success(&self) -> bool {
        self.error.is_none()
    }

    fn asks_to_resend(&self) -> bool {
        self.error
            .as_ref()
            .is_some_and(|error| error.starts_with("NOSCRIPT"))
    }

    fn took_effect(&self) -> bool {
        self.is_success() && !self.results.is_empty()
    }

    fn is_empty(&self) -> bool {
        fn is_empty(value: &RespValue) -> bool {
            match value {
                RespValue::Null | RespValue::Integer(0) => true,
                RespValue::List(values) => values.iter().all(is_empty),
                RespValue::Map(entries) => entries.is_empty(),
                _ => false,
            }
        }
        self.results.iter().all(is_empty)
    }

    fn wrote(&self, request: &Request) -> bool {
        let Some(request) = request.get::<RedisRequest>() else {
            return false;
        };
        let mut effective_commands = request.effective_commands(self);
        effective_commands.any(|(command, result)| command.wrote(result))
    }

    fn effects(&self) -> &[QueueEffect] {
        &self.effects
    }

    fn ran_server_code(&self) -> bool {
        self.ran_script
    }
}
