//! The harness's own requests to the broker. Their versions are those of Kafka 2.4, which 4 still has.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{self, ApiKey, RequestHeader};
use kafka_protocol::protocol::Request;
use rehearsal_proxy::intercept::socket::BufferedSocket;
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use crate::groups::Member;
use crate::ledger::Commit;
use crate::names::{Named, Prefix};
use crate::records::Partition;
use crate::wire::{self, WireError, name};

/// A broker that is starting on a busy machine needs a good part of this.
const TIMEOUT: Duration = Duration::from_mins(1);
/// How long the broker may work on one request.
const BROKER_TIMEOUT_MS: i32 = 30_000;
/// Kafka reports that something is not ready yet, but not when it becomes ready.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(5);

#[derive(Debug, thiserror::Error)]
pub(crate) enum AdminError {
    #[error(
        "cannot reach the Kafka broker at {address}: {source}; check that it runs, and that this \
         listener needs neither SASL nor TLS, which are not supported"
    )]
    Unreachable {
        address: SocketAddr,
        source: WireError,
    },
    #[error("the Kafka broker answered {api:?} with the error {error}")]
    Refused { api: ApiKey, error: ResponseError },
    #[error("the Kafka broker did not answer within {TIMEOUT:?}")]
    Silent,
    #[error(
        "the Kafka cluster has {0} brokers, but only one is supported; use `provide: embedded`"
    )]
    SeveralBrokers(usize),
}

/// The `key_type` of `FindCoordinator`.
#[derive(Clone, Copy)]
enum Coordinator {
    Group = 0,
    Transaction = 1,
}

/// A client that sees only the names with one prefix.
pub(crate) struct Admin {
    address: SocketAddr,
    prefix: String,
    connection: Mutex<Option<BufferedSocket>>,
}

/// Returns the first error among `codes`, apart from those that are `expected`.
fn first_error(
    codes: impl IntoIterator<Item = i16>,
    expected: &[ResponseError],
) -> Option<ResponseError> {
    codes
        .into_iter()
        .filter_map(ResponseError::try_from_code)
        .find(|error| !expected.contains(error))
}

