//! Parses the names of Redis commands in manifests and steps: `LPUSH jobs`, `HSET job:{}`.

use rehearsal_core::normalized::commands::without_ids;

use super::commands::is_known;

/// The separator between the commands of a transaction.
const SEPARATOR: char = ';';

/// Returns whether the text looks like uppercase Redis commands and their keys.
pub fn are_commands(written: &str) -> bool {
    written.split(SEPARATOR).all(|command| {
        let words: Vec<&str> = command.split_whitespace().collect();
        match words.as_slice() {
            // `GET /parcels` is an HTTP request.
            [_, key, ..] if key.starts_with('/') || *key == "*" => false,
            // These words can also start an SQL statement. Assume Redis only if there are exactly
            // two words, because SQL statements are usually longer.
            ["SET" | "COPY" | "MOVE" | "SELECT" | "EXISTS", rest @ ..] => {
                is_known(words[0]) && rest.len() == 1 && words[0] != "SELECT"
            }
            ["GET"] | [] => false,
            [name, ..] => is_known(name),
        }
    })
}

/// Splits the text into commands and replaces the IDs in their keys with placeholders.
pub fn parse_commands(written: &str) -> Vec<String> {
    let commands = written.split(SEPARATOR).map(|command| {
        let mut words = command.split_whitespace();
        let name = words.next().map(str::to_owned);
        let keys = words.map(without_ids);
        name.into_iter().chain(keys).collect::<Vec<_>>().join(" ")
    });
    commands.collect()
}
