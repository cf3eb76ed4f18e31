//! Splits a source file into its *top level*, which runs when the file is loaded, and its functions.
//!
//! The top level has everything but the bodies of the outermost functions. That includes constants,
//! decorators, default values, and all that other code can learn of a function without running it: its name,
//! its docstring, and whether it is a generator.

#[cfg(feature = "parsers")]
mod parser;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The digests of the parts of one file.
#[derive(Debug)]
pub(crate) struct Outline {
    pub(crate) top: String,
    /// The outermost functions, by their name and their number among those with that name.
    pub(crate) functions: BTreeMap<String, Function>,
}

#[derive(Debug)]
pub(crate) struct Function {
    /// The lines from its first decorator to its end, counted from 1.
    lines: RangeInclusive<usize>,
    pub(crate) body: String,
}

impl Outline {
    /// Returns `None` if the language is unknown, or the text has a syntax error.
    #[cfg(feature = "parsers")]
    pub(crate) fn parse(extension: &str, source: &[u8]) -> Option<Self> {
        parser::parse(extension, source)
    }

    /// Returns `None`, because this build knows no language.
    #[cfg(not(feature = "parsers"))]
    pub(crate) fn parse(_extension: &str, _source: &[u8]) -> Option<Self> {
        None
    }

    /// Returns the keys of the functions that have any of `lines`. A nested function counts as the
    /// one around it.
    pub(crate) fn functions_at<'a>(
        &'a self,
        lines: &'a BTreeSet<u32>,
    ) -> impl Iterator<Item = (&'a String, &'a Function)> {
        self.functions.iter().filter(|(_, function)| {
            let mut lines = lines.iter();
            lines.any(|line| function.lines.contains(&(*line as usize)))
        })
    }
}
