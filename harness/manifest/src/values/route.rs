//! Parses request patterns such as `GET /items/{message}`.

/// The error returned when a request pattern is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RouteFault {
    #[error("expected a method and a path")]
    Shape,
    #[error("`{0}` is not a valid method")]
    Method(String),
    #[error("expected `GET`, found `{0}`")]
    NotGet(String),
    #[error("the path must start with `/`")]
    NoSlash,
    #[error("query strings and fragments are not supported")]
    Query,
    #[error("`{0}` is not a valid path segment")]
    Segment(String),
}

/// Splits `METHOD /path` without validating the path's segments.
pub(crate) fn split_request(text: &str) -> Result<(&str, &str), RouteFault> {
    let (method, path) = text
        .trim()
        .split_once(char::is_whitespace)
        .ok_or(RouteFault::Shape)?;
    let path = path.trim_start();
    let is_method = |c: char| c.is_ascii_uppercase() || c == '-';
    if method != "*" && !method.chars().all(is_method) {
        return Err(RouteFault::Method(method.to_owned()));
    }
    if !path.starts_with('/') {
        return Err(RouteFault::NoSlash);
    }
    Ok((method, path))
}

/// Checks that each path segment is literal text, `{message}`, `{job}` or `*`.
pub(crate) fn check_path_pattern(path: &str) -> Result<(), RouteFault> {
    if path.contains(char::is_whitespace) {
        return Err(RouteFault::Shape);
    }
    if path.contains(['?', '#']) {
        return Err(RouteFault::Query);
    }
    for segment in path.split('/') {
        let known = matches!(segment, "{message}" | "{job}" | "*");
        if !known && segment.contains(['{', '}', '*']) {
            return Err(RouteFault::Segment(segment.to_owned()));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faulty_requests_say_what_is_wrong() {
        let check = |text| {
            let (_, path) = split_request(text)?;
            check_path_pattern(path)
        };
        assert_eq!(check("GET"), Err(RouteFault::Shape));
        assert_eq!(check("GET /a b"), Err(RouteFault::Shape));
        assert_eq!(check("get /a"), Err(RouteFault::Method("get".to_owned())));
        assert_eq!(check("GET a"), Err(RouteFault::NoSlash));
        assert_eq!(check("GET /a?b=1"), Err(RouteFault::Query));
        assert_eq!(
            check("GET /a/{id}"),
            Err(RouteFault::Segment("{id}".to_owned()))
        );
        assert_eq!(
            check("GET /a/x*"),
            Err(RouteFault::Segment("x*".to_owned()))
        );
        assert_eq!(check("* /a/*/{job}"), Ok(()));
    }
}
