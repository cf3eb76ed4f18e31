//! Recognizes a request for another AWS service.
//!
//! An emulator such as `localstack` serves all services on one port, so an application that is set up
//! for it sends them all here. Such a request must fail with the name of its service.

use std::fmt;

use serde_json::json;
use url::form_urlencoded;

/// The parts of an HTTP request that can tell its service.
#[derive(Clone, Copy)]
pub struct RequestParts<'a> {
    /// The path and the query.
    pub target: &'a str,
    /// Returns the value of the header with this lowercase name.
    pub header: &'a dyn Fn(&'static str) -> Option<&'a str>,
    pub body: &'a [u8],
}

/// An AWS service other than SQS. It is displayed as the error for its requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherService {
    name: String,
    format: ErrorFormat,
}

/// An SDK shows the message of an error only if that has the format of its protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ErrorFormat {
    Json,
    Query,
    S3,
}

/// The services of the query protocol that accept requests without a signature, by API version.
const API_VERSIONS: [(&str, &str); 2] = [("2010-03-31", "sns"), ("2011-06-15", "sts")];
const ERROR_CODE: &str = "UnsupportedService";

impl OtherService {
    /// Returns `None` for a request to SQS, and for one that shows no service.
    pub fn of(request: RequestParts<'_>) -> Option<Self> {
        let header = |name| (request.header)(name).unwrap_or_default();
        let (path, query) = (request.target.split_once('?')).unwrap_or((request.target, ""));
        let is_form = header("content-type").starts_with("application/x-www-form-urlencoded");
        let parameter = |name: &str| {
            let form = if is_form { request.body } else { &[] };
            let pairs = form_urlencoded::parse(query.as_bytes());
            let mut pairs = pairs.chain(form_urlencoded::parse(form));
            pairs.find_map(|(key, value)| (key == name).then(|| value.into_owned()))
        };
        let operation = header("x-amz-target");
        if operation.starts_with("AmazonSQS.") {
            return None;
        }
        let is_query = parameter("Action").is_some();
        let credential = parameter("X-Amz-Credential").unwrap_or_default();
        let signed = [header("authorization"), &credential];
        let name = if let Some(service) = signed.into_iter().find_map(signed_service) {
            service
        } else if !operation.is_empty() {
            // For example, `DynamoDB_20120810.GetItem`.
            operation.rsplit_once('.')?.0.split('_').next()?
        } else if is_query {
            let version = parameter("Version")?;
            API_VERSIONS.iter().find(|known| known.0 == version)?.1
        } else {
            // S3 also has signatures of version 2, uploads from a browser's form and public objects.
            let is_s3 = header("authorization").starts_with("AWS ")
                || parameter("AWSAccessKeyId").is_some()
                || header("content-type").starts_with("multipart/form-data")
                || header("host").split('.').any(|label| label == "s3")
                || parameter("list-type").is_some()
                || names_object(path);
            is_s3.then_some("s3")?
        };
        let name = display_name(name).filter(|name| name != "SQS")?;
        let format = match (name.as_str(), is_query) {
            ("S3", _) => ErrorFormat::S3,
            (_, true) => ErrorFormat::Query,
            (_, false) => ErrorFormat::Json,
        };
        Some(Self { name, format })
    }

    /// Returns the name, such as `S3` or `DynamoDB`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the media type and the body of the error. Send it with the status 400, which SDKs
    /// neither retry nor take for a missing object.
    pub fn error(&self) -> (&'static str, String) {
        let error = format!("<Error><Code>{ERROR_CODE}</Code><Message>{self}</Message></Error>");
        match self.format {
            ErrorFormat::S3 => ("application/xml", error),
            ErrorFormat::Query => (
                "text/xml",
                format!("<ErrorResponse>{error}</ErrorResponse>"),
            ),
            ErrorFormat::Json => (
                "application/x-amz-json-1.0",
                json!({ "__type": ERROR_CODE, "message": self.to_string() }).to_string(),
            ),
        }
    }
}

impl fmt::Display for OtherService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the request is for {}, but this address has no dependency for it",
            self.name
        )
    }
}

/// Returns whether `path` is a health check, such as `/health` or `/_localstack/health`.
pub(crate) fn is_health_check(path: &str) -> bool {
    let segments = Vec::from_iter(path.split('/').filter(|segment| !segment.is_empty()));
    matches!(
        segments[..],
        [] | ["health" | "healthz" | "healthcheck" | "moto-api", ..] | ["_localstack", "health"]
    )
}

