//! The registry of drivers: the only place that names all of them.

use std::fmt;
use std::str::FromStr;

use rehearsal_core::driver::{self, Room};

use crate::container::{self, Engine};
use crate::driver::Opened;
use crate::host;
use crate::registry::Registry;

/// A way to run a deployment. Two of one name are the same.
#[derive(Clone, Copy)]
pub struct DriverKind {
    /// How manifests, command lines and the tags of scenarios write it.
    pub name: &'static str,
    /// Whether [`Opening::engine`] must be there.
    pub needs_engine: bool,
    /// Makes the driver of a run.
    pub open: fn(Opening<'_>) -> Opened<'_>,
}

impl DriverKind {
    /// As processes of this machine.
    pub const PROCESSES: Self = Self {
        name: driver::PROCESSES,
        needs_engine: false,
        open: |opening| host::open(opening.registry),
    };

    /// Each in a container of its own.
    pub const CONTAINERS: Self = Self {
        name: driver::CONTAINERS,
        needs_engine: true,
        open: |it| container::open(it.engine, it.rooms, it.tell),
    };

    /// Those that can be chosen by name.
    const KNOWN: &[Self] = &[Self::PROCESSES, Self::CONTAINERS];

    /// Their names.
    pub const ALL: &[&str] = driver::DRIVERS;

    /// Returns the driver that a validated manifest names.
    pub fn of_manifest(name: &str) -> Self {
        name.parse().expect("a manifest names a known driver")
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

    fn from_str(written: &str) -> Result<Self, Self::Err> {
        let found = Self::KNOWN.iter().find(|kind| kind.name == written);
        found.copied().ok_or_else(|| {
            let known = Self::ALL.join(" or ");
            format!("there is no driver `{written}`: it is {known}")
        })
    }
}

/// What a driver is opened with.
#[derive(Clone, Copy)]
pub struct Opening<'a> {
    /// Whatever is started or made is registered here, so that it goes with the run.
    pub registry: &'a Registry,
    /// The container engine, if the run has one.
    pub engine: Option<&'a Engine>,
    /// Of each process of the manifest.
    pub rooms: &'a [&'a Room],
    /// Gets what is happening now.
    pub tell: &'a (dyn Fn(&str) + Send + Sync),
}
