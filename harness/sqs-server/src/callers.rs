//! Records the client ports that called each queue, except the harness's own. The harness uses them
//! to detect connections that bypassed the proxies.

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

/// The client ports that called each queue, by queue name.
#[derive(Debug, Default)]
pub(crate) struct Callers(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    ports: BTreeMap<String, BTreeSet<u16>>,
    /// The file that stores the ports, if the server is persistent.
    file: Option<File>,
    /// The first write error, after which the file is incomplete.
    trouble: Option<io::Error>,
}

impl Known {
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
    /// Opens the log in a data directory, including the ports from earlier runs of the server.
    pub(crate) fn kept(directory: &Path) -> io::Result<Self> {
        let path = directory.join(FILE);
        let mut known = Known::default();
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(error),
        };
        // An unterminated line belongs to a call that never got a response.
        let whole = text.rfind('\n').map_or("", |end| &text[..=end]);
        for line in whole.lines() {
            if let Some((port, queue)) = line.split_once(' ')
                && let Ok(port) = port.parse()
            {
                known.add(queue, port);
            }
        }
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        file.set_len(whole.len() as u64)?;
        known.file = Some(file);
        Ok(Self(Mutex::new(known)))
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the current request refers to this queue.
    pub(crate) fn note(&self, queue: &str) {
        let Ok(Some(port)) = CALLER.try_with(|caller| *caller) else {
            return;
        };
        let mut known = self.known();
        if known.add(queue, port)
            && let Some(file) = &mut known.file
            && let Err(error) = file.write_all(format!("{port} {queue}\n").as_bytes())
        {
            known.trouble.get_or_insert(error);
        }
    }

    /// Forgets a queue if the harness itself deleted it, because the harness will not ask about it
    /// again.
    pub(crate) fn forget(&self, queue: &str) {
        if matches!(CALLER.try_with(|caller| *caller), Ok(None)) {
            self.known().ports.remove(queue);
        }
    }

    /// Returns the ports that called a queue.
    ///
    /// # Errors
    /// Fails if an earlier write failed, because the log may be incomplete.
    pub(crate) fn of(&self, queue: &str) -> Result<BTreeSet<u16>, String> {
        let known = self.known();
        match &known.trouble {
            Some(error) => Err(format!("cannot write the caller log: {error}")),
            None => Ok(known.ports.get(queue).cloned().unwrap_or_default()),
        }
    }
}

/// Returns `true` if a request comes from the harness's own client.
pub(crate) fn is_own(headers: &HeaderMap) -> bool {
    ["x-amz-user-agent", "user-agent"].iter().any(|name| {
        let agent = headers.get(*name).and_then(|value| value.to_str().ok());
        let own = format!("app/{OWN_APPLICATION}");
        agent.is_some_and(|agent| agent.split(' ').any(|word| word == own))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(callers: &Callers, port: u16, queue: &str) {
        CALLER.sync_scope(Some(port), || callers.note(queue));
    }

    #[test]
    fn callers_are_kept_across_a_death_and_a_torn_line_is_none() {
        let directory = tempfile::tempdir().unwrap();
        let callers = Callers::kept(directory.path()).unwrap();
        note(&callers, 4001, "orders");
        note(&callers, 4001, "orders");
        note(&callers, 4002, "other");
        CALLER.sync_scope(None, || callers.note("orders"));
        drop(callers);
        let path = directory.path().join(FILE);
        let mut torn = OpenOptions::new().append(true).open(path).unwrap();
        torn.write_all(b"40").unwrap();
        let callers = Callers::kept(directory.path()).unwrap();
        note(&callers, 4003, "orders");
        drop(callers);
        let callers = Callers::kept(directory.path()).unwrap();
        assert_eq!(callers.of("orders").unwrap(), BTreeSet::from([4001, 4003]));
        assert_eq!(callers.of("other").unwrap(), BTreeSet::from([4002]));
    }
}
