//! The directory of one run's reports.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use crate::private_dir::create_output_dir;

const LATEST: &str = "latest";
const IGNORE_FILE: &str = ".gitignore";
const IGNORE_ALL: &str = "# Written by rehearse. Reports can hold private data.\n*\n";

/// Marks a run's directory as in use, until this is dropped or the process dies.
#[derive(Debug)]
#[must_use = "another run can delete the directory once this is dropped"]
pub struct RunDirectory {
    _lock: File,
}

impl RunDirectory {
    /// Creates the directory `path` of a run, and its parent if that is missing. Git ignores it.
    ///
    /// # Errors
    /// If it cannot be created, or its disk is full.
    pub fn create(path: &Path) -> io::Result<Self> {
        let path = Path::new(".").join(path);
        let reports = path.parent().unwrap_or(&path);
        // Whatever the umask is, no other user may replace a run's directory.
        DirBuilder::new()
            .recursive(true)
            .mode(0o755)
            .create(reports)?;
        // The user may keep other files in `reports`, which Git must still see.
        if fs::read_dir(reports)?
            .flatten()
            .all(|entry| is_own(&entry.path()))
        {
            ignore_in_git(reports)?;
        }
        create_output_dir(&path)?;
        let lock = File::open(&path)?;
        // A file system without locks still has to work. `is_in_use` knows that case.
        let _ = lock.lock_shared();
        ignore_in_git(&path)?;
        Ok(Self { _lock: lock })
    }

    /// Returns whether the run in `path` is still going on, or `None` if the file system cannot tell.
    pub fn is_in_use(path: &Path) -> Option<bool> {
        match File::open(path).ok()?.try_lock() {
            Ok(()) => Some(false),
            Err(TryLockError::WouldBlock) => Some(true),
            Err(TryLockError::Error(_)) => None,
        }
    }

    /// Returns whether `path` is the directory of a run, even one that is gone, or the link to the latest one.
    pub fn is_at(path: &Path) -> bool {
        let target = path.ends_with(LATEST).then(|| fs::read_link(path).ok());
        let run = target.flatten().map(|target| path.with_file_name(target));
        let run = run.as_deref().unwrap_or(path);
        // A directory of releases can have such names too.
        let is_marked =
            || fs::read(run.join(IGNORE_FILE)).is_ok_and(|text| text == IGNORE_ALL.as_bytes());
        Self::has_run_name(run) && (is_marked() || !run.exists())
    }

    /// Returns whether `path` has a name such as `20250131-142500-a1b2c3`. The name starts with the
    /// date and the time, so sorting by name puts the oldest run first.
    pub fn has_run_name(path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let parts: Vec<&str> = name.split('-').collect();
        let consists_of = |part: &str, length: usize, digit: fn(&char) -> bool| {
            part.len() == length && part.chars().all(|c| digit(&c))
        };
        matches!(parts[..], [day, time, suffix]
            if consists_of(day, 8, char::is_ascii_digit)
                && consists_of(time, 6, char::is_ascii_digit)
                && consists_of(suffix, 6, char::is_ascii_hexdigit))
    }
}

/// Whatever the umask is, no other user may change the file.
fn ignore_in_git(directory: &Path) -> io::Result<()> {
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(0o644);
    options
        .open(directory.join(IGNORE_FILE))?
        .write_all(IGNORE_ALL.as_bytes())
}

/// Returns whether `path` is a run or the link to the latest one.
fn is_own(path: &Path) -> bool {
    RunDirectory::has_run_name(path) || path.ends_with(LATEST)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUN: &str = "20261201-000000-abcdef";

    #[test]
    fn git_ignores_the_reports_and_no_other_file() {
        let root = tempfile::tempdir().unwrap();
        let is_ignored = |path: &Path| path.join(IGNORE_FILE).exists();
        let own = root.path().join("reports");
        drop(RunDirectory::create(&own.join(RUN)).unwrap());
        assert!(is_ignored(&own));
        drop(RunDirectory::create(&root.path().join(RUN)).unwrap());
        assert!(is_ignored(&root.path().join(RUN)) && !is_ignored(root.path()));
    }

    #[test]
    fn the_name_alone_does_not_make_a_run() {
        let root = tempfile::tempdir().unwrap();
        let [reports, releases] = ["reports", "releases"].map(|name| root.path().join(name));
        drop(RunDirectory::create(&reports.join(RUN)).unwrap());
        fs::create_dir_all(releases.join(RUN)).unwrap();
        for (directory, is_run) in [(reports, true), (releases, false)] {
            std::os::unix::fs::symlink(RUN, directory.join(LATEST)).unwrap();
            let found = [RUN, LATEST].map(|name| RunDirectory::is_at(&directory.join(name)));
            assert_eq!(found, [is_run; 2]);
            assert!(!RunDirectory::is_at(&directory));
        }
    }

    #[test]
    fn a_directory_is_in_use_until_its_guard_is_dropped() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join(RUN);
        let directory = RunDirectory::create(&path).unwrap();
        assert_eq!(RunDirectory::is_in_use(&path), Some(true));
        drop(directory);
        assert_eq!(RunDirectory::is_in_use(&path), Some(false));
    }
}
