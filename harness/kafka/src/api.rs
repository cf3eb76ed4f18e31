//! The APIs and versions that the proxy supports.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{self, ApiKey, ApiVersionsResponse, RequestHeader};
use kafka_protocol::protocol::{Decodable as _, Message as _, VersionRange};

use crate::wire::WireError;

/// Clients use these APIs if they are offered, and otherwise do without them or use an older one.
/// The other unsupported APIs stay on offer, so that their use causes an error that names them.
const OPTIONAL: [ApiKey; 4] = [
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
    ApiKey::DescribeTopicPartitions,
    ApiKey::ConsumerGroupDescribe,
];

macro_rules! apis {
    ($($api:ident($body:ident) <= $max:literal,)*) => {
        /// The body of a request.
        #[derive(Debug)]
        pub(crate) enum Body {
            $($api(messages::$body),)*
            /// An `ApiVersions` request in a newer version than the proxy knows.
            NewerApiVersions,
        }

        fn versions(api: ApiKey) -> Option<VersionRange> {
            match api {
                $(ApiKey::$api => Some(VersionRange { max: $max, ..messages::$body::VERSIONS }),)*
                _ => None,
            }
        }

        fn decode_body(api: ApiKey, version: i16, frame: &mut Bytes) -> Result<Body, WireError> {
            let body = match api {
                $(ApiKey::$api => messages::$body::decode(frame, version).map(Body::$api),)*
                ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => {
                    let text = "SASL is not supported, so set the client's `security.protocol` to PLAINTEXT";
                    return Err(WireError::Unsupported(text.to_owned()));
                }
                _ => return Err(WireError::Unsupported(format!("the Kafka API {api:?} is not supported"))),
            };
            body.map_err(WireError::malformed)
        }
    };
}

// Later versions of the APIs for records and offsets name a topic by its ID, which has no prefix.
apis! {
    Produce(ProduceRequest) <= 12,
    Fetch(FetchRequest) <= 12,
    ListOffsets(ListOffsetsRequest) <= 10,
    Metadata(MetadataRequest) <= 13,
    OffsetCommit(OffsetCommitRequest) <= 9,
    OffsetFetch(OffsetFetchRequest) <= 9,
    FindCoordinator(FindCoordinatorRequest) <= 6,
    JoinGroup(JoinGroupRequest) <= 9,
    Heartbeat(HeartbeatRequest) <= 4,
    LeaveGroup(LeaveGroupRequest) <= 5,
    SyncGroup(SyncGroupRequest) <= 5,
    DescribeGroups(DescribeGroupsRequest) <= 5,
    ListGroups(ListGroupsRequest) <= 5,
    ApiVersions(ApiVersionsRequest) <= 3,
    CreateTopics(CreateTopicsRequest) <= 7,
    InitProducerId(InitProducerIdRequest) <= 5,
    OffsetForLeaderEpoch(OffsetForLeaderEpochRequest) <= 4,
    AddPartitionsToTxn(AddPartitionsToTxnRequest) <= 3,
    AddOffsetsToTxn(AddOffsetsToTxnRequest) <= 4,
    EndTxn(EndTxnRequest) <= 5,
    TxnOffsetCommit(TxnOffsetCommitRequest) <= 5,
    DescribeConfigs(DescribeConfigsRequest) <= 4,
    CreatePartitions(CreatePartitionsRequest) <= 3,
    DescribeCluster(DescribeClusterRequest) <= 2,
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest) <= 1,
}

/// Decodes a client's frame. Trailing bytes are ignored, because librdkafka sends some.
pub(crate) fn decode_request(mut frame: Bytes) -> Result<(RequestHeader, Body), WireError> {
    // Every version of the header starts with the fields of version 1.
    let start = RequestHeader::decode(&mut frame.clone(), 1).map_err(WireError::malformed)?;
    let version = start.request_api_version;
    let api = ApiKey::try_from(start.request_api_key)
        .map_err(|()| WireError::Malformed(format!("unknown API key {}", start.request_api_key)))?;
    if let Some(VersionRange { min, max }) = versions(api)
        && !(min..=max).contains(&version)
    {
        if api == ApiKey::ApiVersions {
            // KIP-511: the refusal has version 0, and the client then tries again.
            return Ok((start.with_request_api_version(0), Body::NewerApiVersions));
        }
        return Err(WireError::Unsupported(format!(
            "the client uses version {version} of {api:?}, but only {min} to {max} are supported"
        )));
    }
    let header = RequestHeader::decode(&mut frame, api.request_header_version(version))
        .map_err(WireError::malformed)?;
    Ok((header, decode_body(api, version, &mut frame)?))
}

/// Lowers the broker's offer to what the proxy supports. The minimums stay, because librdkafka
/// turns compression off unless version 0 of `Produce` is offered (KAFKA-18659).
pub(crate) fn limit_offer(offer: &mut ApiVersionsResponse) {
    offer.api_keys.retain_mut(|offered| {
        let Ok(api) = ApiKey::try_from(offered.api_key) else {
            return false;
        };
        if let Some(supported) = versions(api) {
            offered.max_version = offered.max_version.min(supported.max);
        }
        !OPTIONAL.contains(&api)
    });
}

/// Returns the reply that makes a client ask again with version 3, which every broker since Kafka
/// 2.4 knows.
pub(crate) fn refuse_newer_api_versions() -> ApiVersionsResponse {
    let range = ApiVersion::default()
        .with_api_key(ApiKey::ApiVersions as i16)
        .with_max_version(3);
    ApiVersionsResponse::default()
        .with_error_code(ResponseError::UnsupportedVersion.code())
        .with_api_keys(vec![range])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decode(api: i16, version: i16, rest: &[u8]) -> Result<Body, WireError> {
        let frame = [
            &api.to_be_bytes()[..],
            &version.to_be_bytes(),
            &[0; 6],
            rest,
        ]
        .concat();
        decode_request(frame.into()).map(|(_, body)| body)
    }

    #[test]
    fn unsupported_requests_name_their_limit() {
        for (api, version, limit) in [
            (ApiKey::SaslHandshake, 1, "SASL"),
            (ApiKey::DeleteTopics, 1, "DeleteTopics"),
            (ApiKey::Fetch, 13, "version 13 of Fetch"),
        ] {
            let result = decode(api as i16, version, &[0]);
            assert!(
                matches!(&result, Err(WireError::Unsupported(text)) if text.contains(limit)),
                "{result:?}"
            );
        }
    }

    #[test]
    fn newer_api_versions_is_negotiated() {
        assert!(matches!(
            decode(ApiKey::ApiVersions as i16, 99, &[]),
            Ok(Body::NewerApiVersions)
        ));
    }

    #[test]
    fn offer_keeps_minimums_and_hides_optional_apis() {
        let offered = |api: ApiKey, max| {
            ApiVersion::default()
                .with_api_key(api as i16)
                .with_max_version(max)
        };
        let apis = vec![
            offered(ApiKey::Produce, 13),
            offered(ApiKey::PushTelemetry, 0),
        ];
        let mut offer = ApiVersionsResponse::default().with_api_keys(apis);
        limit_offer(&mut offer);
        assert_eq!(offer.api_keys, [offered(ApiKey::Produce, 12)]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]

        // Small bytes are valid lengths, which lead the decoder into nested structures.
        #[test]
        fn decoder_never_panics(
            api in -1_i16..70,
            version in -1_i16..14,
            rest in prop::collection::vec(prop_oneof![4 => 0_u8..3, 1 => any::<u8>()], 0..80),
        ) {
            let _ = decode(api, version, &rest);
            let _ = decode_request(rest.into());
        }
    }
}
