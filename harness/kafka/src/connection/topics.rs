//! The requests about topics and brokers. Every address in a reply becomes that of the proxy.

use std::collections::BTreeSet;

use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DescribeClusterRequest, FindCoordinatorRequest,
    MetadataRequest,
};
use kafka_protocol::protocol::StrBytes;
use rehearsal_manifest::protocol::kafka::is_topic_name;

use crate::link::Link;
use crate::wire::WireError;

fn redirect(link: &Link, host: &mut StrBytes, port: &mut i32) {
    // The host is empty after an error, and in a version that has it elsewhere.
    if !host.is_empty() {
        let proxy = link.context().listen_address;
        *host = proxy.ip().to_string().into();
        *port = proxy.port().into();
    }
}

/// Returns the valid topics that `request` asks for by name.
fn named_topics(request: &MetadataRequest) -> BTreeSet<String> {
    let topics = request.topics.iter().flatten();
    topics
        .filter_map(|topic| Some(topic.name.as_ref()?.to_string()))
        .filter(|name| is_topic_name(name))
        .collect()
}

pub(super) async fn metadata(link: &mut Link, request: &MetadataRequest) -> Result<(), WireError> {
    // These topics exist in production, so create them even for a client that does not allow that,
    // such as franz-go. The broker would do it in the background, while the client retries in
    // skipped time.
    link.cluster().create_topics(named_topics(request)).await?;
    let mut response = link.exchange(request).await?;
    for broker in &mut response.brokers {
        redirect(link, &mut broker.host, &mut broker.port);
    }
    link.respond(&response).await
}

pub(super) async fn find_coordinator(
    link: &mut Link,
    request: &FindCoordinatorRequest,
) -> Result<(), WireError> {
    let mut response = link.exchange(request).await?;
    redirect(link, &mut response.host, &mut response.port);
    for coordinator in &mut response.coordinators {
        redirect(link, &mut coordinator.host, &mut coordinator.port);
    }
    link.respond(&response).await
}

pub(super) async fn describe_cluster(
    link: &mut Link,
    request: &DescribeClusterRequest,
) -> Result<(), WireError> {
    let mut response = link.exchange(request).await?;
    for broker in &mut response.brokers {
        redirect(link, &mut broker.host, &mut broker.port);
    }
    link.respond(&response).await
}

pub(super) async fn create(
    link: &mut Link,
    mut request: CreateTopicsRequest,
) -> Result<(), WireError> {
    // The application's settings are meant for a cluster with several brokers.
    for topic in &mut request.topics {
        topic.replication_factor = topic.replication_factor.min(1);
        topic
            .configs
            .retain(|config| &config.name != "min.insync.replicas");
    }
    let response = link.exchange(&request).await?;
    for topic in &request.topics {
        let is_created = response
            .topics
            .iter()
            .any(|result| result.name == topic.name && result.error_code == 0);
        if is_created && !request.validate_only {
            link.cluster()
                .adopt_topic(&topic.name, topic.num_partitions.max(1))
                .await?;
        }
    }
    link.respond(&response).await
}

pub(super) async fn grow(
    link: &mut Link,
    request: &CreatePartitionsRequest,
) -> Result<(), WireError> {
    let response = link.exchange(request).await?;
    for topic in &request.topics {
        let has_grown = response
            .results
            .iter()
            .any(|result| result.name == topic.name && result.error_code == 0);
        if has_grown && !request.validate_only {
            link.cluster().adopt_topic(&topic.name, topic.count).await?;
        }
    }
    link.respond(&response).await
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::TopicName;
    use kafka_protocol::messages::metadata_request::MetadataRequestTopic;

    use super::*;

    #[test]
    fn a_valid_topic_is_needed_even_if_the_client_would_not_create_it() {
        let topics = [Some("receipts"), Some("no spaces"), None].map(|name| {
            MetadataRequestTopic::default().with_name(name.map(|name| TopicName(name.into())))
        });
        let request = MetadataRequest::default()
            .with_topics(Some(topics.into()))
            .with_allow_auto_topic_creation(false);
        assert_eq!(Vec::from_iter(named_topics(&request)), ["receipts"]);
    }
}
