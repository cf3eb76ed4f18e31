//! Finds the servers in which the system keeps state that no test compares.

use rehearsal_manifest::{Manifest, Provide, protocol};

use crate::model::coverage::{Coverage, Gap};
use crate::model::flow::{CallKind, Flow};

/// `coverage` must already say what is compared.
pub(crate) fn find(manifest: &Manifest, flows: &[Flow], coverage: &Coverage) -> Vec<Gap> {
    let calls = || flows.iter().flat_map(|flow| &flow.calls);
    let writes = || calls().filter(|call| call.kind != CallKind::Read);
    // No call shows which process has written a file.
    let has_files = coverage
        .effects
        .changed
        .iter()
        .any(|effect| effect.state.starts_with("scratch/"));
    let mut names = Vec::new();
    let mut services = Vec::new();
    for (name, dependency) in &manifest.dependencies {
        let is_compared = if let Provide::Process { process } = &dependency.provide {
            services.push(process);
            has_files || writes().any(|write| write.process == *process)
        } else {
            let mut stores = coverage.compared.values().flatten();
            protocol::is_built_in(dependency.protocol)
                || stores.any(|store| store.split(['/', ':']).next() == Some(name.as_str()))
        };
        if !is_compared && writes().any(|write| write.call.dependency == *name) {
            names.push(name.to_string());
        }
    }
    // Such a server has no proxy, so only the settings of the other processes show that they use it.
    for (role, process) in manifest
        .processes
        .iter()
        .filter(|(role, _)| !services.contains(role))
    {
        let others = manifest
            .processes
            .iter()
            .filter(|(other, _)| *other != role);
        let mut texts = others.flat_map(|(_, other)| {
            other
                .command
                .words
                .iter()
                .chain(other.command.environment.values())
        });
        let mut spellings = vec![format!("${{process.{role}.")];
        spellings.extend(process.fixed_port.map(|port| format!(":{port}")));
        let is_used = texts.any(|text| {
            spellings
                .iter()
                .any(|spelling| text.to_string().contains(spelling))
        });
        if is_used && !has_files && calls().all(|call| call.process != *role) {
            names.push(role.to_string());
        }
    }
    names.extend(manifest.network.allow.iter().map(ToString::to_string));
    names.into_iter().map(Gap::NotCompared).collect()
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
