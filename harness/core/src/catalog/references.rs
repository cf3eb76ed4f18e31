//! Finds the tables and routines that SQL code names, and what it does to each table.
//!
//! The code can be a statement or the body of a routine, in PostgreSQL's or MySQL's dialect. This is
//! a scan and not a parser. It may take a variable or a `with` query for a table that is read. That
//! is harmless, because nothing writes such a name.

use std::collections::BTreeSet;

use crate::normalized::Columns;

/// Words that can stand between a verb and its table.
const MODIFIERS: &str = "concurrently delayed exists high_priority if ignore into lateral \
    low_priority materialized not only quick table view";
/// Words after which a comma no longer separates tables.
const CLAUSES: &str = "do except fetch for group having intersect into limit loop offset order \
    returning select set then union update values where window ;";
/// Functions in whose arguments `from` is only a separator.
const FUNCTIONS_WITH_FROM: &str = "extract overlay substr substring trim";

/// What code does to a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Operation {
    Select,
    Insert,
    Update,
    Delete,
    Truncate,
    /// It refreshes a materialized view.
    Refresh,
    /// It creates, alters or drops the table, or an index of it.
    Define,
}

/// One mention of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reference {
    /// The name, with its schema if the code has one.
    pub(super) name: String,
    pub(super) operation: Operation,
    pub(super) is_joined: bool,
}

/// Everything that a piece of code names.
#[derive(Debug, Default)]
pub(super) struct References {
    pub(super) tables: Vec<Reference>,
    /// Each word before a parenthesis. Most are keywords or built-in functions.
    pub(super) functions: BTreeSet<String>,
    /// The names after `call`.
    pub(super) procedures: BTreeSet<String>,
    /// The names on the left of all assignments in updates.
    pub(super) assigned: BTreeSet<String>,
    pub(super) inserted: Option<Columns>,
    /// Whether the code builds SQL at run time, or changes the schema from inside a block.
    pub(super) is_dynamic: bool,
}

/// The state of the scan inside one pair of parentheses.
#[derive(Clone, Copy, Default)]
struct Level {
    /// The operation on the tables of the list that is being read.
    list: Option<Operation>,
    /// The operation of the next `from`, after a `delete`.
    next_list: Option<Operation>,
    expected: Option<Position>,
    has_plain_from: bool,
}

/// The place of a table in its list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    First,
    Joined,
}

impl Level {
    fn begin_list(&mut self, operation: Operation, position: Position) {
        self.list = Some(operation);
        self.expected = Some(position);
    }
}

impl References {
    /// Scans normalized tokens.
    pub(super) fn scan(words: &[&str]) -> Self {
        let mut found = Self::default();
        let mut outer = Vec::new();
        let mut level = Level::default();
        for (at, &word) in words.iter().enumerate() {
            let before = &words[..at];
            let rest = &words[at + 1..];
            if is_name(word) && rest.first() == Some(&"(") && !ends_with(before, "into") {
                found.functions.insert(word.to_owned());
            }
            match word {
                "(" => {
                    let expected = level.expected.take();
                    outer.push(level);
                    level = Level {
                        // A join can be in parentheses.
                        list: expected.and(level.list),
                        expected,
                        next_list: None,
                        has_plain_from: ends_with(before, FUNCTIONS_WITH_FROM),
                    };
                }
                ")" => level = outer.pop().unwrap_or_default(),
                _ if ends_with(before, ".") => {}
                "select" | "with" | "values" if level.expected.is_some() => {
                    level = Level::default();
                }
                _ if level.expected.is_some() && is_among(word, MODIFIERS) => {}
                _ => match level.expected.take().zip(level.list) {
                    Some((position, operation)) => {
                        found.add(&words[at..], operation, position);
                    }
                    None => found.read_keyword(before, &words[at..], &mut level),
                },
            }
        }
        found
    }

