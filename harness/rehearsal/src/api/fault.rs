//! Builders for faults and outages.

use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{DependencyName, MessageName, RoleName, StageName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault;
use rehearsal_engine::fault::{Effect, Times};
use rehearsal_gherkin::{ProcessRef, StepError, parse_messages};
use rehearsal_manifest::Manifest;

use crate::steps::{self, ScenarioWorld};

/// A fault that triggers when a process reaches a stage. Pass it to
/// [`Rehearsal::inject`](crate::Rehearsal::inject).
///
/// `process` and `stage` are names from the manifest. By default the fault triggers once, on any
/// instance and with any message. If it never takes effect, the verdict is inconclusive.
///
/// ```
/// use rehearsal::Fault;
///
/// let fault = Fault::kill("worker", "committed").for_messages("M2").times(2);
/// ```
#[derive(Clone, Debug)]
#[must_use = "a fault does nothing until it is passed to `Rehearsal::inject`"]
pub struct Fault {
    effect: Effect,
    process: String,
    instance: Option<u32>,
    stage: String,
    messages: Option<String>,
    times: Times,
}

impl Fault {
    fn new(effect: Effect, process: &str, stage: &str) -> Self {
        Self {
            effect,
            process: process.to_owned(),
            instance: None,
            stage: stage.to_owned(),
            messages: None,
            times: Times::First(1),
        }
    }

    /// Sends SIGKILL to the process. The harness then restarts the process.
    pub fn kill(process: &str, stage: &str) -> Self {
        Self::new(Effect::Signal(Signal::SIGKILL), process, stage)
    }

    /// Sends SIGTERM to the process.
    pub fn terminate(process: &str, stage: &str) -> Self {
        Self::new(Effect::Signal(Signal::SIGTERM), process, stage)
    }

    /// Drops the call that defines `stage`, so that the dependency never receives it, and closes
    /// the connection.
    pub fn drop_request(process: &str, stage: &str) -> Self {
        Self::new(Effect::LoseRequest, process, stage)
    }

    /// Lets the call that defines `stage` take effect, then closes the connection without a reply.
    pub fn drop_reply(process: &str, stage: &str) -> Self {
        Self::new(Effect::LoseReply, process, stage)
    }

    /// Rejects the call that defines `stage`. `error` is an HTTP status, an SQS error name or an
    /// SQLSTATE.
    pub fn reject(process: &str, stage: &str, error: &str) -> Self {
        Self::new(Effect::ErrorReply(error.to_owned()), process, stage)
    }

    /// Delays the call that defines `stage`. `delay` must be greater than zero and less than
    /// `limits.step` in the manifest.
    pub fn delay(process: &str, stage: &str, delay: Duration) -> Self {
        Self::new(Effect::Delay(delay), process, stage)
    }

    /// Sends the call that defines `stage` twice. Calls to a database cannot be duplicated.
    pub fn duplicate(process: &str, stage: &str) -> Self {
        Self::new(Effect::Duplicate, process, stage)
    }

    /// Limits the fault to the given messages, such as `M1`, `M1 and M3` or `M1 to M5`. The
    /// messages must already be declared.
    pub fn for_messages(mut self, messages: &str) -> Self {
        self.messages = Some(messages.to_owned());
        self
    }

    /// Limits the fault to one instance of the process. Instances are numbered from 1.
    pub fn on_instance(mut self, instance: u32) -> Self {
        self.instance = Some(instance);
        self
    }

    /// Makes the fault trigger the first `count` times that the stage is reached. `count` must be
    /// at least 1.
    pub fn times(mut self, count: u32) -> Self {
        self.times = Times::First(count);
        self
    }

    /// Makes the fault trigger every time.
    pub fn every_time(mut self) -> Self {
        self.times = Times::Every;
        self
    }

    /// Converts this to an engine fault, with the same validation as the built-in steps.
    pub(super) fn resolve(self, world: &ScenarioWorld) -> Result<fault::Fault, StepError> {
        let manifest = world.manifest();
        if self.times == Times::First(0) || self.effect == Effect::Delay(Duration::ZERO) {
            return Err(StepError::invalid(
                "a fault's count and delay must be greater than zero",
            ));
        }
        let role: RoleName = lookup("process", manifest.processes.keys(), &self.process)?;
        let instance = self.instance;
        if let Some(instance) = instance {
            world.check_instance(&role, instance)?;
        }
        let point = steps::point(
            manifest,
            ProcessRef { role, instance },
            stage(manifest, &self.stage)?,
        )?;
        let target = match &self.messages {
            Some(text) => MessageFilter::Only(messages(text)?),
            None => MessageFilter::Any,
        };
        steps::validate(
            manifest,
            fault::Fault::new(self.effect, point, target, self.times),
        )
    }
}

/// An outage of one of the manifest's dependencies. It lasts from
/// [`Rehearsal::start_outage`](crate::Rehearsal::start_outage) to
/// [`Rehearsal::end_outage`](crate::Rehearsal::end_outage).
///
/// ```
/// let outage = rehearsal::Outage::http_status("payments", 503);
/// ```
#[derive(Clone, Debug)]
#[must_use = "an outage does nothing until it is passed to `Rehearsal::start_outage`"]
pub struct Outage {
    effect: Effect,
    dependency: String,
    is_status: bool,
}

impl Outage {
    fn new(effect: Effect, dependency: &str) -> Self {
        Self {
            effect,
            dependency: dependency.to_owned(),
            is_status: false,
        }
    }

    /// Refuses new connections. Refused connections do not appear in the history. If you need to
    /// count them, use [`Outage::reset_connections`] instead.
    pub fn refuse_connections(dependency: &str) -> Self {
        Self::new(Effect::Refuse, dependency)
    }

    /// Resets open connections immediately. New connections are reset at their first call.
    pub fn reset_connections(dependency: &str) -> Self {
        Self::new(Effect::Reset, dependency)
    }

    /// Holds all calls and replies until the outage ends.
    pub fn hang(dependency: &str) -> Self {
        Self::new(Effect::Hang, dependency)
    }

    /// Drops all calls. They get no reply, even after the outage.
    pub fn black_hole(dependency: &str) -> Self {
        Self::new(Effect::BlackHole, dependency)
    }

    /// Responds to every call with this HTTP status instead of forwarding the call. The status must
    /// be between 200 and 599.
    pub fn http_status(dependency: &str, status: u16) -> Self {
        Self {
            is_status: true,
            ..Self::new(Effect::ErrorReply(status.to_string()), dependency)
        }
    }

    /// Responds to every call with this error, such as an SQLSTATE, instead of forwarding the call.
    pub fn error(dependency: &str, error: &str) -> Self {
        Self::new(Effect::ErrorReply(error.to_owned()), dependency)
    }

    /// Converts this to an engine fault, with the same validation as the built-in steps.
    pub(super) fn resolve(self, manifest: &Manifest) -> Result<fault::Fault, StepError> {
        let dependency = dependency(manifest, &self.dependency)?;
        steps::unconditional_outage(manifest, dependency, self.effect, self.is_status)
    }
}

pub(super) fn messages(text: &str) -> Result<Vec<MessageName>, StepError> {
    parse_messages(text).ok_or_else(|| {
        StepError::invalid(format!("invalid message list `{text}`"))
            .with_help("write `M1`, `M1 and M3` or `M1 to M5`")
    })
}

pub(super) fn stage(manifest: &Manifest, name: &str) -> Result<StageName, StepError> {
    lookup("stage", manifest.stages.keys(), name)
}

pub(super) fn dependency(manifest: &Manifest, name: &str) -> Result<DependencyName, StepError> {
    lookup("dependency", manifest.dependencies.keys(), name)
}

/// Finds `name` in `known`, or returns an error that lists the known names. `kind` is the noun for
/// the error message, such as `stage`.
fn lookup<'m, N: Clone + ToString + 'm>(
    kind: &str,
    known: impl Iterator<Item = &'m N> + Clone,
    name: &str,
) -> Result<N, StepError> {
    let found = known.clone().find(|one| one.to_string() == name);
    found.cloned().ok_or_else(|| {
        let known: Vec<String> = known.map(ToString::to_string).collect();
        StepError::invalid(format!("unknown {kind} `{name}`"))
            .with_help(format!("the manifest defines: {}", known.join(", ")))
    })
}
