//! Extracts a statement's *input rows*: the rows of values that the client sent. Examples are a
//! `VALUES` tuple, a `COPY` row and an array element passed to `unnest`. Each input row may belong
//! to a different message.
//!
//! A job ID can be nested in a value, so each value is expanded to a list of texts. For example,
//! `{"id": "a"}` gives the whole JSON text and `a`. The texts are kept by bind position, because ID
//! selectors and captures refer to a value in that way.

use std::collections::BTreeMap;

use rehearsal_core::sql::Cell;
use rustc_hash::FxHashSet;
use serde_json::Value;

use super::{Bind, Statement};

/// The values of one input row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct InputRow {
    /// The values, keyed by bind position (1 for `$1`). For a `COPY`, the key is the column number.
    /// A position has several values if its bind value is an array or a JSON object.
    pub(super) by_position: BTreeMap<usize, Vec<String>>,
}

impl InputRow {
    pub(super) fn values(&self) -> impl Iterator<Item = &String> {
        self.by_position.values().flatten()
    }

    fn new(values: impl Iterator<Item = Vec<String>>) -> Self {
        Self {
            by_position: (1..)
                .zip(values)
                .filter(|(_, texts)| !texts.is_empty())
                .collect(),
        }
    }
}

/// Returns the input rows of a statement.
pub(super) fn rows(statement: &Statement) -> Vec<InputRow> {
    if let Some(copied) = &statement.copied_rows {
        let read = |row: &Vec<Bind>| InputRow::new(row.iter().map(texts));
        return copied.rows.iter().map(read).collect();
    }
    let values = statement.sql.values();
    if values.len() > 1 {
        return tuples(statement, values);
    }
    if statement.binds.is_empty() {
        let literals = statement.sql.literals();
        return vec![InputRow::new(literals.iter().map(|text| parts(text)))];
    }
    elements(statement)
}

/// Returns the rows that repeat an earlier row of the same insert. All values must be equal, not
/// only the job ID. Returns nothing unless the server wrote every row.
pub(super) fn duplicate_rows(statement: &Statement) -> Vec<InputRow> {
    let first_word = statement.sql.split(' ').next();
    let inserts = first_word.is_some_and(|verb| verb.eq_ignore_ascii_case("insert"));
    // An unknown count (`None`) also sorts below two.
    if statement.row_count < Some(2) || !(inserts || statement.copied_rows.is_some()) {
        return Vec::new();
    }
    let complete_rows = complete_rows(statement);
    // The server may have skipped the very duplicate, as `ON CONFLICT DO NOTHING` does.
    if statement.row_count != u64::try_from(complete_rows.len()).ok() {
        return Vec::new();
    }
    let mut seen = FxHashSet::default();
    let is_duplicate = |row: Option<Vec<Bind>>| row.is_some_and(|row| !seen.insert(row));
    // An `InputRow` omits NULLs, opaque values and expressions, so it cannot prove that two rows
    // are equal. `complete_rows` decides that, and must list the rows in the same order.
    let rows = rows(statement)
        .into_iter()
        .zip(complete_rows.into_iter().map(is_duplicate));
    rows.filter_map(|(row, duplicate)| duplicate.then_some(row))
        .collect()
}

/// Returns all values of each input row. A row is `None` if it contains an SQL expression, because
/// the proxy does not know the value of an expression.
fn complete_rows(statement: &Statement) -> Vec<Option<Vec<Bind>>> {
    if let Some(copied) = &statement.copied_rows {
        return copied.rows.iter().cloned().map(Some).collect();
    }
    let tuples = statement.sql.values();
    if tuples.len() > 1 {
        let value = |cell: &Cell| match cell {
            Cell::Parameter(number) => bind(statement, *number).cloned(),
            Cell::Literal(text) => Some(Bind::Text(text.clone())),
            Cell::Other => None,
        };
        return tuples
            .iter()
            .map(|tuple| tuple.iter().map(value).collect())
            .collect();
    }
    if !statement.sql.expands_arrays() {
        return Vec::new();
    }
    let mut lists = Vec::new();
    for bind in &statement.binds {
        match bind {
            Bind::Text(text) if json(text).is_none() => lists.extend(array(text)),
            Bind::Null => {}
            Bind::Text(_) | Bind::Opaque { .. } => return Vec::new(),
        }
    }
    let value = |element: &Option<String>| element.clone().map_or(Bind::Null, Bind::Text);
    let row = |at| lists.iter().map(|list| list.get(at).map(value)).collect();
    (0..lists.first().map_or(0, Vec::len)).map(row).collect()
}

