//! The list of available drivers.

use std::fmt;
use std::str::FromStr;

use rehearsal_core::driver::{self, ContainerSettings};

use crate::container::{self, Engine};
use crate::driver::OpenFuture;
use crate::host;
use crate::registry::Registry;

/// A driver that can be selected by name. Equality compares only the name.
#[derive(Clone, Copy)]
pub struct DriverKind {
    /// The name used in manifests, on the command line and in scenario tags.
    pub name: &'static str,
    /// Whether [`DriverContext::engine`] is required.
    pub needs_engine: bool,
    /// Creates the driver for a run.
    pub open: fn(DriverContext<'_>) -> OpenFuture<'_>,
}

impl DriverKind {
    /// Runs processes on the host.
    pub const PROCESSES: Self = Self {
        name: driver::PROCESSES,
        needs_engine: false,
        open: |context| host::open(context.registry),
    };

    /// Runs each process in its own container.
    pub const CONTAINERS: Self = Self {
        name: driver::CONTAINERS,
        needs_engine: true,
        open: |context| container::open(context.engine, context.settings, context.progress),
    };

    const KNOWN: &[Self] = &[Self::PROCESSES, Self::CONTAINERS];

    /// The names of all drivers.
    pub const ALL: &[&str] = driver::DRIVERS;

    /// Returns the driver called `name`. The name must come from a validated manifest.
    pub fn from_manifest(name: &str) -> Self {
        name.parse()
            .expect("manifest validation rejects unknown drivers")
    }
}

impl Default for DriverKind {
    fn default() -> Self {
        Self::PROCESSES
    }
}

impl PartialEq for DriverKind {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for DriverKind {}

impl fmt::Display for DriverKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl fmt::Debug for DriverKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl FromStr for DriverKind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let found = Self::KNOWN.iter().find(|kind| kind.name == name);
        found.copied().ok_or_else(|| {
            let known = Self::ALL.join(" or ");
            format!("unknown driver `{name}`: expected {known}")
        })
    }
}

/// The inputs for opening a driver.
#[derive(Clone, Copy)]
pub struct DriverContext<'a> {
    /// The registry of resources to clean up when the run ends.
    pub registry: &'a Registry,
    /// The container engine, if the run has one.
    pub engine: Option<&'a Engine>,
    /// The container settings of each process in the manifest.
    pub settings: &'a [&'a ContainerSettings],
    /// A callback for progress messages.
    pub progress: &'a (dyn Fn(&str) + Send + Sync),
}
