//! ANSI colors for terminal output.

use rehearsal_run::Exit;

/// Styles text if color is enabled.
#[derive(Clone, Copy, Debug)]
pub struct Painter {
    pub color: bool,
}

impl Painter {
    fn paint(self, code: &str, text: &str) -> String {
        if self.color {
            format!("\x1b[{code}m{text}\x1b[0m")
        } else {
            text.to_owned()
        }
    }

    pub fn dim(self, text: &str) -> String {
        self.paint("2", text)
    }

    pub fn bold(self, text: &str) -> String {
        self.paint("1", text)
    }

    pub(super) fn warning(self, text: &str) -> String {
        self.paint("33", text)
    }

    /// Colors `text` red.
    pub fn failure(self, text: &str) -> String {
        self.paint("31", text)
    }

    /// Colors `text` according to the verdict `exit`, such as green for `Passed`.
    pub fn verdict(self, exit: Exit, text: &str) -> String {
        let code = match exit {
            Exit::Passed => "32",
            Exit::Failed => "31",
            Exit::Inconclusive | Exit::Interrupted => "33",
            Exit::HarnessError | Exit::Invalid => "35",
        };
        self.paint(code, text)
    }
}

/// Returns the symbol for a verdict.
pub(super) fn symbol(exit: Exit) -> &'static str {
    match exit {
        Exit::Passed => "✓",
        Exit::Failed => "✗",
        Exit::Inconclusive => "?",
        Exit::HarnessError | Exit::Invalid => "!",
        Exit::Interrupted => "-",
    }
}
