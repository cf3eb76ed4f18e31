//! The baseline: the durable state that a system produces without faults. Durable state means table
//! rows, external writes and queue messages.
//!
//! Two rehearsals without faults are compared to find out which state is deterministic. If a column
//! differs between the two runs, tests only check that the column has a value. If a table, service
//! or queue differs in size, tests do not compare it at all.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rehearsal::internal::durability::Mask;
use rehearsal::internal::durability::{rows, values, writes};
use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::{DurableState, SurveyedCall};
use rehearsal_manifest::{Explore, Manifest, nearest};

use super::call_patterns::WriteCounts;
use super::difference::{Difference, Store};

/// The expected durable state, and the rules for comparing a test with it.
#[derive(Clone, Debug)]
pub(super) struct Baseline {
    durable: DurableState,
    /// The columns to compare in each table.
    columns: BTreeMap<String, Mask>,
    excluded: BTreeSet<Store>,
    ignored: BTreeSet<String>,
    /// Tables that are compared in full, including rows that contain no message ID.
    whole_tables: BTreeSet<String>,
    /// How often the baseline run made each write.
    pub(super) write_counts: WriteCounts,
    /// Tables that hold both message data and unrelated data, such as heartbeats.
    pub(super) mixed_tables: BTreeSet<String>,
    /// Whether the durable state changed after the system first appeared idle.
    pub(super) has_late_writes: bool,
    /// How long a worker must do nothing but poll after deleting a message before it counts as
    /// idle. `None` uses the default.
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
            // If no row contains a message ID, use all rows, because `for_trial` may later decide
            // to compare the whole table.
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

    /// Returns the baseline to use for one test. If the test wrote to a table that the baseline did
    /// not, and no row contains a message ID, that table is compared in full.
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

    /// Finds work that was done more often than in the baseline. This is a failure even if the
    /// message reached a state in `explore.allowed`.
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

    /// Returns whether the compared state is empty. If it is, a lost message cannot be detected.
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

    /// Returns the unknown names in `explore.ignore`, each with the closest known name.
    pub(super) fn unknown_ignores(&self, manifest: &Manifest) -> Vec<(String, Option<String>)> {
        let mut known: BTreeSet<String> = self.durable.tables.clone();
        known.extend(self.durable.queues.keys().cloned());
        known.extend(manifest.dependencies.keys().map(ToString::to_string));
        for row in self.durable.rows.iter().chain(&self.durable.other_rows) {
            let columns = row.columns.keys();
            known.extend(columns.map(|column| format!("{}.{column}", row.table)));
        }
        // The columns of a table are only known if one of its rows contains a message ID.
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

    /// Compares `actual` with the baseline. Data that belongs to the `excused` messages is ignored
    /// in both.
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

    /// Returns the baseline contents of a table, service or queue as comparable lines.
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

    /// Returns the rows of a table as comparable lines.
    fn lines(&self, durable: &DurableState, table: &str, excused: &[MessageName]) -> Vec<String> {
        // If the baseline has no rows, every row is unexpected and is shown in full.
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
