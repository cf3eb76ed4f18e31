//! Masks the secrets that were not known yet when a log was written.

use std::path::Path;
use std::{fs, io};

use rehearsal_core::redact::redactor;

use crate::capture::while_paused;
use crate::log_limit::DEFAULT_LIMIT;

const LOG_EXTENSIONS: [&str; 3] = ["log", "out", "err"];

/// Masks the logs under `directory` again. A process may have printed a secret before any call showed it to be one.
pub fn mask_logs(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        let is_log = path
            .extension()
            .is_some_and(|own| LOG_EXTENSIONS.iter().any(|one| own == *one));
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => mask_logs(&path),
            // Another thread may have removed the files of a test that has passed.
            Ok(kind) if kind.is_file() && is_log => drop(while_paused(&path, || mask_log(&path))),
            _ => {}
        }
    }
}

fn mask_log(path: &Path) -> io::Result<()> {
    // A longer log has a hole until the run ends.
    if fs::metadata(path)?.len() > DEFAULT_LIMIT.max {
        return Ok(());
    }
    let text = fs::read(path)?;
    let masked = redactor().drain(&mut text.clone(), true);
    if masked == text {
        return Ok(());
    }
    fs::write(path, masked)
}
