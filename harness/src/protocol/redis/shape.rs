//! Shapes of commands: `LPUSH jobs`, `HSET job:{}`.

use super::RedisRequest;
use super::catalogue::is_known;
use crate::shape::commands::without_ids;

/// The commands of a request, each with its keys without ids.
pub(super) fn shapes(request: &RedisRequest) -> Vec<String> {
    let commands = request.commands.iter().map(|command| {
        let keys = command.keys().into_iter();
        let keys = keys.map(|key| without_ids(&String::from_utf8_lossy(key)));
        let words = std::iter::once(command.name.clone()).chain(keys);
        words.collect::<Vec<_>>().join(" ")
    });
    commands.collect()
}

/// Between the commands of a transaction.
const SEPARATOR: char = ';';

/// Whether a text names commands of Redis, in capitals, with at most a few keys.
pub(super) fn are_commands(written: &str) -> bool {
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
pub(super) fn wanted(written: &str) -> Vec<String> {
    let commands = written.split(SEPARATOR).map(|one| {
        let mut words = one.split_whitespace();
        let name = words.next().map(str::to_owned);
        let keys = words.map(without_ids);
        name.into_iter().chain(keys).collect::<Vec<_>>().join(" ")
    });
    commands.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::redis::Command;
    use crate::shape::commands::are;

    #[test]
    fn a_shape_has_keys_without_ids() {
        let request = RedisRequest {
            commands: vec![
                Command::new(&[b"lpush", b"jobs", b"7"]),
                Command::new(&[b"HSET", b"job:7", b"state", b"new"]),
            ],
            transaction: true,
        };
        let shapes = shapes(&request);
        assert_eq!(shapes, ["LPUSH jobs", "HSET job:{}"]);
        for written in [
            "LPUSH",
            "LPUSH jobs",
            "HSET job:M1",
            "LPUSH jobs; HSET job:{}",
            "HSET job:{job}",
        ] {
            assert!(are_commands(written), "{written}");
            assert!(are(&wanted(written), &shapes), "{written}");
        }
        assert!(!are(&wanted("LPUSH other"), &shapes));
        assert!(!are(&wanted("LPUSH jobs; DEL job:1"), &shapes));
    }

    #[test]
    fn other_protocols_keep_their_words() {
        for written in [
            "GET /parcels",
            "update parcels",
            "DeleteMessage",
            "COPY parcels FROM stdin",
            "SET a = 1",
            "SELECT 1",
            "DELETE FROM jobs",
            "insert into jobs",
        ] {
            assert!(!are_commands(written), "{written}");
        }
    }
}
