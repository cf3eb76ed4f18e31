//! The facts that say how much a pass means: what was compared, what was left out and why, and
//! which faults were not tried.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::call::ReplyKind;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::state::StoreKind;
use rehearsal_core::text::{plural, short_list};
use serde::{Deserialize, Serialize};

use super::baseline::{Baseline, Workload};
use super::deployment::Context;
use super::fault_kind::FaultKind;
use super::trace::Trace;

/// What an exploration compared and what it left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// The names of the compared stores of each kind.
    pub compared: BTreeMap<StoreKind, Vec<String>>,
    /// The values that differ between fault-free runs. Only their form and their references to each
    /// other are compared.
    pub generated: BTreeSet<String>,
    /// The times that are compared as an offset from the clock.
    pub times: BTreeSet<String>,
    /// The state that also changes while the system is idle or when it restarts.
    pub bookkeeping: BTreeSet<String>,
    /// The bookkeeping of queue tables and queue libraries.
    pub queue_bookkeeping: BTreeSet<String>,
    /// The entries of `explore.ignore`.
    pub ignored: Vec<String>,
    /// Whether the system leaves Redis keys that expire, whose differences are only notes.
    pub has_expiring_keys: bool,
    /// The processes whose work left nothing to compare, each with the reason.
    pub unobserved: Vec<String>,
    /// The writes that have no crash point, because an idle process makes them too.
    #[serde(default)]
    pub idle_writes: BTreeSet<String>,
    /// The requested faults that were not injected, each with the reason.
    pub not_tried: Vec<String>,
}

impl Coverage {
    /// Records what `baseline` compares. Call this again after the tests, because a test can cause
    /// further control runs.
    pub(super) fn record_comparison(&mut self, context: &Context, baseline: &Baseline) {
        self.compared.clear();
        let workloads = || baseline.workloads.values();
        for store in workloads().take(1).flat_map(|it| &it.runs[0].state.stores) {
            if !baseline.filter.ignores(&store.name) {
                let names = self.compared.entry(store.kind).or_default();
                names.push(store.name.clone());
            }
        }
        for expected in workloads().flat_map(Workload::expected) {
            let [generated, times] = expected.masked();
            self.generated.extend(generated);
            self.times.extend(times);
            self.has_expiring_keys |= expected.has_expiring_keys();
        }
        self.bookkeeping = baseline.filter.bookkeeping();
        self.bookkeeping.retain(|it| !baseline.filter.ignores(it));
        self.queue_bookkeeping
            .clone_from(&baseline.queue_bookkeeping);
        self.ignored.clone_from(&context.manifest().explore.ignore);
    }

    /// Records the processes that did no visible work in `trace`, and the irregular calls.
    pub(super) fn record_trace(
        &mut self,
        context: &Context,
        baseline: &Baseline,
        trace: &Trace,
        has_files: bool,
    ) {
        let is_data_store = |dependency: &DependencyName| {
            let mut expected = baseline.workloads.values().flat_map(Workload::expected);
            context.manifest().protocol_of(dependency).is_database()
                || expected.any(|it| it.has_keys_in(dependency.as_str()))
        };
        let processes = context.manifest().processes.iter();
        let processes =
            processes.filter(|(role, it)| it.instances > 0 && context.request.selects(role));
        for (role, process) in processes {
            let own = || trace.steps.iter().filter(|it| it.point.process == *role);
            let after = |kind| own().filter(move |it| it.point.reply == Some(kind));
            // One call receives the message and one deletes it. Either can also write data.
            let has_effect = has_files
                || after(ReplyKind::Data).any(|step| step.is_durable)
                || after(ReplyKind::Empty).any(|step| step.is_durable)
                || after(ReplyKind::Messages).count() > 2
                || after(ReplyKind::Messages)
                    .any(|step| is_data_store(&step.point.call.dependency));
            if own().next().is_none() && (!process.listens || !process.consumes.is_empty()) {
                let text = format!("`{role}` made no call for the workload, so it was not tested");
                self.unobserved.push(text);
            } else if !process.consumes.is_empty() && !has_effect {
                let text = format!("`{role}` consumed a message but left no observable effect");
                self.unobserved.push(text);
            }
        }
        if !context.request.idle_points {
            let writes = trace.idle_writes.iter();
            let routine = context.routine.borrow();
            let only_kills = context.request.fault_kinds == [FaultKind::Kill];
            let writes = writes.filter(|(role, call)| {
                context.request.selects(role) && !(only_kills && routine.is_idle_lock(role, call))
            });
            self.idle_writes = writes.map(|(_, call)| format!("\"{call}\"")).collect();
        }
        // In containers, a URL in a job leads the worker to the proxy of the submit command.
        let manifest = context.manifest();
        let points = trace.steps.iter().map(|step| &step.point);
        let services: BTreeSet<&DependencyName> = points
            .filter(|point| !manifest.processes.contains_key(&point.process))
            .map(|point| &point.call.dependency)
            .filter(|name| {
                manifest
                    .dependencies
                    .get(*name)
                    .is_some_and(|it| it.protocol.is_service())
                    && !context.environment.has_stable_address(name)
            })
            .collect();
        self.not_tried.extend(services.iter().map(|name| format!(
            "faults at the requests to `{name}` that used the submit command's URL; if a process \
             sends them, use `--driver processes`"
        )));
        let irregular = trace.irregular.iter();
        let irregular = irregular.filter(|point| context.request.selects(&point.process));
        let calls: BTreeSet<String> = irregular.map(|it| format!("\"{}\"", it.call)).collect();
        if !calls.is_empty() {
            self.not_tried.push(format!(
                "faults at {}, which only one fault-free run made",
                short_list(calls)
            ));
        }
    }

    /// Returns whether every requested fault could be tried, and every process had an effect.
    pub fn is_complete(&self) -> bool {
        self.unobserved.is_empty() && self.not_tried.is_empty()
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
            let (count, names) = (names.len(), list(&mut names.iter()));
            match kind {
                StoreKind::Table => format!("{} ({names})", plural(count, "table")),
                StoreKind::Schema => format!("{} ({names})", plural(count, "schema")),
                StoreKind::Queue => format!("{} ({names})", plural(count, "queue")),
                StoreKind::Keys => format!("all Redis keys ({names})"),
                StoreKind::Requests => format!("the requests to {names}"),
                StoreKind::Files => format!("the files in {names}"),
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
                list(&mut self.idle_writes.iter()),
            ),
        ];
        facts.retain(|(_, text)| !text.is_empty());
        facts.extend(
            self.unobserved
                .iter()
                .map(|it| ("not observed", it.clone())),
        );
        facts.extend(self.not_tried.iter().map(|it| ("not tried", it.clone())));
        facts
    }
}
