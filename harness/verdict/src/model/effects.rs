//! What an action does without faults. An *action* is one kind of message, and an *effect* is one
//! part of the state that it changes.
//!
//! The effects are saved with the accepted findings. A job that has stopped working has no findings
//! either, so without them it would look like a job whose bugs are fixed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::normalized::{NormalizedCall, Signature};
use rehearsal_core::redact::redactor;
use rehearsal_core::state::StoreKind;
use rehearsal_manifest::sample::action_of;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::compare::Expected;
use crate::model::point::Load;

/// One part of the state that an action changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Effect {
    /// The kind of message if the manifest has several, or the job of a sample.
    #[serde(default)]
    pub kind: Option<String>,
    /// The address of a table, key or request path, in the syntax of `explore.ignore`.
    pub state: String,
    /// The column of that table, if the effect is an update of it.
    #[serde(default)]
    pub column: Option<String>,
    /// A digest of the final values of `column`. It tells an update that is lost from one that has
    /// become needless, and keeps data out of the accepted file.
    #[serde(default)]
    pub digest: Option<String>,
    /// The number of requests or committed updates for each message, if there are several.
    #[serde(default)]
    pub count: Option<u32>,
}

/// The effects of all actions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effects {
    pub changed: BTreeSet<Effect>,
    /// The other columns of the changed rows.
    pub(crate) unchanged: BTreeSet<Effect>,
}

/// What has become of an accepted effect.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Fate<'a> {
    Kept,
    Renamed(&'a Effect),
    Lost,
}

impl Effect {
    pub(crate) fn address(&self) -> String {
        match &self.column {
            Some(column) => format!("{}.{column}", self.state),
            None => self.state.clone(),
        }
    }

    fn has_address_of(&self, other: &Self) -> bool {
        self.state == other.state && self.column == other.column
    }

    /// Returns the table of a column, or the dependency of a key or path. A table has neither.
    fn parent(&self) -> Option<&str> {
        match self.column {
            Some(_) => Some(&self.state),
            None => self.state.split_once('/').map(|(dependency, _)| dependency),
        }
    }
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.address())?;
        self.kind.iter().try_for_each(|kind| write!(f, " ({kind})"))
    }
}

impl Effects {
    /// Adds an action that makes `calls` for its first message, and ends in the `expected` state.
    pub(crate) fn add(&mut self, load: &Load, expected: &Expected, calls: &[AnsweredCall]) {
        let effect = |state: &str| Effect {
            kind: load.kind.as_deref().map(|kind| action_of(kind).to_owned()),
            state: redactor().stable(state).into_owned(),
            ..Effect::default()
        };
        // The rows of a sample come from a unit test, so their number says nothing about the job.
        let is_counted = |count: &u32| *count > 1 && !load.is_sample();
        let mut requests: BTreeMap<String, u32> = BTreeMap::new();
        for (address, store) in expected.effects() {
            *requests.entry(address).or_default() += u32::from(store == StoreKind::Requests);
        }
        for (address, count) in requests {
            let count = Some(count / load.messages).filter(is_counted);
            self.changed.insert(Effect {
                count,
                ..effect(&address)
            });
        }
        for ((table, name), column) in expected.columns() {
            // The final state does not show an update of a row that the same action has inserted.
            let is_updated = calls
                .iter()
                .any(|answered| updates(&answered.call.normalized, &table, &name));
            let hash = Sha256::digest(format!("{:?}", column.values));
            let prefix = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]);
            let effect = Effect {
                count: Some(count_updates(calls, &table, &name)).filter(is_counted),
                column: Some(name),
                digest: (!load.is_sample()).then(|| format!("{prefix:08x}")),
                ..effect(&table)
            };
            if column.is_replaced || is_updated && !column.values.is_empty() {
                self.changed.insert(effect);
            } else {
                self.unchanged.insert(effect);
            }
        }
    }

    /// Returns the fate of each of the `accepted` effects. `tables` are all that exist now.
    ///
    /// An effect is kept if the action still has it in full, or if its column ends with the same
    /// values without the update. Otherwise, it is renamed if its address is gone and a new effect
    /// has the same parent. In all other cases it is lost.
    pub(crate) fn trace<'a>(
        &'a self,
        accepted: &'a BTreeSet<Effect>,
        tables: &[String],
    ) -> Vec<(&'a Effect, Fate<'a>)> {
        let mut added: Vec<&Effect> = self.changed.iter().collect();
        added.retain(|new| !accepted.iter().any(|old| old.has_address_of(new)));
        let mut fates = Vec::new();
        for old in accepted {
            // An action that was renamed, or was the only one, may be any of the present ones.
            let has_kind = self.changed.iter().any(|new| new.kind == old.kind);
            let is_own = |new: &&Effect| !has_kind || new.kind == old.kind;
            let changed = || self.changed.iter().filter(is_own);
            let unchanged = self
                .unchanged
                .iter()
                .filter(is_own)
                .find(|new| new.has_address_of(old));
            // Fewer updates that end with another value have stopped halfway.
            let is_whole = |new: &Effect| {
                new.count >= old.count || old.column.is_some() && new.digest == old.digest
            };
            let is_kept = changed().any(|new| new.has_address_of(old) && is_whole(new))
                || unchanged.is_some_and(|new| new.digest.is_some() && new.digest == old.digest)
                // The effect on the whole table speaks for its columns.
                || old.column.is_some() && !changed().any(|new| new.state == old.state);
            let still_exists = unchanged.is_some()
                || changed().any(|new| new.has_address_of(old))
                || tables.contains(&old.address());
            // A new effect beside the old one is most likely that one under a new name.
            let successor = added
                .iter()
                .position(|new| is_own(new) && new.parent() == old.parent());
            let fate = match successor {
                _ if is_kept => Fate::Kept,
                Some(index) if !still_exists => Fate::Renamed(added.remove(index)),
                _ => Fate::Lost,
            };
            fates.push((old, fate));
        }
        fates
    }
}

