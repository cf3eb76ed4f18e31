//! Removes the state that is not compared: bookkeeping that the system also writes when it is idle
//! or restarts, and everything that the manifest ignores.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use regex::Regex;
use rehearsal_core::state::{StoreKind, TEMPORARY, is_file_address};
use rehearsal_core::timestamps::mask_timestamps;
use serde_json::Value;

use super::files::FileBookkeeping;
use super::item::{Item, Period, State, StoreId, prepared_rows, subtract, text, without_generated};
use super::pattern::{Pattern, skeleton};
use super::startup::StartupRecords;

/// Selects the items and leaves to compare.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filter {
    /// The entries of `explore.ignore`, compiled to match addresses.
    ignored: Vec<Regex>,
    files: FileBookkeeping,
    /// Records that an idle system creates or deletes, such as a row for each running worker.
    transient: Vec<Shape>,
    /// The leaves that an idle system changes in a record that it keeps, such as a heartbeat. The
    /// map's keys contain only the identifying leaves.
    volatile: HashMap<Item, BTreeSet<String>>,
    /// The stores to which every start of a process adds a record, such as a registry of workers.
    registries: BTreeSet<Arc<StoreId>>,
    /// The items of an idle system that do not expire, after filtering.
    idle: Vec<Item>,
    /// The rows from `prepare` that any control run changes.
    prepared: Vec<Item>,
    startup: StartupRecords,
}

#[derive(Clone, Debug)]
/// Matches all records that differ from `example` only in generated values.
struct Shape {
    example: Item,
    patterns: BTreeMap<String, Pattern>,
}

impl Filter {
    /// Creates a filter from the entries of `explore.ignore` and from the control runs.
    ///
    /// `idle` has states of systems that did nothing. `restarted` has states of systems that did
    /// nothing but restart. `worked` has the state after each workload, and is not empty.
    pub(crate) fn new(
        ignore: &[String],
        files: FileBookkeeping,
        idle: &[State],
        restarted: &[State],
        worked: &[&State],
    ) -> Self {
        let prepared = prepared_rows(idle.iter().chain(restarted).chain(worked.iter().copied()));
        let first = worked[0];
        let all_items = |state: &State| {
            let mut items = state.items_with(&prepared);
            items.extend(state.expiring.iter().cloned());
            let logs = files.logs(&items);
            items.retain(|item| !files.leaves_out(item, &logs));
            items
        };
        let runs: Vec<Vec<Item>> = idle.iter().chain(restarted).map(all_items).collect();
        let worked_items: Vec<Item> = worked.iter().copied().flat_map(all_items).collect();
        // For each record key, the items that have it in each run. The idle runs come first.
        let mut by_key: HashMap<Item, Vec<Vec<&Item>>> = HashMap::new();
        for (run, items) in runs.iter().enumerate() {
            for item in items {
                let versions = by_key.entry(identity(item));
                versions.or_insert_with(|| vec![Vec::new(); runs.len()])[run].push(item);
            }
        }
        let mut filter = Self {
            ignored: ignore.iter().map(|entry| compile(entry)).collect(),
            files,
            startup: StartupRecords::new(&idle[0], worked),
            ..Self::default()
        };
        let mut transient = Vec::new();
        for (key, versions) in by_key {
            // A record that has no key, or is not in every run exactly once, can only be transient
            // as a whole. Any other record is kept, and its varying leaves are volatile.
            if key.leaves.is_empty() || versions.iter().any(|items| items.len() != 1) {
                transient.extend(varying_items(&versions));
                continue;
            }
            let versions: Vec<&Item> = versions.into_iter().flatten().collect();
            let mut leaves = varying_leaves(&versions);
            if leaves.is_empty() {
                continue;
            }
            // If both the workload and a restart change a leaf, ignoring it could hide a bug.
            for worked in worked_items.iter().filter(|item| identity(item) == key) {
                let while_idle = varying_leaves(&versions[..idle.len()]);
                let by_workload = varying_leaves(&[versions[0], worked]);
                leaves.retain(|path| while_idle.contains(path) || !by_workload.contains(path));
            }
            if !leaves.is_empty() {
                filter.volatile.insert(key, leaves);
            }
        }
        filter.transient = shapes(&transient, &first.period);
        // `apply` reads `transient` and `volatile`, so they must be complete by now.
        filter.idle = filter.apply(&idle[0].items_with(&prepared), &first.period);
        filter.prepared = prepared;
        let count = |state: &State, store| {
            state
                .items
                .iter()
                .filter(|record| record.store == store)
                .count()
        };
        // A store is a registry if a restart leaves more records in it than any idle run has.
        for store in first.stores.iter().filter(|store| !store.key.is_empty()) {
            let most = idle
                .iter()
                .map(|state| count(state, Arc::clone(store)))
                .max();
            if restarted
                .iter()
                .any(|state| Some(count(state, Arc::clone(store))) > most)
            {
                filter.registries.insert(Arc::clone(store));
            }
        }
        filter
    }

