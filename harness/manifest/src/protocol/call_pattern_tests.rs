//! Tests for normalizing calls and matching them against call patterns.

use crate::protocol::{CallPattern, CallPatternError};

use proptest::prelude::*;
use rehearsal_core::normalized::{NormalizedCall, Signature, path, statement};

fn statement(sql: &str) -> NormalizedCall {
    NormalizedCall::new(
        "database".into(),
        Signature::Statements(statement::normalize(sql)),
    )
}

fn request(method: &str, path: &str) -> NormalizedCall {
    NormalizedCall::new(
        "partner".into(),
        Signature::Request {
            method: method.to_owned(),
            path: path::without_ids(path, []),
        },
    )
}

fn action(action: &str, queue: Option<&str>) -> NormalizedCall {
    NormalizedCall::new(
        "queue".into(),
        Signature::Action {
            action: action.to_owned(),
            queue: queue.map(str::to_owned),
        },
    )
}

fn commit(sql: &str) -> NormalizedCall {
    NormalizedCall::new(
        "database".into(),
        Signature::Commit(statement::normalize(sql)),
    )
}

fn is_match(pattern: &str, normalized: &NormalizedCall) -> bool {
    CallPattern::parse(pattern).unwrap().matches(normalized)
}

#[test]
fn normalizes_values_names_and_lists() {
    for (one, normalized) in [
        (
            "UPDATE parcels SET state = 'done', tries = -1 WHERE id = $2;",
            "update parcels set state = ?, tries = ? where id = ?",
        ),
        (
            "insert into \"parcels\" (id, at) values ($1, now()), ($2, now())",
            "insert into parcels (at, id) values (now (), ?)",
        ),
        (
            "select id from jobs where id in (1, 2, 3) and note <> E'it''s'",
            "select id from jobs where id in (?) and note <> ?",
        ),
        ("SAVEPOINT s_140_x1", "savepoint ?"),
        ("ROLLBACK TO SAVEPOINT s_140_x1", "rollback to savepoint ?"),
        ("select $x$ a; b $x$, tries - 1", "select ?, tries - ?"),
        ("select $1::uuid", "select ?::uuid"),
        ("select (- -1), tries - -1", "select (?), tries - ?"),
    ] {
        assert_eq!(statement::normalize(one), normalized, "{one}");
    }
}

#[test]
fn ignores_column_order() {
    for (one, other) in [
        (
            "insert into t (b, a) values ($1, now()) on conflict do nothing",
            "insert into t (a, b) values (now(), $1) on conflict do nothing",
        ),
        (
            "update t set b = $1, a = coalesce(a, $2) where id = $3 returning x, y",
            "update t set a = coalesce(a, $1), b = $2 where id = $3 returning y, x",
        ),
        ("select b, a from t", "select a, b from t"),
    ] {
        assert_eq!(statement::normalize(one), statement::normalize(other));
    }
    assert_ne!(
        statement::normalize("update t set a = b"),
        statement::normalize("update t set b = a")
    );
}

#[test]
fn matches_part_of_statement() {
    let update = statement("UPDATE parcels SET state='sent' WHERE id=$1");
    assert!(is_match("update parcels", &update));
    assert!(is_match("UPDATE  \"parcels\"", &update));
    assert!(is_match("where id = 7", &update));
    assert!(!is_match("update parcel", &update));
    assert!(!is_match("update jobs", &update));
    assert!(!is_match("commit", &update));
    assert!(!is_match("update", &statement("select 'update parcels'")));
}

#[test]
fn matches_commit_by_its_statements() {
    let normalized = commit("insert into parcels (id) values ($1)");
    assert_eq!(
        normalized.to_string(),
        "commit of insert into parcels (id) values (?)"
    );
    assert!(is_match("COMMIT", &normalized));
    assert!(is_match("commit of insert into parcels", &normalized));
    assert!(!is_match("commit of update parcels", &normalized));
    assert!(!is_match("insert into parcels", &normalized));
}

#[test]
fn matches_action_with_optional_queue() {
    let batch = action("DeleteMessageBatch", Some("jobs"));
    assert!(is_match("DeleteMessage", &batch) && is_match("DeleteMessage jobs", &batch));
    assert!(!is_match("DeleteMessage other", &batch));
    assert!(!is_match(
        "DeleteMessageBatch",
        &action("DeleteMessage", Some("jobs"))
    ));
    assert!(is_match("ListQueues", &action("ListQueues", None)));
}

