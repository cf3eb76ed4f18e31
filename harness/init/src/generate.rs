//! Generates an initial manifest from a Compose file, command-line options, or both. Anything that
//! cannot be worked out becomes a `TODO` comment in the manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use rehearsal_manifest::Manifest;

use super::draft::Draft;
use super::error::{CreateError, InitError};
use super::options::Options;
use super::{compose, flags, library, procfile, secrets, services, submit};

/// The parts of a new manifest that need the user's attention.
#[derive(Debug)]
pub struct NewManifest {
    /// Guesses and warnings that the user should check.
    pub notes: Vec<String>,
    /// Entries that the user must fill in before the system can run.
    pub gaps: Vec<String>,
    /// Whether the processes can start, because at most `messages.submit` is missing.
    pub can_start: bool,
}

/// Generates a manifest and writes it to `path`. `env` supplies the variables of Compose files.
///
/// # Errors
/// If [`generate`] fails, the file cannot be written, or it exists and `overwrite` is false.
pub fn create(
    options: &Options,
    path: &Path,
    overwrite: bool,
    env: &BTreeMap<String, String>,
) -> Result<NewManifest, CreateError> {
    if path.exists() && !overwrite {
        return Err(CreateError::Invalid(InitError::new(
            format!("{} already exists", path.display()),
            "use `--force` to overwrite it, or `rehearse init` without options to add missing entries",
        )));
    }
    let root = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    let root = root.unwrap_or(Path::new("."));
    let draft = generate(options, root, env)?;
    secrets::save(&draft.secrets, root)?;
    let text = draft.to_yaml();
    if let Err(error) = Manifest::parse(path, &text) {
        let problems: Vec<String> = error
            .to_plain_text()
            .lines()
            .skip(1)
            .map(str::to_owned)
            .collect();
        return Err(CreateError::Invalid(InitError::new(
            format!(
                "these options do not give a valid manifest:\n{}",
                problems.join("\n")
            ),
            "correct the option or the Compose service that the value comes from",
        )));
    }
    fs::write(path, &text).map_err(|error| CreateError::Write {
        path: path.to_owned(),
        error,
    })?;
    let gaps = draft.gaps();
    Ok(NewManifest {
        notes: draft.notes(),
        can_start: gaps.len() == usize::from(draft.submit_gap.is_some()),
        gaps,
    })
}

/// Generates a manifest for the directory `root`. `env` supplies the variables of Compose files.
///
/// # Errors
/// If an option is invalid, or a Compose file cannot be read.
pub fn generate(
    options: &Options,
    root: &Path,
    env: &BTreeMap<String, String>,
) -> Result<Draft, InitError> {
    let mut draft = Draft::default();
    let mut files = options.from.clone();
    if files.is_empty() && options.process.is_empty() {
        let found = compose::find_default().or_else(|| Some(vec![procfile::find(root)?]));
        files.extend(found.ok_or_else(|| {
            InitError::new(
                "found no Compose file or Procfile, and no processes were given",
                "add `--process 'worker=python3 worker.py'` for each program, or use `--from FILE`",
            )
        })?);
    }
    let mut options = options.clone();
    for file in files.extract_if(.., |file| procfile::is_procfile(file)) {
        procfile::read(&file, &mut draft)?;
        // Foreman and the other runners of a Procfile read this file.
        let dotenv = file.with_file_name(".env");
        if options.env_file.is_empty() && dotenv.is_file() {
            options.env_file.push(dotenv);
        }
    }
    let options = &options;
    let mut env_files = Vec::new();
    let mut substituted = BTreeSet::new();
    if files.is_empty() {
        draft.name = compose::directory_name(root);
    } else {
        draft.in_containers = options.driver != rehearsal_core::driver::PROCESSES;
        let compose = compose::Compose::read(&files, env)?;
        services::convert(&compose, root, env, &mut draft);
        env_files.extend(compose.env_files);
        substituted = compose.substituted;
    }
    env_files.extend(options.env_file.clone());
    if let Some(name) = &options.name {
        draft.name.clone_from(name);
    }
    flags::add_dependencies(&mut draft, options)?;
    flags::add_processes(&mut draft, options, &flags::environment(options, env)?)?;
    library::assign(&mut draft, options.uses.as_deref())?;
    flags::add_prepare(&mut draft, options, root)?;
    match &options.submit_command {
        Some(line) => draft.submit = submit::command(&draft, flags::split(line)?),
        None => submit::add(&mut draft, options.submit.as_deref(), &options.header)?,
    }
    draft.mark_gaps();
    let sources = secrets::Sources {
        files: &env_files,
        substituted: &substituted,
        env,
    };
    secrets::replace(&mut draft, root, &sources);
    Ok(draft)
}
