//! Explains each reason why the system is not idle, using the history.
//!
//! An explanation says how long the reason has applied, which error came with it, and whether only a
//! visibility timeout can end it.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_checker::model::Delivery;
use rehearsal_manifest::Manifest;

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::index::{Index, Refused};
use super::resources::Resources;
use super::unrest::{Reason, Told, seconds};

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

    pub(super) fn told(&self, reasons: Vec<Reason>) -> Vec<Told> {
        let hidden = |reason: Reason| (self.coordinator.quiescence().hidden(&reason), reason);
        let reasons: Vec<_> = reasons.into_iter().map(hidden).collect();
        self.coordinator.history().read(|entries| {
 let index = Index::of(&self.manifest, entries);
            reasons
                .into_iter()
                .map(|(hidden, reason)| {
                    let forgotten = forgotten(&index, &reason);
                    let mut more = more(&self.manifest, &index, &reason);
                    if let Some(end) = forgotten {
                        let _ = write!(
                            more,
                            "; the message finished (history: {end}) but was never deleted or \
                             released"
                        );
                    }
                    let returns = match forgotten {
                        Some(_) => None,
                        None => self.by_clock(&index, &reason, &hidden),
                    };
                    if let Some(returns) = returns {
                        let _ = write!(
                            more,
                            "; nothing can happen until its visibility timeout expires in {}",
                            seconds(returns)
                        );
                    }
                    Told {
                        more,
                        reason,
                        forgotten: forgotten.is_some(),
                        by_clock: returns.is_some(),
                    }
                })
                .collect()
        })
    }

    /// Returns the time until a visibility timeout resolves this reason, or `None` if a process has
    /// to act. `invisible` holds the deliveries that the reason refers to.
    fn by_clock(
        &self,
        index: &Index<'_>,
        reason: &Reason,
        hidden: &[Delivery],
    ) -> Option<Duration> {
        match reason {
            Reason::InHand { owner, receipt, .. } => {
                let asked = index.has_asked(owner, index.taken(receipt)?.place);
                let delivery = hidden.first().filter(|_| asked)?;
                self.remains(index, delivery)
            }
            Reason::Queue {
                visible: 0,
                in_flight,
                delayed,
                ..
            } => {
                let known = i64::try_from(hidden.len()).is_ok_and(|known| known >= *in_flight);
                let remain = hidden.iter().map(|one| self.remains(index, one));
                let remain: Vec<Duration> = remain.collect::<Option<_>>()?;
                let latest = remain.into_iter().max().unwrap_or_default();
                (known && in_flight + delayed > 0).then_some(latest)
            }
            _ => None,
        }
    }

    /// Returns the remaining visibility timeout of a delivery, or `None` if it has expired or
    /// exceeds the allowed timeout.
    fn remains(&self, index: &Index<'_>, delivery: &Delivery) -> Option<Duration> {
        let Delivery {
            dependency,
            queue,
            receipt,
            ..
        } = delivery;
        let allowed = self.dependencies.hides(&self.manifest, dependency, queue)?;
        let (since, hides) = hidden(index, receipt, allowed)?;
        let now = index.entries.last()?.at_us;
        let over = since + hides.checked_mul(1_000_000)?;
        let remains = over.checked_sub(now).filter(|_| hides <= allowed)?;
        Some(Duration::from_micros(remains))
    }
}

fn more(manifest: &Manifest, index: &Index<'_>, reason: &Reason) -> String {
    let entries = index.entries;
    match reason {
        Reason::InHand { owner, receipt, .. } => {
            let Some(taken) = index.taken(receipt) else {
                return String::new();
            };
            let mut more = since(entries, &entries[taken.place]);
            if let Some(Refused {
                seq, asked, answer, ..
            }) = index.refused(owner, taken.place)
            {
                let _ = write!(
                    more,
                    "; its last failed call was {asked}, with the result {answer} (history: {seq})"
                );
            }
            more
        }
        Reason::NotAsked { consumer, .. } => {
            let consumption = manifest.consumption.as_ref();
            let begins = consumption.filter(|consumption| consumption.role == consumer.role);
            let Some(consumption) = begins else {
                return String::new();
            };
            let turn = entries.iter().rev().find(|entry| match &entry.event {
                Event::Stage { stage, .. } => {
                    consumption.paused.as_ref() == Some(stage)
                        || consumption.resumed.contains(stage)
                }
                _ => false,
            });
            match turn {
                Some(entry)
                    if matches!(&entry.event, Event::Stage { stage, .. }
                        if consumption.paused.as_ref() == Some(stage)) =>
                {
                    format!("; consumption is still paused{}", since(entries, entry))
                }
                _ => String::new(),
            }
        }
        _ => String::new(),
    }
}

