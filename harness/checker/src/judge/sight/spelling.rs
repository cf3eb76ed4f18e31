//! A stage that nobody passed, while its call was made but for the spelling of one word: every
//! figure of that stage is nought, and none is true.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{RoleName, StageName};
use rehearsal_core::shape::Shape;
use rehearsal_manifest::protocol::Wanted;
use rehearsal_manifest::{Binding, Stage};

use crate::history::Event;
use crate::judge::{Evidence, Finding, FindingKind};

pub(super) fn doubts(evidence: Evidence<'_>) -> Vec<Finding> {
    let mut passed: BTreeSet<&StageName> = BTreeSet::new();
    // The first call of each shape.
    let mut made: BTreeMap<(&RoleName, &Shape), u64> = BTreeMap::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Stage { stage, .. } => {
                passed.insert(stage);
            }
            Event::Called {
                author,
                shape: Some(shape),
                ..
            } => {
                if let Some(by) = author.incarnation() {
                    let shape: &Shape = shape;
                    made.entry((&by.role, shape)).or_insert(entry.seq);
                }
            }
            _ => {}
        }
    }
    let manifest = evidence.manifest;
    // An end that is misspelt leaves messages without one, and is doubted for that.
    let unpassed = manifest
        .stages
        .iter()
        .filter(|(name, _)| !passed.contains(name) && !manifest.is_end(name));
    let doubts = unpassed.filter_map(|(name, stage)| {
        let Binding::Boundary {
            dependency,
            side,
            pattern,
        } = &stage.binding
        else {
            return None;
        };
        let there = || {
            made.iter().filter(|((role, shape), _)| {
                stage.roles.contains(role) && shape.dependency == *dependency
            })
        };
        let shapes: Vec<&Shape> = there().map(|((_, shape), _)| *shape).collect();
        let meant = Wanted::parse(&pattern.written()).ok()?.respelt(&shapes)?;
        let calls: Vec<u64> = there()
            .filter(|((_, shape), _)| meant.is(shape))
            .map(|(_, first)| *first)
            .collect();
        // Who wrote a stage for each of the two means two calls.
        let is_meant = |other: &Stage| match &other.binding {
            Binding::Boundary {
                side: at, pattern, ..
            } => at == side && other.when.is_empty() && pattern.written() == meant.to_string(),
            Binding::Checkpoint(_) => false,
        };
        if manifest.stages.values().any(is_meant) {
            return None;
        }
        let text = format!(
            "nobody passed `{name}` ({}), and \"{meant}\" was called: spell it so, or give that call a stage of its own if they are two",
            pattern.describe()
        );
        Some(Finding::new(FindingKind::MisspelledStage, text, calls))
    });
    doubts.collect()
}
