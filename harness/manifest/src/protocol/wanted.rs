//! Patterns that select calls in steps, such as `update parcels`, `DeleteMessage jobs` or `POST
//! /parcels/{}`.

use std::fmt;

use rehearsal_core::shape::{Form, Shape};

use super::spelling::{is_slip, replaced, words};
use super::{Objection, Protocol};

/// A user-written pattern that matches all or part of a normalized call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    written: String,
    form: Form,
    protocol: &'static dyn Protocol,
}

/// The error returned when a call pattern cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAShape {
    #[error(
        "the call pattern is empty; use a pattern such as \"update parcels\", \
         \"DeleteMessage\", \"POST /parcels\" or \"LPUSH jobs\""
    )]
    Empty,
    /// The pattern is an HTTP method without a path.
    #[error("`{0}` needs a path, as in \"{0} /parcels\"")]
    NoPath(String),
}

impl Wanted {
    /// Parses a pattern and infers its protocol.
    ///
    /// # Errors
    /// Fails if the text is not a valid pattern for any protocol.
    pub fn parse(written: &str) -> Result<Self, NotAShape> {
        // PostgreSQL is first in the list and accepts any text, so it must be tried last.
        let protocols: Vec<_> = super::all().collect();
        let mut protocols = protocols.into_iter().rev();
        let named = protocols.find_map(|protocol| Some((protocol, protocol.form(written)?)));
        let (protocol, form) = named.ok_or(NotAShape::Empty)?;
        Ok(Self {
            written: written.trim().to_owned(),
            form: form?,
            protocol,
        })
    }

    pub fn protocol(&self) -> &'static dyn Protocol {
        self.protocol
    }

    /// Checks that the proxy can duplicate the matching calls.
    ///
    /// # Errors
    /// Returns the reason why they cannot be duplicated.
    pub fn check_repetition(&self) -> Result<(), Objection> {
        self.protocol
            .check_repetition(self.action().map(|(action, _)| action))
    }

    /// Returns whether a call matches this pattern.
    pub fn is(&self, shape: &Shape) -> bool {
        self.form.matches(&shape.asked)
    }

    pub fn is_commit(&self) -> bool {
        matches!(self.form, Form::Commit(_))
    }

    /// Returns the action and its queue, if the pattern selects an action.
    pub fn action(&self) -> Option<(&str, Option<&str>)> {
        match &self.form {
            Form::Action(action, queue) => Some((action, queue.as_deref())),
            _ => None,
        }
    }

    /// Returns how different a call is from this pattern. Lower values are more similar.
    pub fn distance(&self, shape: &Shape) -> usize {
        let (own, other) = (
            self.written.to_lowercase(),
            shape.to_string().to_lowercase(),
        );
        let own_words = own.split_whitespace();
        let missing = own_words.filter(|word| !other.contains(word)).count();
        let start: String = other.chars().take(own.chars().count()).collect();
        missing * 100 + strsim::damerau_levenshtein(&own, &start)
    }

    /// Returns the distinct calls that are most similar to this pattern, best match first.
    pub fn nearest<'s>(
        &self,
        shapes: impl IntoIterator<Item = &'s Shape>,
        at_most: usize,
    ) -> Vec<&'s Shape> {
        let mut shapes: Vec<&Shape> = shapes.into_iter().collect();
        shapes.sort();
        shapes.dedup();
        shapes.sort_by_key(|shape| self.distance(shape));
        shapes.truncate(at_most);
        shapes
    }

    /// Returns a corrected pattern if this one matches no call, but would after fixing one typo.
    pub fn respelt(&self, shapes: &[&Shape]) -> Option<Self> {
        if shapes.iter().any(|shape| self.is(shape)) {
            return None;
        }
        let written = self.to_string();
        let texts: Vec<String> = shapes.iter().map(ToString::to_string).collect();
        // `state` is not a typo for `stage` if the system uses both words.
        let is_used = |word: &str| texts.iter().flat_map(|it| words(it)).any(|it| it == word);
        let unused: Vec<&str> = words(&written).filter(|word| !is_used(word)).collect();
        shapes.iter().zip(&texts).find_map(|(shape, seen)| {
            let slips = unused.iter().flat_map(|word| {
                let meant = words(seen).filter(move |meant| is_slip(word, meant));
                meant.map(move |meant| (*word, meant))
            });
            slips
                .filter_map(|(word, meant)| Self::parse(&replaced(&written, word, meant)).ok())
                .find(|respelt| respelt.is(shape))
        })
    }
}

impl fmt::Display for Wanted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.written)
    }
}
