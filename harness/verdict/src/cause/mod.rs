//! Recognizes the *shape* of a bug from the calls around its window, and says whose problem it is.
//!
//! Each shape has a function that proves it. Advice follows from the shape, so a window gets none if no
//! function or several of them match. Those for races are in `race`.

pub(crate) mod kafka;
pub(crate) mod race;

use rehearsal_core::normalized::{Signature, Verb};
use rehearsal_core::state::StoreKind;
use rehearsal_manifest::presets::Shape;

use crate::cause::race::Race;
use crate::compare::{Difference, DifferenceKind, Direction, Extra};
use crate::judge::damage::Window;
use crate::model::conflict::{conflict, is_read, uses};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Event, Flow, FlowCall};
use crate::model::mark::Mark;
use crate::model::outcome::{FollowUp, Outcome, ReasonId, SecondChance};

/// The reasons that show a shape by themselves. The call that got the fault is then to blame.
const EVIDENT_SHAPES: [(ReasonId, Shape); 3] = [
    (ReasonId::NoTimeout, Shape::NoTimeout),
    (ReasonId::BlockedQueue, Shape::BlockedQueue),
    (ReasonId::Deadlock, Shape::Deadlock),
];

/// A shape, and the call that is to blame.
pub(crate) type Cause<'a> = (Shape, &'a FlowCall);

/// Returns the only cause that has proved itself.
pub(crate) fn only<const N: usize>(causes: [Option<Cause<'_>>; N]) -> Option<Cause<'_>> {
    let mut proven = causes.into_iter().flatten();
    proven.next().filter(|_| proven.next().is_none())
}

/// Who can remove a finding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// The code under test.
    Application,
    /// A worker library whose preset describes the window.
    Library {
        /// The library's name, such as `Celery`.
        name: String,
        /// What the library does in the window.
        behavior: String,
        /// The setting that closes the window, or else a way to live with it.
        fix: String,
        /// Whether no setting closes the window.
        is_unavoidable: bool,
    },
    /// Nobody, because the service cannot recognize a repeated request.
    TradeOff {
        /// The name of the dependency.
        service: String,
    },
}

impl Owner {
    /// Returns `application`, `library` or `trade-off`.
    pub fn id(&self) -> &'static str {
        match self {
            Self::Application => "application",
            Self::Library { .. } => "library",
            Self::TradeOff { .. } => "trade-off",
        }
    }
}

/// The explanation of one window.
#[derive(Clone, Debug)]
pub(crate) struct Diagnosis<'a> {
    pub(crate) cause: Option<Cause<'a>>,
    pub(crate) owner: Owner,
}

impl<'a> Diagnosis<'a> {
    /// Finds the cause of `window` and its owner. The application is the owner unless a library's
    /// known window, a library's failed call or a trade-off explains the damage.
    pub(crate) fn new(flow: &'a Flow, window: &Window<'_>) -> Self {
        if window.example().has_reason(ReasonId::NotResumed) {
            let delivery = || flow.calls.iter().find(|call| call.kind.is_delivery());
            let test = &window.example().test;
            let blamed = flow.target(test).or_else(delivery);
            // A library's window explains only an outage of its own broker.
            let owner = blamed
                .filter(|call| call.call.dependency.as_str() == test.site.owner())
                .and_then(|call| library_owner(flow, Shape::NotResumed, call));
            return Self {
                cause: blamed.map(|call| (Shape::NotResumed, call)),
                owner: owner.unwrap_or(Owner::Application),
            };
        }
        let mut cause = Suspects::new(flow, window).and_then(|suspects| suspects.cause());
        let mut owner = cause.and_then(|(shape, call)| library_owner(flow, shape, call));
        // A library that never takes over a dead worker's job may later fail it. The job is then lost
        // instead of stuck, but for the same reason (`rq-defaults-inconclusive`).
        if let Some((Shape::AcknowledgedTooEarly, call)) = cause
            && owner.is_none()
            && call.kind == CallKind::Receive
            && let Some(library) = library_owner(flow, Shape::ClaimNotReleased, call)
        {
            cause = Some((Shape::ClaimNotReleased, call));
            owner = Some(library);
        }
        // A library's setting protects against a crash. It does not retry a job that has failed.
        if let Some(target) = flow.target(&window.example().test)
            && window.trigger.fault.fails_call()
            && flow
                .unrecorded_delivery(&window.example().sequence)
                .is_none()
            && cause.is_some_and(|(shape, call)| {
                // To a broker that is down, a worker is as good as dead.
                let is_cut_off =
                    window.trigger.fault == FaultKind::Outage && shape == Shape::ClaimNotReleased;
                owner.is_some() && !is_cut_off && !is_delivery_or_its_record(flow, call, target)
            })
        {
            cause = Some((Shape::ErrorNotRetried, target));
            owner = None;
        }
        let owner = owner
            .or_else(|| failed_library_call(flow, window))
            .or_else(|| trade_off(flow, window));
        Self {
            cause,
            owner: owner.unwrap_or(Owner::Application),
        }
    }

    pub(crate) fn shape(&self) -> Option<Shape> {
        self.cause.map(|(shape, _)| shape)
    }
}

