//! Explains each reason why the system is not idle, using the history.
//!
//! An explanation says how long the work has been pending, and names the process's most recent
//! failed call. It also says whether the system is only waiting for a visibility timeout to expire.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_checker::model::Delivery;
use rehearsal_manifest::Manifest;

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::index::{FailedCall, HistoryIndex};
use super::not_idle::ExplainedReason;
use super::resources::Resources;
use rehearsal_core::duration::format_seconds;
use rehearsal_core::evidence::Reason;

/// Adds context from the history to the reasons why the system is not idle.
pub(super) struct IdleReport {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
}

impl IdleReport {
    pub(super) fn new(resources: &Resources) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            coordinator: resources.coordinator.clone(),
            dependencies: Arc::clone(&resources.dependencies),
        }
    }

    pub(super) fn explain(&self, reasons: Vec<Reason>) -> Vec<ExplainedReason> {
        let invisible = |reason: Reason| {
            (
                self.coordinator
                    .pending_work()
                    .invisible_deliveries(&reason),
                reason,
            )
        };
        // Collect these first, so that the coordinator is not locked while the history is.
        let reasons: Vec<_> = reasons.into_iter().map(invisible).collect();
        self.coordinator.history().read(|entries| {
            let index = HistoryIndex::new(&self.manifest, entries);
            reasons
                .into_iter()
                .map(|(invisible, reason)| {
                    let finish_seq = finished_at(&index, &reason);
                    let mut details = describe_details(&self.manifest, &index, &reason);
                    if let Some(finish_seq) = finish_seq {
                        let _ = write!(
                            details,
                            "; the message finished (history: {finish_seq}) but was never deleted or \
                             released"
                        );
                    }
                    let visible_in = match finish_seq {
                        Some(_) => None,
                        None => self.time_until_visible(&index, &reason, &invisible),
                    };
                    if let Some(visible_in) = visible_in {
                        let _ = write!(
                            details,
                            "; nothing can happen until its visibility timeout expires in {}",
                            format_seconds(visible_in)
                        );
                    }
                    ExplainedReason {
                        details,
                        reason,
                        is_finished_but_held: finish_seq.is_some(),
                        awaits_queue_timeout: visible_in.is_some(),
                    }
                })
                .collect()
        })
    }

    /// Returns the deliveries whose visibility timeouts are all that the system waits for, each with
    /// the time that remains. The list is empty if any of `reasons` has another cause.
    pub(super) fn awaited_timeouts(&self, reasons: &[Reason]) -> Vec<(Delivery, Duration)> {
        let pending = self.coordinator.pending_work();
        let invisible = reasons.iter().map(|one| pending.invisible_deliveries(one));
        let invisible: Vec<_> = invisible.collect();
        self.coordinator.history().read(|entries| {
            let index = HistoryIndex::new(&self.manifest, entries);
            let is_awaited = |(reason, deliveries): (&Reason, &Vec<Delivery>)| {
                self.time_until_visible(&index, reason, deliveries)
                    .is_some()
            };
            if !reasons.iter().zip(&invisible).all(is_awaited) {
                return Vec::new();
            }
            let with_time = |delivery: Delivery| {
                let remaining = self.remaining_timeout(&index, &delivery)?;
                Some((delivery, remaining))
            };
            invisible
                .into_iter()
                .flatten()
                .filter_map(with_time)
                .collect()
        })
    }

    /// Returns how long the system must wait for a visibility timeout to expire. Returns `None` if
    /// the system is waiting for a process instead. `invisible` contains the deliveries that
    /// `reason` refers to.
    fn time_until_visible(
        &self,
        index: &HistoryIndex<'_>,
        reason: &Reason,
        invisible: &[Delivery],
    ) -> Option<Duration> {
        match reason {
            Reason::InFlight { owner, receipt, .. } => {
                // Until the owner polls again, it may still be working on the message.
                let has_polled = index.has_polled_since(owner, index.delivery(receipt)?.position);
                let delivery = invisible.first().filter(|_| has_polled)?;
                self.remaining_timeout(index, delivery)
            }
            Reason::Queue {
                visible: 0,
                in_flight,
                delayed,
                ..
            } => {
                // An in-flight message that is not in `invisible` may still be waiting for a
                // process.
                let are_all_known =
                    i64::try_from(invisible.len()).is_ok_and(|known| known >= *in_flight);
                let remaining = invisible
                    .iter()
                    .map(|one| self.remaining_timeout(index, one));
                let remaining: Vec<Duration> = remaining.collect::<Option<_>>()?;
                let latest = remaining.into_iter().max().unwrap_or_default();
                (are_all_known && in_flight + delayed > 0).then_some(latest)
            }
            _ => None,
        }
    }

    /// Returns the time until a delivery's visibility timeout expires. Returns `None` if the
    /// timeout has already expired, or if the consumer set a longer timeout than the manifest
    /// allows.
    fn remaining_timeout(&self, index: &HistoryIndex<'_>, delivery: &Delivery) -> Option<Duration> {
        let Delivery {
            dependency,
            queue,
            receipt,
            ..
        } = delivery;
        let allowed =
            self.dependencies
                .max_visibility_timeout(&self.manifest, dependency, queue)?;
        let (start, timeout) = visibility_window(index, receipt, allowed)?;
        let now = index.entries.last()?.at_us;
        let expires_at = start + timeout.checked_mul(1_000_000)?;
        let remaining = expires_at.checked_sub(now).filter(|_| timeout <= allowed)?;
        Some(Duration::from_micros(remaining))
    }
}

