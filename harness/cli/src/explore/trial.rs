//! Runs one rehearsal of an exploration: submits the messages, injects any faults and reads the
//! final durable state.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::{Conclusion, Entry};
use rehearsal_checker::judge::Judgement;
use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_engine::fault::{Fault, Times};
use rehearsal_engine::rehearsal::{
    Blame, Durable, Environment, Passed, Plan, Refusal, Rehearsal, RehearsalError, Site,
    Submission, Title, Unrest,
};
use rehearsal_gherkin::{Interrupt, Scheduler, Slot};

/// The maximum number of times that the client submits a message without getting a job ID.
const TRIES: u32 = 20;
const BETWEEN_TRIES: Duration = Duration::from_millis(50);

/// The configuration of one rehearsal.
pub(crate) struct Order {
    pub(crate) title: Title,
    pub(crate) messages: Vec<MessageName>,
    pub(crate) faults: Vec<Fault>,
    /// The starting offset of database sequences.
    pub(crate) offset: i64,
    pub(crate) directory: PathBuf,
    /// Instance counts that override the manifest.
    pub(crate) instances: Vec<(RoleName, u32)>,
    /// Whether to keep the full contents of each call.
    pub(crate) recorded: bool,
    /// How long a worker that deleted a message must only poll before it counts as idle. `None`
    /// uses the default.
    pub(crate) rest: Option<Duration>,
    /// The kinds of specific messages. Other messages use the first kind in the manifest.
    pub(crate) kinds: BTreeMap<MessageName, String>,
    /// Called once the system is idle, to decide whether to keep observing it for `limits.observe`.
    pub(crate) lingers: Lingers,
}

/// Decides from the durable state and the terminal states whether an observation period is needed.
pub(crate) type Lingers = Box<dyn Fn(&Durable, &Ends) -> bool + Send>;

/// The last terminal state of each finished message, once per subscriber.
pub(crate) type Ends = Vec<(MessageName, String)>;

/// The state when the system first became idle.
#[derive(Default)]
pub(crate) struct FirstQuiet {
    pub(crate) durable: Durable,
    /// The number of calls so far.
    pub(crate) calls: usize,
}

/// The results of one rehearsal.
pub(crate) struct Trial {
    pub(crate) judgement: Judgement,
    pub(crate) durable: Durable,
    /// All calls.
    pub(crate) survey: Vec<Site>,
    /// Empty unless there was an observation period.
    pub(crate) first_quiet: FirstQuiet,
    pub(crate) ends: Ends,
    /// The history, excluding the shutdown of the processes.
    pub(crate) entries: Vec<Entry>,
    /// The reason that the system did not become idle.
    pub(crate) unrest: Option<Restless>,
    pub(crate) history: PathBuf,
    /// Whether any fault was armed.
    pub(crate) struck: bool,
    /// Whether a fault is injected every time.
    pub(crate) for_ever: bool,
    /// Whether an optional fault was never reached.
    pub(crate) unreached: bool,
    /// The recorded calls, if requested, and all known IDs.
    pub(crate) recording: (Vec<Passed>, BTreeMap<String, MessageName>),
}

/// The reason that a system did not become idle.
pub(crate) struct Restless {
    pub(crate) text: String,
    pub(crate) blame: Blame,
}

