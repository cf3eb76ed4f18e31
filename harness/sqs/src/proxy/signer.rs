//! Signs requests to AWS with Signature Version 4.
//!
//! The system signs its requests with dummy credentials, and the proxy replaces that signature. The
//! system therefore never sees the real credentials.

use std::ffi::OsStr;
use std::sync::Arc;
use std::time::SystemTime;

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use rehearsal_core::redact::redactor;
use rehearsal_manifest::Dependency;
use rehearsal_process::{Registry, Variables};
use rehearsal_proxy::http::message::RequestMessage;

/// The headers that make up the system's own signature. They are removed before the request is
/// signed again.
const SIGNATURE_HEADERS: [&str; 4] = [
    "authorization",
    "x-amz-date",
    "x-amz-security-token",
    "x-amz-content-sha256",
];

/// A request signer for one region.
pub struct Signer {
    credentials: Credentials,
    region: String,
}

impl Signer {
    /// Returns a signer if the dependency is real AWS. If a credential is missing, the error is the
    /// name of its environment variable.
    pub(crate) fn for_dependency(
        dependency: &Dependency,
        registry: &Registry,
    ) -> Result<Option<Arc<Self>>, &'static str> {
        let tls = &dependency.tls;
        // Only a real endpoint checks signatures, and it is always reached over TLS.
        let has_tls = tls.verification.is_some();
        match &tls.region {
            Some(region) if has_tls => {
                Ok(Some(Arc::new(Self::new(region, registry.environment())?)))
            }
            _ => Ok(None),
        }
    }

    /// Reads the credentials from the harness's environment. If a credential is missing, the error
    /// is the name of its variable.
    pub fn new(region: &str, environment: &Variables) -> Result<Self, &'static str> {
        let variable = |name: &'static str| {
            let value = environment
                .get(OsStr::new(name))
                .and_then(|value| value.to_str());
            let is_valid =
                |text: &&str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_graphic());
            value
                .map(str::trim)
                .filter(is_valid)
                .map(str::to_owned)
                .ok_or(name)
        };
        let credentials = Credentials::new(
            variable("AWS_ACCESS_KEY_ID")?,
            variable("AWS_SECRET_ACCESS_KEY")?,
            variable("AWS_SESSION_TOKEN").ok(),
            None,
            "environment",
        );
        let keys = [credentials.access_key_id(), credentials.secret_access_key()];
        for secret in keys.into_iter().chain(credentials.session_token()) {
            redactor().add_password(secret);
        }
        let region = region.to_owned();
        Ok(Self {
            credentials,
            region,
        })
    }

    /// Replaces the signature of a request. Its `Host` header must already name the real host.
    pub(super) fn sign(&self, request: &mut RequestMessage) {
        for name in SIGNATURE_HEADERS {
            request.headers.remove(name);
        }
        // Replace the request path with `/`, because the original path could name a queue that does
        // not belong to this run.
        "/".clone_into(&mut request.target);
        // If signing fails, the request is sent unsigned and AWS rejects it.
        for (name, value) in self.signature(request).unwrap_or_default() {
            request.headers.push(&name, value);
        }
    }

    fn signature(&self, request: &RequestMessage) -> Option<Vec<(String, String)>> {
        let identity = self.credentials.clone().into();
        let params = SigningParams::builder()
            .identity(&identity)
            .region(&self.region)
            .name("sqs")
            .time(SystemTime::now())
            .settings(SigningSettings::default())
            .build()
            .ok()?;
        let headers = request.headers.to_strings();
        let signed = headers
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .filter(|(name, _)| {
                ["host", "content-type"].contains(name) || name.starts_with("x-amz-")
            });
        let url = format!("https://{}/", request.headers.get("host")?);
        let body = SignableBody::Bytes(&request.body);
        let signable = SignableRequest::new(&request.method, url, signed, body).ok()?;
        let output = sign(signable, &params.into()).ok()?;
        let added = output.output().headers();
        Some(
            added
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        )
    }
}
