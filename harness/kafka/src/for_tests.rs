//! A peer that records the harness's own requests, and answers each with success.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use kafka_protocol::messages::{self, RequestHeader};
use rehearsal_proxy::intercept::socket::BufferedSocket;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use crate::admin::Admin;
use crate::api::{self, Body};
use crate::wire::{self, encode_response};

pub(crate) struct Recorder {
    changes: Arc<Mutex<Vec<String>>>,
    _server: AbortOnDropHandle<()>,
}

impl Recorder {
    /// Returns a peer that claims to have `brokers` brokers, and a client with the prefix `t.`.
    pub(crate) async fn start(brokers: usize) -> (Self, Admin) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let admin = Admin::new(listener.local_addr().unwrap(), "t.".to_owned());
        let changes = Arc::<Mutex<Vec<String>>>::default();
        let log = Arc::clone(&changes);
        let server = tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            let mut socket = BufferedSocket::new(stream);
            while let Ok(frame) = wire::read_frame(&mut socket, "harness").await {
                let (header, body) = api::decode_request(frame).unwrap();
                log.lock().unwrap().extend(describe_change(&body));
                let reply = answer(&header, &body, brokers);
                socket.stream.write(&reply).await.unwrap();
            }
        });
        let recorder = Self {
            changes,
            _server: AbortOnDropHandle::new(server),
        };
        (recorder, admin)
    }

    /// Returns the requests since the last call that would have changed a broker.
    pub(crate) fn take_changes(&self) -> Vec<String> {
        std::mem::take(&mut self.changes.lock().unwrap())
    }
}

fn describe_change(body: &Body) -> Vec<String> {
    match body {
        Body::CreateTopics(request) => request
            .topics
            .iter()
            .map(|topic| format!("create {} with {}", *topic.name, topic.num_partitions))
            .collect(),
        Body::OffsetCommit(request) => {
            let topic = &request.topics[0];
            let index = topic.partitions[0].partition_index;
            vec![format!(
                "commit {}/{index} for {}",
                *topic.name, *request.group_id
            )]
        }
        Body::LeaveGroup(request) => vec![format!("evict {}", request.members[0].member_id)],
        Body::InitProducerId(request) => {
            let transaction = request.transactional_id.as_ref().unwrap();
            vec![format!("fence {}", **transaction)]
        }
        _ => Vec::new(),
    }
}

fn answer(header: &RequestHeader, body: &Body, brokers: usize) -> Bytes {
    let reply = match body {
        Body::Metadata(_) => {
            let brokers = vec![MetadataResponseBroker::default(); brokers];
            encode_response(
                header,
                &messages::MetadataResponse::default().with_brokers(brokers),
            )
        }
        Body::CreateTopics(_) => {
            encode_response(header, &messages::CreateTopicsResponse::default())
        }
        Body::FindCoordinator(_) => {
            encode_response(header, &messages::FindCoordinatorResponse::default())
        }
        Body::InitProducerId(_) => {
            encode_response(header, &messages::InitProducerIdResponse::default())
        }
        Body::LeaveGroup(_) => encode_response(header, &messages::LeaveGroupResponse::default()),
        Body::ListOffsets(_) => encode_response(header, &messages::ListOffsetsResponse::default()),
        Body::OffsetCommit(_) => {
            encode_response(header, &messages::OffsetCommitResponse::default())
        }
        other => panic!("unexpected request: {other:?}"),
    };
    reply.unwrap()
}
