//! Correlates SQL statements with messages and stages.

use std::collections::BTreeMap;
use std::sync::Arc;

use rehearsal_core::ids::DependencyName;
use rehearsal_core::shape::Asked;
use rehearsal_core::sql::{Found, Sql};
use rehearsal_manifest::protocol::postgres::PgConfig;
use rehearsal_manifest::{CapturePlace, Manifest, Pattern, Stage};
use rehearsal_proxy::call::{Concerns, DurableStatement, Effect, IdCandidate, Item, Subject, Wire};
use rehearsal_proxy::tap::Reply;

use super::call::ReturnedRow;
use super::ids::IdPlaces;
use super::queued::{affected_ids, became};
use super::settled;
use super::spelled::{self, SpelledRow};
use super::{PgRequest, Statement};
use crate::proxy::PgReply;

type Captured = BTreeMap<String, String>;

/// Returns all statements of the transaction so far, including those of this request.
fn of_transaction(request: &PgRequest) -> impl Iterator<Item = &Statement> {
    request
        .transaction
        .in_order()
        .into_iter()
        .chain(&request.statements)
}

/// Returns whether the request mentions the table of this queue, or of any queue if it is `None`.
fn works_on(request: &PgRequest, wire: Wire<'_>, queue: Option<&str>) -> bool {
    let known = wire.manifest.dependencies.get(wire.dependency);
    let Some(PgConfig { queues }) = known.and_then(|known| known.config.get()) else {
        return false;
    };
    let mut meant = queues
        .iter()
        .filter(|(name, _)| queue.is_none_or(|queue| queue == name.as_str()));
    meant.any(|(_, meant)| {
        request
            .statements
            .iter()
            .any(|one| crate::proxy::table::is_named_in(meant, one))
    })
}

impl Concerns for PgRequest {
    fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate> {
        ids(manifest, dependency, self.statements.iter())
    }

    fn together(&self, _manifest: &Manifest, _dependency: &DependencyName) -> Vec<Vec<String>> {
        together(&self.statements)
    }

