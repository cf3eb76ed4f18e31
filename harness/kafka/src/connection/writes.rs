//! The requests that write records or offsets.

use std::time::Instant;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, OffsetCommitRequest,
    OffsetCommitResponse, ProduceRequest, ProduceResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use rehearsal_manifest::protocol::kafka::Api;
use rehearsal_proxy::dependency::Partitioning;

use super::milliseconds;
use crate::call::{KafkaReply, KafkaRequest};
use crate::cluster::{Cluster, Producer, State};
use crate::ledger::Commit;
use crate::link::{Answer, Link};
use crate::readers::Subscription;
use crate::records::{self, Partition, Record};
use crate::wire::WireError;

/// The records of a `Produce` request for one partition.
struct Batch {
    partition: Partition,
    /// The index that the client has chosen, which its reply must have.
    requested: i32,
    records: Vec<Record>,
}

/// Decodes the batches of `request`, and moves them to the partitions that the test needs.
fn place_batches(cluster: &Cluster, request: &mut ProduceRequest) -> Result<Vec<Batch>, WireError> {
    let mut batches = Vec::new();
    for topic in &mut request.topic_data {
        // A transaction has registered its partitions with the broker.
        let is_placed = cluster.partitioning != Partitioning::Natural
            && request.transactional_id.is_none()
            && cluster.config.has_only_groups(&topic.name);
        // A request cannot have two batches for one partition.
        let can_move = topic.partition_data.len() == 1;
        for data in &mut topic.partition_data {
            let requested = data.index;
            let records: Vec<Record> = records::decode(data.records.as_ref())?
                .into_iter()
                .map(|(_, record)| record)
                .collect();
            if is_placed {
                data.records = data.records.as_deref().map(records::without_sequence);
            }
            if is_placed && can_move {
                data.index = cluster.choose_partition(&topic.name, &records);
            }
            batches.push(Batch {
                partition: Partition::new(&topic.name, data.index),
                requested,
                records,
            });
        }
    }
    Ok(batches)
}

/// Handles `Produce`, and adds the records that the broker accepts to the ledger. The reply names
/// the partitions that the client chose, even if `place_batches` has moved the records.
pub(super) async fn produce(link: &mut Link, mut request: ProduceRequest) -> Result<(), WireError> {
    let cluster = link.cluster();
    // The ledger needs the offsets even if the client does not.
    let expects_reply = request.acks != 0;
    if !expects_reply {
        request.acks = 1;
    }
    let batches = place_batches(&cluster, &mut request)?;
    let find = |topic: &str, index| {
        batches
            .iter()
            .find(|batch| batch.partition == Partition::new(topic, index))
    };
    let mut items = Vec::new();
    for Batch {
        partition, records, ..
    } in &batches
    {
        let queue = cluster
            .config
            .queues
            .iter()
            .find(|(_, queue)| queue.topic == partition.topic);
        let queue = queue.map_or(&partition.topic, |(name, _)| name);
        items.extend(
            records
                .iter()
                .map(|record| record.to_item(queue, String::new())),
        );
    }
    let call = KafkaRequest::new(
        Api::Produce,
        items,
        batches
            .first()
            .map(|batch| link.describe(&batch.partition, None)),
    );
    let transaction = request.transactional_id.as_ref().map(|id| id.as_str());
    let apply = |state: &mut State, response: &ProduceResponse| {
        let mut reply = KafkaReply::default();
        for topic in &response.responses {
            for result in &topic.partition_responses {
                if reply.accept(result.error_code)
                    && let Some(batch) = find(&topic.name, result.index)
                {
                    for (offset, record) in (result.base_offset..).zip(&batch.records) {
                        reply.effects.extend(state.ledger.append(
                            &batch.partition,
                            offset,
                            record.clone(),
                            transaction,
                        ));
                    }
                    begin_transaction(state, transaction, cluster.time.now());
                }
            }
        }
        reply
    };
    let mut response = match link.write(call, &request, apply).await? {
        Answer::Real(response) if expects_reply => response,
        Answer::Injected(code) if expects_reply => refuse_produce(&request, code),
        Answer::Real(_) => return Ok(()),
        // A client with `acks=0` reads no reply, so a real broker also closes the connection.
        Answer::Injected(_) => return Err(WireError::closed("a request with `acks=0` has failed")),
    };
    // After an error, `node_endpoints` has the broker's own address, and not that of the proxy.
    response.node_endpoints.clear();
    for topic in &mut response.responses {
        for result in &mut topic.partition_responses {
            result.index =
                find(&topic.name, result.index).map_or(result.index, |batch| batch.requested);
        }
    }
    link.respond(&response).await
}

