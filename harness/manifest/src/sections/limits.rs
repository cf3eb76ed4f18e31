//! Reads `limits`: the timeouts of a run.

use std::time::Duration;

use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::yaml::node::{Node, Value};

/// The `limits` section.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The timeout for one step.
    pub step: Duration,
    /// The timeout for one scenario.
    pub scenario: Duration,
    /// How long to wait for the system to become idle.
    pub idle: Duration,
    /// How long to watch for late work after the system becomes idle.
    pub observe: Duration,
    /// How long a message may stay invisible after the worker that received it exits. If unset, the
    /// limit is the queue's visibility timeout.
    pub visibility: Option<Duration>,
    /// How long `explore` waits for unfinished work in skipped time.
    pub horizon: Duration,
    /// The longest time that a system may take to recover from a fault.
    pub recovery: Option<Duration>,
    /// How long a dependency is down in the `outage` test of `explore`.
    pub outage: Duration,
    /// The timeout for all build commands together.
    pub build: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        let default = |key| LimitsKeys::ALL.key(key).default_duration();
        Self {
            step: default(LimitsKeys::STEP),
            scenario: default(LimitsKeys::SCENARIO),
            idle: default(LimitsKeys::IDLE),
            observe: default(LimitsKeys::OBSERVE),
            visibility: None,
            horizon: default(LimitsKeys::HORIZON),
            recovery: None,
            outage: default(LimitsKeys::OUTAGE),
            build: default(LimitsKeys::BUILD),
        }
    }
}

keys! {
    LimitsKeys: "limits", "Timeouts";

    /// The timeout for one step.
    STEP("step") { shape: Duration, default: Literal("30s"), example: "10s" }
    /// The timeout for one scenario.
    SCENARIO("scenario") { shape: Duration, default: Literal("60s"), example: "2m" }
    /// The timeout for the system to become idle.
    IDLE("idle") { shape: Duration, default: Literal("20s"), example: "5s" }
    /// How long to keep watching the system after it becomes idle. If a process writes data or
    /// reaches a stage for a finished job during this period, the scenario fails. Other scenarios
    /// run in the meantime. Use `0s` to disable the observation period.
    OBSERVE("observe") { shape: Duration, default: Literal("4s"), example: "2s" }
    /// The longest time a message may stay invisible after its worker exits. Set this if your
    /// system returns messages to the queue with a delay longer than the visibility timeout. `explore`
    /// checks it only if it is set.
    VISIBILITY("visibility") {
        shape: Duration,
        default: Described("the queue's `VisibilityTimeout`"),
        example: "15m",
    }
    /// How long `explore` lets the system run if work is still unfinished after `idle`. This time
    /// is skipped. A longer `limits.recovery`, or `recovery` of a dependency, replaces it. A test waits
    /// a tenth longer, so that a timer of exactly this length fires.
    HORIZON("horizon") { shape: Duration, default: Literal("2h"), example: "6h" }
    /// The longest time that the system may take to recover from a fault, in its own time. If a
    /// test of `explore` takes longer, that is a finding. Setting this also keeps `explore` from
    /// ending visibility timeouts early.
    RECOVERY("recovery") { shape: Duration, default: Described("no limit"), example: "15m" }
    /// The longest outage of a dependency that your jobs must outlast. The `outage` test of `explore`
    /// skips this time.
    OUTAGE("outage") { shape: Duration, default: Literal("5m"), example: "30m" }
    /// The timeout for all build commands together.
    BUILD("build") { shape: Duration, default: Literal("15m"), example: "30m" }
}

pub(crate) fn read_limits<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Limits> {
    let table = Table::read(cx, node, LimitsKeys::ALL, "`limits`")?;
    let step = table.duration(cx, LimitsKeys::STEP);
    let scenario = table.duration(cx, LimitsKeys::SCENARIO);
    let idle = table.duration(cx, LimitsKeys::IDLE);
    // Unlike the other limits, this one may be zero.
    let observe = match table.get(LimitsKeys::OBSERVE).map(|node| &node.value) {
        Some(Value::Text(written)) if written.trim() == "0s" => Some(Duration::ZERO),
        _ => table.duration(cx, LimitsKeys::OBSERVE),
    };
    let [visibility, recovery] =
        [LimitsKeys::VISIBILITY, LimitsKeys::RECOVERY].map(|key| match table.get(key) {
            Some(_) => table.duration(cx, key).map(Some),
            None => Some(None),
        });
    let horizon = table.duration(cx, LimitsKeys::HORIZON);
    let outage = table.duration(cx, LimitsKeys::OUTAGE);
    let build = table.duration(cx, LimitsKeys::BUILD);
    Some(Limits {
        step: step?,
        scenario: scenario?,
        idle: idle?,
        observe: observe?,
        visibility: visibility?,
        horizon: horizon?,
        recovery: recovery?,
        outage: outage?,
        build: build?,
    })
}