    /// Handles the first of `words`, which is not the name of a table.
    fn read_keyword(&mut self, before: &[&str], words: &[&str], level: &mut Level) {
        let starts_statement = before.is_empty() || ends_with(before, "; begin then else loop");
        if is_among(words[0], CLAUSES) {
            level.list = None;
        }
        match words {
            ["from", ..] if level.has_plain_from || ends_with(before, "distinct") => {}
            // These read from a cursor or from the client.
            ["from", next, ..] if is_among(next, "? stdin") => {}
            ["from", ..] => {
                let operation = level.next_list.take().unwrap_or(Operation::Select);
                level.begin_list(operation, Position::First);
            }
            // In MySQL, an `update` or a `delete` can change every table of its join.
            ["join" | "straight_join" | ",", ..] => {
                level.expected = level.list.and(Some(Position::Joined));
            }
            ["using", "(", first, ..] if !is_among(first, "select with values") => {}
            ["using", ..] if before.first() != Some(&"create") => {
                level.begin_list(Operation::Select, Position::Joined);
            }
            ["table", ..] if before.is_empty() || ends_with(before, "( ) all union") => {
                self.add(words, Operation::Select, Position::First);
            }
            ["set", rest @ ..] => self.assigned.extend(assigned_names(rest)),
            ["update", rest @ ..] if before.ends_with(&["duplicate", "key"]) => {
                self.assigned.extend(assigned_names(rest));
                self.repeat_insert_as(Operation::Update);
            }
            ["update", "set", ..] => self.repeat_insert_as(Operation::Update),
            ["update" | "delete", ..] if ends_with(before, "for key on") => {}
            ["update", ..] => level.begin_list(Operation::Update, Position::First),
            ["delete", rest @ ..] => {
                // In a `merge`, this word has no table of its own.
                self.repeat_merge_as_delete(before);
                level.next_list = rest.contains(&"from").then_some(Operation::Delete);
            }
            // These are MySQL's string and number functions, or a clause of `merge`.
            [
                "insert" | "replace" | "truncate",
                "(" | "values" | "default",
                ..,
            ] => {}
            ["insert", rest @ ..] => self.add_insert(rest),
            ["replace", rest @ ..] if !ends_with(before, "or") => {
                self.add_insert(rest);
                self.repeat_insert_as(Operation::Delete);
            }
            ["merge", rest @ ..] if rest.first() == Some(&"into") => self.add_insert(rest),
            ["truncate", ..] => level.begin_list(Operation::Truncate, Position::First),
            ["refresh", rest @ ..] if rest.first() == Some(&"materialized") => {
                self.add(rest, Operation::Refresh, Position::First);
            }
            ["copy", rest @ ..] if starts_statement => {
                let operation = if rest.contains(&"to") {
                    Operation::Select
                } else {
                    Operation::Insert
                };
                self.add(rest, operation, Position::First);
            }
            ["into", rest @ ..] if before.first() == Some(&"load") => {
                self.add(rest, Operation::Insert, Position::First);
            }
            ["call", rest @ ..] if starts_statement || ends_with(before, "do") => {
                let name = qualified_name(rest);
                self.procedures
                    .extend(name.map(|name| unqualified(&name).to_owned()));
            }
            ["create" | "alter" | "drop", rest @ ..] if before.is_empty() => {
                self.add_definition(rest);
            }
            ["create" | "alter" | "drop", ..] if starts_statement => self.is_dynamic = true,
            ["execute", ..] => self.is_dynamic = true,
            _ => {}
        }
    }

    /// Adds the table with which `words` start, if they do.
    fn add(&mut self, words: &[&str], operation: Operation, position: Position) {
        let table = qualified_name(skip_modifiers(words)).map(|name| Reference {
            name,
            operation,
            is_joined: position == Position::Joined,
        });
        self.tables.extend(table);
    }

    fn add_insert(&mut self, words: &[&str]) {
        self.add(words, Operation::Insert, Position::First);
        let mut head = words.iter();
        let has_list = head.find(|word| is_among(word, "( values select set")) == Some(&"(");
        // The later clauses count too, because `on conflict` can set further columns.
        let names = head.filter(|word| is_name(word) && !is_among(word, CLAUSES));
        let names = names.map(|name| (*name).to_owned());
        let inserted = self.inserted.get_or_insert(Columns::Named(BTreeSet::new()));
        match inserted {
            Columns::Named(columns) if has_list => columns.extend(names),
            _ => *inserted = Columns::All,
        }
    }

