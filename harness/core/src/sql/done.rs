//! Finds the part of a statement that is executed, as opposed to defined or explained, and the
//! start of its main statement.

use super::lexer::Token;

/// Detects the start of SQL that a statement only defines or explains.
#[derive(Default)]
pub(super) struct Definition {
    words: usize,
    kind: Defines,
    depth: usize,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Defines {
    #[default]
    Nothing,
    /// `CREATE`, before the kind of object is known.
    Something,
    Routine,
    View,
    Rule,
    Prepared,
    Explained,
}

impl Definition {
    /// Consumes `token` and returns whether the SQL after it is not executed.
    pub(super) fn ends_with<'a>(
        &mut self,
        token: Token<'a>,
        rest: &mut impl Iterator<Item = Token<'a>>,
    ) -> bool {
        self.words += 1;
        match token {
            Token::Sign("(") => self.depth += 1,
            Token::Sign(")") => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        if self.words == 1 {
            self.kind = match token {
                token if token.is("create") => Defines::Something,
                token if token.is("prepare") => Defines::Prepared,
                token if token.is("explain") => Defines::Explained,
                _ => Defines::Nothing,
            };
            return self.kind == Defines::Explained && !executes(rest);
        }
        match self.kind {
            Defines::Something => {
                self.kind = match token {
                    token if token.is("or") || token.is("replace") => Defines::Something,
                    token if token.is("function") || token.is("procedure") => Defines::Routine,
                    token
                        if ["view", "temp", "temporary", "recursive"]
                            .iter()
                            .any(|word| token.is(word)) =>
                    {
                        Defines::View
                    }
                    token if token.is("rule") => Defines::Rule,
                    _ => Defines::Nothing,
                };
                false
            }
            // A temporary table is not a view, and its query runs immediately.
            Defines::View if self.words == 3 && (token.is("table") || token.is("sequence")) => {
                self.kind = Defines::Nothing;
                false
            }
            Defines::Routine => self.depth == 0 && (token.is("begin") || token.is("return")),
            Defines::View | Defines::Prepared => self.depth == 0 && token.is("as"),
            Defines::Rule => token.is("do"),
            Defines::Nothing | Defines::Explained => false,
        }
    }
}

/// Consumes the options of an `EXPLAIN` and returns whether it executes the statement.
fn executes<'a>(rest: &mut impl Iterator<Item = Token<'a>>) -> bool {
    let asks = |token: Token<'_>| token.is("analyze") || token.is("analyse");
    match rest.next() {
        Some(Token::Sign("(")) => {
            let options: Vec<_> = rest.take_while(|token| !token.is_sign(")")).collect();
            options
                .split(|token| token.is_sign(","))
                .any(|option| match option {
                    [name] => asks(*name),
                    [name, value] => asks(*name) && !is_off(*value),
                    _ => false,
                })
        }
        Some(token) => asks(token),
        None => false,
    }
}

fn is_off(value: Token<'_>) -> bool {
    value.is("off") || value.is("false") || value == Token::Number("0")
}

/// Detects the start of the main statement after a `WITH` list. Any other use of `WITH` comes later
/// in a statement.
#[derive(Default)]
pub(super) struct MainScanner {
    state: Behind,
    depth: usize,
}

#[derive(Default, PartialEq, Eq)]
enum Behind {
    #[default]
    Start,
    /// Inside `CREATE TABLE … AS` or `EXPLAIN …`, before any `WITH` list.
    Before,
    List,
    Main,
}

impl MainScanner {
    pub(super) fn begins_with(&mut self, token: Token<'_>) -> bool {
        match token {
            Token::Sign("(") => self.depth += 1,
            Token::Sign(")") => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        match self.state {
            Behind::Start => {
                self.state = match token {
                    token if token.is("with") => Behind::List,
                    token if token.is("create") || token.is("explain") => Behind::Before,
                    _ => Behind::Main,
                };
            }
            Behind::Before if token.is("with") && self.depth == 0 => self.state = Behind::List,
            Behind::Before | Behind::Main => {}
            Behind::List => {
                let verbs = [
                    "select", "insert", "update", "delete", "merge", "values", "table",
                ];
                if self.depth == 0 && verbs.iter().any(|verb| token.is(verb)) {
                    self.state = Behind::Main;
                    return true;
                }
            }
        }
        false
    }
}