    /// Also leaves out the bookkeeping that `other` has learned from another version of the system.
    pub(crate) fn include(&mut self, other: Self, idle: &State) {
        self.transient.extend(other.transient);
        for (key, leaves) in other.volatile {
            self.volatile.entry(key).or_default().extend(leaves);
        }
        self.idle = self.apply(&self.idle, &idle.period);
    }

    /// Returns the items that `state` has gained and those that it has lost, compared with an idle
    /// system. A changed record is in both lists.
    pub(super) fn changes(&self, state: &State) -> [Vec<Item>; 2] {
        let apply = |items: &[Item]| self.apply(items, &state.period);
        let items = apply(&state.items_with(&self.prepared));
        let mut gained = subtract(&items, &self.idle);
        let mut lost = subtract(&self.idle, &items);
        for (usual, own) in self.startup.renamed(state) {
            gained.retain(|item| identity(item) != identity(own));
            lost.retain(|item| identity(item) != *usual);
        }
        lost.extend(apply(&subtract(&state.removed, &self.prepared)));
        [gained, lost]
    }

    /// Returns the addresses of the startup records that `state` has under other keys than the control runs.
    pub(super) fn renamed(&self, state: &State) -> BTreeSet<String> {
        let records = self.startup.renamed(state).into_iter();
        let addresses = records.map(|(_, own)| skeleton_address(&own.address(), &own.store));
        addresses.filter(|address| !self.ignores(address)).collect()
    }

    /// Returns the addresses of the records that differ between two states of one run, with `*` in place of IDs.
    pub(crate) fn changed_between(
        &self,
        before: &State,
        after: &State,
    ) -> BTreeMap<String, StoreKind> {
        let lists = self.changes(before).into_iter().zip(self.changes(after));
        let changed = lists
            .flat_map(|(before, after)| [subtract(&before, &after), subtract(&after, &before)]);
        let expiring = [before, after].map(|state| self.apply(&state.expiring, &state.period));
        let items = changed
            .flatten()
            .chain(subtract(&expiring[1], &expiring[0]));
        let items = items.filter(|item| !self.is_temporary(item));
        items
            .map(|item| {
                (
                    skeleton_address(&item.address(), &item.store),
                    item.store.kind,
                )
            })
            .collect()
    }

    /// Returns whether `item` is the record that a process made for itself before the workload of
    /// `state` began. Recovery may change that record, for example to mark the process as dead.
    pub(super) fn is_registration(&self, item: &Item, state: &State) -> bool {
        let mut initial = state.initial.iter();
        self.registries.contains(&item.store)
            && initial.any(|record| {
                record.store == item.store
                    && record.key() == item.key()
                    && self
                        .transient
                        .iter()
                        .any(|shape| shape.matches(record, &state.period))
            })
    }

    /// Returns the parts of `items` to compare.
    pub(super) fn apply(&self, items: &[Item], period: &Period) -> Vec<Item> {
        let is_transient = |item: &Item| {
            let mut shapes = self.transient.iter();
            shapes.any(|shape| shape.matches(item, period))
        };
        let logs = self.files.logs(items);
        let kept = items
            .iter()
            .filter(|item| !self.files.leaves_out(item, &logs))
            .filter(|item| !self.ignores(&item.address()) && !is_transient(item));
        kept.map(|item| {
            let volatile = self.volatile.get(&identity(item));
            let mut kept = item.clone();
            kept.leaves.retain(|path, _| {
                !volatile.is_some_and(|leaves| leaves.contains(&without_indexes(path)))
                    && (self.ignored.is_empty() || !self.ignores(&item.leaf_address(path)))
            });
            kept
        })
        .collect()
    }

