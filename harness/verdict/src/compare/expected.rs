//! The state that a test must end in. It consists of one *template* per record of the fault-free
//! runs, which has a pattern for each leaf.
//!
//! An *item* is one record, such as a row, a key or a request. A *leaf* is a single value in it. A
//! leaf is *masked* if its pattern accepts more than one value, as for a generated ID. A
//! *tombstone* is an item that stands for a removed record.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use rehearsal_core::state::StoreKind;
use serde_json::Value;

use super::difference::{Change, Difference, DifferenceKind, Direction, Expectation, Extra};
use super::digests::{Links, agreed_links, broken_links};
use super::filter::{Filter, skeleton_address};
use super::headers::AgreedHeaders;
use super::item::{Item, Period, State, StoreId, subtract, text, without_generated};
use super::pattern::{Bindings, Part, Pattern, bare_id, parse_time, words};

/// A time that is further ahead than this many seconds is data rather than a timer.
const MAX_TIMER: f64 = 86_400.0;
/// A worker's record of its own life expires within this many seconds.
const MAX_HEARTBEAT: f64 = 300.0;
/// The name of a state, such as `waiting_for_payment`, is shorter than this.
const MAX_STATE_LEN: usize = 24;
/// A count of a small workload is below this, and a generated ID or a timestamp is above it.
const MAX_COUNT: u64 = 10_000;
/// A value that takes only two forms in this many runs is not generated.
const CONCLUSIVE_RUNS: usize = 6;

/// The end state of the fault-free runs.
#[derive(Clone, Debug)]
pub(crate) struct Expected {
    filter: Arc<Filter>,
    templates: Vec<Template>,
    /// The templates of keys that expire. `None` if those keys differ between fault-free runs.
    expiring: Option<Vec<Template>>,
    /// The items of an idle system that every fault-free run changes or deletes. If the runs choose
    /// different items, such as a random seat, the templates include tombstones for those.
    consumed: Vec<Item>,
    unordered: Unordered,
    headers: AgreedHeaders,
    links: Links,
}

/// The arrays whose elements are in a different order in different fault-free runs, each with its
/// store.
#[derive(Clone, Debug, Default)]
pub(super) struct Unordered(BTreeSet<(Arc<StoreId>, String)>);

impl Unordered {
    /// `runs` has the gained and the lost items of each run, as `Filter::changes` returns them.
    pub(super) fn find(runs: &[[Vec<Item>; 2]]) -> Self {
        let mut unordered = BTreeSet::new();
        // For each array, the order that its elements have in each run.
        let mut orders: HashMap<_, Vec<BTreeSet<_>>> = HashMap::new();
        for (run, [items, _]) in runs.iter().enumerate() {
            for item in items {
                for (path, elements) in item.arrays() {
                    // A set can have a generated element, such as the tag `worker_id=…`.
                    let stripped = elements.iter().map(without_generated).collect();
                    for elements in [stripped, elements] {
                        let mut sorted = elements.clone();
                        sorted.sort();
                        let entry = orders.entry((&item.store, path, sorted));
                        entry.or_insert_with(|| vec![BTreeSet::new(); runs.len()])[run]
                            .insert(elements);
                    }
                }
            }
        }
        for ((store, path, _), runs) in orders {
            if runs.iter().all(|run| !run.is_empty()) && runs.iter().any(|run| *run != runs[0]) {
                unordered.insert((Arc::clone(store), path.to_owned()));
            }
        }
        Self(unordered)
    }

