//! Reads a history file and verifies that it is complete and unmodified.

use std::fs;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use rehearsal_core::text::hex;
use sha2::{Digest as _, Sha256};

use super::kinds::Told;
use super::{Entry, Event, SCHEMA, naming};

/// The reason why a file is not a valid history.
#[derive(Debug, thiserror::Error)]
pub enum UnreadableHistory {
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
    #[error("{path} is not a history: its first line must be a `began` entry")]
    Beginning {
        path: PathBuf,
    },
    /// The file has an unsupported schema version.
    #[error(
        "{path} has schema version {found}, but this version of rehearse supports only \
         {SCHEMA}; use the version that wrote the file"
    )]
    Schema {
        path: PathBuf,
        found: u32,
    },
    /// A call refers to a kind that no earlier entry defines.
    #[error(
        "{path}:{line}: the call refers to an undefined kind; the history was modified and \
         cannot be checked"
    )]
    Kind {
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
    },
    /// The digest in the last line does not match the earlier lines.
    #[error(
        "{path}:{line}: the digest does not match the earlier lines; the history was modified \
         and cannot be checked"
    )]
    Digest {
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
    },
    /// An entry is missing or out of order.
    #[error(
        "{path}:{line}: expected sequence number {line}, found {found}; the history was \
         modified and cannot be checked"
    )]
    Order {
        path: PathBuf,
        /// The line number, which is also the expected sequence number.
        line: usize,
        found: u64,
    },
}

/// Reads a complete history. It never skips a bad line, because some rules depend on the absence of
/// an event.
///
/// # Errors
/// Fails if the file is not a complete history in a supported format.
pub fn read(path: &Path) -> Result<Vec<Entry>, UnreadableHistory> {
    match read_as_far(path)? {
        (entries, None) => Ok(entries),
        (_, Some(break_off)) => Err(break_off),
    }
}

/// Reads a history up to its first invalid line, and returns the entries along with the error for
/// that line. Use it only for display, because the checker needs a complete history.
///
/// # Errors
/// Fails if no entry can be read.
pub fn read_as_far(
    path: &Path,
) -> Result<(Vec<Entry>, Option<UnreadableHistory>), UnreadableHistory> {
    let unreadable = |source| UnreadableHistory::File {
        path: path.to_owned(),
        source,
    };
    let mut trouble = None;
    let mut lines = open(path)
        .map_err(unreadable)?
        .lines()
        .map_while(|line| line.map_err(|error| trouble = Some(error)).ok())
        .fuse();
    let mut entries: Vec<Entry> = Vec::new();
    let ended = append(path, &mut lines, &mut entries).err();
    // A corrupt gzip file may fail only at its end, and that error explains an invalid line.
    lines.for_each(drop);
    if let Some(source) = trouble {
        return Err(unreadable(source));
    }
    match ended {
        Some(error) if entries.is_empty() => Err(error),
        ended => Ok((entries, ended)),
    }
}

/// Opens a history. Falls back to `<path>.gz`, because the file may have been compressed after its
/// path was printed.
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

fn append(
    path: &Path,
    lines: impl Iterator<Item = String>,
    entries: &mut Vec<Entry>,
) -> Result<(), UnreadableHistory> {
    let mut told = Told::default();
    let mut kills = naming::Kills::default();
    let mut digest = Sha256::new();
    for (line, content) in (1..).zip(lines) {
        let content = content.as_str();
        let mut entry: Entry =
            serde_json::from_str(content).map_err(|source| match schema_of(content) {
                Some(found) if line == 1 && found != SCHEMA => UnreadableHistory::Schema {
                    path: path.to_owned(),
                    found,
                },
                _ => UnreadableHistory::Line {
                    path: path.to_owned(),
                    line,
                    source,
                },
            })?;
        if entry.seq != line as u64 {
            return Err(UnreadableHistory::Order {
                path: path.to_owned(),
                line,
                found: entry.seq,
            });
        }
        if line == 1 {
            begins(path, &entry)?;
        }
        if !told.restore(&mut entry.event) {
            return Err(UnreadableHistory::Kind {
                path: path.to_owned(),
                line,
            });
        }
        if let Event::Ended { digest: own } = &entry.event
            && *own != hex(&digest.clone().finalize())
        {
            let path = path.to_owned();
            return Err(UnreadableHistory::Digest { path, line });
        }
        digest.update(content);
        digest.update(b"\n");
        naming::heed(entries, &entry, &mut kills);
        entries.push(entry);
    }
    if entries.is_empty() {
        return Err(UnreadableHistory::Beginning {
            path: path.to_owned(),
        });
    }
    Ok(())
}

