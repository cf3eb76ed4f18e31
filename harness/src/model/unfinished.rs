//! What was under way where a history ends.

use std::collections::BTreeMap;

use super::Model;
use crate::ids::Author;

impl Model {
    /// What has begun and is not over, a line for people each.
    pub fn unfinished(&self) -> Vec<String> {
        let submitting = self.submitting.iter();
        let mut lines: Vec<String> = submitting
            .map(|message| format!("{message} was being submitted"))
            .collect();
        lines.extend(self.deliveries.held().map(|delivery| {
            let (owner, what) = (&delivery.owner, delivery.describe());
            format!("{what} was last handed to {owner}, and neither deleted nor given back")
        }));
        let mut calls: BTreeMap<&Author, Vec<String>> = BTreeMap::new();
        for (call, author) in self.calls.all() {
            calls.entry(author).or_default().push(call.to_string());
        }
        let waits = |(author, calls): (&Author, Vec<String>)| {
            format!("{author} waited for the reply to {}", calls.join(", "))
        };
        lines.extend(calls.into_iter().map(waits));
        let writers = self.calls.writers();
        lines.extend(writers.map(|author| format!("{author} had written, and not committed")));
        let at_work = self.faults.iter().filter(|(_, it)| it.at_work > 0);
        lines
            .extend(at_work.map(|(fault, _)| format!("{fault} was triggered, and had not landed")));
        lines
    }
}