    pub(super) fn sort(&self, items: &mut [Item]) {
        for (store, path) in self.0.iter().rev() {
            let items = items.iter_mut().filter(|item| item.store == *store);
            items.for_each(|item| item.sort_array(path));
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Template {
    /// The record as the first fault-free run wrote it.
    pub(super) example: Item,
    pub(super) patterns: BTreeMap<String, Pattern>,
    /// Whether a masked value [may be an outcome](may_be_outcome).
    is_in_doubt: bool,
}

/// One column of the rows that a workload changes.
#[derive(Default)]
pub(crate) struct Column {
    /// Its final values other than null, in a form that is the same in every exploration.
    pub(crate) values: BTreeSet<String>,
    /// Whether it had another value before the workload.
    pub(crate) is_replaced: bool,
    /// Whether it is replaced, or in a new row.
    pub(crate) is_written: bool,
}

/// The result of comparing a test's state with the expected state.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    pub differences: Vec<Difference>,
    /// The differences in keys that expire. The judge decides which of them are damage.
    pub(crate) notes: Vec<Difference>,
    /// The temporary files that only the test has left. A killed process cannot remove its own.
    pub(crate) litter: BTreeSet<String>,
    /// The records that the test's start has written under other keys.
    pub(crate) renamed: BTreeSet<String>,
    /// Whether the test has a record that neither an idle system nor a fault-free run has. Such a
    /// record may be work that the system has yet to do.
    pub(crate) has_leftovers: bool,
    /// Whether the state is that of a system that never got any work.
    pub(crate) is_untouched: bool,
    /// Whether the times in the state are in another order than in the fault-free runs. That is
    /// not wrong in itself, but the system may act on it later.
    pub(crate) is_reordered: bool,
    /// Describes a time in the future at which the system may continue with a leftover record.
    pub(crate) timer: Option<String>,
    /// Describes a key that differs and expires. It may be a lease on unfinished work.
    pub(crate) expiry: Option<String>,
}

impl Comparison {
    pub(crate) fn has_request(&self, kind: DifferenceKind) -> bool {
        self.differences.iter().any(|difference| {
            difference.store_kind == StoreKind::Requests && difference.kind == kind
        })
    }

    /// Returns whether a request is lost or repeated, and no other difference looks like a generated
    /// value. More control runs would then change nothing.
    pub(crate) fn is_plainly_wrong(&self) -> bool {
        let is_plain_difference = |difference: &Difference| {
            difference.kind != DifferenceKind::Unexpected
                && difference
                    .changes
                    .iter()
                    .all(|change| change.actual.iter().all(is_plain))
        };
        (self.has_request(DifferenceKind::Missing) || self.has_request(DifferenceKind::Duplicate))
            && self.differences.iter().all(is_plain_difference)
    }
}

impl Expected {
    /// Derives the expected state from fault-free runs. `later` is the state of the first run
    /// after one more message.
    ///
    /// # Errors
    /// Returns the differences if the runs did not write the same number of records, or if a state
    /// or a count differs between them.
    pub(crate) fn new(
        filter: &Arc<Filter>,
        runs: &[&State],
        later: Option<&State>,
    ) -> Result<Self, Vec<Difference>> {
        let changes: Vec<[Vec<Item>; 2]> = runs.iter().map(|run| filter.changes(run)).collect();
        let lost = changes.iter().map(|[_, lost]| lost.clone());
        // Subtracting twice gives the intersection, with duplicates counted.
        let consumed = lost.reduce(|one, other| subtract(&one, &subtract(&one, &other)));
        let consumed = consumed.unwrap_or_default();
        let unordered = Unordered::find(&changes);
        let items = changes
            .into_iter()
            .zip(runs)
            .map(|([mut items, lost], run)| {
                unordered.sort(&mut items);
                items.extend(subtract(&lost, &consumed).into_iter().map(Item::tombstone));
                (items, &run.period)
            });
        let mut templates = derive(&items.collect::<Vec<_>>()).map_err(|differences| {
            let differences = differences.into_iter();
            differences
                .map(|difference| difference.with_stable_ignore(runs))
                .collect::<Vec<_>>()
        })?;
        if let Some(later) = later {
            unlink_shared_values(&mut templates, runs[0], later);
        }
        let expiring = runs.iter();
        let expiring = expiring.map(|run| (filter.apply(&run.expiring, &run.period), &run.period));
        Ok(Self {
            filter: Arc::clone(filter),
            links: agreed_links(filter, runs),
            templates,
            expiring: derive(&expiring.collect::<Vec<_>>()).ok(),
            consumed,
            unordered,
            headers: AgreedHeaders::new(filter, runs),
        })
    }

    /// Allows another instance to process the last message. `earlier` and `last` are the states of
    /// the first run before and after that message.
    pub(crate) fn allow_other_instance(&mut self, earlier: &State, last: &State) {
        unlink_shared_values(&mut self.templates, earlier, last);
    }

    /// Compares the state of a test with the expected state. Only the changes from an idle system
    /// are compared, and keys that expire are compared separately.
    pub(crate) fn compare(&self, actual: &State) -> Comparison {
        let period = &actual.period;
        // Step 1: collect the items to compare.
        let [mut items, lost] = self.filter.changes(actual);
        self.unordered.sort(&mut items);
        let examples = |item: &Item| {
            let all = self.templates.iter();
            let store = Arc::clone(&item.store);
            all.map(|template| &template.example)
                .filter(move |example| example.store == store)
        };
        // Drop a process's record of itself, unless the fault-free runs change that store too.
        items.retain(|record| {
            examples(record).next().is_some() || !self.filter.is_registration(record, actual)
        });
        let is_litter = |item: &mut Item| {
            let mut templates = self.templates.iter();
            self.filter.is_temporary(item)
                && !templates.any(|template| template.is_version(item, period))
        };
        let litter = items.extract_if(.., is_litter);
        let litter = litter
            .map(|item| skeleton_address(&item.address(), &item.store))
            .collect();
        let has_changed = !items.is_empty() || !lost.is_empty();
        let unconsumed = subtract(&self.consumed, &lost);
        // These items should be gone. Add them to the comparison, although they have not changed.
        items.extend(unconsumed.iter().cloned());
        // The test has also lost items that not every fault-free run loses. If those runs choose an
        // item of the same store, such as a random seat, the loss counts as that choice.
        let (chosen, damaged): (Vec<Item>, Vec<Item>) = subtract(&lost, &self.consumed)
            .into_iter()
            .partition(|item| examples(item).any(Item::is_tombstone));
        items.extend(chosen.into_iter().map(Item::tombstone));
        // The test has changed these items, although the fault-free runs leave them alone.
        let intact: Vec<Template> = damaged.iter().map(Template::exact).collect();
        let templates = self.templates.iter().chain(&intact).collect();
        // Step 2: match the items with the templates, and then the keys that expire.
        let matching = Matching::solve(templates, &items, period);
        let (mut differences, extra) = self.differences(&matching, actual);
        for (item, difference) in extra.iter().rev().zip(differences.iter_mut().rev()) {
            difference.extra = match difference.kind {
                DifferenceKind::Changed => None,
                _ if unconsumed.contains(item) => Some(Extra::Undeleted),
                _ => self
                    .is_orphan(item, &extra, actual)
                    .then_some(Extra::Orphan),
            };
        }
        let expiring = self.filter.apply(&actual.expiring, period);
        let (notes, extra_keys) = match &self.expiring {
            Some(templates) => {
                let matching = Matching::solve(templates.iter().collect(), &expiring, period);
                self.differences(&matching, actual)
            }
            None => (Vec::new(), expiring.iter().collect()),
        };
        // Step 3: find the leftovers, which are extra items that may be unfinished work.
        // Work that was done too often is not work that remains to be done.
        // The differences of the extra items come last, so pair the two lists from the end.
        let leftovers = extra.into_iter().rev().zip(differences.iter().rev());
        let leftovers: Vec<&Item> = leftovers
            .filter(|(item, difference)| {
                difference.direction() != Direction::TooMuch && !unconsumed.contains(item)
            })
            .map(|(item, _)| item)
            .collect();
        // A wildcard also fits the value from before the workload, but every fault-free run
        // replaced that value.
        let stale = matching
            .assigned
            .iter()
            .filter(|(_, item)| unconsumed.contains(item));
        differences.extend(stale.map(|(template, item)| template.unchanged(item)));
        // Any other difference may be the record that had the source.
        if differences.is_empty() {
            differences = broken_links(&self.links, actual);
        }
        differences.extend(self.headers.compare(actual, &differences));
        let expiry = extra_keys.iter().find_map(|key| {
            let lifetime = actual.lifetimes.get(&key.address())?.as_secs();
            Some(format!("{} expires in {lifetime} s", key.address()))
        });
        Comparison {
            differences,
            notes,
            litter,
            renamed: self.filter.renamed(actual),
            is_reordered: matching.is_reordered(period),
            has_leftovers: !leftovers.is_empty(),
            is_untouched: !has_changed && extra_keys.is_empty(),
            timer: leftovers
                .iter()
                .find_map(|leftover| timer(leftover, period, &self.templates)),
            expiry,
        }
    }

    /// Returns the differences, and the items that match no template. The last differences belong
    /// to those items, in the same order.
    fn differences<'i>(
        &self,
        matching: &Matching<'_, 'i>,
        actual: &State,
    ) -> (Vec<Difference>, Vec<&'i Item>) {
        let period = &actual.period;
        let (mut missing, extra) = matching.unmatched();
        let mut differences = Vec::new();
        for item in &extra {
            let fits = |template: &&Template| template.matches(item, period).is_some();
            // An item that fits a template which is already taken is a duplicate, and must not be
            // reported as a wrong version of another record.
            let is_copy = !missing.iter().any(fits) && matching.templates.iter().any(fits);
            // Otherwise, the item is a changed version of the missing record that has the same key
            // and the fewest mismatches, if there is one.
            let closest = missing.iter().enumerate().filter_map(|(index, template)| {
                let paths = template.mismatches(item, period, &matching.bound);
                (!is_copy && template.is_version(item, period)).then_some((index, paths))
            });
            let whole = |kind| Difference::new(kind, item, &item.describe(|_| true));
            let mut difference = match closest.min_by_key(|(_, paths)| paths.len()) {
                Some((index, paths)) => {
                    let template = missing.remove(index);
                    let change = |path| self.change(template, item, path, period);
                    Difference::changed(item, paths.into_iter().map(change).collect())
                }
                None if is_copy => whole(DifferenceKind::Duplicate),
                None if self.should_expire(item, actual) => whole(DifferenceKind::MissingExpiry),
                None => whole(DifferenceKind::Unexpected),
            };
            let mut earlier = self.filter.idle().iter().chain(&actual.initial);
            difference.content.is_new = item.store.key.is_empty()
                || !earlier.any(|old| old.store == item.store && old.key() == item.key());
            difference.content.is_identical =
                is_copy && matching.items.iter().filter(|other| other == item).count() > 1;
            let lifetime = actual.lifetimes.get(&item.address());
            difference.content.lifetime =
                lifetime.map(|remaining| *remaining + period.skipped_since_message());
            differences.push(difference);
        }
        let describe = |template: &Template| {
            Difference::new(
                DifferenceKind::Missing,
                &template.example,
                &template.describe(),
            )
        };
        differences.splice(0..0, missing.into_iter().map(describe));
        (differences, extra)
    }

    /// Returns whether `item` belongs to a whole new file or object that nothing refers to. `extra` has all
    /// items that match no template.
    fn is_orphan(&self, item: &Item, extra: &[&Item], actual: &State) -> bool {
        let is_stored = matches!(item.store.kind, StoreKind::Files | StoreKind::Objects);
        let Some(path) = item.leaves.get("path").filter(|_| is_stored) else {
            return false;
        };
        let is_in_it =
            |other: &Item| other.store == item.store && other.leaves.get("path") == Some(path);
        let size = actual.items.iter().filter(|other| is_in_it(other)).count();
        let usual = || self.templates.iter().map(|template| &template.example);
        let earlier = self.filter.idle().iter().chain(&actual.initial);
        // If nothing names the file of the fault-free runs either, something finds such files by listing them.
        usual().any(|file| file.store == item.store && is_named(file, usual()))
            && size <= extra.iter().filter(|other| is_in_it(other)).count()
            && !earlier.chain(&actual.removed).any(is_in_it)
            && !is_named(item, actual.items.iter())
    }

    /// Returns whether the fault-free runs give an expiry to the key of `item`, and `actual` does not.
    fn should_expire(&self, item: &Item, actual: &State) -> bool {
        let mut templates = self.expiring.iter().flatten();
        templates.any(|template| template.is_version(item, &actual.period))
            && !actual.lifetimes.contains_key(&item.address())
    }

    /// Describes how the leaf of `item` at `path` differs from `template`.
    fn change(&self, template: &Template, item: &Item, path: String, period: &Period) -> Change {
        let pattern = template.patterns.get(&path);
        let actual = item.leaves.get(&path);
        let mut idle = self.filter.idle().iter();
        let initial = idle.find(|record| record.store == item.store && record.key() == item.key());
        let initial = initial.and_then(|record| record.leaves.get(&path));
        let expected = template.example.leaves.get(&path);
        let has_right_form = pattern.zip(actual);
        let has_right_form =
            has_right_form.is_some_and(|(pattern, value)| pattern.matches(value, period).is_some());
        let time = actual.filter(|_| pattern.is_some_and(Pattern::is_time));
        let time = time.and_then(|value| parse_time(&text(value), period.end()));
        Change {
            expected: match pattern {
                None => Expectation::Absent,
                // The value fits by itself, so it must disagree with another use of the same
                // variable.
                Some(_) if has_right_form => Expectation::Linked,
                Some(Pattern::Exact(value)) => Expectation::Value(value.clone()),
                Some(pattern) if pattern.is_time() => Expectation::Time {
                    form: pattern.describe(),
                    example: template.example.leaves[&path].clone(),
                },
                Some(pattern) => Expectation::Form(pattern.describe()),
            },
            actual: actual.cloned(),
            #[expect(clippy::cast_possible_truncation, reason = "the value is rounded")]
            seconds_from_now: time.map(|time| (time - period.end()).round() as i64),
            direction: if has_right_form || item.store.kind == StoreKind::Requests {
                Direction::Unknown
            } else {
                direction(initial, expected, actual, period.end())
            },
            amount: amount(initial, expected, actual),
            path,
        }
    }

    /// Returns whether only more runs can tell if a value that varies may be masked.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.templates.iter().any(|template| template.is_in_doubt)
    }

