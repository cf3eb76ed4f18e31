//! The parts of a driver that a manifest can name.

/// The driver that runs processes on the host. It is the default.
pub const PROCESSES: &str = "processes";
/// The driver that runs each process in a container.
pub const CONTAINERS: &str = "containers";
/// The names of all drivers.
pub const DRIVERS: &[&str] = &[PROCESSES, CONTAINERS];

/// What a process is given to run in, where that can be chosen. Host processes run in
/// the host.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Room {
    /// The image; if none, one with nothing but the libraries of this machine, into
    /// which the program is put.
    pub image: Option<String>,
    /// How many processors' time it may use.
    pub cpus: Option<f64>,
}
