//! Lists the objects of a database, to compare or to copy them, or to compute footprints.

use std::fmt::Write as _;

use rehearsal_core::catalog::{Catalog, CatalogRow};
use rehearsal_core::sql::MySqlDialect;

use super::state::SYSTEM_DATABASES;
use crate::client::{Client, QueryError, quote_name, texts};
use crate::response::Outcome;

/// Selects the kind, name and engine of each object in the database `?`, in the order in which
/// they can be created.
const OBJECTS_SQL: &str = "\
    select if(table_type = 'SEQUENCE', 'sequence', 'table'), table_name, engine from information_schema.tables \
        where table_schema = ? and table_type <> 'VIEW' order by 1, 2; \
    select lower(routine_type), routine_name, '' from information_schema.routines where routine_schema = ?; \
    select 'view', table_name, '' from information_schema.tables where table_schema = ? and table_type = 'VIEW'; \
    select 'trigger', trigger_name, '' from information_schema.triggers where event_object_schema = ? order by action_order";

/// Selects the fields of a [`CatalogRow`] for each object in the databases that match `{scope}`. MySQL
/// has no rules, and a statement cannot name a partition without its table.
const HIDING_OBJECTS_SQL: &str = "\
    select 'view', table_name, '', '', view_definition from information_schema.views where table_schema {scope}; \
    select 'routine', routine_name, '', '', if(routine_body = 'SQL', routine_definition, '') \
        from information_schema.routines where routine_schema {scope}; \
    select lower(event_manipulation), trigger_name, event_object_table, '', action_statement \
        from information_schema.triggers where event_object_schema {scope}; \
    select 'delete', '', referenced_table_name, '', \
        concat(if(delete_rule = 'CASCADE', 'delete from `', 'update `'), table_name, '`') \
        from information_schema.referential_constraints \
        where constraint_schema {scope} and delete_rule not in ('RESTRICT', 'NO ACTION'); \
    select 'update', '', k.referenced_table_name, k.referenced_column_name, \
        concat('update `', k.table_name, '` set `', k.column_name, '` = null') \
        from information_schema.referential_constraints r join information_schema.key_column_usage k \
        on k.table_schema = r.constraint_schema and k.constraint_name = r.constraint_name \
        where r.constraint_schema {scope} and k.table_schema {scope} \
        and k.referenced_table_name is not null and update_rule not in ('RESTRICT', 'NO ACTION')";

pub(super) struct Object {
    /// The word that follows `SHOW CREATE`.
    pub(super) kind: String,
    pub(super) name: String,
    /// The quoted name with its database.
    pub(super) sql_name: String,
    /// Empty unless this is a table.
    pub(super) engine: String,
    pub(super) definition: String,
}

impl Object {
    pub(super) fn is_table(&self) -> bool {
        self.kind == "table"
    }

    /// Returns the definition without the next ID, which a rollback does not give back.
    pub(super) fn stable_definition(&self) -> String {
        match self.definition.rsplit_once(" AUTO_INCREMENT=") {
            Some((before, after)) => [
                before,
                after.trim_start_matches(|c: char| c.is_ascii_digit()),
            ]
            .concat(),
            None => self.definition.clone(),
        }
    }
}

pub(super) async fn list(client: &mut Client, database: &str) -> Result<Vec<Object>, QueryError> {
    let outcomes = client
        .query(&MySqlDialect::bind(OBJECTS_SQL, database))
        .await?;
    let rows = outcomes
        .iter()
        .flat_map(texts)
        .filter_map(|row| <[String; 3]>::try_from(row).ok());
    let mut objects: Vec<Object> = rows
        .map(|[kind, name, engine]| {
            let sql_name = format!("{}.{}", quote_name(database), quote_name(&name));
            Object {
                kind,
                name,
                sql_name,
                engine,
                definition: String::new(),
            }
        })
        .collect();
    let mut sql = String::new();
    for Object { kind, sql_name, .. } in &objects {
        let _ = write!(sql, "show create {kind} {sql_name};");
    }
    // The last statement keeps the query from being empty.
    let outcomes = client.query(&(sql + "do 0")).await?;
    for (object, outcome) in objects.iter_mut().zip(&outcomes) {
        object.definition = definition_in(outcome);
    }
    Ok(objects)
}

/// Returns the query for [`to_catalog`]. With `has_own_server`, the system's other databases count too.
pub(super) fn catalog_query(database: &str, has_own_server: bool) -> String {
    let scope = if has_own_server {
        format!("not in ('{}')", SYSTEM_DATABASES.join("', '"))
    } else {
        MySqlDialect::bind("= ?", database)
    };
    HIDING_OBJECTS_SQL.replace("{scope}", &scope)
}

pub(super) fn to_catalog(outcomes: &[Outcome]) -> Catalog {
    let rows = outcomes.iter().flat_map(texts);
    let rows = rows.filter_map(|row| <[String; 5]>::try_from(row).ok());
    rows.map(CatalogRow::from)
        .map(|row| CatalogRow {
            code: MySqlDialect::default().standardize(row.code.as_bytes()),
            ..row
        })
        .collect()
}

/// Returns the statement in a result of `show create`. Its column depends on the kind of object.
fn definition_in(outcome: &Outcome) -> String {
    let is_definition =
        |name: &str| name.starts_with("Create ") || name == "SQL Original Statement";
    let cells = outcome.columns.iter().zip(texts(outcome).flatten());
    cells
        .filter(|(column, _)| is_definition(&column.name_str()))
        .map(|(_, text)| text)
        .collect()
}

/// Copies all objects and rows. `client` must be connected to `from`, and is then connected to `to`.
pub(super) async fn copy(client: &mut Client, from: &str, to: &str) -> Result<(), QueryError> {
    let mut waiting = list(client, from).await?;
    let source = quote_name(from);
    // Otherwise an ID of 0 would be replaced.
    let settings =
        "foreign_key_checks = 0, sql_mode = concat(@@sql_mode, ',NO_AUTO_VALUE_ON_ZERO')";
    client
        .query(&format!("use {}; set {settings}", quote_name(to)))
        .await?;
    // A view can depend on a later one, so the objects that fail get another turn.
    while !waiting.is_empty() {
        let count = waiting.len();
        let mut error = None;
        for object in std::mem::take(&mut waiting) {
            // A definition that names the template must not keep writing to it.
            if let Err(cause) = client
                .query(&object.definition.replace(&source, &quote_name(to)))
                .await
            {
                error = Some(cause);
                waiting.push(object);
            } else if object.is_table() {
                let described = client
                    .query(&format!("show columns from {}", object.sql_name))
                    .await?;
                // The space leaves out `DEFAULT_GENERATED`, which is an ordinary column with a default.
                let is_computed = |row: &Vec<String>| {
                    row.last().is_some_and(|extra| extra.contains(" GENERATED"))
                };
                let columns = described
                    .iter()
                    .flat_map(texts)
                    .filter(|row| !is_computed(row));
                let columns = columns
                    .map(|row| quote_name(&row[0]))
                    .collect::<Vec<_>>()
                    .join(", ");
                let name = quote_name(&object.name);
                client
                    .query(&format!(
                        "insert into {name} ({columns}) select {columns} from {}",
                        object.sql_name
                    ))
                    .await?;
            }
        }
        let is_stuck = waiting.len() == count;
        if is_stuck && let Some(error) = error {
            return Err(error);
        }
    }
    Ok(())
}
