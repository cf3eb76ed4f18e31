//! Other wordings of a step, made by exchanging phrases that mean the same.

use std::collections::{HashSet, VecDeque};

/// The most phrases to exchange in one step. `two messages were never completed` needs three, and
/// each further one multiplies the time that an undefined step takes.
const MAX_EXCHANGES: usize = 3;

/// Groups of phrases that mean the same.
#[derive(Clone, Debug, Default)]
pub(super) struct Equivalents(Vec<Vec<String>>);

impl Equivalents {
    pub(super) fn extend(&mut self, groups: impl IntoIterator<Item = Vec<String>>) {
        self.0.extend(groups);
    }

    /// Returns the other wordings of `text`, starting with those that differ least from it.
    pub(super) fn wordings(&self, text: &str) -> impl Iterator<Item = String> {
        let mut seen = HashSet::from([text.to_owned()]);
        let mut pending = VecDeque::from([(text.to_owned(), 0)]);
        let all = std::iter::from_fn(move || {
            let (text, exchanges) = pending.pop_front()?;
            if exchanges < MAX_EXCHANGES {
                let mut next = self.exchange_one(&text);
                next.retain(|wording| seen.insert(wording.clone()));
                pending.extend(next.into_iter().map(|wording| (wording, exchanges + 1)));
            }
            Some(text)
        });
        all.skip(1)
    }

    /// Returns the wordings that differ from `text` in one phrase.
    pub(super) fn exchange_one(&self, text: &str) -> Vec<String> {
        let mut wordings = Vec::new();
        for group in &self.0 {
            for phrase in group {
                for (start, _) in text.match_indices(phrase.as_str()) {
                    let before = &text[..start];
                    let after = &text[start + phrase.len()..];
                    let is_whole = (before.is_empty() || before.ends_with(' '))
                        && (after.is_empty() || after.starts_with([' ', ',']));
                    if is_whole && !ends_in_quotes(before) {
                        let others = group.iter().filter(|other| *other != phrase);
                        wordings.extend(others.map(|other| format!("{before}{other}{after}")));
                    }
                }
            }
        }
        wordings
    }
}

fn ends_in_quotes(text: &str) -> bool {
    let open = text.chars().fold(None, |open, next| match (open, next) {
        (None, '"' | '\'') => Some(next),
        (Some(quote), _) if quote == next => None,
        _ => open,
    });
    open.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wordings(text: &str) -> Vec<String> {
        let groups = [vec!["is", "was"], vec!["is killed", "crashes"]];
        let groups = groups.map(|group| group.into_iter().map(str::to_owned).collect());
        Equivalents(groups.into()).wordings(text).collect()
    }

    #[test]
    fn nearest_wording_comes_first() {
        assert_eq!(wordings("it crashes"), ["it is killed", "it was killed"]);
    }

    #[test]
    fn keeps_parts_of_words_and_quoted_text() {
        assert_eq!(
            wordings("this is \"as it is now\""),
            ["this was \"as it is now\""]
        );
    }
}
