//! Manages the template data directory. Each server starts with a copy of this directory.
//!
//! The template is created only once per PostgreSQL version, because `initdb` takes longer than all
//! other startup steps combined.

use std::fs::{self, File, OpenOptions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::unistd::Uid;
use rehearsal_core::private_dir::PrivateDir;
use rehearsal_process::{Account, Child, Logs, ProcessSpec, Registry, Variables};

use super::copy::{self, create_private_dir, set_owner};
use super::data_dir::create_server_directory;
use super::error::DatabaseError;
use super::installation::Installation;
use super::server::blocking;
use super::settings;

/// Increment this whenever the contents of a template change.
const FORMAT_VERSION: u32 = 2;

/// The file extensions of a template's lock file and of an incomplete template.
const LOCK_EXTENSION: &str = "lock";
const UNFINISHED_EXTENSION: &str = "unfinished";

/// The superuser's name.
pub(super) const USER: &str = "rehearsal";
/// The name of the file that holds the superuser's password. The file is in the data directory, so
/// only the user that runs the server can read it.
pub(super) const PASSWORD_FILE: &str = "rehearsal.password";

/// A template data directory, with a file lock that prevents other processes from removing it.
pub(super) struct Template {
    pub(super) path: PathBuf,
    /// Released on drop or when this process exits.
    _lock: File,
}

/// Returns the template for this installation under `base`, and creates it if necessary.
pub(super) async fn open_or_create(
    installation: &Installation,
    base: &Path,
    account: Option<Account>,
    registry: &Registry,
) -> Result<Template, DatabaseError> {
    loop {
        let root = PrivateDir::create(&root_path(base))?;
        let path = root.path().join(name(installation, account));
        // Copying a template requires a shared lock. Creating or removing a template requires an
        // exclusive lock. Another process may create or remove the template while we wait for the
        // lock, so check whether the template exists only after locking.
        if let Some(lock) = acquire_lock(&path, File::lock_shared).await?
            && path.exists()
        {
            return Ok(Template { path, _lock: lock });
        }
        let Some(_lock) = acquire_lock(&path, File::lock).await? else {
            continue;
        };
        if path.exists() {
            continue;
        }
        let unfinished = path.with_extension(UNFINISHED_EXTENSION);
        if unfinished.exists() {
            fs::remove_dir_all(&unfinished).map_err(DatabaseError::file("remove", &unfinished))?;
        }
        // `initdb` runs as the same user as the server, and that user may be unable to enter the
        // templates directory. Run `initdb` in a staging directory and copy the result.
        let staging = create_server_directory(base, account, registry)?;
        let data = staging.join("data");
        let target = unfinished.clone();
        let mut created = initialize(installation, &data, account, registry).await;
        if created.is_ok() {
            created = blocking(move || copy::copy_tree(&data, &target, None)).await;
        }
        let _ = fs::remove_dir_all(&staging);
        if created.is_err() {
            let _ = fs::remove_dir_all(&unfinished);
        }
        created?;
        fs::rename(&unfinished, &path).map_err(DatabaseError::file("create", &path))?;
    }
}

/// Locks a template. Returns `None` if another process removed the lock file before the lock was
/// acquired.
async fn acquire_lock(
    template: &Path,
    lock_fn: fn(&File) -> io::Result<()>,
) -> Result<Option<File>, DatabaseError> {
    let path = template.with_extension(LOCK_EXTENSION);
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
    let file = blocking(move || lock_fn(&file).map(|()| file))
        .await
        .map_err(DatabaseError::file("lock", &path))?;
    Ok(is_same_file(&file, &path).then_some(file))
}

/// Returns whether `path` still refers to the open `file`.
fn is_same_file(file: &File, path: &Path) -> bool {
    let inode = |metadata: io::Result<fs::Metadata>| metadata.map(|metadata| metadata.ino()).ok();
    let open_inode = inode(file.metadata());
    open_inode.is_some() && open_inode == inode(fs::symlink_metadata(path))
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
    let paths: Vec<PathBuf> = fs::read_dir(&root)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
        .map_err(DatabaseError::file("read", &root))?;
    let mut removed = Vec::new();
    for lock in &paths {
        if lock
            .extension()
            .is_none_or(|extension| extension != LOCK_EXTENSION)
        {
            continue;
        }
        let Ok(file) = File::open(lock) else {
            continue;
        };
        if file.try_lock().is_err() || !is_same_file(&file, lock) {
            continue;
        }
        // Remove every path with the lock file's stem, including any incomplete template. Remove
        // the lock file last.
        let template_paths = paths
            .iter()
            .filter(|path| path.file_stem() == lock.file_stem());
        for path in template_paths.filter(|path| *path != lock) {
            let result = if path.is_dir() {
                fs::remove_dir_all(path)
            } else {
                fs::remove_file(path)
            };
            result.map_err(DatabaseError::file("remove", path))?;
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

pub(super) fn name(installation: &Installation, account: Option<Account>) -> String {
    let mut hasher = DefaultHasher::new();
    // Include the installation's path, because two builds of the same version may have incompatible
    // data formats.
    (
        FORMAT_VERSION,
        &installation.bin,
        account.map(|account| account.user.as_raw()),
    )
        .hash(&mut hasher);
    settings::render(&installation.version).hash(&mut hasher);
    // The name must not contain dots, because `with_extension` would treat the last dot as the
    // start of an extension.
    format!(
        "postgres-{}-{:016x}",
        installation.version.text.replace('.', "-"),
        hasher.finish()
    )
}

async fn initialize(
    installation: &Installation,
    data: &Path,
    account: Option<Account>,
    registry: &Registry,
) -> Result<(), DatabaseError> {
    let write = |path: &Path, content: &str| {
        fs::write(path, content).map_err(DatabaseError::file("write", path))?;
        set_owner(path, account)
    };
    // `initdb` needs an empty data directory, so write the password file to a separate private
    // directory.
    let password_dir = data.with_extension("password");
    create_private_dir(data, account)?;
    create_private_dir(&password_dir, account)?;
    let password_file = password_dir.join(PASSWORD_FILE);
    write(&password_file, &uuid::Uuid::new_v4().simple().to_string())?;
    let log = data.with_extension("log");

    // Try the `C.UTF-8` locale first, because non-ASCII names need it. Not every system has that
    // locale, so fall back to `C`.
    let mut initialized = initdb(
        installation,
        data,
        &password_file,
        "C.UTF-8",
        &log,
        account,
        registry,
    )
    .await;
    if initialized.is_err() {
        initialized = initdb(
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
    initialized?;
    write(
        &data.join("postgresql.conf"),
        &settings::render(&installation.version),
    )?;
    write(&data.join("pg_hba.conf"), settings::HBA)?;
    let final_path = data.join(PASSWORD_FILE);
    fs::rename(&password_file, &final_path).map_err(DatabaseError::file("write", &final_path))?;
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
    let spec = ProcessSpec {
        name: "initdb".to_owned(),
        program: installation.bin.join("initdb"),
        arguments: arguments.into_iter().map(Into::into).collect(),
        environment: Variables::new(),
        directory: "/".into(),
        logs: Logs::combined(log),
        account,
        memory: None,
        namespace: false,
        routes: None,
        files: None,
    };
    let child = Child::start(spec, registry).await?;
    let outcome = child.exited().await;
    if outcome.is_success() {
        return Ok(());
    }
    Err(DatabaseError::Initdb {
        outcome,
        output: child.logs().last_lines(10),
    })
}
