//! Splits a command line into arguments without using a shell.

/// The error returned when a command line cannot be split.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandLineError {
    #[error("the command is empty")]
    Empty,
    #[error("unclosed quote")]
    UnclosedQuote,
    #[error("`{0}` requires a shell")]
    Shell(String),
}

const SHELL_WORDS: &[&str] = &["&&", "||", "|", ";", "&", ">", ">>", "<", "2>", "2>&1"];

/// Splits a command line at whitespace that is outside quotes. A placeholder such as
/// `${setting.attempt limit}` is never split, even if its name contains a space.
pub fn split_command_line(line: &str) -> Result<Vec<String>, CommandLineError> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    // Whether the current word has a quote or an escape. A quoted `|` is an ordinary argument, but
    // a plain one is an error, because no shell runs the command.
    let mut quoted = false;
    let mut chars = line.chars();
    let mut finish = |word: &mut Option<String>, quoted: &mut bool| {
        let plain = !std::mem::take(quoted);
        match word.take() {
            Some(done) if plain && SHELL_WORDS.contains(&done.as_str()) => {
                return Err(CommandLineError::Shell(done));
            }
            Some(done) => words.push(done),
            None => {}
        }
        Ok(())
    };
    while let Some(c) = chars.next() {
        match c {
            c if c.is_whitespace() => finish(&mut word, &mut quoted)?,
            '\'' | '"' => {
                quoted = true;
                let word = word.get_or_insert_default();
                loop {
                    match chars.next().ok_or(CommandLineError::UnclosedQuote)? {
                        end if end == c => break,
                        '\\' if c == '"' => {
                            let escaped = chars.next().ok_or(CommandLineError::UnclosedQuote)?;
                            if !matches!(escaped, '"' | '\\') {
                                word.push('\\');
                            }
                            word.push(escaped);
                        }
                        inside => word.push(inside),
                    }
                }
            }
            '\\' => {
                quoted = true;
                word.get_or_insert_default().extend(chars.next());
            }
            '$' if chars.as_str().starts_with('{') => {
                let word = word.get_or_insert_default();
                word.push('$');
                for inside in chars.by_ref() {
                    word.push(inside);
                    if inside == '}' {
                        break;
                    }
                }
            }
            c => word.get_or_insert_default().push(c),
        }
    }
    finish(&mut word, &mut quoted)?;
    if words.first().is_none_or(String::is_empty) {
        Err(CommandLineError::Empty)
    } else {
        Ok(words)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn splits_at_spaces_outside_quotes() {
        let words = split_command_line(r#"run  "two words" 'it''s "so"' a\ b "" x"y"z"#).unwrap();
        assert_eq!(words, ["run", "two words", r#"its "so""#, "a b", "", "xyz"]);
        assert_eq!(
            split_command_line(r#"a "b\"c\n""#).unwrap(),
            ["a", r#"b"c\n"#]
        );
    }

    #[test]
    fn keeps_placeholder_with_space() {
        let words = split_command_line("run ${setting.attempt limit} now").unwrap();
        assert_eq!(words, ["run", "${setting.attempt limit}", "now"]);
    }

    #[test]
    fn rejects_shell_syntax_and_open_quotes() {
        assert_eq!(split_command_line("  "), Err(CommandLineError::Empty));
        assert_eq!(split_command_line("'' x"), Err(CommandLineError::Empty));
        assert_eq!(
            split_command_line("a 'b"),
            Err(CommandLineError::UnclosedQuote)
        );
        assert_eq!(
            split_command_line("a && b"),
            Err(CommandLineError::Shell("&&".to_owned()))
        );
        assert!(split_command_line("a '&&' b").is_ok());
    }

    proptest! {
        #[test]
        fn quoted_words_round_trip(words in prop::collection::vec("\\PC{1,8}", 1..5)) {
            let line: Vec<_> = words
                .iter()
                .map(|word| format!("\"{}\"", word.replace('\\', "\\\\").replace('"', "\\\"")))
                .collect();
            prop_assert_eq!(split_command_line(&line.join(" ")).unwrap(), words);
        }
    }
}
