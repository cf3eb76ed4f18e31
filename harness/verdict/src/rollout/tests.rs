//! Judges rollouts of a made-up job that sends one mail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rehearsal_core::state::{Record, Store, StoreKind};
use rehearsal_manifest::Version::{self, New, Old};
use rehearsal_run::Exit;

use super::*;
use crate::compare::State;
use crate::for_tests::{call, manifest, receive};
use crate::model::health::StackTrace;
use crate::recording::control::FirstControls;

fn requests(mails: usize) -> Store {
    let mail = |_| Record::new([("method", "POST".into()), ("path", "/mails".into())]);
    Store::new(
        StoreKind::Requests,
        "partner".to_owned(),
        (0..mails).map(mail).collect(),
    )
}

fn state(mails: usize) -> State {
    State::new(vec![requests(mails)], UNIX_EPOCH, UNIX_EPOCH)
}

/// The worker of the `version` receives the job, and sends this many `mails`.
fn sends(version: Version, mails: usize) -> Observation {
    Observation {
        state: Some(state(mails)),
        calls: vec![(version, receive(1))],
        ..Observation::default()
    }
}

fn discards(version: Version) -> Observation {
    raises(version, "KeyError: 'send'")
}

fn raises(version: Version, error: &str) -> Observation {
    let output =
        format!("Traceback (most recent call last):\n  File \"app.py\", line 1, in run\n{error}\n");
    let trace = StackTrace::find_all(&"worker".into(), &output).remove(0);
    Observation {
        exceptions: vec![(version, trace)],
        ..sends(version, 0)
    }
}

fn fails(failure: Failure) -> Observation {
    Observation {
        failure: Some(failure),
        ..Observation::default()
    }
}

fn works(script: Script) -> Observation {
    match script {
        Script::Reference(version) | Script::SecondReference(version) => sends(version, 1),
        Script::OldMessage | Script::OldServer | Script::OldSchema => sends(New, 1),
        _ => sends(Old, 1),
    }
}

struct Rollout {
    recording: Recording,
    jobs: Vec<Judged>,
}

impl Rollout {
    fn new(form: Form, migrates: bool) -> Self {
        let idle = || FirstControls {
            routine: Arc::default(),
            idle: vec![state(0)],
            restarted: Vec::new(),
            idle_exceptions: Vec::new(),
            startup: Vec::new(),
            has_recurring_job: false,
            fault_free: BTreeMap::new(),
            failed: Vec::new(),
            registered_jobs: [].into(),
            periods: BTreeMap::new(),
            timer_calls: [].into(),
        };
        let recording = Recording {
            manifests: Version::BOTH.map(|_| manifest("").saved().clone()),
            request: Request {
                from: vec!["--from=v1".to_owned()],
                overlap: Request::DEFAULT_OVERLAP,
                order: Order::Rolling,
                needs_rollback: false,
                job_names: Vec::new(),
                shard: None,
            },
            idle: Some([idle(), idle()]),
            migrates,
            unbuilt: Vec::new(),
            subjects: vec![Subject {
                kind: "mail".to_owned(),
                form,
                job: None,
                declared: Version::BOTH.into(),
                is_combined: false,
                is_unchanged: false,
                runs: Vec::new(),
            }],
        };
        Self {
            recording,
            jobs: Vec::new(),
        }
    }

    /// Makes the runs that the verdict asks for. Those that are not `unusual` work.
    fn play(mut self, unusual: &[(Script, Observation)]) -> Result<Self, RolloutError> {
        let manifest = manifest("");
        loop {
            let judged = judge([&manifest; 2], &self.recording, &self.recording.subjects[0])?;
            if judged.missing.is_empty() {
                self.jobs = vec![judged];
                return Ok(self);
            }
            for run in judged.missing {
                let found = unusual.iter().find(|(script, _)| *script == run.script);
                // Only a lost reply leaves keys.
                let found = found.filter(|(_, own)| own.keys.is_empty() || run.cut != Cut::None);
                let observation = found.map_or_else(|| works(run.script), |(_, own)| own.clone());
                self.recording.subjects[0].runs.push((run, observation));
            }
        }
    }

