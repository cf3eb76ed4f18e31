//! The S3 proxy. A call is one request, named by its action and bucket.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use rehearsal_core::call::Payload;
use rehearsal_core::catalog::Catalog;
use rehearsal_core::footprint::Footprint;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::{Facts, Signature};
use rehearsal_manifest::protocol::s3::{S3, find_error};
use rehearsal_manifest::{Manifest, Pattern, Stage};
use rehearsal_proxy::call::{
    CallContext, Correlate, IdCandidate, ProtocolRequest, ProtocolResponse, Subject,
};
use rehearsal_proxy::http::connection;
use rehearsal_proxy::http::dialect::{Dialect, Rejection};
use rehearsal_proxy::http::message::{RequestMessage, ResponseMessage};
use rehearsal_proxy::intercept::{Call, Proxy, ProxyContext, Reply, Request};
use rehearsal_proxy::protocol::INJECTED_ERROR_TEXT;

use crate::chunked::Decoder;
use crate::operation::{Action, Operation};
use crate::xml;

/// How much of a body is searched for IDs and kept in the history.
const MAX_RECORDED_LEN: usize = 16 << 10;
const XML: &str = "application/xml";

/// `buckets` are those of the manifest.
pub(crate) async fn open(context: ProxyContext, buckets: Arc<[String]>) -> io::Result<Proxy> {
    Proxy::open(context, move |client, connection| {
        let dialect = S3Dialect {
            context: connection.proxy.clone(),
            buckets: Arc::clone(&buckets),
        };
        connection::serve(client, connection, dialect)
    })
    .await
}

struct S3Dialect {
    context: ProxyContext,
    buckets: Arc<[String]>,
}

/// A request without its signatures, so that none can reach a report.
#[derive(Clone, Debug)]
struct S3Request {
    operation: Operation,
    /// The start of the decoded body.
    body: Bytes,
    /// The metadata and the source of a copy.
    other_texts: Vec<String>,
    invocation_id: Option<String>,
}

#[derive(Clone, Debug)]
struct S3Reply {
    status: u16,
    /// The code of an error. The reply to `HEAD` has none.
    error: Option<String>,
}

impl Dialect for S3Dialect {
    fn may_stream(&self) -> bool {
        true
    }

    fn parse_request(&self, message: &mut RequestMessage) -> Result<Request, Rejection> {
        let header = |name| message.headers.get(name);
        let operation = Operation::parse(&message.method, &message.target, header, &self.buckets)
            .map_err(|action| {
            let reason =
                format!("the S3 action {action} is not supported (docs/reference/stores.md)");
            self.context.report_refusal(&reason);
            Rejection {
                response: Box::new(ResponseMessage::new(
                    501,
                    XML,
                    xml::error("NotImplemented", &reason),
                )),
                reason,
            }
        })?;
        let start = &message.body[..message.body.len().min(MAX_RECORDED_LEN)];
        let body = Decoder::new(header("x-amz-content-sha256"))
            .decode(start)
            .unwrap_or_default()
            .concat()
            .into();
        let headers = message.headers.to_strings().into_iter();
        let others = headers
            .chain(operation.signed_headers.clone())
            .filter(|(name, _)| name.starts_with("x-amz-meta-") || name == "x-amz-copy-source");
        let other_texts = others.map(|header| header.1).collect();
        let invocation_id = header("amz-sdk-invocation-id").map(str::to_owned);
        Ok(Request::new(S3Request {
            operation,
            body,
            other_texts,
            invocation_id,
        }))
    }

    fn parse_reply(&self, _: &Call, message: &mut ResponseMessage) -> Reply {
        let error = (message.status >= 400)
            .then(|| xml::texts(&String::from_utf8_lossy(&message.body), "Code").pop());
        Reply::new(S3Reply {
            status: message.status,
            error: error.flatten(),
        })
    }

    fn encode_reply(&self, reply: &Reply) -> Option<ResponseMessage> {
        let S3Reply { status, error } = reply.get()?;
        let body = error
            .as_ref()
            .map(|code| xml::error(code, INJECTED_ERROR_TEXT));
        Some(ResponseMessage::new(*status, XML, body.unwrap_or_default()))
    }

