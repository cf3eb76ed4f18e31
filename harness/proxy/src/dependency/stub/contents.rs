//! Message contents for stubs to serve.

use bytes::Bytes;

/// The content of one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StubContent {
    pub bytes: Bytes,
    pub media_type: String,
}

/// Looks up the content of the messages in a rehearsal.
pub trait Contents: Send + Sync + 'static {
    /// Returns the content of the message with this name.
    fn of_message(&self, name: &str) -> Option<StubContent>;

    /// Returns the content of the message with this job ID.
    fn of_job(&self, job: &str) -> Option<StubContent>;
}
