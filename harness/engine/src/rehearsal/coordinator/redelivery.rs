//! Returns deliveries to their queue before their visibility timeout ends.

use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::MessageName;
use rehearsal_proxy::call::ProvenEffect;
use rehearsal_proxy::tap::{Call, Reply};

use super::shared::Shared;

/// Takes deliveries away from the processes that hold them.
#[derive(Clone)]
pub(crate) struct Redelivery {
    shared: Arc<Shared>,
}

impl Redelivery {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Returns the unsettled deliveries of a message.
    pub(crate) fn in_flight(&self, message: &MessageName) -> Vec<Delivery> {
        self.shared
            .state()
            .journal
            .deliveries(|all| all.unsettled_for(message))
    }

    /// Makes deliveries visible and returns once they are.
    pub(crate) async fn expire_now(&self, deliveries: Vec<Delivery>) -> Result<(), Unended> {
        if deliveries.is_empty() {
            return Err(Unended::NotInHand);
        }
        for Delivery {
            dependency, queue, ..
        } in &deliveries
        {
            if !self.shared.manifest().dependencies[dependency]
                .config
                .has_visibility(queue)
            {
                return Err(Unended::NoVisibility(format!("{dependency}/{queue}")));
            }
        }
        let receipts: Vec<String> = deliveries
            .iter()
            .map(|delivery| delivery.receipt.clone())
            .collect();
        let visible = match self.shared.injector() {
            Some(injector) => tokio::spawn(injector.reveal(deliveries)).await.unwrap_or(0),
            None => 0,
        };
        // The receiver may still be working, but no longer owns the delivery.
        self.shared.history().append(Event::Revoked { receipts });
        if visible == 0 {
            Err(Unended::Kept)
        } else {
            Ok(())
        }
    }

    /// Marks the deliveries in a lost reply as having no owner, and returns them.
    pub(super) fn forget_delivered(&self, call: &Call, reply: &Reply) -> Vec<Delivery> {
        let state = self.shared.state();
        let living = call
            .author
            .incarnation()
            .is_some_and(|author| state.lifecycles.contains(author));
        if !living {
            // The deliveries of a dead process are released when it is drained.
            return Vec::new();
        }
        let mut forgotten = Vec::new();
        for fact in call.proves(self.shared.manifest(), reply) {
            let ProvenEffect::Delivered { receipt, .. } = fact else {
                continue;
            };
            forgotten.extend(state.journal.deliveries(|all| all.get(&receipt).cloned()));
        }
        self.note_orphans(&forgotten);
        forgotten
    }

    /// Records that a live process no longer owns these deliveries.
    pub(super) fn note_orphans(&self, orphans: &[Delivery]) {
        if !orphans.is_empty() {
            let receipts = orphans.iter().map(|it| it.receipt.clone()).collect();
            self.shared.history().append(Event::Orphaned { receipts });
        }
    }

    pub(super) fn give_back(&self, orphans: Vec<Delivery>) {
        if let (false, Some(injector)) = (orphans.is_empty(), self.shared.injector()) {
            tokio::spawn(injector.expire(orphans));
        }
    }
}

/// The reason why a visibility timeout could not be ended early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unended {
    /// The message is not in flight.
    NotInHand,
    /// The requested queue message does not exist. Holds the number that do.
    NoCopy(usize),
    /// The harness cannot end visibility timeouts on this queue.
    NoVisibility(String),
    /// The queue left the message with its consumer.
    Kept,
}

impl Unended {
    /// Describes the error for a message or queue message.
    pub fn of(&self, what: &impl std::fmt::Display) -> String {
        match self {
            Self::NotInHand => format!("{what} is not in flight"),
            Self::NoCopy(count) => format!("{what} does not exist (queue messages sent: {count})"),
            Self::NoVisibility(queue) => format!(
                "cannot redeliver {what}: `{queue}` has no visibility timeout that the harness \
                 can end; pause the consumer until the system reclaims the message, or set \
                 `expire` if the queue is a table"
            ),
            Self::Kept => format!("cannot redeliver {what}: the queue left it with its current consumer"),
        }
    }
}
