//! Parses Redis commands and describes their keys and effects.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use rehearsal_core::timestamps::mask_timestamps;
use rehearsal_manifest::protocol::redis::commands::{
    IDEMPOTENT_WRITES, KeyPositions, READS, ZERO_MEANS_UNCHANGED, is_receive, key_positions,
};
use rehearsal_manifest::protocol::redis::{KeyKind, RedisQueue};

use super::elements::{Element, Part, pairs};
use super::value::{MalformedResp, RespValue, Scanner};

/// The maximum length of an inline command. Redis has the same limit.
const MAX_INLINE_LEN: usize = 64 * 1024;

/// A Redis command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The name in upper case, such as `LPUSH`.
    pub name: String,
    pub arguments: Vec<Bytes>,
}

/// Parses commands from a client's byte stream.
#[derive(Debug, Default)]
pub(super) struct CommandParser {
    scanner: Scanner,
}

/// The raw bytes of a request and the parsed command. The command is `None` if the request is
/// empty.
pub(super) type ParsedCommand = (Bytes, Option<Command>);

impl CommandParser {
    /// Removes the first complete command from the buffer and returns it.
    pub(super) fn next(
        &mut self,
        buffer: &mut bytes::BytesMut,
    ) -> Result<Option<ParsedCommand>, MalformedResp> {
        match buffer.first() {
            None => Ok(None),
            Some(b'*') => {
                let Some(length) = self.scanner.frame(buffer)? else {
                    return Ok(None);
                };
                let bytes = buffer.split_to(length).freeze();
                let args: Option<Vec<Bytes>> = match RespValue::parse(&bytes)? {
                    RespValue::List(items) => items.into_iter().map(RespValue::into_text).collect(),
                    _ => Some(Vec::new()),
                };
                let command = Command::from_args(args.ok_or(MalformedResp::Command)?);
                Ok(Some((bytes, command)))
            }
            Some(0x16) => Err(MalformedResp::Tls),
            Some(_) => {
                let Some(end) = buffer.iter().position(|byte| *byte == b'\n') else {
                    let is_too_long = buffer.len() > MAX_INLINE_LEN;
                    return if is_too_long {
                        Err(MalformedResp::Line)
                    } else {
                        Ok(None)
                    };
                };
                let bytes = buffer.split_to(end + 1).freeze();
                let command = Command::from_args(words(&bytes)?);
                Ok(Some((bytes, command)))
            }
        }
    }
}

/// Splits an inline command into its arguments. An inline command is a plain line of text, such as
/// `SET a b`.
fn words(line: &[u8]) -> Result<Vec<Bytes>, MalformedResp> {
    let mut words = Vec::new();
    let mut bytes = line.iter().copied().peekable();
    while let Some(&first) = bytes.peek() {
        if first.is_ascii_whitespace() {
            bytes.next();
            continue;
        }
        let mut word = Vec::new();
        let mut quote = None;
        loop {
            match (quote, bytes.next()) {
                (None, None) => break,
                (None, Some(byte)) if byte.is_ascii_whitespace() => break,
                (None, Some(byte @ (b'"' | b'\''))) => quote = Some(byte),
                (Some(open), Some(byte)) if byte == open => quote = None,
                (Some(b'"'), Some(b'\\')) => word.extend(bytes.next()),
                (_, Some(byte)) => word.push(byte),
                (Some(_), None) => return Err(MalformedResp::Quotes),
            }
        }
        words.push(Bytes::from(word));
    }
    Ok(words)
}

/// Commands that run a script. If a queue's key is among a script's arguments, the script might
/// take elements from that queue.
const SCRIPT_COMMANDS: [&str; 3] = ["EVAL", "EVALSHA", "FCALL"];

/// The number of elements that a command is assumed to request if it sets no limit.
const UNLIMITED_COUNT: u32 = 1_000;

impl Command {
    /// Returns whether the command names a key in which the elements of `queue` wait.
    pub fn touches_queue(&self, queue: &RedisQueue) -> bool {
        queue.keys().any(|key| self.touches_key(key))
    }