/// Returns whether `target` is `delivery`, or the call with which a library records that delivery.
fn is_delivery_or_its_record(flow: &Flow, delivery: &FlowCall, target: &FlowCall) -> bool {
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

fn library_owner(flow: &Flow, shape: Shape, blamed: &FlowCall) -> Option<Owner> {
    let (library, window) = flow.known_window(shape, blamed)?;
    Some(Owner::Library {
        name: library.name.clone(),
        behavior: window.behavior.clone(),
        fix: window.fix.clone(),
        is_unavoidable: window.unavoidable,
    })
}

/// Blames a worker library if work is missing after an error of a call that it makes around a job.
/// The job's code cannot catch that error. A repeated job is still the application's to handle.
fn failed_library_call(flow: &Flow, window: &Window<'_>) -> Option<Owner> {
    let test = &window.example().test;
    let target = flow.target(test)?;
    let mut libraries = flow.libraries.iter();
    let library = libraries.find(|library| library.dependency == target.call.dependency)?;
    let is_to_blame = test.fault.fails_call()
        && test.then.is_none()
        && matches!(window.key.kind, Mark::Lost | Mark::Stuck)
        && !test.fault.dooms_job()
        && window.tests.iter().all(|outcome| {
            flow.target(&outcome.test)
                .is_some_and(|call| is_around_job(flow, call))
        });
    is_to_blame.then(|| Owner::Library {
        name: library.name.clone(),
        behavior: "gives up on a job if one of its own calls fails".to_owned(),
        fix: "enqueue unfinished work again from a periodic task".to_owned(),
        is_unavoidable: true,
    })
}

/// Returns whether `target` fetches a job, or is a library's call before or after all of the job's own.
fn is_around_job(flow: &Flow, target: &FlowCall) -> bool {
    if target.kind.is_delivery() {
        return true;
    }
    let calls: Vec<&FlowCall> = flow.calls_of(target.process.as_str()).collect();
    let position = calls
        .iter()
        .take_while(|call| !std::ptr::eq(**call, target))
        .count();
    let (before, rest) = calls.split_at(position);
    let Some(delivery) = before.iter().rposition(|call| call.kind.is_delivery()) else {
        return false;
    };
    let is_library =
        |call: &&FlowCall| call.kind != CallKind::Enqueue && flow.is_library_call(call);
    let mut after = rest.iter().take_while(|call| !call.kind.is_delivery());
    is_library(&target) && (before[delivery + 1..].iter().all(is_library) || after.all(is_library))
}

/// Returns a trade-off if the damage is a single repeat of a request, and each test of the window
/// has one fault that makes this repeat unavoidable.
fn trade_off(flow: &Flow, window: &Window<'_>) -> Option<Owner> {
    let difference = window.difference()?;
    let is_unavoidable = |outcome: &&Outcome| {
        let request = flow.repeatable_request(&outcome.test);
        // Accepting the repeat would leave the endless wait, so the test would still fail.
        !outcome.has_reason(ReasonId::NoTimeout)
            && outcome.test.then.is_none()
            && request.is_some_and(|request| request.writes(difference))
    };
    let is_trade_off = difference.kind == DifferenceKind::Duplicate
        && window.key.kind == Mark::Duplicated
        && window.amount == 1
        && window.tests.iter().all(is_unavoidable);
    is_trade_off.then(|| Owner::TradeOff {
        service: difference.store.clone(),
    })
}

/// What has gone wrong in a window. Each is explained by other shapes.
#[derive(Clone, Copy)]
enum Symptom<'a, 'w> {
    /// The work was acknowledged while its call was held.
    Overtaken,
    /// Work was done twice.
    Repeated,
    /// This claim or lock was never given back.
    Kept(&'a FlowCall),
    /// A value is wrong, and not just left as it was.
    WrongValue(&'w Difference),
    /// Work is missing. This call had taken its message off the queue, and nothing has retried it.
    Dropped(&'a FlowCall),
    /// Work is missing after an error, and nothing has retried it.
    GivenUp,
    /// Work is missing although it was tried again, or would be by a poll. The `opening` write has taken
    /// effect, but the `closing` call never followed.
    Skipped {
        opening: &'a FlowCall,
        closing: &'a FlowCall,
    },
}

/// The calls around a window.
///
/// An *effect* is any call except a read. If a job has the effects `receive, update, POST`, and a
/// fault between the last two does damage, then `update` *opens* the window and `POST` *closes* it.
/// The *example* is one test of the window. Its mark is that of the whole test, whereas
/// `window.key.kind` is that of this piece of damage alone.
struct Suspects<'a, 'w> {
    flow: &'a Flow,
    window: &'w Window<'w>,
    /// The effects that the process has had when the window opens.
    done: Vec<&'a FlowCall>,
    /// The effects that follow.
    rest: Vec<&'a FlowCall>,
    /// The effect that closes the window.
    closing: Option<&'a FlowCall>,
}

impl<'a, 'w> Suspects<'a, 'w> {
    fn new(flow: &'a Flow, window: &'w Window<'w>) -> Option<Self> {
        let example = window.example();
        // In these tests, the calls next to the fault are not the ones that did the damage.
        if window.key.kind == Mark::Inconclusive
            || example.follow_up == Some(FollowUp::Failed)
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
    fn target(&self) -> Option<&'a FlowCall> {
        self.flow.target(&self.window.example().test)
    }

    fn cause(&self) -> Option<Cause<'a>> {
        let example = self.window.example();
        if let Some((_, shape)) = EVIDENT_SHAPES
            .iter()
            .find(|(id, _)| example.has_reason(*id))
        {
            return Some((*shape, self.target()?));
        }
        if example.test.fault == FaultKind::Race {
            let mut differences: Vec<&Difference> = example.differences.iter().collect();
            // A request shows only the result of a race. Its cause is in the state that both actors share.
            differences.sort_by_key(|difference| difference.store_kind == StoreKind::Requests);
            return Race::new(self.flow, example)?.cause(&differences);
        }
        let symptom = self.symptom()?;
        only([
            self.acknowledged_too_early(symptom),
            self.marked_too_early(symptom),
            self.two_writes(symptom),
            self.commit_without_enqueue(symptom),
            self.enqueue_before_commit(symptom),
            self.not_idempotent(symptom),
            self.claim_not_released(symptom),
            self.error_not_retried(symptom),
        ])
    }

    fn symptom(&self) -> Option<Symptom<'a, 'w>> {
        let example = self.window.example();
        let is_duplicate = self.window.key.kind == Mark::Duplicated;
        if example.test.awaits_acknowledgment && !is_duplicate {
            return Some(Symptom::Overtaken);
        }
        // If the job is stuck, a count that is too high is a side effect, such as that of its attempts.
        if is_duplicate && (example.mark != Mark::Stuck || self.uncommitted_enqueue().is_some()) {
            return Some(Symptom::Repeated);
        }
        // A retry cannot save a job that is doomed, so no advice fits it. Any other damage from two
        // deliveries at once has too many possible causes.
        if example.test.fault.dooms_job() || self.window.trigger.fault.overlaps() {
            return None;
        }
        if let Some(delivery) = self.flow.unrecorded_delivery(&example.sequence) {
            return Some(Symptom::Dropped(delivery));
        }
        if let Some(claim) = self.claim().or_else(|| self.abandoned_delivery()) {
            return Some(Symptom::Kept(claim));
        }
        if example.mark == Mark::Stuck {
            return None;
        }
        let wrong = self.window.difference().filter(|_| !self.is_loss());
        match wrong {
            Some(difference)
                if self.is_rewritten(difference)
                    || self.is_split()
                    || !self.is_left_unwritten(difference) =>
            {
                Some(Symptom::WrongValue(difference))
            }
            _ => self.loss(),
        }
    }

    fn loss(&self) -> Option<Symptom<'a, 'w>> {
        // The retries that an outage refuses make no call. If there were any, they have ended too early.
        if self.window.trigger.fault == FaultKind::Outage
            && self.count_after_fault(self.target()?) <= 1
        {
            return Some(Symptom::GivenUp);
        }
        let is_retried = self.is_retried();
        if let Some(removal) = self.removal().filter(|_| !is_retried) {
            return Some(Symptom::Dropped(removal));
        }
        let opening = self.opening_write();
        if self.window.trigger.fault.fails_call()
            && !is_retried
            && !(self.is_polling() && opening.is_some())
        {
            return Some(Symptom::GivenUp);
        }
        let closing = self
            .closing
            .filter(|closing| !self.is_made_as_usual(closing))?;
        Some(Symptom::Skipped {
            opening: opening?,
            closing,
        })
    }

    fn acknowledged_too_early(&self, symptom: Symptom<'a, 'w>) -> Option<Cause<'a>> {
        let is_acknowledgment = |call: &&FlowCall| call.kind == CallKind::Acknowledge;
        let blamed = match symptom {
            Symptom::Overtaken => self
                .rest
                .iter()
                .chain(&self.done)
                .copied()
                .find(is_acknowledgment)?,
            Symptom::Dropped(removal) if !self.is_in_database(removal) => {
                // If an acknowledgment lies inside the window, it is to blame instead of the delivery.
                let length = self
                    .window
                    .positions
                    .clone()
                    .map_or(0, |positions| positions.count() - 1);
                let mut inside = self
                    .rest
                    .iter()
                    .copied()
                    .take(length)
                    .filter(is_acknowledgment);
                let later = inside.find(|call| call.call.dependency == removal.call.dependency);
                let is_unrecorded = self
                    .flow
                    .unrecorded_delivery(&self.window.example().sequence)
                    .is_some();
                later
                    .filter(|_| removal.kind.is_delivery() && !is_unrecorded)
                    .unwrap_or(removal)
            }
            _ => return None,
        };
        Some((Shape::AcknowledgedTooEarly, blamed))
    }

    fn marked_too_early(&self, symptom: Symptom<'a, 'w>) -> Option<Cause<'a>> {
        let blamed = match symptom {
            Symptom::Dropped(removal) if self.is_in_database(removal) => removal,
            Symptom::Skipped { opening, closing }
                if !self.is_split() && (closing.kind != CallKind::Enqueue || self.is_polling()) =>
            {
                opening
            }
            _ => return None,
        };
        Some((Shape::MarkedTooEarly, blamed))
    }

    fn two_writes(&self, symptom: Symptom<'a, 'w>) -> Option<Cause<'a>> {
        let is_partial = match symptom {
            Symptom::Skipped { .. } => true,
            Symptom::WrongValue(difference) => !self.is_rewritten(difference),
            _ => false,
        };
        // The application cannot put a write of its library into a transaction.
        let is_own =
            |call: &FlowCall| call.kind == CallKind::Enqueue || !self.flow.is_library_call(call);
        (is_partial && self.is_split() && self.closing.is_some_and(is_own))
            .then_some((Shape::TwoWrites, *self.done.last()?))
    }

    fn commit_without_enqueue(&self, symptom: Symptom<'a, 'w>) -> Option<Cause<'a>> {
        let Symptom::Skipped { opening, closing } = symptom else {
            return None;
        };
        let is_proven = closing.kind == CallKind::Enqueue && !self.is_polling() && !self.is_split();
        is_proven.then_some((Shape::CommitWithoutEnqueue, opening))
    }

    fn enqueue_before_commit(&self, symptom: Symptom<'a, 'w>) -> Option<Cause<'a>> {
        let enqueue = self
            .uncommitted_enqueue()
            .filter(|_| matches!(symptom, Symptom::Repeated))?;
        Some((Shape::EnqueueBeforeCommit, enqueue))
    }

    fn not_idempotent(&self, symptom: Symptom<'a, 'w>) -> Option<Cause<'a>> {
        let blamed = match symptom {
            Symptom::Repeated if self.uncommitted_enqueue().is_none() => self.repeated_write()?,
            Symptom::WrongValue(difference) if self.is_rewritten(difference) => self.done.last()?,
            _ => return None,
        };
        Some((Shape::NotIdempotent, blamed))
    }

    fn claim_not_released(&self, symptom: Symptom<'a, 'w>) -> Option<Cause<'a>> {
        match symptom {
            Symptom::Kept(claim) if !self.has_ended_for_good(claim) => {
                Some((Shape::ClaimNotReleased, claim))
            }
            _ => None,
        }
    }

    fn error_not_retried(&self, symptom: Symptom<'a, 'w>) -> Option<Cause<'a>> {
        let target = self.target()?;
        let is_proven = match symptom {
            // A caller that awaits no reply, as after a publish without confirms, sees no error.
            Symptom::GivenUp => target.is_awaited,
            Symptom::Kept(claim) => self.has_ended_for_good(claim),
            _ => false,
        };
        is_proven.then_some((Shape::ErrorNotRetried, target))
    }

    fn is_in_database(&self, call: &FlowCall) -> bool {
        self.flow.databases.contains(&call.call.dependency)
    }

    /// Returns whether an error has ended a job that its broker no longer has, so that no attempt could
    /// take over its `claim`.
    fn has_ended_for_good(&self, claim: &FlowCall) -> bool {
        claim.kind == CallKind::Write
            && self
                .removal()
                .is_some_and(|call| !self.is_in_database(call))
            && self.window.trigger.fault.fails_call()
            && !self.is_retried()
    }

    /// A relay or a scheduler finds its work in the state, so its first write marks that work.
    fn is_polling(&self) -> bool {
        let mut servers = self.flow.servers.iter();
        !servers.any(|server| server.as_str() == self.window.key.process)
            && !self.done.iter().any(|call| call.kind.is_delivery())
    }

    /// Returns the call that opens the window, if it is the application's own write.
    fn opening_write(&self) -> Option<&'a FlowCall> {
        let opening = self.done.last().copied();
        opening.filter(|call| {
            matches!(call.kind, CallKind::Write | CallKind::Lock)
                && !self.flow.is_library_call(call)
        })
    }

    /// Returns whether the call that opens the window has written the wrong value, and was repeated.
    fn is_rewritten(&self, difference: &Difference) -> bool {
        difference.kind != DifferenceKind::MissingExpiry
            && self.done.last().is_some_and(|opening| {
                uses(opening, difference) && self.occurs_after_fault(opening)
            })
    }

    /// Returns whether one transaction could hold the calls on both sides of the window. None can hold a
    /// request that lies between them.
    fn is_split(&self) -> bool {
        let is_own =
            |call: &FlowCall| call.kind == CallKind::Enqueue || !self.flow.is_library_call(call);
        self.done
            .last()
            .is_some_and(|opening| is_own(opening) && self.are_writes_to_one_store(opening))
            && !self.has_lost_own_request()
    }

    /// Returns the enqueue of a request if the window lies between it and the commit of new rows.
    /// The rows are then rolled back, but the job stays, and the client's retry adds another.
    fn uncommitted_enqueue(&self) -> Option<&'a FlowCall> {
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

    fn is_loss(&self) -> bool {
        // A column that a job never got to fill looks wrong, but it is lost with the rest.
        let has_not_begun = self
            .done
            .last()
            .is_some_and(|call| call.kind.is_delivery() || call.kind == CallKind::Acknowledge);
        self.window.key.kind == Mark::Lost
            || self
                .window
                .difference()
                .is_some_and(|difference| difference.extra == Some(Extra::Undeleted))
            || (has_not_begun && self.window.example().mark == Mark::Lost)
    }

    /// Returns whether a job sets the value of `difference` last, and has not made that call. The
    /// value, such as the status `pending`, is then wrong only because the job is lost.
    fn is_left_unwritten(&self, difference: &Difference) -> bool {
        let calls = self.flow.calls.iter();
        let from_jobs = calls.skip_while(|call| !call.kind.is_delivery());
        let last_write = from_jobs
            .filter(|call| call.kind == CallKind::Write && call.writes(difference))
            .last();
        last_write.is_some_and(|write| !has_call(&self.window.example().sequence, write))
    }

    /// Returns the call to blame for a duplicate. That is usually the last write to the damaged
    /// state before the window, or else the call that opens the window.
    fn repeated_write(&self) -> Option<&'a FlowCall> {
        let difference = self.window.difference()?;
        let is_write =
            |call: &&FlowCall| !call.kind.is_delivery() && call.kind != CallKind::Acknowledge;
        // A request changes only its own service. A write causes other work only if something reads it.
        let may_cause = |call: &&FlowCall| match call.kind {
            CallKind::Request | CallKind::IdempotentRequest => {
                call.call.dependency.as_str() == difference.store
            }
            CallKind::Enqueue => true,
            _ => {
                let mut readers = self.flow.calls.iter();
                uses(call, difference)
                    || difference.store_kind == StoreKind::Queue
                        && difference.store.split('/').next() == Some(call.call.dependency.as_str())
                    || call.call.facts.calls_function()
                    || readers.any(|reader| is_read(reader) && conflict(reader, call))
            }
        };
        // A library's record of a delivery is not what the job repeats.
        let is_own =
            |call: &&FlowCall| call.kind == CallKind::Enqueue || !self.flow.is_library_call(call);
        // If the process writes the damaged state itself, a write to other state is not the cause.
        let is_direct = self.done.iter().any(|call| call.writes(difference));
        let opening = self
            .done
            .last()
            .copied()
            .filter(is_write)
            .filter(may_cause)
            .filter(is_own)
            .filter(|call| !is_direct || call.kind != CallKind::Write || call.writes(difference));
        // With two instances, the window opens before the write.
        let mut later = self.rest.iter().copied();
        let direct = later.find(|call| call.writes(difference));
        match difference.store_kind {
            // No call writes a file.
            StoreKind::Files => None,
            _ if self.window.trigger.fault.overlaps() => direct.or(opening),
            // The window can open with another call than the one that is repeated.
            _ => self
                .done
                .iter()
                .copied()
                .rfind(|call| {
                    call.writes(difference)
                        && is_write(call)
                        && (difference.kind == DifferenceKind::Duplicate
                            || self.occurs_after_fault(call))
                })
                .or(opening)
                .or(direct.filter(|call| self.occurs_after_fault(call))),
        }
    }

    /// Returns the call that claimed the job or took a lock, if the example never gave it back.
    fn claim(&self) -> Option<&'a FlowCall> {
        let example = self.window.example();
        let opening = *self.done.last()?;
        let mut own = example
            .differences
            .iter()
            .filter(|difference| opening.writes(difference));
        let is_claim = match opening.kind {
            CallKind::Receive => {
                example.mark == Mark::Stuck
                    && self.window.trigger.fault.kills()
                    && !self.occurs_after_fault(opening)
            }
            // A key that the fault-free runs leave too is a marker, and not a lock.
            CallKind::Lock => own.any(|difference| difference.kind == DifferenceKind::Unexpected),
            // A status such as `sending` is neither the first nor the last value of its column.
            CallKind::Write => own.any(|difference| {
                if difference.kind == DifferenceKind::Unexpected {
                    return self.is_claim_of_row(opening, difference);
                }
                // A new row that the very next write completes guards no work.
                let is_insert = opening.call.facts.inserts();
                let completions = usize::from(is_insert);
                // After the job has marked its work in another way, a new row is only a log.
                let is_log = is_insert && self.has_earlier_write();
                has_intermediate_status(difference)
                    && !is_log
                    // A status that does not keep a second delivery from its work claims nothing.
                    && example.second_chance != Some(SecondChance::RetryIsSafe)
                    && self
                        .rest
                        .iter()
                        .skip(completions)
                        .any(|later| later.writes(difference))
            }),
            _ => false,
        };
        is_claim.then_some(opening)
    }

    /// Returns the delivery of a job that is stuck after a long downtime of its worker or its broker.
    /// These faults are tested at only one point, so their window does not reach back to the delivery.
    fn abandoned_delivery(&self) -> Option<&'a FlowCall> {
        let mut done = self.done.iter().copied();
        let delivery = done.rfind(|call| call.kind == CallKind::Receive)?;
        let later = self.count_after_fault(delivery);
        let is_abandoned = match self.window.trigger.fault {
            FaultKind::LongKill => later == 0,
            // The test of an outage ends with a new message, which has a delivery of its own.
            FaultKind::Outage => {
                later <= 1 && self.target()?.call.dependency == delivery.call.dependency
            }
            _ => false,
        };
        (is_abandoned && self.window.example().mark == Mark::Stuck).then_some(delivery)
    }

    /// Returns whether `opening` marks a row of a table that serves as a queue: the process does its work
    /// next, and then deletes the row.
    fn is_claim_of_row(&self, opening: &FlowCall, row: &Difference) -> bool {
        let deletes = |call: &FlowCall| {
            let mut statements = call.call.facts.statements().iter();
            call.writes(row) && statements.any(|statement| statement.verb == Verb::Delete)
        };
        let mut statements = opening.call.facts.statements().iter();
        statements.any(|statement| !statement.updated.is_empty())
            && self.rest.iter().skip(1).any(|later| deletes(later))
    }

    /// Returns whether the job has made a write of its own before the call that opens the window.
    fn has_earlier_write(&self) -> bool {
        let earlier = self.done.iter().rev().skip(1);
        earlier
            .take_while(|call| !call.kind.is_delivery())
            .any(|call| call.kind == CallKind::Write && !self.flow.is_library_call(call))
    }

    /// Returns the call that has taken the message off its queue when the window opens.
    fn removal(&self) -> Option<&'a FlowCall> {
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
        let is_unrecorded = (self.window.trigger.fault.kills()
            || target.is_some_and(|target| is_delivery_or_its_record(self.flow, last, target)))
            // A message that is acknowledged after the fault was still in its queue (`drain-deadline`).
            && !acknowledgements.any(|call| self.occurs_after_fault(call));
        // `Take` and `Acknowledge` always remove the message.
        (last.kind != CallKind::Receive || is_unrecorded && self.done.last() == Some(&last))
            .then_some(last)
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

    /// Returns whether the process started its work again after the fault.
    fn is_retried(&self) -> bool {
        // If a second run does not help after a write of the job, that write is what stops it.
        let chance = self.window.example().second_chance.as_ref();
        if chance.is_some_and(SecondChance::is_in_vain) && self.opening_write().is_some() {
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

    fn count_after_fault(&self, call: &FlowCall) -> usize {
        let events = self.window.example().after_fault();
        events.filter(|event| has_call([*event], call)).count()
    }

    /// Returns whether the example makes `call` after its fault, and that can only be this call.
    fn is_made_as_usual(&self, call: &FlowCall) -> bool {
        let equal = self
            .flow
            .calls
            .iter()
            .filter(|other| other.call == call.call);
        // The sequence also has a call that the fault has failed.
        self.window.trigger.fault.kills() && equal.count() == 1 && self.occurs_after_fault(call)
    }

    /// Returns whether the example has `call` after its fault.
    fn occurs_after_fault(&self, call: &FlowCall) -> bool {
        has_call(self.window.example().after_fault(), call)
    }
}

fn has_call<'e>(events: impl IntoIterator<Item = &'e Event>, call: &FlowCall) -> bool {
    events.into_iter().any(|event| {
        matches!(event, Event::Call { by, call: made, .. }
            if by.role == call.process && call.call.covers(made))
    })
}