    fn concerned(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Subject> {
        vec![Subject {
            ids: ids(manifest, dependency, self.statements.iter()),
            inherited: ids(manifest, dependency, self.transaction.in_order()).into(),
            ..Subject::default()
        }]
    }

    /// For a `COMMIT`, returns the IDs of the whole transaction.
    fn durable_ids(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Vec<IdCandidate> {
        match reply.get::<PgReply>() {
            Some(answer) => {
                let mut all = ids(manifest, dependency, answer.durable.iter());
                all.extend(affected_ids(reply));
                all
            }
            _ => self.ids(manifest, dependency),
        }
    }

    /// Adds the IDs of affected queue rows, which do not appear in the SQL if a function changed
    /// them.
    fn concerned_after(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        let mut subjects = self.concerned(manifest, dependency);
        if let Some(subject) = subjects.first_mut() {
            subject.ids.extend(affected_ids(reply));
        }
        Some(subjects)
    }

    fn matches(&self, wire: Wire<'_>, pattern: &Pattern) -> bool {
        let has = |statement: &Statement, text| statement.sql.find(text).is_some();
        match pattern {
            Pattern::Statement(text) => self.statements.iter().any(|one| has(one, text)),
            Pattern::Transaction(text) => {
                self.commits && of_transaction(self).any(|one| has(one, text))
            }
            Pattern::Action { queue, .. } => works_on(self, wire, queue.as_deref()),
            Pattern::Row { queue, .. } => works_on(self, wire, Some(queue)),
            _ => false,
        }
    }

    fn passes_before(
        &self,
        wire: Wire<'_>,
        stage: &Stage,
        pattern: &Pattern,
    ) -> Option<Vec<Subject>> {
        match pattern {
            Pattern::Statement(text) => executed(wire, stage, &self.statements, text),
            Pattern::Transaction(text) if self.commits => {
                let all: Vec<&Statement> = of_transaction(self).collect();
                transaction(wire, stage, &all, text)
            }
            _ => None,
        }
    }

    fn passes_after(
        &self,
        wire: Wire<'_>,
        stage: &Stage,
        pattern: &Pattern,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        match (pattern, reply.get::<PgReply>()) {
            (Pattern::Statement(text), _) => executed(wire, stage, &self.statements, text),
            (Pattern::Row { .. }, Some(reply)) => became(stage, pattern, &reply.effects),
            (Pattern::Transaction(text), Some(reply)) => {
                let all: Vec<&Statement> = reply.durable.iter().collect();
                transaction(wire, stage, &all, text)
            }
            _ => None,
        }
    }

    fn ids_in_item(&self, _: &Manifest, _: &DependencyName, item: &Item) -> Vec<IdCandidate> {
        crate::proxy::table::ids_in_item(item)
    }

    fn asked(&self, _: Wire<'_>) -> Asked {
        super::shape::of_round_trip(self)
    }

    fn is_declared(&self) -> bool {
        self.elsewhere.is_none()
    }
}

/// Returns the subjects of the statements that contain `text`, or `None` if there are none.
fn executed(
    wire: Wire<'_>,
    stage: &Stage,
    statements: &[Statement],
    text: &Sql,
) -> Option<Vec<Subject>> {
    let matching: Vec<&Statement> = statements
        .iter()
        .filter(|statement| statement.sql.find(text).is_some())
        .collect();
    (!matching.is_empty()).then(|| subjects(wire, stage, &matching))
}

/// Returns the subjects of the statements in a transaction that contain `text` and wrote something,
/// or `None` if there are none. They inherit the IDs of the whole transaction as a fallback.
fn transaction(
    wire: Wire<'_>,
    stage: &Stage,
    all: &[&Statement],
    text: &Sql,
) -> Option<Vec<Subject>> {
    let (matching, effects): (Vec<&Statement>, Vec<Effect>) = all
        .iter()
        .filter_map(|statement| Some((*statement, effect(statement, text)?)))
        .unzip();
    if matching.is_empty() {
        return None;
    }
    let inherited: Arc<[IdCandidate]> =
        ids(wire.manifest, wire.dependency, all.iter().copied()).into();
    let common = captured_by_any(stage, &matching);
    let mut found = Vec::new();
    for (statement, effect) in matching.iter().zip(effects) {
        let mut subjects = of(wire, stage, statement, &common);
        let rows = subjects.len();
        // If some rows have IDs, the other rows belong to no message and inherit nothing.
        let named = rows > 1 && subjects.iter().any(|subject| !subject.ids.is_empty());
        // With one subject per row, either all rows were written or it is unknown which ones were.
        let effect = match effect {
            Effect::Rows(written) if rows > 1 => {
                if usize::try_from(written).is_ok_and(|written| written < rows) {
                    Effect::Untold(Arc::from(&*statement.sql))
                } else {
                    Effect::Whole
                }
            }
            effect => effect,
        };
        for subject in &mut subjects {
            if !named {
                subject.inherited.clone_from(&inherited);
            }
            subject.effect.clone_from(&effect);
        }
        // If each row already has its own subject, so do the duplicates.
        if rows == 1 {
            subjects.extend(again(wire, statement, &subjects[0]));
        }
        found.extend(subjects);
    }
    Some(found)
}

/// Returns an extra subject for each duplicate row that a statement wrote.
fn again(wire: Wire<'_>, statement: &Statement, first: &Subject) -> Vec<Subject> {
    let rows = spelled::written_again(statement);
    if rows.is_empty() || !matches!(first.effect, Effect::Rows(_)) {
        return Vec::new();
    }
    let places = IdPlaces::of(wire.manifest, wire.dependency, statement);
    let subject = |row: &SpelledRow| Subject {
        ids: IdCandidate::each(places.in_row(row)),
        captured: first.captured.clone(),
        repeats_row: true,
        ..Subject::default()
    };
    rows.iter().map(subject).collect()
}

/// Returns the effect of a durable statement. Returns `None` if it does not contain `text`, or if
/// it wrote nothing because of a conflict or a missing row.
fn effect(statement: &Statement, text: &Sql) -> Option<Effect> {
    match (statement.sql.find(text)?, statement.wrote) {
        (Found::Main | Found::Unqualified, Some(0)) => None,
        (Found::Main | Found::Unqualified, Some(rows)) => Some(Effect::Rows(rows)),
        (Found::Aside, _) | (Found::Main | Found::Unqualified, None) => {
            Some(Effect::Untold(Arc::from(&*statement.sql)))
        }
    }
}

fn ids<'s>(
    manifest: &Manifest,
    dependency: &DependencyName,
    statements: impl IntoIterator<Item = &'s Statement>,
) -> Vec<IdCandidate> {
    let of = |statement| {
        IdPlaces::of(manifest, dependency, statement).in_rows(&spelled::rows(statement))
    };
    statements
        .into_iter()
        .flat_map(of)
        .map(IdCandidate::Exact)
        .collect()
}

/// Returns the values of each input row.
pub(crate) fn together(statements: &[Statement]) -> Vec<Vec<String>> {
    let rows = statements.iter().flat_map(spelled::rows);
    rows.map(|row| row.all().cloned().collect()).collect()
}

fn subjects(wire: Wire<'_>, stage: &Stage, statements: &[&Statement]) -> Vec<Subject> {
    let common = captured_by_any(stage, statements);
    statements
        .iter()
        .flat_map(|statement| of(wire, stage, statement, &common))
        .collect()
}

/// Returns the first value of each name that a stage captures from the statements.
fn captured_by_any(stage: &Stage, statements: &[&Statement]) -> Captured {
    let mut captured = Captured::new();
    for statement in statements {
        let mut binds = captured_binds(stage, statement);
        binds.retain(|(name, _)| !captured.contains_key(*name));
        if !binds.is_empty() {
            captured.extend(capture(&binds, &spelled::rows(statement)));
        }
    }
    captured
}

/// Returns one subject for the statement, or one per row if the stage captures values from several
/// rows. A row's own values override those in `common`.
fn of(wire: Wire<'_>, stage: &Stage, statement: &Statement, common: &Captured) -> Vec<Subject> {
    let rows = spelled::rows(statement);
    let places = IdPlaces::of(wire.manifest, wire.dependency, statement);
    let binds = captured_binds(stage, statement);
    let captured = |own: &[SpelledRow]| {
        let mut captured = common.clone();
        captured.extend(capture(&binds, own));
        captured
    };
    if let (Some(returned), Some(_)) = (&statement.returned, stage.columns().next()) {
        let (asked, of_all) = (places.in_rows(&rows), captured(&rows));
        let known = asked.iter().collect();
        let of_row = |row: &ReturnedRow| {
            let mut ids = places.in_returned(row, &known);
            if returned.len() == 1 && rows.len() == 1 {
                ids.extend(asked.iter().cloned());
            }
            let value = |column: &str| Some(row.iter().find(|(it, _)| it == column)?.1.clone());
            let mut captured = of_all.clone();
            captured.extend(columns(stage, value));
            Subject {
                ids: IdCandidate::each(ids),
                captured,
                ..Subject::default()
            }
        };
        return returned.iter().map(of_row).collect();
    }
    if stage.capture.is_empty() || rows.len() < 2 {
        return vec![Subject {
            ids: IdCandidate::each(places.in_rows(&rows)),
            captured: captured(&rows),
            settles: settled::by(statement).map(Arc::from),
            ..Subject::default()
        }];
    }
    rows.iter()
        .map(|row| Subject {
            ids: IdCandidate::each(places.in_row(row)),
            captured: captured(std::slice::from_ref(row)),
            ..Subject::default()
        })
        .collect()
}

/// Returns the captured columns of a stage that have a value.
pub(super) fn columns(
    stage: &Stage,
    value: impl Fn(&str) -> Option<String>,
) -> BTreeMap<String, String> {
    let named = |(name, column): (&String, &String)| Some((name.clone(), value(column)?));
    stage.columns().filter_map(named).collect()
}

/// Returns the name and position of each bind that a stage captures from this statement.
fn captured_binds<'s>(stage: &'s Stage, statement: &Statement) -> Vec<(&'s String, usize)> {
    let bind = |(name, place): (&'s String, &CapturePlace)| match place {
        CapturePlace::Bind(place) if statement.sql.find(&place.statement).is_some() => {
            Some((name, place.position))
        }
        _ => None,
    };
    stage.capture.iter().filter_map(bind).collect()
}

/// Returns the first value of each of these binds.
fn capture(binds: &[(&String, usize)], rows: &[SpelledRow]) -> Captured {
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
        self.wrote
    }

    fn values(&self) -> Vec<String> {
        let rows = together(std::slice::from_ref(self));
        rows.into_iter().flatten().collect()
    }
}
