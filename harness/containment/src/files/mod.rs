//! Keeps the processes of a rehearsal from changing the files of this machine.
//!
//! A *place* is a directory that applications write to, such as the project. A [`View`] is a mount
//! namespace in which each place is an overlay, and every other mount is read-only. Landlock refuses
//! the writes outside the places too, and those inside if the machine has no views.
//!
//! ```text
//! a view:   upper layer   what this rehearsal has written; removed at its end
//!           base layer    what `prepare` has written, and the caches of compilers
//!           the place     never changed
//! ```
//!
//! The kernel does not say which writes it has refused. The supervisor therefore looks at each write
//! first, and notes what will become of it. See `linux/writes.rs`.

mod caches;
mod confinement;
#[cfg_attr(not(target_os = "linux"), path = "unsupported.rs")]
mod kernel;
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
mod tree;
mod view;
mod zones;

pub(crate) use self::caches::is_optional;
pub use self::caches::is_tool_cache;
pub use self::confinement::{Confinement, Refusal, RefusalCause, Sharing};
pub use self::kernel::has_landlock;
pub(crate) use self::tree::mirror;
pub use self::tree::{Change, Tree};
pub use self::view::{Layers, View, Views};
pub(crate) use self::zones::Zone;
