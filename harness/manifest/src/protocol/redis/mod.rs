//! Describes Redis for manifests and scenarios.

pub mod commands;
mod config;

pub mod call_pattern;
mod queue;

pub use self::commands::{is_receive, known};
pub use self::config::RedisConfig;

pub use self::queue::{KeyKind, RedisQueue};
use crate::SelectorTarget;
use crate::protocol::config::SERVER_PROVIDE_VALUES;
use crate::protocol::{
    CallPatternError, ManifestSyntax, Protocol, ProtocolMutation, ProtocolTerms, ReceiveMode,
};
pub use crate::values::key_pattern::KeyPattern;
use rehearsal_core::normalized::{Signature, SignaturePattern};

pub const REDIS: &dyn Protocol = &Redis;

struct Redis;

impl Protocol for Redis {
    fn key(&self) -> &'static str {
        "redis"
    }

    fn images(&self) -> &'static [&'static str] {
        &["redis", "valkey"]
    }

    fn terms(&self) -> ProtocolTerms {
        ProtocolTerms {
            title: "Redis",
            call: "a Redis command",
            aliases: &["redis", "cache"],
            transient_error: "LOADING",
            outage_error: "LOADING",
            acknowledgment: Some("XACK"),
        }
    }

    fn syntax(&self) -> ManifestSyntax {
        ManifestSyntax {
            provide_values: SERVER_PROVIDE_VALUES,
            port: Some(6379),
            default_ports: &[("redis", 6379), ("rediss", 6379)],
            patterns: &["command"],
            selector_target: Some(SelectorTarget::Command),
            ..ManifestSyntax::new(&["redis", "rediss"], "redis://127.0.0.1:6379")
        }
    }

    fn parse_pattern(&self, written: &str) -> Option<Result<SignaturePattern, CallPatternError>> {
        call_pattern::are_commands(written).then(|| {
            Ok(SignaturePattern::Commands(call_pattern::parse_commands(
                written,
            )))
        })
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        let is_word = code.bytes().all(|byte| byte.is_ascii_uppercase());
        is_word.then_some(()).ok_or(
            "not a valid Redis error; use the first word of the error, such as LOADING, \
             READONLY, OOM or ERR",
        )
    }

    fn receive_mode(&self) -> Option<ReceiveMode> {
        Some(ReceiveMode::Popped)
    }

    fn mutations(&self, request: &Signature) -> &'static [ProtocolMutation] {
        match request {
            Signature::Commands(commands) if matches!(commands.as_slice(), [one] if can_fake_success(one)) => {
                &[ProtocolMutation::FakeSuccess]
            }
            _ => &[],
        }
    }
}

/// Returns whether the proxy can fake a success reply to a command.
///
/// The listed commands enqueue, remove or acknowledge a job, or update a lease.
fn can_fake_success(command: &str) -> bool {
    const FAKEABLE: [&str; 12] = [
        "DEL", "UNLINK", "HDEL", "ZREM", "SREM", "XDEL", "XACK", "LREM", "LPUSH", "RPUSH", "ZADD",
        "SADD",
    ];
    let name = command.split(' ').next().unwrap_or_default();
    FAKEABLE.contains(&name.to_ascii_uppercase().as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fakes_success_only_for_known_replies() {
        let mutations = |commands: &[&str]| {
            let commands = commands.iter().map(ToString::to_string);
            REDIS.mutations(&Signature::Commands(commands.collect()))
        };
        assert_eq!(mutations(&["XACK jobs"]), [ProtocolMutation::FakeSuccess]);
        assert!(mutations(&["GET jobs"]).is_empty());
        assert!(mutations(&["LREM jobs", "LPUSH dead"]).is_empty());
    }
}