    /// Returns the maximum number of elements that the command requests from `queue`. Returns
    /// `None` if the command does not receive from `queue`.
    pub fn requested_count(&self, queue: &RedisQueue) -> Option<u32> {
        let has_queue_key = self.touches_queue(queue);
        let is_request = match &queue.kind {
            KeyKind::List { .. } => self.is_receive() || self.is_script(),
            KeyKind::Stream { group, .. } => {
                self.is_receive() && self.group().is_some_and(|name| name == group)
            }
            KeyKind::Sorted { .. } => {
                self.is_receive() || self.name.starts_with("ZRANGE") || self.is_script()
            }
        };
        (has_queue_key && is_request).then(|| self.max_count())
    }

    /// Returns `true` if the command runs a script that may write.
    pub(super) fn is_script(&self) -> bool {
        SCRIPT_COMMANDS.contains(&self.name.as_str())
    }

    /// Returns `true` if `key` is one of the command's keys. A script can also build keys from a
    /// prefix, so a script with the key argument `jobs` is assumed to use `jobs:waiting` too.
    pub(super) fn touches_key(&self, key: &str) -> bool {
        self.keys().into_iter().any(|command_key| {
            key.as_bytes()
                .strip_prefix(command_key.as_ref())
                .is_some_and(|rest| {
                    let is_in_namespace = rest.starts_with(b":") || command_key.ends_with(b":");
                    rest.is_empty() || (is_in_namespace && self.is_script())
                })
        })
    }

    /// Returns the maximum number of elements that the command requests.
    fn max_count(&self) -> u32 {
        let position_after = |option: &str| self.option(option).map(|at| at + 1);
        let count = match self.name.as_str() {
            "XREADGROUP" | "XAUTOCLAIM" | "LMPOP" | "BLMPOP" | "ZMPOP" | "BZMPOP" => {
                position_after("COUNT")
            }
            "LPOP" | "RPOP" | "SPOP" | "ZPOPMIN" | "ZPOPMAX" => Some(1),
            _ if self.name.starts_with("ZRANGE") => position_after("LIMIT").map(|at| at + 1),
            _ => None,
        };
        let count = count.and_then(|at| number(self.arguments.get(at)?));
        let unbounded = self.name == "XREADGROUP" || self.name.starts_with("ZRANGE");
        let default_count = if unbounded { UNLIMITED_COUNT } else { 1 };
        count.map_or(default_count, |count| {
            u32::try_from(count).unwrap_or(u32::MAX)
        })
    }

    fn from_args(args: Vec<Bytes>) -> Option<Self> {
        let mut args = args.into_iter();
        let name = args.next()?;
        Some(Self {
            name: String::from_utf8_lossy(&name).to_ascii_uppercase(),
            arguments: args.collect(),
        })
    }

    /// Creates a command from its name and arguments.
    pub fn new(args: &[&[u8]]) -> Self {
        let args = args.iter().map(|word| Bytes::copy_from_slice(word));
        Self::from_args(args.collect()).expect("a command should have a name")
    }

    /// Returns an argument in upper case, for matching options and subcommands.
    pub(super) fn uppercase_argument(&self, position: usize) -> Option<String> {
        let argument = self.arguments.get(position)?;
        Some(String::from_utf8_lossy(argument).to_ascii_uppercase())
    }

    /// Returns the position of `option` among the arguments, ignoring case.
    pub(super) fn option(&self, option: &str) -> Option<usize> {
        let is_option = |argument: &Bytes| argument.eq_ignore_ascii_case(option.as_bytes());
        self.arguments.iter().position(is_option)
    }

    /// Returns the position of the consumer group argument of a stream command.
    pub(super) fn group_position(&self) -> Option<usize> {
        match self.name.as_str() {
            "XREADGROUP" => self.option("GROUP").map(|at| at + 1),
            "XCLAIM" | "XAUTOCLAIM" | "XACK" | "XACKDEL" => Some(1),
            _ => None,
        }
    }

