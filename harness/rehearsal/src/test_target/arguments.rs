//! The arguments that `cargo test` and `cargo nextest` pass to a test target.

use std::num::NonZeroUsize;

/// The parsed libtest options.
#[derive(Clone, Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each field is a separate libtest flag"
)]
pub(super) struct TestOptions {
    pub(super) list: bool,
    pub(super) terse: bool,
    /// Whether to validate the scenarios instead of running them.
    pub(super) check: bool,
    /// Tag expressions, all of which must match.
    pub(super) tags: Vec<String>,
    pub(super) threads: Option<NonZeroUsize>,
    exact: bool,
    ignored: bool,
    include_ignored: bool,
    filters: Vec<String>,
    skips: Vec<String>,
}

/// An invalid command-line argument.
#[derive(Debug, thiserror::Error)]
pub(super) enum ArgumentError {
    #[error("unknown option `{0}`")]
    Unknown(String),
    #[error("`{0}` requires a value")]
    NoValue(String),
    #[error("invalid value `{0}` for `--test-threads`: expected a positive integer")]
    Threads(String),
    #[error("unsupported format `{0}`: expected `pretty` or `terse`")]
    Format(String),
}

impl TestOptions {
    /// Returns the arguments that choose the tests.
    pub(super) fn describe_selection(&self) -> Vec<String> {
        let flags = [
            (self.exact, "--exact"),
            (self.ignored, "--ignored"),
            (self.include_ignored, "--include-ignored"),
        ];
        let flags = flags.into_iter().filter(|(is_set, _)| *is_set);
        let mut arguments = self.filters.clone();
        arguments.extend(flags.map(|(_, flag)| flag.to_owned()));
        arguments.extend(self.skips.iter().map(|name| format!("--skip={name}")));
        arguments.extend(self.tags.iter().map(|tags| format!("--tags={tags}")));
        arguments
    }

    pub(super) fn parse(words: impl Iterator<Item = String>) -> Result<Self, ArgumentError> {
        let mut arguments = Self::default();
        let mut words = words;
        while let Some(word) = words.next() {
            if !word.starts_with('-') {
                arguments.filters.push(word);
                continue;
            }
            let (option, value) = match word.split_once('=') {
                Some((option, value)) => (option.to_owned(), Some(value.to_owned())),
                None => (word, None),
            };
            let mut value = || {
                let given = value.clone().or_else(|| words.next());
                given.ok_or_else(|| ArgumentError::NoValue(option.clone()))
            };
            match option.as_str() {
                "--list" => arguments.list = true,
                "--check" => arguments.check = true,
                "--tags" => arguments.tags.push(value()?),
                "--exact" => arguments.exact = true,
                "--ignored" => arguments.ignored = true,
                "--include-ignored" => arguments.include_ignored = true,
                "--quiet" | "-q" => arguments.terse = true,
                "--format" => match value()?.as_str() {
                    "terse" => arguments.terse = true,
                    "pretty" => arguments.terse = false,
                    other => return Err(ArgumentError::Format(other.to_owned())),
                },
                "--skip" => arguments.skips.push(value()?),
                "--test-threads" => {
                    let value = value()?;
                    let threads = value.parse().map_err(|_| ArgumentError::Threads(value))?;
                    arguments.threads = Some(threads);
                }
                // Accepted for compatibility with libtest, but these have no effect here.
                "--color" | "-Z" | "--logfile" | "--shuffle-seed" => drop(value()?),
                "--nocapture" | "--no-capture" | "--show-output" | "--test" | "--bench"
                | "--report-time" | "--shuffle" => {}
                _ => return Err(ArgumentError::Unknown(option)),
            }
        }
        Ok(arguments)
    }

    /// Returns whether the filters select a test. Ignored tests are selected too, so that they
    /// appear in the output.
    pub(super) fn selects(&self, name: &str, is_ignored: bool) -> bool {
        let matches = |filter: &String| {
            if self.exact {
                name == filter
            } else {
                name.contains(filter.as_str())
            }
        };
        (self.filters.is_empty() || self.filters.iter().any(matches))
            && !self.skips.iter().any(matches)
            && (!self.ignored || is_ignored)
    }

    pub(super) fn runs_ignored(&self) -> bool {
        self.ignored || self.include_ignored
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &str) -> TestOptions {
        TestOptions::parse(words.split(' ').map(str::to_owned)).unwrap()
    }

    #[test]
    fn filters_match_libtest() {
        let some = parse("poison --skip slow");
        assert!(some.selects("a::poison", false));
        assert!(!some.selects("a::poison slow", false));
        assert!(!some.selects("a::harmless", false));
        let exact = parse("--exact a::poison --nocapture --test-threads=2");
        assert!(exact.selects("a::poison", true));
        assert!(!exact.selects("a::poisonous", true));
        assert_eq!(exact.threads, NonZeroUsize::new(2));
        let ignored = parse("--list --format terse --ignored");
        assert!(ignored.list && ignored.terse);
        assert!(ignored.selects("a::poison", true) && !ignored.selects("a::poison", false));
        assert_eq!(parse("--tags @a --tags=@b").tags, ["@a", "@b"]);
        assert!(TestOptions::parse(["--nope".to_owned()].into_iter()).is_err());
    }
}