    /// Returns whether the workload changed any state that is compared.
    pub(crate) fn has_effect(&self) -> bool {
        !self.templates.is_empty() || !self.consumed.is_empty()
    }

    /// Returns the addresses of the records that the workload changes.
    pub(crate) fn effects(&self) -> impl Iterator<Item = (String, StoreKind)> {
        let items = self
            .templates
            .iter()
            .map(|template| &template.example)
            .chain(&self.consumed);
        items.map(|item| {
            (
                skeleton_address(&item.address(), &item.store),
                item.store.kind,
            )
        })
    }

    /// Returns the columns of the rows that the workload changes, by table and name.
    pub(crate) fn columns(&self) -> BTreeMap<(String, String), Column> {
        let mut columns: BTreeMap<_, Column> = BTreeMap::new();
        for Template {
            example: row,
            patterns,
            ..
        } in &self.templates
        {
            if row.store.kind != StoreKind::Table || row.is_tombstone() {
                continue;
            }
            let initial = self
                .consumed
                .iter()
                .find(|old| old.store == row.store && old.key() == row.key());
            for (path, pattern) in patterns {
                let name = path.split(['.', '[']).next().unwrap_or(path);
                let column = columns
                    .entry((row.store.name.clone(), name.to_owned()))
                    .or_default();
                column.is_replaced |=
                    initial.is_some_and(|old| old.leaves.get(path) != row.leaves.get(path));
                column.is_written |= column.is_replaced || initial.is_none();
                column.values.extend(match pattern {
                    Pattern::Exact(Value::Null) => None,
                    Pattern::Exact(value) => Some(value.to_string()),
                    _ => Some("<varies>".to_owned()),
                });
            }
        }
        columns
    }

