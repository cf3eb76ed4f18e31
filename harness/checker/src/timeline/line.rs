//! Describes each history entry in one line.

use std::collections::HashMap;
use std::fmt::Write as _;

use rehearsal_core::call::{Extent, Side};
use rehearsal_core::ids::{CallId, Caller, FaultId, Incarnation, MessageName};
use rehearsal_core::normalized::Signature;
use rehearsal_core::text::plural;
use serde::{Deserialize, Serialize};

use crate::history::{CountSource, Entry, Event, ExitCause, List, Text};

/// The importance of a line to a reader of the timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Importance {
    /// A line that is redundant or not about any message.
    Noise,
    /// A call.
    Normal,
    /// An event in which a message makes progress, such as being delivered or reaching a stage.
    Notable,
    /// A crash, a fault, an outage or an `Ambiguous` event.
    Critical,
}

/// The kind of event that a line describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LineKind {
    /// An event in the scenario as a whole, such as its start or end.
    Scenario,
    /// A scenario step.
    Step,
    /// The scenario declared a message, or the client submitted one.
    Client,
    Call,
    Reply,
    /// A process reached a stage.
    Stage,
    /// A queue accepted a message.
    Sent,
    /// A queue delivered a message.
    Delivered,
    /// A message was deleted from its queue.
    Deleted,
    /// The visibility timeout of a message changed or ended.
    Visible,
    /// A request to an external service.
    Performed,
    /// A process started or became ready.
    Started,
    /// A process was sent a signal.
    Signal,
    /// A process exited.
    Exited,
    /// The last output of a process that exited.
    OutputTail,
    /// A fault or an outage.
    Fault,
    /// The effect of a fault on a call.
    Injected,
    /// The value of a total.
    Counted,
    /// A harness error, a warning or an `Ambiguous` event.
    Problem,
    /// A low-level event.
    Detail,
}

/// A readable description of one entry.
#[derive(Clone, Debug)]
pub struct Line {
    /// The sequence number of the entry.
    pub seq: u64,
    /// Microseconds since the rehearsal started.
    pub at_us: u64,
    pub kind: LineKind,
    pub importance: Importance,
    /// The name of the process or dependency that caused the event, or a label such as `client` or
    /// `harness`.
    pub actor: String,
    pub text: String,
    /// The messages that the entry is about.
    pub messages: Vec<MessageName>,
    /// The process that the entry is about.
    pub process: Option<Incarnation>,
}

/// The details of a call. They are needed to describe the entries that refer to the call by ID.
struct CallInfo<'e> {
    call: CallId,
    caller: &'e Caller,
    messages: &'e List<MessageName>,
    /// The summary of the reply, if there is one.
    reply: Option<&'e Text>,
}

/// Information collected from the whole history, because describing one entry can require details
/// from other entries.
struct Context<'e> {
    /// The calls, sorted by ID.
    calls: Vec<CallInfo<'e>>,
    faults: HashMap<FaultId, &'e str>,
    /// The run ID followed by `-`. On the server, each queue is named `RUN-NUMBER-QUEUE`, where
    /// `NUMBER` identifies the rehearsal.
    prefix: String,
}

impl<'e> Context<'e> {
    fn new(entries: &'e [Entry]) -> Self {
        let mut calls = Vec::new();
        let mut faults = HashMap::new();
        let mut prefix = String::new();
        for entry in entries {
            match &entry.event {
                Event::Began { run, .. } => prefix = format!("{run}-"),
                Event::Called {
                    call,
                    caller,
                    messages,
                    ..
                } => {
                    let info = CallInfo {
                        call: *call,
                        caller,
                        messages,
                        reply: None,
                    };
                    calls.push(info);
                }
                Event::Armed { fault, text, .. } => {
                    faults.insert(*fault, text.as_str());
                }
                _ => {}
            }
        }
        calls.sort_unstable_by_key(|info| info.call);
        let mut context = Self {
            calls,
            faults,
            prefix,
        };
        for entry in entries {
            if let Event::Replied { call, summary, .. } = &entry.event
                && let Some(index) = context.index_of(*call)
            {
                context.calls[index].reply = Some(summary);
            }
        }
        context
    }

    fn index_of(&self, call: CallId) -> Option<usize> {
        let found = self.calls.binary_search_by_key(&call, |info| info.call);
        found.ok()
    }

