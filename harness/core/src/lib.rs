//! Basic types and text utilities for the other crates of the harness: IDs, SQL tokens, normalized
//! calls, secret masking, escaping, the versions of stored files and private directories. This crate
//! depends on no other harness crate.

#[cfg(not(unix))]
compile_error!(
    "rehearsal does not build on Windows; use WSL 2 or the container image, as described in \
     docs/installation.md"
);

pub mod call;
pub mod catalog;
pub mod driver;
pub mod duration;
pub mod endpoint;
pub mod env_file;
pub mod escape;
pub mod evidence;
pub mod excerpt;
pub mod footprint;
pub mod format;
pub mod ids;
pub mod index;
pub mod iter;
mod members;
pub mod message_filter;
pub mod normalized;
pub mod path_tokens;
pub mod private_dir;
pub mod redact;
pub mod rows;
pub mod run_directory;
pub mod secret;
pub mod settings;
pub mod sql;
pub mod stack_trace;
pub mod state;
pub mod text;
pub mod timestamps;
pub mod url;
pub mod warning;
