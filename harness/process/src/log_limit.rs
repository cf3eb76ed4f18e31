//! Limits the size of a log by keeping its start and end and dropping the middle.
//!
//! A running process keeps appending to its log and must not be blocked. The middle of the log is
//! therefore freed by punching a hole in the file, which leaves all offsets unchanged. After the
//! run, when nothing writes to the log anymore, the file is rewritten without the hole.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::future::Future;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::output::Logs;
use crate::kernel;

/// The interval for checking log sizes. Polling is used instead of inotify, because each user can
/// only have a few inotify instances.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The size limits of a log, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogLimit {
    /// Logs that use no more disk space than this are not truncated.
    pub(crate) max: u64,
    pub(crate) head: u64,
    pub(crate) tail: u64,
}

pub(crate) const DEFAULT_LIMIT: LogLimit = LogLimit {
    max: 32 << 20,
    head: 4 << 20,
    tail: 12 << 20,
};
/// The file system block size, to which holes are aligned.
const BLOCK: u64 = 4096;

/// Truncates large logs and remembers their paths. Clones share the same set of paths.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogLimiter(Arc<Mutex<BTreeSet<PathBuf>>>);

impl LogLimiter {
    /// Enforces the size limit on a process's logs until the process exits.
    pub(crate) fn watch(&self, logs: Logs, exited: impl Future + Send + 'static) {
        let limiter = self.clone();
        tokio::spawn(async move {
            tokio::pin!(exited);
            loop {
                let has_exited = tokio::select! {
                    _ = &mut exited => true,
                    () = tokio::time::sleep(POLL_INTERVAL) => false,
                };
                for path in logs.paths() {
                    limiter.check(path, DEFAULT_LIMIT);
                }
                if has_exited {
                    return;
                }
            }
        });
    }

    fn check(&self, path: &Path, limit: LogLimit) {
        // Ignore errors, such as a deleted log or a file system that does not support holes.
        if matches!(drop_middle(path, limit), Ok(true)) {
            let mut truncated = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            truncated.insert(path.to_owned());
        }
    }

    /// Removes the holes from the logs. Call this after all writers have exited.
    pub(crate) fn compact(&self) {
        let truncated = std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        for path in truncated {
            // If this fails, the log just contains a range of zeros.
            let _ = compact(&path, DEFAULT_LIMIT);
        }
    }
}

/// Returns the start and end offsets of the range to drop.
fn middle_range(length: u64, limit: LogLimit) -> (u64, u64) {
    let begin = limit.head / BLOCK * BLOCK;
    let end = length.saturating_sub(limit.tail) / BLOCK * BLOCK;
    (begin, end.max(begin))
}

/// Punches a hole in the log if it is over the limit. Returns whether a hole was punched.
fn drop_middle(path: &Path, limit: LogLimit) -> io::Result<bool> {
    let file = OpenOptions::new().write(true).open(path)?;
    let metadata = file.metadata()?;
    let (begin, end) = middle_range(metadata.len(), limit);
    if metadata.blocks() * 512 <= limit.max || begin == end {
        return Ok(false);
    }
    let offset = |at: u64| i64::try_from(at).unwrap_or(i64::MAX);
    kernel::punch_hole(&file, offset(begin), offset(end - begin))?;
    let omission_notice = omission_notice(end - begin);
    file.write_all_at(omission_notice.as_bytes(), begin)?;
    Ok(true)
}

fn omission_notice(bytes: u64) -> String {
    format!("\n[about {bytes} bytes of output were omitted]\n")
}

/// Rewrites a log without its hole.
fn compact(path: &Path, limit: LogLimit) -> io::Result<()> {
    let mut log = File::open(path)?;
    let (begin, end) = middle_range(log.metadata()?.len(), limit);
    if begin == end {
        return Ok(());
    }
    let temporary = path.with_extension("closing");
    let mut file = File::create(&temporary)?;
    io::copy(&mut (&mut log).take(begin), &mut file)?;
    file.write_all(omission_notice(end - begin).as_bytes())?;
    log.seek(SeekFrom::Start(end))?;
    io::copy(&mut log, &mut file)?;
    fs::rename(temporary, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: LogLimit = LogLimit {
        max: 64 * BLOCK,
        head: 8 * BLOCK,
        tail: 8 * BLOCK,
    };

    fn lines(from: u32, to: u32) -> String {
        (from..to).fold(String::new(), |text, number| {
            format!("{text}line {number:07}\n")
        })
    }

    #[test]
    fn keeps_head_and_tail() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let mut log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&path)
            .unwrap();
        log.write_all(lines(0, 1_000).as_bytes()).unwrap();
        assert!(
            !drop_middle(&path, SMALL).unwrap(),
            "the log is below the limit"
        );
        for round in 1..4 {
            log.write_all(lines(round * 100_000, (round + 1) * 100_000).as_bytes())
                .unwrap();
            if !drop_middle(&path, SMALL).unwrap() {
                // This file system does not support holes.
                return;
            }
            assert!(fs::metadata(&path).unwrap().blocks() * 512 <= SMALL.max);
        }
        log.write_all(b"the last line\n").unwrap();
        compact(&path, SMALL).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.len() as u64 <= SMALL.max);
        assert!(text.starts_with("line 0000000\n"));
        assert!(text.ends_with("line 0399999\nthe last line\n"));
        assert_eq!(text.matches("bytes of output were omitted]").count(), 1);
        assert!(!text.contains('\0'));
    }

    #[tokio::test]
    async fn limits_log_until_process_exits() {
        let directory = tempfile::tempdir().unwrap();
        let logs = Logs::combined(directory.path().join("log"));
        let (mut file, _) = logs.open().unwrap();
        let limiter = LogLimiter::default();
        let (end, exited) = tokio::sync::oneshot::channel::<()>();
        let line = vec![b'x'; 1 << 20];
        for _ in 0..40 {
            file.write_all(&line).unwrap();
        }
        limiter.watch(logs.clone(), exited);
        end.send(()).unwrap();
        while Arc::strong_count(&limiter.0) > 1 {
            tokio::task::yield_now().await;
        }
        limiter.compact();
        let kept = fs::metadata(&logs.stdout).unwrap().len();
        assert!(
            kept <= DEFAULT_LIMIT.max || kept == 40 << 20,
            "{kept} bytes are kept"
        );
    }
}
