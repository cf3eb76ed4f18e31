//! Parses checkpoint requests. A process sends such a request to report that it has reached a
//! stage.

use rehearsal_core::url::decode;
use rehearsal_manifest::PathStep;
use rehearsal_manifest::lookup::lookup_body;
use serde_json::Value;

/// A parsed checkpoint request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Announcement {
    pub stage: String,
    /// The ID of the job that the process is working on.
    pub job: Option<String>,
    /// The ID of the queue message that the process is working on.
    pub message_id: Option<String>,
}

impl Announcement {
    /// Reads the stage from the path, and the IDs from the JSON body or the query.
    pub(crate) fn parse(path: &str, query: &str, body: &[u8]) -> Self {
        let body = serde_json::from_slice(body).unwrap_or(Value::Null);
        let find = |name: &str| {
            lookup_body(&body, &[PathStep::Member(name.to_owned())])
                .or_else(|| query_parameter(query, name))
        };
        Self {
            stage: decode(path.trim_start_matches('/')),
            job: find("job"),
            message_id: find("message_id"),
        }
    }
}

fn query_parameter(query: &str, name: &str) -> Option<String> {
    query
        .split('&')
        .filter_map(|pair| pair.split_once('='))
        .find(|(key, _)| *key == name)
        .map(|(_, value)| decode(&value.replace('+', " ")))
}
