//! `limits`: how long things may take.

use std::time::Duration;

use super::context::Context;
use super::keys;
use super::node::{Node, Value};
use super::table::Table;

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
        Self {
            step: Duration::from_secs(30),
            scenario: Duration::from_mins(1),
            quiet: Duration::from_secs(20),
            linger: Duration::from_secs(4),
            hidden: None,
            build: Duration::from_mins(15),
        }
    }
}

pub(crate) fn read_limits<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Limits> {
    let table = Table::read(cx, node, keys::LIMITS, "`limits`")?;
    let default = Limits::default();
    let step = table.duration(cx, "step", default.step);
    let scenario = table.duration(cx, "scenario", default.scenario);
    let quiet = table.duration(cx, "quiet", default.quiet);
    // None at all is a way to say that nobody is to look.
    let linger = match table.get("linger").map(|node| &node.value) {
        Some(Value::Text(written)) if written.trim() == "0s" => Some(Duration::ZERO),
        _ => table.duration(cx, "linger", default.linger),
    };
    let hidden = match table.get("hidden") {
        Some(_) => table.duration(cx, "hidden", Duration::ZERO).map(Some),
        None => Some(None),
    };
    let build = table.duration(cx, "build", default.build);
    Some(Limits {
        step: step?,
        scenario: scenario?,
        quiet: quiet?,
        linger: linger?,
        hidden: hidden?,
        build: build?,
    })
}
