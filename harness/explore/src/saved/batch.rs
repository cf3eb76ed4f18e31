//! What saved results depend on, and whether that has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use rehearsal_inputs::{Checkout, Inputs, MAX_AGE};
use rehearsal_verdict::model::reuse::{Kind, Reuse};
use serde::{Deserialize, Serialize};

use crate::system::file_logs::Subject;

/// See [`Workload::message`].
pub(super) type Messages = BTreeMap<Kind, Option<String>>;

/// What the results of one run depend on.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Batch {
    /// The name of the run's directory.
    pub(super) run: String,
    pub(super) recorded: SystemTime,
    /// A digest for each of `Environment::circumstances`, and for the harness itself.
    pub(super) circumstances: BTreeMap<String, String>,
    pub(super) prepare: Inputs,
    /// The inputs of a system without work.
    pub(super) startup: Inputs,
    /// A subject can have several, whose files add up.
    pub(super) workloads: Vec<Workload>,
}

impl Batch {
    /// Returns all files that this batch's results for `kind` depend on.
    pub(crate) fn inputs_of(&self, kind: &Kind) -> Vec<&Inputs> {
        let is_own = |workload: &&Workload| {
            workload.subject.kind == *kind && workload.subject.against.is_none()
        };
        let own = self.workloads.iter().filter(is_own);
        let mut inputs: Vec<_> = own.map(|workload| &workload.files).collect();
        if !inputs.is_empty() {
            inputs.extend([&self.prepare, &self.startup]);
        }
        inputs
    }
}

/// What the results for one kind of message depend on, or those for a race of two kinds.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Workload {
    pub(super) subject: Subject,
    /// A digest of the sample or the content that the harness submits.
    pub(super) message: Option<String>,
    pub(super) files: Inputs,
    /// Whether each test of the kind has a verdict.
    pub(super) is_complete: bool,
}

/// Compares saved batches with the present.
pub(super) struct Comparison<'a> {
    pub(super) messages: &'a Messages,
    pub(super) circumstances: &'a BTreeMap<String, String>,
    pub(super) now: SystemTime,
    pub(super) checkout: Checkout,
}

