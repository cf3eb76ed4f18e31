//! Records the client ports from which each queue was accessed, excluding the harness's own ports.
//!
//! The harness uses these ports to detect connections that bypassed the proxies.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use hyper::HeaderMap;

/// The SDK application name that identifies the harness's own client.
pub const OWN_APPLICATION: &str = "rehearsal-harness";

tokio::task_local! {
    /// The client port of the current request, or `None` for the harness's own requests.
    pub(crate) static CALLER: Option<u16>;
}

const FILE: &str = "queue-callers";

/// The client ports from which each queue was accessed, by queue name.
#[derive(Debug, Default)]
pub(crate) struct Callers(Mutex<CallerLog>);

#[derive(Debug, Default)]
struct CallerLog {
    ports: BTreeMap<String, BTreeSet<u16>>,
    /// The file that stores the ports, if the server is persistent.
    file: Option<File>,
    /// The first error that occurred while writing to `file`. If it is set, the file is incomplete.
    write_error: Option<io::Error>,
}

impl CallerLog {
    /// Adds a port and returns `true` if it is new.
    fn add(&mut self, queue: &str, port: u16) -> bool {
        if let Some(ports) = self.ports.get_mut(queue) {
            ports.insert(port)
        } else {
            let ports = BTreeSet::from([port]);
            self.ports.insert(queue.to_owned(), ports).is_none()
        }
    }
}

impl Callers {
    /// Opens the log in the data directory, and loads the ports that earlier runs of the server
    /// recorded.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let path = directory.join(FILE);
        let mut log = CallerLog::default();
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(error),
        };
        // Ignore an incomplete last line. It means that the server was killed while writing the
        // line, before it responded to the request.
        let complete = text.rfind('\n').map_or("", |end| &text[..=end]);
        for line in complete.lines() {
            if let Some((port, queue)) = line.split_once(' ')
                && let Ok(port) = port.parse()
            {
                log.add(queue, port);
            }
        }
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        file.set_len(complete.len() as u64)?;
        log.file = Some(file);
        Ok(Self(Mutex::new(log)))
    }

    fn log(&self) -> MutexGuard<'_, CallerLog> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the current request's client port accessed `queue`. Ignores the harness's own
    /// requests.
    pub(crate) fn record(&self, queue: &str) {
        let Ok(Some(port)) = CALLER.try_with(|caller| *caller) else {
            return;
        };
        let mut log = self.log();
        if log.add(queue, port)
            && let Some(file) = &mut log.file
            && let Err(error) = file.write_all(format!("{port} {queue}\n").as_bytes())
        {
            log.write_error.get_or_insert(error);
        }
    }

    /// Forgets a deleted queue's ports, but only if the harness deleted the queue. If the system
    /// deleted it, the harness still needs the ports.
    pub(crate) fn forget(&self, queue: &str) {
        if matches!(CALLER.try_with(|caller| *caller), Ok(None)) {
            self.log().ports.remove(queue);
        }
    }

    /// Returns the client ports from which `queue` was accessed.
    ///
    /// # Errors
    /// Fails if an earlier write failed, because the log may be incomplete.
    pub(crate) fn ports(&self, queue: &str) -> Result<BTreeSet<u16>, String> {
        let log = self.log();
        match &log.write_error {
            Some(error) => Err(format!("cannot write the caller log: {error}")),
            None => Ok(log.ports.get(queue).cloned().unwrap_or_default()),
        }
    }
}

/// Returns `true` if a request comes from the harness's own client.
pub(crate) fn is_from_harness(headers: &HeaderMap) -> bool {
    ["x-amz-user-agent", "user-agent"].iter().any(|name| {
        let agent = headers.get(*name).and_then(|value| value.to_str().ok());
        let expected = format!("app/{OWN_APPLICATION}");
        agent.is_some_and(|agent| agent.split(' ').any(|word| word == expected))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(callers: &Callers, port: u16, queue: &str) {
        CALLER.sync_scope(Some(port), || callers.record(queue));
    }

    #[test]
    fn survives_restart_and_ignores_torn_line() {
        let directory = tempfile::tempdir().unwrap();
        let callers = Callers::open(directory.path()).unwrap();
        record(&callers, 4001, "orders");
        record(&callers, 4001, "orders");
        record(&callers, 4002, "other");
        CALLER.sync_scope(None, || callers.record("orders"));
        drop(callers);
        let path = directory.path().join(FILE);
        let mut torn = OpenOptions::new().append(true).open(path).unwrap();
        torn.write_all(b"40").unwrap();
        let callers = Callers::open(directory.path()).unwrap();
        record(&callers, 4003, "orders");
        drop(callers);
        let callers = Callers::open(directory.path()).unwrap();
        assert_eq!(
            callers.ports("orders").unwrap(),
            BTreeSet::from([4001, 4003])
        );
        assert_eq!(callers.ports("other").unwrap(), BTreeSet::from([4002]));
    }
}
