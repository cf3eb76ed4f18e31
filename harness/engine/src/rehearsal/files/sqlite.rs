//! Reads an SQLite file as tables. Its bytes differ even if its rows are the same.

#[cfg(feature = "sqlite")]
use std::fs;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use rehearsal_core::state::Store;
#[cfg(feature = "sqlite")]
use rehearsal_core::state::{Record, StoreKind, digest};
#[cfg(feature = "sqlite")]
use serde_json::Value;
#[cfg(feature = "sqlite")]
use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection, SqliteRow};
#[cfg(feature = "sqlite")]
use sqlx::{
    AssertSqlSafe, ConnectOptions as _, Connection as _, Row as _, TypeInfo as _, ValueRef as _,
};

const HEADER: &[u8; 16] = b"SQLite format 3\0";
/// The ends of the names of the files that belong to a database. The last is only an index of the log.
const COMPANIONS: [&str; 3] = ["-journal", "-wal", "-shm"];
/// Likewise for the files that hold data, including the database itself.
const PARTS: [&str; 3] = ["", "-journal", "-wal"];
/// The result codes `SQLITE_CORRUPT` and `SQLITE_NOTADB`.
#[cfg(feature = "sqlite")]
const DAMAGE_CODES: [&str; 2] = ["11", "26"];
/// A copy is torn only if a commit ends while it is made.
#[cfg(feature = "sqlite")]
const MAX_COPIES: usize = 10;

pub(super) fn is_database(path: &Path) -> bool {
    let mut start = [0; HEADER.len()];
    let is_file = path.symlink_metadata().is_ok_and(|found| found.is_file());
    is_file
        && File::open(path)
            .and_then(|mut file| file.read_exact(&mut start))
            .is_ok()
        && start == *HEADER
}

/// Returns whether `path` is a journal or a log of a database.
pub(super) fn is_companion(path: &Path) -> bool {
    let name = path.to_string_lossy();
    let mut databases = COMPANIONS.iter().filter_map(|end| name.strip_suffix(end));
    databases.any(|database| is_database(Path::new(database)))
}

/// Returns whether nothing has been written to `copy` since an overlay made it from `original`.
pub(super) fn is_untouched(original: &Path, copy: &Path) -> bool {
    let stamp = |path: PathBuf| {
        let found = path.metadata().ok().filter(|found| found.len() > 0)?;
        Some((found.len(), found.modified().ok()))
    };
    PARTS
        .iter()
        .all(|end| stamp(part(original, end)) == stamp(part(copy, end)))
}

fn part(database: &Path, end: &str) -> PathBuf {
    let mut name = database.as_os_str().to_owned();
    name.push(end);
    name.into()
}

/// Returns a store for each table, and one for the schema. Their names start with `address`.
#[cfg(feature = "sqlite")]
pub(super) async fn read(path: &Path, address: &str) -> io::Result<Vec<Store>> {
    // Opening the file itself would roll back a journal, which is the application's recovery to make.
    let directory = tempfile::tempdir()?;
    let copy = directory.path().join("copy");
    copy_between_commits(path, &copy)?;
    let read = async {
        let options = SqliteConnectOptions::new().filename(&copy);
        let mut connection = options.disable_statement_logging().connect().await?;
        let stores = read_tables(&mut connection, address).await;
        connection.close().await?;
        stores
    };
    match read.await {
        Ok(stores) => Ok(stores),
        // A damaged database is a state too, and the comparison must show it.
        Err(sqlx::Error::Database(error))
            if error
                .code()
                .is_some_and(|code| DAMAGE_CODES.contains(&&*code)) =>
        {
            let damage = Record::object("database", "(not readable)", error.message());
            Ok(vec![Store::schema(address.to_owned(), vec![damage])])
        }
        Err(error) => Err(io::Error::other(error)),
    }
}

#[cfg(not(feature = "sqlite"))]
#[expect(
    clippy::unused_async,
    reason = "it has the signature of the real function"
)]
pub(super) async fn read(_path: &Path, _address: &str) -> io::Result<Vec<Store>> {
    Err(io::Error::other(
        "this build cannot compare SQLite files; add \"sqlite\" to the `features` of `rehearsal` in Cargo.toml",
    ))
}

#[cfg(feature = "sqlite")]
fn copy_between_commits(from: &Path, to: &Path) -> io::Result<()> {
    let read_all = || PARTS.map(|end| fs::read(part(from, end)).ok());
    let mut contents = read_all();
    for _ in 0..MAX_COPIES {
        let again = read_all();
        if again == contents {
            break;
        }
        contents = again;
    }
    for (end, content) in PARTS.iter().zip(contents) {
        content.map_or(Ok(()), |content| fs::write(part(to, end), content))?;
    }
    Ok(())
}

