//! Chooses the samples that are worth exploring.

use std::collections::BTreeSet;

use rehearsal_core::text::plural;
use rehearsal_manifest::sample::SEPARATOR;

/// A sample that has been replayed.
pub struct Candidate {
    pub name: String,
    pub is_request: bool,
    /// Whether only a test is known to enqueue it, so that a rollout cannot rely on it.
    pub is_from_test: bool,
    /// Its jobs and durable calls, or the reason why it does not work.
    pub effects: Result<BTreeSet<String>, String>,
}

impl Candidate {
    fn job(&self) -> &str {
        self.name.split(SEPARATOR).next().unwrap_or_default()
    }

    /// Returns whether the tests of this sample would include those of `other`. A request covers the
    /// message that it enqueues.
    fn covers(&self, other: &Self) -> bool {
        let (Ok(own), Ok(theirs)) = (&self.effects, &other.effects) else {
            return false;
        };
        let includes_its_job = self.is_request && !other.is_request && own.is_superset(theirs);
        self.job() == other.job() && (own == theirs || includes_its_job)
    }
}

/// Returns the positions of up to `limit` calls of a job that together reach as much as possible. `reach` has
/// the lines, routes and tables that each has met in its test.
pub(crate) fn most_varied(reach: &[&BTreeSet<String>], limit: usize) -> BTreeSet<usize> {
    let mut chosen = BTreeSet::new();
    let mut covered = BTreeSet::new();
    while chosen.len() < limit {
        let others = (0..reach.len())
            .rev()
            .filter(|index| !chosen.contains(index));
        let Some(best) = others.max_by_key(|index| reach[*index].difference(&covered).count())
        else {
            break;
        };
        covered.extend(reach[best].iter().cloned());
        chosen.insert(best);
    }
    chosen
}

/// Returns one sample for each distinct set of effects. A job without any keeps one that does not work,
/// so that `explore` can say why it never ran.
pub fn select(mut candidates: Vec<Candidate>) -> Vec<Candidate> {
    // A request that works covers most. Among failures, that of a message says more about the job.
    candidates.sort_by_key(|candidate| {
        (
            candidate.effects.is_err(),
            candidate.is_request == candidate.effects.is_err(),
            candidate.is_from_test,
            candidate.name.clone(),
        )
    });
    let mut kept: Vec<Candidate> = Vec::new();
    for candidate in candidates {
        let is_needless = kept.iter().any(|earlier| match candidate.effects {
            Ok(_) => earlier.covers(&candidate),
            Err(_) => earlier.job() == candidate.job(),
        });
        if !is_needless {
            kept.push(candidate);
        }
    }
    kept
}

/// Returns a line for each job that has both a working and a failing sample. [`select`] drops the
/// failing one, which may be the only one that takes a certain path through the job.
pub fn describe_partial_failures(candidates: &[Candidate]) -> Vec<String> {
    let mut partly_working: BTreeSet<&str> = candidates
        .iter()
        .filter(|candidate| candidate.effects.is_ok())
        .map(Candidate::job)
        .collect();
    let mut lines = Vec::new();
    for candidate in candidates {
        if let Err(reason) = &candidate.effects
            && partly_working.remove(candidate.job())
        {
            let name = &candidate.name;
            lines.push(format!(
                "? only some samples of its job work, so a path may stay untested; {name}: {reason}"
            ));
        }
    }
    lines
}