    /// Returns the addresses of the masked leaves: first those with generated values, then those
    /// that are compared with the clock.
    pub(crate) fn masked(&self) -> [BTreeSet<String>; 2] {
        let mut masked = [BTreeSet::new(), BTreeSet::new()];
        for Template {
            example, patterns, ..
        } in &self.templates
        {
            for (path, pattern) in patterns {
                if !matches!(pattern, Pattern::Exact(_)) {
                    let address = skeleton_address(&example.leaf_address(path), &example.store);
                    masked[usize::from(pattern.is_time())].insert(address);
                }
            }
        }
        masked
    }

    /// Returns whether the fault-free runs leave keys that are compared in the store `name`.
    pub(crate) fn has_keys_in(&self, name: &str) -> bool {
        let mut stores = self
            .templates
            .iter()
            .map(|template| &template.example.store);
        stores.any(|store| store.kind == StoreKind::Keys && store.name == name)
    }

    /// Returns whether the fault-free runs leave keys that expire.
    pub(crate) fn has_expiring_keys(&self) -> bool {
        self.expiring.as_ref().is_none_or(|keys| !keys.is_empty())
    }
}

impl Template {
    fn exact(item: &Item) -> Self {
        let exact =
            |(path, value): (&String, &Value)| (path.clone(), Pattern::Exact(value.clone()));
        Self {
            example: item.clone(),
            patterns: item.leaves.iter().map(exact).collect(),
            is_in_doubt: false,
        }
    }

