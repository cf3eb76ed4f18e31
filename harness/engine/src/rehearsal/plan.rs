//! The setup that a scenario requests before the deployment starts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use indexmap::IndexMap;
use rehearsal_containment::FileLog;
use rehearsal_core::ids::{DependencyName, MessageName, RoleName, StageName};
use rehearsal_manifest::protocol::CallPattern;
use rehearsal_manifest::protocol::DeadLetter;
use rehearsal_manifest::{Manifest, Process, Version};
use rehearsal_proxy::dependency::Partitioning;

use super::coordinator::DeliveryOrder;
use super::overrides::Overrides;
use crate::fault::Fault;

/// A message of the scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMessage {
    pub name: MessageName,
    /// An entry of `messages.kinds` in the manifest. It determines the message's content.
    pub kind: String,
}

/// An invalid setup in a scenario.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    #[error(
        "unknown message {message}; declare it first, for example with `Given the messages M1 to M5`"
    )]
    UnknownMessage { message: MessageName },
}

/// The settings, messages and faults that a rehearsal starts with.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub struct Plan {
    settings: BTreeMap<String, String>,
    max_receives: Option<u64>,
    instances: BTreeMap<RoleName, u32>,
    on_demand: BTreeSet<RoleName>,
    messages: IndexMap<MessageName, PlannedMessage>,
    faults: Vec<Fault>,
    watched: BTreeMap<StageName, CallPattern>,
    dedicated: BTreeSet<DependencyName>,
    stop_expected: bool,
    /// Messages that the harness itself puts on a queue.
    enqueued: BTreeSet<MessageName>,
    client_timeout: Option<Duration>,
    delivery_order: DeliveryOrder,
    partitioning: Partitioning,
    finds_children: bool,
    bodies: BTreeMap<MessageName, serde_json::Value>,
    expected_exits: Vec<ExpectedExit>,
    overrides: Overrides,
    survey_offset: Option<i64>,
    /// Whether to store complete calls and replies.
    recorded: bool,
    keeps_payloads: bool,
    has_clock: bool,
    has_stacks: bool,
    file_log: Option<FileLog>,
    version: Version,
    defers_sample: bool,
    sample_kind: Option<String>,
}

impl Plan {
    /// Overrides one of the manifest's settings.
    pub fn set(&mut self, setting: &str, value: impl Into<String>) {
        self.settings.insert(setting.to_owned(), value.into());
    }

    /// Overrides `max_receives` in every redrive policy.
    pub fn set_max_receives(&mut self, receives: u64) {
        self.max_receives = Some(receives);
    }

    /// Selects the version with which all processes start. If the manifest has an old version, the database is
    /// the one that it has prepared, and the new version begins with its migration.
    pub fn set_version(&mut self, version: Version) {
        self.version = version;
    }

    pub fn version(&self) -> Version {
        self.version
    }

    /// Leaves the sample's rows and files to [`Rehearsal::load_sample`](super::Rehearsal::load_sample).
    pub fn defer_sample(&mut self) {
        self.defers_sample = true;
    }

    pub(super) fn defers_sample(&self) -> bool {
        self.defers_sample
    }

    /// Gives the rehearsal a clock that can skip time, if all its parts can follow one.
    pub fn enable_clock(&mut self) {
        self.has_clock = true;
    }

    /// Makes the processes record the stack of each call, which slows them down.
    pub fn enable_stacks(&mut self) {
        self.has_stacks = true;
    }

    /// Makes the processes note the files that they use, and the functions that they run.
    pub fn set_file_log(&mut self, log: FileLog) {
        self.file_log = Some(log);
    }

    pub(super) fn file_log(&self) -> Option<FileLog> {
        self.file_log.clone()
    }

    pub(super) fn has_stacks(&self) -> bool {
        self.has_stacks
    }

    pub(super) fn has_clock(&self) -> bool {
        self.has_clock
    }

    /// Sets the number of instances of a role.
    pub fn set_instances(&mut self, role: RoleName, instances: u32) {
        self.instances.insert(role, instances);
    }

    /// Starts a server only when it gets its first connection.
    pub fn start_on_demand(&mut self, role: RoleName) {
        self.on_demand.insert(role);
    }

