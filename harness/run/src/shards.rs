//! Reads and writes `shard.json`. `rehearse merge` and `--resume` use this file to check that
//! results come from the same run, and to find the shards that are incomplete.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::{fs, io};

use rehearsal_core::format::Version;
use rehearsal_core::private_dir::create_output_dir;
use rehearsal_core::text::hex;
use rehearsal_manifest::Manifest;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::accepted::{FileError, RUN_VERSION, SHARD_FILE as FILE, read_json, replace_json};
use crate::origin::find_commit;

pub const SUMMARY: &str = "summary.json";
/// An empty file that marks a shard whose results `rehearse merge` has copied.
const MERGED: &str = "merged";
/// The files from which `rehearse merge` reads the results of a shard.
const RESULT_FILES: [&str; 4] = [
    SUMMARY,
    "recording.json.gz",
    "rollout.json.gz",
    "mutants.json",
];

/// One part of a test suite that is split across several runs. `2/3` is the second of three parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// The shard's number, starting at 1.
    pub number: usize,
    /// The total number of shards.
    pub of: usize,
}

impl Shard {
    /// Returns the argument that selects this shard.
    pub fn to_arg(self) -> String {
        format!("--shard={}/{}", self.number, self.of)
    }
}

impl FromStr for Shard {
    type Err = ShardError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parsed = text
            .split_once('/')
            .and_then(|(number, of)| Some((number.parse().ok()?, of.parse().ok()?)));
        match parsed {
            Some((number, of)) if 1 <= number && number <= of => Ok(Self { number, of }),
            _ => Err(ShardError(text.to_owned())),
        }
    }
}

/// An invalid `--shard` value.
#[derive(Debug, thiserror::Error, miette::Diagnostic)]
#[error("invalid shard `{0}`")]
#[diagnostic(help("use `N/TOTAL` with N from 1 to TOTAL, such as `1/3`"))]
pub struct ShardError(String);

/// A command that can be sharded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Command {
    Run,
    Explore,
    Rollout,
    Mutate,
}

/// The contents of `shard.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShardFile {
    #[serde(default)]
    version: Version<RUN_VERSION>,
    command: Command,
    system: String,
    /// A digest of the full list of scenarios, tests or mutants, before it is divided into shards.
    /// It is `None` until that list is known.
    work: Option<String>,
    /// A digest of the manifest and of the scripts that its commands name.
    sources: Option<String>,
    /// The Git commit of the project, if it is in a repository.
    commit: Option<String>,
    shard: Shard,
    /// A digest of each result file. It stays `None` if the shard is interrupted or killed.
    results: Option<BTreeMap<String, String>>,
}

/// The reason that shards cannot be merged or resumed.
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
    #[diagnostic(help("pass each shard once; for a resumed shard, pass only its `latest` run"))]
    Duplicate {
        first: PathBuf,
        second: PathBuf,
        number: usize,
    },
    #[error("cannot resume {}: it differs from this run in {difference}", .earlier.display())]
    #[diagnostic(help("use the same commit and options as before, or remove `--resume`"))]
    NotResumable {
        earlier: PathBuf,
        difference: &'static str,
    },
    #[error("cannot resume: the earlier run {0}")]
    #[diagnostic(help("remove `--resume` to run the shard again"))]
    Damaged(String),
}

impl ShardFile {
    /// Describes a shard that is about to start. A run without `--shard` counts as shard 1/1.
    pub fn new(command: Command, system: &str, shard: Option<Shard>) -> Self {
        Self {
            version: Version,
            command,
            system: system.to_owned(),
            work: None,
            sources: None,
            commit: None,
            shard: shard.unwrap_or(Shard { number: 1, of: 1 }),
            results: None,
        }
    }

