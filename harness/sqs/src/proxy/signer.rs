//! Signature Version 4 for requests to AWS. The system signs with dummy credentials and for the
//! tap's address; the real credentials never reach it.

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

/// What the system's own signature consists of.
const STALE: [&str; 4] = [
    "authorization",
    "x-amz-date",
    "x-amz-security-token",
    "x-amz-content-sha256",
];

/// Signs for one region.
pub struct Signer {
    credentials: Credentials,
    region: String,
}

impl Signer {
    /// Returns the signer for a dependency at AWS, or the name of a missing credential variable.
    pub(crate) fn for_dependency(
        dependency: &Dependency,
        registry: &Registry,
    ) -> Result<Option<Arc<Self>>, &'static str> {
        let tls = &dependency.tls;
        let region = tls.verification.as_ref().and(tls.region.as_deref());
        let signer = region.map(|region| Self::new(region, registry.ambient()).map(Arc::new));
        signer.transpose()
    }

    /// With the credentials of the harness's environment, or the variable that is missing.
    pub fn new(region: &str, ambient: &Variables) -> Result<Self, &'static str> {
        let variable = |name: &'static str| {
            let value = ambient.get(OsStr::new(name)).and_then(|it| it.to_str());
            let is_sound = |it: &&str| !it.is_empty() && it.bytes().all(|b| b.is_ascii_graphic());
            value
                .map(str::trim)
                .filter(is_sound)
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

    /// Replaces the signature of a request that already names its real host.
    pub(super) fn sign(&self, request: &mut RequestMessage) {
        for name in STALE {
            request.headers.remove(name);
        }
        // A path could name a queue that is not the run's.
        "/".clone_into(&mut request.target);
        // A request whose headers cannot be signed goes unsigned, and AWS refuses it.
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
        let headers = request.headers.recorded();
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
