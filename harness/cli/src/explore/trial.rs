//! Runs a *trial*: one rehearsal for `explore` or `record`. A trial submits the messages, injects
//! any faults and reads the final durable state.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::check::CheckResult;
use rehearsal_checker::history::{Conclusion, Entry};
use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_engine::fault::{Fault, Times};
use rehearsal_engine::rehearsal::{
    Blame, DurableState, Environment, IdleError, Plan, RecordedCall, Rehearsal, RehearsalError,
    RehearsalInfo, RejectionCause, Submission, SurveyedCall,
};
use rehearsal_gherkin::{Interrupt, Scheduler, Slot};

/// How many times the client tries to submit a message before it gives up.
const MAX_SUBMIT_ATTEMPTS: u32 = 20;
const SUBMIT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The configuration of one rehearsal.
pub(crate) struct TrialConfig {
    pub(crate) info: RehearsalInfo,
    pub(crate) messages: Vec<MessageName>,
    pub(crate) faults: Vec<Fault>,
    /// The starting offset of database sequences.
    pub(crate) sequence_offset: i64,
    pub(crate) directory: PathBuf,
    /// Instance counts that override the manifest.
    pub(crate) instances: Vec<(RoleName, u32)>,
    /// Whether to keep the full contents of each call.
    pub(crate) record_calls: bool,
    /// How long a worker must only poll after a delete before it counts as idle. `None` uses the
    /// default.
    pub(crate) idle_after: Option<Duration>,
    /// The entry of `messages.kinds` to use for each message. Messages that are not listed here use
    /// the first entry.
    pub(crate) kinds: BTreeMap<MessageName, String>,
    /// Decides whether to run the observation period. Called when the system first becomes idle.
    pub(crate) should_observe: ObservePredicate,
}

/// Decides whether an observation period is needed.
pub(crate) type ObservePredicate = Box<dyn Fn(&DurableState, &TerminalStates) -> bool + Send>;

/// The last terminal state of each finished message. A message that goes to several subscribers has
/// one entry for each of them.
pub(crate) type TerminalStates = Vec<(MessageName, String)>;

/// The state when the system first became idle.
#[derive(Default)]
pub(crate) struct FirstIdle {
    pub(crate) durable: DurableState,
    /// The number of calls that the processes had made by then.
    pub(crate) calls: usize,
}

/// The results of one rehearsal.
pub(crate) struct Trial {
    pub(crate) check_result: CheckResult,
    pub(crate) durable: DurableState,
    /// Every call that the processes made, in order.
    pub(crate) calls: Vec<SurveyedCall>,
    /// The state just before the observation period. Empty if the observation period was skipped.
    pub(crate) first_idle: FirstIdle,
    pub(crate) terminal_states: TerminalStates,
    /// The history entries that were recorded before the harness began to stop the processes.
    pub(crate) entries: Vec<Entry>,
    /// The reason that the system did not become idle.
    pub(crate) not_idle: Option<IdleFailure>,
    pub(crate) history: PathBuf,
    /// Whether the trial was configured with any fault.
    pub(crate) has_faults: bool,
    /// Whether the trial has a fault that is injected every time its crash point is reached.
    pub(crate) has_permanent_fault: bool,
    /// Whether the second fault of a pair was not injected, because its crash point was never
    /// reached.
    pub(crate) unreached: bool,
    /// The full contents of each call, and a map from each known ID to its message. The list of
    /// calls is empty unless `TrialConfig::record_calls` is true.
    pub(crate) recording: (Vec<RecordedCall>, BTreeMap<String, MessageName>),
}

/// The reason that a system did not become idle.
pub(crate) struct IdleFailure {
    pub(crate) text: String,
    pub(crate) blame: Blame,
}

/// Runs two rehearsals in parallel. Returns `None` if they are interrupted.
pub(crate) fn rehearse_both(
    environment: &Arc<Environment>,
    configs: [TrialConfig; 2],
    interrupt: &Interrupt,
) -> Result<Option<[Trial; 2]>, RehearsalError> {
    let jobs = configs.map(|config| {
        let environment = Arc::clone(environment);
        move |slot: &Slot| rehearse(&environment, config, slot)
    });
    let scheduler = Scheduler::new(NonZeroUsize::MIN.saturating_add(1), 0);
    let results = scheduler.run(jobs.into_iter().enumerate(), || interrupt.is_raised());
    let results: BTreeMap<_, _> = results.collect();
    let trials = results
        .into_values()
        .map(|trial| trial.map_err(RehearsalError::Thread)?);
    Ok(trials.collect::<Result<Vec<_>, _>>()?.try_into().ok())
}

/// Runs one rehearsal on a fresh deployment.
pub(super) fn rehearse(
    environment: &Arc<Environment>,
    config: TrialConfig,
    slot: &Slot,
) -> Result<Trial, RehearsalError> {
    slot.block_on(rehearse_async(environment, config, slot))
        .map_err(RehearsalError::Thread)?
}

