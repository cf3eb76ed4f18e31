//! Detects typos in a call pattern by comparing its words with those of observed calls.

/// The minimum word length for typo detection. Shorter words are often similar by chance.
const MIN_LENGTH: usize = 4;

/// Words of at least this length may contain two typos.
const TWO_TYPO_LENGTH: usize = 10;

fn is_word_char(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter| !is_word_char(letter))
}

/// Replaces whole words only, so that replacing `job` does not change `job_id`.
pub(super) fn replace_word(text: &str, word: &str, replacement: &str) -> String {
    let pieces = text.split_inclusive(|letter| !is_word_char(letter));
    pieces
        .map(|piece| match piece.strip_prefix(word) {
            Some(rest) if !rest.starts_with(is_word_char) => format!("{replacement}{rest}"),
            _ => piece.to_owned(),
        })
        .collect()
}

/// Returns whether `written` is a likely misspelling of `observed`.
///
/// Similar words are not treated as typos if they differ in their first letter (`failed`,
/// `mailed`), a digit (`shard1`, `shard2`) or a one-letter suffix (`queue_a`, `queue_b`).
pub(super) fn is_typo(written: &str, observed: &str) -> bool {
    // Compare the first letters first, which rejects most pairs without allocating.
    let first = |word: &str| word.chars().flat_map(char::to_lowercase).next();
    if first(written) != first(observed) {
        return false;
    }
    let one = written.to_lowercase();
    let other = observed.to_lowercase();
    let distinguishing_parts = |word: &str| {
        let digits: String = word.chars().filter(char::is_ascii_digit).collect();
        let suffix = word.rsplit_once('_').map(|(_, last)| last.to_owned());
        let letter = suffix.filter(|last| last.chars().count() == 1);
        (digits, letter)
    };
    let length = one.chars().count().max(other.chars().count());
    written != observed
        && length >= MIN_LENGTH
        && distinguishing_parts(&one) == distinguishing_parts(&other)
        && strsim::damerau_levenshtein(&one, &other) <= 1 + usize::from(length >= TWO_TYPO_LENGTH)
}

#[cfg(test)]
mod tests {
    use rehearsal_core::normalized::NormalizedCall;

    use crate::protocol::CallPattern;
    use rehearsal_core::normalized::Signature;

    fn corrected(written: &str, observed: &[Signature]) -> Option<String> {
        let calls: Vec<NormalizedCall> = observed
            .iter()
            .map(|request| NormalizedCall::new("any".into(), request.clone()))
            .collect();
        let calls: Vec<&NormalizedCall> = calls.iter().collect();
        let corrected = CallPattern::parse(written).unwrap().correct_typo(&calls);
        corrected.map(|expected| expected.to_string())
    }

    fn statement(text: &str) -> Signature {
        Signature::Statements(text.to_owned())
    }

    #[test]
    fn corrects_typo_in_every_protocol() {
        let observed = [
            statement("update jobs set job_id = ?"),
            Signature::Commands(vec!["LPUSH retries".to_owned()]),
            Signature::Request {
                method: "POST".to_owned(),
                path: "/confirmations".to_owned(),
            },
        ];
        for (written, expected) in [
            ("update job set job_id", "update jobs set job_id"),
            ("udpate jobs", "update jobs"),
            ("LPUSH retires", "LPUSH retries"),
            ("POST /confirmatons", "POST /confirmations"),
            ("POST /Confirmations", "POST /confirmations"),
        ] {
            assert_eq!(corrected(written, &observed).as_deref(), Some(expected));
        }
    }

    #[test]
    fn different_call_is_not_a_typo() {
        for (written, observed) in [
            ("update jobs", "update jobs set a = ?"),
            ("delete from jobs", "update jobs set a = ?"),
            ("update mailed", "update failed set a = ?"),
            ("update shard1", "update shard2 set a = ?"),
            ("update queue_a", "update queue_b set a = ?"),
            ("update orders", "update order_items set a = ?"),
            ("set state", "update jobs set stage = ?, state = ?"),
        ] {
            assert_eq!(
                corrected(written, &[statement(observed)]),
                None,
                "{written}"
            );
        }
        let both = [statement("update job"), statement("update jobs")];
        assert_eq!(corrected("update job", &both), None);
    }
}
