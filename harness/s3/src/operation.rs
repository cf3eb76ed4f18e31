//! Finds the action, the bucket and the key of a request.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use rehearsal_core::url::decode;
use time::OffsetDateTime;
use time::format_description::well_known::Iso8601;

/// The query parameters that are arguments of a supported action. Any other one without a value
/// selects a feature, as in `?tagging`.
const ARGUMENTS: &str = "continuation-token delete delimiter encoding-type fetch-owner key-marker list-type \
    location marker max-keys max-parts max-uploads part-number-marker partNumber prefix start-after \
    upload-id-marker uploadId uploads";

/// The variants have the names that S3 uses, as in `rehearsal_manifest::protocol::s3::ACTIONS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    AbortMultipartUpload,
    CompleteMultipartUpload,
    CopyObject,
    CreateBucket,
    CreateMultipartUpload,
    DeleteBucket,
    DeleteObject,
    DeleteObjects,
    GetBucketLocation,
    GetObject,
    HeadBucket,
    HeadObject,
    ListBuckets,
    ListMultipartUploads,
    ListObjects,
    ListObjectsV2,
    ListParts,
    PutObject,
    UploadPart,
    UploadPartCopy,
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Operation {
    pub(crate) action: Action,
    pub(crate) bucket: String,
    /// Empty for an action on a bucket. It can contain `..`, so never use it as a file path.
    pub(crate) key: String,
    /// The query without the signature of a presigned URL.
    pub(crate) arguments: BTreeMap<String, String>,
    /// The headers that a presigned URL has in its query, such as `x-amz-meta-owner`.
    pub(crate) signed_headers: BTreeMap<String, String>,
    /// When a presigned URL stops working.
    pub(crate) expires: Option<SystemTime>,
}

impl Operation {
    /// `header` looks up a request header, and `buckets` are those of the manifest.
    ///
    /// # Errors
    /// Returns the name of an action that is not supported.
    pub(crate) fn parse<'h>(
        method: &str,
        target: &str,
        header: impl Fn(&'static str) -> Option<&'h str>,
        buckets: &[String],
    ) -> Result<Self, String> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let path = path.strip_prefix('/').unwrap_or(path);
        let (bucket, key) = match bucket_in_host(header("host").unwrap_or_default(), buckets) {
            Some(bucket) => (bucket, path),
            None => path.split_once('/').unwrap_or((path, "")),
        };
        let pairs = query
            .split('&')
            .filter(|pair| !pair.is_empty())
            .map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let pairs = pairs.map(|(name, value)| (decode(name), decode(&value.replace('+', " "))));
        let (arguments, mut others): (BTreeMap<_, _>, BTreeMap<_, _>) =
            pairs.partition(|(name, _)| {
                ARGUMENTS
                    .split_whitespace()
                    .any(|argument| argument == name)
            });
        // The parameters of the signature itself start with `X-Amz-`, and its token is a secret.
        let is_header = |name: &str| name.starts_with("x-amz-") && name != "x-amz-security-token";
        let signed_headers = others.extract_if(.., |name, _| is_header(name));
        let signed_headers = signed_headers
            .map(|(name, value)| (name.to_ascii_lowercase(), value))
            .collect();
        // In a bucket without versioning, every object has the version `null`.
        let is_feature = |(name, value): &(&String, &String)| {
            value.is_empty() || *name == "versionId" && *value != "null"
        };
        // A parameter without a value, such as `?tagging`, selects a feature that this server
        // lacks.
        let feature = others.iter().find(is_feature).map_or("", |(name, _)| name);
        let has = |name| arguments.contains_key(name);
        let is_copy = header("x-amz-copy-source").is_some();
        let noun = if key.is_empty() { "Bucket" } else { "Object" };
        // Builds a name for the error, such as `GetObjectTagging` for `GET /bucket/key?tagging`.
        let unsupported = || {
            [&method.to_lowercase(), noun, feature]
                .map(capitalize)
                .concat()
        };
        let action = match (method, noun) {
            _ if !feature.is_empty() => return Err(unsupported()),
            ("GET", _) if bucket.is_empty() => Action::ListBuckets,
            _ if bucket.is_empty() => return Err(unsupported()),
            ("GET", "Bucket") if has("uploads") => Action::ListMultipartUploads,
            ("GET", "Bucket") if has("location") => Action::GetBucketLocation,
            ("GET", "Bucket") if has("list-type") => Action::ListObjectsV2,
            ("GET", "Bucket") => Action::ListObjects,
            ("HEAD", "Bucket") => Action::HeadBucket,
            ("PUT", "Bucket") => Action::CreateBucket,
            ("DELETE", "Bucket") => Action::DeleteBucket,
            ("POST", "Bucket") if has("delete") => Action::DeleteObjects,
            ("POST", "Bucket") => return Err("PostObject".to_owned()),
            ("POST", _) if has("uploads") => Action::CreateMultipartUpload,
            ("POST", _) if has("uploadId") => Action::CompleteMultipartUpload,
            ("PUT", _) if has("uploadId") && is_copy => Action::UploadPartCopy,
            ("PUT", _) if has("uploadId") => Action::UploadPart,
            ("GET", _) if has("uploadId") => Action::ListParts,
            ("DELETE", _) if has("uploadId") => Action::AbortMultipartUpload,
            ("PUT", _) if is_copy => Action::CopyObject,
            ("PUT", _) => Action::PutObject,
            ("GET", _) => Action::GetObject,
            ("HEAD", _) => Action::HeadObject,
            ("DELETE", _) => Action::DeleteObject,
            _ => return Err(unsupported()),
        };
        Ok(Self {
            action,
            bucket: decode(bucket),
            key: decode(key),
            arguments,
            signed_headers,
            expires: expiry(&others),
        })
    }

    pub(crate) fn argument(&self, name: &str) -> &str {
        self.arguments.get(name).map_or("", String::as_str)
    }

    /// Returns `BUCKET/KEY`.
    pub(crate) fn path(&self) -> String {
        format!("{}/{}", self.bucket, self.key)
    }

    /// Returns whether success changes the compared state. `UploadPart` does not, so all kills among the
    /// parts of an upload are one crash point.
    pub(crate) fn is_write(&self) -> bool {
        match self.action {
            Action::AbortMultipartUpload
            | Action::CompleteMultipartUpload
            | Action::CopyObject
            | Action::CreateBucket
            | Action::CreateMultipartUpload
            | Action::DeleteBucket
            | Action::DeleteObject
            | Action::DeleteObjects
            | Action::PutObject => true,
            Action::GetBucketLocation
            | Action::GetObject
            | Action::HeadBucket
            | Action::HeadObject
            | Action::ListBuckets
            | Action::ListMultipartUploads
            | Action::ListObjects
            | Action::ListObjectsV2
            | Action::ListParts
            | Action::UploadPart
            | Action::UploadPartCopy => false,
        }
    }
}

