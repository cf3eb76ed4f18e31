//! Matches calls against the stages of the manifest.
//!
//! A stage is bound to one side of the calls that match a pattern. This module finds the stages
//! that a call or its reply reaches, along with the IDs and captured values in it.

pub use rehearsal_core::boundary::JOB;
use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{DependencyName, Incarnation, RoleName, StageName};
use rehearsal_manifest::{
    Binding, CapturePlace, Manifest, Pattern, Place, Recognise, Stage, nearest,
};
use rehearsal_proxy::call::{QueueNames, Subject};
use rehearsal_proxy::tap::{Call, Reply};

/// A call that reached a stage, before it is correlated with messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StageHit {
    pub stage: StageName,
    /// The IDs and captured values of the matching part of the call. A batch has one per entry.
    pub subjects: Vec<Subject>,
}

/// Returns the selected stages that a call matches, regardless of the side that they are bound to.
/// Matches the request alone if `reply` is `None`.
pub fn hits(
    manifest: &Manifest,
    call: &Call,
    reply: Option<&Reply>,
    queues: QueueNames<'_>,
    wanted: impl Fn(&StageName, &Stage) -> bool,
) -> Vec<StageHit> {
    if reply.is_some_and(|reply| !reply.took_place()) {
        return Vec::new();
    }
    let (wire, request) = (call.wire(manifest, queues), call.request.asks());
    bound(manifest, call, None)
        .filter(|(name, stage, _)| wanted(name, stage))
        .filter_map(|(name, stage, pattern)| {
            let subjects = match reply {
                None => request.passes_before(wire, stage, pattern),
                Some(reply) => request.passes_after(wire, stage, pattern, reply),
            };
            let subjects = chosen(stage, subjects?)?;
            let nothing_received = reply.is_some() && pattern.is_receive() && subjects.is_empty();
            (!nothing_received).then(|| StageHit {
                stage: name.clone(),
                subjects,
            })
        })
        .collect()
}

/// Keeps the subjects whose captured values satisfy `when`. Returns `None` if `when` rejects all.
fn chosen(stage: &Stage, mut subjects: Vec<Subject>) -> Option<Vec<Subject>> {
    for (name, wanted) in &stage.when {
        // PostgreSQL formats booleans as `t` and `f`.
        let fits = |seen: &String| {
            seen == wanted
                || matches!(
                    (seen.as_str(), wanted.as_str()),
                    ("t", "true") | ("f", "false")
                )
        };
        subjects.retain(|subject| subject.captured.get(name).is_some_and(fits));
    }
    (stage.when.is_empty() || !subjects.is_empty()).then_some(subjects)
}

/// Returns whether any stage captures a result column from this database.
pub(crate) fn reads_columns(manifest: &Manifest, database: &DependencyName) -> bool {
    manifest.stages.values().any(|stage| {
        stage.columns().next().is_some()
            && matches!(&stage.binding, Binding::Boundary { dependency, .. } if dependency == database)
    })
}

/// Returns the stage of this role that is bound to a checkpoint name.
pub fn announced<'m>(
    manifest: &'m Manifest,
    incarnation: &Incarnation,
    announcement: &str,
) -> Option<&'m StageName> {
    manifest
        .stages
        .iter()
        .find_map(|(name, stage)| match &stage.binding {
            Binding::Checkpoint(checkpoint)
                if stage.roles.contains(&incarnation.role) && checkpoint == announcement =>
            {
                Some(name)
            }
            _ => None,
        })
}

/// Returns the stages whose statement appears inside a committed `DO` block. The protocol does not
/// show whether the block ran that statement.
pub fn hidden(manifest: &Manifest, call: &Call, reply: &Reply) -> Vec<StageName> {
    if !reply.durable_statements().any(|it| it.sql().is_block()) {
        return Vec::new();
    }
    let hides = |text| reply.durable_statements().any(|it| it.sql().hides(text));
    bound(manifest, call, Some(Side::After))
        .filter(|(_, _, pattern)| matches!(pattern, Pattern::Transaction(text) if hides(text)))
        .map(|(name, _, _)| name.clone())
        .collect()
}

