//! The content that stubs serve when the system under test fetches a message's data.

use bytes::Bytes;

/// The content of one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StubContent {
    pub bytes: Bytes,
    pub media_type: String,
}

/// Looks up the content of the messages in a rehearsal.
pub trait ContentSource: Send + Sync + 'static {
    /// Returns the content of the message with this name.
    fn for_message(&self, name: &str) -> Option<StubContent>;

    /// Returns the content of the message with this job ID.
    fn for_job(&self, job: &str) -> Option<StubContent>;
}
