//! Translates between the queue names that the system under test uses and the names on the server.
//!
//! Parallel scenarios share a server, so each scenario's queue names get a different prefix. For
//! example, a queue that the system calls `jobs` might be `RUN-7-jobs` on the server. The system
//! therefore cannot reach another scenario's queues, even if it creates or looks up queues by name.
//!
//! The system never sees the prefix. The history records the server-side names, which include it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use sha2::{Digest as _, Sha256};

/// The maximum length of a queue name.
const MAX_NAME_LEN: usize = 80;
const FIFO_SUFFIX: &str = ".fifo";

/// The queue names of one scenario on one server.
#[derive(Debug, Default)]
pub struct QueueNames {
    /// The prefix of all server-side names. If it is empty, names are not rewritten.
    prefix: String,
    /// Whether the server is external. Requests for anything but this scenario's queues must then
    /// be refused.
    is_confined: bool,
    /// The account in the URLs of the server, once a queue has been created.
    account: OnceLock<String>,
    seen: Mutex<SeenNames>,
}

#[derive(Debug, Default)]
struct SeenNames {
    /// The name that the system uses for each queue, keyed by the server-side name.
    system_names: BTreeMap<String, String>,
    declared: BTreeSet<String>,
    undeclared: BTreeMap<String, Undeclared>,
}

/// The system's use of a queue that the manifest does not declare.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Undeclared {
    /// The number of messages that the system received from the queue.
    pub received: usize,
    /// Whether the queue did not exist at the latest use.
    pub is_missing: bool,
}

fn is_account(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit())
}

impl QueueNames {
    /// Creates a mapping in which server-side names start with `prefix` and a hyphen.
    pub fn with_prefix(prefix: &str) -> Self {
        Self {
            prefix: format!("{prefix}-"),
            ..Self::default()
        }
    }

    /// Like [`Self::with_prefix`], but for an external server.
    pub(crate) fn confined_to(prefix: &str) -> Self {
        Self {
            is_confined: true,
            ..Self::with_prefix(prefix)
        }
    }

    /// Learns the account from the URL that the server has given a queue.
    pub(crate) fn record_url(&self, url: &str) {
        if let Some(account) = url.rsplit('/').nth(1).filter(|part| is_account(part)) {
            self.account.get_or_init(|| account.to_owned());
        }
    }

    /// If `path` ends in an AWS account ID, replaces that ID with the server's account. A system
    /// often has its real account in its queue URLs.
    pub(super) fn with_own_account(&self, path: &str) -> String {
        match (path.rsplit_once('/'), self.account.get()) {
            (Some((start, account)), Some(own)) if is_account(account) => format!("{start}/{own}"),
            _ => path.to_owned(),
        }
    }

    pub(super) fn is_confined(&self) -> bool {
        self.is_confined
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
        let server_name = self.server_name(name);
        self.seen().declared.insert(server_name.clone());
        server_name
    }

    /// Returns the server-side name of a queue. A name that already has the prefix is unchanged.
    pub fn server_name(&self, name: &str) -> String {
        if name.starts_with(&self.prefix) {
            return name.to_owned();
        }
        let prefixed = [&self.prefix, name].concat();
        let server_name = if prefixed.len() > MAX_NAME_LEN && name.len() <= MAX_NAME_LEN {
            self.shortened(name)
        } else {
            prefixed
        };
        let mut seen = self.seen();
        if !seen.system_names.contains_key(&server_name) {
            seen.system_names
                .insert(server_name.clone(), name.to_owned());
        }
        server_name
    }

    /// Shortens a name that would be too long with the prefix, using a hash to keep it unique.
    fn shortened(&self, name: &str) -> String {
        let suffix = if name.ends_with(FIFO_SUFFIX) {
            FIFO_SUFFIX
        } else {
            ""
        };
        let digest = Sha256::digest(name)
            .iter()
            .take(6)
            .fold(String::new(), |mut text, byte| {
                let _ = write!(text, "{byte:02x}");
                text
            });
        let max_stem_len =
            MAX_NAME_LEN.saturating_sub(self.prefix.len() + 1 + digest.len() + suffix.len());
        let stem: String = name.chars().take(max_stem_len).collect();
        format!("{}{stem}-{digest}{suffix}", self.prefix)
    }

    /// Returns the name that the system uses for a queue, or `None` if the queue belongs to another
    /// scenario.
    pub fn system_name(&self, server_name: &str) -> Option<String> {
        if let Some(name) = self.seen().system_names.get(server_name) {
            return Some(name.clone());
        }
        let name = server_name.strip_prefix(&self.prefix)?;
        Some(name.to_owned())
    }

    /// Records that the system used the queue with this server-side name. `received` is the number
    /// of messages that it got, or `None` if the queue does not exist.
    pub(super) fn record_usage(&self, server_name: &str, received: Option<usize>) {
        if self.prefix.is_empty() {
            return;
        }
        let mut seen = self.seen();
        if seen.declared.contains(server_name) {
            return;
        }
        let usage = seen.undeclared.entry(server_name.to_owned()).or_default();
        usage.received += received.unwrap_or_default();
        usage.is_missing = received.is_none();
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
    fn names_round_trip() {
        let names = QueueNames::with_prefix("run-1");
        for name in [
            "jobs",
            "jobs.fifo",
            &"x".repeat(80),
            &format!("{}.fifo", "y".repeat(75)),
        ] {
            let server_name = names.server_name(name);
            assert!(
                server_name.starts_with("run-1-") && server_name.len() <= 80,
                "{server_name}"
            );
            assert_eq!(
                server_name.ends_with(FIFO_SUFFIX),
                name.ends_with(FIFO_SUFFIX)
            );
            assert_eq!(names.system_name(&server_name).as_deref(), Some(name));
            assert_eq!(names.server_name(&server_name), server_name);
        }
        assert_eq!(names.system_name("run-2-jobs"), None);
        assert_eq!(names.system_name("run-1-later").as_deref(), Some("later"));
    }

    #[test]
    fn overlong_name_is_not_shortened() {
        let names = QueueNames::with_prefix("run-1");
        assert!(names.server_name(&"x".repeat(81)).len() > 80);
    }

    #[test]
    fn empty_prefix_keeps_names() {
        let names = QueueNames::default();
        assert_eq!(names.server_name("jobs"), "jobs");
        assert_eq!(names.system_name("jobs").as_deref(), Some("jobs"));
        names.record_usage("jobs", Some(1));
        assert!(names.undeclared().is_empty());
    }

    #[test]
    fn records_only_undeclared_queues() {
        let names = QueueNames::with_prefix("run-1");
        let jobs = names.declare("jobs");
        names.record_usage(&jobs, Some(3));
        names.record_usage("run-1-other", Some(0));
        names.record_usage("run-1-other", Some(2));
        let expected = BTreeMap::from([(
            "run-1-other".to_owned(),
            Undeclared {
                received: 2,
                is_missing: false,
            },
        )]);
        assert_eq!(names.undeclared(), expected);
    }

    #[test]
    fn a_queue_is_missing_until_it_is_created() {
        let names = QueueNames::with_prefix("run-1");
        names.record_usage("run-1-jobs", None);
        assert!(names.undeclared()["run-1-jobs"].is_missing);
        names.record_usage("run-1-jobs", Some(0));
        assert!(!names.undeclared()["run-1-jobs"].is_missing);
    }
}
