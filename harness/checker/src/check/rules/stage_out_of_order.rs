//! Rule `stage-out-of-order`: reports a message that reached its stages in a different order than
//! the manifest requires.

use rehearsal_core::ids::{MessageName, StageName};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::Event;

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let mut reached: FxHashSet<(&StageName, &MessageName)> = FxHashSet::default();
    let mut counts: FxHashMap<&StageName, usize> = FxHashMap::default();
    let mut violations = Vec::new();
    for entry in evidence.entries {
        let Event::Stage { stage, message, .. } = &entry.event else {
            continue;
        };
        *counts.entry(stage).or_default() += 1;
        for order in evidence
            .manifest
            .order
            .iter()
            .filter(|order| order.stage == *stage)
        {
            let count = |stage| counts.get(stage).copied().unwrap_or_default();
            // If the message is unknown, compare how often the two stages were reached for all
            // messages. `order.after` must have been reached at least as often as `stage`.
            let is_in_order = match message {
                Some(message) => reached.contains(&(&order.after, message)),
                None => count(stage) <= count(&order.after),
            };
            if !is_in_order {
                let name = message
                    .as_ref()
                    .map_or("an unknown message", MessageName::as_str);
                violations.push(Violation {
                    rule: Rule::StageOutOfOrder,
                    text: format!(
                        "{name} reached stage `{stage}` without first reaching `{}`",
                        order.after
                    ),
                    evidence: vec![entry.seq],
                });
            }
        }
        let is_prerequisite = evidence
            .manifest
            .order
            .iter()
            .any(|order| order.after == *stage);
        if let Some(message) = message.as_ref()
            && is_prerequisite
        {
            reached.insert((stage, message));
        }
    }
    violations
}
