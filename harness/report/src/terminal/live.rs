//! The live progress display. It shows the scenarios that are running, a progress bar and the
//! estimated time left.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

use console::truncate_str;
use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use rehearsal_run::Exit;

use super::color::Painter;
use super::screen::Screen;
use super::timings::Timings;
use crate::{ScenarioId, ScenarioInfo};

/// The maximum number of running scenarios to display.
const MAX_VISIBLE: usize = 10;
/// The maximum number of failures to name next to the progress bar.
const MAX_NAMED_FAILURES: usize = 3;
/// Scenario names are truncated to this width to leave room for the current step.
const MAX_NAME_WIDTH: usize = 36;

pub(super) struct Live {
    bars: MultiProgress,
    overall: ProgressBar,
    /// The line that says `and N more`. It is shown only if more than `MAX_VISIBLE` scenarios are
    /// running.
    overflow: Option<ProgressBar>,
    running: BTreeMap<ScenarioId, StatusLine>,
    painter: Painter,
    timings: Timings,
    jobs: usize,
    expected_durations: Vec<Option<Duration>>,
    ended: Vec<bool>,
    not_passed: Vec<String>,
}

/// The status line of a running scenario.
struct StatusLine {
    started: Instant,
    name: String,
    step: String,
    note: String,
    bar: Option<ProgressBar>,
}

impl StatusLine {
    fn show(&self) {
        let Some(bar) = &self.bar else { return };
        let note = match self.note.as_str() {
            "" => String::new(),
            note => format!(" · {note}"),
        };
        bar.set_message(format!(
            "▸ {:>3} s  {}: {}{note}",
            self.started.elapsed().as_secs(),
            truncate_str(&self.name, MAX_NAME_WIDTH, "…"),
            self.step
        ));
    }
}

fn line() -> ProgressStyle {
    ProgressStyle::with_template("{wide_msg}").expect("the template is valid")
}

