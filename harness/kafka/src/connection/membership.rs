//! The requests with which a consumer joins its group, stays in it and leaves it.
//!
//! Kafka has two group protocols. The *classic* one uses `JoinGroup`, `SyncGroup`, `Heartbeat` and
//! `LeaveGroup`. The newer one, KIP-848, uses only `ConsumerGroupHeartbeat`. For both, the proxy
//! records the members and their topics. For the fault `rebalance`, it also changes a heartbeat's
//! reply so that the member gives up its partitions.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_response::Assignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::Decodable;
use rehearsal_manifest::protocol::kafka::Api;
use rehearsal_proxy::intercept::ProxyEvent;

use super::milliseconds;
use crate::call::{KafkaReply, KafkaRequest};
use crate::groups::{GroupProtocol, Member};
use crate::link::{Answer, Link};
use crate::wire::WireError;

/// The broker's default `group.consumer.session.timeout.ms`. With KIP-848, the client has no say.
const CONSUMER_SESSION: Duration = Duration::from_secs(45);
/// The values of `member_epoch` with which a KIP-848 member joins and leaves.
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// Decodes what classic members send to each other. It starts with a version, and later versions
/// only add fields at the end.
fn decode_embedded<T: Decodable + Default>(bytes: &Bytes) -> T {
    T::decode(&mut bytes.slice(bytes.len().min(2)..), 0).unwrap_or_default()
}

/// Makes the call `Subscribe`, which shows that a consumer is ready, unless it would say nothing new.
pub(super) async fn announce(link: &mut Link) -> Result<(), WireError> {
    let cluster = link.cluster();
    let caller = link.caller();
    let queues: BTreeSet<String> = cluster
        .state()
        .readers
        .of(&caller)
        .filter_map(|subscription| cluster.queue_of(subscription))
        .cloned()
        .collect();
    if cluster
        .state()
        .announced
        .get(&caller)
        .is_some_and(|known| known.is_superset(&queues))
    {
        return Ok(());
    }
    let call = KafkaRequest {
        queues: queues.iter().cloned().collect(),
        ..KafkaRequest::new(Api::Subscribe, Vec::new(), None)
    };
    let answer = link.read(call, |state| {
        state.announced.entry(caller).or_default().extend(queues);
        KafkaReply::default()
    });
    match answer.await? {
        Answer::Real(()) => Ok(()),
        Answer::Injected(_) => Err(WireError::closed("the harness refused a subscription")),
    }
}

/// Records the topics of a member. They exist in production, and without them it gets no partition.
async fn subscribe(link: &Link, group: &str, topics: BTreeSet<String>) -> Result<(), WireError> {
    let cluster = link.cluster();
    for topic in &topics {
        cluster
            .state()
            .readers
            .subscribe(&link.client(), group, topic);
    }
    Ok(cluster.create_topics(topics).await?)
}

/// Waits until `member` may join its group.
async fn admit(link: &mut Link, member: &Member) -> Result<(), WireError> {
    let cluster = link.cluster();
    // The broker would read the topics in a classic member's subscription, which have no prefix.
    if cluster
        .state()
        .groups
        .members(&member.group)
        .any(|peer| peer.protocol != member.protocol)
    {
        return Err(WireError::Unsupported(format!(
            "the members of the group `{}` must all have the same `group.protocol`",
            member.group
        )));
    }
    // A restarted process may have to wait for another member's timeout, and time is not skipped
    // while a process starts. Announce it as ready before that wait.
    let is_restart = member
        .caller
        .incarnation()
        .is_some_and(|process| process.start > 1);
    if is_restart
        && cluster
            .state()
            .groups
            .has_peer(&member.group, &member.caller)
    {
        announce(link).await?;
    }
    link.park(cluster.wait_for_handover(&member.caller, &member.group))
        .await
}

