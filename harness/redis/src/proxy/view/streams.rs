//! Expresses what a script did to streams as ordinary commands, like [`super::scripts`].
//!
//! A snapshot has three kinds of members for a stream:
//!
//! | Kind | Name | Value |
//! |---|---|---|
//! | `stream` | `ID` | The entry's fields, as a RESP array |
//! | `stream-cursor` | `GROUP` | The last ID that the group has read |
//! | `stream-pending` | `ID GROUP` | `DELIVERIES CONSUMER` |

use std::collections::HashMap;

use bytes::Bytes;

use super::scripts::{Executions, difference};
use crate::proxy::command::Command;
use crate::proxy::script::{Member, Snapshots};
use crate::proxy::value::RespValue;

const ENTRY: &str = "stream";
const CURSOR: &str = "stream-cursor";
const PENDING: &str = "stream-pending";

/// Splits snapshots into the members of streams and all others.
pub(super) fn separate(snapshots: &Snapshots) -> (Snapshots, Snapshots) {
    let is_of_stream = |member: &Member| {
        [ENTRY, CURSOR, PENDING]
            .iter()
            .any(|kind| member.kind == *kind)
    };
    let (streams_before, others_before) = snapshots.before.iter().cloned().partition(is_of_stream);
    let (streams_after, others_after) = snapshots.after.iter().cloned().partition(is_of_stream);
    let pair = |before, after| Snapshots { before, after };
    (
        pair(streams_before, streams_after),
        pair(others_before, others_after),
    )
}

/// Returns commands, with their replies, that would have changed the streams as the script did.
///
/// | Change | Command |
/// |---|---|
/// | A new entry | `XADD` |
/// | A new or changed pending entry | `XREADGROUP` |
/// | A cursor that has passed an entry which is not pending | `XREADGROUP` with `NOACK` |
/// | A pending entry that is gone | `XACK` |
/// | An entry that is gone | `XDEL` |
pub(super) fn diff_to_commands(snapshots: &Snapshots) -> Executions {
    let Snapshots { before, after } = snapshots;
    let streams = Streams::new(snapshots);
    let mut steps = Executions::new();
    // A snapshot lists the entries of a stream before its groups, so additions precede their reads.
    let added_or_changed = difference(after, before, Member::clone);
    for member in added_or_changed {
        if member.kind == ENTRY {
            steps.push(streams.add(&member.key, &member.name));
        } else if member.kind == PENDING {
            let (id, group) = split_at_space(&member.name);
            let (_, consumer) = split_at_space(&member.value);
            steps.push(streams.read(&member.key, id, &[group, consumer]));
        } else {
            // A finished entry does not show its consumer, so any name will do.
            let reader = [&member.name[..], b"script", b"NOACK"];
            let finished = streams.finished_by(member).into_iter();
            steps.extend(finished.map(|id| streams.read(&member.key, id, &reader)));
        }
    }
    let identity = |member: &Member| (member.key.clone(), member.kind.clone(), member.name.clone());
    let removed = difference(before, after, identity);
    // In reverse, the groups come first, so that an entry is acknowledged before it is deleted.
    for Member {
        key, kind, name, ..
    } in removed.into_iter().rev()
    {
        if kind == PENDING {
            let (id, group) = split_at_space(name);
            steps.push((
                Command::new(&[b"XACK", key, group, id]),
                RespValue::Integer(1),
            ));
        } else if kind == ENTRY {
            steps.push((Command::new(&[b"XDEL", key, name]), RespValue::Integer(1)));
        }
    }
    steps
}

/// The streams before and after a script.
struct Streams<'a> {
    snapshots: &'a Snapshots,
    /// The encoded fields of the entries in either snapshot, by key and ID.
    entries: HashMap<(&'a [u8], &'a [u8]), &'a Bytes>,
}

impl<'a> Streams<'a> {
    fn new(snapshots: &'a Snapshots) -> Self {
        let entries = snapshots
            .before
            .iter()
            .chain(&snapshots.after)
            .filter(|member| member.kind == ENTRY)
            .map(|entry| ((&entry.key[..], &entry.name[..]), &entry.value))
            .collect();
        Self { snapshots, entries }
    }

    fn fields(&self, key: &[u8], id: &[u8]) -> RespValue {
        let encoded = self.entries.get(&(key, id));
        let fields = encoded.and_then(|encoded| RespValue::parse(encoded).ok());
        fields.unwrap_or(RespValue::List(Vec::new()))
    }

    fn add(&self, key: &[u8], id: &[u8]) -> (Command, RespValue) {
        let fields = self.fields(key, id);
        let mut arguments = vec![&b"XADD"[..], key, id];
        arguments.extend(fields.texts().into_iter().map(|field| &field[..]));
        (Command::new(&arguments), text(id))
    }

    /// `reader` is the group, the consumer and any options.
    fn read(&self, key: &[u8], id: &[u8], reader: &[&[u8]]) -> (Command, RespValue) {
        let entry = RespValue::List(vec![text(id), self.fields(key, id)]);
        let stream = RespValue::List(vec![text(key), RespValue::List(vec![entry])]);
        let arguments = [
            &[&b"XREADGROUP"[..], b"GROUP"],
            reader,
            &[b"STREAMS", key, b">"],
        ]
        .concat();
        (Command::new(&arguments), RespValue::List(vec![stream]))
    }

