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
    let [before, after] = [&snapshots.before, &snapshots.after].map(|snapshot| {
        snapshot
            .iter()
            .cloned()
            .partition(|member| member.kind.starts_with(ENTRY.as_bytes()))
    });
    let pair = |before, after| Snapshots { before, after };
    (pair(before.0, after.0), pair(before.1, after.1))
}

pub(super) fn diff_to_commands(Snapshots { before, after }: &Snapshots) -> Executions {
    let entries = before
        .iter()
        .chain(after)
        .filter(|member| member.kind == ENTRY);
    let entries: HashMap<_, _> = entries
        .map(|entry| ((&entry.key[..], &entry.name[..]), &entry.value))
        .collect();
    let fields = |key: &[u8], id: &[u8]| {
        let fields = entries
            .get(&(key, id))
            .and_then(|encoded| RespValue::parse(encoded).ok());
        fields.unwrap_or(RespValue::List(Vec::new()))
    };
    let text = |bytes: &[u8]| RespValue::Text(Bytes::copy_from_slice(bytes));
    let read = |key: &[u8], id: &[u8], options: &[&[u8]]| {
        let entry = RespValue::List(vec![text(id), fields(key, id)]);
        let stream = RespValue::List(vec![text(key), RespValue::List(vec![entry])]);
        let args = [
            &[&b"XREADGROUP"[..], b"GROUP"],
            options,
            &[b"STREAMS", key, b">"],
        ]
        .concat();
        (Command::new(&args), RespValue::List(vec![stream]))
    };
    let mut steps = Executions::new();
    // A snapshot lists the entries of a stream before its groups, so additions precede their reads.
    for Member {
        key,
        kind,
        name,
        value,
    } in difference(after, before, Member::clone)
    {
        if kind == ENTRY {
            let fields = fields(key, name);
            let mut args = vec![&b"XADD"[..], key, name];
            args.extend(fields.texts().into_iter().map(|field| &field[..]));
            steps.push((Command::new(&args), text(name)));
        } else if kind == PENDING {
            let (id, group) = split(name);
            let (_, consumer) = split(value);
            steps.push(read(key, id, &[group, consumer]));
        } else if let Some(old) = before
            .iter()
            .find(|member| member.kind == CURSOR && member.key == key && member.name == name)
        {
            // An entry that the cursor has passed, and that is not pending, is done already.
            let is_pending = |id: &[u8]| {
                after.iter().any(|member| {
                    member.kind == PENDING && member.key == key && split(&member.name) == (id, name)
                })
            };
            let mut passed: Vec<&[u8]> = entries
                .keys()
                .filter(|entry| entry.0 == key)
                .map(|entry| entry.1)
                .collect();
            passed.retain(|id| {
                order(&old.value) < order(id) && order(id) <= order(value) && !is_pending(id)
            });
            passed.sort_by_key(|id| order(id));
            steps.extend(
                passed
                    .into_iter()
                    .map(|id| read(key, id, &[name, b"script", b"NOACK"])),
            );
        }
    }
    let identity = |member: &Member| (member.key.clone(), member.kind.clone(), member.name.clone());
    for Member {
        key, kind, name, ..
    } in difference(before, after, identity).into_iter().rev()
    {
        let (id, group) = split(name);
        if kind == PENDING {
            steps.push((
                Command::new(&[b"XACK", key, group, id]),
                RespValue::Integer(1),
            ));
        } else if kind == ENTRY {
            steps.push((Command::new(&[b"XDEL", key, id]), RespValue::Integer(1)));
        }
    }
    steps
}

fn split(text: &[u8]) -> (&[u8], &[u8]) {
    let mut parts = text.splitn(2, |byte| *byte == b' ');
    (
        parts.next().unwrap_or_default(),
        parts.next().unwrap_or_default(),
    )
}

/// Returns the two numbers of an ID such as `1700000000000-3`.
fn order(id: &[u8]) -> Option<(u64, u64)> {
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
            let at = (CallId(call.into()), ConnectionId(1));
            let done = view.on_script_reply(
                &worker(call),
                at,
                (&script, &RespValue::Null),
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
