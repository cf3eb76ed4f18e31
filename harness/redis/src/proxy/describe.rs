//! Formats Redis calls as text for the history.

use super::call::{RedisReply, RedisRequest};
use super::command::Command;
use super::value::RespValue;

/// The maximum number of payload bytes kept for display.
const MAX_PAYLOAD_LEN: usize = 16 * 1024;

/// Formats each command of a request with its keys, such as `LPUSH jobs`.
pub(crate) fn request(request: &RedisRequest) -> String {
    let commands: Vec<String> = request.commands.iter().map(command).collect();
    commands.join("; ")
}

pub(crate) fn command(command: &Command) -> String {
    let keys = command.keys().into_iter();
    let keys = keys.map(|key| String::from_utf8_lossy(key).into_owned());
    std::iter::once(command.name.clone())
        .chain(keys)
        .collect::<Vec<_>>()
        .join(" ")
}

/// Formats the commands with all their arguments.
pub(crate) fn content(request: &RedisRequest) -> Vec<u8> {
    let mut content = Vec::new();
    for command in &request.commands {
        content.extend_from_slice(command.name.as_bytes());
        for argument in &command.arguments {
            content.push(b' ');
            content.extend_from_slice(argument);
        }
        content.push(b'\n');
    }
    content.truncate(MAX_PAYLOAD_LEN);
    content
}

/// Summarizes a reply in one line.
pub(crate) fn reply(reply: &RedisReply) -> String {
    match &reply.error {
        Some(error) => format!("error {error}"),
        None if reply.results.is_empty() => "nothing executed".to_owned(),
        None => {
            let results: Vec<String> = reply.results.iter().map(result).collect();
            results.join("; ")
        }
    }
}

fn result(value: &RespValue) -> String {
    match value {
        RespValue::Error(text) => format!("error {}", String::from_utf8_lossy(text)),
        RespValue::Status(text) | RespValue::Scalar(text) => {
            String::from_utf8_lossy(text).into_owned()
        }
        RespValue::Integer(number) => number.to_string(),
        RespValue::Null => "nothing".to_owned(),
        RespValue::Text(text) => format!("{} bytes", text.len()),
        RespValue::List(items) | RespValue::Push(items) => format!("a list of {}", items.len()),
        RespValue::Map(pairs) => format!("a map of {}", pairs.len()),
    }
}

/// Returns the strings in a reply, one per line.
pub(crate) fn reply_content(reply: &RedisReply) -> Vec<u8> {
    let mut content = Vec::new();
    for result in &reply.results {
        for text in result.texts() {
            content.extend_from_slice(text);
            content.push(b'\n');
        }
    }
    content.truncate(MAX_PAYLOAD_LEN);
    content
}
