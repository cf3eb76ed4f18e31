//! A PostgreSQL installation and its version.

use std::fmt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rehearsal_process::Account;

/// The oldest major version that supports `CREATE DATABASE ... STRATEGY file_copy`.
pub(super) const MIN_MAJOR_VERSION: u32 = 15;

/// The way that an installation was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Explicit,
    /// The `PG_BIN` environment variable.
    PgBin,
    /// A directory in `PATH`.
    Path,
    /// A standard location of a distribution's package.
    Distribution,
    /// Downloaded by an earlier run.
    Cache,
    /// Downloaded by this run.
    Downloaded,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Explicit => "set explicitly",
            Self::PgBin => "from PG_BIN",
            Self::Path => "from PATH",
            Self::Distribution => "system package",
            Self::Cache => "cached",
            Self::Downloaded => "just downloaded",
        })
    }
}

/// A server version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub major: u32,
    /// The full version, such as `15.18`.
    pub text: String,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A usable installation.
#[derive(Clone, Debug)]
pub struct Installation {
    /// The canonical path of the directory that contains `postgres` and `initdb`.
    pub bin: PathBuf,
    pub version: Version,
    pub origin: Origin,
}

impl Installation {
    /// Returns the path of the server executable.
    pub(super) fn postgres(&self) -> PathBuf {
        self.bin.join("postgres")
    }

    /// Checks that `directory` contains a usable installation. On failure, returns the reason.
    pub(super) fn probe(
        directory: &Path,
        origin: Origin,
        account: Option<Account>,
    ) -> Result<Self, String> {
        // Some distributions put only a symlink to `postgres` in `PATH`. Resolve the symlink,
        // because `initdb` is in the same directory as the real executable.
        let postgres = directory
            .join("postgres")
            .canonicalize()
            .map_err(|_| "`postgres` not found".to_owned())?;
        let bin = postgres.parent().unwrap_or(directory).to_owned();
        if !bin.join("initdb").exists() {
            return Err(format!("`initdb` not found next to {}", postgres.display()));
        }
        let mut command = Command::new(&postgres);
        command
            .arg("--version")
            .env_clear()
            .stdin(Stdio::null())
            .current_dir("/");
        if let Some(Account { user, group }) = account {
            command.uid(user.as_raw()).gid(group.as_raw());
        }
        let output = command
            .output()
            .map_err(|error| match (error.kind(), account) {
                (std::io::ErrorKind::PermissionDenied, Some(account)) => format!(
                    "cannot access {} as uid {}, the user that runs PostgreSQL instead of root",
                    postgres.display(),
                    account.user
                ),
                _ => format!("cannot run {}: {error}", postgres.display()),
            })?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        let version = parse_version(&stdout).ok_or_else(|| {
            let stderr = String::from_utf8_lossy(&output.stderr);
            format!(
                "unexpected output from `postgres --version`: `{}`",
                format!("{stdout}{stderr}").trim()
            )
        })?;
        if version.major < MIN_MAJOR_VERSION {
            return Err(format!(
                "version {version} is older than {MIN_MAJOR_VERSION}"
            ));
        }
        Ok(Self {
            bin,
            version,
            origin,
        })
    }
}

/// Parses output such as `postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)`. A beta version
/// looks like `19beta1`.
fn parse_version(stdout: &str) -> Option<Version> {
    let text = stdout
        .split_once("(PostgreSQL) ")?
        .1
        .split_ascii_whitespace()
        .next()?;
    let digits = text
        .find(|letter: char| !letter.is_ascii_digit())
        .unwrap_or(text.len());
    Some(Version {
        major: text[..digits].parse().ok()?,
        text: text.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_version_output() {
        let version =
            parse_version("postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)\n").unwrap();
        assert_eq!((version.major, version.text.as_str()), (15, "15.18"));
        assert_eq!(
            parse_version("postgres (PostgreSQL) 19beta1")
                .unwrap()
                .major,
            19
        );
        assert_eq!(parse_version("zsh: command not found"), None);
    }
}
