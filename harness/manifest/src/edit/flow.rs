//! Edits YAML mappings and lists in flow style: `{ a: 1 }` and `[a]`.

/// Inserts `element` as the last item between the brackets at `open` and `close`.
pub(super) fn insert_in_flow(text: &mut String, open: usize, close: usize, element: &str) {
    let inside = text[open + 1..close].trim_end();
    let end = open + 1 + inside.len();
    let ends_with = |c| inside.trim_end().ends_with(c);
    let insertion = match inside.trim().is_empty() {
        true if text[open..].starts_with('[') => element.to_owned(),
        true => format!(" {element} "),
        false if ends_with(',') => format!(" {element}"),
        false => format!(", {element}"),
    };
    if inside.trim().is_empty() {
        text.replace_range(open + 1..close, &insertion);
    } else {
        text.insert_str(end, &insertion);
    }
}

/// Returns the offset of the bracket that closes the one at `open`.
pub(super) fn find_closing_bracket(text: &str, open: usize) -> Option<usize> {
    let mut depth = 0_usize;
    let mut quote: Option<char> = None;
    let mut before = ' ';
    let mut comment = false;
    let mut escaped = false;
    for (at, c) in text[open..].char_indices() {
        match quote {
            _ if comment => comment = c != '\n',
            Some('"') if escaped => escaped = false,
            Some('"') if c == '\\' => escaped = true,
            Some(end) if c == end => quote = None,
            Some(_) => {}
            None => match c {
                // A quote inside a word, as in `it's`, does not start a string.
                '"' | '\'' if !before.is_alphanumeric() => quote = Some(c),
                '#' if before.is_whitespace() => comment = true,
                '{' | '[' => depth += 1,
                '}' | ']' => {
                    depth -= 1;
                    if depth == 0 {
                        return Some(open + at);
                    }
                }
                _ => {}
            },
        }
        before = c;
    }
    None
}
