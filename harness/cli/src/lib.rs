//! Implements the `rehearse` command, including argument parsing and the `explore`, `mutate`,
//! `record` and `init` subcommands.

pub mod cli;
pub mod init;
pub mod mutate;
pub mod record;