impl Live {
    pub(super) fn new<W: Write + Send + 'static>(screen: Screen<W>, painter: Painter) -> Self {
        let target = ProgressDrawTarget::term_like_with_hz(Box::new(screen), 10);
        let bars = MultiProgress::with_draw_target(target);
        let overall = bars.add(ProgressBar::new(0).with_style(line()));
        Self {
            bars,
            overall,
            overflow: None,
            running: BTreeMap::new(),
            painter,
            timings: Timings::default(),
            jobs: 1,
            expected_durations: Vec::new(),
            ended: Vec::new(),
            not_passed: Vec::new(),
        }
    }

    pub(super) fn on_run_started(
        &mut self,
        scenarios: &[Arc<ScenarioInfo>],
        jobs: usize,
        timings: Timings,
    ) {
        self.expected_durations = scenarios
            .iter()
            .map(|scenario| timings.get(scenario))
            .collect();
        self.ended = vec![false; scenarios.len()];
        self.timings = timings;
        self.jobs = jobs.max(1);
        let style = ProgressStyle::with_template("{pos}/{len} {bar:24} {wide_msg}");
        let style = style.expect("the template is valid").progress_chars("━╸ ");
        self.overall.set_style(style);
        self.overall.set_length(scenarios.len() as u64);
        self.tick();
    }

    pub(super) fn set_run_note(&mut self, text: &str) {
        self.overall.set_message(text.to_owned());
    }

    pub(super) fn on_scenario_started(&mut self, scenario: ScenarioId, info: &ScenarioInfo) {
        let visible = self
            .running
            .values()
            .filter(|status| status.bar.is_some())
            .count();
        let status = StatusLine {
            started: Instant::now(),
            name: info.name.clone(),
            step: "setup".to_owned(),
            note: String::new(),
            bar: (visible < MAX_VISIBLE).then(|| self.bar()),
        };
        status.show();
        self.running.insert(scenario, status);
        self.tick();
    }

    fn bar(&self) -> ProgressBar {
        let bar = ProgressBar::new(0).with_style(line());
        let below = self.overflow.as_ref().unwrap_or(&self.overall);
        self.bars.insert_before(below, bar)
    }

    /// Shows `text` as the scenario's current step, and clears the progress message of the previous
    /// step.
    pub(super) fn set_step(&mut self, scenario: ScenarioId, text: &str) {
        if let Some(status) = self.running.get_mut(&scenario) {
            text.clone_into(&mut status.step);
            status.note.clear();
            status.show();
        }
    }

    pub(super) fn set_scenario_note(&mut self, scenario: ScenarioId, text: &str) {
        if let Some(status) = self.running.get_mut(&scenario) {
            text.clone_into(&mut status.note);
            status.show();
        }
    }

    pub(super) fn ended(&mut self, scenario: ScenarioId, info: &ScenarioInfo, verdict: Exit) {
        if let Some(status) = self.running.remove(&scenario) {
            self.timings.add(info, status.started.elapsed());
            if let Some(bar) = status.bar {
                self.bars.remove(&bar);
            }
        }
        if let Some(ended) = self.ended.get_mut(scenario.0) {
            *ended = true;
        }
        if verdict != Exit::Passed {
            self.not_passed.push(info.location());
        }
        self.overall.inc(1);
        // Give the freed line to a running scenario that is not shown yet.
        let free = self
            .running
            .values()
            .filter(|status| status.bar.is_some())
            .count()
            < MAX_VISIBLE;
        if let Some(waiting) = self.running.iter().find(|(_, status)| status.bar.is_none())
            && free
        {
            let waiting = *waiting.0;
            let bar = self.bar();
            if let Some(status) = self.running.get_mut(&waiting) {
                status.bar = Some(bar);
                status.show();
            }
        }
        self.tick();
    }

    /// Refreshes the elapsed time of each scenario and the estimated time left.
    pub(super) fn tick(&mut self) {
        for status in self.running.values() {
            status.show();
        }
        let hidden = self
            .running
            .values()
            .filter(|status| status.bar.is_none())
            .count();
        if hidden == 0 {
            if let Some(overflow) = self.overflow.take() {
                self.bars.remove(&overflow);
            }
        } else {
            let overflow = self.overflow.get_or_insert_with(|| {
                let bar = ProgressBar::new(0).with_style(line());
                self.bars.insert_before(&self.overall, bar)
            });
            overflow.set_message(format!("  and {hidden} more"));
        }
        if !self.ended.is_empty() && (!self.running.is_empty() || self.overall.position() > 0) {
            let message = [self.failures(), self.time_left()].into_iter().flatten();
            let message = message.collect::<Vec<_>>().join(" · ");
            self.overall.set_message(message);
        }
    }

    fn failures(&self) -> Option<String> {
        let count = self.not_passed.len();
        if count == 0 {
            return None;
        }
        let latest: Vec<&str> = self
            .not_passed
            .iter()
            .rev()
            .take(MAX_NAMED_FAILURES)
            .map(|location| location.rsplit('/').next().unwrap_or(location))
            .collect();
        let text = format!("{count} failed ({})", latest.join(", "));
        Some(self.painter.verdict(Exit::Failed, &text))
    }

    /// Estimates the remaining time from how long the scenarios took in earlier runs.
    fn time_left(&self) -> Option<String> {
        let mean = self.timings.mean()?;
        let mut left = Duration::ZERO;
        for (number, expected) in self.expected_durations.iter().enumerate() {
            if self.ended.get(number) == Some(&true) {
                continue;
            }
            let spent = self
                .running
                .get(&ScenarioId(number))
                .map(|status| status.started.elapsed());
            left += expected
                .unwrap_or(mean)
                .saturating_sub(spent.unwrap_or_default());
        }
        let jobs = u32::try_from(self.jobs).unwrap_or(1);
        let seconds = (left / jobs).as_secs();
        Some(match seconds {
            0 => return None,
            1..60 => format!("about {seconds} s left"),
            _ => format!("about {} min left", seconds.div_ceil(60)),
        })
    }

    /// Hides the live display while `write` prints text that should stay on the screen.
    pub(super) fn suspend<T>(&self, write: impl FnOnce() -> T) -> T {
        self.bars.suspend(write)
    }

    /// Removes the display.
    pub(super) fn clear(&mut self) {
        for status in self.running.values() {
            if let Some(bar) = &status.bar {
                self.bars.remove(bar);
            }
        }
        if let Some(overflow) = self.overflow.take() {
            self.bars.remove(&overflow);
        }
        self.bars.remove(&self.overall);
        // If the terminal cannot be written to, there is nothing to clear.
        let _ = self.bars.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Mutex;

    use super::*;

    #[derive(Clone, Default)]
    struct SharedBuffer(Arc<Mutex<Vec<u8>>>);

    impl Write for SharedBuffer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn info(number: usize) -> Arc<ScenarioInfo> {
        Arc::new(ScenarioInfo {
            id: ScenarioId(number),
            path: "features/a.feature".to_owned(),
            feature: "F".to_owned(),
            rule: None,
            name: format!(
                "a scenario with a name that is far too long to fit on the line, number {number}"
            ),
            line: number + 2,
            tags: Vec::new(),
            seed: 1,
            repetition: None,
            cell: None,
        })
    }

    /// Emulates a terminal that receives `bytes`, and returns the lines that end up on its screen.
    fn visible(bytes: &[u8]) -> Vec<String> {
        let text = String::from_utf8(bytes.to_vec()).unwrap();
        let mut lines = vec![String::new()];
        let mut row = 0_usize;
        let mut column = 0_usize;
        let mut rest = text.as_str();
        while let Some(first) = rest.chars().next() {
            if let Some(sequence) = rest.strip_prefix("\u{1b}[") {
                let end = sequence.find(|c: char| c.is_ascii_alphabetic()).unwrap();
                let count = sequence[..end].parse().unwrap_or(1);
                match sequence.as_bytes()[end] {
                    b'A' => {
                        row = row
                            .checked_sub(count)
                            .expect("the cursor stays on the screen");
                    }
                    b'B' => row += count,
                    b'K' if &sequence[..end] == "2" => lines[row].clear(),
                    b'K' => lines[row] = lines[row].chars().take(column).collect(),
                    b'J' => lines.truncate(row + 1),
                    _ => {}
                }
                rest = &sequence[end + 1..];
            } else {
                match first {
                    '\r' => column = 0,
                    '\n' => row += 1,
                    letter => {
                        let mut line: Vec<char> = lines[row].chars().collect();
                        line.resize(line.len().max(column + 1), ' ');
                        line[column] = letter;
                        lines[row] = line.into_iter().collect();
                        column += 1;
                    }
                }
                rest = &rest[first.len_utf8()..];
            }
            lines.resize(lines.len().max(row + 1), String::new());
        }
        lines
    }

    #[test]
    fn redraw_preserves_earlier_output() {
        // Test once with fewer scenarios than `MAX_VISIBLE` and once with more.
        for count in [2, 14] {
            let buffer = SharedBuffer::default();
            let screen = Screen::new(buffer.clone(), || Some(100));
            let mut live = Live::new(screen, Painter { color: false });
            let infos: Vec<_> = (0..count).map(info).collect();
            let write = |text: &str| buffer.clone().write_all(text.as_bytes()).unwrap();
            write("the run\r\n");
            live.on_run_started(&infos, count, Timings::default());
            for (number, info) in infos.iter().enumerate() {
                live.on_scenario_started(ScenarioId(number), info);
            }
            for (number, info) in infos.iter().enumerate() {
                live.set_step(ScenarioId(number), "When all messages are submitted");
                for _ in 0..3 {
                    live.tick();
                    live.suspend(|| ());
                }
                live.ended(ScenarioId(number), info, Exit::Failed);
                live.suspend(|| write(&format!("ended {number}\r\n")));
            }
            live.clear();
            let output = visible(&buffer.0.lock().unwrap());
            let mut output = output.iter().map(|line| line.trim_end());
            assert_eq!(output.next(), Some("the run"));
            for number in 0..count {
                assert_eq!(output.next(), Some(format!("ended {number}").as_str()));
            }
            assert!(
                output.all(str::is_empty),
                "the live display was not cleared"
            );
        }
    }

    #[test]
    fn fits_terminal_and_shows_failures() {
        let buffer = SharedBuffer::default();
        let screen = Screen::new(buffer.clone(), || Some(200));
        let mut live = Live::new(screen, Painter { color: false });
        let infos: Vec<_> = (0..14).map(info).collect();
        live.on_run_started(&infos, 14, Timings::default());
        for (number, info) in infos.iter().enumerate() {
            live.on_scenario_started(ScenarioId(number), info);
        }
        live.set_step(ScenarioId(0), "When all messages are submitted");
        assert_eq!(
            live.running
                .values()
                .filter(|status| status.bar.is_some())
                .count(),
            MAX_VISIBLE
        );
        live.ended(ScenarioId(0), &infos[0], Exit::Passed);
        live.ended(ScenarioId(1), &infos[1], Exit::Failed);
        assert_eq!(live.overall.message(), "1 failed (a.feature:3)");
        assert_eq!(
            live.running
                .values()
                .filter(|status| status.bar.is_some())
                .count(),
            MAX_VISIBLE
        );
        live.suspend(|| buffer.clone().write_all(b"a line that stays\r\n"))
            .unwrap();
        live.clear();
        let output = String::from_utf8(buffer.0.lock().unwrap().clone()).unwrap();
        let widest = output
            .split(['\r', '\n'])
            .map(console::measure_text_width)
            .max();
        assert!(widest <= Some(79), "{widest:?}");
        assert!(
            output.contains("number 0") || output.contains("▸"),
            "{output}"
        );
        assert!(
            !output.split("\r\n").last().unwrap().contains('▸'),
            "{output}"
        );
    }
}
