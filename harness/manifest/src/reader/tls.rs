//! Finds TLS options in URLs and environment variables, and rejects those that the proxies cannot
//! support.

use reqwest::Url;

use super::context::Context;
use crate::error::problem::Defect;
use crate::error::tls::TlsFault;
use crate::values::template::Template;
use crate::yaml::source::Span;

const SCHEMES: [&str; 3] = ["https", "rediss", "amqps"];

const OFF: &[&str] = &["", "disable", "disabled", "false", "off", "no", "0", "none"];

/// Variables that libpq and what imitates it read by themselves: `PG` and a parameter.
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

/// What a parameter of a connection asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wish {
    /// TLS if it can be had.
    Maybe,
    Tls,
    /// That the file in its value is trusted.
    Trust,
    EndToEnd,
}

/// Knows the spellings of libpq, sqlx, JDBC, Npgsql, redis-py and `RabbitMQ`.
pub(crate) fn wish(name: &str, value: &str) -> Option<Wish> {
    let name = name.to_ascii_lowercase().replace(['-', '_'], "");
    match (name.as_str(), value.to_ascii_lowercase().as_str()) {
        (_, value) if OFF.contains(&value) => None,
        ("sslmode" | "ssl", "allow" | "prefer") => Some(Wish::Maybe),
        ("sslmode" | "ssl" | "usessl" | "requiressl", _)
        | ("sslnegotiation", "direct")
        | ("sslrootcert", "system") => Some(Wish::Tls),
        ("sslrootcert" | "sslcacerts" | "cacertfile", _) => Some(Wish::Trust),
        ("sslcert" | "sslkey" | "sslcertfile" | "sslkeyfile" | "certfile" | "keyfile", _)
        | ("channelbinding" | "gssencmode", "require") => Some(Wish::EndToEnd),
        _ => None,
    }
}

/// Whether an external dependency at this address is reached over TLS.
pub(crate) fn is_encrypted(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| {
        let mut wishes = url.query_pairs().map(|(name, value)| wish(&name, &value));
        SCHEMES.contains(&url.scheme())
            || wishes.any(|wish| matches!(wish, Some(Wish::Tls | Wish::Trust)))
    })
}

/// Reports the encryption that a text asks of taps and cannot get.
pub(crate) fn check_text(cx: &mut Context<'_>, span: Span, written: &str, template: &Template) {
    for scheme in SCHEMES {
        let asked = format!("{scheme}://");
        for rest in written.split(&asked).skip(1) {
            let authority = rest.split(['/', '?', ' ']).next().unwrap_or_default();
            let mut plain = cx.names.dependencies.iter().filter(|(_, it)| !it.tls);
            if let Some((name, _)) =
                plain.find(|(it, _)| authority.contains(&format!("${{{it}.host}}")))
            {
                let fault = TlsFault::NotOffered((*name).to_owned());
                report_tls_fault::<()>(cx, span, asked.clone(), fault);
            }
        }
    }
    let named: Vec<_> = template
        .placeholders()
        .filter_map(|it| it.split('.').next())
        .collect();
    for (name, value) in parameters(written) {
        let meant = database(cx, |it| named.contains(&it));
        let meant = meant.or_else(|| database(cx, |_| name == "sslmode"));
        if let Some(fault) = meant.and_then(|database| unmet(database, &name, &value)) {
            report_tls_fault::<()>(cx, span, format!("{name}={value}"), fault);
            return;
        }
    }
}

/// Reports the encryption that a variable of this name asks for and cannot get.
pub(crate) fn check_variable(
    cx: &mut Context<'_>,
    span: Span,
    name: &str,
    value: &Template,
) -> Option<()> {
    let value = value.to_string();
    let meant = database(cx, |_| VARIABLES.contains(&name));
    match meant.and_then(|database| unmet(database, &name["PG".len()..], &value)) {
        Some(fault) => report_tls_fault(cx, span, format!("{name}={value}"), fault),
        None => Some(()),
    }
}

/// One of these databases, and whether its taps offer TLS; by preference one whose taps do.
fn database<'n>(cx: &Context<'n>, among: impl Fn(&str) -> bool) -> Option<(&'n str, bool)> {
    let all = cx.names.dependencies.iter();
    all.filter(|(name, it)| it.protocol == Some(crate::protocol::postgres::POSTGRES) && among(name))
        .map(|(name, it)| (*name, it.tls))
        .min_by_key(|(_, tls)| !tls)
}

/// Why the taps of a database cannot give what a parameter asks for.
fn unmet((database, offered): (&str, bool), name: &str, value: &str) -> Option<TlsFault> {
    match wish(name, value)? {
        Wish::EndToEnd => Some(TlsFault::EndToEnd),
        _ if !offered => Some(TlsFault::NotOffered(database.to_owned())),
        Wish::Trust if !value.ends_with(".ca}") => {
            Some(TlsFault::OtherAuthority(database.to_owned()))
        }
        _ => None,
    }
}

pub(crate) fn report_tls_fault<T>(
    cx: &mut Context<'_>,
    span: Span,
    asked: String,
    fault: TlsFault,
) -> Option<T> {
    let span = cx.source.narrow(span, &asked);
    cx.report(span, Defect::Encryption { asked, fault });
    None
}

/// What is given as `name=value` in an address's query or a connection string.
fn parameters(text: &str) -> Vec<(String, String)> {
    let ends = |c: char| c.is_whitespace() || "?&;,\"'".contains(c);
    let spaced = text.replace(" =", "=").replace("= ", "=");
    let found = spaced.split(ends).filter_map(|piece| {
        let (name, value) = piece.split_once('=')?;
        Some((decoded(name), decoded(value)))
    });
    let quoted = spaced.split_once("sslmode='").map(|(_, rest)| {
        let value = rest.split('\'').next().unwrap_or_default();
        ("sslmode".to_owned(), value.to_owned())
    });
    found.chain(quoted).collect()
}

/// Without the escapes of an address.
fn decoded(text: &str) -> String {
    let query = format!("http://x/?{text}");
    let parsed = Url::parse(&query).ok();
    let pair = parsed.and_then(|url| Some(url.query_pairs().next()?.0.into_owned()));
    pair.unwrap_or_else(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(text: &str) -> Option<String> {
        let mut all = parameters(text).into_iter();
        let (name, value) = all.find(|(name, value)| wish(name, value).is_some())?;
        Some(format!("{name}={value}"))
    }

    #[test]
    fn every_mode_but_disable_asks_for_encryption() {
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
                asked(&format!("${{database.url}}?sslmode={mode}")),
                expected
            );
            assert_eq!(asked(&format!("host=h sslmode={mode} port=1")), expected);
        }
        assert_eq!(asked("${database.url}?sslmode=disable&x=1"), None);
        assert_eq!(asked("${database.url}?application_name=sslmode"), None);
    }

    #[test]
    fn other_spellings_are_understood() {
        for text in [
            "jdbc:${d.url}?a=b&ssl=true",
            "Host=h;SSL Mode=x;SSLMode=Require",
            "x?ssl-mode=require",
            "x?sslm%6fde=require",
            "x?ssl%2Dmode=require",
            "dbname=x sslmode = require",
            "dbname=x sslmode='require'",
            "x?channel_binding=require",
            "x?sslrootcert=/ca.pem",
        ] {
            assert!(asked(text).is_some(), "{text}");
        }
        for text in [
            "x?ssl=false",
            "x?channel_binding=prefer",
            "x?ssl=0",
            "x?sslcert=",
        ] {
            assert_eq!(asked(text), None, "{text}");
        }
    }
}
