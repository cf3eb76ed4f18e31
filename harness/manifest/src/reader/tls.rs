//! Finds TLS options in URLs and environment variables, and rejects those that the proxies cannot
//! support.

use url::Url;

use super::context::Context;
use crate::error::problem::ManifestErrorKind;
use crate::error::tls::TlsOptionError;
use crate::values::template::Template;
use crate::yaml::source::Span;

const SCHEMES: [&str; 3] = ["https", "rediss", "amqps"];

const OFF: &[&str] = &["", "disable", "disabled", "false", "off", "no", "0", "none"];

/// The TLS-related environment variables that libpq and compatible clients read. Each name is `PG`
/// followed by the name of a connection parameter.
const VARIABLES: &[&str] = &[
    "PGSSLMODE",
    "PGREQUIRESSL",
    "PGSSLNEGOTIATION",
    "PGSSLROOTCERT",
    "PGSSLCERT",
    "PGSSLKEY",
    "PGCHANNELBINDING",
    "PGGSSENCMODE",
];

/// The effect of a TLS-related connection parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TlsRequest {
    /// The client uses TLS if the server supports it.
    Optional,
    Tls,
    /// The client trusts the certificates in the file that the parameter names.
    TrustFile,
    /// The client needs a direct connection to the server, which a proxy cannot provide. Examples
    /// are client certificates and GSSAPI.
    EndToEnd,
}

/// Classifies a connection parameter. Supports the names used by libpq, sqlx, JDBC, Npgsql,
/// redis-py and `RabbitMQ`.
pub(crate) fn parse_tls_request(name: &str, value: &str) -> Option<TlsRequest> {
    let name = name.to_ascii_lowercase().replace(['-', '_'], "");
    match (name.as_str(), value.to_ascii_lowercase().as_str()) {
        (_, value) if OFF.contains(&value) => None,
        ("sslmode" | "ssl", "allow" | "prefer" | "preferred") => Some(TlsRequest::Optional),
        ("sslmode" | "ssl" | "usessl" | "requiressl", _)
        | ("sslnegotiation", "direct")
        | ("sslrootcert", "system") => Some(TlsRequest::Tls),
        ("sslrootcert" | "sslca" | "sslcacerts" | "cacertfile", _) => Some(TlsRequest::TrustFile),
        ("sslcert" | "sslkey" | "sslcertfile" | "sslkeyfile" | "certfile" | "keyfile", _)
        | ("gssencmode", "require") => Some(TlsRequest::EndToEnd),
        _ => None,
    }
}

/// Returns whether a URL requests TLS.
pub(crate) fn is_encrypted(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| {
        let mut requests = url
            .query_pairs()
            .map(|(name, value)| parse_tls_request(&name, &value));
        SCHEMES.contains(&url.scheme())
            || requests
                .any(|request| matches!(request, Some(TlsRequest::Tls | TlsRequest::TrustFile)))
    })
}

/// Reports each TLS option in `written` that the proxies cannot support.
pub(crate) fn check_text(cx: &mut Context<'_>, span: Span, written: &str, template: &Template) {
    // First, find URLs such as `https://${mail.host}` whose dependency does not accept TLS.
    for scheme in SCHEMES {
        let option = format!("{scheme}://");
        for rest in written.split(&option).skip(1) {
            let authority = rest.split(['/', '?', ' ']).next().unwrap_or_default();
            let mut without_tls = cx
                .names
                .dependencies
                .iter()
                .filter(|(_, dependency)| !dependency.tls);
            if let Some((name, _)) =
                without_tls.find(|(name, _)| authority.contains(&format!("${{{name}.host}}")))
            {
                let error = TlsOptionError::NotEnabled((*name).to_owned());
                report_tls_error::<()>(cx, span, option.clone(), error);
            }
        }
    }
    // Then check parameters such as `sslmode=require`. A parameter applies to a PostgreSQL
    // dependency that a placeholder in the text names. If the text names none, only `sslmode` is
    // checked, against any PostgreSQL dependency.
    let referenced: Vec<_> = template
        .placeholders()
        .filter_map(|placeholder| placeholder.split('.').next())
        .collect();
    for (name, value) in parameters(written) {
        let target = find_database(cx, |database| referenced.contains(&database));
        let target = target.or_else(|| find_database(cx, |_| name == "sslmode"));
        if let Some(error) =
            target.and_then(|database_entry| check_support(database_entry, &name, &value))
        {
            report_tls_error::<()>(cx, span, format!("{name}={value}"), error);
            return;
        }
    }
}