fn describe_details(manifest: &Manifest, index: &HistoryIndex<'_>, reason: &Reason) -> String {
    let entries = index.entries;
    match reason {
        Reason::InFlight { owner, receipt, .. } => {
            let Some(delivered) = index.delivery(receipt) else {
                return String::new();
            };
            let mut details = describe_age(entries, &entries[delivered.position]);
            if let Some(FailedCall {
                seq,
                request: call,
                reply,
                ..
            }) = index.last_failed_call(owner, delivered.position)
            {
                let _ = write!(
                    details,
                    "; its last failed call was `{call}`, with the result {reply} (history: {seq})"
                );
            }
            details
        }
        Reason::NotPolled { consumer, .. } => {
            let consumption = manifest.consumption.as_ref();
            let consumer_config =
                consumption.filter(|consumption| consumption.role == consumer.role);
            let Some(consumption) = consumer_config else {
                return String::new();
            };
            let last_change = entries.iter().rev().find(|entry| match &entry.event {
                Event::Stage { stage, .. } => {
                    consumption.paused.as_ref() == Some(stage)
                        || consumption.resumed.contains(stage)
                }
                _ => false,
            });
            match last_change {
                Some(entry)
                    if matches!(&entry.event, Event::Stage { stage, .. }
                        if consumption.paused.as_ref() == Some(stage)) =>
                {
                    format!(
                        "; consumption is still paused{}",
                        describe_age(entries, entry)
                    )
                }
                _ => String::new(),
            }
        }
        _ => String::new(),
    }
}

/// Detects a consumer that finished a message, kept it, and polled again. Returns the history entry
/// number of the finish.
fn finished_at(index: &HistoryIndex<'_>, reason: &Reason) -> Option<u64> {
    let Reason::InFlight {
        owner,
        message,
        receipt,
    } = reason
    else {
        return None;
    };
    let finish_position = index.finish_position(message, owner)?;
    // The message may have been delivered again after it finished. In that case, the consumer must
    // also have polled after the new delivery.
    let delivered = index.delivery(receipt)?;
    let has_polled = index.has_polled_since(owner, finish_position.max(delivered.position));
    has_polled.then_some(index.entries[finish_position].seq)
}

fn describe_age(entries: &[Entry], entry: &Entry) -> String {
    let now = entries.last().map_or(entry.at_us, |last| last.at_us);
    let ago = Duration::from_micros(now.saturating_sub(entry.at_us));
    format!(" after {} (history: {})", format_seconds(ago), entry.seq)
}

