//! The `rehearse` command: argument parsing, `explore`, `prove`, `record` and `init`.

pub mod accepted;
pub mod cli;
pub mod explore;
pub mod init;
pub mod prove;
pub mod record;
pub mod shards;
