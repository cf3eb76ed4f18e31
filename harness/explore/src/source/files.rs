//! Tells the application's files from those of its libraries.

use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use rehearsal_core::redact::redactor;
use rehearsal_core::secret::mask_literals;
use rehearsal_engine::rehearsal::Frame;
use rehearsal_manifest::Manifest;
use rehearsal_verdict::model::flow::Source;

use super::packages::{infer, is_library};

/// Directories whose children are installed packages.
const PACKAGE_DIRECTORIES: [&str; 4] = ["site-packages", "dist-packages", "node_modules", "gems"];
/// Parts of the paths of standard libraries, and of scripts that only start a framework.
const NOT_APPLICATION: [&str; 7] = [
    "/lib/python",
    "/lib/ruby",
    "/usr/lib/",
    "/vendor/",
    "/bin/",
    "/manage.py",
    "<",
];
/// The files whose frames have a package's path instead of their own.
const JVM_EXTENSIONS: [&str; 4] = ["java", "kt", "scala", "groovy"];
/// An image has its code in a directory such as `/usr/src/app`.
const MAX_IMAGE_PREFIX: usize = 3;
/// Only minified code has longer lines.
const MAX_EXCERPT_LEN: usize = 500;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// Holds the file on this machine.
    Application(PathBuf),
    Package(String),
    Other,
}

/// The places in which the application's code is.
pub(crate) struct Files {
    /// The directory in which the processes run.
    root: PathBuf,
    directories: Vec<PathBuf>,
    packages: Vec<String>,
    has_images: bool,
    jvm_sources: OnceCell<Vec<PathBuf>>,
    owners: RefCell<HashMap<String, Owner>>,
}

impl Files {
    pub(crate) fn new(manifest: &Manifest) -> Self {
        let absolute = |path: &Path| Path::new(".").join(path).canonicalize().ok();
        let root = absolute(&manifest.root).unwrap_or_default();
        let default = || vec![".".to_owned(), manifest.name.clone()];
        let source = manifest.source.clone().unwrap_or_else(default);
        let mut packages = source.clone();
        if manifest.source.is_none() {
            // A trial project is often named after the library that it tries.
            packages.retain(|name| !is_library(name));
            packages.extend(infer(manifest, &root));
        }
        let mut processes = manifest.processes.values();
        Self {
            directories: source
                .iter()
                .filter_map(|directory| absolute(&root.join(directory)))
                .collect(),
            packages,
            has_images: processes.any(|process| process.container.settings.image.is_some()),
            ..Self::at(root)
        }
    }

    pub(super) fn at(root: impl Into<PathBuf>) -> Self {
        let root = root.into();
        Self {
            directories: vec![root.clone()],
            root,
            packages: Vec::new(),
            has_images: false,
            jvm_sources: OnceCell::new(),
            owners: RefCell::default(),
        }
    }

    pub(super) fn owner(&self, file: &str) -> Owner {
        let mut owners = self.owners.borrow_mut();
        owners
            .entry(file.to_owned())
            .or_insert_with(|| self.find_owner(file))
            .clone()
    }