    /// Records which version of the system is tested. Programs are left out, because two builds of
    /// the same code can differ.
    #[must_use]
    pub fn with_sources(self, manifest: &Path) -> Self {
        let mut paths = vec![manifest.to_owned()];
        if let Ok(manifest) = Manifest::load(manifest) {
            let processes = manifest.processes.values().map(|process| &process.command);
            let words = processes
                .chain(&manifest.prepare)
                .flat_map(|command| &command.words);
            let words = words.filter_map(|word| word.render(&|_| None).ok());
            paths.extend(words.map(|word| manifest.root.join(word)));
        }
        let files = paths.iter().filter(|path| path.is_file());
        let texts: Vec<String> = files
            .filter_map(|path| fs::read_to_string(path).ok())
            .collect();
        Self {
            sources: Some(digest(&texts)),
            commit: find_commit(manifest),
            ..self
        }
    }

    /// Sets the scenarios, tests or mutants of the whole run, not just those of this shard.
    #[must_use]
    pub fn with_work(self, work: impl IntoIterator<Item = String>) -> Self {
        let work: Vec<String> = work.into_iter().collect();
        let work = Some(digest(&work));
        Self { work, ..self }
    }

    /// Checks that this shard can continue the run in the directory `earlier`.
    ///
    /// # Errors
    /// If that run is unreadable, or is not the same shard of the same work.
    pub fn resuming(self, earlier: &Path) -> Result<Self, MergeError> {
        let other: Self = read_json(&earlier.join(FILE))?;
        let number = (self.shard.number != other.shard.number).then_some("the shard number");
        if let Some(damage) = find_gap(earlier)
            && other.results.is_some()
        {
            return Err(MergeError::Damaged(damage));
        }
        match self.difference(&other).or(number) {
            Some(difference) => Err(MergeError::NotResumable {
                earlier: earlier.to_owned(),
                difference,
            }),
            None => Ok(Self {
                work: self.work.or(other.work),
                ..self
            }),
        }
    }

    /// Writes the file into a run's directory.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, directory: &Path) -> Result<(), FileError> {
        replace_json(&directory.join(FILE), self)
    }

    /// Records that the run in `directory` has finished. Call this after its results are written.
    ///
    /// # Errors
    /// If the file cannot be read or written.
    pub fn finish(directory: &Path) -> Result<(), FileError> {
        let mut file: Self = read_json(&directory.join(FILE))?;
        let results = RESULT_FILES.into_iter();
        let results =
            results.filter_map(|name| Some((name.to_owned(), digest_file(directory, name)?)));
        file.results = Some(results.collect());
        file.write(directory)
    }

    /// Returns whether the run in `directory` has finished.
    pub fn is_finished(directory: &Path) -> bool {
        read_json(&directory.join(FILE)).is_ok_and(|file: Self| file.results.is_some())
    }

    /// Returns whether `directory` has one of several shards, and no merge has copied its results.
    pub fn awaits_merge(directory: &Path) -> bool {
        read_json(&directory.join(FILE)).is_ok_and(|file: Self| file.shard.of > 1)
            && !directory.join(MERGED).exists()
    }

    /// Names the first thing that shows that two shards are not from the same run. The commit and
    /// the work are compared only if both shards know them.
    fn difference(&self, other: &Self) -> Option<&'static str> {
        let works = self.work.as_ref().zip(other.work.as_ref());
        let commits = self.commit.as_ref().zip(other.commit.as_ref());
        let same = [
            (self.command == other.command, "the command"),
            (self.system == other.system, "the system"),
            (self.sources == other.sources, "the manifest or its scripts"),
            (
                commits.is_none_or(|(own, other)| own == other),
                "the Git commit",
            ),
            (self.shard.of == other.shard.of, "the number of shards"),
            (
                works.is_none_or(|(own, other)| own == other),
                "the scenarios, crash points or mutants",
            ),
        ];
        same.into_iter()
            .find(|(same, _)| !same)
            .map(|(_, difference)| difference)
    }
}

fn digest(texts: &[String]) -> String {
    digest_bytes(texts.join("\0").as_bytes())
}

fn digest_bytes(bytes: &[u8]) -> String {
    hex(&Sha256::digest(bytes)[..8])
}

fn digest_file(directory: &Path, name: &str) -> Option<String> {
    Some(digest_bytes(&fs::read(directory.join(name)).ok()?))
}