    fn report(&self) -> Report<'_> {
        Report {
            request: &self.recording.request,
            jobs: &self.jobs,
            unbuilt: &[],
            migrates: self.recording.migrates,
            is_partial: false,
            gate: Gate::default(),
        }
    }

    fn verdicts(&self) -> Vec<Exit> {
        verdicts(&self.report())
    }
}

fn verdicts(report: &Report<'_>) -> Vec<Exit> {
    report
        .findings()
        .iter()
        .map(|finding| finding.verdict)
        .collect()
}

fn action(migrates: bool, unusual: &[(Script, Observation)]) -> Rollout {
    Rollout::new(Form::Action, migrates).play(unusual).unwrap()
}

#[test]
fn a_safe_release_needs_six_runs_and_two_more_with_a_migration() {
    for (migrates, runs) in [(false, 6), (true, 8)] {
        let rollout = action(migrates, &[]);
        assert_eq!(rollout.report().answer(), "safe to deploy and to roll back");
        assert_eq!(rollout.recording.subjects[0].runs.len(), runs);
        assert_eq!(rollout.verdicts(), []);
    }
}

#[test]
fn each_direction_has_its_deploy_plan() {
    for (script, version, answer) in [
        (
            Script::OldMessage,
            New,
            "not safe to deploy while jobs are in flight",
        ),
        (
            Script::NewMessage,
            Old,
            "deploy the workers first; no rollback",
        ),
        (
            Script::NewSchema,
            Old,
            "stop the old version before you deploy; safe to roll back",
        ),
    ] {
        let rollout = action(true, &[(script, discards(version))]);
        assert_eq!(rollout.report().answer(), answer);
        assert_eq!(rollout.verdicts(), [Exit::Failed], "{answer}");
    }
}

#[test]
fn a_failure_counts_only_in_a_deploy_that_can_have_it() {
    let mut rollout = action(false, &[(Script::NewMessage, discards(Old))]);
    rollout.recording.request.order = Order::WorkersFirst;
    assert_eq!(rollout.verdicts(), [Exit::Passed]);
    rollout.recording.request.needs_rollback = true;
    assert_eq!(rollout.verdicts(), [Exit::Failed]);
}

#[test]
fn a_job_that_waits_for_the_new_workers_only_prevents_a_rollback() {
    let stranded = Observation {
        waiting: [("mails".to_owned(), 1)].into(),
        calls: Vec::new(),
        ..sends(Old, 0)
    };
    let rollout = action(
        false,
        &[
            (Script::NewMessage, sends(New, 1)),
            (Script::Rollback, stranded),
        ],
    );
    assert_eq!(rollout.report().answer(), "safe to deploy; no rollback");
    assert_eq!(rollout.verdicts(), [Exit::Passed]);
}

#[test]
fn a_repeated_effect_fails_without_any_exception() {
    let rollout = action(false, &[(Script::OldMessage, sends(New, 2))]);
    let title = &rollout.report().findings()[0].title;
    assert!(title.contains("too often when an old message"), "{title}");
}

#[test]
fn a_message_that_only_a_test_enqueues_gets_a_warning() {
    for (form, verdict) in [
        (Form::Message, Exit::Failed),
        (Form::TestMessage, Exit::Passed),
    ] {
        let rollout = Rollout::new(form, false).play(&[
            (Script::Reference(New), discards(New)),
            (Script::OldMessage, discards(New)),
        ]);
        assert_eq!(rollout.unwrap().verdicts(), [verdict]);
    }
}

#[test]
fn an_old_version_that_fails_by_itself_is_no_finding() {
    let result = Rollout::new(Form::Action, false).play(&[(Script::Reference(Old), discards(Old))]);
    assert!(matches!(result, Err(RolloutError::OldVersionFails { .. })));
}

#[test]
fn a_migration_that_fails_on_old_rows_is_a_finding() {
    let failed = fails(Failure::Migration("null value".to_owned()));
    let rollout = action(true, &[(Script::Reference(New), failed)]);
    assert!(rollout.report().answer().starts_with("not safe to deploy:"));
    assert_eq!(rollout.verdicts(), [Exit::Failed]);
}

#[test]
fn a_failure_of_the_harness_leaves_no_answer() {
    let failed = fails(Failure::Harness("disk full".to_owned()));
    let rollout = action(false, &[(Script::OldMessage, failed)]);
    assert_eq!(
        rollout.report().answer(),
        "no answer: some runs have no verdict"
    );
    assert_eq!(rollout.verdicts(), [Exit::HarnessError]);
}

