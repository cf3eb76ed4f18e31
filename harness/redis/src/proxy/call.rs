//! Redis requests and replies as the proxy records them.

use bytes::Bytes;
use rehearsal_core::boundary::Said;
use rehearsal_manifest::protocol::redis::KeyPattern;
use rehearsal_proxy::call::{Answers, Asks};
use rehearsal_proxy::protocol::{ORDERED, shortened};
use rehearsal_proxy::tap::{Reply, Request};

use super::command::Command;
use super::value::RespValue;
use super::view::QueueEffect;
use super::{describe, subject};

/// One command, or a whole transaction at its `EXEC`. Queued commands have no effect before then.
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
    pub answers: Vec<RespValue>,
    /// The error, if the whole call failed.
    pub error: Option<String>,
    /// The call's effects on queues.
    pub effects: Vec<QueueEffect>,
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
    pub fn effective<'r>(
        &'r self,
        reply: &'r RedisReply,
    ) -> impl Iterator<Item = (&'r Command, &'r RespValue)> {
        let answered = self.commands.iter().zip(&reply.answers);
        answered.filter(|(command, answer)| command.took_effect(answer))
    }
}

impl RedisReply {
    /// Builds the reply to `request`. It has no results if a watched key aborted the transaction.
    pub(super) fn of(request: &RedisRequest, value: RespValue) -> Self {
        if let Some(error) = value.error() {
            return Self::failed(error);
        }
        let answers = match value {
            RespValue::List(items) if request.transaction => items,
            _ if request.transaction => Vec::new(),
            value => vec![value],
        };
        Self {
            answers,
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

    /// Encodes the reply as RESP. Returns `None` unless it is an error, an integer or a status.
    pub(super) fn written(&self) -> Option<Bytes> {
        let line = match (&self.error, self.answers.as_slice()) {
            (Some(error), _) => format!("-{}", error.replace(['\r', '\n'], " ")),
            (None, [RespValue::Integer(number)]) => format!(":{number}"),
            (None, [RespValue::Status(status)]) => format!("+{}", String::from_utf8_lossy(status)),
            _ => return None,
        };
        Some(Bytes::from(format!("{line}\r\n")))
    }
}

/// Returns the reply that a server would send on success, if it can be predicted from the request.
pub(super) fn pretended(request: &RedisRequest) -> Result<RedisReply, String> {
    let [command] = request.commands.as_slice() else {
        return Err("cannot fake a success reply to a transaction".to_owned());
    };
    if request.transaction {
        return Err("cannot fake a success reply to a transaction".to_owned());
    }
    let after = |keys: usize| {
        let items = command.arguments.len().saturating_sub(keys);
        RespValue::Integer(i64::try_from(items).unwrap_or(i64::MAX))
    };
    let answer = match (command.name.as_str(), command.arguments.len()) {
        ("DEL" | "UNLINK", _) => after(0),
        ("HDEL" | "ZREM" | "SREM" | "XDEL" | "SADD" | "LPUSH" | "RPUSH", _) => after(1),
        ("XACK", _) => after(2),
        ("LREM" | "EXPIRE" | "PEXPIRE" | "ZADD", _) => RespValue::Integer(1),
        ("SET", 2) => RespValue::Status(Bytes::from_static(b"OK")),
        (name, _) => return Err(format!("cannot predict the success reply to `{name}`")),
    };
    Ok(RedisReply {
        answers: vec![answer],
        ..RedisReply::default()
    })
}

impl Asks for RedisRequest {
    fn describe(&self) -> String {
        shortened(&describe::request(self))
    }

    fn actions(&self) -> Vec<String> {
        self.commands.iter().map(describe::command).collect()
    }

    fn said(&self) -> Said {
        Said {
            statements: None,
            content: describe::content(self),
        }
    }

    fn is_only(&self, only: &str) -> bool {
        let (name, key) = only.split_once(' ').unwrap_or((only, "*"));
        let key = KeyPattern::parse(key).ok().filter(|_| only.contains(' '));
        let mut commands = self.commands.iter();
        commands.any(|command| subject::is(command, name, key.as_ref()))
    }

    fn refusal(&self, code: &str) -> Result<Reply, String> {
        let code = if code.starts_with(|first: char| first.is_ascii_digit()) {
            format!("ERR {code}")
        } else {
            code.to_owned()
        };
        Ok(Reply::new(RedisReply::failed(format!(
            "{code} {ORDERED} {code}"
        ))))
    }

    fn texts(&self) -> Vec<Bytes> {
        let commands = self.commands.iter();
        commands
            .flat_map(|command| command.arguments.iter().cloned())
            .collect()
    }

    fn pretended(&self) -> Result<Reply, String> {
        pretended(self).map(Reply::new)
    }
}

impl Answers for RedisReply {
    fn describe(&self) -> String {
        describe::reply(self)
    }

    fn content(&self) -> Vec<u8> {
        describe::reply_content(self)
    }

    fn is_success(&self) -> bool {
        self.error.is_none()
    }

    fn took_place(&self) -> bool {
        self.is_success() && !self.answers.is_empty()
    }

    fn wrote(&self, request: &Request) -> bool {
        let Some(request) = request.get::<RedisRequest>() else {
            return false;
        };
        let mut effective = request.effective(self);
        effective.any(|(command, answer)| command.wrote(answer))
    }

    fn effects(&self) -> &[QueueEffect] {
        &self.effects
    }
}