/// Takes a string that has neither its initial nor its expected value for a status such as `sending`.
fn has_intermediate_status(difference: &Difference) -> bool {
    difference.changes.iter().any(|change| {
        change.direction == Direction::Unknown
            && change
                .actual
                .as_ref()
                .is_some_and(serde_json::Value::is_string)
    })
}

#[cfg(test)]
mod tests {
    use rehearsal_manifest::presets::KnownWindow;

    use super::*;
    use crate::compare::DifferenceKind::{Duplicate, Missing, MissingExpiry, Unexpected};
    use crate::for_tests::{after, failed, flow, status, test, then_calls};
    use crate::judge::damage::windows;
    use crate::model::fault_kind::FaultKind::{Kill, Paused, Rejected, Restart};
    use crate::model::flow::UsedLibrary;
    use crate::model::outcome::MarkReason;
    use crate::model::point::Site;

    fn diagnose(flow: &Flow, outcome: Outcome) -> String {
        let outcomes = [outcome];
        let diagnosis = Diagnosis::new(flow, &windows(flow, &outcomes)[0]);
        let cause = diagnosis
            .cause
            .map(|(shape, call)| format!("{} {}", shape.id(), call.call));
        format!("{} ({})", cause.unwrap_or_default(), diagnosis.owner.id())
    }

