//! The server configuration that affects how queues behave. It is saved in the journal, because
//! replaying the journal must use the same values.

use serde::{Deserialize, Serialize};

/// The settings that are fixed while a server runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServerConfig {
    pub(crate) account: String,
    pub(crate) region: String,
    pub(crate) stale_handle_deletes: bool,
    pub(crate) recreate_at_once: bool,
    pub(crate) in_flight_limit: usize,
}

impl ServerConfig {
    /// Returns the ARN of a queue.
    pub(crate) fn arn(&self, name: &str) -> String {
        format!("arn:aws:sqs:{}:{}:{name}", self.region, self.account)
    }
}

/// Returns the queue name in an ARN. An application builds ARNs with its own region and account, so any will do.
pub(super) fn queue_name(arn: &str) -> Option<&str> {
    match arn.split(':').collect::<Vec<_>>()[..] {
        ["arn", _, "sqs", _, _, name] if !name.is_empty() => Some(name),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_arn_can_have_any_region_and_account() {
        assert_eq!(
            queue_name("arn:aws:sqs:eu-west-1:123456789012:dead"),
            Some("dead")
        );
        assert_eq!(
            queue_name("arn:aws-cn:sqs:cn-north-1:1:a.fifo"),
            Some("a.fifo")
        );
        assert_eq!(queue_name("arn:aws:sns:us-east-1:1:dead"), None);
        assert_eq!(queue_name("arn:aws:sqs:us-east-1:1:"), None);
    }
}
