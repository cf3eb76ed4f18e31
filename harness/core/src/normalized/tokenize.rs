//! Tokenizes SQL so that statements can be compared regardless of whitespace, case, comments,
//! literals and bind values.

use crate::sql::{Lexer, Token};

/// The placeholder for a literal or a bind value.
pub(super) const VALUE: &str = "?";

/// Returns the tokens of a statement in lower case.
pub(crate) fn tokens(statement: &str) -> Vec<String> {
    let mut tokens: Vec<String> = Vec::new();
    for (token, _) in Lexer::new(statement) {
        let token = match token {
            Token::Word(word) => word.to_lowercase(),
            Token::Quoted(name) => word(name),
            Token::Text { .. } | Token::Number(_) | Token::Parameter(_) | Token::Symbol(VALUE) => {
                while ends_with_unary_sign(&tokens) {
                    tokens.pop();
                }
                VALUE.to_owned()
            }
            Token::Symbol(":") if tokens.last().is_some_and(|last| last == ":") => {
                tokens.pop();
                "::".to_owned()
            }
            Token::Symbol(sign) => sign.to_owned(),
        };
        tokens.push(token);
    }
    while tokens.last().is_some_and(|token| token == ";") {
        tokens.pop();
    }
    tokens
}

/// Converts a quoted identifier to a plain word without spaces or quotes.
pub(crate) fn word(name: &str) -> String {
    let word: String = name
        .chars()
        .flat_map(char::to_lowercase)
        .map(|c| {
            if c.is_alphanumeric() || c == '_' {
                c
            } else {
                '_'
            }
        })
        .collect();
    if word.is_empty() || word.starts_with(|c: char| c.is_ascii_digit()) {
        return format!("_{word}");
    }
    word
}

/// Returns whether the last token is a sign, as in `a = -1`, and not an operator, as in `a - 1`.
fn ends_with_unary_sign(tokens: &[String]) -> bool {
    let [before @ .., last] = tokens else {
        return false;
    };
    let subtracts = before.last().is_some_and(|token| {
        token == ")"
            || token == VALUE
            || token.starts_with(|c: char| c.is_alphanumeric() || c == '_')
    });
    (last == "-" || last == "+") && !subtracts
}

/// Formats tokens as readable SQL that [`tokens`] can parse again.
pub(super) fn join_tokens(tokens: &[String]) -> String {
    let mut text = String::new();
    let mut before: Option<&str> = None;
    for token in tokens {
        let close = matches!(token.as_str(), "," | ")" | ";" | "." | "]" | "::");
        let open = matches!(before, None | Some("(" | "." | "[" | "::"));
        if !close && !open {
            text.push(' ');
        }
        text.push_str(token);
        before = Some(token);
    }
    text
}
