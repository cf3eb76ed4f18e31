//! Routes an HTTP request to the SQS JSON protocol or to the admin API.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Body as _, Incoming};
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue};
use hyper::http::uri::PathAndQuery;
use hyper::{Method, Request, Response, StatusCode};
use uuid::Uuid;

use crate::action::{self, ActionResponse, Client};
use crate::admin;
use crate::api_error::{ApiError, ErrorCode};
use crate::callers::{self, CALLER};
use crate::context::{Probe, Shared};
use crate::json;
use crate::other_service::{OtherService, RequestParts, is_health_check};

/// The maximum request size. JSON escaping can make a 1 MiB message up to six times larger.
const MAX_REQUEST_LEN: usize = 8 << 20;

/// Handles one request. This never fails, because errors become HTTP responses.
pub(crate) async fn handle(
    shared: &Shared,
    probe: &Arc<Probe>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let path = head.uri.path().to_owned();
    let parameters = head.uri.query().unwrap_or_default().to_owned();
    let header = |name: &str| {
        head.headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    let target = header("x-amz-target").to_owned();
    let client = Client {
        base: base(head.headers.get(HOST), shared),
        probe: Arc::clone(probe),
    };
    let body = if body.size_hint().lower() > MAX_REQUEST_LEN as u64 {
        Err(too_large())
    } else {
        match Limited::new(body, MAX_REQUEST_LEN).collect().await {
            Ok(collected) => Ok(collected.to_bytes()),
            Err(error) if error.is::<http_body_util::LengthLimitError>() => Err(too_large()),
            Err(error) => Err(ApiError::new(
                ErrorCode::MalformedRequest,
                format!("Cannot read the request body: {error}"),
            )),
        }
    };
    if let Some(endpoint) = path.strip_prefix(admin::PREFIX) {
        let result = match body {
            Ok(body) => admin::handle(shared, &head.method, endpoint, &parameters, &body),
            Err(api_error) => Err(admin::AdminError::from(api_error)),
        };
        return Ok(admin_response(result));
    }
    let service = OtherService::of(RequestParts {
        target: head.uri.path_and_query().map_or("/", PathAndQuery::as_str),
        header: &|name| head.headers.get(name)?.to_str().ok(),
        body: body.as_deref().unwrap_or_default(),
    });
    if let Some(service) = service {
        let (media_type, error) = service.error();
        return Ok(respond(400, media_type, error.into_bytes()));
    }
    let port = (!callers::is_from_harness(&head.headers)).then_some(probe.port);
    let form = header("content-type").starts_with("application/x-www-form-urlencoded");
    if target.is_empty() && (form || parameters.contains("Action=")) {
        return Ok(reject_query_protocol());
    }
    if head.method == Method::GET && target.is_empty() && is_health_check(&path) {
        return Ok(about());
    }
    let result = match (body, target.strip_prefix("AmazonSQS.")) {
        (Ok(body), Some(action)) => {
            let action_future = action::perform(shared, &client, action, &body);
            CALLER.scope(port, action_future).await
        }
        (Err(api_error), _) => Err(api_error),
        (_, None) => Err(ApiError::new(
            ErrorCode::InvalidAction,
            "The request does not specify an action. Send X-Amz-Target: AmazonSQS.<Action> with \
             a JSON body.",
        )),
    };
    Ok(json_response(result))
}

/// Returns the scheme and host for queue URLs. Uses the `Host` header, so a proxied client keeps
/// using its proxy.
fn base(host: Option<&HeaderValue>, shared: &Shared) -> String {
    match host.and_then(|host| host.to_str().ok()) {
        Some(host) if !host.is_empty() => format!("http://{host}"),
        _ => format!("http://{}", shared.address),
    }
}

fn too_large() -> ApiError {
    ApiError::new(
        ErrorCode::RequestTooLarge,
        format!("The request exceeds the limit of {MAX_REQUEST_LEN} bytes."),
    )
}

fn json_response(result: Result<ActionResponse, ApiError>) -> Response<Full<Bytes>> {
    let id = Uuid::new_v4();
    let mut deletions = None;
    let (status, body, query_error) = match result {
        Ok(output) => {
            deletions = output.deletions;
            (200, output.body, None)
        }
        Err(api_error) => (
            api_error.code.status(),
            json::error(&api_error),
            Some(format!(
                "{};{}",
                api_error.code.query_code(),
                api_error.code.fault_type()
            )),
        ),
    };
    let mut response = respond(status, "application/x-amz-json-1.0", body);
    insert(&mut response, "x-amzn-requestid", &id.to_string());
    if let Some(query_error) = query_error {
        insert(&mut response, "x-amzn-query-error", &query_error);
    }
    if let Some(deletions) = deletions {
        insert(&mut response, admin::DELETIONS, &deletions);
    }
    response
}

/// Rejects a request in the legacy query protocol. The error is XML, because a client of that
/// protocol cannot show the message of a JSON error.
fn reject_query_protocol() -> Response<Full<Bytes>> {
    let body = "<?xml version=\"1.0\"?>\n<ErrorResponse><Error><Type>Sender</Type>\
                <Code>UnsupportedOperation</Code><Message>this server only supports the SQS JSON \
                protocol; use an SDK from 2024 or later</Message></Error></ErrorResponse>\n";
    respond(400, "text/xml", body.into())
}

fn admin_response(result: Result<Vec<u8>, admin::AdminError>) -> Response<Full<Bytes>> {
    match result {
        Ok(body) => respond(200, "application/json", body),
        Err(error) => respond(error.status, "application/json", error.body()),
    }
}

fn about() -> Response<Full<Bytes>> {
    let text = format!(
        "rehearsal queue server {}\nSQS queues for testing. Do not use in production.\nUse this address as the endpoint of any AWS SDK, with any region and credentials.\nAdmin API: {}\n",
        env!("CARGO_PKG_VERSION"),
        admin::PREFIX
    );
    respond(200, "text/plain; charset=utf-8", text.into_bytes())
}

fn respond(status: u16, content_type: &'static str, body: Vec<u8>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(body));
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn insert(response: &mut Response<Full<Bytes>>, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}
