//! Matches calls against the stages of the manifest.
//!
//! The manifest defines most stages as the moment before or after a call that matches a pattern.
//! This module finds the stages that a request or reply matches. It also extracts the IDs in the
//! call, and the values that each stage lists under `capture`.

pub use rehearsal_core::call::JOB;
use rehearsal_core::call::Side;
use rehearsal_core::ids::{DependencyName, Incarnation, RoleName, StageName};
use rehearsal_manifest::{
    CaptureSource, CorrelationRule, Manifest, Pattern, Selector, Stage, StageTrigger, nearest,
};
use rehearsal_proxy::call::{QueueNames, Subject};
use rehearsal_proxy::intercept::{Call, Reply};

/// A stage that a call has reached. The call has not been correlated with any message yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StageHit {
    pub stage: StageName,
    /// The IDs and captured values in the call. A batch has one [`Subject`] per entry.
    pub subjects: Vec<Subject>,
}

/// Returns the stages whose pattern matches `call` and for which `is_selected` is true.
///
/// The result can include both `before` and `after` stages. If `reply` is `None`, only the request
/// is matched.
pub fn hits(
    manifest: &Manifest,
    call: &Call,
    reply: Option<&Reply>,
    queues: QueueNames<'_>,
    is_selected: impl Fn(&StageName, &Stage) -> bool,
) -> Vec<StageHit> {
    if reply.is_some_and(|reply| !reply.took_effect()) {
        return Vec::new();
    }
    let context = call.context(manifest, queues);
    let request = call.request.inner();
    // An HTTP error reaches a stage, because the service has answered. It does not finish a job.
    let is_error = reply.is_some_and(|reply| !reply.is_success());
    bound_stages(manifest, call, None)
        .filter(|(name, ..)| !(is_error && manifest.is_terminal(name)))
        .filter(|(name, stage, _)| is_selected(name, stage))
        .filter_map(|(name, stage, pattern)| {
            let subjects = match reply {
                None => request.stage_hit_before(context, stage, pattern),
                Some(reply) => request.stage_hit_after(context, stage, pattern, reply),
            };
            let subjects = filter_by_when(stage, subjects?)?;
            let nothing_received = reply.is_some() && pattern.is_receive() && subjects.is_empty();
            (!nothing_received).then(|| StageHit {
                stage: name.clone(),
                subjects,
            })
        })
        .collect()
}

/// Keeps the rows or batch entries that satisfy the stage's `when` condition. Returns `None` if the
/// condition rejects them all.
fn filter_by_when(stage: &Stage, mut subjects: Vec<Subject>) -> Option<Vec<Subject>> {
    for (name, expected) in &stage.when {
        // PostgreSQL formats booleans as `t` and `f`.
        let is_match = |actual: &String| {
            actual == expected
                || matches!(
                    (actual.as_str(), expected.as_str()),
                    ("t", "true") | ("f", "false")
                )
        };
        subjects.retain(|subject| subject.captured.get(name).is_some_and(is_match));
    }
    (stage.when.is_empty() || !subjects.is_empty()).then_some(subjects)
}

/// Returns whether any stage captures a column from the query results of `database`.
pub(crate) fn reads_columns(manifest: &Manifest, database: &DependencyName) -> bool {
    manifest.stages.values().any(|stage| {
        stage.columns().next().is_some()
            && matches!(&stage.trigger, StageTrigger::Call { dependency, .. } if dependency == database)
    })
}

/// Returns the stage that a process reaches when it reports the checkpoint named `announcement`.
pub fn checkpoint_stage<'m>(
    manifest: &'m Manifest,
    incarnation: &Incarnation,
    announcement: &str,
) -> Option<&'m StageName> {
    manifest
        .stages
        .iter()
        .find_map(|(name, stage)| match &stage.trigger {
            StageTrigger::Checkpoint(checkpoint)
                if stage.roles.contains(&incarnation.role) && checkpoint == announcement =>
            {
                Some(name)
            }
            _ => None,
        })
}

/// Returns the stages whose statement appears inside a committed PostgreSQL `DO` block. The
/// database's reply does not show whether the block ran that statement.
pub fn stages_in_do_blocks(manifest: &Manifest, call: &Call, reply: &Reply) -> Vec<StageName> {
    if !reply
        .durable_statements()
        .any(|statement| statement.sql().is_block())
    {
        return Vec::new();
    }
    let is_in_block = |text| {
        reply
            .durable_statements()
            .any(|statement| statement.sql().block_contains(text))
    };
    bound_stages(manifest, call, Some(Side::After))
        .filter(
            |(_, _, pattern)| matches!(pattern, Pattern::Transaction(text) if is_in_block(text)),
        )
        .map(|(name, _, _)| name.clone())
        .collect()
}

