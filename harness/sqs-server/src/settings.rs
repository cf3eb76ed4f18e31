//! The queue attributes that a client can set, with their defaults and valid ranges.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::api_error::{ApiError, ErrorCode};

/// SQS allows a visibility timeout of 12 hours.
pub(crate) const MAX_VISIBILITY_SECONDS: u32 = 43_200;

/// The configurable attributes of a queue. Durations are in seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) delay: u32,
    pub(crate) max_size: u32,
    pub(crate) retention: u32,
    pub(crate) wait: u32,
    pub(crate) visibility: u32,
    pub(crate) policy: Option<String>,
    pub(crate) redrive: Option<Redrive>,
    pub(crate) redrive_allow: Option<RedriveAllow>,
    #[serde(default)]
    pub(crate) fifo: Option<FifoSettings>,
    kms_key: Option<String>,
    kms_reuse: u32,
    managed_encryption: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            delay: 0,
            max_size: 1_048_576,
            retention: 345_600,
            wait: 0,
            visibility: 30,
            policy: None,
            redrive: None,
            redrive_allow: None,
            fifo: None,
            kms_key: None,
            kms_reuse: 300,
            managed_encryption: true,
        }
    }
}

/// The attributes that only FIFO queues have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FifoSettings {
    /// `ContentBasedDeduplication`: whether a message without a deduplication ID uses a hash of its
    /// body instead.
    pub(crate) content_based: bool,
    /// `DeduplicationScope`: whether deduplication IDs are compared only within a message group.
    pub(crate) scope_is_group: bool,
    /// `FifoThroughputLimit`: this server does not enforce the limit, but checks that it is
    /// consistent with `DeduplicationScope`.
    limit_is_per_group: bool,
}

/// `RedrivePolicy`: the dead-letter queue for messages that were received too often.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Redrive {
    pub(crate) dead_letter_target_arn: String,
    pub(crate) max_receive_count: u32,
}

/// `RedriveAllowPolicy`: the source queues that may use this queue for dead letters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RedriveAllow {
    pub(crate) redrive_permission: Permission,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) source_queue_arns: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Permission {
    AllowAll,
    DenyAll,
    ByQueue,
}

/// The attribute names that `GetQueueAttributes` supports for every queue.
pub(crate) const ATTRIBUTE_NAMES: [&str; 17] = [
    "ApproximateNumberOfMessages",
    "ApproximateNumberOfMessagesDelayed",
    "ApproximateNumberOfMessagesNotVisible",
    "CreatedTimestamp",
    "DelaySeconds",
    "KmsDataKeyReusePeriodSeconds",
    "KmsMasterKeyId",
    "LastModifiedTimestamp",
    "MaximumMessageSize",
    "MessageRetentionPeriod",
    "Policy",
    "QueueArn",
    "ReceiveMessageWaitTimeSeconds",
    "RedriveAllowPolicy",
    "RedrivePolicy",
    "SqsManagedSseEnabled",
    "VisibilityTimeout",
];

/// The attribute names that only FIFO queues have.
pub(crate) const FIFO_ATTRIBUTE_NAMES: [&str; 4] = [
    "ContentBasedDeduplication",
    "DeduplicationScope",
    "FifoQueue",
    "FifoThroughputLimit",
];

impl Settings {
    /// Returns the default settings for a standard or FIFO queue.
    pub(crate) fn defaults(fifo: bool) -> Self {
        Self {
            fifo: fifo.then(FifoSettings::default),
            ..Self::default()
        }
    }

    /// Returns how long a message is kept after it was sent.
    pub(crate) fn retention(&self) -> Duration {
        Duration::from_secs(u64::from(self.retention))
    }

    /// Returns a copy with the given attributes applied, or an error if any of them is invalid.
    pub(crate) fn with(&self, attributes: &BTreeMap<String, String>) -> Result<Self, ApiError> {
        let mut settings = self.clone();
        for (name, value) in attributes {
            settings.set(name, value)?;
        }
        if settings
            .fifo
            .is_some_and(|fifo| fifo.limit_is_per_group && !fifo.scope_is_group)
        {
            return Err(ApiError::new(
                ErrorCode::InvalidAttributeValue,
                "The FifoThroughputLimit attribute can be set to perMessageGroupId only when the DeduplicationScope attribute is set to messageGroup.",
            ));
        }
        Ok(settings)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), ApiError> {
        if let (Some(fifo), true) = (&mut self.fifo, FIFO_ATTRIBUTE_NAMES.contains(&name)) {
            return fifo.set(name, value);
        }
        match name {
            "DelaySeconds" => self.delay = number(name, value, 0..=900)?,
            "MaximumMessageSize" => self.max_size = number(name, value, 1_024..=1_048_576)?,
            "MessageRetentionPeriod" => self.retention = number(name, value, 60..=1_209_600)?,
            "ReceiveMessageWaitTimeSeconds" => self.wait = number(name, value, 0..=20)?,
            "VisibilityTimeout" => {
                self.visibility = number(name, value, 0..=MAX_VISIBILITY_SECONDS)?;
            }
            "KmsDataKeyReusePeriodSeconds" => self.kms_reuse = number(name, value, 60..=86_400)?,
            "KmsMasterKeyId" => self.kms_key = non_empty(value),
            "SqsManagedSseEnabled" => self.managed_encryption = flag(name, value)?,
            "Policy" => {
                self.policy = non_empty(value);
                let object = serde_json::from_str::<serde_json::Map<_, _>>(value);
                if self.policy.is_some() && object.is_err() {
                    return Err(invalid(name, "it must be a JSON object"));
                }
            }
            "RedrivePolicy" => self.redrive = redrive(value)?,
            "RedriveAllowPolicy" => self.redrive_allow = redrive_allow(value)?,
            _ => {
                return Err(ApiError::new(
                    ErrorCode::InvalidAttributeName,
                    format!("Unknown Attribute {name}."),
                ));
            }
        }
        Ok(())
    }

