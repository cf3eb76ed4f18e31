//! Shapes of commands of Redis: `LPUSH jobs`, `HSET job:{}`.

use super::path::{self, ID};

/// A key with `{}` in place of each part that looks like an id.
pub fn without_ids(key: &str) -> String {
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

/// Whether all that is wanted was made.
pub fn are(wanted: &[String], made: &[String]) -> bool {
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
