//! The figures of a list of accepted variants, for a page that is kept beside it.

use std::fmt::Write as _;

use super::accepted::Accepted;
use super::variant::{Mark, VariantKind};

const END: &str = "<!-- end of figures -->";

impl Accepted {
    /// The figures by kind, as a table of Markdown, and how long they took.
    pub fn figures(&self) -> String {
        let mut table = "| kind | tried | by a rule | by the suite | decide | late | not seen, or decides nothing | not told |\n\
                         |---|---|---|---|---|---|---|---|\n"
            .to_owned();
        for kind in VariantKind::ALL {
            let start = format!("{kind}: ");
            let of: Vec<Mark> = self
                .variants
                .iter()
                .filter(|(name, _)| name.starts_with(&start))
                .map(|(_, mark)| *mark)
                .collect();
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
        let took = self.seconds.iter();
        let took: Vec<String> = took.map(|(of, took)| format!("{of} {took} s")).collect();
        if !took.is_empty() {
            let _ = writeln!(table, "\nIt took: {}.", took.join("; "));
        }
        table
    }

    /// A page of Markdown with these figures in the place that it keeps for those of `system`.
    ///
    /// # Errors
    /// The two lines that the page lacks.
    pub fn figures_in(&self, page: &str, system: &str) -> Result<String, String> {
        let begin = format!("<!-- figures of {system} -->");
        let lacking = || format!("`{begin}` and `{END}`");
        let (before, rest) = page.split_once(&begin).ok_or_else(lacking)?;
        let (_, after) = rest.split_once(END).ok_or_else(lacking)?;
        Ok(format!(
            "{before}{begin}\n\n{}\n{END}{after}",
            self.figures()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_gets_the_figures_of_one_system_and_keeps_all_else() {
        let list = Accepted::default();
        let page = format!(
            "a\n<!-- figures of shop -->\nstale\n{END}\n<!-- figures of desk -->\nkept\n{END}\n"
        );
        let filled = list.figures_in(&page, "shop").unwrap();
        assert!(
            filled.starts_with("a\n") && filled.contains("| kind |") && filled.contains("kept")
        );
        assert!(!filled.contains("stale"), "{filled}");
        assert_eq!(list.figures_in(&filled, "shop").unwrap(), filled);
        assert!(
            list.figures_in(&page, "mill")
                .unwrap_err()
                .contains("figures of mill")
        );
    }
}
