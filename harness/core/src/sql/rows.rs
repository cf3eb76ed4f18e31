//! Extracts the `VALUES` rows and the literals of a statement.

use std::borrow::Cow;

use super::lexer::{Lexer, Token};

/// One value in a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cell {
    /// A bind parameter, numbered from 1. Casts are ignored.
    Parameter(usize),
    /// A literal. Casts are ignored.
    Literal(String),
    /// Any other expression, such as `now()`, or no expression at all.
    Other,
}

/// The rows and literals that appear in the text of a statement.
#[derive(Debug, Default)]
pub(super) struct Rows {
    /// The longest `VALUES` list.
    pub(super) values: Vec<Vec<Cell>>,
    pub(super) literals: Vec<String>,
    /// Whether the statement expands an array into rows, for example with `unnest`.
    pub(super) expands_arrays: bool,
}

impl Rows {
    pub(super) fn parse(sql: &str) -> Self {
        let tokens = || Lexer::new(sql).map(|(token, _)| token).peekable();
        let mut rows = Self {
            values: Vec::new(),
            literals: tokens().filter_map(literal).collect(),
            expands_arrays: tokens().any(expands_arrays),
        };
        let mut rest = tokens();
        while let Some(token) = rest.next() {
            if !token.is("values") {
                continue;
            }
            let mut list = Vec::new();
            while rest.next_if(|token| token.is_symbol("(")).is_some() {
                list.push(cells(&mut rest));
                if rest.next_if(|token| token.is_symbol(",")).is_none() {
                    break;
                }
            }
            if list.len() > rows.values.len() {
                rows.values = list;
            }
        }
        rows
    }
}

fn expands_arrays(token: Token<'_>) -> bool {
    token.name().is_some_and(|name| {
        matches!(&*name, "unnest" | "any")
            || name.ends_with("_elements")
            || name.ends_with("_elements_text")
            || name.ends_with("recordset")
    })
}

fn literal(token: Token<'_>) -> Option<String> {
    match token {
        Token::Number(number) => Some(number.to_owned()),
        token => token.content().map(Cow::into_owned),
    }
}

/// Parses the cells of a parenthesized list. The opening parenthesis must already be consumed.
pub(super) fn cells<'a>(tokens: &mut impl Iterator<Item = Token<'a>>) -> Vec<Cell> {
    let mut cells = Vec::new();
    let mut cell = CellBuilder::default();
    let mut depth = 0_usize;
    for token in tokens {
        match token {
            Token::Symbol(")") if depth == 0 => break,
            Token::Symbol(",") if depth == 0 => cells.push(std::mem::take(&mut cell).finish()),
            Token::Symbol(symbol) => {
                match symbol {
                    "(" | "[" => depth += 1,
                    ")" | "]" => depth = depth.saturating_sub(1),
                    _ => {}
                }
                cell.push(token);
            }
            token => cell.push(token),
        }
    }
    if !cells.is_empty() || cell.tokens > 0 {
        cells.push(cell.finish());
    }
    cells
}

/// A partly parsed cell. It becomes [`Cell::Other`] unless it contains exactly one parameter or
/// literal.
#[derive(Default)]
struct CellBuilder {
    tokens: usize,
    values: usize,
    value: Option<Cell>,
}

impl CellBuilder {
    fn push(&mut self, token: Token<'_>) {
        self.tokens += 1;
        let value = match token {
            Token::Parameter(number) => number.parse().ok().map(Cell::Parameter),
            token => literal(token).map(Cell::Literal),
        };
        if value.is_some() {
            self.values += 1;
            self.value = value;
        }
    }

    fn finish(self) -> Cell {
        match self.value {
            Some(value) if self.values == 1 => value,
            _ => Cell::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn literal(text: &str) -> Cell {
        Cell::Literal(text.to_owned())
    }

    #[test]
    fn parses_each_tuple_as_row() {
        let rows = Rows::parse(
            "insert into t (a, b) values ($1, 'x'), ($2::uuid, 'it''s'), (cast($3 as int), now())",
        );
        assert_eq!(
            rows.values,
            [
                vec![Cell::Parameter(1), literal("x")],
                vec![Cell::Parameter(2), literal("it's")],
                vec![Cell::Parameter(3), Cell::Other],
            ]
        );
        assert_eq!(rows.literals, ["x", "it's"]);
        assert!(Rows::parse("insert into t select 1").values.is_empty());
    }

    #[test]
    fn finds_values_in_subquery() {
        let rows = Rows::parse("insert into t select a from (values (1, 2), (3, 4)) as v (a, b)");
        assert_eq!(rows.values.len(), 2);
        assert_eq!(rows.values[1], [literal("3"), literal("4")]);
        assert_eq!(Rows::parse("values ()").values, [Vec::new()]);
    }
}
