//! Detects typos in a call pattern by comparing its words with those of observed calls.

/// The minimum word length for typo detection. Shorter words are often similar by chance.
const SHORTEST: usize = 4;

/// The word length from which two typos are tolerated.
const LONG: usize = 10;

fn is_of_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter| !is_of_word(letter))
}

/// Replaces whole words only, so that replacing `job` does not change `job_id`.
pub(super) fn replaced(text: &str, word: &str, by: &str) -> String {
    let pieces = text.split_inclusive(|letter| !is_of_word(letter));
    pieces
        .map(|piece| match piece.strip_prefix(word) {
            Some(rest) if !rest.starts_with(is_of_word) => format!("{by}{rest}"),
            _ => piece.to_owned(),
        })
        .collect()
}

/// Returns whether a word is a likely misspelling of `seen`.
///
/// Words count as distinct if they differ in the first letter (`failed`, `mailed`), a digit
/// (`shard1`, `shard2`) or a one-letter suffix (`queue_a`, `queue_b`).
pub(super) fn is_slip(written: &str, seen: &str) -> bool {
    // This rejects most pairs before anything is allocated.
    let first = |word: &str| word.chars().flat_map(char::to_lowercase).next();
    if first(written) != first(seen) {
        return false;
    }
    let (one, other) = (written.to_lowercase(), seen.to_lowercase());
    let marks = |word: &str| {
        let digits: String = word.chars().filter(char::is_ascii_digit).collect();
        let suffix = word.rsplit_once('_').map(|(_, last)| last.to_owned());
        let letter = suffix.filter(|last| last.chars().count() == 1);
        (digits, letter)
    };
    let length = one.chars().count().max(other.chars().count());
    written != seen
        && length >= SHORTEST
        && marks(&one) == marks(&other)
        && strsim::damerau_levenshtein(&one, &other) <= 1 + usize::from(length >= LONG)
}

#[cfg(test)]
mod tests {
    use rehearsal_core::shape::Shape;

    use crate::protocol::Wanted;
    use rehearsal_core::shape::Asked;

    fn respelt(written: &str, made: &[Asked]) -> Option<String> {
        let shapes: Vec<Shape> = made
            .iter()
            .map(|asked| Shape {
                dependency: "any".into(),
                asked: asked.clone(),
            })
            .collect();
        let shapes: Vec<&Shape> = shapes.iter().collect();
        let respelt = Wanted::parse(written).unwrap().respelt(&shapes);
        respelt.map(|meant| meant.to_string())
    }

    fn statement(text: &str) -> Asked {
        Asked::Statements(text.to_owned())
    }

    #[test]
    fn one_slip_is_found_on_every_wire() {
        let made = [
            statement("update jobs set job_id = ?"),
            Asked::Commands(vec!["LPUSH retries".to_owned()]),
            Asked::Request {
                method: "POST".to_owned(),
                path: "/confirmations".to_owned(),
            },
        ];
        for (written, meant) in [
            ("update job set job_id", "update jobs set job_id"),
            ("udpate jobs", "update jobs"),
            ("LPUSH retires", "LPUSH retries"),
            ("POST /confirmatons", "POST /confirmations"),
            ("POST /Confirmations", "POST /confirmations"),
        ] {
            assert_eq!(respelt(written, &made).as_deref(), Some(meant));
        }
    }

    #[test]
    fn another_call_is_no_slip() {
        for (written, made) in [
            ("update jobs", "update jobs set a = ?"),
            ("delete from jobs", "update jobs set a = ?"),
            ("update mailed", "update failed set a = ?"),
            ("update shard1", "update shard2 set a = ?"),
            ("update queue_a", "update queue_b set a = ?"),
            ("update orders", "update order_items set a = ?"),
            ("set state", "update jobs set stage = ?, state = ?"),
        ] {
            assert_eq!(respelt(written, &[statement(made)]), None, "{written}");
        }
        let both = [statement("update job"), statement("update jobs")];
        assert_eq!(respelt("update job", &both), None);
    }
}
