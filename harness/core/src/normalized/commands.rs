//! Normalizes Redis commands, for example to `LPUSH jobs` or `HSET job:{}`.

use super::path::{self, ID};

/// Replaces each part of a Redis key that looks like an ID with `{}`.
pub fn without_ids(key: &str) -> String {
    let parts = key.split(':').map(|part| match part {
        part if path::is_id(part) => ID,
        part => part,
    });
    let key: Vec<&str> = parts.collect();
    key.join(":").replace(char::is_whitespace, "_")
}

/// Returns the name of the last command, such as `LPUSH`, as a short name for the whole list.
pub(crate) fn names(commands: &[String]) -> Vec<String> {
    let last = commands.last().into_iter();
    last.filter_map(|command| command.split(' ').next())
        .map(str::to_owned)
        .collect()
}

/// Returns whether every command in `expected` matches a command in `actual`.
pub fn contains_all(expected: &[String], actual: &[String]) -> bool {
    expected.iter().all(|expected| {
        actual.iter().any(|actual| {
            let (mut expected, mut actual) = (expected.split(' '), actual.split(' '));
            expected.next() == actual.next()
                && expected.all(|key| actual.next().is_some_and(|other| keys_match(key, other)))
        })
    })
}

/// Compares two normalized Redis keys, part by part. Parts are separated by `:`. The placeholder
/// `{}` matches any part, because an ID may have been recognized in only one of the keys.
fn keys_match(one: &str, other: &str) -> bool {
    let (one, other): (Vec<&str>, Vec<&str>) =
        (one.split(':').collect(), other.split(':').collect());
    one.len() == other.len()
        && one
            .iter()
            .zip(&other)
            .all(|(one, other)| one == other || *one == ID || *other == ID)
}
