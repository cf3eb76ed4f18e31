//! Steps that fail or count the requests to one service, whichever process sends them.

use std::sync::Arc;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{DependencyName, MessageName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault::{Effect, Fault, Times, Trigger};
use rehearsal_engine::rehearsal::Rehearsal;
use rehearsal_gherkin::{StepDefinition, StepError};
use rehearsal_manifest::Manifest;

use super::count::Count;
use super::fault::fault_step;
use super::outage::unconditional_outage;
use super::parameters::Frequency;
use super::waiting::wait_for_count;
use super::{Messages, ScenarioWorld, Step, StepResult};

pub(super) const RECEIVED: &str =
    "the {dependency} received/receives {count} request(s) for {target}";
pub(super) const AWAITED: &str = "the {dependency} received/receives {int} request(s) for {target}";

pub(super) fn failures(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        fault_step(
            "the {dependency}",
            "responds/replies/fails with {int}",
            "for {target}",
        )
        .alias("the {dependency} responds/replies/fails with {int} {times}")
        .alias("the {dependency} returns {int} for {target} {times}")
        .alias("the {dependency} returns {int} {times} for {target}")
        .alias("the {dependency} returns {int} for {target}")
        .alias("the {dependency} returns {int} {times}")
        .doc(
            "Responds to the first requests for the message with this HTTP status instead of \
             forwarding them. Like any outage, it must affect at least one request.",
        )
        .example("Given the partner responds with 503 for M1 once")
        .read_and_run(manifest, parse_failure, start_failure),
    ]
}

pub(super) fn counts(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::then(RECEIVED)
            .alias("the {dependency} received/receives {count} request(s)")
            .doc("Counts the requests that the system sent to a service for each message, including \
             reads and failed requests. Without a message, it counts all requests, including health checks.")
            .example("Then the partner received 1 request for M1")
            .run(check_count)
            .with_check(manifest, |manifest: &Manifest, service: DependencyName, _: Count, _: MessageFilter| {
                check_is_service(manifest, &service)
            }),
        StepDefinition::when(AWAITED)
            .alias("the {dependency} received/receives {int} request(s)")
            .alias("the {dependency} has received {int} request(s) for {target}")
            .alias("the {dependency} has received {int} request(s)")
            .doc("Waits until the system has sent at least N requests to a service.")
            .example("When the partner has received 2 requests for M1")
            .run(wait_for_requests)
            .with_check(manifest, |manifest: &Manifest, service: DependencyName, _: usize, _: MessageFilter| {
                check_is_service(manifest, &service)
            }),
    ]
}

fn parse_failure(
    manifest: &Manifest,
    service: DependencyName,
    status: u64,
    target: MessageFilter,
    frequency: Frequency,
) -> Result<Fault, StepError> {
    let effect = Effect::ErrorReply(status.to_string());
    let is_status = true;
    let outage = unconditional_outage(manifest, service, effect, is_status)?;
    let mut fault = frequency.fault(outage.effect, outage.scope.point, target);
    // An outage affects every call until it ends, so the frequency becomes its end.
    match std::mem::replace(&mut fault.scope.times, Times::Every) {
        Times::Every => {}
        Times::First(count) => fault.until.push(Trigger::Calls(count)),
        Times::Nth(_) | Times::From(_) | Times::Among(_) => {
            let error = StepError::invalid("this step can fail only the first requests");
            return Err(error.with_help("to fail a later request, use `gets error` at a stage"));
        }
    }
    Ok(fault)
}

async fn start_failure(world: &mut ScenarioWorld, fault: Fault) -> StepResult {
    let Some(messages) = selected(world, &fault.scope.messages) else {
        return world.start_outage(fault).await;
    };
    // An outage has one count of calls, but `once` applies to each message.
    for message in messages {
        let mut outage = fault.clone();
        outage.scope.messages = MessageFilter::Only(vec![message]);
        world.start_outage(outage).await?;
    }
    Ok(())
}

/// Returns the messages that are counted separately, or `None` if all requests share one count.
fn selected(world: &ScenarioWorld, target: &MessageFilter) -> Option<Messages> {
    match target {
        MessageFilter::Any => None,
        MessageFilter::Each => Some(world.declared()),
        MessageFilter::Only(messages) => Some(messages.clone()),
    }
}

