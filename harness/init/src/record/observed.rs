//! The calls and IDs observed in one rehearsal without faults.

use rehearsal_core::ids::{CallId, DependencyName, RoleName};
use rehearsal_engine::rehearsal::RecordedCall;
use rehearsal_engine::rehearsal::search::KnownIds;
use rehearsal_manifest::Manifest;
use rehearsal_proxy::call::{Announcement, ConfirmedEffect};
use rehearsal_proxy::checkpoint;
use rehearsal_sql::{SqlRequest, Statement};

/// The calls, IDs and result of one rehearsal without faults.
#[derive(Clone, Default)]
pub struct ObservedRun {
    /// The message that each ID belongs to.
    pub(super) known_ids: KnownIds,
    pub(super) calls: Vec<RecordedCall>,
    /// The index of the first call that was seen only because time was skipped.
    pub(super) first_late_call: Option<usize>,
    /// The latest call that was answered before the first submission.
    pub(super) last_call_before_work: Option<CallId>,
    pub(super) undeclared_queues: Vec<(DependencyName, String)>,
    /// Whether the system did not accept a message.
    pub(super) is_rejected: bool,
    /// Whether the system accepted all messages and then became idle.
    pub(super) is_idle: bool,
    /// The reasons why the rehearsal did not pass.
    pub problems: Vec<String>,
    /// Whether `explore` can use the manifest. Unlike a scenario, it need not know which message
    /// each call belongs to.
    pub is_explorable: bool,
}

impl ObservedRun {
    /// Returns the run as a scenario would see it, which does not skip time.
    pub(super) fn without_late_calls(&self) -> Self {
        let mut run = self.clone();
        run.calls
            .truncate(self.first_late_call.unwrap_or(usize::MAX));
        run
    }

    /// Returns whether the run speaks for a queue that was only a guess. If jobs went through the
    /// queue and finished, a problem that only a scenario would have is not the queue's fault.
    pub(super) fn confirms_queue(&self, manifest: &Manifest) -> bool {
        let has_delivery = || self.calls.iter().any(|call| is_delivery(manifest, call));
        self.problems.is_empty() || (self.is_explorable && has_delivery())
    }

    /// Returns whether a call is a checkpoint request instead of a call to a dependency.
    pub(super) fn is_checkpoint(recorded: &RecordedCall) -> bool {
        recorded.call.dependency.as_str() == checkpoint::DEPENDENCY
    }

    /// Returns the checkpoints that a process reported, in order.
    pub(super) fn checkpoints(&self, role: &RoleName) -> Vec<String> {
        let mut stages = Vec::new();
        for recorded in self
            .calls
            .iter()
            .filter(|one| Self::role(one) == Some(role))
        {
            if Self::is_checkpoint(recorded)
                && let Some(Announcement { stage, .. }) =
                    recorded.call.request.inner().announcement()
                && !stages.contains(&stage)
            {
                stages.push(stage);
            }
        }
        stages
    }

    /// Returns the process that made a call, or `None` if the harness made the call, for example to
    /// submit a message.
    pub(super) fn role(recorded: &RecordedCall) -> Option<&RoleName> {
        recorded.caller().incarnation().map(|one| &one.role)
    }

    /// Returns the calls to one dependency.
    pub(super) fn calls_to<'s>(
        &'s self,
        dependency: &'s DependencyName,
    ) -> impl Iterator<Item = &'s RecordedCall> {
        let calls = self.calls.iter();
        calls.filter(move |recorded| recorded.call.dependency == *dependency)
    }
}

pub(super) fn effects(manifest: &Manifest, recorded: &RecordedCall) -> Vec<ConfirmedEffect> {
    let replies = recorded.reply.iter();
    replies
        .flat_map(|reply| recorded.call.confirmed_effects(manifest, reply))
        .collect()
}

/// Returns whether a call received a queue message.
pub(super) fn is_delivery(manifest: &Manifest, recorded: &RecordedCall) -> bool {
    effects(manifest, recorded)
        .iter()
        .any(|effect| matches!(effect, ConfirmedEffect::Delivered(..)))
}

pub(super) fn all_statements<'s>(
    runs: &'s [ObservedRun],
    dependency: &'s DependencyName,
) -> Vec<&'s Statement> {
    let calls = runs.iter().flat_map(|run| run.calls_to(dependency));
    let requests = calls.filter_map(|recorded| recorded.call.request.get::<SqlRequest>());
    requests.flat_map(|request| &request.statements).collect()
}