#[test]
fn an_accepted_finding_does_not_cover_another_one() {
    let mut file = crate::gate::AcceptedFindings::default();
    let known = action(false, &[(Script::NewMessage, discards(Old))]);
    known.report().accept(&mut file);
    let gate = Gate {
        accepted: Some(&file),
        denies_warnings: false,
    };
    assert_eq!(
        verdicts(&Report {
            gate,
            ..known.report()
        }),
        [Exit::Passed]
    );
    let other = action(false, &[(Script::OldMessage, discards(New))]);
    assert_eq!(
        verdicts(&Report {
            gate,
            ..other.report()
        }),
        [Exit::Failed]
    );
}

#[test]
fn a_recording_survives_its_file() {
    let rollout = action(false, &[(Script::NewMessage, discards(Old))]);
    let answer = rollout.report().answer();
    let mut journal = Journal {
        earlier: Vec::new(),
        newest: rollout.recording,
    };
    let runs = std::mem::take(&mut journal.newest.subjects[0].runs);
    let (header, records, mut writer) = journal.write();
    let appended: String = runs.iter().map(|ran| writer.add_run(0, ran)).collect();
    let text = header + &records + &appended;
    let cut = Journal::parse(text.trim_end()).unwrap();
    assert_eq!(cut.newest.subjects[0].runs.len(), runs.len() - 1);
    let read = Rollout {
        recording: Journal::parse(&text).unwrap().newest,
        jobs: Vec::new(),
    };
    assert_eq!(read.play(&[]).unwrap().report().answer(), answer);
}

#[test]
fn workers_that_do_nothing_leave_no_answer() {
    let nothing = Observation {
        state: Some(state(0)),
        ..Observation::default()
    };
    let references =
        Version::BOTH.map(|version| [Script::Reference(version), Script::SecondReference(version)]);
    let scripts = references.concat().into_iter().chain([
        Script::OldMessage,
        Script::NewMessage,
        Script::Rollback,
    ]);
    let runs: Vec<_> = scripts.map(|script| (script, nothing.clone())).collect();
    assert!(
        action(false, &runs)
            .report()
            .answer()
            .starts_with("no answer: no worker")
    );
}

/// Judges a release with a migration. `observe` gives the mails of a run before its warm-up, before its message
/// and at its end.
fn with_mails(observe: impl Fn(&Run) -> [usize; 3]) -> Rollout {
    let mut rollout = Rollout::new(Form::Action, true);
    let manifest = manifest("");
    loop {
        let recording = &mut rollout.recording;
        let judged = judge([&manifest; 2], recording, &recording.subjects[0]).unwrap();
        if judged.missing.is_empty() {
            rollout.jobs = vec![judged];
            return rollout;
        }
        for run in judged.missing {
            let [cold, before, state] = observe(&run).map(|mails| Some(state(mails)));
            let observation = Observation {
                cold: cold.filter(|_| run.prologue == Prologue::Warm),
                before,
                state,
                ..works(run.script)
            };
            recording.subjects[0].runs.push((run, observation));
        }
    }
}

#[test]
fn a_message_that_the_warm_up_leaves_no_work_is_tested_without_one() {
    for (mails_on_new_schema, verdicts) in [(1, &[][..]), (0, &[Exit::Failed])] {
        let rollout = with_mails(|run| match (run.prologue, run.script) {
            (Prologue::Warm, _) => [0, 1, 1],
            (_, Script::NewSchema) => [0, 0, mails_on_new_schema],
            _ => [0, 0, 1],
        });
        assert_eq!(rollout.verdicts(), verdicts);
        assert_eq!(rollout.report().shortfall(), None);
    }
}

#[test]
fn a_message_that_does_the_work_after_the_warm_up_needs_no_further_run() {
    let rollout = with_mails(|_| [0, 6, 7]);
    assert_eq!(rollout.recording.subjects[0].runs.len(), 8);
    assert_eq!(rollout.report().answer(), "safe to deploy and to roll back");
}

#[test]
fn an_action_that_changes_nothing_has_no_cell_that_is_ok() {
    let rollout = with_mails(|_| [0; 3]);
    assert!(
        rollout
            .report()
            .answer()
            .starts_with("no answer: an action changes nothing")
    );
    assert!(
        rollout
            .report()
            .runs()
            .all(|run| run.mark == Mark::Inconclusive)
    );
}

