//! Chooses where the embedded servers keep their data, and where the preloaded library goes.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use nix::sys::statvfs::statvfs;
use nix::unistd::Uid;

/// The free space that a run may need for all its servers and databases, in bytes.
const REQUIRED_SPACE: u64 = 1 << 30;
/// A file system that is backed by memory.
const SHM_DIR: &str = "/dev/shm";

/// Returns the default parent directory for temporary data. Prefers `/dev/shm` if it has enough
/// free space. In a container, it has only 64 MiB by default.
pub fn default_base() -> PathBuf {
    if free_space(Path::new(SHM_DIR)).is_some_and(|bytes| bytes >= REQUIRED_SPACE) {
        PathBuf::from(SHM_DIR)
    } else {
        std::env::temp_dir()
    }
}

/// Returns every directory that [`default_base`] can choose.
pub fn default_bases() -> [PathBuf; 2] {
    [PathBuf::from(SHM_DIR), std::env::temp_dir()]
}

/// Returns the parent directories to try for the layers of file views, best first.
pub fn layer_bases() -> Vec<PathBuf> {
    // A small `/dev/shm` comes last, but may be the only file system of a container that is not an overlay.
    let mut bases = vec![default_base(), "/var/tmp".into(), SHM_DIR.into()];
    if bases[0] == bases[2] {
        bases.pop();
    }
    bases
}

/// Returns the parent directories to try for the preloaded library, best first.
pub fn library_bases() -> Vec<PathBuf> {
    let user = Uid::effective();
    // A hardened machine mounts all but the last of these with `noexec`.
    let runtime = if user.is_root() {
        "/run".to_owned()
    } else {
        format!("/run/user/{user}")
    };
    let fallbacks = ["/tmp", SHM_DIR, "/var/tmp", &runtime].map(PathBuf::from);
    let candidates = std::iter::once(std::env::temp_dir()).chain(fallbacks);
    let existing = candidates.filter_map(|base| base.canonicalize().ok());
    // Root runs PostgreSQL as another user, which must load the library too.
    existing
        .filter(|base| !user.is_root() || is_searchable_by_all(base))
        .collect()
}

fn is_searchable_by_all(directory: &Path) -> bool {
    let mut ancestors = directory.ancestors();
    ancestors.all(|path| {
        path.metadata()
            .is_ok_and(|metadata| metadata.mode() & 0o001 != 0)
    })
}

/// Returns the free space in a directory's file system, in bytes.
fn free_space(directory: &Path) -> Option<u64> {
    let stats = statvfs(directory).ok()?;
    // Convert to `u128`, because these two values have different integer types on different
    // platforms.
    let bytes = u128::from(stats.blocks_available()) * u128::from(stats.fragment_size());
    u64::try_from(bytes).ok()
}
