//! An SQL lexer that follows PostgreSQL's rules.

use std::borrow::Cow;
use std::ops::Range;

/// A token that borrows from the SQL text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Token<'a> {
    /// A keyword or an unquoted name, as written.
    Word(&'a str),
    /// A double-quoted identifier, without the quotes.
    Quoted(&'a str),
    /// A string literal, without the quotes.
    Text {
        raw: &'a str,
        escapes: Escapes,
    },
    Number(&'a str),
    /// A parameter such as `$1`, without the `$`.
    Parameter(&'a str),
    /// An operator, or one of `()[],;:.`.
    Symbol(&'a str),
}

/// The escape sequences that a string literal supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Escapes {
    /// No escapes, as in `$$text$$`.
    None,
    /// Only `''`, which stands for one quote.
    Quotes,
    /// Both `''` and backslash escapes such as `\n`.
    Backslashes,
}

impl<'a> Token<'a> {
    /// Returns whether the token is this keyword, ignoring case.
    pub fn is(self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    pub fn is_symbol(self, symbol: &str) -> bool {
        matches!(self, Self::Symbol(actual) if actual == symbol)
    }

    /// Returns an identifier as the server stores it. Unquoted identifiers are converted to lower
    /// case.
    pub fn name(self) -> Option<Cow<'a, str>> {
        match self {
            Self::Word(word) if word.bytes().any(|byte| byte.is_ascii_uppercase()) => {
                Some(Cow::Owned(word.to_ascii_lowercase()))
            }
            Self::Word(word) => Some(Cow::Borrowed(word)),
            Self::Quoted(name) if name.contains('"') => {
                Some(Cow::Owned(name.replace("\"\"", "\"")))
            }
            Self::Quoted(name) => Some(Cow::Borrowed(name)),
            _ => None,
        }
    }

    /// Returns the unescaped content of a string literal.
    pub fn content(self) -> Option<Cow<'a, str>> {
        match self {
            Self::Text { raw, escapes } => Some(match escapes {
                Escapes::Quotes if raw.contains('\'') => Cow::Owned(raw.replace("''", "'")),
                Escapes::Backslashes if raw.contains(['\'', '\\']) => Cow::Owned(unescape(raw)),
                _ => Cow::Borrowed(raw),
            }),
            _ => None,
        }
    }
}

/// Resolves `''` and backslash escapes. Octal, hexadecimal and Unicode escapes are left unchanged.
fn unescape(raw: &str) -> String {
    let mut text = String::with_capacity(raw.len());
    let mut chars = raw.chars();
    while let Some(character) = chars.next() {
        match character {
            '\'' => {
                text.push('\'');
                chars.next();
            }
            '\\' => match chars.next() {
                Some('n') => text.push('\n'),
                Some('r') => text.push('\r'),
                Some('t') => text.push('\t'),
                Some(character @ ('x' | 'u' | 'U' | '0'..='7')) => text.extend(['\\', character]),
                Some(character) => text.push(character),
                None => text.push('\\'),
            },
            character => text.push(character),
        }
    }
    text
}

/// An iterator over tokens that skips comments and whitespace. An unterminated literal or comment
/// extends to the end of the text.
pub struct Lexer<'a> {
    sql: &'a str,
    position: usize,
    /// Whether backslash escapes apply in every literal, because `standard_conforming_strings` is
    /// off.
    backslashes: bool,
}

impl<'a> Lexer<'a> {
    pub fn new(sql: &'a str) -> Self {
        Self::with_backslash_escapes(sql, false)
    }

    pub(crate) fn with_backslash_escapes(sql: &'a str, backslashes: bool) -> Self {
        Self {
            sql,
            position: 0,
            backslashes,
        }
    }

    fn bytes(&self) -> &'a [u8] {
        self.sql.as_bytes()
    }

    /// Returns the byte at `position`, or zero if `position` is past the end. SQL never contains a
    /// zero byte.
    fn byte(&self, position: usize) -> u8 {
        self.bytes().get(position).copied().unwrap_or(0)
    }

    fn skip_whitespace(&mut self) {
        let bytes = self.bytes();
        while let Some(byte) = bytes.get(self.position) {
            if byte.is_ascii_whitespace() || *byte == 0x0b {
                self.position += 1;
            } else if let Some(end) = comment(bytes, self.position) {
                self.position = end;
            } else {
                return;
            }
        }
    }

    fn scan_while(&self, from: usize, predicate: fn(u8) -> bool) -> usize {
        let rest = self.bytes().get(from..).unwrap_or_default();
        from + rest.iter().take_while(|byte| predicate(**byte)).count()
    }

    fn number(&self, start: usize) -> usize {
        let mut end = start;
        loop {
            end = self.scan_while(end, |byte| byte == b'.' || is_word(byte));
            let exponent = matches!(self.byte(end), b'+' | b'-')
                && matches!(self.byte(end - 1), b'e' | b'E')
                && !self.sql[start..end].starts_with("0x");
            if !exponent {
                return end;
            }
            end += 1;
        }
    }

    /// Returns the token at `start` and its end offset. `start` must not point at whitespace.
    fn token(&self, start: usize) -> (Token<'a>, usize) {
        let sql = self.sql;
        let byte = self.byte(start);
        match byte {
            b'\'' => self.text(start, self.backslashes),
            b'"' => {
                let (inner, end) = self.quoted(start, b'"', false);
                (Token::Quoted(inner), end)
            }
            b'$' if self.byte(start + 1).is_ascii_digit() => {
                let end = self.scan_while(start + 1, |byte| byte.is_ascii_digit());
                (Token::Parameter(&sql[start + 1..end]), end)
            }
            b'$' => self
                .dollar_quoted(start)
                .unwrap_or((Token::Symbol("$"), start + 1)),
            b'.' if self.byte(start + 1).is_ascii_digit() => {
                let end = self.number(start);
                (Token::Number(&sql[start..end]), end)
            }
            _ if byte.is_ascii_digit() => {
                let end = self.number(start);
                (Token::Number(&sql[start..end]), end)
            }
            _ if is_word(byte) => self.word(start),
            _ if is_operator(byte) => {
                let end = self.operator(start);
                (Token::Symbol(&sql[start..end]), end)
            }
            _ => (Token::Symbol(&sql[start..=start]), start + 1),
        }
    }

    /// Reads a word, or a literal or identifier that has a prefix such as `E'` or `U&"`.
    fn word(&self, start: usize) -> (Token<'a>, usize) {
        let end = self.scan_while(start, |byte| is_word(byte) || byte == b'$');
        let word = &self.sql[start..end];
        match (word, self.byte(end)) {
            ("e" | "E", b'\'') => self.text(end, true),
            ("b" | "B" | "x" | "X" | "n" | "N", b'\'') => self.text(end, self.backslashes),
            ("u" | "U", b'&') if self.byte(end + 1) == b'\'' => self.text(end + 1, false),
            ("u" | "U", b'&') if self.byte(end + 1) == b'"' => {
                let (inner, end) = self.quoted(end + 1, b'"', false);
                (Token::Quoted(inner), end)
            }
            _ => (Token::Word(word), end),
        }
    }

    fn text(&self, start: usize, backslashes: bool) -> (Token<'a>, usize) {
        let (raw, end) = self.quoted(start, b'\'', backslashes);
        let escapes = if backslashes {
            Escapes::Backslashes
        } else {
            Escapes::Quotes
        };
        (Token::Text { raw, escapes }, end)
    }

    /// Returns the text between the quote at `start` and its closing quote. Also returns the offset
    /// after the closing quote.
    fn quoted(&self, start: usize, quote: u8, backslashes: bool) -> (&'a str, usize) {
        let bytes = self.bytes();
        let mut position = start + 1;
        while position < bytes.len() {
            if backslashes && bytes[position] == b'\\' {
                position += 2;
            } else if bytes[position] != quote {
                position += 1;
            } else if self.byte(position + 1) == quote {
                position += 2;
            } else {
                return (&self.sql[start + 1..position], position + 1);
            }
        }
        (&self.sql[start + 1..], bytes.len())
    }

    /// Reads `$tag$ … $tag$`.
    fn dollar_quoted(&self, start: usize) -> Option<(Token<'a>, usize)> {
        let end = self.scan_while(start + 1, is_word);
        if self.byte(end) != b'$' {
            return None;
        }
        let tag = &self.sql[start..=end];
        let body = &self.sql[end + 1..];
        let length = body.find(tag);
        let raw = &body[..length.unwrap_or(body.len())];
        let token = Token::Text {
            raw,
            escapes: Escapes::None,
        };
        let end = end + 1 + length.map_or(body.len(), |length| length + tag.len());
        Some((token, end))
    }

    /// Returns the end offset of the operator at `start`. As in PostgreSQL, the operator stops
    /// before a comment or the sign of a number. For example, the operator in `a=-1` is `=`.
    fn operator(&self, start: usize) -> usize {
        let bytes = self.bytes();
        let mut end = self.scan_while(start, is_operator);
        if let Some(comment) = (start + 1..end).find(|at| comment(bytes, *at).is_some()) {
            end = comment;
        }
        // PostgreSQL lets an operator end with a sign only if it has one of these characters.
        let may_end_with_sign = bytes[start..end]
            .iter()
            .any(|byte| b"~!@#%^&|`?".contains(byte));
        while !may_end_with_sign && end > start + 1 && matches!(bytes[end - 1], b'+' | b'-') {
            end -= 1;
        }
        end
    }
}