/// Reports an error if an environment variable requests a TLS option that the proxies cannot
/// support.
pub(crate) fn check_variable(
    cx: &mut Context<'_>,
    span: Span,
    name: &str,
    value: &Template,
) -> Option<()> {
    let value = value.to_string();
    let target = find_database(cx, |_| VARIABLES.contains(&name));
    match target
        .and_then(|database_entry| check_support(database_entry, &name["PG".len()..], &value))
    {
        Some(error) => report_tls_error(cx, span, format!("{name}={value}"), error),
        None => Some(()),
    }
}

/// Finds a PostgreSQL dependency whose name satisfies `is_candidate`. Returns the dependency's name
/// and whether it has TLS enabled. If several dependencies match, one with TLS is preferred.
fn find_database<'n>(
    cx: &Context<'n>,
    is_candidate: impl Fn(&str) -> bool,
) -> Option<(&'n str, bool)> {
    let all = cx.names.dependencies.iter();
    all.filter(|(name, dependency)| {
        dependency.protocol == Some(crate::protocol::postgres::POSTGRES) && is_candidate(name)
    })
    .map(|(name, dependency)| (*name, dependency.tls))
    .min_by_key(|(_, tls)| !tls)
}

/// Returns an error if the database's proxies cannot support the connection parameter `name=value`.
fn check_support(
    (database_name, has_tls): (&str, bool),
    name: &str,
    value: &str,
) -> Option<TlsOptionError> {
    match parse_tls_request(name, value)? {
        TlsRequest::EndToEnd => Some(TlsOptionError::EndToEnd),
        _ if !has_tls => Some(TlsOptionError::NotEnabled(database_name.to_owned())),
        // The client sees the proxy's certificate, so the file must be `${DEPENDENCY.ca}`.
        TlsRequest::TrustFile if !value.ends_with(".ca}") => {
            Some(TlsOptionError::WrongAuthority(database_name.to_owned()))
        }
        _ => None,
    }
}

pub(crate) fn report_tls_error<T>(
    cx: &mut Context<'_>,
    span: Span,
    option: String,
    error: TlsOptionError,
) -> Option<T> {
    let span = cx.source.narrow(span, &option);
    cx.fail(span, ManifestErrorKind::Encryption { option, error })
}

/// Returns the `name=value` pairs in a URL query or connection string.
fn parameters(text: &str) -> Vec<(String, String)> {
    let is_separator = |c: char| c.is_whitespace() || "?&;,\"'".contains(c);
    let spaced = text.replace(" =", "=").replace("= ", "=");
    let found = spaced.split(is_separator).filter_map(|piece| {
        let (name, value) = piece.split_once('=')?;
        Some((percent_decode(name), percent_decode(value)))
    });
    let quoted = spaced.split_once("sslmode='").map(|(_, rest)| {
        let value = rest.split('\'').next().unwrap_or_default();
        ("sslmode".to_owned(), value.to_owned())
    });
    found.chain(quoted).collect()
}

/// Decodes percent escapes.
fn percent_decode(text: &str) -> String {
    let query = format!("http://x/?{text}");
    let parsed = Url::parse(&query).ok();
    let pair = parsed.and_then(|url| Some(url.query_pairs().next()?.0.into_owned()));
    pair.unwrap_or_else(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn option(text: &str) -> Option<String> {
        let mut all = parameters(text).into_iter();
        let (name, value) = all.find(|(name, value)| parse_tls_request(name, value).is_some())?;
        Some(format!("{name}={value}"))
    }

    #[test]
    fn every_mode_except_disable_requests_tls() {
        for mode in [
            "allow",
            "prefer",
            "require",
            "verify-ca",
            "verify-full",
            "${setting.tls}",
        ] {
            let expected = Some(format!("sslmode={mode}"));
            assert_eq!(
                option(&format!("${{database.url}}?sslmode={mode}")),
                expected
            );
            assert_eq!(option(&format!("host=h sslmode={mode} port=1")), expected);
        }
        assert_eq!(option("${database.url}?sslmode=disable&x=1"), None);
        assert_eq!(option("${database.url}?application_name=sslmode"), None);
    }

    #[test]
    fn accepts_other_parameter_names() {
        for text in [
            "jdbc:${d.url}?a=b&ssl=true",
            "Host=h;SSL Mode=x;SSLMode=Require",
            "x?ssl-mode=require",
            "x?sslm%6fde=require",
            "x?ssl%2Dmode=require",
            "dbname=x sslmode = require",
            "dbname=x sslmode='require'",
            "x?gssencmode=require",
            "x?sslrootcert=/ca.pem",
        ] {
            assert!(option(text).is_some(), "{text}");
        }
        for text in [
            "x?ssl=false",
            "x?channel_binding=require",
            "x?ssl=0",
            "x?sslcert=",
        ] {
            assert_eq!(option(text), None, "{text}");
        }
    }
}