    #[test]
    fn recognizes_each_shape_of_loss() {
        for (calls, at, retry, expected) in [
            (
                "receive, ack, insert a",
                "ack",
                "",
                "acknowledged-too-early ack",
            ),
            ("receive, insert a, ack", "receive", "ack", ""),
            ("take, insert a", "take", "", "acknowledged-too-early take"),
            (
                "receive, insert b, insert a, ack",
                "insert b",
                "receive",
                "two-writes insert b",
            ),
            (
                "receive, insert b, POST /a, ack",
                "insert b",
                "receive",
                "marked-too-early insert b",
            ),
            (
                "receive, insert b, send, ack",
                "insert b",
                "receive",
                "commit-without-enqueue insert b",
            ),
            // An outbox relay receives no message.
            (
                "select, update b, send",
                "update b",
                "",
                "marked-too-early update b",
            ),
            ("receive, POST /b, insert a, ack", "POST /b", "receive", ""),
            // The retry does make the request, so the marker is not the cause.
            (
                "receive, insert b, POST /a, ack",
                "insert b",
                "receive, POST /a",
                "",
            ),
        ] {
            let lost = then_calls(failed(after(Kill, at), &[(Missing, "a")]), retry);
            assert_eq!(
                diagnose(&flow(calls), lost),
                format!("{expected} (application)")
            );
        }
    }

