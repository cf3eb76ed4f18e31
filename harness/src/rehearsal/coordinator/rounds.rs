//! When a consumer of a table asks it for more.
//!
//! No statement says by itself that it asks for work. One that claimed rows once does; and who
//! makes the same call again, without an effect in between, has gone round its loop.

use std::collections::{HashMap, HashSet};
use std::time::Instant;

use sha2::{Digest as _, Sha256};

use super::Coordinator;
use super::state::{Receive, State};
use crate::ids::{Author, CallId, DependencyName};
use crate::protocol::postgres::{PgConfig, PgRequest};
use crate::sql::StatementKind;
use crate::tap::Call;

/// So many texts are kept: those with values in them would grow for ever.
const MOST: usize = 4_096;

/// The digest of what a call says.
pub(super) type Text = [u8; 32];

/// The calls that claimed rows.
#[derive(Debug, Default)]
pub(super) struct Claiming {
    texts: HashSet<(DependencyName, Text)>,
    /// Whether each of the latest has a text: a call is told of once for each of its rows.
    read: HashMap<CallId, bool>,
}

impl Claiming {
    /// Keeps the text of a call; whether it has one.
    fn note(&mut self, call: &Call, request: &PgRequest) -> bool {
        if self.read.len() >= MOST {
            self.read.clear();
        }
        *self.read.entry(call.id).or_insert_with(|| {
            let Some(text) = text_of(request) else {
                return false;
            };
            self.texts.insert((call.dependency.clone(), digest(&text)));
            true
        })
    }
}

impl Coordinator {
    /// A call began that may ask a table for more.
    pub(super) fn note_rounds(&self, state: &mut State, call: &Call, began: u64) {
        let (Some(request), Some(incarnation)) =
            (call.request.get::<PgRequest>(), call.author.incarnation())
        else {
            return;
        };
        let dependency = self.0.manifest.dependencies.get(&call.dependency);
        let process = self.0.manifest.processes.get(&incarnation.role);
        let (Some(PgConfig { queues }), Some(process)) = (
            dependency.and_then(|dependency| dependency.config.get()),
            process,
        ) else {
            return;
        };
        let consumed: Vec<&String> = process
            .consumes
            .iter()
            .filter(|(of, queue)| *of == call.dependency && queues.contains_key(queue))
            .map(|(_, queue)| queue)
            .collect();
        if consumed.is_empty() {
            return;
        }
        let Some(text) = text_of(request) else {
            return;
        };
        let said = digest(&text);
        let claims = (call.dependency.clone(), said);
        let claims = state.activity.claiming.texts.contains(&claims);
        if state.activity.rounds.len() >= MOST {
            state.activity.rounds.clear();
        }
        // Who waits for notices has looked, or looks once it hears of something.
        let listens = text.trim_start().to_lowercase().starts_with("listen");
        let round = (incarnation.clone(), call.dependency.clone(), said);
        let before = state.activity.rounds.insert(round, began);
        let asks = process.ready.is_first_receive(&call.dependency);
        if asks && (claims || listens || before.is_some()) {
            state.activity.called.insert(incarnation.clone());
        }
        let effect = state
            .activity
            .effects
            .of(&Author::Process(incarnation.clone()));
        if !claims && before.is_none_or(|before| before <= effect) {
            return;
        }
        for queue in consumed {
            let at = (incarnation.clone(), call.dependency.clone(), queue.clone());
            let receive = Receive {
                call: call.id,
                began,
                empty_handed: true,
            };
            state.activity.receives.insert(at, receive);
        }
    }

    /// A call claimed a row.
    pub(super) fn note_claim(state: &mut State, call: &Call) {
        if let Some(request) = call.request.get::<PgRequest>()
            && state.activity.claiming.note(call, request)
        {
            // A claim may be all of the work: who made it is not at rest.
            state
                .activity
                .last_calls
                .insert(call.author.clone(), Instant::now());
        }
    }
}

fn digest(text: &str) -> Text {
    Sha256::digest(text).into()
}

/// What a call says, without what only marks a transaction.
fn text_of(request: &PgRequest) -> Option<String> {
    let marks = |kind: &StatementKind| {
        matches!(
            kind,
            StatementKind::Begin
                | StatementKind::Commit { .. }
                | StatementKind::Rollback { .. }
                | StatementKind::Savepoint(_)
        )
    };
    let statements = request.statements.iter();
    let texts: Vec<&str> = statements
        .map(|statement| &*statement.sql)
        .filter(|sql| !marks(&StatementKind::of(sql)))
        .collect();
    (!texts.is_empty()).then(|| texts.join("; "))
}
