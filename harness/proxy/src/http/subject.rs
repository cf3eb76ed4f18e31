//! Correlates HTTP requests with messages by the IDs in their bodies, headers and paths.

use rehearsal_core::ids::DependencyName;
use rehearsal_core::shape::Asked;
use rehearsal_core::timeless::timeless;
use rehearsal_core::url::match_path;
use rehearsal_manifest::{
    CapturePlace, Dependency, Manifest, Pattern, Place, Recognise, Stage, Submit,
};

use super::{HttpReply, HttpRequest, ReplyBody, Route, job_in_reply};
use crate::call::{Concerns, IdCandidate, Reply, Subject, Wire};
use crate::http::lookup;

impl Concerns for HttpRequest {
    fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate> {
        let Some(Recognise::Places(places)) = manifest.messages.recognise.get(dependency) else {
            return Vec::new();
        };
        let found = |place| at_place(manifest, dependency, place, self);
        places
            .iter()
            .flat_map(found)
            .map(IdCandidate::Exact)
            .collect()
    }

    fn matches(&self, _wire: Wire<'_>, pattern: &Pattern) -> bool {
        let Pattern::Request { method, path } = pattern else {
            return false;
        };
        (method == "*" || method.eq_ignore_ascii_case(&self.method))
            && match_path(path, &self.path).is_some()
    }

    fn subjects(&self, wire: Wire<'_>, stage: &Stage) -> Vec<Subject> {
        let captured = stage
            .capture
            .iter()
            .filter_map(|(name, place)| match place {
                CapturePlace::Place(place) => {
                    let found = at_place(wire.manifest, wire.dependency, place, self);
                    Some((name.clone(), found.into_iter().next()?))
                }
                CapturePlace::Bind(_) | CapturePlace::Column(_) => None,
            });
        vec![Subject {
            ids: self.ids(wire.manifest, wire.dependency),
            captured: captured.collect(),
            settles: settles(self).map(Into::into),
            ..Subject::default()
        }]
    }

    fn is_submission(&self, manifest: &Manifest, dependency: &DependencyName) -> bool {
        matches!(&manifest.messages.submit, Submit::Request(submit)
            if dependency.as_str() == submit.role.as_str()
                && self.method.eq_ignore_ascii_case(&submit.method))
    }

    fn submitted_job(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Option<String> {
        let Submit::Request(submit) = &manifest.messages.submit else {
            return None;
        };
        let reply = reply.get::<HttpReply>()?;
        if !self.is_submission(manifest, dependency) || !(200..300).contains(&reply.status) {
            return None;
        }
        let (path, headers) = (self.path.clone(), reply.headers.clone());
        job_in_reply(&submit.job, path, headers, reply.body.clone())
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

    fn asked(&self, wire: Wire<'_>) -> Asked {
        Asked::Request {
            method: self.method.to_ascii_uppercase(),
            path: wire.manifest.path_shape(wire.dependency, &self.path),
        }
    }
}

/// Returns the state that an idempotent request leaves its resource in. `PUT` and `DELETE` are
/// idempotent (RFC 9110, 9.2.2).
fn settles(request: &HttpRequest) -> Option<String> {
    let HttpRequest {
        method, path, body, ..
    } = request;
    let is_so = !request.is_cut && matches!(method.as_str(), "PUT" | "DELETE");
    let query = request.query.as_deref().unwrap_or_default();
    let body = String::from_utf8_lossy(body);
    is_so.then(|| format!("{method} {path}?{query} {}", timeless(&body)))
}

/// Evaluates a selector, using the dependency's routes to resolve path segment names.
fn at_place(
    manifest: &Manifest,
    dependency: &DependencyName,
    place: &Place,
    request: &HttpRequest,
) -> Vec<String> {
    let known = manifest.dependencies.get(dependency);
    let routes = known.map(Dependency::routes).unwrap_or_default();
    let paths = routes.iter().map(|route| route.path.as_str());
    lookup(place, request, paths)
}
