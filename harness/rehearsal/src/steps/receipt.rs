//! Assertions on queue operations: sends, receives and the use of receipt handles.

use nix::sys::signal::Signal;
use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{Incarnation, MessageName, RoleName};
use rehearsal_gherkin::{StepDefinition, StepError};
use rustc_hash::{FxHashMap, FxHashSet};

use super::count::Count;
use super::process::wait_for_exits;
use super::queue::{Place, queue_messages};
use super::{Messages, ScenarioWorld, Step};

pub(super) fn definitions() -> Vec<Step> {
    vec![
        StepDefinition::then("the {process} stopped polling after {signal}")
            .doc(
                "Checks that no incarnation of the process polled the queue after getting the \
                 signal. If none got the signal, the scenario is inconclusive.",
            )
            .example("Then the worker stopped polling after SIGTERM")
            .run(
                async |world: &mut ScenarioWorld, role: RoleName, signal: Signal| {
                    wait_for_exits(world, &role).await?;
                    let history = world.running().await?.history();
                    match history.read(|entries| received_after(entries, &role, signal.as_str())) {
                        (0, _) => Err(StepError::inconclusive(format!(
                            "cannot check polling after {signal}: the {role} never got that signal"
                        ))),
                        (_, None) => Ok(()),
                        (_, Some(seq)) => Err(StepError::failed(format!(
                            "the {role} polled the queue after {signal} (history: {seq})"
                        ))),
                    }
                },
            ),
        StepDefinition::then("no receipt handle was used after a delete or release")
            .doc(
                "Checks that the system stopped using each receipt handle once it had deleted or \
                 released the message. If no message was deleted or released, the scenario is \
                 inconclusive.",
            )
            .example("Then no receipt handle was used after a delete or release")
            .run(async |world: &mut ScenarioWorld| {
                match world
                    .wait_until_idle()
                    .await?
                    .history()
                    .read(find_reused_receipt)
                {
                    (0, None) => Err(StepError::inconclusive(
                        "no message was deleted or released, so there are no receipt handles to \
                         check",
                    )),
                    (_, None) => Ok(()),
                    (_, Some((closed, reused))) => Err(StepError::failed(format!(
                        "a receipt handle was used after its message was deleted or released \
                         (history: {closed}, {reused})"
                    ))),
                }
            }),
        StepDefinition::then("the visibility timeout of {message} was extended {count} time(s)")
            .doc(
                "Counts how often the visibility timeout of the message was extended. If the \
                 message was never submitted and the expected range includes 0, the scenario is \
                 inconclusive.",
            )
            .example("Then the visibility timeout of M1 was extended at least 2 times")
            .run(
                async |world: &mut ScenarioWorld, target: MessageName, expected: Count| {
                    world
                        .check_countable(std::slice::from_ref(&target), expected)
                        .await?;
                    world.wait_until_idle().await?;
                    let extensions = world.find_entries(|event| {
                        matches!(event, Event::VisibilityChanged { message: Some(message), .. }
                        if *message == target)
                    });
                    expected.check(
                        format!("visibility timeout extensions of {target}"),
                        extensions.len(),
                    )
                },
            ),
        StepDefinition::then("{messages} was/were sent {count} time(s)")
            .with_synonyms("queue enqueued")
            .doc(
                "Counts how often each message was successfully sent to a queue, except to output \
                 queues. Accepts a number or a range such as `1 to 2`, `at least 2` or `at most 4`.",
            )
            .example("Then M1 was sent 1 to 2 times")
            .run(
                async |world: &mut ScenarioWorld, messages: Messages, expected: Count| {
                    world.check_countable(&messages, expected).await?;
                    world.snapshot().await?;
                    world.check_queues_observable()?;
                    let outputs = Place::new("output").queues(world.manifest()).unwrap_or_default();
                    let mut sends: FxHashMap<MessageName, usize> = FxHashMap::default();
                    let all = world.running().await?.observer().with_ledger(queue_messages);
                    let inputs = all.into_iter().filter(|queued| !outputs.contains(&queued.sent_to));
                    for owner in inputs.flat_map(|queued| queued.owners) {
                        *sends.entry(owner).or_default() += 1;
                    }
                    messages.iter().try_for_each(|message| {
                        let sent = sends.get(message).copied().unwrap_or_default();
                        expected.check(format!("sends of {message}"), sent)
                    })
                },
            ),
    ]
}

/// Returns how many incarnations got the signal. If any of them polled afterward, also returns the
/// sequence number of the first such poll.
fn received_after(entries: &[Entry], role: &RoleName, signal_name: &str) -> (usize, Option<u64>) {
    let mut signaled: FxHashSet<&Incarnation> = FxHashSet::default();
    for entry in entries {
        match &entry.event {
            Event::Signaled {
                incarnation,
                signal,
                ..
            } if incarnation.role == *role && signal == signal_name => {
                signaled.insert(incarnation);
            }
            Event::Receiving { incarnation, .. } if signaled.contains(incarnation) => {
                return (signaled.len(), Some(entry.seq));
            }
            _ => {}
        }
    }
    (signaled.len(), None)
}

/// Counts the receipt handles that deleted or released a message. If a handle was reused, also
/// returns the sequence numbers of both uses.
fn find_reused_receipt(entries: &[Entry]) -> (usize, Option<(u64, u64)>) {
    let mut closed: std::collections::BTreeMap<&str, u64> = std::collections::BTreeMap::new();
    for entry in entries {
        let (receipt, is_final) = match &entry.event {
            Event::Deleted { receipt, .. } | Event::Released { receipt, .. } => (receipt, true),
            Event::VisibilityChanged { receipt, .. } => (receipt, false),
            _ => continue,
        };
        if let Some(at) = closed.get(receipt.as_str()) {
            return (closed.len(), Some((*at, entry.seq)));
        }
        if is_final {
            closed.insert(receipt, entry.seq);
        }
    }
    (closed.len(), None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::check::story::{HistoryBuilder, packer};
    use rehearsal_core::ids::CallId;

    #[test]
    fn detects_reused_receipt() {
        let released = |receipt: &str| Event::Released {
            call: CallId(1),
            receipt: receipt.into(),
            message: None,
        };
        assert_eq!(
            find_reused_receipt(&HistoryBuilder::new().entries()),
            (0, None)
        );
        let story = HistoryBuilder::new().then(released("one"));
        assert_eq!(find_reused_receipt(&story.entries()), (1, None));
        let story = story.then(released("one"));
        assert_eq!(find_reused_receipt(&story.entries()), (1, Some((2, 3))));
    }

    #[test]
    fn only_signaled_incarnation_must_stop_polling() {
        let with_receive = |story: HistoryBuilder, start| {
            story.then(Event::Receiving {
                call: CallId(9),
                incarnation: packer(start),
                max_messages: 1,
                visibility_timeout: None,
            })
        };
        let received = with_receive(HistoryBuilder::new(), 1);
        let role = RoleName::from("packer");
        assert_eq!(
            received_after(&received.entries(), &role, "SIGTERM"),
            (0, None)
        );
        let signaled = received.then(Event::Signaled {
            incarnation: packer(1),
            signal: "SIGTERM".to_owned(),
            fault: None,
        });
        assert_eq!(
            received_after(&signaled.entries(), &role, "SIGTERM"),
            (1, None)
        );
        let other = with_receive(signaled.clone(), 2);
        assert_eq!(
            received_after(&other.entries(), &role, "SIGTERM"),
            (1, None)
        );
        let late = with_receive(signaled, 1);
        assert_eq!(
            received_after(&late.entries(), &role, "SIGTERM"),
            (1, Some(4))
        );
    }
}
