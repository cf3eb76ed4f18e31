//! What the harness asks of the databases of a rehearsal.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use sqlx::postgres::PgPool;

use super::dependencies::{Dependencies, DependencyError};
use crate::dependency::postgres::{Database, as_json};
use crate::ids::DependencyName;
use crate::redact::{Source, redactor};

/// Quoted names of all tables that are the system's own.
const TABLES: &str = "select format('%I.%I', n.nspname, c.relname) from pg_class c \
    join pg_namespace n on n.oid = c.relnamespace \
    where c.relkind in ('r', 'p') and not c.relispartition \
    and n.nspname <> 'information_schema' and n.nspname not like 'pg\\_%' order by 1";

const SEQUENCES: &str = "select format('%I.%I', schemaname, sequencename)::regclass as name, \
    max_value - 1000 as most, coalesce(last_value, start_value) as last \
    from pg_sequences where increment_by > 0";

impl Dependencies {
    fn pool(&self, dependency: &DependencyName) -> &PgPool {
        let database = self.lease::<Database>(dependency);
        &database
            .expect("the manifest has queries only for databases")
            .pool
    }

    /// Asks a database: rows as JSON values, each a row's columns without their order.
    async fn rows(
        &self,
        dependency: &DependencyName,
        query: &str,
        job: Option<&str>,
    ) -> Result<Vec<Vec<Value>>, DependencyError> {
        // One form for all types: the server writes the row as JSON.
        let (_, wrapped) = as_json(query);
        let asking = sqlx::query_scalar::<_, String>(sqlx::AssertSqlSafe(wrapped));
        let asking = match job {
            Some(job) => asking.bind(job.to_owned()),
            None => asking,
        };
        let rows = asking
            .fetch_all(self.pool(dependency))
            .await
            .map_err(|source| DependencyError::Query {
                dependency: dependency.clone(),
                query: query.to_owned(),
                place: self.where_asked(dependency, query),
                cause: Box::new(source),
            })?;
        Ok(rows
            .iter()
            .map(|row| match serde_json::from_str(row) {
                Ok(Value::Object(columns)) => columns.into_iter().map(|(_, value)| value).collect(),
                _ => Vec::new(),
            })
            .collect())
    }

    fn where_asked(&self, dependency: &DependencyName, query: &str) -> String {
        let place = self.manifest.where_asked(dependency, query);
        place.map_or_else(String::new, |place| format!(" ({place})"))
    }

    /// Every table of a database with its rows.
    pub(super) async fn tables(
        &self,
        dependency: &DependencyName,
    ) -> Result<Vec<(String, Vec<Map<String, Value>>)>, DependencyError> {
        let named = self.texts(dependency, TABLES.to_owned()).await?;
        let mut tables = Vec::with_capacity(named.len());
        for quoted in named {
            let rows = format!("select row_to_json(r)::text from {quoted} r");
            let rows = self.texts(dependency, rows).await?;
            let rows: Vec<_> = rows
                .iter()
                .filter_map(|row| serde_json::from_str(row).ok())
                .collect();
            let name = quoted.replace('"', "");
            let name = name.strip_prefix("public.").unwrap_or(&name);
            register_sensitive(name, &rows);
            tables.push((name.to_owned(), rows));
        }
        Ok(tables)
    }

    /// Lets every sequence of every database go on so much later.
    pub(super) async fn advance_sequences(&self, by: i64) -> Result<(), DependencyError> {
        for (dependency, _) in self.leases::<Database>() {
            // Each by some more: the number of one thing is not the number of another.
            let apart = "1000 * row_number() over (order by name::text)";
            let later = format!(
                "select setval(name, least(most, last + {by} + {apart}))::text from ({SEQUENCES}) s"
            );
            self.texts(dependency, later).await?;
        }
        Ok(())
    }

    /// One text a row.
    async fn texts(
        &self,
        dependency: &DependencyName,
        query: String,
    ) -> Result<Vec<String>, DependencyError> {
        let pool = self.pool(dependency);
        let asking = sqlx::query_scalar::<_, String>(sqlx::AssertSqlSafe(query.clone()));
        let asked = asking.fetch_all(pool).await;
        asked.map_err(|source| DependencyError::Query {
            dependency: dependency.clone(),
            query,
            place: String::new(),
            cause: Box::new(source),
        })
    }

    /// A figure by query: one number, or numbers by label.
    pub(super) async fn figure(
        &self,
        dependency: &DependencyName,
        query: &str,
        job: Option<&str>,
    ) -> Result<BTreeMap<String, i64>, DependencyError> {
        let mut figure = BTreeMap::new();
        for row in self.rows(dependency, query, job).await? {
            let number = row.iter().find_map(Value::as_i64);
            let label = row.iter().find_map(Value::as_str).unwrap_or_default();
            let Some(number) = number.filter(|_| row.len() <= 2) else {
                return Err(DependencyError::Shape {
                    dependency: dependency.clone(),
                    query: query.to_owned(),
                    expected: "rows of one number, or of a text and a number",
                    seen: serde_json::to_string(&row).unwrap_or_default(),
                });
            };
            if figure.insert(label.to_owned(), number).is_some() {
                return Err(DependencyError::Shape {
                    dependency: dependency.clone(),
                    query: query.to_owned(),
                    expected: "one number, or one for each text",
                    seen: format!("several for {label:?}"),
                });
            }
        }
        Ok(figure)
    }

    /// One value by query, as text; none if there is no row or it is NULL.
    pub(super) async fn value(
        &self,
        dependency: &DependencyName,
        query: &str,
        job: Option<&str>,
    ) -> Result<Option<String>, DependencyError> {
        let rows = self.rows(dependency, query, job).await?;
        if rows.len() > 1 || rows.iter().any(|row| row.len() != 1) {
            return Err(DependencyError::Shape {
                dependency: dependency.clone(),
                query: query.to_owned(),
                expected: "one row of one value at most",
                seen: serde_json::to_string(&rows).unwrap_or_default(),
            });
        }
        Ok(rows
            .into_iter()
            .flatten()
            .next()
            .and_then(|value| match value {
                Value::Null => None,
                Value::String(text) => Some(text),
                other => Some(other.to_string()),
            }))
    }
}

/// Registers the values of sensitive columns, including those that the database computed itself.
fn register_sensitive(table: &str, rows: &[Map<String, Value>]) {
    for name in redactor().names(Source::Column) {
        let (of, column) = name.rsplit_once('.').unwrap_or((table, &name));
        if of.rsplit('.').next() != table.rsplit('.').next() {
            continue;
        }
        for value in rows.iter().filter_map(|row| row.get(column)?.as_str()) {
            redactor().add_digested(value);
        }
    }
}
