//! The value of `--keep`.

use std::str::FromStr;

/// Determines which files are kept for a scenario that passed. A scenario that did not pass always
/// keeps all its files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Keep {
    /// Keep all files.
    All,
    /// Keep the timeline and a compressed history. The name means that only failed scenarios keep
    /// all their files.
    #[default]
    Failed,
    /// Keep only the timeline.
    None,
}

/// An invalid `--keep` value.
#[derive(Debug, thiserror::Error)]
#[error("invalid value `{0}`: expected `all`, `failed` or `none`")]
pub struct KeepError(String);

impl FromStr for Keep {
    type Err = KeepError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "all" => Ok(Self::All),
            "failed" => Ok(Self::Failed),
            "none" => Ok(Self::None),
            _ => Err(KeepError(text.to_owned())),
        }
    }
}
