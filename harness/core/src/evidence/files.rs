//! The writes that have not gone to a rehearsal's own files, and what to tell the user about them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// Bounds the memory for a long run in which each refused file has a new name.
const MAX_REFUSED: usize = 1000;
/// More lines would push the error that they explain off the screen.
const MAX_DESCRIBED: usize = 5;

/// A write that has failed only because of the harness.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedWrite {
    pub role: String,
    /// The file, as `files.allow` takes it.
    pub path: String,
    /// The entry of `files.allow` that would let the write through.
    pub entry: String,
    /// Whether the user has to create that directory first.
    pub is_entry_missing: bool,
    /// The reason, which follows the word "because", and a remedy that keeps the real files safe.
    pub explanation: String,
    /// Whether the processes became ready after it, and so can do without the file.
    pub is_from_startup: bool,
}

/// The writes that were refused, or that have changed real files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileAccess {
    /// The writes in the order in which they were refused.
    pub refused: Vec<RefusedWrite>,
    /// The entries of `files.allow` that were written to.
    pub shared: BTreeSet<String>,
    /// The real files that were written after startup, although `files.allow` does not list them. A machine
    /// without views permits that in a disposable checkout.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub uncompared: BTreeSet<String>,
    /// Whether the processes ran in containers, whose own files the harness does not see.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_containers: bool,
    /// The directories in which a sample has files, although a rehearsal has no copy of them.
    pub unloaded: BTreeSet<String>,
}

impl FileAccess {
    pub fn extend(&mut self, other: Self) {
        for write in other.refused {
            if self.refused.len() < MAX_REFUSED && !self.has_refused(&write) {
                self.refused.push(write);
            }
        }
        self.shared.extend(other.shared);
        self.uncompared.extend(other.uncompared);
        self.has_containers |= other.has_containers;
        self.unloaded.extend(other.unloaded);
    }

    pub fn has_refused(&self, write: &RefusedWrite) -> bool {
        self.refused.iter().any(|known| known.path == write.path)
    }

    /// Describes the first refused write for each line that would allow some, with that line.
    pub fn describe_refusals(&self) -> Vec<String> {
        self.describe_refusals_if(|_| true)
    }

    /// Like [`Self::describe_refusals`], for the writes that `is_selected`.
    pub fn describe_refusals_if(&self, is_selected: impl Fn(&RefusedWrite) -> bool) -> Vec<String> {
        let mut entries = BTreeSet::new();
        let writes = self.refused.iter().filter(|write| is_selected(write));
        let first = writes.filter(|write| entries.insert(&write.entry));
        first.take(MAX_DESCRIBED).map(describe).collect()
    }

    /// Describes the real files that were changed, and what follows from that.
    pub fn describe_shared(&self) -> Vec<String> {
        let describe = |path| {
            format!(
                "all rehearsals share the real files in {path}, and the system has changed some; keep a \
                 PID file or a lock in `${{scratch}}` instead"
            )
        };
        self.shared.iter().map(describe).collect()
    }

    /// Describes the files that samples have to do without.
    pub fn describe_unloaded(&self) -> Vec<String> {
        let describe = |path| {
            format!(
                "samples lack their files in {path}, because a rehearsal has no copy of that directory; \
                 set `MEDIA_ROOT` to `${{scratch}}/media`, and harvest again"
            )
        };
        self.unloaded.iter().map(describe).collect()
    }

    /// Describes all of the access, for a run that has not failed because of it.
    pub fn warnings(&self) -> Vec<String> {
        [
            self.describe_refusals(),
            self.describe_shared(),
            self.describe_unloaded(),
        ]
        .concat()
    }
}

fn describe(write: &RefusedWrite) -> String {
    let RefusedWrite {
        role,
        path,
        explanation,
        ..
    } = write;
    let entry = serde_json::Value::from(write.entry.as_str());
    let create = if write.is_entry_missing {
        "create that directory and "
    } else {
        ""
    };
    format!(
        "refused a write of `{role}` to {path}, because {explanation}\nto let every test change the real \
         files, which are then not compared, {create}add this line to the manifest:\n  files: {{ allow: [{entry}] }}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(paths: &[&str]) -> FileAccess {
        let write = |path: &&str| RefusedWrite {
            role: "worker".to_owned(),
            path: (*path).to_owned(),
            entry: path.rsplit_once('/').unwrap().0.to_owned(),
            is_entry_missing: false,
            explanation: "it is outside".to_owned(),
            is_from_startup: false,
        };
        FileAccess {
            refused: paths.iter().map(write).collect(),
            ..FileAccess::default()
        }
    }

    #[test]
    fn each_directory_is_described_once_with_its_line() {
        let mut all = access(&["/var/log/a", "/var/log/b"]);
        all.extend(access(&["/var/log/a", "~/c"]));
        assert_eq!(all.refused.len(), 3);
        let [log, home] = &all.describe_refusals()[..] else {
            panic!("{all:?}")
        };
        assert!(log.contains("/var/log/a") && log.ends_with(r#"files: { allow: ["/var/log"] }"#));
        assert!(home.ends_with(r#"files: { allow: ["~"] }"#));
    }
}
