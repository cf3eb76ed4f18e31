//! Formats errors from reports that could not be written.

use super::ReportError;

/// Groups the errors by cause and returns one message per group.
pub fn describe_errors(errors: &[ReportError]) -> Vec<String> {
    let mut by_reason: Vec<(String, Vec<String>)> = Vec::new();
    for error in errors {
        let (path, reason) = match error {
            ReportError::File { path, source } => (path.display().to_string(), cause(source)),
            other => {
                by_reason.push((other.to_string(), Vec::new()));
                continue;
            }
        };
        match by_reason.iter_mut().find(|(known, _)| *known == reason) {
            Some((_, paths)) => paths.push(path),
            None => by_reason.push((reason, vec![path])),
        }
    }
    let messages = by_reason
        .into_iter()
        .map(|(reason, paths)| match paths.as_slice() {
            [] => reason,
            [path] => format!("cannot write report `{path}`: {reason}"),
            [path, more @ ..] => format!(
                "cannot write report `{path}` and {} more: {reason}",
                more.len()
            ),
        });
    messages.collect()
}

/// Returns the operating system's message for an error. The full error can also name a temporary
/// file, which would prevent errors with the same cause from being grouped.
fn cause(error: &std::io::Error) -> String {
    match error.raw_os_error().or_else(|| inner_code(error)) {
        Some(code) => std::io::Error::from_raw_os_error(code).to_string(),
        None => error.to_string(),
    }
}

fn inner_code(error: &std::io::Error) -> Option<i32> {
    let mut inner = error
        .get_ref()
        .map(|inner| inner as &(dyn std::error::Error + 'static));
    while let Some(cause) = inner {
        if let Some(code) = cause
            .downcast_ref::<std::io::Error>()
            .and_then(std::io::Error::raw_os_error)
        {
            return Some(code);
        }
        inner = cause.source();
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file;

    #[test]
    fn groups_errors_by_cause() {
        let directory = tempfile::tempdir().unwrap();
        let regular_file = directory.path().join("file");
        std::fs::write(&regular_file, "").unwrap();
        let failed = ["a", "b", "c"].map(|name| {
            let path = regular_file.join(name);
            file::write(&path, "").unwrap_err()
        });
        let messages = describe_errors(&failed);
        assert_eq!(messages.len(), 1, "{messages:?}");
        assert!(messages[0].contains("file/a` and 2 more: "), "{messages:?}");
        assert!(!messages[0].contains(".report-"), "{messages:?}");
    }
}
