//! The phrases that stand for one row of a step's table.
//!
//! `with the header "Retry-After: 3"` at the end of a step means the same as the row
//! `| header Retry-After | 3 |` below it. A step therefore handles only rows.

use std::sync::LazyLock;

use regex::Regex;

/// The pattern of a phrase, and the templates for the two cells of its row.
type Phrase = (&'static str, &'static str, &'static str);

/// The words that stand for a part of a pattern in the lists below.
const PARTS: [(&str, &str); 7] = [
    ("THE ", "(?:(?:the|an?) )?"),
    (
        " SET_TO",
        "(?: (?:of|set to|equal to|with (?:the )?value))?",
    ),
    ("NAME", r#""?(?P<name>[A-Za-z][A-Za-z0-9_.-]*)"?"#),
    // Without the word `header`, only a name such as `Retry-After` is certain to be one.
    (
        "HEADER",
        r#""?(?P<name>[A-Z][A-Za-z]*(?:-[A-Za-z0-9]+)+)"?"#,
    ),
    ("VALUE", r#"(?P<value>"[^"]*"|'[^']*'|[0-9]+)"#),
    ("KEY", "idempotency[ -]key"),
    ("IS_SAME", "(?:is|was|stays) the same"),
];

/// The phrases that give a header or the body a value.
const VALUES: &[Phrase] = &[
    (
        r#"THE (?:header )?"(?P<name>[A-Za-z][A-Za-z0-9_-]*): (?P<value>[^"]*)"(?: header)?"#,
        "header $name",
        "\"$value\"",
    ),
    ("THE header NAME:? SET_TO VALUE", "header $name", "$value"),
    (
        "THE NAME header SET_TO VALUE(?: seconds?)?",
        "header $name",
        "$value",
    ),
    (
        "THE HEADER:? SET_TO VALUE(?: seconds?)?",
        "header $name",
        "$value",
    ),
    ("THE body VALUE", "body", "$value"),
];

/// The phrases that only a reply can have.
const REPLIES: &[Phrase] = &[(r"after (?P<value>[\d.]+ ?[a-z]+)", "delay", "$value")];

/// The phrases that only a check can have.
const CHECKS: &[Phrase] = &[
    ("the same KEY(?: header)?", "idempotency key", SAME),
    ("the same key", "idempotency key", SAME),
    ("the KEY IS_SAME", "idempotency key", SAME),
    ("the same body", "body", SAME),
    ("the body IS_SAME", "body", SAME),
    ("the same header NAME", "header $name", SAME),
    ("the same NAME header", "header $name", SAME),
    ("the same HEADER", "header $name", SAME),
    ("the header NAME IS_SAME", "header $name", SAME),
    ("the NAME header IS_SAME", "header $name", SAME),
    ("the HEADER IS_SAME", "header $name", SAME),
    ("THE KEY", "idempotency key", PRESENT),
    ("THE KEY VALUE", "idempotency key", "$value"),
    ("THE header NAME", "header $name", PRESENT),
    ("THE NAME header", "header $name", PRESENT),
    (
        "THE body (?:containing|that contains) VALUE",
        "body",
        "contains $value",
    ),
    ("THE field NAME SET_TO VALUE", "$$.$name", "$value"),
];

pub(super) const SAME: &str = "the same on every attempt";
pub(super) const PRESENT: &str = "present";

const SEPARATOR: &str = "(?:,? (?:and |with )?)";
const STATUS: &str = r"(?:status (?:code )?|HTTP )?(?P<value>\d+)";

/// A list of phrases, compiled on first use.
pub(super) struct Phrases {
    lists: [&'static [Phrase]; 2],
    compiled: LazyLock<Vec<Regex>>,
}

/// The phrases that describe a reply. The first one in a step is the status.
pub(super) static REPLY: Phrases = Phrases {
    lists: [REPLIES, VALUES],
    compiled: LazyLock::new(|| REPLY.compile()),
};

/// The phrases that describe the expected content of a request or a queue message.
pub(super) static CONTENT: Phrases = Phrases {
    lists: [VALUES, CHECKS],
    compiled: LazyLock::new(|| CONTENT.compile()),
};

impl Phrases {
    fn all(&self) -> impl Iterator<Item = &'static Phrase> {
        self.lists.into_iter().flatten()
    }

    fn compile(&self) -> Vec<Regex> {
        let compile = |(pattern, ..): &Phrase| {
            let pattern = format!("^{SEPARATOR}?(?:{})(?P<rest>[, ].*)?$", expand(pattern));
            Regex::new(&pattern).expect("the phrases are valid patterns")
        };
        self.all().map(compile).collect()
    }

    /// Returns the pattern of one phrase, without capturing groups.
    fn pattern(&self) -> String {
        let patterns: Vec<String> = self.all().map(|(pattern, ..)| expand(pattern)).collect();
        without_groups(&format!("(?:{})", patterns.join("|")))
    }

    /// Returns the rows that a series of phrases stands for, or `None` if `text` is something else.
    pub(super) fn rows(&self, text: &str) -> Option<Vec<(String, String)>> {
        if text.is_empty() {
            return Some(Vec::new());
        }
        let mut phrases = self.compiled.iter().zip(self.all());
        phrases.find_map(|(regex, (_, key, value))| {
            let captures = regex.captures(text)?;
            let mut rows = self.rows(captures.name("rest").map_or("", |rest| rest.as_str()))?;
            let cell = |template: &str| {
                let mut cell = String::new();
                captures.expand(template, &mut cell);
                cell
            };
            rows.insert(0, (cell(key), cell(value)));
            Some(rows)
        })
    }
}

/// Returns the pattern of the parameter `{content}`.
pub(super) fn content_pattern() -> String {
    let phrase = CONTENT.pattern();
    format!("{phrase}(?:{SEPARATOR}{phrase})*")
}

/// Returns the pattern of the parameter `{reply}`.
pub(super) fn reply_pattern() -> String {
    let status = without_groups(STATUS);
    format!("{status}(?:{SEPARATOR}{})*", REPLY.pattern())
}

/// Returns the rows that a `{reply}` stands for. A step that leaves it out has none.
pub(super) fn reply_rows(text: &str) -> Option<Vec<(String, String)>> {
    static START: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(&format!("^{STATUS}")).expect("the pattern is valid"));
    if text.is_empty() {
        return Some(Vec::new());
    }
    let status = START.captures(text)?;
    let mut rows = REPLY.rows(&text[status[0].len()..])?;
    rows.insert(0, ("status".to_owned(), status["value"].to_owned()));
    Some(rows)
}

fn expand(pattern: &str) -> String {
    let replace = |pattern: String, (word, part): (&str, &str)| pattern.replace(word, part);
    PARTS.into_iter().fold(pattern.to_owned(), replace)
}

fn without_groups(pattern: &str) -> String {
    pattern.replace("?P<name>", "?:").replace("?P<value>", "?:")
}

/// Removes the quotes around the value of a row, if it has any.
pub(super) fn unquoted(value: &str) -> &str {
    let inside = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(rows: Option<Vec<(String, String)>>) -> Option<String> {
        let rows = rows?.into_iter();
        let rows = rows.map(|(key, value)| format!("{key}={}", unquoted(&value)));
        Some(rows.collect::<Vec<_>>().join("; "))
    }

    #[test]
    fn reads_a_reply() {
        for text in [
            "429 and the header \"Retry-After: 3\"",
            "status 429 with a Retry-After header of 3 seconds",
            "HTTP 429 and Retry-After 3",
            "429, header \"Retry-After\" set to \"3\"",
        ] {
            let rows = joined(reply_rows(text));
            assert_eq!(rows.unwrap(), "status=429; header Retry-After=3", "{text}");
        }
        let rows = joined(reply_rows("402 and the body '{\"a\": 1}' after 2s"));
        assert_eq!(rows.unwrap(), "status=402; body={\"a\": 1}; delay=2s");
    }

    #[test]
    fn takes_no_other_word_for_a_header() {
        assert_eq!(reply_rows("402 and error \"declined\""), None);
        assert_eq!(CONTENT.rows("the same amount"), None);
    }

    #[test]
    fn reads_expected_content() {
        for (text, row) in [
            (
                "the same idempotency key",
                format!("idempotency key={SAME}"),
            ),
            (
                "the X-Key header is the same",
                format!("header X-Key={SAME}"),
            ),
            ("an Accept header", "header Accept=present".to_owned()),
            ("the header Accept \"a\"", "header Accept=a".to_owned()),
            ("the field amount set to 5", "$.amount=5".to_owned()),
        ] {
            assert_eq!(joined(CONTENT.rows(text)), Some(row));
        }
    }
}
