//! Patterns that a scenario step uses to select calls.
//!
//! Examples are `update parcels`, `DeleteMessage jobs` and `POST /parcels/{}`.

use std::fmt;

use rehearsal_core::normalized::{NormalizedCall, SignaturePattern};

use super::spelling::{is_typo, replace_word, words};
use super::{Protocol, Unsupported};

/// A user-written pattern that matches all or part of a normalized call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallPattern {
    written: String,
    signature: SignaturePattern,
    protocol: &'static dyn Protocol,
}

/// The error returned when a call pattern cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallPatternError {
    #[error(
        "the call pattern is empty; use a pattern such as \"update parcels\", \
         \"DeleteMessage\", \"POST /parcels\" or \"LPUSH jobs\""
    )]
    Empty,
    /// The pattern is an HTTP method without a path.
    #[error("`{0}` needs a path, as in \"{0} /parcels\"")]
    MissingPath(String),
}

impl CallPattern {
    /// Parses a pattern and infers its protocol.
    ///
    /// # Errors
    /// Fails if the text is not a valid pattern for any protocol.
    pub fn parse(written: &str) -> Result<Self, CallPatternError> {
        // Try the protocols in reverse order. PostgreSQL is listed first and accepts any text, so
        // it would otherwise match every pattern.
        let protocols: Vec<_> = super::all().collect();
        let mut protocols = protocols.into_iter().rev();
        let parsed =
            protocols.find_map(|protocol| Some((protocol, protocol.parse_pattern(written)?)));
        let (protocol, signature) = parsed.ok_or(CallPatternError::Empty)?;
        Ok(Self {
            written: written.trim().to_owned(),
            signature: signature?,
            protocol,
        })
    }

    pub fn protocol(&self) -> &'static dyn Protocol {
        self.protocol
    }

    /// Returns whether a call in `protocol` can match. A statement does not name its database.
    pub fn applies_to(&self, protocol: &'static dyn Protocol) -> bool {
        protocol == self.protocol || protocol.is_database() && self.protocol.is_database()
    }

    /// Checks that the proxy can duplicate the calls that match this pattern.
    ///
    /// # Errors
    /// Returns the reason why they cannot be duplicated.
    pub fn check_duplication(&self) -> Result<(), Unsupported> {
        self.protocol
            .check_duplication(self.action().map(|(action, _)| action))
    }

    /// Returns whether a call matches this pattern.
    pub fn matches(&self, call: &NormalizedCall) -> bool {
        self.signature.matches(&call.signature)
    }

    /// Returns the action name and the optional queue name of a pattern such as `DeleteMessage
    /// jobs`. Returns `None` for other kinds of pattern, such as SQL statements.
    pub fn action(&self) -> Option<(&str, Option<&str>)> {
        match &self.signature {
            SignaturePattern::Action(action, queue) => Some((action, queue.as_deref())),
            _ => None,
        }
    }

    /// Returns how different a call is from this pattern. Lower values are more similar.
    pub fn distance(&self, call: &NormalizedCall) -> usize {
        let pattern = self.written.to_lowercase();
        let other = call.to_string().to_lowercase();
        let pattern_words = pattern.split_whitespace();
        let missing = pattern_words.filter(|word| !other.contains(word)).count();
        let start: String = other.chars().take(pattern.chars().count()).collect();
        // Words of the pattern that the call lacks weigh most. The edit distance to the start of
        // the call orders the calls that lack equally many.
        missing * 100 + strsim::damerau_levenshtein(&pattern, &start)
    }

    /// Returns the distinct calls that are most similar to this pattern, best match first.
    pub fn nearest<'s>(
        &self,
        calls: impl IntoIterator<Item = &'s NormalizedCall>,
        limit: usize,
    ) -> Vec<&'s NormalizedCall> {
        let mut calls: Vec<&NormalizedCall> = calls.into_iter().collect();
        calls.sort();
        calls.dedup();
        calls.sort_by_key(|call| self.distance(call));
        calls.truncate(limit);
        calls
    }

    /// Suggests a corrected pattern if this pattern matches none of `calls`. The correction fixes a
    /// single typo, and must match one of the calls.
    pub fn correct_typo(&self, calls: &[&NormalizedCall]) -> Option<Self> {
        if calls.iter().any(|call| self.matches(call)) {
            return None;
        }
        let written = self.to_string();
        let texts: Vec<String> = calls.iter().map(ToString::to_string).collect();
        // A word that appears in any call is not a typo. For example, do not correct `state` to
        // `stage` if the calls contain both words.
        let is_used = |word: &str| {
            texts
                .iter()
                .flat_map(|text| words(text))
                .any(|used| used == word)
        };
        let unused: Vec<&str> = words(&written).filter(|word| !is_used(word)).collect();
        calls.iter().zip(&texts).find_map(|(call, call_text)| {
            let typos = unused.iter().flat_map(|word| {
                let candidate = words(call_text).filter(move |candidate| is_typo(word, candidate));
                candidate.map(move |candidate| (*word, candidate))
            });
            typos
                .filter_map(|(word, candidate)| {
                    Self::parse(&replace_word(&written, word, candidate)).ok()
                })
                .find(|corrected| corrected.matches(call))
        })
    }
}

impl fmt::Display for CallPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.written)
    }
}
