//! Serves one client connection. Like the broker, it answers one request at a time.
//!
//! Only a request that writes, delivers or finishes a record is a *call*, at which a fault can be
//! injected. An idle client sends several of the other requests in each second.

mod fetch;
mod membership;
mod topics;
mod writes;

use std::sync::Arc;

use rehearsal_proxy::intercept::ConnectionContext;
use rehearsal_proxy::tls::Stream;

use self::fetch::Fetcher;
use self::membership::Joiner;
use crate::admin::AdminError;
use crate::api::{self, Body};
use crate::cluster::Cluster;
use crate::link::Link;
use crate::wire::WireError;

/// Returns the reason why the connection has ended.
pub(crate) async fn serve(
    client: Stream,
    context: ConnectionContext,
    cluster: Arc<Cluster>,
) -> String {
    let mut link = match Link::open(client, context, cluster).await {
        Ok(link) => link,
        Err(error) => return format!("cannot connect to the broker: {error}"),
    };
    let mut fetcher = Fetcher::default();
    let mut joiner = Joiner::default();
    let error = loop {
        if let Err(error) = serve_request(&mut link, &mut fetcher, &mut joiner).await {
            break error;
        }
    };
    if let WireError::Unsupported(_) = error {
        link.context().proxy.report_refusal(&error);
    }
    link.close().await;
    joiner.clean_up(link);
    error.to_string()
}

async fn serve_request(
    link: &mut Link,
    fetcher: &mut Fetcher,
    joiner: &mut Joiner,
) -> Result<(), WireError> {
    let body = link.next_request().await?;
    if !matches!(
        body,
        Body::Produce(_) | Body::OffsetCommit(_) | Body::TxnOffsetCommit(_) | Body::EndTxn(_)
    ) {
        link.wait_while_hanging().await?;
    }
    match body {
        Body::Fetch(request) => fetcher.fetch(link, request).await,

        Body::Produce(request) => writes::produce(link, request).await,
        Body::OffsetCommit(request) => writes::commit(link, &request).await,
        Body::InitProducerId(request) => writes::init_producer(link, &request).await,
        Body::TxnOffsetCommit(request) => writes::commit_in_transaction(link, &request).await,
        Body::EndTxn(request) => writes::end_transaction(link, &request).await,

        Body::JoinGroup(request) => joiner.join(link, &request).await,
        Body::SyncGroup(request) => membership::sync(link, &request).await,
        Body::Heartbeat(request) => membership::heartbeat(link, &request).await,
        Body::LeaveGroup(request) => membership::leave(link, &request).await,
        Body::ConsumerGroupHeartbeat(request) => {
            membership::consumer_heartbeat(link, &request).await
        }
        Body::OffsetFetch(request) => membership::fetch_offsets(link, &request).await,

        Body::Metadata(request) => topics::metadata(link, &request).await,
        Body::FindCoordinator(request) => topics::find_coordinator(link, &request).await,
        Body::DescribeCluster(request) => topics::describe_cluster(link, &request).await,
        Body::CreateTopics(request) => topics::create(link, request).await,
        Body::CreatePartitions(request) => topics::grow(link, &request).await,

        Body::NewerApiVersions => link.respond(&api::refuse_newer_api_versions()).await,
        Body::ApiVersions(request) => {
            link.set_software(&request.client_software_name);
            let mut offer = link.exchange(&request).await?;
            api::limit_offer(&mut offer);
            link.respond(&offer).await
        }

        Body::AddOffsetsToTxn(request) => link.relay(&request).await,
        Body::AddPartitionsToTxn(request) => link.relay(&request).await,
        Body::DescribeConfigs(request) => link.relay(&request).await,
        Body::DescribeGroups(request) => link.relay(&request).await,
        Body::ListGroups(request) => link.relay(&request).await,
        Body::ListOffsets(request) => link.relay(&request).await,
        Body::OffsetForLeaderEpoch(request) => link.relay(&request).await,
    }
}

impl From<AdminError> for WireError {
    fn from(error: AdminError) -> Self {
        match error {
            // A fault may have stopped the broker.
            AdminError::Unreachable { .. } | AdminError::Silent => Self::closed(error),
            AdminError::Refused { .. } | AdminError::SeveralBrokers(_) => {
                Self::Unsupported(error.to_string())
            }
        }
    }
}

fn milliseconds(count: i32) -> std::time::Duration {
    std::time::Duration::from_millis(count.try_into().unwrap_or(0))
}