    /// Returns the value of an attribute, if it is set.
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        let json = |value: Result<String, _>| value.ok();
        if FIFO_ATTRIBUTE_NAMES.contains(&name) {
            return self.fifo.map(|fifo| fifo.get(name));
        }
        match name {
            "DelaySeconds" => Some(self.delay.to_string()),
            "MaximumMessageSize" => Some(self.max_size.to_string()),
            "MessageRetentionPeriod" => Some(self.retention.to_string()),
            "ReceiveMessageWaitTimeSeconds" => Some(self.wait.to_string()),
            "VisibilityTimeout" => Some(self.visibility.to_string()),
            "KmsMasterKeyId" => self.kms_key.clone(),
            "KmsDataKeyReusePeriodSeconds" => {
                self.kms_key.as_ref().map(|_| self.kms_reuse.to_string())
            }
            "SqsManagedSseEnabled" => {
                Some((self.managed_encryption && self.kms_key.is_none()).to_string())
            }
            "Policy" => self.policy.clone(),
            "RedrivePolicy" => self
                .redrive
                .as_ref()
                .and_then(|redrive| json(serde_json::to_string(redrive))),
            "RedriveAllowPolicy" => self
                .redrive_allow
                .as_ref()
                .and_then(|allow| json(serde_json::to_string(allow))),
            _ => None,
        }
    }
}

fn non_empty(value: &str) -> Option<String> {
    (!value.is_empty()).then(|| value.to_owned())
}

fn number(name: &str, value: &str, range: RangeInclusive<u32>) -> Result<u32, ApiError> {
    value
        .parse()
        .ok()
        .filter(|number| range.contains(number))
        .ok_or_else(|| {
            invalid(
                name,
                &format!(
                    "it must be a whole number from {} to {}, not {value}",
                    range.start(),
                    range.end()
                ),
            )
        })
}

fn invalid(name: &str, reason: &str) -> ApiError {
    ApiError::new(
        ErrorCode::InvalidAttributeValue,
        format!("Invalid value for the parameter {name}: {reason}."),
    )
}

fn flag(name: &str, value: &str) -> Result<bool, ApiError> {
    match value.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        _ => Err(invalid(name, "it must be true or false")),
    }
}

impl FifoSettings {
    fn set(&mut self, name: &str, value: &str) -> Result<(), ApiError> {
        match (name, value) {
            ("ContentBasedDeduplication", _) => self.content_based = flag(name, value)?,
            ("DeduplicationScope", "queue") => self.scope_is_group = false,
            ("DeduplicationScope", "messageGroup") => self.scope_is_group = true,
            ("FifoThroughputLimit", "perQueue") => self.limit_is_per_group = false,
            ("FifoThroughputLimit", "perMessageGroupId") => self.limit_is_per_group = true,
            ("DeduplicationScope", _) => {
                return Err(invalid(name, "it must be queue or messageGroup"));
            }
            ("FifoThroughputLimit", _) => {
                return Err(invalid(name, "it must be perQueue or perMessageGroupId"));
            }
            // The only remaining attribute is `FifoQueue`, which must stay `true`.
            _ if flag(name, value)? => {}
            _ => return Err(invalid(name, "the type of a queue cannot be changed")),
        }
        Ok(())
    }

    fn get(self, name: &str) -> String {
        let value = match name {
            "ContentBasedDeduplication" if !self.content_based => "false",
            "DeduplicationScope" if self.scope_is_group => "messageGroup",
            "DeduplicationScope" => "queue",
            "FifoThroughputLimit" if self.limit_is_per_group => "perMessageGroupId",
            "FifoThroughputLimit" => "perQueue",
            _ => "true",
        };
        value.to_owned()
    }
}