async fn rehearse_async(
    environment: &Arc<Environment>,
    config: TrialConfig,
    slot: &Slot,
) -> Result<Trial, RehearsalError> {
    let mut plan = Plan::default();
    let kinds = &environment.manifest().messages.kinds;
    let kind = kinds.keys().next().map_or("plain", String::as_str);
    for message in &config.messages {
        plan.declare(
            message,
            config.kinds.get(message).map_or(kind, String::as_str),
        );
    }
    plan.enable_survey(config.sequence_offset);
    for (role, instances) in config.instances {
        plan.set_instances(role, instances);
    }
    let has_permanent_fault = config
        .faults
        .iter()
        .any(|fault| fault.scope.times == Times::Every);
    let has_faults = !config.faults.is_empty();
    if let Some(idle_after) = config.idle_after {
        plan.set_idle_after(idle_after);
    }
    if config.record_calls {
        plan.enable_recording();
    }
    for fault in config.faults {
        plan.arm(fault)
            .expect("faults only target declared messages");
    }
    let directory = config.directory;
    let mut rehearsal = Rehearsal::start(environment, &plan, &config.info, directory).await?;
    let mut done = drive(&mut rehearsal, &config.messages).await;
    let mut first_idle = FirstIdle::default();
    if let Ok((durable, None)) = &mut done
        && (rehearsal.has_untriggered_fault()
            || (config.should_observe)(durable, &terminal_states(&rehearsal)))
    {
        first_idle.durable = std::mem::take(durable);
        first_idle.calls = rehearsal.survey().len();
        slot.release();
        rehearsal.wait_observation_period().await;
        done = drive(&mut rehearsal, &[]).await;
    }
    let entries = rehearsal.history().entries();
    let concluded = match &done {
        Ok((_, None)) => (Conclusion::Passed, Vec::new()),
        Ok((_, Some(failure))) => (Conclusion::Failed, vec![failure.text.clone()]),
        Err(error) => (Conclusion::Error, vec![error.to_string()]),
    };
    rehearsal.conclude(concluded.0, concluded.1);
    let calls = rehearsal.survey();
    rehearsal.end().await;
    let recording = rehearsal.recording();
    let (durable, not_idle) = done?;
    Ok(Trial {
        check_result: rehearsal.check(),
        first_idle,
        entries,
        durable,
        calls,
        terminal_states: terminal_states(&rehearsal),
        not_idle,
        history: rehearsal.history().path().to_owned(),
        recording,
        has_faults,
        has_permanent_fault,
        unreached: rehearsal.has_only_optional_unconfirmed(),
    })
}

fn terminal_states(rehearsal: &Rehearsal) -> TerminalStates {
    rehearsal.ledger(|ledger| {
        let last = ledger.subscriber_accounts().filter_map(|subscriber| {
            let (_, state) = subscriber.account.terminals.last()?;
            Some((subscriber.message.clone(), state.clone()))
        });
        last.collect()
    })
}

async fn drive(
    rehearsal: &mut Rehearsal,
    messages: &[MessageName],
) -> Result<(DurableState, Option<IdleFailure>), RehearsalError> {
    let limit = rehearsal.manifest().limits.scenario;
    let driven = tokio::time::timeout(limit, submit_and_wait(rehearsal, messages)).await;
    let not_idle = match driven {
        Ok(not_idle) => not_idle?,
        Err(_) => Some(IdleFailure {
            text: format!("the rehearsal exceeded `limits.scenario` ({limit:?})"),
            blame: Blame::Harness,
        }),
    };
    Ok((rehearsal.durable().await?, not_idle))
}

/// Submits all messages and waits until the system is idle.
async fn submit_and_wait(
    rehearsal: &mut Rehearsal,
    messages: &[MessageName],
) -> Result<Option<IdleFailure>, RehearsalError> {
    for message in messages {
        let mut rejection = None;
        for _ in 0..MAX_SUBMIT_ATTEMPTS {
            match rehearsal.submit(message).await? {
                Submission::Accepted { .. } => {
                    rejection = None;
                    break;
                }
                Submission::Rejected { reason, status } => {
                    rejection = Some((reason, rehearsal.rejection_cause(message, status)));
                    tokio::time::sleep(SUBMIT_RETRY_DELAY).await;
                }
            }
        }
        if let Some((reason, rejection)) = rejection {
            return Ok(Some(IdleFailure {
                text: format!("the client never received a job ID for {message}: {reason}"),
                blame: match rejection {
                    RejectionCause::System => Blame::System,
                    RejectionCause::Scenario => Blame::Scenario,
                    RejectionCause::Harness
                    | RejectionCause::Manifest
                    | RejectionCause::Request => Blame::Harness,
                },
            }));
        }
    }
    let snapshot = rehearsal.snapshot().await?;
    Ok(snapshot.err().map(|not_idle| IdleFailure {
        blame: match &not_idle {
            IdleError::NotIdle(timeout) => timeout.blame(),
            IdleError::Stopped(_) => Blame::System,
        },
        text: not_idle.to_string(),
    }))
}
