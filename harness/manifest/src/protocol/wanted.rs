//! A shape as a person names it: `update parcels`, `DeleteMessage jobs`,
//! `POST /parcels/{}`. A part of the shape is enough.

use std::fmt;

use rehearsal_core::shape::{Form, Shape};

use super::spelling::{is_slip, replaced, words};
use super::{Objection, Protocol};

/// A shape as a person names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    written: String,
    form: Form,
    protocol: &'static dyn Protocol,
}

/// A text that names no shape.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAShape {
    /// There is nothing in it.
    #[error(
        "an empty text names no call; write a part of a statement, an SQS action, a request or a command of Redis: \"update parcels\", \"DeleteMessage\", \"POST /parcels\", \"LPUSH jobs\""
    )]
    Empty,
    /// A method without a path.
    #[error("`{0}` is followed by no path; write it as \"{0} /parcels\"")]
    NoPath(String),
}

impl Wanted {
    /// Reads what a person wrote.
    ///
    /// # Errors
    /// When it can be the shape of no call.
    pub fn parse(written: &str) -> Result<Self, NotAShape> {
        // The first protocol takes any text, so it is asked last.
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

    /// On which wires such calls are made.
    pub fn protocol(&self) -> &'static dyn Protocol {
        self.protocol
    }

    /// Whether a tap can pass such a call on twice.
    ///
    /// # Errors
    /// Why not.
    pub fn check_repetition(&self) -> Result<(), Objection> {
        self.protocol
            .check_repetition(self.action().map(|(action, _)| action))
    }

    /// Whether a call of this shape is meant.
    pub fn is(&self, shape: &Shape) -> bool {
        self.form.matches(&shape.asked)
    }

    /// Whether it is a commit.
    pub fn is_commit(&self) -> bool {
        matches!(self.form, Form::Commit(_))
    }

    /// The action and its queue, where it is one.
    pub fn action(&self) -> Option<(&str, Option<&str>)> {
        match &self.form {
            Form::Action(action, queue) => Some((action, queue.as_deref())),
            _ => None,
        }
    }

    /// How far a shape is from this one, for a list of the nearest: nought is nearest.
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

    /// The shapes that are nearest to this one, each once, nearest first.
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

    /// What was probably meant, where this names none of the shapes and one slip keeps it from
    /// naming one.
    pub fn respelt(&self, shapes: &[&Shape]) -> Option<Self> {
        if shapes.iter().any(|shape| self.is(shape)) {
            return None;
        }
        let written = self.to_string();
        let texts: Vec<String> = shapes.iter().map(ToString::to_string).collect();
        // `state` is no slip for `stage` where the system has both.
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
