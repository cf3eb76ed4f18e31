//! Installs the preloaded library for a run.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, access};

/// The characters that separate, expand or quote in `LD_PRELOAD`, `PYTHONPATH` or `NODE_OPTIONS`.
const SPECIAL: [char; 7] = [' ', '\t', '\n', ':', '$', '"', '\\'];
const CONTENT: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/preload.so"));
pub(crate) const NODE_STACK_HOOK: &str = "stacks.cjs";
const STACK_HOOKS: [(&str, &[u8]); 2] = [
    (
        "sitecustomize.py",
        include_bytes!("../hooks/sitecustomize.py"),
    ),
    (NODE_STACK_HOOK, include_bytes!("../hooks/stacks.cjs")),
];
const NODE_CACHE_HOOK: &[u8] = include_bytes!("../hooks/compile-cache.cjs");
const RUBY_COVERAGE_HOOK: &[u8] = include_bytes!("../hooks/coverage.rb");

/// Environment variables, by name.
pub type Variables = BTreeMap<OsString, OsString>;

/// A directory with the library, in which a run keeps the files that it shares with the library.
#[derive(Clone, Debug)]
pub struct Library {
    directory: PathBuf,
}

impl Library {
    /// Writes the library into `directory`, which every process of the run must be able to search.
    ///
    /// # Errors
    /// Fails if the platform is not supported, the file cannot be written, or programs could not
    /// load it from there. The loader itself would only print a warning.
    pub fn install(directory: PathBuf) -> io::Result<Self> {
        if CONTENT.is_empty() {
            return Err(io::Error::other("it needs glibc on x86-64 or ARM64"));
        }
        let library = Self { directory };
        let unusable = |reason| {
            let directory = library.directory.display();
            io::Error::other(format!(
                "{directory} {reason} (set TMPDIR to another directory)"
            ))
        };
        if library
            .directory
            .to_str()
            .is_none_or(|path| path.contains(SPECIAL))
        {
            return Err(unusable("has a character that `LD_PRELOAD` cannot hold"));
        }
        write(&library.file(), CONTENT, 0o755)?;
        access(&library.file(), AccessFlags::X_OK).map_err(|_| unusable("is mounted `noexec`"))?;
        create_directory(&library.stack_hooks(), 0o755)?;
        for (file, content) in STACK_HOOKS {
            write(&library.stack_hooks().join(file), content, 0o644)?;
        }
        write(&library.ruby_coverage_hook(), RUBY_COVERAGE_HOOK, 0o644)?;
        write(&library.node_cache_hook(), NODE_CACHE_HOOK, 0o644)?;
        create_directory(&library.private_directory(), 0o700)?;
        write(&library.jobs_file(), b"", 0o666)?;
        create_directory(&library.database_directory(), 0o700)?;
        Ok(library)
    }

