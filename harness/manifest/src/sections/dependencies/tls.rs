//! Reads the TLS settings of a dependency.

use std::io;
use std::path::{Path, PathBuf};

use reqwest::Url;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

use super::{DependencyKeys, Provide};
use crate::error::tls::TlsFault;
use crate::protocol::Protocol;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::tls::{Wish, is_encrypted, report_tls_fault, wish};
use crate::yaml::source::Span;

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

/// Reads `tls`, `ca` and `region` of a dependency, and what its `url` asks for.
pub(crate) fn read_tls<'n>(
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
    options.offered = table.flag_or(cx, DependencyKeys::TLS, encrypted.is_some())?;
    if encrypted.is_none() {
        table.refuse(
            cx,
            &[DependencyKeys::CA],
            "a dependency whose `url` asks for TLS",
        );
    }
    let Some(url) = encrypted.filter(|_| protocol == crate::protocol::sqs::SQS) else {
        table.refuse(
            cx,
            &[DependencyKeys::REGION],
            "an SQS whose `url` begins with `https://`",
        );
        return Some(options);
    };
    let region = match table.text(cx, DependencyKeys::REGION)? {
        Some((region, span))
            if !region
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || c == '-') =>
        {
            return report_tls_fault(cx, span, region.to_owned(), TlsFault::Region);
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
    let span = table.get(DependencyKeys::URL)?.span;
    let (mut file, mut any_name) = (None, false);
    for (name, value) in url.query_pairs() {
        let asked = format!("{name}={value}");
        match wish(&name, &value) {
            Some(Wish::Maybe) => return report_tls_fault(cx, span, asked, TlsFault::Undecided),
            Some(Wish::EndToEnd) => return report_tls_fault(cx, span, asked, TlsFault::EndToEnd),
            Some(Wish::Trust) => file = Some(read_file(cx, span, &value)?),
            Some(Wish::Tls) => any_name |= value == "verify-ca",
            None => {}
        }
    }
    if let Some((written, span)) = table.text(cx, DependencyKeys::CA)? {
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
        Err(error) => report_tls_fault(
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
}