fn begins(path: &Path, entry: &Entry) -> Result<(), UnreadableHistory> {
    match &entry.event {
        Event::Began { schema: SCHEMA, .. } => Ok(()),
        Event::Began { schema, .. } => Err(UnreadableHistory::Schema {
            path: path.to_owned(),
            found: *schema,
        }),
        _ => Err(UnreadableHistory::Beginning {
            path: path.to_owned(),
        }),
    }
}

/// Extracts the schema version from a first line that this version may not be able to parse.
fn schema_of(line: &str) -> Option<u32> {
    let value: serde_json::Value = serde_json::from_str(line).ok()?;
    u32::try_from(value.get("schema")?.as_u64()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEGAN: &str = r#"{"seq":1,"at_us":1,"event":"began","schema":3,"system":"s","run":"r","scenario":"s","location":"p","seed":1,"versions":{}}"#;
    const QUIET: &str = r#"{"seq":2,"at_us":2,"event":"idle"}"#;

    fn read_text(text: &str) -> Result<Vec<Entry>, UnreadableHistory> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("history.jsonl");
        fs::write(&path, text).unwrap();
        read(&path)
    }

    #[test]
    fn a_whole_history_is_read() {
        assert_eq!(read_text(&format!("{BEGAN}\n{QUIET}\n")).unwrap().len(), 2);
    }

    #[test]
    fn a_gap_in_the_numbers_is_refused() {
        let gap = QUIET.replace("\"seq\":2", "\"seq\":3");
        let read = read_text(&format!("{BEGAN}\n{gap}\n"));
        assert!(matches!(
            read,
            Err(UnreadableHistory::Order {
                line: 2,
                found: 3,
                ..
            })
        ));
    }

    #[test]
    fn a_history_from_which_entries_were_taken_out_is_refused_though_it_was_numbered_anew() {
        let directory = tempfile::tempdir().unwrap();
        let history = crate::history::History::begin(directory.path()).unwrap();
        history.append(serde_json::from_str::<Entry>(BEGAN).unwrap().event);
        history.append(Event::Quiet);
        history.append(Event::Lingers);
        history.end();
        let text = fs::read_to_string(history.path()).unwrap();
        assert_eq!(read_text(&text).unwrap().len(), 4);
        let lines: Vec<&str> = text.lines().collect();
        let renumbered = [
            lines[0].to_owned(),
            lines[2].replace("\"seq\":3", "\"seq\":2"),
            lines[3].replace("\"seq\":4", "\"seq\":3"),
        ];
        let read = read_text(&format!("{}\n", renumbered.join("\n")));
        let refused = matches!(read, Err(UnreadableHistory::Digest { line: 3, .. }));
        assert!(refused, "{read:?}");
    }

    #[test]
    fn a_line_that_is_cut_off_is_refused() {
        let read = read_text(&format!("{BEGAN}\n{}", &QUIET[..20]));
        assert!(matches!(read, Err(UnreadableHistory::Line { line: 2, .. })));
    }

    #[test]
    fn another_schema_is_refused_by_its_number() {
        for began in [
            BEGAN.replace("\"schema\":3", "\"schema\":9"),
            r#"{"schema":9,"new":"format"}"#.to_owned(),
        ] {
            let read = read_text(&began);
            assert!(matches!(
                read,
                Err(UnreadableHistory::Schema { found: 9, .. })
            ));
        }
    }

    #[test]
    fn what_does_not_begin_is_no_history() {
        let first = QUIET.replace("\"seq\":2", "\"seq\":1");
        for text in ["", &first] {
            assert!(matches!(
                read_text(text),
                Err(UnreadableHistory::Beginning { .. })
            ));
        }
    }
}
