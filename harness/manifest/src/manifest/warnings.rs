//! Warnings about valid but suspicious manifests, such as an unused setting or a queue without a
//! consumer.
//!
//! These checks need several sections of the manifest at once. `unverified_totals` is the only one
//! that returns errors. Each check takes the top-level YAML mapping as `table`, to find the line of
//! the key that it reports.

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, RoleName, StageName};

use super::Manifest;
use super::load::RootKeys;
use crate::protocol::sqs::SqsConfig;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::sections::dependencies::Dependency;
use crate::sections::pattern::Pattern;
use crate::sections::processes::Process;
use crate::sections::stages::StageTrigger;
use crate::sections::subscribers::Subscriber;
use crate::yaml::source::{SourceLocation, Span};

/// Returns the warnings about unused declarations, and the names of the unused settings.
pub(crate) fn warnings<'n>(
    cx: &Context<'n>,
    table: &Table<'n>,
    dependencies: &IndexMap<DependencyName, Dependency>,
    processes: &IndexMap<RoleName, Process>,
    path: &str,
) -> (Vec<String>, Vec<String>) {
    let mut warnings = Vec::new();
    let mut unused_settings = Vec::new();
    let mut warn = |span: Span, text: String| {
        let location = cx.source.locate(span);
        warnings.push(format!(
            "{path}:{}:{}: {text}",
            location.line, location.column
        ));
    };
    for (name, span) in table.keys_of(RootKeys::SETTINGS) {
        if !cx.used_placeholders.contains(&format!("setting.{name}")) {
            warn(
                span,
                format!(
                    "setting `{name}` is never used; refer to it as `${{setting.{name}}}`, or \
                     remove it"
                ),
            );
            unused_settings.push(name.to_owned());
        }
    }
    for (name, span) in table.keys_of(RootKeys::DEPENDENCIES) {
        let prefix = format!("{name}.");
        let used = cx
            .used_placeholders
            .iter()
            .any(|used| used.starts_with(&prefix));
        // A process can reach a dependency at its `address` without any placeholder.
        let declared = dependencies.get(&DependencyName::new(name));
        if !used && declared.is_none_or(|dependency| dependency.addresses.is_empty()) {
            warn(
                span,
                format!(
                    "dependency `{name}` is never used; give it an `address`, pass \
                     `${{{name}.url}}` to a process, or remove it"
                ),
            );
        }
    }
    for (dependency, span) in table.keys_of(RootKeys::DEPENDENCIES) {
        for queue in unconsumed_queues(dependency, dependencies, processes) {
            warn(
                span,
                format!(
                    "queue `{dependency}/{queue}` has no consumer; add it to `consumes` of the \
                     process that receives from it"
                ),
            );
        }
    }
    (warnings, unused_settings)
}

/// Returns an error for each total that counts an unverified terminal stage. Only `statement` and
/// `transaction` stages are checked.
///
/// Such a total relies on network traffic alone. Traffic does not prove that the right job's row
/// was stored.
pub(crate) fn unverified_totals<'n>(
    cx: &Context<'n>,
    table: &Table<'n>,
    manifest: &Manifest,
) -> Vec<String> {
    let is_written = |stage: &StageName| {
        matches!(
            manifest.stages.get(stage).map(|stage| &stage.trigger),
            Some(StageTrigger::Call {
                pattern: Pattern::Statement(_) | Pattern::Transaction(_),
                ..
            })
        )
    };
    let unverified = table.keys_of(RootKeys::TOTALS).into_iter().filter_map(|(name, span)| {
        let counted = &manifest.totals.get(name)?.observed.as_ref()?.add;
        let terminal = counted.iter().find(|stage| {
            manifest.is_terminal(stage) && is_written(stage) && !manifest.is_verified(stage)
        })?;
        let SourceLocation { line, column, .. } = cx.source.locate(span);
        Some(format!(
            "{}:{line}:{column}: total `{name}` counts the terminal stage `{terminal}`, but is never \
             verified against the database; add `reported` to the total, or an `observation` to \
             the terminal state",
            manifest.path.display()
        ))
    });
    unverified.collect()
}

/// Returns a warning for each terminal state whose `subscriber` key is probably wrong.
///
/// For example, the key names queue A, but the stage's process consumes only another subscriber's
/// queue B.
pub(crate) fn subscriber_mismatches<'n>(
    cx: &Context<'n>,
    table: &Table<'n>,
    manifest: &Manifest,
) -> Vec<String> {
    let mismatches = table
        .keys_of(RootKeys::TERMINAL)
        .into_iter()
        .filter_map(|(name, span)| {
            let terminal = manifest.terminal.get(name)?;
            let declared = &manifest.subscribers[terminal.subscriber?];
            let roles = &manifest.stages.get(&terminal.stage)?.roles;
            let is_consumed = |subscriber: &Subscriber| {
                let processes = roles.iter().filter_map(|role| manifest.processes.get(role));
                let mut consumed = processes.flat_map(|process| &process.consumes);
                consumed.any(|queue| subscriber.queues.contains(queue))
            };
            let other = manifest
                .subscribers
                .iter()
                .find(|subscriber| is_consumed(subscriber));
            let other = other.filter(|_| !is_consumed(declared))?;
            let SourceLocation { line, column, .. } = cx.source.locate(span);
            Some(format!(
                "{}:{line}:{column}: terminal state `{name}` may have the wrong subscriber; its \
                 `subscriber` is `{}`, but the process that reaches it consumes `{}`",
                manifest.path.display(),
                declared.name,
                other.name
            ))
        });
    mismatches.collect()
}

/// Returns the SQS queues that have no consumer, except for dead-letter queues and those marked
/// `consumed: false`.
fn unconsumed_queues<'d>(
    dependency: &'d str,
    dependencies: &'d IndexMap<DependencyName, Dependency>,
    processes: &'d IndexMap<RoleName, Process>,
) -> impl Iterator<Item = &'d String> {
    let entry = dependencies.get(&DependencyName::new(dependency));
    let queues = entry.and_then(|declared| Some(&declared.config.get::<SqsConfig>()?.queues));
    let has_consumer = move |queue: &&String| {
        let consumes = processes.values().flat_map(|process| &process.consumes);
        let mut consumes = consumes.filter(|(name, _)| name.as_str() == dependency);
        consumes.any(|(_, consumed)| consumed == *queue)
    };
    let is_dead_letter = move |queue: &&String| {
        queues.is_some_and(|queues| {
            let policies = queues
                .values()
                .filter_map(|queue| queue.dead_letter.as_ref());
            policies.into_iter().any(|policy| policy.queue == **queue)
        })
    };
    let all = queues.into_iter().flat_map(IndexMap::keys);
    let is_marked_unconsumed =
        move |queue: &&String| entry.is_some_and(|declared| declared.config.is_unconsumed(queue));
    all.filter(move |queue| {
        !has_consumer(queue) && !is_dead_letter(queue) && !is_marked_unconsumed(queue)
    })
}
