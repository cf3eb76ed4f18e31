//! What the rehearsals without faults tell about the habits of a system.

use std::collections::BTreeSet;

use super::baseline::rows;
use super::trial::Trial;
use crate::ids::Incarnation;
use crate::rehearsal::Site;
use crate::shape::Asked;

/// Tables that are written for messages although no row of them names one: a balance, a
/// counter, the lines of an order. What a process also writes when it starts or idles is its
/// own bookkeeping, which every restart changes.
pub(super) fn tables_of_work(trials: [&Trial; 2]) -> BTreeSet<String> {
    let is_work = |table: &str, trial: &Trial| {
        let name = table.rsplit([':', '.']).next().unwrap_or(table);
        let mut at_work: BTreeSet<&Incarnation> = BTreeSet::new();
        let mut written = false;
        for (index, site) in trial.survey.iter().enumerate() {
            if site.named {
                at_work.insert(&site.incarnation);
            }
            if site.durable && site.shape.writes_to(name) {
                let idle = index >= trial.first_quiet.calls && !site.named;
                if idle || !at_work.contains(&site.incarnation) {
                    return false;
                }
                written = true;
            }
        }
        written && rows(&trial.durable, table, false).is_empty()
    };
    let tables = trials[0].durable.tables.iter();
    let tables = tables.filter(|table| trials.iter().all(|trial| is_work(table, trial)));
    tables.cloned().collect()
}

/// Whether nobody did anything but receive once it had deleted its message: then whoever is
/// started anew does not work on in silence either.
pub(super) fn deletes_last(survey: &[Site]) -> bool {
    let mut deleted: BTreeSet<&Incarnation> = BTreeSet::new();
    for site in survey {
        let action = match &site.shape.asked {
            Asked::Action { action, .. } => action.as_str(),
            _ => "",
        };
        match action {
            "DeleteMessage" | "DeleteMessageBatch" => _ = deleted.insert(&site.incarnation),
            "ReceiveMessage" => {}
            _ if deleted.contains(&site.incarnation) => return false,
            _ => {}
        }
    }
    !deleted.is_empty()
}
