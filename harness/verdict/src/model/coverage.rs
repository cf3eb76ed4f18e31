//! The facts that say how much a pass means: what was compared, what was left out and why, and
//! which faults were not tried.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use rehearsal_core::evidence::FileAccess;
use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_core::state::{StoreKind, describe_file_store, is_file_address};
use rehearsal_core::text::{plural, short_list};
use serde::{Deserialize, Serialize};

use crate::model::effects::Effects;
use crate::model::fault_kind::FaultKind;
use crate::model::jobs::JobCoverage;
use crate::model::reuse::Reuse;

/// What is not compared if the processes run in containers.
pub const CONTAINER_FILES: &str = "files in containers, outside `${scratch}`";

/// What the control runs show about leases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leases {
    /// The longest time for which a job has held one.
    pub longest_job: Option<Duration>,
    /// Whether a job has run for seconds under one whose length only the system knows.
    pub has_unknown_length: bool,
    /// Whether a job has outlasted its lease, which `explore.may_fail` accepts.
    pub has_overrun: bool,
}

/// What an exploration compared and what it left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// The names of the compared stores of each kind.
    pub compared: BTreeMap<StoreKind, Vec<String>>,
    /// What the fault-free runs change.
    pub effects: Effects,
    /// The values that differ between fault-free runs. Only their form and their references to each
    /// other are compared.
    pub generated: BTreeSet<String>,
    /// The times that are compared as an offset from the clock.
    pub times: BTreeSet<String>,
    /// The state that also changes while the system is idle or when it restarts.
    pub bookkeeping: BTreeSet<String>,
    /// The files that are also written while the system starts or is idle.
    pub bookkeeping_files: BTreeSet<String>,
    /// The bookkeeping of queue tables and queue libraries.
    pub queue_bookkeeping: BTreeSet<String>,
    /// The entries of `explore.ignore`.
    pub ignored: Vec<String>,
    /// Whether the system leaves Redis keys that expire, whose differences are only notes.
    pub has_expiring_keys: bool,
    /// The writes that have no crash point, because an idle process makes them too.
    pub idle_writes: BTreeSet<NormalizedCall>,
    /// The kinds of message that were not tested, because another kind causes the same calls.
    pub equivalent_kinds: Vec<String>,
    /// The number of tests at reads and at a library's calls that were planned and then left out.
    pub left_out: usize,
    /// The reasons why the coverage is incomplete.
    pub gaps: Vec<Gap>,
    /// Whether the processes ran in containers, whose own files are not compared.
    #[serde(default)]
    pub has_containers: bool,
    #[serde(default)]
    pub leases: Leases,
    /// The job types that ran, and those that did not.
    pub jobs: JobCoverage,
    /// The results that come from earlier runs.
    #[serde(default)]
    pub reuse: Reuse,
}

/// A process or a requested fault that an exploration could not test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Gap {
    /// The process made no call for the workload.
    NoCalls(RoleName),
    /// Only the processes that answer requests have made calls for the workload.
    NoWork,
    /// A message has caused a job that was still not due at the end of the fault-free runs.
    NotAwaited,
    /// The process consumed a message, but left nothing to compare.
    NoEffect(RoleName),
    /// The fault-free runs of an action end with a value that reports a failure.
    ErrorPath {
        action: Option<String>,
        /// The column and its value, as in "`feeds.error` = "timeout"".
        evidence: String,
    },
    /// The system writes to this server, or may do so, and nothing shows the result.
    NotCompared(String),
    /// Jobs change these files, which have no copy that could be compared.
    UncomparedFiles(BTreeSet<String>),
    /// The system has run without a file, because a write was refused or a sample could not be loaded. This
    /// has the whole message.
    MissingFile(String),
    /// The requests to this service used the URL that the submit command was given.
    SubmitUrl(DependencyName),
    /// Only one of the fault-free runs made these calls.
    Irregular(BTreeSet<NormalizedCall>),
    /// Only one of the fault-free runs made these writes, so neither shows the correct result.
    Unstable(BTreeSet<NormalizedCall>),
    /// The fault cannot be injected every time.
    NotRepeatable(FaultKind),
    /// The fault applies to none of the calls that were made.
    NotApplicable(FaultKind),
    /// No race was planned, because no calls conflict in a way that a hold could expose.
    NoConflict,
    /// All tests of the fault were among those that rarely show anything.
    LeftOut(FaultKind),
    /// The fault cannot be injected into any call of the process.
    Impossible {
        fault: FaultKind,
        process: RoleName,
        obstacle: Obstacle,
    },
    /// The harness cannot restart the dependency.
    NoRestart {
        dependency: DependencyName,
        reason: String,
    },
}

/// The reason for a [`Gap::Impossible`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Obstacle {
    /// Nothing shows that a second instance would get the same work.
    SingleInstance,
    /// The queue has no lease that the harness can end.
    NoLease,
    /// The manifest says `instances: 1`.
    Singleton,
}