    /// Decides whether a frame's file belongs to the application or to a library.
    fn find_owner(&self, file: &str) -> Owner {
        if let Some(owner) = self.go_owner(file).or_else(|| self.rust_owner(file)) {
            return owner;
        }
        let path = self.root.join(file);
        // The application itself may be installed as a package.
        if let Some((name, _)) = package(&path) {
            let simple = |name: &str| name.to_lowercase().replace('-', "_");
            // The name `shop` also stands for the npm scope `@shop`.
            let is_named = |package: &String| {
                simple(package) == simple(&name) || name.starts_with(&format!("@{package}/"))
            };
            let is_own = self.packages.iter().any(is_named);
            return if is_own {
                Owner::Application(path)
            } else {
                Owner::Package(name)
            };
        }
        // A JVM frame has only the package path, so the file counts if exactly one source ends with
        // it.
        if is_jvm_file(&path) {
            let all = self.jvm_sources.get_or_init(|| {
                self.directories
                    .iter()
                    .flat_map(|directory| list_jvm_sources(directory))
                    .collect()
            });
            return match all
                .iter()
                .filter(|source| source.ends_with(file))
                .collect::<Vec<_>>()[..]
            {
                [only] => Owner::Application(only.clone()),
                _ => Owner::Other,
            };
        }
        let path = path.canonicalize().unwrap_or(path);
        let inside = self
            .directories
            .iter()
            .find_map(|directory| path.strip_prefix(directory).ok());
        let text = format!("/{}", inside.unwrap_or(&path).display());
        if NOT_APPLICATION
            .iter()
            .any(|fragment| text.contains(fragment))
        {
            return Owner::Other;
        }
        if inside.is_some() {
            return Owner::Application(path);
        }
        // An image has the source under another prefix, such as `/app`, so look for the rest of the
        // path.
        let ends = (1..=MAX_IMAGE_PREFIX)
            .map(|skipped| path.iter().skip(1 + skipped).collect::<PathBuf>());
        let mut copies = ends.flat_map(|end| {
            self.directories
                .iter()
                .map(move |directory| directory.join(&end))
        });
        copies
            .find(|copy| self.has_images && copy.is_file())
            .map_or(Owner::Other, Owner::Application)
    }

    /// Returns the owner of a Go file, unless its path is an ordinary one.
    fn go_owner(&self, file: &str) -> Option<Owner> {
        let path = Path::new(file);
        path.extension()
            .filter(|extension| *extension == "go" || *extension == "s")?;
        // The directory of a downloaded module ends with its version.
        if let Some((module, _)) = file.split_once("@v") {
            // From its second major version on, the path of a module ends as in `pgx/v5`.
            let is_major = |part: &str| {
                part.strip_prefix('v')
                    .is_some_and(|rest| rest.parse::<u32>().is_ok())
            };
            let name = module.rsplit('/').find(|part| !is_major(part))?;
            return Some(Owner::Package(name.to_owned()));
        }
        if path.is_absolute() {
            return None;
        }
        // With `-trimpath`, a path starts with the name of its module.
        let own = self.directories.iter().find_map(|directory| {
            let text = fs::read_to_string(directory.join("go.mod")).ok()?;
            let module = text.lines().find_map(|line| line.strip_prefix("module "))?;
            Some(directory.join(path.strip_prefix(module.trim()).ok()?))
        });
        Some(own.map_or(Owner::Other, Owner::Application))
    }

    /// Returns the owner of a Rust file if its path says more than that of a script would.
    fn rust_owner(&self, file: &str) -> Option<Owner> {
        let path = self.root.join(file);
        path.extension().filter(|extension| *extension == "rs")?;
        // Cargo keeps a crate in `registry/src/INDEX/NAME-VERSION` or in `git/checkouts/NAME-HASH`.
        let name = if let Some((_, rest)) = file.split_once("/registry/src/") {
            without_version(rest.split('/').nth(1)?)
        } else if let Some((_, rest)) = file.split_once("/git/checkouts/") {
            rest.split('/').next()?.rsplit_once('-')?.0.to_owned()
        } else {
            // Unlike any other `bin`, this one has the application's own code.
            let is_inside = self.directories.iter().any(|own| path.starts_with(own));
            return (is_inside && file.contains("src/bin/")).then_some(Owner::Application(path));
        };
        Some(Owner::Package(name))
    }

    /// Describes a frame of the application.
    pub(super) fn line(&self, frame: &Frame) -> Option<Source> {
        let Owner::Application(path) = self.owner(&frame.file) else {
            return None;
        };
        let text = fs::read_to_string(&path).unwrap_or_default();
        let excerpt = text
            .lines()
            .nth((frame.line as usize).checked_sub(1)?)
            .unwrap_or_default();
        let excerpt = mask_literals(&redactor().text(excerpt.trim()))
            .chars()
            .take(MAX_EXCERPT_LEN)
            .collect();
        let installed = package(&path).map(|(_, inside)| inside);
        // CI runs at the top of the repository, and its annotations need paths from there.
        let here = std::env::current_dir()
            .and_then(|directory| directory.canonicalize())
            .unwrap_or_default();
        let relative = [&here, &self.root]
            .into_iter()
            .find_map(|base| path.strip_prefix(base).ok());
        Some(Source::Line {
            file: installed
                .as_deref()
                .or(relative)
                .unwrap_or(&path)
                .display()
                .to_string(),
            line: frame.line,
            function: frame.function.clone(),
            excerpt,
            is_installed: installed.is_some(),
        })
    }
}

