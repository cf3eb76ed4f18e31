//! Warns about old manifest keys and old steps on standard error, once per process.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use rehearsal_manifest::{Manifest, ManifestError};

/// Loads a manifest and warns about its old keys. Use this function instead of [`Manifest::load`]
/// for a manifest that the user wrote.
///
/// # Errors
/// Fails if the file is unreadable or invalid.
pub fn load_manifest(path: &Path) -> Result<Manifest, ManifestError> {
    Manifest::load(path).inspect(|manifest| warn_once(&manifest.rename_warnings))
}

/// Prints each warning unless this process has already printed it.
pub fn warn_once(warnings: &[String]) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    for warning in warnings {
        let mut printed = PRINTED.lock().unwrap_or_else(PoisonError::into_inner);
        let is_new = printed.insert(warning.clone());
        drop(printed);
        if is_new {
            let _ = writeln!(io::stderr(), "{}", rehearsal_core::warning::format(warning));
        }
    }
}
