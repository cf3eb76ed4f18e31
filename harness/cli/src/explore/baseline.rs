//! The baseline: the durable state that a system produces without faults.
//!
//! Two rehearsals without faults are compared to find out which state is deterministic. If a column
//! differs between them, tests only check that it is set. If a table, service or queue differs in
//! size, it is excluded.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rehearsal::internal::durability::Mask;
use rehearsal::internal::durability::{rows, values, writes};
use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::{Durable, Site};
use rehearsal_manifest::{Explore, Manifest, nearest};

use super::difference::{Difference, DurableAt};
use super::survey::Written;

/// The expected durable state, and the rules for comparing a test with it.
#[derive(Clone, Debug)]
pub(super) struct Baseline {
    durable: Durable,
    /// The columns to compare in each table.
    columns: BTreeMap<String, Mask>,
    left_out: BTreeSet<DurableAt>,
    ignored: BTreeSet<String>,
    /// Tables that are compared in full, including rows that contain no message ID.
    whole: BTreeSet<String>,
    /// The writes of the baseline run.
    pub(super) written: Written,
    /// Tables that hold both message data and a process's own bookkeeping.
    pub(super) mixed: BTreeSet<String>,
    /// Whether the durable state changed after the system first appeared idle.
    pub(super) is_late: bool,
    /// How long a worker that deleted a message must only poll before it counts as idle. `None`
    /// uses the default.
    pub(super) rest: Option<Duration>,
}

impl Baseline {
    /// Builds the baseline from two rehearsals without faults.
    pub(super) fn of(
        explore: &Explore,
        first: Durable,
        second: &Durable,
        whole: BTreeSet<String>,
    ) -> Self {
        let mut baseline = Self {
            durable: Durable::default(),
            columns: BTreeMap::new(),
            left_out: BTreeSet::new(),
            ignored: explore.ignore.iter().cloned().collect(),
            whole,
            written: Written::default(),
            mixed: BTreeSet::new(),
            is_late: false,
            rest: None,
        };
        for table in first.tables.union(&second.tables) {
            let whole = baseline.is_whole(table);
            let (one, other) = (rows(&first, table, whole), rows(second, table, whole));
            if one.len() != other.len() {
                baseline.left_out.insert(DurableAt::Table(table.clone()));
                continue;
            }
            // Rows without a message ID may need to be compared once a fault is injected.
            let of = |durable| values(&rows(durable, table, whole || one.is_empty()));
            let wanted = |column: &str| !baseline.ignored.contains(&format!("{table}.{column}"));
            let steady = Mask::agreed(&of(&first), &of(second), &wanted);
            baseline.columns.insert(table.clone(), steady);
        }
        let services: BTreeSet<String> = first
            .writes
            .iter()
            .chain(&second.writes)
            .map(|write| write.service.to_string())
            .collect();
        for service in services {
            if writes(&first, &service, &[]) != writes(second, &service, &[]) {
                baseline.left_out.insert(DurableAt::Service(service));
            }
        }
        for queue in first.queues.keys() {
            if first.queues.get(queue) != second.queues.get(queue) {
                baseline.left_out.insert(DurableAt::Queue(queue.clone()));
            }
        }
        baseline.durable = first;
        baseline
    }

    pub(super) fn is_whole(&self, table: &str) -> bool {
        self.whole.contains(table)
    }

    /// Returns the baseline for one test, extended with the tables that only that test wrote to.
    pub(super) fn beside(&self, durable: &Durable, survey: &[Site]) -> Self {
        let written = Written::of(survey.iter().filter(|site| site.named));
        let further = durable.tables.iter().filter(|table| {
            written.reaches(table)
                && !self.written.reaches(table)
                && rows(durable, table, false).is_empty()
        });
        let mut baseline = self.clone();
        baseline.whole.extend(further.cloned());
        baseline
    }

    /// Finds work that was done more often than in the baseline. No allowed terminal state excuses
    /// this.
    pub(super) fn repetitions(&self, seen: &Durable, survey: &[Site]) -> Vec<Difference> {
        let written = Written::of(survey.iter());
        let mut differences = self.differences(seen, &[]);
        differences.retain(|difference| match &difference.place {
            DurableAt::Table(table) if self.is_whole(table) => {
                written.repeats(&self.written, table)
            }
            place => self
                .expected(place)
                .iter()
                .any(|line| difference.surplus.contains(line)),
        });
        differences
    }

    /// Returns whether the compared state is the same as if no message had been processed.
    pub(super) fn is_blind(&self) -> bool {
        let nothing = Durable {
            queues: self
                .durable
                .queues
                .keys()
                .map(|queue| (queue.clone(), 0))
                .collect(),
            ..Durable::default()
        };
        self.differences(&nothing, &[]).is_empty()
    }

