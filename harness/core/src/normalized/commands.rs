//! Normalizes Redis commands, for example to `LPUSH jobs` or `HSET job:{}`.

use std::sync::LazyLock;

use super::path::{self, ID};

/// The commands that pop from the first of several keys. Clients shuffle these keys for fairness.
const MULTI_KEY_POPS: [&str; 4] = ["BLPOP", "BRPOP", "BZPOPMIN", "BZPOPMAX"];

/// The name of this machine, in lower case and without its domain.
static HOST_NAME: LazyLock<String> = LazyLock::new(|| {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let short = name.trim().split('.').next().unwrap_or_default();
    short.to_lowercase()
});

/// Normalizes a command. The result does not depend on the IDs in its keys, on the number of
/// similar keys, or on the name of this machine.
pub fn normalize(name: &str, keys: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let keys = keys.into_iter();
    let mut words: Vec<String> = keys
        .map(|key| without_ids(key.as_ref(), &HOST_NAME))
        .collect();
    if MULTI_KEY_POPS.contains(&name) {
        words.sort();
    }
    words.dedup();
    // A client sends a script once as text, and after that by its digest.
    words.insert(0, name.replace("EVALSHA", "EVAL"));
    words.join(" ")
}

/// Replaces each part of a Redis key that looks like an ID or names `host` with `{}`.
fn without_ids(key: &str, host: &str) -> String {
    let parts = key.split(':').map(|part| {
        // Braces make a hash tag, in which asynq has the name of its queue.
        let name = braced(part).unwrap_or(part);
        let is_variable = |text| path::is_id(text) || is_data(text) || names_host(text, host);
        match before_uuid(name) {
            // Only these words show that `celery-task-meta-UUID` is a key of the library.
            Some(words) if !is_variable(words) => format!("{words}{ID}"),
            _ if is_variable(name) => ID.to_owned(),
            _ => part.to_owned(),
        }
    });
    let key: Vec<String> = parts.collect();
    key.join(":").replace(char::is_whitespace, "_")
}

/// Returns the start of `part` if the rest is a UUID.
fn before_uuid(part: &str) -> Option<&str> {
    const UUID: &str = "00000000-0000-0000-0000-000000000000";
    let (start, end) = part.split_at_checked(part.len().checked_sub(UUID.len())?)?;
    let form = end
        .chars()
        .map(|c| if c.is_ascii_hexdigit() { '0' } else { c });
    form.eq(UUID.chars()).then_some(start)
}

fn braced(part: &str) -> Option<&str> {
    part.strip_prefix('{')?.strip_suffix('}')
}

/// Returns whether `part` is an address, binary data, or a random token, even one without digits.
pub(super) fn is_data(part: &str) -> bool {
    let is_binary = |c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER;
    let is_hex = part.len() >= 8 && part.chars().all(|c| c.is_ascii_hexdigit());
    let upper = part.chars().filter(char::is_ascii_uppercase).count();
    let lower = part.chars().filter(char::is_ascii_lowercase).count();
    // A name in camel case has far fewer capital letters than a random token.
    let is_random = part.len() >= 12 && upper.min(lower) * 4 > part.len();
    part.contains('@') || part.contains(is_binary) || is_hex || is_random
}

/// Returns whether `part` contains `host` as a whole word.
fn names_host(part: &str, host: &str) -> bool {
    let part = part.to_lowercase();
    !host.is_empty()
        && part.match_indices(host).any(|(at, _)| {
            !part[..at].ends_with(char::is_alphanumeric)
                && !part[at + host.len()..].starts_with(char::is_alphanumeric)
        })
}

/// Returns the name of the last command, such as `LPUSH`, as a short name for the whole list.
pub(crate) fn names(commands: &[String]) -> Vec<String> {
    let last = commands.last().into_iter();
    last.filter_map(|command| command.split(' ').next())
        .map(str::to_owned)
        .collect()
}

