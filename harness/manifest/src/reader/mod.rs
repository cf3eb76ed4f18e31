//! Helpers for reading a manifest: typed access to values, name lookup and error reporting.

pub(crate) mod context;
mod env;
pub(crate) mod placeholders;
pub(crate) mod query;
pub(crate) mod table;
pub(crate) mod tls;
pub(crate) mod value;