/// Explains why [`announced`] found no stage for a checkpoint.
pub fn unannounced(manifest: &Manifest, role: &RoleName, announcement: &str) -> String {
    let checkpoints = || {
        manifest
            .stages
            .iter()
            .filter_map(|(name, stage)| match &stage.binding {
                Binding::Checkpoint(checkpoint) => Some((name, stage, checkpoint.as_str())),
                Binding::Boundary { .. } => None,
            })
    };
    let told = format!("the {role} sent the checkpoint `{announcement}`");
    let others = checkpoints().find(|(_, _, checkpoint)| *checkpoint == announcement);
    if let Some((name, stage, _)) = others {
        let roles: Vec<&str> = stage.roles.iter().map(RoleName::as_str).collect();
        return format!(
            "{told}, which only the {} may send; add `{role}` to the `process` key of stage `{name}`",
            roles.join(" and the ")
        );
    }
    let bound = manifest
        .stages
        .get(&StageName::new(announcement))
        .map(|stage| &stage.binding);
    match bound {
        Some(Binding::Boundary { .. }) => {
            return format!(
                "{told}, but that stage is bound to a call; use another name, or bind the stage \
                 to a `checkpoint`"
            );
        }
        Some(Binding::Checkpoint(checkpoint)) => {
            return format!("{told}, but the checkpoint of that stage is named `{checkpoint}`");
        }
        None => {}
    }
    let own: Vec<&str> = checkpoints()
        .filter(|(_, stage, _)| stage.roles.contains(role))
        .map(|(_, _, checkpoint)| checkpoint)
        .collect();
    match nearest(announcement, own.iter().copied()) {
        Some(nearest) => {
            format!("{told}, which is not in the manifest; did you mean `{nearest}`?")
        }
        None if own.is_empty() => {
            format!("{told}, but the manifest has no checkpoints for that process")
        }
        None => format!(
            "{told}, which is not in the manifest; expected one of: {}",
            own.join(", ")
        ),
    }
}

type Bound<'m> = (&'m StageName, &'m Stage, &'m Pattern);

/// Returns the stages of the caller's role on the call's dependency, optionally for one side.
fn bound<'m>(
    manifest: &'m Manifest,
    call: &'m Call,
    wanted: Option<Side>,
) -> impl Iterator<Item = Bound<'m>> {
    let role = call
        .author
        .incarnation()
        .map(|incarnation| &incarnation.role);
    let declared = call.request.asks().is_declared();
    manifest
        .stages
        .iter()
        .filter(move |_| declared)
        .filter_map(move |(name, stage)| match &stage.binding {
            Binding::Boundary {
                side,
                dependency,
                pattern,
            } if wanted.is_none_or(|wanted| *side == wanted)
                && *dependency == call.dependency
                && role.is_some_and(|role| stage.roles.contains(role)) =>
            {
                Some((name, stage, pattern))
            }
            _ => None,
        })
}

/// Returns whether any selector or capture reads the request bodies sent to this dependency.
pub fn reads_bodies(manifest: &Manifest, dependency: &DependencyName) -> bool {
    let is_body = |place: &Place| matches!(place, Place::Body(_));
    let recognised = match manifest.messages.recognise.get(dependency) {
        Some(Recognise::Places(places)) => places.iter().any(is_body),
        _ => false,
    };
    let captured = || {
        manifest.stages.values().any(|stage| {
            let is_bound = matches!(&stage.binding,
                Binding::Boundary { dependency: of, .. } if of == dependency);
            let mut places = stage.capture.values();
            is_bound
                && places.any(|place| matches!(place, CapturePlace::Place(place) if is_body(place)))
        })
    };
    recognised || captured()
}