    /// Returns all records of `state` without their times and generated values, in a fixed order. Ignored
    /// records are among them, because a count of attempts is often ignored.
    pub(crate) fn outline(&self, state: &State) -> Vec<String> {
        let filter = Self {
            ignored: Vec::new(),
            ..self.clone()
        };
        let items = [&state.items, &state.expiring].map(|items| filter.apply(items, &state.period));
        let outline = |item: &Item| {
            let leaves = item.leaves.iter();
            let leaves = leaves
                .map(|(path, value)| (path.as_str(), mask_timestamps(&text(value)).into_owned()));
            format!(
                "{} {:?}",
                item.store.name,
                without_generated(&leaves.collect())
            )
        };
        let mut records: Vec<String> = items.iter().flatten().map(outline).collect();
        records.sort();
        records
    }

    /// Returns whether `explore.ignore` covers an address.
    pub(crate) fn ignores(&self, address: &str) -> bool {
        self.ignored.iter().any(|entry| entry.is_match(address))
    }

    /// Returns whether a write to the file at `address` can be the effect of a job.
    pub(crate) fn compares_file(&self, address: &str) -> bool {
        self.files.find(address).is_none() && !self.ignores(address)
    }

    /// Returns whether `state` differs from an idle system in a file that is compared.
    pub(crate) fn has_files(&self, state: &State) -> bool {
        self.changes(state)
            .iter()
            .flatten()
            .any(|item| item.store.is_in_files())
    }

    /// Returns whether `item` is in a temporary file that the manifest does not ask to compare.
    pub(super) fn is_temporary(&self, item: &Item) -> bool {
        item.store.name == TEMPORARY && !self.files.is_requested(&item.address())
    }

    /// Returns the names of the files in `state` that are bookkeeping.
    pub(crate) fn bookkeeping_files(&self, state: &State) -> BTreeSet<String> {
        let logs = self.files.logs(&state.items);
        let lines = state.items.iter().chain(&state.removed);
        let files: BTreeSet<String> = lines
            .filter(|line| self.files.leaves_out(line, &logs))
            .map(Item::address)
            .collect();
        let names = files.iter().filter(|address| !self.ignores(address));
        names
            .map(|address| self.files.find(address).unwrap_or(address).to_owned())
            .collect()
    }

    /// Returns the filtered items of a system that has done no work.
    pub(super) fn idle(&self) -> &[Item] {
        &self.idle
    }

    /// Returns the addresses of the bookkeeping that the control runs revealed.
    pub(crate) fn bookkeeping(&self) -> BTreeSet<String> {
        let records = self.transient.iter().map(|shape| {
            let address = skeleton_address(&shape.example.address(), &shape.example.store);
            if address == shape.example.store.name {
                format!("some rows of {address}")
            } else {
                address
            }
        });
        let leaves = self.volatile.iter().flat_map(|(key, leaves)| {
            let addresses = leaves.iter().map(|path| key.leaf_address(path));
            addresses.map(|address| skeleton_address(&address, &key.store))
        });
        records.chain(leaves).collect()
    }

    /// Returns the entries of `ignore` that refer to nothing in `state`, and the names that exist.
    pub(crate) fn unknown<'i>(
        ignore: &'i [String],
        state: &State,
    ) -> (Vec<&'i String>, Vec<String>) {
        let mut names = Vec::new();
        let mut prefixes = Vec::new();
        for store in &state.stores {
            let columns = store.columns.iter();
            let columns: Vec<_> = columns
                .map(|column| format!("{}.{column}", store.name))
                .collect();
            prefixes.extend(if columns.is_empty() {
                vec![compile(&store.name)]
            } else {
                columns.iter().map(|column| compile(column)).collect()
            });
            names.push(store.name.clone());
            names.extend(columns);
        }
        // An entry is known if it covers a store or a column, or if it names something inside a
        // column or inside a store without columns, such as a Redis key.
        let is_unknown = |entry: &&String| {
            let pattern = compile(entry);
            // The stores of files depend on the machine.
            !is_file_address(entry)
                && !names.iter().any(|name| pattern.is_match(name))
                && !prefixes.iter().any(|prefix| prefix.is_match(entry))
        };
        (ignore.iter().filter(is_unknown).collect(), names)
    }
}