    /// No fault of this protocol changes a body.
    fn with_body(&self, request: &Request, _: &Bytes) -> Request {
        request.clone()
    }
}

impl Correlate for S3Request {
    fn ids(&self, _: &Manifest, _: &DependencyName) -> Vec<IdCandidate> {
        self.searchable_texts()
            .iter()
            .filter_map(|text| IdCandidate::searched(text))
            .collect()
    }

    fn normalize(&self, _: CallContext<'_>) -> Signature {
        let Operation { action, bucket, .. } = &self.operation;
        Signature::Action {
            action: action.to_string(),
            queue: Some(bucket.clone()).filter(|bucket| !bucket.is_empty()),
        }
    }

    fn examine(&self, _: &Signature, _: &Catalog) -> Facts {
        let bucket = Some(self.operation.bucket.clone()).filter(|bucket| !bucket.is_empty());
        if self.operation.is_write() {
            Footprint::writing(bucket).into()
        } else {
            Footprint::reading(bucket).into()
        }
    }

    fn matches(&self, _: CallContext<'_>, pattern: &Pattern) -> bool {
        matches!(pattern, Pattern::Object { action, key } if *action == self.operation.action.to_string()
            && key.as_ref().is_none_or(|key| key.matches(&self.operation.path()).is_some()))
    }

    fn stage_subjects(&self, context: CallContext<'_>, _: &Stage) -> Vec<Subject> {
        // Writing an object again replaces it, so that is not a second effect.
        let state = format!("{} {}", self.operation.action, self.operation.path());
        vec![Subject {
            ids: self.ids(context.manifest, context.dependency),
            idempotent_state: Some(state.into()),
            ..Subject::default()
        }]
    }

    fn stage_hit_after(
        &self,
        context: CallContext<'_>,
        stage: &Stage,
        pattern: &Pattern,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        (reply.is_success() && self.matches(context, pattern))
            .then(|| self.stage_subjects(context, stage))
    }
}

impl ProtocolRequest for S3Request {
    fn describe(&self) -> String {
        format!(
            "{} {}",
            self.operation.action,
            self.operation.path().trim_end_matches('/')
        )
    }

    fn actions(&self) -> Vec<String> {
        vec![self.operation.action.to_string()]
    }

    fn payload(&self) -> Payload {
        Payload {
            statements: None,
            content: self.body.to_vec(),
        }
    }

    fn matches_filter(&self, filter: &str) -> bool {
        let Operation { action, bucket, .. } = &self.operation;
        filter == action.to_string() || filter == format!("{action} {bucket}")
    }

    fn error_reply(&self, code: &str) -> Result<Reply, String> {
        let (code, mut status) =
            find_error(code).ok_or_else(|| format!("unknown S3 error `{code}`"))?;
        // AWS has already sent the status when one of these long actions fails.
        if code == "InternalError"
            && [Action::CompleteMultipartUpload, Action::CopyObject]
                .contains(&self.operation.action)
        {
            status = 200;
        }
        Ok(Reply::new(S3Reply {
            status,
            error: Some(code.to_owned()),
        }))
    }

    fn searchable_texts(&self) -> Vec<Bytes> {
        let names = [&self.operation.key, self.operation.argument("prefix")]
            .into_iter()
            .chain(self.other_texts.iter().map(String::as_str));
        names
            .map(|name| name.to_owned().into())
            .chain([self.body.clone()])
            .collect()
    }

    fn invocation_id(&self) -> Option<&str> {
        self.invocation_id.as_deref()
    }

    fn check_repeatable(&self) -> Result<(), &'static str> {
        S3.check_duplication(None).map_err(|error| error.reason)
    }
}

impl ProtocolResponse for S3Reply {
    fn describe(&self) -> String {
        self.error.as_ref().map_or_else(
            || self.status.to_string(),
            |code| format!("{} {code}", self.status),
        )
    }

    fn status(&self) -> Option<u16> {
        Some(self.status)
    }

    fn is_success(&self) -> bool {
        self.status < 400 && self.error.is_none()
    }

    fn wrote(&self, request: &Request) -> bool {
        self.is_success()
            && request
                .get::<S3Request>()
                .is_some_and(|request| request.operation.is_write())
    }
}
