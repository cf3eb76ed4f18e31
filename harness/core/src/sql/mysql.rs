//! Rewrites MySQL's quotes, comments and parameters as the standard ones, which the rest of this
//! module reads. Manifests and reports therefore spell a statement the same way for every database.

use std::fmt::Write as _;
use std::ops::Range;

use crate::state::text;

/// Names that keep their quotes, because the parsers here would take them for keywords.
const KEYWORDS: &str = "all and as by case delete end for from group in insert into is join key \
    limit not null on or order returning select set table to update using values when where with";

/// The settings of a session's `sql_mode` that change how text is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MySqlDialect {
    /// `NO_BACKSLASH_ESCAPES`.
    pub has_plain_backslashes: bool,
    /// `ANSI_QUOTES`, with which `"a"` is a name and not a string.
    pub has_ansi_quotes: bool,
}

enum Piece {
    /// Bytes that mean the same in both dialects.
    Same,
    Name(Vec<u8>),
    Text(Vec<u8>),
    Parameter,
    /// A comment, or the marks around an executable comment.
    Space,
}

impl MySqlDialect {
    /// Returns `sql` with standard quotes, without comments, and with `$1` for the first `?`.
    pub fn standardize(self, sql: &[u8]) -> String {
        let mut standard = String::with_capacity(sql.len());
        let mut parameters = 0;
        for (piece, range) in self.pieces(sql) {
            let _ = match piece {
                // This is a subtraction of a negative number, and must not become a comment.
                Piece::Same if sql[range.clone()] == *b"-" && standard.ends_with('-') => {
                    write!(standard, " -")
                }
                Piece::Same => standard.write_str(&String::from_utf8_lossy(&sql[range])),
                Piece::Name(name) if is_plain_name(&name) => standard.write_str(&text(&name)),
                Piece::Name(name) => write!(standard, "\"{}\"", text(&name).replace('"', "\"\"")),
                Piece::Text(content) => {
                    write!(standard, "'{}'", text(&content).replace('\'', "''"))
                }
                Piece::Parameter => {
                    parameters += 1;
                    write!(standard, "${parameters}")
                }
                Piece::Space => standard.write_char(' '),
            };
        }
        standard
    }

    /// Replaces each `?` or `$1` in a statement of the manifest with a string literal.
    /// The literal uses backslash escapes, so the session must not have `NO_BACKSLASH_ESCAPES`.
    pub fn bind(sql: &str, value: &str) -> String {
        let literal = format!("'{}'", value.replace('\\', r"\\").replace('\'', "''"));
        let pieces = Self::default().pieces(sql.as_bytes());
        let parts = pieces.map(|(piece, range)| match (piece, &sql[range]) {
            (Piece::Parameter, _) | (Piece::Same, "$1") => &literal,
            (_, written) => written,
        });
        parts.collect()
    }

    /// Splits `sql` into pieces, each with its range of bytes. The ranges leave no gaps.
    fn pieces(self, sql: &[u8]) -> impl Iterator<Item = (Piece, Range<usize>)> {
        let mut at = 0;
        let mut in_executable_comment = false;
        std::iter::from_fn(move || {
            let rest = &sql[at..];
            // The end must not overlap the opening mark, as it would in `/*/`.
            let length_through = |end: &[u8]| {
                let mut windows = rest.windows(end.len()).skip(end.len());
                windows
                    .position(|window| window == end)
                    .map_or(rest.len(), |offset| offset + 2 * end.len())
            };
            let (piece, length) = match rest {
                [] => return None,
                [b'`', ..] => named(quoted(rest, false)),
                [b'"', ..] if self.has_ansi_quotes => named(quoted(rest, false)),
                [b'\'' | b'"', ..] => self.literal(&[], rest),
                [b'?', ..] => (Piece::Parameter, 1),
                // In MySQL, `--` starts a comment only before a space or a control character.
                [b'#', ..] | [b'-', b'-', 0..=b' ', ..] => (Piece::Space, length_through(b"\n")),
                // The server runs the SQL in an *executable comment*, such as `/*!50100 commit*/`,
                // so only the marks and the version are dropped. `/*M!` is MariaDB's form.
                [b'/', b'*', b'!', code @ ..] | [b'/', b'*', b'M', b'!', code @ ..] => {
                    in_executable_comment = true;
                    let version = code.iter().take_while(|byte| byte.is_ascii_digit()).count();
                    (Piece::Space, rest.len() - code.len() + version)
                }
                [b'/', b'*', ..] => (Piece::Space, length_through(b"*/")),
                [b'*', b'/', ..] if std::mem::take(&mut in_executable_comment) => (Piece::Space, 2),
                _ => match rest.split_at(rest.iter().take_while(|byte| is_word(**byte)).count()) {
                    // A character set (`_binary'a'`, `n'a'`) or a hexadecimal string (`x'61'`).
                    (prefix @ ([b'_', ..] | [b'x' | b'X' | b'n' | b'N']), quoted @ [b'\'', ..]) => {
                        self.literal(prefix, quoted)
                    }
                    (word, _) => (Piece::Same, word.len().max(1)),
                },
            };
            at += length;
            Some((piece, at - length..at))
        })
    }