    fn is_exact(&self) -> bool {
        let mut patterns = self.patterns.values();
        patterns.all(|pattern| matches!(pattern, Pattern::Exact(_)))
    }

    fn matches(&self, item: &Item, period: &Period) -> Option<Bindings<'_>> {
        if self.example.store != item.store || !self.patterns.keys().eq(item.leaves.keys()) {
            return None;
        }
        let mut bindings = Vec::new();
        for (pattern, value) in self.patterns.values().zip(item.leaves.values()) {
            bindings.extend(pattern.matches(value, period)?);
        }
        Some(bindings)
    }

    /// Returns the paths at which `item` does not match.
    fn mismatches(&self, item: &Item, period: &Period, bound: &Bound<'_>) -> Vec<String> {
        let mut bound = bound.clone();
        let paths: BTreeSet<&String> = self.patterns.keys().chain(item.leaves.keys()).collect();
        let mismatches = paths.into_iter().filter(|path| {
            let leaf = self.patterns.get(*path).zip(item.leaves.get(*path));
            let bindings = leaf.and_then(|(pattern, value)| pattern.matches(value, period));
            let bindings = bindings.filter(|bindings| is_consistent(&bound, bindings));
            bindings.map(|bindings| bound.extend(bindings)).is_none()
        });
        mismatches.cloned().collect()
    }

    /// Describes an item that matches, but still has its initial values.
    fn unchanged(&self, item: &Item) -> Difference {
        let leaves = item.leaves.iter();
        let stale = leaves.filter(|(path, value)| self.example.leaves[*path] != **value);
        let change = |(path, value): (&String, &Value)| Change {
            path: path.clone(),
            expected: Expectation::Replaced,
            actual: Some(value.clone()),
            seconds_from_now: None,
            direction: Direction::TooLittle,
            amount: 1,
        };
        Difference::changed(item, stale.map(change).collect())
    }

    /// Returns whether `item` is the same record, possibly with other values.
    fn is_version(&self, item: &Item, period: &Period) -> bool {
        let store = &self.example.store;
        let fits = |name: &String| match (self.patterns.get(name), item.leaves.get(name)) {
            (Some(pattern), Some(value)) => pattern.matches(value, period).is_some(),
            (pattern, value) => pattern.is_none() && value.is_none(),
        };
        *store == item.store
            && store.kind != StoreKind::Queue
            && self.example.is_tombstone() == item.is_tombstone()
            && store.key.iter().all(fits)
    }

    fn describe(&self) -> String {
        let mut leaves: Vec<_> = self.patterns.iter().collect();
        leaves.retain(
            |(_, pattern)| !matches!(pattern, Pattern::Exact(it) if self.example.is_blank(it)),
        );
        leaves.sort_by_key(|(path, _)| !self.example.store.key.contains(path));
        let describe = |(path, pattern): (_, &Pattern)| format!("{path} = {}", pattern.describe());
        let leaves: Vec<String> = leaves.into_iter().map(describe).collect();
        super::item::join_leaves(leaves)
    }
}

