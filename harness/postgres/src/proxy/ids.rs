//! Selects the values in a statement that may be IDs.

use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::protocol::postgres::PgConfig;
use rehearsal_manifest::protocol::postgres::TableQueue;
use rehearsal_manifest::{Manifest, Recognise};
use rehearsal_proxy::call::is_telling;
use rustc_hash::FxHashSet;

use super::Statement;
use super::call::ReturnedRow;
use super::spelled::SpelledRow;
use crate::proxy::table;

/// Selects the IDs in the rows of one statement. The SQL is searched only once, however many rows
/// there are.
pub(super) struct IdPlaces<'m> {
    values: Values,
    /// The queue tables that the statement mentions.
    queues: Vec<(&'m String, &'m TableQueue)>,
}

enum Values {
    All,
    /// The bind values at these positions.
    At(Vec<usize>),
    /// The default: only values that are unlikely to equal an ID by chance.
    Telling,
}

impl<'m> IdPlaces<'m> {
    pub(super) fn of(
        manifest: &'m Manifest,
        dependency: &DependencyName,
        statement: &Statement,
    ) -> Self {
        let values = match manifest.messages.recognise.get(dependency) {
            Some(Recognise::AnyBind) => Values::All,
            Some(Recognise::Binds(places)) => {
                let places = places.iter();
                let meant = places.filter(|place| statement.sql.find(&place.statement).is_some());
                Values::At(meant.map(|place| place.position).collect())
            }
            Some(Recognise::Places(_) | Recognise::AnyValue) => Values::At(Vec::new()),
            None => Values::Telling,
        };
        let known = manifest.dependencies.get(dependency);
        let config = known.and_then(|known| known.config.get::<PgConfig>());
        let queues = config.into_iter().flat_map(|config| &config.queues);
        let queues = queues
            .filter(|(_, it)| crate::proxy::table::is_named_in(it, statement))
            .collect();
        Self { values, queues }
    }

    /// Returns the IDs in a row. For each queue table in the statement, it adds every value as a
    /// possible queue message ID.
    pub(super) fn in_row(&self, row: &SpelledRow) -> Vec<String> {
        let mut ids: Vec<String> = match &self.values {
            Values::All => row.all().cloned().collect(),
            Values::At(positions) => {
                let values = positions.iter().filter_map(|at| row.by_position.get(at));
                values.flatten().cloned().collect()
            }
            Values::Telling => row.all().filter(|it| is_telling(it)).cloned().collect(),
        };
        for (name, _) in &self.queues {
            ids.extend(row.all().map(|value| table::copy_id(name, value)));
        }
        ids
    }

    pub(super) fn in_rows(&self, rows: &[SpelledRow]) -> Vec<String> {
        rows.iter().flat_map(|row| self.in_row(row)).collect()
    }

    /// Returns the IDs in a result row. A small number only counts if it is in a queue's ID column
    /// or was an ID in the request.
    pub(super) fn in_returned(&self, row: &ReturnedRow, asked: &FxHashSet<&String>) -> Vec<String> {
        let values = row.iter().map(|(_, value)| value);
        let mut ids: Vec<String> = values
            .filter(|it| is_telling(it) || asked.contains(it))
            .cloned()
            .collect();
        for (name, queue) in &self.queues {
            let id = row.iter().find(|(column, _)| column == queue.id_column());
            ids.extend(id.map(|(_, id)| table::copy_id(name, id)));
        }
        ids
    }
}