/// Returns one row for each `VALUES` tuple. All rows use the first tuple's bind positions. For
/// example, in `values ($1, $2), ($3, $4)`, the second row stores `$3` at position 1.
fn tuples(statement: &Statement, values: &[Vec<Cell>]) -> Vec<InputRow> {
    let cell_texts = |cell: &Cell| match cell {
        Cell::Parameter(number) => bind(statement, *number).map_or_default(texts),
        Cell::Literal(text) => parts(text),
        Cell::Other => Vec::new(),
    };
    let first_tuple = &values[0];
    let in_first_tuple: FxHashSet<usize> = parameters(first_tuple).collect();
    let in_tuples: FxHashSet<usize> = values.iter().flat_map(|tuple| parameters(tuple)).collect();
    let bind_values = |position| Some((position, texts(bind(statement, position)?)));
    let outside = (1..=statement.binds.len()).filter(|position| !in_tuples.contains(position));
    let outside: Vec<(usize, Vec<String>)> = outside.filter_map(bind_values).collect();
    values
        .iter()
        .map(|tuple| {
            let mut by_position = BTreeMap::new();
            for (column, first_cell) in first_tuple.iter().enumerate() {
                let position = match first_cell {
                    Cell::Parameter(number) => *number,
                    // Without binds, use the column number.
                    _ if statement.binds.is_empty() => column + 1,
                    _ => continue,
                };
                let texts = tuple.get(column).map_or_default(cell_texts);
                by_position.insert(position, texts);
            }
            // Bind values outside the `VALUES` list belong to every row. In addition, store this
            // tuple's bind values under their real positions, such as `$3` at position 3. Skip any
            // position that the first tuple uses, because it was filled above.
            by_position.extend(outside.iter().cloned());
            let others = parameters(tuple).filter(|position| !in_first_tuple.contains(position));
            by_position.extend(others.filter_map(bind_values));
            by_position.retain(|_, texts: &mut Vec<String>| !texts.is_empty());
            InputRow { by_position }
        })
        .collect()
}

fn parameters(tuple: &[Cell]) -> impl Iterator<Item = usize> {
    tuple.iter().filter_map(|cell| match cell {
        Cell::Parameter(number) => Some(*number),
        Cell::Literal(_) | Cell::Other => None,
    })
}

/// Splits the bind values into rows if the statement expands arrays with a function such as
/// `unnest`. Row N holds element N of each array. Returns a single row if the statement expands no
/// arrays, or if the arrays differ in length.
fn elements(statement: &Statement) -> Vec<InputRow> {
    let single_row = || vec![InputRow::new(statement.binds.iter().map(texts))];
    if !statement.sql.expands_arrays() {
        return single_row();
    }
    // The levels are the bind value (`None` unless it is an array), its elements, and their
    // scalars.
    let lists: Vec<Option<Vec<Vec<String>>>> = statement
        .binds
        .iter()
        .map(|bind| match bind {
            Bind::Text(text) => list(text),
            Bind::Null | Bind::Opaque { .. } => None,
        })
        .collect();
    let mut lengths = lists.iter().flatten().map(Vec::len);
    let length = lengths.next().unwrap_or(0);
    if length == 0 || lengths.any(|other| other != length) {
        return single_row();
    }
    let column = |(bind, list): (&Bind, Option<Vec<Vec<String>>>)| {
        // A value that is not an array belongs to every row.
        list.unwrap_or_else(|| vec![texts(bind); length])
            .into_iter()
    };
    let mut columns: Vec<_> = statement.binds.iter().zip(lists).map(column).collect();
    (0..length)
        .map(|_| InputRow::new(columns.iter_mut().filter_map(Iterator::next)))
        .collect()
}

fn bind(statement: &Statement, position: usize) -> Option<&Bind> {
    statement.binds.get(position.checked_sub(1)?)
}

