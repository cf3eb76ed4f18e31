//! Describes each history entry in one line.

use std::collections::HashMap;
use std::fmt::Write as _;

use rehearsal_core::boundary::{Extent, Side};
use rehearsal_core::ids::{Author, CallId, FaultId, Incarnation, MessageName};
use rehearsal_core::text::plural;
use serde::{Deserialize, Serialize};

use crate::history::{CountSource, DeathCause, Entry, Event, List, Text};

/// The importance of a line to a reader of the timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// A line that is redundant or not about any message.
    Noise,
    /// A call.
    Plain,
    /// The progress of a message, such as a delivery or a stage hit.
    Notable,
    /// A crash, a fault, an outage or an ambiguous observation.
    Grave,
}

/// The kind of event that a line describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LineKind {
    /// The progress of the scenario itself.
    Course,
    /// A scenario step.
    Step,
    /// The declaration or submission of a message.
    Client,
    Call,
    Reply,
    /// A stage hit.
    Stage,
    /// A queue accepted a message.
    Sent,
    /// A queue delivered a message.
    Delivered,
    /// A message was deleted from its queue.
    Deleted,
    /// The visibility of a message changed.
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
    LastWords,
    /// A fault or an outage.
    Fault,
    /// The effect of a fault on a call.
    Injected,
    /// The value of a total.
    Counted,
    /// A harness error, a warning or an ambiguous observation.
    Trouble,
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
    pub weight: Weight,
    /// The name of the acting process or dependency, or `client` or `harness`.
    pub who: String,
    pub what: String,
    /// The messages that the entry is about.
    pub messages: Vec<MessageName>,
    /// The process that the entry is about.
    pub process: Option<Incarnation>,
}

/// The details of a call that the lines of later entries need.
struct Asked<'e> {
    call: CallId,
    author: &'e Author,
    messages: &'e List<MessageName>,
    /// The summary of the reply, if there is one.
    reply: Option<&'e Text>,
}

/// The information from other entries that is needed to describe an entry.
struct Context<'e> {
    /// The calls, sorted by ID.
    calls: Vec<Asked<'e>>,
    faults: HashMap<FaultId, &'e str>,
    /// The prefix of this run's queue names on the server, without the rehearsal's number.
    prefix: String,
}

impl<'e> Context<'e> {
    fn of(entries: &'e [Entry]) -> Self {
        let (mut calls, mut faults) = (Vec::new(), HashMap::new());
        let mut prefix = String::new();
        for entry in entries {
            match &entry.event {
                Event::Began { run, .. } => prefix = format!("{run}-"),
                Event::Called {
                    call,
                    author,
                    messages,
                    ..
                } => {
                    let asked = Asked {
                        call: *call,
                        author,
                        messages,
                        reply: None,
                    };
                    calls.push(asked);
                }
                Event::Armed { fault, text, .. } => {
                    faults.insert(*fault, text.as_str());
                }
                _ => {}
            }
        }
        calls.sort_unstable_by_key(|asked| asked.call);
        let mut context = Self {
            calls,
            faults,
            prefix,
        };
        for entry in entries {
            if let Event::Replied { call, summary, .. } = &entry.event
                && let Some(place) = context.place(*call)
            {
                context.calls[place].reply = Some(summary);
            }
        }
        context
    }

    fn place(&self, call: CallId) -> Option<usize> {
        let found = self.calls.binary_search_by_key(&call, |asked| asked.call);
        found.ok()
    }

    fn reply(&self, call: CallId) -> Option<&'e Text> {
        self.calls[self.place(call)?].reply
    }

    /// Removes the rehearsal's queue name prefix from `text`.
    fn bare(&self, text: &str) -> String {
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
    fn asked(&self, call: CallId) -> (Option<&'e Author>, &'e [MessageName]) {
        match self.place(call).map(|place| &self.calls[place]) {
            Some(asked) => (Some(asked.author), &asked.messages[..]),
            None => (None, &[]),
        }
    }
}

/// Describes every entry of a history.
pub fn lines(entries: &[Entry]) -> Vec<Line> {
    entries.iter().map(teller(entries)).collect()
}

/// Returns a function that describes single entries of this history, in any order.
pub(super) fn teller(entries: &[Entry]) -> impl Fn(&Entry) -> Line {
    let context = Context::of(entries);
    move |entry| line(entry, &context)
}