    fn literal(self, prefix: &[u8], rest: &[u8]) -> (Piece, usize) {
        let (mut content, length) = quoted(rest, !self.has_plain_backslashes);
        if prefix.eq_ignore_ascii_case(b"x") {
            let byte = |pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
            content = content.chunks(2).filter_map(byte).collect();
        }
        (Piece::Text(content), prefix.len() + length)
    }
}

fn named((name, length): (Vec<u8>, usize)) -> (Piece, usize) {
    (Piece::Name(name), length)
}

/// Returns the content of the quotes at the start of `rest`, and the length with the quotes.
fn quoted(rest: &[u8], has_escapes: bool) -> (Vec<u8>, usize) {
    let quote = rest[0];
    let mut content = Vec::new();
    let mut at = 1;
    while let Some(&byte) = rest.get(at) {
        match (byte, rest.get(at + 1).copied()) {
            (b'\\', Some(escaped)) if has_escapes => match escaped {
                b'0' => content.push(0),
                b'b' => content.push(8),
                b'n' => content.push(b'\n'),
                b'r' => content.push(b'\r'),
                b't' => content.push(b'\t'),
                b'Z' => content.push(26),
                // These keep their backslash, for `LIKE`.
                b'%' | b'_' => content.extend([b'\\', escaped]),
                _ => content.push(escaped),
            },
            (_, next) if byte == quote && next == Some(quote) => content.push(quote),
            _ if byte == quote => return (content, at + 1),
            _ => {
                content.push(byte);
                at += 1;
                continue;
            }
        }
        at += 2;
    }
    (content, rest.len())
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$') || !byte.is_ascii()
}

fn is_plain_name(name: &[u8]) -> bool {
    name.first().is_some_and(|byte| !byte.is_ascii_digit())
        && name
            .iter()
            .all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
        && !KEYWORDS
            .split(' ')
            .any(|keyword| keyword.as_bytes().eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_comments_and_parameters_become_standard() {
        for (mysql, standard) in [
            (
                "insert into `jobs` (`key`, `a b`) values (?, ?)",
                r#"insert into jobs ("key", "a b") values ($1, $2)"#,
            ),
            (
                r#"select "it's", 'a\'b\\', '{\"id\": \"?\"}'"#,
                r#"select 'it''s', 'a''b\', '{"id": "?"}'"#,
            ),
            (
                "select _binary'ab', x'6162', max'c'",
                "select 'ab', 'ab', max'c'",
            ),
            ("/* it's */select 1--1 # it's\n-- x", " select 1- -1   "),
            ("/*/ x */commit", " commit"),
            ("/*!50100 commit*/", "  commit "),
            ("select 'open", "select 'open'"),
        ] {
            assert_eq!(
                MySqlDialect::default().standardize(mysql.as_bytes()),
                standard
            );
        }
        let ansi = MySqlDialect {
            has_plain_backslashes: true,
            has_ansi_quotes: true,
        };
        assert_eq!(
            ansi.standardize(br#"select "a", '\', ?"#),
            r"select a, '\', $1"
        );
    }

    #[test]
    fn a_value_replaces_only_parameters() {
        assert_eq!(
            MySqlDialect::bind("values (?, '?', $1, 'é')", r"a'\"),
            r"values ('a''\\', '?', 'a''\\', 'é')"
        );
    }
}
