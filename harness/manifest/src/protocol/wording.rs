//! How messages and suggestions speak of a protocol.

/// See the module.
#[derive(Clone, Copy, Debug)]
pub struct Wording {
    /// `PostgreSQL`.
    pub title: &'static str,
    /// One of its calls: `a statement`.
    pub call: &'static str,
    /// What people call such a dependency, in lower case: `database`, `db`.
    pub nicknames: &'static [&'static str],
    /// A passing failure of one call, with which exploring refuses calls.
    pub passing_error: &'static str,
    /// The error of a dependency that is not well, as a suggested step writes it.
    pub outage_error: &'static str,
    /// The call by which a consumer says that a message is done, as a suggested step writes it.
    pub deletion: Option<&'static str>,
}
