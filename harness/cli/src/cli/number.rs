//! Parsers for numeric option values.

use std::num::NonZeroUsize;

pub(super) fn parse_positive(text: &str) -> Result<NonZeroUsize, String> {
    text.parse()
        .map_err(|_| "expected a positive integer".to_owned())
}

pub(super) fn parse_unsigned(text: &str) -> Result<u64, String> {
    text.parse()
        .map_err(|_| "expected a non-negative integer".to_owned())
}
