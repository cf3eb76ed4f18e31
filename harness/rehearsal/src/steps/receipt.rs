//! Assertions on queue operations: sends, receives and the use of receipt handles.

use nix::sys::signal::Signal;
use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{Incarnation, MessageName, RoleName};
use rehearsal_gherkin::{Phrase, StepError};
use rustc_hash::FxHashSet;

use super::figure::Figure;
use super::{Messages, ScenarioWorld, Step};

pub(super) fn pack() -> Vec<Step> {
    vec![
        Phrase::then("the {process} stopped polling after {signal}")
            .doc("Checks that no incarnation of the process started a receive after getting the \
             signal. If none got the signal, the scenario is inconclusive.")
            .example("Then the worker stopped polling after SIGTERM")
            .run(async |world: &mut ScenarioWorld, role: RoleName, signal: Signal| {
                let history = world.at_rest().await?.history();
                match history.read(|entries| received_after(entries, &role, signal.as_str())) {
                    (0, _) => Err(StepError::unproven(format!("cannot check polling after {signal}: the {role} never got that signal"))),
                    (_, None) => Ok(()),
                    (_, Some(seq)) => Err(StepError::failed(format!("the {role} started a receive after {signal} (history: {seq})"))),
                }
            }),
        Phrase::then("no receipt handle was used after a delete or release")
            .doc("Checks that no receipt handle was used for a delete or a visibility change after \
             its message was deleted or released. If no message was deleted or released, the \
             scenario is inconclusive.")
            .example("Then no receipt handle was used after a delete or release")
            .run(async |world: &mut ScenarioWorld| match world.at_rest().await?.history().read(touched_after_end) {
                (0, None) => Err(StepError::unproven("no message was deleted or released, so there are no receipt handles to check")),
                (_, None) => Ok(()),
                (_, Some((ended, again))) => Err(StepError::failed(format!(
                    "a receipt handle was used after its message was deleted or released \
                     (history: {ended}, {again})"
                ))),
            }),
        Phrase::then("the visibility timeout of {message} was extended {count} time(s)")
            .doc("Counts how often the visibility timeout of the message was extended. If 0 is \
             accepted and the message was never submitted, the scenario is inconclusive.")
            .example("Then the visibility timeout of M1 was extended at least 2 times")
            .run(async |world: &mut ScenarioWorld, wanted: MessageName, expected: Figure| {
                world.check_countable(std::slice::from_ref(&wanted), expected).await?;
                world.at_rest().await?;
                let seen = world.cite(|event| {
                    matches!(event, Event::VisibilityChanged { message: Some(message), seconds, .. }
                        if *message == wanted && *seconds > 0)
                });
                expected.judge(format!("visibility timeout extensions of {wanted}"), seen.len())
            }),
        Phrase::then("{messages} was/were sent {count} time(s)")
            .doc("Counts the queue messages that queues accepted for each message. Accepts a number \
             or a range such as `1 to 2`, `at least 2` or `at most 4`.")
            .example("Then M1 was sent 1 to 2 times")
            .run(async |world: &mut ScenarioWorld, messages: Messages, expected: Figure| {
                world.check_countable(&messages, expected).await?;
                world.snapshot().await?;
                world.check_queues_are_seen()?;
                world.running().await?.ledger(|ledger| {
                    messages.iter().try_for_each(|message| {
                        let sent = ledger.accounts.get(message).map_or(0, |account| account.sent.len());
                        expected.judge(format!("sends of {message}"), sent)
                    })
                })
            }),
    ]
}

/// Returns the number of incarnations that got the signal, and the first receive after it.
fn received_after(entries: &[Entry], role: &RoleName, wanted: &str) -> (usize, Option<u64>) {
    let mut signalled: FxHashSet<&Incarnation> = FxHashSet::default();
    for entry in entries {
        match &entry.event {
            Event::Signalled {
                incarnation,
                signal,
                ..
            } if incarnation.role == *role && signal == wanted => {
                signalled.insert(incarnation);
            }
            Event::Receiving { incarnation, .. } if signalled.contains(incarnation) => {
                return (signalled.len(), Some(entry.seq));
            }
            _ => {}
        }
    }
    (signalled.len(), None)
}

/// Returns the number of receipt handles that were deleted or released. If one was used again, also
/// returns the sequence numbers of its release and its reuse.
fn touched_after_end(entries: &[Entry]) -> (usize, Option<(u64, u64)>) {
    let mut ended: std::collections::BTreeMap<&str, u64> = std::collections::BTreeMap::new();
    for entry in entries {
        let (receipt, ends) = match &entry.event {
            Event::Deleted { receipt, .. } => (receipt, true),
            Event::VisibilityChanged {
                receipt, seconds, ..
            } => (receipt, *seconds == 0),
            _ => continue,
        };
        if let Some(at) = ended.get(receipt.as_str()) {
            return (ended.len(), Some((*at, entry.seq)));
        }
        if ends {
            ended.insert(receipt, entry.seq);
        }
    }
    (ended.len(), None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::judge::story::{Story, packer};
    use rehearsal_core::ids::CallId;

    #[test]
    fn receipts_are_counted_before_they_are_found_untouched() {
        let released = |receipt: &str| Event::VisibilityChanged {
            call: CallId(1),
            receipt: receipt.into(),
            message: None,
            seconds: 0,
        };
        assert_eq!(touched_after_end(&Story::new().entries()), (0, None));
        let story = Story::new().then(released("one"));
        assert_eq!(touched_after_end(&story.entries()), (1, None));
        let story = story.then(released("one"));
        assert_eq!(touched_after_end(&story.entries()), (1, Some((2, 3))));
    }

    #[test]
    fn only_who_got_the_signal_may_receive_no_more() {
        let asks = |story: Story, start| {
            story.then(Event::Receiving {
                call: CallId(9),
                incarnation: packer(start),
                at_most: 1,
                hides: None,
            })
        };
        let asked = asks(Story::new(), 1);
        let role = RoleName::from("packer");
        assert_eq!(
            received_after(&asked.entries(), &role, "SIGTERM"),
            (0, None)
        );
        let signalled = asked.then(Event::Signalled {
            incarnation: packer(1),
            signal: "SIGTERM".to_owned(),
            fault: None,
        });
        assert_eq!(
            received_after(&signalled.entries(), &role, "SIGTERM"),
            (1, None)
        );
        let other = asks(signalled.clone(), 2);
        assert_eq!(
            received_after(&other.entries(), &role, "SIGTERM"),
            (1, None)
        );
        let late = asks(signalled, 1);
        assert_eq!(
            received_after(&late.entries(), &role, "SIGTERM"),
            (1, Some(4))
        );
    }
}
