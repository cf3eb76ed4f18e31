//! Makes one new control run for each kind of message whose saved results seem valid.
//!
//! The files are not all that a result depends on, and the log of their uses may have a gap. So a kind is reused
//! only if it still has the same calls and effects, and runs no code beyond its saved inputs.
//!
//! The kinds share their processes. A difference on those counts only if fresh processes show it too.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use regex::{Captures, Regex};
use rehearsal_core::evidence::interned;
use rehearsal_core::redact::redactor;
use rehearsal_engine::rehearsal::Environment;
use rehearsal_inputs::{Checkout, FileNotes, Inputs};
use rehearsal_manifest::Version;
use rehearsal_run::{Interrupt, Slot};
use rehearsal_verdict::behavior::recheck::{Departure, SavedControls};
use rehearsal_verdict::model::reuse::Kind;
use rehearsal_verdict::recording::control::Serial;
use rehearsal_verdict::{Journal, Recording, Request};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::error::ExploreError;
use crate::observe::recorder::{SavedJournal, new_context, run_jobs};
use crate::observe::serial::Setup;
use crate::observe::shared::{Made, SharedProcesses, Task};
use crate::saved::sample::{ISO_TIME, is_token};
use crate::saved::{Batch, Earlier, Saved};
use crate::system::deployment::Context;
use crate::system::timings::Part;

/// A start takes about as long as the control runs of this many kinds on warm processes.
const KINDS_PER_START: usize = 6;

/// Makes each kind that `earlier` would reuse run again, unless a new control run agrees with its saved ones.
///
/// # Errors
/// If the run is interrupted.
pub(crate) fn check_reuse(
    environment: &Arc<Environment>,
    request: &Request,
    saved: &Saved,
    earlier: &mut Earlier<SavedJournal>,
    interrupt: &Interrupt,
) -> Result<(), ExploreError> {
    let (context, _) = new_context(environment, request);
    let batches = saved.batches();
    let reuse = &mut earlier.reuse;
    let check = |journal: &Journal| {
        let tests = journal.batches().flat_map(|batch| &batch.tests);
        let tested = tests.map(|recorded| recorded.test.kind.clone()).collect();
        for kind in &reuse.resumed - &tested {
            reuse.rerun(&kind, "the last run has finished none of them".to_owned());
        }
        let kinds = reuse.valid_kinds();
        find_changes(&context, &journal.newest, &batches, &kinds, interrupt)
    };
    for (kind, cause) in earlier.results.inspect(check)? {
        reuse.rerun(&kind, cause);
        reuse.changed.insert(kind);
    }
    Ok(())
}

/// Returns the `kinds` whose saved results are valid for both versions of the manifest, as a control run of each
/// version confirms. Such a kind runs the same code with the same packages in both.
///
/// # Errors
/// If the run is interrupted.
pub(crate) fn find_unchanged(
    environment: &Arc<Environment>,
    request: &Request,
    mut kinds: BTreeSet<Kind>,
    interrupt: &Interrupt,
) -> Result<BTreeSet<Kind>, ExploreError> {
    let saved = Saved::new(environment, "explore", request);
    let Ok((batches, recording)) = saved.and_then(|saved| saved.load_for_versions(&mut kinds))
    else {
        return Ok(BTreeSet::new());
    };
    for version in Version::BOTH {
        let request = Request {
            directory: request.directory.join(version.to_string()),
            ..request.clone()
        };
        let (mut context, _) = new_context(environment, &request);
        context.version = version;
        for (kind, _) in find_changes(&context, &recording, &batches, &kinds, interrupt)? {
            kinds.remove(&kind);
        }
    }
    Ok(kinds)
}

/// Returns those of `kinds` that must run again, each with the cause. `context` has the version to run.
fn find_changes(
    context: &Context,
    saved: &Recording,
    batches: &Arc<Vec<Batch>>,
    kinds: &BTreeSet<Kind>,
    interrupt: &Interrupt,
) -> Result<Vec<(Kind, String)>, ExploreError> {
    let controls = comparable(&saved.controls_of(kinds));
    let controls = controls.and_then(|saved| SavedControls::new(context.manifest(), &saved));
    let controls = Arc::new(controls);
    let kinds: Vec<Kind> = kinds.iter().cloned().collect();
    let starts = (kinds.len() / KINDS_PER_START).clamp(1, context.request.jobs.get());
    let jobs = kinds
        .chunks(kinds.len().div_ceil(starts).max(1))
        .map(|kinds| {
            let kinds = kinds.to_vec();
            let controls = Arc::clone(&controls);
            let checker = Checker {
                context: context.clone(),
                batches: Arc::clone(batches),
            };
            move |slot: &Slot| checker.check_all(Option::as_ref(&controls), kinds, slot)
        });
    Ok(run_jobs(jobs.collect(), interrupt)?.concat())
}