    #[test]
    fn a_status_that_its_job_never_set_is_lost_work() {
        let pending = |at, later| {
            let mut outcome = then_calls(failed(after(Kill, at), &[]), later);
            outcome.mark = Mark::WrongState;
            outcome.differences.push(status("a", "pending"));
            diagnose(&flow("insert a, send, take, update a"), outcome)
        };
        assert_eq!(
            pending("take", ""),
            "acknowledged-too-early take (application)"
        );
        assert_eq!(pending("take", "update a"), " (application)");

        let mut shop = flow("insert a, send, take, update a");
        shop.servers.insert("worker".into());
        for call in &mut shop.calls[2..] {
            call.process = "mailer".into();
        }
        let mut unsent = then_calls(failed(after(Kill, "insert a"), &[]), "");
        unsent.mark = Mark::WrongState;
        unsent.differences.push(status("a", "pending"));
        assert_eq!(
            diagnose(&shop, unsent),
            "commit-without-enqueue insert a (application)"
        );
    }

    #[test]
    fn error_that_ends_the_job_is_not_an_early_acknowledgement() {
        let lost = |retry| then_calls(failed(test(Rejected, "insert a"), &[(Missing, "a")]), retry);
        let late = flow("receive, insert b, insert a, ack");
        assert_eq!(
            diagnose(&late, lost("ack")),
            "error-not-retried insert a (application)"
        );
        assert_eq!(
            diagnose(&late, lost("receive")),
            "two-writes insert b (application)"
        );
    }

