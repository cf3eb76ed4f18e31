//! Normalizes commands by replacing the IDs in their keys with `{}`. For example,
//! `HSET job:7 state new` becomes `HSET job:{}`.

use rehearsal_core::footprint::Footprint;
use rehearsal_core::normalized::Facts;
use rehearsal_core::normalized::commands::normalize;
use rehearsal_core::state::MAX_CACHE_LIFETIME;

use super::{Command, RedisRequest};

/// Returns each command of a request in normalized form.
pub(super) fn normalized_commands(request: &RedisRequest) -> Vec<String> {
    let commands = request.commands.iter().map(|command| {
        let keys = command.keys().into_iter();
        normalize(&command.name, keys.map(|key| String::from_utf8_lossy(key)))
    });
    let mut commands: Vec<String> = commands.collect();
    commands.dedup();
    commands
}

pub(super) fn examine(request: &RedisRequest) -> Facts {
    if request.commands.iter().all(is_cache_write) {
        Facts::of_cache_write(footprint(request))
    } else {
        footprint(request).into()
    }
}

/// Any further option makes the write conditional, as for a lock, or returns the old value.
fn is_cache_write(command: &Command) -> bool {
    let argument = |position| command.uppercase_argument(position);
    let (unit, position) = match (command.name.as_str(), argument(2).as_deref()) {
        ("SETEX", _) => (1000, 1),
        ("PSETEX", _) => (1, 1),
        ("SET", Some("EX")) => (1000, 3),
        ("SET", Some("PX")) => (1, 3),
        _ => return false,
    };
    let amount = argument(position).and_then(|amount| amount.parse::<u128>().ok());
    argument(4).is_none()
        && amount.is_some_and(|amount| amount <= MAX_CACHE_LIFETIME.as_millis() / unit)
}

/// Returns the keys of a request. A transaction that has any write counts as a write of all its keys.
fn footprint(request: &RedisRequest) -> Footprint {
    let commands = normalized_commands(request);
    // A script can use keys that it does not declare.
    if commands.iter().any(|command| command.starts_with("EVAL")) {
        return Footprint::Unknown;
    }
    let keys = commands
        .iter()
        .flat_map(|command| command.split(' ').skip(1));
    let keys = keys.map(str::to_owned);
    if request
        .commands
        .iter()
        .all(|command| command.is_read() && !command.is_script())
    {
        Footprint::reading(keys)
    } else {
        Footprint::writing(keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_core::normalized::commands::contains_all;
    use rehearsal_manifest::protocol::redis::call_pattern::{are_commands, parse_commands};

    #[test]
    fn normalization_removes_ids_from_keys() {
        let request = RedisRequest {
            commands: vec![
                Command::new(&[b"lpush", b"jobs", b"7"]),
                Command::new(&[b"HSET", b"job:7", b"state", b"new"]),
            ],
            transaction: true,
        };
        let normalized_commands = normalized_commands(&request);
        assert_eq!(normalized_commands, ["LPUSH jobs", "HSET job:{}"]);
        for pattern in [
            "LPUSH",
            "LPUSH jobs",
            "HSET job:M1",
            "LPUSH jobs; HSET job:{}",
            "HSET job:{job}",
        ] {
            assert!(are_commands(pattern), "{pattern}");
            assert!(
                contains_all(&parse_commands(pattern), &normalized_commands),
                "{pattern}"
            );
        }
        assert!(!contains_all(
            &parse_commands("LPUSH other"),
            &normalized_commands
        ));
        assert!(!contains_all(
            &parse_commands("LPUSH jobs; DEL job:1"),
            &normalized_commands
        ));
    }

    #[test]
    fn footprint_has_the_keys_unless_a_script_hides_them() {
        let of = |words: &[&[u8]]| {
            footprint(&RedisRequest {
                commands: vec![Command::new(words)],
                transaction: false,
            })
        };
        let key = || ["job:{}".to_owned()];
        assert_eq!(of(&[b"GET", b"job:7"]), Footprint::reading(key()));
        assert_eq!(of(&[b"SET", b"job:7", b"x"]), Footprint::writing(key()));
        assert_eq!(of(&[b"EVALSHA", b"ab", b"0"]), Footprint::Unknown);
        assert!(of(&[b"PING"]).is_empty());
    }

    #[test]
    fn a_cache_write_is_unconditional_and_expires_soon() {
        for (text, expected) in [
            ("SET a 1 ex 60", true),
            ("PSETEX a 60000 1", true),
            ("SET a 1", false),
            ("SET a 1 EX 60 NX", false),
            ("SET a 1 NX EX 60", false),
            ("SETEX a 31536000 1", false),
        ] {
            let words: Vec<_> = text.split(' ').map(str::as_bytes).collect();
            assert_eq!(is_cache_write(&Command::new(&words)), expected, "{text}");
        }
    }

    #[test]
    fn ignores_calls_of_other_protocols() {
        for pattern in [
            "GET /parcels",
            "update parcels",
            "DeleteMessage",
            "COPY parcels FROM stdin",
            "SET a = 1",
            "SELECT 1",
            "DELETE FROM jobs",
            "insert into jobs",
        ] {
            assert!(!are_commands(pattern), "{pattern}");
        }
    }
}
