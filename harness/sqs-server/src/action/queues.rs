//! Actions that create, find, list, tag, purge and delete queues.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Client, Empty, check_range, page, page_start, queue_name_from_url, require};
use crate::api_error::ApiError;
use crate::context::Shared;
use crate::journal::Record;
use crate::state::check_tags;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Create {
    queue_name: Option<String>,
    attributes: Option<BTreeMap<String, String>>,
    /// The tags. Unlike the other parameters, this one has a lower-case name.
    #[serde(rename = "tags", alias = "Tags")]
    tags: Option<BTreeMap<String, String>>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Url {
    queue_url: String,
}

pub(super) fn create(shared: &Shared, client: &Client, request: Create) -> Result<Url, ApiError> {
    let queue = require("QueueName", request.queue_name.as_ref())?.clone();
    let attributes = request.attributes.unwrap_or_default();
    let tags = request.tags.unwrap_or_default();
    check_tags(&tags)?;
    let url = client.url(shared, &queue);
    shared.broker.update(|state, now| {
        let new = state.create(&queue, &attributes, &tags, now)?;
        let record = new.then_some(Record::Create {
            queue,
            attributes,
            tags,
        });
        Ok((Url { queue_url: url }, record))
    })
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct GetUrl {
    queue_name: Option<String>,
    #[serde(rename = "QueueOwnerAWSAccountId")]
    owner: Option<String>,
}

pub(super) fn get_url(shared: &Shared, client: &Client, request: &GetUrl) -> Result<Url, ApiError> {
    let name = require("QueueName", request.queue_name.as_ref())?;
    if request
        .owner
        .as_ref()
        .is_some_and(|owner| *owner != shared.config.account)
    {
        return Err(ApiError::queue_not_found());
    }
    shared.broker.read(|state, _| state.queue(name).map(drop))?;
    Ok(Url {
        queue_url: client.url(shared, name),
    })
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct List {
    queue_name_prefix: Option<String>,
    max_results: Option<i64>,
    next_token: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ListResponse {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    queue_urls: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
}

pub(super) fn list(
    shared: &Shared,
    client: &Client,
    request: &List,
) -> Result<ListResponse, ApiError> {
    let size = check_range("MaxResults", request.max_results, 1..=1_000)?;
    let after = page_start(request.next_token.as_deref())?;
    let prefix = request.queue_name_prefix.as_deref().unwrap_or_default();
    Ok(shared.broker.read(|state, _| {
        let names = state
            .queues_after(&after)
            .map(|queue| queue.name.as_str())
            .filter(|name| name.starts_with(prefix));
        let (names, next_token) = page(names, size);
        ListResponse {
            queue_urls: names.iter().map(|name| client.url(shared, name)).collect(),
            next_token,
        }
    }))
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ListSources {
    queue_url: Option<String>,
    max_results: Option<i64>,
    next_token: Option<String>,
}

/// The response to `ListDeadLetterSourceQueues`. Unlike other responses, it includes an empty list
/// and has a field that starts in lower case.
#[derive(Debug, Serialize)]
pub(super) struct Sources {
    #[serde(rename = "queueUrls")]
    queue_urls: Vec<String>,
    #[serde(rename = "NextToken", skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
}

pub(super) fn list_dead_letter_sources(
    shared: &Shared,
    client: &Client,
    request: &ListSources,
) -> Result<Sources, ApiError> {
    let name = queue_name_from_url(shared, request.queue_url.as_ref())?;
    let size = check_range("MaxResults", request.max_results, 1..=1_000)?;
    let after = page_start(request.next_token.as_deref())?;
    shared.broker.read(|state, _| {
        state.queue(name)?;
        let names = state
            .dead_letter_sources(name, &after)
            .map(|queue| queue.name.as_str());
        let (names, next_token) = page(names, size);
        Ok(Sources {
            queue_urls: names.iter().map(|name| client.url(shared, name)).collect(),
            next_token,
        })
    })
}

/// A request whose only parameter is the queue URL.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct QueueRequest {
    queue_url: Option<String>,
}

pub(super) fn delete(shared: &Shared, request: &QueueRequest) -> Result<Empty, ApiError> {
    let name = queue_name_from_url(shared, request.queue_url.as_ref())?;
    shared.broker.delete_queue(name)?;
    shared.callers.forget(name);
    release_memory();
    Ok(Empty {})
}

/// Returns freed memory to the OS. Otherwise, the allocator would keep that memory while the server
/// is idle.
fn release_memory() {
    #[cfg(feature = "mimalloc")]
    mimalloc::collect(true);
}

pub(super) fn purge(shared: &Shared, request: &QueueRequest) -> Result<Empty, ApiError> {
    let name = queue_name_from_url(shared, request.queue_url.as_ref())?;
    shared.broker.update(|state, now| {
        state.purge(name, now)?;
        let queue = name.to_owned();
        Ok(((), Some(Record::Purge { queue })))
    })?;
    release_memory();
    Ok(Empty {})
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct TagQueue {
    queue_url: Option<String>,
    tags: Option<BTreeMap<String, String>>,
}

pub(super) fn tag(shared: &Shared, request: TagQueue) -> Result<Empty, ApiError> {
    let queue = queue_name_from_url(shared, request.queue_url.as_ref())?.to_owned();
    let tags = request
        .tags
        .ok_or_else(|| ApiError::missing_parameter("Tags"))?;
    shared.broker.update(|state, _| {
        state.tag(&queue, &tags)?;
        Ok((Empty {}, Some(Record::Tag { queue, tags })))
    })
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct UntagQueue {
    queue_url: Option<String>,
    tag_keys: Option<Vec<String>>,
}

pub(super) fn untag(shared: &Shared, request: UntagQueue) -> Result<Empty, ApiError> {
    let queue = queue_name_from_url(shared, request.queue_url.as_ref())?.to_owned();
    let keys = request
        .tag_keys
        .ok_or_else(|| ApiError::missing_parameter("TagKeys"))?;
    shared.broker.update(|state, _| {
        state.untag(&queue, &keys)?;
        Ok((Empty {}, Some(Record::Untag { queue, keys })))
    })
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Tags {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tags: BTreeMap<String, String>,
}

pub(super) fn list_tags(shared: &Shared, request: &QueueRequest) -> Result<Tags, ApiError> {
    let name = queue_name_from_url(shared, request.queue_url.as_ref())?;
    shared.broker.read(|state, _| {
        let tags = state.queue(name)?.tags.clone();
        Ok(Tags { tags })
    })
}
