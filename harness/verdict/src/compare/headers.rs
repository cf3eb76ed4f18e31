//! Compares the headers of requests and queue messages. Only those count on which all fault-free runs agree, and a test may have more.

use std::collections::{BTreeMap, BTreeSet};

use super::difference::{Change, Difference, Direction, Expectation};
use super::filter::{Filter, skeleton_address};
use super::item::{HEADERS, Item, State, text};

/// The address of a request, and the path and the value of one of its headers.
type Header = (String, String, String);

#[derive(Clone, Debug, Default)]
pub(super) struct AgreedHeaders(BTreeSet<Header>);

impl AgreedHeaders {
    pub(super) fn new(filter: &Filter, runs: &[&State]) -> Self {
        let agreed = runs
            .iter()
            .map(|run| all(run))
            .reduce(|one, other| &one & &other);
        let mut agreed = agreed.unwrap_or_default();
        agreed.retain(|(address, path, _)| !filter.ignores(&format!("{address}.{path}")));
        Self(agreed)
    }

    /// Returns the requests of `actual` that lack an agreed header. A request with other `differences` is left out.
    pub(super) fn compare(&self, actual: &State, differences: &[Difference]) -> Vec<Difference> {
        let sent = all(actual);
        let mut lacking: BTreeMap<&String, Vec<_>> = BTreeMap::new();
        for (address, path, value) in self.0.difference(&sent) {
            lacking.entry(address).or_default().push((path, value));
        }
        lacking.retain(|address, _| differences.iter().all(|other| other.address != **address));
        let describe = |(address, headers): (&String, Vec<(&String, &String)>)| {
            let request = actual
                .headers
                .iter()
                .find(|request| address_of(request) == *address)?;
            let changes = headers.into_iter().map(|(path, value)| Change {
                path: path.clone(),
                expected: Expectation::Value(value.as_str().into()),
                actual: request.leaves.get(path).cloned(),
                seconds_from_now: None,
                direction: Direction::Unknown,
                amount: 1,
            });
            Some(Difference::changed(request, changes.collect()))
        };
        lacking.into_iter().filter_map(describe).collect()
    }
}

fn address_of(request: &Item) -> String {
    skeleton_address(&request.address(), &request.store)
}

fn all(state: &State) -> BTreeSet<Header> {
    let headers = state.headers.iter().flat_map(|request| {
        let own = request
            .leaves
            .iter()
            .filter(|(path, _)| path.starts_with(HEADERS));
        own.map(|(path, value)| (address_of(request), path.clone(), text(value)))
    });
    headers.collect()
}
