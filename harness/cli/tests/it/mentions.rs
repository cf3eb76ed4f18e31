//! Finds data, such as names, paths and flags, in text whose wording may change.

/// Whether `text` contains `data` other than as part of a longer word: `M1` is not in `M12`.
pub(crate) fn mentions(text: &str, data: &str) -> bool {
    let joins = |left: &str, right: &str| {
        left.ends_with(char::is_alphanumeric) && right.starts_with(char::is_alphanumeric)
    };
    text.match_indices(data)
        .any(|(at, _)| !joins(&text[..at], data) && !joins(data, &text[at + data.len()..]))
}

/// Asserts that `output` mentions each item, wherever its lines were wrapped.
#[track_caller]
pub(crate) fn assert_mentions(output: &str, data: &[&str]) {
    let words = output.split_whitespace().filter(|word| *word != "│");
    let unwrapped = words.collect::<Vec<_>>().join(" ");
    for item in data {
        assert!(mentions(&unwrapped, item), "no `{item}` in\n{output}");
    }
}
