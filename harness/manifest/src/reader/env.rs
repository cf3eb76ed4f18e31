//! Looks up `${env.NAME}` and `${env.NAME@FILE}`, which keep secrets out of a manifest.

use std::path::Path;

use rehearsal_core::env_file::{Variables, parse_env_file};

use crate::error::problem::ManifestErrorKind;

/// Returns the name and the value of a variable. `reference` is the text after `env.`.
pub(super) fn look_up(
    reference: &str,
    root: &Path,
) -> Result<(String, String), Box<ManifestErrorKind>> {
    let mut own: Variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    let (name, file) = reference.split_once('@').unzip();
    let name = name.unwrap_or(reference);
    // CI often has no env file, and sets the variable instead.
    let text = file.and_then(|file| rehearsal_core::text::read(&root.join(file)).ok());
    let in_file = parse_env_file(&text.unwrap_or_default(), &own).remove_entry(name);
    in_file.or_else(|| own.remove_entry(name)).ok_or_else(|| {
        Box::new(ManifestErrorKind::UnsetVariable {
            name: name.to_owned(),
        })
    })
}
