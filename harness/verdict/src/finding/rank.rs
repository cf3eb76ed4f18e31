//! Decides which damage matters most to a reader.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::footprint::Footprint;
use rehearsal_core::normalized::Verb;
use rehearsal_core::state::StoreKind;
use rehearsal_manifest::sample::action_of;

use crate::compare::{DifferenceKind, Extra};
use crate::judge::damage::Window;
use crate::model::flow::{Flow, table_of};

/// A table that at least this many actions only append to is probably a log.
const MIN_LOG_WRITERS: usize = 3;

/// How much a kind of damage matters to a reader. A finding leads with the lowest rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    External,
    /// A row is missing, repeated or wrong.
    Rows,
    Other,
    /// A record that is left over, which is mostly a sign of other damage.
    Leftover,
    /// A table to which many actions only append.
    Log,
    /// A library's own keys, such as the results that it stores.
    Library,
    /// A rule or unfinished work, which names no state.
    Reason,
}

impl Rank {
    pub(super) fn of(flow: &Flow, window: &Window<'_>, logs: &BTreeSet<&str>) -> Self {
        let Some(difference) = window.difference() else {
            return Self::Reason;
        };
        let state = window.key.state.to_string().to_lowercase();
        let words = state.split(|c: char| !c.is_alphanumeric());
        let mut libraries = flow.libraries.iter();
        let is_leftover = difference.kind == DifferenceKind::Unexpected
            && difference.extra != Some(Extra::Undeleted);
        match difference.store_kind {
            StoreKind::Requests => Self::External,
            _ if libraries.any(|library| {
                words
                    .clone()
                    .any(|word| library.name.eq_ignore_ascii_case(word))
            }) =>
            {
                Self::Library
            }
            _ if table_of(difference).is_some_and(|table| logs.contains(table.as_str())) => {
                Self::Log
            }
            _ if is_leftover => Self::Leftover,
            StoreKind::Table => Self::Rows,
            _ => Self::Other,
        }
    }
}

/// Returns the tables that many actions insert into, and that no call uses in any other way.
pub(super) fn log_tables(flows: &[Flow]) -> BTreeSet<&str> {
    let mut writers: BTreeMap<&str, BTreeSet<Option<&str>>> = BTreeMap::new();
    let mut used = BTreeSet::new();
    for flow in flows {
        for call in flow.calls.iter().filter(|call| !flow.is_library_call(call)) {
            let facts = &call.call.facts;
            if let Footprint::Known { reads, writes } = facts.footprint()
                && !facts.statements().is_empty()
            {
                used.extend(reads.iter().map(String::as_str));
                for table in writes {
                    writers
                        .entry(table)
                        .or_default()
                        .insert(flow.kind.as_deref().map(action_of));
                }
            }
            for statement in facts.statements() {
                used.extend(statement.updated.keys().map(String::as_str));
                used.extend(
                    statement
                        .tables()
                        .filter(|_| statement.verb != Verb::Insert),
                );
            }
        }
    }
    writers.retain(|table, actions| actions.len() >= MIN_LOG_WRITERS && !used.contains(table));
    writers.into_keys().collect()
}
