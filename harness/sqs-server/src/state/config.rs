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

    /// Returns the queue name in an ARN, if the ARN has this account and region.
    pub(crate) fn queue_name<'a>(&self, arn: &'a str) -> Option<&'a str> {
        arn.strip_prefix("arn:aws:sqs:")?
            .strip_prefix(self.region.as_str())?
            .strip_prefix(':')?
            .strip_prefix(self.account.as_str())?
            .strip_prefix(':')
            .filter(|name| !name.is_empty())
    }
}
