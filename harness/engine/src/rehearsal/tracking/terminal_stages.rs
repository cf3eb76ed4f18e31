//! Decides which hits of a terminal stage really finish a message.
//!
//! A database reports the number of written rows for some statements and nothing for others. A hit
//! that cannot be confirmed is recorded as an ambiguous observation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rehearsal_core::ids::{MessageName, StageName};
use rehearsal_core::sql::{Found, Sql};
use rehearsal_manifest::{Binding, Manifest, Pattern, Stage};
use rehearsal_proxy::call::{DurableStatement, Effect, Subject};
use rehearsal_proxy::tap::{Call, Reply};

use super::journal::Journal;
use crate::stage;

/// The terminal stages that each message has reached.
pub(crate) struct TerminalStages {
    manifest: Arc<Manifest>,
    journal: Journal,
    ended: BTreeSet<(StageName, MessageName)>,
    /// The latest idempotent terminal write of each message, per subscriber.
    settled: BTreeMap<(MessageName, Option<usize>), (StageName, Arc<str>)>,
    /// Warnings about terminal stages that only a row count confirms.
    uncertain: BTreeSet<String>,
}

impl TerminalStages {
    pub(crate) fn new(manifest: Arc<Manifest>, journal: Journal) -> Self {
        Self {
            manifest,
            journal,
            ended: BTreeSet::new(),
            settled: BTreeMap::new(),
            uncertain: BTreeSet::new(),
        }
    }

    pub(crate) fn has_ended(&self, stage: &StageName, message: &MessageName) -> bool {
        self.ended.contains(&(stage.clone(), message.clone()))
    }

    /// Records that a message has reached a stage, if the stage is terminal.
    pub(crate) fn note_hit(&mut self, stage: &StageName, message: &MessageName) {
        if self.manifest.is_end(stage) {
            self.ended.insert((stage.clone(), message.clone()));
        }
    }

    pub(crate) fn uncertain(&self) -> impl Iterator<Item = &String> {
        self.uncertain.iter()
    }

    /// Returns the messages for which a hit counts. Records an ambiguous observation if a terminal
    /// write cannot be confirmed.
    pub(crate) fn written(
        &mut self,
        stage: &StageName,
        subject: &Subject,
        passing: Vec<Option<MessageName>>,
    ) -> Vec<Option<MessageName>> {
        let manifest = Arc::clone(&self.manifest);
        if manifest.replay.as_ref() == Some(stage) {
            for message in passing.iter().flatten() {
                for end in manifest.terminal.values() {
                    self.settled.remove(&(message.clone(), end.subscriber));
                }
                for end in manifest.stages.keys() {
                    self.ended.remove(&(end.clone(), message.clone()));
                }
            }
        }
        let fleet = manifest.stages.get(stage).is_some_and(|it| it.fleet);
        if fleet || !manifest.is_end(stage) {
            return passing;
        }
        let names_nothing = subject.ids.is_empty() && subject.inherited.is_empty();
        if names_nothing && passing.iter().all(Option::is_none) {
            let how = manifest.how_to_recognise_at(stage);
            self.journal.doubt_once(&format!(
                "the terminal stage `{stage}` was reached by a call that identifies no message; {how}"
            ));
        }
        let passing = match &subject.effect {
            Effect::Whole => passing,
            Effect::Untold(sql) => {
                if !manifest.is_backed(stage) {
                    self.journal.doubt_once(&untold(stage, sql));
                }
                // If the row already existed, assume that the insert hit a conflict. Otherwise the
                // reported total will show the second row.
                self.without(&passing, |end| end == stage)
            }
            Effect::Rows(rows) => self.fresh(stage, *rows, passing),
        };
        let messages = passing.iter().flatten();
        let ended = messages.map(|message| (stage.clone(), message.clone()));
        self.ended.extend(ended);
        passing
    }

