//! Deletes old runs and prunes the files of passed scenarios.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::num::NonZeroUsize;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;

use flate2::Compression;
use flate2::write::GzEncoder;
use rehearsal_run::shards::ShardFile;
use rehearsal_run::{Exit, Keep, RunDirectory};
use serde::Deserialize;

use super::{Report, ReportError};
use crate::{RunEvent, ScenarioOutcome};

/// The default of `--keep-runs`. It is enough to compare a few attempts at a fix.
pub const DEFAULT_KEPT_RUNS: NonZeroUsize = NonZeroUsize::new(10).unwrap();

/// Deletes the unneeded files of each scenario that passes, and deletes old runs when the current
/// run ends.
pub struct Pruner {
    reports: PathBuf,
    keep: Keep,
    kept_runs: NonZeroUsize,
    run: PathBuf,
    worker: Option<(Sender<PathBuf>, JoinHandle<io::Result<()>>)>,
}

impl Pruner {
    /// Creates a pruner for the directory that contains all runs.
    pub fn new(reports: impl Into<PathBuf>, keep: Keep, kept_runs: NonZeroUsize) -> Self {
        Self {
            reports: reports.into(),
            keep,
            kept_runs,
            run: PathBuf::new(),
            worker: None,
        }
    }

    /// Prunes a passed scenario's directory on a background thread.
    fn prune_in_background(&mut self, scenario_dir: PathBuf) {
        let keep = self.keep;
        let (sender, _) = self.worker.get_or_insert_with(|| {
            let (sender, scenario_dirs) = channel::<PathBuf>();
            let prune_all = move || {
                let results = scenario_dirs
                    .into_iter()
                    .map(|scenario_dir| prune(&scenario_dir, keep));
                results.fold(Ok(()), io::Result::and)
            };
            (sender, std::thread::spawn(prune_all))
        });
        // Sending cannot fail, because the background thread runs until `sender` is dropped.
        let _ = sender.send(scenario_dir);
    }

    fn file_error(&self, source: io::Error) -> ReportError {
        ReportError::File {
            path: self.reports.clone(),
            source,
        }
    }
}

/// Removes the files that a passed scenario does not need.
fn prune(scenario_dir: &Path, keep: Keep) -> io::Result<()> {
    let history = scenario_dir.join("history.jsonl");
    if keep == Keep::Failed {
        // A result that was taken from an earlier run is already compressed.
        ignore_missing(compress(&history))?;
    }
    for path in [history, scenario_dir.join("history.jsonl.partial")] {
        ignore_missing(fs::remove_file(path))?;
    }
    for directory in ["blobs", "processes"] {
        ignore_missing(fs::remove_dir_all(scenario_dir.join(directory)))?;
    }
    Ok(())
}

fn compress(history: &Path) -> io::Result<()> {
    let temporary = history.with_extension("jsonl.partial");
    let mut source = File::open(history)?;
    let mut encoder = GzEncoder::new(File::create(&temporary)?, Compression::fast());
    io::copy(&mut source, &mut encoder)?;
    encoder.finish()?;
    fs::rename(&temporary, history.with_extension("jsonl.gz"))
}

/// Treats a missing file as successfully removed.
fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Returns a scenario's directory if it is inside this run's directory.
fn scenario_directory(run: &Path, outcome: &ScenarioOutcome) -> Option<PathBuf> {
    let scenario_dir = outcome.history.as_ref()?.parent()?;
    (scenario_dir.parent() == Some(run)).then(|| scenario_dir.to_owned())
}

/// The fields of `summary.json` that decide whether a run can be deleted.
#[derive(Deserialize)]
struct RunStatus {
    state: String,
    exit: Option<Exit>,
}

/// Removes the oldest runs, so that `limit` of each verdict remain. Runs with another verdict, such
/// as a series of interrupted ones, therefore cannot push out a failure.
///
/// Never removes a run that may still be in progress, a shard that is not merged, or a directory
/// that is not a run.
fn remove_old(reports: &Path, limit: NonZeroUsize) -> io::Result<()> {
    let mut runs: Vec<PathBuf> = fs::read_dir(reports)?
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| !path.is_symlink() && RunDirectory::has_run_name(path))
        .collect();
    runs.sort();
    let mut counts: BTreeMap<Option<Exit>, usize> = BTreeMap::new();
    for run in runs.iter().rev() {
        let summary = run.join("summary.json");
        let Ok(status) = fs::read(&summary)
            .map_err(|_| ())
            .and_then(|text| serde_json::from_slice::<RunStatus>(&text).map_err(|_| ()))
        else {
            continue;
        };
        // The summary alone cannot tell. A killed run stays "running", and a run that has ended may
        // still be writing its reports.
        let is_running = status.state == "running";
        let is_in_use = RunDirectory::is_in_use(run).unwrap_or(is_running);
        if is_in_use && is_running || ShardFile::awaits_merge(run) {
            continue;
        }
        let count = counts.entry(status.exit).or_default();
        *count += 1;
        if *count > limit.get() && !is_in_use {
            ignore_missing(fs::remove_dir_all(run))?;
        }
    }
    Ok(())
}

/// Points the `latest` symlink at a run. Does nothing if `latest` is a regular file or directory.
///
/// # Errors
/// If the link cannot be created.
pub fn update_latest(reports: &Path, run: &str) -> io::Result<()> {
    let latest = reports.join("latest");
    let temporary = reports.join(format!(".latest-{run}"));
    if latest
        .symlink_metadata()
        .is_ok_and(|found| !found.is_symlink())
    {
        return Ok(());
    }
    fs::create_dir_all(reports)?;
    symlink(run, &temporary)?;
    fs::rename(temporary, latest)
}

