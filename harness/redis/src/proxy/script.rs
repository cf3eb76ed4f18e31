//! Observes the effects of Lua scripts, which are not visible in the network traffic.
//!
//! The proxy runs each script in one transaction between two snapshots of the queues' keys. Any
//! difference between the snapshots must come from the script.
//!
//! ```text
//! MULTI, snapshot, the client's script, snapshot, EXEC ─▶ server
//! client ◀── the script's own reply, byte for byte
//! ```

use bytes::Bytes;
use tokio::sync::OwnedMutexGuard;

use super::client::written;
use super::value::{RespValue, Scanner};

/// A script that lists the key, type, member, and score or value of every member of the keys that
/// match its arguments.
const READING: &str = include_str!("snapshot.lua");
/// The number of replies to a wrapped script: `MULTI`, three queued commands and `EXEC`.
const ANSWERS: usize = 5;

/// One member of a Redis key. A string counts as a key with one empty member.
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
pub(super) struct Readings {
    pub(super) before: Vec<Member>,
    pub(super) after: Vec<Member>,
}

/// A script that was sent between two snapshots.
pub(super) struct Script {
    answers: Vec<(Bytes, RespValue)>,
    /// `None` if the server rejected the snapshots.
    pub(super) readings: Option<Readings>,
    /// The script lock, held until the script's effects are recorded.
    _turn: OwnedMutexGuard<()>,
}

impl Script {
    /// Wraps a script. Returns the bytes to send instead, and the state that collects the replies.
    pub(super) fn around(
        sent: &[u8],
        globs: &[String],
        turn: OwnedMutexGuard<()>,
    ) -> (Vec<u8>, Self) {
        let mut words = vec![&b"EVAL"[..], READING.as_bytes(), b"0"];
        words.extend(globs.iter().map(String::as_bytes));
        let reading = written(&words);
        let (open, close) = (written(&[b"MULTI"]), written(&[b"EXEC"]));
        let script = Self {
            answers: Vec::new(),
            readings: None,
            _turn: turn,
        };
        (
            [&open[..], &reading, sent, &reading, &close].concat(),
            script,
        )
    }

    /// Collects one server reply. After the last one, returns the reply for the client.
    pub(super) fn take(&mut self, answer: (Bytes, RespValue)) -> Option<(Bytes, RespValue)> {
        self.answers.push(answer);
        let [opened, _, queued, _, executed] = self.answers.first_chunk::<ANSWERS>()?;
        // `MULTI` failed, so the script ran outside a transaction.
        if opened.1.error().is_some() {
            return Some(queued.clone());
        }
        if queued.1.error().is_some() {
            self.readings = Some(Readings {
                before: Vec::new(),
                after: Vec::new(),
            });
            return Some(queued.clone());
        }
        let ([before, own, after], Some(frame)) = (executed.1.items(), second(&executed.0)) else {
            return Some(executed.clone());
        };
        let both = members(before).zip(members(after));
        self.readings = both.map(|(before, after)| Readings { before, after });
        Some((frame, own.clone()))
    }
}

/// Returns the raw bytes of the second item in an array of three.
fn second(list: &Bytes) -> Option<Bytes> {
    let length = |bytes: &[u8]| Scanner::default().frame(bytes).ok().flatten();
    let items = list.strip_prefix(b"*3\r\n")?;
    let rest = &items[length(items)?..];
    Some(list.slice_ref(&rest[..length(rest)?]))
}

fn members(reading: &RespValue) -> Option<Vec<Member>> {
    let RespValue::List(rows) = reading else {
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
