//! Compares the snapshots from before and after a script, and expresses the difference as ordinary
//! commands such as `RPUSH`. The script can then be tracked like a transaction of those commands.

use std::collections::HashMap;
use std::hash::Hash;

use rehearsal_manifest::protocol::redis::{KeyKind, RedisQueue};

use super::copies::is_copy;
use crate::proxy::command::Command;
use crate::proxy::script::Member;
use crate::proxy::value::RespValue;

/// Commands with their results.
pub(super) type Executions = Vec<(Command, RespValue)>;

/// Returns `true` if workers take an element by removing it from the queue. Returns `false` if they
/// leave the element in the queue and set a separate Redis key to lock it.
pub(super) fn is_popped(queue: &RedisQueue) -> bool {
    !matches!(queue.kind, KeyKind::Sorted { claim: Some(_), .. })
}

/// Returns the entries of `members` that are not in `others`. Duplicates matter: if an entry is in
/// `members` twice and in `others` once, it is returned once.
pub(super) fn difference<'m, K: Eq + Hash>(
    members: &'m [Member],
    others: &[Member],
    key_fn: impl Fn(&Member) -> K,
) -> Vec<&'m Member> {
    let mut counts: HashMap<K, isize> = HashMap::new();
    for other in others {
        *counts.entry(key_fn(other)).or_default() += 1;
    }
    let is_extra = |member: &&Member| {
        let count = counts.entry(key_fn(member)).or_default();
        *count -= 1;
        *count < 0
    };
    members.iter().filter(is_extra).collect()
}

/// Removes and returns the member of `altered` that represents an element that a script popped from
/// `queue`. The member must be in one of the queue's `processing` keys, and its name or value must
/// be a copy of `element`. If the script popped only that element and `altered` has only one
/// member, the member does not have to resemble it.
pub(super) fn take_copy<'m>(
    altered: &mut Vec<&'m Member>,
    (queue, element): (&RedisQueue, &[u8]),
    is_only_pop: bool,
) -> Option<&'m Member> {
    let is_only_pair = is_only_pop && altered.len() == 1;
    let position = altered.iter().position(|member| {
        let key = String::from_utf8_lossy(&member.key);
        queue
            .processing
            .iter()
            .any(|pattern| pattern.matches(&key).is_some())
            && (is_only_pair || is_copy(element, &member.name) || is_copy(element, &member.value))
    })?;
    Some(altered.remove(position))
}

pub(super) fn addition(member: &Member) -> Command {
    let Member {
        key, name, value, ..
    } = member;
    match member.kind.as_ref() {
        b"list" => Command::new(&[b"RPUSH", key, name]),
        b"set" => Command::new(&[b"SADD", key, name]),
        b"zset" => Command::new(&[b"ZADD", key, value, name]),
        b"hash" => Command::new(&[b"HSET", key, name, value]),
        _ => Command::new(&[b"SET", key, value]),
    }
}

pub(super) fn removal(member: &Member) -> Command {
    let Member { key, name, .. } = member;
    match member.kind.as_ref() {
        b"list" => Command::new(&[b"LREM", key, b"1", name]),
        b"set" => Command::new(&[b"SREM", key, name]),
        b"zset" => Command::new(&[b"ZREM", key, name]),
        b"hash" => Command::new(&[b"HDEL", key, name]),
        _ => Command::new(&[b"DEL", key]),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use rehearsal_core::ids::{CallId, ConnectionId};
    use rehearsal_manifest::protocol::redis::KeyPattern;

    use super::super::QueueView;
    use super::super::tests::{format_effect, list, queue, worker};
    use super::*;
    use crate::proxy::script::Snapshots;

    /// Simulates one script for each entry in `states`, and returns the changes to the queues. Each
    /// script is run by a different worker. Each entry in `states` lists the server's contents
    /// after that script, as comma-separated items of the form `TYPE KEY MEMBER`.
    fn effects(states: &[&'static str]) -> Vec<String> {
        let sorted = |key: &str, claim: Option<&str>| {
            let claim = claim.map(|claim| KeyPattern::parse(claim).unwrap());
            queue(
                KeyKind::Sorted {
                    key: key.to_owned(),
                    claim,
                },
                &[],
            )
        };
        let queues = [
            list("jobs", &["kept*"]),
            sorted("later", None),
            sorted("due", Some("lock:{job}")),
        ];
        let view = QueueView::new(queues.map(|queue| (queue.name(), queue)).into());
        let member = |line: &'static str| {
            let word = |at| Bytes::from(line.split(' ').nth(at).unwrap_or_default());
            Member {
                kind: word(0),
                key: word(1),
                name: word(2),
                value: "1".into(),
            }
        };
        let script = Command::new(&[b"EVAL", b"", b"0"]);
        let mut before = Vec::new();
        let mut all = Vec::new();
        for (call, state) in (1_u32..).zip(states) {
            let after = state.split_terminator(", ").map(member).collect();
            let snapshots = Snapshots { before, after };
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
            all.push(
                done.iter()
                    .map(format_effect)
                    .collect::<Vec<_>>()
                    .join(", "),
            );
            before = snapshots.after;
        }
        all
    }

    #[test]
    fn tracks_element_from_delay_to_completion() {
        assert_eq!(
            effects(&[
                "zset later a",
                "list jobs a",
                "set kept a",
                "list jobs a",
                "set kept a",
                ""
            ]),
            [
                "later enqueued later-1",
                "jobs enqueued later-1",
                "jobs delivered later-1~1",
                "later-1~1 released",
                "jobs delivered later-1~2",
                "later-1~2 deleted"
            ]
        );
    }

    #[test]
    fn counts_duplicates_and_does_not_deliver_discarded() {
        assert_eq!(
            effects(&["list jobs a, list jobs a", "list jobs a", "list jobs a"]),
            [
                "jobs enqueued jobs-1, jobs enqueued jobs-2",
                "jobs-1~0 deleted",
                ""
            ]
        );
    }

    #[test]
    fn tracks_move_and_receive_in_one_script() {
        assert_eq!(
            effects(&[
                "zset later job1",
                "set kept1 job1",
                "set kept2 job1",
                "set kept3 job1:x",
                ""
            ])[1..],
            [
                "jobs enqueued later-1, jobs delivered later-1~1",
                "jobs delivered later-1~2",
                "jobs delivered later-1~3",
                "later-1~3 deleted"
            ]
        );
    }

    #[test]
    fn claim_counts_as_delivery() {
        assert_eq!(
            effects(&["zset due a", "zset due a, string lock:a", ""]),
            [
                "due enqueued due-1",
                "due delivered due-1~1",
                "due-1~1 deleted"
            ]
        );
    }

    #[test]
    fn tracks_altered_copy() {
        let states = [
            "list jobs a",
            "zset kept b",
            "list jobs b",
            "zset kept c",
            "",
        ];
        assert_eq!(
            effects(&states)[1..],
            [
                "jobs delivered jobs-1~1",
                "jobs-1~1 released",
                "jobs delivered jobs-1~2",
                "jobs-1~2 deleted"
            ]
        );
    }

    #[test]
    fn matches_several_altered_copies_by_content() {
        let seen = effects(&[
            "list jobs first:0, list jobs second:0",
            "zset kept second:1, zset kept first:1",
            "zset kept first:1",
        ]);
        assert_eq!(seen[2], "jobs-2~1 deleted");
    }

    #[test]
    fn altered_element_is_ambiguous() {
        let seen = effects(&["list jobs a, list jobs b", "set kept c"]);
        insta::assert_snapshot!(seen[1]);
    }
}
