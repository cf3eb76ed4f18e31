//! Masks that select the parts of a row to compare.
//!
//! Some values, such as timestamps and random IDs, differ between runs. For those values, a mask
//! compares only whether they are null.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::redact::ANY;
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Mask {
    Exact,
    /// Compares only whether the value is null.
    Present,
    /// Compares only these fields of an object.
    Fields(BTreeMap<String, Self>),
}

impl Mask {
    /// Returns the mask implied by the expected rows in a feature file.
    pub(super) fn from_expected(rows: &[Value]) -> Self {
        let members = names(rows.iter()).into_iter().map(|name| {
            let values = members(rows, name);
            let has_wildcard = |value: &Value| value.is_object() && value.to_string().contains(ANY);
            let mask = if values.iter().any(|value| value == ANY) {
                Self::Present
            } else if values.iter().any(has_wildcard) {
                Self::from_expected(&values)
            } else {
                Self::Exact
            };
            (name.clone(), mask)
        });
        Self::Fields(members.collect())
    }

    /// Applies the mask to each value and returns the results as sorted JSON lines.
    pub(super) fn lines(&self, values: &[Value]) -> Vec<String> {
        let mut lines: Vec<String> = values
            .iter()
            .map(|value| self.apply(value).to_string())
            .collect();
        lines.sort_unstable();
        lines
    }

    fn apply(&self, value: &Value) -> Value {
        match self {
            Self::Present if !value.is_null() => ANY.into(),
            Self::Fields(members) if value.is_object() => members
                .iter()
                .map(|(name, mask)| (name.clone(), mask.apply(&value[name])))
                .collect(),
            _ => value.clone(),
        }
    }
}

fn names<'v>(values: impl Iterator<Item = &'v Value>) -> BTreeSet<&'v String> {
    values
        .filter_map(Value::as_object)
        .flat_map(|object| object.keys())
        .collect()
}

fn members(values: &[Value], name: &str) -> Vec<Value> {
    values.iter().map(|value| value[name].clone()).collect()
}
