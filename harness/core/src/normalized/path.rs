//! Removes IDs from URL paths.

use crate::secret::MASK;
use crate::url::match_path;

/// The placeholder for an ID.
pub(crate) const ID: &str = "{}";

/// Replaces each ID in `path` with `{}`.
///
/// A segment is an ID if `is_id` accepts it, or if a route has a placeholder there. For example,
/// the route `/files/{message}` turns `/files/north` into `/files/{}`. Only the first matching
/// route with placeholders is used.
pub fn without_ids<'a>(path: &str, routes: impl IntoIterator<Item = &'a str>) -> String {
    let route = routes
        .into_iter()
        .find(|route| route.contains('{') && match_path(route, path).is_some());
    let segments: Vec<&str> = match route {
        Some(route) => path
            .split('/')
            .zip(route.split('/'))
            .map(|(segment, route_segment)| {
                if route_segment.starts_with('{') {
                    ID
                } else {
                    without_id(segment)
                }
            })
            .collect(),
        None => path.split('/').map(without_id).collect(),
    };
    segments.join("/")
}

fn without_id(segment: &str) -> &str {
    if is_id(segment) { ID } else { segment }
}

/// Returns whether a path segment looks like an ID: it is `*`, is enclosed in braces, or contains a
/// digit or a masked secret. API versions such as `v2` are not IDs.
pub(crate) fn is_id(segment: &str) -> bool {
    let is_version = segment.strip_prefix(['v', 'V']).is_some_and(|rest| {
        !rest.is_empty() && rest.chars().all(|c| c.is_ascii_digit() || c == '.')
    });
    let is_braced = segment.starts_with('{') && segment.ends_with('}') && segment.len() >= 2;
    segment == "*"
        || segment.contains(MASK)
        || is_braced
        || (!is_version && segment.chars().any(|c| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn normalize(path: &str) -> String {
        without_ids(path, [])
    }

    #[test]
    fn replaces_ids_but_not_versions() {
        assert_eq!(normalize("/v1/parcels/42/labels"), "/v1/parcels/{}/labels");
        assert_eq!(normalize("/files/M3"), "/files/{}");
        assert_eq!(
            normalize("/jobs/0190b2c4-7d1e-7c3f-8a52-1b2c3d4e5f60"),
            "/jobs/{}"
        );
        assert_eq!(normalize("/parcels"), "/parcels");
        assert_eq!(normalize("/files/{job}/*"), "/files/{}/{}");
    }

    #[test]
    fn route_marks_id_segments() {
        let routes = ["/other/{message}", "/files/{message}/raw"];
        assert_eq!(without_ids("/files/north/raw", routes), "/files/{}/raw");
        assert_eq!(
            without_ids("/files/north/bare", routes),
            "/files/north/bare"
        );
    }
}
