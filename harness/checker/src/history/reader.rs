//! Reads a history file and verifies that it is complete and unmodified.

use std::fs;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use rehearsal_core::format::{self, NewerFormat};
use rehearsal_core::text::hex;
use sha2::{Digest as _, Sha256};

use super::kinds::KindReader;
use super::{Entry, Event, SCHEMA, late_attribution};

/// The reason why a file is not a valid history.
#[derive(Debug, thiserror::Error)]
pub enum ReadHistoryError {
    #[error(
        "cannot read {path}: {source}; pass a scenario's `history.jsonl` from the reports directory"
    )]
    File {
        path: PathBuf,
        source: std::io::Error,
    },
    /// A line is not a valid entry.
    #[error(
        "{path}:{line}: invalid history entry: {source}; if this is the last line, the run was \
         probably interrupted"
    )]
    Line {
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
        source: serde_json::Error,
    },
    /// The file does not start with a `began` entry.
    #[error("{path} is not a history file: its first line must be a `began` entry")]
    MissingHeader { path: PathBuf },
    /// The file has an unsupported schema version.
    #[error(
        "{path} has schema version {found}, but this version of rehearse supports only \
         {SCHEMA}; use the version that wrote the file"
    )]
    Schema { path: PathBuf, found: u32 },
    /// The file is from a later release.
    #[error("cannot read {path}: {format}")]
    Newer { path: PathBuf, format: NewerFormat },
    /// A call refers to an [`Event::Kind`] entry that does not exist.
    #[error(
        "{path}:{line}: invalid history entry: unknown call type; the file may have been edited \
         or corrupted"
    )]
    Kind {
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
    },
    /// The digest in the last line does not match the earlier lines.
    #[error(
        "{path}:{line}: the history's checksum does not match; the file may have been edited or \
         corrupted"
    )]
    Digest {
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
    },
    /// An entry is missing or out of order.
    #[error(
        "{path}:{line}: expected sequence number {line}, found {found}; the file may have been \
         edited or corrupted"
    )]
    Order {
        path: PathBuf,
        /// The line number, which is also the expected sequence number.
        line: usize,
        found: u64,
    },
}

/// Reads a complete history. An invalid line is an error and is never skipped, because a missing
/// entry could cause a false violation.
///
/// # Errors
/// Fails if the file is not a complete history in a supported format.
pub fn read(path: &Path) -> Result<Vec<Entry>, ReadHistoryError> {
    match read_partial(path)? {
        (entries, None) => Ok(entries),
        (_, Some(error)) => Err(error),
    }
}

/// Reads a history up to its first invalid line. Returns the entries and the error for that line.
/// Use this function only for display, because the checker needs a complete history.
///
/// # Errors
/// Fails if no entry can be read.
pub fn read_partial(
    path: &Path,
) -> Result<(Vec<Entry>, Option<ReadHistoryError>), ReadHistoryError> {
    let unreadable = |source| ReadHistoryError::File {
        path: path.to_owned(),
        source,
    };
    let mut io_error = None;
    let mut lines = open(path)
        .map_err(unreadable)?
        .lines()
        .map_while(|line| line.map_err(|error| io_error = Some(error)).ok())
        .fuse();
    let mut entries: Vec<Entry> = Vec::new();
    let parse_error = parse_lines(path, &mut lines, &mut entries).err();
    // Read the rest of the file. If a gzip file is corrupt, the decoder may notice only at the end,
    // and its error is more useful than the parse error.
    lines.for_each(drop);
    if let Some(source) = io_error {
        return Err(unreadable(source));
    }
    match parse_error {
        Some(error) if entries.is_empty() => Err(error),
        parse_error => Ok((entries, parse_error)),
    }
}

/// Opens a history file. If `path` does not exist, tries `<path>.gz`, because the harness may have
/// compressed the file after showing its path to the user.
fn open(path: &Path) -> io::Result<Box<dyn BufRead>> {
    let compressed = path.with_added_extension("gz");
    let path = if !path.exists() && compressed.is_file() {
        &compressed
    } else {
        path
    };
    let file = fs::File::open(path)?;
    if path.extension().is_none_or(|extension| extension != "gz") {
        return Ok(Box::new(BufReader::new(file)));
    }
    Ok(Box::new(BufReader::new(flate2::read::GzDecoder::new(file))))
}

