//! Finds the sequences that serve as counters.
//!
//! Most sequences generate IDs, and a gap in them is harmless. A sequence counts as an ID generator
//! if it belongs to a column, caches values in each session, or has a value that was stored in a row.
//! Any other sequence is data in itself, and a rollback does not undo its changes.
//!
//! The position of an ID generator matters only if it can produce an ID that is already in use.
//!
//! The values of a descending sequence are negated, so that a later value is always greater.

use std::collections::HashMap;

use rehearsal_core::state::{Record, Store, StoreKind};
use sqlx::postgres::PgConnection;

use super::catalog::Object;

/// Selects the name and the `Counter` of each sequence that may be a counter. It leaves out those
/// that cache values, belong to a column or are used in a column's default.
///
/// `not in` reads `pg_depend` once. A search for each sequence takes half a second with 500 tables.
const SEQUENCES_SQL: &str = "select \
    case nspname when 'public' then '' else nspname || '.' end || relname, \
    coalesce(case when has_sequence_privilege(seqrelid, 'select, usage') \
        then pg_sequence_last_value(seqrelid) end * sign, unused), unused, step \
    from pg_sequence join pg_class c on c.oid = seqrelid join pg_namespace n on n.oid = relnamespace, \
    lateral (select sign(seqincrement)::int8, abs(seqincrement)) i(sign, step), \
    lateral (select seqstart * sign - step) u(unused) \
    where seqcache = 1 and nspname not like 'pg\\_%' \
    and seqrelid not in (select objid from pg_depend \
        where classid = 'pg_class'::regclass and deptype in ('a', 'i')) \
    and seqrelid not in (select refobjid from pg_depend where classid = 'pg_attrdef'::regclass)";

/// Selects the table, the column and the [`Generator`] of each sequence of a column.
const GENERATORS_SQL: &str = "select \
    case nspname when 'public' then '' else nspname || '.' end || relname, attname::text, \
    coalesce(last_value * sign, start_value * sign - 1), sign, \
    case relpersistence when 'u' then pg_postmaster_start_time()::text end from pg_sequences \
    cross join lateral (select sign(increment_by)::int8) s(sign) join pg_depend \
    on classid = 'pg_class'::regclass and refclassid = classid and deptype in ('a', 'i') \
    and objid = to_regclass(format('%I.%I', schemaname, sequencename)) \
    join pg_attribute on attrelid = refobjid and attnum = refobjsubid \
    join pg_class c on c.oid = refobjid join pg_namespace n on n.oid = relnamespace \
    where schemaname not like 'pg\\_%'";

#[derive(Clone, Debug, Default)]
pub(super) struct Counters {
    /// The sequences that may be counters, by name.
    values: HashMap<String, Counter>,
    /// The sequences that belong to a column, by table and column.
    generators: HashMap<(String, String), Generator>,
}

#[derive(Clone, Copy, Debug)]
struct Counter {
    last: i64,
    /// The value of `last` before the sequence is first used.
    unused: i64,
    step: i64,
}

#[derive(Clone, Debug)]
struct Generator {
    last: i64,
    /// 1 for an ascending sequence, and -1 for a descending one.
    sign: i64,
    /// The server's start time if the table is unlogged. A crash resets such a table's sequence.
    server_start: Option<String>,
}

impl Generator {
    /// Returns whether the system has moved the sequence back since `start`.
    fn is_set_back(&self, start: &Self) -> bool {
        start.last > self.last && start.server_start == self.server_start
    }
}

impl Counters {
    pub(super) async fn read(connection: &mut PgConnection) -> sqlx::Result<Self> {
        let rows: Vec<(String, i64, i64, i64)> = sqlx::query_as(SEQUENCES_SQL)
            .fetch_all(&mut *connection)
            .await?;
        let generators: Vec<(String, String, i64, i64, Option<String>)> =
            sqlx::query_as(GENERATORS_SQL).fetch_all(connection).await?;
        let rows = rows.into_iter();
        let generators = generators.into_iter();
        Ok(Self {
            values: rows
                .map(|(name, last, unused, step)| (name, Counter { last, unused, step }))
                .collect(),
            generators: generators
                .map(|(table, column, last, sign, server_start)| {
                    let generator = Generator {
                        last,
                        sign,
                        server_start,
                    };
                    ((table, column), generator)
                })
                .collect(),
        })
    }

    /// Gives each ID generator that was set back since `start` its position in `start`.
    pub(super) fn keep_starts_of_set_back(&mut self, start: &Self) {
        for (key, generator) in &mut self.generators {
            let earlier = start.generators.get(key);
            if let Some(earlier) = earlier.filter(|earlier| generator.is_set_back(earlier)) {
                generator.clone_from(earlier);
            }
        }
    }

    /// Returns an object for each ID generator that is behind the IDs in `tables`, or that was set
    /// back since `start`. The harness moves sequences forward, so a `setval` that follows an
    /// import usually sets them back.
    pub(super) fn unusual_positions(&self, start: &Self, tables: &[Store]) -> Vec<Object> {
        let positions = self.generators.iter().filter_map(|(key, generator)| {
            let Generator { last, sign, .. } = *generator;
            let (table, column) = key;
            let rows = &tables.iter().find(|store| store.name == *table)?.records;
            let mut ids = rows
                .iter()
                .filter_map(|row| row.fields.get(column)?.as_i64());
            let position = if ids.any(|id| id.saturating_mul(sign) > last) {
                "behind the IDs in its column"
            } else if generator.is_set_back(start.generators.get(key)?) {
                "changed by setval or restart"
            } else {
                return None;
            };
            let name = format!("{table}.{column}");
            Some(("sequence position".to_owned(), name, position.to_owned()))
        });
        positions.collect()
    }

    /// Returns a store for each counter that has changed since `start`. `rows` are the rows that
    /// were written in that time, as text.
    pub(super) fn stores(&self, start: &Self, rows: &[&str]) -> Vec<Store> {
        let counters = self.values.iter().filter_map(|(name, counter)| {
            let Counter { last, unused, step } = *counter;
            let first = start
                .values
                .get(name)
                .map_or(unused, |initial| initial.last);
            let words = rows
                .iter()
                .flat_map(|row| row.split(|c: char| !c.is_ascii_digit()));
            let numbers = words.filter_map(|word| word.parse::<i64>().ok());
            let mut numbers = numbers.flat_map(|number| [number, -number]);
            // Skip a sequence that was not used, or that is an ID generator because a row has one
            // of its new values. A client may take the numbers on either side of a value as a block
            // of IDs, so the range extends to the next value.
            let end = last.saturating_add(step);
            if last == first || numbers.any(|number| first < number && number < end) {
                return None;
            }
            let record = Record::new([("values_used", (last.saturating_sub(first) / step).into())]);
            Some(Store::new(StoreKind::Table, name.clone(), vec![record]))
        });
        let mut counters: Vec<Store> = counters.collect();
        counters.sort_by(|one, other| one.name.cmp(&other.name));
        counters
    }
}
