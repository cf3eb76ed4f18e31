//! Helpers for Python fixtures. Their packages are installed once under `target/`, and each test
//! runs in a copy of its fixture.
//!
//! Tests are skipped if Python or the packages are unavailable (see the `needs` module).

use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::needs::Requirement;

/// A directory of Python programs under `tests/`, with its own `requirements.txt`.
pub(crate) struct PythonFixture {
    pub(crate) directory: &'static str,
    /// A Python statement that succeeds only if the packages are installed.
    pub(crate) imports: &'static str,
}

impl PythonFixture {
    pub(crate) fn source(&self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("tests")
            .join(self.directory)
    }

    /// Returns a `PATH` whose `python3` has the packages, or `None` if they cannot be installed.
    pub(crate) fn path(&self) -> Option<OsString> {
        let missing =
            |reason| Requirement::Packages.report_missing(format!("{}: {reason}", self.directory));
        self.install_packages().map_err(missing).ok()
    }

    fn install_packages(&self) -> Result<OsString, String> {
        let venv = self.target_path("");
        let bin = venv.join("bin");
        // Use a file lock, because tests may run in separate processes.
        let lock = File::create(self.target_path(".lock")).map_err(|error| error.to_string())?;
        lock.lock().map_err(|error| error.to_string())?;
        let requirements = self.source().join("requirements.txt");
        let required = fs::read_to_string(&requirements).unwrap();
        let installed = venv.join("installed.txt");
        if fs::read_to_string(&installed).is_ok_and(|text| text == required)
            && self.can_import(&bin)
        {
            return Ok(prepend_to_path(&bin));
        }
        try_run(
            Command::new("python3")
                .args(["-m", "venv", "--clear"])
                .arg(&venv),
        )?;
        let pip = [
            "-m",
            "pip",
            "install",
            "--quiet",
            "--disable-pip-version-check",
        ];
        try_run(
            Command::new(bin.join("python3"))
                .args(pip)
                .arg("--requirement")
                .arg(&requirements),
        )?;
        fs::write(installed, required).unwrap();
        Ok(prepend_to_path(&bin))
    }

    fn can_import(&self, bin: &Path) -> bool {
        try_run(Command::new(bin.join("python3")).args(["-c", self.imports])).is_ok()
    }

    fn target_path(&self, suffix: &str) -> PathBuf {
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{}{suffix}", self.directory))
    }
}

/// Copies a directory recursively, except for `__pycache__`.
pub(crate) fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            if entry.file_name() != "__pycache__" {
                copy_dir(&entry.path(), &target);
            }
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Returns a program's standard output followed by its standard error.
pub(crate) fn output_text(output: &Output) -> String {
    format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}

fn try_run(command: &mut Command) -> Result<(), String> {
    match command.output() {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(format!(
            "{command:?} failed: {}",
            output_text(&output).trim()
        )),
        Err(error) => Err(format!("cannot run {command:?}: {error}")),
    }
}

fn prepend_to_path(bin: &Path) -> OsString {
    let path = env::var_os("PATH").unwrap_or_default();
    let directories = std::iter::once(bin.to_owned()).chain(env::split_paths(&path));
    env::join_paths(directories).unwrap()
}
