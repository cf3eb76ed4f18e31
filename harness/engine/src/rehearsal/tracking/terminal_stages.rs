//! Decides whether a database write that matches a terminal stage really finishes a message.
//!
//! A *terminal stage* is the stage at which a message enters a terminal state. A SQL statement can
//! match such a stage and still write nothing, for example because of `ON CONFLICT DO NOTHING`. The
//! database reports a row count for some statements but not for others. If the harness cannot tell
//! what was written, it adds an `Ambiguous` event to the history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rehearsal_core::ids::{DependencyName, MessageName, StageName};
use rehearsal_core::sql::{Found, Sql};
use rehearsal_manifest::{Manifest, Pattern, Stage, StageTrigger};
use rehearsal_proxy::call::{DurableStatement, Effect, Subject};
use rehearsal_proxy::intercept::{Call, Reply};

use super::journal::Journal;
use crate::stage;

/// The stage of a write that finished a message, and the state that it left if it was idempotent.
type FinishingWrite = (StageName, Option<Arc<str>>);

/// The terminal stages that each message has reached.
pub(crate) struct TerminalStages {
    manifest: Arc<Manifest>,
    journal: Journal,
    finished: BTreeSet<(StageName, MessageName)>,
    /// Maps `(message, subscriber index)` to the last finishing write.
    last_writes: BTreeMap<(MessageName, Option<usize>), FinishingWrite>,
    /// The idempotency keys under which a service has deduplicated a request.
    repeated_keys: BTreeSet<(DependencyName, String)>,
    /// Warnings about terminal stages whose rows can be counted but not matched to messages.
    warnings: BTreeSet<String>,
}

impl TerminalStages {
    pub(crate) fn new(manifest: Arc<Manifest>, journal: Journal) -> Self {
        Self {
            manifest,
            journal,
            finished: BTreeSet::new(),
            last_writes: BTreeMap::new(),
            repeated_keys: BTreeSet::new(),
            warnings: BTreeSet::new(),
        }
    }

    pub(crate) fn has_finished(&self, stage: &StageName, message: &MessageName) -> bool {
        self.finished.contains(&(stage.clone(), message.clone()))
    }