/// Explains why [`checkpoint_stage`] found no stage for a checkpoint.
pub fn explain_unknown_checkpoint(
    manifest: &Manifest,
    role: &RoleName,
    announcement: &str,
) -> String {
    let checkpoints = || {
        manifest
            .stages
            .iter()
            .filter_map(|(name, stage)| match &stage.trigger {
                StageTrigger::Checkpoint(checkpoint) => Some((name, stage, checkpoint.as_str())),
                StageTrigger::Call { .. } => None,
            })
    };
    let prefix = format!("the {role} sent the checkpoint `{announcement}`");
    let others = checkpoints().find(|(_, _, checkpoint)| *checkpoint == announcement);
    if let Some((name, stage, _)) = others {
        let roles: Vec<&str> = stage.roles.iter().map(RoleName::as_str).collect();
        return format!(
            "{prefix}, which only the {} may send; add `{role}` to the `process` key of stage `{name}`",
            roles.join(" and the ")
        );
    }
    let binding = manifest
        .stages
        .get(&StageName::new(announcement))
        .map(|stage| &stage.trigger);
    match binding {
        Some(StageTrigger::Call { .. }) => {
            return format!(
                "{prefix}, but the manifest defines that stage as a call; use another name, or \
                 define the stage with `checkpoint`"
            );
        }
        Some(StageTrigger::Checkpoint(checkpoint)) => {
            return format!(
                "{prefix}, which is a stage name; the checkpoint \
                     for that stage is `{checkpoint}`"
            );
        }
        None => {}
    }
    let own: Vec<&str> = checkpoints()
        .filter(|(_, stage, _)| stage.roles.contains(role))
        .map(|(_, _, checkpoint)| checkpoint)
        .collect();
    match nearest(announcement, own.iter().copied()) {
        Some(nearest) => {
            format!("{prefix}, which is not in the manifest; did you mean `{nearest}`?")
        }
        None if own.is_empty() => {
            format!("{prefix}, but the manifest has no checkpoints for that process")
        }
        None => format!(
            "{prefix}, which is not in the manifest; expected one of: {}",
            own.join(", ")
        ),
    }
}

type BoundStage<'m> = (&'m StageName, &'m Stage, &'m Pattern);

/// Returns the stages for the role and dependency of `call`. `only_side` limits them to `before` or
/// `after` stages.
fn bound_stages<'m>(
    manifest: &'m Manifest,
    call: &'m Call,
    only_side: Option<Side>,
) -> impl Iterator<Item = BoundStage<'m>> {
    let role = call
        .caller
        .incarnation()
        .map(|incarnation| &incarnation.role);
    let declared = call.request.inner().is_declared();
    manifest
        .stages
        .iter()
        .filter(move |_| declared)
        .filter_map(move |(name, stage)| match &stage.trigger {
            StageTrigger::Call {
                side,
                dependency,
                pattern,
            } if only_side.is_none_or(|only_side| *side == only_side)
                && *dependency == call.dependency
                && role.is_some_and(|role| stage.roles.contains(role)) =>
            {
                Some((name, stage, pattern))
            }
            _ => None,
        })
}

/// Returns whether the manifest reads an ID or a captured value from the bodies of requests to
/// `dependency`.
pub fn reads_bodies(manifest: &Manifest, dependency: &DependencyName) -> bool {
    let is_body = |selector: &Selector| matches!(selector, Selector::Body(_));
    let correlates = match manifest.messages.correlate.get(dependency) {
        Some(CorrelationRule::Selectors(selectors)) => selectors.iter().any(is_body),
        _ => false,
    };
    let captured = || {
        manifest.stages.values().any(|stage| {
            let is_bound = matches!(&stage.trigger,
                StageTrigger::Call { dependency: bound_dependency, .. } if bound_dependency == dependency);
            let mut selectors = stage.capture.values();
            is_bound
                && selectors.any(|selector| matches!(selector, CaptureSource::Selector(selector) if is_body(selector)))
        })
    };
    correlates || captured()
}
