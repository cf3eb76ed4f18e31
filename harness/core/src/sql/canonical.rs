//! Converts SQL to a canonical form, so that the harness can search executed statements for the
//! patterns in the manifest.
//!
//! - Tokens are joined by a separator character, so that a substring search matches only whole
//!   tokens.
//! - Keywords and unquoted names are in lower case. Unnecessary quotes and the schema `public` are
//!   removed.
//! - Comments are removed, and each literal is a single token. SQL inside a comment or a literal
//!   therefore never matches.
//! - SQL that is not executed is removed, such as a function body or the query after `EXPLAIN`.
//!
//! With `|` for the separator, `DELETE FROM public."jobs";` becomes `|delete|from|jobs|`.
//!
//! A table name is *unqualified* if it has no schema. If a session sets `search_path`, its
//! unqualified tables are assumed to be in the first schema. An unqualified pattern might mean a
//! different schema, so its match is reported as [`Found::Unqualified`].

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::hash::BuildHasher as _;

use rustc_hash::FxBuildHasher;

use super::executed::{DefinitionScanner, MainScanner};
use super::lexer::{Lexer, Token};

const SEPARATOR: char = '\u{1}';

/// SQL text in canonical form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Canonical {
    text: String,
    /// The offset of the main statement, which follows the `WITH` list if there is one. The row
    /// count in PostgreSQL's reply, such as `UPDATE 1`, covers only the main statement.
    main: usize,
    /// Whether any table name is written without a schema.
    unqualified: bool,
    tokens: TokenFilter,
}

/// A Bloom filter of the tokens in a text. The harness compares every call with the pattern of
/// every stage. The filter avoids a substring search for most patterns that do not match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct TokenFilter([u64; 4]);

impl TokenFilter {
    fn new(text: &str) -> Self {
        let mut words = [0; 4];
        for token in text.split(SEPARATOR) {
            let bit = FxBuildHasher.hash_one(token).to_le_bytes()[0];
            words[usize::from(bit / 64)] |= 1 << (bit % 64);
        }
        Self(words)
    }

    fn may_include(&self, other: &Self) -> bool {
        let mut words = self.0.iter().zip(other.0);
        words.all(|(own, other)| other & !own == 0)
    }
}

/// The session state that affects how table names are resolved.
#[derive(Clone, Copy, Debug, Default)]
pub struct NameScope<'a> {
    /// The session's temporary tables.
    pub temporary: Option<&'a BTreeSet<String>>,
    /// The schema to assume for table names that are written without one.
    pub schema: Option<&'a str>,
}

/// The part of a statement that matched a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// The pattern matched the main statement, so the row count in PostgreSQL's reply applies to
    /// the match.
    Main,
    /// The pattern matched only with the `WITH` list included. PostgreSQL reports no row count for
    /// that part of a statement.
    WithClause,
    /// The pattern matched, but its table has no schema and the session changed `search_path`. The
    /// statement might use a different table with the same name.
    Unqualified,
}

impl Canonical {
    pub(super) fn new(sql: &str, scope: NameScope<'_>) -> Self {
        let mut writer = Writer::new(sql.len(), scope);
        let mut lexer = Lexer::new(sql).map(|(token, _)| token);
        let mut definition = DefinitionScanner::default();
        let mut main = MainScanner::default();
        while let Some(token) = lexer.next() {
            if definition.stops_execution(token, &mut lexer) {
                break;
            }
            writer.qualify(token);
            if main.starts_at(token) {
                writer.main = writer.text.len();
            }
            writer.push(token);
        }
        writer.finish()
    }

    /// Returns whether any table name is written without a schema.
    pub(super) fn is_unqualified(&self) -> bool {
        self.unqualified
    }

    /// Searches for `pattern`. An empty pattern never matches.
    pub(super) fn find(&self, pattern: &Self) -> Option<Found> {
        if pattern.text.is_empty()
            || !self.tokens.may_include(&pattern.tokens)
            || !self.text.contains(&pattern.text)
        {
            return None;
        }
        // `self.main` is the offset of the separator before the main statement. That separator must
        // be included, because every pattern starts with one.
        let is_main = self.text[self.main..].contains(&pattern.text);
        Some(if is_main {
            Found::Main
        } else {
            Found::WithClause
        })
    }
}

struct Writer<'a> {
    /// The output so far. Unless it is empty, it starts and ends with a separator.
    text: String,
    main: usize,
    scope: NameScope<'a>,
    /// The offset of the last name written, if it may be a table. The next token shows whether it
    /// is really a schema.
    table: Option<usize>,
    unqualified: bool,
    /// The kind of the previous token.
    last: PreviousToken,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PreviousToken {
    Name,
    /// A keyword that precedes a table name.
    TableKeyword,
    Dot,
    Other,
}

impl<'a> Writer<'a> {
    fn new(length: usize, scope: NameScope<'a>) -> Self {
        Self {
            text: String::with_capacity(length + length / 2),
            main: 0,
            scope,
            table: None,
            unqualified: false,
            last: PreviousToken::Other,
        }
    }

    /// Writes `parts` as one token.
    fn write_token(&mut self, parts: &[&str]) {
        if self.text.is_empty() {
            self.text.push(SEPARATOR);
        }
        for part in parts {
            // A separator inside a literal or a quoted name would split it into several tokens.
            if part.contains(SEPARATOR) {
                self.text.push_str(&part.replace(SEPARATOR, "\u{2}"));
            } else {
                self.text.push_str(part);
            }
        }
        self.text.push(SEPARATOR);
    }

