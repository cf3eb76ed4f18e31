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
use super::value::{RespValue, Scanner};

/// A script that lists the contents of all keys that match the given glob patterns. It returns one
/// row per member. A row holds the key, the key's type, the member, and the member's score or
/// value.
const SNAPSHOT_SCRIPT: &str = include_str!("snapshot.lua");
/// The number of replies that a wrapped script produces: one for `MULTI`, one for each of the three
/// queued commands, and one for `EXEC`.
const REPLY_COUNT: usize = 5;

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
            snapshots: None,
            _guard: guard,
        };
        (
            [&open[..], &snapshot, sent, &snapshot, &close].concat(),
            script,
        )
    }

    /// Collects one server reply. Once all replies have arrived, returns the reply for the client.
    pub(super) fn push_reply(&mut self, reply: (Bytes, RespValue)) -> Option<(Bytes, RespValue)> {
        self.replies.push(reply);
        let [opened, _, queued, _, executed] = self.replies.first_chunk::<REPLY_COUNT>()?;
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
        let ([before, script_reply, after], Some(frame)) =
            (executed.1.items(), second_item(&executed.0))
        else {
            return Some(executed.clone());
        };
        let both = members(before).zip(members(after));
        self.snapshots = both.map(|(before, after)| Snapshots { before, after });
        Some((frame, script_reply.clone()))
    }
}

/// Returns the raw bytes of the second item in an array of three.
fn second_item(list: &Bytes) -> Option<Bytes> {
    let length = |bytes: &[u8]| Scanner::default().frame(bytes).ok().flatten();
    let items = list.strip_prefix(b"*3\r\n")?;
    let rest = &items[length(items)?..];
    Some(list.slice_ref(&rest[..length(rest)?]))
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