impl Gap {
    /// Returns the fault whose missing tests this gap explains.
    pub fn fault(&self) -> Option<FaultKind> {
        match self {
            Self::NotRepeatable(fault)
            | Self::NotApplicable(fault)
            | Self::LeftOut(fault)
            | Self::Impossible { fault, .. } => Some(*fault),
            Self::NoConflict => Some(FaultKind::Race),
            Self::NoRestart { .. } => Some(FaultKind::Restart),
            _ => None,
        }
    }

    /// Returns whether this only says that a fault has no place in the system.
    pub fn is_absent_fault(&self) -> bool {
        matches!(
            self,
            Self::NotApplicable(_) | Self::NoConflict | Self::LeftOut(_)
        )
    }

    /// Returns whether tests that survive say too little with this gap.
    pub(crate) fn prevents_pass(&self) -> bool {
        matches!(
            self,
            Self::Unstable(_) | Self::NoWork | Self::UncomparedFiles(_)
        )
    }

    pub fn label(&self) -> &'static str {
        match self {
            Self::NoCalls(_) | Self::NoWork | Self::NoEffect(_) => "not observed",
            Self::ErrorPath { .. } => "error path",
            Self::Unstable(_) => "unstable",
            Self::NotCompared(_) | Self::UncomparedFiles(_) => "not compared",
            Self::MissingFile(_) => "files",
            _ => "not tried",
        }
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoCalls(role) => write!(
                f,
                "`{role}` made no call for the workload, so it was not tested"
            ),
            Self::NoWork => f.write_str(
                "no worker did anything for the messages; check that it gets them, or increase \
                 `limits.idle` and `limits.observe` if its work starts later",
            ),
            Self::NotAwaited => f.write_str(
                "a delayed job, which recurs or is due only \
                 after `limits.horizon` (or `limits.idle`, \
                 if time is not skipped)",
            ),
            Self::NoEffect(role) => write!(
                f,
                "`{role}` consumed a message but left no observable effect"
            ),
            Self::ErrorPath { action, evidence } => write!(
                f,
                "even without faults, {} ends with {evidence}, so its main work may be untested; \
                 check the replies of the stubs",
                action
                    .as_ref()
                    .map_or("the job".to_owned(), |name| format!("`{name}`")),
            ),
            Self::NotCompared(name) => write!(
                f,
                "what the system stores in `{name}`, so a lost or repeated write there cannot fail a test"
            ),
            Self::UncomparedFiles(paths) => write!(
                f,
                "jobs change {}, which this machine cannot compare, so a lost or repeated write would pass\n\
                 to compare such files, point the system to `${{scratch}}`, or turn views on \
                 (docs/concepts/files.md#without-views)\n\
                 if they do not matter, add this line to the manifest:\n  {}",
                short_list(paths),
                line_that_accepts(paths),
            ),
            Self::MissingFile(message) => f.write_str(message),
            Self::SubmitUrl(name) => write!(
                f,
                "faults at the requests to `{name}` that used the submit command's URL; if a \
                 process sends them, give `{name}` an `address`, and put that in the job"
            ),
            Self::Irregular(calls) => {
                let calls = short_list(quoted(calls));
                write!(f, "faults at {calls}, which only one fault-free run made")
            }
            Self::Unstable(calls) => {
                let calls = short_list(quoted(calls));
                write!(
                    f,
                    "the system is unstable even without faults: only one run made {calls}"
                )
            }
            Self::NotRepeatable(fault) => {
                write!(f, "`{fault}`: it cannot be combined with `--times every`")
            }
            Self::NotApplicable(fault @ FaultKind::PermanentError) => write!(
                f,
                "`{fault}`: no HTTP or mail call was made; by itself, \
                 `--fault {fault}` also fails inserts"
            ),
            Self::NotApplicable(fault) => write!(
                f,
                "`{fault}`: it applies to none of the calls that were made"
            ),
            Self::NoConflict => f.write_str(
                "`race`: no request or job makes two calls that conflict with those of another",
            ),
            Self::LeftOut(fault) => write!(
                f,
                "`{fault}`: it applies only to calls that are left out; `--thorough` tests them"
            ),
            Self::Impossible {
                fault,
                process,
                obstacle,
            } => write!(f, "`{fault}` for `{process}`: {obstacle}"),
            Self::NoRestart { dependency, reason } => {
                write!(f, "`restart` of `{dependency}`: {reason}")
            }
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SingleInstance => {
                "it has one instance and consumes no queue; set `consumes` or `instances: 2`"
            }
            Self::Singleton => "`instances: 1` rules out two of its jobs in different instances",
            Self::NoLease => {
                "its queue has no lease that the harness can end; `paused` waits for the lease"
            }
        })
    }
}

