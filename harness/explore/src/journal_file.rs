//! Writes a journal to a run's directory with its secrets masked, and reads it back.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Instant;

use rehearsal_core::redact::redactor;
use rehearsal_run::accepted::FileError;

use crate::packed;
use crate::system::clock::now;

/// Between two tests, the search for late secrets takes at most one part in this many of the time.
const MASKING_SHARE: u32 = 50;

/// Some lines that were appended at once.
struct Part {
    /// The text with its secrets.
    text: String,
    /// The masked text, if it differs.
    masked: Option<String>,
    packed: Vec<u8>,
}

impl Part {
    fn new(text: String) -> Self {
        let masked = mask(&text);
        Self {
            packed: packed::pack(masked.as_ref().unwrap_or(&text)),
            masked,
            text,
        }
    }

    /// Returns whether the part has a secret that was not known before.
    fn mask_again(&mut self) -> bool {
        let is_changed = mask(&self.text) != self.masked;
        if is_changed {
            *self = Self::new(std::mem::take(&mut self.text));
        }
        is_changed
    }
}

fn mask(text: &str) -> Option<String> {
    let masked = redactor().json(text);
    (masked != text).then(|| masked.into_owned())
}

/// An open journal. It only grows, unless a later run reveals a secret in an earlier line.
pub(crate) struct JournalFile {
    path: PathBuf,
    file: File,
    parts: Vec<Part>,
    /// The number of secrets that are masked in all parts.
    secrets: usize,
    next_masking: Instant,
}

impl JournalFile {
    /// The `header` is a part of its own, because an older release reads only the first.
    pub(crate) fn create(
        path: PathBuf,
        header: String,
        records: String,
    ) -> Result<Self, FileError> {
        let secrets = redactor().count_secrets();
        let parts = vec![Part::new(header), Part::new(records)];
        Ok(Self {
            file: write(&path, &parts)?,
            path,
            parts,
            secrets,
            next_masking: now(),
        })
    }

    /// Appends `lines`, and returns the bytes that this has added.
    pub(crate) fn append(&mut self, lines: String) -> Result<&[u8], FileError> {
        let part = self.parts.push_mut(Part::new(lines));
        let written = self.file.write_all(&part.packed);
        written.map_err(|error| FileError::new("write", &self.path, error))?;
        Ok(&part.packed)
    }

    /// Like [`Self::mask_again`], unless that would slow the run down.
    pub(crate) fn mask_again_if_due(&mut self) -> Result<bool, FileError> {
        Ok(now() >= self.next_masking && self.mask_again()?)
    }

    /// Masks the secrets that were learned after their lines were written. Returns whether there were any.
    pub(crate) fn mask_again(&mut self) -> Result<bool, FileError> {
        let started = now();
        let secrets = redactor().count_secrets();
        if std::mem::replace(&mut self.secrets, secrets) == secrets {
            return Ok(false);
        }
        let mut is_changed = false;
        for part in &mut self.parts {
            is_changed |= part.mask_again();
        }
        if is_changed {
            // On a full disk, a lost journal is better than one with a secret.
            let written = write(&self.path, &self.parts);
            self.file = written.inspect_err(|_| drop(std::fs::remove_file(&self.path)))?;
        }
        self.next_masking = now() + (now() - started) * MASKING_SHARE;
        Ok(is_changed)
    }

    /// Returns the bytes of the file.
    pub(crate) fn parts(&self) -> Vec<&[u8]> {
        self.parts.iter().map(|part| &part.packed[..]).collect()
    }
}

fn write(path: &Path, parts: &[Part]) -> Result<File, FileError> {
    packed::replace(path, parts.iter().map(|part| &part.packed[..]))
        .map_err(|error| FileError::new("write", path, error))
}

/// Reads the journal in the file at `path`.
pub(crate) fn read<T, E: std::error::Error + Send + Sync + 'static>(
    path: &Path,
    parse: fn(&str) -> Result<T, E>,
) -> Result<T, FileError> {
    let read = || parse(&packed::read(path)?).map_err(io::Error::other);
    read().map_err(|error| FileError::new("read", path, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_that_is_learned_late_is_masked_in_earlier_lines() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("journal.gz");
        let secret = "late-Zq81-xv77-secret";
        let line = format!("[\"{secret}\"]\n");
        let mut file = JournalFile::create(path.clone(), "{}\n".to_owned(), line.clone()).unwrap();
        assert!(packed::read(&path).unwrap().contains(secret));
        redactor().add_password(secret);
        assert!(file.mask_again_if_due().unwrap());
        file.append(line).unwrap();
        let text = packed::read(&path).unwrap();
        let lines: Vec<_> = text.lines().collect();
        assert!(!text.contains(secret));
        assert_eq!((lines.len(), lines[1]), (3, lines[2]));
    }
}
