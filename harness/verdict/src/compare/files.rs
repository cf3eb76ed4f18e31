//! Recognizes the files that are *bookkeeping*, such as logs, PID files and caches.
//!
//! A file whose lines have a level is a log. Of any other file that the system also writes without work, only the
//! lines that name a message are compared. The tables of an SQLite file are not affected.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use regex::Regex;
use rehearsal_core::state::StoreKind;

use super::filter::compile;
use super::item::{Item, State, text};

/// Two random names have the same first letter too often for a shorter prefix to mean anything.
const PREFIX_LEN: usize = 3;
/// A random number in base 36 is sometimes this many digits shorter than usual.
const LENGTH_SLACK: usize = 2;

/// Matches the level of a log's line, as plain text, logfmt and JSON have it.
static LEVEL: LazyLock<Regex> = LazyLock::new(|| {
    let level = "(TRACE|DEBUG|INFO|NOTICE|WARN|WARNING|ERROR|CRITICAL|FATAL)";
    let pattern = format!(
        r#"^line=(.{{0,80}}[\s\[.])?{level}[\s\]:]|(?i)\b(level|levelname|severity)="?{level}\b"#
    );
    Regex::new(&pattern).expect("the regex is valid")
});
/// Matches the address of a log whose lines need not have a level, as that of Rails.
static LOG_NAME: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\.(log|out)\b|/logs?/").expect("the regex is valid"));

/// The files that are not compared.
#[derive(Clone, Debug, Default)]
pub(crate) struct FileBookkeeping {
    /// The entries of `explore.compare`.
    compared: Vec<Regex>,
    /// The files that a system without work has written.
    known: BTreeSet<String>,
    /// Their names with other dates or generated words, each with the text that describes it.
    patterns: Vec<(Regex, String)>,
    /// The files that have the same name in both runs of a workload, so that it is not generated.
    stable: BTreeSet<String>,
}

impl FileBookkeeping {
    /// `without_work` has the states of at least two deployments. See [`State::files`] for `stable`.
    pub(crate) fn new(
        compare: &[String],
        without_work: &[&State],
        stable: BTreeSet<String>,
    ) -> Self {
        let runs: Vec<BTreeSet<String>> = without_work.iter().map(|state| state.files()).collect();
        let mut bookkeeping = Self::from_names(compare, &runs, stable);
        let written = without_work.iter().flat_map(|state| &state.written);
        bookkeeping.known.extend(written.cloned());
        bookkeeping
    }

    fn from_names(compare: &[String], runs: &[BTreeSet<String>], stable: BTreeSet<String>) -> Self {
        let known: BTreeSet<String> = runs.iter().flatten().cloned().collect();
        let is_everywhere = |name: &&String| runs.iter().all(|run| run.contains(*name));
        let varying: Vec<&String> = known.iter().filter(|name| !is_everywhere(name)).collect();
        let mut patterns = BTreeSet::new();
        for name in &known {
            let is_counterpart = |other: &&&String| {
                let mut runs = runs.iter();
                varying.contains(&name)
                    && runs.any(|run| run.contains(**other) && !run.contains(name))
            };
            let counterparts = varying.iter().filter(is_counterpart);
            let closest = counterparts
                .filter_map(|other| generalize(name, other))
                .min();
            patterns.extend(
                closest
                    .or_else(|| generalize(name, name))
                    .map(|(_, pattern)| pattern),
            );
        }
        // A log may be rotated, and then compressed.
        let to_regex = |source| {
            Regex::new(&format!(r"^{source}(\.[\d_-]+)?(\.gz)?$")).expect("the name is escaped")
        };
        Self {
            compared: compare.iter().map(|entry| compile(entry)).collect(),
            patterns: patterns
                .into_iter()
                .map(|(source, text)| (to_regex(source), text))
                .collect(),
            known,
            stable,
        }
    }

    /// Returns whether the manifest asks for the file at `address` to be compared in any case.
    pub(super) fn is_requested(&self, address: &str) -> bool {
        self.compared.iter().any(|entry| entry.is_match(address))
    }

    /// Returns the addresses of the logs among `items`.
    pub(super) fn logs<'i>(&self, items: impl IntoIterator<Item = &'i Item>) -> BTreeSet<String> {
        let has_level = |line: &&Item| {
            let mut leaves = line.leaves.iter();
            line.store.kind == StoreKind::Files
                && leaves.any(|(path, value)| LEVEL.is_match(&format!("{path}={}", text(value))))
        };
        let logs = items.into_iter().filter(has_level).map(Item::address);
        logs.filter(|address| !self.is_requested(address)).collect()
    }

    /// Returns whether `item` is a line that is not compared. `logs` is the result of [`Self::logs`].
    pub(super) fn leaves_out(&self, item: &Item, logs: &BTreeSet<String>) -> bool {
        if item.store.kind != StoreKind::Files {
            return false;
        }
        let address = item.address();
        let mut lines = item
            .leaves
            .iter()
            .filter(|(path, _)| path.starts_with("line"));
        let is_work = lines.any(|(_, value)| text(value).contains("key-of-M"))
            && !LOG_NAME.is_match(&address);
        logs.contains(&address) || self.find(&address).is_some() && !is_work
    }

    /// Returns the name under which the file at `address` is listed, if it is bookkeeping.
    pub(super) fn find<'a>(&'a self, address: &'a str) -> Option<&'a str> {
        if self.is_requested(address) {
            return None;
        }
        let mut patterns = self
            .patterns
            .iter()
            .filter(|_| !self.stable.contains(address));
        let found = patterns.find(|(pattern, _)| pattern.is_match(address));
        found
            .map(|(_, text)| text.as_str())
            .or_else(|| self.known.contains(address).then_some(address))
    }
}