#[cfg(feature = "sqlite")]
async fn read_tables(connection: &mut SqliteConnection, address: &str) -> sqlx::Result<Vec<Store>> {
    // A virtual table has no root page. Its rows are in ordinary tables, and its module may be missing here.
    let query = r"select type, name, coalesce(sql, ''), type = 'table' and rootpage > 0
        from sqlite_master where name not like 'sqlite\_%' escape '\' order by name";
    let objects: Vec<(String, String, String, bool)> =
        sqlx::query_as(query).fetch_all(&mut *connection).await?;
    let schema = objects
        .iter()
        .map(|(kind, name, sql, _)| Record::object(kind, name, sql));
    let mut stores = vec![Store::schema(address.to_owned(), schema.collect())];
    for (_, table, ..) in objects.iter().filter(|(.., has_rows)| *has_rows) {
        let query = sqlx::query_as("select name, pk from pragma_table_info(?) order by cid");
        let columns: Vec<(String, i64)> = query.bind(table).fetch_all(&mut *connection).await?;
        let names: Vec<_> = columns.iter().map(|(name, _)| quote(name)).collect();
        let query = format!("select {} from {}", names.join(", "), quote(table));
        let rows = sqlx::query(AssertSqlSafe(query))
            .fetch_all(&mut *connection)
            .await?;
        let record = |row: &SqliteRow| {
            let fields = columns
                .iter()
                .enumerate()
                .map(|(index, (name, _))| Ok((name.clone(), value(row, index)?)));
            Ok(Record {
                fields: fields.collect::<sqlx::Result<_>>()?,
                expires_in: None,
            })
        };
        let records = rows.iter().map(record).collect::<sqlx::Result<_>>()?;
        let key = columns.iter().filter(|(_, position)| *position > 0);
        stores.push(Store {
            key: key.map(|(name, _)| name.clone()).collect(),
            columns: columns.iter().map(|(name, _)| name.clone()).collect(),
            ..Store::new(StoreKind::Table, format!("{address}/{table}"), records)
        });
    }
    Ok(stores)
}

#[cfg(feature = "sqlite")]
fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Each value has its own type, whatever its column declares.
#[cfg(feature = "sqlite")]
fn value(row: &SqliteRow, index: usize) -> sqlx::Result<Value> {
    let raw = row.try_get_raw(index)?;
    if raw.is_null() {
        return Ok(Value::Null);
    }
    Ok(match raw.type_info().name() {
        "INTEGER" => row.try_get_unchecked::<i64, _>(index)?.into(),
        "REAL" => row.try_get_unchecked::<f64, _>(index)?.into(),
        _ => match String::from_utf8(row.try_get_unchecked(index)?) {
            Ok(text) => text.into(),
            Err(binary) => digest(binary.as_bytes())?.into(),
        },
    })
}

#[cfg(test)]
#[cfg(feature = "sqlite")]
mod tests {
    use serde_json::json;
    use sqlx::Executor as _;

    use super::*;

    #[tokio::test]
    async fn reads_the_committed_rows_of_an_open_database() {
        for mode in ["delete", "wal"] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("shop.db");
            let options = SqliteConnectOptions::new()
                .filename(&path)
                .create_if_missing(true);
            let mut open = options
                .pragma("journal_mode", mode)
                .connect()
                .await
                .unwrap();
            let script = r#"create table "a ""b" (id integer primary key, price, note);
                insert into "a ""b" values (1, 2.5, null), (2, 'free', x'ff');
                begin; delete from "a ""b""#;
            open.execute(script).await.unwrap();
            assert!(is_database(&path) && is_untouched(&path, &path));
            assert!(!is_untouched(&path, &directory.path().join("missing")));
            let stores = read(&path, "./shop.db").await.unwrap();
            let table = &stores[1];
            assert_eq!(
                (&*table.name, &table.key[..]),
                ("./shop.db/a \"b", &["id".to_owned()][..])
            );
            assert_eq!(
                json!(table.records[0].fields),
                json!({ "id": 1, "price": 2.5, "note": null })
            );
            assert_eq!(table.records[1].fields["price"], "free");
        }
    }

    #[tokio::test]
    async fn a_damaged_database_is_a_record() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, [&HEADER[..], &[7; 200]].concat()).unwrap();
        let stores = read(file.path(), "./shop.db").await.unwrap();
        assert_eq!(stores[0].records[0].fields["name"], "(not readable)");
    }
}
