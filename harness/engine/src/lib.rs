//! Runs one rehearsal against one fresh deployment: starts processes behind proxies, correlates
//! calls with messages, injects faults, and waits until the system is idle.

pub mod encryption;
mod external_record;
pub mod fault;
pub mod protocols;
pub mod rehearsal;
pub mod servers;
pub mod stage;
