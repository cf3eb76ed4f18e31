//! Whom requests concern: ids in their bodies, headers and paths.

use rehearsal_core::ids::DependencyName;
use rehearsal_core::shape::Asked;
use rehearsal_core::timeless::timeless;
use rehearsal_core::url::match_path;
use rehearsal_manifest::{CapturePlace, Dependency, Manifest, Pattern, Place, Recognise, Stage};

use super::HttpRequest;
use crate::call::{Concerns, IdCandidate, Subject, Wire};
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

    fn asked(&self, wire: Wire<'_>) -> Asked {
        Asked::Request {
            method: self.method.to_ascii_uppercase(),
            path: wire.manifest.path_shape(wire.dependency, &self.path),
        }
    }
}

/// What a request makes of a resource, whatever that was before: PUT and DELETE are idempotent
/// (RFC 9110, 9.2.2).
fn settles(request: &HttpRequest) -> Option<String> {
    let HttpRequest {
        method, path, body, ..
    } = request;
    let is_so = !request.is_cut && matches!(method.as_str(), "PUT" | "DELETE");
    let query = request.query.as_deref().unwrap_or_default();
    let body = String::from_utf8_lossy(body);
    is_so.then(|| format!("{method} {path}?{query} {}", timeless(&body)))
}

/// A path segment is named by the routes of the dependency.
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
