//! What is durable without faults, and which of it is the same each time.
//!
//! Two rehearsals without faults are compared. Of a column that differs between them it only
//! counts that it is set; a table, a service or a queue that does not even hold as much both
//! times is left out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rehearsal::internal::durability::Mask;
use rehearsal::internal::durability::{rows, values, writes};
use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::{Durable, Site};
use rehearsal_manifest::{Explore, Manifest, nearest};

use super::difference::{Difference, DurableAt};
use super::survey::Written;

/// What is durable without faults.
#[derive(Clone, Debug)]
pub(super) struct Baseline {
    durable: Durable,
    /// The columns of each table that are compared.
    columns: BTreeMap<String, Mask>,
    left_out: BTreeSet<DurableAt>,
    ignored: BTreeSet<String>,
    /// Tables of which the rows that name no message are compared too.
    whole: BTreeSet<String>,
    /// What was written, and how often.
    pub(super) written: Written,
    /// Tables that are written for messages and are a process's bookkeeping too.
    pub(super) mixed: BTreeSet<String>,
    /// Whether something became durable after everything seemed quiet.
    pub(super) is_late: bool,
    /// When who deleted a message and only receives is at rest; none: after the usual time.
    pub(super) rest: Option<Duration>,
}

impl Baseline {
    /// Compares two rehearsals without faults.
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
            // Rows that name nobody may come to be compared under a fault.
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

    /// The same for one rehearsal with faults: with the tables that only it wrote for messages.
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

    /// What no end excuses: work that was done more often than without faults.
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

    /// Whether nothing that is compared shows that a message was handled at all.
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

    /// What `explore.ignore` names and is not there, with the nearest name.
    pub(super) fn unknown(&self, manifest: &Manifest) -> Vec<(String, Option<String>)> {
        let mut known: BTreeSet<String> = self.durable.tables.clone();
        known.extend(self.durable.queues.keys().cloned());
        known.extend(manifest.dependencies.keys().map(ToString::to_string));
        for row in self.durable.rows.iter().chain(&self.durable.unnamed) {
            let columns = row.columns.keys();
            known.extend(columns.map(|column| format!("{}.{column}", row.table)));
        }
        // A table without a row that names a message shows no columns.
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

    /// What is not compared although nobody asked for that, in words.
    pub(super) fn left_out(&self) -> Vec<String> {
        self.left_out
            .iter()
            .map(|place| {
                format!("{place} is not compared: two rehearsals without faults differ in it")
            })
            .chain(self.mixed.difference(&self.ignored).map(|table| {
                format!("table {table} is not compared: its rows name no message, and a process also writes it when it starts or idles")
            }))
            .collect()
    }

    /// How something durable differs from this; what concerns an excused message is left
    /// out on both sides.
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

    /// What is durable at a place without faults, as lines of what is compared.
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

    /// The rows of a table as lines of what is compared.
    fn lines(&self, durable: &Durable, table: &str, excused: &[MessageName]) -> Vec<String> {
        // Where there is no row without faults, any is too much, and shown as a whole.
        let whole = self.is_whole(table);
        let known = !rows(&self.durable, table, whole).is_empty();
        let compared = self.columns.get(table).filter(|_| known);
        // Nobody can tell an excused message's share in a row that names none.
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
                "writes of partner: unexpected POST /labels of M1",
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
