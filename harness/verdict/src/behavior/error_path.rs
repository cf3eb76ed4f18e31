//! Notices an action whose fault-free runs take only the error path of its job.
//!
//! Such a job catches its error, so it has no stack trace and no dead letter. Names and words are weak evidence,
//! which is why this fails no run.

use std::sync::LazyLock;

use regex::Regex;
use rehearsal_manifest::Manifest;

use crate::behavior::baseline::kind_name;
use crate::behavior::workload::Workload;
use crate::model::coverage::Gap;

/// Matches the name of a column that holds an error or counts them.
static ERROR_COLUMN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?i)(^|_)(errors?|errored|exception|failed|failures?|traceback)(_|$)")
        .expect("the regex is valid")
});
/// Matches a status that says so, in JSON.
static ERROR_STATUS: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(?i)^"(error|errored|failed|failure)"$"#).expect("the regex is valid")
});

/// Returns a gap if `workload` writes a record of a failure, and is not meant to fail.
pub(super) fn find(manifest: &Manifest, workload: &Workload) -> Option<Gap> {
    let kind = kind_name(manifest, &workload.load);
    if manifest.explore.may_fail.contains(&kind) {
        return None;
    }
    let mut columns = workload.expected.columns().into_iter();
    let evidence = columns.find_map(|((table, name), column)| {
        // A sample can bring the record of an earlier failure.
        let mut values = column.values.iter().filter(|_| column.is_written);
        let value = values.find(|value| reports_failure(&name, value))?;
        Some(format!("`{table}.{name}` = {value}"))
    })?;
    Some(Gap::ErrorPath {
        action: workload.load.kind.clone(),
        evidence,
    })
}

/// `value` is in JSON.
fn reports_failure(column: &str, value: &str) -> bool {
    let is_empty = ["0", "false", r#""""#, "[]", "{}", r#""0""#].contains(&value);
    let is_limit = column.starts_with("max");
    ERROR_STATUS.is_match(value) || ERROR_COLUMN.is_match(column) && !is_empty && !is_limit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recorded_failure_counts() {
        for (column, value, expected) in [
            ("status", r#""FAILED""#, true),
            ("parsing_error_count", "1", true),
            ("last_error", r#""timeout""#, true),
            ("status", r#""done""#, false),
            ("parsing_error_count", "0", false),
            ("error", r#""""#, false),
            ("max_failures", "5", false),
            ("terror_level", "3", false),
        ] {
            assert_eq!(reports_failure(column, value), expected, "{column}");
        }
    }
}
