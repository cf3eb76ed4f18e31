//! Renders the accepted results as a table in a Markdown page.

use std::fmt::Write as _;

use super::gate::List;
use super::variant::{Mark, VariantKind};

const END: &str = "<!-- end of mutation results -->";

/// Renders the counts per mutant kind as a Markdown table, followed by the run times.
pub(super) fn figures(list: &List) -> String {
    let mut table = "| kind | tested | caught by rule | caught by scenario | effective | timed out | missed or vacuous | untested |\n\
                     |---|---|---|---|---|---|---|---|\n"
        .to_owned();
    for kind in VariantKind::ALL {
        let of = list.results.values().filter(|entry| entry.kind == kind);
        let of: Vec<Mark> = of.map(|entry| entry.mark).collect();
        if of.is_empty() {
            continue;
        }
        let count = |marks: &[Mark]| of.iter().filter(|mark| marks.contains(mark)).count();
        let _ = writeln!(
            table,
            "| {} | {} | {} | {} | {} | {} | {} | {} |",
            kind.plural(),
            of.len(),
            count(&[Mark::SeenByRule]),
            count(&[Mark::Seen]),
            count(&[Mark::Decides]),
            count(&[Mark::Late]),
            count(&[Mark::Unseen, Mark::DecidesNothing]),
            count(&[Mark::Untold]),
        );
    }
    let took = list.timings.iter().map(|timing| {
        let kinds: Vec<&str> = timing.kinds.iter().map(|kind| kind.plural()).collect();
        format!("{} {} s", kinds.join(", "), timing.seconds)
    });
    let mut took: Vec<String> = took.collect();
    took.sort();
    if !took.is_empty() {
        let _ = writeln!(table, "\nRun time: {}.", took.join("; "));
    }
    table
}

/// Returns `page` with an updated table between the markers for `system`.
///
/// # Errors
/// If the markers are missing. The error lists them.
pub fn figures_in(list: &List, page: &str, system: &str) -> Result<String, String> {
    let begin = format!("<!-- mutation results: {system} -->");
    let lacking = || format!("`{begin}` and `{END}`");
    let (before, rest) = page.split_once(&begin).ok_or_else(lacking)?;
    let (_, after) = rest.split_once(END).ok_or_else(lacking)?;
    Ok(format!(
        "{before}{begin}\n\n{}\n{END}{after}",
        figures(list)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_gets_the_figures_of_one_system_and_keeps_all_else() {
        let list = List::default();
        let page = format!(
            "a\n<!-- mutation results: shop -->\nstale\n{END}\n<!-- mutation results: desk \
             -->\nkept\n{END}\n"
        );
        let filled = figures_in(&list, &page, "shop").unwrap();
        assert!(
            filled.starts_with("a\n") && filled.contains("| kind |") && filled.contains("kept")
        );
        assert!(!filled.contains("stale"), "{filled}");
        assert_eq!(figures_in(&list, &filled, "shop").unwrap(), filled);
        insta::assert_snapshot!(figures_in(&list, &page, "mill").unwrap_err());
    }
}
