//! The language server of `rehearse lsp`. It shows the errors of `rehearse check` in an editor, and
//! offers completion, hover text and quick fixes in feature files.
//!
//! `server` speaks the protocol and keeps the open files. `feature` answers questions about one
//! feature file, in byte offsets. `position` converts those to the protocol's lines and columns.

mod feature;
mod position;
mod server;

pub use server::serve;
