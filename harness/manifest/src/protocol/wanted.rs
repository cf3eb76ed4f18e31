//! A shape as a person names it: `update parcels`, `DeleteMessage jobs`,
//! `POST /parcels/{}`. A part of the shape is enough.

use std::fmt;

use rehearsal_core::shape::{Form, Shape};

use super::{Objection, Protocol};
use crate::{Binding, Stage};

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
}

impl fmt::Display for Wanted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.written)
    }
}

/// So many of the nearest calls are told.
const SHOWN: usize = 3;

/// The calls of these that are nearest to the one that a stage is bound to: what somebody
/// meant who wrote it otherwise. None where it is announced, or nothing was called there.
pub fn instead<'s>(stage: &Stage, shapes: impl Iterator<Item = &'s Shape>) -> Option<String> {
    let Binding::Boundary {
        dependency,
        pattern,
        ..
    } = &stage.binding
    else {
        return None;
    };
    let wanted = Wanted::parse(&pattern.written()).ok()?;
    let there = shapes.filter(|shape| shape.dependency == *dependency);
    let nearest: Vec<String> = wanted
        .nearest(there, SHOWN)
        .into_iter()
        .map(|shape| format!("\"{shape}\""))
        .collect();
    (!nearest.is_empty()).then(|| {
        format!(
            "the nearest calls to the {dependency} that were seen: {}",
            nearest.join(", ")
        )
    })
}
