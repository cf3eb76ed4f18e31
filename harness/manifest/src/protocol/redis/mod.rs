//! Describes Redis for manifests and scenarios.

pub mod commands;
mod config;

mod queue;
pub mod shape;

pub use self::commands::{is_receive, known};
pub use self::config::RedisConfig;

pub use self::queue::{KeyKind, RedisQueue};
use crate::Holder;
use crate::protocol::config::STARTED;
use crate::protocol::{Grammar, Misdeed, NotAShape, Protocol, Receiving, Wording};
pub use crate::values::key_pattern::KeyPattern;
use rehearsal_core::shape::{Asked, Form};

pub const REDIS: &dyn Protocol = &Redis;

struct Redis;

impl Protocol for Redis {
    fn key(&self) -> &'static str {
        "redis"
    }

    fn images(&self) -> &'static [&'static str] {
        &["redis", "valkey"]
    }

    fn wording(&self) -> Wording {
        Wording {
            title: "Redis",
            call: "a Redis command",
            nicknames: &["redis", "cache"],
            passing_error: "LOADING",
            outage_error: "LOADING",
            deletion: Some("XACK"),
        }
    }

    fn grammar(&self) -> Grammar {
        Grammar {
            provisions: STARTED,
            port: Some(6379),
            default_ports: &[("redis", 6379), ("rediss", 6379)],
            patterns: &["command"],
            holder: Some(Holder::Command),
            ..Grammar::new(&["redis", "rediss"], "redis://127.0.0.1:6379")
        }
    }

    fn form(&self, written: &str) -> Option<Result<Form, NotAShape>> {
        shape::are_commands(written).then(|| Ok(Form::Commands(shape::wanted(written))))
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        let is_word = code.bytes().all(|byte| byte.is_ascii_uppercase());
        is_word.then_some(()).ok_or(
            "not a valid Redis error; use the first word of the error, such as LOADING, \
             READONLY, OOM or ERR",
        )
    }

    fn receiving(&self) -> Option<Receiving> {
        Some(Receiving::Popped)
    }

    fn misdeeds(&self, asked: &Asked) -> &'static [Misdeed] {
        match asked {
            Asked::Commands(commands) if matches!(commands.as_slice(), [one] if is_pretended(one)) => {
                &[Misdeed::Pretence]
            }
            _ => &[],
        }
    }
}

/// Returns whether the proxy can fake a success reply to a command.
///
/// The listed commands enqueue, remove or acknowledge a job, or update a lease.
fn is_pretended(command: &str) -> bool {
    const PRETENDED: [&str; 12] = [
        "DEL", "UNLINK", "HDEL", "ZREM", "SREM", "XDEL", "XACK", "LREM", "LPUSH", "RPUSH", "ZADD",
        "SADD",
    ];
    let name = command.split(' ').next().unwrap_or_default();
    PRETENDED.contains(&name.to_ascii_uppercase().as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_of_redis_is_pretended_where_its_answer_is_known() {
        let of = |commands: &[&str]| {
            let commands = commands.iter().map(ToString::to_string);
            REDIS.misdeeds(&Asked::Commands(commands.collect()))
        };
        assert_eq!(of(&["XACK jobs"]), [Misdeed::Pretence]);
        assert!(of(&["GET jobs"]).is_empty());
        assert!(of(&["LREM jobs", "LPUSH dead"]).is_empty());
    }
}