    /// Returns whether a terminal write repeats the value of the message's previous one.
    pub(crate) fn repeats(
        &mut self,
        stage: &StageName,
        subject: &Subject,
        message: Option<&MessageName>,
    ) -> bool {
        let Some(message) = message.filter(|_| self.manifest.is_end(stage)) else {
            return false;
        };
        let whose = (message.clone(), self.manifest.subscriber_ending_at(stage));
        let latest = match &subject.settles {
            Some(made) => self.settled.insert(whose, (stage.clone(), made.clone())),
            None => self.settled.remove(&whose),
        };
        latest.is_some_and(|(end, made)| end == *stage && subject.settles.as_ref() == Some(&made))
    }

    /// Returns the unfinished messages if a statement lists more messages than it wrote rows. The
    /// others are assumed to have hit a conflict.
    fn fresh(
        &self,
        stage: &StageName,
        rows: u64,
        passing: Vec<Option<MessageName>>,
    ) -> Vec<Option<MessageName>> {
        let few = |count: usize| u64::try_from(count).is_ok_and(|count| count <= rows);
        if few(passing.len()) {
            return passing;
        }
        let whose = |end: &StageName| self.manifest.subscriber_ending_at(end);
        let own = whose(stage);
        let fresh = self.without(&passing, |end| whose(end) == own);
        if !few(fresh.len()) {
            self.journal.doubt_once(&format!(
                "cannot tell which messages reached the stage `{stage}`: a statement lists {} \
                 messages but its row count is {rows}; return the written rows, or write one \
                 row per statement",
                passing.len()
            ));
            return passing;
        }
        // If the counts differ, some existing rows may have been written again.
        if u64::try_from(fresh.len()).is_ok_and(|count| count == rows) {
            fresh
        } else {
            passing
        }
    }

    /// Returns the messages that have not reached a stage that matches `predicate`.
    fn without(
        &self,
        passing: &[Option<MessageName>],
        such: impl Fn(&StageName) -> bool,
    ) -> Vec<Option<MessageName>> {
        let ended = |message: &MessageName| {
            let mut ends = self.manifest.stages.keys().filter(|end| such(end));
            ends.any(|end| self.ended.contains(&(end.clone(), message.clone())))
        };
        passing
            .iter()
            .filter(|message| !message.as_ref().is_some_and(ended))
            .cloned()
            .collect()
    }

    /// Records an ambiguous observation if a `DO` block may have reached a terminal stage
    /// unobserved. The reported total would include that write and cause a false failure.
    pub(crate) fn doubt_hidden(&self, call: &Call, reply: &Reply) {
        for stage in stage::hidden(&self.manifest, call, reply) {
            if self.manifest.is_end(&stage) && self.manifest.is_backed(&stage) {
                self.journal.doubt_once(&format!(
                    "cannot tell whether the stage `{stage}` was reached, because its statement \
                     is inside a DO block; run the statement on its own, or bind the stage to \
                     another statement"
                ));
            }
        }
    }

