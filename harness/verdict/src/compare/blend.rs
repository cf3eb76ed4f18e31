//! Compares a state that two versions have made together with the states that each makes alone.
//!
//! Such a state need not equal either: a new API may fill one column, and an old worker another. That is a
//! *blend*. But whatever both versions agree on must hold, and no value may be far from both.
//!
//! A *group* has the records with the same key, apart from its generated parts.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::state::{EMPTY_DIRECTORY, StoreKind};
use serde_json::Value;

use super::difference::Difference;
use super::expected::{Template, Unordered, derive};
use super::filter::{Filter, skeleton_address};
use super::item::{Item, Period, State, text};
use super::pattern::{Part, Pattern, parse_time, words};

/// A number that is this many times off from both versions has been misread.
const MIN_WRONG_RATIO: f64 = 5.0;
/// Two numbers with one of these ratios are the same amount in different units.
const UNIT_RATIOS: [f64; 6] = [24.0, 60.0, 100.0, 1000.0, 1024.0, 3600.0];
/// A time that is older than the run by more than this many seconds is data, and not a reading of the clock.
const MAX_CLOCK_AGE: f64 = 86_400.0;
const MAX_SHOWN_LEN: usize = 160;

/// The ways in which a state can differ from those of both versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DeviationKind {
    /// A group has fewer records than with either version.
    Missing,
    /// A group has more records than with either version.
    Extra,
    /// A field has a value that neither version can explain.
    Wrong,
    /// A record, or the set of records, mixes both versions.
    Blend,
}

#[derive(Clone, Debug)]
pub(crate) struct Deviation {
    pub(crate) kind: DeviationKind,
    pub(crate) store: StoreKind,
    /// The record or field as `explore.ignore` names it, without generated parts.
    pub(crate) address: String,
    /// The number of missing or extra records, and otherwise 1.
    pub(crate) amount: usize,
    pub(crate) text: String,
}

/// The states in which the old and the new version end by themselves.
pub(crate) struct References {
    filter: Filter,
    /// The queues that collect results. All other queues hold work, which is not compared here.
    outputs: BTreeSet<String>,
    unordered: Unordered,
    /// One template for each record, with the old version first.
    templates: [Vec<Template>; 2],
}

#[derive(Default)]
struct Group<'a> {
    items: Vec<&'a Item>,
    templates: [Vec<&'a Template>; 2],
}

impl References {
    /// `runs` has two states for the old version, and then two for the new one.
    ///
    /// # Errors
    /// Returns the differences if the two runs of a version did not write the same records.
    pub(crate) fn new(
        filter: Filter,
        outputs: BTreeSet<String>,
        runs: [[&State; 2]; 2],
    ) -> Result<Self, Vec<Difference>> {
        let mut references = Self {
            filter,
            outputs,
            unordered: Unordered::default(),
            templates: Default::default(),
        };
        let states = runs.iter().flatten();
        let changes: Vec<_> = states
            .map(|state| [references.items(state), Vec::new()])
            .collect();
        references.unordered = Unordered::find(&changes);
        for (side, pair) in runs.into_iter().enumerate() {
            let pair = pair.map(|state| (references.items(state), &state.period));
            let mut templates = derive(&pair)?;
            // A mixed run takes longer and has other processes, so only the form of a varying value counts.
            let patterns = templates
                .iter_mut()
                .flat_map(|one| one.patterns.values_mut());
            patterns.flat_map(Pattern::parts_mut).for_each(Part::loosen);
            references.templates[side] = templates;
        }
        Ok(references)
    }

    /// Returns the records that `state` has written, and a tombstone for each that it has deleted.
    fn items(&self, state: &State) -> Vec<Item> {
        let [mut items, mut lost] = self.filter.changes(state);
        lost.retain(|old| {
            let is_successor =
                |item: &Item| item.store.name == old.store.name && item.key() == old.key();
            !items.iter().any(is_successor)
        });
        items.extend(lost.into_iter().map(Item::tombstone));
        items.retain(|item| match item.store.kind {
            StoreKind::Schema => false,
            // A file that moves to the other version leaves its directory behind.
            StoreKind::Files if item.leaves.values().any(|value| value == EMPTY_DIRECTORY) => false,
            StoreKind::Queue => self.outputs.contains(&item.store.name),
            _ => !self.filter.is_temporary(item),
        });
        self.unordered.sort(&mut items);
        items
    }

