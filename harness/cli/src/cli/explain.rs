//! `rehearse explain`: prints the reference page for a guarantee, a shape, a rule or a diagnostic.
//!
//! The entries of `reference` are symlinks into `docs`, so that `cargo package` includes the pages.

use std::fmt::Write as _;

use clap::Args;
use rehearsal_run::Exit;
use rehearsal_verdict::Guarantee;

use super::{CommandError, Console, help};

macro_rules! pages {
    ($directory:literal: $($id:literal,)*) => {
        &[$(Page {
            id: $id,
            markdown: include_str!(concat!("../../reference/", $directory, "/", $id, ".md")),
        }),*]
    };
}

const SHAPES: &[Page] = pages!["shapes":
    "acknowledged-too-early",
    "marked-too-early",
    "two-writes",
    "commit-without-enqueue",
    "not-idempotent",
    "claim-not-released",
    "error-not-retried",
    "no-timeout",
    "blocked-queue",
    "not-resumed",
    "crash-loop",
    "counted-too-late",
    "shared-fate",
    "failure-dropped",
    "stays-pending",
    "key-changes",
    "lost-at-shutdown",
    "lost-update",
    "check-then-act",
    "write-skew",
    "enqueue-before-commit",
    "stale-overwrite",
    "stale-argument",
    "deadlock",
    "skipped-commit",
];

const RULES: &[Page] = pages!["rules":
    "early-delete",
    "message-lost",
    "duplicate-terminal-state",
    "duplicate-write",
    "missing-write",
    "unattributed-write",
    "stage-out-of-order",
    "receive-while-paused",
    "concurrency-not-restored",
    "orphaned-attempt",
    "unexpected-stop",
    "wrong-exhaustion-record",
    "attempt-without-receive",
    "wrong-job-id",
    "fixed-total-violated",
    "group-out-of-order",
    "activity-after-idle",
    "visibility-too-long",
    "stale-receipt-reused",
    "terminal-state-mismatch",
    "two-owners",
    "redelivery",
    "finished-dead-letter",
    "unexpected-exit",
    "total-mismatch",
    "step-failed",
];

const DIAGNOSTICS: &str = include_str!("../../reference/rules/diagnostics.md");

/// All guarantees share this page.
const GUARANTEES: &str = include_str!("../../reference/guarantees.md");

#[derive(Clone, Debug, Args)]
pub(super) struct ExplainArguments {
    /// ID of a guarantee, shape, rule or diagnostic, such as `message-lost` [default: list all IDs]
    #[arg(value_name = "ID")]
    id: Option<String>,
}

/// The reference page for one ID.
#[derive(Clone, Copy)]
struct Page {
    id: &'static str,
    /// The text, starting with its heading.
    markdown: &'static str,
}

impl Page {
    /// Returns the text below the heading.
    fn body(self) -> &'static str {
        let (_, body) = self.markdown.split_once('\n').unwrap_or_default();
        body.trim()
    }

    /// Returns the first sentence of the description, on one line and without links.
    fn summary(self) -> String {
        let mut paragraphs = self.body().split("\n\n");
        let first = paragraphs.find(|paragraph| !paragraph.starts_with("**Verdict:**"));
        let text = strip_links(&first.unwrap_or_default().replace('\n', " "));
        match text.split_once(". ") {
            Some((sentence, _)) => format!("{sentence}."),
            None => text,
        }
    }
}

pub(super) fn explain(
    arguments: &ExplainArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let text = match &arguments.id {
        Some(id) if guarantees().contains(&id.as_str()) => GUARANTEES.to_owned(),
        Some(id) => format!("# {id}\n\n{}\n", find(id)?.body()),
        None => list(),
    };
    help::write(console, text.as_bytes())
}

fn guarantees() -> [&'static str; Guarantee::ALL.len()] {
    Guarantee::ALL.map(Guarantee::name)
}

fn diagnostics() -> impl Iterator<Item = Page> {
    DIAGNOSTICS.split("\n## ").skip(1).map(|markdown| Page {
        id: markdown.lines().next().unwrap_or_default(),
        markdown,
    })
}

fn pages() -> impl Iterator<Item = Page> {
    SHAPES.iter().chain(RULES).copied().chain(diagnostics())
}

fn find(id: &str) -> Result<Page, CommandError> {
    pages().find(|page| page.id == id).ok_or_else(|| {
        let help = format!(
            "did you mean `{}`? Run `rehearse explain` to list all IDs",
            nearest_id(id)
        );
        CommandError::invalid(miette::miette!(help = help, "unknown ID `{id}`"))
    })
}

/// Returns the ID that is most similar to `input`. IDs that contain `input` are preferred.
fn nearest_id(input: &str) -> &'static str {
    let input = input.to_lowercase().replace('_', "-");
    let rank = |id: &&str| (!id.contains(&input), strsim::osa_distance(id, &input));
    let ids = pages().map(|page| page.id).chain(guarantees());
    ids.min_by_key(rank).unwrap_or_default()
}

fn list() -> String {
    let width = pages().map(|page| page.id.len()).max().unwrap_or(0);
    let mut text = format!("Guarantees: {}\n\n", guarantees().join(", "));
    for (heading, group) in [
        ("Shapes of findings", SHAPES.to_vec()),
        ("Rules", RULES.to_vec()),
        ("Diagnostics", diagnostics().collect()),
    ] {
        let _ = writeln!(text, "{heading}:");
        for page in group {
            let _ = writeln!(text, "  {:width$}  {}", page.id, page.summary());
        }
        text.push('\n');
    }
    text + "Run `rehearse explain ID` for details.\n"
}

/// Replaces each Markdown link with its label.
fn strip_links(mut markdown: &str) -> String {
    let mut text = String::new();
    while let Some((before, rest)) = markdown.split_once('[')
        && let Some((label, rest)) = rest.split_once("](")
        && let Some((_, after)) = rest.split_once(')')
    {
        text.extend([before, label]);
        markdown = after;
    }
    text + markdown
}
