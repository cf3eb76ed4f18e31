//! The properties of a journal, which every recording must have.
//!
//! They take three times as long as the replay, so an ordinary run checks a sample of the recordings.
//! `JOURNALS=all` checks each one, as CI does.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use rehearsal_manifest::Manifest;
use rehearsal_run::Shard;
use rehearsal_verdict::{Analysis, Journal, Missing, Outcome, TestCase, TestKey};

/// The sample has about one recording in this many.
const SAMPLE_STEP: u64 = 24;

/// Returns whether to check the recording at `path`.
pub(super) fn is_selected(path: &Path) -> bool {
    std::env::var_os("JOURNALS").is_some()
        || path.metadata().unwrap().len().is_multiple_of(SAMPLE_STEP)
}

/// `whole` is the analysis of `journal`.
pub(super) fn check_properties(journal: &Journal, manifest: &Arc<Manifest>, whole: &Analysis) {
    let text = write(journal);
    // `--point` cannot have shards.
    let is_whole = journal.shard.is_none() && journal.newest.request.point.is_none();
    if is_whole && journal.earlier.is_empty() && whole.missing.is_empty() {
        let merged = split_and_merge(&text, whole);
        assert_same(&merged.analyze(manifest).unwrap(), whole, "merged");
    } else {
        let read = Journal::parse(&text).unwrap();
        assert_same(&read.analyze(manifest).unwrap(), whole, "written and read");
    }
    // A digest gets its number at the first write, and a set of them is sorted at the first read.
    let rewritten = write(&Journal::parse(&text).unwrap());
    assert!(
        write(&Journal::parse(&rewritten).unwrap()) == rewritten,
        "a journal has changed when it was written and read"
    );
    if journal.earlier.is_empty() {
        check_cuts(&text, journal, manifest, whole);
    }
}

fn write(journal: &Journal) -> String {
    Journal::header(journal.shard) + &journal.records()
}

/// A report is a function of the plan and the outcomes.
fn assert_same(found: &Analysis, expected: &Analysis, how: &str) {
    assert!(found.plan == expected.plan, "{how}, it has another plan");
    let by_test = |analysis: &Analysis| {
        let mut outcomes = analysis.outcomes.clone();
        // Pairs are in the order in which they have run.
        outcomes.sort_by_cached_key(|one| one.test.then.is_some().then(|| one.test.key()));
        outcomes
    };
    let [found_outcomes, outcomes]: [Vec<Outcome>; 2] = [found, expected].map(by_test);
    assert_eq!(found_outcomes, outcomes, "{how}");
    assert_eq!(found.missing.len(), expected.missing.len(), "{how}");
}

/// Gives each of two shards its tests, and merges the shards after each was written and read.
fn split_and_merge(text: &str, whole: &Analysis) -> Journal {
    let shards = [1, 2].map(|number| {
        let shard = Shard { number, of: 2 };
        let own = whole.plan.for_shard(Some(shard)).into_iter();
        let own: BTreeSet<TestKey> = own.map(TestCase::key).collect();
        let mut journal = Journal::parse(text).unwrap();
        journal.shard = Some(shard);
        journal.newest.request.shard = Some(shard);
        journal.newest.tests.retain(|recorded| {
            own.contains(&recorded.test.key()) || recorded.test.then.is_some() && number == 1
        });
        journal
    });
    Journal::merge(shards).unwrap()
}

/// Cuts the journal in the middle of a record, and expects the tests from there on to be missing.
///
/// The record depends on the recording, so all recordings together cover the first, the last and those between.
/// `CUTS=all` tries every record.
fn check_cuts(text: &str, journal: &Journal, manifest: &Arc<Manifest>, whole: &Analysis) {
    let tests = &journal.newest.tests;
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let (controls, records) = lines.split_at(lines.len() - tests.len());
    let is_chosen =
        |kept: &usize| std::env::var_os("CUTS").is_some() || *kept == text.len() % tests.len();
    for kept in (0..tests.len()).filter(is_chosen) {
        let cut = &records[kept][..records[kept].floor_char_boundary(records[kept].len() / 2)];
        let cut = Journal::parse(&(controls.concat() + &records[..kept].concat() + cut)).unwrap();
        let mut expected = missing_tests(whole);
        let planned = whole.plan.for_shard(journal.shard).into_iter();
        let planned: BTreeSet<TestKey> = planned.map(TestCase::key).collect();
        let lost = tests[kept..].iter().map(|recorded| recorded.test.key());
        expected.extend(lost.filter(|key| planned.contains(key)));
        let analysis = cut.analyze(manifest).unwrap();
        assert_eq!(missing_tests(&analysis), expected, "cut after {kept} tests");
    }
}

fn missing_tests(analysis: &Analysis) -> BTreeSet<TestKey> {
    let tests = analysis.missing.iter().filter_map(|missing| match missing {
        Missing::Test(test) => Some(test.key()),
        Missing::Control(_) | Missing::Concurrent(_) | Missing::Time(_) => None,
    });
    tests.collect()
}