impl<'a> Iterator for Lexer<'a> {
    /// A token and its byte range.
    type Item = (Token<'a>, Range<usize>);

    fn next(&mut self) -> Option<Self::Item> {
        self.skip_whitespace();
        let start = self.position;
        if start >= self.sql.len() {
            return None;
        }
        let (token, end) = self.token(start);
        self.position = end;
        Some((token, start..end))
    }
}

/// Returns whether a byte can be part of a keyword or an unquoted identifier. This is true for all
/// non-ASCII bytes.
fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

fn is_operator(byte: u8) -> bool {
    b"+-*/<>=~!@#%^&|`?".contains(&byte)
}

/// Returns the end of the comment at `start`, if there is one. Block comments can nest.
fn comment(bytes: &[u8], start: usize) -> Option<usize> {
    let rest = &bytes[start..];
    if rest.starts_with(b"--") {
        let length = rest.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
        return Some(length.map_or(bytes.len(), |length| start + length));
    }
    if !rest.starts_with(b"/*") {
        return None;
    }
    let mut depth = 1;
    let mut position = start + 2;
    while depth > 0 && position < bytes.len() {
        if bytes[position..].starts_with(b"/*") {
            depth += 1;
            position += 2;
        } else if bytes[position..].starts_with(b"*/") {
            depth -= 1;
            position += 2;
        } else {
            position += 1;
        }
    }
    Some(position.min(bytes.len()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn tokens(sql: &str) -> Vec<&str> {
        Lexer::new(sql).map(|(_, range)| &sql[range]).collect()
    }

    #[test]
    fn quoted_text_is_one_token() {
        let sql = r#"a 'it''s' E'\'--' "B ""c""" $x$ ' $$ $x$ U&'d\0061' $1 x$y"#;
        assert_eq!(
            tokens(sql),
            [
                "a",
                "'it''s'",
                r"E'\'--'",
                r#""B ""c""""#,
                "$x$ ' $$ $x$",
                r"U&'d\0061'",
                "$1",
                "x$y"
            ]
        );
        assert_eq!(tokens("$1$2"), ["$1", "$2"]);
        assert_eq!(tokens("'open -- end"), ["'open -- end"]);
    }

    #[test]
    fn comments_nest_and_end_operators() {
        assert_eq!(tokens("a /* b /* c */ d */ e -- f\ng"), ["a", "e", "g"]);
        assert_eq!(tokens("1+--x\n2"), ["1", "+", "2"]);
        assert_eq!(tokens("a=-1<=>*/"), ["a", "=", "-", "1", "<=>*/"]);
        assert_eq!(
            tokens("a->>'b'::text"),
            ["a", "->>", "'b'", ":", ":", "text"]
        );
    }

    #[test]
    fn number_is_one_token() {
        assert_eq!(
            tokens("1 .5 1e-3 1_000 0x1f-2 a1-5"),
            ["1", ".5", "1e-3", "1_000", "0x1f", "-", "2", "a1", "-", "5"]
        );
    }

    #[test]
    fn unescapes_like_the_server() {
        let content = |sql| {
            Lexer::new(sql)
                .next()
                .unwrap()
                .0
                .content()
                .unwrap()
                .into_owned()
        };
        assert_eq!(content("'it''s \\n'"), "it's \\n");
        assert_eq!(content(r"E'it\'s''s\n\x41'"), "it's's\n\\x41");
        assert_eq!(content("$a$it''s$a$"), "it''s");
        let name = |sql| {
            Lexer::new(sql)
                .next()
                .unwrap()
                .0
                .name()
                .unwrap()
                .into_owned()
        };
        assert_eq!(name("Größe"), "größe");
        assert_eq!(name("\"A\"\"b\""), "A\"b");
    }

    proptest! {
        #[test]
        fn tokens_are_ordered_for_any_input(sql in "[-/*'\"$aeEuU&x0-9.+=;() \nä]{0,50}|\\PC*", backslashes: bool) {
            let mut end = 0;
            for (token, range) in Lexer::with_backslash_escapes(&sql, backslashes) {
                prop_assert!(range.start >= end && range.end > range.start);
                end = range.end;
                let _ = (token.content(), token.name());
            }
            prop_assert!(end <= sql.len());
        }
    }
}