/// Runs two rehearsals in parallel. Returns `None` if they are interrupted.
pub(crate) fn rehearse_both(
    environment: &Arc<Environment>,
    orders: [Order; 2],
    interrupt: &Interrupt,
) -> Result<Option<[Trial; 2]>, RehearsalError> {
    let jobs = orders.map(|order| {
        let environment = Arc::clone(environment);
        move |slot: &Slot| rehearse(&environment, order, slot)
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
    order: Order,
    slot: &Slot,
) -> Result<Trial, RehearsalError> {
    slot.block_on(rehearse_here(environment, order, slot))
        .map_err(RehearsalError::Thread)?
}

async fn rehearse_here(
    environment: &Arc<Environment>,
    order: Order,
    slot: &Slot,
) -> Result<Trial, RehearsalError> {
    let mut plan = Plan::default();
    let kinds = &environment.manifest().messages.kinds;
    let kind = kinds.keys().next().map_or("plain", String::as_str);
    for message in &order.messages {
        plan.declare(
            message,
            order.kinds.get(message).map_or(kind, String::as_str),
        );
    }
    plan.survey(order.offset);
    for (role, instances) in order.instances {
        plan.run(role, instances);
    }
    let for_ever = order
        .faults
        .iter()
        .any(|fault| fault.scope.times == Times::Every);
    let struck = !order.faults.is_empty();
    if let Some(rest) = order.rest {
        plan.rest_after(rest);
    }
    if order.recorded {
        plan.record();
    }
    for fault in order.faults {
        plan.arm(fault)
            .expect("faults only target declared messages");
    }
    let directory = order.directory;
    let mut rehearsal = Rehearsal::start(environment, &plan, &order.title, directory).await?;
    let mut done = drive(&mut rehearsal, &order.messages).await;
    let mut first_quiet = FirstQuiet::default();
    if let Ok((durable, None)) = &mut done
        && (rehearsal.awaits_fault() || (order.lingers)(durable, &ends(&rehearsal)))
    {
        first_quiet.durable = std::mem::take(durable);
        first_quiet.calls = rehearsal.survey().len();
        slot.release();
        rehearsal.linger().await;
        done = drive(&mut rehearsal, &[]).await;
    }
    let entries = rehearsal.history().entries();
    let concluded = match &done {
        Ok((_, None)) => (Conclusion::Passed, Vec::new()),
        Ok((_, Some(restless))) => (Conclusion::Failed, vec![restless.text.clone()]),
        Err(error) => (Conclusion::Error, vec![error.to_string()]),
    };
    rehearsal.conclude(concluded.0, concluded.1);
    let survey = rehearsal.survey();
    rehearsal.end().await;
    let recording = rehearsal.recording();
    let (durable, unrest) = done?;
    Ok(Trial {
        judgement: rehearsal.judgement(),
        first_quiet,
        entries,
        durable,
        survey,
        ends: ends(&rehearsal),
        unrest,
        history: rehearsal.history().path().to_owned(),
        recording,
        struck,
        for_ever,
        unreached: rehearsal.lacks_what_may_be(),
    })
}

fn ends(rehearsal: &Rehearsal) -> Ends {
    rehearsal.ledger(|ledger| {
        let last = ledger.shares().filter_map(|share| {
            let (_, end) = share.account.ends.last()?;
            Some((share.message.clone(), end.clone()))
        });
        last.collect()
    })
}

async fn drive(
    rehearsal: &mut Rehearsal,
    messages: &[MessageName],
) -> Result<(Durable, Option<Restless>), RehearsalError> {
    let limit = rehearsal.manifest().limits.scenario;
    let driven = tokio::time::timeout(limit, settle(rehearsal, messages)).await;
    let unrest = match driven {
        Ok(unrest) => unrest?,
        Err(_) => Some(Restless {
            text: format!("the rehearsal exceeded `limits.scenario` ({limit:?})"),
            blame: Blame::Harness,
        }),
    };
    Ok((rehearsal.durable().await?, unrest))
}

/// Submits all messages and waits until the system is idle.
async fn settle(
    rehearsal: &mut Rehearsal,
    messages: &[MessageName],
) -> Result<Option<Restless>, RehearsalError> {
    for message in messages {
        let mut refusal = None;
        for _ in 0..TRIES {
            match rehearsal.submit(message).await? {
                Submission::Accepted { .. } => {
                    refusal = None;
                    break;
                }
                Submission::Refused { reason, status } => {
                    refusal = Some((reason, rehearsal.refusal(message, status)));
                    tokio::time::sleep(BETWEEN_TRIES).await;
                }
            }
        }
        if let Some((reason, refusal)) = refusal {
            return Ok(Some(Restless {
                text: format!("the client never received a job ID for {message}: {reason}"),
                blame: match refusal {
                    Refusal::System => Blame::System,
                    Refusal::Scenario => Blame::Scenario,
                    Refusal::Harness | Refusal::Manifest | Refusal::Request => Blame::Harness,
                },
            }));
        }
    }
    let quiet = rehearsal.snapshot().await?;
    Ok(quiet.err().map(|unrest| Restless {
        blame: match &unrest {
            Unrest::NotQuiet(not_quiet) => not_quiet.blame(),
            Unrest::Stopped(_) => Blame::System,
        },
        text: unrest.to_string(),
    }))
}