fn refuse_produce(request: &ProduceRequest, code: i16) -> ProduceResponse {
    let topics = request.topic_data.iter().map(|topic| {
        let results = topic.partition_data.iter().map(|data| {
            PartitionProduceResponse::default()
                .with_index(data.index)
                .with_base_offset(-1)
                .with_error_code(code)
        });
        TopicProduceResponse::default()
            .with_name(topic.name.clone())
            .with_partition_responses(results.collect())
    });
    ProduceResponse::default().with_responses(topics.collect())
}

// `OffsetCommit` and `TxnOffsetCommit` have equal fields in unrelated types.

/// Returns the commits in a request.
macro_rules! commits {
    ($request:expr) => {{
        let mut commits = Vec::new();
        for topic in &$request.topics {
            commits.extend(topic.partitions.iter().map(|entry| Commit {
                group: $request.group_id.to_string(),
                partition: Partition::new(&topic.name, entry.partition_index),
                offset: entry.committed_offset,
            }));
        }
        commits
    }};
}

/// Returns the error code that a response has for a commit.
macro_rules! error_code {
    ($response:expr, $commit:expr) => {
        $response
            .topics
            .iter()
            .filter(|topic| topic.name.as_str() == $commit.partition.topic)
            .flat_map(|topic| &topic.partitions)
            .find(|result| result.partition_index == $commit.partition.index)
            .map_or(ResponseError::UnknownServerError.code(), |result| {
                result.error_code
            })
    };
}

/// Returns the topics of a response that refuses every commit in a request.
macro_rules! refusals {
    ($request:expr, $code:expr, $topic:ty, $partition:ty) => {{
        let topics = $request.topics.iter().map(|topic| {
            let results = topic.partitions.iter().map(|entry| {
                <$partition>::default()
                    .with_partition_index(entry.partition_index)
                    .with_error_code($code)
            });
            <$topic>::default()
                .with_name(topic.name.clone())
                .with_partitions(results.collect())
        });
        topics.collect()
    }};
}

/// Returns the call for `commits`. Its items are the messages that they would finish. Also records
/// each topic and group for which the manifest declares no queue.
fn describe_commits(link: &Link, api: Api, commits: &[Commit]) -> KafkaRequest {
    let cluster = link.cluster();
    let mut state = cluster.state();
    let mut items = Vec::new();
    let mut partition = None;
    for commit in commits {
        let topic = commit.partition.topic.clone();
        if cluster
            .config
            .queue_for(&topic, Some(&commit.group))
            .is_none()
        {
            state.undeclared.insert(Subscription {
                topic,
                group: Some(commit.group.clone()),
            });
        }
        items.extend(state.ledger.preview(commit));
        if !items.is_empty() {
            partition.get_or_insert_with(|| link.describe(&commit.partition, Some(&commit.group)));
        }
    }
    KafkaRequest::new(api, items, partition)
}

