//! `settings`: named values that a scenario may set.

/// A value that a scenario may set: `Given the attempt limit is 5`.
#[derive(Clone, Debug)]
pub struct Setting {
    /// What holds unless a scenario says otherwise.
    pub default: String,
    /// What it means, for `rehearse steps`.
    pub doc: Option<String>,
}
