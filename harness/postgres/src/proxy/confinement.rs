//! Keeps the system inside its database on an external server.
//!
//! The server enforces the rights of the run's role. The proxy checks the login, because every role
//! may connect to every database by default, and a server may trust any user name from this machine.

use super::frame::{Body, lossy, read_error};

pub(super) const INSUFFICIENT_PRIVILEGE: &str = "42501";
/// The error for a role that `pg_hba.conf` does not allow.
const INVALID_AUTHORIZATION: &str = "28000";
/// The fields that mark an error from the application's own `RAISE` or row security policy.
const OWN_ROUTINES: [&[u8]; 2] = [b"Rexec_stmt_raise", b"RExecWithCheckOptions"];

pub(super) const LOGIN_HINT: &str = "pass the dependency's placeholders, give it an `address`";

/// Returns why the parameters of a startup packet are refused, if they are.
pub(super) fn foreign_login(parameters: &[u8], user: &str, database: &str) -> Option<String> {
    let mut parameters = Body::new(b'0', parameters);
    while let (Ok(name), Ok(value)) = (
        parameters.text("a parameter name"),
        parameters.text("a parameter value"),
    ) {
        let own = match name {
            b"user" => user,
            b"database" => database,
            _ => continue,
        };
        if value != own.as_bytes() {
            return Some(format!(
                "it asked for the {} `{}`",
                lossy(name),
                lossy(value)
            ));
        }
    }
    None
}

/// Returns the message and a hint if the server's error says that the run's role lacks a right.
pub(super) fn denial(body: &[u8]) -> Option<(String, &'static str)> {
    let error = read_error(body);
    let hint = match error.code.as_str() {
        INSUFFICIENT_PRIVILEGE => {
            "remove the statement, list an extension that it creates under `extensions`"
        }
        INVALID_AUTHORIZATION => "allow the run's role in pg_hba.conf",
        _ => return None,
    };
    let mut fields = body.split(|byte| *byte == 0);
    let is_own = fields.any(|field| OWN_ROUTINES.contains(&field));
    (!is_own).then_some((error.message, hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_own_user_and_database_are_accepted() {
        let is_refused = |parameters: &[u8]| foreign_login(parameters, "me", "mine").is_some();
        assert!(!is_refused(b"user\0me\0database\0mine\0options\0x\0\0"));
        assert!(is_refused(b"user\0postgres\0database\0mine\0\0"));
        assert!(is_refused(b"user\0me\0database\0mine\0database\0shop\0\0"));
    }

    #[test]
    fn the_application_s_own_errors_are_not_denials() {
        assert!(denial(b"C42501\0Mno\0Raclcheck_error\0\0").is_some());
        assert!(denial(b"C42501\0Mno\0RExecWithCheckOptions\0\0").is_none());
        assert!(denial(b"C23505\0Mduplicate\0\0").is_none());
    }
}
