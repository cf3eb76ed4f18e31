//! Recognizes submissions and reads the job ID from their replies.

use bytes::Bytes;
use rehearsal_manifest::{Manifest, Place, Submit};
use rehearsal_proxy::http::{HeaderList, HttpReply, HttpRequest, lookup};
use rehearsal_proxy::tap::{Call, Reply};

/// Finds the job ID in the body or the headers of a reply.
pub(super) fn answered_job(
    job: &Place,
    path: String,
    headers: HeaderList,
    body: Bytes,
) -> Option<String> {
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

/// Returns the job ID in the reply to a submission.
pub(super) fn told_job(manifest: &Manifest, call: &Call, reply: &Reply) -> Option<String> {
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
pub(super) fn is_submission(manifest: &Manifest, call: &Call) -> bool {
    let Submit::Request(submit) = &manifest.messages.submit else {
        return false;
    };
    let Some(request) = call.request.get::<HttpRequest>() else {
        return false;
    };
    call.dependency.as_str() == submit.role.as_str()
        && request.method.eq_ignore_ascii_case(&submit.method)
}
