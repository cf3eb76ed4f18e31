//! Reports checkpoints to the test harness. A checkpoint marks a stage that the harness cannot
//! otherwise see, because the stage involves no network call.
//!
//! Does nothing unless `REHEARSE_CHECKPOINT_URL` is set.

use std::time::Duration;

use serde_json::json;
use uuid::Uuid;

/// The request timeout. It is long because a scenario can hold the process at a checkpoint.
const TIMEOUT: Duration = Duration::from_mins(10);

/// A client for the harness's checkpoint endpoint, if one is configured.
pub(crate) struct Checkpoint(Option<(reqwest::Client, String)>);

impl Checkpoint {
    pub(crate) fn from_environment() -> Result<Self, reqwest::Error> {
        match std::env::var("REHEARSE_CHECKPOINT_URL") {
            Ok(url) if !url.is_empty() => {
                let client = crate::http::client(&[], TIMEOUT).build()?;
                Ok(Self(Some((client, url.trim_end_matches('/').to_owned()))))
            }
            _ => Ok(Self(None)),
        }
    }

    /// Reports that a message is about to enter `stage`, and waits until the harness replies.
    pub(crate) async fn reached(&self, stage: &str, job: Option<Uuid>, message_id: &str) {
        let Some((client, url)) = &self.0 else { return };
        let response = client
            .post(format!("{url}/{stage}"))
            .json(&json!({ "job": job, "message_id": message_id }))
            .send()
            .await;
        if let Err(error) = response {
            tracing::warn!("cannot report checkpoint `{stage}`: {error}");
        }
    }
}
