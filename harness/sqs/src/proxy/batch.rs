//! Removes entries from batch requests and reports them as failed.

use bytes::Bytes;
use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::Manifest;
use rehearsal_proxy::call::{Batch, BatchEntry, RefusedEntry, Reply};
use serde_json::{Value, json};

use super::call::is_the_queues_fault;
use super::{SqsReply, SqsRequest, subject};

impl Batch for SqsRequest {
    fn entries(&self, manifest: &Manifest, dependency: &DependencyName) -> Option<Vec<BatchEntry>> {
        let entries = self.body.get("Entries")?.as_array()?.iter();
        let entries = entries.map(|entry| BatchEntry {
            id: id_of(entry).to_owned(),
            candidates: subject::ids(manifest, dependency, entry),
        });
        Some(entries.collect())
    }

    fn body_without(&self, refused: &[RefusedEntry]) -> Bytes {
        let mut body = self.body.clone();
        if let Some(entries) = body.get_mut("Entries").and_then(Value::as_array_mut) {
            entries.retain(|entry| refused.iter().all(|it| it.id != id_of(entry)));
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
        let mut all = reply.body.get("Failed").cloned().unwrap_or(json!([]));
        if let Some(all) = all.as_array_mut() {
            all.extend(refused.iter().map(failure));
        }
        reply.body["Failed"] = all;
        Some(Reply::new(reply))
    }
}

fn id_of(entry: &Value) -> &str {
    entry["Id"].as_str().unwrap_or_default()
}

fn failure(RefusedEntry { id, code }: &RefusedEntry) -> Value {
    json!({
        "Id": id, "Code": code, "SenderFault": !is_the_queues_fault(code),
        "Message": "refused by rehearsal"
    })
}