impl Report for Pruner {
    fn event(&mut self, event: &RunEvent) -> Result<(), ReportError> {
        match event {
            RunEvent::RunStarted { run, .. } => {
                self.run.clone_from(&run.directory);
                update_latest(&self.reports, run.id.as_str())
                    .map_err(|error| self.file_error(error))
            }
            RunEvent::ScenarioEnded { outcome, .. } => {
                if self.keep != Keep::All
                    && outcome.verdict == Exit::Passed
                    && outcome.known.is_empty()
                    && let Some(scenario_dir) = scenario_directory(&self.run, outcome)
                {
                    self.prune_in_background(scenario_dir);
                }
                Ok(())
            }
            RunEvent::RunEnded { .. } => {
                if let Some((sender, worker)) = self.worker.take() {
                    drop(sender);
                    let pruned = worker.join().unwrap_or(Ok(()));
                    pruned.map_err(|error| self.file_error(error))?;
                }
                remove_old(&self.reports, self.kept_runs).map_err(|error| self.file_error(error))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(reports: &Path, number: u32, state: &str, exit: &str) -> PathBuf {
        let run = reports.join(format!("20261201-0000{number:02}-abcdef"));
        fs::create_dir_all(&run).unwrap();
        let summary = format!(r#"{{"state":"{state}","exit":{exit}}}"#);
        fs::write(run.join("summary.json"), summary).unwrap();
        run
    }

    #[test]
    fn removes_only_old_runs() {
        let reports = tempfile::tempdir().unwrap();
        let passed: Vec<_> = (0..15)
            .map(|number| run(reports.path(), number, "ended", "\"passed\""))
            .collect();
        let failed = run(reports.path(), 20, "ended", "\"failed\"");
        let running = run(reports.path(), 21, "running", "null");
        let explored = reports.path().join("20261130-000000-abcdef");
        fs::create_dir_all(&explored).unwrap();
        let notes = reports.path().join("notes");
        fs::create_dir_all(&notes).unwrap();
        remove_old(reports.path(), DEFAULT_KEPT_RUNS).unwrap();
        let kept: Vec<bool> = passed.iter().map(|path| path.exists()).collect();
        assert_eq!(kept, [vec![false; 5], vec![true; 10]].concat());
        for path in [failed, running, explored, notes] {
            assert!(path.exists(), "{}", path.display());
        }
    }

    #[test]
    fn keeps_a_run_that_is_in_use_whatever_its_summary_says() {
        let reports = tempfile::tempdir().unwrap();
        let running = run(reports.path(), 1, "running", "null");
        let ending = run(reports.path(), 2, "ended", "\"passed\"");
        let killed = run(reports.path(), 3, "running", "null");
        run(reports.path(), 4, "running", "null");
        run(reports.path(), 5, "ended", "\"passed\"");
        let _guards = [&running, &ending].map(|path| RunDirectory::create(path).unwrap());
        remove_old(reports.path(), NonZeroUsize::MIN).unwrap();
        assert_eq!(
            [running, ending, killed].map(|path| path.exists()),
            [true, true, false]
        );
    }

    #[test]
    fn keeps_unmerged_shards_and_the_newest_failure() {
        let reports = tempfile::tempdir().unwrap();
        let ended = |number, exit| run(reports.path(), number, "ended", &format!("\"{exit}\""));
        let shard = ended(1, "passed");
        let old_failure = ended(2, "failed");
        let failure = ended(3, "failed");
        let file = ShardFile::new(
            rehearsal_run::shards::Command::Run,
            "shop",
            "1/2".parse().ok(),
        );
        file.write(&shard).unwrap();
        for (number, exit) in (4..).zip(["passed", "error", "interrupted"]) {
            ended(number, exit);
        }
        remove_old(reports.path(), NonZeroUsize::MIN).unwrap();
        assert_eq!(
            [shard, old_failure, failure].map(|path| path.exists()),
            [true, false, true]
        );
    }

    #[test]
    fn updates_latest_only_if_symlink() {
        let reports = tempfile::tempdir().unwrap();
        for id in ["one", "two"] {
            update_latest(reports.path(), id).unwrap();
            assert_eq!(
                fs::read_link(reports.path().join("latest")).unwrap(),
                Path::new(id)
            );
        }
        let other = tempfile::tempdir().unwrap();
        fs::create_dir(other.path().join("latest")).unwrap();
        update_latest(other.path(), "one").unwrap();
        assert!(!other.path().join("latest").is_symlink());
    }

    #[test]
    fn pruning_keeps_timeline() {
        for (keep, compressed) in [(Keep::Failed, true), (Keep::None, false)] {
            let scenario_dir = tempfile::tempdir().unwrap();
            fs::write(scenario_dir.path().join("history.jsonl"), "{}\n").unwrap();
            fs::write(scenario_dir.path().join("timeline.json.gz"), "x").unwrap();
            fs::create_dir(scenario_dir.path().join("blobs")).unwrap();
            prune(scenario_dir.path(), keep).unwrap();
            let has = |name: &str| scenario_dir.path().join(name).exists();
            assert_eq!(has("history.jsonl.gz"), compressed);
            assert!(has("timeline.json.gz") && !has("history.jsonl") && !has("blobs"));
        }
    }
}