    #[test]
    fn recognizes_a_claim_or_lock_that_stays() {
        let mut claimed = failed(after(Kill, "update z"), &[(Missing, "partner/a")]);
        claimed.differences.push(status("z", "sending"));
        let calls = flow("receive, update z, POST /a, update z, ack");
        assert_eq!(
            diagnose(&calls, claimed),
            "claim-not-released update z (application)"
        );
        let calls = flow("receive, lock, insert a, ack");
        let locked = |damage: &[_]| then_calls(failed(after(Kill, "lock"), damage), "receive");
        let with_key = locked(&[(Missing, "a"), (Unexpected, "redis/lock")]);
        assert_eq!(
            diagnose(&calls, with_key),
            "claim-not-released lock (application)"
        );
        assert_eq!(
            diagnose(&calls, locked(&[(Missing, "a")])),
            "marked-too-early lock (application)"
        );
    }

    #[test]
    fn expiry_belongs_in_the_transaction_of_its_write() {
        let permanent = failed(after(Kill, "INCR"), &[(MissingExpiry, "redis/quota")]);
        let calls = flow("receive, INCR, EXPIRE, ack");
        let permanent = then_calls(permanent, "receive, INCR");
        assert_eq!(diagnose(&calls, permanent), "two-writes INCR (application)");
    }

    #[test]
    fn gives_no_advice_for_an_overlap_or_a_restart() {
        for test in [test(Paused, "insert a"), after(Restart, "insert b")] {
            let calls = flow("receive, insert b, insert a, ack");
            assert_eq!(
                diagnose(&calls, failed(test, &[(Missing, "a")])),
                " (application)"
            );
        }
    }

    #[test]
    fn only_one_repeat_right_after_a_request_is_a_trade_off() {
        let calls = flow("receive, POST /a, insert b, PUT /c, ack");
        let a = (Duplicate, "partner/a");
        let c = (Duplicate, "partner/c");
        for (at, damage, owner) in [
            ("POST /a", &[a][..], "(trade-off)"),
            ("POST /a", &[a, a], "(application)"),
            ("insert b", &[a], "(application)"),
            ("PUT /c", &[c], "(application)"),
        ] {
            let found = diagnose(&calls, failed(after(Kill, at), damage));
            assert!(
                found.starts_with("not-idempotent") && found.ends_with(owner),
                "{at}: {found}"
            );
        }
    }

    #[test]
    fn a_write_of_the_library_is_not_the_second_of_two() {
        let mut calls = flow("receive, insert b, insert a, ack");
        let lost = || {
            then_calls(
                failed(after(Kill, "insert b"), &[(Missing, "a")]),
                "receive",
            )
        };
        assert!(diagnose(&calls, lost()).starts_with("two-writes"));
        calls.libraries.push(UsedLibrary {
            name: "Courier".to_owned(),
            dependency: "database".into(),
            bookkeeping: vec!["a".to_owned()],
            windows: Vec::new(),
        });
        assert!(!diagnose(&calls, lost()).starts_with("two-writes"));
    }

