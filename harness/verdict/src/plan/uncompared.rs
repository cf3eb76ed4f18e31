//! Finds the servers and files in which the system keeps state that no test compares. A bug in that state would
//! pass unseen, so each of them is a gap in the coverage.
//!
//! A server that runs as a process of the manifest is not a gap if it passes its data on to something
//! that is compared: a dependency or a file.

use std::collections::BTreeSet;

use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_core::state::is_file_address;
use rehearsal_manifest::{Manifest, Provide, protocol};

use crate::compare::Filter;
use crate::model::coverage::{Coverage, Gap};
use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::recording::control::FaultFree;

/// Returns the dependencies that are written but not compared, the servers without a proxy, and the
/// addresses of `network.allow`. `coverage` must already say what is compared.
pub(crate) fn find(manifest: &Manifest, flows: &[Flow], coverage: &Coverage) -> Vec<Gap> {
    let system = System {
        manifest,
        coverage,
        calls: flows.iter().flat_map(|flow| &flow.calls).collect(),
    };
    let dependencies = manifest
        .dependencies
        .keys()
        .filter(|name| system.is_written(name) && !system.is_compared(name))
        .map(ToString::to_string);
    let servers = manifest
        .processes
        .keys()
        .filter(|role| system.is_opaque_server(role))
        .map(ToString::to_string);
    let allowed = manifest.network.allow.iter().map(ToString::to_string);
    let names = dependencies.chain(servers).chain(allowed);
    names.map(Gap::NotCompared).collect()
}

/// Returns the real files that the fault-free runs have changed, unless the manifest ignores them.
pub(crate) fn find_files<'a>(
    runs: impl Iterator<Item = &'a FaultFree>,
    filter: &Filter,
) -> Option<Gap> {
    let paths = runs.flat_map(|run| &run.file_access.uncompared);
    let paths: BTreeSet<String> = paths
        .filter(|path| !filter.ignores(path))
        .cloned()
        .collect();
    (!paths.is_empty()).then_some(Gap::UncomparedFiles(paths))
}

/// The system, as its fault-free runs have shown it.
struct System<'a> {
    manifest: &'a Manifest,
    coverage: &'a Coverage,
    calls: Vec<&'a FlowCall>,
}

impl System<'_> {
    fn writes(&self) -> impl Iterator<Item = &&FlowCall> {
        self.calls.iter().filter(|call| call.kind != CallKind::Read)
    }

    fn is_written(&self, name: &DependencyName) -> bool {
        self.writes().any(|write| write.call.dependency == *name)
    }

    /// No call shows which process has written a file, so a changed file counts for every server.
    fn has_changed_files(&self) -> bool {
        let mut changed = self.coverage.effects.changed.iter();
        changed.any(|effect| is_file_address(&effect.state))
    }

    fn is_compared(&self, name: &DependencyName) -> bool {
        let dependency = &self.manifest.dependencies[name];
        if let Provide::Process { process } = &dependency.provide {
            return self.has_changed_files()
                || self.writes().any(|write| write.process == *process);
        }
        // Each built-in protocol can read its state. Another one shows that by a store, whose name
        // starts with that of its dependency.
        let mut stores = self.coverage.compared.values().flatten();
        protocol::is_built_in(dependency.protocol)
            || stores.any(|store| store.split(['/', ':']).next() == Some(name.as_str()))
    }

    /// Returns whether `role` is a server without a proxy that keeps its data to itself. A process that
    /// makes calls of its own is part of the application.
    fn is_opaque_server(&self, role: &RoleName) -> bool {
        let has_proxy = self.manifest.dependencies.values().any(|dependency| {
            matches!(&dependency.provide, Provide::Process { process } if process == role)
        });
        let makes_calls = self.calls.iter().any(|call| call.process == *role);
        !has_proxy && !makes_calls && !self.has_changed_files() && self.has_clients(role)
    }

    /// Returns whether the settings of another process have the address of `role`, as in
    /// `${process.kafka.address}` or `localhost:9092`. Without a proxy, nothing else shows its use.
    fn has_clients(&self, role: &RoleName) -> bool {
        let processes = &self.manifest.processes;
        let mut spellings = vec![format!("${{process.{role}.")];
        spellings.extend(processes[role].fixed_port.map(|port| format!(":{port}")));
        processes
            .iter()
            .filter(|(other, _)| *other != role)
            .map(|(_, other)| &other.command)
            .flat_map(|command| command.words.iter().chain(command.environment.values()))
            .map(ToString::to_string)
            .any(|setting| spellings.iter().any(|spelling| setting.contains(spelling)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::flow;

    /// Each call is its process, its dependency and its kind.
    fn gaps(calls: &[(&str, &str, CallKind)]) -> Vec<Gap> {
        let text = "{ version: 1, name: s, network: { allow: ['search:9200'] },
            dependencies: { files: { protocol: http, provide: process, process: moto } },
            processes: { moto: { command: sh, listens: true }, kafka: { command: sh, listens: 9092 },
              worker: { command: [sh, 'kafka:9092', '${files.url}'] } },
            messages: { submit: { command: sh } } }";
        let manifest = Manifest::parse("rehearsal.yaml".as_ref(), text).unwrap();
        let mut flow = flow(&vec!["insert"; calls.len()].join(", "));
        for (call, (process, dependency, kind)) in flow.calls.iter_mut().zip(calls) {
            call.process = (*process).into();
            call.call.dependency = (*dependency).into();
            call.kind = *kind;
        }
        find(&manifest, &[flow], &Coverage::default())
    }

    #[test]
    fn a_server_is_a_gap_unless_it_passes_its_writes_on() {
        let named = |names: &[&str]| -> Vec<Gap> {
            names
                .iter()
                .map(|name| Gap::NotCompared((*name).to_owned()))
                .collect()
        };
        let upload = ("worker", "files", CallKind::IdempotentRequest);
        assert_eq!(gaps(&[upload]), named(&["files", "kafka", "search:9200"]));
        assert_eq!(
            gaps(&[upload, ("moto", "database", CallKind::Write)]),
            named(&["kafka", "search:9200"])
        );
        assert_eq!(
            gaps(&[
                ("worker", "files", CallKind::Read),
                ("kafka", "database", CallKind::Read)
            ]),
            named(&["search:9200"])
        );
    }
}