    pub(crate) fn compare(&self, state: &State) -> Vec<Deviation> {
        let items = self.items(state);
        let period = &state.period;
        let groups = self.groups(&items, period);
        let mut deviations = Vec::new();
        for group in groups.values() {
            deviations.extend(group.compare(period));
        }
        if deviations.is_empty() {
            deviations.extend(blend_of_counts(&groups));
        }
        // Requests cannot be taken back, so they come first.
        let rank = |store| [StoreKind::Requests, StoreKind::Table].map(|kind| kind != store);
        deviations.sort_by_key(|deviation| (rank(deviation.store), deviation.kind));
        deviations
    }

    fn groups<'a>(&'a self, items: &'a [Item], period: &Period) -> BTreeMap<String, Group<'a>> {
        let mut groups: BTreeMap<_, Group<'_>> = BTreeMap::new();
        let mut keys = BTreeMap::new();
        for (side, templates) in self.templates.iter().enumerate() {
            for template in templates {
                let key = group_key(template);
                keys.entry(key.clone()).or_insert(template);
                groups.entry(key).or_default().templates[side].push(template);
            }
        }
        for item in items {
            let fitting = keys
                .iter()
                .filter(|(_, template)| has_key(template, item, period));
            // A wildcard must not take the record of an exact key.
            let best = fitting.min_by_key(|(_, template)| template.example.key() != item.key());
            let key = best.map_or_else(|| address_of(item), |(key, _)| key.clone());
            groups.entry(key).or_default().items.push(item);
        }
        groups
    }
}

impl<'a> Group<'a> {
    fn counts(&self) -> [usize; 2] {
        self.templates.each_ref().map(Vec::len)
    }

    fn example(&self) -> &'a Item {
        let templates = self.templates.iter().flatten();
        let mut all = self
            .items
            .iter()
            .copied()
            .chain(templates.map(|template| &template.example));
        all.next().expect("a group has a record")
    }

    fn compare(&self, period: &Period) -> Vec<Deviation> {
        let mut free = self.templates.clone();
        let mut unexplained = self.items.clone();
        unexplained.retain(|item| {
            let taken = free.each_mut().map(|free| {
                let is_equal = |template: &&Template| mismatches(template, item, period).is_empty();
                free.iter()
                    .position(is_equal)
                    .map(|index| free.remove(index))
            });
            taken.iter().all(Option::is_none)
        });
        let [old, new] = self.counts();
        let count = self.items.len();
        if count < old.min(new) {
            let missing = &free[usize::from(new < old)][0].example;
            return vec![whole(DeviationKind::Missing, missing, old.min(new) - count)];
        }
        if count > old.max(new) {
            let extra = unexplained.last().copied().unwrap_or(self.example());
            return vec![whole(DeviationKind::Extra, extra, count - old.max(new))];
        }
        let compare = |item: &Item| {
            let counterparts = free.each_ref().map(|free| {
                let free = free.iter().copied();
                free.min_by_key(|template| mismatches(template, item, period).len())
            });
            compare_fields(item, counterparts, period)
        };
        unexplained.into_iter().flat_map(compare).collect()
    }
}

fn group_key(template: &Template) -> String {
    let store = &template.example.store;
    let patterns = store
        .key
        .iter()
        .filter_map(|name| template.patterns.get(name));
    let key: Vec<String> = patterns.map(Pattern::describe).collect();
    format!("{} {} {key:?}", store.name, template.example.is_tombstone())
}

/// A migration changes the columns of a table, so only its name identifies it.
fn has_key(template: &Template, item: &Item, period: &Period) -> bool {
    let store = &template.example.store;
    let is_fitting =
        |name: &String| fits(template.patterns.get(name), item.leaves.get(name), period);
    store.name == item.store.name
        && template.example.is_tombstone() == item.is_tombstone()
        && store.key.iter().all(is_fitting)
}

/// A field that does not exist counts as null.
fn fits(pattern: Option<&Pattern>, value: Option<&Value>, period: &Period) -> bool {
    let value = value.unwrap_or(&Value::Null);
    match pattern {
        None => value.is_null(),
        Some(Pattern::Exact(expected)) => {
            expected == value || differ_only_in_time(&text(expected), &text(value), period)
        }
        Some(pattern) => pattern.matches(value, period).is_some(),
    }
}

