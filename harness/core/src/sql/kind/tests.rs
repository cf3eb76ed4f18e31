//! Tests for statement classification.

use super::*;

#[test]
fn ignores_comments_and_case() {
    for (sql, kind) in [
        (
            "/* x */ begin isolation level serializable",
            StatementKind::Begin,
        ),
        ("start transaction", StatementKind::Begin),
        ("COMMIT", StatementKind::Commit { chain: false }),
        ("end work and chain", StatementKind::Commit { chain: true }),
        (
            "commit and no chain",
            StatementKind::Commit { chain: false },
        ),
        (
            "commit prepared 'it''s'",
            StatementKind::CommitPrepared("it's".into()),
        ),
        (
            "rollback prepared 'x'",
            StatementKind::RollbackPrepared("x".into()),
        ),
        ("abort", StatementKind::Rollback { chain: false }),
        (
            "rollback transaction to savepoint \"A\"\"b\"",
            StatementKind::RollbackTo("A\"b".into()),
        ),
        ("rollback to S1", StatementKind::RollbackTo("s1".into())),
        (
            "savepoint _sqlx_savepoint_1",
            StatementKind::Savepoint("_sqlx_savepoint_1".into()),
        ),
        ("release savepoint s", StatementKind::Release("s".into())),
        (
            "prepare transaction 'x'",
            StatementKind::PrepareTransaction("x".into()),
        ),
        (
            "prepare q (int) as select $1",
            StatementKind::Prepare { name: "q".into() },
        ),
        (
            "deallocate prepare q",
            StatementKind::Deallocate("q".into()),
        ),
        ("deallocate all", StatementKind::DeallocateAll),
        ("discard all", StatementKind::DiscardAll),
        ("beginning", StatementKind::Plain),
        ("", StatementKind::Plain),
    ] {
        assert_eq!(StatementKind::parse(sql), kind, "{sql}");
    }
}

#[test]
fn parses_execute_arguments() {
    let arguments = vec![Cell::Literal("7".into()), Cell::Parameter(2), Cell::Other];
    let name = "Q".to_owned();
    let sql = "execute \"Q\" (7, $2::text, now())";
    assert_eq!(
        StatementKind::parse(sql),
        StatementKind::Execute { name, arguments }
    );
    let name = "q".to_owned();
    let arguments = Vec::new();
    assert_eq!(
        StatementKind::parse("EXECUTE q"),
        StatementKind::Execute { name, arguments }
    );
}

#[test]
fn resolves_table_names() {
    let temporary = |name: &str, until_commit| StatementKind::CreateTemporary {
        name: name.into(),
        until_commit,
    };
    for (sql, kind) in [
        (
            "create temp table if not exists Invoices (a int)",
            temporary("invoices", false),
        ),
        (
            "create temporary table x (a int) on commit drop",
            temporary("x", true),
        ),
        ("create table pg_temp.x (a int)", temporary("x", false)),
        ("create table x (a int)", StatementKind::Plain),
        ("create temp view x as select 1", StatementKind::Plain),
        (
            "insert into public.\"invoices\" values (1)",
            StatementKind::Insert("invoices".into()),
        ),
        (
            "delete from only a.b where c = 1",
            StatementKind::Delete(vec!["a.b".into()]),
        ),
        (
            "truncate table a, only b cascade",
            StatementKind::Truncate(vec!["a".into(), "b".into()]),
        ),
        (
            "drop table if exists a",
            StatementKind::Drop(vec!["a".into()]),
        ),
        (
            "with x as (delete from a returning b) insert into c select b from x",
            StatementKind::Insert("c".into()),
        ),
        (
            "with x as (delete from a returning b) select b from x",
            StatementKind::Delete(vec!["a".into()]),
        ),
    ] {
        assert_eq!(StatementKind::parse(sql), kind, "{sql}");
    }
}

#[test]
fn parses_copy_format() {
    let csv = |delimiter, header| CopyFormat::Csv {
        delimiter,
        quote: '"',
        escape: '"',
        header,
    };
    for (sql, format) in [
        ("copy t from stdin", CopyFormat::Text { delimiter: '\t' }),
        (
            "COPY public.t (a, b) FROM STDIN WITH (FORMAT csv, HEADER true)",
            csv(',', true),
        ),
        (
            "copy t from stdin (format csv, header off, delimiter ';')",
            csv(';', false),
        ),
        (
            "copy t from stdin with csv header delimiter as '|'",
            csv('|', true),
        ),
        ("copy t from stdin with (format binary)", CopyFormat::Binary),
        ("copy binary t from stdin", CopyFormat::Binary),
    ] {
        assert_eq!(
            StatementKind::parse(sql),
            StatementKind::CopyIn(format),
            "{sql}"
        );
    }
    for sql in [
        "copy t to stdout",
        "copy (select 1) to stdout",
        "copy t from '/x'",
    ] {
        assert_eq!(StatementKind::parse(sql), StatementKind::Plain, "{sql}");
    }
}