    fn reply(&self, call: CallId) -> Option<&'e Text> {
        self.calls[self.index_of(call)?].reply
    }

    /// Shortens a queue name in `text` from `RUN-NUMBER-QUEUE` to `QUEUE`.
    fn strip_queue_prefix(&self, text: &str) -> String {
        let Some((before, after)) = (!self.prefix.is_empty())
            .then(|| text.split_once(&self.prefix))
            .flatten()
        else {
            return text.to_owned();
        };
        let name = after.trim_start_matches(|c: char| c.is_ascii_digit());
        match name.strip_prefix('-') {
            Some(name) => format!("{before}{name}"),
            None => text.to_owned(),
        }
    }

    fn fault(&self, fault: FaultId) -> String {
        match self.faults.get(&fault) {
            Some(text) => format!("`{text}`"),
            None => fault.to_string(),
        }
    }

    /// Returns the caller and the messages of a call.
    fn call_info(&self, call: CallId) -> (Option<&'e Caller>, &'e [MessageName]) {
        match self.index_of(call).map(|index| &self.calls[index]) {
            Some(info) => (Some(info.caller), &info.messages[..]),
            None => (None, &[]),
        }
    }
}

/// Describes every entry of a history.
pub fn lines(entries: &[Entry]) -> Vec<Line> {
    entries.iter().map(describer(entries)).collect()
}

/// Returns a function that describes one entry of this history. Entries can be passed to the
/// function in any order.
pub(super) fn describer(entries: &[Entry]) -> impl Fn(&Entry) -> Line {
    let context = Context::new(entries);
    move |entry| line(entry, &context)
}

/// A builder for a [`Line`].
struct LineBuilder {
    kind: LineKind,
    importance: Importance,
    actor: String,
    text: String,
    messages: Vec<MessageName>,
    process: Option<Incarnation>,
}

impl LineBuilder {
    fn new(kind: LineKind, importance: Importance, text: impl Into<String>) -> Self {
        Self {
            kind,
            importance,
            actor: "harness".to_owned(),
            text: text.into(),
            messages: Vec::new(),
            process: None,
        }
    }

    fn with_actor(mut self, actor: impl Into<String>) -> Self {
        self.actor = actor.into();
        self
    }

    fn by_process(mut self, incarnation: &Incarnation) -> Self {
        self.actor = incarnation.to_string();
        self.process = Some(incarnation.clone());
        self
    }

    fn by_caller(self, caller: Option<&Caller>) -> Self {
        match caller {
            Some(Caller::Process(incarnation)) => self.by_process(incarnation),
            Some(Caller::Client) => self.with_actor("client"),
            None => self,
        }
    }

    fn with_messages<'m>(mut self, messages: impl IntoIterator<Item = &'m MessageName>) -> Self {
        self.messages = messages.into_iter().cloned().collect();
        self
    }
}

fn line(entry: &Entry, context: &Context<'_>) -> Line {
    let LineBuilder {
        kind,
        importance,
        actor,
        text,
        messages,
        process,
    } = describe(&entry.event, context);
    Line {
        seq: entry.seq,
        at_us: entry.at_us,
        kind,
        importance,
        actor,
        text: first_line(text),
        messages,
        process,
    }
}

/// Truncates `text` to its first line. Text with several lines is usually process output, and the
/// history still contains all of it.
fn first_line(text: String) -> String {
    match text.split_once('\n') {
        Some((first, _)) => format!("{first} …"),
        None => text,
    }
}

fn describe(event: &Event, context: &Context<'_>) -> LineBuilder {
    describe_process(event, context)
        .or_else(|| describe_call(event, context))
        .or_else(|| describe_stage_or_poll(event))
        .or_else(|| describe_dependency(event))
        .or_else(|| describe_send(event, context))
        .or_else(|| describe_delivery(event, context))
        .or_else(|| describe_client(event))
        .or_else(|| describe_count(event))
        .or_else(|| describe_fault(event, context))
        .unwrap_or_else(|| describe_scenario(event))
}