    pub(super) fn group(&self) -> Option<&Bytes> {
        self.arguments.get(self.group_position()?)
    }

    /// Returns the positions of the key arguments in ascending order.
    fn key_positions(&self) -> Vec<usize> {
        let count = self.arguments.len();
        let counted = |at: usize| {
            let number = self.arguments.get(at).and_then(|text| number(text));
            let number = number.unwrap_or(0).min(count.saturating_sub(at + 1));
            at + 1..at + 1 + number
        };
        let positions: Vec<usize> = match key_positions(&self.name) {
            KeyPositions::None => Vec::new(),
            KeyPositions::First => vec![0],
            KeyPositions::Second => vec![1],
            KeyPositions::FirstTwo => vec![0, 1],
            KeyPositions::All => (0..count).collect(),
            KeyPositions::AllButLast => (0..count.saturating_sub(1)).collect(),
            KeyPositions::Pairs => (0..count).step_by(2).collect(),
            KeyPositions::Counted(at) => counted(at).collect(),
            KeyPositions::Stored => std::iter::once(0).chain(counted(1)).collect(),
            KeyPositions::Streams => {
                let from = self.option("STREAMS").map_or(count, |at| at + 1);
                (from..from + count.saturating_sub(from) / 2).collect()
            }
        };
        positions.into_iter().filter(|at| *at < count).collect()
    }

    /// Returns the arguments that are Redis keys.
    pub fn keys(&self) -> Vec<&Bytes> {
        let positions = self.key_positions().into_iter();
        positions.map(|at| &self.arguments[at]).collect()
    }

    /// Returns the arguments that are not Redis keys.
    pub fn values(&self) -> Vec<&Bytes> {
        let keys = self.key_positions();
        let arguments = self.arguments.iter().enumerate();
        arguments
            .filter(|(at, _)| keys.binary_search(at).is_err())
            .map(|(_, argument)| argument)
            .collect()
    }

    /// Returns `true` if the command is read-only.
    pub fn is_read(&self) -> bool {
        READS.contains(&self.name.as_str())
    }

    /// Returns `true` if the command receives elements from a key, as `LPOP` and `XREADGROUP` do.
    /// Only the reply shows which elements were received.
    pub fn is_receive(&self) -> bool {
        is_receive(&self.name)
    }

    /// Returns `true` if the reply shows that the command read or changed something.
    pub fn took_effect(&self, reply: &RespValue) -> bool {
        match reply {
            RespValue::Error(_) => false,
            reply if reply.is_empty() => self.is_read(),
            // The first item is a cursor, which the reply has even if nothing was claimed.
            reply if self.name == "XAUTOCLAIM" => {
                !reply.items().iter().skip(1).all(RespValue::is_empty)
            }
            RespValue::Integer(0) => !ZERO_MEANS_UNCHANGED.contains(&self.name.as_str()),
            _ => true,
        }
    }

    /// Returns a string that identifies an idempotent write, or `None` for other commands.
    /// Timestamps are masked, because they differ between repeats.
    pub(crate) fn idempotent_fingerprint(&self) -> Option<String> {
        let increments = self
            .arguments
            .iter()
            .any(|argument| argument.eq_ignore_ascii_case(b"INCR"));
        let is_idempotent =
            IDEMPOTENT_WRITES.contains(&self.name.as_str()) && !(self.name == "ZADD" && increments);
        is_idempotent.then(|| {
            let texts = self.arguments.iter();
            let texts = texts.map(|text| String::from_utf8_lossy(text));
            let args: Vec<String> = texts
                .map(|text| mask_timestamps(&text).into_owned())
                .collect();
            format!("{} {args:?}", self.name)
        })
    }

    /// Returns `true` if the command changed data.
    pub fn wrote(&self, reply: &RespValue) -> bool {
        !self.is_read() && self.took_effect(reply)
    }

