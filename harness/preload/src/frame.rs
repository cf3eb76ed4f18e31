//! The form in which all languages report their stacks.

/// One function call of a stack.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Frame {
    /// The path as the runtime knows it. For Java it is the package's path and the file's name.
    pub file: String,
    /// The line, counted from 1. It is 0 if it is unknown, or if an origin's frame has moved on.
    pub line: u32,
    pub function: String,
}
