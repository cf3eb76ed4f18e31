//! Validates queue names and tags against the limits that AWS specifies.

use std::collections::BTreeMap;

use crate::api_error::ApiError;

/// Returns `true` if the attributes request a FIFO queue.
pub(super) fn is_fifo(attributes: &BTreeMap<String, String>) -> bool {
    let requested = attributes.get("FifoQueue");
    requested.is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Checks a queue name. It must end in `.fifo` if and only if the queue is a FIFO queue.
pub(super) fn check_name(name: &str, fifo: bool) -> Result<(), ApiError> {
    let stem = match name.strip_suffix(".fifo") {
        Some(stem) if fifo => stem,
        // The suffix is missing. An empty stem fails the check below.
        _ if fifo => "",
        _ => name,
    };
    let well_formed = !stem.is_empty()
        && name.len() <= 80
        && stem
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    if well_formed {
        return Ok(());
    }
    let ending = if fifo { ", end with .fifo suffix" } else { "" };
    Err(ApiError::invalid_parameter(format!(
        "The name of this queue can only include alphanumeric characters, hyphens, or underscores{ending} and be 1 to 80 in length."
    )))
}

pub(crate) fn check_tags(tags: &BTreeMap<String, String>) -> Result<(), ApiError> {
    let invalid = |reason: &str| Err(ApiError::invalid_parameter(reason));
    if tags.len() > 50 {
        return invalid("A queue can have at most 50 tags.");
    }
    for (key, value) in tags {
        let length = key.chars().count();
        if !(1..=128).contains(&length) || value.chars().count() > 256 {
            return invalid("A tag key must have 1 to 128 characters, and a value at most 256.");
        }
        if key.to_ascii_lowercase().starts_with("aws:") {
            return invalid("A tag's key must not start with aws:.");
        }
    }
    Ok(())
}
