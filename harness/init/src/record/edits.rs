//! Writes the proposals of `rehearse init` into the manifest's text.

use rehearsal_core::ids::MessageName;
use rehearsal_manifest::{Editor, Entry, Manifest, NewValue, Submit};

use super::observed::ObservedRun;
use super::{jobs, names, presets, queues, routes, stages, workers};

const COMMENTED_TERMINAL: &str = "# terminal:";

/// Adds the missing presets, queues and `consumes` entries to the manifest.
/// Returns a description of each addition.
pub(super) fn add_essentials(
    editor: &mut Editor,
    manifest: &Manifest,
    runs: &[ObservedRun],
) -> Vec<String> {
    let mut added = presets::add(editor, manifest, runs);
    if added.is_empty() {
        added = queues::add(editor, manifest, runs);
    }
    // Consumers show only in a round in which their queues are declared.
    let has_new_queues = !added.is_empty();
    add_job_selector(editor, manifest, runs, &mut added);
    if !has_new_queues {
        add_consumers(editor, manifest, runs, &mut added);
    }
    added
}

fn add_job_selector(
    editor: &mut Editor,
    manifest: &Manifest,
    runs: &[ObservedRun],
    added: &mut Vec<String>,
) {
    let submit = ["messages", "submit"];
    let missing = matches!(manifest.messages.submit, Submit::Request(_))
        && !editor.has(&["messages", "submit", "job"]);
    if !missing {
        return;
    }
    let Some(selector) = jobs::job_id_selector(manifest, runs) else {
        return;
    };
    let value = format!("{{ body: {} }}", names::yaml_string(&selector));
    let comment = "The job ID in the response. This field differed for each submission.".to_owned();
    if editor
        .insert(&submit, "job", &NewValue::Line(value.clone()), &[comment])
        .is_ok()
    {
        added.push(format!("messages.submit.job: {value}"));
    }
}

/// Adds the routes that stubs lack. Returns a description of each.
pub(super) fn add_routes(
    editor: &mut Editor,
    manifest: &Manifest,
    runs: &[ObservedRun],
) -> Vec<String> {
    let mut added = Vec::new();
    for (service, elements) in routes::missing(manifest, runs) {
        let list = ["dependencies", service.as_str(), "routes"];
        for element in elements {
            let result = if editor.has(&list) {
                editor.append(&list, &element)
            } else {
                let path = ["dependencies", service.as_str()];
                editor.insert(
                    &path,
                    "routes",
                    &NewValue::Line(format!("[{element}]")),
                    &[],
                )
            };
            if result.is_ok() {
                added.push(format!("dependencies.{service}.routes: {element}"));
            }
        }
    }
    added
}

fn add_consumers(
    editor: &mut Editor,
    manifest: &Manifest,
    runs: &[ObservedRun],
    added: &mut Vec<String>,
) {
    for (role, queues) in workers::consumers(manifest, runs) {
        let queues: Vec<String> = queues.into_iter().collect();
        let value = match queues.as_slice() {
            [only] => only.clone(),
            many => format!("[{}]", many.join(", ")),
        };
        let path = ["processes", role.as_str()];
        if editor
            .insert(&path, "consumes", &NewValue::Line(value.clone()), &[])
            .is_ok()
        {
            added.push(format!("processes.{role}.consumes: {value}"));
        }
    }
}

/// Adds the polls that show when the system is idle, or else a time to wait.
pub(super) fn add_background(
    editor: &mut Editor,
    manifest: &Manifest,
    runs: &[ObservedRun],
) -> Vec<String> {
    let mut entries = workers::polls(manifest, runs);
    let mut comment = "Background polls. Each must run once more before the system counts as idle.";
    if entries.is_empty() && manifest.idle_detection_warning().is_some() {
        entries.push("{ settle: 3s }".to_owned());
        comment = "No queue or poll shows when the system is idle, so the harness waits this long.";
    }
    let value = NewValue::Line(format!("[{}]", entries.join(", ")));
    if entries.is_empty()
        || editor.has(&["background"])
        || editor
            .insert(&[], "background", &value, &[comment.to_owned()])
            .is_err()
    {
        return Vec::new();
    }
    entries
        .iter()
        .map(|entry| format!("background: {entry}"))
        .collect()
}

