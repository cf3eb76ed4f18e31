//! Parses request patterns such as `GET /items/{message}`.

/// The error returned when a request pattern is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RouteError {
    #[error("expected a method and a path")]
    Format,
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
pub(crate) fn split_request(text: &str) -> Result<(&str, &str), RouteError> {
    let (method, path) = text
        .trim()
        .split_once(char::is_whitespace)
        .ok_or(RouteError::Format)?;
    let path = path.trim_start();
    let is_method = |c: char| c.is_ascii_uppercase() || c == '-';
    if method != "*" && !method.chars().all(is_method) {
        return Err(RouteError::Method(method.to_owned()));
    }
    if !path.starts_with('/') {
        return Err(RouteError::NoSlash);
    }
    Ok((method, path))
}

/// Checks that each path segment is literal text, `{message}`, `{job}` or `*`.
pub(crate) fn check_path_pattern(path: &str) -> Result<(), RouteError> {
    if path.contains(char::is_whitespace) {
        return Err(RouteError::Format);
    }
    if path.contains(['?', '#']) {
        return Err(RouteError::Query);
    }
    for segment in path.split('/') {
        let known = matches!(segment, "{message}" | "{job}" | "*");
        if !known && segment.contains(['{', '}', '*']) {
            return Err(RouteError::Segment(segment.to_owned()));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_invalid_requests() {
        let check = |text| {
            let (_, path) = split_request(text)?;
            check_path_pattern(path)
        };
        assert_eq!(check("GET"), Err(RouteError::Format));
        assert_eq!(check("GET /a b"), Err(RouteError::Format));
        assert_eq!(check("get /a"), Err(RouteError::Method("get".to_owned())));
        assert_eq!(check("GET a"), Err(RouteError::NoSlash));
        assert_eq!(check("GET /a?b=1"), Err(RouteError::Query));
        assert_eq!(
            check("GET /a/{id}"),
            Err(RouteError::Segment("{id}".to_owned()))
        );
        assert_eq!(
            check("GET /a/x*"),
            Err(RouteError::Segment("x*".to_owned()))
        );
        assert_eq!(check("* /a/*/{job}"), Ok(()));
    }
}
