//! Renders `miette` diagnostics as text.

use std::error::Error;
use std::fmt::{self, Write as _};

use miette::{
    Diagnostic, GraphicalReportHandler, GraphicalTheme, LabeledSpan, Report, Severity, SourceCode,
};
use rehearsal_core::redact::printable;

/// A width at which no line wraps.
const UNWRAPPED: usize = 1 << 20;
/// `miette` reads a file from its start for each snippet, so thousands of errors would take minutes.
const MAX_RELATED: usize = 100;

/// Renders an error with its source snippets and hints, masking any secrets.
pub fn diagnostic(report: &Report, color: bool, width: Option<usize>) -> String {
    // Look for secrets in unwrapped text, because wrapping could split one across lines.
    let unwrapped = render_to_string(report, false, Some(UNWRAPPED)).replace("\r\n", "\n");
    let safe = printable(&unwrapped);
    if safe == unwrapped {
        render_to_string(report, color, width)
    } else {
        safe
    }
}

fn render_to_string(report: &Report, color: bool, width: Option<usize>) -> String {
    let theme = if color {
        GraphicalTheme::unicode()
    } else {
        GraphicalTheme::unicode_nocolor()
    };
    let handler = GraphicalReportHandler::new_themed(theme)
        .with_width(width.unwrap_or(100))
        .with_links(false);
    let mut text = String::new();
    match render(&handler, report.as_ref(), None, &mut text) {
        Ok(()) => text,
        Err(_) => format!("{report}\n"),
    }
}

/// Renders an error followed by its related errors, without `miette`'s extra `Error:` headings.
fn render(
    handler: &GraphicalReportHandler,
    error: &dyn Diagnostic,
    inherited: Option<&dyn SourceCode>,
    text: &mut String,
) -> fmt::Result {
    let source = error.source_code().or(inherited);
    handler.render_report(text, &Standalone { error, source })?;
    let mut all = error.related().into_iter().flatten();
    for related in all.by_ref().take(MAX_RELATED) {
        text.push('\n');
        render(handler, related, source, text)?;
    }
    match all.count() {
        0 => Ok(()),
        rest => writeln!(
            text,
            "\n  and {rest} more; only the first {MAX_RELATED} errors are shown"
        ),
    }
}

/// Hides [`Diagnostic::related`] errors from `miette`. Also hides the cause if the message already
/// ends with it.
#[derive(Clone, Copy)]
struct Standalone<'e> {
    error: &'e dyn Diagnostic,
    source: Option<&'e dyn SourceCode>,
}

impl fmt::Debug for Standalone<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.error, f)
    }
}

impl fmt::Display for Standalone<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.error, f)
    }
}

impl Error for Standalone<'_> {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        let cause = self.error.source()?;
        let is_included = self.error.to_string().ends_with(&cause.to_string());
        (!is_included).then_some(cause)
    }
}

impl Diagnostic for Standalone<'_> {
    fn code<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        self.error.code()
    }

    fn severity(&self) -> Option<Severity> {
        self.error.severity()
    }

    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        self.error.help()
    }

    fn url<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        self.error.url()
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        self.source
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        self.error.labels()
    }

    fn diagnostic_source(&self) -> Option<&dyn Diagnostic> {
        self.error.diagnostic_source()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error, Diagnostic)]
    #[error("the file has 2 errors")]
    struct FileError {
        #[source_code]
        text: String,
        #[related]
        errors: Vec<SpanError>,
    }

    #[derive(Debug, thiserror::Error, Diagnostic)]
    #[error("this is wrong: {cause}")]
    #[diagnostic(help("fix it"))]
    struct SpanError {
        #[label("here")]
        at: (usize, usize),
        #[source]
        cause: std::fmt::Error,
    }

    #[test]
    fn counts_the_errors_that_it_does_not_show() {
        let error = || SpanError {
            at: (0, 2),
            cause: std::fmt::Error,
        };
        let report = Report::new(FileError {
            text: "one".to_owned(),
            errors: std::iter::repeat_with(error)
                .take(MAX_RELATED + 7)
                .collect(),
        });
        let text = diagnostic(&report, false, None);
        assert_eq!(text.matches("this is wrong").count(), MAX_RELATED);
        assert!(text.contains("and 7 more"), "{text}");
    }

    #[test]
    fn renders_each_related_error_once() {
        let error_at = |at| SpanError {
            at: (at, 2),
            cause: std::fmt::Error,
        };
        let report = Report::new(FileError {
            text: "one two".to_owned(),
            errors: vec![error_at(0), error_at(4)],
        });
        let text = diagnostic(&report, false, None);
        let count = |needle: &str| text.matches(needle).count();
        assert_eq!(count("the file has 2 errors"), 1, "{text}");
        assert_eq!(count("this is wrong"), 2, "{text}");
        assert_eq!(count("one two"), 2, "{text}");
        assert_eq!(count("here"), 2, "{text}");
        assert_eq!(count("fix it"), 2, "{text}");
        assert_eq!(count("Error:"), 0, "{text}");
        assert_eq!(count(&std::fmt::Error.to_string()), 2, "{text}");
    }
}
