//! Proposes routes for the requests that a stub cannot answer yet.

use std::collections::BTreeMap;

use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::path::without_ids;
use rehearsal_core::redact::may_be_secret;
use rehearsal_core::url::{decode, match_path};
use rehearsal_manifest::protocol::http::HttpConfig;
use rehearsal_manifest::{Manifest, Provide};
use rehearsal_proxy::dependency::stub::is_for_sns;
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
        // For each method and path, the idempotency header of each request.
        let mut requests: BTreeMap<(String, String), Vec<Option<String>>> = BTreeMap::new();
        let mut has_sns = false;
        for run in runs {
            for recorded in run.calls_to(name) {
                let Some(request) = recorded.call.request.get::<HttpRequest>() else {
                    continue;
                };
                let known = routes.iter().any(|route| {
                    (route.method == "*" || route.method.eq_ignore_ascii_case(&request.method))
                        && match_path(&route.path, &request.path).is_some()
                });
                // A call without a role comes from the harness, not from the system.
                if known || ObservedRun::role(recorded).is_none() {
                    continue;
                }
                if is_for_sns(request) && request.path == "/" {
                    has_sns = true;
                    continue;
                }
                let path = pattern(run, &request.path);
                let method = request.method.to_ascii_uppercase();
                let headers = requests.entry((method, path)).or_default();
                headers.push(idempotency_header(request));
            }
        }
        let elements = requests
            .into_iter()
            .map(|((method, path), headers)| route_yaml(&method, &path, headers));
        // The stub knows the replies of SNS.
        let sns = has_sns.then(|| "{ on: POST / }".to_owned());
        let elements: Vec<String> = sns.into_iter().chain(elements).collect();
        if !elements.is_empty() {
            missing.insert(name.clone(), elements);
        }
    }
    missing
}

/// Replaces the IDs in a path with placeholders: `{message}` for a message name, `{job}` for a
/// known ID, and `*` for any other ID or a secret.
fn pattern(run: &ObservedRun, path: &str) -> String {
    let segments = path.split('/').map(|segment| {
        let text = decode(segment);
        match run.known_ids.get(&text) {
            Some(message) if text == message.as_str() => "{message}".to_owned(),
            Some(_) => "{job}".to_owned(),
            None if may_be_secret(&text) => "*".to_owned(),
            None => without_ids(segment, []).replace("{}", "*"),
        }
    });
    segments.collect::<Vec<_>>().join("/")
}

/// `headers` has the name of each request's idempotency header, if it has one.
fn route_yaml(method: &str, path: &str, headers: Vec<Option<String>>) -> String {
    let mut parts = vec![format!("on: {}", request_yaml(method, path))];
    // The route is idempotent only if every request has such a header.
    let headers: Option<Vec<String>> = headers.into_iter().collect();
    if let Some([header, ..]) = headers.as_deref()
        && !http::is_read_only(method)
    {
        parts.push(format!("idempotency: {{ header: {header} }}"));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_has_no_token() {
        rehearsal_core::redact::redactor().guess_variable("CHAT_TOKEN", "knownlowercase");
        let path = "/v1/hooks/xKqPzRtWvBnM/knownlowercase/bot12:ab/chat.postMessage";
        let route = pattern(&ObservedRun::default(), path);
        assert_eq!(route, "/v1/hooks/*/*/*/chat.postMessage");
    }
}
