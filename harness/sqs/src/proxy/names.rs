//! Maps queue names between the system and the server.
//!
//! Parallel scenarios share a server, so each one gets its own prefix. A queue that the system
//! calls `jobs` is `RUN-7-jobs` on the server. This keeps a library that creates or looks up queues
//! by name away from the queues of other scenarios.
//!
//! The system only sees its own names. The history records the server-side names.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::{Mutex, MutexGuard, PoisonError};

use sha2::{Digest as _, Sha256};

/// The maximum length of a queue name.
const LONGEST: usize = 80;
const FIFO: &str = ".fifo";

/// The queue names of one scenario on one server.
#[derive(Debug, Default)]
pub struct QueueNames {
    /// The prefix of all server-side names. If it is empty, names are not rewritten.
    prefix: String,
    seen: Mutex<SeenNames>,
}

#[derive(Debug, Default)]
struct SeenNames {
    /// The system's name for each server-side name.
    own: BTreeMap<String, String>,
    declared: BTreeSet<String>,
    undeclared: BTreeMap<String, Undeclared>,
}

/// The system's use of a queue that the manifest does not declare.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Undeclared {
    /// The number of messages that the system received from it.
    pub taken: usize,
}

impl QueueNames {
    /// Creates a mapping in which server-side names start with `prefix` and a hyphen.
    pub fn beginning_with(prefix: &str) -> Self {
        Self {
            prefix: format!("{prefix}-"),
            seen: Mutex::default(),
        }
    }

    fn seen(&self) -> MutexGuard<'_, SeenNames> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the prefix of all server-side names.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Registers a queue from the manifest and returns its server-side name.
    pub fn declare(&self, name: &str) -> String {
        let at_server = self.at_server(name);
        self.seen().declared.insert(at_server.clone());
        at_server
    }

    /// Returns the server-side name of a queue. A name that already has the prefix is unchanged.
    pub fn at_server(&self, name: &str) -> String {
        if name.starts_with(&self.prefix) {
            return name.to_owned();
        }
        let whole = [&self.prefix, name].concat();
        let at_server = if whole.len() > LONGEST && name.len() <= LONGEST {
            self.shortened(name)
        } else {
            whole
        };
        let mut seen = self.seen();
        if !seen.own.contains_key(&at_server) {
            seen.own.insert(at_server.clone(), name.to_owned());
        }
        at_server
    }

    /// Shortens a name that would be too long with the prefix, using a hash to keep it unique.
    fn shortened(&self, name: &str) -> String {
        let ending = if name.ends_with(FIFO) { FIFO } else { "" };
        let digest = Sha256::digest(name)
            .iter()
            .take(6)
            .fold(String::new(), |mut text, byte| {
                let _ = write!(text, "{byte:02x}");
                text
            });
        let room = LONGEST.saturating_sub(self.prefix.len() + 1 + digest.len() + ending.len());
        let stem: String = name.chars().take(room).collect();
        format!("{}{stem}-{digest}{ending}", self.prefix)
    }

    /// Returns the system's name for a queue, or `None` if it belongs to another scenario.
    pub fn of_system(&self, at_server: &str) -> Option<String> {
        if let Some(name) = self.seen().own.get(at_server) {
            return Some(name.clone());
        }
        let name = at_server.strip_prefix(&self.prefix)?;
        Some(name.to_owned())
    }

    /// Records that the system used the queue with this server-side name.
    pub(super) fn note(&self, at_server: &str, taken: usize) {
        if self.prefix.is_empty() {
            return;
        }
        let mut seen = self.seen();
        if seen.declared.contains(at_server) {
            return;
        }
        let name = at_server.to_owned();
        seen.undeclared.entry(name).or_default().taken += taken;
    }

    /// Returns the undeclared queues that the system created or used, by server-side name.
    pub fn undeclared(&self) -> BTreeMap<String, Undeclared> {
        self.seen().undeclared.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_goes_to_the_server_and_comes_back() {
        let names = QueueNames::beginning_with("run-1");
        for name in [
            "jobs",
            "jobs.fifo",
            &"x".repeat(80),
            &format!("{}.fifo", "y".repeat(75)),
        ] {
            let at_server = names.at_server(name);
            assert!(
                at_server.starts_with("run-1-") && at_server.len() <= 80,
                "{at_server}"
            );
            assert_eq!(at_server.ends_with(FIFO), name.ends_with(FIFO));
            assert_eq!(names.of_system(&at_server).as_deref(), Some(name));
            assert_eq!(names.at_server(&at_server), at_server);
        }
        assert_eq!(names.of_system("run-2-jobs"), None);
        assert_eq!(names.of_system("run-1-later").as_deref(), Some("later"));
    }

    #[test]
    fn what_is_too_long_anyway_is_the_server_s_to_refuse() {
        let names = QueueNames::beginning_with("run-1");
        assert!(names.at_server(&"x".repeat(81)).len() > 80);
    }

    #[test]
    fn without_a_prefix_all_stays() {
        let names = QueueNames::default();
        assert_eq!(names.at_server("jobs"), "jobs");
        assert_eq!(names.of_system("jobs").as_deref(), Some("jobs"));
        names.note("jobs", 1);
        assert!(names.undeclared().is_empty());
    }

    #[test]
    fn only_what_is_not_declared_is_noted() {
        let names = QueueNames::beginning_with("run-1");
        let jobs = names.declare("jobs");
        names.note(&jobs, 3);
        names.note("run-1-other", 0);
        names.note("run-1-other", 2);
        let expected = BTreeMap::from([("run-1-other".to_owned(), Undeclared { taken: 2 })]);
        assert_eq!(names.undeclared(), expected);
    }
}
