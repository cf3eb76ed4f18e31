//! Splits sentences and step expressions into words.

/// Words that are too common to carry meaning, as [`stem`] shortens them.
const STOP_WORDS: [&str; 30] = [
    "th", "a", "an", "of", "be", "have", "to", "at", "by", "in", "for", "and", "it", "its", "that",
    "this", "with", "from", "on", "as", "som", "i", "do", "ther", "tim", "any", "against", "into",
    "up", "also",
];

const IRREGULAR: [(&str, &[&str]); 11] = [
    ("be", &["is", "are", "was", "were", "been"]),
    ("have", &["has", "had", "have"]),
    ("do", &["does", "did"]),
    ("die", &["die", "dies", "died"]),
    ("send", &["sent"]),
    ("get", &["got"]),
    ("run", &["ran"]),
    ("los", &["lost"]),
    ("0", &["no", "none", "zero"]),
    ("1", &["one", "once"]),
    ("2", &["two", "twice"]),
];

/// One word of a step expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Word<'a> {
    /// Any of these words, such as `is/are`. One may end in optional text, such as `time(s)`.
    Literal(Vec<&'a str>),
    /// A parameter, with the text that follows it without a space, as in `{int}%`.
    Parameter { kind: &'a str, suffix: &'a str },
}

/// Splits a Cucumber expression at its spaces.
pub fn words_of_expression(expression: &str) -> impl Iterator<Item = Word<'_>> {
    expression.split_whitespace().map(|word| {
        match word.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
            Some((kind, suffix)) => Word::Parameter { kind, suffix },
            None => Word::Literal(word.split('/').collect()),
        }
    })
}

/// Returns whether an expression consists only of parameters and very common words such as "the".
pub(super) fn is_catch_all(expression: &str) -> bool {
    words_of_expression(expression).all(|word| match word {
        Word::Literal(words) => words.iter().all(|form| is_stop_word(&stem(form))),
        Word::Parameter { .. } => true,
    })
}

/// Returns the stems of the words in `text`. `maxReceiveCount` and `dead-letter` are several words.
pub(super) fn stems(text: &str) -> Vec<String> {
    let mut spaced = String::with_capacity(text.len());
    for letter in text.chars() {
        if letter.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(if letter.is_alphanumeric() {
            letter
        } else {
            ' '
        });
    }
    spaced.split_whitespace().map(stem).collect()
}

/// Removes tense and plural suffixes from a word.
fn stem(word: &str) -> String {
    let word = word.to_lowercase();
    if let Some((stem, _)) = IRREGULAR.iter().find(|(_, forms)| forms.contains(&&*word)) {
        return (*stem).to_owned();
    }
    let endings = ["ing", "ed", "es", "s"].into_iter();
    let mut short = endings.filter_map(|ending| word.strip_suffix(ending));
    let short = short.find(|base| base.len() >= 3).unwrap_or(&word);
    let mut letters: Vec<char> = short.trim_end_matches('e').chars().collect();
    match letters[..] {
        // `stopped` doubles the last letter of `stop`.
        [.., before, last] if before == last && last.is_alphabetic() => _ = letters.pop(),
        // `retries` and `retried` end like `retry`.
        [_, _, .., ref mut last @ 'i'] => *last = 'y',
        _ => {}
    }
    letters.into_iter().collect()
}

pub(super) fn is_stop_word(stem: &str) -> bool {
    STOP_WORDS.contains(&stem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_of_a_word_have_one_stem() {
        for forms in [
            "commit committed committing",
            "retry retries retried",
            "process processes processing",
            "lose loses lost",
            "1 one once",
        ] {
            let stems = stems(forms);
            assert!(stems.iter().all(|stem| *stem == stems[0]), "{stems:?}");
        }
    }

    #[test]
    fn splits_compound_names() {
        assert_eq!(stems("maxReceiveCount"), stems("max receive-count"));
    }
}