/// A builder for a [`Line`].
struct Draft {
    kind: LineKind,
    weight: Weight,
    who: String,
    what: String,
    messages: Vec<MessageName>,
    process: Option<Incarnation>,
}

impl Draft {
    fn new(kind: LineKind, weight: Weight, what: impl Into<String>) -> Self {
        Self {
            kind,
            weight,
            who: "harness".to_owned(),
            what: what.into(),
            messages: Vec::new(),
            process: None,
        }
    }

    fn by(mut self, who: impl Into<String>) -> Self {
        self.who = who.into();
        self
    }

    fn of_process(mut self, incarnation: &Incarnation) -> Self {
        self.who = incarnation.to_string();
        self.process = Some(incarnation.clone());
        self
    }

    fn of_author(self, author: Option<&Author>) -> Self {
        match author {
            Some(Author::Process(incarnation)) => self.of_process(incarnation),
            Some(Author::Client) => self.by("client"),
            None => self,
        }
    }

    fn about<'m>(mut self, messages: impl IntoIterator<Item = &'m MessageName>) -> Self {
        self.messages = messages.into_iter().cloned().collect();
        self
    }
}

fn line(entry: &Entry, context: &Context<'_>) -> Line {
    let Draft {
        kind,
        weight,
        who,
        what,
        messages,
        process,
    } = told(&entry.event, context);
    Line {
        seq: entry.seq,
        at_us: entry.at_us,
        kind,
        weight,
        who,
        what: first_line(what),
        messages,
        process,
    }
}

/// Keeps only the first line. A reason can include process output, which the entry has in full.
fn first_line(what: String) -> String {
    match what.split_once('\n') {
        Some((first, _)) => format!("{first} …"),
        None => what,
    }
}

fn told(event: &Event, context: &Context<'_>) -> Draft {
    of_process(event, context)
        .or_else(|| of_call(event, context))
        .or_else(|| of_handling(event))
        .or_else(|| of_dependency(event))
        .or_else(|| of_sending(event, context))
        .or_else(|| of_queue(event, context))
        .or_else(|| of_client(event))
        .or_else(|| of_count(event))
        .or_else(|| of_fault(event, context))
        .unwrap_or_else(|| of_course(event))
}

/// Describes the lifecycle of processes.
fn of_process(event: &Event, context: &Context<'_>) -> Option<Draft> {
    use Weight::{Grave, Noise, Notable};
    Some(match event {
        Event::Started { incarnation, pid } => {
            Draft::new(LineKind::Started, Notable, format!("started (pid {pid})"))
                .of_process(incarnation)
        }
        Event::Ready { incarnation } => {
            Draft::new(LineKind::Started, Noise, "ready").of_process(incarnation)
        }
        Event::Signalled {
            incarnation,
            signal,
            fault,
        } => {
            let by =
                fault.map_or_else(String::new, |fault| format!(" from fault {}", context.fault(fault)));
            let weight = if fault.is_some() { Grave } else { Noise };
            Draft::new(LineKind::Signal, weight, format!("got {signal}{by}"))
                .of_process(incarnation)
        }
        Event::Exited {
            incarnation,
            code,
            signal,
            cause,
            in_hand,
        } => {
            let how = match (code, signal) {
                (_, Some(signal)) => format!("killed by {signal}"),
                (Some(code), None) => format!("exited with code {code}"),
                (None, None) => "exited".to_owned(),
            };
            let (weight, why) = match cause {
                // A command that ran to completion.
                DeathCause::Ordered if *code == Some(0) => (Notable, " (requested)"),
                DeathCause::Ordered => (Grave, " (requested)"),
                DeathCause::Announced => (Grave, " (expected)"),
                DeathCause::Shutdown => (Noise, " (shutdown)"),
                DeathCause::Unexpected => (Grave, " (unexpected)"),
            };
            let held = if in_hand.is_empty() {
                String::new()
            } else {
                format!(" with {} in flight", joined(in_hand))
            };
            Draft::new(LineKind::Exited, weight, format!("{how}{why}{held}"))
                .of_process(incarnation)
                .about(in_hand)
        }
        Event::LastWords {
            incarnation, lines, ..
        } => {
            let last = lines.last().map_or("(none)", |line| line.trim());
            Draft::new(LineKind::LastWords, Grave, format!("last output: {last}"))
                .of_process(incarnation)
        }
        Event::ChildKilled { incarnation, pid } => {
            let text = format!("child process (pid {pid}) killed by SIGKILL (requested)");
            Draft::new(LineKind::Signal, Grave, text).of_process(incarnation)
        }
        Event::Drained { incarnation } => {
            Draft::new(LineKind::Detail, Noise, "all connections closed")
                .of_process(incarnation)
        }
        _ => return None,
    })
}