    #[test]
    fn library_owns_an_error_of_its_own_call_around_a_job() {
        let [start, lock] = ["start", "lock"].map(|action| format!("select courier_{action} (?)"));
        let mut calls = flow(&format!("receive, {start}, insert b, {lock}, insert a"));
        calls.libraries.push(UsedLibrary {
            name: "Courier".to_owned(),
            dependency: "database".into(),
            bookkeeping: Vec::new(),
            windows: Vec::new(),
        });
        for (at, damage, owner) in [
            (&*start, Missing, "(library)"),
            (&start, Duplicate, "(application)"),
            (&lock, Missing, "(application)"),
            ("insert b", Missing, "(application)"),
        ] {
            let found = diagnose(&calls, failed(test(Rejected, at), &[(damage, "a")]));
            assert!(found.ends_with(owner), "{at}: {found}");
        }
    }

    #[test]
    fn library_owns_its_window_only_after_a_crash() {
        let mut calls = flow("receive, ack, insert a");
        calls.libraries.push(UsedLibrary {
            name: "Courier".to_owned(),
            dependency: "queue".into(),
            bookkeeping: Vec::new(),
            windows: vec![KnownWindow {
                shape: Shape::AcknowledgedTooEarly,
                after: vec!["ack".to_owned()],
                behavior: String::new(),
                fix: String::new(),
                unavoidable: false,
            }],
        });
        let lost = |test| diagnose(&calls, failed(test, &[(Missing, "a")]));
        assert_eq!(
            lost(after(Kill, "ack")),
            "acknowledged-too-early ack (library)"
        );
        assert_eq!(
            lost(after(Kill, "receive")),
            "acknowledged-too-early receive (application)"
        );
        assert_eq!(
            lost(test(Rejected, "insert a")),
            "error-not-retried insert a (application)"
        );
        // The library's own record of a delivery fails before any of the application's code runs.
        calls.libraries[0].windows[0].after = vec!["receive".to_owned()];
        assert_eq!(
            diagnose(&calls, failed(test(Rejected, "ack"), &[(Missing, "a")])),
            "acknowledged-too-early receive (library)"
        );
    }

    /// Returns a flow whose library has a known window of `shape` after its delivery.
    fn flow_with_window(calls: &str, shape: Shape) -> Flow {
        let mut flow = flow(calls);
        flow.libraries.push(UsedLibrary {
            name: "Courier".to_owned(),
            dependency: "queue".into(),
            bookkeeping: Vec::new(),
            windows: vec![KnownWindow {
                shape,
                after: vec!["receive".to_owned()],
                behavior: String::new(),
                fix: String::new(),
                unavoidable: true,
            }],
        });
        flow
    }

    #[test]
    fn a_library_owns_a_worker_that_stops_only_after_an_outage_of_its_broker() {
        let calls = flow_with_window("receive, insert a, ack", Shape::NotResumed);
        for (dependency, owner) in [("queue", "library"), ("database", "application")] {
            let mut outage = test(FaultKind::Outage, "receive");
            outage.site = Site::BeforeWorkload(dependency.into());
            let mut outcome = failed(outage, &[(Missing, "a")]);
            outcome.reasons.push(MarkReason {
                id: ReasonId::NotResumed,
                text: String::new(),
            });
            let expected = format!("not-resumed receive ({owner})");
            assert_eq!(diagnose(&calls, outcome), expected);
        }
    }

    #[test]
    fn a_job_that_is_stuck_after_a_downtime_is_blamed_on_its_delivery() {
        let calls = flow_with_window("receive, insert a, insert b, ack", Shape::ClaimNotReleased);
        let stuck = |test| {
            let mut outcome = failed(test, &[(Missing, "b")]);
            outcome.mark = Mark::Stuck;
            diagnose(&calls, outcome)
        };
        let known = "claim-not-released receive (library)";
        assert_eq!(stuck(after(FaultKind::LongKill, "insert a")), known);
        assert_eq!(stuck(test(FaultKind::Outage, "ack")), known);
        assert_ne!(stuck(test(FaultKind::Outage, "insert b")), known);
    }

    #[test]
    fn a_window_that_covers_the_acknowledgement_blames_it() {
        let calls = flow("receive, ack, insert a");
        let outcomes = ["receive", "ack"].map(|call| failed(after(Kill, call), &[(Missing, "a")]));
        let diagnosis = Diagnosis::new(&calls, &windows(&calls, &outcomes)[0]);
        assert_eq!(diagnosis.cause.unwrap().1.kind, CallKind::Acknowledge);
    }

    #[test]
    fn a_caller_that_sees_no_error_is_not_told_to_retry() {
        let mut flow = flow("select, send");
        let lost = failed(test(Rejected, "send"), &[(Missing, "a")]);
        assert_eq!(
            diagnose(&flow, lost.clone()),
            "error-not-retried send (application)"
        );
        flow.calls[1].is_awaited = false;
        assert_eq!(diagnose(&flow, lost), " (application)");
    }

    #[test]
    fn a_transaction_does_not_save_a_lost_request() {
        let calls = flow("select, update b, insert c, POST /a");
        let lost = failed(after(Kill, "update b"), &[(Missing, "partner/a")]);
        assert_eq!(
            diagnose(&calls, lost),
            "marked-too-early update b (application)"
        );
    }

    #[test]
    fn a_new_row_that_lacks_its_next_update_is_not_a_claim() {
        let calls = flow("receive, insert z, update z, ack");
        let mut incomplete = failed(after(Kill, "insert z"), &[]);
        incomplete.mark = Mark::WrongState;
        incomplete.differences.push(status("z", ""));
        assert_eq!(
            diagnose(&calls, incomplete),
            "two-writes insert z (application)"
        );
    }

    #[test]
    fn the_count_of_a_stuck_job_is_not_its_cause() {
        let mut stuck = failed(after(Kill, "insert a"), &[(Duplicate, "a")]);
        stuck.mark = Mark::Stuck;
        assert_eq!(
            diagnose(&flow("receive, insert a, ack"), stuck),
            " (application)"
        );
    }