#[test]
fn matches_request_by_method_and_path() {
    let get = request("GET", "/parcels/42");
    assert!(
        is_match("GET /parcels/{}", &get)
            && is_match("GET /parcels/7", &get)
            && is_match("GET *", &get)
    );
    assert!(is_match("* /parcels/{id}", &get) && is_match("get /parcels/*", &get));
    assert!(!is_match("GET /parcels", &get) && !is_match("POST /parcels/{}", &get));
}

#[test]
fn rejects_invalid_patterns() {
    assert_eq!(CallPattern::parse("  "), Err(CallPatternError::Empty));
    assert_eq!(
        CallPattern::parse("POST"),
        Err(CallPatternError::MissingPath("POST".to_owned()))
    );
    assert_eq!(
        CallPattern::parse("-- update"),
        Err(CallPatternError::Empty)
    );
}

#[test]
fn sorts_by_distance() {
    let calls = [
        action("DeleteMessage", Some("jobs")),
        statement("update parcels set a = $1"),
        statement("select 1"),
    ];
    let pattern = CallPattern::parse("update parcel").unwrap();
    let nearest: Vec<String> = pattern
        .nearest(&calls, 2)
        .into_iter()
        .map(NormalizedCall::to_string)
        .collect();
    assert_eq!(nearest[0], "update parcels set a = ?");
    assert_eq!(nearest.len(), 2);
}

proptest! {
    #[test]
    fn normalization_is_idempotent(text in "[-/*'\"$a-c(),;.:?0-9 \n]{0,40}|\\PC{0,60}") {
        let once = statement::normalize(&text);
        prop_assert_eq!(statement::normalize(&once), once);
    }

    #[test]
    fn statement_matches_its_own_text(text in "[-/*'\"$a-c(),;.:?0-9 \n]{0,40}|(select|update|insert into) [a-c(),' =0-9]{0,40}") {
        let normalized = statement(&text);
        let Ok(pattern) = CallPattern::parse(&normalized.to_string()) else {
            return Ok(());
        };
        prop_assert!(pattern.matches(&normalized) || is_other_protocol(&normalized.to_string()));
    }

    #[test]
    fn ignores_whitespace_and_case(
        words in proptest::collection::vec("[a-z]{1,6}|=|,|\\(|\\)|'[a-z ]{0,4}'|[0-9]{1,3}", 1..20),
        gap in " |\n|\t  ",
    ) {
        let one = words.join(" ");
        let other = words.join(&gap).to_uppercase();
        prop_assert_eq!(statement::normalize(&one), statement::normalize(&other));
    }

    #[test]
    fn ignores_values(number in -1000_i64..1000, text in "[a-z']{0,8}") {
        let literal = format!("'{}'", text.replace('\'', "''"));
        let inlined = format!("update t set a = {number}, b = {literal} where c = {number}");
        prop_assert_eq!(
            statement::normalize(&inlined),
            statement::normalize("update t set a = $1, b = $2 where c = $3")
        );
    }

    #[test]
    fn ignores_any_column_permutation(
        columns in Just((0..6).map(|n| format!("c{n}")).collect::<Vec<_>>()).prop_shuffle(),
    ) {
        let binds: Vec<String> = (1..=6).map(|n| format!("${n}")).collect();
        let sql = format!("insert into t ({}) values ({})", columns.join(", "), binds.join(", "));
        let ordered = "insert into t (c0, c1, c2, c3, c4, c5) values (?, ?, ?, ?, ?, ?)";
        prop_assert_eq!(statement::normalize(&sql), ordered);
    }

    #[test]
    fn path_matches_its_own_text(path in "(/[a-zA-Z0-9._-]{0,8}){1,5}") {
        let normalized = request("GET", &path);
        prop_assert!(is_match(&normalized.to_string(), &normalized));
        let written = ["GET", &path].join(" ");
        prop_assert!(is_match(&written, &normalized));
    }
}

fn is_other_protocol(text: &str) -> bool {
    text.starts_with("commit") || text.contains('/')
}
