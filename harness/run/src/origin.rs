//! What a run has tested: the commit of the project, the driver and the selection.

use std::fmt;
use std::path::Path;
use std::process::Command;

use serde::{Deserialize, Serialize};

use crate::hints::quote;

/// The number of digits of a commit that people are shown.
const SHORT_COMMIT_LEN: usize = 12;

/// The facts that say what the results of a run are about. Every report names them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The Git commit of the repository that holds the manifest, if there is one.
    pub commit: Option<String>,
    /// Whether that repository had changes or new files when the run started.
    pub dirty: bool,
    pub driver: String,
    /// The arguments that chose the tests. It is empty for the default ones.
    pub selection: Vec<String>,
}

impl Origin {
    /// Asks Git about the repository of `manifest`. Call this before the run writes any file.
    pub fn new(manifest: &Path, driver: String, selection: Vec<String>) -> Self {
        let commit = find_commit(manifest);
        let status = ["status", "--porcelain", "--untracked-files=normal"];
        // A checkout is called clean only if Git says so.
        let dirty = commit.is_some() && git(manifest, &status).is_none_or(|text| !text.is_empty());
        Self {
            commit,
            dirty,
            driver,
            selection,
        }
    }

    /// Returns the origin of the merged results of `shards`.
    pub fn of_shards<'a>(mut shards: impl Iterator<Item = &'a Self>) -> Option<Self> {
        let mut merged = shards.next()?.clone();
        merged.dirty |= shards.any(|shard| shard.dirty);
        merged
            .selection
            .retain(|argument| !argument.starts_with("--shard="));
        Some(merged)
    }

    /// Returns the texts that can come from the user or from another machine.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let texts = self.commit.iter_mut().chain([&mut self.driver]);
        texts.chain(&mut self.selection)
    }

    /// Returns the selection as it is written on a command line.
    pub fn describe_selection(&self) -> String {
        if self.selection.is_empty() {
            return "default".to_owned();
        }
        let words: Vec<_> = self.selection.iter().map(|word| quote(word)).collect();
        words.join(" ")
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let commit = self.commit.as_deref().unwrap_or("none");
        let dirty = if self.dirty { " (dirty)" } else { "" };
        write!(
            f,
            "commit {commit:.SHORT_COMMIT_LEN$}{dirty}, driver {}, selection {}",
            self.driver,
            self.describe_selection()
        )
    }
}

pub(crate) fn find_commit(manifest: &Path) -> Option<String> {
    git(manifest, &["rev-parse", "--verify", "--quiet", "HEAD"])
}

/// Returns the output of a Git command in the directory of `manifest`, unless it fails.
fn git(manifest: &Path, arguments: &[&str]) -> Option<String> {
    let manifest = manifest.canonicalize().ok()?;
    let mut git = Command::new("git");
    // Without this option, `status` would write the user's index.
    git.arg("--no-optional-locks").args(arguments);
    let output = git.current_dir(manifest.parent()?).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_change_anywhere_in_the_repository_makes_it_dirty() {
        let root = tempfile::tempdir().unwrap();
        let manifest = root.path().join("shop/rehearsal.yaml");
        fs::create_dir(root.path().join("shop")).unwrap();
        fs::write(&manifest, "").unwrap();
        let origin = || Origin::new(&manifest, "processes".to_owned(), Vec::new());
        let run = |line: &str| git(&manifest, &line.split(' ').collect::<Vec<_>>()).unwrap();
        run("init --quiet ..");
        assert_eq!((origin().commit, origin().dirty), (None, false));
        run("add .");
        run("-c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit -m a");
        let head = Some(run("rev-parse HEAD"));
        assert_eq!((&origin().commit, origin().dirty), (&head, false));
        fs::write(root.path().join("library.py"), "").unwrap();
        assert_eq!((&origin().commit, origin().dirty), (&head, true));
    }

    #[test]
    fn a_merge_is_dirty_if_any_shard_is_and_selects_no_shard() {
        let shard = |number: u8, dirty| Origin {
            commit: None,
            dirty,
            driver: "processes".to_owned(),
            selection: vec!["--fault=kill".to_owned(), format!("--shard={number}/2")],
        };
        let merged = Origin::of_shards([shard(1, false), shard(2, true)].iter()).unwrap();
        assert!(merged.dirty);
        assert_eq!(merged.selection, ["--fault=kill"]);
    }
}