    pub(super) fn on_demand(&self) -> &BTreeSet<RoleName> {
        &self.on_demand
    }

    /// Returns the role and the number of each instance, including those that start on demand.
    pub fn all_instances(&self, manifest: &Manifest) -> BTreeSet<(RoleName, u32)> {
        let roles = manifest.of(self.version).processes.iter();
        let instances = roles.flat_map(|(role, process)| {
            (1..=self.instances(role, process)).map(|instance| (role.clone(), instance))
        });
        instances.collect()
    }

    /// Returns whether this plan needs a deployment of its own, and not one that has run another test.
    pub fn needs_fresh_start(&self) -> bool {
        !self.faults.is_empty() || !self.dedicated.is_empty()
    }

    /// Declares a message, or changes the kind of one that is already declared.
    pub fn declare(&mut self, name: &MessageName, kind: &str) {
        let planned = PlannedMessage {
            name: name.clone(),
            kind: kind.to_owned(),
        };
        self.messages.insert(name.clone(), planned);
    }

    /// Adds a fault before startup. If the fault freezes or crashes a dependency, that dependency
    /// gets a dedicated server.
    ///
    /// # Errors
    /// Fails if the fault targets an undeclared message.
    pub fn arm(&mut self, fault: Fault) -> Result<(), PlanError> {
        for message in fault.scope.messages.named() {
            self.check_declared(message)?;
        }
        if let Some(calls) = fault.outage()
            && fault.effect.needs_dedicated_server()
        {
            self.dedicated(calls.dependency.clone());
        }
        // Insert outages and partitions after all other faults. Starting an outage takes time, and
        // the other faults should be registered first.
        let index = self
            .faults
            .partition_point(|other| fault.is_continuous() || !other.is_continuous());
        self.faults.insert(index, fault);
        Ok(())
    }

    /// Defines `stage` for this rehearsal. A message reaches it after each successful call that
    /// matches `pattern`, from any process.
    pub fn watch(&mut self, stage: StageName, pattern: CallPattern) {
        self.watched.insert(stage, pattern);
    }

    /// Returns the stages that [`Self::watch`] has defined.
    pub fn watched(&self) -> &BTreeMap<StageName, CallPattern> {
        &self.watched
    }

    /// Gives a dependency a server that no other rehearsal uses.
    pub fn dedicated(&mut self, dependency: DependencyName) {
        self.dedicated.insert(dependency);
    }

    /// Gives a dependency a server that the rehearsal can crash and restart.
    ///
    /// # Errors
    /// Returns the reason if the harness cannot restart this dependency.
    pub fn prepare_restart(
        &mut self,
        manifest: &Manifest,
        name: &DependencyName,
    ) -> Result<(), String> {
        let Some(dependency) = manifest.dependencies.get(name) else {
            return Err(format!("`{name}` is not a dependency"));
        };
        if let Some(reason) = dependency.obstacle_to_restart() {
            return Err(format!("`{name}` {reason}"));
        }
        self.dedicated(name.clone());
        Ok(())
    }

    /// Declares that the scenario expects the system's consumers to stop.
    pub fn expect_stop(&mut self) {
        self.stop_expected = true;
    }

    /// Allows a process to exit on its own.
    pub fn expect_exit(&mut self, exit: ExpectedExit) {
        self.expected_exits.push(exit);
    }

    /// Returns the per-process settings and environment variables.
    pub fn overrides(&mut self) -> &mut Overrides {
        &mut self.overrides
    }

    /// Checks that a message has been declared.
    ///
    /// # Errors
    /// Fails if the message is unknown.
    pub fn check_declared(&self, message: &MessageName) -> Result<(), PlanError> {
        if self.messages.contains_key(message) || self.enqueued.contains(message) {
            return Ok(());
        }
        Err(PlanError::UnknownMessage {
            message: message.clone(),
        })
    }

    /// Declares a message that the harness puts directly on a queue, without a submission by the
    /// client.
    pub fn declare_enqueued(&mut self, message: &MessageName) {
        self.enqueued.insert(message.clone());
    }

    /// Makes the client send `body` to the queue in place of the body in `submit`.
    pub fn replace_body(&mut self, message: MessageName, body: serde_json::Value) {
        self.bodies.insert(message, body);
    }

