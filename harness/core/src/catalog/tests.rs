use super::*;
use crate::normalized::Columns;
use crate::normalized::statement::normalize;

/// Builds a catalog from lines of the form `kind|name|table|columns|code`.
fn catalog(rows: &[&str]) -> Catalog {
    let row = |line: &&str| {
        let cells: Vec<String> = line.splitn(5, '|').map(str::to_owned).collect();
        CatalogRow::from(<[String; 5]>::try_from(cells).unwrap())
    };
    rows.iter().map(row).collect()
}

/// Checks footprints that are written as `reads > writes`, or as `?` if they are unknown.
fn assert_footprints(catalog: &Catalog, cases: &[(&str, &str)]) {
    let list = |names: &BTreeSet<String>| Vec::from_iter(names.clone()).join(" ");
    let wrong = cases.iter().filter_map(|(sql, expected)| {
        let actual = match catalog.examine(&normalize(sql)).footprint() {
            Footprint::Known { reads, writes } => format!("{} > {}", list(reads), list(writes)),
            Footprint::Unknown => "?".to_owned(),
        };
        (actual.trim() != *expected).then(|| format!("{sql}: {actual}"))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn finds_the_tables_that_a_statement_names() {
    assert_footprints(
        &Catalog::default(),
        &[
            (
                "select x from app.a, b as y, \"Order\" where z",
                "a b order >",
            ),
            (
                "select 1 from ((a join b on (x)) left join c using (id)), d",
                "a b c d >",
            ),
            (
                "select (select x from a), y from (select 1 from b) s order by x, y",
                "a b >",
            ),
            (
                "select 1 from only a for no key update of a, b skip locked",
                "a >",
            ),
            ("table a", "a >"),
            (
                "insert into a (x) select x from b on conflict (x) do update set x = 1, y = 2",
                "b > a",
            ),
            (
                "insert ignore into a select x from b on duplicate key update x = 1, y = 2",
                "b > a",
            ),
            ("replace into a values (replace(x, y, z))", "> a"),
            ("update a set x = 1 from b, c where y", "b c > a"),
            ("update a join b on x set y = 1", "> a b"),
            (
                "delete from a using b where x in (select x from c)",
                "b c > a",
            ),
            ("delete a from a join b on x", "> a b"),
            (
                "with s as (delete from a returning x) insert into b select x from s",
                "s > a b",
            ),
            (
                "merge into a using b on x when matched then update set y = 1",
                "b > a",
            ),
            ("truncate table a, b", "> a b"),
            ("copy a (x) from stdin", "> a"),
            (
                "create table if not exists a (x int references b on delete cascade)",
                "> a",
            ),
            ("create unique index i on a using btree (x, y)", "> a"),
            ("select x from a; update b set x = 1", "a > b"),
        ],
    );
}

#[test]
fn ordinary_statements_and_built_in_functions_use_nothing() {
    assert_footprints(
        &Catalog::default(),
        &[
            ("", ">"),
            ("begin", ">"),
            ("set timezone = 'UTC'", ">"),
            ("notify jobs", ">"),
            ("fetch 10 from c1", ">"),
            (
                "select now(), gen_random_uuid(), extract(epoch from x), x is distinct from y",
                ">",
            ),
            ("select date_trunc('day', x) from a", "a >"),
            ("insert into a values (nextval('s'))", "> a"),
            ("select nextval('s')", "> (sequences)"),
        ],
    );
}

#[test]
fn code_that_cannot_be_read_is_unknown() {
    let catalog = catalog(&[
        "routine|in_python|||",
        "routine|dynamic|||begin execute 'delete from ' || t; end",
        "routine|migrate|||begin drop table a; end",
        "view|hidden|||",
        "view|computed|||select in_python()",
        "insert|audit|a||select dynamic()",
    ]);
    for sql in [
        "select in_python()",
        "select migrate()",
        "select x from hidden",
        "select x from computed",
        "insert into a values (1)",
        "update b set x = dynamic()",
        "call missing()",
        "do $$ begin end $$",
        "select x into c from b",
        "commit prepared 'x'",
        "(function 952)",
    ] {
        assert_footprints(&catalog, &[(sql, "?")]);
    }
    assert_footprints(&catalog, &[("select x from a", "a >")]);
}

#[test]
fn follows_views_triggers_and_routines() {
    let catalog = catalog(&[
        "view|Outer|||SELECT x FROM public.middle",
        "view|middle|||select count(*) from (a join b on ((a.x = b.x)))",
        "view|simple|||select x from c",
        "refresh||totals||select x from middle",
        "insert|on_insert|c||select log()",
        "update|on_update|d|state|begin if new.x then call fix(); end if; end",
        "routine|log|||declare n int; begin select 1 into n from a; insert into c values (n); \
            update e set n = 1; return new; end",
        "routine|fix|||begin delete from b where x; end",
    ]);
    assert_footprints(
        &catalog,
        &[
            ("select x from \"Outer\"", "a b middle outer >"),
            ("select x from totals", "totals >"),
            (
                "refresh materialized view concurrently totals",
                "a b middle > totals",
            ),
            ("insert into c values (1)", "a > c e"),
            ("insert into simple values (1)", "a > c e simple"),
            ("delete from c", "> c"),
            ("select app.log()", "a > c e"),
            ("call fix()", "> b"),
            ("update d set state = 1", "> b d"),
            ("update d set note = state", "> d"),
            (
                "insert into d values (1) on conflict (x) do update set (state, y) = (1, 2)",
                "> b d",
            ),
        ],
    );
}

#[test]
fn follows_cascades_and_partitions() {
    let catalog = catalog(&[
        "delete||a||delete from b",
        "delete||b||update c set b_id = null",
        "update||a|id|update b set a_id = null",
        "partition|day|month||",
        "partition|month|events||",
        "insert|count|day||update c set n = 1",
    ]);
    assert_footprints(
        &catalog,
        &[
            ("delete from a", "> a b c"),
            ("update a set id = 1", "> a b"),
            ("update a set name = 1 where id = 2", "> a"),
            ("select x from day", "events >"),
            ("insert into events values (1)", "> c events"),
        ],
    );
}

#[test]
fn new_objects_are_unknown_until_the_catalog_is_read_again() {
    let mut catalog = catalog(&[
        "view|old|||select x from a",
        "insert|known|c||set new.x = 1",
    ]);
    assert!(!catalog.observe("insert into a values (?)") && !catalog.is_stale());
    for sql in [
        "create or replace view old as select x from a",
        "create view new as select x from a",
        "create function f() returns int as $$ select 1 $$",
        "create trigger t after insert on b for each row execute function f()",
        "create trigger known before insert on c for each row set new.x = 1",
        "create table p1 partition of p for values in (1)",
    ] {
        catalog.observe(&normalize(sql));
    }
    assert!(catalog.is_stale());
    assert_footprints(
        &catalog,
        &[
            ("select x from old", "a old >"),
            ("select x from new", "?"),
            ("select f()", "?"),
            ("insert into b values (1)", "?"),
            ("select x from b", "b >"),
            ("insert into c values (1)", "> c"),
            ("insert into p1 values (1)", "> p"),
        ],
    );
}

#[test]
fn describes_each_statement() {
    let facts = |sql| Catalog::default().examine(&normalize(sql)).statements()[0].clone();
    let update = facts("update app.a set n = n + 1 from b join c on x");
    assert!(update.may_write && update.has_arithmetic && update.updates("a", "n"));
    assert_eq!(
        (update.sources, update.joined),
        (vec!["app.a".into(), "b".into()], vec!["c".into()])
    );
    let call = facts("select app.add_job(1)");
    assert!(call.calls_function && !call.may_write);
    assert_eq!(call.first_selected.as_deref(), Some("app.add_job"));
    assert_eq!(
        facts("insert into a values (1)").inserted,
        Some(Columns::All)
    );
    let inserted = facts("with s as (insert into a (x) values (1)) select 1").inserted;
    assert!(inserted.is_some_and(|columns| columns.contains("x") && !columns.contains("y")));
    assert_eq!(facts("rollback to savepoint s").verb, Verb::Savepoint);
    assert_eq!(facts("rollback").verb, Verb::Transaction);
}