/// Describes stage hits and polls.
fn of_handling(event: &Event) -> Option<Draft> {
    use Weight::{Noise, Notable};
    Some(match event {
        Event::Stage {
            stage,
            incarnation,
            message,
            captured,
            ..
        } => {
            let mut what = format!("reached stage `{stage}`");
            for (name, value) in captured.pairs() {
                let _ = write!(what, ", {name}={value}");
            }
            Draft::new(LineKind::Stage, Notable, what)
                .of_process(incarnation)
                .about(message)
        }
        Event::Receiving {
            incarnation,
            at_most,
            ..
        } => Draft::new(
            LineKind::Detail,
            Noise,
            format!("polled for up to {}", plural(*at_most, "message")),
        )
        .of_process(incarnation),
        _ => return None,
    })
}

/// Describes connections and the actions of dependencies.
fn of_dependency(event: &Event) -> Option<Draft> {
    use Weight::{Noise, Notable, Plain};
    Some(match event {
        Event::Connected {
            author, dependency, ..
        } => Draft::new(
            LineKind::Detail,
            Noise,
            format!("connected to {dependency}"),
        )
        .of_author(Some(author)),
        Event::Disconnected { reason, .. } => Draft::new(
            LineKind::Detail,
            Noise,
            format!("connection closed: {reason}"),
        ),
        Event::Notified {
            author,
            channel,
            payload,
            messages,
            ..
        } => {
            let what = one_line(&format!("got NOTIFY on `{channel}` {payload}"));
            Draft::new(LineKind::Detail, Plain, what)
                .of_process(author.incarnation()?)
                .about(messages)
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
            let what = match (write, repeated) {
                (true, _) => format!("performed {request} → {status}"),
                (false, true) => format!("deduplicated {request} by idempotency key → {status}"),
                (false, false) => format!("answered {request} → {status}"),
            };
            let weight = if *write || *repeated { Notable } else { Plain };
            Draft::new(LineKind::Performed, weight, what)
                .by(dependency.as_str())
                .about(message)
        }
        _ => return None,
    })
}

/// Describes calls and their outcomes.
fn of_call(event: &Event, context: &Context<'_>) -> Option<Draft> {
    use Weight::{Grave, Noise, Plain};
    let of = |draft: Draft, call: CallId| {
        let (author, messages) = context.asked(call);
        draft.of_author(author).about(messages)
    };
    // Every open poll is interrupted when its process exits, so that is noise.
    let cut = |what: &str, call: CallId| {
        let is_poll = context.asked(call).1.is_empty();
        let weight = if is_poll { Noise } else { Plain };
        of(Draft::new(LineKind::Injected, weight, what), call)
    };
    Some(match event {
        Event::Called {
            call,
            author,
            dependency,
            summary,
            messages,
            ..
        } => {
            let reply = context.reply(*call);
            let reply = reply.map_or_else(String::new, |reply| format!(" → {reply}"));
            // Calls without a message are mostly polls and pings.
            let weight = if messages.is_empty() { Noise } else { Plain };
            Draft::new(
                LineKind::Call,
                weight,
                format!("{dependency}: {}{reply}", context.bare(&one_line(summary))),
            )
            .of_author(Some(author))
            .about(messages)
        }
        Event::Replied {
            call, summary, ok, ..
        } => {
            let weight = if *ok { Noise } else { Plain };
            of(
                Draft::new(LineKind::Reply, weight, format!("got reply: {summary}")),
                *call,
            )
        }
        Event::NotForwarded { call, extent } => {
            let what = match extent {
                Extent::Nothing => "call was not forwarded",
                _ => "call was only partly forwarded",
            };
            cut(what, *call)
        }
        Event::Injected {
            call,
            side,
            what,
            fault,
            ..
        } => {
            let side = match side {
                Side::Before => "before the call arrived",
                Side::After => "after the call took effect",
            };
            let by =
                fault.map_or_else(String::new, |fault| format!(" (fault {})", context.fault(fault)));
            of(
                Draft::new(LineKind::Injected, Grave, format!("{side}: {what}{by}")),
                *call,
            )
        }
        Event::Abandoned { call, .. } => cut("disconnected before the reply", *call),
        _ => return None,
    })
}