    #[test]
    fn the_last_write_is_not_blamed_for_the_state_of_an_earlier_one() {
        let repeated = failed(after(Kill, "update z"), &[(Duplicate, "y")]);
        assert_eq!(
            diagnose(&flow("insert y, update z"), repeated),
            "not-idempotent insert y (application)"
        );
    }

    #[test]
    fn a_status_is_not_a_claim_if_its_job_is_never_retried() {
        let mut ended = failed(test(Rejected, "POST /a"), &[(Missing, "partner/a")]);
        ended.differences.push(status("z", "sending"));
        let calls = flow("receive, ack, update z, POST /a, update z");
        assert_eq!(
            diagnose(&calls, ended),
            "error-not-retried POST /a (application)"
        );
    }

    #[test]
    fn a_claim_that_its_library_gives_up_is_not_an_early_acknowledgement() {
        let mut calls = flow("receive, insert a, ack");
        let window = KnownWindow {
            shape: Shape::ClaimNotReleased,
            after: vec!["receive".to_owned()],
            behavior: String::new(),
            fix: String::new(),
            unavoidable: false,
        };
        calls.libraries.push(UsedLibrary {
            name: "Courier".to_owned(),
            dependency: "queue".into(),
            windows: vec![window],
            bookkeeping: Vec::new(),
        });
        let lost = failed(after(Kill, "receive"), &[(Missing, "a")]);
        assert_eq!(
            diagnose(&calls, lost),
            "claim-not-released receive (library)"
        );
    }

    #[test]
    fn a_status_is_not_a_claim_if_a_retry_gets_past_it() {
        let calls = flow("receive, update z, POST /a, update z, ack");
        let mut stuck = failed(after(Kill, "update z"), &[(Missing, "partner/a")]);
        stuck.differences.push(status("z", "sending"));
        let is_claim = |outcome| diagnose(&calls, outcome).starts_with("claim-not-released");
        let repaired = Outcome {
            second_chance: Some(SecondChance::RetryIsSafe),
            ..stuck.clone()
        };
        assert_eq!([stuck, repaired].map(is_claim), [true, false]);
    }

    #[test]
    fn a_new_row_is_a_claim_only_as_the_first_write() {
        for (calls, is_claim) in [
            ("receive, insert z, POST /a, update z, ack", true),
            ("receive, update y, insert z, POST /a, update z, ack", false),
        ] {
            let mut outcome = failed(after(Kill, "insert z"), &[(Missing, "partner/a")]);
            outcome.differences.push(status("z", "sending"));
            assert_eq!(
                diagnose(&flow(calls), outcome).starts_with("claim-not-released"),
                is_claim,
                "{calls}"
            );
        }
    }

    #[test]
    fn a_missing_timeout_is_not_a_trade_off() {
        let mut outcome = failed(
            test(FaultKind::Hang, "POST /a"),
            &[(Duplicate, "partner/a")],
        );
        let calls = flow("receive, POST /a, ack");
        let is_trade_off = |outcome: &Outcome| {
            windows(&calls, std::slice::from_ref(outcome))
                .iter()
                .any(|window| trade_off(&calls, window).is_some())
        };
        assert!(is_trade_off(&outcome));
        outcome
            .reasons
            .push(MarkReason::new(ReasonId::NoTimeout, ""));
        assert!(!is_trade_off(&outcome));
    }

    #[test]
    fn an_unfilled_column_of_a_lost_job_has_the_cause_of_the_loss() {
        let mut outcome = failed(after(Kill, "ack"), &[(Missing, "z")]);
        outcome.mark = Mark::Lost;
        outcome.differences.push(status("a", ""));
        assert_eq!(
            diagnose(&flow("receive, ack, update a, insert z"), outcome),
            "acknowledged-too-early ack (application)"
        );
    }

    #[test]
    fn fetch_is_around_a_job_and_its_write_is_not() {
        let flow = flow("receive, insert a, ack");
        assert!(is_around_job(&flow, &flow.calls[0]));
        assert!(!is_around_job(&flow, &flow.calls[1]));
    }

    #[test]
    fn only_a_request_enqueues_too_early_before_its_commit() {
        let mut calls = flow("send, insert b");
        calls.calls[1].call = crate::for_tests::normalized("insert b");
        calls.calls[1].call.signature = Signature::Commit("insert b".to_owned());
        let repeated = || failed(after(Kill, "send"), &[(Duplicate, "a")]);
        assert_eq!(
            diagnose(&calls, repeated()),
            "not-idempotent send (application)"
        );
        calls.servers.insert("worker".into());
        assert_eq!(
            diagnose(&calls, repeated()),
            "enqueue-before-commit send (application)"
        );
    }

    #[test]
    fn a_row_that_is_marked_and_later_deleted_is_a_claim() {
        let calls = flow("select from z, update z set taken = ?, insert into a, delete from z");
        let outcome = failed(
            after(Kill, "update z set taken = ?"),
            &[(Missing, "a"), (Unexpected, "z")],
        );
        assert_eq!(
            diagnose(&calls, outcome),
            "claim-not-released update z set taken = ? (application)"
        );
    }

    #[test]
    fn a_write_that_nothing_reads_repeats_no_other_work() {
        let repeated = |calls| {
            diagnose(
                &flow(calls),
                failed(after(Kill, "insert into z"), &[(Duplicate, "partner/a")]),
            )
        };
        assert_eq!(
            repeated("receive, insert into z, ack, select from z"),
            "not-idempotent insert into z (application)"
        );
        assert_eq!(repeated("receive, insert into z, ack"), " (application)");
    }

    #[test]
    fn a_mark_is_to_blame_if_a_second_run_does_not_help() {
        let found = |chance| {
            let mut outcome = failed(after(Kill, "update b"), &[(Missing, "partner/a")]);
            outcome.second_chance = Some(chance);
            diagnose(&flow("take, update b, POST /a"), outcome)
        };
        assert_eq!(
            found(SecondChance::RetryIsSafe),
            "acknowledged-too-early take (application)"
        );
        assert_eq!(
            found(SecondChance::RetryFails),
            "marked-too-early update b (application)"
        );
    }
}