/// Returns the line of the manifest which says that `paths` need not be compared.
fn line_that_accepts(paths: &BTreeSet<String>) -> String {
    // A file in a subdirectory may have a generated name, so its directory stands for it.
    let places = paths.iter().map(|path| match path.rsplit_once('/') {
        Some((directory, _)) if directory.contains('/') => directory,
        _ => path,
    });
    let places = serde_json::Value::from_iter(places.collect::<BTreeSet<_>>());
    if paths.iter().all(|path| is_file_address(path)) {
        format!("explore: {{ ignore: {places} }}")
    } else {
        // No machine compares a file outside the project, the home directory and `/tmp`.
        format!("files: {{ allow: {places} }}")
    }
}

fn quoted(calls: &BTreeSet<NormalizedCall>) -> BTreeSet<String> {
    calls.iter().map(|call| format!("\"{call}\"")).collect()
}

impl Coverage {
    /// Returns whether every requested fault that applies to the system could be tried, and every
    /// process had an effect.
    pub fn is_complete(&self) -> bool {
        self.gaps.iter().all(Gap::is_absent_fault)
    }

    /// Adds a gap for each write that has not gone to a test's own files, unless it is known.
    pub(crate) fn add_file_access(&mut self, access: &FileAccess) {
        self.has_containers = access.has_containers;
        self.gaps.retain(|gap| !matches!(gap, Gap::MissingFile(_)));
        self.gaps.extend(
            [access.describe_refusals(), access.describe_unloaded()]
                .concat()
                .into_iter()
                .map(Gap::MissingFile),
        );
        for gap in access.shared.iter().cloned().map(Gap::NotCompared) {
            if !self.gaps.contains(&gap) {
                self.gaps.push(gap);
            }
        }
    }

    /// Returns each fact as a label and its text. Long lists are shortened unless `in_full`.
    pub fn facts(&self, in_full: bool) -> Vec<(&'static str, String)> {
        let list = |items: &mut dyn Iterator<Item = &String>| {
            if in_full {
                items.cloned().collect::<Vec<_>>().join(", ")
            } else {
                short_list(items)
            }
        };
        let compared = self.compared.iter().map(|(kind, names)| {
            let count = names.len();
            let places: Vec<_> = names.iter().map(|name| describe_file_store(name)).collect();
            let names = list(&mut names.iter());
            match kind {
                StoreKind::Table => format!("{} ({names})", plural(count, "table")),
                StoreKind::Schema => format!("{} ({names})", plural(count, "schema")),
                StoreKind::Queue => format!("{} ({names})", plural(count, "queue")),
                StoreKind::Keys => format!("all Redis keys ({names})"),
                StoreKind::Requests => format!("the requests to {names}"),
                StoreKind::Objects => format!("the objects in {names}"),
                StoreKind::Files => format!("changed files ({})", places.join(", ")),
            }
        });
        let expiring = self
            .has_expiring_keys
            .then_some("Redis keys that expire within 31 days");
        let mut facts = vec![
            ("compared", compared.collect::<Vec<_>>().join(", ")),
            ("compared with the clock", list(&mut self.times.iter())),
            (
                "masked (varies without faults)",
                list(&mut self.generated.iter()),
            ),
            (
                "ignored (changes without work)",
                list(&mut self.bookkeeping.iter()),
            ),
            (
                "ignored (also written at startup or while idle; see `explore.compare`)",
                list(&mut self.bookkeeping_files.iter()),
            ),
            (
                "ignored (queue bookkeeping)",
                list(&mut self.queue_bookkeeping.iter()),
            ),
            ("ignored (`explore.ignore`)", list(&mut self.ignored.iter())),
            (
                "only noted (caches and locks)",
                expiring.unwrap_or_default().to_owned(),
            ),
            (
                "no crash points (also written without work)",
                list(&mut quoted(&self.idle_writes).iter()),
            ),
            (
                "merged (same calls as another kind)",
                list(&mut self.equivalent_kinds.iter()),
            ),
        ];
        if self.left_out > 0 {
            let tests = plural(self.left_out, "test");
            facts.push(("left out", format!("{tests} at reads and at repeated calls of a library; `--thorough` tests every call")));
        }
        facts.extend(
            self.jobs
                .describe_untested()
                .into_iter()
                .map(|line| ("never ran", line)),
        );
        facts.extend(
            self.has_containers
                .then(|| ("not compared", CONTAINER_FILES.to_owned())),
        );
        facts.retain(|(_, text)| !text.is_empty());
        facts.extend(self.reuse.facts(in_full));
        facts.extend(self.gaps.iter().map(|gap| (gap.label(), gap.to_string())));
        facts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_accepts_all_files_that_cannot_be_compared() {
        let line = |paths: &[&str]| {
            line_that_accepts(&paths.iter().map(|&path| path.to_owned()).collect())
        };
        assert_eq!(
            line(&["./db.sqlite3", "./media/a1.jpg", "./media/b2.jpg"]),
            r#"explore: { ignore: ["./db.sqlite3","./media"] }"#
        );
        assert_eq!(
            line(&["/builds/out/a"]),
            r#"files: { allow: ["/builds/out"] }"#
        );
    }
}