impl Comparison<'_> {
    /// `batches` start with the newest. A kind runs again if it has a changed input in any of them.
    pub(super) fn choose(&mut self, batches: &[Batch], kinds: &BTreeSet<Kind>) -> Reuse {
        let mut reuse = Reuse::default();
        let mut races = Vec::new();
        let mut unsaved = kinds.clone();
        for batch in batches {
            let shared = self.find_shared_change(batch);
            for workload in &batch.workloads {
                let kind = &workload.subject.kind;
                if workload.subject.against.is_some() {
                    races.push((workload, shared.clone()));
                    continue;
                }
                if unsaved.remove(kind) {
                    let valid = if workload.is_complete {
                        &mut reuse.kinds
                    } else {
                        &mut reuse.resumed
                    };
                    valid.insert(kind.clone());
                }
                if (reuse.kinds.contains(kind) || reuse.resumed.contains(kind))
                    && let Some(cause) = shared.clone().or_else(|| self.find_change(workload))
                {
                    reuse.rerun(kind, cause);
                }
            }
        }
        // A race can reach code that neither kind runs alone.
        for (race, shared) in races {
            if race.subject.is_among(&reuse.valid_kinds())
                && let Some(cause) = shared.or_else(|| self.find_change(race))
            {
                reuse.rerun(&race.subject.kind, cause);
            }
        }
        for kind in unsaved {
            reuse.rerun(&kind, "they have no saved results".to_owned());
        }
        reuse.changed = kinds - &reuse.valid_kinds();
        reuse
    }

    /// Describes a change that makes all results of `batch` stale.
    fn find_shared_change(&mut self, batch: &Batch) -> Option<String> {
        let [old, new] = [&batch.circumstances, self.circumstances];
        let mut names = old.keys().chain(new.keys());
        if let Some(name) = names.find(|name| old.get(*name) != new.get(*name)) {
            return Some(format!("{name} has changed"));
        }
        let age = self.now.duration_since(batch.recorded);
        if age.is_ok_and(|age| age > MAX_AGE) {
            return Some("the saved results are over a week old".to_owned());
        }
        let mut inputs = [&batch.startup, &batch.prepare].into_iter();
        inputs.find_map(|inputs| self.find_changed_file(inputs))
    }

    fn find_change(&mut self, workload: &Workload) -> Option<String> {
        let message = self.messages.get(&workload.subject.kind);
        if message.and_then(Option::as_ref) != workload.message.as_ref() {
            return Some("the submitted sample or content has changed".to_owned());
        }
        self.find_changed_file(&workload.files)
    }

    fn find_changed_file(&mut self, inputs: &Inputs) -> Option<String> {
        let change = inputs.find_change(&mut self.checkout);
        change.map(|change| change.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use rehearsal_inputs::{FileNote, FileUse};

    use super::*;

    /// Saves a batch, lets `change` edit it and the project, and returns the lines about the reuse.
    fn choose(change: impl FnOnce(&mut Batch, &Path)) -> Vec<String> {
        let project = tempfile::tempdir().unwrap();
        let mut checkout = Checkout::new(project.path()).unwrap();
        let root = checkout.root().to_owned();
        let mut inputs = |name: &str| {
            let notes = [(root.join(name), FileNote::new(FileUse::Read))].into();
            Inputs::new(&notes, "the-run-id", &mut checkout).unwrap()
        };
        let subjects = [("pay", None), ("ship", None), ("ship", Some("pay"))];
        let workloads = subjects.map(|(kind, against)| Workload {
            subject: Subject {
                kind: Some(kind.to_owned()),
                against: against.map(str::to_owned),
            },
            message: None,
            files: inputs(against.map_or(kind, |_| "race")),
            is_complete: true,
        });
        let mut batch = Batch {
            run: String::new(),
            recorded: SystemTime::UNIX_EPOCH + MAX_AGE,
            circumstances: BTreeMap::new(),
            prepare: inputs("schema"),
            startup: inputs("settings"),
            workloads: workloads.into(),
        };
        change(&mut batch, &root);
        let mut comparison = Comparison {
            messages: &Messages::new(),
            circumstances: &BTreeMap::new(),
            now: SystemTime::UNIX_EPOCH + MAX_AGE * 3 / 2,
            checkout: Checkout::new(&root).unwrap(),
        };
        let kinds = ["pay", "ship"].map(|kind| Some(kind.to_owned())).into();
        let facts = comparison.choose(&[batch], &kinds).facts(true).into_iter();
        let reruns = facts.filter(|(label, _)| *label == "run again");
        reruns.map(|(_, text)| text).collect()
    }

    #[test]
    fn a_file_reruns_the_kinds_that_depend_on_it() {
        for (file, expected) in [
            ("README", None),
            ("pay", Some("the tests of `pay`, because pay is new")),
            ("race", Some("the tests of `ship`, because race is new")),
            ("schema", Some("all tests, because schema is new")),
            ("settings", Some("all tests, because settings is new")),
        ] {
            let reruns = choose(|_, root| fs::write(root.join(file), "").unwrap());
            assert_eq!(reruns, Vec::from_iter(expected));
        }
    }

    #[test]
    fn an_unfinished_kind_runs_again_only_if_an_input_of_any_of_its_tests_has_changed() {
        assert!(choose(|batch, _| batch.workloads[0].is_complete = false).is_empty());
        let reruns = choose(|batch, root| {
            batch.workloads[0].is_complete = false;
            batch.workloads[2].subject = batch.workloads[0].subject.clone();
            fs::write(root.join("race"), "").unwrap();
        });
        assert_eq!(reruns, ["the tests of `pay`, because race is new"]);
    }

    #[test]
    fn a_result_is_stale_for_reasons_other_than_files() {
        assert_eq!(
            choose(|batch, _| batch.recorded = SystemTime::UNIX_EPOCH),
            ["all tests, because the saved results are over a week old"]
        );
        assert_eq!(
            choose(|batch, _| drop(batch.circumstances.insert("TZ".to_owned(), String::new()))),
            ["all tests, because TZ has changed"]
        );
        assert_eq!(
            choose(|batch, _| batch.workloads[0].message = Some(String::new())),
            ["the tests of `pay`, because the submitted sample or content has changed"]
        );
        assert_eq!(
            choose(|batch, _| drop(batch.workloads.remove(0))),
            ["the tests of `pay`, because they have no saved results"]
        );
    }
}
