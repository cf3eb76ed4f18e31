//! Copies a system from `harness/cases/`, for tests that its `expect` file cannot express.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::python::output_text;

/// A temporary copy of a case.
pub(crate) struct Case {
    root: TempDir,
    name: &'static str,
    path: String,
}

impl Case {
    /// Returns `None` if the Python packages are unavailable. The runner then reports the skip.
    pub(crate) fn copy(name: &'static str) -> Option<Self> {
        let root = TempDir::new().unwrap();
        let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../cases/run"))
            .args([name, "--copy"])
            .arg(root.path())
            .stderr(Stdio::inherit())
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let path = String::from_utf8(output.stdout).unwrap().trim().to_owned();
        (!path.is_empty()).then_some(Self { root, name, path })
    }

    pub(crate) fn project(&self) -> PathBuf {
        self.root.path().join(self.name)
    }

    /// Returns a command that runs in the copy, with the Python packages of the cases.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.project()).env("PATH", &self.path);
        command.env("REHEARSE_RESULTS", self.root.path());
        command
    }

    /// Returns a `rehearse` command. A manifest that reads `${env.VARIANT}` gets `broken`.
    pub(crate) fn rehearse(&self, arguments: &[&str]) -> Command {
        let mut command = self.command(env!("CARGO_BIN_EXE_rehearse"));
        command.args(arguments).env("VARIANT", "broken");
        command
    }

    /// Runs `rehearse`, checks its exit code and returns its output.
    #[track_caller]
    pub(crate) fn expect_exit(&self, code: i32, arguments: &[&str]) -> String {
        let output = self.rehearse(arguments).output().unwrap();
        let printed = output_text(&output);
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {printed}");
        printed
    }
}
