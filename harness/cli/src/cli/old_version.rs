//! Provides the old version of a rollout: a directory, a Git revision or images.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fmt, fs};

use clap::Args;
use miette::miette;
use rehearsal_manifest::Manifest;
use rehearsal_process::RunGuard;

use super::{Application, CommandError};

/// The files that say which packages a project needs. `requirements*.txt` counts too.
const PACKAGE_FILES: [&str; 10] = [
    "package.json",
    "package-lock.json",
    "pnpm-lock.yaml",
    "yarn.lock",
    "pyproject.toml",
    "poetry.lock",
    "uv.lock",
    "Pipfile.lock",
    "Gemfile.lock",
    "composer.lock",
];
/// The directories of installed packages, which a project may have forgotten to ignore.
const PACKAGE_DIRECTORIES: [&str; 4] = ["node_modules", ".venv", "venv", "vendor"];

/// The options that select the old version.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct FromArguments {
    /// The version that is deployed now: a Git revision, or a directory that has it
    #[arg(long, value_name = "REVISION")]
    from: Option<String>,
    /// With containers: the image of the old version (can be repeated)
    ///
    /// If the manifest has several images, write `NEW=OLD` for each one that differs.
    #[arg(long, value_name = "IMAGE")]
    from_image: Vec<String>,
}

/// The old version, ready to be built.
pub(super) struct OldVersion {
    /// See [`Manifest::with_old_version`].
    pub(super) united: Manifest,
    pub(super) has_manifest: bool,
    /// The files that declare packages and differ, if both versions share their packages.
    pub(super) unbuilt: Vec<String>,
    /// Removes the checkout when it is dropped. Its watchdog does that if the harness is killed.
    pub(super) guard: Option<RunGuard>,
}

/// Where the files of the old version are.
struct Place {
    /// The directory that corresponds to that of the current manifest.
    root: PathBuf,
    /// The directory that has all files.
    checkout: PathBuf,
    guard: Option<RunGuard>,
}

impl FromArguments {
    pub(super) fn is_given(&self) -> bool {
        self.from.is_some() || !self.from_image.is_empty()
    }

    pub(super) fn to_args(&self) -> Vec<String> {
        let from = self.from.iter().map(|from| format!("--from={from}"));
        let images = self
            .from_image
            .iter()
            .map(|image| format!("--from-image={image}"));
        from.chain(images).collect()
    }

    /// Finds the old version of the system that the `new` manifest describes. `samples` says whether the old
    /// version brings its samples.
    pub(super) fn open(
        &self,
        application: &Application,
        new: Manifest,
        samples: Samples,
    ) -> Result<OldVersion, CommandError> {
        let place = self.find_place(application, &new)?;
        let path = place.root.join(new.path.file_name().unwrap_or_default());
        let has_manifest = path.is_file() && self.from.is_some();
        let load = || {
            let text = rehearsal_core::text::read(if has_manifest { &path } else { &new.path });
            let text = text.map_err(|error| miette!("cannot read {}: {error}", path.display()))?;
            Ok::<_, miette::Report>(Manifest::parse(&path, &text)?)
        };
        let mut unbuilt = Vec::new();
        if place.guard.is_some() {
            // A build could write through a link, and so change the user's files.
            let has_build = load().is_ok_and(|old| !old.build.is_empty());
            complete(
                &new,
                &place.root,
                Missing {
                    has_build,
                    has_manifest,
                },
            )?;
            if !has_build && self.from_image.is_empty() {
                unbuilt = differing_package_files(&place.root, &new.root);
            }
        }
        let invalid = |error: miette::Report| {
            CommandError::invalid(error.wrap_err("the manifest of the old version is invalid"))
        };
        let mut old = load().map_err(invalid)?;
        if samples == Samples::Included {
            old = old.with_samples().map_err(|error| invalid(error.into()))?;
        }
        self.apply_images(&mut old, &new)?;
        let united = new.with_old_version(old, place.checkout).map_err(|error| {
            let report = miette::Report::new(error);
            CommandError::invalid(
                report.wrap_err("the manifests of the two versions contradict each other"),
            )
        })?;
        Ok(OldVersion {
            united,
            has_manifest,
            unbuilt,
            guard: place.guard,
        })
    }

    fn find_place(&self, application: &Application, new: &Manifest) -> Result<Place, CommandError> {
        let in_place = |root: PathBuf| Place {
            checkout: root.clone(),
            root,
            guard: None,
        };
        let Some(from) = &self.from else {
            return Ok(in_place(new.root.clone()));
        };
        let commit = resolve(&new.root, from);
        // A branch can have the name of a directory, as `docs` does.
        let directory = Path::new(from)
            .canonicalize()
            .ok()
            .filter(|path| path.is_dir());
        match (commit, directory) {
            (Ok(commit), _) => check_out(application, &new.root, &commit),
            // The old `build` may write anywhere in that directory.
            (Err(_), Some(directory))
                if new
                    .root
                    .canonicalize()
                    .is_ok_and(|root| root.starts_with(&directory)) =>
            {
                Err(CommandError::invalid(miette!(
                    help = "pass the version that is deployed now, such as `--from HEAD` or `--from v1.4.0`",
                    "`--from {from}` contains the current version"
                )))
            }
            (Err(_), Some(directory)) => Ok(in_place(directory)),
            (Err(error), None) => Err(error),
        }
    }

