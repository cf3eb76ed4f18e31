//! Masks that select the parts of a row to compare.
//!
//! Some values, such as timestamps and random IDs, differ between runs. For those values, a mask
//! compares only whether they are null.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::redact::{ANY, Redactor};
use rehearsal_core::timestamps::mask_timestamps;
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mask {
    Exact,
    /// Compares only whether the value is null.
    Present,
    /// Compares only these fields of an object.
    Fields(BTreeMap<String, Self>),
}

impl Mask {
    /// Given the rows from two runs, returns the strictest mask under which they are equal. The
    /// mask covers only the selected columns.
    pub fn common(one: &[Value], other: &[Value], is_selected: &dyn Fn(&str) -> bool) -> Self {
        let names = names(one.iter().chain(other)).into_iter();
        let members = names.filter(|name| is_selected(name)).filter_map(|name| {
            let (one, other) = (members(one, name), members(other, name));
            let same = |mask: &Self| mask.lines(&one) == mask.lines(&other);
            // Never compare timestamps exactly: the two runs may have produced the same one by
            // chance.
            let has_time = Self::Exact
                .lines(&one)
                .iter()
                .any(|text| mask_timestamps(text) != text.as_str());
            let mask = if same(&Self::Exact) && !has_time {
                Self::Exact
            } else if one.iter().chain(&other).all(Value::is_object) {
                Self::common(&one, &other, &|_| true)
            } else {
                Self::Present
            };
            same(&mask).then(|| (name.clone(), mask))
        });
        Self::Fields(members.collect())
    }

    /// Returns the mask implied by the expected rows in a feature file.
    pub(crate) fn from_expected(rows: &[Value]) -> Self {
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
    pub fn lines(&self, values: &[Value]) -> Vec<String> {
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

/// Replaces every value in a secret column with [`ANY`]. A redacted value would never match the
/// real value in a later run.
pub fn without_secrets(lines: &[String], redactor: &Redactor) -> Vec<String> {
    let rows = lines.iter().filter_map(|it| serde_json::from_str(it).ok());
    let rows: Vec<Value> = rows.collect();
    let masks = names(rows.iter()).into_iter().map(|name| {
        let is_secret = rows.iter().any(|row| {
            let cell = serde_json::json!({ name: row[name] }).to_string();
            redactor.text(&cell) != cell
        });
        (
            name.clone(),
            if is_secret {
                Mask::Present
            } else {
                Mask::Exact
            },
        )
    });
    Mask::Fields(masks.collect()).lines(&rows)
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn row(receipt: &Value, state: &str, second: u32) -> [Value; 1] {
        let at = format!("2026-12-01T10:00:0{second}+00:00");
        [json!({"receipt": receipt, "doc": {"at": at, "state": state}})]
    }

    #[test]
    fn expected_rows_still_match_after_redaction() {
        let redactor = Redactor::default();
        redactor.add_password("s3cret-value");
        redactor.add_name(rehearsal_core::redact::Source::Column, "t.pin");
        let rows = [
            json!({"id": 1, "note": "t=s3cret-value", "pin": 12}),
            json!({"id": 2, "note": "plain", "pin": null}),
        ];
        let lines = without_secrets(&Mask::Exact.lines(&rows), &redactor);
        assert_eq!(lines[0], r#"{"id":1,"note":"<any>","pin":"<any>"}"#);
        let parse = |line: &String| serde_json::from_str(&redactor.text(line)).unwrap();
        let expected: Vec<Value> = lines.iter().map(parse).collect();
        assert_eq!(
            Mask::from_expected(&expected).lines(&rows),
            Mask::Exact.lines(&expected)
        );
    }

    #[test]
    fn varying_fields_only_need_to_be_present() {
        let one = row(&json!(1), "paid", 0);
        let mask = Mask::common(&one, &row(&json!(2), "paid", 0), &|_| true);
        let expected = mask.lines(&one);
        assert_eq!(
            expected,
            [r#"{"doc":{"at":"<any>","state":"paid"},"receipt":"<any>"}"#]
        );
        assert_eq!(mask.lines(&row(&json!(3), "paid", 7)), expected);
        assert_ne!(mask.lines(&row(&Value::Null, "paid", 0)), expected);
        assert_ne!(mask.lines(&row(&json!(1), "new", 0)), expected);
        let parsed: Value = serde_json::from_str(&expected[0]).unwrap();
        assert_eq!(Mask::from_expected(&[parsed]), mask);
    }

    #[test]
    fn omits_fields_that_are_sometimes_null() {
        let mask = Mask::common(&[json!({"a": 1})], &[json!({"a": null})], &|_| true);
        assert_eq!(mask, Mask::Fields(BTreeMap::new()));
    }
}
