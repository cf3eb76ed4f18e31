//! Tests for determining which statements become durable.

use TransactionStatus::{Failed, Idle, Open};

use super::*;

fn executed(sql: &str) -> Execution {
    Execution::new(Statement::new(sql, Vec::new()), StatementKind::parse(sql))
}

fn complete(transaction: &mut Transaction, statements: &[&str]) -> Vec<String> {
    let mut durable = Vec::new();
    for sql in statements {
        let tag = sql.split(' ').next().unwrap().to_uppercase();
        transaction.on_completed(executed(sql), &tag, &mut durable);
    }
    durable
        .into_iter()
        .map(|statement| statement.sql.to_string())
        .collect()
}

#[test]
fn rollback_to_savepoint_drops_later_statements() {
    let mut transaction = Transaction::default();
    let durable = complete(
        &mut transaction,
        &[
            "begin",
            "a",
            "savepoint s",
            "b",
            "savepoint t",
            "c",
            "rollback to s",
            "d",
            "savepoint s",
            "e",
            "rollback to s",
            "release s",
            "rollback to s",
            "f",
            "commit",
        ],
    );
    assert_eq!(durable, ["a", "f"]);
}

#[test]
fn commit_with_rollback_tag_is_not_durable() {
    let mut transaction = Transaction::default();
    let mut durable = Vec::new();
    complete(&mut transaction, &["begin", "a"]);
    transaction.on_completed(executed("commit"), "ROLLBACK", &mut durable);
    transaction.on_ready(TransactionStatus::Idle, false, &mut durable);
    assert!(durable.is_empty());
}

/// Runs the statements and returns whether any statement that became durable matches `pattern`.
fn is_durable(statements: &[&str], pattern: &str) -> bool {
    let mut transaction = Transaction::default();
    let mut durable = Vec::new();
    for sql in statements {
        let verb = sql.split(' ').next().unwrap().to_uppercase();
        let tag = if verb == "INSERT" {
            "INSERT 0 1"
        } else {
            &verb
        };
        transaction.on_completed(executed(sql), tag, &mut durable);
        if *sql != "begin" && !statements.contains(&"begin") {
            transaction.on_ready(Idle, false, &mut durable);
        }
    }
    durable
        .iter()
        .any(|statement| statement.sql.find(&pattern.into()).is_some())
}

#[test]
fn ignores_writes_to_temporary_tables() {
    let create = "create temp table a (b int)";
    let insert = "insert into a values (1)";
    assert!(!is_durable(&[create, insert], "insert into a"));
    assert!(is_durable(
        &[create, "drop table a", insert],
        "insert into a"
    ));
    assert!(is_durable(
        &[create, "discard temp", insert],
        "insert into a"
    ));
    let until_commit = "create temp table a (b int) on commit drop";
    assert!(!is_durable(
        &["begin", until_commit, insert, "commit"],
        "insert into a"
    ));
    assert!(is_durable(
        &["begin", until_commit, "commit", "begin", insert, "commit"],
        "insert into a"
    ));
    assert!(is_durable(
        &["begin", create, "rollback", "begin", insert, "commit"],
        "insert into a"
    ));
    assert!(is_durable(
        &[
            "begin",
            "savepoint s",
            create,
            "rollback to s",
            insert,
            "commit"
        ],
        "insert into a"
    ));
}

#[test]
fn resolves_unqualified_tables_by_search_path() {
    let set = "set search_path to shop, public";
    let insert = "insert into a values (1)";
    let qualified = "insert into shop.a";
    assert!(is_durable(&[set, insert], qualified));
    assert!(is_durable(&["set schema 'shop'", insert], qualified));
    assert!(is_durable(
        &["SET SESSION search_path = \"shop\"", insert],
        qualified
    ));
    let by_function = "select pg_catalog.set_config('search_path', 'shop', false)";
    assert!(is_durable(&[by_function, insert], qualified));
    assert!(!is_durable(
        &["set search_path to \"$user\", public, shop", insert],
        qualified
    ));
    for undone in [
        "reset search_path",
        "set search_path to default",
        "discard all",
    ] {
        assert!(!is_durable(&[set, undone, insert], qualified), "{undone}");
    }
    let local = "set local search_path to shop";
    assert!(is_durable(&["begin", local, insert, "commit"], qualified));
    assert!(!is_durable(
        &["begin", local, "commit", "begin", insert, "commit"],
        qualified
    ));
    assert!(!is_durable(
        &["begin", set, "rollback", "begin", insert, "commit"],
        qualified
    ));
    assert!(is_durable(
        &["begin", set, "commit", "begin", insert, "commit"],
        qualified
    ));
}

#[test]
fn suspended_portal_is_one_statement() {
    let mut transaction = Transaction::default();
    let mut durable = Vec::new();
    let part = || Execution {
        portal: Some(b"p".to_vec()),
        returned: 1,
        ..executed("insert")
    };
    transaction.on_suspended(part());
    transaction.on_suspended(part());
    transaction.on_completed(part(), "INSERT 0 1", &mut durable);
    transaction.on_completed(part(), "INSERT 0 0", &mut durable);
    transaction.on_ready(Idle, false, &mut durable);
    let wrote: Vec<_> = durable
        .iter()
        .map(|statement| statement.row_count)
        .collect();
    assert_eq!(wrote, [Some(3), Some(0)]);
}

#[test]
fn predicts_commits() {
    let commits = |status, statements: &[&str], ends| {
        let transaction = Transaction {
            status,
            ..Transaction::default()
        };
        let kinds: Vec<_> = statements
            .iter()
            .map(|sql| StatementKind::parse(sql))
            .collect();
        transaction.commits(kinds.iter(), ends)
    };
    assert!(commits(Idle, &["insert"], true));
    assert!(!commits(Idle, &["insert"], false));
    assert!(!commits(Idle, &["begin", "insert"], true));
    assert!(commits(Idle, &["begin", "insert", "commit"], true));
    assert!(!commits(Open, &["insert"], true));
    assert!(commits(Open, &["commit"], true));
    assert!(!commits(Open, &["rollback"], true));
    assert!(!commits(Failed, &["commit"], true));
    assert!(commits(Failed, &["commit", "insert"], true));
    assert!(!commits(Open, &["prepare transaction 'x'"], true));
}

#[test]
fn reads_row_count_from_tag() {
    let written = |tag| rows_written(tag, &StatementKind::Plain);
    assert_eq!(written("INSERT 0 2"), Some(2));
    assert_eq!(written("UPDATE 0"), Some(0));
    assert_eq!(written("MERGE 0"), Some(0));
    assert_eq!(written("SELECT 3"), None);
    assert_eq!(written("COMMIT"), None);
    assert_eq!(written("COPY 3"), None);
    let copy = StatementKind::parse("copy t from stdin");
    assert_eq!(rows_written("COPY 3", &copy), Some(3));
}
