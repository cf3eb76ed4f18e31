//! Tests for matching patterns against canonical SQL.

use proptest::prelude::*;

use super::*;

fn canonical(sql: &str) -> Canonical {
    Canonical::new(sql, NameScope::default())
}

fn found(statement: &str, wanted: &str) -> Option<Found> {
    canonical(statement).find(&canonical(wanted))
}

fn finds(statement: &str, wanted: &str) -> bool {
    found(statement, wanted).is_some()
}

#[test]
fn ignores_case_and_whitespace() {
    assert!(finds(
        "INSERT\n\tINTO  Jobs(id) values ($1)",
        "insert into jobs"
    ));
    assert!(finds("UPDATE a SET State='Done'", "set state = 'done'"));
    assert!(finds(
        "insert into /* x */ jobs values (1)",
        "insert into jobs;"
    ));
}

#[test]
fn matches_only_at_token_boundaries() {
    assert!(!finds(
        "insert into jobs_archive values (1)",
        "insert into jobs"
    ));
    assert!(!finds("reinsert into jobs", "insert into jobs"));
    assert!(!finds("select id from t where a = $12", "a = $1"));
    assert!(finds("select jobs_a, jobs from x", "jobs"));
    assert!(!finds("select 1", "  "));
}

#[test]
fn resolves_names_like_the_server() {
    let wanted = "insert into invoices";
    for same in [
        r#"INSERT INTO "invoices" VALUES (1)"#,
        "insert into public.invoices values (1)",
        r#"insert into PUBLIC."invoices" values (1)"#,
        r#"insert into books . "public".invoices values (1)"#,
    ] {
        assert!(finds(same, wanted), "{same}");
        assert!(finds(
            "insert into invoices values (1)",
            &same[..same.find(" VALUES").or(same.find(" values")).unwrap()]
        ));
    }
    for other in [
        r#"insert into "Invoices" values (1)"#,
        "insert into archive.invoices values (1)",
        r#"insert into "public.invoices" values (1)"#,
    ] {
        assert!(!finds(other, wanted), "{other}");
    }
    assert!(finds(
        r#"update only public."Orders" set a = 1"#,
        r#"UPDATE "Orders" SET A"#
    ));
}

#[test]
fn ignores_sql_that_is_not_executed() {
    let wanted = "insert into jobs";
    for inert in [
        "select 'insert into jobs'",
        "select 'it''s', E'\\' insert into jobs'",
        "select 1 -- insert into jobs",
        "select /* /* */ insert into jobs */ 1",
        "do $$ begin insert into jobs values (1); end $$",
        "create or replace function f() returns void language sql as 'insert into jobs'",
        "create function f() returns void begin atomic insert into jobs values (1); end",
        "create function f() returns int return (select 1 from insert into jobs)",
        "create rule r as on insert to a do also insert into jobs values (1)",
        "prepare q (int) as insert into jobs values ($1)",
        "explain insert into jobs values (1)",
        "explain (verbose, analyze off) insert into jobs values (1)",
    ] {
        assert!(!finds(inert, wanted), "{inert}");
    }
    for executed in [
        "select 'it''s'; insert into jobs values ('a')",
        "explain analyze insert into jobs values (1)",
        "explain (costs off, analyze) insert into jobs values (1)",
        "create temp table x as with y as (insert into jobs values (1)) select 1",
    ] {
        assert!(finds(executed, wanted), "{executed}");
    }
    assert!(!finds(
        "create or replace temp view v as select 1 from jobs",
        "from jobs"
    ));
    assert!(finds(
        "create materialized view v as select 1 from jobs",
        "from jobs"
    ));
}

#[test]
fn distinguishes_with_clause_from_main_statement() {
    let with = "with made as (insert into a values (1) returning 1) insert into b select 1";
    assert_eq!(found(with, "insert into a"), Some(Found::WithClause));
    assert_eq!(found(with, "insert into b"), Some(Found::Main));
    assert_eq!(
        found("insert into a values (1)", "insert into a"),
        Some(Found::Main)
    );
}

#[test]
fn temporary_table_does_not_match() {
    let temporary = BTreeSet::from(["invoices".to_owned()]);
    let finds = |sql| {
        let scope = NameScope {
            temporary: Some(&temporary),
            schema: None,
        };
        let statement = Canonical::new(sql, scope);
        statement.find(&canonical("insert into invoices")).is_some()
    };
    assert!(!finds("insert into invoices values (1)"));
    assert!(!finds("insert into pg_temp.invoices values (1)"));
    assert!(finds("insert into public.invoices values (1)"));
}

#[test]
fn qualifies_tables_with_session_schema() {
    let scope = NameScope {
        schema: Some("shop"),
        ..NameScope::default()
    };
    let finds = |sql, wanted| {
        Canonical::new(sql, scope)
            .find(&canonical(wanted))
            .is_some()
    };
    let insert = "insert into packed (id) select id from incoming";
    assert!(finds(insert, "insert into shop.packed"));
    assert!(finds(insert, "from shop.incoming"));
    assert!(finds(
        "insert into \"Packed\" values (1)",
        "insert into shop.\"Packed\""
    ));
    assert!(finds(
        "update only packed set a = 1",
        "update shop.packed set a"
    ));
    assert!(!finds(
        "insert into other.packed values (1)",
        "insert into shop.packed"
    ));
    assert!(finds(
        "insert into other.packed values (1)",
        "insert into other.packed"
    ));
    assert!(!finds(
        "insert into public.packed values (1)",
        "insert into shop.packed"
    ));
    for (text, unqualified) in [
        ("insert into packed", true),
        ("insert into shop.packed", false),
        ("set state = 'done'", false),
    ] {
        assert_eq!(canonical(text).unqualified, unqualified, "{text}");
    }
}

proptest! {
    #[test]
    fn never_panics(text in "[-/*'\"$a-c.; \n]{0,40}|\\PC*") {
        let _ = canonical(&text).find(&canonical(&text));
    }

    #[test]
    fn finds_embedded_pattern(
        before in "(select|from|a1|, )( [a-z]{1,4}){0,3}", wanted in "[a-z]{1,6}( (=|,|[a-z0-9]{1,4}|'[^'\\\\]{0,4}'|\"[a-zA-Z]{1,4}\")){0,4}", after in "( [a-z]{1,5}){0,3}",
    ) {
        let statement = format!("{before} {wanted} {after}");
        prop_assert!(finds(&statement, &wanted));
    }
}

#[test]
fn clause_after_update_is_not_a_table() {
    let scope = NameScope {
        schema: Some("shop"),
        ..NameScope::default()
    };
    for (sql, wanted) in [
        (
            "insert into jobs values (1) on conflict do update set a = 1",
            "shop.jobs values (1) on conflict do update set",
        ),
        (
            "select * from jobs for update skip locked",
            "shop.jobs for update skip locked",
        ),
    ] {
        assert!(
            Canonical::new(sql, scope)
                .find(&canonical(wanted))
                .is_some(),
            "{sql}"
        );
    }
}
