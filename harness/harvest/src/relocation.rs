//! Puts the files of a sample where the deployment looks for them. Tests often have a directory of their own
//! for uploads, and only a replay shows the deployment's.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use rehearsal_manifest::sample::Sample;

/// Copies a directory of `sample` to the place at which the deployment has missed one of its files, and returns that
/// place. `sought` has the addresses that the processes have asked for, and whether a file is there.
///
/// The files also stay where they were, because a row can hold a whole path.
pub(crate) fn relocate(sample: &mut Sample, sought: &BTreeMap<PathBuf, bool>) -> Option<PathBuf> {
    // A job that has found its file only makes sure that another path is free.
    let is_found = |missed: &Path| {
        let mut own = sought
            .keys()
            .filter(|address| sample.files.contains_key(*address));
        own.any(|address| address.file_name() == missed.file_name())
    };
    let missed = sought
        .iter()
        .filter(|(address, exists)| !**exists && !is_found(address));
    let pairs = missed.flat_map(|(missed, _)| sample.files.keys().map(move |own| (own, missed)));
    let (shared, own, missed) = pairs
        .map(|(own, missed)| (shared_end(own, missed), own, missed))
        .filter(|(shared, ..)| *shared > 0)
        .max_by_key(|(shared, ..)| *shared)?;
    let from = own.ancestors().nth(shared)?.to_owned();
    let to = missed.ancestors().nth(shared)?.to_owned();
    let moved = |address: &PathBuf| Some(to.join(address.strip_prefix(&from).ok()?));
    for (address, content) in sample.files.clone() {
        if let Some(copy) = moved(&address) {
            sample.files.entry(copy).or_insert(content);
        }
    }
    let directories: Vec<PathBuf> = sample.directories.iter().filter_map(moved).collect();
    sample.directories.extend(directories);
    Some(to)
}

/// Returns the number of last components that two addresses share.
fn shared_end(one: &Path, other: &Path) -> usize {
    let pairs = one.iter().rev().zip(other.iter().rev());
    pairs.take_while(|(one, other)| one == other).count()
}

#[cfg(test)]
mod tests {
    use rehearsal_manifest::sample::Content;

    use super::*;

    /// Returns the files of a sample after a replay that has asked for these addresses.
    fn files_after(sought: &[(&str, bool)]) -> Vec<String> {
        let files = ["/tmp/x/photos/a.jpg", "/tmp/x/texts/b.txt"];
        let mut sample = Sample {
            files: files
                .map(|address| (address.into(), Content::default()))
                .into(),
            ..Sample::default()
        };
        let sought = sought
            .iter()
            .map(|(address, exists)| (address.into(), *exists));
        relocate(&mut sample, &sought.collect());
        let added = sample
            .files
            .keys()
            .map(|address| address.display().to_string());
        added
            .filter(|address| !files.contains(&address.as_str()))
            .collect()
    }

    #[test]
    fn a_missed_file_brings_its_whole_directory() {
        assert_eq!(
            files_after(&[("./media/photos/a.jpg", false), ("./old/a.jpg", false)]),
            ["./media/photos/a.jpg", "./media/texts/b.txt"]
        );
        assert_eq!(files_after(&[("scratch/a.jpg", false)]), ["scratch/a.jpg"]);
    }

    #[test]
    fn a_job_that_has_its_file_gets_no_copy() {
        assert!(files_after(&[("./media/photos/a.jpg", true)]).is_empty());
        assert!(files_after(&[("/tmp/x/photos/a.jpg", true), ("./done/a.jpg", false)]).is_empty());
        assert!(files_after(&[("./media/photos/c.jpg", false)]).is_empty());
    }
}