pub(super) async fn commit(
    link: &mut Link,
    request: &OffsetCommitRequest,
) -> Result<(), WireError> {
    let cluster = link.cluster();
    let commits = commits!(request);
    let call = describe_commits(link, Api::OffsetCommit, &commits);
    let apply = |state: &mut State, response: &OffsetCommitResponse| {
        let mut reply = KafkaReply::default();
        for commit in &commits {
            if reply.accept(error_code!(response, commit)) {
                reply.effects.extend(state.ledger.commit(commit));
            }
        }
        // The broker counts a commit as a heartbeat.
        state
            .groups
            .touch(&request.group_id, &request.member_id, cluster.time.now());
        reply
    };
    // A commit that finishes no message is not a call, because several clients repeat their last
    // commit every few seconds.
    if call.items.is_empty() {
        link.wait_while_hanging().await?;
        let response = link.exchange(request).await?;
        apply(&mut cluster.state(), &response);
        return link.respond(&response).await;
    }
    let answer = link.write(call, request, apply).await;
    // Record the attempt before `answer?`, because it counts even if the commit has failed.
    for commit in &commits {
        cluster.state().ledger.attempt(commit, &link.caller());
    }
    let response = match answer? {
        Answer::Real(response) => response,
        Answer::Injected(code) => OffsetCommitResponse::default().with_topics(refusals!(
            request,
            code,
            OffsetCommitResponseTopic,
            OffsetCommitResponsePartition
        )),
    };
    link.respond(&response).await
}

pub(super) async fn commit_in_transaction(
    link: &mut Link,
    request: &TxnOffsetCommitRequest,
) -> Result<(), WireError> {
    let cluster = link.cluster();
    let commits = commits!(request);
    let call = describe_commits(link, Api::TxnOffsetCommit, &commits);
    let apply = |state: &mut State, response: &TxnOffsetCommitResponse| {
        let mut reply = KafkaReply::default();
        for commit in &commits {
            if reply.accept(error_code!(response, commit)) {
                state
                    .ledger
                    .commit_in(&request.transactional_id, commit.clone());
                begin_transaction(state, Some(&request.transactional_id), cluster.time.now());
            }
        }
        reply
    };
    let response = match link.write(call, request, apply).await? {
        Answer::Real(response) => response,
        Answer::Injected(code) => TxnOffsetCommitResponse::default().with_topics(refusals!(
            request,
            code,
            TxnOffsetCommitResponseTopic,
            TxnOffsetCommitResponsePartition
        )),
    };
    link.respond(&response).await
}

fn begin_transaction(state: &mut State, id: Option<&str>, now: Instant) {
    if let Some(producer) = id.and_then(|id| state.producers.get_mut(id)) {
        producer.began.get_or_insert(now);
    }
}

pub(super) async fn end_transaction(
    link: &mut Link,
    request: &EndTxnRequest,
) -> Result<(), WireError> {
    let cluster = link.cluster();
    let id = request.transactional_id.as_str();
    let items = cluster.state().ledger.preview_transaction(id);
    let apply = |state: &mut State, response: &EndTxnResponse| {
        let mut reply = KafkaReply::default();
        if reply.accept(response.error_code) {
            reply.effects = state.ledger.end_transaction(id, request.committed);
            if let Some(producer) = state.producers.get_mut(id) {
                producer.began = None;
            }
        }
        reply
    };
    let answer = link
        .write(KafkaRequest::new(Api::EndTxn, items, None), request, apply)
        .await;
    cluster.expect_background_work();
    let response = match answer? {
        Answer::Real(response) => response,
        Answer::Injected(code) => EndTxnResponse::default().with_error_code(code),
    };
    link.respond(&response).await
}

/// A new producer aborts the open transaction of its predecessor.
pub(super) async fn init_producer(
    link: &mut Link,
    request: &InitProducerIdRequest,
) -> Result<(), WireError> {
    let Some(id) = &request.transactional_id else {
        return link.relay(request).await;
    };
    let cluster = link.cluster();
    let turn = cluster.turn.lock().await;
    let response = link.exchange(request).await?;
    let is_aborting = response.error_code == ResponseError::ConcurrentTransactions.code();
    if is_aborting {
        cluster.expect_background_work();
    }
    if is_aborting || response.error_code == 0 {
        let producer = Producer {
            caller: link.caller(),
            timeout: milliseconds(request.transaction_timeout_ms),
            began: None,
        };
        cluster.update(|state| {
            let is_commit = false;
            state.ledger.end_transaction(id, is_commit);
            state.producers.insert(id.to_string(), producer);
        });
    }
    drop(turn);
    link.respond(&response).await
}
