//! The baseline: the durable state that a system produces without faults. Durable state means table
//! rows, external writes and queue messages.
//!
//! Two rehearsals without faults are compared to find out which state is deterministic. If a
//! column's values differ between the two runs, tests only check that the column has a value. If a
//! table or queue differs in size, tests ignore it. They also ignore a service whose writes differ.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rehearsal::internal::durability::Mask;
use rehearsal::internal::durability::{rows, values, writes};
use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::{DurableState, SurveyedCall};
use rehearsal_manifest::{Explore, Manifest, nearest};

use super::call_patterns::WriteCounts;
use super::difference::{Difference, Store};

/// The durable state that every test should end with, and the settings that determine which parts
/// are compared.
#[derive(Clone, Debug)]
pub(super) struct Baseline {
    durable: DurableState,
    /// The columns to compare in each table.
    columns: BTreeMap<String, Mask>,
    excluded: BTreeSet<Store>,
    ignored: BTreeSet<String>,
    /// Tables that are compared in full, including rows that contain no message ID.
    whole_tables: BTreeSet<String>,
    /// How many times the first baseline run made each write.
    pub(super) write_counts: WriteCounts,
    /// Tables that cannot be compared, because they are written both for messages and for other
    /// reasons, such as heartbeats.
    pub(super) mixed_tables: BTreeSet<String>,
    /// Whether the durable state changed after the system first appeared idle.
    pub(super) has_late_writes: bool,
    /// After deleting a message, a worker counts as idle once it has only polled for this long.
    /// `None` uses the default duration.
    pub(super) idle_after: Option<Duration>,
}

impl Baseline {
    /// Builds the baseline from two rehearsals without faults.
    pub(super) fn new(
        explore: &Explore,
        first: DurableState,
        second: &DurableState,
        whole_tables: BTreeSet<String>,
    ) -> Self {
        let mut baseline = Self {
            durable: DurableState::default(),
            columns: BTreeMap::new(),
            excluded: BTreeSet::new(),
            ignored: explore.ignore.iter().cloned().collect(),
            whole_tables,
            write_counts: WriteCounts::default(),
            mixed_tables: BTreeSet::new(),
            has_late_writes: false,
            idle_after: None,
        };
        for table in first.tables.union(&second.tables) {
            let whole = baseline.compares_whole_table(table);
            let (one, other) = (rows(&first, table, whole), rows(second, table, whole));
            if one.len() != other.len() {
                baseline.excluded.insert(Store::Table(table.clone()));
                continue;
            }
            // Normally, only rows that contain a message ID determine which columns to compare. If
            // there are no such rows, use all rows, because `for_trial` may later decide to compare
            // the whole table.
            let row_values = |durable| values(&rows(durable, table, whole || one.is_empty()));
            let is_compared =
                |column: &str| !baseline.ignored.contains(&format!("{table}.{column}"));
            let mask = Mask::common(&row_values(&first), &row_values(second), &is_compared);
            baseline.columns.insert(table.clone(), mask);
        }
        let services: BTreeSet<String> = first
            .writes
            .iter()
            .chain(&second.writes)
            .map(|write| write.service.to_string())
            .collect();
        for service in services {
            if writes(&first, &service, &[]) != writes(second, &service, &[]) {
                baseline.excluded.insert(Store::Service(service));
            }
        }
        for queue in first.queues.keys() {
            if first.queues.get(queue) != second.queues.get(queue) {
                baseline.excluded.insert(Store::Queue(queue.clone()));
            }
        }
        baseline.durable = first;
        baseline
    }

    pub(super) fn compares_whole_table(&self, table: &str) -> bool {
        self.whole_tables.contains(table)
    }

    /// Returns a copy of the baseline, adjusted for one test. The test may have written to a table
    /// that the baseline run never wrote to. If none of that table's rows contains a message ID,
    /// the copy compares the whole table.
    pub(super) fn for_trial(&self, durable: &DurableState, calls: &[SurveyedCall]) -> Self {
        let written = WriteCounts::from_calls(calls.iter().filter(|call| call.has_id));
        let extra_tables = durable.tables.iter().filter(|table| {
            written.writes_to(table)
                && !self.write_counts.writes_to(table)
                && rows(durable, table, false).is_empty()
        });
        let mut baseline = self.clone();
        baseline.whole_tables.extend(extra_tables.cloned());
        baseline
    }

