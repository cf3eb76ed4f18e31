//! What a world leaves when it is closed: figures, evidence, and the record that reports draw.

use super::ScenarioWorld;
use super::findings::{convicting, evidence_of, warnings_of};
use crate::deployment::flush_log;
use crate::gherkin::{Closing, Evidence, Exit, ScenarioOutcome};
use crate::rehearsal::Rehearsal;
use crate::timeline::{RECORD, Record};
use crate::{history, judge};

impl ScenarioWorld {
    /// Keeps what the report draws of this rehearsal, beside its history.
    fn keep_record(
        &self,
        rehearsal: &Rehearsal,
        passed: bool,
        cited: &[u64],
    ) -> std::io::Result<()> {
        let mut record = rehearsal.with_ledger(|evidence, ledger| {
            if passed {
                Record::without_calls(evidence, ledger)
            } else {
                Record::with_calls(evidence, ledger, cited)
            }
        });
        if !passed {
            let processes = self.directory.join("processes");
            let logs = std::fs::read_dir(&processes)
                .into_iter()
                .flatten()
                .flatten();
            logs.for_each(|log| flush_log(&log.path()));
            record = record.with_output(&processes);
        }
        std::fs::write(self.directory.join(RECORD), record.compressed()?)
    }

    /// What there is of a system that did not even start: its history as far as it goes.
    pub(super) fn unstarted(&self, outcome: &ScenarioOutcome) -> Closing {
        let path = self.directory.join("history.jsonl");
        let Ok((entries, _)) = history::read_as_far(&path) else {
            return Closing::quiet();
        };
        let record = Record::of(judge::Evidence {
            manifest: self.manifest(),
            entries: &entries,
        });
        // The reason stands in the outcome already; the picture is only a help.
        let packed = record.compressed();
        let _ = packed.and_then(|packed| std::fs::write(self.directory.join(RECORD), packed));
        Closing::quiet()
            .with_excerpt(convicting(&entries, outcome, &[]))
            .with_history(path)
    }

    pub(super) fn closing(&self, rehearsal: &Rehearsal, outcome: &ScenarioOutcome) -> Closing {
        let judgement = rehearsal.judgement();
        let mut closing = Closing::quiet().with_history(rehearsal.history().path());
        for (name, figure) in self
            .last_snapshot
            .iter()
            .flat_map(|snapshot| &snapshot.totals)
        {
            let fixed = self.manifest().totals.get(name);
            let always = fixed.and_then(|fixed| fixed.always);
            for (label, value) in figure {
                // What is as it always is tells nobody anything.
                if always == Some(*value) {
                    continue;
                }
                let name = if label.is_empty() {
                    name.clone()
                } else {
                    format!("{name} ({label})")
                };
                closing = closing.with_figure(name, value);
            }
        }
        for evidence in evidence_of(&judgement, outcome) {
            closing = closing.with_evidence(evidence);
        }
        if !closing.evidence.is_empty() || outcome.verdict != Exit::Passed {
            for told in rehearsal.unpassed() {
                closing = closing.with_evidence(Evidence::new(Exit::Unproven, told));
            }
        }
        let excerpt = rehearsal
            .history()
            .read(|entries| convicting(entries, outcome, &closing.evidence));
        let passed = outcome.verdict == Exit::Passed && closing.evidence.is_empty();
        self.environment.note_passed(rehearsal.history());
        let found = outcome.evidence.iter().chain(&closing.evidence);
        let cited: Vec<u64> = found.flat_map(|one| &one.entries).copied().collect();
        if let Err(error) = self.keep_record(rehearsal, passed, &cited) {
            let told = format!("cannot keep what the report draws: {error}");
            closing = closing.with_evidence(Evidence::new(Exit::Broken, told));
        }
        closing
            .with_warnings(warnings_of(&judgement))
            .with_excerpt(excerpt)
            .doubted(!judgement.doubts.is_empty())
    }
}