/// Returns the lines that say for how many job types a sample works, and why each other one has none.
/// `registered` has all job types of the application, and is empty if they are unknown.
pub fn summarize(kept: &[Candidate], registered: &BTreeSet<String>) -> Vec<String> {
    let mut lines = Vec::new();
    // A sample also runs the jobs that its own job enqueues.
    let mut working = BTreeSet::new();
    for Candidate { name, effects, .. } in kept {
        match effects {
            Ok(effects) => working.extend(effects.intersection(registered)),
            Err(reason) => lines.push(format!("? no sample of its job works; {name}: {reason}")),
        }
    }
    if registered.is_empty() {
        return lines;
    }
    let is_sampled = |job: &str| kept.iter().any(|candidate| candidate.job() == job);
    for job in registered.iter().filter(|job| !working.contains(job)) {
        let mut own = kept.iter().filter(|candidate| candidate.job() == job);
        if own.any(|candidate| candidate.effects.is_ok()) {
            lines.push(format!(
                "? a request leads to `{job}`, but that job changes nothing"
            ));
        }
    }
    let unreached: Vec<&str> = registered
        .iter()
        .filter(|job| !working.contains(job) && !is_sampled(job))
        .map(String::as_str)
        .collect();
    if !unreached.is_empty() {
        lines.push(format!(
            "? no passing test or request has reached `{}`",
            unreached.join("`, `")
        ));
    }
    let total = plural(registered.len(), "job type");
    lines.push(format!("samples work for {} of {total}", working.len()));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is an effect, and a sample without any does not work.
    fn candidates(samples: &[(&str, &str)]) -> Vec<Candidate> {
        let candidates = samples.iter().map(|(name, letters)| Candidate {
            name: (*name).to_owned(),
            is_request: name.contains("request"),
            is_from_test: name.contains("direct"),
            effects: (!letters.is_empty())
                .then(|| letters.chars().map(String::from).collect())
                .ok_or_else(String::new),
        });
        candidates.collect()
    }

    #[test]
    fn prefers_the_message_that_the_application_has_enqueued() {
        assert_eq!(
            kept(&[("a#direct", "x"), ("a#message", "x")]),
            ["a#message"]
        );
    }

    fn kept(samples: &[(&str, &str)]) -> Vec<String> {
        let kept = select(candidates(samples)).into_iter();
        kept.map(|candidate| candidate.name).collect()
    }

    #[test]
    fn the_summary_accounts_for_every_job_type() {
        let kept = select(candidates(&[("a#1", "abx"), ("c#1", "")]));
        let registered = ["a", "b", "c", "d"].map(str::to_owned).into();
        let lines = summarize(&kept, &registered);
        assert!(lines[0].contains("c#1"));
        assert!(lines[1].ends_with("reached `d`"));
        assert!(lines[2].ends_with("2 of 4 job types"));
        assert_eq!(summarize(&kept, &BTreeSet::new()), lines[..1]);
    }

    #[test]
    fn a_job_without_an_effect_does_not_count_as_working() {
        let lines = summarize(
            &candidates(&[("a#request1", "x")]),
            &["a".to_owned()].into(),
        );
        assert!(lines[0].ends_with("changes nothing"));
        assert!(lines[1].ends_with("0 of 1 job type"));
    }

    #[test]
    fn the_calls_that_reach_the_most_new_code_are_chosen() {
        let reach =
            ["a", "a", "ab", "a", "c"].map(|lines| lines.chars().map(String::from).collect());
        assert_eq!(most_varied(&reach.each_ref(), 2), [2, 4].into());
        assert_eq!(most_varied(&reach.each_ref(), 3), [0, 2, 4].into());
    }

    #[test]
    fn a_dropped_failure_is_named_once_for_its_job() {
        let samples = [("a#1", "x"), ("a#2", ""), ("a#3", ""), ("b#1", "")];
        let lines = describe_partial_failures(&candidates(&samples));
        assert_eq!(lines.len(), 1);
        assert!(lines[0].contains("a#2"));
    }

    #[test]
    fn keeps_one_sample_for_each_set_of_effects() {
        assert_eq!(
            kept(&[("a#3", "x"), ("a#2", "xy"), ("a#1", "x"), ("b#1", "x")]),
            ["a#1", "a#2", "b#1"]
        );
    }

    #[test]
    fn a_request_covers_its_message() {
        assert_eq!(
            kept(&[("a#1", "x"), ("a#2", "z"), ("a#request1", "xy")]),
            ["a#request1", "a#2"]
        );
    }

    #[test]
    fn keeps_a_failure_only_if_the_job_has_nothing_else() {
        assert_eq!(
            kept(&[("a#1", ""), ("a#2", "x"), ("b#request1", ""), ("b#1", "")]),
            ["a#2", "b#1"]
        );
    }
}
