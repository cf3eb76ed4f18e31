//! `Fetch`. The broker is asked not to wait for records, and the proxy waits on the clock instead.

use std::time::{Duration, Instant};

use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use rehearsal_manifest::protocol::kafka::Api;

use super::{membership, milliseconds};
use crate::admin::RETRY_PAUSE;
use crate::call::{KafkaReply, KafkaRequest};
use crate::ledger::MessageId;
use crate::link::{Answer, Link};
use crate::records::{self, Partition, Record};
use crate::wire::WireError;

/// How long the broker gets to show a record whose write it has confirmed. It ends a transaction
/// only after its reply.
const MAX_VISIBILITY_DELAY: Duration = Duration::from_secs(5);
const READ_UNCOMMITTED: i8 = 0;

/// Handles the fetches of one connection.
#[derive(Default)]
pub(super) struct Fetcher {
    /// The last fetch that found nothing. A long wait repeats it thousands of times, and the ledger
    /// shows when its reply is out of date.
    idle: Option<(FetchRequest, FetchResponse)>,
}

impl Fetcher {
    pub(super) async fn fetch(
        &mut self,
        link: &mut Link,
        mut request: FetchRequest,
    ) -> Result<(), WireError> {
        let cluster = link.cluster();
        let deadline = cluster.time.now() + milliseconds(request.max_wait_ms);
        request.max_wait_ms = 0;
        // Within a fetch session (KIP-227), a request leaves out the topics that have not changed.
        request.session_id = 0;
        request.session_epoch = -1;
        request.forgotten_topics_data.clear();
        let positions = record_positions(link, &request);
        membership::announce(link).await?;

        let mut changes = cluster.changes();
        let response = loop {
            let response = self.poll(link, &request).await?;
            let is_woken = async {
                tokio::select! {
                    _ = changes.changed() => true,
                    () = cluster.time.sleep_until(deadline) => false,
                }
            };
            if !is_empty(&response) || !link.park(is_woken).await? {
                break response;
            }
        };
        let fetched = fetched_messages(link, &positions, &response, request.isolation_level)?;
        deliver(link, &fetched, response).await
    }

    /// Fetches once, without waiting for new records. Reuses the last empty reply if the request is
    /// the same and the ledger has no records for it. If the ledger has records that the broker
    /// does not show yet, retries for up to `MAX_VISIBILITY_DELAY`.
    async fn poll(
        &mut self,
        link: &mut Link,
        request: &FetchRequest,
    ) -> Result<FetchResponse, WireError> {
        let cluster = link.cluster();
        let has_records = offsets(request).any(|(partition, offset)| {
            cluster.state().ledger.has_records(
                &partition,
                offset,
                request.isolation_level == READ_UNCOMMITTED,
            )
        });
        if let Some((_, response)) = self
            .idle
            .as_ref()
            .filter(|(idle, _)| idle == request && !has_records)
        {
            return Ok(response.clone());
        }
        let _turn = cluster.turn.lock().await;
        let started = Instant::now();
        let mut response = link.exchange(request).await?;
        while has_records && is_empty(&response) && started.elapsed() < MAX_VISIBILITY_DELAY {
            tokio::time::sleep(RETRY_PAUSE).await;
            response = link.exchange(request).await?;
        }
        self.idle = is_empty(&response).then(|| (request.clone(), response.clone()));
        Ok(response)
    }
}

fn offsets(request: &FetchRequest) -> impl Iterator<Item = (Partition, i64)> {
    request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|wanted| {
            (
                Partition::new(&topic.topic, wanted.partition),
                wanted.fetch_offset,
            )
        })
    })
}

fn is_empty(response: &FetchResponse) -> bool {
    let mut partitions = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions);
    response.error_code == 0
        && partitions.all(|data| {
            data.error_code == 0 && data.records.as_deref().unwrap_or_default().is_empty()
        })
}

/// Returns the first message that the request asks for in each partition of a declared queue.
///
/// Also records what the request reveals: undeclared subscriptions, the consumer of each partition,
/// and the messages that this consumer has passed over.
fn record_positions(link: &Link, request: &FetchRequest) -> Vec<MessageId> {
    let cluster = link.cluster();
    let client = link.client();
    let mut state = cluster.state();
    let mut positions = Vec::new();
    for (partition, offset) in offsets(request) {
        let subscription = state
            .readers
            .bind(link.context().id, &client, &partition.topic);
        let Some(queue) = cluster.queue_of(&subscription).cloned() else {
            state.undeclared.insert(subscription);
            continue;
        };
        if let Some(topic) = state.topics.get_mut(&partition.topic) {
            topic.set_consumer(partition.index, &client.caller);
        }
        let position = MessageId {
            queue,
            partition,
            offset,
        };
        state.ledger.skip_to(&position, &client.caller);
        positions.push(position);
    }
    positions
}

/// Returns the records in `response` that the client passes on to its application.
fn fetched_messages(
    link: &Link,
    positions: &[MessageId],
    response: &FetchResponse,
    isolation: i8,
) -> Result<Vec<(MessageId, Record)>, WireError> {
    let mut fetched = Vec::new();
    for topic in &response.responses {
        for data in &topic.partitions {
            let partition = Partition::new(&topic.topic, data.partition_index);
            let Some(position) = positions
                .iter()
                .find(|position| position.partition == partition)
            else {
                continue;
            };
            for (offset, record) in records::decode(data.records.as_ref())? {
                // The broker sends whole batches, including aborted ones.
                let is_hidden = isolation != READ_UNCOMMITTED
                    && link.cluster().state().ledger.is_aborted(&partition, offset);
                if offset >= position.offset && !is_hidden {
                    fetched.push((
                        MessageId {
                            offset,
                            ..position.clone()
                        },
                        record,
                    ));
                }
            }
        }
    }
    Ok(fetched)
}

/// Sends `response` to the client. Only a fetch that has records in `fetched` counts as a call. If
/// a fault injects an error, that error replaces the data of every partition.
async fn deliver(
    link: &mut Link,
    fetched: &[(MessageId, Record)],
    mut response: FetchResponse,
) -> Result<(), WireError> {
    let Some((first, _)) = fetched.first() else {
        return link.respond(&response).await;
    };
    let cluster = link.cluster();
    let caller = link.caller();
    let items = fetched
        .iter()
        .map(|(id, record)| record.to_item(&id.queue, id.to_string()))
        .collect();
    let partition = link.describe(
        &first.partition,
        cluster.config.queues[&first.queue].group.as_deref(),
    );
    let answer = link.read(
        KafkaRequest::new(Api::Fetch, items, Some(partition)),
        |state| {
            let effects = fetched
                .iter()
                .flat_map(|(id, record)| state.ledger.deliver(id, record.clone(), &caller));
            KafkaReply {
                error: None,
                effects: effects.collect(),
            }
        },
    );
    let answer = answer.await;
    for (id, _) in fetched {
        cluster
            .state()
            .ledger
            .end_sending(id, matches!(answer, Ok(Answer::Real(()))));
    }
    if let Answer::Injected(code) = answer? {
        for data in response
            .responses
            .iter_mut()
            .flat_map(|topic| &mut topic.partitions)
        {
            *data = PartitionData::default()
                .with_partition_index(data.partition_index)
                .with_high_watermark(-1)
                .with_error_code(code);
        }
    }
    link.respond(&response).await
}