/// Two runs of one version can read the clock in the same minute, which a longer run then does not.
fn differ_only_in_time(expected: &str, actual: &str, period: &Period) -> bool {
    let is_clock = |word| {
        parse_time(word, period.end()).is_some_and(|time| time > period.start() - MAX_CLOCK_AGE)
    };
    let [expected, actual] = [expected, actual].map(words);
    let mut pairs = expected.iter().zip(&actual);
    expected != actual
        && expected.len() == actual.len()
        && pairs.all(|(one, other)| one == other || is_clock(one) && is_clock(other))
}

fn mismatches<'a>(template: &'a Template, item: &'a Item, period: &Period) -> BTreeSet<&'a String> {
    let paths = template.patterns.keys().chain(item.leaves.keys());
    paths
        .filter(|path| !fits(template.patterns.get(*path), item.leaves.get(*path), period))
        .collect()
}

/// Judges a record that neither version writes. `counterparts` has the closest one of each version.
fn compare_fields(
    item: &Item,
    counterparts: [Option<&Template>; 2],
    period: &Period,
) -> Vec<Deviation> {
    let templates = || counterparts.into_iter().flatten();
    let paths: BTreeSet<&String> = templates()
        .flat_map(|template| mismatches(template, item, period))
        .collect();
    let describe = |path: &String| {
        let shown = counterparts.map(|template| {
            let pattern = template?.patterns.get(path);
            Some(pattern.map_or("null".to_owned(), |pattern| shorten(&pattern.describe())))
        });
        let alone = match shown {
            [Some(old), Some(new)] if old == new => format!("both versions have {old}"),
            [Some(old), Some(new)] => format!("the old version has {old}, and the new one {new}"),
            [Some(old), None] => format!("the old version has {old}"),
            [None, new] => format!("the new version has {}", new.unwrap_or_default()),
        };
        let value = shorten(&item.leaves.get(path).unwrap_or(&Value::Null).to_string());
        format!("{} is {value}; {alone}", name_of_field(item, path))
    };
    let deviation = |kind, address, text| Deviation {
        kind,
        store: item.store.kind,
        address,
        amount: 1,
        text,
    };
    let wrong = paths.iter().filter(|path| {
        let patterns: Vec<_> = templates()
            .map(|template| template.patterns.get(**path))
            .collect();
        is_wrong(item.leaves.get(**path), &patterns, period)
    });
    let mut deviations: Vec<_> = wrong
        .map(|path| {
            let address = skeleton_address(&item.leaf_address(path), &item.store);
            deviation(DeviationKind::Wrong, address, describe(path))
        })
        .collect();
    if deviations.is_empty() && !paths.is_empty() {
        let lines: Vec<String> = paths.into_iter().map(describe).collect();
        deviations.push(deviation(
            DeviationKind::Blend,
            address_of(item),
            lines.join("\n"),
        ));
    }
    deviations
}

/// Returns whether `value` cannot be a harmless blend. `patterns` has the field in each version that has its record.
fn is_wrong(value: Option<&Value>, patterns: &[Option<&Pattern>], period: &Period) -> bool {
    let exact = patterns.iter().map(|pattern| match pattern {
        Some(Pattern::Exact(value)) => Some(value),
        _ => None,
    });
    let exact: Vec<Option<&Value>> = exact.collect();
    if patterns.iter().any(|pattern| fits(*pattern, value, period)) {
        // The other fields of this record are those of the version that uses the other unit.
        let is_unit = |ratio: f64| {
            UNIT_RATIOS
                .iter()
                .any(|unit| (ratio / unit - 1.0).abs() < 1e-9)
        };
        return matches!(exact[..], [old, new] if ratio(old, new).is_some_and(is_unit));
    }
    let describe = |pattern: Option<&Pattern>| pattern.map_or("null".to_owned(), Pattern::describe);
    let is_agreed = matches!(patterns, [old, new] if describe(*old) == describe(*new));
    let is_far =
        |other: Option<&Value>| ratio(value, other).is_some_and(|ratio| ratio >= MIN_WRONG_RATIO);
    let Some(value) = value.filter(|value| !value.is_null()) else {
        return true;
    };
    is_agreed || exact.iter().copied().all(is_far) || lacks_shared_word(value, patterns)
}

