//! The template data directory that each server copies. It is created once per version, because
//! `initdb` takes longer than the rest of startup combined.

use std::fs::{self, File, OpenOptions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::unistd::Uid;
use rehearsal_core::private_dir::PrivateDir;
use rehearsal_process::{Account, Child, Logs, Registry, Start, Variables};

use super::copy::{self, make_private, own};
use super::error::DatabaseError;
use super::home::server_directory;
use super::installation::Installation;
use super::server::blocking;
use super::settings;

/// Increment this whenever the contents of a template change.
const FORMAT: u32 = 2;

/// The file extensions of a template's lock file and of an incomplete template.
const LOCK: &str = "lock";
const UNFINISHED: &str = "unfinished";

/// The superuser's name.
pub(super) const USER: &str = "rehearsal";
/// The file with the superuser's password. It is in the data directory, which only the server's
/// account can enter.
pub(super) const PASSWORD_FILE: &str = "rehearsal.password";

/// A template that is locked against removal.
pub(super) struct Template {
    pub(super) path: PathBuf,
    /// Released on drop or when this process exits.
    _lock: File,
}

/// Returns the template for this installation under `base`, and creates it if necessary.
pub(super) async fn template(
    installation: &Installation,
    base: &Path,
    account: Option<Account>,
    registry: &Registry,
) -> Result<Template, DatabaseError> {
    loop {
        let root = PrivateDir::create(&root_path(base))?;
        let path = root.path().join(name(installation, account));
        // Copying takes a shared lock. Creating and removing take an exclusive lock. Another
        // process may get in first each time, so check again after locking.
        if let Some(lock) = locked(&path, File::lock_shared).await?
            && path.exists()
        {
            return Ok(Template { path, _lock: lock });
        }
        let Some(_lock) = locked(&path, File::lock).await? else {
            continue;
        };
        if path.exists() {
            continue;
        }
        let unfinished = path.with_extension(UNFINISHED);
        if unfinished.exists() {
            fs::remove_dir_all(&unfinished).map_err(DatabaseError::file("remove", &unfinished))?;
        }
        // `initdb` runs as the server's account, which cannot enter the cache.
        let staging = server_directory(base, account, registry)?;
        let (data, target) = (staging.join("data"), unfinished.clone());
        let mut made = make(installation, &data, account, registry).await;
        if made.is_ok() {
            made = blocking(move || copy::tree(&data, &target, None)).await;
        }
        let _ = fs::remove_dir_all(&staging);
        if made.is_err() {
            let _ = fs::remove_dir_all(&unfinished);
        }
        made?;
        fs::rename(&unfinished, &path).map_err(DatabaseError::file("create", &path))?;
    }
}

/// Locks a template. Returns `None` if the lock file was removed in the meantime.
async fn locked(
    template: &Path,
    take: fn(&File) -> io::Result<()>,
) -> Result<Option<File>, DatabaseError> {
    let path = template.with_extension(LOCK);
    let opened = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path);
    let file = match opened {
        Ok(file) => file,
        // Another process removed the directory.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(DatabaseError::file("open", &path)(error)),
    };
    let file = blocking(move || take(&file).map(|()| file))
        .await
        .map_err(DatabaseError::file("lock", &path))?;
    Ok(is_still(&file, &path).then_some(file))
}

/// Returns whether `path` still refers to this open file.
fn is_still(file: &File, path: &Path) -> bool {
    let number = |metadata: io::Result<fs::Metadata>| metadata.map(|it| it.ino()).ok();
    let own = number(file.metadata());
    own.is_some() && own == number(fs::symlink_metadata(path))
}