    /// Returns the IDs that a group's `cursor` has passed and that are not pending, in order. A new
    /// group has read nothing, wherever its cursor starts.
    fn finished_by(&self, cursor: &Member) -> Vec<&'a [u8]> {
        let group = &cursor.name[..];
        let is_same_cursor = |member: &&Member| {
            member.kind == CURSOR && member.key == cursor.key && member.name == group
        };
        let Some(old) = self.snapshots.before.iter().find(is_same_cursor) else {
            return Vec::new();
        };
        let is_passed = |id: &[u8]| {
            parse_id(&old.value) < parse_id(id) && parse_id(id) <= parse_id(&cursor.value)
        };
        let is_pending = |id: &[u8]| {
            self.snapshots.after.iter().any(|member| {
                member.kind == PENDING
                    && member.key == cursor.key
                    && split_at_space(&member.name) == (id, group)
            })
        };
        let mut finished: Vec<&[u8]> = self
            .entries
            .keys()
            .filter(|(key, id)| *key == cursor.key && is_passed(id) && !is_pending(id))
            .map(|(_, id)| *id)
            .collect();
        finished.sort_by_key(|id| parse_id(id));
        finished
    }
}

fn text(bytes: &[u8]) -> RespValue {
    RespValue::Text(Bytes::copy_from_slice(bytes))
}

fn split_at_space(text: &[u8]) -> (&[u8], &[u8]) {
    let mut parts = text.splitn(2, |byte| *byte == b' ');
    (
        parts.next().unwrap_or_default(),
        parts.next().unwrap_or_default(),
    )
}

/// Returns the two numbers of an ID such as `1700000000000-3`, by which entries are ordered.
fn parse_id(id: &[u8]) -> Option<(u64, u64)> {
    let (time, sequence) = str::from_utf8(id).ok()?.split_once('-')?;
    Some((time.parse().ok()?, sequence.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use rehearsal_core::ids::{CallId, ConnectionId};
    use rehearsal_manifest::protocol::redis::KeyKind;

    use super::super::QueueView;
    use super::super::tests::{format_effect, queue, worker};
    use super::*;

    /// The group's cursor, the entries and the owner of the pending entry.
    type State = (&'static str, &'static [&'static str], Option<&'static str>);

    /// Runs one script for each state.
    fn effects(states: &[State]) -> Vec<String> {
        let key = "s".to_owned();
        let group = "g".to_owned();
        let stream = queue(KeyKind::Stream { key, group }, &[]);
        let view = QueueView::new([(stream.name(), stream.clone())].into());
        let member = |kind: &'static str, name: &'static str, value: &'static str| Member {
            key: "s".into(),
            kind: kind.into(),
            name: name.into(),
            value: value.into(),
        };
        let script = Command::new(&[b"EVAL", b"", b"1", b"s"]);
        let mut before = Vec::new();
        let run = |(call, (cursor, entries, pending)): (u32, &State)| {
            let entries = entries
                .iter()
                .map(|id| member(ENTRY, id, "*2\r\n$1\r\nk\r\n$1\r\nv\r\n"));
            let pending = pending.map(|owner| member(PENDING, "1-0 g", owner));
            let after: Vec<_> = entries
                .chain([member(CURSOR, "g", cursor)])
                .chain(pending)
                .collect();
            let snapshots = Snapshots {
                before: std::mem::replace(&mut before, after.clone()),
                after,
            };
            let done = view.on_script_reply(
                crate::proxy::view::CallOrigin {
                    caller: &worker(call),
                    call: CallId(call.into()),
                    connection: ConnectionId(1),
                },
                &script,
                &RespValue::Null,
                Some(&snapshots),
            );
            let done: Vec<String> = done.iter().map(format_effect).collect();
            done.join(", ")
                .replace(&format!("{}/", stream.name()), "")
                .replace(&format!("{} ", stream.name()), "")
        };
        (1..).zip(states).map(run).collect()
    }

    #[test]
    fn scripts_can_add_read_claim_and_acknowledge_an_entry() {
        assert_eq!(
            effects(&[
                ("0-0", &["1-0"], None),
                ("1-0", &["1-0"], Some("1 a")),
                ("1-0", &["1-0"], Some("1 a")),
                ("1-0", &["1-0"], Some("2 b")),
                ("1-0", &[], None),
            ]),
            [
                "enqueued 1-0",
                "delivered 1-0~1",
                "",
                "delivered 1-0~2",
                "1-0~2 deleted"
            ]
        );
    }

    #[test]
    fn an_entry_that_is_read_and_not_pending_is_done() {
        let states = [
            ("0-0", &["9-0", "10-0"][..], None),
            ("9-0", &["9-0", "10-0"], None),
        ];
        assert_eq!(effects(&states)[1], "delivered 9-0~1, 9-0~1 deleted");
    }
}
