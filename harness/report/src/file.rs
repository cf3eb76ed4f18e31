//! Writes report files atomically, so that readers never see a partial report.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::unistd::Uid;

/// An error from writing a report.
#[derive(Debug, thiserror::Error, miette::Diagnostic)]
pub enum ReportError {
    #[error("cannot write report `{}`: {source}", .path.display())]
    #[diagnostic(help("use `--reports DIR` or `--report KIND=PATH` to choose another location"))]
    File { path: PathBuf, source: io::Error },
    #[error("cannot serialize report `{}`: {reason}", .path.display())]
    Content { path: PathBuf, reason: String },
    #[error("cannot write to the terminal: {0}")]
    Output(#[from] io::Error),
}

/// Replaces a file atomically. If `path` is a device, pipe or symlink, writes to it directly
/// instead of replacing it.
pub(super) fn write(path: &Path, content: &str) -> Result<(), ReportError> {
    let failed = |source| ReportError::File {
        path: path.to_owned(),
        source,
    };
    let directory = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    reject_foreign_links(path).map_err(failed)?;
    fs::create_dir_all(directory).map_err(failed)?;
    if let Ok(existing) = fs::symlink_metadata(path)
        && !existing.is_file()
    {
        return write_through(path, &existing, content).map_err(failed);
    }
    let mut temporary = tempfile::Builder::new()
        .prefix(".report-")
        .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))
        .tempfile_in(directory)
        .map_err(failed)?;
    temporary.write_all(content.as_bytes()).map_err(failed)?;
    temporary
        .persist(path)
        .map_err(|error| failed(error.error))?;
    Ok(())
}

/// Rejects symlinks that belong to other users, because such a link could redirect the write to any
/// file.
fn reject_foreign_links(path: &Path) -> io::Result<()> {
    for ancestor in path.ancestors() {
        if let Ok(entry) = fs::symlink_metadata(ancestor)
            && entry.is_symlink()
            && ![0, Uid::effective().as_raw()].contains(&entry.uid())
        {
            return Err(io::Error::other(format!(
                "`{}` is a symbolic link that belongs to another user; remove it",
                ancestor.display()
            )));
        }
    }
    Ok(())
}

/// Writes to an existing path. Fails instead of blocking on a pipe that has no reader.
fn write_through(path: &Path, existing: &fs::Metadata, content: &str) -> io::Result<()> {
    let mut flags = OFlag::O_NONBLOCK;
    if !existing.is_symlink() {
        flags |= OFlag::O_NOFOLLOW;
    }
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .custom_flags(flags.bits())
        .open(path)?;
    fcntl(&file, FcntlArg::F_SETFL(OFlag::empty()))?;
    file.write_all(content.as_bytes())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn rejects_symlink_of_other_user() {
        // Only root can change the owner of a link.
        if !Uid::effective().is_root() {
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        let link = directory.path().join("link");
        symlink(&file, &link).unwrap();
        std::os::unix::fs::lchown(&link, Some(65534), None).unwrap();
        write(&link, "text").unwrap_err();
        assert!(!file.exists());
        fs::create_dir(&file).unwrap();
        write(&link.join("report"), "text").unwrap_err();
        assert!(!file.join("report").exists());
    }

    #[test]
    fn does_not_replace_symlinks_or_pipes() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        let link = directory.path().join("link");
        symlink(&file, &link).unwrap();
        write(&link, "one, long").unwrap();
        write(&link, "two").unwrap();
        assert!(link.symlink_metadata().unwrap().is_symlink());
        assert_eq!(fs::read_to_string(&file).unwrap(), "two");
        let pipe = directory.path().join("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        write(&pipe, "three").unwrap_err();
        assert!(!pipe.symlink_metadata().unwrap().is_file());
    }
}
