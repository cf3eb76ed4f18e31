//! What is no mistake and yet probably not meant: settings and dependencies that nothing
//! uses, queues that nobody consumes.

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
use crate::sections::stages::Binding;
use crate::sections::subscribers::Subscriber;
use crate::yaml::source::{Span, Spot};

/// What is remarked, and the settings that nothing uses.
pub(crate) fn remarks<'n>(
    cx: &Context<'n>,
    table: &Table<'n>,
    dependencies: &IndexMap<DependencyName, Dependency>,
    processes: &IndexMap<RoleName, Process>,
    path: &str,
) -> (Vec<String>, Vec<String>) {
    let mut remarks = Vec::new();
    let mut unused_settings = Vec::new();
    let mut remark = |span: Span, text: String| {
        let spot = cx.source.spot(span);
        remarks.push(format!("{path}:{}:{}: {text}", spot.line, spot.column));
    };
    for (name, span) in table.keys_of(RootKeys::SETTINGS) {
        if !cx.used.contains(&format!("setting.{name}")) {
            remark(
                span,
                format!(
                    "nothing uses the setting `{name}`: put `${{setting.{name}}}` where it is to be, or remove it"
                ),
            );
            unused_settings.push(name.to_owned());
        }
    }
    for (name, span) in table.keys_of(RootKeys::DEPENDENCIES) {
        let beginning = format!("{name}.");
        let used = cx.used.iter().any(|used| used.starts_with(&beginning));
        if !used {
            remark(
                span,
                format!(
                    "no process is given the address of `{name}`, so nothing of it is seen: put `${{{name}.url}}` into an environment, or remove it"
                ),
            );
        }
    }
    for (dependency, span) in table.keys_of(RootKeys::DEPENDENCIES) {
        for queue in idle_queues(dependency, dependencies, processes) {
            remark(
                span,
                format!(
                    "no process `consumes` `{dependency}/{queue}`: name the process that receives from it"
                ),
            );
        }
    }
    (remarks, unused_settings)
}

/// Totals that count an end which SQL writes, while the database is never asked for that end.
/// The wire cannot tell whether such a row is there, or whose it is, so nobody can vouch for
/// the figure.
pub(crate) fn unbacked_totals<'n>(
    cx: &Context<'n>,
    table: &Table<'n>,
    manifest: &Manifest,
) -> Vec<String> {
    let is_written = |stage: &StageName| {
        matches!(
            manifest.stages.get(stage).map(|stage| &stage.binding),
            Some(Binding::Boundary {
                pattern: Pattern::Statement(_) | Pattern::Transaction(_),
                ..
            })
        )
    };
    let unbacked = table.keys_of(RootKeys::TOTALS).into_iter().filter_map(|(name, span)| {
        let counted = &manifest.totals.get(name)?.witness.as_ref()?.add;
        let end = counted.iter().find(|stage| {
            manifest.is_end(stage) && is_written(stage) && !manifest.is_backed(stage)
        })?;
        let Spot { line, column, .. } = cx.source.spot(span);
        Some(format!(
            "{}:{line}:{column}: the total `{name}` counts the stage `{end}`, which ends messages, \
             and nothing shows that its rows are there: give the total a `claim` that counts \
             them, or name an `observation` of the end",
            manifest.path.display()
        ))
    });
    unbacked.collect()
}

/// Ends whose processes consume the queue of another subscriber, and none of their own.
pub(crate) fn misplaced_ends<'n>(
    cx: &Context<'n>,
    table: &Table<'n>,
    manifest: &Manifest,
) -> Vec<String> {
    let misplaced = table.keys_of(RootKeys::TERMINAL).into_iter().filter_map(|(name, span)| {
        let end = manifest.terminal.get(name)?;
        let own = &manifest.subscribers[end.subscriber?];
        let roles = &manifest.stages.get(&end.stage)?.roles;
        let is_consumed = |subscriber: &Subscriber| {
            let processes = roles.iter().filter_map(|role| manifest.processes.get(role));
            let mut consumed = processes.flat_map(|process| &process.consumes);
            consumed.any(|queue| subscriber.queues.contains(queue))
        };
        let other = manifest.subscribers.iter().find(|it| is_consumed(it));
        let other = other.filter(|_| !is_consumed(own))?;
        let Spot { line, column, .. } = cx.source.spot(span);
        Some(format!(
            "{}:{line}:{column}: the end `{name}` is of `{}`, and whoever passes its stage consumes `{}` \
             instead: look at its `of`",
            manifest.path.display(),
            own.name,
            other.name
        ))
    });
    misplaced.collect()
}

/// The queues that nobody consumes and nothing is sent to by the redrive policy of another.
fn idle_queues<'d>(
    dependency: &'d str,
    dependencies: &'d IndexMap<DependencyName, Dependency>,
    processes: &'d IndexMap<RoleName, Process>,
) -> impl Iterator<Item = &'d String> {
    let found = dependencies.get(&DependencyName::new(dependency));
    let queues = found.and_then(|found| Some(&found.config.get::<SqsConfig>()?.queues));
    let consumed = move |queue: &&String| {
        let consumes = processes.values().flat_map(|process| &process.consumes);
        let mut consumes = consumes.filter(|(name, _)| name.as_str() == dependency);
        consumes.any(|(_, consumed)| consumed == *queue)
    };
    let dead = move |queue: &&String| {
        queues.is_some_and(|queues| {
            let policies = queues
                .values()
                .filter_map(|queue| queue.dead_letter.as_ref());
            policies.into_iter().any(|policy| policy.queue == **queue)
        })
    };
    let all = queues.into_iter().flat_map(IndexMap::keys);
    let said = move |queue: &&String| found.is_some_and(|it| it.config.is_unconsumed(queue));
    all.filter(move |queue| !consumed(queue) && !dead(queue) && !said(queue))
}
