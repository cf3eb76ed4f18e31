//! Encryption that a manifest asks for: of a dependency in its `url`, of taps in what processes
//! are given. What cannot be kept is refused, never passed over.

use std::io;
use std::path::{Path, PathBuf};

use reqwest::Url;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

use super::context::Context;
use super::problem::Defect;
use super::source::Span;
use super::table::Table;
use super::{Provide, Template};
use crate::protocol::Protocol;

/// What is encrypted on the way to a dependency.
#[derive(Clone, Debug, Default)]
pub struct TlsOptions {
    /// Whether its taps offer TLS to the system.
    pub offered: bool,
    /// How it is verified, if it is reached over TLS.
    pub verification: Option<Verification>,
    /// The AWS region that its requests are signed for.
    pub region: Option<String>,
}

/// Why encryption cannot be had as it is asked for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsFault {
    /// The taps of this dependency offer none.
    #[error("asks for TLS, and the taps of `{0}` speak in the clear")]
    NotOffered(String),
    /// A process is to trust somebody else than the taps of this dependency.
    #[error("names an authority that does not know the taps of `{0}`")]
    OtherAuthority(String),
    /// A client certificate, channel binding or GSSAPI.
    #[error("needs one encrypted connection from end to end, and a tap stands in between")]
    EndToEnd,
    /// A `url` that may fall back to the clear.
    #[error("leaves open whether the connection is encrypted")]
    Undecided,
    /// A file of certificates is of no use, for this reason.
    #[error("cannot be read: {0}")]
    Unreadable(String),
    /// No name of a region.
    #[error("is no AWS region")]
    Region,
}

impl TlsFault {
    pub(crate) fn help(&self) -> String {
        match self {
            Self::NotOffered(name) => format!("add `tls: true` to the dependency `{name}`"),
            Self::OtherAuthority(name) => format!("write `${{{name}.ca}}` for the file"),
            Self::EndToEnd => "leave it out and log in with a password; the tap verifies the \
                               server's certificate"
                .to_owned(),
            Self::Undecided => "write `sslmode=verify-full` or `sslmode=disable`".to_owned(),
            Self::Unreadable(_) => "name a PEM file, relative to the manifest".to_owned(),
            Self::Region => "write it like `eu-central-1`".to_owned(),
        }
    }
}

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
enum Wish {
    /// TLS if it can be had.
    Maybe,
    Tls,
    /// That the file in its value is trusted.
    Trust,
    EndToEnd,
}

/// Knows the spellings of libpq, sqlx, JDBC, Npgsql, redis-py and `RabbitMQ`.
fn wish(name: &str, value: &str) -> Option<Wish> {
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

/// Reads `tls`, `ca` and `region` of a dependency, and what its `url` asks for.
pub(crate) fn read<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    protocol: &'static dyn Protocol,
    provide: &Provide,
) -> Option<TlsOptions> {
    let url = match provide {
        Provide::External { url } => Url::parse(url).ok(),
        _ => None,
    };
    let mut options = TlsOptions::default();
    if let Some(url) = &url {
        let verification = read_verification(cx, table, url)?;
        options.verification = is_encrypted(url.as_str()).then_some(verification);
    }
    let encrypted = url.filter(|_| options.verification.is_some());
    options.offered = table.flag(cx, "tls", encrypted.is_some())?;
    if encrypted.is_none() {
        table.refuse(cx, &["ca"], "a dependency whose `url` asks for TLS");
    }
    let Some(url) = encrypted.filter(|_| protocol == crate::protocol::sqs::SQS) else {
        table.refuse(cx, &["region"], "an SQS whose `url` begins with `https://`");
        return Some(options);
    };
    let region = match table.text(cx, "region")? {
        Some((region, span))
            if !region
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || c == '-') =>
        {
            return refuse(cx, span, region.to_owned(), TlsFault::Region);
        }
        Some((region, _)) => Some(region),
        None => url.host_str().and_then(aws_region),
    };
    options.region = region.map(str::to_owned);
    Some(options)
}

fn read_verification<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    url: &Url,
) -> Option<Verification> {
    let span = table.get("url")?.span;
    let (mut file, mut any_name) = (None, false);
    for (name, value) in url.query_pairs() {
        let asked = format!("{name}={value}");
        match wish(&name, &value) {
            Some(Wish::Maybe) => return refuse(cx, span, asked, TlsFault::Undecided),
            Some(Wish::EndToEnd) => return refuse(cx, span, asked, TlsFault::EndToEnd),
            Some(Wish::Trust) => file = Some(read_file(cx, span, &value)?),
            Some(Wish::Tls) => any_name |= value == "verify-ca",
            None => {}
        }
    }
    if let Some((written, span)) = table.text(cx, "ca")? {
        file = Some(read_file(cx, span, written)?);
    }
    Some(match file {
        Some(file) if any_name => Verification::FileAnyName(file),
        Some(file) => Verification::File(file),
        // Anybody can get a certificate from those, so the name always counts.
        None => Verification::SystemRoots,
    })
}

fn read_file(cx: &mut Context<'_>, span: Span, written: &str) -> Option<PathBuf> {
    let file = cx.root.join(written);
    match read_certificates(&file) {
        Ok(_) => Some(file),
        Err(error) => refuse(
            cx,
            span,
            written.to_owned(),
            TlsFault::Unreadable(error.to_string()),
        ),
    }
}

/// The region in the name of an SQS endpoint of AWS.
fn aws_region(host: &str) -> Option<&str> {
    let domains = [".amazonaws.com", ".amazonaws.com.cn", ".api.aws"];
    let own = domains
        .iter()
        .find_map(|domain| host.strip_suffix(domain))?;
    match own.split('.').collect::<Vec<_>>()[..] {
        // `sqs.s3.…` would be somebody's bucket.
        ["sqs" | "sqs-fips", region] | [_, "sqs", region, "vpce"] if !region.starts_with("s3") => {
            Some(region)
        }
        _ => None,
    }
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
                refuse::<()>(cx, span, asked.clone(), fault);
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
            refuse::<()>(cx, span, format!("{name}={value}"), fault);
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
        Some(fault) => refuse(cx, span, format!("{name}={value}"), fault),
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

fn refuse<T>(cx: &mut Context<'_>, span: Span, asked: String, fault: TlsFault) -> Option<T> {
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

/// How a dependency's certificate is verified. It always is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verification {
    /// It bears the host's name, and a root of this machine vouches for it.
    SystemRoots,
    /// It bears the host's name, and this PEM file holds it or its authority.
    File(PathBuf),
    /// The same under any name: `sslmode=verify-ca`.
    FileAnyName(PathBuf),
}

/// The certificates of a PEM file, at least one.
pub fn read_certificates(file: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let text = std::fs::read(file)?;
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    let certificates = certificates.map_err(io::Error::other)?;
    if certificates.is_empty() {
        return Err(io::Error::other("it holds no certificate in PEM"));
    }
    Ok(certificates)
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
    fn only_endpoints_of_sqs_are_signed_for_unasked() {
        for host in [
            "sqs.eu-west-1.amazonaws.com",
            "sqs.eu-west-1.api.aws",
            "vpce-1.sqs.eu-west-1.vpce.amazonaws.com",
        ] {
            assert_eq!(aws_region(host), Some("eu-west-1"));
        }
        for host in [
            "sqs.eu-west-1.amazonaws.com.evil.test",
            "sqs.eu-west-1.s3.amazonaws.com",
            "sqs.s3.amazonaws.com",
            "localhost",
        ] {
            assert_eq!(aws_region(host), None, "{host}");
        }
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