/// Returns whether a record of another kind among `records` has the name of `file`, with or without its extension.
fn is_named<'i>(file: &Item, mut records: impl Iterator<Item = &'i Item>) -> bool {
    let path = file.leaves.get("path").map_or_default(text);
    let name = path.rsplit('/').next().unwrap_or_default();
    let stem = name
        .split('.')
        .find(|part| !part.is_empty())
        .unwrap_or(name);
    records.any(|other| {
        other.store.kind != file.store.kind
            && other
                .leaves
                .values()
                .any(|value| text(value).contains(stem))
    })
}

/// The value that each named variable has in a test.
type Bound<'t> = HashMap<&'t str, String>;

fn is_consistent(bound: &Bound<'_>, bindings: &Bindings<'_>) -> bool {
    let mut own = HashMap::new();
    bindings.iter().all(|(name, value)| {
        bound.get(name).is_none_or(|known| known == value)
            && *own.entry(name).or_insert(value) == value
    })
}

/// Assigns items to templates, so that each named variable has one value.
struct Matching<'t, 'i> {
    templates: Vec<&'t Template>,
    items: &'i [Item],
    is_taken: Vec<bool>,
    /// The templates that have no item yet, each with the items that fit it.
    open: Vec<(&'t Template, Vec<(usize, Bindings<'t>)>)>,
    /// The templates with wildcards that have an item.
    assigned: Vec<(&'t Template, &'i Item)>,
    bound: Bound<'t>,
}

impl<'t, 'i> Matching<'t, 'i> {
    fn solve(templates: Vec<&'t Template>, items: &'i [Item], period: &Period) -> Self {
        let mut is_taken = vec![false; items.len()];
        let mut by_value: HashMap<&Item, Vec<usize>> = HashMap::new();
        for (index, item) in items.iter().enumerate().rev() {
            by_value.entry(item).or_default().push(index);
        }
        // Match exact templates first, so that a wildcard cannot take their only item.
        let mut remaining = templates.clone();
        remaining.retain(|template| {
            if !template.is_exact() {
                return true;
            }
            let Some(index) = by_value.get_mut(&template.example).and_then(Vec::pop) else {
                return true;
            };
            is_taken[index] = true;
            false
        });
        let candidates = |template: &'t Template| {
            let free = items
                .iter()
                .enumerate()
                .filter(|(index, _)| !is_taken[*index]);
            let fits = free.filter_map(|(index, candidate)| {
                Some((index, template.matches(candidate, period)?))
            });
            (template, fits.collect())
        };
        let mut matching = Self {
            assigned: Vec::new(),
            open: remaining.into_iter().map(candidates).collect(),
            templates,
            items,
            is_taken,
            bound: Bound::new(),
        };
        matching.assign();
        matching
    }

    /// Always assigns the template with the fewest candidates next. Its variables then narrow the
    /// choice for the records that refer to it.
    fn assign(&mut self) {
        loop {
            for (_, candidates) in &mut self.open {
                // Two valid candidates are enough to know that the choice is not forced.
                let mut valid = 0;
                candidates.retain(|(index, bindings)| {
                    let is_valid = valid >= 2
                        || !self.is_taken[*index] && is_consistent(&self.bound, bindings);
                    valid += usize::from(is_valid);
                    is_valid
                });
            }
            let open = self.open.iter().enumerate();
            let possible = open.filter(|(_, (_, candidates))| !candidates.is_empty());
            let Some((next, _)) = possible.min_by_key(|(_, (_, candidates))| candidates.len())
            else {
                return;
            };
            let (template, mut candidates) = self.open.remove(next);
            let (index, bindings) = candidates.swap_remove(0);
            self.assigned.push((template, &self.items[index]));
            self.is_taken[index] = true;
            self.bound.extend(bindings);
        }
    }

    /// Returns whether two times are in the opposite order as in the first fault-free run.
    fn is_reordered(&self, period: &Period) -> bool {
        let mut times = Vec::new();
        for (template, item) in &self.assigned {
            for (path, _) in template
                .patterns
                .iter()
                .filter(|(_, pattern)| pattern.is_time())
            {
                let time = |item: &Item| parse_time(&text(&item.leaves[path]), period.end());
                times.extend(time(&template.example).zip(time(item)));
            }
        }
        // Ties are sorted by their actual time, so they never count as reordered.
        times.sort_by(|one, other| one.0.total_cmp(&other.0).then(one.1.total_cmp(&other.1)));
        !times.is_sorted_by_key(|(_, actual)| *actual)
    }

    fn unmatched(&self) -> (Vec<&'t Template>, Vec<&'i Item>) {
        let items = self.items.iter().zip(&self.is_taken);
        let extra = items.filter(|(_, is_taken)| !**is_taken);
        (
            self.open.iter().map(|(template, _)| *template).collect(),
            extra.map(|(item, _)| item).collect(),
        )
    }
}

