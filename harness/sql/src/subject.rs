//! Correlates SQL statements with messages and stages.
//!
//! A *subject* is a part of a call, such as a statement or a row, that belongs to at most one
//! message. Each subject holds the IDs that identify its message.

use std::collections::BTreeMap;
use std::sync::Arc;

use rehearsal_core::catalog::Catalog;
use rehearsal_core::footprint::Footprint;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::{Facts, Signature};
use rehearsal_core::sql::{Found, Sql};
use rehearsal_manifest::protocol::sql::SqlConfig;
use rehearsal_manifest::{CaptureSource, Manifest, Pattern, Stage};
use rehearsal_proxy::call::{
    CallContext, Correlate, DurableStatement, Effect, IdCandidate, Item, Subject,
};
use rehearsal_proxy::intercept::Reply;

use super::ReturnedRow;
use super::idempotent;
use super::ids::IdSelector;
use super::input_rows::{self, InputRow};
use super::row_stages::{affected_ids, captured_columns, matching_rows};
use super::{SqlRequest, Statement};
use crate::SqlReply;

type Captured = BTreeMap<String, String>;

/// Returns all statements of the transaction so far, including those of this request.
fn transaction_statements(request: &SqlRequest) -> impl Iterator<Item = &Statement> {
    request
        .transaction
        .in_order()
        .into_iter()
        .chain(&request.statements)
}

/// Returns whether the request mentions the table of `queue`. If `queue` is `None`, any queue table
/// counts.
fn mentions_queue(request: &SqlRequest, context: CallContext<'_>, queue: Option<&str>) -> bool {
    let declared = context.manifest.dependencies.get(context.dependency);
    let Some(SqlConfig { queues }) = declared.and_then(|declared| declared.config.get()) else {
        return false;
    };
    let mut table = queues
        .iter()
        .filter(|(name, _)| queue.is_none_or(|queue| queue == name.as_str()));
    table.any(|(_, table)| {
        request
            .statements
            .iter()
            .any(|statement| crate::table::is_mentioned_in(table, statement))
    })
}

impl Correlate for SqlRequest {
    fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate> {
        ids(manifest, dependency, self.statements.iter())
    }

    fn value_groups(&self, _manifest: &Manifest, _dependency: &DependencyName) -> Vec<Vec<String>> {
        value_groups(&self.statements)
    }