    pub(super) fn bodies(&self) -> &BTreeMap<MessageName, serde_json::Value> {
        &self.bodies
    }

    /// Sets how long the client waits for a reply.
    pub fn set_client_timeout(&mut self, client_timeout: Duration) {
        self.client_timeout = Some(client_timeout);
    }

    /// Makes the rehearsal collect every call in normalized form. Also advances the database
    /// sequences by `offset`. Generated IDs are then large, so that they cannot be confused with
    /// other small numbers.
    pub fn enable_survey(&mut self, offset: i64) {
        self.survey_offset = Some(offset);
    }

    /// Makes the survey record which calls come from a child process.
    pub fn enable_child_tracking(&mut self) {
        self.finds_children = true;
    }

    pub(super) fn finds_children(&self) -> bool {
        self.finds_children
    }

    pub fn set_delivery_order(&mut self, order: DeliveryOrder) {
        self.delivery_order = order;
    }

    pub fn set_partitioning(&mut self, partitioning: Partitioning) {
        self.partitioning = partitioning;
    }

    pub(super) fn partitioning(&self) -> Partitioning {
        self.partitioning
    }

    pub(super) fn delivery_order(&self) -> DeliveryOrder {
        self.delivery_order
    }

    /// Makes the rehearsal store every call with its reply.
    pub fn enable_recording(&mut self) {
        self.recorded = true;
    }

    /// Starts with the sample of `kind`, instead of that of the first message.
    pub fn set_sample(&mut self, kind: Option<String>) {
        self.sample_kind = kind;
    }

    /// Returns the sample whose rows and files the rehearsal starts with.
    pub fn sample<'m>(
        &self,
        manifest: &'m Manifest,
    ) -> Option<&'m rehearsal_manifest::SubmitSample> {
        let (_, first) = self.messages.first()?;
        let kind = self.sample_kind.as_ref().unwrap_or(&first.kind);
        manifest.messages.submit_of(Some(kind)).sample()
    }

    /// Keeps the content of requests, queue messages and error replies. See
    /// [`Payloads`](super::Payloads).
    pub fn keep_payloads(&mut self) {
        self.keeps_payloads = true;
    }

    pub(super) fn keeps_payloads(&self) -> bool {
        self.keeps_payloads
    }

    pub(super) fn is_recorded(&self) -> bool {
        self.recorded
    }

    pub(super) fn survey_offset(&self) -> Option<i64> {
        self.survey_offset
    }

    pub(super) fn is_surveyed(&self) -> bool {
        self.survey_offset.is_some()
    }

    pub(super) fn client_timeout(&self) -> Option<Duration> {
        self.client_timeout
    }

    /// Returns the declared messages in order.
    pub fn messages(&self) -> impl Iterator<Item = &PlannedMessage> {
        self.messages.values()
    }

    pub(super) fn faults(&self) -> &[Fault] {
        &self.faults
    }

    pub(super) fn dedicated_servers(&self) -> &BTreeSet<DependencyName> {
        &self.dedicated
    }

    pub(super) fn stop_expected(&self) -> bool {
        self.stop_expected
    }

    pub(super) fn expected_exits(&self) -> &[ExpectedExit] {
        &self.expected_exits
    }

    pub(super) fn cloned_overrides(&self) -> Overrides {
        self.overrides.clone()
    }

    /// Returns the number of instances of a role.
    pub fn instances(&self, role: &RoleName, process: &Process) -> u32 {
        self.instances
            .get(role)
            .copied()
            .unwrap_or(process.instances)
    }

    /// Returns the values of the `${setting.…}` placeholders. A setting that the scenario did not
    /// override has its default value.
    pub(super) fn settings(&self, manifest: &Manifest) -> BTreeMap<String, String> {
        manifest
            .settings
            .iter()
            .map(|(name, setting)| {
                let value = self.settings.get(name).unwrap_or(&setting.default);
                (format!("setting.{name}"), value.clone())
            })
            .chain(
                self.max_receives
                    .map(|receives| (DeadLetter::OVERRIDE.to_owned(), receives.to_string())),
            )
            .collect()
    }
}

/// A role or instance that is expected to exit on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedExit {
    pub role: RoleName,
    /// The instance, or `None` for any instance.
    pub instance: Option<u32>,
}