    /// Splits the command into parts that may each belong to a different message. For example,
    /// `LPUSH jobs a b` has one part for `a` and one for `b`. Elements that the command receives
    /// are not included, because only the reply contains them.
    pub(crate) fn parts(&self) -> Vec<Part> {
        if self.is_receive() {
            return match self.name.as_str() {
                "XCLAIM" => self.entries(4),
                _ => Vec::new(),
            };
        }
        let keys: Vec<Bytes> = self.keys().into_iter().cloned().collect();
        let values: Vec<Bytes> = self.values().into_iter().cloned().collect();
        let part_per_text = |texts: Vec<Bytes>| -> Vec<Part> {
            let part = |text| Part {
                keys: keys.clone(),
                texts: vec![text],
                ..Part::default()
            };
            texts.into_iter().map(part).collect()
        };
        match self.name.as_str() {
            "LPUSH" | "RPUSH" | "LPUSHX" | "RPUSHX" | "SADD" | "SREM" | "ZREM" => {
                part_per_text(values)
            }
            "ZADD" => part_per_text(
                self.zadd_members()
                    .into_iter()
                    .map(|(member, _)| member)
                    .collect(),
            ),
            "XACK" => self.entries(2),
            "XDEL" => self.entries(1),
            // The keyword is followed by the number of IDs.
            "XACKDEL" | "XDELEX" => self.option("IDS").map_or_default(|at| self.entries(at + 2)),
            "DEL" | "UNLINK" => keys
                .iter()
                .map(|key| Part {
                    keys: vec![key.clone()],
                    ..Part::default()
                })
                .collect(),
            "HSET" | "HMSET" => vec![Part {
                fields: pairs(values.iter().cloned()),
                keys,
                ..Part::default()
            }],
            "XADD" => vec![Part {
                fields: self.xadd_entry().map_or_default(|(_, fields)| fields),
                keys,
                ..Part::default()
            }],
            _ => vec![Part {
                keys,
                texts: values,
                ..Part::default()
            }],
        }
    }

    fn entries(&self, from: usize) -> Vec<Part> {
        let ids = self.arguments.iter().skip(from);
        ids.map_while(|id| {
            let is_id = id.contains(&b'-') || id.iter().all(u8::is_ascii_digit);
            is_id.then(|| Part {
                keys: self.arguments.first().cloned().into_iter().collect(),
                entry: Some(id.clone()),
                group: self.group().cloned(),
                ..Part::default()
            })
        })
        .collect()
    }

    /// Returns the members of a `ZADD` with their scores.
    pub(crate) fn zadd_members(&self) -> Vec<(Bytes, f64)> {
        let is_option = |word: &Bytes| {
            ["NX", "XX", "GT", "LT", "CH", "INCR"]
                .iter()
                .any(|option| word.eq_ignore_ascii_case(option.as_bytes()))
        };
        let rest = self
            .arguments
            .iter()
            .skip(1)
            .skip_while(|word| is_option(word));
        let pairs = pairs(rest.cloned());
        let score = |text: &Bytes| std::str::from_utf8(text).ok()?.parse().ok();
        pairs
            .into_iter()
            .map(|(at, member)| (member, score(&at).unwrap_or_default()))
            .collect()
    }

    /// Returns the requested entry ID and the fields of an `XADD`.
    pub(crate) fn xadd_entry(&self) -> Option<(Bytes, Vec<(Bytes, Bytes)>)> {
        let mut at = 1;
        loop {
            match self.uppercase_argument(at)?.as_str() {
                "NOMKSTREAM" => at += 1,
                "MAXLEN" | "MINID" => {
                    at += 1;
                    if matches!(self.uppercase_argument(at)?.as_str(), "=" | "~") {
                        at += 1;
                    }
                    at += 1;
                    if self.uppercase_argument(at)? == "LIMIT" {
                        at += 2;
                    }
                }
                _ => break,
            }
        }
        let id = self.arguments.get(at)?.clone();
        Some((id, pairs(self.arguments.iter().skip(at + 1).cloned())))
    }