/// Returns whether every command in `expected` matches a command in `actual`.
///
/// The names must be equal, and the expected keys must match the first keys of the actual command
/// in order. For one of `MULTI_KEY_POPS`, they may match any of its keys.
pub fn contains_all(expected: &[String], actual: &[String]) -> bool {
    expected.iter().all(|expected| {
        actual.iter().any(|actual| {
            let mut expected = expected.split(' ');
            let mut actual = actual.split(' ');
            let name = expected.next().unwrap_or_default();
            if actual.next() != Some(name) {
                return false;
            }
            if MULTI_KEY_POPS.contains(&name) {
                return expected.all(|key| actual.clone().any(|other| keys_match(key, other)));
            }
            expected.all(|key| actual.next().is_some_and(|other| keys_match(key, other)))
        })
    })
}

/// Compares two normalized Redis keys, part by part. Parts are separated by `:`.
fn keys_match(expected: &str, actual: &str) -> bool {
    let expected: Vec<&str> = expected.split(':').collect();
    let actual: Vec<&str> = actual.split(':').collect();
    expected.len() == actual.len()
        && expected
            .iter()
            .zip(&actual)
            .all(|(expected, actual)| parts_match(expected, actual))
}

fn parts_match(expected: &str, actual: &str) -> bool {
    // A pattern can name its placeholder, as in `job:{id}`. If the key has braces too, both are hash tags.
    let is_placeholder = braced(expected).is_some() && braced(actual).is_none();
    // An ID may have been recognized in only one of the keys.
    let covers = |general: &str, other: &str| {
        general
            .strip_suffix(ID)
            .is_some_and(|start| other.starts_with(start))
    };
    expected == actual || covers(expected, actual) || covers(actual, expected) || is_placeholder
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_equal_on_all_hosts() {
        for (key, normalized) in [
            ("HOST:4711:9f3a:workers", "{}:{}:{}:workers"),
            ("resque:worker:HOST.example.com", "resque:worker:{}"),
            ("beat:worker-HOST", "beat:{}"),
            ("queue:laptops", "queue:laptops"),
        ] {
            for host in ["laptop", "ci-runner", "box7"] {
                assert_eq!(without_ids(&key.replace("HOST", host), host), normalized);
            }
        }
    }

    #[test]
    fn masks_data_without_digits() {
        for part in ["ann@example.com", "deadbeef", "kQzXbTwPaLmRvNcY", "\u{1}x"] {
            assert_eq!(without_ids(&format!("lock:{part}"), ""), "lock:{}");
        }
        assert_eq!(without_ids("q:SendWelcomeEmail", ""), "q:SendWelcomeEmail");
    }

    #[test]
    fn ignores_number_of_keys_and_order_of_queues() {
        assert_eq!(normalize("DEL", ["job:1", "job:2"]), "DEL job:{}");
        let pop = normalize("BRPOP", ["low", "high"]);
        assert_eq!(pop, normalize("BRPOP", ["high", "low"]));
        assert!(contains_all(&["BRPOP low".to_owned()], &[pop]));
    }

    #[test]
    fn a_script_is_one_call_however_it_is_sent() {
        assert_eq!(normalize("EVALSHA", ["jobs"]), normalize("EVAL", ["jobs"]));
    }

    #[test]
    fn a_hash_tag_stays_unless_it_is_an_id() {
        assert_eq!(
            normalize("GET", ["asynq:{mail}:{17}"]),
            "GET asynq:{mail}:{}"
        );
    }

    #[test]
    fn different_hash_tags_do_not_match() {
        assert!(!keys_match("asynq:{mail}:pending", "asynq:{sms}:pending"));
        assert!(!keys_match("asynq:servers", "asynq:{sms}"));
        assert!(keys_match("asynq:{}:pending", "asynq:{sms}:pending"));
        assert!(keys_match("job:{id}", "job:first"));
    }

    #[test]
    fn keeps_the_words_before_a_uuid() {
        let normalized = |start| {
            without_ids(
                &format!("{start}0190b2c4-7d1e-7c3f-8a52-1b2c3d4e5f60"),
                "box",
            )
        };
        assert_eq!(normalized("celery-task-meta-"), "celery-task-meta-{}");
        assert_eq!(["", "user-7-", "box-"].map(normalized), ["{}"; 3]);
        assert!(keys_match("lock-{order}", &normalized("lock-")));
        assert!(!keys_match("seen-{order}", &normalized("lock-")));
    }
}
