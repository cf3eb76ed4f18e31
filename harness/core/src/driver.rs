//! Driver names and settings that can appear in a manifest.

use std::path::PathBuf;

/// The driver that runs processes on the host. It is the default.
pub const PROCESSES: &str = "processes";
/// The driver that runs each process in a container.
pub const CONTAINERS: &str = "containers";
pub const DRIVERS: &[&str] = &[PROCESSES, CONTAINERS];

/// The container settings of a process. The `processes` driver ignores them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ContainerSettings {
    /// The image to run. If this is `None`, the program runs in a minimal image with the host's
    /// shared libraries.
    pub image: Option<String>,
    /// The CPU limit, in cores.
    pub cpus: Option<f64>,
    /// The preloaded library, which is mounted read-only at the same path as on the host.
    pub library: Option<PathBuf>,
    /// Files and directories that are mounted likewise and can be written, such as `${scratch}`.
    pub shared: Vec<PathBuf>,
}
