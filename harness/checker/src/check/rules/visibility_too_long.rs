//! Rule `visibility-too-long`: reports a message that stays invisible for too long after the
//! process that received it exits. The limit is the queue's visibility timeout, or the manifest's
//! `limits.visibility` if that is longer.
//!
//! When a process exits, the harness makes its in-flight messages visible immediately to save time.
//! This rule computes how long those messages would otherwise have stayed invisible.

use std::time::Duration;

use rehearsal_core::ids::CallId;
use rustc_hash::FxHashMap;

use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::Event;

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let deliveries = ledger.deliveries();
    // The visibility timeout that each receive call has requested.
    let mut receives: FxHashMap<CallId, u64> = FxHashMap::default();
    // The visibility timeout of each receipt handle: (start in microseconds, length in seconds).
    let mut timeouts: FxHashMap<&str, (u64, u64)> = FxHashMap::default();
    let mut violations = Vec::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Receiving {
                call,
                visibility_timeout: Some(seconds),
                ..
            } => {
                receives.insert(*call, *seconds);
            }
            Event::Delivered { call, receipt, .. } => {
                if let Some(seconds) = receives.get(call) {
                    timeouts.insert(receipt, (entry.at_us, *seconds));
                }
            }
            Event::VisibilityChanged {
                receipt, seconds, ..
            } => {
                let seconds = u64::try_from(*seconds).unwrap_or_default();
                timeouts.insert(receipt, (entry.at_us, seconds));
            }
            Event::Released { receipt, .. } => {
                timeouts.insert(receipt, (entry.at_us, 0));
            }
            Event::Expired {
                receipt,
                message_id,
                message,
                owner,
                allowed: Some(allowed),
            } if deliveries.exited_before(owner, entry.seq) => {
                let Some((requested, seconds)) = timeouts.get(receipt.as_str()) else {
                    continue;
                };
                let elapsed = Duration::from_micros(entry.at_us.saturating_sub(*requested));
                let remaining = Duration::from_secs(*seconds).saturating_sub(elapsed);
                if remaining > Duration::from_secs(*allowed) {
                    let name = message.as_ref().map_or(message_id.as_str(), |m| m.as_str());
                    violations.push(Violation {
                        rule: Rule::VisibilityTooLong,
                        text: format!(
                            "{name} would have stayed invisible for {} s after {owner} exited, \
                             but the limit for its queue is {allowed} s",
                            remaining.as_secs()
                        ),
                        evidence: vec![entry.seq],
                    });
                }
            }
            _ => {}
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, packer};
    use crate::history::ExitCause;

    /// Builds a history in which a process receives M1 and sets its visibility timeout to
    /// `seconds`. If `crashes` is set, the process then crashes.
    fn with_timeout(seconds: i64, crashes: bool) -> HistoryBuilder {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy");
        let receipt = format!("copy-{}", history.last_call().0);
        let history = history.then(Event::VisibilityChanged {
            call: CallId(90),
            receipt: receipt.as_str().into(),
            message: Some("M1".into()),
            seconds,
        });
        let history = if crashes {
            history.exited(ExitCause::Requested, &["M1"])
        } else {
            history
        };
        history.then(Event::Expired {
            receipt: receipt.into(),
            message_id: "copy".into(),
            message: Some("M1".into()),
            owner: packer(1),
            allowed: Some(30),
        })
    }

    #[test]
    fn rejects_ten_hour_timeout_after_crash() {
        let violations = with_timeout(36_000, true).check().violations;
        assert_eq!(violations[0].rule, Rule::VisibilityTooLong);
        insta::assert_snapshot!(violations[0].text, @"M1 would have stayed invisible for 35999 s after packer-1#1 exited, but the limit for \
         its queue is 30 s");
    }

    #[test]
    fn accepts_queue_timeout_or_live_owner() {
        assert!(with_timeout(30, true).violated_rules().is_empty());
        assert!(with_timeout(36_000, false).violated_rules().is_empty());
    }

    #[test]
    fn counts_killed_child_only_before_expiry() {
        let killed = Event::ChildKilled {
            incarnation: packer(1),
            pid: 7,
        };
        let history = with_timeout(36_000, false);
        let mut events = history.events().to_vec();
        events.insert(events.len() - 1, killed.clone());
        assert!(history.then(killed).violated_rules().is_empty());
        // The child was killed before the timeout expired. The rule must still see that if the
        // parent exits afterwards.
        let history = HistoryBuilder::from_events(events).exited(ExitCause::Requested, &["M1"]);
        assert_eq!(history.violated_rules(), [Rule::VisibilityTooLong]);
    }

    #[test]
    fn rejects_long_timeout_on_receive() {
        let sent = HistoryBuilder::new().accepted("M1").sent("M1", "copy");
        let received = sent.delivered("M1", "copy");
        let call = received.last_call();
        let mut events = received.events().to_vec();
        let delivered = events.pop().expect("the last event is the delivery");
        let history = HistoryBuilder::from_events(events)
            .then(Event::Receiving {
                call,
                incarnation: packer(1),
                max_messages: 1,
                visibility_timeout: Some(43_200),
            })
            .then(delivered)
            .exited(ExitCause::Requested, &["M1"])
            .then(Event::Expired {
                receipt: format!("copy-{}", call.0).into(),
                message_id: "copy".into(),
                message: Some("M1".into()),
                owner: packer(1),
                allowed: Some(30),
            });
        assert_eq!(history.violated_rules(), [Rule::VisibilityTooLong]);
    }
}
