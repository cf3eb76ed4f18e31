//! Recognizes the errors with which an external server keeps the system inside its database.

use rehearsal_proxy::intercept::ProxyContext;
use rehearsal_sql::SqlError;

/// Reports `error` if it says that the run's account lacks a right.
pub(super) fn report_denial(proxy: &ProxyContext, error: &SqlError) {
    let hint = match error.code.as_str() {
        // A database, table, column or routine.
        "1044" | "1142" | "1143" | "1370" => {
            "leave out the database's name, take it from the dependency's `name` placeholder"
        }
        // A file, another user's session, a global privilege or a grant.
        "1045" | "1095" | "1227" | "1410" => "remove the statement",
        // A trigger or a function, if the binary log is on.
        "1419" => "set `log_bin_trust_function_creators` on the server",
        _ => return,
    };
    proxy.report_denied(&error.message, hint);
}
