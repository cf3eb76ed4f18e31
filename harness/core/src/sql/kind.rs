//! Classifies a statement by its effect on the session, based only on its text.

use std::iter::Peekable;

use super::lexer::{Lexer, Token};
use super::rows::{Cell, cells};

/// The effect of a statement on its session, or on the tables that it modifies.
///
/// `chain` means `AND CHAIN`, which starts a new transaction at once. `until_commit` means that the
/// effect ends with the transaction, as with `SET LOCAL` and `ON COMMIT DROP`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StatementKind {
    Plain,
    Begin,
    Commit {
        chain: bool,
    },
    Rollback {
        chain: bool,
    },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    /// `PREPARE TRANSACTION`, with the transaction's identifier.
    PrepareTransaction(String),
    CommitPrepared(String),
    RollbackPrepared(String),
    Prepare {
        name: String,
    },
    Execute {
        name: String,
        arguments: Vec<Cell>,
    },
    Deallocate(String),
    DeallocateAll,
    DiscardAll,
    DiscardTemporary,
    /// A change of `search_path`. `schema` is the first schema in the path, or `None` if that
    /// schema is `public`.
    SearchPath {
        schema: Option<String>,
        until_commit: bool,
    },
    /// A reset of `search_path` to its initial value.
    ResetSearchPath,
    CreateTemporary {
        name: String,
        until_commit: bool,
    },
    Insert(Table),
    /// A `DELETE`, including one inside a `WITH` list.
    Delete(Vec<Table>),
    Truncate(Vec<Table>),
    Drop(Vec<Table>),
    CopyIn(CopyFormat),
}

/// A table name. It includes the schema unless the schema is `public`.
pub(crate) type Table = String;

/// The row format of a `COPY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyFormat {
    Text {
        delimiter: char,
    },
    Csv {
        delimiter: char,
        quote: char,
        escape: char,
        header: bool,
    },
    Binary,
}

impl StatementKind {
    /// Returns whether the statement only controls a transaction and changes no data.
    pub fn is_control(&self) -> bool {
        matches!(
            self,
            Self::Begin
                | Self::Commit { .. }
                | Self::Rollback { .. }
                | Self::Savepoint(_)
                | Self::Release(_)
                | Self::RollbackTo(_)
                | Self::PrepareTransaction(_)
        )
    }

    /// Classifies a single statement.
    pub fn parse(sql: &str) -> Self {
        let mut parser = Parser(Lexer::new(sql).map(as_token as fn(_) -> _).peekable());
        match parser.keyword().as_deref() {
            Some("BEGIN") => Self::Begin,
            Some("START") if parser.skip("transaction") => Self::Begin,
            Some("COMMIT" | "END") => parser.commit(),
            Some("ROLLBACK" | "ABORT") => parser.rollback(),
            Some("SAVEPOINT") => Self::Savepoint(parser.name()),
            Some("RELEASE") => Self::Release(parser.savepoint()),
            Some("PREPARE") if parser.skip("transaction") => {
                Self::PrepareTransaction(parser.content())
            }
            Some("PREPARE") => Self::Prepare {
                name: parser.name(),
            },
            Some("EXECUTE") => Self::Execute {
                name: parser.name(),
                arguments: parser.arguments(),
            },
            Some("DEALLOCATE") => {
                parser.skip("prepare");
                if parser.skip("all") {
                    Self::DeallocateAll
                } else {
                    Self::Deallocate(parser.name())
                }
            }
            Some("DISCARD") if parser.skip("all") => Self::DiscardAll,
            Some("DISCARD") if parser.skip("temp") || parser.skip("temporary") => {
                Self::DiscardTemporary
            }
            Some("SET") => parser.set(),
            Some("RESET") if parser.skip("search_path") || parser.skip("all") => {
                Self::ResetSearchPath
            }
            Some("SELECT") => parser.set_config(),
            Some("CREATE") => parser.create(),
            Some("INSERT") if parser.skip("into") => Self::Insert(parser.table()),
            Some("DELETE") if parser.skip("from") => {
                parser.skip("only");
                Self::Delete(vec![parser.table()])
            }
            Some("WITH") => parser.with_clause(),
            Some("TRUNCATE") => {
                parser.skip("table");
                Self::Truncate(parser.tables())
            }
            Some("DROP") if parser.skip("table") => {
                if parser.skip("if") {
                    parser.skip("exists");
                }
                Self::Drop(parser.tables())
            }
            Some("COPY") => parser.copy(),
            _ => Self::Plain,
        }
    }
}

