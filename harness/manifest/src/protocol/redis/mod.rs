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
use crate::protocol::{CallPatternError, ManifestSyntax, Protocol, ProtocolTerms, ReceiveMode};
pub use crate::values::key_pattern::KeyPattern;
use rehearsal_core::normalized::SignaturePattern;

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
}
