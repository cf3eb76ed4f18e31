//! Renders the observed calls of each process as a table.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use comfy_table::Table;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_core::normalized::{NormalizedCall, SqlDetail};
use rehearsal_manifest::Manifest;

use super::observed::ObservedRun;

/// The maximum width of a call in a table, in characters.
const MAX_WIDTH: usize = 72;

/// Renders one table per process. Each row shows a call and how often it is made per message. The calls
/// of the start are shown only in full detail.
pub fn table(
    manifest: &Manifest,
    runs: &[ObservedRun],
    messages: &[MessageName],
    sql: SqlDetail,
) -> String {
    let mut text = String::new();
    for role in manifest.processes.keys() {
        let rows = rows(role, runs, messages, sql);
        if rows.is_empty() {
            let _ = writeln!(text, "{role} made no calls after its start");
            continue;
        }
        let mut table = Table::new();
        table.load_style(UTF8_FULL_CONDENSED);
        table.set_header([role.as_str(), "calls per message"]);
        for row in rows {
            table.add_row(row);
        }
        let _ = writeln!(text, "{table}");
    }
    text
}

fn rows(
    role: &RoleName,
    runs: &[ObservedRun],
    messages: &[MessageName],
    sql: SqlDetail,
) -> Vec<[String; 2]> {
    let mut distinct_calls: Vec<&NormalizedCall> = Vec::new();
    // A library may run hundreds of migrations when it starts. A poll is repeated later, and so stays.
    let later_calls = runs.iter().flat_map(|run| {
        let calls = run.calls.iter();
        calls.filter(|recorded| {
            sql == SqlDetail::Full || Some(recorded.call.id) > run.last_call_before_work
        })
    });
    for recorded in later_calls {
        let own =
            ObservedRun::role(recorded) == Some(role) && !ObservedRun::is_checkpoint(recorded);
        if own && !distinct_calls.contains(&&recorded.normalized) {
            distinct_calls.push(&recorded.normalized);
        }
    }
    let rows = distinct_calls.into_iter().map(|normalized| {
        let mut counts: BTreeSet<usize> = BTreeSet::new();
        for run in runs {
            let calls = || {
                let calls = run.calls.iter();
                calls.filter(|one| {
                    ObservedRun::role(one) == Some(role) && one.normalized == *normalized
                })
            };
            for message in messages {
                counts.insert(calls().filter(|one| one.messages.contains(message)).count());
            }
        }
        let frequency = match (counts.first(), counts.last()) {
            (Some(0), Some(0)) | (None, _) | (_, None) => "-".to_owned(),
            (Some(min), Some(max)) if min == max => format!("{min} ×"),
            (Some(min), Some(max)) => format!("{min} to {max} ×"),
        };
        let call = sql.format_call(&normalized.to_string());
        [
            if sql == SqlDetail::Full {
                call
            } else {
                truncate(&call)
            },
            frequency,
        ]
    });
    rows.collect()
}

fn truncate(text: &str) -> String {
    match text.char_indices().nth(MAX_WIDTH) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