/// Returns the start and the length of a delivery's current visibility timeout. The start is in
/// microseconds since the rehearsal began, and the length is in seconds.
fn visibility_window(
    index: &HistoryIndex<'_>,
    receipt: &str,
    default_timeout: u64,
) -> Option<(u64, u64)> {
    let delivered = index.delivery(receipt)?;
    Some((
        delivered.hidden_at_us,
        delivered.visibility_timeout.unwrap_or(default_timeout),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::check::story::{HistoryBuilder, MANIFEST, packer};
    use rehearsal_checker::history::Event;

    fn in_flight(receipt: &str) -> Reason {
        Reason::InFlight {
            owner: packer(1),
            message: "M1".to_owned(),
            receipt: receipt.to_owned(),
        }
    }

    fn details_of(story: &HistoryBuilder, receipt: &str) -> String {
        let entries = story.entries();
        describe_details(
            &MANIFEST,
            &HistoryIndex::new(&MANIFEST, &entries),
            &in_flight(receipt),
        )
    }

    #[test]
    fn describes_delivery_and_last_failed_call() {
        let story = HistoryBuilder::new().delivered("M1", "copy");
        let receipt = format!("copy-{}", story.last_call().0);
        let at = story.entries().len();
        let details = details_of(&story, &receipt);
        assert_eq!(details, format!(" after 0.0 s (history: {at})"));
        let story = story.called(&packer(1), "DeleteMessage orders");
        let call = story.last_call();
        let story = story.then(Event::Replied {
            transaction: None,
            call,
            summary: "400 ReceiptHandleIsInvalid".into(),
            deliverable: true,
            ok: false,
            status: Some(400),
            wrote: false,
            content: None,
        });
        let details = details_of(&story, &receipt);
        insta::assert_snapshot!(details);
    }

    #[test]
    fn detects_finished_message_after_next_poll() {
        let story = HistoryBuilder::new().delivered("M1", "copy");
        let receipt = format!("copy-{}", story.last_call().0);
        let finished = |story: &HistoryBuilder| {
            finished_at(
                &HistoryIndex::new(&MANIFEST, &story.entries()),
                &in_flight(&receipt),
            )
        };
        assert_eq!(finished(&story), None);
        let story = story.reached("shipped", "M1");
        let end = story.entries().len() as u64;
        assert_eq!(finished(&story), None);
        let call = story.last_call();
        let story = story.then(Event::Receiving {
            call,
            incarnation: packer(1),
            max_messages: 1,
            visibility_timeout: None,
        });
        assert_eq!(finished(&story), Some(end));
        let story = story.delivered("M1", "other");
        let fresh = in_flight(&format!("other-{}", story.last_call().0));
        assert_eq!(
            finished_at(&HistoryIndex::new(&MANIFEST, &story.entries()), &fresh),
            None
        );
    }

    #[test]
    fn unknown_delivery_has_no_details() {
        let details = details_of(&HistoryBuilder::new(), "none");
        assert_eq!(details, "");
    }

    #[test]
    fn uses_latest_visibility_timeout() {
        let story = HistoryBuilder::new().delivered("M1", "copy");
        let call = story.last_call();
        let receipt = format!("copy-{}", call.0);
        let timeout = |story: &HistoryBuilder| {
            visibility_window(
                &HistoryIndex::new(&MANIFEST, &story.entries()),
                &receipt,
                30,
            )
            .map(|(_, timeout)| timeout)
        };
        assert_eq!(timeout(&story), Some(30));
        let story = story.then(Event::VisibilityChanged {
            call,
            receipt: receipt.as_str().into(),
            message: None,
            seconds: 5,
        });
        assert_eq!(timeout(&story), Some(5));
        assert_eq!(
            visibility_window(&HistoryIndex::new(&MANIFEST, &story.entries()), "none", 30),
            None
        );
    }
}