/// Says why the results of the shard in `directory` are incomplete, if they are.
fn find_gap(directory: &Path) -> Option<String> {
    let file = read_json::<ShardFile>(&directory.join(FILE)).ok();
    let Some(results) = file.and_then(|file| file.results) else {
        let directory = directory.display();
        return Some(format!(
            "did not finish; continue it with `--resume {directory}`"
        ));
    };
    results.into_iter().find_map(|(name, expected)| {
        let path = directory.join(&name);
        match digest_file(directory, &name) {
            None => Some(format!("has lost {}", path.display())),
            Some(actual) if actual != expected => Some(format!(
                "wrote {}, but the file has changed since",
                path.display()
            )),
            Some(_) => None,
        }
    })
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
    ///
    /// # Panics
    /// If `runs` is empty.
    pub fn read(runs: &[PathBuf]) -> Result<Self, MergeError> {
        let mut files = Vec::new();
        let mut absent = None;
        for run in runs {
            match read_json::<ShardFile>(&run.join(FILE)) {
                Ok(file) => files.push((run, file)),
                Err(error) if run.join(FILE).exists() => return Err(error.into()),
                Err(error) => absent = absent.or(Some(error)),
            }
        }
        // A shard that was killed early leaves no directory. It is reported as missing.
        let has_gap = files
            .first()
            .is_some_and(|(_, file)| files.len() < file.shard.of);
        if let Some(error) = absent
            && !has_gap
        {
            return Err(error.into());
        }
        // Compare with a shard that knows its work, because an unknown `work` matches any other.
        let planned = files.iter().find(|(_, file)| file.work.is_some());
        let (first_run, first) = planned.unwrap_or(&files[0]).clone();
        let mut directories = BTreeMap::new();
        for (run, file) in files {
            if let Some(difference) = first.difference(&file) {
                return Err(MergeError::Mismatch {
                    first: first_run.clone(),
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

    /// Returns the name of the system under test.
    pub fn system(&self) -> &str {
        &self.first.system
    }

    /// Returns how the project of `manifest` differs from the one that the shards tested.
    pub fn difference_from(&self, manifest: &Path) -> Option<&'static str> {
        let is_same_system =
            Manifest::load(manifest).is_ok_and(|loaded| loaded.name == self.system());
        let current = is_same_system.then(|| self.first.clone().with_sources(manifest))?;
        self.first.difference(&current)
    }

    /// Returns the run directories in shard order. There is at least one.
    pub fn directories(&self) -> Vec<&Path> {
        self.directories.values().map(PathBuf::as_path).collect()
    }

    /// Allows later runs to delete these shards, unless some results are still missing.
    pub fn mark_merged(&self) {
        if self.gaps().is_empty() {
            for directory in self.directories.values() {
                // A shard in a read-only directory stays unmarked, and cannot be deleted anyway.
                let _ = fs::write(directory.join(MERGED), "");
            }
        }
    }

    /// Describes each shard that is missing, did not finish or has lost results.
    pub fn gaps(&self) -> Vec<String> {
        let of = self.first.shard.of;
        let gaps = (1..=of).filter_map(|number| {
            let gap = match self.directories.get(&number) {
                None => "is missing".to_owned(),
                Some(run) => find_gap(run)?,
            };
            Some(format!(
                "the results are incomplete: shard {number}/{of} {gap}"
            ))
        });
        gaps.collect()
    }
}

/// Copies the directory of one scenario or test from the run `from` to the run `to`. Returns the
/// new path of its `history`. This works even if `from` has been moved since it was written.
pub fn copy_files(
    history: Option<&Path>,
    from: &Path,
    to: &Path,
) -> Result<Option<PathBuf>, FileError> {
    let Some((name, file)) =
        history.and_then(|path| path.parent()?.file_name().zip(path.file_name()))
    else {
        return Ok(None);
    };
    let from = from.join(name);
    let to = to.join(name);
    if from.is_dir() {
        copy_directory(&from, &to).map_err(|error| FileError::new("copy", &from, error))?;
    }
    Ok(Some(to.join(file)))
}

/// Copies directories and regular files. Links are left out, because they could point anywhere.
fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    create_output_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        let target = to.join(entry.file_name());
        if kind.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else if kind.is_file() {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shard(command: Command, system: &str, shard: &str, work: &str) -> ShardFile {
        ShardFile::new(command, system, shard.parse().ok()).with_work([work.to_owned()])
    }

    /// Returns the number of gaps if `other` is merged with a finished first shard.
    fn with_first_of_two(other: &ShardFile) -> Result<usize, MergeError> {
        let root = tempfile::tempdir().unwrap();
        let runs = ["a", "b"].map(|name| root.path().join(name));
        shard(Command::Run, "shop", "1/2", "w").write(&runs[0])?;
        ShardFile::finish(&runs[0])?;
        other.write(&runs[1])?;
        let with_absent = [runs[0].clone(), root.path().join("absent")];
        assert_eq!(Shards::read(&with_absent)?.gaps().len(), 1);
        assert_eq!(Shards::read(&runs[..1])?.gaps().len(), 1);
        Ok(Shards::read(&runs)?.gaps().len())
    }

    #[test]
    fn unfinished_shard_is_a_gap() {
        let unplanned = ShardFile::new(Command::Run, "shop", "2/2".parse().ok());
        assert_eq!(with_first_of_two(&unplanned).unwrap(), 1);
        let mut second = shard(Command::Run, "shop", "2/2", "w");
        assert_eq!(with_first_of_two(&second).unwrap(), 1);
        second.results = Some(BTreeMap::new());
        assert_eq!(with_first_of_two(&second).unwrap(), 0);
    }

    #[test]
    fn shard_awaits_a_complete_merge() {
        let root = tempfile::tempdir().unwrap();
        let runs = ["1/2", "2/2", "1/1"].map(|part| {
            let run = root.path().join(part.replace('/', "-"));
            shard(Command::Run, "shop", part, "w").write(&run).unwrap();
            ShardFile::finish(&run).unwrap();
            run
        });
        let waiting = || runs.each_ref().map(|run| ShardFile::awaits_merge(run));
        Shards::read(&runs[..1]).unwrap().mark_merged();
        assert_eq!(waiting(), [true, true, false]);
        Shards::read(&runs[..2]).unwrap().mark_merged();
        assert_eq!(waiting(), [false; 3]);
    }

    #[test]
    fn lost_or_changed_results_are_a_gap() {
        for name in RESULT_FILES {
            let run = tempfile::tempdir().unwrap();
            let run = run.path();
            let path = run.join(name);
            shard(Command::Run, "shop", "1/1", "w").write(run).unwrap();
            fs::write(&path, "results").unwrap();
            ShardFile::finish(run).unwrap();
            assert_eq!(find_gap(run), None);
            let resume = || shard(Command::Run, "shop", "1/1", "w").resuming(run);
            assert!(resume().is_ok());
            fs::write(&path, "").unwrap();
            assert!(resume().is_err());
            assert!(find_gap(run).is_some_and(|gap| gap.contains(name)));
            fs::remove_file(&path).unwrap();
            assert!(find_gap(run).is_some_and(|gap| gap.contains(name)));
        }
    }

    #[test]
    fn rejects_duplicate_and_mismatched_shards() {
        let duplicate = with_first_of_two(&shard(Command::Run, "shop", "1/2", "w"));
        assert!(matches!(duplicate, Err(MergeError::Duplicate { .. })));
        for mismatched in [
            shard(Command::Mutate, "shop", "2/2", "w"),
            shard(Command::Run, "desk", "2/2", "w"),
            shard(Command::Run, "shop", "2/3", "w"),
            shard(Command::Run, "shop", "2/2", "other"),
            shard(Command::Run, "shop", "2/2", "w").with_sources(Path::new("Cargo.toml")),
        ] {
            let result = with_first_of_two(&mismatched);
            assert!(matches!(result, Err(MergeError::Mismatch { .. })));
        }
    }

    #[test]
    fn compares_commits_if_both_are_known() {
        let at = |commit: Option<&str>| ShardFile {
            commit: commit.map(str::to_owned),
            ..shard(Command::Run, "shop", "1/2", "w")
        };
        assert!(at(Some("a")).difference(&at(Some("b"))).is_some());
        assert_eq!(at(Some("a")).difference(&at(Some("a"))), None);
        assert_eq!(at(Some("a")).difference(&at(None)), None);
    }
}