/// Describes faults, outages, warnings and harness errors.
fn of_fault(event: &Event, context: &Context<'_>) -> Option<Draft> {
    use Weight::{Grave, Noise, Notable};
    Some(match event {
        Event::Armed { text, .. } => Draft::new(LineKind::Fault, Notable, format!("armed fault `{text}`")),
        Event::Triggered {
            fault,
            call,
            message,
        } => {
            let draft = Draft::new(
                LineKind::Fault,
                Grave,
                format!("triggered fault {}", context.fault(*fault)),
            );
            let author = call.and_then(|call| context.asked(call).0);
            let process = author.and_then(Author::incarnation).cloned();
            Draft { process, ..draft }.about(message)
        }
        Event::Landed { evidence, .. } => {
            Draft::new(LineKind::Fault, Grave, format!("confirmed fault: {evidence}"))
        }
        Event::Missed { fault, reason } => Draft::new(
            LineKind::Fault,
            Grave,
            format!("could not confirm fault {}: {reason}", context.fault(*fault)),
        ),
        Event::Disarmed { fault } => Draft::new(
            LineKind::Fault,
            Noise,
            format!("disarmed fault {}", context.fault(*fault)),
        ),
        Event::Doubt { reason } => {
            Draft::new(LineKind::Trouble, Grave, format!("ambiguous observation: {reason}"))
        }
        Event::Trouble { reason } => Draft::new(LineKind::Trouble, Grave, reason),
        Event::Warned { warning } => Draft::new(LineKind::Trouble, Notable, warning),
        _ => return None,
    })
}

fn joined(messages: &[MessageName]) -> String {
    let names: Vec<&str> = messages.iter().map(MessageName::as_str).collect();
    names.join(", ")
}