    /// Returns the unknown names in `explore.ignore`, each with the closest known name.
    pub(super) fn unknown(&self, manifest: &Manifest) -> Vec<(String, Option<String>)> {
        let mut known: BTreeSet<String> = self.durable.tables.clone();
        known.extend(self.durable.queues.keys().cloned());
        known.extend(manifest.dependencies.keys().map(ToString::to_string));
        for row in self.durable.rows.iter().chain(&self.durable.unnamed) {
            let columns = row.columns.keys();
            known.extend(columns.map(|column| format!("{}.{column}", row.table)));
        }
        // The columns of a table are only known if one of its rows contains a message ID.
        let seen: BTreeSet<&String> = self.durable.rows.iter().map(|row| &row.table).collect();
        let unknown = self.ignored.iter().filter(|name| {
            let of_unseen = name.split_once('.').is_some_and(|(table, _)| {
                self.durable.tables.contains(table) && !seen.contains(&table.to_owned())
            });
            !known.contains(*name) && !of_unseen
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
    pub(super) fn left_out(&self) -> Vec<String> {
        self.left_out
            .iter()
            .map(|place| {
                format!("not comparing {place}: the two baseline runs gave different results")
            })
            .chain(self.mixed.difference(&self.ignored).map(|table| {
                format!(
                    "not comparing table {table}: its rows contain no message ID, and it is also \
                 written at startup or while idle"
                )
            }))
            .collect()
    }

    /// Compares durable state with the baseline, ignoring the `excused` messages on both sides.
    pub(super) fn differences(&self, seen: &Durable, excused: &[MessageName]) -> Vec<Difference> {
        let mut differences = Vec::new();
        for table in self.durable.tables.union(&seen.tables) {
            let place = DurableAt::Table(table.clone());
            if self.left_out.contains(&place) || self.ignored.contains(table) {
                continue;
            }
            let expected = self.lines(&self.durable, table, excused);
            let found = self.lines(seen, table, excused);
            differences.extend(Difference::between(place, &expected, &found));
        }
        let services: BTreeSet<String> = self
            .durable
            .writes
            .iter()
            .chain(&seen.writes)
            .map(|write| write.service.to_string())
            .collect();
        for service in services {
            let place = DurableAt::Service(service.clone());
            if self.left_out.contains(&place) || self.ignored.contains(&service) {
                continue;
            }
            let expected = writes(&self.durable, &service, excused);
            let found = writes(seen, &service, excused);
            differences.extend(Difference::between(place, &expected, &found));
        }
        for (queue, found) in &seen.queues {
            let place = DurableAt::Queue(queue.clone());
            if self.left_out.contains(&place) || self.ignored.contains(queue) || !excused.is_empty()
            {
                continue;
            }
            let expected = self.durable.queues.get(queue).copied().unwrap_or_default();
            let copies =
                |count: i64| vec!["a message".to_owned(); usize::try_from(count).unwrap_or(0)];
            differences.extend(Difference::between(
                place,
                &copies(expected),
                &copies(*found),
            ));
        }
        differences
    }

    /// Returns the baseline contents of a table, service or queue as comparable lines.
    pub(super) fn expected(&self, place: &DurableAt) -> Vec<String> {
        match place {
            DurableAt::Table(table) => self.lines(&self.durable, table, &[]),
            DurableAt::Service(service) => writes(&self.durable, service, &[]),
            DurableAt::Queue(queue) => {
                let count = self.durable.queues.get(queue).copied().unwrap_or_default();
                vec![count.to_string()]
            }
        }
    }

    /// Returns the rows of a table as comparable lines.
    fn lines(&self, durable: &Durable, table: &str, excused: &[MessageName]) -> Vec<String> {
        // If the baseline has no rows, every row is unexpected and is shown in full.
        let whole = self.is_whole(table);
        let known = !rows(&self.durable, table, whole).is_empty();
        let compared = self.columns.get(table).filter(|_| known);
        // A row without a message ID may belong to an excused message, so it cannot be compared.
        let mut rows = rows(durable, table, whole && excused.is_empty());
        rows.retain(|row| !excused.iter().any(|message| row.messages.contains(message)));
        compared.unwrap_or(&Mask::Exact).lines(&values(&rows))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_engine::rehearsal::{Row, Write};

    fn durable(rows: &[(&str, &[(&str, &str)])], writes: usize) -> Durable {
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
        Durable {
            tables: rows.iter().map(|row| row.table.clone()).collect(),
            rows,
            unnamed: Vec::new(),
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
        Baseline::of(&explore, first, &second, BTreeSet::new())
    }

    #[test]
    fn what_differs_without_faults_is_not_compared() {
        let seen = durable(&[("jobs", &[("id", "1"), ("at", "9"), ("tries", "1")])], 1);
        assert!(baseline(&[]).differences(&seen, &[]).is_empty());
    }

    #[test]
    fn what_is_the_same_without_faults_must_be_the_same_with_them() {
        let seen = durable(&[("jobs", &[("id", "1"), ("at", "9"), ("tries", "2")])], 2);
        let told: Vec<String> = baseline(&[])
            .differences(&seen, &[])
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(
            told,
            [
                r#"table jobs: missing {"at":"<any>","id":1,"tries":1} unexpected {"at":"<any>","id":1,"tries":2}"#,
                "writes to partner: unexpected POST /labels of M1",
            ]
        );
    }

    #[test]
    fn an_end_that_is_allowed_excuses_what_is_missing_and_no_repetition() {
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
    fn where_nothing_is_compared_nothing_can_be_missed() {
        assert!(!baseline(&["jobs"]).is_blind());
        assert!(!baseline(&["partner"]).is_blind());
        assert!(baseline(&["jobs", "partner"]).is_blind());
    }

    #[test]
    fn a_person_says_what_is_not_compared() {
        let seen = durable(&[("jobs", &[("id", "1"), ("at", "9"), ("tries", "2")])], 2);
        let ignoring = baseline(&["jobs.tries", "partner"]);
        assert!(ignoring.differences(&seen, &[]).is_empty());
        assert!(baseline(&[]).differences(&seen, &["M1".into()]).is_empty());
    }

    #[test]
    fn a_table_that_holds_more_the_second_time_is_left_out_and_that_is_told() {
        let row: (&str, &[(&str, &str)]) = ("log", &[("id", "1")]);
        let (once, twice) = (durable(&[row], 0), durable(&[row, row], 0));
        let baseline = Baseline::of(&Explore::default(), once, &twice, BTreeSet::new());
        assert!(baseline.differences(&durable(&[], 0), &[]).is_empty());
        insta::assert_snapshot!(baseline.left_out()[0]);
    }
}
