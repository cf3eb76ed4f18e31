//! Recognizes a table that serves as a queue, although no preset knows it.
//!
//! A process polls such a table and changes its rows, and each message inserts a row. The condition
//! of the poll says which rows are waiting.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use indexmap::IndexMap;
use regex::Regex;
use rehearsal_core::ids::RoleName;
use rehearsal_manifest::{Editor, Manifest, NewValue};
use rehearsal_sql::{Bind, SqlRequest, Statement};

use super::names::yaml_string;
use super::observed::ObservedRun;
use super::queues;
use crate::draft::manifest_name;

/// A statement counts as a poll if a process runs it this many times more than there are messages.
const MIN_EXTRA_POLLS: usize = 1;

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

static SOURCE: LazyLock<Regex> = LazyLock::new(|| pattern(r#"(?i)\bfrom ([\w."]+)"#));
static WRITE: LazyLock<Regex> =
    LazyLock::new(|| pattern(r#"(?i)\b(insert into|update|delete from) ([\w."]+)"#));
static CLAUSE_END: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?i)^(order by|limit|fetch|for|returning|group by)\b"));
static PARAMETER: LazyLock<Regex> = LazyLock::new(|| pattern(r"\$(\d+)"));
static QUALIFIER: LazyLock<Regex> = LazyLock::new(|| pattern(r#"(^|[ (])(?:"?[A-Za-z_]\w*"?\.)+"#));
static TIME: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?i)now\(\)|_timestamp|'\d{4}-\d\d-\d\d|\$\d"));
static DUE: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r#"(?i)^("?\w+"?) ?<=? ?(now\(\)|\w*_timestamp(\(\))?|'[^']*'|\$\d+)(::[\w ]+)?$"#)
});
static COLUMN: LazyLock<Regex> = LazyLock::new(|| pattern(r#"(?i)^("?\w+"?) ?(=|in\b|is null)"#));
static EQUATION: LazyLock<Regex> = LazyLock::new(|| pattern(r#"^("?\w+"?) ?= ?('[^']*'|\w+)$"#));
static KEY: LazyLock<Regex> =
    LazyLock::new(|| pattern(r#"(?i)\b(?:where|and) \(?("?\w+"?) ?(=|in\b)"#));

/// Adds the first queue table and its consumer. Returns a description of each addition.
pub(super) fn add(
    editor: &mut Editor,
    manifest: &Manifest,
    runs: &[ObservedRun],
    messages: usize,
) -> Vec<String> {
    // Beside a real queue, such a table is an outbox, and its relay must not get a second instance.
    if manifest.queues().next().is_some() {
        return Vec::new();
    }
    let Some(run) = runs.first() else {
        return Vec::new();
    };
    for dependency in manifest.dependencies.keys() {
        let mut statements: BTreeMap<&RoleName, Vec<&Statement>> = BTreeMap::new();
        for recorded in run.calls_to(dependency) {
            if let (Some(role), Some(request)) = (
                ObservedRun::role(recorded),
                recorded.call.request.get::<SqlRequest>(),
            ) {
                statements
                    .entry(role)
                    .or_default()
                    .extend(&request.statements);
            }
        }
        let all: Vec<&Statement> = statements.values().flatten().copied().collect();
        let candidates = statements
            .iter()
            .filter(|(role, _)| manifest.processes.contains_key(**role))
            .filter_map(|(role, own)| Some((role, find_queue(own, &all, messages)?)));
        let Some((role, table)) = candidates.min_by_key(|(_, table)| Reverse(table.evidence))
        else {
            continue;
        };
        let Some(queue) = queues::insert(editor, dependency, &table.name, &table.keys) else {
            continue;
        };
        let mut added = vec![queue];
        let value = format!("{dependency}/{}", table.name);
        let process = ["processes", role.as_str()];
        let consumes = NewValue::Line(value.clone());
        if editor.insert(&process, "consumes", &consumes, &[]).is_ok() {
            added.push(format!("processes.{role}.consumes: {value}"));
        }
        return added;
    }
    Vec::new()
}

/// A table that may be a queue.
struct Candidate {
    name: String,
    /// The queue's keys, as a YAML mapping.
    keys: String,
    evidence: Evidence,
}

/// The signs of a poll, strongest first. An ORM also repeats the lookups of a request, so a repeated
/// statement alone says little.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Evidence {
    /// Whether a write undoes the poll's condition. A worker may first ask whether there is any work.
    is_claim: bool,
    locks_rows: bool,
    repeats: usize,
}

/// Returns the queue that the statements in `own` most likely consume.
///
/// `own` has the statements of one process, and `all` those of every process. A table qualifies if
/// this process polls it and changes its rows, and if it gets at least one insert for each message.
/// The poll's condition then gives the keys `waiting` and `due`.
fn find_queue(own: &[&Statement], all: &[&Statement], messages: usize) -> Option<Candidate> {
    let inserts = writes_by_table(all, WriteKind::Insert);
    let changes = writes_by_table(own, WriteKind::Change);
    // A worker repeats a poll thousands of times, so each distinct statement is examined once.
    let mut distinct: IndexMap<_, Vec<&Statement>> = IndexMap::new();
    for statement in own {
        distinct
            .entry(statement.normalized())
            .or_default()
            .push(statement);
    }
    let queues = distinct.values().filter_map(|polls| {
        let sql = with_values(polls[0]);
        let is_poll =
            sql.to_lowercase().contains("skip locked") || polls.len() >= messages + MIN_EXTRA_POLLS;
        // Any other `from` names a subquery, or a table that only filters the jobs.
        let source = SOURCE
            .captures_iter(&sql)
            .filter(|source| is_poll && changes.contains_key(&plain_name(&source[1])))
            .last()?;
        let table = &source[1];
        let rest = &sql[source.get(0)?.end()..];
        let changes = &changes[&plain_name(table)];
        if inserts.get(&plain_name(table))?.len() < messages.max(1) {
            return None;
        }
        let mut keys = vec![("table", table.replace('"', ""))];
        let id = changes.iter().find_map(|change| key_column(change));
        let (mut waiting, due) = split_condition(&condition(rest));
        // A poll that names one row is a lookup within a job.
        if waiting.iter().any(|term| {
            COLUMN
                .captures(term)
                .is_some_and(|captures| Some(&captures[1]) == id.as_deref())
        }) {
            return None;
        }
        let polls: Vec<String> = polls
            .iter()
            .map(|poll| unqualified(&with_values(poll)))
            .collect();
        waiting.retain(|term| !selects_kind(term, &polls, changes));
        keys.extend(
            id.filter(|column| plain_name(column) != "id")
                .map(|column| ("id", column)),
        );
        keys.push((
            "waiting",
            if waiting.is_empty() {
                "true".to_owned()
            } else {
                waiting.join(" and ")
            },
        ));
        let claimed = in_flight(&waiting, changes);
        let evidence = Evidence {
            is_claim: claimed.is_some(),
            locks_rows: sql.to_lowercase().contains(" for update"),
            repeats: polls.len(),
        };
        keys.extend(claimed.map(|condition| ("in_flight", condition)));
        keys.extend(due.map(|due| ("due", due)));
        let keys: Vec<String> = keys
            .iter()
            .map(|(key, value)| format!("{key}: {}", yaml_string(value)))
            .collect();
        Some(Candidate {
            name: manifest_name(&plain_name(table)),
            keys: format!("{{ {} }}", keys.join(", ")),
            evidence,
        })
    });
    queues.min_by_key(|queue| Reverse(queue.evidence))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteKind {
    Insert,
    /// An update or a delete.
    Change,
}

impl WriteKind {
    fn of(verb: &str) -> Self {
        if verb.eq_ignore_ascii_case("insert into") {
            Self::Insert
        } else {
            Self::Change
        }
    }
}

/// Returns the SQL of the writes of this kind, by the plain name of their table.
fn writes_by_table(statements: &[&Statement], kind: WriteKind) -> BTreeMap<String, Vec<String>> {
    let mut writes: BTreeMap<String, Vec<String>> = BTreeMap::new();
    // Searching is slow, and most statements are repeats.
    let mut known: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for statement in statements {
        let tables = known.entry(statement.sql.original()).or_insert_with(|| {
            let sql = with_values(statement);
            let found = WRITE
                .captures_iter(&sql)
                .filter(|write| WriteKind::of(&write[1]) == kind);
            found.map(|write| plain_name(&write[2])).collect()
        });
        for table in &*tables {
            writes
                .entry(table.clone())
                .or_default()
                .push(with_values(statement));
        }
    }
    writes
}

/// Returns whether `term` only chooses one kind of job, for a worker that polls once for each kind.
fn selects_kind(term: &str, polls: &[String], changes: &[String]) -> bool {
    let Some(found) = COLUMN.captures(term) else {
        return false;
    };
    let assignment = assignment(&found[1]);
    // An ORM may write the kind back unchanged. Only a state gets a value that no poll asks for.
    let is_state = changes
        .iter()
        .filter_map(|change| assignment.captures(change))
        .any(|assigned| !polls.iter().any(|poll| poll.contains(&assigned[1])));
    !is_state && !polls.iter().all(|poll| poll.contains(term))
}

/// Returns a pattern that captures the value to which an `update` sets `column`.
fn assignment(column: &str) -> Regex {
    pattern(&format!(
        r"(?i)(?:\bset |, ?){} ?= ?('[^']*'|[\w$]+)",
        regex::escape(column)
    ))
}

/// Returns the column by which `change` finds its row.
fn key_column(change: &str) -> Option<String> {
    let sql = unqualified(change);
    let columns: Vec<String> = KEY
        .captures_iter(&sql)
        .map(|captures| captures[1].to_owned())
        .collect();
    let is_id = |column: &&String| plain_name(column).rsplit('_').next() == Some("id");
    columns.iter().find(is_id).or(columns.first()).cloned()
}

fn plain_name(name: &str) -> String {
    name.rsplit('.')
        .next()
        .unwrap_or(name)
        .trim_matches('"')
        .to_lowercase()
}

fn unqualified(sql: &str) -> String {
    QUALIFIER.replace_all(sql, "$1").into_owned()
}

/// Returns the SQL on one line, with each known bind value in the place of its parameter.
fn with_values(statement: &Statement) -> String {
    let replace = |found: &regex::Captures<'_>| {
        let index = found[1]
            .parse::<usize>()
            .ok()
            .and_then(|number| number.checked_sub(1));
        match index.and_then(|index| statement.binds.get(index)) {
            Some(Bind::Text(text)) => format!("'{}'", text.replace('\'', "''")),
            Some(Bind::Null) => "null".to_owned(),
            _ => found[0].to_owned(),
        }
    };
    PARAMETER.replace_all(&statement.sql, replace).into_owned()
}

/// Returns the offsets of the words that are outside all parentheses and quotes, and the offset at
/// which the enclosing parenthesis closes.
fn outer_words(sql: &str) -> (Vec<usize>, usize) {
    let mut offsets = Vec::new();
    let mut depth = 0;
    let mut is_quoted = false;
    for (at, character) in sql.char_indices() {
        match character {
            '\'' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            '(' => depth += 1,
            ')' | ';' if depth == 0 => return (offsets, at),
            ')' => depth -= 1,
            ' ' if depth == 0 => offsets.push(at + 1),
            _ => {}
        }
    }
    (offsets, sql.len())
}

fn starts_with_word(text: &str, word: &str) -> bool {
    text.split([' ', '('])
        .next()
        .is_some_and(|first| first.eq_ignore_ascii_case(word))
}

/// Returns the `where` condition of the query that continues with `rest` after its table.
fn condition(rest: &str) -> String {
    let (words, end) = outer_words(rest);
    let start = words
        .iter()
        .find(|at| starts_with_word(&rest[**at..], "where"))
        .map_or(end, |at| at + "where".len());
    let clause = words
        .iter()
        .find(|at| **at > start && CLAUSE_END.is_match(&rest[**at..]));
    unqualified(rest[start..clause.map_or(end, |at| *at)].trim())
}

/// Splits a condition at each outer `operator`.
fn split(condition: &str, operator: &str) -> Vec<String> {
    let mut text = condition.trim();
    while let Some(inner) = text
        .strip_prefix('(')
        .filter(|rest| outer_words(rest).1 + 1 == rest.len())
    {
        text = inner[..inner.len() - 1].trim();
    }
    let mut parts = Vec::new();
    let mut start = 0;
    for at in outer_words(text)
        .0
        .into_iter()
        .filter(|at| starts_with_word(&text[*at..], operator))
    {
        parts.push(text[start..at].trim().to_owned());
        start = at + operator.len();
    }
    parts.push(text[start..].trim().to_owned());
    parts
}

/// Returns the terms that describe a waiting row, and the one that says when it is due.
///
/// For example, `state = 'new' and run_at < now()` gives `state = 'new'` and `run_at <= now()`. Any
/// other term that depends on the time is dropped.
fn split_condition(condition: &str) -> (Vec<String>, Option<String>) {
    let mut waiting = Vec::new();
    let mut due = None;
    // An alternative that depends on the time usually takes over a row whose lease has expired.
    let alternatives = split(condition, "or");
    let usual = alternatives
        .iter()
        .find(|alternative| !TIME.is_match(alternative))
        .unwrap_or(&alternatives[0]);
    if alternatives.len() > 1 && !TIME.is_match(condition) {
        return (vec![any_of(&alternatives)], None);
    }
    let terms = split(usual, "and");
    for term in terms.iter().filter(|term| !term.is_empty()) {
        if terms.len() > 1 || split(term, "or").len() > 1 {
            let inner = split_condition(term);
            waiting.extend(inner.0);
            due = due.or(inner.1);
        } else if let Some(found) = DUE.captures(term)
            && TIME.is_match(term)
        {
            due = Some(format!("{} <= now()", &found[1]));
        } else if !TIME.is_match(term) {
            waiting.push(term.clone());
        }
    }
    (waiting, due)
}

/// Joins alternatives. Several values of one column become an `in`, so that the term starts with its
/// column like the others.
fn any_of(alternatives: &[String]) -> String {
    let equations: Option<Vec<_>> = alternatives
        .iter()
        .map(|term| EQUATION.captures(term))
        .collect();
    match equations {
        Some(all) if all.iter().all(|equation| equation[1] == all[0][1]) => {
            let values: Vec<&str> = all.iter().map(|equation| &equation[2]).collect();
            format!("{} in ({})", &all[0][1], values.join(", "))
        }
        _ => format!("({})", alternatives.join(" or ")),
    }
}

/// Returns the condition for a claimed row, if a worker changes a row once to claim it and once more
/// to finish it. Otherwise it holds a lock, which the harness sees by itself.
///
/// For example, if a waiting row has `state = 'new'`, and the worker sets `state` to `'running'`
/// and later to `'done'`, the result is `state = 'running'`.
fn in_flight(waiting: &[String], changes: &[String]) -> Option<String> {
    // The text of each change up to its first quoted value or parameter. Two different texts mean
    // that the worker has more than one statement that changes a row.
    let shapes: BTreeSet<&str> = changes
        .iter()
        .filter_map(|change| change.split(['\'', '$']).next())
        .collect();
    waiting.iter().enumerate().find_map(|(index, term)| {
        let found = COLUMN.captures(term)?;
        let assignment = assignment(&found[1]);
        let values: Vec<String> = changes
            .iter()
            .filter_map(|change| Some(assignment.captures(change)?[1].to_owned()))
            .collect();
        let claimed = values.first()?;
        let is_null = found[2].eq_ignore_ascii_case("is null");
        let is_changed_again =
            shapes.len() > 1 || !is_null && values.iter().any(|value| value != claimed);
        let is_deleted = changes
            .iter()
            .any(|change| starts_with_word(change, "delete"));
        let mut terms = waiting.to_vec();
        terms[index] = match (is_null, is_changed_again) {
            (_, false) => return None,
            // Each claim writes another token in place of the empty one.
            _ if term.ends_with("''") => format!("{} <> ''", &found[1]),
            (true, _) if is_deleted || waiting.len() > 1 => format!("{} is not null", &found[1]),
            (false, _) if is_deleted || values.iter().any(|value| value != claimed) => {
                return Some(format!("{} = {claimed}", &found[1]));
            }
            _ => return None,
        };
        Some(terms.join(" and "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(own: &[&str]) -> Option<String> {
        let parse = |sql: &&str| Statement::new(*sql, vec![Bind::Text("new".to_owned())]);
        let own: Vec<Statement> = own.iter().map(parse).collect();
        let insert = parse(&"insert into jobs (body) values ($1)");
        let own: Vec<&Statement> = own.iter().collect();
        find_queue(&own, &[&own[..], &[&insert]].concat(), 1).map(|queue| queue.keys)
    }

    #[test]
    fn reads_the_states_from_the_claim_and_the_final_write() {
        let claim = "update jobs set status = 'running' where id = (select id from jobs where (status = 'new' and \
                     run_at <= now()) or (status = 'running' and lease < now()) order by id for update skip locked)";
        assert_eq!(
            queue(&[claim, "update jobs set status = 'done' where id = 7"]).unwrap(),
            r#"{ table: jobs, waiting: "status = 'new'", in_flight: "status = 'running'", due: "run_at <= now()" }"#
        );
    }

    #[test]
    fn a_row_that_is_only_locked_has_no_state_in_flight() {
        let poll = r#"SELECT "jobs"."n" FROM "jobs" WHERE ("jobs"."state" = $1 AND "jobs"."tries" < 3) LIMIT 1 FOR UPDATE SKIP LOCKED"#;
        assert_eq!(
            queue(&[
                poll,
                r#"UPDATE "jobs" SET "state" = 'done' WHERE "jobs"."n" = 7"#
            ])
            .unwrap(),
            r#"{ table: jobs, id: "\"n\"", waiting: "\"state\" = 'new' and \"tries\" < 3" }"#
        );
    }

    #[test]
    fn a_lookup_or_a_table_that_is_only_read_is_not_a_queue() {
        let lookup = "select * from jobs where id = 7";
        assert_eq!(
            queue(&[lookup, lookup, "update jobs set n = 1 where id = 7"]),
            None
        );
        assert_eq!(queue(&["select count(*) from jobs"; 5]), None);
    }

    #[test]
    fn prefers_the_poll_of_an_orm_to_its_repeated_lookups() {
        let poll = |kind| {
            format!(
                "select * from jobs j where j.kind = '{kind}' and (j.state = 'new' or j.state = 'retry') for update"
            )
        };
        let lookup = "select * from jobs where owner = 3";
        let statements = [
            lookup,
            lookup,
            lookup,
            &poll("mail"),
            &poll("index"),
            "update jobs set state = 'running' where id in (7)",
            "update jobs set kind = 'mail', state = 'done' where id = 7",
        ];
        assert_eq!(
            queue(&statements).unwrap(),
            r#"{ table: jobs, waiting: "state in ('new', 'retry')", in_flight: "state = 'running'" }"#
        );
    }

    #[test]
    fn an_empty_token_marks_the_waiting_rows_of_every_kind() {
        let any = "select distinct kind from jobs where kind in ('a', 'b')";
        let statements = [
            any,
            any,
            "select * from jobs where kind = 'a' and token = '' limit 1",
            "select * from jobs where kind = 'b' and token = '' limit 1",
            "update  jobs set token = '85b3'\nwhere kind = 'a' and job_id = 7 and token = ''",
            "delete from jobs where kind = 'a' and job_id = 7",
        ];
        assert_eq!(
            queue(&statements).unwrap(),
            r#"{ table: jobs, id: job_id, waiting: "token = ''", in_flight: "token <> ''" }"#
        );
    }
}
