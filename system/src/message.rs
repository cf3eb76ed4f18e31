//! The body of a queue message, which contains only a job ID.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[derive(Deserialize, Serialize)]
struct Body {
    job_id: Uuid,
}

/// Returns the message body for `job`.
pub(crate) fn body(job: Uuid) -> String {
    serde_json::to_string(&Body { job_id: job }).expect("a UUID is serializable")
}

/// Returns the job ID in a message body.
pub(crate) fn job(body: &str) -> Result<Uuid, serde_json::Error> {
    serde_json::from_str::<Body>(body).map(|body| body.job_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_job_id() {
        let id = Uuid::now_v7();
        assert_eq!(job(&body(id)).unwrap(), id);
    }

    #[test]
    fn rejects_invalid_bodies() {
        let deep = "[".repeat(100_000);
        let bad = [
            "",
            " \n",
            "hello",
            "[]",
            r#"{"job_id":7}"#,
            r#"{"job_id":"\ud800"}"#,
            &deep,
        ];
        for body in bad {
            assert!(job(body).is_err());
        }
    }
}
