//! Looks up the [`ProtocolRuntime`] that implements a protocol named in the manifest.

use std::sync::{PoisonError, RwLock};

use rehearsal_manifest::protocol;
use rehearsal_manifest::protocol::{DuplicateProtocol, Protocol};
use rehearsal_proxy::dependency::ProtocolRuntime;

const BUILT_IN: &[&dyn ProtocolRuntime] = &[
    &rehearsal_postgres::runtime::Runtime,
    &rehearsal_sqs::runtime::Runtime,
    &rehearsal_proxy::runtime::Runtime,
    &rehearsal_redis::runtime::Runtime,
    &rehearsal_amqp::runtime::Runtime,
    &rehearsal_proxy::smtp::Runtime,
];

static REGISTERED: RwLock<Vec<&dyn ProtocolRuntime>> = RwLock::new(Vec::new());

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

/// Returns the runtime of a built-in or registered protocol.
pub(crate) fn runtime(protocol: &'static dyn Protocol) -> &'static dyn ProtocolRuntime {
    let registered = REGISTERED.read().unwrap_or_else(PoisonError::into_inner);
    let mut all = BUILT_IN.iter().chain(registered.iter());
    *all.find(|runtime| runtime.protocol() == protocol)
        .expect("a protocol is registered together with its runtime")
}
