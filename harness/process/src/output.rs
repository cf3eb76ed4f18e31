//! The log files of a process. Secrets are masked before they are written.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rehearsal_core::private_dir::create_output_dir;
use rehearsal_core::redact::redactor;

use super::capture::{LogWriter, RawOutput, flush_log, lock};

/// The number of bytes to read from the end of a log to find its last lines.
const TAIL_BYTES: u64 = 16 * 1024;
/// The interval for polling a log. Polling is used instead of inotify, because each user can only
/// have a few inotify instances.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The log files of one incarnation.
#[derive(Clone, Debug)]
pub struct Logs {
    pub stdout: PathBuf,
    /// May be the same file as `stdout`.
    pub stderr: PathBuf,
    raw_stdout: Option<RawOutput>,
}

impl Logs {
    /// Logs both streams to one file.
    pub fn combined(path: impl Into<PathBuf>) -> Self {
        let stdout = path.into();
        Self {
            stderr: stdout.clone(),
            stdout,
            raw_stdout: None,
        }
    }

    /// Logs to `<base>.out` and `<base>.err`, and also captures standard output in memory.
    pub fn capturing(base: &Path) -> Self {
        Self {
            stdout: base.with_extension("out"),
            stderr: base.with_extension("err"),
            raw_stdout: Some(RawOutput::default()),
        }
    }

    /// Returns the standard output so far, without masking secrets. The result is empty unless the
    /// logs were created with [`Logs::capturing`].
    pub fn captured(&self) -> Vec<u8> {
        flush_log(&self.stdout);
        let raw = self.raw_stdout.as_ref();
        raw.map_or_default(|raw| lock(raw).clone())
    }

    /// Returns the distinct log paths.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        let other = (self.stderr != self.stdout).then_some(self.stderr.as_path());
        std::iter::once(self.stdout.as_path()).chain(other)
    }

    pub(crate) fn open(&self) -> Result<(LogWriter, LogWriter), (PathBuf, io::Error)> {
        let open = |path: &Path| open_log(path).map_err(|error| (path.to_owned(), error));
        Ok((
            LogWriter::new(open(&self.stdout)?, self.raw_stdout.clone()),
            LogWriter::new(open(&self.stderr)?, None),
        ))
    }

    /// Returns the last `count` lines of each file, starting with standard output.
    pub fn last_lines(&self, count: usize) -> Vec<String> {
        self.paths()
            .flat_map(|path| last_lines(path, count).unwrap_or_default())
            .collect()
    }

    /// Waits until one of the log files has a complete line that contains `text`, and returns that
    /// line.
    ///
    /// # Errors
    /// Fails if a log cannot be read.
    pub async fn line_containing(&self, text: &str) -> io::Result<String> {
        let text = &*redactor().text(text);
        if self.stdout == self.stderr {
            return line_containing(&self.stdout, text).await;
        }
        tokio::select! {
            line = line_containing(&self.stdout, text) => line,
            line = line_containing(&self.stderr, text) => line,
        }
    }
}

pub(crate) fn open_log(path: &Path) -> io::Result<File> {
    if let Some(parent) = path.parent() {
        create_output_dir(parent)?;
    }
    OpenOptions::new().create(true).append(true).open(path)
}

fn last_lines(path: &Path, count: usize) -> io::Result<Vec<String>> {
    flush_log(path);
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    Ok(lines[lines.len().saturating_sub(count)..]
        .iter()
        .map(|line| (*line).to_owned())
        .collect())
}

async fn line_containing(path: &Path, text: &str) -> io::Result<String> {
    let mut file = File::open(path)?;
    let mut unfinished = Vec::new();
    loop {
        file.read_to_end(&mut unfinished)?;
        while let Some(end) = unfinished.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = unfinished.drain(..=end).collect();
            let line = String::from_utf8_lossy(&line[..end]);
            if line.contains(text) {
                return Ok(line.trim_end_matches('\r').to_owned());
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[tokio::test]
    async fn waits_for_complete_line() {
        let directory = tempfile::tempdir().unwrap();
        let logs = Logs::combined(directory.path().join("log"));
        let (mut file, _) = logs.open().unwrap();
        file.write_all(b"nothing\nserver is rea").unwrap();
        let waiting = tokio::spawn({
            let logs = logs.clone();
            async move { logs.line_containing("is ready").await.unwrap() }
        });
        tokio::task::yield_now().await;
        file.write_all(b"dy now").unwrap();
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        file.write_all(b"\n").unwrap();
        assert_eq!(waiting.await.unwrap(), "server is ready now");
    }

    #[test]
    fn reads_last_lines() {
        let directory = tempfile::tempdir().unwrap();
        let logs = Logs::combined(directory.path().join("log"));
        let (mut file, _) = logs.open().unwrap();
        file.write_all("a line that is long enough\n".repeat(2000).as_bytes())
            .unwrap();
        file.write_all(b"one\ntwo").unwrap();
        assert_eq!(logs.last_lines(2), ["one", "two"]);
    }
}