/// Returns how many times one positive number is as large as another.
fn ratio(one: Option<&Value>, other: Option<&Value>) -> Option<f64> {
    let number = |value: Option<&Value>| {
        text(value?)
            .parse::<f64>()
            .ok()
            .filter(|number| *number > 0.0)
    };
    let [one, other] = [number(one)?, number(other)?];
    Some(one.max(other) / one.min(other))
}

fn lacks_shared_word(value: &Value, patterns: &[Option<&Pattern>]) -> bool {
    let literal_words = |pattern: &Pattern| -> BTreeSet<String> {
        // A word with a varying part gets a character that no text has.
        let text = match pattern {
            Pattern::Exact(value) => value.as_str().unwrap_or_default().to_owned(),
            Pattern::Parts(parts) => parts
                .iter()
                .map(|part| match part {
                    Part::Literal(text) => text.as_str(),
                    _ => "\0",
                })
                .collect(),
            Pattern::Any => String::new(),
        };
        let words = text.split_whitespace().filter(|word| !word.contains('\0'));
        words.map(str::to_owned).collect()
    };
    let (Some(value), [Some(old), Some(new)]) = (value.as_str(), patterns) else {
        return false;
    };
    let actual: BTreeSet<String> = value.split_whitespace().map(str::to_owned).collect();
    !(&literal_words(old) & &literal_words(new)).is_subset(&actual)
}

/// Reports a state that has some groups as the old version has them, and others as the new one has.
fn blend_of_counts(groups: &BTreeMap<String, Group<'_>>) -> Option<Deviation> {
    // Each version keeps keys for its own processes, and a mixed run has the processes of both.
    let groups = || {
        groups
            .values()
            .filter(|group| group.example().store.kind != StoreKind::Keys)
    };
    let differing = |side: usize| groups().find(|group| group.counts()[side] != group.items.len());
    let differing = [differing(0)?, differing(1)?];
    let lines = differing.map(|group| {
        let [old, new] = group.counts();
        let name = name_of(group.example());
        format!(
            "{name}: {}; the old version has {old}, and the new one {new}",
            group.items.len()
        )
    });
    let example = differing[0].example();
    Some(Deviation {
        kind: DeviationKind::Blend,
        store: example.store.kind,
        address: address_of(example),
        amount: 1,
        text: Vec::from_iter(BTreeSet::from(lines)).join("\n"),
    })
}

fn whole(kind: DeviationKind, item: &Item, amount: usize) -> Deviation {
    let is_request = item.store.kind == StoreKind::Requests;
    let fields = shorten(&item.describe(|path| !is_request || !item.store.key.contains(path)));
    let problem = match (kind, amount) {
        (DeviationKind::Missing, 1) => "is missing".to_owned(),
        (DeviationKind::Missing, _) => format!("is missing {amount} times"),
        (_, 1) => "occurs once more than with either version".to_owned(),
        _ => format!("occurs {amount} times more than with either version"),
    };
    Deviation {
        kind,
        store: item.store.kind,
        address: address_of(item),
        amount,
        text: format!("{} {problem} ({fields})", name_of(item)),
    }
}

fn address_of(item: &Item) -> String {
    skeleton_address(&item.address(), &item.store)
}

fn name_of(item: &Item) -> String {
    let leaf = |name: &str| item.leaves.get(name).map_or_default(text);
    let store = &item.store.name;
    let name = match item.store.kind {
        StoreKind::Requests => format!("`{} {}` to `{store}`", leaf("method"), leaf("path")),
        StoreKind::Table => format!("a row of `{store}`"),
        _ => format!("`{}`", address_of(item)),
    };
    if item.is_tombstone() {
        format!("the deletion of {name}")
    } else {
        name
    }
}

fn name_of_field(item: &Item, path: &str) -> String {
    match item.store.kind {
        StoreKind::Requests => format!(
            "`{}` of {}",
            path.trim_start_matches("body."),
            name_of(item)
        ),
        _ => format!(
            "`{}`",
            skeleton_address(&item.leaf_address(path), &item.store)
        ),
    }
}

