//! The calls of a process around a window, and what its test shows about them.

use rehearsal_core::normalized::Signature;

use crate::compare::{Difference, DifferenceKind};
use crate::judge::damage::{Window, damage};
use crate::model::conflict::uses;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Event, Flow, FlowCall};
use crate::model::mark::Mark;
use crate::model::outcome::{FollowUp, Outcome, SecondChance};

/// The calls around a window.
///
/// An *effect* is any call except a read. If a job has the effects `receive, update, POST`, and a
/// fault between the last two does damage, then `update` *opens* the window and `POST` *closes* it.
/// The *example* is one test of the window. Its mark is that of the whole test, whereas
/// `window.key.kind` is that of this piece of damage alone.
pub(super) struct Suspects<'a, 'w> {
    pub(super) flow: &'a Flow,
    pub(super) window: &'w Window<'w>,
    /// The effects that the process has had when the window opens.
    pub(super) done: Vec<&'a FlowCall>,
    /// The effects that follow.
    pub(super) rest: Vec<&'a FlowCall>,
    /// The effect that closes the window.
    pub(super) closing: Option<&'a FlowCall>,
}

impl<'a, 'w> Suspects<'a, 'w> {
    /// Returns `None` if the calls next to the fault are not the ones that did the damage.
    pub(super) fn new(flow: &'a Flow, window: &'w Window<'w>) -> Option<Self> {
        if window.example().follow_up == Some(FollowUp::Failed)
            || matches!(
                window.trigger.fault,
                FaultKind::Restart | FaultKind::Reordered
            )
        {
            return None;
        }
        let positions = window.positions.as_ref()?;
        let mut done = flow.effects(&window.key.process);
        let closing = done.get(*positions.end()).copied();
        let rest = done.split_off(*positions.start());
        Some(Self {
            flow,
            window,
            done,
            rest,
            closing,
        })
    }

