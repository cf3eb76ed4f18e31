//! Finds the sequences that serve as counters.
//!
//! Most sequences generate IDs, and a gap in them is harmless. A sequence counts as an ID generator
//! if it belongs to a column, hands out blocks of values, or has a value that was stored in a row.
//! Any other sequence is data in itself, and a rollback does not undo its changes.

use std::collections::HashMap;

use rehearsal_core::state::{Record, Store, StoreKind};
use sqlx::postgres::PgConnection;

const SEQUENCES_SQL: &str = "select \
    case schemaname when 'public' then '' else schemaname || '.' end || sequencename, \
    coalesce(last_value, start_value - 1), start_value - 1 from pg_sequences, \
    lateral (select format('%I.%I', schemaname, sequencename)::regclass::oid) s(oid) \
    where increment_by = 1 and cache_size = 1 and schemaname not like 'pg\\_%' \
    and not exists (select from pg_depend where \
        classid = 'pg_class'::regclass and objid = s.oid and deptype in ('a', 'i') \
        or classid = 'pg_attrdef'::regclass and refobjid = s.oid)";

/// The last value of each sequence that may be a counter, and its value before its first use.
#[derive(Clone, Debug, Default)]
pub(super) struct Counters(HashMap<String, (i64, i64)>);

impl Counters {
    pub(super) async fn read(connection: &mut PgConnection) -> sqlx::Result<Self> {
        let rows: Vec<(String, i64, i64)> =
            sqlx::query_as(SEQUENCES_SQL).fetch_all(connection).await?;
        let rows = rows.into_iter();
        Ok(Self(
            rows.map(|(name, last, unused)| (name, (last, unused)))
                .collect(),
        ))
    }

    /// Returns a store for each counter that has changed since `start`. `rows` are the rows that
    /// were written in that time, as text.
    pub(super) fn stores(self, start: &Self, rows: &[&str]) -> Vec<Store> {
        let counters = self.0.into_iter().filter_map(|(name, (last, unused))| {
            let first = start.0.get(&name).map_or(unused, |(last, _)| *last);
            let words = rows
                .iter()
                .flat_map(|it| it.split(|c: char| !c.is_ascii_digit()));
            let mut numbers = words.filter_map(|word| word.parse::<i64>().ok());
            if last == first || numbers.any(|number| first < number && number <= last) {
                return None;
            }
            let record = Record::new([("values_used", last.saturating_sub(first).into())]);
            Some(Store::new(StoreKind::Table, name, vec![record]))
        });
        let mut counters: Vec<Store> = counters.collect();
        counters.sort_by(|one, other| one.name.cmp(&other.name));
        counters
    }
}
