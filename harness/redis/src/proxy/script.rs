//! Detects how Lua scripts change queues. These changes are not visible in the network traffic.
//!
//! The proxy wraps each script in a transaction that takes a snapshot of the queues' keys before
//! and after the script. Any difference between the snapshots must come from the script.
//!
//! ```text
//! MULTI, snapshot, the client's script, snapshot, EXEC ─▶ server
//! client ◀── the script's own reply, byte for byte
//! ```

use bytes::Bytes;
use tokio::sync::OwnedMutexGuard;

use super::client::encode_command;
use super::command::Command;
use super::value::{RespValue, Scanner};

/// A script that lists the contents of all keys that match the given glob patterns. It returns one
/// row per member. A row holds the key, the key's type, the member, and the member's score or
/// value.
const SNAPSHOT_SCRIPT: &str = include_str!("snapshot.lua");
/// The replies that wrapping adds: those to `MULTI`, the two snapshots and `EXEC`.
const EXTRA_REPLIES: usize = 4;

/// One value that is stored in a Redis key, such as a list element or a hash field. A key of type
/// `string` has one member, whose name is empty.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Member {
    pub(super) key: Bytes,
    /// The key's type, as reported by `TYPE`.
    pub(super) kind: Bytes,
    pub(super) name: Bytes,
    /// The score in a sorted set, or the value in a hash.
    pub(super) value: Bytes,
}

/// The contents of all queue keys before and after a script.
pub(super) struct Snapshots {
    pub(super) before: Vec<Member>,
    pub(super) after: Vec<Member>,
}

/// A script that was sent between two snapshots.
pub(super) struct Script {
    replies: Vec<(Bytes, RespValue)>,
    /// The number of commands, if they are a transaction of the client.
    transaction: Option<usize>,
    /// The two snapshots, or `None` if the server refused to take them.
    pub(super) snapshots: Option<Snapshots>,
    /// A lock that is held until this script's changes are recorded. Until then, no other script is
    /// sent and no other reply is processed.
    _guard: OwnedMutexGuard<()>,
}

impl Script {
    /// Wraps a script in a transaction with two snapshots. Returns the bytes to send, and a
    /// `Script` that collects the replies.
    pub(super) fn wrap(
        sent: &[u8],
        globs: &[String],
        guard: OwnedMutexGuard<()>,
    ) -> (Vec<u8>, Self) {
        let mut args = vec![&b"EVAL"[..], SNAPSHOT_SCRIPT.as_bytes(), b"0"];
        args.extend(globs.iter().map(String::as_bytes));
        let snapshot = encode_command(&args);
        let open = encode_command(&[b"MULTI"]);
        let close = encode_command(&[b"EXEC"]);
        let script = Self {
            replies: Vec::new(),
            transaction: None,
            snapshots: None,
            _guard: guard,
        };
        (
            [&open[..], &snapshot, sent, &snapshot, &close].concat(),
            script,
        )
    }

    /// Like [`Self::wrap`], for the `commands` of an open transaction. That is discarded and sent again,
    /// because the first snapshot must precede them.
    pub(super) fn wrap_transaction(
        commands: &[Command],
        globs: &[String],
        guard: OwnedMutexGuard<()>,
    ) -> (Vec<u8>, Self) {
        let mut sent = Vec::new();
        for command in commands {
            let mut words = vec![command.name.as_bytes()];
            words.extend(command.arguments.iter().map(|argument| &argument[..]));
            sent.extend(encode_command(&words));
        }
        let (wrapped, mut script) = Self::wrap(&sent, globs, guard);
        script.transaction = Some(commands.len());
        ([encode_command(&[b"DISCARD"]), wrapped].concat(), script)
    }

    /// Collects one server reply. Once all replies have arrived, returns the reply for the client.
    pub(super) fn push_reply(&mut self, reply: (Bytes, RespValue)) -> Option<(Bytes, RespValue)> {
        self.replies.push(reply);
        if let Some(count) = self.transaction {
            // The reply to `DISCARD` has the index 0.
            let executed = self.replies.get(count + EXTRA_REPLIES)?.clone();
            return Some(
                self.unwrap_results(&executed)
                    .map_or(executed, |(frames, results)| {
                        let frame = [format!("*{count}\r\n").as_bytes(), &frames].concat();
                        (frame.into(), RespValue::List(results))
                    }),
            );
        }
        let [opened, _, queued, _, executed] =
            self.replies.first_chunk::<{ 1 + EXTRA_REPLIES }>()?;
        // If `MULTI` failed, the script ran immediately, and `queued` holds its result.
        if opened.1.error().is_some() {
            return Some(queued.clone());
        }
        if queued.1.error().is_some() {
            self.snapshots = Some(Snapshots {
                before: Vec::new(),
                after: Vec::new(),
            });
            return Some(queued.clone());
        }
        let executed = executed.clone();
        let unwrapped = self.unwrap_results(&executed);
        Some(
            unwrapped
                .and_then(|(frame, mut results)| Some((frame, results.pop()?)))
                .unwrap_or(executed),
        )
    }

    /// Takes the snapshots out of the reply to `EXEC`. Returns the raw bytes and the values of the rest.
    fn unwrap_results(
        &mut self,
        (frame, value): &(Bytes, RespValue),
    ) -> Option<(Bytes, Vec<RespValue>)> {
        let [before, results @ .., after] = value.items() else {
            return None;
        };
        let end_of_item =
            |start: usize| Some(start + Scanner::default().frame(&frame[start..]).ok()??);
        let start = end_of_item(frame.iter().position(|byte| *byte == b'\n')? + 1)?;
        let end = results.iter().try_fold(start, |at, _| end_of_item(at))?;
        let both = members(before).zip(members(after));
        self.snapshots = both.map(|(before, after)| Snapshots { before, after });
        Some((frame.slice(start..end), results.to_vec()))
    }
}

fn members(snapshot: &RespValue) -> Option<Vec<Member>> {
    let RespValue::List(rows) = snapshot else {
        return None;
    };
    let member = |row: &RespValue| {
        let text = |at: usize| row.items().get(at)?.text().cloned();
        Some(Member {
            key: text(0)?,
            kind: text(1)?,
            name: text(2)?,
            value: text(3)?,
        })
    };
    rows.iter().map(member).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_of_a_transaction_gets_only_its_own_results() {
        let guard = std::sync::Arc::new(tokio::sync::Mutex::new(()))
            .try_lock_owned()
            .unwrap();
        let commands = [
            Command::new(&[b"EVAL", b"return 1", b"0"]),
            Command::new(&[b"PING"]),
        ];
        let (_, mut script) = Script::wrap_transaction(&commands, &[], guard);
        let mut push = |frame: &'static str| {
            script.push_reply((frame.into(), RespValue::parse(&frame.into()).unwrap()))
        };
        assert!((0..6).all(|_| push("+OK\r\n").is_none()));
        let (frame, _) = push("*4\r\n*0\r\n:1\r\n+PONG\r\n*0\r\n").unwrap();
        assert_eq!(frame, "*2\r\n:1\r\n+PONG\r\n");
        assert!(script.snapshots.is_some());
    }
}