    /// Gives the `old` manifest its images, and checks that nothing else runs new code for it.
    fn apply_images(&self, old: &mut Manifest, new: &Manifest) -> Result<(), CommandError> {
        let names: BTreeSet<String> = old.images_mut().map(|image| image.clone()).collect();
        let new_names: BTreeSet<String> = new
            .clone()
            .images_mut()
            .map(|image| image.clone())
            .collect();
        if self.from_image.is_empty() {
            return match names
                .intersection(&new_names)
                .next()
                .filter(|_| !old.build.is_empty())
            {
                Some(name) => Err(CommandError::invalid(miette!(
                    help = "build the old version under another name, and pass that with `--from-image`",
                    "both versions use the image {name}, which the `build` of the old one could replace"
                ))),
                None => Ok(()),
            };
        }
        for argument in &self.from_image {
            let (current, image) = match (argument.split_once('='), names.first()) {
                (Some(pair), _) => pair,
                (None, Some(only)) if names.len() == 1 => (only.as_str(), argument.as_str()),
                (None, _) => ("", argument.as_str()),
            };
            if !names.contains(current) {
                let help = match Vec::from_iter(names).join(", ") {
                    known if known.is_empty() => {
                        "no process has a `container.image`; use `--from`".to_owned()
                    }
                    known => format!("write `--from-image NEW=OLD`, where NEW is one of {known}"),
                };
                return Err(CommandError::invalid(miette!(
                    help = help,
                    "`--from-image {argument}` replaces no image of the manifest"
                )));
            }
            old.images_mut()
                .filter(|own| *own == current)
                .for_each(|own| image.clone_into(own));
        }
        // The images are the result of the build.
        old.build.clear();
        if self.from.is_none() && old.prepare.iter().any(|command| command.image.is_none()) {
            return Err(CommandError::invalid(miette!(
                help = "give each `prepare` command an `image`, or also pass `--from`",
                "`prepare` runs on this machine, so it would create the new schema for the old version"
            )));
        }
        Ok(())
    }
}

impl fmt::Display for FromArguments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.from.iter().chain(&self.from_image);
        f.write_str(&names.cloned().collect::<Vec<_>>().join(" and "))
    }
}

/// Whether the old version brings its samples.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Samples {
    Included,
    Omitted,
}

/// What decides which of the user's files a checkout needs.
#[derive(Clone, Copy)]
struct Missing {
    has_build: bool,
    has_manifest: bool,
}

/// Runs Git in `directory`, and returns its output or else its error.
fn git(
    directory: &Path,
    adjust: impl FnOnce(&mut Command) -> &mut Command,
) -> Result<String, String> {
    let mut command = Command::new("git");
    let output = adjust(command.current_dir(directory).stdin(Stdio::null())).output();
    let output = output.map_err(|error| format!("cannot run `git`: {error}"))?;
    let text = |bytes: &[u8]| {
        String::from_utf8_lossy(bytes)
            .trim_end_matches('\n')
            .to_owned()
    };
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(text(&output.stderr))
    }
}

/// Returns the ID of the commit that `revision` names.
fn resolve(root: &Path, revision: &str) -> Result<String, CommandError> {
    let commit = format!("{revision}^{{commit}}");
    git(root, |git| git.args(["rev-parse", "--verify", "--end-of-options", &commit])).map_err(|_| {
        let help = match git(root, |git| git.args(["rev-parse", "--is-shallow-repository"])) {
            Ok(answer) if answer == "true" => "this is a shallow clone; run `git fetch --unshallow --tags`, or set `fetch-depth: 0` for `actions/checkout`".to_owned(),
            Ok(_) => "pass a tag, a branch such as `origin/main` or a commit, and fetch it first if it is new".to_owned(),
            Err(reason) => format!("pass a directory that has the old version, because Git is of no use here: {reason}"),
        };
        CommandError::invalid(miette!(help = help, "`--from {revision}` is neither a Git revision nor a directory"))
    })
}