/// Describes process events, such as starts, signals and exits.
fn describe_process(event: &Event, context: &Context<'_>) -> Option<LineBuilder> {
    use Importance::{Critical, Noise, Notable};
    Some(match event {
        Event::Started { incarnation, pid } => {
            LineBuilder::new(LineKind::Started, Notable, format!("started (pid {pid})"))
                .by_process(incarnation)
        }
        Event::Ready { incarnation } => {
            LineBuilder::new(LineKind::Started, Noise, "ready").by_process(incarnation)
        }
        Event::Signaled {
            incarnation,
            signal,
            fault,
        } => {
            let fault_suffix = fault.map_or_else(String::new, |fault| {
                format!(" from fault {}", context.fault(fault))
            });
            let importance = if fault.is_some() { Critical } else { Noise };
            LineBuilder::new(
                LineKind::Signal,
                importance,
                format!("got {signal}{fault_suffix}"),
            )
            .by_process(incarnation)
        }
        Event::Exited {
            incarnation,
            code,
            signal,
            cause,
            in_flight,
        } => {
            let status = match (code, signal) {
                (_, Some(signal)) => format!("killed by {signal}"),
                (Some(code), None) => format!("exited with code {code}"),
                (None, None) => "exited".to_owned(),
            };
            let (importance, cause_suffix) = match cause {
                // The process finished successfully, so this exit is not a crash.
                ExitCause::Requested if *code == Some(0) => (Notable, " (requested)"),
                ExitCause::Requested => (Critical, " (requested)"),
                ExitCause::Expected => (Critical, " (expected)"),
                ExitCause::Shutdown => (Noise, " (shutdown)"),
                ExitCause::Unexpected => (Critical, " (unexpected)"),
            };
            let held = if in_flight.is_empty() {
                String::new()
            } else {
                format!(" with {} in flight", join_names(in_flight))
            };
            LineBuilder::new(
                LineKind::Exited,
                importance,
                format!("{status}{cause_suffix}{held}"),
            )
            .by_process(incarnation)
            .with_messages(in_flight)
        }
        Event::OutputTail {
            incarnation, lines, ..
        } => {
            let last = lines.last().map_or("(none)", |line| line.trim());
            LineBuilder::new(
                LineKind::OutputTail,
                Critical,
                format!("last output: {last}"),
            )
            .by_process(incarnation)
        }
        Event::ChildKilled { incarnation, pid } => {
            let text = format!("child process (pid {pid}) killed by SIGKILL (requested)");
            LineBuilder::new(LineKind::Signal, Critical, text).by_process(incarnation)
        }
        Event::Drained { incarnation } => {
            LineBuilder::new(LineKind::Detail, Noise, "all connections closed")
                .by_process(incarnation)
        }
        _ => return None,
    })
}

/// Describes the events in which a process reaches a stage or polls a queue.
fn describe_stage_or_poll(event: &Event) -> Option<LineBuilder> {
    use Importance::{Noise, Notable};
    Some(match event {
        Event::Stage {
            stage,
            incarnation,
            message,
            captured,
            ..
        } => {
            let mut text = format!("reached stage `{stage}`");
            for (name, value) in captured.pairs() {
                let _ = write!(text, ", {name}={value}");
            }
            LineBuilder::new(LineKind::Stage, Notable, text)
                .by_process(incarnation)
                .with_messages(message)
        }
        Event::Receiving {
            incarnation,
            max_messages,
            ..
        } => LineBuilder::new(
            LineKind::Detail,
            Noise,
            format!("polled for up to {}", plural(*max_messages, "message")),
        )
        .by_process(incarnation),
        _ => return None,
    })
}

/// Describes connection events, PostgreSQL `NOTIFY` messages and requests that an external service
/// handled.
fn describe_dependency(event: &Event) -> Option<LineBuilder> {
    use Importance::{Noise, Normal, Notable};
    Some(match event {
        Event::Connected {
            caller, dependency, ..
        } => LineBuilder::new(
            LineKind::Detail,
            Noise,
            format!("connected to {dependency}"),
        )
        .by_caller(Some(caller)),
        Event::Disconnected { reason, .. } => LineBuilder::new(
            LineKind::Detail,
            Noise,
            format!("connection closed: {reason}"),
        ),
        Event::Notified {
            caller,
            channel,
            payload,
            messages,
            ..
        } => {
            let text = one_line(&format!("got NOTIFY on `{channel}` {payload}"));
            LineBuilder::new(LineKind::Detail, Normal, text)
                .by_process(caller.incarnation()?)
                .with_messages(messages)
        }
        Event::Performed {
            dependency,
            request,
            write,
            repeated,
            message,
            status,
            ..
        } => {
            let text = match (write, repeated) {
                (true, _) => format!("performed {request} → {status}"),
                (false, true) => format!("deduplicated {request} → {status}"),
                (false, false) => format!("answered {request} → {status}"),
            };
            let importance = if *write || *repeated { Notable } else { Normal };
            LineBuilder::new(LineKind::Performed, importance, text)
                .with_actor(dependency.as_str())
                .with_messages(message)
        }
        _ => return None,
    })
}