fn texts(bind: &Bind) -> Vec<String> {
    match bind {
        Bind::Text(text) => parts(text),
        Bind::Null | Bind::Opaque { .. } => Vec::new(),
    }
}

/// Returns a list that starts with `text`. If `text` is an array or a JSON object, the list also
/// contains the scalar values inside it.
fn parts(text: &str) -> Vec<String> {
    let mut parts = vec![text.to_owned()];
    if let Some(json) = json(text) {
        scalars(&json, &mut parts);
    } else {
        parts.extend(list(text).into_iter().flatten().flatten());
    }
    parts
}

/// Parses a JSON or PostgreSQL array, and returns the scalar values in each of its elements.
fn list(text: &str) -> Option<Vec<Vec<String>>> {
    match json(text) {
        Some(Value::Array(elements)) => Some(
            elements
                .iter()
                .map(|element| {
                    let mut parts = Vec::new();
                    scalars(element, &mut parts);
                    parts
                })
                .collect(),
        ),
        Some(_) => None,
        None => array(text).map(|elements| elements.into_iter().map(Vec::from_iter).collect()),
    }
}

/// Parses a JSON array or object.
fn json(text: &str) -> Option<Value> {
    let value = text.trim_start();
    if !value.starts_with(['[', '{']) {
        return None;
    }
    serde_json::from_str(value).ok()
}

fn scalars(value: &Value, into: &mut Vec<String>) {
    match value {
        Value::String(text) => into.push(text.clone()),
        Value::Number(number) => into.push(number.to_string()),
        Value::Array(elements) => elements.iter().for_each(|element| scalars(element, into)),
        Value::Object(members) => members.values().for_each(|member| scalars(member, into)),
        Value::Null | Value::Bool(_) => {}
    }
}