    fn push(&mut self, token: Token<'_>) {
        self.last = match token {
            Token::Word(_) | Token::Quoted(_) => self.push_name(token),
            Token::Text { .. } => {
                let content = token.content().unwrap_or_default();
                // A pattern ignores case, also in literals. The opening quote keeps a literal from
                // matching a name with the same text.
                self.write_token(&["'", &content.to_lowercase()]);
                PreviousToken::Other
            }
            Token::Number(number) => {
                self.write_token(&[&number.to_ascii_lowercase()]);
                PreviousToken::Other
            }
            Token::Parameter(number) => {
                self.write_token(&["$", number]);
                PreviousToken::Other
            }
            Token::Symbol(sign) => {
                let dot = sign == "." && self.last == PreviousToken::Name;
                if dot && self.drop_public() {
                    return;
                }
                self.write_token(&[sign]);
                if dot {
                    PreviousToken::Dot
                } else {
                    PreviousToken::Other
                }
            }
        };
    }

    fn push_name(&mut self, token: Token<'_>) -> PreviousToken {
        let name = token.name().unwrap_or(Cow::Borrowed(""));
        let quoted = matches!(token, Token::Quoted(_)) && !is_plain(&name);
        // `ONLY` is dropped, so that the pattern `UPDATE jobs` matches `UPDATE ONLY jobs`.
        if !quoted && name == "only" && self.last == PreviousToken::TableKeyword {
            return PreviousToken::TableKeyword;
        }
        let temporary = self.scope.temporary;
        if self.last == PreviousToken::TableKeyword
            && temporary.is_some_and(|names| names.contains(&*name))
        {
            // This is one token, so that a pattern for the permanent table does not match.
            self.write_token(&["pg_temp.", &name]);
            return PreviousToken::Name;
        }
        let start = self.text.len();
        self.write_token(&[if quoted { "\"" } else { "" }, &name]);
        let keyword = matches!(token, Token::Word(_)) && precedes_table(&name);
        // `DO UPDATE SET` and `FOR UPDATE SKIP LOCKED` name no table.
        let is_clause =
            matches!(token, Token::Word(_)) && matches!(&*name, "set" | "skip" | "nowait" | "of");
        if self.last == PreviousToken::TableKeyword && !keyword && !is_clause {
            self.table = Some(start);
        }
        if keyword && self.last != PreviousToken::Dot {
            PreviousToken::TableKeyword
        } else {
            PreviousToken::Name
        }
    }

    /// Inserts the session's schema before the table name that was just written. Does nothing if
    /// `next` is a dot, because the statement then names a schema itself.
    fn qualify(&mut self, next: Token<'_>) {
        let Some(start) = self.table.take() else {
            return;
        };
        if next.is_symbol(".") {
            return;
        }
        self.unqualified = true;
        if let Some(schema) = self.scope.schema {
            let quote = if is_plain(schema) { "" } else { "\"" };
            let qualified = format!("{quote}{schema}{SEPARATOR}.{SEPARATOR}");
            self.text.insert_str(start, &qualified);
        }
    }

    /// If the output ends with the schema `public`, removes the schema and any database name before
    /// it. Returns whether anything was removed.
    fn drop_public(&mut self) -> bool {
        const PUBLIC: &str = "\u{1}public\u{1}";
        if !self.text.ends_with(PUBLIC) {
            return false;
        }
        // The separator before `public` stays, because it also ends the previous token.
        self.text.truncate(self.text.len() - PUBLIC.len() + 1);
        if let Some(up_to_database) = self.text.strip_suffix("\u{1}.\u{1}") {
            let before_database = up_to_database.rfind(SEPARATOR);
            self.text.truncate(before_database.map_or(0, |at| at + 1));
        }
        if self.text.len() == 1 {
            self.text.clear();
        }
        // The table name that follows was written as `public.name`, so it cannot refer to a
        // temporary table.
        self.last = PreviousToken::Dot;
        true
    }

    fn finish(mut self) -> Canonical {
        // A table name at the very end is still waiting for its next token.
        self.qualify(Token::Symbol(";"));
        while self.text.ends_with("\u{1};\u{1}") {
            self.text.truncate(self.text.len() - ";\u{1}".len());
        }
        if self.text.len() == 1 {
            self.text.clear();
        }
        Canonical {
            // `find` needs the separator before the main statement.
            main: self.main.saturating_sub(1).min(self.text.len()),
            tokens: TokenFilter::new(&self.text),
            text: self.text,
            unqualified: self.unqualified,
        }
    }
}

/// Returns whether a name has only characters that need no quoting.
fn is_plain(name: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_lowercase() || byte == b'_' || !byte.is_ascii();
    name.bytes().next().is_some_and(is_letter)
        && name
            .bytes()
            .all(|byte| is_letter(byte) || byte.is_ascii_digit() || byte == b'$')
}

fn precedes_table(keyword: &str) -> bool {
    matches!(
        keyword,
        "into"
            | "update"
            | "from"
            | "join"
            | "copy"
            | "only"
            | "using"
            | "table"
            | "truncate"
            | "exists"
    )
}

#[cfg(test)]
mod tests;
