//! Selects the values in a statement that may be IDs.

use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::protocol::sql::SqlConfig;
use rehearsal_manifest::protocol::sql::TableQueue;
use rehearsal_manifest::{CorrelationRule, Manifest};
use rehearsal_proxy::call::{IdCandidate, is_distinctive};
use rustc_hash::FxHashSet;

use super::ReturnedRow;
use super::Statement;
use super::input_rows::InputRow;
use crate::table;

/// Selects the IDs in the rows of one statement. Create one selector per statement, so that the SQL
/// is not searched again for every row.
pub(super) struct IdSelector<'m> {
    values: Values,
    /// The queue tables that the statement mentions.
    queues: Vec<(&'m String, &'m TableQueue)>,
}

enum Values {
    All,
    /// The bind values at these positions.
    Positions(Vec<usize>),
    /// Only the values that are unlikely to equal an ID by chance. This is the default.
    Distinctive,
}

impl<'m> IdSelector<'m> {
    pub(super) fn new(
        manifest: &'m Manifest,
        dependency: &DependencyName,
        statement: &Statement,
    ) -> Self {
        let values = match manifest.messages.correlate.get(dependency) {
            Some(CorrelationRule::AnyBind) => Values::All,
            Some(CorrelationRule::Binds(selectors)) => {
                let selectors = selectors.iter();
                let matching =
                    selectors.filter(|selector| statement.sql.find(&selector.statement).is_some());
                Values::Positions(matching.map(|selector| selector.position).collect())
            }
            Some(CorrelationRule::Selectors(_) | CorrelationRule::AnyValue) => {
                Values::Positions(Vec::new())
            }
            None => Values::Distinctive,
        };
        let declared = manifest.dependencies.get(dependency);
        let config = declared.and_then(|declared| declared.config.get::<SqlConfig>());
        let queues = config.into_iter().flat_map(|config| &config.queues);
        let queues = queues
            .filter(|(_, queue)| crate::table::is_mentioned_in(queue, statement))
            .collect();
        Self { values, queues }
    }

    /// Returns the values in `row` that may be IDs. If the statement mentions a queue table, each
    /// value is also returned as a message ID (`queue/value`).
    pub(super) fn in_row(&self, row: &InputRow) -> Vec<String> {
        let mut ids: Vec<String> = match &self.values {
            Values::All => row.values().cloned().collect(),
            Values::Positions(positions) => {
                let values = positions.iter().filter_map(|at| row.by_position.get(at));
                values.flatten().cloned().collect()
            }
            Values::Distinctive => row
                .values()
                .filter(|value| is_distinctive(value))
                .cloned()
                .collect(),
        };
        for (name, _) in &self.queues {
            ids.extend(row.values().map(|value| table::message_id(name, value)));
        }
        ids
    }

    /// Turns values into candidates. Without a correlation rule in the manifest, a value that is
    /// more than one word, such as JSON, is also searched for IDs. The message IDs of queue tables
    /// (`queue/value`) are not searched.
    pub(super) fn candidates(&self, values: Vec<String>) -> Vec<IdCandidate> {
        let is_searched = |value: &&String| {
            matches!(self.values, Values::Distinctive)
                && value.contains(|c: char| !c.is_alphanumeric() && c != '-')
                && !self
                    .queues
                    .iter()
                    .any(|(name, _)| value.starts_with(&table::message_id(name, "")))
        };
        let texts = values.iter().filter(is_searched);
        let texts: Vec<_> = texts
            .filter_map(|text| IdCandidate::searched(text.as_bytes()))
            .collect();
        [IdCandidate::from_values(values), texts].concat()
    }

    pub(super) fn in_rows(&self, rows: &[InputRow]) -> Vec<String> {
        rows.iter().flat_map(|row| self.in_row(row)).collect()
    }

    /// Returns the values in a result row that may be IDs.
    ///
    /// Small numbers often equal an ID by chance. They count only if the client sent them
    /// (`requested`), or in a queue table's ID column.
    pub(super) fn in_returned(
        &self,
        row: &ReturnedRow,
        requested: &FxHashSet<&String>,
    ) -> Vec<String> {
        let values = row.iter().map(|(_, value)| value);
        let mut ids: Vec<String> = values
            .filter(|value| is_distinctive(value) || requested.contains(value))
            .cloned()
            .collect();
        for (name, queue) in &self.queues {
            let id = row.iter().find(|(column, _)| column == queue.id_column());
            ids.extend(id.map(|(_, id)| table::message_id(name, id)));
        }
        ids
    }
}
