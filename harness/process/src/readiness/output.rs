//! Checks readiness by waiting for a line of output.

use super::condition::Condition;
use crate::child::Child;

/// Returns a condition that is met when a complete line of output contains `text`.
pub fn output(child: &Child, text: &str) -> Condition {
    let logs = child.logs().clone();
    let text = text.to_owned();
    Condition::new(
        format!("a line of output containing `{text}`"),
        |observed| async move {
            if let Err(error) = logs.line_containing(&text).await {
                observed.record(format!("an error reading the log: {error}"));
                std::future::pending::<()>().await;
            }
        },
    )
}
