//! Recognizes a sample that another harvest has saved again.
//!
//! Each run of a unit test draws new tokens and has a later time. Those values are masked. Any other
//! difference, such as an ID or an amount, makes it another sample.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::sync::LazyLock;

use regex::{Captures, Regex};
use rehearsal_core::secret::is_opaque;
use rehearsal_inputs::short_digest;
use rehearsal_manifest::sample::{Content, Sample};
use rehearsal_verdict::compare::parse_time;

/// A longer word may be an encoded payload.
const MAX_TOKEN_LEN: usize = 64;
/// A row that a test has written is at most this many seconds older than its sample.
const TEST_SECONDS: f64 = 60.0;

/// The pattern for a date with a time of day.
pub(crate) const ISO_TIME: &str =
    r"\d{4}-\d\d-\d\d[ T]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d(?::?\d\d)?)?";

/// A date with a time of day, a Unix time, or a word that may be a token.
static VALUE: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = format!(r"(?-u)(?<time>{ISO_TIME}|\b\d{{10,19}}(?:\.\d+)?\b)|[\w+/=-]{{10,}}");
    Regex::new(&pattern).expect("the pattern is valid")
});

/// Returns a digest of all that `sample` gives to the system, apart from the masked values.
pub(super) fn fingerprint(sample: &Sample) -> String {
    let mut masks = Masks {
        #[expect(clippy::cast_precision_loss, reason = "a Unix time has 31 bits")]
        now: sample.time.map(|time| time as f64),
        tokens: HashMap::new(),
    };
    let mut text = format!("{:?}", sample.job);
    if let Some(resource) = &sample.resource {
        text += &masks.apply(resource);
    }
    if let Some(message) = &sample.message {
        let _ = write!(text, "{}{}", message.queue, masks.apply(&message.body));
        for (key, fields) in &message.hashes {
            for (name, content) in fields {
                let _ = write!(text, "{key} {name} {}", masks.apply_to_bytes(content));
            }
        }
    }
    if let Some(request) = &sample.request {
        // A whole path can look like a token.
        let path = request.path.split('/').map(|segment| masks.apply(segment));
        let path: Vec<String> = path.collect();
        let _ = write!(text, "{} {} {path:?}", request.process, request.method);
        text += &masks.apply(&format!("{:?}", request.headers));
        text += &masks.apply_to_bytes(&request.body);
        text += &masks.apply(&request.login.join(" "));
    }
    text += &masks.apply(&format!("{:?}", sample.tables));
    for (path, Content(bytes)) in &sample.files {
        text += &masks.apply(&path.to_string_lossy());
        text += &short_digest(bytes);
    }
    for path in &sample.directories {
        text += &masks.apply(&path.to_string_lossy());
    }
    short_digest(text)
}

struct Masks {
    /// Without it, the times of a sample are not moved, and so count as they are.
    now: Option<f64>,
    /// The number of each token, which keeps equal ones equal.
    tokens: HashMap<String, usize>,
}

impl Masks {
    fn apply(&mut self, text: &str) -> String {
        let masked = VALUE.replace_all(text, |found: &Captures<'_>| {
            let word = &found[0];
            if found.name("time").is_some() {
                let age = self.now.and_then(|now| Some(now - parse_time(word, now)?));
                age.map_or_else(|| word.to_owned(), describe_age)
            } else if is_token(word) {
                let next = self.tokens.len();
                format!("<{}>", self.tokens.entry(word.to_owned()).or_insert(next))
            } else {
                word.to_owned()
            }
        });
        masked.into_owned()
    }

    fn apply_to_bytes(&mut self, Content(bytes): &Content) -> String {
        str::from_utf8(bytes).map_or_else(|_| short_digest(bytes), |text| self.apply(text))
    }
}

/// Returns whether `word` looks as if it was drawn at random.
pub(crate) fn is_token(word: &str) -> bool {
    let is_uuid = word.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    word.len() <= MAX_TOKEN_LEN && (is_opaque(word) || is_uuid)
}

fn describe_age(seconds: f64) -> String {
    // The time of a sample is rounded down to a second.
    if (-1.0..TEST_SECONDS).contains(&seconds) {
        "<now>".to_owned()
    } else {
        format!("<{:.1e}>", (seconds / TEST_SECONDS).round())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &str = r#"{
        "version": 1, "job": "ship", "origin": "test_ship", "time": 1800000000,
        "request": { "process": "web", "method": "POST", "path": "/api/v1/orders/7/ship",
            "headers": { "authorization": "Token 9f86d081884c7d659a2feaa0" } },
        "tables": { "orders": { "columns": ["id", "token", "created", "expires", "total"], "rows": [
            ["7", "9f86d081884c7d659a2feaa0", "2027-01-15 08:00:00.25+00", "2027-01-16T08:00:00", "120"]
        ] } }
    }"#;

    fn is_same(edits: &[(&str, &str)]) -> bool {
        let edit = |text: String, (old, new): &(&str, &str)| {
            assert!(text.contains(old), "{old}");
            text.replace(old, new)
        };
        let edited = edits.iter().fold(SAMPLE.to_owned(), edit);
        let [one, other] = [SAMPLE, &edited].map(|text| serde_json::from_str(text).unwrap());
        fingerprint(&one) == fingerprint(&other)
    }

    #[test]
    fn a_later_harvest_of_the_same_test_gives_the_same_sample() {
        assert!(is_same(&[
            ("1800000000", "1800003605"),
            ("08:00:00", "09:00:02"),
            ("9f86d081884c7d659a2feaa0", "60303ae22b998861bce3b28f"),
            ("test_ship", "test_shipping"),
        ]));
    }

    #[test]
    fn any_other_value_makes_another_sample() {
        for edit in [
            ("\"120\"", "\"0\""),
            ("7/ship", "7/cancel"),
            ("01-16T", "01-14T"),
            ("Token 9f86", "Token 1234"),
        ] {
            assert!(!is_same(&[edit]), "{edit:?}");
        }
    }
}
