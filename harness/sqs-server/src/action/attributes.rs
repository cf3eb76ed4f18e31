//! `GetQueueAttributes` and `SetQueueAttributes`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Empty, queue_name_from_url};
use crate::api_error::{ApiError, ErrorCode};
use crate::context::Shared;
use crate::journal::Record;
use crate::settings::{ATTRIBUTE_NAMES, FIFO_ATTRIBUTE_NAMES};
use crate::state::{Queue, ServerConfig};

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct GetRequest {
    queue_url: Option<String>,
    attribute_names: Option<Vec<String>>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct GetResponse {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<String, String>,
}

pub(super) fn get(shared: &Shared, request: &GetRequest) -> Result<GetResponse, ApiError> {
    let name = queue_name_from_url(shared, request.queue_url.as_ref())?;
    let requested = request.attribute_names.as_deref().unwrap_or_default();
    for requested in requested {
        let requested = requested.as_str();
        if requested != "All"
            && !ATTRIBUTE_NAMES.contains(&requested)
            && !FIFO_ATTRIBUTE_NAMES.contains(&requested)
        {
            return Err(ApiError::new(
                ErrorCode::InvalidAttributeName,
                format!("Unknown Attribute {requested}."),
            ));
        }
    }
    let all = requested.iter().any(|name| name == "All");
    shared.broker.read(|state, now| {
        state.advance(name, now);
        let queue = state.queue(name)?;
        let attributes = ATTRIBUTE_NAMES
            .iter()
            .chain(&FIFO_ATTRIBUTE_NAMES)
            .filter(|known| all || requested.iter().any(|requested| requested == *known))
            .filter_map(|name| Some(((*name).to_owned(), value(queue, &state.config, name)?)))
            .collect();
        Ok(GetResponse { attributes })
    })
}

fn value(queue: &Queue, config: &ServerConfig, name: &str) -> Option<String> {
    let counts = queue.counts();
    match name {
        "ApproximateNumberOfMessages" => Some(counts.visible.to_string()),
        "ApproximateNumberOfMessagesDelayed" => Some(counts.delayed.to_string()),
        "ApproximateNumberOfMessagesNotVisible" => Some(counts.in_flight.to_string()),
        "CreatedTimestamp" => Some(queue.created.seconds().to_string()),
        "LastModifiedTimestamp" => Some(queue.modified.seconds().to_string()),
        "QueueArn" => Some(config.arn(&queue.name)),
        _ => queue.settings.get(name),
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct SetRequest {
    queue_url: Option<String>,
    attributes: Option<BTreeMap<String, String>>,
}

pub(super) fn set(shared: &Shared, request: SetRequest) -> Result<Empty, ApiError> {
    let queue = queue_name_from_url(shared, request.queue_url.as_ref())?.to_owned();
    let attributes = request
        .attributes
        .ok_or_else(|| ApiError::missing_parameter("Attributes"))?;
    shared.broker.update(|state, now| {
        state.set_attributes(&queue, &attributes, now)?;
        Ok((Empty {}, Some(Record::SetAttributes { queue, attributes })))
    })
}