/// Passes on the partitions that a member has given up for the fault `rebalance`.
async fn complete_revocation(link: &Link, group: &str, member: &str) -> Result<(), WireError> {
    let cluster = link.cluster();
    if cluster.state().groups.must_revoke(group, member) {
        let caller = &link.caller();
        let receipts = cluster.hand_over(caller, group).await?;
        let reason = format!("the group `{group}` has rebalanced");
        link.context()
            .proxy
            .interceptor
            .on_event(ProxyEvent::Evicted {
                caller,
                reason,
                receipts,
            });
    }
    Ok(())
}

fn remove(link: &Link, group: &str, id: &str) {
    link.cluster().update(|state| {
        state
            .groups
            .remove(|member| member.group == group && member.id == id)
    });
}

/// Handles the `JoinGroup` requests of one connection.
#[derive(Default)]
pub(super) struct Joiner {
    /// The member that the broker has not answered yet.
    unanswered: Option<Member>,
}

impl Joiner {
    pub(super) async fn join(
        &mut self,
        link: &mut Link,
        request: &JoinGroupRequest,
    ) -> Result<(), WireError> {
        let cluster = link.cluster();
        let group = request.group_id.as_str();
        let mut member = Member {
            group: group.to_owned(),
            id: request.member_id.to_string(),
            instance: request.group_instance_id.as_deref().map(str::to_owned),
            caller: link.caller(),
            protocol: GroupProtocol::Classic,
            session_timeout: milliseconds(request.session_timeout_ms),
            // Version 0 has one timeout for both.
            rebalance_timeout: milliseconds(if link.version() == 0 {
                request.session_timeout_ms
            } else {
                request.rebalance_timeout_ms
            }),
            last_seen: cluster.time.now(),
            must_revoke: false,
        };
        if let Some(assignor) = request.protocols.first()
            && &request.protocol_type == "consumer"
        {
            let subscription: ConsumerProtocolSubscription = decode_embedded(&assignor.metadata);
            subscribe(
                link,
                group,
                subscription
                    .topics
                    .iter()
                    .map(ToString::to_string)
                    .collect(),
            )
            .await?;
        }
        complete_revocation(link, group, &member.id).await?;
        admit(link, &member).await?;

        self.unanswered = Some(member.clone());
        let response = link.exchange_with_peers(request, group, &member.id).await?;
        self.unanswered = None;
        match ResponseError::try_from_code(response.error_code) {
            // The broker also waits for a member that has only been given its ID.
            None | Some(ResponseError::MemberIdRequired) => {
                member.id = response.member_id.to_string();
                member.last_seen = cluster.time.now();
                cluster.update(|state| state.groups.join(member));
            }
            Some(ResponseError::UnknownMemberId) => remove(link, group, &member.id),
            Some(_) => {}
        }
        link.respond(&response).await
    }

    /// Removes a member whose client has gone before it learned its ID. The group would wait for
    /// it in real time.
    pub(super) fn clean_up(self, mut link: Link) {
        let Some(mut member) = self.unanswered.filter(|member| member.id.is_empty()) else {
            return;
        };
        tokio::spawn(async move {
            member.id = link
                .receive::<JoinGroupRequest>()
                .await?
                .member_id
                .to_string();
            link.cluster()
                .admin
                .evict(&member)
                .await
                .map_err(WireError::from)
        });
    }
}

pub(super) async fn sync(link: &mut Link, request: &SyncGroupRequest) -> Result<(), WireError> {
    let response = link
        .exchange_with_peers(request, &request.group_id, &request.member_id)
        .await?;
    let assignment: ConsumerProtocolAssignment = decode_embedded(&response.assignment);
    // A member without partitions never fetches, so announce here that it is ready.
    if response.error_code == 0
        && assignment
            .assigned_partitions
            .iter()
            .all(|topic| topic.partitions.is_empty())
    {
        announce(link).await?;
    }
    link.respond(&response).await
}

