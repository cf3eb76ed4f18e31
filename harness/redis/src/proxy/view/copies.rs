//! Recognizes an altered copy of a queue element. For example, a worker may store a job again with
//! a higher attempt count and an error message.

use std::collections::HashSet;

/// Returns whether `copy` is `original`, or a version of it with few changes. The copy must contain
/// four fifths of the original's words. These must include the longest word, which is usually a
/// generated ID.
pub(super) fn is_copy(original: &[u8], copy: &[u8]) -> bool {
    let wanted = words(original);
    let found = words(copy);
    let Some(longest) = wanted.iter().max_by_key(|word| (word.len(), **word)) else {
        return original == copy;
    };
    found.contains(longest) && wanted.intersection(&found).count() * 5 >= wanted.len() * 4
}

/// Returns the words of a text, without numbers and timestamps.
fn words(text: &[u8]) -> HashSet<&[u8]> {
    let letters = |word: &[u8]| {
        word.iter()
            .filter(|byte| byte.is_ascii_alphabetic())
            .count()
    };
    text.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'-')
        .filter(|word| letters(word) >= 3 || letters(word) == word.len() && word.len() == 2)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_counters_and_added_fields() {
        let job = br#"{"class":"Pack","jid":"5fa3be71c09d","attempts":0,"at":"2026-01-01T10:00Z"}"#;
        let retry = br#"{"jid":"5fa3be71c09d","class":"Pack","attempts":1,"at":7,"error":"EOF"}"#;
        let other = br#"{"class":"Pack","jid":"77aa01bcde42","attempts":0,"at":7}"#;
        assert!(is_copy(job, retry));
        assert!(!is_copy(job, other));
        assert!(!is_copy(job, b"5fa3be71c09d"));
        assert!(is_copy(b"17", b"17") && !is_copy(b"17", b"18"));
    }
}
