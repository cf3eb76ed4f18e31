//! Returns deliveries to their queue before their visibility timeout ends.

use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{Incarnation, MessageName};
use rehearsal_proxy::call::ConfirmedEffect;
use rehearsal_proxy::intercept::{Call, Reply};

use super::shared::Shared;

/// Takes deliveries away from the processes that hold them.
#[derive(Clone)]
pub(crate) struct Redelivery {
    shared: Arc<Shared>,
}

impl Redelivery {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
        }
    }

    /// Returns the deliveries of `message` that have not been deleted or released.
    pub(crate) fn in_flight(&self, message: &MessageName) -> Vec<Delivery> {
        self.shared
            .state()
            .journal
            .deliveries(|all| all.unsettled_by_message(message))
    }

    /// Ends the visibility timeouts of `deliveries`, and waits until the queue can deliver them
    /// again.
    pub(crate) async fn expire_now(&self, deliveries: Vec<Delivery>) -> Result<(), ExpireError> {
        if deliveries.is_empty() {
            return Err(ExpireError::NotInFlight);
        }
        if let Some(delivery) = deliveries
            .iter()
            .find(|delivery| !self.can_expire(delivery))
        {
            let queue = format!("{}/{}", delivery.dependency, delivery.queue);
            return Err(ExpireError::NoVisibilityTimeout(queue));
        }
        match self.revoke(deliveries).await {
            0 => Err(ExpireError::StillOwned),
            _ => Ok(()),
        }
    }

    /// Ends the visibility timeouts of the selected deliveries to `owner` whose queues allow that.
    /// Returns how many messages became visible.
    pub(crate) async fn expire_held_by(
        &self,
        owner: &Incarnation,
        selects: impl Fn(&Delivery) -> bool,
    ) -> usize {
        let mut deliveries: Vec<Delivery> = self
            .shared
            .state()
            .journal
            .deliveries(|all| all.unsettled_by_owner(owner).cloned().collect());
        deliveries.retain(|delivery| self.can_expire(delivery) && selects(delivery));
        self.revoke(deliveries).await
    }

    fn can_expire(&self, delivery: &Delivery) -> bool {
        let dependency = &self.shared.manifest().dependencies[&delivery.dependency];
        dependency.config.has_visibility(&delivery.queue)
    }

    /// Takes `deliveries` away from running consumers. Returns how many messages became visible.
    async fn revoke(&self, deliveries: Vec<Delivery>) -> usize {
        let mut receipts = Vec::new();
        for delivery in deliveries {
            let Some(injector) = self.shared.injector() else {
                break;
            };
            let receipt = delivery.receipt.clone();
            // `force_visible` returns only a count, so each delivery needs its own call to tell
            // which ones were revoked.
            if let Ok(1) = tokio::spawn(injector.force_visible(vec![delivery])).await {
                receipts.push(receipt);
            }
        }
        let count = receipts.len();
        if count > 0 {
            // The consumer may still be working on these messages, but no longer owns them.
            self.shared.history().append(Event::Revoked { receipts });
        }
        count
    }

    /// Marks the deliveries in a lost reply as having no owner, and returns them.
    pub(super) fn orphan_lost_deliveries(&self, call: &Call, reply: &Reply) -> Vec<Delivery> {
        let state = self.shared.state();
        let is_alive = call
            .caller
            .incarnation()
            .is_some_and(|caller| state.lifecycles.contains(caller));
        if !is_alive {
            // The process has exited. All its deliveries are requeued later, when its connections
            // have closed.
            return Vec::new();
        }
        let mut orphans = Vec::new();
        for effect in call.confirmed_effects(self.shared.manifest(), reply) {
            let ConfirmedEffect::Delivered(_, receipt) = effect else {
                continue;
            };
            orphans.extend(state.journal.deliveries(|all| all.get(&receipt).cloned()));
        }
        self.record_orphans(&orphans);
        orphans
    }

    /// Records that these deliveries have no owner, although their consumer is still running.
    pub(crate) fn record_orphans(&self, orphans: &[Delivery]) {
        if !orphans.is_empty() {
            let receipts = orphans
                .iter()
                .map(|orphan| orphan.receipt.clone())
                .collect();
            self.shared.history().append(Event::Orphaned { receipts });
        }
    }

    pub(super) fn requeue(&self, orphans: Vec<Delivery>) {
        if !orphans.is_empty()
            && let Some(injector) = self.shared.injector()
        {
            tokio::spawn(injector.expire(orphans));
        }
    }
}

/// The reason why a visibility timeout could not be ended early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExpireError {
    /// The message is not in flight.
    NotInFlight,
    /// The requested queue message does not exist. The field counts the existing ones.
    NoSuchQueueMessage(usize),
    /// The harness cannot end visibility timeouts on this queue.
    NoVisibilityTimeout(String),
    /// The queue did not make the message visible, so its current consumer still owns it.
    StillOwned,
}

impl ExpireError {
    /// Describes the error. `subject` is the name to show for the message or queue message.
    pub fn describe(&self, subject: &impl std::fmt::Display) -> String {
        match self {
            Self::NotInFlight => format!("{subject} is not in flight"),
            Self::NoSuchQueueMessage(count) => {
                format!("{subject} does not exist (queue messages sent: {count})")
            }
            Self::NoVisibilityTimeout(queue) => format!(
                "cannot redeliver {subject}: `{queue}` has no visibility timeout that the harness \
                 can expire early; pause the consumer until the system reclaims the message, or \
                 set `expire` if the queue is in a table or in Redis"
            ),
            Self::StillOwned => {
                format!(
                    "cannot redeliver {subject}: the message is still assigned to its current \
                    consumer"
                )
            }
        }
    }
}