    /// Records that a message has reached a stage, if the stage is terminal.
    pub(crate) fn record_hit(&mut self, stage: &StageName, message: &MessageName) {
        if self.manifest.is_terminal(stage) {
            self.finished.insert((stage.clone(), message.clone()));
        }
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = &String> {
        self.warnings.iter()
    }

    /// Returns the `candidates` that really reached `stage`. Records an `Ambiguous` event if
    /// `stage` is terminal and the harness cannot tell which rows were written.
    pub(crate) fn confirmed_messages(
        &mut self,
        stage: &StageName,
        subject: &Subject,
        candidates: Vec<Option<MessageName>>,
    ) -> Vec<Option<MessageName>> {
        let manifest = Arc::clone(&self.manifest);
        // A replay lets a message finish once more, so forget that it has finished.
        if manifest.replay.as_ref() == Some(stage) {
            for message in candidates.iter().flatten() {
                for terminal in manifest.terminal.values() {
                    self.last_writes
                        .remove(&(message.clone(), terminal.subscriber));
                }
                for terminal in manifest.stages.keys() {
                    self.finished.remove(&(terminal.clone(), message.clone()));
                }
            }
        }
        let is_global = manifest
            .stages
            .get(stage)
            .is_some_and(|declared| declared.global);
        if is_global || !manifest.is_terminal(stage) {
            return candidates;
        }
        let has_no_ids = subject.ids.is_empty() && subject.inherited.is_empty();
        if has_no_ids && candidates.iter().all(Option::is_none) {
            let hint = manifest.stage_correlation_hint(stage);
            self.journal.record_ambiguous_once(&format!(
                "the terminal stage `{stage}` was reached by a call that could not be correlated with a message; {hint}"
            ));
        }
        let candidates = match &subject.effect {
            Effect::Applied => candidates,
            Effect::Unreported(sql) => {
                if !manifest.is_verified(stage) {
                    self.journal
                        .record_ambiguous_once(&unknown_rows_message(stage, sql));
                }
                // The reply does not show which rows were written. If a message has already reached
                // this stage, assume that `ON CONFLICT` skipped its row. If the database did write
                // a duplicate row, a `reported` total will be higher than the harness's count.
                self.not_yet_reached(&candidates, |terminal| terminal == stage)
            }
            Effect::Rows(rows) => self.exclude_conflicts(stage, *rows, candidates),
        };
        let messages = candidates.iter().flatten();
        let finished = messages.map(|message| (stage.clone(), message.clone()));
        self.finished.extend(finished);
        candidates
    }

    /// Records that a service has deduplicated a request with this idempotency key.
    pub(crate) fn record_repeated_key(&mut self, dependency: &DependencyName, key: &str) {
        self.repeated_keys
            .insert((dependency.clone(), key.to_owned()));
    }

    /// Records a write to a terminal state, and returns whether it only repeats the last finishing
    /// write of `message`. A repeat has the same stage, and one of these properties:
    ///
    /// - Both writes are idempotent and leave the same stored data.
    /// - A header of the call has an idempotency key that the service has deduplicated.
    pub(crate) fn record_and_check_repeat(
        &mut self,
        call: &Call,
        stage: &StageName,
        subject: &Subject,
        message: Option<&MessageName>,
    ) -> bool {
        let Some(message) = message.filter(|_| self.manifest.is_terminal(stage)) else {
            return false;
        };
        let key = (message.clone(), self.manifest.subscriber_for_stage(stage));
        let stored = &subject.idempotent_state;
        let latest = self
            .last_writes
            .insert(key, (stage.clone(), stored.clone()));
        let has_repeated_key = || {
            let mut headers = call.request.inner().headers().iter();
            headers.any(|(_, value)| {
                let key = (call.dependency.clone(), value.clone());
                self.repeated_keys.contains(&key)
            })
        };
        latest.is_some_and(|(terminal, earlier)| {
            terminal == *stage && (stored.is_some() && earlier == *stored || has_repeated_key())
        })
    }

    /// Removes the candidates whose rows were probably skipped by `ON CONFLICT`.
    ///
    /// `rows` is the number of rows that the statement wrote. If there are more candidates than
    /// rows, the statement is assumed to have skipped the messages that had already finished.
    fn exclude_conflicts(
        &self,
        stage: &StageName,
        rows: u64,
        candidates: Vec<Option<MessageName>>,
    ) -> Vec<Option<MessageName>> {
        let fits = |count: usize| u64::try_from(count).is_ok_and(|count| count <= rows);
        if fits(candidates.len()) {
            return candidates;
        }
        let subscriber_of = |terminal: &StageName| self.manifest.subscriber_for_stage(terminal);
        let subscriber = subscriber_of(stage);
        let unfinished = self.not_yet_reached(&candidates, |terminal| {
            subscriber_of(terminal) == subscriber
        });
        if !fits(unfinished.len()) {
            self.journal.record_ambiguous_once(&format!(
                "cannot tell which messages reached the stage `{stage}`: a statement lists {} \
                 messages but its row count is {rows}; return the written rows, or write one \
                 row per statement",
                candidates.len()
            ));
            return candidates;
        }
        // A row may belong to a message that has already finished. Drop those messages only if
        // the unfinished ones account for every row.
        if u64::try_from(unfinished.len()).is_ok_and(|count| count == rows) {
            unfinished
        } else {
            candidates
        }
    }

    /// Returns the candidates that have not yet reached any stage for which `predicate` is true.
    fn not_yet_reached(
        &self,
        candidates: &[Option<MessageName>],
        predicate: impl Fn(&StageName) -> bool,
    ) -> Vec<Option<MessageName>> {
        let finished = |message: &MessageName| {
            let mut terminals = self
                .manifest
                .stages
                .keys()
                .filter(|terminal| predicate(terminal));
            terminals.any(|terminal| self.finished.contains(&(terminal.clone(), message.clone())))
        };
        candidates
            .iter()
            .filter(|message| !message.as_ref().is_some_and(finished))
            .cloned()
            .collect()
    }

    /// Records an `Ambiguous` event if a PostgreSQL `DO` block contains the statement of a terminal
    /// stage.
    ///
    /// The harness cannot see whether that statement ran, so it does not count the write. If the
    /// statement did run, the stored data would disagree with the harness's count, and a correct
    /// system would fail.
    pub(crate) fn check_do_blocks(&self, call: &Call, reply: &Reply) {
        for stage in stage::stages_in_do_blocks(&self.manifest, call, reply) {
            if self.manifest.is_terminal(&stage) && self.manifest.is_verified(&stage) {
                self.journal.record_ambiguous_once(&format!(
                    "cannot tell whether the stage `{stage}` was reached, because its statement \
                     is inside a DO block; run the statement on its own, or define the stage with \
                     another statement"
                ));
            }
        }
    }

    /// Returns one of the `named` messages that has reached `terminal`. A statement that names no
    /// message may concern any of them.
    fn finished_among(
        &self,
        terminal: &StageName,
        named: BTreeSet<MessageName>,
    ) -> Option<MessageName> {
        if named.is_empty() {
            let start = (terminal.clone(), MessageName::from(""));
            let (stage, message) = self.finished.range(start..).next()?;
            return (stage == terminal).then(|| message.clone());
        }
        named
            .into_iter()
            .find(|message| self.finished.contains(&(terminal.clone(), message.clone())))
    }

    /// Records an `Ambiguous` event if the calls cannot prove that a terminal row was stored.
    ///
    /// This happens if the insert has a `WHERE` clause, if the table's schema is unknown, or if a
    /// later statement may have deleted the row. No event is recorded if the manifest checks the
    /// stored data with an `observation` or a `reported` query.
    pub(crate) fn check_unverified_writes(
        &mut self,
        reply: &Reply,
        messages_of: impl Fn(&[String]) -> BTreeSet<MessageName>,
    ) {
        if reply.durable_statements().next().is_none() {
            return;
        }
        let manifest = &self.manifest;
        for terminal in manifest.terminal.values().map(|terminal| &terminal.stage) {
            let Some(stage) = manifest.stages.get(terminal) else {
                continue;
            };
            if manifest.has_observation(terminal) {
                continue;
            }
            let conditional =
                |statement: &&dyn DurableStatement| is_conditional_insert(stage, *statement);
            let conditional = reply.durable_statements().find(conditional);
            // The query shows that enough rows were stored, but not for which messages.
            if manifest.is_reported(terminal) {
                if conditional.is_some() {
                    self.warnings.insert(count_only_message(terminal));
                }
                continue;
            }
            if let Some(statement) = conditional {
                self.journal
                    .record_ambiguous_once(&unknown_rows_message(terminal, statement.sql()));
            }
            // The stage names a schema, and the statement leaves it to the search path.
            let unqualified = |statement: &&dyn DurableStatement| {
                statement.rows_written().is_some_and(|rows| rows > 0)
                    && text_of(stage).and_then(|text| statement.sql().find(text))
                        == Some(Found::Unqualified)
            };
            if let Some(statement) = reply.durable_statements().find(unqualified) {
                self.journal
                    .record_ambiguous_once(&unknown_schema_message(terminal, statement.sql()));
            }
            let Some(deletion) = deletion_of(stage) else {
                continue;
            };
            // A replay is meant to undo the terminal state.
            let undo = manifest.replay.as_ref();
            let undo = undo.and_then(|name| text_of(manifest.stages.get(name)?));
            let is_delete = |statement: &&dyn DurableStatement| {
                statement.rows_written() != Some(0)
                    && statement.sql().find(&deletion).is_some()
                    && undo.is_none_or(|undo| statement.sql().find(undo).is_none())
            };
            for statement in reply.durable_statements().filter(is_delete) {
                let named = messages_of(&statement.values());
                if let Some(message) = self.finished_among(terminal, named) {
                    self.journal.record_ambiguous_once(&format!(
                        "cannot tell whether {message} is still finished, because `{}` may have \
                         deleted the row that the terminal stage `{terminal}` wrote; add a \
                         `reported` query to a total that counts this stage",
                        deletion.trim()
                    ));
                }
            }
        }
    }
}

/// Returns whether `statement` matches `stage` and is an insert with a `WHERE` clause. The bind
/// values of such an insert do not show which rows it wrote.
fn is_conditional_insert(stage: &Stage, statement: &dyn DurableStatement) -> bool {
    let Some(text) = text_of(stage) else {
        return false;
    };
    let is_conditional = || {
        let sql = statement.sql().to_ascii_lowercase();
        sql.trim_start().starts_with("insert") && sql.contains(" where ")
    };
    statement.rows_written().is_some_and(|rows| rows > 0)
        && statement.sql().values().is_empty()
        && !statement.sql().expands_arrays()
        && statement.sql().find(text) == Some(Found::Main)
        && is_conditional()
}

/// Returns the SQL text that a statement must contain to match `stage`.
fn text_of(stage: &Stage) -> Option<&Sql> {
    match &stage.trigger {
        StageTrigger::Call {
            pattern: Pattern::Statement(text) | Pattern::Transaction(text),
            ..
        } => Some(text),
        _ => None,
    }
}

/// Returns `delete from TABLE` if `stage` matches `insert into TABLE`.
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

fn unknown_schema_message(stage: &StageName, sql: &str) -> String {
    format!(
        "cannot tell which schema `{sql}` writes to for the terminal stage `{stage}`, because \
         the session sets its own search_path; qualify the table name in the stage, or add a \
         `reported` query to a total that counts this stage"
    )
}

fn unknown_rows_message(stage: &StageName, sql: &str) -> String {
    format!(
        "cannot tell which rows `{sql}` wrote, if any, for the terminal stage `{stage}`; add \
         an `observation` to the terminal state, add a `reported` query to a total that counts \
         this stage, or define the stage with a plain write statement"
    )
}

/// Returns the warning for a terminal stage whose rows are counted but not matched to messages.
fn count_only_message(stage: &StageName) -> String {
    format!(
        "the terminal stage `{stage}` inserts rows conditionally, and only their count is checked; \
         add an `observation` to the terminal state to check which messages have a row"
    )
}
