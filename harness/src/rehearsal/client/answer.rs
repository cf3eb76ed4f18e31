//! Submissions and their answers: which call is one, and which job it is told.

use bytes::Bytes;

use super::{ClientAnswer, innermost};
use crate::manifest::{Manifest, Place, Submit};
use crate::protocol::http::{HeaderList, HttpReply, HttpRequest, lookup};
use crate::tap::{Call, Reply};

pub(super) async fn understood(
    job: &Place,
    path: String,
    answer: reqwest::Response,
) -> ClientAnswer {
    let status = answer.status();
    let headers: Vec<(String, String)> = answer
        .headers()
        .iter()
        .filter_map(|(name, value)| {
            Some((name.as_str().to_owned(), value.to_str().ok()?.to_owned()))
        })
        .collect();
    let body = match answer.bytes().await {
        Ok(body) => body,
        Err(error) => return ClientAnswer::none(innermost(&error)),
    };
    let said = String::from_utf8_lossy(&body).into_owned();
    let job = status
        .is_success()
        .then(|| answered_job(job, path, headers.into(), body))
        .flatten();
    let said = match &job {
        None if status.is_success() => {
            format!("{status} without a job id where `messages.submit.job` says: {said}")
        }
        _ => format!("{status}: {said}"),
    };
    ClientAnswer {
        status: Some(status.as_u16()),
        job,
        said,
    }
}

/// The job in an answer, which has the same places as a request: a body and headers.
fn answered_job(job: &Place, path: String, headers: HeaderList, body: Bytes) -> Option<String> {
    let as_request = HttpRequest {
        method: String::new(),
        path,
        query: None,
        headers,
        body,
        is_cut: false,
    };
    let found = lookup(job, &as_request, std::iter::empty::<&str>());
    found.into_iter().next()
}

/// The job that a reply to a submission tells its client.
pub(in crate::rehearsal) fn told_job(
    manifest: &Manifest,
    call: &Call,
    reply: &Reply,
) -> Option<String> {
    let (Submit::Request(submit), Some(request), Some(reply)) = (
        &manifest.messages.submit,
        call.request.get::<HttpRequest>(),
        reply.get::<HttpReply>(),
    ) else {
        return None;
    };
    let told = is_submission(manifest, call) && (200..300).contains(&reply.status);
    told.then(|| {
        let (path, headers) = (request.path.clone(), reply.headers.clone());
        answered_job(&submit.job, path, headers, reply.body.clone())
    })
    .flatten()
}

/// Whether a call of the client submits a message.
pub(in crate::rehearsal) fn is_submission(manifest: &Manifest, call: &Call) -> bool {
    let Submit::Request(submit) = &manifest.messages.submit else {
        return false;
    };
    let Some(request) = call.request.get::<HttpRequest>() else {
        return false;
    };
    call.dependency.as_str() == submit.role.as_str()
        && request.method.eq_ignore_ascii_case(&submit.method)
}