    /// Finds writes that a test made more often than the baseline run did. A repeated write is a
    /// failure even if its message ended in a terminal state that `explore.allowed` lists.
    pub(super) fn repetitions(
        &self,
        actual: &DurableState,
        calls: &[SurveyedCall],
    ) -> Vec<Difference> {
        let written = WriteCounts::from_calls(calls.iter());
        let mut differences = self.differences(actual, &[]);
        differences.retain(|difference| match &difference.store {
            Store::Table(table) if self.compares_whole_table(table) => {
                written.repeats(&self.write_counts, table)
            }
            store => self
                .expected(store)
                .iter()
                .any(|line| difference.unexpected.contains(line)),
        });
        differences
    }

    /// Returns whether the baseline contains no data to compare. In that case, a comparison cannot
    /// detect a lost message.
    pub(super) fn is_empty(&self) -> bool {
        let empty = DurableState {
            queues: self
                .durable
                .queues
                .keys()
                .map(|queue| (queue.clone(), 0))
                .collect(),
            ..DurableState::default()
        };
        self.differences(&empty, &[]).is_empty()
    }

    /// Returns the entries of `explore.ignore` that match no table, column, queue or service. Each
    /// is paired with the most similar valid name, if there is one.
    pub(super) fn unknown_ignores(&self, manifest: &Manifest) -> Vec<(String, Option<String>)> {
        let mut known: BTreeSet<String> = self.durable.tables.clone();
        known.extend(self.durable.queues.keys().cloned());
        known.extend(manifest.dependencies.keys().map(ToString::to_string));
        for row in self.durable.rows.iter().chain(&self.durable.other_rows) {
            let columns = row.columns.keys();
            known.extend(columns.map(|column| format!("{}.{column}", row.table)));
        }
        // Column names are learned from rows. If a table has no row with a message ID, its columns
        // may be unknown, so accept any column name for that table.
        let tables_with_rows: BTreeSet<&String> =
            self.durable.rows.iter().map(|row| &row.table).collect();
        let unknown = self.ignored.iter().filter(|name| {
            let may_be_column = name.split_once('.').is_some_and(|(table, _)| {
                self.durable.tables.contains(table) && !tables_with_rows.contains(&table.to_owned())
            });
            !known.contains(*name) && !may_be_column
        });
        unknown
            .map(|name| {
                (
                    name.clone(),
                    nearest(name, known.iter().map(String::as_str)),
                )
            })
            .collect()
    }

    /// Describes the state that was excluded from the comparison automatically.
    pub(super) fn excluded(&self) -> Vec<String> {
        self.excluded
            .iter()
            .map(|store| {
                format!("not comparing {store}: the two baseline runs gave different results")
            })
            .chain(self.mixed_tables.difference(&self.ignored).map(|table| {
                format!(
                    "not comparing table {table}: its rows contain no message ID, and it is also \
                 written at startup or while idle"
                )
            }))
            .collect()
    }

    /// Compares `actual` with the baseline, ignoring all data that belongs to a message in
    /// `excused`.
    pub(super) fn differences(
        &self,
        actual: &DurableState,
        excused: &[MessageName],
    ) -> Vec<Difference> {
        let mut differences = Vec::new();
        for table in self.durable.tables.union(&actual.tables) {
            let store = Store::Table(table.clone());
            if self.excluded.contains(&store) || self.ignored.contains(table) {
                continue;
            }
            let expected = self.lines(&self.durable, table, excused);
            let found = self.lines(actual, table, excused);
            differences.extend(Difference::between(store, &expected, &found));
        }
        let services: BTreeSet<String> = self
            .durable
            .writes
            .iter()
            .chain(&actual.writes)
            .map(|write| write.service.to_string())
            .collect();
        for service in services {
            let store = Store::Service(service.clone());
            if self.excluded.contains(&store) || self.ignored.contains(&service) {
                continue;
            }
            let expected = writes(&self.durable, &service, excused);
            let found = writes(actual, &service, excused);
            differences.extend(Difference::between(store, &expected, &found));
        }
        for (queue, found) in &actual.queues {
            let store = Store::Queue(queue.clone());
            if self.excluded.contains(&store) || self.ignored.contains(queue) || !excused.is_empty()
            {
                continue;
            }
            let expected = self.durable.queues.get(queue).copied().unwrap_or_default();
            let queue_messages =
                |count: i64| vec!["a message".to_owned(); usize::try_from(count).unwrap_or(0)];
            differences.extend(Difference::between(
                store,
                &queue_messages(expected),
                &queue_messages(*found),
            ));
        }
        differences
    }

    /// Returns what the baseline holds for a table, service or queue, as lines of text.
    pub(super) fn expected(&self, store: &Store) -> Vec<String> {
        match store {
            Store::Table(table) => self.lines(&self.durable, table, &[]),
            Store::Service(service) => writes(&self.durable, service, &[]),
            Store::Queue(queue) => {
                let count = self.durable.queues.get(queue).copied().unwrap_or_default();
                vec![count.to_string()]
            }
        }
    }