    /// Returns the call that got the fault.
    pub(super) fn target(&self) -> Option<&'a FlowCall> {
        self.flow.target(&self.window.example().test)
    }

    pub(super) fn is_in_database(&self, call: &FlowCall) -> bool {
        self.flow.databases.contains(&call.call.dependency)
    }

    /// Returns whether an error has ended a job that its broker no longer has, so that no attempt could
    /// take over its `claim`.
    pub(super) fn has_ended_for_good(&self, claim: &FlowCall) -> bool {
        // A worker that catches the error removes the message afterwards.
        let is_over = self.window.example().mark != Mark::Stuck;
        let mut done = self.done.iter().copied();
        let delivery = done.rfind(|call| is_over && call.kind.is_delivery());
        claim.kind == CallKind::Write
            && self
                .removal()
                .or(delivery)
                .is_some_and(|call| !self.is_in_database(call))
            && self.window.trigger.fault.fails_call()
            && !self.is_retried()
    }

    /// A relay or a scheduler finds its work in the state, so its first write marks that work.
    pub(super) fn is_polling(&self) -> bool {
        let mut servers = self.flow.servers.iter();
        !servers.any(|server| server.as_str() == self.window.key.process)
            && !self.done.iter().any(|call| call.kind.is_delivery())
    }

    /// Returns the call that opens the window, if it is the application's own write.
    pub(super) fn opening_write(&self) -> Option<&'a FlowCall> {
        let opening = self.done.last().copied();
        opening.filter(|call| {
            matches!(call.kind, CallKind::Write | CallKind::Lock)
                && !self.flow.is_library_call(call)
        })
    }

    /// Returns whether the call that opens the window has written the wrong value, and was repeated.
    pub(super) fn is_rewritten(&self, difference: &Difference) -> bool {
        difference.kind != DifferenceKind::MissingExpiry
            && self.done.last().is_some_and(|opening| {
                uses(opening, difference) && self.occurs_after_fault(opening)
            })
    }

    /// Returns whether one transaction could hold the calls on both sides of the window. None can hold a
    /// request that lies between them.
    pub(super) fn is_split(&self) -> bool {
        let is_own =
            |call: &FlowCall| call.kind == CallKind::Enqueue || !self.flow.is_library_call(call);
        self.done
            .last()
            .is_some_and(|opening| is_own(opening) && self.are_writes_to_one_store(opening))
            && !self.has_lost_own_request()
    }

    /// Returns the enqueue of a request if the window lies between it and the commit of new rows.
    /// The rows are then rolled back, but the job stays, and the client's retry adds another.
    pub(super) fn uncommitted_enqueue(&self) -> Option<&'a FlowCall> {
        // An earlier effect means a job or an outbox relay, which has to enqueue before it commits.
        let [enqueue] = self.done[..] else {
            return None;
        };
        let commit = self
            .closing
            .filter(|closing| self.rest.first() == Some(closing))?;
        let commits_rows =
            matches!(commit.call.signature, Signature::Commit(_)) && commit.call.facts.inserts();
        let is_request = self.flow.servers.contains(&enqueue.process);
        (enqueue.kind == CallKind::Enqueue && is_request && commits_rows).then_some(enqueue)
    }

    /// Returns the call that has taken the message off its queue when the window opens.
    pub(super) fn removal(&self) -> Option<&'a FlowCall> {
        let mut done = self.done.iter().copied();
        let last =
            done.rfind(|call| call.kind.is_delivery() || call.kind == CallKind::Acknowledge)?;
        // A library can pop a message first, and only then record it as in flight. The window
        // then closes with its next call.
        let target = self.target();
        let mut acknowledgements = self
            .rest
            .iter()
            .filter(|call| call.kind == CallKind::Acknowledge);
        // The parent of a child that dies goes on to record the delivery.
        let fault = self.window.trigger.fault;
        let is_unrecorded = (fault.kills() && fault != FaultKind::KillChild
            || target.is_some_and(|target| is_delivery_or_its_record(self.flow, last, target)))
            // A message that is acknowledged after the fault was still in its queue (`drain-deadline`).
            && !acknowledgements.any(|call| self.occurs_after_fault(call));
        // `Take` and `Acknowledge` always remove the message.
        (last.kind != CallKind::Receive || is_unrecorded && self.done.last() == Some(&last))
            .then_some(last)
    }

    /// Returns whether the process started its work again after the fault.
    pub(super) fn is_retried(&self) -> bool {
        // If a second run does not help after a write of the job, that write is what stops it.
        let chance = self.window.example().second_chance.as_ref();
        let is_in_vain =
            || chance.is_some_and(SecondChance::is_in_vain) || is_retry_in_vain(self.window);
        if self.opening_write().is_some() && is_in_vain() {
            return true;
        }
        let delivery = self
            .done
            .iter()
            .copied()
            .rfind(|call| call.kind.is_delivery());
        let first = self.flow.calls_of(&self.window.key.process).next();
        match delivery {
            Some(delivery) => self.count_after_fault(delivery) > self.waiting_jobs(delivery),
            // An error at the first call is followed by that call only if it is retried.
            None => first.is_some_and(|call| self.occurs_after_fault(call)),
        }
    }

    pub(super) fn count_after_fault(&self, call: &FlowCall) -> usize {
        let events = self.window.example().after_fault();
        events.filter(|event| event.is(call)).count()
    }

    /// Returns whether the example has `call` after its fault.
    pub(super) fn occurs_after_fault(&self, call: &FlowCall) -> bool {
        has_call(self.window.example().after_fault(), call)
    }

    /// Returns the delivery that the library had taken off its queue, but not yet recorded as in flight.
    pub(super) fn unrecorded_delivery(&self) -> Option<&'a FlowCall> {
        self.flow
            .unrecorded_delivery(&self.window.example().sequence)
    }

    /// Returns whether a later request of the process is missing, which no transaction would prevent.
    fn has_lost_own_request(&self) -> bool {
        self.window.example().differences.iter().any(|difference| {
            difference.kind == DifferenceKind::Missing
                && self
                    .rest
                    .iter()
                    .any(|call| call.kind.is_request() && call.writes(difference))
        })
    }

    /// Returns whether one transaction could hold `opening` and the call that closes the window.
    fn are_writes_to_one_store(&self, opening: &FlowCall) -> bool {
        let is_write = |call: &FlowCall| match call.kind {
            CallKind::Write | CallKind::Lock => true,
            CallKind::Enqueue => self.flow.databases.contains(&call.call.dependency),
            _ => false,
        };
        self.closing.is_some_and(|closing| {
            closing.call.dependency == opening.call.dependency
                && is_write(opening)
                && is_write(closing)
        })
    }

    /// Returns how many other jobs were waiting for `delivery` at the time of the fault. Their deliveries
    /// are not a retry.
    fn waiting_jobs(&self, delivery: &FlowCall) -> usize {
        let is_delivery = |call: &&FlowCall| call.kind.is_delivery() && call.call == delivery.call;
        let later = self.rest.iter().copied().filter(is_delivery).count();
        let count =
            |kind: fn(CallKind) -> bool| self.done.iter().filter(|call| kind(call.kind)).count();
        // The first job has come from somewhere else.
        let enqueued = count(|kind| kind == CallKind::Enqueue) + 1;
        later.min(enqueued.saturating_sub(count(CallKind::is_delivery)))
    }
}

pub(super) fn is_redelivered(outcome: &Outcome) -> bool {
    let mut later = outcome.after_fault();
    later.any(|event| matches!(event, Event::Call { kind, .. } if kind.is_delivery()))
}

/// Returns whether a crash at the same point has led to another attempt, which has left the same damage.
pub(super) fn is_retry_in_vain(window: &Window<'_>) -> bool {
    let point = window.example().test.site.crash_point();
    window.peers().any(|crash| {
        crash.test.fault == FaultKind::Kill
            && crash.test.points().any(|own| Some(own) == point)
            && is_redelivered(crash)
            && damage(crash).contains_key(&window.key)
    })
}

/// Returns whether `target` is `delivery`, or the call with which a library records that delivery.
pub(super) fn is_delivery_or_its_record(
    flow: &Flow,
    delivery: &FlowCall,
    target: &FlowCall,
) -> bool {
    let own = flow.calls_of(delivery.process.as_str());
    let next = own.skip_while(|call| !std::ptr::eq(*call, delivery)).nth(1);
    let has_library = flow
        .libraries
        .iter()
        .any(|library| library.dependency == target.call.dependency);
    let is_to_broker = has_library && target.call.dependency == delivery.call.dependency;
    let records_delivery =
        delivery.kind == CallKind::Receive && next == Some(target) && is_to_broker;
    target == delivery || records_delivery
}

pub(super) fn has_call<'e>(events: impl IntoIterator<Item = &'e Event>, call: &FlowCall) -> bool {
    events.into_iter().any(|event| event.is(call))
}
