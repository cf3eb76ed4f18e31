//! Finds the part of a statement that PostgreSQL executes. For example, the body in `CREATE
//! FUNCTION` and the query after `EXPLAIN` are not executed. This module also finds where the main
//! statement starts after a `WITH` list.

use super::lexer::Token;

/// Detects the start of SQL that is not executed, such as a function body.
#[derive(Default)]
pub(super) struct DefinitionScanner {
    /// The number of tokens so far, including the current one.
    words: usize,
    kind: DefinitionKind,
    depth: usize,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum DefinitionKind {
    #[default]
    Nothing,
    /// The statement starts with `CREATE`, but the kind of object is not known yet.
    Pending,
    Routine,
    View,
    Rule,
    Prepared,
    Explained,
}

impl DefinitionScanner {
    /// Consumes `token` and returns whether the SQL after it is not executed.
    pub(super) fn stops_execution<'a>(
        &mut self,
        token: Token<'a>,
        rest: &mut impl Iterator<Item = Token<'a>>,
    ) -> bool {
        self.words += 1;
        match token {
            Token::Symbol("(") => self.depth += 1,
            Token::Symbol(")") => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        if self.words == 1 {
            self.kind = match token {
                token if token.is("create") => DefinitionKind::Pending,
                token if token.is("prepare") => DefinitionKind::Prepared,
                token if token.is("explain") => DefinitionKind::Explained,
                _ => DefinitionKind::Nothing,
            };
            return self.kind == DefinitionKind::Explained && !executes(rest);
        }
        match self.kind {
            DefinitionKind::Pending => {
                self.kind = match token {
                    token if token.is("or") || token.is("replace") => DefinitionKind::Pending,
                    token if token.is("function") || token.is("procedure") => {
                        DefinitionKind::Routine
                    }
                    token
                        if ["view", "temp", "temporary", "recursive"]
                            .iter()
                            .any(|word| token.is(word)) =>
                    {
                        DefinitionKind::View
                    }
                    token if token.is("rule") => DefinitionKind::Rule,
                    _ => DefinitionKind::Nothing,
                };
                false
            }
            // `CREATE TEMP` was assumed to start a view, but this statement creates a table or a
            // sequence. The query in `CREATE TEMP TABLE … AS` is executed immediately.
            DefinitionKind::View
                if self.words == 3 && (token.is("table") || token.is("sequence")) =>
            {
                self.kind = DefinitionKind::Nothing;
                false
            }
            // The remaining arms look for the keyword that starts the stored body.
            DefinitionKind::Routine => self.depth == 0 && (token.is("begin") || token.is("return")),
            DefinitionKind::View | DefinitionKind::Prepared => self.depth == 0 && token.is("as"),
            DefinitionKind::Rule => token.is("do"),
            DefinitionKind::Nothing | DefinitionKind::Explained => false,
        }
    }
}

/// Consumes the options of an `EXPLAIN` and returns whether they include `ANALYZE`, which executes
/// the statement.
fn executes<'a>(rest: &mut impl Iterator<Item = Token<'a>>) -> bool {
    let is_analyze = |token: Token<'_>| token.is("analyze") || token.is("analyse");
    match rest.next() {
        Some(Token::Symbol("(")) => {
            let options: Vec<_> = rest.take_while(|token| !token.is_symbol(")")).collect();
            options
                .split(|token| token.is_symbol(","))
                .any(|option| match option {
                    [name] => is_analyze(*name),
                    [name, value] => is_analyze(*name) && !is_off(*value),
                    _ => false,
                })
        }
        Some(token) => is_analyze(token),
        None => false,
    }
}

fn is_off(value: Token<'_>) -> bool {
    value.is("off") || value.is("false") || value == Token::Number("0")
}

/// Detects the start of the main statement after a `WITH` list. Other uses of the keyword, such as
/// `WITH TIME ZONE`, never appear at the start of a statement.
#[derive(Default)]
pub(super) struct MainScanner {
    state: Position,
    depth: usize,
}

#[derive(Default, PartialEq, Eq)]
enum Position {
    #[default]
    Start,
    /// Inside `CREATE TABLE … AS` or `EXPLAIN …`, before any `WITH` list.
    Prefix,
    WithList,
    Main,
}

impl MainScanner {
    /// Consumes `token` and returns whether it is the verb that ends a `WITH` list. It never
    /// returns `true` for a statement without such a list.
    pub(super) fn starts_at(&mut self, token: Token<'_>) -> bool {
        match token {
            Token::Symbol("(") => self.depth += 1,
            Token::Symbol(")") => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        match self.state {
            Position::Start => {
                self.state = match token {
                    token if token.is("with") => Position::WithList,
                    token if token.is("create") || token.is("explain") => Position::Prefix,
                    _ => Position::Main,
                };
            }
            Position::Prefix if token.is("with") && self.depth == 0 => {
                self.state = Position::WithList;
            }
            Position::Prefix | Position::Main => {}
            Position::WithList => {
                let verbs = [
                    "select", "insert", "update", "delete", "merge", "values", "table",
                ];
                if self.depth == 0 && verbs.iter().any(|verb| token.is(verb)) {
                    self.state = Position::Main;
                    return true;
                }
            }
        }
        false
    }
}
