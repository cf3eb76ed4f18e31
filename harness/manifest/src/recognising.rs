//! How a call that names nobody known can be made to: what is said already is not asked for.

use rehearsal_core::ids::{DependencyName, StageName};
use rehearsal_core::sql::Sql;

use super::Place;
use super::{Binding, Manifest};

/// Where one wire says which job a call is about.
#[derive(Clone, Debug)]
pub enum Recognise {
    /// HTTP calls and queue message bodies: any of these places.
    Places(Vec<Place>),
    /// PostgreSQL: bind values.
    Binds(Vec<BindPlace>),
    /// PostgreSQL: any bind value that equals a known id. For systems whose ids are
    /// unique by themselves (UUIDs).
    AnyBind,
    /// Redis: any key, field or value in which a known id stands.
    AnyValue,
}

/// A bind value that names a job.
#[derive(Clone, Debug)]
pub struct BindPlace {
    /// The statement, see [`Pattern::Statement`].
    pub statement: Sql,
    /// The position, from 1.
    pub position: usize,
}

impl Manifest {
    /// What its author can do about a call of this wire whose message cannot be told.
    pub fn how_to_recognise(&self, dependency: &DependencyName) -> String {
        if self.messages.recognise.contains_key(dependency) {
            format!(
                "what `messages.recognise.{dependency}` names held no known id there: name the \
                 place in that call that does, or have the call carry the id"
            )
        } else {
            format!("say under `messages.recognise.{dependency}` where the id stands")
        }
    }

    /// The same of the calls that a stage is bound to.
    pub fn how_to_recognise_at(&self, stage: &StageName) -> String {
        match self.stages.get(stage).map(|stage| &stage.binding) {
            Some(Binding::Boundary { dependency, .. }) => self.how_to_recognise(dependency),
            Some(Binding::Checkpoint(_)) | None => {
                "announce it with an id of the message".to_owned()
            }
        }
    }
}