fn check_is_service(manifest: &Manifest, name: &DependencyName) -> StepResult {
    if manifest.protocol_of(name).is_service() {
        return Ok(());
    }
    let error = StepError::invalid(format!("`{name}` is not a service"));
    Err(error.with_help("count the calls of a process: `the worker made 2 calls of SendMessage`"))
}

async fn check_count(
    world: &mut ScenarioWorld,
    service: DependencyName,
    expected: Count,
    target: MessageFilter,
) -> StepResult {
    let total = total_requests(world.wait_until_idle().await?, &service);
    let Some(messages) = selected(world, &target) else {
        return expected.check(format!("requests to the {service}"), total);
    };
    world.check_countable(&messages, expected).await?;
    let history = world.running().await?.history();
    for message in &messages {
        let name = format!("requests to the {service} for {message}");
        let requests = history.read(|entries| Requests::count(entries, &service, message));
        // A long history drops routine calls from memory, but `total` comes from a tally that still
        // includes them. If the numbers differ, the count for this message may be too low.
        if requests.total < total {
            let reason = format!("cannot count the {name}: the history is too long");
            return Err(StepError::inconclusive(reason));
        }
        if requests.is_undecided(expected) {
            let reason = format!("cannot count the {name}: some requests match no message");
            return Err(StepError::inconclusive(reason));
        }
        expected.check(name, requests.own)?;
    }
    Ok(())
}

async fn wait_for_requests(
    world: &mut ScenarioWorld,
    service: DependencyName,
    minimum: usize,
    target: MessageFilter,
) -> StepResult {
    let name = format!("requests to the {service}");
    let Some(messages) = selected(world, &target) else {
        let count = |rehearsal: &Rehearsal| total_requests(rehearsal, &service);
        return wait_for_count(world, &name, minimum, count).await;
    };
    for message in &messages {
        let count = |rehearsal: &Rehearsal| {
            rehearsal
                .history()
                .read(|entries| Requests::count(entries, &service, message).own)
        };
        wait_for_count(world, &format!("{name} for {message}"), minimum, count).await?;
    }
    Ok(())
}

fn total_requests(rehearsal: &Rehearsal, service: &DependencyName) -> usize {
    rehearsal.history().tally(|tally| {
        tally
            .call_groups()
            .filter(|group| group.normalized.dependency == *service)
            .flat_map(|group| group.at_us.all())
            .count()
    })
}

/// The numbers of requests to one service.
#[derive(Default)]
struct Requests {
    total: usize,
    /// The requests for one message.
    own: usize,
    /// The requests that match no message.
    unattributed: usize,
}

impl Requests {
    fn count(entries: &[Entry], service: &DependencyName, subject: &MessageName) -> Self {
        let mut requests = Self::default();
        let mut performed = 0;
        for entry in entries {
            match &entry.event {
                Event::Called {
                    caller,
                    dependency,
                    messages,
                    ..
                } if dependency == service && caller.incarnation().is_some() => {
                    requests.total += 1;
                    requests.own += usize::from(messages.contains(subject));
                    requests.unattributed += usize::from(messages.is_empty());
                }
                Event::Performed {
                    dependency,
                    message: Some(message),
                    ..
                } if dependency == service && message == subject => performed += 1,
                _ => {}
            }
        }
        // If the job ID becomes known after a request, the `Called` entry lacks the message, and
        // only the stub's `Performed` entry has it. Use the higher of the two counts.
        requests.own = requests.own.max(performed);
        requests
    }

    /// Returns whether the unattributed requests could explain a count that is too low.
    fn is_undecided(&self, expected: Count) -> bool {
        let fits = |count: usize| expected.contains(i64::try_from(count).unwrap_or(i64::MAX));
        !fits(self.own) && (self.own..=self.own + self.unattributed).any(fits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unattributed_request_excuses_only_a_count_that_it_could_complete() {
        let requests = Requests {
            total: 2,
            own: 1,
            unattributed: 1,
        };
        let undecided = [0, 1, 2, 3].map(|count| requests.is_undecided(Count::exactly(count)));
        assert_eq!(undecided, [false, false, true, false]);
    }
}