/// Returns a copy without the texts that differ between two runs of the harness, although nothing has changed.
/// Those are the masks of secrets, the times of a sample, which move with its age, and its tokens, which each
/// harvest draws again.
fn comparable<T: Serialize + DeserializeOwned>(value: &T) -> Option<T> {
    static TEXT: LazyLock<Regex> = LazyLock::new(|| {
        let mask = r#"\*\*\*(?:\((?u:[^)"])*\))?|digest:[0-9a-f]+"#;
        let time = format!(r"{ISO_TIME}|\d{{4}}-\d\d-\d\d|\b\d\d?:\d\d(?::\d\d)?\b");
        // An escape is matched only so that it does not become part of a word.
        let pattern =
            format!(r"(?-u)(?<varying>{mask}|{time})|\\(?:u\w{{4}}|[[:ascii:]])|[\w+/=-]{{10,}}");
        Regex::new(&pattern).expect("the pattern is valid")
    });
    let json = interned::scope(|| serde_json::to_string(value)).ok()?;
    let json = redactor().json(&json);
    let json = TEXT.replace_all(&json, |found: &Captures<'_>| {
        let word = &found[0];
        // A long name can look random too, but has few digits.
        let digits = word.bytes().filter(u8::is_ascii_digit).count();
        let is_drawn = digits >= 3 && word.parse::<f64>().is_err() && is_token(word);
        let varies = found.name("varying").is_some() || is_drawn;
        if varies { "***" } else { word }.to_owned()
    });
    interned::scope(|| serde_json::from_str(&json)).ok()
}

/// Checks kinds one after another.
struct Checker {
    context: Context,
    batches: Arc<Vec<Batch>>,
}

impl Checker {
    fn check_all(
        mut self,
        saved: Option<&SavedControls>,
        kinds: Vec<Kind>,
        slot: &Slot,
    ) -> Vec<(Kind, String)> {
        let may_share = kinds.len() > 1 && self.context.request.reuse;
        let shared = SharedProcesses::default();
        let mut changes = Vec::new();
        for kind in kinds {
            let control = saved.and_then(|saved| saved.control(&kind));
            let Some((saved, (control, routine))) = saved.zip(control) else {
                changes.push((kind, "they have no saved control run".to_owned()));
                continue;
            };
            self.context.routine = watch::channel(Arc::new(routine.clone())).1;
            let mut setup = Setup::of(&control);
            setup.name = setup.name.replace("fault-free", "recheck");
            let task = Task {
                context: &self.context,
                part: Part::Controls,
                setup,
                run: &control,
                inspect: |_, _, _| (),
            };
            if may_share && self.check(saved, &control, shared.run(&task, slot)).is_ok() {
                continue;
            }
            // These processes would not report the same code for a second job.
            shared.end();
            if let Err(difference) = self.check(saved, &control, task.run_alone(slot)) {
                changes.push((kind, format!("a control run {difference}")));
            }
        }
        changes
    }

    /// The error says how the run that was `made` for `control` differs from the saved ones.
    fn check(&self, saved: &SavedControls, control: &Serial, made: Made<()>) -> Result<(), String> {
        let is_warm = made.is_warm;
        // The control runs that follow report their own errors.
        let run = made.run.map_err(|error| {
            tracing::debug!(kind = control.load.kind, is_warm, %error, "cannot recheck");
            Departure::Fails.to_string()
        })?;
        let departure = comparable(&run).map_or(Some(Departure::Fails), |run| {
            saved.compare(control, &run, is_warm)
        });
        let result = match departure {
            Some(departure) => Err(departure.to_string()),
            None => self.check_code(&control.load.kind, made.new_notes),
        };
        tracing::debug!(kind = control.load.kind, is_warm, ?result, "rechecked");
        result
    }

    fn check_code(&self, kind: &Kind, notes: Option<FileNotes>) -> Result<(), String> {
        let known = self.batches.iter().flat_map(|batch| batch.inputs_of(kind));
        let known: Vec<_> = known.collect();
        let root = &self.context.manifest().of(self.context.version).root;
        let unknown = notes.and_then(|notes| {
            let mut checkout = Checkout::new(root).ok()?;
            Inputs::find_unknown(&known, &notes, &self.context.request.run, &mut checkout).ok()
        });
        match unknown {
            Some(None) => Ok(()),
            Some(Some(path)) => Err(format!("uses more of {}", path.display())),
            None => Err("uses files that the harness cannot follow".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_masks_times_and_tokens_are_left_out() {
        let row = |text: &str| {
            comparable(&json!({ "text": text, "id": 9_007_199_254_740_993_u64 })).unwrap()
        };
        for (one, other, is_same) in [
            ("***(KEY#3f9a12)", "***(KEY#77aa01)", true),
            ("2027-01-15 08:00:00.25+00", "2027-01-16T09:30:00", true),
            ("Doors open at 8:15", "Doors open at 19:45", true),
            (
                "Use\n9f86d081884c7d659a2feaa0",
                "Use\n60303ae22b998861bce3b28f",
                true,
            ),
            (
                "SendMonthlyStatementJob",
                "SendQuarterlyStatementJob",
                false,
            ),
            ("You owe 12.50", "You owe 25.00", false),
            ("waiting_for_payment", "waiting_for_shipment", false),
        ] {
            assert_eq!(row(one) == row(other), is_same, "{one}");
        }
    }
}
