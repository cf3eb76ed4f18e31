//! Parses YAML into a tree in which every value has its source span.

pub(crate) mod node;
pub(crate) mod source;