/// Returns the bucket in a host such as `invoices.s3.eu-west-1.amazonaws.com`.
///
/// The bucket is the part before `.s3.`, `.s3-` or `.localhost`. In any other host, it is the first
/// label if that is one of `buckets`. `None` means that the bucket is in the path.
fn bucket_in_host<'h>(host: &'h str, buckets: &[String]) -> Option<&'h str> {
    let host = host.rsplit_once(':').map_or(host, |parts| parts.0);
    let known = [".s3.", ".s3-"]
        .iter()
        .find_map(|marker| Some(host.rsplit_once(marker)?.0));
    // LocalStack's own host is `s3.localhost.localstack.cloud`, and a bucket's name has at least three characters.
    let local = host
        .rsplit_once(".localhost")
        .map(|(label, _)| label)
        .filter(|label| *label != "s3");
    known.or(local).or(host
        .split_once('.')
        .map(|parts| parts.0)
        .filter(|first| buckets.iter().any(|bucket| bucket == first)))
}

fn capitalize(word: &str) -> String {
    let mut letters = word.chars();
    letters
        .next()
        .map(|letter| letter.to_ascii_uppercase())
        .into_iter()
        .chain(letters)
        .collect()
}

/// Reads the end of a presigned URL's life from its query, for signature version 2 or 4.
fn expiry(query: &BTreeMap<String, String>) -> Option<SystemTime> {
    let seconds = |name: &str| query.get(name)?.parse().ok().map(Duration::from_secs);
    let Some(signed) = query.get("X-Amz-Date") else {
        return SystemTime::UNIX_EPOCH.checked_add(seconds("Expires")?);
    };
    let signed = OffsetDateTime::parse(signed, &Iso8601::DEFAULT).ok()?;
    SystemTime::from(signed).checked_add(seconds("X-Amz-Expires")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_endpoint_is_not_a_bucket() {
        assert_eq!(
            bucket_in_host("s3.localhost.localstack.cloud:4566", &[]),
            None
        );
        assert_eq!(
            bucket_in_host("scans.s3.localhost.localstack.cloud", &[]),
            Some("scans")
        );
        assert_eq!(bucket_in_host("scans.localhost:9000", &[]), Some("scans"));
    }
}