/// Writes the files of `commit` to a directory of the harness. The repository does not learn of it, because
/// Git gets an index of its own and no work tree is registered.
fn check_out(application: &Application, root: &Path, commit: &str) -> Result<Place, CommandError> {
    let failed = |reason: String| {
        CommandError::harness_error(miette!(
            help =
                "check the free space in TMPDIR, and that the clone has the files of that commit",
            "cannot check out {commit}: {reason}"
        ))
    };
    let guard = application
        .begin_run()
        .map_err(|error| failed(error.to_string()))?;
    let temporary = std::env::temp_dir()
        .canonicalize()
        .map_err(|error| failed(error.to_string()))?;
    let directory = guard.registry().create_directory(&temporary, "old");
    let directory = directory.map_err(|error| failed(error.to_string()))?;
    let top =
        PathBuf::from(git(root, |git| git.args(["rev-parse", "--show-toplevel"])).map_err(failed)?);
    let prefix = git(root, |git| git.args(["rev-parse", "--show-prefix"])).map_err(failed)?;
    // Some tools take the name of a project from its directory.
    let checkout = directory.join(top.file_name().unwrap_or(OsStr::new("checkout")));
    let index = directory.join(".index");
    let with_index = |arguments: &[&str]| {
        git(&top, |git| {
            git.env("GIT_INDEX_FILE", &index)
                .args(["-c", "core.splitIndex=false"])
                .args(arguments)
        })
    };
    with_index(&["read-tree", commit]).map_err(failed)?;
    let target = format!("--prefix={}/", checkout.display());
    with_index(&["checkout-index", "--all", &target]).map_err(failed)?;
    let root = checkout.join(&prefix).components().collect::<PathBuf>();
    if !root.is_dir() {
        return Err(CommandError::invalid(miette!(
            help = "pass a later revision, or a directory that has the old version",
            "the commit {commit} has no directory `{prefix}`"
        )));
    }
    Ok(Place {
        root,
        checkout,
        guard: Some(guard),
    })
}

/// Gives the checkout at `old` the files that Git does not have.
fn complete(new: &Manifest, old: &Path, missing: Missing) -> Result<(), CommandError> {
    let failed = |reason: String| {
        CommandError::harness_error(miette!(
            "cannot complete the checkout of the old version: {reason}"
        ))
    };
    let root = new
        .root
        .canonicalize()
        .map_err(|error| failed(error.to_string()))?;
    let list = |ignored: &[&str]| {
        let arguments = [
            "ls-files",
            "-z",
            "--others",
            "--directory",
            "--exclude-standard",
        ];
        let names = git(&root, |git| git.args(arguments).args(ignored)).map_err(failed)?;
        let names = names.split('\0').filter(|name| !name.is_empty());
        Ok::<_, CommandError>(
            names
                .map(|name| PathBuf::from(name.trim_end_matches('/')))
                .collect::<Vec<_>>(),
        )
    };
    let name_of = |path: &Path| {
        path.file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned()
    };
    let is_settings = |path: &Path| name_of(path).starts_with(".env") && root.join(path).is_file();
    let mut untracked = list(&[])?;
    untracked
        .retain(|path| is_settings(path) || PACKAGE_DIRECTORIES.contains(&name_of(path).as_str()));
    untracked.extend(list(&["--ignored"])?);
    let (mut copies, mut links): (Vec<_>, Vec<_>) =
        untracked.into_iter().partition(|path| is_settings(path));
    links.retain(|path| !missing.has_build && !rehearsal_inputs::is_ignored(path));
    if !missing.has_manifest {
        // The scripts that came with the manifest are as new as it is.
        let words = new
            .commands()
            .chain(&new.build)
            .flat_map(|command| &command.words);
        let paths = words
            .filter_map(|word| word.render(&|_| None).ok())
            .map(PathBuf::from);
        let is_own = |path: &PathBuf| path.is_relative() && path.iter().all(|part| part != "..");
        let tracked = |path: &PathBuf| {
            git(&root, |git| git.args(["check-ignore", "--quiet"]).arg(path)).is_err()
        };
        copies.extend(
            paths
                .filter(is_own)
                .filter(|path| root.join(path).is_file())
                .filter(tracked),
        );
    }
    for (path, is_link) in copies
        .iter()
        .map(|path| (path, false))
        .chain(links.iter().map(|path| (path, true)))
    {
        let target = old.join(path);
        let parent = target.parent().unwrap_or(old);
        // A directory that only the new version has must not appear in the old one.
        if target.symlink_metadata().is_ok() || is_link && !parent.is_dir() {
            continue;
        }
        let added = fs::create_dir_all(parent).and_then(|()| {
            if is_link {
                std::os::unix::fs::symlink(root.join(path), &target)
            } else {
                fs::copy(root.join(path), &target).map(drop)
            }
        });
        added.map_err(|error| failed(format!("{}: {error}", target.display())))?;
    }
    Ok(())
}

fn differing_package_files(old: &Path, new: &Path) -> Vec<String> {
    let entries = fs::read_dir(new).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let names = names.filter(|name| {
        let is_requirements = name.starts_with("requirements")
            && Path::new(name).extension() == Some(OsStr::new("txt"));
        is_requirements || PACKAGE_FILES.contains(&name.as_str())
    });
    let differing =
        names.filter(|name| fs::read(old.join(name)).ok() != fs::read(new.join(name)).ok());
    Vec::from_iter(differing.collect::<BTreeSet<_>>())
}
