//! Tells whether the files that a cached result depends on have changed.
//!
//! The `containment` crate notes which files the processes use, and which functions they run. This crate
//! turns those notes into [`Inputs`], which a later run compares with its own checkout. The prepared
//! database and the saved results of an exploration are both valid only while their inputs are.
//!
//! | Module | Job |
//! |---|---|
//! | `used` | Finds the files behind the paths in the notes |
//! | `inputs` | Decides which part of each used file matters |
//! | `outline` | Splits a source file into its top level and its functions |
//! | `checkout` | Follows paths, and reads each file once |
//! | `cache` | Locks a directory of entries, and evicts the old ones |

mod cache;
mod checkout;
mod inputs;
mod outline;
mod used;

pub use cache::{CacheDirectory, MAX_AGE};
pub use checkout::{Checkout, is_ignored};
pub use inputs::{Change, Inputs};
pub use rehearsal_containment::{FileLog, FileNote, FileNotes, FileUse};

/// Returns 128 bits of the SHA-256 of `bytes`, in hexadecimal.
pub fn short_digest(bytes: impl AsRef<[u8]>) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, bytes.as_ref());
    rehearsal_core::text::hex(&digest.as_ref()[..16])
}
