//! One rehearsal of an exploration: the messages are submitted, a fault strikes or none
//! does, and what is durable at the end is read.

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

/// How often a client that was not told its job tries again.
const TRIES: u32 = 20;
/// How long it waits before.
const BETWEEN_TRIES: Duration = Duration::from_millis(50);

/// What a rehearsal is to do.
pub(crate) struct Order {
    pub(crate) title: Title,
    pub(crate) messages: Vec<MessageName>,
    pub(crate) faults: Vec<Fault>,
    /// How much later the ids of databases begin.
    pub(crate) offset: i64,
    pub(crate) directory: PathBuf,
    /// How many instances of processes run, where it is not as the manifest says.
    pub(crate) instances: Vec<(RoleName, u32)>,
    /// Whether its calls are kept as they pass.
    pub(crate) recorded: bool,
    /// When who deleted a message and only receives is at rest; none: after the usual time.
    pub(crate) rest: Option<Duration>,
    /// Kinds of content for some of the messages; the others are of the manifest's first.
    pub(crate) kinds: BTreeMap<MessageName, String>,
    /// Asked once everything is quiet: whether to watch for `limits.linger` more.
    pub(crate) lingers: Lingers,
}

/// Decides by what is durable, and by the ends of messages, whether a rehearsal lingers.
pub(crate) type Lingers = Box<dyn Fn(&Durable, &Ends) -> bool + Send>;

/// The last end of each message that has one, for each of its subscribers.
pub(crate) type Ends = Vec<(MessageName, String)>;

/// How things stood when everything was quiet for the first time.
#[derive(Default)]
pub(crate) struct FirstQuiet {
    pub(crate) durable: Durable,
    /// How many calls had been made.
    pub(crate) calls: usize,
}

/// What a rehearsal came to.
pub(crate) struct Trial {
    pub(crate) judgement: Judgement,
    pub(crate) durable: Durable,
    /// Every call.
    pub(crate) survey: Vec<Site>,
    /// Empty unless it lingered.
    pub(crate) first_quiet: FirstQuiet,
    pub(crate) ends: Ends,
    /// Its history, without what its end did to the processes.
    pub(crate) entries: Vec<Entry>,
    /// Why it did not come to rest.
    pub(crate) unrest: Option<Restless>,
    pub(crate) history: PathBuf,
    /// Whether there was a fault at all.
    pub(crate) struck: bool,
    /// Whether a fault strikes every time.
    pub(crate) for_ever: bool,
    /// Whether a fault that need not come to it was never met.
    pub(crate) unreached: bool,
    /// Its calls as they passed, if they were asked for, and all ids that are known.
    pub(crate) recording: (Vec<Passed>, BTreeMap<String, MessageName>),
}

/// Why a rehearsal did not come to rest.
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

/// Runs one rehearsal, from a fresh deployment to its end.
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
            .expect("exploring strikes messages that it declared");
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
            text: format!("it took longer than {limit:?} (`limits.scenario`)"),
            blame: Blame::Harness,
        }),
    };
    Ok((rehearsal.durable().await?, unrest))
}

/// Submits all messages and waits until everything is quiet.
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
                text: format!("the client of {message} was never told its job: {reason}"),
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