    /// Formats the rows of `table` in `durable` as lines of text, so that they can be compared.
    fn lines(&self, durable: &DurableState, table: &str, excused: &[MessageName]) -> Vec<String> {
        // If the table is empty in the baseline, every row is unexpected, so show all column
        // values.
        let whole = self.compares_whole_table(table);
        let has_baseline_rows = !rows(&self.durable, table, whole).is_empty();
        let compared = self.columns.get(table).filter(|_| has_baseline_rows);
        // A row without a message ID might belong to an excused message, so skip such rows if any
        // message is excused.
        let mut rows = rows(durable, table, whole && excused.is_empty());
        rows.retain(|row| !excused.iter().any(|message| row.messages.contains(message)));
        compared.unwrap_or(&Mask::Exact).lines(&values(&rows))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_engine::rehearsal::{Row, Write};

    fn durable(rows: &[(&str, &[(&str, &str)])], writes: usize) -> DurableState {
        let rows: Vec<Row> = rows
            .iter()
            .map(|(table, columns)| Row {
                table: (*table).to_owned(),
                columns: columns
                    .iter()
                    .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                    .collect(),
                messages: BTreeSet::from(["M1".into()]),
            })
            .collect();
        let write = Write {
            service: "partner".into(),
            request: "POST /labels".to_owned(),
            message: Some("M1".into()),
        };
        DurableState {
            tables: rows.iter().map(|row| row.table.clone()).collect(),
            rows,
            other_rows: Vec::new(),
            writes: vec![write; writes],
            queues: BTreeMap::from([("queue/jobs".to_owned(), 0)]),
        }
    }

    fn baseline(ignore: &[&str]) -> Baseline {
        let explore = Explore {
            allowed: Vec::new(),
            ignore: ignore.iter().map(|name| (*name).to_owned()).collect(),
        };
        let first = durable(&[("jobs", &[("id", "1"), ("at", "5"), ("tries", "1")])], 1);
        let second = durable(&[("jobs", &[("id", "1"), ("at", "6"), ("tries", "1")])], 1);
        Baseline::new(&explore, first, &second, BTreeSet::new())
    }

    #[test]
    fn ignores_nondeterministic_columns() {
        let actual = durable(&[("jobs", &[("id", "1"), ("at", "9"), ("tries", "1")])], 1);
        assert!(baseline(&[]).differences(&actual, &[]).is_empty());
    }

    #[test]
    fn compares_deterministic_state() {
        let actual = durable(&[("jobs", &[("id", "1"), ("at", "9"), ("tries", "2")])], 2);
        let descriptions: Vec<String> = baseline(&[])
            .differences(&actual, &[])
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(
            descriptions,
            [
                r#"table jobs: missing {"at":"<any>","id":1,"tries":1} unexpected {"at":"<any>","id":1,"tries":2}"#,
                "writes to partner: unexpected POST /labels of M1",
            ]
        );
    }

    #[test]
    fn repetitions_include_duplicates_but_not_missing_rows() {
        let row: (&str, &[(&str, &str)]) = ("jobs", &[("id", "1"), ("at", "9"), ("tries", "1")]);
        assert!(baseline(&[]).repetitions(&durable(&[], 0), &[]).is_empty());
        assert_eq!(
            baseline(&[])
                .repetitions(&durable(&[row, row], 1), &[])
                .len(),
            1
        );
    }

    #[test]
    fn is_empty_when_everything_is_ignored() {
        assert!(!baseline(&["jobs"]).is_empty());
        assert!(!baseline(&["partner"]).is_empty());
        assert!(baseline(&["jobs", "partner"]).is_empty());
    }

    #[test]
    fn skips_ignored_state_and_excused_messages() {
        let actual = durable(&[("jobs", &[("id", "1"), ("at", "9"), ("tries", "2")])], 2);
        let ignoring = baseline(&["jobs.tries", "partner"]);
        assert!(ignoring.differences(&actual, &[]).is_empty());
        assert!(
            baseline(&[])
                .differences(&actual, &["M1".into()])
                .is_empty()
        );
    }

    #[test]
    fn excludes_table_with_varying_row_count() {
        let row: (&str, &[(&str, &str)]) = ("log", &[("id", "1")]);
        let (once, twice) = (durable(&[row], 0), durable(&[row, row], 0));
        let baseline = Baseline::new(&Explore::default(), once, &twice, BTreeSet::new());
        assert!(baseline.differences(&durable(&[], 0), &[]).is_empty());
        insta::assert_snapshot!(baseline.excluded()[0]);
    }
}