    fn subjects_before(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Subject> {
        vec![Subject {
            ids: ids(manifest, dependency, self.statements.iter()),
            inherited: ids(manifest, dependency, self.transaction.in_order()).into(),
            ..Subject::default()
        }]
    }

    /// Returns the IDs in this call's committed statements and changed queue rows. For a `COMMIT`,
    /// this covers the whole transaction.
    fn durable_ids(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Vec<IdCandidate> {
        match reply.get::<SqlReply>() {
            Some(response) => {
                let mut all = ids(manifest, dependency, response.durable.iter());
                all.extend(affected_ids(reply));
                all
            }
            _ => self.ids(manifest, dependency),
        }
    }

    /// Extends `subjects_before` with the IDs of the changed queue rows. A database function can
    /// change rows without their IDs appearing in the SQL.
    fn subjects_after(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        let mut subjects = self.subjects_before(manifest, dependency);
        if let Some(subject) = subjects.first_mut() {
            subject.ids.extend(affected_ids(reply));
        }
        Some(subjects)
    }

    fn matches(&self, context: CallContext<'_>, pattern: &Pattern) -> bool {
        let has = |statement: &Statement, text| statement.sql.find(text).is_some();
        match pattern {
            Pattern::Statement(text) => {
                self.statements.iter().any(|statement| has(statement, text))
            }
            Pattern::Transaction(text) => {
                self.commits && transaction_statements(self).any(|statement| has(statement, text))
            }
            Pattern::Action { queue, .. } => mentions_queue(self, context, queue.as_deref()),
            Pattern::Row { queue, .. } => mentions_queue(self, context, Some(queue)),
            _ => false,
        }
    }

    fn stage_hit_before(
        &self,
        context: CallContext<'_>,
        stage: &Stage,
        pattern: &Pattern,
    ) -> Option<Vec<Subject>> {
        match pattern {
            Pattern::Statement(text) => statement_subjects(context, stage, &self.statements, text),
            Pattern::Transaction(text) if self.commits => {
                let statements: Vec<&Statement> = transaction_statements(self).collect();
                transaction_subjects(context, stage, &statements, text)
            }
            _ => None,
        }
    }

    fn stage_hit_after(
        &self,
        context: CallContext<'_>,
        stage: &Stage,
        pattern: &Pattern,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        match (pattern, reply.get::<SqlReply>()) {
            (Pattern::Statement(text), _) => {
                statement_subjects(context, stage, &self.statements, text)
            }
            (Pattern::Row { .. }, Some(reply)) => matching_rows(stage, pattern, &reply.effects),
            (Pattern::Transaction(text), Some(reply)) => {
                let statements: Vec<&Statement> = reply.durable.iter().collect();
                transaction_subjects(context, stage, &statements, text)
            }
            _ => None,
        }
    }

    fn ids_in_item(&self, _: &Manifest, _: &DependencyName, item: &Item) -> Vec<IdCandidate> {
        crate::table::ids_in_item(item)
    }

    fn normalize(&self, _: CallContext<'_>) -> Signature {
        super::normalize::round_trip(self)
    }

    fn examine(&self, signature: &Signature, catalog: &Catalog) -> Facts {
        let facts = catalog.examine(signature.sql().unwrap_or_default());
        // The catalog describes only the database in the manifest.
        if self.other_database.is_some() && !facts.footprint().is_empty() {
            return Facts::new(Footprint::Unknown, facts.statements().to_vec());
        }
        facts
    }

    fn is_declared(&self) -> bool {
        self.other_database.is_none()
    }
}

/// Returns the subjects of the statements that contain `text`, or `None` if no statement does.
fn statement_subjects(
    context: CallContext<'_>,
    stage: &Stage,
    statements: &[Statement],
    text: &Sql,
) -> Option<Vec<Subject>> {
    let matching: Vec<&Statement> = statements
        .iter()
        .filter(|statement| statement.sql.find(text).is_some())
        .collect();
    (!matching.is_empty()).then(|| subjects(context, stage, &matching))
}

/// Finds the statements in a transaction that contain `text` and may have written rows. Returns
/// their subjects, or `None` if there is no such statement. If a subject's own IDs identify no
/// message, the IDs of the whole transaction are used instead.
fn transaction_subjects(
    context: CallContext<'_>,
    stage: &Stage,
    statements: &[&Statement],
    text: &Sql,
) -> Option<Vec<Subject>> {
    let (matching, effects): (Vec<&Statement>, Vec<Effect>) = statements
        .iter()
        .filter_map(|statement| Some((*statement, effect(statement, text)?)))
        .unzip();
    if matching.is_empty() {
        return None;
    }
    let inherited: Arc<[IdCandidate]> = ids(
        context.manifest,
        context.dependency,
        statements.iter().copied(),
    )
    .into();
    let common = common_captures(stage, &matching);
    let mut found = Vec::new();
    for (statement, effect) in matching.iter().zip(effects) {
        let mut subjects = subjects_for_statement(context, stage, statement, &common);
        let rows = subjects.len();
        // If some rows have their own IDs, a row without an ID belongs to no message. It must not
        // inherit the transaction's IDs.
        let has_row_ids = rows > 1 && subjects.iter().any(|subject| !subject.ids.is_empty());
        // If the statement wrote fewer rows than the client sent, the reply does not show which
        // rows were written.
        let effect = match effect {
            Effect::Rows(written) if rows > 1 => {
                if usize::try_from(written).is_ok_and(|written| written < rows) {
                    Effect::Unreported(Arc::from(&*statement.sql))
                } else {
                    Effect::Applied
                }
            }
            effect => effect,
        };
        for subject in &mut subjects {
            if !has_row_ids {
                subject.inherited.clone_from(&inherited);
            }
            subject.effect.clone_from(&effect);
        }
        // Add subjects so that duplicate rows are counted. If `rows > 1`, each row already has a
        // subject.
        if rows == 1 {
            subjects.extend(duplicate_subjects(context, statement, &subjects[0]));
        }
        found.extend(subjects);
    }
    Some(found)
}

/// Returns an extra subject for each duplicate row that a statement wrote.
fn duplicate_subjects(
    context: CallContext<'_>,
    statement: &Statement,
    first: &Subject,
) -> Vec<Subject> {
    let rows = input_rows::duplicate_rows(statement);
    if rows.is_empty() || !matches!(first.effect, Effect::Rows(_)) {
        return Vec::new();
    }
    let selector = IdSelector::new(context.manifest, context.dependency, statement);
    let subject = |row: &InputRow| Subject {
        ids: selector.candidates(selector.in_row(row)),
        captured: first.captured.clone(),
        is_repeated_row: true,
        ..Subject::default()
    };
    rows.iter().map(subject).collect()
}

/// Returns what a committed statement wrote. Returns `None` if the statement does not contain
/// `text`. Also returns `None` if it wrote no rows, for example because of a conflict.
fn effect(statement: &Statement, text: &Sql) -> Option<Effect> {
    match (statement.sql.find(text)?, statement.row_count) {
        (Found::Main | Found::Unqualified, Some(0)) => None,
        (Found::Main | Found::Unqualified, Some(rows)) => Some(Effect::Rows(rows)),
        (Found::WithClause, _) | (Found::Main | Found::Unqualified, None) => {
            Some(Effect::Unreported(Arc::from(&*statement.sql)))
        }
    }
}

fn ids<'s>(
    manifest: &Manifest,
    dependency: &DependencyName,
    statements: impl IntoIterator<Item = &'s Statement>,
) -> Vec<IdCandidate> {
    let statement_ids = |statement| {
        let selector = IdSelector::new(manifest, dependency, statement);
        selector.candidates(selector.in_rows(&input_rows::rows(statement)))
    };
    statements.into_iter().flat_map(statement_ids).collect()
}

/// Returns the values of each input row.
pub(crate) fn value_groups(statements: &[Statement]) -> Vec<Vec<String>> {
    let rows = statements.iter().flat_map(input_rows::rows);
    rows.map(|row| row.values().cloned().collect()).collect()
}

fn subjects(context: CallContext<'_>, stage: &Stage, statements: &[&Statement]) -> Vec<Subject> {
    let common = common_captures(stage, statements);
    statements
        .iter()
        .flat_map(|statement| subjects_for_statement(context, stage, statement, &common))
        .collect()
}

/// Returns the bind values that `stage` captures from the statements, keyed by capture name. If
/// several statements have a value for the same name, the first value is used.
fn common_captures(stage: &Stage, statements: &[&Statement]) -> Captured {
    let mut captured = Captured::new();
    for statement in statements {
        let mut binds = captured_binds(stage, statement);
        binds.retain(|(name, _)| !captured.contains_key(*name));
        if !binds.is_empty() {
            captured.extend(capture(&binds, &input_rows::rows(statement)));
        }
    }
    captured
}

/// Returns the subjects of a statement. Usually there is one subject for the whole statement. If
/// `stage` captures values and the statement has several rows, there is one subject per row. These
/// are the returned rows if `stage` captures result columns, and otherwise the input rows.
///
/// Each subject starts with the captured values in `common`. Values from the subject's own rows
/// override them.
fn subjects_for_statement(
    context: CallContext<'_>,
    stage: &Stage,
    statement: &Statement,
    common: &Captured,
) -> Vec<Subject> {
    let rows = input_rows::rows(statement);
    let selector = IdSelector::new(context.manifest, context.dependency, statement);
    let binds = captured_binds(stage, statement);
    let captured = |subject_rows: &[InputRow]| {
        let mut captured = common.clone();
        captured.extend(capture(&binds, subject_rows));
        captured
    };
    // The stage captures columns of the result, so each returned row is a subject.
    if let (Some(returned), Some(_)) = (&statement.returned, stage.columns().next()) {
        let requested = selector.in_rows(&rows);
        let statement_captures = captured(&rows);
        let requested_set = requested.iter().collect();
        let row_subject = |row: &ReturnedRow| {
            let mut ids = selector.in_returned(row, &requested_set);
            // With one row in and one row out, the IDs that the client sent belong to that row.
            if returned.len() == 1 && rows.len() == 1 {
                ids.extend(requested.iter().cloned());
            }
            let value = |column: &str| Some(row.iter().find(|(name, _)| name == column)?.1.clone());
            let mut captured = statement_captures.clone();
            captured.extend(captured_columns(stage, value));
            Subject {
                ids: selector.candidates(ids),
                captured,
                ..Subject::default()
            }
        };
        return returned.iter().map(row_subject).collect();
    }
    if stage.capture.is_empty() || rows.len() < 2 {
        return vec![Subject {
            ids: selector.candidates(selector.in_rows(&rows)),
            captured: captured(&rows),
            idempotent_state: idempotent::resulting_state(statement).map(Arc::from),
            ..Subject::default()
        }];
    }
    rows.iter()
        .map(|row| Subject {
            ids: selector.candidates(selector.in_row(row)),
            captured: captured(std::slice::from_ref(row)),
            ..Subject::default()
        })
        .collect()
}

/// Returns the name and position of each bind value that `stage` captures.
fn captured_binds<'s>(stage: &'s Stage, statement: &Statement) -> Vec<(&'s String, usize)> {
    let bind = |(name, selector): (&'s String, &CaptureSource)| match selector {
        CaptureSource::Bind(selector) if statement.sql.find(&selector.statement).is_some() => {
            Some((name, selector.position))
        }
        _ => None,
    };
    stage.capture.iter().filter_map(bind).collect()
}

/// Returns the value of each capture in `binds`. The first row with a value wins.
fn capture(binds: &[(&String, usize)], rows: &[InputRow]) -> Captured {
    let mut captured = Captured::new();
    for (name, position) in binds {
        let mut rows = rows.iter();
        let value = rows.find_map(|row| row.by_position.get(position)?.first());
        captured.extend(value.map(|value| ((*name).clone(), value.clone())));
    }
    captured
}

impl DurableStatement for Statement {
    fn sql(&self) -> &Sql {
        &self.sql
    }

    fn rows_written(&self) -> Option<u64> {
        self.row_count
    }

    fn values(&self) -> Vec<String> {
        let rows = value_groups(std::slice::from_ref(self));
        rows.into_iter().flatten().collect()
    }

    fn inserted_values(&self) -> Vec<String> {
        let rows = self.returned.iter().filter(|_| self.is_insert());
        let values = rows.flat_map(|rows| rows.iter().flatten());
        values.map(|(_, value)| value.clone()).collect()
    }
}
