//! A single live line below the output, for a command that does not run scenarios.

use std::io::Write;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::screen::Screen;

/// The elapsed time counts seconds, so a faster redraw would show nothing new.
const REDRAW_INTERVAL: Duration = Duration::from_millis(500);

/// A line with the elapsed time, an optional progress bar and a message. Dropping it removes it.
pub struct StatusBar(ProgressBar);

impl StatusBar {
    /// Shows the line on `writer`. `width` returns the current width of the terminal.
    pub fn new(writer: impl Write + Send + 'static, width: fn() -> Option<usize>) -> Self {
        let target =
            ProgressDrawTarget::term_like_with_hz(Box::new(Screen::new(writer, width)), 10);
        let bar = ProgressBar::with_draw_target(None, target);
        let bar = bar.with_style(style("▸ {elapsed:>3}  {wide_msg}"));
        bar.enable_steady_tick(REDRAW_INTERVAL);
        Self(bar)
    }

    pub fn set_message(&self, text: impl Into<String>) {
        self.0.set_message(text.into());
    }

    /// Shows that `done` of `total` steps are finished.
    pub fn set_progress(&self, done: usize, total: usize) {
        self.0.set_length(total as u64);
        self.0.set_position(done as u64);
        self.0
            .set_style(style("▸ {elapsed:>3}  {pos}/{len} {bar:24} {wide_msg}"));
    }

    /// Hides the line while `write` prints text that should stay on the screen.
    pub fn suspend(&self, write: impl FnOnce()) {
        self.0.suspend(write);
    }
}

impl Drop for StatusBar {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

fn style(template: &str) -> ProgressStyle {
    let style = ProgressStyle::with_template(template);
    style.expect("the template is valid").progress_chars("━╸ ")
}
