//! Stages: which calls pass which named points, and with which messages.
//!
//! A stage is bound in the manifest to a boundary of the calls that match a pattern.
//! This file answers, for one call (and its reply), which stages it passes and which
//! ids and captured values stand in it. It knows protocols, not systems.

pub use rehearsal_core::boundary::JOB;
use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{DependencyName, Incarnation, RoleName, StageName};
use rehearsal_manifest::{
    Binding, CapturePlace, Manifest, Pattern, Place, Recognise, Stage, nearest,
};
use rehearsal_proxy::call::{QueueNames, Subject};
use rehearsal_proxy::tap::{Call, Reply};

/// One passage of a stage, not yet attributed to messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StageHit {
    pub stage: StageName,
    /// What stands in the part of the call that matched, one element for each message
    /// it may be about: a batch has several.
    pub subjects: Vec<Subject>,
}

/// The hits of a call at the wanted stages, at whichever boundary they are bound: before it
/// reaches its dependency, or with its reply.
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

/// The subjects whose captured values read as `when` says; nothing if it leaves none.
fn chosen(stage: &Stage, mut subjects: Vec<Subject>) -> Option<Vec<Subject>> {
    for (name, wanted) in &stage.when {
        // PostgreSQL writes its booleans as one letter.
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

/// Whether a stage captures a column of what this database returns.
pub(crate) fn reads_columns(manifest: &Manifest, database: &DependencyName) -> bool {
    manifest.stages.values().any(|stage| {
        stage.columns().next().is_some()
            && matches!(&stage.binding, Binding::Boundary { dependency, .. } if dependency == database)
    })
}

/// The checkpoint stages that this role announces under this name.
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

/// The stages of what a block of code names that a call made durable: it may have passed
/// them, which no wire tells.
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

/// Why an announcement of this role is none that [`announced`] knows.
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
    let told = format!("the {role} announced the stage `{announcement}`");
    let others = checkpoints().find(|(_, _, checkpoint)| *checkpoint == announcement);
    if let Some((name, stage, _)) = others {
        let roles: Vec<&str> = stage.roles.iter().map(RoleName::as_str).collect();
        return format!(
            "{told}, which only the {} may announce: add {role} to `process` of stage `{name}`",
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
                "{told}, which is passed by a call: announce it under another name, or bind it to `checkpoint`"
            );
        }
        Some(Binding::Checkpoint(checkpoint)) => {
            return format!("{told}, which the manifest expects as `{checkpoint}`");
        }
        None => {}
    }
    let own: Vec<&str> = checkpoints()
        .filter(|(_, stage, _)| stage.roles.contains(role))
        .map(|(_, _, checkpoint)| checkpoint)
        .collect();
    match nearest(announcement, own.iter().copied()) {
        Some(nearest) => {
            format!("{told}, which the manifest does not know: did you mean `{nearest}`?")
        }
        None if own.is_empty() => {
            format!("{told}; the manifest has no stage that it announces")
        }
        None => format!(
            "{told}, which the manifest does not know; it announces {}",
            own.join(", ")
        ),
    }
}

type Bound<'m> = (&'m StageName, &'m Stage, &'m Pattern);

/// The stages of the call's author on this wire, bound to one side or to any.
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

/// Whether something that is looked for in calls to this dependency stands in their bodies.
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
