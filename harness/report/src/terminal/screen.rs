//! The terminal writer on which `indicatif` draws the live display.
//!
//! Lines are kept short and are not padded with spaces. This makes them unlikely to wrap when the
//! terminal is resized.

use std::fmt;
use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};

use indicatif::TermLike;

/// The maximum width of a line in the live display.
const MAX_WIDTH: usize = 79;

/// A writer that is used both for the live display and for the results printed above it.
pub(super) struct Screen<W> {
    writer: Arc<Mutex<W>>,
    frame: Arc<Mutex<Frame>>,
    /// Returns the current terminal width.
    width: fn() -> Option<usize>,
}

/// The lines of the live display that are currently on screen.
#[derive(Default)]
struct Frame {
    /// The width of each line.
    lines: Vec<usize>,
    /// Whether the last line has ended, so that the next text starts a new line.
    ended: bool,
}

impl<W> Clone for Screen<W> {
    fn clone(&self) -> Self {
        Self {
            writer: Arc::clone(&self.writer),
            frame: Arc::clone(&self.frame),
            width: self.width,
        }
    }
}

impl<W> fmt::Debug for Screen<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Screen")
    }
}

impl<W: Write + Send> Screen<W> {
    pub(super) fn new(writer: W, width: fn() -> Option<usize>) -> Self {
        Self {
            writer: Arc::new(Mutex::new(writer)),
            frame: Arc::default(),
            width,
        }
    }

    fn columns(&self) -> usize {
        (self.width)().unwrap_or(80).max(2)
    }

    fn write_raw(&self, text: &str) -> io::Result<()> {
        let mut writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        writer.write_all(text.as_bytes())
    }

    fn with_frame<T>(&self, change: impl FnOnce(&mut Frame) -> T) -> T {
        change(&mut self.frame.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl<W: Write + Send> Write for Screen<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        writer.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        TermLike::flush(self)
    }
}

impl<W: Write + Send> TermLike for Screen<W> {
    fn width(&self) -> u16 {
        u16::try_from((self.columns() - 1).min(MAX_WIDTH)).unwrap_or(u16::MAX)
    }

    /// Moves the cursor up `n` lines, to the top of the live display. If the terminal has become
    /// narrower, some lines now wrap onto several rows, so the cursor moves up further.
    fn move_cursor_up(&self, n: usize) -> io::Result<()> {
        let columns = self.columns();
        let wrapped = self.with_frame(|frame| {
            let lines = std::mem::take(&mut frame.lines);
            frame.ended = false;
            let extra_lines = lines
                .iter()
                .map(|length| length.saturating_sub(1) / columns);
            extra_lines.sum::<usize>()
        });
        match n + wrapped {
            0 => self.write_raw("\r"),
            up => self.write_raw(&format!("\x1b[{up}A\r")),
        }?;
        if wrapped > 0 {
            self.write_raw("\x1b[J")
        } else {
            Ok(())
        }
    }

    fn move_cursor_down(&self, n: usize) -> io::Result<()> {
        if n == 0 {
            Ok(())
        } else {
            self.write_raw(&format!("\x1b[{n}B"))
        }
    }

    fn move_cursor_right(&self, n: usize) -> io::Result<()> {
        if n == 0 {
            Ok(())
        } else {
            self.write_raw(&format!("\x1b[{n}C"))
        }
    }

    fn move_cursor_left(&self, n: usize) -> io::Result<()> {
        if n == 0 {
            Ok(())
        } else {
            self.write_raw(&format!("\x1b[{n}D"))
        }
    }

    fn write_line(&self, text: &str) -> io::Result<()> {
        self.write_raw(&format!("{text}\x1b[K\r\n"))
    }

    /// Writes part of a line. Replaces the padding from `indicatif` with an erase-to-end-of-line
    /// sequence.
    fn write_str(&self, text: &str) -> io::Result<()> {
        if text == "\r" {
            return self.write_raw(text);
        }
        let is_blank = text.bytes().all(|byte| byte == b' ');
        let (is_padding, line_break) = self.with_frame(|frame| {
            // An empty string at the start of a line is an empty line, not padding.
            let at_line_start = frame.ended || frame.lines.is_empty();
            let is_padding = is_blank && !(text.is_empty() && at_line_start);
            let needs_line_break = frame.ended && !is_padding;
            if is_padding {
                frame.ended = true;
            } else {
                frame.lines.push(console::measure_text_width(text));
                frame.ended = false;
            }
            (is_padding, needs_line_break)
        });
        match (is_padding, line_break) {
            (true, _) => self.write_raw("\x1b[K"),
            (false, true) => self.write_raw(&format!("\r\n{text}")),
            (false, false) => self.write_raw(text),
        }
    }

    fn clear_line(&self) -> io::Result<()> {
        self.write_raw("\r\x1b[2K")
    }

    fn flush(&self) -> io::Result<()> {
        let mut writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        writer.flush()
    }
}
