//! Reads the TLS settings of a dependency.

use std::io;
use std::path::{Path, PathBuf};

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use url::Url;

use super::{DependencyKeys, Provide};
use crate::error::tls::TlsOptionError;
use crate::protocol::Protocol;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::tls::{TlsRequest, is_encrypted, parse_tls_request, report_tls_error};
use crate::yaml::source::Span;

/// The TLS settings of a dependency.
#[derive(Clone, Debug, Default)]
pub struct TlsOptions {
    /// Whether the placeholders tell the system to use TLS.
    pub offered: bool,
    /// Whether the proxies accept TLS connections from the system.
    pub accepted: bool,
    /// How the server's certificate is verified, or `None` if the server does not use TLS.
    pub verification: Option<Verification>,
    /// The AWS region that the proxy uses when it signs SQS requests.
    pub region: Option<String>,
}

/// Reads a dependency's `tls`, `ca` and `region` keys, and the TLS options in its `url`.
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
    // An application that keeps its address also keeps its choice of TLS.
    let has_address = table.get(DependencyKeys::ADDRESS).is_some();
    options.accepted = table.flag_or(cx, DependencyKeys::TLS, options.offered || has_address)?;
    if encrypted.is_none() {
        table.reject(
            cx,
            &[DependencyKeys::CA],
            "a dependency whose `url` uses TLS",
        );
    }
    let Some(url) = encrypted.filter(|_| protocol == crate::protocol::sqs::SQS) else {
        table.reject(
            cx,
            &[DependencyKeys::REGION],
            "an SQS dependency whose `url` starts with `https://`",
        );
        return Some(options);
    };
    let region = match table.text(cx, DependencyKeys::REGION)? {
        Some((region, span))
            if !region
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || c == '-') =>
        {
            return report_tls_error(cx, span, region.to_owned(), TlsOptionError::Region);
        }
        Some((region, _)) => Some(region),
        None => url.host_str().and_then(aws_region),
    };
    options.region = region.map(str::to_owned);
    Some(options)
}

/// Decides how to verify the certificate of the server at `url`, and rejects the TLS options that
/// the proxies cannot support. The `ca` key overrides a certificate file that the URL names.
fn read_verification<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    url: &Url,
) -> Option<Verification> {
    let span = table.get(DependencyKeys::URL)?.span;
    let mut file = None;
    let mut any_name = false;
    for (name, value) in url.query_pairs() {
        let option = format!("{name}={value}");
        match parse_tls_request(&name, &value) {
            Some(TlsRequest::Optional) => {
                return report_tls_error(cx, span, option, TlsOptionError::Optional);
            }
            Some(TlsRequest::EndToEnd) => {
                return report_tls_error(cx, span, option, TlsOptionError::EndToEnd);
            }
            Some(TlsRequest::TrustFile) => file = Some(read_file(cx, span, &value)?),
            Some(TlsRequest::Tls) => {
                any_name |= value.to_lowercase().replace('_', "-") == "verify-ca";
            }
            None => {}
        }
    }
    if let Some((written, span)) = table.text(cx, DependencyKeys::CA)? {
        file = Some(read_file(cx, span, written)?);
    }
    Some(match file {
        Some(file) if any_name => Verification::FileAnyName(file),
        Some(file) => Verification::File(file),
        // Check the host name even with `sslmode=verify-ca`. The system's root certificates include
        // public authorities, and anyone can get a certificate from those.
        None => Verification::SystemRoots,
    })
}

fn read_file(cx: &mut Context<'_>, span: Span, written: &str) -> Option<PathBuf> {
    let file = cx.root.join(written);
    match read_certificates(&file) {
        Ok(_) => Some(file),
        Err(_) if !cx.has_project => Some(file),
        Err(error) => report_tls_error(
            cx,
            span,
            written.to_owned(),
            TlsOptionError::Unreadable(error.to_string()),
        ),
    }
}

/// Extracts the region from the host name of an AWS SQS endpoint.
fn aws_region(host: &str) -> Option<&str> {
    let domains = [".amazonaws.com", ".amazonaws.com.cn", ".api.aws"];
    let prefix = domains
        .iter()
        .find_map(|domain| host.strip_suffix(domain))?;
    match prefix.split('.').collect::<Vec<_>>()[..] {
        // Reject `sqs.s3.…`. That host is an S3 bucket named `sqs`, and anyone could own such a
        // bucket.
        ["sqs" | "sqs-fips", region] | [_, "sqs", region, "vpce"] if !region.starts_with("s3") => {
            Some(region)
        }
        _ => None,
    }
}

/// The way a server's certificate is verified. Verification cannot be disabled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verification {
    /// Checks the host name, and trusts the operating system's root certificates.
    SystemRoots,
    /// Checks the host name, and trusts the certificates in this PEM file.
    File(PathBuf),
    /// Trusts the certificates in this PEM file, and does not check the host name. This corresponds
    /// to `sslmode=verify-ca`.
    FileAnyName(PathBuf),
}

/// Reads the certificates in a PEM file. Fails if there are none.
pub fn read_certificates(file: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let text = std::fs::read(file)?;
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    let certificates = certificates.map_err(io::Error::other)?;
    if certificates.is_empty() {
        return Err(io::Error::other("the file contains no PEM certificate"));
    }
    Ok(certificates)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn infers_region_only_from_sqs_endpoints() {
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
