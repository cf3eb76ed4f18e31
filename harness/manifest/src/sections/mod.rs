//! One module for each section of the manifest. Each module defines the section's types and keys,
//! and a function that reads them.

pub(crate) mod attempts;
pub(crate) mod background;
pub(crate) mod command;
pub(crate) mod consumption;
pub(crate) mod container;
pub(crate) mod dependencies;
pub(crate) mod explore;
pub(crate) mod files;
pub(crate) mod findings;
pub(crate) mod limits;
pub(crate) mod messages;
pub(crate) mod mutants;
pub(crate) mod network;
pub(crate) mod operator;
pub(crate) mod pattern;
pub(crate) mod processes;
pub(crate) mod rollout;
pub(crate) mod secrets;
pub(crate) mod selector;
pub(crate) mod settings;
pub(crate) mod stages;
pub(crate) mod subscribers;
pub(crate) mod totals;