/// Returns whether `path` has the form `/BUCKET/KEY`.
fn names_object(path: &str) -> bool {
    let Some((first, key)) = path.trim_start_matches('/').split_once('/') else {
        return false;
    };
    // The URL of a queue starts with an account or with `queue`, and an emulator's own paths with `_`.
    let is_bucket = !first.starts_with('_')
        && first != "queue"
        && !first.bytes().all(|byte| byte.is_ascii_digit());
    is_bucket && !key.is_empty() && !is_health_check(path)
}

/// Reads the service from a scope such as `KEY/20270101/us-east-1/s3/aws4_request`.
fn signed_service(credential: &str) -> Option<&str> {
    credential.split_once("/aws4_request")?.0.rsplit('/').next()
}

/// Returns `None` unless `name` is plain enough to put into XML and onto a terminal.
fn display_name(name: &str) -> Option<String> {
    const MAX_LEN: usize = 64;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
    if name.is_empty() || name.len() > MAX_LEN || !name.bytes().all(is_plain) {
        return None;
    }
    Some(match name {
        "dynamodb" => "DynamoDB".to_owned(),
        "events" => "EventBridge".to_owned(),
        "secretsmanager" => "Secrets Manager".to_owned(),
        _ if name.len() <= 3 => name.to_ascii_uppercase(),
        _ => name[..1].to_ascii_uppercase() + &name[1..],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");

    fn service(target: &str, headers: &[(&str, &str)], body: &str) -> Option<OtherService> {
        let header = |name: &str| Some(headers.iter().find(|header| header.0 == name)?.1);
        OtherService::of(RequestParts {
            target,
            header: &header,
            body: body.as_bytes(),
        })
    }

    fn signature(scope: &str) -> String {
        format!("AWS4-HMAC-SHA256 Credential=a/b/20270101/{scope}/aws4_request, Signature=1")
    }

    #[test]
    fn names_the_service_of_a_signature() {
        use ErrorFormat::{Json, Query, S3};
        for (scope, body, name, format) in [
            ("us-east-1/s3", "", "S3", S3),
            // A signature of version 4a has no region.
            ("s3", "", "S3", S3),
            ("eu-west-1/sns", "Action=Publish", "SNS", Query),
            ("us-east-1/sts", "Action=GetCallerIdentity", "STS", Query),
            ("us-east-1/dynamodb", "{}", "DynamoDB", Json),
            ("us-east-1/lambda", "", "Lambda", Json),
        ] {
            let headers = [("authorization", &*signature(scope)), FORM];
            let found = service("/", &headers, body).unwrap();
            assert_eq!((found.name(), found.format), (name, format));
        }
    }

    #[test]
    fn names_the_service_of_a_presigned_or_unsigned_request() {
        let presigned = "/a?X-Amz-Credential=k%2F20270101%2Fus-east-1%2Fpolly%2Faws4_request";
        let sts = "Action=AssumeRoleWithWebIdentity&Version=2011-06-15";
        let dynamodb = ("x-amz-target", "DynamoDB_20120810.GetItem");
        for (target, header, body, name) in [
            (presigned, ("", ""), "", "Polly"),
            ("/a?AWSAccessKeyId=k&Signature=1", ("", ""), "", "S3"),
            ("/", ("authorization", "AWS k:1"), "", "S3"),
            ("/b", ("content-type", "multipart/form-data; b"), "", "S3"),
            ("/a", ("host", "b.s3.localhost:4566"), "", "S3"),
            ("/b?list-type=2", ("", ""), "", "S3"),
            ("/uploads/health", ("", ""), "", "S3"),
            ("/", FORM, sts, "STS"),
            ("/", dynamodb, "{}", "DynamoDB"),
        ] {
            let found = service(target, &[header], body);
            assert_eq!(found.unwrap().name(), name, "{target} {header:?}");
        }
    }

    #[test]
    fn leaves_requests_for_sqs_and_health_checks() {
        let sqs = signature("us-east-1/sqs");
        let markup = signature("us-east-1/<b>");
        for (target, header, body) in [
            ("/a/b", ("x-amz-target", "AmazonSQS.ListQueues"), "{}"),
            ("/a/b", ("authorization", &sqs), ""),
            ("/", ("authorization", &markup), ""),
            ("/", FORM, "Action=ListQueues&Version=2012-11-05"),
            ("/000000000000/jobs", ("", ""), ""),
            ("/", ("", ""), ""),
            ("/health/ready", ("", ""), ""),
            ("/_localstack/health", ("", ""), ""),
        ] {
            assert_eq!(service(target, &[header], body), None, "{target}");
        }
    }
}
