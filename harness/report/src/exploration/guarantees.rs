//! Prints the table of guarantees.

use std::fmt::Write as _;

use rehearsal_verdict::GuaranteeReport;

/// Returns one line for each guarantee that the run was asked to test, between empty lines.
pub(super) fn table(guarantees: &[GuaranteeReport]) -> String {
    let mut text = String::new();
    for guarantee in guarantees {
        let GuaranteeReport {
            name,
            result,
            fact,
            is_selected,
        } = guarantee;
        if *is_selected {
            let _ = writeln!(text, "  {name:<15}  {result:<13}  {fact}");
        }
    }
    format!("guarantees:\n{text}\n")
}
