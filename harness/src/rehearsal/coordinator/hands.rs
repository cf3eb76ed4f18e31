//! Deliveries that are taken out of their receivers' hands.

use super::Coordinator;
use super::state::State;
use crate::call::ProvenEffect;
use crate::history::Event;
use crate::ids::MessageName;
use crate::model::Delivery;
use crate::rehearsal::Unended;
use crate::tap::{Call, Reply};

impl Coordinator {
    /// The deliveries of a message that its receivers have not settled.
    pub(in crate::rehearsal) fn in_flight(&self, message: &MessageName) -> Vec<Delivery> {
        self.state().deliveries(|all| all.unsettled_for(message))
    }

    /// Makes deliveries visible and returns once they are.
    pub(in crate::rehearsal) async fn expire_now(
        &self,
        deliveries: Vec<Delivery>,
    ) -> Result<(), Unended> {
        if deliveries.is_empty() {
            return Err(Unended::NotInHand);
        }
        for Delivery {
            dependency, queue, ..
        } in &deliveries
        {
            if !self.0.manifest.dependencies[dependency]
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
        let visible = match self.injector() {
            Some(injector) => tokio::spawn(injector.reveal(deliveries)).await.unwrap_or(0),
            None => 0,
        };
        // Its receiver may still be at work; the queue counts on it no longer.
        self.0.history.append(Event::Revoked { receipts });
        if visible == 0 {
            Err(Unended::Kept)
        } else {
            Ok(())
        }
    }

    /// What a lost reply would have handed over: nobody has it.
    pub(super) fn forget_delivered(&self, call: &Call, reply: &Reply) -> Vec<Delivery> {
        let state = self.state();
        let living = call
            .author
            .incarnation()
            .is_some_and(|author| state.living.contains_key(author));
        if !living {
            // Its death settles what it held.
            return Vec::new();
        }
        let mut forgotten = Vec::new();
        for fact in call.proves(&self.0.manifest, reply) {
            let ProvenEffect::Delivered { receipt, .. } = fact else {
                continue;
            };
            forgotten.extend(state.deliveries(|all| all.get(&receipt).cloned()));
        }
        self.note_orphans(&forgotten);
        forgotten
    }

    /// Deliveries of a process that lives are nobody's.
    pub(super) fn note_orphans(&self, orphans: &[Delivery]) {
        if !orphans.is_empty() {
            let receipts = orphans.iter().map(|it| it.receipt.clone()).collect();
            self.0.history.append(Event::Orphaned { receipts });
        }
    }
}

/// The deliveries that a fault at a stage of a message may make visible: what its passer has
/// in hand, else what anybody has.
pub(super) fn in_flight(
    state: &State,
    call: &Call,
    message: Option<&MessageName>,
) -> Vec<Delivery> {
    let Some(message) = message else {
        return Vec::new();
    };
    let all = state.deliveries(|all| all.unsettled_for(message));
    let own: Vec<_> = all
        .iter()
        .filter(|delivery| call.author.incarnation() == Some(&delivery.owner))
        .cloned()
        .collect();
    if own.is_empty() { all } else { own }
}
