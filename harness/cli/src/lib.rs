//! Implements the `rehearse` command, including argument parsing and the `explore`,
//! `record` and `init` subcommands.

pub mod cli;
pub mod init;
pub mod record;
