//! A read-only view of the history.

use serde_json::Value;

/// One event that the harness observed or caused. It corresponds to one line of `history.jsonl`.
///
/// ```no_run
/// # async fn example(rehearsal: &mut rehearsal::Rehearsal) {
/// let history = rehearsal.history().await;
/// let deliveries = history
///     .iter()
///     .filter(|entry| entry.event() == "delivered" && entry.message() == Some("M1"));
/// assert_eq!(deliveries.count(), 2);
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct HistoryEntry(Value);

impl HistoryEntry {
    pub(super) fn new(json: Value) -> Self {
        Self(json)
    }

    /// Returns the kind of event, such as `delivered`, `deleted`, `stage` or `exited`.
    pub fn event(&self) -> &str {
        self.0["event"].as_str().unwrap_or_default()
    }

    /// Returns the message, such as `M1`, if the event has a `message` field.
    pub fn message(&self) -> Option<&str> {
        self.0["message"].as_str()
    }

    /// Returns the stage, if the event has a `stage` field.
    pub fn stage(&self) -> Option<&str> {
        self.0["stage"].as_str()
    }

    /// Returns the entry as JSON. The `seq` field is the entry's one-based position in the history.
    /// The `at_us` field is the number of microseconds since the rehearsal started.
    pub fn json(&self) -> &Value {
        &self.0
    }
}
