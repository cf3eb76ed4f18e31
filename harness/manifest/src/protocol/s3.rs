//! Describes S3 for manifests and scenarios.

use std::path::PathBuf;

use indexmap::IndexMap;

use super::{Capability, Config, ManifestSyntax, Protocol, ProtocolTerms, Unsupported};

pub const S3: &dyn Protocol = &ObjectStore;

/// The supported actions.
pub const ACTIONS: &[&str] = &[
    "AbortMultipartUpload",
    "CompleteMultipartUpload",
    "CopyObject",
    "CreateBucket",
    "CreateMultipartUpload",
    "DeleteBucket",
    "DeleteObject",
    "DeleteObjects",
    "GetBucketLocation",
    "GetObject",
    "HeadBucket",
    "HeadObject",
    "ListBuckets",
    "ListMultipartUploads",
    "ListObjects",
    "ListObjectsV2",
    "ListParts",
    "PutObject",
    "UploadPart",
    "UploadPartCopy",
];

/// The errors that a scenario can inject, each with its HTTP status.
const ERRORS: [(&str, u16); 5] = [
    ("SlowDown", 503),
    ("ServiceUnavailable", 503),
    ("InternalError", 500),
    ("AccessDenied", 403),
    ("RequestTimeout", 400),
];

/// Finds an error by its code or its status.
pub fn find_error(written: &str) -> Option<(&'static str, u16)> {
    ERRORS
        .into_iter()
        .find(|(code, status)| *code == written || written.parse() == Ok(*status))
}

/// The settings of an S3 dependency.
#[derive(Clone, Debug, Default)]
pub struct S3Config {
    /// The buckets, each with the directory that fills it. If there are none, any bucket exists.
    pub buckets: IndexMap<String, Option<PathBuf>>,
}

impl Config for S3Config {}

struct ObjectStore;

impl Protocol for ObjectStore {
    fn key(&self) -> &'static str {
        "s3"
    }

    fn images(&self) -> &'static [&'static str] {
        &["minio", "s3mock", "seaweedfs", "rustfs"]
    }

    fn terms(&self) -> ProtocolTerms {
        ProtocolTerms {
            title: "S3",
            call: "an S3 action",
            aliases: &["s3", "files", "storage", "bucket"],
            transient_error: "SlowDown",
            outage_error: "SlowDown",
            acknowledgment: None,
        }
    }

    fn syntax(&self) -> ManifestSyntax {
        ManifestSyntax {
            provide_values: &["embedded"],
            ..ManifestSyntax::new(&["http"], "http://127.0.0.1:9000")
        }
    }

    fn actions(&self) -> Vec<&'static str> {
        ACTIONS.to_vec()
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        find_error(code).map(drop).ok_or(
            "not an S3 error; use SlowDown, ServiceUnavailable, InternalError, AccessDenied or RequestTimeout",
        )
    }

    fn check_duplication(&self, _: Option<&str>) -> Result<(), Unsupported> {
        Err(Unsupported {
            reason: "S3 requests cannot be duplicated",
            help: Some("to make the client repeat a request, drop its reply"),
        })
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::ErrorCode, Capability::ErrorStatus]
    }

    fn has_objects(&self) -> bool {
        true
    }
}