fn parse_lines(
    path: &Path,
    lines: impl Iterator<Item = String>,
    entries: &mut Vec<Entry>,
) -> Result<(), ReadHistoryError> {
    let mut kinds = KindReader::default();
    let mut crashed_roles = late_attribution::CrashedRoles::default();
    let mut digest = Sha256::new();
    for (line, content) in (1..).zip(lines) {
        let content = content.as_str();
        let mut entry: Entry =
            serde_json::from_str(content).map_err(|source| match schema_of(content) {
                Some(found) if line == 1 && found != SCHEMA => schema_error(path, found),
                _ => ReadHistoryError::Line {
                    path: path.to_owned(),
                    line,
                    source,
                },
            })?;
        if entry.seq != line as u64 {
            return Err(ReadHistoryError::Order {
                path: path.to_owned(),
                line,
                found: entry.seq,
            });
        }
        if line == 1 {
            check_header(path, &entry)?;
        }
        if !kinds.restore(&mut entry.event) {
            return Err(ReadHistoryError::Kind {
                path: path.to_owned(),
                line,
            });
        }
        if let Event::Ended { digest: recorded } = &entry.event
            && *recorded != hex(&digest.clone().finalize())
        {
            let path = path.to_owned();
            return Err(ReadHistoryError::Digest { path, line });
        }
        digest.update(content);
        digest.update(b"\n");
        late_attribution::apply(entries, &entry, &mut crashed_roles);
        entries.push(entry);
    }
    if entries.is_empty() {
        return Err(ReadHistoryError::MissingHeader {
            path: path.to_owned(),
        });
    }
    Ok(())
}

fn check_header(path: &Path, entry: &Entry) -> Result<(), ReadHistoryError> {
    match &entry.event {
        Event::Began { schema: SCHEMA, .. } => Ok(()),
        Event::Began { schema, .. } => Err(schema_error(path, *schema)),
        _ => Err(ReadHistoryError::MissingHeader {
            path: path.to_owned(),
        }),
    }
}

fn schema_error(path: &Path, found: u32) -> ReadHistoryError {
    let path = path.to_owned();
    match format::check(found.into(), SCHEMA) {
        Ok(()) => ReadHistoryError::Schema { path, found },
        Err(format) => ReadHistoryError::Newer { path, format },
    }
}

/// Extracts the schema version from the first line, even if the rest of the line has an unknown
/// format.
fn schema_of(line: &str) -> Option<u32> {
    let value: serde_json::Value = serde_json::from_str(line).ok()?;
    u32::try_from(value.get("schema")?.as_u64()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEGAN: &str = r#"{"seq":1,"at_us":1,"event":"began","schema":3,"system":"s","run":"r","scenario":"s","location":"p","seed":1,"versions":{}}"#;
    const IDLE: &str = r#"{"seq":2,"at_us":2,"event":"idle"}"#;

    fn read_text(text: &str) -> Result<Vec<Entry>, ReadHistoryError> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("history.jsonl");
        fs::write(&path, text).unwrap();
        read(&path)
    }

    #[test]
    fn reads_complete_history() {
        assert_eq!(read_text(&format!("{BEGAN}\n{IDLE}\n")).unwrap().len(), 2);
    }

    #[test]
    fn rejects_sequence_gap() {
        let gap = IDLE.replace("\"seq\":2", "\"seq\":3");
        let read = read_text(&format!("{BEGAN}\n{gap}\n"));
        assert!(matches!(
            read,
            Err(ReadHistoryError::Order {
                line: 2,
                found: 3,
                ..
            })
        ));
    }

    #[test]
    fn rejects_renumbered_history() {
        let directory = tempfile::tempdir().unwrap();
        let history = crate::history::History::create(directory.path()).unwrap();
        history.append(serde_json::from_str::<Entry>(BEGAN).unwrap().event);
        history.append(Event::Idle);
        history.append(Event::Observing);
        history.finish();
        let text = fs::read_to_string(history.path()).unwrap();
        assert_eq!(read_text(&text).unwrap().len(), 4);
        let lines: Vec<&str> = text.lines().collect();
        let renumbered = [
            lines[0].to_owned(),
            lines[2].replace("\"seq\":3", "\"seq\":2"),
            lines[3].replace("\"seq\":4", "\"seq\":3"),
        ];
        let read = read_text(&format!("{}\n", renumbered.join("\n")));
        let is_rejected = matches!(read, Err(ReadHistoryError::Digest { line: 3, .. }));
        assert!(is_rejected, "{read:?}");
    }

    #[test]
    fn rejects_truncated_line() {
        let read = read_text(&format!("{BEGAN}\n{}", &IDLE[..20]));
        assert!(matches!(read, Err(ReadHistoryError::Line { line: 2, .. })));
    }

    #[test]
    fn rejects_unknown_schema() {
        for began in [
            BEGAN.replace("\"schema\":3", "\"schema\":9"),
            r#"{"schema":9,"new":"format"}"#.to_owned(),
        ] {
            let read = read_text(&began);
            assert!(matches!(read, Err(ReadHistoryError::Newer { .. })));
        }
    }

    #[test]
    fn rejects_missing_header() {
        let first = IDLE.replace("\"seq\":2", "\"seq\":1");
        for text in ["", &first] {
            assert!(matches!(
                read_text(text),
                Err(ReadHistoryError::MissingHeader { .. })
            ));
        }
    }
}
