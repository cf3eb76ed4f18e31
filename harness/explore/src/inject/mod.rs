//! Submits the workload of a test and injects its faults.
//!
//! The engine injects a fault that affects a single call. A longer fault holds the call, and its
//! [`Injector`] then acts while the process waits. The [table](faults) names the family of each fault.

mod crash;
mod doom;
mod downtime;
mod error;
mod hold;
mod phase;
mod poison;
mod race;
mod repeat;
mod server;

use async_trait::async_trait;
use rehearsal_core::evidence::Hit;
use rehearsal_core::ids::FaultId;
use rehearsal_engine::fault::{Effect, Fault, MessageFilter, Point, Times};
use rehearsal_engine::rehearsal::{DeliveryOrder, ExpectedExit, Plan, RehearsalError};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::Protocol;
use rehearsal_verdict::model::point::Phase;
use rehearsal_verdict::model::point::TestCase;
use rehearsal_verdict::model::routine::Routine;
use rehearsal_verdict::recording::shortfall::Shortfall;
use rehearsal_verdict::recording::test::Injected;
use rehearsal_verdict::{FaultKind, faults};

pub(crate) use self::crash::kill_if_slow_to_exit;
pub(crate) use self::doom::{gets_through, narrow_error};
pub(crate) use self::phase::{FaultPhase, Persistence};
use crate::system::deployment::message;

/// The parts of a fault that need a deployment.
#[async_trait(?Send)]
trait Injector {
    /// Returns what the engine does at the call of `part`, which uses `protocol`. `None` leaves the call alone.
    fn effect(&self, part: &TestCase, protocol: &dyn Protocol) -> Option<Effect>;

    /// Adds to `plan` what the test needs before its deployment starts.
    fn prepare(&self, _test: &TestCase, _manifest: &Manifest, _plan: &mut Plan) {}

    /// Submits the workload, and injects the faults of `test`.
    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        phase.carry_out(test, phase.arm(test), None).await
    }

    fn order(&self, _test: &TestCase, _manifest: &Manifest) -> Order {
        Order::Together
    }

    /// Acts while the workload is on its way to the armed `fault`.
    async fn approach(
        &self,
        _phase: &FaultPhase<'_>,
        _test: &TestCase,
        _fault: FaultId,
    ) -> Completed {
        Ok(None)
    }

    /// Does the rest of a fault that the engine has triggered.
    async fn complete(
        &self,
        _phase: &FaultPhase<'_>,
        _triggered: &Triggered<'_>,
        _injected: &mut Injected,
    ) -> Completed {
        Ok(None)
    }
}

fn injector(kind: FaultKind) -> &'static dyn Injector {
    faults!(select kind)
}

/// The reason why a fault fell short, if it did.
type Completed = Result<Option<Shortfall>, RehearsalError>;

/// When the messages of a test are submitted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    /// All at once, while the fault takes its course.
    Together,
    /// Only the first. [`Injector::complete`] submits the others while that one is held.
    FirstAlone,
    /// All at once, and the fault is completed only after that.
    BeforeCompletion,
}

/// A fault that the engine has triggered.
struct Triggered<'a> {
    part: &'a TestCase,
    fault: FaultId,
    hit: Hit,
    /// A further hold that the fault has armed, and must release.
    other_hold: Option<FaultId>,
}

/// Adds to `plan` what a test needs before its deployment starts.
pub(crate) fn prepare(test: &TestCase, manifest: &Manifest, plan: &mut Plan) {
    // Any other overlap of two jobs would be blamed on the fault.
    let has_backlog = test.fault.is_system_wide() && !test.load().is_race;
    if (test.messages == 1 || has_backlog)
        && !test.fault.overlaps()
        && !test.races_its_repeat()
        && !test.races_its_job
    {
        plan.set_delivery_order(DeliveryOrder::Spaced);
    }
    injector(test.fault).prepare(test, manifest, plan);
    if let Some(point) = test.site.crash_point()
        && point.phase == Phase::Startup
        && let Some(fault) = engine_fault(test, manifest, &Routine::default(), None)
    {
        plan.arm(fault).expect("the fault names no message");
        plan.expect_exit(ExpectedExit {
            role: point.process.clone(),
            instance: None,
        });
    }
}

/// Returns the engine's fault for one part of a test, if its site is a call.
fn engine_fault(
    part: &TestCase,
    manifest: &Manifest,
    routine: &Routine,
    after: Option<FaultId>,
) -> Option<Fault> {
    let point = part.site.crash_point()?;
    let protocol = manifest.protocol_of(&point.call.dependency);
    let effect = injector(part.fault).effect(part, protocol)?;
    let times = match point.nth {
        _ if part.every => Times::Every,
        nth if part.fault.hits_retries() => Times::From(nth),
        nth => Times::Nth(nth),
    };
    // An idle process can make the same call, and must not trigger the fault (`one-script`).
    let idle_values = routine.idle_values(&point.process, &point.call, point.reply);
    let idle_values = idle_values.filter(|_| point.phase != Phase::Idle);
    let point = Point::Exact {
        except: idle_values.into_iter().flatten().copied().collect(),
        only: None,
        retries_share: None,
        role: point.process.clone(),
        call: point.call.clone(),
        reply: point.reply,
        after,
    };
    let victim = part.load().victim;
    let messages = victim.map_or(MessageFilter::Any, |number| {
        MessageFilter::Only(vec![message(number)])
    });
    Some(Fault {
        // `unanswered` is the fault that drops the replies to the retries too.
        spares_retries: part.fault == FaultKind::LostReply,
        // The explorer itself reports a fault that was never triggered.
        optional: true,
        ..Fault::new(effect, point, messages, times)
    })
}
