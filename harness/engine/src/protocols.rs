//! Looks up the [`ProtocolRuntime`] that implements a protocol named in the manifest.
//!
//! A manifest can name every built-in protocol, but a runtime is compiled only if the Cargo feature
//! with the protocol's name is on. HTTP has no feature, because stubs and checkpoints need it.

use std::sync::{PoisonError, RwLock};

use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::protocol::{DuplicateProtocol, Protocol};
use rehearsal_manifest::{Manifest, protocol};
use rehearsal_proxy::dependency::ProtocolRuntime;

const BUILT_IN: &[&dyn ProtocolRuntime] = &[
    #[cfg(feature = "postgres")]
    &rehearsal_postgres::runtime::Runtime,
    #[cfg(feature = "sqs")]
    &rehearsal_sqs::runtime::Runtime,
    &rehearsal_proxy::runtime::Runtime,
    #[cfg(feature = "redis")]
    &rehearsal_redis::runtime::Runtime,
    #[cfg(feature = "amqp")]
    &rehearsal_amqp::runtime::Runtime,
    #[cfg(feature = "smtp")]
    &rehearsal_proxy::smtp::Runtime,
    #[cfg(feature = "mysql")]
    &rehearsal_mysql::Runtime,
    #[cfg(feature = "s3")]
    &rehearsal_s3::Runtime,
    #[cfg(feature = "kafka")]
    &rehearsal_kafka::Runtime,
];

static REGISTERED: RwLock<Vec<&dyn ProtocolRuntime>> = RwLock::new(Vec::new());

/// A manifest uses protocols that were left out of this build.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", describe_disabled(.0))]
pub struct DisabledProtocols(Vec<(DependencyName, &'static str)>);

fn describe_disabled(uses: &[(DependencyName, &str)]) -> String {
    let lines = uses.iter().map(|(dependency, protocol)| {
        format!(
            "dependency `{dependency}` uses the protocol `{protocol}`, which is not in this build; \
             add \"{protocol}\" to the `features` of `rehearsal` in Cargo.toml"
        )
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Registers a protocol for the whole process. Call this function before you read a manifest.
///
/// # Errors
/// Fails if a protocol with the same name is already registered.
pub fn register(runtime: &'static dyn ProtocolRuntime) -> Result<(), DuplicateProtocol> {
    let mut registered = REGISTERED.write().unwrap_or_else(PoisonError::into_inner);
    protocol::register(runtime.protocol())?;
    registered.push(runtime);
    Ok(())
}

/// Checks that this build has a runtime for every dependency in `manifest`.
pub(crate) fn check_enabled(manifest: &Manifest) -> Result<(), DisabledProtocols> {
    check_against(manifest, BUILT_IN)
}

fn check_against(
    manifest: &Manifest,
    built_in: &[&'static dyn ProtocolRuntime],
) -> Result<(), DisabledProtocols> {
    let disabled: Vec<_> = manifest
        .dependencies
        .iter()
        .filter(|(_, dependency)| find(dependency.protocol, built_in).is_none())
        .map(|(name, dependency)| (name.clone(), dependency.protocol.key()))
        .collect();
    if disabled.is_empty() {
        Ok(())
    } else {
        Err(DisabledProtocols(disabled))
    }
}

/// Returns the runtime of a protocol in a manifest that has passed [`check_enabled`].
pub(crate) fn runtime(protocol: &'static dyn Protocol) -> &'static dyn ProtocolRuntime {
    find(protocol, BUILT_IN).expect("`Environment::open` rejects a protocol without a runtime")
}

fn find(
    protocol: &'static dyn Protocol,
    built_in: &[&'static dyn ProtocolRuntime],
) -> Option<&'static dyn ProtocolRuntime> {
    let registered = REGISTERED.read().unwrap_or_else(PoisonError::into_inner);
    let mut all = built_in.iter().chain(registered.iter()).copied();
    all.find(|runtime| runtime.protocol() == protocol)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn manifest() -> Manifest {
        let text = "\
version: 1
name: shop
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { jobs: {} } }
  mail: { protocol: smtp, provide: stub }
processes:
  worker:
    command: worker
    environment: { DB: '${database.url}', QUEUE: '${queue.jobs.url}', MAIL: '${mail.port}' }
messages:
  submit: { queue: queue/jobs, body: { id: '${message.key}' } }
";
        Manifest::parse(Path::new("rehearsal.yaml"), text)
            .unwrap_or_else(|error| panic!("{}", error.to_plain_text()))
    }

    #[test]
    fn accepts_protocols_that_are_in_the_build() {
        assert_eq!(check_enabled(&manifest()), Ok(()));
    }

    #[test]
    fn names_the_feature_of_every_protocol_that_was_left_out() {
        let only_postgres: &[&dyn ProtocolRuntime] = &[&rehearsal_postgres::runtime::Runtime];
        let error = check_against(&manifest(), only_postgres).unwrap_err();
        insta::assert_snapshot!(error, @r#"
        dependency `queue` uses the protocol `sqs`, which is not in this build; add "sqs" to the `features` of `rehearsal` in Cargo.toml
        dependency `mail` uses the protocol `smtp`, which is not in this build; add "smtp" to the `features` of `rehearsal` in Cargo.toml
        "#);
    }

    #[test]
    fn every_optional_protocol_has_a_feature_of_the_same_name() {
        let library = include_str!("../../rehearsal/Cargo.toml");
        for runtime in BUILT_IN {
            let name = runtime.protocol().key();
            let feature = format!("\n{name} = [\"rehearsal-engine/{name}\"");
            assert!(name == "http" || library.contains(&feature), "{name}");
        }
    }
}