/// Returns the sequence number at which a message finished, if its consumer has polled again since
/// without deleting or releasing it.
fn forgotten(index: &Index<'_>, reason: &Reason) -> Option<u64> {
    let Reason::InHand {
        owner,
        message,
        receipt,
    } = reason
    else {
        return None;
    };
    let end = index.end(message, owner)?;
    // Another queue message for a finished job may have just arrived.
    let taken = index.taken(receipt)?;
    let asked = index.has_asked(owner, end.max(taken.place));
    asked.then_some(index.entries[end].seq)
}

fn since(entries: &[Entry], entry: &Entry) -> String {
    let now = entries.last().map_or(entry.at_us, |last| last.at_us);
    let ago = Duration::from_micros(now.saturating_sub(entry.at_us));
    format!(" after {} (history: {})", seconds(ago), entry.seq)
}

/// Returns the start (in microseconds) and length (in seconds) of a delivery's latest visibility
/// timeout.
fn hidden(index: &Index<'_>, receipt: &str, usual: u64) -> Option<(u64, u64)> {
    let taken = index.taken(receipt)?;
    Some((taken.since, taken.hides.unwrap_or(usual)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::history::Event;
    use rehearsal_checker::judge::story::{MANIFEST, Story, packer};

    fn in_hand(receipt: &str) -> Reason {
        Reason::InHand {
            owner: packer(1),
            message: "M1".to_owned(),
            receipt: receipt.to_owned(),
        }
    }

    fn more_of(story: &Story, receipt: &str) -> String {
        let entries = story.entries();
        more(
            &MANIFEST,
            &Index::of(&MANIFEST, &entries),
            &in_hand(receipt),
        )
    }

    #[test]
    fn what_is_in_hand_is_told_with_its_delivery_and_the_refusal_that_keeps_it_there() {
        let story = Story::new().delivered("M1", "copy");
        let receipt = format!("copy-{}", story.last_call().0);
        let at = story.entries().len();
        let told = more_of(&story, &receipt);
        assert_eq!(told, format!(" after 0.0 s (history: {at})"));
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
        let told = more_of(&story, &receipt);
        insta::assert_snapshot!(told);
    }

    #[test]
    fn what_has_its_end_is_forgotten_once_its_owner_asks_for_more() {
        let story = Story::new().delivered("M1", "copy");
        let receipt = format!("copy-{}", story.last_call().0);
        let forgets =
            |story: &Story| forgotten(&Index::of(&MANIFEST, &story.entries()), &in_hand(&receipt));
        assert_eq!(forgets(&story), None);
        let story = story.passed("shipped", "M1");
        let end = story.entries().len() as u64;
        assert_eq!(forgets(&story), None);
        let call = story.last_call();
        let story = story.then(Event::Receiving {
            call,
            incarnation: packer(1),
            at_most: 1,
            hides: None,
        });
        assert_eq!(forgets(&story), Some(end));
        let story = story.delivered("M1", "other");
        let fresh = in_hand(&format!("other-{}", story.last_call().0));
        assert_eq!(
            forgotten(&Index::of(&MANIFEST, &story.entries()), &fresh),
            None
        );
    }

    #[test]
    fn a_delivery_that_nobody_saw_tells_nothing() {
        let told = more_of(&Story::new(), "none");
        assert_eq!(told, "");
    }

    #[test]
    fn a_delivery_hides_for_as_long_as_was_said_last() {
        let story = Story::new().delivered("M1", "copy");
        let call = story.last_call();
        let receipt = format!("copy-{}", call.0);
        let hides = |story: &Story| {
            hidden(&Index::of(&MANIFEST, &story.entries()), &receipt, 30).map(|(_, hides)| hides)
        };
        assert_eq!(hides(&story), Some(30));
        let story = story.then(Event::VisibilityChanged {
            call,
            receipt: receipt.as_str().into(),
            message: None,
            seconds: 5,
        });
        assert_eq!(hides(&story), Some(5));
        assert_eq!(
            hidden(&Index::of(&MANIFEST, &story.entries()), "none", 30),
            None
        );
    }
}
