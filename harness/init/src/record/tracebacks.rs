//! Finds the exceptions in the logs of a round that has failed.
//!
//! The end of a log is not enough. A worker goes on after an exception, and most runtimes print the
//! error above a long list of frames.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use rehearsal_core::redact::redactor;
use rehearsal_core::stack_trace::FRAME;

/// The lines to show from each end of a trace.
const SHOWN_LINES: usize = 10;

/// Describes the last exception in each log of the rehearsals in the directory `round`.
pub(super) fn describe(round: &Path) -> Vec<String> {
    let mut found = BTreeMap::new();
    for rehearsal in list(round) {
        for log in list(&rehearsal.join("processes")) {
            let bytes = fs::read(&log).unwrap_or_default();
            let output = String::from_utf8_lossy(&bytes);
            let Some(trace) = last_trace(&redactor().text(&output)) else {
                continue;
            };
            // Each restart repeats the exception, but with other IDs in its message.
            let frames: String = trace.lines().filter(|line| FRAME.is_match(line)).collect();
            found.entry(frames).or_insert_with(|| {
                let indented = trace.replace('\n', "\n  ");
                format!(
                    "a process printed an exception ({}):\n  {indented}",
                    log.display()
                )
            });
        }
    }
    found.into_values().collect()
}

fn list(directory: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

/// Returns the last frames in `output`, with one line before and after them.
fn last_trace(output: &str) -> Option<String> {
    // A JSON logger puts the whole trace in one string.
    let output = output
        .replace("\\n", "\n")
        .replace("\\t", "\t")
        .replace("\\\"", "\"");
    let lines: Vec<&str> = output.lines().collect();
    let frame = lines.iter().rposition(|line| FRAME.is_match(line))?;
    let is_outside =
        |index: &usize| !lines[*index].starts_with([' ', '\t']) && !FRAME.is_match(lines[*index]);
    let start = (0..frame).rfind(is_outside).unwrap_or(0);
    let end = (frame..lines.len())
        .find(is_outside)
        .unwrap_or(lines.len() - 1);
    let trace = &lines[start..=end];
    if trace.len() <= 2 * SHOWN_LINES {
        return Some(trace.join("\n"));
    }
    let head = trace[..SHOWN_LINES].join("\n");
    let tail = trace[trace.len() - SHOWN_LINES..].join("\n");
    Some(format!("{head}\n...\n{tail}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_is_found_among_other_output() {
        let trace = "Traceback:\n  File \"a.py\", line 3, in f\n    x[0]\nKeyError: 0";
        assert_eq!(
            last_trace(&format!("ready\n{trace}\npolling")).unwrap(),
            trace
        );
        assert_eq!(last_trace("ready\n  at 10:30"), None);
    }

    #[test]
    fn a_long_trace_keeps_its_error() {
        let frames = "    at f (/a.js:3:9)\n".repeat(50);
        let trace = last_trace(&format!("TypeError: boom\n{frames}")).unwrap();
        assert!(trace.starts_with("TypeError: boom"));
        assert_eq!(trace.lines().count(), 2 * SHOWN_LINES + 1);
    }
}
