//! Helpers that look for a name, path or flag in output, so that tests do not depend on the wording
//! around it.

/// Returns whether `text` contains `data` as a whole word. For example, `M12` does not mention
/// `M1`.
pub fn mentions(text: &str, data: &str) -> bool {
    let joins = |left: &str, right: &str| {
        left.ends_with(char::is_alphanumeric) && right.starts_with(char::is_alphanumeric)
    };
    text.match_indices(data)
        .any(|(at, _)| !joins(&text[..at], data) && !joins(data, &text[at + data.len()..]))
}

/// Asserts that `output` mentions each item, ignoring line wrapping.
#[track_caller]
pub fn assert_mentions(output: &str, data: &[&str]) {
    let words = output.split_whitespace().filter(|word| *word != "│");
    let unwrapped = words.collect::<Vec<_>>().join(" ");
    for item in data {
        assert!(
            mentions(&unwrapped, item),
            "expected `{item}` in:\n{output}"
        );
    }
}
