//! Scripts, whose effects no wire shows. The tap runs each between two readings of the queues'
//! keys, in one transaction, so the difference is the work of this script and of nothing else.
//!
//! ```text
//! MULTI, reading, the client's script, reading, EXEC ─▶ server
//! client ◀── the script's own answer, byte for byte
//! ```

use bytes::Bytes;
use tokio::sync::OwnedMutexGuard;

use super::client::written;
use super::value::{RespValue, Scanner};

/// Lists key, type, member and score or value of everything in the keys that match its arguments.
const READING: &str = include_str!("reading.lua");
/// MULTI, three commands that are queued, and EXEC.
const ANSWERS: usize = 5;

/// One member of a key. A string is a key with one empty member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Member {
    pub(super) key: Bytes,
    /// As TYPE calls it.
    pub(super) kind: Bytes,
    pub(super) name: Bytes,
    /// Its score in a sorted set, its value in a hash.
    pub(super) value: Bytes,
}

/// The keys of all queues, before and after a script.
pub(super) struct Readings {
    pub(super) before: Vec<Member>,
    pub(super) after: Vec<Member>,
}

/// A script that was sent between two readings.
pub(super) struct Script {
    answers: Vec<(Bytes, RespValue)>,
    /// None where the server refused them.
    pub(super) readings: Option<Readings>,
    /// Held until the script's effects are recorded.
    _turn: OwnedMutexGuard<()>,
}

impl Script {
    /// What to send in place of a script, and what takes the answers.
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

    /// Takes one answer of the server. With the last it gives back the answer for the client.
    pub(super) fn take(&mut self, answer: (Bytes, RespValue)) -> Option<(Bytes, RespValue)> {
        self.answers.push(answer);
        let [opened, _, queued, _, executed] = self.answers.first_chunk::<ANSWERS>()?;
        // Without a transaction it ran by itself.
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

/// The bytes of the second of three items.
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
