//! Proposes routes for the requests that a stub cannot answer yet.

use std::collections::BTreeMap;

use rehearsal_core::ids::DependencyName;
use rehearsal_core::url::{decode, match_path};
use rehearsal_engine::rehearsal::search;
use rehearsal_engine::rehearsal::search::IdMatch;
use rehearsal_manifest::protocol::http::HttpConfig;
use rehearsal_manifest::{Manifest, Provide};
use rehearsal_proxy::http;
use rehearsal_proxy::http::HttpRequest;

use super::names::yaml_string;
use super::observed::ObservedRun;

/// Returns the missing routes of each stub, as YAML list items.
pub(super) fn missing(
    manifest: &Manifest,
    runs: &[ObservedRun],
) -> BTreeMap<DependencyName, Vec<String>> {
    let mut missing: BTreeMap<DependencyName, Vec<String>> = BTreeMap::new();
    for (name, dependency) in &manifest.dependencies {
        let (Some(HttpConfig { routes }), Provide::Stub) =
            (dependency.config.get(), &dependency.provide)
        else {
            continue;
        };
        let mut requests: BTreeMap<(String, String), Requests> = BTreeMap::new();
        for run in runs {
            for recorded in run.calls_to(name) {
                let Some(request) = recorded.call.request.get::<HttpRequest>() else {
                    continue;
                };
                let known = routes.iter().any(|route| {
                    (route.method == "*" || route.method.eq_ignore_ascii_case(&request.method))
                        && match_path(&route.path, &request.path).is_some()
                });
                if known || ObservedRun::role(recorded).is_none() {
                    continue;
                }
                let path = pattern(run, &request.path);
                let method = request.method.to_ascii_uppercase();
                let requests = requests.entry((method, path)).or_default();
                requests.id_matches.extend(run.ids_in_request(request));
                requests.keys.push(idempotency_header(request));
            }
        }
        let elements = requests
            .into_iter()
            .map(|((method, path), requests)| route_yaml(&method, &path, requests));
        let elements: Vec<String> = elements.collect();
        if !elements.is_empty() {
            missing.insert(name.clone(), elements);
        }
    }
    missing
}

/// The observed requests for one method and path pattern.
#[derive(Default)]
struct Requests {
    id_matches: Vec<IdMatch>,
    /// The name of each request's idempotency header, if it has one.
    keys: Vec<Option<String>>,
}

/// Replaces the IDs in a path with placeholders: `{message}` for a message name, or `{job}` for an
/// ID that the system assigned.
fn pattern(run: &ObservedRun, path: &str) -> String {
    let segments = path.split('/').map(|segment| {
        let text = decode(segment);
        match run.known_ids.get(&text) {
            Some(message) if text == message.as_str() => "{message}".to_owned(),
            Some(_) => "{job}".to_owned(),
            None => segment.to_owned(),
        }
    });
    segments.collect::<Vec<_>>().join("/")
}

fn route_yaml(method: &str, path: &str, requests: Requests) -> String {
    let mut parts = vec![format!("on: {}", request_yaml(method, path))];
    let has_id_in_path = path.contains("{job}") || path.contains("{message}");
    let is_read_only = http::is_read_only(method);
    if !is_read_only {
        parts.push("write: true".to_owned());
        let all = requests
            .keys
            .iter()
            .cloned()
            .collect::<Option<Vec<String>>>();
        let key = all.and_then(|keys| keys.into_iter().next());
        let job = search::rank(requests.id_matches)
            .into_iter()
            .find(|id_match| id_match.exact);
        if let (false, Some(job)) = (has_id_in_path, job) {
            parts.push(format!("job: {}", job.selector));
        }
        if let Some(header) = key {
            parts.push(format!("idempotency: {{ header: {header} }}"));
        }
    }
    let reply = match method {
        "POST" => "{ status: 201, body: { text: \"{}\" } }",
        "DELETE" => "{ status: 204 }",
        _ if path.contains("{message}") => "{ status: 200, body: message }",
        _ => "{ status: 200, body: { text: \"{}\" } }",
    };
    parts.push(format!("reply: {reply}"));
    format!("{{ {} }}", parts.join(", "))
}

/// Returns the name of the request's idempotency header. The header's value does not have to be a
/// known ID, because the system may generate its own idempotency keys.
fn idempotency_header(request: &HttpRequest) -> Option<String> {
    let mut names = request.headers.iter().map(|(name, _)| name);
    names
        .find(|name| name.to_ascii_lowercase().contains("idempotency"))
        .map(|name| name.to_ascii_lowercase())
}

fn request_yaml(method: &str, path: &str) -> String {
    yaml_string(&format!("{method} {path}"))
}