/// Describes calls and their outcomes.
fn describe_call(event: &Event, context: &Context<'_>) -> Option<LineBuilder> {
    use Importance::{Critical, Noise, Normal};
    let for_call = |builder: LineBuilder, call: CallId| {
        let (caller, messages) = context.call_info(call);
        builder.by_caller(caller).with_messages(messages)
    };
    // Treat a call that belongs to no message as a poll. Interrupted polls are unimportant, because
    // one occurs whenever a polling process exits.
    let interrupted = |text: &str, call: CallId| {
        let is_poll = context.call_info(call).1.is_empty();
        let importance = if is_poll { Noise } else { Normal };
        for_call(LineBuilder::new(LineKind::Injected, importance, text), call)
    };
    Some(match event {
        Event::Called {
            call,
            caller,
            dependency,
            summary,
            normalized,
            messages,
            ..
        } => {
            // The summary of a long SQL statement is truncated and often lacks the table name, so
            // show the normalized statement instead.
            let summary: &str = match normalized.as_ref().map(|normalized| &normalized.signature) {
                Some(Signature::Statements(statements)) if summary.ends_with('…') => statements,
                _ => summary,
            };
            let reply = context.reply(*call);
            let reply = reply.map_or_else(String::new, |reply| format!(" → {reply}"));
            // Calls that belong to no message are mostly polls and pings.
            let importance = if messages.is_empty() { Noise } else { Normal };
            LineBuilder::new(
                LineKind::Call,
                importance,
                format!(
                    "{dependency}: {}{reply}",
                    context.strip_queue_prefix(&one_line(summary))
                ),
            )
            .by_caller(Some(caller))
            .with_messages(messages)
        }
        Event::Replied {
            call, summary, ok, ..
        } => {
            let importance = if *ok { Noise } else { Normal };
            for_call(
                LineBuilder::new(LineKind::Reply, importance, format!("got reply: {summary}")),
                *call,
            )
        }
        Event::NotForwarded { call, extent } => {
            let text = match extent {
                Extent::Nothing => "call was not forwarded",
                _ => "call was only partly forwarded",
            };
            interrupted(text, *call)
        }
        Event::Injected {
            call,
            side,
            description: text,
            fault,
            ..
        } => {
            let side = match side {
                Side::Before => "before the call arrived",
                Side::After => "after the call took effect",
            };
            let fault_suffix = fault.map_or_else(String::new, |fault| {
                format!(" (fault {})", context.fault(fault))
            });
            for_call(
                LineBuilder::new(
                    LineKind::Injected,
                    Critical,
                    format!("{side}: {text}{fault_suffix}"),
                ),
                *call,
            )
        }
        Event::Abandoned { call, .. } => interrupted("disconnected before the reply", *call),
        _ => return None,
    })
}

/// Describes faults, outages, warnings and harness errors.
fn describe_fault(event: &Event, context: &Context<'_>) -> Option<LineBuilder> {
    use Importance::{Critical, Noise, Notable};
    Some(match event {
        Event::Armed { text, .. } => {
            LineBuilder::new(LineKind::Fault, Notable, format!("armed fault `{text}`"))
        }
        Event::Triggered {
            fault,
            call,
            message,
        } => {
            let builder = LineBuilder::new(
                LineKind::Fault,
                Critical,
                format!("triggered fault {}", context.fault(*fault)),
            );
            let caller = call.and_then(|call| context.call_info(call).0);
            let process = caller.and_then(Caller::incarnation).cloned();
            LineBuilder { process, ..builder }.with_messages(message)
        }
        Event::Confirmed { evidence, .. } => LineBuilder::new(
            LineKind::Fault,
            Critical,
            format!("confirmed fault: {evidence}"),
        ),
        Event::Unconfirmed { fault, reason } => LineBuilder::new(
            LineKind::Fault,
            Critical,
            format!(
                "could not confirm fault {}: {reason}",
                context.fault(*fault)
            ),
        ),
        Event::Disarmed { fault } => LineBuilder::new(
            LineKind::Fault,
            Noise,
            format!("disarmed fault {}", context.fault(*fault)),
        ),
        Event::Ambiguous { reason } => LineBuilder::new(
            LineKind::Problem,
            Critical,
            format!("ambiguous observation: {reason}"),
        ),
        Event::HarnessError { reason } | Event::Refused { reason } => {
            LineBuilder::new(LineKind::Problem, Critical, reason)
        }
        Event::Warned { warning } => LineBuilder::new(LineKind::Problem, Notable, warning),
        _ => return None,
    })
}

