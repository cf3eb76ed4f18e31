//! Recognizes an accepted action under another name.
//!
//! A job that its library does not name is called after its process and its action, as in `worker (ship)`.
//! A manifest's only action has no name, so a second action or a first sample renames that job. An action is
//! recognized by its effects.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use rehearsal_manifest::sample::{action_of, is_sample};

use crate::model::effects::Effect;
use crate::plan::TestPlan;

/// The name of an action, or `None` for a manifest's only one.
pub(super) type Action<'a> = Option<&'a str>;

/// Returns the name of the job that `process` runs for `action`.
pub(super) fn job_name(process: &str, action: Action<'_>) -> String {
    action.map_or_else(
        || process.to_owned(),
        |action| format!("{process} ({action})"),
    )
}

/// The inverse of [`job_name`]. The name of any other job looks like that of a process.
pub(super) fn split_job(job: &str) -> (&str, Action<'_>) {
    let parts = job.strip_suffix(')').and_then(|rest| rest.split_once(" ("));
    parts.map_or((job, None), |(process, action)| (process, Some(action)))
}

/// Returns the addresses that `action` changes.
pub(super) fn addresses(effects: &BTreeSet<Effect>, action: Action<'_>) -> BTreeSet<String> {
    let own = effects
        .iter()
        .filter(|effect| effect.kind.as_deref() == action);
    own.map(Effect::address).collect()
}

/// Returns the present name of each `accepted` action that `plan` has under another one.
///
/// `is_whole` says that `plan` has all actions. `count_entries` returns how many entries of an accepted action a
/// present one would confirm.
pub(super) fn find<'a, 'p>(
    accepted: &BTreeSet<Action<'a>>,
    effects: &BTreeSet<Effect>,
    plan: &'p TestPlan,
    is_whole: bool,
    count_entries: impl Fn(Action<'_>, Action<'_>) -> usize,
) -> BTreeMap<Action<'a>, Action<'p>> {
    let kinds = plan.flows.iter().map(|flow| flow.kind.as_deref());
    let present: Vec<(Action<'p>, bool)> = kinds
        .map(|kind| (kind.map(action_of), kind.is_some_and(is_sample)))
        .collect();
    let mut renames = BTreeMap::new();
    for old in accepted {
        // A run of some jobs lacks the others, although they still exist.
        if present.iter().any(|(new, _)| new == old) || old.is_some() && !is_whole {
            continue;
        }
        let before = addresses(effects, *old);
        let candidates = present
            .iter()
            .enumerate()
            .filter_map(|(index, (new, is_sample))| {
                let now = addresses(&plan.coverage.effects.changed, *new);
                let kept = before.intersection(&now).count();
                let has_all = kept == before.len();
                // The only action of a manifest is still there, even if it has lost an effect.
                let fits = if old.is_none() && !is_sample {
                    is_whole || has_all
                } else {
                    is_whole && has_all && kept > 0
                };
                let is_free = !accepted.contains(new) && renames.values().all(|taken| taken != new);
                // The effects come first. Otherwise an entry would follow its damage to another action.
                let likeness = (kept, Reverse(now.len() - kept));
                let rank = (
                    !is_sample,
                    likeness,
                    count_entries(*old, *new),
                    Reverse(index),
                );
                (fits && is_free).then_some((rank, *new))
            });
        if let Some((_, new)) = candidates.max() {
            renames.insert(*old, new);
        }
    }
    renames
}
