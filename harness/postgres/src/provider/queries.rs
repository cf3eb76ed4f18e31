//! Validates the manifest's queries against the template database before any scenario runs. Each
//! error is reported with its location in the manifest.

use rehearsal_manifest::{Manifest, Query, QueryError};
use rehearsal_proxy::dependency::ProvideError;
use sqlx::postgres::{PgConnection, PgDatabaseError, PgErrorPosition, PgTypeInfo};
use sqlx::{
    AssertSqlSafe, Column as _, Connection as _, Executor as _, SqlSafeStr as _, Statement as _,
    TypeInfo as _,
};

use super::template_database::{TemplateDatabase, connect};

/// The SQLSTATEs for a missing table, schema or function.
const UNDEFINED_OBJECT_CODES: [&str; 3] = ["42P01", "3F000", "42883"];
/// The column types that can be read as a number.
const NUMERIC_TYPES: [&str; 6] = ["INT2", "INT4", "INT8", "NUMERIC", "FLOAT4", "FLOAT8"];

/// Returns the queries that the database rejects, each with its index in the manifest.
pub(crate) async fn rejected_queries(
    manifest: &Manifest,
    template: &TemplateDatabase,
) -> Result<Vec<(usize, QueryError)>, ProvideError> {
    let mut rejected = Vec::new();
    let queries = manifest.queries().iter().enumerate();
    let queries: Vec<_> = queries
        .filter(|(_, query)| query.dependency == template.dependency)
        .collect();
    if queries.is_empty() {
        return Ok(rejected);
    }
    let to_error = |cause| template.error("validate the manifest's queries", &cause);
    let options = template.options(&template.name);
    let mut connection = connect(&options).await.map_err(to_error)?;
    for (position, query) in queries {
        let rejection = check_query(&mut connection, query)
            .await
            .map_err(to_error)?;
        rejected.extend(rejection.map(|rejection| (position, rejection)));
    }
    connection.close().await.map_err(to_error)?;
    Ok(rejected)
}

/// Prepares a query twice: first as written, and then wrapped by [`wrap_as_json`]. Returns the
/// first error.
async fn check_query(
    connection: &mut PgConnection,
    query: &Query,
) -> Result<Option<QueryError>, sqlx::Error> {
    let parameter_types = vec![PgTypeInfo::with_name("text"); query.parameter_count];
    let (prefix, wrapped) = wrap_as_json(&query.sql);
    for (sql, skipped) in [(query.sql.clone(), 0), (wrapped, prefix.chars().count())] {
        let prepared =
            (&mut *connection).prepare_with(AssertSqlSafe(sql).into_sql_str(), &parameter_types);
        match prepared.await {
            Ok(statement) if skipped == 0 => {
                let columns = statement.columns().iter();
                let types: Vec<&str> = columns.map(|column| column.type_info().name()).collect();
                if let Some(mismatch) = check_columns(query, &types) {
                    return Ok(Some(mismatch));
                }
            }
            Ok(_) => {}
            Err(sqlx::Error::Database(error)) => {
                let position = error
                    .try_downcast_ref::<PgDatabaseError>()
                    .and_then(PgDatabaseError::position);
                let position = position.and_then(|position| match position {
                    PgErrorPosition::Original(position) => position.checked_sub(skipped),
                    PgErrorPosition::Internal { .. } => None,
                });
                let hint = error.try_downcast_ref::<PgDatabaseError>();
                let hint = hint.and_then(PgDatabaseError::hint).map(str::to_owned);
                let code = error.code().unwrap_or_default();
                return Ok(Some(QueryError {
                    message: format!("was rejected by the database: {}", error.message()),
                    help: hint,
                    position,
                    is_missing_object: UNDEFINED_OBJECT_CODES.contains(&code.as_ref()),
                }));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Checks the number and the types of a query's columns.
fn check_columns(query: &Query, types: &[&str]) -> Option<QueryError> {
    let expected = if query.max_columns == 1 {
        (types.len() != 1).then_some("one column")
    } else {
        let number = types.iter().any(|name| NUMERIC_TYPES.contains(name));
        let fits = matches!(types.len(), 1 | 2) && number;
        (!fits).then_some("one number, or rows with a text column and a number column")
    }?;
    let actual: Vec<String> = types.iter().map(|name| name.to_lowercase()).collect();
    Some(QueryError {
        message: format!(
            "returns {}, but must return {expected}",
            describe_columns(&actual)
        ),
        help: None,
        position: None,
        is_missing_object: false,
    })
}

fn describe_columns(types: &[String]) -> String {
    match types {
        [] => "no columns".to_owned(),
        [one] => format!("one column of type {one}"),
        several => format!("{} columns ({})", several.len(), several.join(", ")),
    }
}

/// Wraps a query so that it returns its rows as JSON. Returns the added prefix and the complete
/// SQL.
///
/// The closing parenthesis is on a new line, in case the query ends with a `--` comment.
pub(super) fn wrap_as_json(query: &str) -> (&'static str, String) {
    let prefix = "select row_to_json(row)::text from (";
    let query = query.trim_end().trim_end_matches(';');
    (prefix, format!("{prefix}{query}\n) as row"))
}
