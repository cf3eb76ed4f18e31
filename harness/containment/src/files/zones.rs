//! Decides what becomes of a write. This module makes no system calls.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Devices that store nothing.
const DEVICES: [&str; 8] = [
    "/dev/null",
    "/dev/zero",
    "/dev/full",
    "/dev/random",
    "/dev/urandom",
    "/dev/tty",
    "/dev/ptmx",
    "/dev/pts",
];

/// What becomes of the writes below a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Zone {
    /// They go to the upper layer of the view.
    Viewed,
    /// They go to a real directory that is removed with the rehearsal.
    Own,
    /// They change the real files, because the manifest allows that.
    Allowed,
    /// They hold no state of the system, such as those to `/dev/null` and to the harness's files.
    Harmless,
    Refused,
}

/// The zone of each directory. The longest path that applies wins.
#[derive(Debug)]
pub(crate) struct Zones(BTreeMap<PathBuf, Zone>);

impl Zones {
    pub(super) fn new(entries: impl IntoIterator<Item = (PathBuf, Zone)>) -> Self {
        let devices = DEVICES.map(|device| (device.into(), Zone::Harmless));
        Self(devices.into_iter().chain(entries).collect())
    }

    /// Returns the zone of a path without symbolic links, and the directory at which it starts.
    pub(crate) fn find<'p>(&self, path: &'p Path) -> (Zone, &'p Path) {
        // `/dev/stdout` and the name of a thread are there. Only `/proc/sys` changes the machine.
        if path.starts_with("/proc") && !path.starts_with("/proc/sys") {
            return (Zone::Harmless, Path::new("/proc"));
        }
        let mut ancestors = path.ancestors();
        let found = ancestors.find_map(|ancestor| Some((*self.0.get(ancestor)?, ancestor)));
        found.unwrap_or((Zone::Refused, Path::new("/")))
    }

    pub(super) fn writable(&self) -> impl Iterator<Item = &Path> {
        let entries = self.0.iter().filter(|(_, zone)| **zone != Zone::Refused);
        entries.map(|(path, _)| path.as_path())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_path_decides() {
        let zones = [
            ("/home/a", Zone::Viewed),
            ("/home/a/disk", Zone::Refused),
            ("/home/a/disk/out", Zone::Allowed),
        ];
        let zones = Zones::new(zones.map(|(path, zone)| (path.into(), zone)));
        for (path, expected) in [
            ("/home/a/ledger", Zone::Viewed),
            ("/home/ab", Zone::Refused),
            ("/home/a/disk/photo", Zone::Refused),
            ("/home/a/disk/out/report", Zone::Allowed),
            ("/dev/null", Zone::Harmless),
            ("/dev/sda", Zone::Refused),
            ("/proc/self/fd/1", Zone::Harmless),
            ("/proc/sys/vm/drop_caches", Zone::Refused),
        ] {
            assert_eq!(zones.find(Path::new(path)).0, expected, "{path}");
        }
    }
}
