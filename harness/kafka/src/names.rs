//! Adds a rehearsal's prefix to the names of topics, groups and transactions, and removes it again.
//!
//! Only a message that implements [`Named`] can be sent to the broker. That is what keeps a system
//! away from the other data of an external cluster.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    self, metadata_request, offset_fetch_request, offset_fetch_response,
};
use kafka_protocol::protocol::StrBytes;

use crate::wire::name;

/// The `resource_type` of a topic and of a group.
const NAMED_RESOURCES: [i8; 2] = [2, 32];

/// What to do with a prefix.
#[derive(Clone, Copy)]
pub(crate) enum Prefix<'a> {
    Add(&'a str),
    Remove(&'a str),
}

impl Prefix<'_> {
    /// Returns whether a listing from the broker may show `name`.
    fn shows(self, name: &str) -> bool {
        let (Self::Add(prefix) | Self::Remove(prefix)) = self;
        name.starts_with(prefix)
    }
}

/// A message, or a part of one, that may contain names.
pub(crate) trait Named {
    fn rename(&mut self, prefix: Prefix<'_>);
}

impl Named for StrBytes {
    fn rename(&mut self, prefix: Prefix<'_>) {
        match prefix {
            // A field that the message's version lacks is empty, and must stay so.
            _ if self.is_empty() => {}
            Prefix::Add(prefix) => *self = format!("{prefix}{self}").into(),
            Prefix::Remove(prefix) => *self = name(self.strip_prefix(prefix).unwrap_or(self)),
        }
    }
}

impl<T: Named> Named for Option<T> {
    fn rename(&mut self, prefix: Prefix<'_>) {
        if let Some(value) = self {
            value.rename(prefix);
        }
    }
}

impl<T: Named> Named for Vec<T> {
    fn rename(&mut self, prefix: Prefix<'_>) {
        for value in self {
            value.rename(prefix);
        }
    }
}

/// Lists the fields that have names. `topics[name]` is the field `name` of each element of `topics`.
macro_rules! named {
    ($($message:ty { $($field:tt $([$inner:ident])?),* })*) => {
        $(impl Named for $message {
            #[allow(unused_variables, reason = "some messages have no names")]
            fn rename(&mut self, prefix: Prefix<'_>) {
                $(rename_field!(prefix, self.$field $(, $inner)?);)*
            }
        })*
    };
}

macro_rules! rename_field {
    ($prefix:ident, $field:expr) => {
        $field.rename($prefix)
    };
    ($prefix:ident, $list:expr, $inner:ident) => {
        for element in &mut $list {
            element.$inner.rename($prefix);
        }
    };
}

named! {
    messages::GroupId { 0 }
    messages::TopicName { 0 }
    messages::TransactionalId { 0 }

    messages::AddOffsetsToTxnRequest { transactional_id, group_id }
    messages::AddOffsetsToTxnResponse {}
    messages::AddPartitionsToTxnRequest { v3_and_below_transactional_id, v3_and_below_topics[name] }
    messages::AddPartitionsToTxnResponse { results_by_topic_v3_and_below[name] }
    messages::ApiVersionsRequest {}
    messages::ApiVersionsResponse {}
    messages::ConsumerGroupHeartbeatRequest { group_id, subscribed_topic_names }
    messages::ConsumerGroupHeartbeatResponse {}
    messages::CreatePartitionsRequest { topics[name] }
    messages::CreatePartitionsResponse { results[name] }
    messages::CreateTopicsRequest { topics[name] }
    messages::CreateTopicsResponse { topics[name] }
    messages::DescribeClusterRequest {}
    messages::DescribeClusterResponse {}
    messages::DescribeConfigsRequest { resources }
    messages::DescribeConfigsResponse { results[resource_name] }
    messages::DescribeGroupsRequest { groups }
    messages::DescribeGroupsResponse { groups[group_id] }
    messages::EndTxnRequest { transactional_id }
    messages::EndTxnResponse {}
    messages::FetchRequest { topics[topic] }
    messages::FetchResponse { responses[topic] }
    messages::FindCoordinatorRequest { key, coordinator_keys }
    messages::FindCoordinatorResponse { coordinators[key] }
    messages::HeartbeatRequest { group_id }
    messages::HeartbeatResponse {}
    messages::InitProducerIdRequest { transactional_id }
    messages::InitProducerIdResponse {}
    messages::JoinGroupRequest { group_id }
    messages::JoinGroupResponse {}
    messages::LeaveGroupRequest { group_id }
    messages::LeaveGroupResponse {}
    messages::ListGroupsRequest {}
    messages::ListOffsetsRequest { topics[name] }
    messages::ListOffsetsResponse { topics[name] }
    messages::MetadataRequest { topics }
    messages::OffsetCommitRequest { group_id, topics[name] }
    messages::OffsetCommitResponse { topics[name] }
    messages::OffsetForLeaderEpochRequest { topics[topic] }
    messages::OffsetForLeaderEpochResponse { topics[topic] }
    messages::ProduceRequest { transactional_id, topic_data[name] }
    messages::ProduceResponse { responses[name] }
    messages::SyncGroupRequest { group_id }
    messages::SyncGroupResponse {}
    messages::TxnOffsetCommitRequest { transactional_id, group_id, topics[name] }
    messages::TxnOffsetCommitResponse { topics[name] }

    messages::OffsetFetchRequest { group_id, topics, groups }
    messages::OffsetFetchResponse { topics[name], groups }
    metadata_request::MetadataRequestTopic { name }
    offset_fetch_request::OffsetFetchRequestGroup { group_id, topics }
    offset_fetch_request::OffsetFetchRequestTopic { name }
    offset_fetch_request::OffsetFetchRequestTopics { name }
    offset_fetch_response::OffsetFetchResponseGroup { group_id, topics[name] }

    // Only the harness sends these, and in versions without topic IDs.
    messages::DeleteGroupsRequest { groups_names }
    messages::DeleteGroupsResponse {}
    messages::DeleteTopicsRequest { topic_names }
    messages::DeleteTopicsResponse {}
}

impl Named for DescribeConfigsResource {
    fn rename(&mut self, prefix: Prefix<'_>) {
        if NAMED_RESOURCES.contains(&self.resource_type) {
            self.resource_name.rename(prefix);
        }
    }
}

impl Named for messages::MetadataResponse {
    fn rename(&mut self, prefix: Prefix<'_>) {
        self.topics
            .retain(|topic| topic.name.as_ref().is_none_or(|name| prefix.shows(name)));
        rename_field!(prefix, self.topics, name);
    }
}

impl Named for messages::ListGroupsResponse {
    fn rename(&mut self, prefix: Prefix<'_>) {
        self.groups.retain(|group| prefix.shows(&group.group_id));
        rename_field!(prefix, self.groups, group_id);
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

    use super::*;

    #[test]
    fn nested_names_get_the_prefix_and_absent_fields_do_not() {
        let request = |group: &str, topic: &str| {
            let topic =
                offset_fetch_request::OffsetFetchRequestTopics::default().with_name(name(topic));
            let group = offset_fetch_request::OffsetFetchRequestGroup::default()
                .with_group_id(name(group))
                .with_topics(Some(vec![topic]));
            messages::OffsetFetchRequest::default().with_groups(vec![group])
        };
        let mut renamed = request("billing", "payments");
        renamed.rename(Prefix::Add("r1."));
        assert_eq!(renamed, request("r1.billing", "r1.payments"));
    }

    #[test]
    fn metadata_hides_the_topics_of_others() {
        let topic = |text: &str| MetadataResponseTopic::default().with_name(Some(name(text)));
        let topics = ["r1.payments", "r10.payments", "orders"].map(topic);
        let mut response = messages::MetadataResponse::default().with_topics(topics.into());
        response.rename(Prefix::Remove("r1."));
        assert_eq!(response.topics, [topic("payments")]);
    }
}