fn join_names(messages: &[MessageName]) -> String {
    let names: Vec<&str> = messages.iter().map(MessageName::as_str).collect();
    names.join(", ")
}

/// Collapses whitespace, because SQL statements can span several lines.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Describes the events in which a message is sent to a queue.
fn describe_send(event: &Event, context: &Context<'_>) -> Option<LineBuilder> {
    use Importance::{Noise, Notable};
    let with_caller =
        |builder: LineBuilder, call: CallId| builder.by_caller(context.call_info(call).0);
    Some(match event {
        Event::Sent {
            call,
            queue,
            message,
            ..
        } => with_caller(
            LineBuilder::new(
                LineKind::Sent,
                Notable,
                format!("sent message to {}", context.strip_queue_prefix(queue)),
            )
            .with_messages(message),
            *call,
        ),
        Event::Sequenced {
            call,
            group,
            sequence,
            ..
        } => with_caller(
            LineBuilder::new(
                LineKind::Detail,
                Noise,
                format!("queued in group {group} with sequence number {sequence}"),
            ),
            *call,
        ),
        _ => return None,
    })
}

/// Describes deliveries and how they end.
fn describe_delivery(event: &Event, context: &Context<'_>) -> Option<LineBuilder> {
    use Importance::Notable;
    let with_caller =
        |builder: LineBuilder, call: CallId| builder.by_caller(context.call_info(call).0);
    Some(match event {
        Event::Delivered {
            caller,
            queue,
            message,
            deliverable,
            ..
        } => {
            let lost = if *deliverable {
                ""
            } else {
                ", but disconnected before it arrived"
            };
            LineBuilder::new(
                LineKind::Delivered,
                Notable,
                format!(
                    "received message from {}{lost}",
                    context.strip_queue_prefix(queue)
                ),
            )
            .by_caller(Some(caller))
            .with_messages(message)
        }
        Event::Deleted {
            caller,
            message,
            kept,
            ..
        } => {
            let text = match kept {
                Some(true) => "deleted message with a stale receipt, so the queue kept it",
                _ => "deleted message",
            };
            LineBuilder::new(LineKind::Deleted, Notable, text)
                .by_caller(Some(caller))
                .with_messages(message)
        }
        Event::Released { call, message, .. } => with_caller(
            LineBuilder::new(LineKind::Visible, Notable, "released message".to_owned())
                .with_messages(message),
            *call,
        ),
        Event::VisibilityChanged {
            call,
            message,
            seconds,
            ..
        } => {
            let text = format!("set visibility timeout to {seconds} s");
            with_caller(
                LineBuilder::new(LineKind::Visible, Notable, text).with_messages(message),
                *call,
            )
        }
        Event::Orphaned { receipts } => LineBuilder::new(
            LineKind::Visible,
            Importance::Noise,
            format!("marked {} as orphaned", plural(receipts.len(), "receipt")),
        ),
        Event::Evicted { caller, reason, .. } => LineBuilder::new(
            LineKind::Visible,
            Importance::Notable,
            format!("{caller} lost its partitions, because {reason}"),
        ),
        Event::Revoked { receipts } => LineBuilder::new(
            LineKind::Visible,
            Importance::Noise,
            format!("revoked {}", plural(receipts.len(), "receipt")),
        ),
        Event::Expired { message, owner, .. } => LineBuilder::new(
            LineKind::Visible,
            Notable,
            format!("made the message held by {owner} visible again"),
        )
        .with_messages(message),
        _ => return None,
    })
}

/// Describes the events in which the scenario declares a message or the client submits one.
fn describe_client(event: &Event) -> Option<LineBuilder> {
    use Importance::{Noise, Notable};
    Some(match event {
        Event::Declared {
            message,
            kind,
            kills,
            ..
        } => {
            let kills = kills
                .as_ref()
                .map_or_else(String::new, |role| format!(", expected to crash `{role}`"));
            LineBuilder::new(
                LineKind::Client,
                Noise,
                format!("declared as {kind}{kills}"),
            )
            .with_messages([message])
        }
        Event::Submitting { message, .. } => {
            LineBuilder::new(LineKind::Client, Noise, "submitting")
                .with_actor("client")
                .with_messages([message])
        }
        Event::Accepted { message, job } => {
            LineBuilder::new(LineKind::Client, Notable, format!("accepted as job {job}"))
                .with_actor("client")
                .with_messages([message])
        }
        Event::Rejected { message, reason } => LineBuilder::new(
            LineKind::Client,
            Notable,
            format!("submission failed: {reason}"),
        )
        .with_actor("client")
        .with_messages([message]),
        Event::Alias { id, message } => {
            LineBuilder::new(LineKind::Detail, Noise, format!("learned ID {id}"))
                .with_messages([message])
        }
        _ => return None,
    })
}