/// Adds stages and a terminal state. Returns descriptions of the additions, and whether a terminal
/// state was added.
pub(super) fn add_stages(
    editor: &mut Editor,
    manifest: &Manifest,
    runs: &[ObservedRun],
    messages: &[MessageName],
) -> (Vec<String>, bool) {
    let mut added = Vec::new();
    let proposed = stages::propose(manifest, runs, messages);
    let has_no_stages = !editor.has(&["stages"]);
    if has_no_stages && !add_stage_entries(editor, &proposed, &mut added) {
        return (added, false);
    }
    if !has_no_stages || editor.has(&["terminal"]) || editor.text().contains(COMMENTED_TERMINAL) {
        return (added, false);
    }
    let Some(terminal) = proposed.terminal else {
        return (added, false);
    };
    if !proposed.is_reached_once {
        let comment = "a retry could reach this stage again, and a message must finish only once";
        added.push(add_suggested_terminal(editor, &terminal, comment));
        return (added, false);
    }
    let comment =
        "The last durable write for each message. Check that a message is finished after this write."
            .to_owned();
    let value = format!("{}: {}", terminal.key, terminal.value);
    if editor
        .insert(
            &[],
            "terminal",
            &NewValue::Table(vec![terminal]),
            &[comment],
        )
        .is_err()
    {
        return (added, false);
    }
    added.push(format!("terminal: {value}"));
    if let Some(total) = proposed.total
        && !editor.has(&["totals"])
    {
        let comment =
            "Checks that the database agrees with the calls that the proxy observed.".to_owned();
        let value = format!("{}: {}", total.key, total.value);
        if editor
            .insert(&[], "totals", &NewValue::Table(vec![total]), &[comment])
            .is_ok()
        {
            added.push(format!("totals: {value}"));
        }
    }
    (added, true)
}

fn add_stage_entries(
    editor: &mut Editor,
    proposed: &stages::Stages,
    added: &mut Vec<String>,
) -> bool {
    if proposed.entries.is_empty() {
        return false;
    }
    let comment = "Calls that were made for every message during the recording.".to_owned();
    let table = NewValue::Table(proposed.entries.clone());
    if editor.insert(&[], "stages", &table, &[comment]).is_err() {
        return false;
    }
    let stages = proposed.entries.iter();
    added.extend(stages.map(|stage| format!("stages: {}: {}", stage.key, stage.value)));
    true
}

/// Like [`add_stages`], but adds the terminal state as a comment for the user to review.
pub(super) fn add_stages_with_suggestion(
    editor: &mut Editor,
    manifest: &Manifest,
    runs: &[ObservedRun],
    messages: &[MessageName],
) -> Vec<String> {
    let mut added = Vec::new();
    let proposed = stages::propose(manifest, runs, messages);
    if !editor.has(&["stages"]) && !add_stage_entries(editor, &proposed, &mut added) {
        return Vec::new();
    }
    // `add_stages` has already described these stages to the user, so do not list them again.
    added.clear();
    if let Some(terminal) = proposed.terminal {
        let comment = "with this terminal state, the system failed even without faults";
        added.push(add_suggested_terminal(editor, &terminal, comment));
    }
    added
}

fn add_suggested_terminal(editor: &mut Editor, terminal: &Entry, reason: &str) -> String {
    let line = format!("{}: {}", terminal.key, terminal.value);
    editor.add_lines(&format!(
        "\n# Suggested terminal state. It is disabled because {reason}.\n{COMMENTED_TERMINAL}\n#   {line}\n"
    ));
    format!("terminal (commented out, please review): {line}")
}
