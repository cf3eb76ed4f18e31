//! The writes that have not gone to a rehearsal's own files, and what to tell the user about them.

use std::collections::BTreeSet;

/// Bounds the memory for a long run in which each refused file has a new name.
const MAX_REFUSED: usize = 1000;
/// More lines would push the error that they explain off the screen.
const MAX_DESCRIBED: usize = 5;

/// A write that has failed only because of the harness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedWrite {
    pub role: String,
    /// The file, as `files.allow` takes it.
    pub path: String,
    /// The entry of `files.allow` that would let the write through.
    pub directory: String,
    /// Follows the word "because".
    pub reason: String,
    /// Whether the processes became ready after it, and so can do without the file.
    pub is_from_startup: bool,
}

/// The writes that were refused, or that have changed real files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileAccess {
    /// The writes in the order in which they were refused.
    pub refused: Vec<RefusedWrite>,
    /// The entries of `files.allow` that were written to.
    pub shared: BTreeSet<String>,
}

impl FileAccess {
    pub(super) fn extend(&mut self, other: Self) {
        for write in other.refused {
            if self.refused.len() < MAX_REFUSED && !self.has_refused(&write) {
                self.refused.push(write);
            }
        }
        self.shared.extend(other.shared);
    }

    pub fn has_refused(&self, write: &RefusedWrite) -> bool {
        self.refused.iter().any(|known| known.path == write.path)
    }

    /// Describes the first refused write in each directory, with the line that allows it.
    pub fn describe_refusals(&self) -> Vec<String> {
        self.describe_refusals_if(|_| true)
    }

    /// Like [`Self::describe_refusals`], for the writes that `is_selected`.
    pub fn describe_refusals_if(&self, is_selected: impl Fn(&RefusedWrite) -> bool) -> Vec<String> {
        let mut directories = BTreeSet::new();
        let writes = self.refused.iter().filter(|write| is_selected(write));
        let first = writes.filter(|write| directories.insert(&write.directory));
        first.take(MAX_DESCRIBED).map(describe).collect()
    }

    /// Describes the refusals and the shared files, for a run that has not failed because of them.
    pub fn warnings(&self) -> Vec<String> {
        let shared = self.shared.iter().map(|path| {
            format!("the system has changed real files in {path}, which all rehearsals share")
        });
        self.describe_refusals().into_iter().chain(shared).collect()
    }
}

fn describe(write: &RefusedWrite) -> String {
    let RefusedWrite {
        role,
        path,
        directory,
        reason,
        ..
    } = write;
    let entry = serde_json::Value::from(directory.as_str());
    format!(
        "refused a write of `{role}` to {path}, because {reason}; if the system may change the real \
         files, add this line to the manifest:\n  files: {{ allow: [{entry}] }}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(paths: &[&str]) -> FileAccess {
        let write = |path: &&str| RefusedWrite {
            role: "worker".to_owned(),
            path: (*path).to_owned(),
            directory: path.rsplit_once('/').unwrap().0.to_owned(),
            reason: "it is outside".to_owned(),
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