/// Removes this user's templates under `base`, except those being created or copied. Returns the
/// removed paths. This blocks the thread.
///
/// # Errors
/// Fails if a template cannot be removed.
pub fn remove_templates(base: &Path) -> Result<Vec<PathBuf>, DatabaseError> {
    let root = root_path(base);
    if PrivateDir::open(&root)?.is_none() {
        return Ok(Vec::new());
    }
    let all: Vec<PathBuf> = fs::read_dir(&root)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
        .map_err(DatabaseError::file("read", &root))?;
    let mut removed = Vec::new();
    for lock in &all {
        if lock.extension().is_none_or(|extension| extension != LOCK) {
            continue;
        }
        let Ok(file) = File::open(lock) else {
            continue;
        };
        if file.try_lock().is_err() || !is_still(&file, lock) {
            continue;
        }
        // An incomplete template from a killed process has the same stem. Remove the lock file
        // last.
        let of_template = all
            .iter()
            .filter(|path| path.file_stem() == lock.file_stem());
        for path in of_template.filter(|path| *path != lock) {
            let gone = if path.is_dir() {
                fs::remove_dir_all(path)
            } else {
                fs::remove_file(path)
            };
            gone.map_err(DatabaseError::file("remove", path))?;
            removed.push(path.clone());
        }
        fs::remove_file(lock).map_err(DatabaseError::file("remove", lock))?;
    }
    // This fails harmlessly if the directory is not empty.
    let _ = fs::remove_dir(&root);
    Ok(removed)
}

fn root_path(base: &Path) -> PathBuf {
    base.join(format!("rehearse-templates-{}", Uid::effective()))
}

fn name(installation: &Installation, account: Option<Account>) -> String {
    let mut hasher = DefaultHasher::new();
    // Two builds of the same version may have incompatible data formats.
    (
        FORMAT,
        &installation.bin,
        account.map(|account| account.user.as_raw()),
    )
        .hash(&mut hasher);
    settings::file(&installation.version).hash(&mut hasher);
    // Avoid dots, because `with_extension` would replace the text after them.
    format!(
        "postgres-{}-{:016x}",
        installation.version.text.replace('.', "-"),
        hasher.finish()
    )
}

async fn make(
    installation: &Installation,
    data: &Path,
    account: Option<Account>,
    registry: &Registry,
) -> Result<(), DatabaseError> {
    let write = |path: &Path, content: &str| {
        fs::write(path, content).map_err(DatabaseError::file("write", path))?;
        own(path, account)
    };
    // The data directory must be empty, so put the password in a private directory next to it.
    let outside = data.with_extension("password");
    make_private(data, account)?;
    make_private(&outside, account)?;
    let password_file = outside.join(PASSWORD_FILE);
    write(&password_file, &uuid::Uuid::new_v4().simple().to_string())?;
    let log = data.with_extension("log");

    // Non-ASCII names need a UTF-8 ctype, but not every system has `C.UTF-8`.
    let mut initialised = initdb(
        installation,
        data,
        &password_file,
        "C.UTF-8",
        &log,
        account,
        registry,
    )
    .await;
    if initialised.is_err() {
        initialised = initdb(
            installation,
            data,
            &password_file,
            "C",
            &log,
            account,
            registry,
        )
        .await;
    }
    initialised?;
    write(
        &data.join("postgresql.conf"),
        &settings::file(&installation.version),
    )?;
    write(&data.join("pg_hba.conf"), settings::HBA)?;
    let kept = data.join(PASSWORD_FILE);
    fs::rename(&password_file, &kept).map_err(DatabaseError::file("write", &kept))?;
    Ok(())
}

async fn initdb(
    installation: &Installation,
    data: &Path,
    password_file: &Path,
    ctype: &str,
    log: &Path,
    account: Option<Account>,
    registry: &Registry,
) -> Result<(), DatabaseError> {
    let arguments = [
        "--no-sync".into(),
        "--wal-segsize=1".into(),
        "--encoding=UTF8".into(),
        "--locale=C".into(),
        format!("--lc-ctype={ctype}"),
        "--auth=scram-sha-256".into(),
        format!("--username={USER}"),
        format!("--pwfile={}", password_file.display()),
        format!("--pgdata={}", data.display()),
    ];
    let start = Start {
        name: "initdb".to_owned(),
        program: installation.bin.join("initdb"),
        arguments: arguments.into_iter().map(Into::into).collect(),
        environment: Variables::new(),
        directory: "/".into(),
        logs: Logs::together(log),
        account,
        memory: None,
        namespace: false,
    };
    let child = Child::start(start, registry).await?;
    let outcome = child.exited().await;
    if outcome.is_success() {
        return Ok(());
    }
    Err(DatabaseError::Initdb {
        outcome,
        output: child.logs().last_lines(10),
    })
}