fn shorten(text: &str) -> String {
    match text.char_indices().nth(MAX_SHOWN_LEN) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use rehearsal_core::state::{Record, Store};
    use serde_json::json;

    use super::DeviationKind::{Blend, Extra, Missing, Wrong};
    use super::*;
    use crate::compare::FileBookkeeping;

    /// Each body is a request to the path in its member `to`, or else to `/mails`.
    fn state(bodies: &Value) -> State {
        let records = bodies.as_array().unwrap().iter().map(|body| {
            let path = body.get("to").cloned().unwrap_or("/mails".into());
            Record::new([
                ("method", "POST".into()),
                ("path", path),
                ("body", body.clone()),
            ])
        });
        let store = Store::new(StoreKind::Requests, "partner".to_owned(), records.collect());
        // Near the epoch, every small number would look like a time.
        let now = SystemTime::UNIX_EPOCH + std::time::Duration::from_hours(500_000);
        State::new(vec![store], now, now)
    }

    #[expect(
        clippy::needless_pass_by_value,
        reason = "the tests are shorter without `&`"
    )]
    fn judge(old: Value, new: Value, mixed: Value) -> Vec<DeviationKind> {
        let [old, new, idle] = [&old, &new, &json!([])].map(state);
        let filter = Filter::new(&[], FileBookkeeping::default(), &[idle], &[], &[&old]);
        let references = References::new(filter, BTreeSet::new(), [[&old, &old], [&new, &new]]);
        let deviations = references.unwrap().compare(&state(&mixed));
        deviations.iter().map(|deviation| deviation.kind).collect()
    }

    #[test]
    fn the_state_of_either_version_passes() {
        let [old, new] = [
            json!([{ "cents": 5 }]),
            json!([{ "cents": 500 }, { "to": "/crm" }]),
        ];
        assert_eq!(judge(old.clone(), new.clone(), old.clone()), []);
        assert_eq!(judge(old, new.clone(), new), []);
    }

    #[test]
    fn a_count_must_lie_between_those_of_the_versions() {
        let judge = |mixed| {
            judge(
                json!([{ "text": "Hi" }]),
                json!([{ "text": "Hello" }]),
                mixed,
            )
        };
        assert_eq!(judge(json!([])), [Missing]);
        assert_eq!(
            judge(json!([{ "text": "Hi" }, { "text": "Hello" }])),
            [Extra]
        );
        assert_eq!(
            judge(json!([{ "text": "Hi" }, { "to": "/refunds" }])),
            [Extra]
        );
    }

    #[test]
    fn a_field_or_word_that_both_versions_agree_on_must_stay() {
        let mail = |text: &str, cents: u32| json!([{ "text": text, "cents": cents }]);
        let judge = |mixed| {
            judge(
                mail("Hi Ada, thanks", 19),
                mail("Dear Ada, enjoy", 19),
                mixed,
            )
        };
        assert_eq!(judge(mail("Hi Ada, enjoy", 19)), [Blend]);
        assert_eq!(judge(mail("Hi None, enjoy", 19)), [Wrong]);
        assert_eq!(judge(mail("Hi Ada, thanks", 20)), [Wrong]);
    }

    #[test]
    fn a_field_may_be_empty_only_if_a_version_leaves_it_empty() {
        let old = json!([{ "status": "sent" }]);
        let new = json!([{ "status": "shipped", "carrier": "DHL" }]);
        assert_eq!(
            judge(old.clone(), new.clone(), json!([{ "status": "shipped" }])),
            [Blend]
        );
        assert_eq!(judge(old, new, json!([{ "carrier": "DHL" }])), [Wrong]);
    }

    #[test]
    fn a_number_must_be_near_one_of_the_versions() {
        let bill = |cents: u32| json!([{ "cents": cents }]);
        let judge = |cents| judge(bill(1100), bill(1350), bill(cents));
        assert_eq!(judge(1150), [Blend]);
        assert_eq!(judge(112), [Wrong]);
        assert_eq!(judge(100_150), [Wrong]);
    }

    #[test]
    fn an_amount_must_keep_its_unit() {
        let bill = |amount: u32, unit: &str| json!([{ "amount": amount, "unit": unit }]);
        assert_eq!(
            judge(bill(1900, "cent"), bill(19, "euro"), bill(1900, "euro")),
            [Wrong]
        );
    }

    #[test]
    fn requests_of_both_versions_together_are_a_blend() {
        let [old, new] = [json!({ "to": "/v1" }), json!({ "to": "/v2" })];
        assert_eq!(
            judge(json!([old]), json!([new]), json!([old, new])),
            [Blend]
        );
    }
}
