//! Evaluates manifest selectors against HTTP requests.

use bytes::Bytes;
use rehearsal_core::url::match_path;
use rehearsal_manifest::Selector;
use rehearsal_manifest::lookup::decoding;

use super::{HeaderList, HttpRequest};

/// Returns the value of the first header called `name`. `name` must be in lower case.
pub fn lookup_header<'a>(headers: &'a [(String, String)], name: &str) -> Option<&'a str> {
    headers
        .iter()
        .find(|(key, _)| key == name)
        .map(|(_, value)| value.as_str())
}

/// Returns the values that a selector finds in a request. If the selector finds a list, each
/// element is returned as a separate value.
///
/// A [`Selector::Path`] holds either a whole pattern, such as `/files/{job}`, or the name of one
/// path parameter, such as `message`. A name is looked up in `patterns`, which are usually the
/// dependency's route paths. The first matching pattern with that parameter wins.
pub fn lookup<'a>(
    selector: &Selector,
    request: &HttpRequest,
    patterns: impl IntoIterator<Item = &'a str>,
) -> Vec<String> {
    match selector {
        Selector::Body(pipeline) => decoding::read(&request.body, pipeline),
        Selector::Header(name, pipeline) => lookup_header(&request.headers, name)
            .map_or_default(|value| decoding::read_text(value, pipeline)),
        Selector::Attribute(..) | Selector::Key(_) => Vec::new(),
        Selector::Path(pattern) if pattern.starts_with('/') => {
            let captures = match_path(pattern, &request.path);
            let named = captures
                .as_ref()
                .and_then(|captures| captures.get("job").or_else(|| captures.get("message")));
            named.map(str::to_owned).into_iter().collect()
        }
        Selector::Path(name) => patterns
            .into_iter()
            .filter_map(|pattern| match_path(pattern, &request.path))
            .find_map(|captures| captures.get(name).map(str::to_owned))
            .into_iter()
            .collect(),
    }
}

/// Finds the job ID in the body or the headers of a reply.
pub fn job_in_reply(
    job: &Selector,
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
        is_truncated: false,
    };
    let found = lookup(job, &as_request, std::iter::empty::<&str>());
    found.into_iter().next()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_manifest::{PathStep, Pipeline, PipelineStep};

    fn member(name: &str) -> PathStep {
        PathStep::Member(name.to_owned())
    }

    fn request(path: &str) -> HttpRequest {
        HttpRequest {
            method: "GET".to_owned(),
            path: path.to_owned(),
            query: None,
            headers: vec![("x-job".to_owned(), "7".to_owned())].into(),
            body: Bytes::from_static(br#"{"job":{"ids":["a",12]}}"#),
            is_truncated: false,
        }
    }

    #[test]
    fn evaluates_each_selector_kind() {
        let request = request("/files/M3");
        let find = |selector| {
            lookup(
                &selector,
                &request,
                ["/other/{message}", "/files/{message}"],
            )
        };
        let path = vec![member("job"), member("ids"), PathStep::Element(0)];
        let body = Pipeline(vec![PipelineStep::Select(path)]);
        let header = |name: &str| Selector::Header(name.to_owned(), Pipeline::default());
        assert_eq!(find(Selector::Body(body)), ["a"]);
        assert_eq!(find(header("x-job")), ["7"]);
        assert!(find(header("x-other")).is_empty());
        assert_eq!(find(Selector::Path("/files/{job}".to_owned())), ["M3"]);
        assert_eq!(find(Selector::Path("message".to_owned())), ["M3"]);
        assert!(find(Selector::Path("job".to_owned())).is_empty());
    }
}