/// Collapses whitespace, because SQL statements can span several lines.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Describes messages that are sent to a queue.
fn of_sending(event: &Event, context: &Context<'_>) -> Option<Draft> {
    use Weight::{Noise, Notable};
    let by = |draft: Draft, call: CallId| draft.of_author(context.asked(call).0);
    Some(match event {
        Event::Sent {
            call,
            queue,
            message,
            ..
        } => by(
            Draft::new(
                LineKind::Sent,
                Notable,
                format!("sent message to {}", context.bare(queue)),
            )
            .about(message),
            *call,
        ),
        Event::Placed {
            call,
            group,
            sequence,
            ..
        } => by(
            Draft::new(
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
fn of_queue(event: &Event, context: &Context<'_>) -> Option<Draft> {
    use Weight::Notable;
    let by = |draft: Draft, call: CallId| draft.of_author(context.asked(call).0);
    Some(match event {
        Event::Delivered {
            author,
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
            Draft::new(
                LineKind::Delivered,
                Notable,
                format!("received message from {}{lost}", context.bare(queue)),
            )
            .of_author(Some(author))
            .about(message)
        }
        Event::Deleted {
            author,
            message,
            kept,
            ..
        } => {
            let what = match kept {
                Some(true) => "deleted message with a stale receipt, so the queue kept it",
                _ => "deleted message",
            };
            Draft::new(LineKind::Deleted, Notable, what)
                .of_author(Some(author))
                .about(message)
        }
        Event::VisibilityChanged {
            call,
            message,
            seconds,
            ..
        } => {
            let what = match seconds {
                0 => "released message".to_owned(),
                _ => format!("set visibility timeout to {seconds} s"),
            };
            by(
                Draft::new(LineKind::Visible, Notable, what).about(message),
                *call,
            )
        }
        Event::Lengthened { seconds, .. } => Draft::new(
            LineKind::Injected,
            Notable,
            format!("changed the call's visibility timeout to {seconds} s"),
        ),
        Event::Orphaned { receipts } => Draft::new(
            LineKind::Visible,
            Weight::Noise,
            format!("marked {} as orphaned", plural(receipts.len(), "receipt")),
        ),
        Event::Revoked { receipts } => Draft::new(
            LineKind::Visible,
            Weight::Noise,
            format!("revoked {}", plural(receipts.len(), "receipt")),
        ),
        Event::Expired { message, owner, .. } => Draft::new(
            LineKind::Visible,
            Notable,
            format!("made the message held by {owner} visible again"),
        )
        .about(message),
        _ => return None,
    })
}

/// Describes the declaration and submission of messages.
fn of_client(event: &Event) -> Option<Draft> {
    use Weight::{Noise, Notable};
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
            Draft::new(LineKind::Client, Noise, format!("declared as {kind}{kills}")).about([message])
        }
        Event::Submitting { message, .. } => Draft::new(LineKind::Client, Noise, "submitting")
            .by("client")
            .about([message]),
        Event::Accepted { message, job } => {
            Draft::new(LineKind::Client, Notable, format!("accepted as job {job}"))
                .by("client")
                .about([message])
        }
        Event::Refused { message, reason } => {
            Draft::new(LineKind::Client, Notable, format!("submission failed: {reason}"))
                .by("client")
                .about([message])
        }
        Event::Alias { id, message } => {
            Draft::new(LineKind::Detail, Noise, format!("learned ID {id}")).about([message])
        }
        _ => return None,
    })
}

/// Describes the values that are read when the system is idle.
fn of_count(event: &Event) -> Option<Draft> {
    use Weight::Plain;
    Some(match event {
        Event::Counted {
            total,
            label,
            source,
            value,
        } => {
            let of = label
                .as_ref()
                .map_or_else(String::new, |label| format!(" ({label})"));
            let who = if *source == CountSource::Claim {
                "system"
            } else {
                "harness"
            };
            Draft::new(
                LineKind::Counted,
                Plain,
                format!("counted {total}{of}: {value}"),
            )
            .by(who)
        }
        Event::Observed {
            message,
            observation,
            value,
            ..
        } => Draft::new(
            LineKind::Counted,
            Plain,
            match value {
                Some(value) => format!("`{observation}` is {value:?}"),
                None => format!("`{observation}` has no value"),
            },
        )
        .by("system")
        .about([message]),
        Event::Exhausted { message, limit, .. } => Draft::new(
            LineKind::Counted,
            Plain,
            format!("recorded as exhausted (attempt limit: {limit})"),
        )
        .by("system")
        .about([message]),
        _ => return None,
    })
}

/// Describes the progress of the scenario, and any event that is not handled elsewhere.
fn of_course(event: &Event) -> Draft {
    use Weight::{Grave, Noise, Notable, Plain};
    match event {
        Event::Began { scenario, seed, .. } => Draft::new(
            LineKind::Course,
            Notable,
            format!("started scenario: {scenario} (seed {seed})"),
        ),
        Event::Step { text } => Draft::new(LineKind::Step, Notable, text),
        Event::Operator { command, code, .. } => {
            let code = code.map_or_else(String::new, |code| format!(" → {code}"));
            Draft::new(LineKind::Course, Plain, format!("{command}{code}")).by("operator")
        }
        Event::Consumption { mode, .. } => {
            Draft::new(LineKind::Course, Notable, format!("consumption mode is {mode}")).by("system")
        }
        Event::StopExpected => Draft::new(LineKind::Course, Plain, "expecting consumption to stop"),
        Event::DeathExpected { role, instance } => {
            let which = instance.map_or(String::new(), |instance| format!("-{instance}"));
            Draft::new(
                LineKind::Course,
                Plain,
                format!("expecting {role}{which} to exit"),
            )
        }
        Event::LeftStanding { incarnation } => {
            Draft::new(LineKind::Signal, Grave, "suspended permanently").of_process(incarnation)
        }
        Event::CutOff { incarnation } => {
            Draft::new(LineKind::Fault, Grave, "partitioned from the network").of_process(incarnation)
        }
        Event::Reached { role, instance } => {
            Draft::new(LineKind::Fault, Grave, "partition healed").by(format!("{role}-{instance}"))
        }
        Event::Redriven { from, to, message } => Draft::new(
            LineKind::Sent,
            Notable,
            format!("redrove message {from} as {to}"),
        )
        .by("harness")
        .about(message),
        Event::Concluded { verdict, .. } => {
            Draft::new(LineKind::Course, Notable, format!("result of the steps: {verdict}"))
        }
        Event::Quiet => Draft::new(LineKind::Course, Notable, "system is idle"),
        Event::Lingers => Draft::new(LineKind::Course, Plain, "observation period started"),
        Event::Ended { .. } => Draft::new(LineKind::Course, Plain, "rehearsal finished"),
        _ => Draft::new(LineKind::Detail, Noise, "other event"),
    }
}
