//! Reads and writes `shard.json`. `rehearse merge` uses this file to check that all shards come
//! from the same run.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use rehearsal_core::text::hex;
use rehearsal_gherkin::Shard;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::accepted::{FileError, read_json, write_json};

const FILE: &str = "shard.json";

/// A command that can be sharded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Command {
    Run,
    Explore,
    Mutate,
}

/// The contents of `shard.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShardFile {
    command: Command,
    system: String,
    /// A digest of the full list of scenarios, tests or mutants, before it is divided into shards.
    work: String,
    shard: Shard,
}

/// The reason that shards cannot be merged.
#[derive(Debug, thiserror::Error, miette::Diagnostic)]
pub enum MergeError {
    #[error(transparent)]
    #[diagnostic(help("pass the directories of sharded runs, or their names under `--reports`"))]
    Unreadable(#[from] FileError),
    #[error("{} and {} are not shards of the same run: they differ in {difference}", .first.display(), .second.display())]
    #[diagnostic(help("run all shards on the same commit with the same options"))]
    Mismatch {
        first: PathBuf,
        second: PathBuf,
        difference: &'static str,
    },
    #[error("{} and {} are both shard {number}", .first.display(), .second.display())]
    #[diagnostic(help("pass each shard once; for a resumed shard, pass only the last run"))]
    Duplicate {
        first: PathBuf,
        second: PathBuf,
        number: usize,
    },
    #[error("shard {number}/{of} is missing")]
    Missing { number: usize, of: usize },
}

impl ShardFile {
    /// Creates the file contents for one shard. `work` lists the scenarios, tests or mutants of the
    /// whole run, not just those of this shard. A run without `--shard` counts as shard 1/1.
    pub fn new(
        command: Command,
        system: &str,
        shard: Option<Shard>,
        work: impl IntoIterator<Item = String>,
    ) -> Self {
        let work: Vec<String> = work.into_iter().collect();
        Self {
            command,
            system: system.to_owned(),
            work: hex(&Sha256::digest(work.join("\0"))[..8]),
            shard: shard.unwrap_or(Shard { number: 1, of: 1 }),
        }
    }

    /// Writes the file into a run's directory.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, directory: &Path) -> Result<(), FileError> {
        write_json(&directory.join(FILE), self)
    }

    fn difference(&self, other: &Self) -> Option<&'static str> {
        let same = [
            (self.command == other.command, "the command"),
            (self.system == other.system, "the system"),
            (self.shard.of == other.shard.of, "the number of shards"),
            (
                self.work == other.work,
                "their scenarios, crash points or mutants",
            ),
        ];
        same.into_iter().find(|(same, _)| !same).map(|(_, it)| it)
    }
}

/// The shards of one run, without duplicates.
#[derive(Debug)]
pub struct Shards {
    first: ShardFile,
    directories: BTreeMap<usize, PathBuf>,
}

impl Shards {
    /// Reads the shards in these run directories.
    ///
    /// # Errors
    /// If a shard is unreadable, belongs to another run, or is a duplicate.
    pub fn read(runs: &[PathBuf]) -> Result<Self, MergeError> {
        let none = MergeError::Missing { number: 1, of: 1 };
        let first: ShardFile = read_json(&runs.first().ok_or(none)?.join(FILE))?;
        let mut directories = BTreeMap::new();
        for run in runs {
            let file: ShardFile = read_json(&run.join(FILE))?;
            if let Some(difference) = first.difference(&file) {
                return Err(MergeError::Mismatch {
                    first: runs[0].clone(),
                    second: run.clone(),
                    difference,
                });
            }
            if let Some(first) = directories.insert(file.shard.number, run.clone()) {
                return Err(MergeError::Duplicate {
                    first,
                    second: run.clone(),
                    number: file.shard.number,
                });
            }
        }
        Ok(Self { first, directories })
    }

    /// Returns the command that produced the shards.
    pub fn command(&self) -> Command {
        self.first.command
    }

    /// Returns the run directories in shard order. There is at least one.
    pub fn directories(&self) -> Vec<&Path> {
        self.directories.values().map(PathBuf::as_path).collect()
    }

    /// Checks that all shards are present.
    ///
    /// # Errors
    /// Reports the first missing shard.
    pub fn check_complete(&self) -> Result<(), MergeError> {
        let of = self.first.shard.of;
        let missing = (1..=of).find(|number| !self.directories.contains_key(number));
        missing.map_or(Ok(()), |number| Err(MergeError::Missing { number, of }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shard(command: Command, system: &str, shard: &str, work: &str) -> ShardFile {
        ShardFile::new(command, system, shard.parse().ok(), [work.to_owned()])
    }

    fn with_first_of_two(other: &ShardFile) -> Result<(), MergeError> {
        let root = tempfile::tempdir().unwrap();
        let runs = ["a", "b"].map(|name| root.path().join(name));
        shard(Command::Run, "shop", "1/2", "w").write(&runs[0])?;
        other.write(&runs[1])?;
        let half = Shards::read(&runs[..1])?.check_complete();
        assert!(matches!(half, Err(MergeError::Missing { number: 2, .. })));
        Shards::read(&runs)?.check_complete()
    }

    #[test]
    fn rejects_missing_duplicate_and_mismatched_shards() {
        with_first_of_two(&shard(Command::Run, "shop", "2/2", "w")).unwrap();
        let duplicate = with_first_of_two(&shard(Command::Run, "shop", "1/2", "w"));
        assert!(matches!(duplicate, Err(MergeError::Duplicate { .. })));
        for mismatched in [
            shard(Command::Mutate, "shop", "2/2", "w"),
            shard(Command::Run, "desk", "2/2", "w"),
            shard(Command::Run, "shop", "2/3", "w"),
            shard(Command::Run, "shop", "2/2", "other"),
        ] {
            let result = with_first_of_two(&mismatched);
            assert!(matches!(result, Err(MergeError::Mismatch { .. })));
        }
    }
}
