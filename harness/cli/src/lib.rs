//! Implements the `rehearse` command: it parses the arguments, calls the libraries and prints.

pub mod cli;
