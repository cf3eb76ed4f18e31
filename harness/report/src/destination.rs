//! Output destinations for reports.

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use super::{ReportError, file};

/// An output stream shared by several reports.
#[derive(Clone)]
pub struct Stream(Arc<Mutex<Box<dyn Write + Send>>>);

impl Stream {
    pub fn new(writer: Box<dyn Write + Send>) -> Self {
        Self(Arc::new(Mutex::new(writer)))
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut writer = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        writer.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        let mut writer = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        writer.flush()
    }
}

/// The file or stream that a report is written to.
#[derive(Clone)]
pub enum Destination {
    /// A file that is replaced atomically.
    File(PathBuf),
    /// A file to which the report is appended, because other tools also write to it.
    Appended(PathBuf),
    /// A stream that receives only the final report.
    Stream(Stream),
}

impl<P: Into<PathBuf>> From<P> for Destination {
    fn from(path: P) -> Self {
        Self::File(path.into())
    }
}

impl Destination {
    /// Returns whether a partial report can be written here during the run and overwritten later.
    pub(super) fn is_rewritable(&self) -> bool {
        matches!(self, Self::File(_))
    }

    /// Returns the path to show in error messages.
    pub(super) fn name(&self) -> PathBuf {
        match self {
            Self::File(path) | Self::Appended(path) => path.clone(),
            Self::Stream(_) => PathBuf::from("-"),
        }
    }

    pub(super) fn write(&mut self, content: &str) -> Result<(), ReportError> {
        match self {
            Self::File(path) => file::write(path, content),
            Self::Appended(path) => {
                let failed = |source| ReportError::File {
                    path: path.clone(),
                    source,
                };
                let opened = fs::OpenOptions::new()
                    .create(true)
                    .append(true)
                    .open(&*path);
                let written = opened.and_then(|mut file| file.write_all(content.as_bytes()));
                written.map_err(failed)
            }
            Self::Stream(stream) => {
                stream.write_all(content.as_bytes())?;
                Ok(stream.flush()?)
            }
        }
    }
}