/// Returns the name of the installed package that has `path`, and the path from the package on.
fn package(path: &Path) -> Option<(String, PathBuf)> {
    let parts: Vec<&str> = path.to_str()?.split('/').collect();
    let at = parts
        .iter()
        .rposition(|part| PACKAGE_DIRECTORIES.contains(part))?;
    let name = match (parts[at], &parts[at + 1..]) {
        (_, [scope, name, ..]) if scope.starts_with('@') => format!("{scope}/{name}"),
        ("gems", [name, ..]) => without_version(name),
        (_, [name, ..]) => name.trim_end_matches(".py").to_owned(),
        _ => return None,
    };
    Some((name, parts[at + 1..].iter().collect()))
}

/// Returns the name of the gem or crate in `directory`.
fn without_version(directory: &str) -> String {
    let parts = directory.split('-');
    let name = parts.take_while(|part| !part.starts_with(char::is_numeric));
    name.collect::<Vec<_>>().join("-")
}

fn is_jvm_file(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| JVM_EXTENSIONS.iter().any(|known| extension == *known))
}

fn list_jvm_sources(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if is_jvm_file(&entry.path()) {
            files.push(entry.path());
        } else if entry.file_type().is_ok_and(|file_type| file_type.is_dir())
            && !name.starts_with('.')
            && !["target", "reports", "node_modules"].contains(&&*name)
        {
            files.extend(list_jvm_sources(&entry.path()));
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_directory_and_the_named_packages_belong_to_the_application() {
        let files = Files {
            packages: vec!["my-shop".to_owned()],
            ..Files::at("/app")
        };
        let owner = |file| match files.owner(file) {
            Owner::Application(_) => "own".to_owned(),
            Owner::Package(name) => name,
            Owner::Other => "-".to_owned(),
        };
        for (file, expected) in [
            ("/app/shop/views.py", "own"),
            ("worker.rb", "own"),
            ("/app/node_modules/@my-shop/core/index.js", "own"),
            (
                "/app/.venv/lib/python3.11/site-packages/my_shop/tasks.py",
                "own",
            ),
            (
                "/app/.venv/lib/python3.11/site-packages/celery/app.py",
                "celery",
            ),
            (
                "/app/vendor/bundle/gems/redis-client-0.2.0/lib/a.rb",
                "redis-client",
            ),
            ("/app/node_modules/@redis/client/index.js", "@redis/client"),
            ("/app/.venv/bin/celery", "-"),
            ("/app/manage.py", "-"),
            ("<frozen runpy>", "-"),
            ("/usr/lib/python3.11/socket.py", "-"),
            ("java/net/Socket.java", "-"),
            ("/app/src/bin/worker.rs", "own"),
            (
                "/app/.cargo/registry/src/a-1f/sqlx-core-0.9.1/src/a.rs",
                "sqlx-core",
            ),
            (
                "/root/.cargo/git/checkouts/my-jobs-1f2e/3c4d/src/a.rs",
                "my-jobs",
            ),
            ("/rustc/1f2e/library/std/src/net/tcp.rs", "-"),
        ] {
            assert_eq!(owner(file), expected, "{file}");
        }
    }

    #[test]
    fn a_trimmed_go_path_belongs_to_its_module() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("go.mod"), "module example.com/shop\n").unwrap();
        let files = Files::at(root.path());
        assert_eq!(
            files.owner("example.com/shop/jobs/ship.go"),
            Owner::Application(root.path().join("jobs/ship.go"))
        );
        assert_eq!(files.owner("net/http/server.go"), Owner::Other);
        assert_eq!(
            files.owner("/go/pkg/mod/github.com/hibiken/asynq@v0.26.0/server.go"),
            Owner::Package("asynq".to_owned())
        );
        assert_eq!(
            files.owner("github.com/jackc/pgx/v5@v5.7.0/conn.go"),
            Owner::Package("pgx".to_owned())
        );
    }
}
