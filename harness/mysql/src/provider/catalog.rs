//! Lists the objects of a database, to compare or to copy them.

use std::fmt::Write as _;

use rehearsal_core::sql::MySqlDialect;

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