/// Parses an array in PostgreSQL's text format, flattening its dimensions. NULL elements are
/// `None`.
fn array(text: &str) -> Option<Vec<Option<String>>> {
    let text = text.trim();
    let text = match text.strip_prefix('[') {
        // Skip a prefix that gives the array's bounds, such as `[0:1]=`.
        Some(bounds) => bounds.split_once("]=")?.1,
        None => text,
    };
    if !(text.starts_with('{') && text.ends_with('}')) {
        return None;
    }
    let mut elements = Vec::new();
    let mut chars = text.chars().peekable();
    let mut depth = 0_usize;
    while let Some(ch) = chars.next() {
        match ch {
            '{' => depth += 1,
            '}' => depth = depth.checked_sub(1)?,
            ',' => {}
            ch if ch.is_whitespace() => {}
            '"' => {
                let mut element = String::new();
                loop {
                    match chars.next()? {
                        '"' => break,
                        '\\' => element.push(chars.next()?),
                        ch => element.push(ch),
                    }
                }
                elements.push(Some(element));
            }
            ch => {
                let mut element = ch.to_string();
                while let Some(ch) = chars.next_if(|ch| !matches!(ch, ',' | '}' | '{')) {
                    element.push(ch);
                }
                let element = element.trim_end();
                let null = element.eq_ignore_ascii_case("null");
                elements.push((!null).then(|| element.to_owned()));
            }
        }
    }
    (depth == 0).then_some(elements)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::CopiedRows;

    fn statement(sql: &str, binds: &[&str]) -> Statement {
        let binds = binds.iter().map(|bind| Bind::Text((*bind).to_owned()));
        Statement::new(sql, binds.collect())
    }

    /// Returns the values at `position` in each row.
    fn at(statement: &Statement, position: usize) -> Vec<Vec<String>> {
        let values_of =
            |row: &InputRow| row.by_position.get(&position).cloned().unwrap_or_default();
        rows(statement).iter().map(values_of).collect()
    }

    #[test]
    fn keys_columns_by_first_tuple() {
        let sql = "insert into t (a, b) values ($1, $2), ($3, $4), ($5, 'x')";
        let statement = statement(sql, &["7", "p", "8", "q", "9"]);
        assert_eq!(at(&statement, 1), [["7"], ["8"], ["9"]]);
        assert_eq!(at(&statement, 2), [["p"], ["q"], ["x"]]);
    }

    /// Checks that the run time is not cubic in the number of tuples. If it were, this test would
    /// take hours.
    #[test]
    fn handles_twenty_thousand_tuples() {
        let tuples = (0..20_000).map(|row| format!("(${}, ${})", 2 * row + 1, 2 * row + 2));
        let sql = format!(
            "insert into t values {}",
            tuples.collect::<Vec<_>>().join(", ")
        );
        let values: Vec<String> = (1..=40_000).map(|value| value.to_string()).collect();
        let binds: Vec<&str> = values.iter().map(String::as_str).collect();
        let second = at(&statement(&sql, &binds), 2);
        assert_eq!(second.len(), 20_000);
        assert_eq!(second[19_999], ["40000"]);
    }

    #[test]
    fn bind_outside_values_applies_to_all_rows() {
        let sql = "insert into t select $1, v.a from (values ($2), ($3)) as v (a)";
        let statement = statement(sql, &["all", "7", "8"]);
        assert_eq!(at(&statement, 1), [["all"], ["all"]]);
        assert_eq!(at(&statement, 2), [["7"], ["8"]]);
    }

    #[test]
    fn keys_literals_by_column_number() {
        let many = statement("insert into t values (7, 'p'), (8, 'q')", &[]);
        assert_eq!(at(&many, 1), [["7"], ["8"]]);
        assert_eq!(at(&many, 2), [["p"], ["q"]]);
        let one = statement("insert into t values (7, 'p')", &[]);
        assert_eq!(at(&one, 2), [["p"]]);
    }

    #[test]
    fn zips_unnested_lists_of_equal_length() {
        let sql = "insert into t select unnest($1::text[]), unnest($2::int[]), $3";
        let arrays = statement(sql, &["{a,\"b, \\\"c\\\"\",NULL}", "{1,2,3}", "all"]);
        assert_eq!(at(&arrays, 1), [vec!["a"], vec!["b, \"c\""], vec![]]);
        assert_eq!(at(&arrays, 2), [["1"], ["2"], ["3"]]);
        assert_eq!(at(&arrays, 3), [["all"], ["all"], ["all"]]);
        let sql = "insert into t select * from jsonb_to_recordset($1)";
        let json = statement(sql, &[r#"[{"id": "a", "n": [1]}, {"id": "b"}]"#]);
        assert_eq!(at(&json, 1), [vec!["a", "1"], vec!["b"]]);
        let one = statement(sql, &["[7]"]);
        assert_eq!(at(&one, 1), [["7"]]);
        let uneven = statement("select unnest($1), unnest($2)", &["{a,b}", "{1}"]);
        assert_eq!(at(&uneven, 1), [["{a,b}", "a", "b"]]);
    }

    #[test]
    fn list_column_stays_in_one_row() {
        let tags = statement("insert into t values ($1, $2)", &["7", "{a,b}"]);
        assert_eq!(at(&tags, 1), [["7"]]);
        let object = statement("insert into t values ($1)", &[r#"{"id": "a"}"#]);
        assert_eq!(at(&object, 1), [[r#"{"id": "a"}"#, "a"]]);
    }

    #[test]
    fn reads_copy_rows() {
        let row = |id: &str| vec![Bind::Text(id.to_owned()), Bind::Null];
        let statement = Statement {
            copied_rows: Some(Arc::new(CopiedRows {
                rows: vec![row("7"), row("8")],
                is_truncated: false,
            })),
            ..statement("copy t from stdin", &[])
        };
        assert_eq!(at(&statement, 1), [["7"], ["8"]]);
        assert_eq!(at(&statement, 2), [Vec::<String>::new(), Vec::new()]);
    }

    #[test]
    fn parses_array_text_format() {
        let read = |text| array(text).map(|elements| elements.into_iter().flatten().collect());
        assert_eq!(read("{}"), Some(Vec::<String>::new()));
        assert_eq!(
            read("[0:1]={{1},{2}}"),
            Some(vec!["1".to_owned(), "2".to_owned()])
        );
        assert_eq!(read("{\"NULL\",null}"), Some(vec!["NULL".to_owned()]));
        assert_eq!(read("plain"), None);
        assert_eq!(read("{open"), None);
    }

    proptest! {
        #[test]
        fn arbitrary_text_does_not_panic(text in "[-{}\\[\\]\",:\\\\a1= ]{0,30}|\\PC*") {
            let _ = (parts(&text), list(&text));
        }
    }
}