#[test]
fn work_that_both_versions_do_must_be_done_although_its_amount_varies() {
    let rollout = with_mails(|run| match run.script {
        Script::SecondReference(_) => [0, 6, 8],
        Script::OldMessage => [0, 6, 6],
        _ => [0, 6, 7],
    });
    assert_eq!(rollout.verdicts(), [Exit::Failed]);
}

#[test]
fn an_exception_is_reported_once() {
    let retried = Observation {
        calls: vec![(Old, receive(1)), (New, receive(2))],
        state: Some(state(1)),
        ..discards(Old)
    };
    // A rollback does not count by default, so it must not hide the warning.
    let runs = [
        (Script::NewMessage, retried.clone()),
        (Script::Rollback, discards(Old)),
    ];
    assert_eq!(action(false, &runs).verdicts(), [Exit::Passed; 2]);
    let rollout = action(
        true,
        &[
            (Script::NewMessage, retried),
            (Script::NewSchema, discards(Old)),
        ],
    );
    assert_eq!(rollout.verdicts(), [Exit::Failed]);
}

#[test]
fn new_content_for_an_old_idempotency_key_is_a_warning() {
    let post = |version| {
        let mut post = call("POST /mails", 2);
        post.is_durable = true;
        vec![(version, receive(1)), (version, post)]
    };
    for (is_key_refused, verdict) in [(true, Exit::Passed), (false, Exit::Failed)] {
        let reference = Observation {
            calls: post(Old),
            ..sends(Old, 1)
        };
        let retry = Observation {
            calls: post(New),
            keys: vec!["mail-1".to_owned(); 2],
            is_key_refused,
            ..raises(New, "MailError: cannot send")
        };
        let rollout = action(
            false,
            &[
                (Script::Reference(Old), reference),
                (Script::OldMessage, retry),
            ],
        );
        assert_eq!(rollout.verdicts(), [verdict]);
    }
}

#[test]
fn the_keys_of_a_job_that_failed_on_its_idempotency_key_are_no_duplicate() {
    let attempt = |version| {
        let mut post = call("POST /mails", 2);
        post.is_durable = true;
        vec![(version, receive(1)), (version, post)]
    };
    for (mails, verdict) in [(1, Exit::Passed), (2, Exit::Failed)] {
        let reference = Observation {
            calls: attempt(Old),
            ..sends(Old, 1)
        };
        let failed_job = Record::new([
            ("key", "jobs:failed".into()),
            ("type", "list".into()),
            ("value", "mail".into()),
        ]);
        let keys = Store::new(StoreKind::Keys, "redis".to_owned(), vec![failed_job]);
        let stores = vec![requests(mails), keys];
        let retry = Observation {
            state: Some(State::new(stores, UNIX_EPOCH, UNIX_EPOCH)),
            calls: [attempt(New), attempt(New)].concat(),
            keys: vec!["mail-1".to_owned(); 3],
            is_key_refused: true,
            ..raises(New, "MailError: cannot send")
        };
        let rollout = action(
            false,
            &[
                (Script::Reference(Old), reference),
                (Script::OldMessage, retry),
            ],
        );
        assert_eq!(rollout.verdicts(), [verdict], "{mails} mails");
    }
}

#[test]
fn an_old_worker_that_misses_a_column_gets_the_advice_for_schemas() {
    let error = raises(Old, "UndefinedColumn: column \"email\" does not exist");
    let findings = action(true, &[(Script::NewMessage, error)])
        .report()
        .findings();
    let crate::Basis::Rollout(basis) = &findings[0].basis else {
        panic!("the finding is not one of a rollout");
    };
    let fix = basis.fix.as_ref().unwrap();
    assert!(fix.contains("works with both schemas"), "{fix}");
}

#[test]
fn a_row_that_an_old_server_writes_after_the_migration_rules_out_any_overlap() {
    let rollout = action(true, &[(Script::OldServer, sends(New, 0))]);
    assert!(
        rollout
            .report()
            .answer()
            .starts_with("stop the old version")
    );
    let both = [Script::OldMessage, Script::OldServer].map(|script| (script, discards(New)));
    assert_eq!(action(true, &both).report().findings()[0].tests.len(), 1);
}
