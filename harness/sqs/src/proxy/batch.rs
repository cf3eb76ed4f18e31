//! Removes entries from batch requests and reports them as failed.

use bytes::Bytes;
use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::Manifest;
use rehearsal_proxy::call::{Batch, BatchEntry, RefusedEntry, Reply};
use serde_json::{Value, json};

use super::call::is_server_error;
use super::{SqsReply, SqsRequest, correlation};

impl Batch for SqsRequest {
    fn entries(&self, manifest: &Manifest, dependency: &DependencyName) -> Option<Vec<BatchEntry>> {
        let entries = self.body.get("Entries")?.as_array()?.iter();
        let entries = entries.map(|entry| BatchEntry {
            id: entry_id(entry).to_owned(),
            candidates: correlation::ids(manifest, dependency, entry),
        });
        Some(entries.collect())
    }

    fn body_without(&self, refused: &[RefusedEntry]) -> Bytes {
        let mut body = self.body.clone();
        if let Some(entries) = body.get_mut("Entries").and_then(Value::as_array_mut) {
            entries.retain(|entry| {
                refused
                    .iter()
                    .all(|refused_entry| refused_entry.id != entry_id(entry))
            });
        }
        Bytes::from(body.to_string())
    }

    fn all_failed(&self, refused: &[RefusedEntry]) -> Reply {
        let failed: Vec<Value> = refused.iter().map(failure).collect();
        Reply::new(SqsReply {
            status: 200,
            error: None,
            body: json!({"Successful": [], "Failed": failed}),
            deletions: Vec::new(),
        })
    }

    fn add_failures(&self, reply: &Reply, refused: &[RefusedEntry]) -> Option<Reply> {
        let mut reply = reply.get::<SqsReply>()?.clone();
        let mut failures = reply.body.get("Failed").cloned().unwrap_or(json!([]));
        if let Some(failures) = failures.as_array_mut() {
            failures.extend(refused.iter().map(failure));
        }
        reply.body["Failed"] = failures;
        Some(Reply::new(reply))
    }
}

fn entry_id(entry: &Value) -> &str {
    entry["Id"].as_str().unwrap_or_default()
}

fn failure(RefusedEntry { id, code }: &RefusedEntry) -> Value {
    json!({
        "Id": id, "Code": code, "SenderFault": !is_server_error(code),
        "Message": "refused by rehearsal"
    })
}
