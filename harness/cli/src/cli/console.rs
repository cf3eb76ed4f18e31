//! A command's output streams, terminal settings and signals.

use std::env;
use std::io::{self, IsTerminal as _, Write};

use miette::Report;
use rehearsal_core::redact::printable;
use rehearsal_report::Ci;
use rehearsal_report::diagnostic::diagnostic;
use rehearsal_report::terminal::color::Painter;
use rehearsal_run::Interrupt;

/// Returns the current width of stdout, if it is a terminal.
pub(super) fn columns() -> Option<usize> {
    let (_, columns) = console::Term::stdout().size_checked()?;
    Some(usize::from(columns))
}

/// The output streams and terminal settings of a command.
pub struct Console {
    /// The stream for results.
    pub(super) out: Box<dyn Write + Send>,
    /// The stream for errors and warnings.
    pub(super) err: Box<dyn Write + Send>,
    /// Whether `out` is a terminal.
    pub(super) out_is_terminal: bool,
    /// Whether to show live progress that is redrawn in place.
    pub(super) live: bool,
    /// Whether `err` is a terminal.
    pub(super) err_is_terminal: bool,
    /// Whether to use color. If `None`, color is used only on terminals.
    pub(super) color: Option<bool>,
    /// The terminal width in columns.
    pub(super) width: Option<usize>,
    /// A flag that is set when the user presses Ctrl-C or the process receives `SIGTERM`.
    pub(super) interrupt: Interrupt,
    /// The detected CI system.
    pub(super) ci: Ci,
}

impl Console {
    /// Creates a console that uses this process's stdout and stderr, and installs signal handlers.
    /// Respects `NO_COLOR`, `CLICOLOR` and `CLICOLOR_FORCE`.
    ///
    /// # Errors
    /// Fails if the signal handlers cannot be installed.
    pub fn from_process() -> io::Result<Self> {
        let interrupt = Interrupt::new();
        interrupt.listen()?;
        let is_set = |name: &str| env::var_os(name).filter(|value| !value.is_empty());
        let color = if is_set("NO_COLOR").is_some() {
            Some(false)
        } else if is_set("CLICOLOR_FORCE").is_some_and(|value| value != "0") {
            Some(true)
        } else if is_set("CLICOLOR").is_some_and(|value| value == "0") {
            Some(false)
        } else {
            None
        };
        let dumb = env::var_os("TERM").is_none_or(|term| term == "dumb");
        // CI logs should not contain live progress, even if the CI system provides a terminal.
        let ci = is_set("CI").is_some_and(|value| value != "false" && value != "0");
        let out_is_terminal = io::stdout().is_terminal() && !dumb;
        Ok(Self {
            out: Box::new(io::stdout()),
            err: Box::new(io::stderr()),
            out_is_terminal,
            live: out_is_terminal && !ci,
            err_is_terminal: io::stderr().is_terminal() && !dumb,
            color,
            width: columns().filter(|_| out_is_terminal),
            interrupt,
            ci: Ci::from_env(),
        })
    }

    pub(super) fn use_color_on_out(&self) -> bool {
        self.color.unwrap_or(self.out_is_terminal)
    }

    /// Returns the painter for text that is printed with [`Self::print_styled`].
    pub(super) fn painter(&self) -> Painter {
        Painter {
            color: self.use_color_on_out(),
        }
    }

    pub(super) fn use_color_on_err(&self) -> bool {
        self.color.unwrap_or(self.err_is_terminal)
    }

    /// Writes to `out` after redacting secrets and escaping control characters. Write errors are
    /// ignored.
    pub(super) fn print(&mut self, text: &str) {
        self.print_styled(&printable(text));
    }

    /// Writes to `out` without redacting or escaping anything. Use this for trusted text that may
    /// contain color codes.
    pub(super) fn print_styled(&mut self, text: &str) {
        let _ = self
            .out
            .write_all(text.as_bytes())
            .and_then(|()| self.out.flush());
    }

    pub(super) fn eprint(&mut self, text: &str) {
        let _ = self
            .err
            .write_all(text.as_bytes())
            .and_then(|()| self.err.flush());
    }

    /// Prints an error, together with the places in the input files that it refers to.
    pub(super) fn report(&mut self, report: &Report) {
        let text = diagnostic(report, self.use_color_on_err(), self.width);
        self.eprint(&text);
    }
}
