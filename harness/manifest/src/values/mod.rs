//! The types of manifest values, and their parsers. This module does not depend on YAML or on any
//! manifest section.

pub(crate) mod command_line;
pub(crate) mod json_path;
pub(crate) mod key_pattern;
pub(crate) mod noun;
pub(crate) mod pipeline;
pub(crate) mod route;
pub(crate) mod selector;
pub(crate) mod template;
