//! Suggests corrections for misspelled names, and formats lists of names for error messages.

use std::fmt::Write as _;

/// Returns the known name that is most similar to the given one, if any is similar enough.
pub fn nearest<'k>(written: &str, known: impl IntoIterator<Item = &'k str>) -> Option<String> {
    let folded = written.to_lowercase().replace(['_', ' '], "-");
    let limit = (folded.chars().count() / 4).max(1);
    known
        .into_iter()
        .map(|name| {
            let candidate = name.to_lowercase().replace(['_', ' '], "-");
            (strsim::osa_distance(&folded, &candidate), name)
        })
        .filter(|(distance, _)| *distance <= limit)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name.to_owned())
}

/// Formats names as `` `a`, `b` or `c` ``.
pub(crate) fn any_of<S: AsRef<str>>(names: &[S]) -> String {
    let mut text = String::new();
    for (index, name) in names.iter().enumerate() {
        let separator = match index {
            0 => "",
            _ if index + 1 == names.len() => " or ",
            _ => ", ",
        };
        let _ = write!(text, "{separator}`{}`", name.as_ref());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_name_for_typo() {
        let known = ["statement", "transaction", "action"];
        assert_eq!(nearest("statment", known).as_deref(), Some("statement"));
        assert_eq!(
            nearest("Ready_Within", ["ready_within"]).as_deref(),
            Some("ready_within")
        );
        assert_eq!(nearest("colour", known), None);
    }

    #[test]
    fn joins_names_with_or() {
        assert_eq!(any_of(&["a", "b", "c"]), "`a`, `b` or `c`");
        assert_eq!(any_of::<&str>(&[]), "");
    }
}
