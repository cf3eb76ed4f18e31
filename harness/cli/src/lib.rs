//! The `rehearse` command: argument parsing, `explore`, `mutate`, `record` and `init`.

pub mod accepted;
pub mod cli;
pub mod explore;
pub mod init;
pub mod mutate;
pub mod record;
pub mod shards;
