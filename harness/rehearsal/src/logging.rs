//! Writes the harness's own `tracing` events to standard error when `REHEARSE_LOG` is set.

use std::io::{self, Write};

use rehearsal_core::redact::printable;
use tracing_subscriber::filter::{ParseError, Targets};
use tracing_subscriber::prelude::*;

const VARIABLE: &str = "REHEARSE_LOG";

/// The error returned when `REHEARSE_LOG` is not a valid filter.
#[derive(Debug, thiserror::Error)]
#[error(
    "invalid {VARIABLE}: {0}; use a level such as `debug`, or targets such as `rehearsal_engine=trace`"
)]
pub struct InvalidFilter(ParseError);

/// Installs a `tracing` subscriber. Does nothing if `REHEARSE_LOG` is unset or a subscriber is
/// already installed.
pub fn init() -> Result<(), InvalidFilter> {
    let Some(filter) = std::env::var_os(VARIABLE).filter(|filter| !filter.is_empty()) else {
        return Ok(());
    };
    let targets: Targets = filter.to_string_lossy().parse().map_err(InvalidFilter)?;
    let output = tracing_subscriber::fmt::layer().with_writer(|| MaskedStderr);
    let _ = tracing_subscriber::registry()
        .with(output)
        .with(targets)
        .try_init();
    Ok(())
}

/// Writes to stderr with secrets redacted. The subscriber writes each event in one call, so a
/// secret is never split across writes.
struct MaskedStderr;

impl Write for MaskedStderr {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = printable(&String::from_utf8_lossy(event));
        io::stderr().write_all(text.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}