/// Returns how many words differ between two names, and a regular expression and a glob for both. Returns
/// `None` if the names have different forms.
fn generalize(one: &str, other: &str) -> Option<(usize, (String, String))> {
    // Python's random names have underscores.
    static PART: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?s)(?<date>20\d\d-\d\d-\d\d)|(?<word>\w+)|.").expect("the regex is valid")
    });
    let parts: Vec<_> = PART.captures_iter(one).collect();
    let others: Vec<_> = PART.captures_iter(other).collect();
    if parts.len() != others.len() {
        return None;
    }
    let mut differences = 0;
    let mut source = String::new();
    let mut glob = String::new();
    for (part, other) in parts.iter().zip(&others) {
        let words = [&part[0], &other[0]];
        if part.name("date").is_some() {
            // Skipped time can pass midnight.
            source.push_str(r"\d{4}-\d\d-\d\d");
            glob.push('*');
        } else if words[0] == words[1] {
            source.push_str(&regex::escape(words[0]));
            glob.push_str(words[0]);
        } else {
            part.name("word").and(other.name("word"))?;
            differences += 1;
            let (prefix, rest) = generalize_word(words);
            source.extend([prefix, &rest]);
            glob.extend([prefix, "*"]);
        }
    }
    Some((differences, (source, glob)))
}

/// Returns the start that two words share, and a regular expression for the rest.
fn generalize_word(words: [&str; 2]) -> (&str, String) {
    let stems = words.map(|word| word.trim_end_matches(|c: char| c.is_ascii_digit()));
    if stems[0] == stems[1] {
        return (stems[0], r"\d+".to_owned());
    }
    let is_shared =
        |prefix: &&str| words[1].starts_with(*prefix) && prefix.chars().all(char::is_alphabetic);
    let prefix = words[0]
        .get(..PREFIX_LEN)
        .filter(is_shared)
        .unwrap_or_default();
    let [one, other] = words.map(|word| word[prefix.len()..].chars().count());
    let shortest = one.min(other).saturating_sub(LENGTH_SLACK);
    (
        prefix,
        format!(r"\w{{{shortest},{}}}", one.max(other) + LENGTH_SLACK),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn learn(compare: &str, runs: [&str; 2], stable: &str) -> FileBookkeeping {
        let names = |text: &str| {
            text.split_whitespace()
                .map(str::to_owned)
                .collect::<BTreeSet<_>>()
        };
        FileBookkeeping::from_names(
            &Vec::from_iter(names(compare)),
            &runs.map(names),
            names(stable),
        )
    }

    #[test]
    fn only_the_files_of_a_system_without_work_are_bookkeeping() {
        let files = learn(
            "",
            [
                "./log/app.log ./media/1.jpg ./media",
                "./log/app.log ./media/1.jpg ./media",
            ],
            "",
        );
        assert_eq!(files.find("./log/app.log"), Some("./log/app.log"));
        for address in ["./log/app.log.1", "./log/app.log.2027-01-05.gz"] {
            assert!(files.find(address).is_some(), "{address}");
        }
        for address in ["./log/ledger.log", "./media/2.jpg", "./log/app.logs"] {
            assert_eq!(files.find(address), None, "{address}");
        }
    }

    #[test]
    fn a_name_that_differs_between_starts_becomes_a_pattern() {
        let files = learn(
            "",
            [
                "./w-999.pid /tmp/pymp-ab_cdefg /tmp/tmpab345678/a ./2027-01-04.log",
                "./w-1003.pid /tmp/pymp-az3k9q_1 /tmp/tmpax_4k6l8/a ./2027-01-04.log",
            ],
            "",
        );
        for (address, expected) in [
            ("./w-7.pid", Some("./w-*.pid")),
            ("/tmp/pymp-zzzzzzzz", Some("/tmp/pymp-*")),
            ("/tmp/tmpzzzzzzzz/a", Some("/tmp/tmp*/a")),
            ("./2027-01-05.log", Some("./*.log")),
            ("./w-orders.pid", None),
            ("./orders.log", None),
            ("/tmp/tmpzzzzzzzz/b", None),
        ] {
            assert_eq!(files.find(address), expected, "{address}");
        }
    }

    #[test]
    fn a_pattern_does_not_hide_a_file_that_every_job_writes() {
        let files = learn("", ["./x81kq2", "./p0aa7z"], "./ledger");
        assert!(files.find("./m3m3m3").is_some());
        assert_eq!(files.find("./ledger"), None);
    }

    #[test]
    fn the_manifest_can_have_any_file_compared() {
        let files = learn("./data", ["./data/ledger ./app.log"; 2], "");
        assert_eq!(files.find("./data/ledger"), None);
        assert!(files.find("./app.log").is_some());
    }
}