    pub fn file(&self) -> PathBuf {
        self.directory.join("preload.so")
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the directory of the hooks that record stacks.
    pub(crate) fn stack_hooks(&self) -> PathBuf {
        self.directory.join("hooks")
    }

    /// Returns the directory for the files that processes write. Those files let any user write,
    /// because an image can run as any user. This directory keeps the other users of the machine
    /// out, and a container's mount does not pass through it.
    pub fn private_directory(&self) -> PathBuf {
        self.directory.join("private")
    }

    /// Like [`Self::private_directory`], for the account of the PostgreSQL server.
    pub fn database_directory(&self) -> PathBuf {
        self.directory.join("databases")
    }

    /// Returns the file in which workers list their registered jobs, one on each line.
    pub fn jobs_file(&self) -> PathBuf {
        self.private_directory().join("jobs")
    }

    fn node_cache_hook(&self) -> PathBuf {
        self.directory.join("compile-cache.cjs")
    }

    /// Makes Node 22.10 or later keep its compiled code for the next start in this run.
    pub fn cache_node_code(&self, variables: &mut Variables) {
        let cache = variables.entry("NODE_COMPILE_CACHE".into());
        cache.or_insert_with(|| self.private_directory().join("node").into());
        let option = format!("--require {}", self.node_cache_hook().display());
        let options = variables.entry("NODE_OPTIONS".into()).or_default();
        append(options, " ", option.as_ref());
    }

    fn ruby_coverage_hook(&self) -> PathBuf {
        self.directory.join("coverage.rb")
    }

    /// Makes a Python or Ruby process report the source files that it loads, and the functions that it runs. The
    /// reports go to the supervisor, which must be noting files.
    pub fn ask_for_coverage(&self, variables: &mut Variables) {
        self.preload(variables);
        variables.insert("REHEARSE_COVERAGE".into(), "1".into());
        let option = format!("-r{}", self.ruby_coverage_hook().display());
        let options = variables.entry("RUBYOPT".into()).or_default();
        append(options, " ", option.as_ref());
    }

    /// Makes a worker add its jobs to [`Self::jobs_file`].
    pub fn ask_for_jobs(&self, variables: &mut Variables) {
        self.preload(variables);
        variables.insert("REHEARSE_JOBS".into(), self.jobs_file().into());
    }

    /// Adds the library to the variables of a process, after any that it preloads already.
    pub fn preload(&self, variables: &mut Variables) {
        let libraries = variables.entry("LD_PRELOAD".into()).or_default();
        let file = self.file();
        if !std::env::split_paths(libraries).any(|library| library == file) {
            append(libraries, ":", file.as_os_str());
        }
    }

    /// Makes a process read `authorities` in place of the lists of certificate authorities that its
    /// libraries bring.
    pub fn trust(&self, authorities: &Path, variables: &mut Variables) {
        self.preload(variables);
        variables.insert("REHEARSE_AUTHORITIES".into(), authorities.into());
    }

    /// Returns the variables for a PostgreSQL server. Each of its sessions follows the clock that
    /// was shared under the name of its database, if there is one.
    pub fn database_variables(&self) -> Variables {
        let mut variables =
            Variables::from([("REHEARSE_CLOCKS".into(), self.database_directory().into())]);
        self.preload(&mut variables);
        variables
    }
}

/// Adds an item to a variable that holds a list.
pub(crate) fn append(list: &mut OsString, separator: &str, item: &OsStr) {
    if !list.is_empty() {
        list.push(separator);
    }
    list.push(item);
}

/// Writes a file whose `mode` does not depend on the umask.
pub(crate) fn write(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    // With a wider mode at first, another user could open the file in between.
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(mode);
    options.open(path)?.write_all(content)?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Creates a directory whose `mode` does not depend on the umask.
pub(crate) fn create_directory(path: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().mode(mode).create(path)?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_a_path_that_the_loader_would_misread() {
        for (suffix, is_usable) in [
            ("a b", false),
            ("a:b", false),
            ("$LIB", false),
            ("a-b", true),
        ] {
            let directory = tempfile::TempDir::with_suffix(suffix).unwrap();
            let result = Library::install(directory.path().to_owned());
            assert_eq!(result.is_ok(), is_usable, "{suffix}");
        }
    }

    #[test]
    fn is_preloaded_once_after_other_libraries() {
        let library = Library {
            directory: "/run".into(),
        };
        let mut variables = Variables::from([("LD_PRELOAD".into(), "other.so".into())]);
        library.preload(&mut variables);
        library.preload(&mut variables);
        assert_eq!(
            variables[OsStr::new("LD_PRELOAD")],
            "other.so:/run/preload.so"
        );
    }

    #[test]
    fn the_compile_cache_keeps_the_users_node_options() {
        let library = Library {
            directory: "/run".into(),
        };
        let mut variables = Variables::from([("NODE_OPTIONS".into(), "--import tsx".into())]);
        library.cache_node_code(&mut variables);
        assert_eq!(
            variables[OsStr::new("NODE_OPTIONS")],
            "--import tsx --require /run/compile-cache.cjs"
        );
    }
}
