//! Normalizes commands by replacing the IDs in their keys, as in `HSET job:{}`.

use rehearsal_core::shape::commands::without_ids;

use super::RedisRequest;

/// Returns each command of a request in normalized form.
pub(super) fn shapes(request: &RedisRequest) -> Vec<String> {
    let commands = request.commands.iter().map(|command| {
        let keys = command.keys().into_iter();
        let keys = keys.map(|key| without_ids(&String::from_utf8_lossy(key)));
        let words = std::iter::once(command.name.clone()).chain(keys);
        words.collect::<Vec<_>>().join(" ")
    });
    commands.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::Command;
    use rehearsal_core::shape::commands::are;
    use rehearsal_manifest::protocol::redis::shape::{are_commands, wanted};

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