    /// Returns the elements that this command received, according to `reply`.
    pub(crate) fn received_elements(&self, reply: &RespValue) -> Vec<Element> {
        let key = self.keys().first().map_or_default(|key| (*key).clone());
        let to_element = |key: &Bytes, value: &RespValue| {
            Some(Element {
                key: key.clone(),
                text: value.text()?.clone(),
                ..Element::default()
            })
        };
        let all_elements = |key: &Bytes, value: &RespValue| -> Vec<Element> {
            match value {
                RespValue::List(items) => items
                    .iter()
                    .filter_map(|item| to_element(key, item))
                    .collect(),
                value => to_element(key, value).into_iter().collect(),
            }
        };
        let named = |items: &[RespValue]| items.first().and_then(RespValue::text).cloned();
        match self.name.as_str() {
            "LPOP" | "RPOP" | "RPOPLPUSH" | "BRPOPLPUSH" | "LMOVE" | "BLMOVE" | "SPOP" => {
                all_elements(&key, reply)
            }
            "BLPOP" | "BRPOP" | "BZPOPMIN" | "BZPOPMAX" => match reply.items() {
                [_, element, ..] => {
                    let key = named(reply.items()).unwrap_or_default();
                    to_element(&key, element).into_iter().collect()
                }
                _ => Vec::new(),
            },
            "LMPOP" | "BLMPOP" => match reply.items() {
                [_, elements] => all_elements(&named(reply.items()).unwrap_or_default(), elements),
                _ => Vec::new(),
            },
            "ZPOPMIN" | "ZPOPMAX" => members(reply)
                .iter()
                .filter_map(|member| to_element(&key, member))
                .collect(),
            "ZMPOP" | "BZMPOP" => match reply.items() {
                [_, elements] => {
                    let key = named(reply.items()).unwrap_or_default();
                    let members = members(elements);
                    members
                        .iter()
                        .filter_map(|member| to_element(&key, member))
                        .collect()
                }
                _ => Vec::new(),
            },
            "XREADGROUP" => stream_elements(reply),
            "XCLAIM" => entry_elements(&key, reply),
            "XAUTOCLAIM" => match reply.items() {
                [_, entries, ..] => entry_elements(&key, entries),
                _ => Vec::new(),
            },
            _ => Vec::new(),
        }
    }
}

pub(super) fn number(text: &[u8]) -> Option<usize> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Returns the members from a sorted set reply, without their scores. The reply is either a list of
/// `[member, score]` pairs, or a flat list in which members and scores alternate.
fn members(reply: &RespValue) -> Vec<RespValue> {
    match reply.items().first() {
        Some(RespValue::List(_)) => {
            let pairs = reply.items().iter();
            pairs
                .filter_map(|pair| pair.items().first().cloned())
                .collect()
        }
        _ => reply.items().iter().step_by(2).cloned().collect(),
    }
}

fn stream_elements(reply: &RespValue) -> Vec<Element> {
    let streams: Vec<(&RespValue, &RespValue)> = match reply {
        RespValue::Map(pairs) => pairs.iter().map(|(key, value)| (key, value)).collect(),
        _ => reply
            .items()
            .iter()
            .filter_map(|stream| match stream.items() {
                [key, entries] => Some((key, entries)),
                _ => None,
            })
            .collect(),
    };
    streams
        .into_iter()
        .flat_map(|(key, entries)| match key.text() {
            Some(key) => entry_elements(key, entries),
            None => Vec::new(),
        })
        .collect()
}

fn entry_elements(key: &Bytes, entries: &RespValue) -> Vec<Element> {
    let entries = entries.items().iter();
    entries
        .filter_map(|entry| {
            let (id, fields) = match entry {
                RespValue::List(parts) => match parts.as_slice() {
                    // If an entry has been deleted from the stream, its field list is null and the
                    // entry is skipped.
                    [id, RespValue::List(fields)] => (id.text()?, fields.as_slice()),
                    _ => return None,
                },
                id => (id.text()?, &[][..]),
            };
            let fields = pairs(fields.iter().filter_map(|field| field.text().cloned()));
            Some(Element {
                key: key.clone(),
                text: Bytes::new(),
                entry: Some(id.clone()),
                fields,
            })
        })
        .collect()
}
