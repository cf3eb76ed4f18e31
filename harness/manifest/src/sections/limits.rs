//! `limits`: how long things may take.

use std::time::Duration;

use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::yaml::node::{Node, Value};

/// How long things may take.
#[derive(Clone, Debug)]
pub struct Limits {
    /// One step.
    pub step: Duration,
    /// One scenario.
    pub scenario: Duration,
    /// Until everything is quiet.
    pub quiet: Duration,
    /// How long the deployment is watched once everything was quiet and counted.
    pub linger: Duration,
    /// How long a message may stay hidden once its owner is gone, where that is longer
    /// than its queue hides it.
    pub hidden: Option<Duration>,
    /// The build commands together.
    pub build: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        let default = |key| LimitsKeys::ALL.key(key).default_duration();
        Self {
            step: default(LimitsKeys::STEP),
            scenario: default(LimitsKeys::SCENARIO),
            quiet: default(LimitsKeys::IDLE),
            linger: default(LimitsKeys::OBSERVE),
            hidden: None,
            build: default(LimitsKeys::BUILD),
        }
    }
}

keys! {
    LimitsKeys: "limits", "How long things may take";

    /// One step.
    STEP("step") { shape: Duration, default: Literal("30s"), example: "10s" }
    /// One scenario.
    SCENARIO("scenario") { shape: Duration, default: Literal("60s"), example: "2m" }
    /// Until everything is quiet.
    IDLE("idle") { shape: Duration, default: Literal("20s"), example: "5s" }
    /// How long the deployment is watched once everything was quiet and counted, while other
    /// scenarios run: a write or a stage of a finished job that comes later is convicted. `0s` for
    /// not at all.
    OBSERVE("observe") { shape: Duration, default: Literal("4s"), example: "2s" }
    /// How long a message may stay hidden once its owner is gone, where that is longer than its
    /// queue hides it: for systems that give back with a long delay.
    VISIBILITY("visibility") {
        shape: Duration,
        default: Described("the queue's `VisibilityTimeout`"),
        example: "15m",
    }
    /// The build commands together.
    BUILD("build") { shape: Duration, default: Literal("15m"), example: "30m" }
}

pub(crate) fn read_limits<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Limits> {
    let table = Table::read(cx, node, LimitsKeys::ALL, "`limits`")?;
    let step = table.duration(cx, LimitsKeys::STEP);
    let scenario = table.duration(cx, LimitsKeys::SCENARIO);
    let quiet = table.duration(cx, LimitsKeys::IDLE);
    // None at all is a way to say that nobody is to look.
    let linger = match table.get(LimitsKeys::OBSERVE).map(|node| &node.value) {
        Some(Value::Text(written)) if written.trim() == "0s" => Some(Duration::ZERO),
        _ => table.duration(cx, LimitsKeys::OBSERVE),
    };
    let hidden = match table.get(LimitsKeys::VISIBILITY) {
        Some(_) => table.duration(cx, LimitsKeys::VISIBILITY).map(Some),
        None => Some(None),
    };
    let build = table.duration(cx, LimitsKeys::BUILD);
    Some(Limits {
        step: step?,
        scenario: scenario?,
        quiet: quiet?,
        linger: linger?,
        hidden: hidden?,
        build: build?,
    })
}