impl Shape {
    fn matches(&self, item: &Item, period: &Period) -> bool {
        let mut leaves = self.patterns.values().zip(item.leaves.values());
        self.example.store == item.store
            && self.patterns.keys().eq(item.leaves.keys())
            && leaves.all(|(pattern, value)| pattern.matches(value, period).is_some())
    }
}

/// Replaces the IDs in an address with `*`, so that the result holds in every run.
pub(super) fn skeleton_address(address: &str, store: &StoreId) -> String {
    let rest = &address[store.name.len()..];
    if store.columns.is_empty() {
        format!("{}{}", store.name, skeleton(&without_indexes(rest)))
    } else {
        format!("{}{}", store.name, without_indexes(rest))
    }
}

/// Cuts a path at its first array index.
fn without_indexes(path: &str) -> String {
    path.split('[').next().unwrap_or(path).to_owned()
}

/// Returns whether an entry of `explore.ignore` covers `address`.
pub(crate) fn covers(entry: &str, address: &str) -> bool {
    compile(entry).is_match(address)
}

/// Compiles an entry of `explore.ignore`. The entry covers the address that it names and everything
/// inside. `*` matches any text.
pub(crate) fn compile(entry: &str) -> Regex {
    let pattern = regex::escape(entry).replace(r"\*", ".*");
    Regex::new(&format!(r"(?s)^{pattern}(?:$|[./\[])")).expect("the entry is escaped")
}

/// Returns the item with only its identifying leaves.
pub(super) fn identity(item: &Item) -> Item {
    let key = item.store.key.iter();
    let leaves = key.filter_map(|name| Some((name.clone(), item.leaves.get(name)?.clone())));
    Item {
        store: Arc::clone(&item.store),
        leaves: leaves.collect(),
    }
}

/// Returns the items that do not occur equally often in all runs. An item that one run has
/// repeatedly is returned twice, which shows that its values do not vary.
fn varying_items<'i>(runs: &[Vec<&'i Item>]) -> Vec<&'i Item> {
    let mut counts: HashMap<&Item, Vec<usize>> = HashMap::new();
    for (run, items) in runs.iter().enumerate() {
        for item in items {
            counts.entry(item).or_insert_with(|| vec![0; runs.len()])[run] += 1;
        }
    }
    counts.retain(|_, counts| counts.iter().any(|count| *count != counts[0]));
    let repeat = |(item, counts): (_, Vec<usize>)| {
        std::iter::repeat_n(item, counts.into_iter().max().unwrap_or_default().min(2))
    };
    counts.into_iter().flat_map(repeat).collect()
}

/// Returns the paths whose values differ between versions of a record. An array counts as a whole,
/// because its length can differ too.
fn varying_leaves(versions: &[&Item]) -> BTreeSet<String> {
    let paths = versions.iter().flat_map(|item| item.leaves.keys());
    let varies = |path: &&String| {
        let value = versions[0].leaves.get(*path);
        versions.iter().any(|item| item.leaves.get(*path) != value)
    };
    paths
        .filter(varies)
        .map(|path| without_indexes(path))
        .collect()
}

/// Groups items that differ only in generated words, and derives a shape from each group.
fn shapes(items: &[&Item], period: &Period) -> Vec<Shape> {
    let mut groups: BTreeMap<_, Vec<&Item>> = BTreeMap::new();
    for item in items {
        let outline = |(path, value): (_, &Value)| match value {
            Value::Number(_) => (path, "*".to_owned()),
            value => (path, skeleton(&text(value))),
        };
        let outline: Vec<_> = item.leaves.iter().map(outline).collect();
        groups.entry((&item.store, outline)).or_default().push(item);
    }
    let shape = |group: Vec<&Item>| {
        let patterns = group[0].leaves.iter().map(|(path, value)| {
            let samples: Vec<_> = group
                .iter()
                .map(|record| (&record.leaves[path], period))
                .collect();
            let mut pattern = match group.len() {
                // One example does not show what varies.
                1 => Pattern::without_numbers(value),
                _ => Pattern::derive(&samples),
            };
            pattern
                .parts_mut()
                .iter_mut()
                .for_each(super::pattern::Part::loosen);
            (path.clone(), pattern)
        });
        Shape {
            patterns: patterns.collect(),
            example: group[0].clone(),
        }
    };
    groups.into_values().map(shape).collect()
}
