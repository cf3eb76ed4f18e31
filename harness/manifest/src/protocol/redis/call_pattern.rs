//! Parses call patterns for Redis commands, such as `LPUSH jobs` or `HSET job:{}`.

use rehearsal_core::normalized::commands::normalize;

use super::commands::is_known;

/// The separator between the commands of a transaction.
const SEPARATOR: char = ';';

/// Returns whether `written` looks like one or more Redis commands, separated by `;`. Each command
/// is an uppercase name, optionally followed by keys.
pub fn are_commands(written: &str) -> bool {
    written.split(SEPARATOR).all(|command| {
        let words: Vec<&str> = command.split_whitespace().collect();
        match words.as_slice() {
            // `GET /parcels` is an HTTP request.
            [_, key, ..] if key.starts_with('/') || *key == "*" => false,
            // These words can also start SQL, which is usually longer. Only two-word text counts as
            // Redis, and `SELECT` never does.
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
        normalize(words.next().unwrap_or_default(), words)
    });
    commands.collect()
}