/// Counts the commits that have updated `column`.
fn count_updates(calls: &[AnsweredCall], table: &str, column: &str) -> u32 {
    let commits = calls.iter().filter(|answered| {
        answered.wrote
            && !answered.is_in_transaction
            && has_update(&answered.call.normalized, table, column)
    });
    u32::try_from(commits.count()).unwrap_or(u32::MAX)
}

/// Returns whether `call` has an `update` that assigns to `column`. `table` is named as in the state.
pub(crate) fn updates(call: &NormalizedCall, table: &str, column: &str) -> bool {
    !matches!(call.signature, Signature::Commit(_)) && has_update(call, table, column)
}

/// Like [`updates`], but also true for the commit of such a statement.
fn has_update(call: &NormalizedCall, table: &str, column: &str) -> bool {
    let table = table.rsplit([':', '.']).next().unwrap_or_default();
    let mut statements = call.facts.statements().iter();
    statements.any(|statement| statement.updates(table, column))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses effects such as `pay orders` and `pay orders status paid`.
    fn parse(effects: &[&str]) -> BTreeSet<Effect> {
        let effects = effects.iter().map(|effect| {
            let mut words = effect.split(' ').map(str::to_owned);
            Effect {
                kind: words.next(),
                state: words.next().unwrap(),
                column: words.next(),
                digest: words.next(),
                count: None,
            }
        });
        effects.collect()
    }

    fn lost(accepted: &BTreeSet<Effect>, changed: &[&str], unchanged: &[&str]) -> Vec<String> {
        let now = Effects {
            changed: parse(changed),
            unchanged: parse(unchanged),
        };
        let fates = now.trace(accepted, &[]).into_iter();
        fates
            .filter(|(_, fate)| *fate == Fate::Lost)
            .map(|(old, _)| old.address())
            .collect()
    }

    #[test]
    fn an_update_is_lost_only_if_its_column_ends_with_another_value() {
        let accepted = parse(&["pay orders", "pay orders status paid"]);
        for (changed, unchanged, is_lost) in [
            (&["pay orders"][..], &["pay orders status new"][..], true),
            (
                &["pay orders", "pay orders error x"],
                &["pay orders status new"],
                true,
            ),
            (&["pay orders"], &["pay orders status paid"], false),
            (&["pay orders", "pay orders status settled"], &[], false),
            (&["pay orders", "pay orders stage paid"], &[], false),
            (&["pay sales", "pay sales status paid"], &[], false),
        ] {
            let expected = Vec::from_iter(is_lost.then_some("orders.status"));
            assert_eq!(lost(&accepted, changed, unchanged), expected, "{changed:?}");
        }
    }

    #[test]
    fn another_action_does_not_make_up_for_a_lost_effect() {
        let accepted = parse(&["pay orders", "pay mail/", "ship mail/"]);
        assert_eq!(
            lost(&accepted, &["pay orders", "ship mail/"], &[]),
            ["mail/"]
        );
        assert!(lost(&accepted, &["buy orders", "buy mail/", "ship mail/"], &[]).is_empty());
    }

    #[test]
    fn one_of_two_requests_can_be_lost() {
        let twice = parse(&["pay mail/"]).into_iter().map(|mail| Effect {
            count: Some(2),
            ..mail
        });
        assert_eq!(lost(&twice.collect(), &["pay mail/"], &[]), ["mail/"]);
    }

    #[test]
    fn the_last_of_two_updates_can_be_lost() {
        let mut accepted = parse(&["pay orders"]);
        let status = parse(&["pay orders status shipped"]).into_iter();
        accepted.extend(status.map(|status| Effect {
            count: Some(2),
            ..status
        }));
        let lost = |status| lost(&accepted, &["pay orders", status], &[]);
        assert_eq!(lost("pay orders status paid"), ["orders.status"]);
        assert!(lost("pay orders status shipped").is_empty());
    }
}
