//! Describes Kafka for manifests and scenarios.

mod clients;
mod config;

pub use self::clients::ClientLibrary;
pub use self::config::{KafkaConfig, KafkaQueue};
use crate::protocol::config::SERVER_PROVIDE_VALUES;
use crate::protocol::{
    Capability, ManifestSyntax, Protocol, ProtocolTerms, QueueOperation, ReceiveMode, Unsupported,
};

pub const KAFKA: &dyn Protocol = &Kafka;
pub const PORT: u16 = 9092;
/// The name under which a record's key appears among its headers.
pub const KEY_ATTRIBUTE: &str = "record-key";
/// Kafka allows 249 characters, of which a rehearsal's prefix takes some.
pub(crate) const MAX_TOPIC_LEN: usize = 170;

/// Stands for the usual retriable error of each API, because clients retry no code for all of them.
const UNAVAILABLE: &str = "UNAVAILABLE";
/// The errors that a scenario can inject, with their codes from Kafka's protocol guide.
const ERRORS: [(&str, i16); 10] = [
    ("UNKNOWN_SERVER_ERROR", -1),
    ("NOT_LEADER_OR_FOLLOWER", 6),
    ("REQUEST_TIMED_OUT", 7),
    ("MESSAGE_TOO_LARGE", 10),
    ("COORDINATOR_NOT_AVAILABLE", 15),
    ("NOT_ENOUGH_REPLICAS", 19),
    ("ILLEGAL_GENERATION", 22),
    ("REBALANCE_IN_PROGRESS", 27),
    ("TOPIC_AUTHORIZATION_FAILED", 29),
    ("PRODUCER_FENCED", 90),
];

/// The requests that count as calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Api {
    Produce,
    /// A fetch that returns records.
    Fetch,
    OffsetCommit,
    TxnOffsetCommit,
    EndTxn,
    /// A consumer's first fetch, or its empty assignment. Kafka has no API of this name.
    Subscribe,
}

impl Api {
    const ALL: [Self; 6] = [
        Self::Produce,
        Self::Fetch,
        Self::OffsetCommit,
        Self::TxnOffsetCommit,
        Self::EndTxn,
        Self::Subscribe,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Produce => "Produce",
            Self::Fetch => "Fetch",
            Self::OffsetCommit => "OffsetCommit",
            Self::TxnOffsetCommit => "TxnOffsetCommit",
            Self::EndTxn => "EndTxn",
            Self::Subscribe => "Subscribe",
        }
    }

    /// Returns the code of the error with this name, if a scenario can inject it.
    pub fn error_code(self, name: &str) -> Option<i16> {
        let name = match self {
            _ if name != UNAVAILABLE => name,
            Self::Produce => "NOT_ENOUGH_REPLICAS",
            Self::Fetch | Self::Subscribe => "NOT_LEADER_OR_FOLLOWER",
            Self::OffsetCommit | Self::TxnOffsetCommit | Self::EndTxn => {
                "COORDINATOR_NOT_AVAILABLE"
            }
        };
        ERRORS
            .iter()
            .find(|(known, _)| *known == name)
            .map(|(_, code)| *code)
    }
}

/// Returns whether the broker accepts `name` after a rehearsal's prefix.
pub fn is_topic_name(name: &str) -> bool {
    (1..=MAX_TOPIC_LEN).contains(&name.len())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

struct Kafka;

impl Protocol for Kafka {
    fn key(&self) -> &'static str {
        "kafka"
    }

    fn images(&self) -> &'static [&'static str] {
        &["kafka", "redpanda"]
    }

    fn terms(&self) -> ProtocolTerms {
        ProtocolTerms {
            title: "Kafka",
            call: "a Kafka request",
            aliases: &["kafka"],
            transient_error: UNAVAILABLE,
            outage_error: UNAVAILABLE,
            acknowledgment: Some(Api::OffsetCommit.name()),
        }
    }

    fn syntax(&self) -> ManifestSyntax {
        ManifestSyntax {
            provide_values: SERVER_PROVIDE_VALUES,
            port: Some(PORT),
            default_ports: &[("kafka", PORT)],
            ..ManifestSyntax::new(&["kafka"], "kafka://127.0.0.1:9092")
        }
    }

    fn actions(&self) -> Vec<&'static str> {
        Api::ALL.map(Api::name).into()
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        Api::Produce
            .error_code(code)
            .map(drop)
            .ok_or("not a known Kafka error; use a name such as UNAVAILABLE or MESSAGE_TOO_LARGE")
    }

    fn check_duplication(&self, action: Option<&str>) -> Result<(), Unsupported> {
        if action.is_none_or(|action| action == Api::Produce.name()) {
            return Ok(());
        }
        Err(Unsupported {
            reason: "`Produce` is the only Kafka request that can be duplicated",
            help: Some("to cause a redelivery, kill the consumer before its `OffsetCommit`"),
        })
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[
            Capability::ErrorCode,
            Capability::ListedErrorCode,
            Capability::StopServer,
        ]
    }

    fn receive_mode(&self) -> Option<ReceiveMode> {
        Some(ReceiveMode::Assigned)
    }

    fn queue_operation(&self, action: &str) -> Option<QueueOperation> {
        match Api::ALL.into_iter().find(|api| api.name() == action)? {
            Api::Produce => Some(QueueOperation::Send),
            Api::Fetch => Some(QueueOperation::Receive),
            Api::OffsetCommit => Some(QueueOperation::Delete),
            Api::TxnOffsetCommit | Api::EndTxn | Api::Subscribe => None,
        }
    }
}