pub(super) async fn heartbeat(
    link: &mut Link,
    request: &HeartbeatRequest,
) -> Result<(), WireError> {
    let cluster = link.cluster();
    cluster
        .state()
        .groups
        .touch(&request.group_id, &request.member_id, cluster.time.now());
    let mut response = link.exchange(request).await?;
    if response.error_code == ResponseError::UnknownMemberId.code() {
        remove(link, &request.group_id, &request.member_id);
    } else if cluster
        .state()
        .groups
        .must_revoke(&request.group_id, &request.member_id)
    {
        response.error_code = ResponseError::RebalanceInProgress.code();
    }
    link.respond(&response).await
}

pub(super) async fn leave(link: &mut Link, request: &LeaveGroupRequest) -> Result<(), WireError> {
    let response = link.exchange(request).await?;
    for id in request
        .members
        .iter()
        .map(|member| &member.member_id)
        .chain([&request.member_id])
    {
        remove(link, &request.group_id, id);
    }
    link.respond(&response).await
}

/// Handles the only request of KIP-848, which stands for all four of the classic protocol.
pub(super) async fn consumer_heartbeat(
    link: &mut Link,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), WireError> {
    if request
        .subscribed_topic_regex
        .as_ref()
        .is_some_and(|pattern| !pattern.is_empty())
    {
        return Err(WireError::Unsupported(
            "a subscription by pattern needs `group.protocol=classic`".to_owned(),
        ));
    }
    let cluster = link.cluster();
    let group = request.group_id.as_str();
    let mut member = Member {
        group: group.to_owned(),
        id: request.member_id.to_string(),
        instance: request.instance_id.as_deref().map(str::to_owned),
        caller: link.caller(),
        protocol: GroupProtocol::Consumer,
        session_timeout: CONSUMER_SESSION,
        rebalance_timeout: milliseconds(request.rebalance_timeout_ms),
        last_seen: cluster.time.now(),
        must_revoke: false,
    };
    cluster
        .state()
        .groups
        .touch(group, &member.id, member.last_seen);
    let topics = request
        .subscribed_topic_names
        .iter()
        .flatten()
        .map(|topic| topic.to_string())
        .collect();
    subscribe(link, group, topics).await?;
    // A member that reports no partitions has given up those that it had.
    if request.member_epoch == JOIN_EPOCH {
        admit(link, &member).await?;
    } else if request.topic_partitions.as_ref().is_some_and(Vec::is_empty) {
        complete_revocation(link, group, &member.id).await?;
    }

    let mut response = link.exchange(request).await?;
    if response.error_code != 0 {
        return link.respond(&response).await;
    }
    // An empty assignment makes the client give up its partitions.
    if cluster.state().groups.must_revoke(group, &member.id) {
        response.assignment = Some(Assignment::default());
    }
    if request.member_epoch == LEAVE_EPOCH {
        remove(link, group, &member.id);
    } else if request.member_epoch == JOIN_EPOCH {
        // Older clients leave it to the broker to choose their ID.
        member.id = response
            .member_id
            .as_deref()
            .map_or(member.id, str::to_owned);
        member.last_seen = cluster.time.now();
        cluster.update(|state| state.groups.join(member));
    }
    if response
        .assignment
        .as_ref()
        .is_some_and(|assignment| assignment.topic_partitions.is_empty())
    {
        announce(link).await?;
    }
    link.respond(&response).await
}

/// A consumer that assigns its own partitions shows its group only by asking for its offsets.
pub(super) async fn fetch_offsets(
    link: &mut Link,
    request: &OffsetFetchRequest,
) -> Result<(), WireError> {
    let cluster = link.cluster();
    for topic in request.topics.iter().flatten() {
        cluster
            .state()
            .readers
            .subscribe(&link.client(), &request.group_id, &topic.name);
    }
    for group in &request.groups {
        for topic in group.topics.iter().flatten() {
            cluster
                .state()
                .readers
                .subscribe(&link.client(), &group.group_id, &topic.name);
        }
    }
    link.relay(request).await
}