impl Admin {
    pub(crate) fn new(address: SocketAddr, prefix: String) -> Self {
        Self {
            address,
            prefix,
            connection: Mutex::default(),
        }
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    async fn round_trip(&self, frame: &[u8]) -> Result<Bytes, WireError> {
        let exchange = async |mut socket: BufferedSocket| {
            socket
                .stream
                .write(frame)
                .await
                .map_err(WireError::closed)?;
            let reply = wire::read_frame(&mut socket, "broker").await?;
            *self.connection.lock().await = Some(socket);
            Ok(reply)
        };
        // The socket is taken out, so that a canceled request cannot leave its reply to the next one.
        let idle = self.connection.lock().await.take();
        // The broker may have restarted since the last request.
        if let Some(socket) = idle
            && let Ok(reply) = exchange(socket).await
        {
            return Ok(reply);
        }
        let stream = TcpStream::connect(self.address)
            .await
            .map_err(WireError::closed)?;
        stream.set_nodelay(true).map_err(WireError::closed)?;
        exchange(BufferedSocket::new(stream)).await
    }

    /// Sends `request` until `check` finds no error in the reply, or one that a retry cannot cure.
    async fn send<R>(
        &self,
        version: i16,
        mut request: R,
        check: fn(&R::Response) -> Option<ResponseError>,
    ) -> Result<R::Response, AdminError>
    where
        R: Request<Response: Named> + Named,
    {
        let api = ApiKey::try_from(R::KEY).expect("every request has a known key");
        let unreachable = |source| AdminError::Unreachable {
            address: self.address,
            source,
        };
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_client_id(Some(name("rehearse")));
        request.rename(Prefix::Add(&self.prefix));
        let frame = wire::encode_request(&header, &request).map_err(unreachable)?;
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        let mut failure = AdminError::Silent;
        while let Ok(reply) = tokio::time::timeout_at(deadline, self.round_trip(&frame)).await {
            let mut response: R::Response = reply
                .and_then(|reply| wire::decode_response(&header, reply))
                .map_err(unreachable)?;
            response.rename(Prefix::Remove(&self.prefix));
            let Some(error) = check(&response) else {
                return Ok(response);
            };
            failure = AdminError::Refused { api, error };
            if !error.is_retriable() && error != ResponseError::ConcurrentTransactions {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Err(failure)
    }

    /// Waits until a broker that the run has started answers. Its port opens before that.
    pub(crate) async fn wait_for_start(&self) -> Result<(), AdminError> {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        while matches!(self.topics().await, Err(AdminError::Unreachable { .. }))
            && tokio::time::Instant::now() < deadline
        {
            tokio::time::sleep(10 * RETRY_PAUSE).await;
        }
        // The broker creates its internal topics at their first use. A client would wait for that
        // in skipped time, and so time out.
        self.find(Coordinator::Group).await?;
        self.find(Coordinator::Transaction).await?;
        self.fence("warm-up").await
    }

    /// Checks that an external cluster is one that the proxy supports.
    pub(crate) async fn check_external(&self) -> Result<(), AdminError> {
        self.topics().await?;
        self.find(Coordinator::Group).await
    }

    async fn find(&self, coordinator: Coordinator) -> Result<(), AdminError> {
        let request = messages::FindCoordinatorRequest::default()
            .with_key(name("warm-up"))
            .with_key_type(coordinator as i8);
        self.send(2, request, |reply| first_error([reply.error_code], &[]))
            .await
            .map(drop)
    }

    async fn topics(&self) -> Result<Vec<messages::TopicName>, AdminError> {
        let request = messages::MetadataRequest::default().with_topics(None);
        let reply = self
            .send(8, request, |reply| {
                reply
                    .brokers
                    .is_empty()
                    .then_some(ResponseError::LeaderNotAvailable)
            })
            .await?;
        if reply.brokers.len() > 1 {
            return Err(AdminError::SeveralBrokers(reply.brokers.len()));
        }
        Ok(reply
            .topics
            .into_iter()
            .filter_map(|topic| topic.name)
            .collect())
    }

    /// Creates each topic with its number of partitions, unless it exists.
    pub(crate) async fn create_topics(&self, topics: &[(String, i32)]) -> Result<(), AdminError> {
        let topics = topics.iter().map(|(topic, partitions)| {
            CreatableTopic::default()
                .with_name(name(topic))
                .with_num_partitions(*partitions)
                .with_replication_factor(1)
        });
        let request = messages::CreateTopicsRequest::default().with_topics(topics.collect());
        let sent = self.send(4, request, |reply| {
            first_error(
                reply.topics.iter().map(|topic| topic.error_code),
                &[ResponseError::TopicAlreadyExists],
            )
        });
        sent.await.map(drop)
    }

    /// Waits until the first `count` partitions of `topic` have a leader.
    pub(crate) async fn wait_for_topic(&self, topic: &str, count: i32) -> Result<(), AdminError> {
        let partitions = (0..count).map(|index| {
            ListOffsetsPartition::default()
                .with_partition_index(index)
                .with_timestamp(-1)
        });
        let topic = ListOffsetsTopic::default()
            .with_name(name(topic))
            .with_partitions(partitions.collect());
        let request = messages::ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![topic]);
        let sent = self.send(5, request, |reply| {
            first_error(
                reply
                    .topics
                    .iter()
                    .flat_map(|topic| &topic.partitions)
                    .map(|partition| partition.error_code),
                &[],
            )
        });
        sent.await.map(drop)
    }

    /// Commits for a group. The broker allows that only while the group has no members.
    pub(crate) async fn commit(&self, commit: &Commit) -> Result<(), AdminError> {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(commit.partition.index)
            .with_committed_offset(commit.offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(name(&commit.partition.topic))
            .with_partitions(vec![partition]);
        let request = messages::OffsetCommitRequest::default()
            .with_group_id(name(&commit.group))
            .with_topics(vec![topic]);
        let sent = self.send(7, request, |reply| {
            first_error(
                reply
                    .topics
                    .iter()
                    .flat_map(|topic| &topic.partitions)
                    .map(|partition| partition.error_code),
                &[],
            )
        });
        sent.await.map(drop)
    }

    /// Appends a batch, and returns its offset.
    pub(crate) async fn produce(
        &self,
        partition: &Partition,
        batch: Bytes,
    ) -> Result<i64, AdminError> {
        let data = PartitionProduceData::default()
            .with_index(partition.index)
            .with_records(Some(batch));
        let topic = TopicProduceData::default()
            .with_name(name(&partition.topic))
            .with_partition_data(vec![data]);
        let request = messages::ProduceRequest::default()
            .with_acks(1)
            .with_timeout_ms(BROKER_TIMEOUT_MS)
            .with_topic_data(vec![topic]);
        let sent = self.send(8, request, |reply| {
            first_error(
                reply
                    .responses
                    .iter()
                    .flat_map(|topic| &topic.partition_responses)
                    .map(|partition| partition.error_code),
                &[],
            )
        });
        let topics = sent.await?.responses;
        let result = topics
            .first()
            .and_then(|topic| topic.partition_responses.first());
        Ok(result.ok_or(AdminError::Silent)?.base_offset)
    }

    /// Removes a member from its group. This works for classic, KIP-848 and static members alike.
    pub(crate) async fn evict(&self, member: &Member) -> Result<(), AdminError> {
        let identity = MemberIdentity::default()
            .with_member_id(name(&member.id))
            .with_group_instance_id(member.instance.as_deref().map(name));
        let request = messages::LeaveGroupRequest::default()
            .with_group_id(name(&member.group))
            .with_members(vec![identity]);
        let sent = self.send(4, request, |reply| {
            first_error(
                [reply.error_code],
                &[
                    ResponseError::UnknownMemberId,
                    ResponseError::GroupIdNotFound,
                ],
            )
        });
        sent.await.map(drop)
    }

    /// Aborts the open transaction with this ID, and locks its producer out.
    pub(crate) async fn fence(&self, transaction: &str) -> Result<(), AdminError> {
        let request = messages::InitProducerIdRequest::default()
            .with_transactional_id(Some(name(transaction)))
            .with_transaction_timeout_ms(BROKER_TIMEOUT_MS);
        self.send(2, request, |reply| first_error([reply.error_code], &[]))
            .await
            .map(drop)
    }

    /// Deletes every topic that has the prefix.
    pub(crate) async fn delete_topics(&self) -> Result<(), AdminError> {
        let request = messages::DeleteTopicsRequest::default()
            .with_topic_names(self.topics().await?)
            .with_timeout_ms(BROKER_TIMEOUT_MS);
        let sent = self.send(3, request, |reply| {
            first_error(
                reply.responses.iter().map(|topic| topic.error_code),
                &[ResponseError::UnknownTopicOrPartition],
            )
        });
        sent.await.map(drop)
    }

    /// Deletes every group that has the prefix. The group of a killed run may still have members.
    /// The broker drops it by itself once their sessions have ended.
    pub(crate) async fn delete_groups(&self) -> Result<(), AdminError> {
        let listed = self
            .send(2, messages::ListGroupsRequest::default(), |reply| {
                first_error([reply.error_code], &[])
            })
            .await?;
        let names = listed.groups.into_iter().map(|group| group.group_id);
        let request = messages::DeleteGroupsRequest::default().with_groups_names(names.collect());
        let sent = self.send(1, request, |reply| {
            first_error(
                reply.results.iter().map(|group| group.error_code),
                &[ResponseError::GroupIdNotFound, ResponseError::NonEmptyGroup],
            )
        });
        sent.await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::Recorder;

    #[tokio::test]
    async fn external_cluster_must_have_one_broker() {
        let (_recorder, admin) = Recorder::start(1).await;
        admin.check_external().await.unwrap();

        let (_recorder, admin) = Recorder::start(3).await;
        let error = admin.check_external().await.unwrap_err();
        assert!(matches!(error, AdminError::SeveralBrokers(3)), "{error}");
    }
}