/// Returns the first schema in a `search_path` value, or `None` if that schema is `public`.
pub fn search_path_schema(path: &str) -> Option<String> {
    let names = Lexer::new(path).filter_map(|(token, _)| Some(token.name()?.into_owned()));
    first_schema(names)
}

/// Returns the first schema, or `None` if that schema is `public`. Skips `$user`, because the SQL
/// text does not show whether the user has a schema.
fn first_schema(path: impl IntoIterator<Item = String>) -> Option<String> {
    let mut schemas = path
        .into_iter()
        .filter(|name| !name.is_empty() && name != "$user" && !name.starts_with("pg_"));
    schemas.next().filter(|name| name != "public")
}

fn as_token((token, _): (Token<'_>, std::ops::Range<usize>)) -> Token<'_> {
    token
}

type Tokens<'a> = std::iter::Map<Lexer<'a>, fn((Token<'a>, std::ops::Range<usize>)) -> Token<'a>>;

/// The remaining tokens of a statement.
struct Parser<'a>(Peekable<Tokens<'a>>);

impl Parser<'_> {
    fn keyword(&mut self) -> Option<String> {
        match self.0.next()? {
            Token::Word(word) => Some(word.to_ascii_uppercase()),
            _ => None,
        }
    }

    /// Consumes the next token if it is this keyword.
    fn skip(&mut self, keyword: &str) -> bool {
        self.0.next_if(|token| token.is(keyword)).is_some()
    }

    fn skip_symbol(&mut self, symbol: &str) -> bool {
        self.0.next_if(|token| token.is_symbol(symbol)).is_some()
    }

    fn name(&mut self) -> String {
        self.0
            .next()
            .and_then(Token::name)
            .unwrap_or_default()
            .into_owned()
    }

    fn content(&mut self) -> String {
        self.0
            .next()
            .and_then(Token::content)
            .unwrap_or_default()
            .into_owned()
    }

    fn savepoint(&mut self) -> String {
        self.skip("savepoint");
        self.name()
    }

    /// Parses a table name and omits the schema `public`.
    fn table(&mut self) -> Table {
        let mut parts = vec![self.name()];
        while self.skip_symbol(".") {
            parts.push(self.name());
        }
        match parts.as_slice() {
            [.., schema, name] if schema != "public" => format!("{schema}.{name}"),
            [.., name] => name.clone(),
            [] => String::new(),
        }
    }

    fn tables(&mut self) -> Vec<Table> {
        let mut tables = Vec::new();
        loop {
            self.skip("only");
            tables.push(self.table());
            self.skip_symbol("*");
            if !self.skip_symbol(",") {
                return tables;
            }
        }
    }

    fn chain(&mut self) -> bool {
        self.skip("and") && self.skip("chain")
    }

    fn commit(&mut self) -> StatementKind {
        let _ = self.skip("work") || self.skip("transaction");
        if self.skip("prepared") {
            StatementKind::CommitPrepared(self.content())
        } else {
            StatementKind::Commit {
                chain: self.chain(),
            }
        }
    }

    fn rollback(&mut self) -> StatementKind {
        let _ = self.skip("work") || self.skip("transaction");
        if self.skip("prepared") {
            StatementKind::RollbackPrepared(self.content())
        } else if self.skip("to") {
            StatementKind::RollbackTo(self.savepoint())
        } else {
            StatementKind::Rollback {
                chain: self.chain(),
            }
        }
    }

    /// Parses the arguments of `EXECUTE`.
    fn arguments(&mut self) -> Vec<Cell> {
        if self.skip_symbol("(") {
            cells(&mut self.0)
        } else {
            Vec::new()
        }
    }

    /// Parses a `SET` statement. Returns [`StatementKind::Plain`] unless the statement changes the
    /// search path.
    fn set(&mut self) -> StatementKind {
        let until_commit = self.skip("local");
        self.skip("session");
        if self.skip("schema") {
            let schema = first_schema([self.content()]);
            return StatementKind::SearchPath {
                schema,
                until_commit,
            };
        }
        if !(self.skip("search_path") && (self.skip_symbol("=") || self.skip("to"))) {
            return StatementKind::Plain;
        }
        if self.skip("default") {
            return StatementKind::ResetSearchPath;
        }
        let names = self.0.by_ref().filter_map(|token| {
            let name = token.content().or_else(|| token.name())?;
            Some(name.into_owned())
        });
        let schema = first_schema(names);
        StatementKind::SearchPath {
            schema,
            until_commit,
        }
    }

    /// Parses a `set_config` call that sets the search path to a literal.
    fn set_config(&mut self) -> StatementKind {
        if self.skip("pg_catalog") {
            self.skip_symbol(".");
        }
        if !(self.skip("set_config") && self.skip_symbol("(") && self.content() == "search_path") {
            return StatementKind::Plain;
        }
        self.skip_symbol(",");
        let Some(path) = self.0.next().and_then(Token::content) else {
            return StatementKind::Plain;
        };
        self.skip_symbol(",");
        StatementKind::SearchPath {
            schema: search_path_schema(&path),
            until_commit: self.skip("true"),
        }
    }

    /// Parses a `CREATE` statement. Returns [`StatementKind::Plain`] unless the statement creates a
    /// temporary table.
    fn create(&mut self) -> StatementKind {
        let _ = self.skip("local") || self.skip("global");
        let temporary = self.skip("temp") || self.skip("temporary");
        let _ = self.skip("unlogged");
        if !self.skip("table") {
            return StatementKind::Plain;
        }
        if self.skip("if") {
            self.skip("not");
            self.skip("exists");
        }
        let table = self.table();
        let named = table.strip_prefix("pg_temp.");
        if !temporary && named.is_none() {
            return StatementKind::Plain;
        }
        let name = named.unwrap_or(&table).to_owned();
        let rest: Vec<_> = self.0.by_ref().collect();
        let until_commit = rest
            .windows(3)
            .any(|words| words[0].is("on") && words[1].is("commit") && words[2].is("drop"));
        StatementKind::CreateTemporary { name, until_commit }
    }

    /// Parses a statement that starts with `WITH`. Returns `Insert` if the main statement is an
    /// insert. Otherwise returns `Delete` if any part deletes rows, and `Plain` if no part does.
    fn with_clause(&mut self) -> StatementKind {
        let mut deleted = Vec::new();
        let mut inserted = None;
        let mut depth = 0_usize;
        while let Some(token) = self.0.next() {
            match token {
                Token::Symbol("(") => depth += 1,
                Token::Symbol(")") => depth = depth.saturating_sub(1),
                token if token.is("delete") && self.skip("from") => {
                    self.skip("only");
                    deleted.push(self.table());
                }
                token if token.is("insert") && depth == 0 && self.skip("into") => {
                    inserted = Some(self.table());
                }
                _ => {}
            }
        }
        match inserted {
            Some(table) => StatementKind::Insert(table),
            None if deleted.is_empty() => StatementKind::Plain,
            None => StatementKind::Delete(deleted),
        }
    }

    /// Parses `COPY FROM STDIN` and its format. Any other `COPY` is [`StatementKind::Plain`].
    fn copy(&mut self) -> StatementKind {
        // The old syntax is `COPY BINARY table`.
        let binary = self.skip("binary");
        // A query in parentheses can only be copied out.
        if self.skip_symbol("(") {
            return StatementKind::Plain;
        }
        self.table();
        if self.skip_symbol("(") {
            let _ = self.0.by_ref().find(|token| token.is_symbol(")"));
        }
        if !(self.skip("from") && self.skip("stdin")) {
            return StatementKind::Plain;
        }
        // The options have two syntaxes, `(FORMAT csv, DELIMITER ';')` and `CSV DELIMITER AS ';'`.
        // Looking for single words reads both.
        let options: Vec<_> = self.0.by_ref().collect();
        let has = |word: &str| options.iter().any(|token| token.is(word));
        let value = |word: &str| {
            let at = options.iter().position(|token| token.is(word))?;
            let after = options[at + 1..].iter().find(|token| !token.is("as"))?;
            after.content()?.chars().next()
        };
        if binary || has("binary") {
            return StatementKind::CopyIn(CopyFormat::Binary);
        }
        StatementKind::CopyIn(if has("csv") {
            let quote = value("quote").unwrap_or('"');
            let header = options.iter().position(|token| token.is("header"));
            let off = header
                .and_then(|at| options.get(at + 1))
                .is_some_and(|token| {
                    token.is("false") || token.is("off") || *token == Token::Number("0")
                });
            CopyFormat::Csv {
                delimiter: value("delimiter").unwrap_or(','),
                quote,
                escape: value("escape").unwrap_or(quote),
                header: header.is_some() && !off,
            }
        } else {
            CopyFormat::Text {
                delimiter: value("delimiter").unwrap_or('\t'),
            }
        })
    }
}

#[cfg(test)]
mod tests;
