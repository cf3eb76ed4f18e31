//! Correlates HTTP requests with messages by the IDs in their bodies, headers and paths.

use rehearsal_core::catalog::Catalog;
use rehearsal_core::footprint::Footprint;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::{Facts, Signature};
use rehearsal_core::timestamps::mask_timestamps;
use rehearsal_core::url::match_path;
use rehearsal_manifest::{
    CaptureSource, CorrelationRule, Dependency, Manifest, Pattern, Selector, Stage, Submit,
    SubmitRequest,
};

use super::{HttpReply, HttpRequest, ReplyBody, Route, job_in_reply};
use crate::call::{CallContext, Correlate, IdCandidate, Reply, Subject};
use crate::http::lookup;

impl Correlate for HttpRequest {
    fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate> {
        if manifest.correlates_automatically(dependency) {
            return self.searched_ids();
        }
        let Some(CorrelationRule::Selectors(selectors)) =
            manifest.messages.correlate.get(dependency)
        else {
            return Vec::new();
        };
        let found = |selector| select(manifest, dependency, selector, self);
        selectors
            .iter()
            .flat_map(found)
            .map(IdCandidate::Exact)
            .collect()
    }

    fn matches(&self, _context: CallContext<'_>, pattern: &Pattern) -> bool {
        let Pattern::Request { method, path } = pattern else {
            return false;
        };
        (method == "*" || method.eq_ignore_ascii_case(&self.method))
            && match_path(path, &self.path).is_some()
    }

    fn stage_subjects(&self, context: CallContext<'_>, stage: &Stage) -> Vec<Subject> {
        let captured = stage
            .capture
            .iter()
            .filter_map(|(name, selector)| match selector {
                CaptureSource::Selector(selector) => {
                    let found = select(context.manifest, context.dependency, selector, self);
                    Some((name.clone(), found.into_iter().next()?))
                }
                CaptureSource::Bind(_) | CaptureSource::Column(_) => None,
            });
        vec![Subject {
            ids: self.ids(context.manifest, context.dependency),
            captured: captured.collect(),
            idempotent_state: idempotent_state(self).map(Into::into),
            ..Subject::default()
        }]
    }

    fn is_submission(&self, manifest: &Manifest, dependency: &DependencyName) -> bool {
        submissions(manifest, dependency, &self.method)
            .next()
            .is_some()
    }

    fn submitted_job(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Option<String> {
        let reply = reply.get::<HttpReply>()?;
        if !(200..300).contains(&reply.status) {
            return None;
        }
        submissions(manifest, dependency, &self.method).find_map(|submit| {
            let path = self.path.clone();
            let headers = reply.headers.clone();
            job_in_reply(submit.job.as_ref()?, path, headers, reply.body.clone())
        })
    }

    fn requested_job(&self, manifest: &Manifest, dependency: &DependencyName) -> Option<String> {
        let service = manifest.dependencies.get(dependency)?;
        let serves = |route: &&Route| {
            let replies = &mut route.replies.iter();
            replies.any(|reply| matches!(reply.body, ReplyBody::Message))
                && (route.method == "*" || route.method == self.method)
        };
        let mut routes = service.routes().iter().filter(serves);
        routes.find_map(|route| {
            let captures = match_path(&route.path, &self.path)?;
            let paths = [route.path.as_str()];
            let found = route.job.as_ref();
            let found = found.and_then(|job| lookup(job, self, paths).into_iter().next());
            found.or_else(|| captures.get("job").map(str::to_owned))
        })
    }

    fn normalize(&self, context: CallContext<'_>) -> Signature {
        Signature::Request {
            method: self.method.to_ascii_uppercase(),
            path: context
                .manifest
                .normalize_path(context.dependency, &self.path),
        }
    }

    fn examine(&self, signature: &Signature, _: &Catalog) -> Facts {
        let Signature::Request { method, path } = signature else {
            return Footprint::Unknown.into();
        };
        if rehearsal_manifest::protocol::http::is_read_only(method) {
            Footprint::reading([path.clone()]).into()
        } else {
            Footprint::writing([path.clone()]).into()
        }
    }
}

/// Returns a description of the resource's state after the request, if the request is idempotent.
/// `PUT` and `DELETE` are idempotent (RFC 9110, 9.2.2).
fn idempotent_state(request: &HttpRequest) -> Option<String> {
    let HttpRequest {
        method, path, body, ..
    } = request;
    let is_idempotent = !request.is_truncated && matches!(method.as_str(), "PUT" | "DELETE");
    let query = request.query.as_deref().unwrap_or_default();
    let body = String::from_utf8_lossy(body);
    is_idempotent.then(|| format!("{method} {path}?{query} {}", mask_timestamps(&body)))
}

/// Evaluates a selector, using the dependency's routes to locate path parameters.
fn select(
    manifest: &Manifest,
    dependency: &DependencyName,
    selector: &Selector,
    request: &HttpRequest,
) -> Vec<String> {
    let declared = manifest.dependencies.get(dependency);
    let routes = declared.map_or_default(Dependency::routes);
    let paths = routes.iter().map(|route| route.path.as_str());
    lookup(selector, request, paths)
}

/// Returns the ways to submit a message that send a request with `method` to `dependency`.
fn submissions<'m>(
    manifest: &'m Manifest,
    dependency: &DependencyName,
    method: &str,
) -> impl Iterator<Item = &'m SubmitRequest> {
    manifest
        .messages
        .submits()
        .filter_map(move |submit| match submit {
            Submit::Request(it)
                if dependency.as_str() == it.role.as_str()
                    && method.eq_ignore_ascii_case(&it.method) =>
            {
                Some(it)
            }
            _ => None,
        })
}