/// Derives one template for each record of the first run. Fails if a record has no counterpart in
/// another run, or if an outcome such as a status differs between the runs.
pub(super) fn derive(runs: &[(Vec<Item>, &Period)]) -> Result<Vec<Template>, Vec<Difference>> {
    let first = &runs[0].0;
    let counterparts = runs.iter().map(|(items, _)| counterparts(first, items));
    let counterparts = counterparts.collect::<Result<Vec<_>, _>>()?;
    let samples = |index: usize, path: &String| -> Vec<&Value> {
        counterparts
            .iter()
            .map(|items| &items[index].leaves[path])
            .collect()
    };
    for (index, example) in first.iter().enumerate() {
        let unstable = example.leaves.keys().find(|path| {
            let values = samples(index, path);
            may_be_outcome(&values)
                // A boolean cannot take a third value, so more runs would show nothing.
                && (runs.len() >= CONCLUSIVE_RUNS || values.iter().all(|value| value.is_boolean()))
        });
        let mut others = counterparts.iter().map(|items| items[index]);
        if let Some(other) = unstable
            .and_then(|path| others.find(|other| other.leaves[path] != example.leaves[path]))
        {
            let whole = |record: &Item| {
                Difference::new(
                    DifferenceKind::Unexpected,
                    record,
                    &record.describe(|_| true),
                )
            };
            return Err(vec![whole(example), whole(other)]);
        }
    }
    let template = |(index, example): (usize, &Item)| {
        let patterns = example.leaves.keys().map(|path| {
            let samples = counterparts.iter().zip(runs);
            let samples = samples.map(|(items, (_, period))| (&items[index].leaves[path], *period));
            (path.clone(), Pattern::derive(&samples.collect::<Vec<_>>()))
        });
        Template {
            patterns: patterns.collect(),
            example: example.clone(),
            is_in_doubt: example
                .leaves
                .keys()
                .any(|path| may_be_outcome(&samples(index, path))),
        }
    };
    Ok(first.iter().enumerate().map(template).collect())
}

/// Returns whether the `values` of one leaf in each run may be results of the work, such as a state
/// or a count. Masking those would accept any result. A random word or a duration looks the same in
/// two runs, but soon takes a third value.
fn may_be_outcome(values: &[&Value]) -> bool {
    values.iter().copied().all(is_plain) && values.iter().collect::<HashSet<_>>().len() == 2
}

/// Returns whether `value` is a word, a small number, a flag or null, and so neither an ID nor a time.
fn is_plain(value: &Value) -> bool {
    match value {
        Value::String(word) => word.len() < MAX_STATE_LEN && !word.contains(char::is_numeric),
        Value::Number(number) => number
            .as_i64()
            .is_some_and(|count| count.unsigned_abs() < MAX_COUNT),
        _ => true,
    }
}

/// Returns the most similar item of `others` for each of `items`.
fn counterparts<'o>(items: &[Item], others: &'o [Item]) -> Result<Vec<&'o Item>, Vec<Difference>> {
    let mut free: Vec<&Item> = others.iter().collect();
    let mut take = |choose: &dyn Fn(&[&Item]) -> Option<usize>| Some(free.remove(choose(&free)?));
    // Pair equal items first, so that a merely similar item cannot take their partner.
    let equal = items.iter();
    let equal = equal.map(|item| take(&|free| free.iter().position(|other| *other == item)));
    let mut found: Vec<Option<&Item>> = equal.collect();
    for (item, found) in items
        .iter()
        .zip(&mut found)
        .filter(|(_, partner)| partner.is_none())
    {
        *found = take(&|free| {
            let comparable = free.iter().enumerate().filter(|(_, other)| {
                item.store == other.store && item.leaves.keys().eq(other.leaves.keys())
            });
            let closest = comparable.min_by_key(|(_, other)| distance(item, other));
            closest.map(|(index, _)| index)
        });
    }
    let lonely = items
        .iter()
        .zip(&found)
        .filter(|(_, partner)| partner.is_none());
    let lonely = lonely.map(|(item, _)| item).chain(free);
    let differences: Vec<Difference> = lonely
        .map(|item| Difference::new(DifferenceKind::Unexpected, item, &item.describe(|_| true)))
        .collect();
    if differences.is_empty() {
        Ok(found.into_iter().flatten().collect())
    } else {
        Err(differences)
    }
}

