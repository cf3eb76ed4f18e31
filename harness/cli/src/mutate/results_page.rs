//! Renders the accepted mutation results as a table in a Markdown page.

use std::fmt::Write as _;

use super::gate::AcceptedMutants;
use super::mutant::{Mark, MutantKind};

const END_MARKER: &str = "<!-- end of mutation results -->";

/// Renders a Markdown table that counts the results for each kind of mutant. A line below the table
/// says how long the tests took.
pub(super) fn render_table(list: &AcceptedMutants) -> String {
    let mut table = "| kind | tested | caught by rule | caught by scenario | effective | timed out | missed or vacuous | untested |\n\
                     |---|---|---|---|---|---|---|---|\n"
        .to_owned();
    for kind in MutantKind::ALL {
        let kind_marks = list.results.values().filter(|entry| entry.kind == kind);
        let kind_marks: Vec<Mark> = kind_marks.map(|entry| entry.mark).collect();
        if kind_marks.is_empty() {
            continue;
        }
        let count = |marks: &[Mark]| {
            kind_marks
                .iter()
                .filter(|mark| marks.contains(mark))
                .count()
        };
        let _ = writeln!(
            table,
            "| {} | {} | {} | {} | {} | {} | {} | {} |",
            kind.plural(),
            kind_marks.len(),
            count(&[Mark::CaughtByRule]),
            count(&[Mark::Caught]),
            count(&[Mark::Effective]),
            count(&[Mark::TimedOut]),
            count(&[Mark::Missed, Mark::Vacuous]),
            count(&[Mark::Untested]),
        );
    }
    let duration = list.timings.iter().map(|timing| {
        let kinds: Vec<&str> = timing.kinds.iter().map(|kind| kind.plural()).collect();
        format!("{} {} s", kinds.join(", "), timing.seconds)
    });
    let mut duration: Vec<String> = duration.collect();
    duration.sort();
    if !duration.is_empty() {
        let _ = writeln!(table, "\nRun time: {}.", duration.join("; "));
    }
    table
}

/// Returns `page` with an updated table for `system`. The table replaces the text between `<!--
/// mutation results: SYSTEM -->` and `END_MARKER`.
///
/// # Errors
/// If one of these two markers is missing. The error message lists both markers.
pub fn update_page(list: &AcceptedMutants, page: &str, system: &str) -> Result<String, String> {
    let begin = format!("<!-- mutation results: {system} -->");
    let missing_markers = || format!("`{begin}` and `{END_MARKER}`");
    let (before, rest) = page.split_once(&begin).ok_or_else(missing_markers)?;
    let (_, after) = rest.split_once(END_MARKER).ok_or_else(missing_markers)?;
    Ok(format!(
        "{before}{begin}\n\n{}\n{END_MARKER}{after}",
        render_table(list)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn updates_only_the_table_of_one_system() {
        let list = AcceptedMutants::default();
        let page = format!(
            "a\n<!-- mutation results: shop -->\nstale\n{END_MARKER}\n<!-- mutation results: desk \
             -->\nkept\n{END_MARKER}\n"
        );
        let updated = update_page(&list, &page, "shop").unwrap();
        assert!(
            updated.starts_with("a\n") && updated.contains("| kind |") && updated.contains("kept")
        );
        assert!(!updated.contains("stale"), "{updated}");
        assert_eq!(update_page(&list, &updated, "shop").unwrap(), updated);
        insta::assert_snapshot!(update_page(&list, &page, "mill").unwrap_err());
    }
}