/// Describes the totals and other values that the harness reads once the system is idle.
fn describe_count(event: &Event) -> Option<LineBuilder> {
    use Importance::Normal;
    Some(match event {
        Event::Counted {
            total,
            label,
            source,
            value,
        } => {
            let label_suffix = label
                .as_ref()
                .map_or_else(String::new, |label| format!(" ({label})"));
            let actor = if *source == CountSource::Reported {
                "system"
            } else {
                "harness"
            };
            LineBuilder::new(
                LineKind::Counted,
                Normal,
                format!("counted {total}{label_suffix}: {value}"),
            )
            .with_actor(actor)
        }
        Event::Observed {
            message,
            observation,
            value,
            ..
        } => LineBuilder::new(
            LineKind::Counted,
            Normal,
            match value {
                Some(value) => format!("`{observation}` is {value:?}"),
                None => format!("`{observation}` has no value"),
            },
        )
        .with_actor("system")
        .with_messages([message]),
        Event::Exhausted { message, limit, .. } => LineBuilder::new(
            LineKind::Counted,
            Normal,
            format!("recorded as exhausted (attempt limit: {limit})"),
        )
        .with_actor("system")
        .with_messages([message]),
        _ => return None,
    })
}

/// Describes the progress of the scenario, and any event that is not handled elsewhere.
fn describe_scenario(event: &Event) -> LineBuilder {
    use Importance::{Critical, Noise, Normal, Notable};
    match event {
        Event::Began { scenario, seed, .. } => LineBuilder::new(
            LineKind::Scenario,
            Notable,
            format!("started scenario: {scenario} (seed {seed})"),
        ),
        Event::Step { text } => LineBuilder::new(LineKind::Step, Notable, text),
        Event::Operator { command, code, .. } => {
            let code = code.map_or_else(String::new, |code| format!(" → {code}"));
            LineBuilder::new(LineKind::Scenario, Normal, format!("{command}{code}"))
                .with_actor("operator")
        }
        Event::Consumption { mode, .. } => LineBuilder::new(
            LineKind::Scenario,
            Notable,
            format!("consumption mode is {mode}"),
        )
        .with_actor("system"),
        Event::StopExpected => {
            LineBuilder::new(LineKind::Scenario, Normal, "expecting consumption to stop")
        }
        Event::ExitExpected { role, instance } => {
            let instance_suffix = instance.map_or(String::new(), |instance| format!("-{instance}"));
            LineBuilder::new(
                LineKind::Scenario,
                Normal,
                format!("expecting {role}{instance_suffix} to exit"),
            )
        }
        Event::LeftSuspended { incarnation } => {
            LineBuilder::new(LineKind::Signal, Critical, "suspended permanently")
                .by_process(incarnation)
        }
        Event::Partitioned { incarnation } => {
            LineBuilder::new(LineKind::Fault, Critical, "partitioned from the network")
                .by_process(incarnation)
        }
        Event::PartitionHealed { role, instance } => {
            LineBuilder::new(LineKind::Fault, Critical, "partition healed")
                .with_actor(format!("{role}-{instance}"))
        }
        Event::Redriven { from, to, message } => LineBuilder::new(
            LineKind::Sent,
            Notable,
            format!("redrove message {from} as {to}"),
        )
        .with_actor("harness")
        .with_messages(message),
        Event::Concluded { verdict, .. } => LineBuilder::new(
            LineKind::Scenario,
            Notable,
            format!("result of the steps: {verdict}"),
        ),
        Event::Idle => LineBuilder::new(LineKind::Scenario, Notable, "system is idle"),
        Event::Observing => {
            LineBuilder::new(LineKind::Scenario, Normal, "observation period started")
        }
        Event::Ended { .. } => LineBuilder::new(LineKind::Scenario, Normal, "rehearsal finished"),
        Event::Kind { summary, .. } => LineBuilder::new(
            LineKind::Detail,
            Noise,
            format!("new kind of call: {summary}"),
        ),
        _ => LineBuilder::new(LineKind::Detail, Noise, "other event"),
    }
}
