//! Skips tests whose requirements are not installed.
//!
//! A skipped test prints `SKIPPED` directly to stderr, bypassing the test runner's capture. If the
//! requirement is listed in `REHEARSE_REQUIRE`, the test fails instead. `.ci/run` lists every
//! requirement that the machine has.

use std::io::Write as _;
use std::process::Command;

use rehearsal_process::container::EngineError;

/// A requirement that some machines lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// A container engine that the current user can access.
    Docker,
    Postgres,
    Rabbit,
    Redis,
    /// A headless browser.
    Chromium,
    /// Permission to create PID namespaces.
    Namespaces,
    /// Python and a package index, for the example systems written in Python.
    Packages,
}

impl Need {
    fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Postgres => "postgres",
            Self::Rabbit => "rabbitmq",
            Self::Redis => "redis",
            Self::Chromium => "chromium",
            Self::Namespaces => "namespaces",
            Self::Packages => "packages",
        }
    }

    /// Reports the current test as skipped.
    ///
    /// # Panics
    /// Panics if `REHEARSE_REQUIRE` lists this requirement.
    pub(crate) fn is_missing(self, reason: impl std::fmt::Display) {
        let required = std::env::var("REHEARSE_REQUIRE").unwrap_or_default();
        self.skip(&required, &reason.to_string());
    }

    fn skip(self, required: &str, reason: &str) {
        let name = self.name();
        assert!(
            !required.split(',').any(|wanted| wanted.trim() == name),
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

/// Returns the browser's command name, or reports a skip if none is installed.
pub(crate) fn chromium() -> Option<&'static str> {
    let known = ["chromium", "chromium-browser", "google-chrome"];
    let found = known.into_iter().find(|program| {
        let asked = Command::new(program).arg("--version").output();
        asked.is_ok_and(|done| done.status.success())
    });
    if found.is_none() {
        Need::Chromium.is_missing(format!("none of {} was found", known.join(", ")));
    }
    found
}

/// Returns whether `rabbitmq-server` is installed, and reports a skip if not.
pub(crate) fn rabbitmq() -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut places = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
    let found = places.any(|place| place.join("rabbitmq-server").exists());
    if !found {
        Need::Rabbit.is_missing("rabbitmq-server was not found");
    }
    found
}

/// Returns whether `redis-server` is installed, and reports a skip if not.
pub(crate) fn redis() -> bool {
    let asked = Command::new("redis-server").arg("--version").output();
    asked.map_err(|error| Need::Redis.is_missing(error)).is_ok()
}

/// Returns whether a container engine responds, and reports a skip if not.
pub(crate) fn docker() -> bool {
    let asked = Command::new("docker").arg("version").output();
    let reason = match asked {
        Ok(done) if done.status.success() => return true,
        Ok(done) => String::from_utf8_lossy(&done.stderr).into_owned(),
        Err(error) => error.to_string(),
    };
    Need::Docker.is_missing(reason);
    false
}

/// Unwraps `result`, or reports a skip and returns `None` if no engine is available.
///
/// # Panics
/// Panics on any other engine error.
pub(crate) fn of_engine<T>(result: Result<T, EngineError>) -> Option<T> {
    match result {
        Ok(value) => Some(value),
        Err(reason @ (EngineError::Absent { .. } | EngineError::Denied { .. })) => {
            Need::Docker.is_missing(reason);
            None
        }
        Err(error) => panic!("{error}"),
    }
}

#[test]
#[should_panic(expected = "REHEARSE_REQUIRE lists docker, which is missing: not installed")]
fn what_is_required_and_missing_fails() {
    Need::Docker.skip("postgres, docker", "not installed");
}

#[test]
fn what_is_missing_and_not_required_is_skipped() {
    Need::Docker.skip("postgres", "expected output, not a real skip");
    Need::Docker.skip("", "expected output, not a real skip");
}