fn redrive(value: &str) -> Result<Option<Redrive>, ApiError> {
    /// The receive count. Clients send it as either a number or a string.
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Count {
        Number(u32),
        Text(String),
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct RawPolicy {
        dead_letter_target_arn: Option<String>,
        max_receive_count: Option<Count>,
    }
    if value.is_empty() {
        return Ok(None);
    }
    let invalid_policy = |reason: &str| ApiError::invalid_value(value, "RedrivePolicy", reason);
    let raw: RawPolicy = serde_json::from_str(value)
        .map_err(|_| invalid_policy("Redrive policy is not a valid JSON map."))?;
    let dead_letter_target_arn = raw.dead_letter_target_arn.ok_or_else(|| {
        invalid_policy("Redrive policy does not contain mandatory attribute: deadLetterTargetArn.")
    })?;
    let max_receive_count = match raw.max_receive_count {
        None => {
            return Err(invalid_policy(
                "Redrive policy does not contain mandatory attribute: maxReceiveCount.",
            ));
        }
        Some(Count::Number(count)) => Some(count),
        Some(Count::Text(text)) => text.parse().ok(),
    }
    .filter(|count| (1..=1_000).contains(count))
    .ok_or_else(|| {
        invalid_policy(
            "Invalid value for maxReceiveCount: valid values are from 1 to 1000, both inclusive.",
        )
    })?;
    Ok(Some(Redrive {
        dead_letter_target_arn,
        max_receive_count,
    }))
}

fn redrive_allow(value: &str) -> Result<Option<RedriveAllow>, ApiError> {
    if value.is_empty() {
        return Ok(None);
    }
    let invalid_policy =
        |reason: &str| ApiError::invalid_value(value, "RedriveAllowPolicy", reason);
    let allow: RedriveAllow = serde_json::from_str(value).map_err(|_| {
        invalid_policy("It must be a JSON map with redrivePermission (allowAll, denyAll or byQueue) and, for byQueue, sourceQueueArns.")
    })?;
    let listed = allow.source_queue_arns.len();
    match allow.redrive_permission {
        Permission::ByQueue if !(1..=10).contains(&listed) => {
            Err(invalid_policy("byQueue needs 1 to 10 sourceQueueArns."))
        }
        Permission::AllowAll | Permission::DenyAll if listed > 0 => Err(invalid_policy(
            "sourceQueueArns is allowed with byQueue only.",
        )),
        _ => Ok(Some(allow)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(name: &str, value: &str) -> Result<Settings, ApiError> {
        Settings::default().with(&BTreeMap::from([(name.to_owned(), value.to_owned())]))
    }

    #[test]
    fn enforces_attribute_ranges() {
        for (name, low, high) in [
            ("DelaySeconds", 0, 900),
            ("MaximumMessageSize", 1_024, 1_048_576),
            ("MessageRetentionPeriod", 60, 1_209_600),
            ("ReceiveMessageWaitTimeSeconds", 0, 20),
            ("VisibilityTimeout", 0, 43_200),
            ("KmsDataKeyReusePeriodSeconds", 60, 86_400),
        ] {
            assert!(set(name, &i64::to_string(&low)).is_ok(), "{name} {low}");
            assert!(set(name, &i64::to_string(&high)).is_ok(), "{name} {high}");
            for bad in [(low - 1).to_string(), (high + 1).to_string(), "x".into()] {
                let error = set(name, &bad).unwrap_err();
                assert_eq!(error.code, ErrorCode::InvalidAttributeValue, "{name} {bad}");
            }
        }
    }

    #[test]
    fn normalizes_redrive_count_to_number() {
        let policy = r#"{"maxReceiveCount":"3","deadLetterTargetArn":"arn:x"}"#;
        assert_eq!(
            set("RedrivePolicy", policy).unwrap().get("RedrivePolicy"),
            Some(r#"{"deadLetterTargetArn":"arn:x","maxReceiveCount":3}"#.to_owned())
        );
    }

    #[test]
    fn rejects_invalid_redrive_policy() {
        for bad in [
            "[]",
            "{}",
            r#"{"deadLetterTargetArn":"a"}"#,
            r#"{"deadLetterTargetArn":"a","maxReceiveCount":0}"#,
            r#"{"deadLetterTargetArn":"a","maxReceiveCount":1001}"#,
        ] {
            assert!(set("RedrivePolicy", bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn standard_queue_rejects_unknown_attributes() {
        for name in FIFO_ATTRIBUTE_NAMES
            .into_iter()
            .chain(["QueueArn", "Nonsense"])
        {
            for value in ["true", "false"] {
                let error = set(name, value).unwrap_err();
                assert_eq!(error.code, ErrorCode::InvalidAttributeName, "{name}");
            }
        }
    }

    #[test]
    fn per_group_limit_requires_group_scope() {
        let fifo = Settings {
            fifo: Some(FifoSettings::default()),
            ..Settings::default()
        };
        let with = |pairs: &[(&str, &str)]| {
            let pairs = pairs
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            fifo.with(&pairs.collect())
        };
        let per_group = ("FifoThroughputLimit", "perMessageGroupId");
        let error = with(&[per_group]).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidAttributeValue);
        let high = with(&[("DeduplicationScope", "messageGroup"), per_group]).unwrap();
        assert_eq!(
            high.get("FifoThroughputLimit").unwrap(),
            "perMessageGroupId"
        );
        for (name, value) in [
            ("FifoQueue", "false"),
            ("DeduplicationScope", "all"),
            ("FifoThroughputLimit", "none"),
            ("ContentBasedDeduplication", "yes"),
        ] {
            let error = with(&[(name, value)]).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidAttributeValue, "{name}");
        }
        assert!(with(&[("FifoQueue", "true")]).is_ok());
    }
}
