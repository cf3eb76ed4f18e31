//! Shapes of commands of Redis: `LPUSH jobs`, `HSET job:{}`.

use super::path::{self, ID};
use crate::protocol::redis::is_known;

/// Between the commands of a transaction.
const SEPARATOR: char = ';';

/// A key with `{}` in place of each part that looks like an id.
pub(crate) fn without_ids(key: &str) -> String {
    let parts = key.split(':').map(|part| match part {
        part if path::is_id(part) => ID,
        part => part,
    });
    let key: Vec<&str> = parts.collect();
    key.join(":").replace(char::is_whitespace, "_")
}

/// Texts that name it, shortest first.
pub(crate) fn names(commands: &[String]) -> Vec<String> {
    let writes = commands.last().into_iter();
    writes
        .filter_map(|command| command.split(' ').next())
        .map(str::to_owned)
        .collect()
}

/// Whether a text names commands of Redis, in capitals, with at most a few keys.
pub(crate) fn are_commands(written: &str) -> bool {
    written.split(SEPARATOR).all(|one| {
        let words: Vec<&str> = one.split_whitespace().collect();
        match words.as_slice() {
            // `GET /parcels` is a request.
            [_, key, ..] if key.starts_with('/') || *key == "*" => false,
            // SQL has these words too, and goes on with more.
            ["SET" | "COPY" | "MOVE" | "SELECT" | "EXISTS", rest @ ..] => {
                is_known(words[0]) && rest.len() == 1 && words[0] != "SELECT"
            }
            ["GET"] | [] => false,
            [name, ..] => is_known(name),
        }
    })
}

/// What a person wrote, ids taken out of keys.
pub(crate) fn wanted(written: &str) -> Vec<String> {
    let commands = written.split(SEPARATOR).map(|one| {
        let mut words = one.split_whitespace();
        let name = words.next().map(str::to_owned);
        let keys = words.map(without_ids);
        name.into_iter().chain(keys).collect::<Vec<_>>().join(" ")
    });
    commands.collect()
}

/// Whether all that is wanted was made.
pub(crate) fn are(wanted: &[String], made: &[String]) -> bool {
    wanted.iter().all(|wanted| {
        made.iter().any(|made| {
            let (mut wanted, mut made) = (wanted.split(' '), made.split(' '));
            wanted.next() == made.next()
                && wanted.all(|key| made.next().is_some_and(|other| same(key, other)))
        })
    })
}

/// Whether two keys without ids are the same: what is an id may be seen on one side only.
fn same(one: &str, other: &str) -> bool {
    let (one, other): (Vec<&str>, Vec<&str>) =
        (one.split(':').collect(), other.split(':').collect());
    one.len() == other.len()
        && one
            .iter()
            .zip(&other)
            .all(|(one, other)| one == other || *one == ID || *other == ID)
}