    /// Adds another operation on the table of the latest `insert` or `merge`.
    fn repeat_insert_as(&mut self, operation: Operation) {
        let mut tables = self.tables.iter();
        let insert = tables.rfind(|table| table.operation == Operation::Insert);
        let repeated = insert
            .cloned()
            .map(|table| Reference { operation, ..table });
        self.tables.extend(repeated);
    }

    fn repeat_merge_as_delete(&mut self, before: &[&str]) {
        if ends_with(before, "then") && before.contains(&"matched") {
            self.repeat_insert_as(Operation::Delete);
        }
    }

    /// Adds the tables of a DDL statement. `words` follow its verb.
    fn add_definition(&mut self, words: &[&str]) {
        let Some((kind, rest)) = defined_object(words) else {
            return;
        };
        let after = |keyword| rest.splitn(2, move |word| *word == keyword).nth(1);
        let tables = match kind {
            "table" | "view" => [Some(rest), partitioned_table(rest)],
            "index" | "trigger" | "policy" => [after("on"), None],
            "rule" => [after("to"), None],
            _ => return,
        };
        for words in tables.into_iter().flatten() {
            self.add(words, Operation::Define, Position::First);
        }
    }
}

/// Returns the kind of object that a DDL statement defines, and the words from its name on.
pub(super) fn defined_object<'w>(words: &'w [&'w str]) -> Option<(&'w str, &'w [&'w str])> {
    const KINDS: &str = "function index policy procedure rule table trigger view";
    let mut head = words.iter().take_while(|word| !is_among(word, "( as on"));
    let at = head.position(|word| is_among(word, KINDS))?;
    Some((words[at], skip_modifiers(&words[at + 1..])))
}

/// Returns the words after `partition of`.
pub(super) fn partitioned_table<'w>(words: &'w [&'w str]) -> Option<&'w [&'w str]> {
    let at = words
        .windows(2)
        .position(|pair| pair == ["partition", "of"])?;
    Some(&words[at + 2..])
}

/// Returns the names on the left of each assignment, as in `a = f (x), (b, c) = (?, ?)`.
fn assigned_names(words: &[&str]) -> Vec<String> {
    let mut names = Vec::new();
    let mut depth = 0_usize;
    let mut is_left = true;
    for &word in words {
        match word {
            "(" | "[" => depth += 1,
            ")" | "]" if depth > 0 => depth -= 1,
            ")" | ";" | "where" | "returning" if depth == 0 => break,
            "," if depth == 0 => is_left = true,
            "=" => is_left = false,
            _ if is_left && is_name(word) => names.push(word.to_owned()),
            _ => {}
        }
    }
    names
}

fn skip_modifiers<'w>(words: &'w [&'w str]) -> &'w [&'w str] {
    let modifiers = words.iter().take_while(|word| is_among(word, MODIFIERS));
    &words[modifiers.count()..]
}

/// Returns the name with which `words` start, such as `app.jobs`.
pub(super) fn qualified_name(words: &[&str]) -> Option<String> {
    match words {
        [first, ".", rest @ ..] if is_name(first) => {
            let rest = qualified_name(rest).unwrap_or_default();
            Some(format!("{first}.{rest}"))
        }
        [first, ..] if is_name(first) => Some((*first).to_owned()),
        _ => None,
    }
}

pub(super) fn unqualified(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

fn is_name(word: &str) -> bool {
    word.starts_with(|c: char| c.is_alphabetic() || c == '_')
}

pub(super) fn is_among(word: &str, list: &str) -> bool {
    list.split_ascii_whitespace().any(|known| known == word)
}

fn ends_with(words: &[&str], list: &str) -> bool {
    words.last().is_some_and(|last| is_among(last, list))
}