/// Counts the words that differ between two items with the same paths.
fn distance(one: &Item, other: &Item) -> usize {
    let leaves = one.leaves.values().zip(other.leaves.values());
    let distances = leaves.filter(|(one, other)| one != other).map(|leaves| {
        let one = text(leaves.0);
        let other = text(leaves.1);
        let one = words(&one);
        let other = words(&other);
        let equal = one.iter().zip(&other).filter(|(one, other)| one == other);
        (one.len().max(other.len()) - equal.count()).max(1)
    });
    distances.sum()
}

/// Stops requiring equal values for the variables that another message's records have too. Such a
/// value belongs to the process, like a worker's ID, so a restart changes it.
fn unlink_shared_values(templates: &mut [Template], run: &State, later: &State) {
    let added = subtract(&later.items, &run.items);
    let replaced = subtract(&run.items, &later.items);
    let count = |items: &[Item], value: &str| {
        let leaves = items.iter().flat_map(|item| item.leaves.values());
        leaves
            .filter(|leaf| words(&text(leaf)).iter().any(|word| bare_id(word) == value))
            .count()
    };
    let patterns = templates
        .iter_mut()
        .flat_map(|template| template.patterns.values_mut());
    for part in patterns.flat_map(Pattern::parts_mut) {
        if let Part::Variable(variable) = part
            && let Some(value) = variable.name.as_ref().and_then(|name| name.split(' ').next())
            && count(&added, value) > count(&replaced, value)
            // A value that only the last message has belongs to that message.
            && count(&run.items, value) > 0
        {
            part.loosen();
        }
    }
}

/// Returns whether a value has gone past the expected one or stopped short of it, seen from
/// `initial`. If a balance should fall from 100 to 90, then 80 is too much and 95 is too little.
fn direction(
    initial: Option<&Value>,
    expected: Option<&Value>,
    actual: Option<&Value>,
    now: f64,
) -> Direction {
    let number = |value: Option<&Value>| {
        let text = text(value?);
        let midnight = || parse_time(&format!("{text} 00:00"), now);
        let number = text.parse::<f64>().ok();
        number.or_else(|| parse_time(&text, now)).or_else(midnight)
    };
    match (number(expected), number(actual)) {
        _ if actual.is_none() || actual == initial => Direction::TooLittle,
        _ if expected.is_none() => Direction::TooMuch,
        (Some(expected), Some(actual)) => {
            let moved = expected - number(initial).unwrap_or(0.0);
            let excess = actual - expected;
            match moved * excess {
                product if product > 0.0 => Direction::TooMuch,
                product if product < 0.0 && excess.abs() <= moved.abs() => Direction::TooLittle,
                _ => Direction::Unknown,
            }
        }
        _ => Direction::Unknown,
    }
}

/// See [`Change::amount`].
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the value is rounded and positive"
)]
fn amount(initial: Option<&Value>, expected: Option<&Value>, actual: Option<&Value>) -> u32 {
    let number = |value: Option<&Value>| text(value?).parse::<f64>().ok();
    let (Some(expected), Some(actual)) = (number(expected), number(actual)) else {
        return 1;
    };
    let times = ((actual - expected) / (expected - number(initial).unwrap_or(0.0))).abs();
    if times.is_finite() {
        times.round().max(1.0) as u32
    } else {
        1
    }
}

/// Describes the first leaf of `item` that holds a time in the near future.
fn timer(item: &Item, period: &Period, templates: &[Template]) -> Option<String> {
    // The system cannot read a request back, so a time in it does not schedule anything.
    if item.store.kind == StoreKind::Requests {
        return None;
    }
    let now = period.end();
    item.leaves.iter().find_map(|(path, value)| {
        let remaining = parse_time(&text(value), now)? - now;
        // A time that is the same in every run comes from `prepare`. One that is ahead after the fault-free runs
        // too is a schedule, and no sign of unfinished work.
        let is_usual = |template: &Template| match template.patterns.get(path) {
            Some(Pattern::Exact(exact)) => exact == value,
            Some(pattern) => template.example.store == item.store && pattern.is_future(),
            None => false,
        };
        if templates.iter().any(is_usual) {
            return None;
        }
        let address = skeleton_address(&item.leaf_address(path), &item.store);
        // A heartbeat is always a little ahead, and a timer that short would have fired in the
        // skipped time. A time therefore counts only if it is ahead by at least a twentieth of the
        // skipped time, or by `MAX_HEARTBEAT` if that is less.
        ((period.skipped() / 20.0).min(MAX_HEARTBEAT)..MAX_TIMER)
            .contains(&remaining)
            .then(|| format!("{address} is {remaining:.0} s in the future"))
    })
}