    /// Records an ambiguous observation for a terminal write that only the system could confirm,
    /// unless the manifest asks it to. This covers rows that are deleted later, conditional
    /// inserts, and tables in an unknown schema.
    pub(crate) fn doubt_unbacked(
        &mut self,
        reply: &Reply,
        messages_of: impl Fn(&[String]) -> BTreeSet<MessageName>,
    ) {
        if reply.durable_statements().next().is_none() {
            return;
        }
        let manifest = &self.manifest;
        for end in manifest.terminal.values().map(|end| &end.stage) {
            let Some(stage) = manifest.stages.get(end) else {
                continue;
            };
            if manifest.is_observed(end) {
                continue;
            }
            let chosen = |statement: &&dyn DurableStatement| chooses_its_rows(stage, *statement);
            let chosen = reply.durable_statements().find(chosen);
            if manifest.is_claimed(end) {
                if let Some(statement) = chosen {
                    let uncertain = counted_alone(end, statement.sql());
                    self.uncertain.insert(uncertain);
                }
                continue;
            }
            if let Some(statement) = chosen {
                self.journal.doubt_once(&untold(end, statement.sql()));
            }
            let unqualified = |statement: &&dyn DurableStatement| {
                statement.rows_written().is_some_and(|rows| rows > 0)
                    && text_of(stage).and_then(|text| statement.sql().find(text))
                        == Some(Found::Unqualified)
            };
            if let Some(statement) = reply.durable_statements().find(unqualified) {
                self.journal
                    .doubt_once(&in_which_schema(end, statement.sql()));
            }
            let Some(deletion) = deletion_of(stage) else {
                continue;
            };
            let deletes = |statement: &&dyn DurableStatement| {
                statement.rows_written() != Some(0) && statement.sql().find(&deletion).is_some()
            };
            for statement in reply.durable_statements().filter(deletes) {
                let ids = statement.values();
                let gone = {
                    let messages = messages_of(&ids);
                    let ended = &self.ended;
                    if messages.is_empty() {
                        let first = ended.range((end.clone(), MessageName::from(""))..).next();
                        first.filter(|(of, _)| of == end).map(|(_, it)| it.clone())
                    } else {
                        let mut messages = messages.into_iter();
                        messages.find(|it| ended.contains(&(end.clone(), it.clone())))
                    }
                };
                if let Some(message) = gone {
                    self.journal.doubt_once(&format!(
                        "cannot tell whether {message} is still finished, because `{}` may have \
                         deleted the row that the terminal stage `{end}` wrote; add a \
                         `reported` query to a total that counts this stage",
                        deletion.trim()
                    ));
                }
            }
        }
    }
}

/// Returns whether an insert of this stage is conditional. Its values then do not show which rows
/// it wrote.
fn chooses_its_rows(stage: &Stage, statement: &dyn DurableStatement) -> bool {
    let Some(text) = text_of(stage) else {
        return false;
    };
    let is_conditional = || {
        let written = statement.sql().to_ascii_lowercase();
        written.trim_start().starts_with("insert") && written.contains(" where ")
    };
    statement.rows_written().is_some_and(|rows| rows > 0)
        && statement.sql().values().is_empty()
        && !statement.sql().takes_lists_apart()
        && statement.sql().find(text) == Some(Found::Main)
        && is_conditional()
}

/// Returns the SQL text that identifies the statements of a stage.
fn text_of(stage: &Stage) -> Option<&Sql> {
    match &stage.binding {
        Binding::Boundary {
            pattern: Pattern::Statement(text) | Pattern::Transaction(text),
            ..
        } => Some(text),
        _ => None,
    }
}

/// Returns the statement that would undo the write of a terminal stage.
fn deletion_of(stage: &Stage) -> Option<Sql> {
    let text = text_of(stage)?.to_string();
    let words: Vec<&str> = text.split_whitespace().collect();
    match words.as_slice() {
        [insert, into, table, ..]
            if insert.eq_ignore_ascii_case("insert") && into.eq_ignore_ascii_case("into") =>
        {
            let table = table.split('(').next()?;
            Some(Sql::from(format!("delete from {table}")))
        }
        _ => None,
    }
}

fn in_which_schema(stage: &StageName, sql: &str) -> String {
    let shown = shortened(sql);
    format!(
        "cannot tell which schema `{shown}` writes to for the terminal stage `{stage}`, because \
         the session sets its own search_path; qualify the table name in the stage, or add a \
         `reported` query to a total that counts this stage"
    )
}

fn untold(stage: &StageName, sql: &str) -> String {
    let shown = shortened(sql);
    format!(
        "cannot tell which rows `{shown}` wrote, if any, for the terminal stage `{stage}`; add \
         an `observation` to the terminal state, add a `reported` query to a total that counts \
         this stage, or bind the stage to a plain write statement"
    )
}

/// Explains that a matching row count does not show which messages the rows belong to.
fn counted_alone(stage: &StageName, sql: &str) -> String {
    let shown = shortened(sql);
    format!(
        "`{shown}` writes rows conditionally for the terminal stage `{stage}`, and the \
         `reported` query counts them without identifying their messages; add an `observation` \
         to the terminal state"
    )
}

fn shortened(sql: &str) -> String {
    let mut shown: String = sql.chars().take(120).collect();
    if shown.len() < sql.len() {
        shown.push('…');
    }
    shown
}
