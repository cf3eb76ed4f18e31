//! Skips tests whose requirements are not installed.
//!
//! A skipped test prints `SKIPPED` directly to stderr, so that the test runner does not hide it. If
//! the missing requirement is listed in `REHEARSE_REQUIRE`, the test fails instead. `.ci/run` sets
//! that variable to the requirements that are installed on the machine. `harness/cases/run` reads
//! it too.

use std::fmt::Display;
use std::io::Write as _;
use std::process::Command;

/// A requirement that some machines lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// A container engine that the current user can access.
    Docker,
    /// Docker Compose. `.ci/run --full` installs it.
    Compose,
    Postgres,
    RabbitMq,
    Redis,
    /// `musl-gcc`, which builds the programs of scratch and musl images.
    Musl,
    /// A headless browser.
    Chromium,
    /// An editor with a client for language servers.
    Neovim,
    Go,
    Node,
    Ruby,
    /// Permission to create PID and mount namespaces.
    Namespaces,
    /// A kernel with Landlock.
    Landlock,
    /// Python and a package index, for the example systems written in Python.
    Packages,
}

impl Requirement {
    fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Compose => "compose",
            Self::Postgres => "postgres",
            Self::RabbitMq => "rabbitmq",
            Self::Redis => "redis",
            Self::Musl => "musl",
            Self::Chromium => "chromium",
            Self::Neovim => "neovim",
            Self::Go => "go",
            Self::Node => "node",
            Self::Ruby => "ruby",
            Self::Namespaces => "namespaces",
            Self::Landlock => "landlock",
            Self::Packages => "packages",
        }
    }

    /// Reports the current test as skipped.
    ///
    /// # Panics
    /// Panics if `REHEARSE_REQUIRE` lists this requirement.
    pub fn report_missing(self, reason: impl Display) {
        let required = std::env::var("REHEARSE_REQUIRE").unwrap_or_default();
        self.skip(&required, &reason.to_string());
    }

    /// Returns whether `probe` succeeds. If not, reports the test as skipped.
    fn is_met_by(self, probe: &mut Command) -> bool {
        match probe.output() {
            Ok(output) if output.status.success() => return true,
            Ok(output) => self.report_missing(String::from_utf8_lossy(&output.stderr)),
            Err(error) => self.report_missing(error),
        }
        false
    }

    fn skip(self, required: &str, reason: &str) {
        let name = self.name();
        assert!(
            !required.split(',').any(|listed| listed.trim() == name),
            "REHEARSE_REQUIRE lists {name}, which is missing: {reason}"
        );
        let thread = std::thread::current();
        let test = thread.name().unwrap_or("a test");
        let reason = reason.trim();
        let _ = writeln!(
            std::io::stderr(),
            "SKIPPED {test}: it needs {name}: {reason}"
        );
    }
}

/// Returns the command that starts Chromium. If none is installed, reports the test as skipped.
pub fn chromium() -> Option<&'static str> {
    let candidates = ["chromium", "chromium-browser", "google-chrome"];
    let found = candidates.into_iter().find(|program| {
        let result = Command::new(program).arg("--version").output();
        result.is_ok_and(|output| output.status.success())
    });
    if found.is_none() {
        Requirement::Chromium
            .report_missing(format!("none of {} was found", candidates.join(", ")));
    }
    found
}

/// Returns whether Go is installed. If not, reports the test as skipped.
pub fn go() -> bool {
    Requirement::Go.is_met_by(Command::new("go").arg("version"))
}

/// Returns whether Node.js is installed. If not, reports the test as skipped.
pub fn node() -> bool {
    Requirement::Node.is_met_by(Command::new("node").arg("--version"))
}

/// Returns whether Ruby is installed. If not, reports the test as skipped.
pub fn ruby() -> bool {
    Requirement::Ruby.is_met_by(Command::new("ruby").arg("--version"))
}

/// Returns whether `rabbitmq-server` is installed. If not, reports the test as skipped.
pub fn rabbitmq() -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut directories = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
    let found = directories.any(|directory| directory.join("rabbitmq-server").exists());
    if !found {
        Requirement::RabbitMq.report_missing("rabbitmq-server was not found");
    }
    found
}

/// Returns whether `redis-server` is installed. If not, reports the test as skipped.
pub fn redis() -> bool {
    Requirement::Redis.is_met_by(Command::new("redis-server").arg("--version"))
}

/// Returns whether Neovim is installed. If not, reports the test as skipped.
pub fn neovim() -> bool {
    Requirement::Neovim.is_met_by(Command::new("nvim").arg("--version"))
}

/// Returns whether a container engine responds. If not, reports the test as skipped.
pub fn docker() -> bool {
    Requirement::Docker.is_met_by(Command::new("docker").arg("version"))
}

/// Returns the shell command that starts Compose. If it is not installed, reports the test as skipped.
pub fn compose() -> Option<&'static str> {
    let found = ["docker-compose", "docker compose"]
        .into_iter()
        .find(|command| {
            let probe = format!("{command} version");
            let result = Command::new("sh").args(["-c", &probe]).output();
            result.is_ok_and(|output| output.status.success())
        });
    if found.is_none() {
        Requirement::Compose.report_missing("Docker Compose was not found");
    }
    found
}

/// Unwraps `result`. If `is_missing` says that no container engine is available, reports the test
/// as skipped and returns `None`.
///
/// # Panics
/// Panics on any other error.
pub fn skip_without_engine<T, E: Display>(
    result: Result<T, E>,
    is_missing: fn(&E) -> bool,
) -> Option<T> {
    match result {
        Ok(value) => Some(value),
        Err(reason) if is_missing(&reason) => {
            Requirement::Docker.report_missing(reason);
            None
        }
        Err(error) => panic!("{error}"),
    }
}

#[test]
#[should_panic(expected = "REHEARSE_REQUIRE lists docker, which is missing: not installed")]
fn missing_requirement_fails_if_listed() {
    Requirement::Docker.skip("postgres, docker", "not installed");
}

#[test]
fn missing_requirement_skips_if_not_listed() {
    Requirement::Docker.skip("postgres", "expected output, not a real skip");
    Requirement::Docker.skip("", "expected output, not a real skip");
}
