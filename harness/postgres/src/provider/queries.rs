//! Validates the manifest's queries against the template database, so that errors are reported with
//! their location before any scenario runs.

use rehearsal_manifest::{Manifest, Query, Refusal};
use rehearsal_proxy::dependency::ProvideError;
use sqlx::postgres::{PgConnection, PgDatabaseError, PgErrorPosition, PgTypeInfo};
use sqlx::{
    AssertSqlSafe, Column as _, Connection as _, Executor as _, SqlSafeStr as _, Statement as _,
    TypeInfo as _,
};

use super::template_database::{TemplateDatabase, connected};

/// The SQLSTATEs for a missing table, schema or function.
const ABSENT: [&str; 3] = ["42P01", "3F000", "42883"];
/// The column types that can be read as a number.
const NUMBERS: [&str; 6] = ["INT2", "INT4", "INT8", "NUMERIC", "FLOAT4", "FLOAT8"];

/// Returns the queries that the database rejects, each with its index in the manifest.
pub(crate) async fn refused_queries(
    manifest: &Manifest,
    template: &TemplateDatabase,
) -> Result<Vec<(usize, Refusal)>, ProvideError> {
    let mut refused = Vec::new();
    let own = manifest.queries().iter().enumerate();
    let own: Vec<_> = own
        .filter(|(_, query)| query.dependency == template.dependency)
        .collect();
    if own.is_empty() {
        return Ok(refused);
    }
    let failed = |cause| template.failed("validate the manifest's queries", &cause);
    let options = template.options(&template.name);
    let mut connection = connected(&options).await.map_err(failed)?;
    for (position, query) in own {
        let refusal = refusal(&mut connection, query).await.map_err(failed)?;
        refused.extend(refusal.map(|refusal| (position, refusal)));
    }
    connection.close().await.map_err(failed)?;
    Ok(refused)
}

/// Prepares a query both as written and as the harness wraps it. Returns the first error.
async fn refusal(
    connection: &mut PgConnection,
    query: &Query,
) -> Result<Option<Refusal>, sqlx::Error> {
    let given = vec![PgTypeInfo::with_name("text"); query.given];
    let (before, wrapped) = as_json(&query.sql);
    for (sql, skipped) in [(query.sql.clone(), 0), (wrapped, before.chars().count())] {
        let prepared = (&mut *connection).prepare_with(AssertSqlSafe(sql).into_sql_str(), &given);
        match prepared.await {
            Ok(statement) if skipped == 0 => {
                let columns = statement.columns().iter();
                let types: Vec<&str> = columns.map(|column| column.type_info().name()).collect();
                if let Some(fault) = misshapen(query, &types) {
                    return Ok(Some(fault));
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
                return Ok(Some(Refusal {
                    fault: format!("was rejected by the database: {}", error.message()),
                    help: hint,
                    position,
                    absent: ABSENT.contains(&code.as_ref()),
                }));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Checks the number and the types of a query's columns.
fn misshapen(query: &Query, types: &[&str]) -> Option<Refusal> {
    let wanted = if query.columns == 1 {
        (types.len() != 1).then_some("one column")
    } else {
        let number = types.iter().any(|name| NUMBERS.contains(name));
        let fits = matches!(types.len(), 1 | 2) && number;
        (!fits).then_some("one number, or rows with a text column and a number column")
    }?;
    let given: Vec<String> = types.iter().map(|name| name.to_lowercase()).collect();
    Some(Refusal {
        fault: format!("returns {}, but must return {wanted}", shown(&given)),
        help: None,
        position: None,
        absent: false,
    })
}

fn shown(types: &[String]) -> String {
    match types {
        [] => "no columns".to_owned(),
        [one] => format!("one column of type {one}"),
        several => format!("{} columns ({})", several.len(), several.join(", ")),
    }
}

/// Wraps a query so that it returns its rows as JSON. Returns the added prefix and the full SQL.
/// The suffix is on its own line in case the query ends with a comment.
pub(super) fn as_json(query: &str) -> (&'static str, String) {
    let before = "select row_to_json(row)::text from (";
    let query = query.trim_end().trim_end_matches(';');
    (before, format!("{before}{query}\n) as row"))
}
