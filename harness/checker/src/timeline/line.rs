//! One line an entry.

use std::collections::HashMap;
use std::fmt::Write as _;

use rehearsal_core::boundary::{Extent, Side};
use rehearsal_core::ids::{Author, CallId, FaultId, Incarnation, MessageName};
use serde::{Deserialize, Serialize};

use crate::history::{CountSource, DeathCause, Entry, Event, List, Text};

/// How much a line matters to somebody who reads the course of a rehearsal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// Said already by another line, or of no message.
    Noise,
    /// A call.
    Plain,
    /// Where a message goes: deliveries, stages, ends.
    Notable,
    /// What disturbs: deaths, faults, outages, doubts.
    Grave,
}

/// What kind of thing a line tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LineKind {
    /// The scenario's own course.
    Course,
    /// A step of the scenario.
    Step,
    /// A message and its client.
    Client,
    Call,
    /// A call's reply.
    Reply,
    /// A stage was passed.
    Stage,
    /// A queue took a message.
    Sent,
    /// A queue handed a message over.
    Delivered,
    /// A message was deleted from its queue.
    Deleted,
    /// A message becomes visible again, or later.
    Visible,
    /// An outside write.
    Performed,
    /// A process starts or is ready.
    Started,
    /// A process gets a signal.
    Signal,
    /// A process ended.
    Exited,
    /// What a process wrote before it ended.
    LastWords,
    /// A fault or an outage.
    Fault,
    /// What was done to a call.
    Injected,
    /// A figure.
    Counted,
    /// The harness could not tell, or could not do something.
    Trouble,
    /// What matters to machines alone.
    Detail,
}

/// An entry, told in a line.
#[derive(Clone, Debug)]
pub struct Line {
    /// The entry's place in the history.
    pub seq: u64,
    /// Microseconds since the rehearsal began.
    pub at_us: u64,
    /// What kind of thing happened.
    pub kind: LineKind,
    /// How much it matters.
    pub weight: Weight,
    /// Who did it: a process, a dependency, the client, the harness.
    pub who: String,
    pub what: String,
    /// Which messages it is about.
    pub messages: Vec<MessageName>,
    /// Whose process it concerns.
    pub process: Option<Incarnation>,
}

/// A call, for the lines that follow from it.
struct Asked<'e> {
    call: CallId,
    author: &'e Author,
    messages: &'e List<MessageName>,
    /// Its outcome, once it is known.
    reply: Option<&'e Text>,
}

/// What earlier and later entries say that a line needs.
struct Context<'e> {
    /// In the order of their numbers.
    calls: Vec<Asked<'e>>,
    faults: HashMap<FaultId, &'e str>,
    /// What the names of this rehearsal's queues begin with at their server, its number
    /// left out.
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

    /// A text without what every rehearsal's queues are called differently by.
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

    /// Who made a call, and about which messages.
    fn asked(&self, call: CallId) -> (Option<&'e Author>, &'e [MessageName]) {
        match self.place(call).map(|place| &self.calls[place]) {
            Some(asked) => (Some(asked.author), &asked.messages[..]),
            None => (None, &[]),
        }
    }
}

/// Tells a whole history.
pub fn lines(entries: &[Entry]) -> Vec<Line> {
    entries.iter().map(teller(entries)).collect()
}

/// What tells single entries of a history, in any order.
pub(super) fn teller(entries: &[Entry]) -> impl Fn(&Entry) -> Line {
    let context = Context::of(entries);
    move |entry| line(entry, &context)
}

/// A line that is being made.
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

/// Reasons may hold the output of a process; the entry itself has all of it.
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

/// What happens to processes.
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
                fault.map_or_else(String::new, |fault| format!(" by {}", context.fault(fault)));
            let weight = if fault.is_some() { Grave } else { Noise };
            Draft::new(LineKind::Signal, weight, format!("gets {signal}{by}"))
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
                (_, Some(signal)) => format!("died of {signal}"),
                (Some(code), None) => format!("ended with exit code {code}"),
                (None, None) => "ended".to_owned(),
            };
            let (weight, why) = match cause {
                // A command that did what it was run for.
                DeathCause::Ordered if *code == Some(0) => (Notable, ", as ordered"),
                DeathCause::Ordered => (Grave, ", as ordered"),
                DeathCause::Announced => (Grave, ", as announced"),
                DeathCause::Shutdown => (Noise, ", at the end"),
                DeathCause::Unexpected => (Grave, ", unasked"),
            };
            let held = if in_hand.is_empty() {
                String::new()
            } else {
                format!(", with {} in hand", joined(in_hand))
            };
            Draft::new(LineKind::Exited, weight, format!("{how}{why}{held}"))
                .of_process(incarnation)
                .about(in_hand)
        }
        Event::LastWords {
            incarnation, lines, ..
        } => {
            let last = lines.last().map_or("nothing", |line| line.trim());
            Draft::new(LineKind::LastWords, Grave, format!("wrote last: {last}"))
                .of_process(incarnation)
        }
        Event::ChildKilled { incarnation, pid } => {
            let text = format!("its child (pid {pid}) died of SIGKILL, as ordered");
            Draft::new(LineKind::Signal, Grave, text).of_process(incarnation)
        }
        Event::Drained { incarnation } => {
            Draft::new(LineKind::Detail, Noise, "its connections have ended")
                .of_process(incarnation)
        }
        _ => return None,
    })
}

/// What processes do with messages.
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
            let mut what = format!("passed `{stage}`");
            for (name, value) in captured.pairs() {
                let _ = write!(what, ", {name} {value}");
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
            format!("asks for at most {at_most} messages"),
        )
        .of_process(incarnation),
        _ => return None,
    })
}

/// Connections, and what dependencies do or tell by themselves.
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
            format!("a connection ended: {reason}"),
        ),
        Event::Notified {
            author,
            channel,
            payload,
            messages,
            ..
        } => {
            let what = one_line(&format!("is notified on `{channel}` {payload}"));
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
                (true, _) => format!("performed {request}, answers {status}"),
                (false, true) => format!("{request} again by its key, answers {status}"),
                (false, false) => format!("{request}, answers {status}"),
            };
            let weight = if *write || *repeated { Notable } else { Plain };
            Draft::new(LineKind::Performed, weight, what)
                .by(dependency.as_str())
                .about(message)
        }
        _ => return None,
    })
}

/// Calls, and what became of them.
fn of_call(event: &Event, context: &Context<'_>) -> Option<Draft> {
    use Weight::{Grave, Noise, Plain};
    let of = |draft: Draft, call: CallId| {
        let (author, messages) = context.asked(call);
        draft.of_author(author).about(messages)
    };
    // Every poll ends so when its process does.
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
            // Polls and pings of nobody's message are the noise of every system.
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
                Draft::new(LineKind::Reply, weight, format!("is answered {summary}")),
                *call,
            )
        }
        Event::NotForwarded { call, extent } => {
            let what = match extent {
                Extent::Nothing => "its call reached nobody",
                _ => "its call was cut off on its way",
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
                fault.map_or_else(String::new, |fault| format!(" by {}", context.fault(fault)));
            of(
                Draft::new(LineKind::Injected, Grave, format!("{side}: {what}{by}")),
                *call,
            )
        }
        Event::Abandoned { call, .. } => cut("went away before its reply", *call),
        _ => return None,
    })
}

/// Faults, outages, and what the harness could not tell.
fn of_fault(event: &Event, context: &Context<'_>) -> Option<Draft> {
    use Weight::{Grave, Noise, Notable};
    Some(match event {
        Event::Armed { text, .. } => Draft::new(LineKind::Fault, Notable, format!("arms `{text}`")),
        Event::Triggered {
            fault,
            call,
            message,
        } => {
            let draft = Draft::new(
                LineKind::Fault,
                Grave,
                format!("triggers {}", context.fault(*fault)),
            );
            let author = call.and_then(|call| context.asked(call).0);
            let process = author.and_then(Author::incarnation).cloned();
            Draft { process, ..draft }.about(message)
        }
        Event::Landed { evidence, .. } => {
            Draft::new(LineKind::Fault, Grave, format!("landed: {evidence}"))
        }
        Event::Missed { fault, reason } => Draft::new(
            LineKind::Fault,
            Grave,
            format!("missed {}: {reason}", context.fault(*fault)),
        ),
        Event::Disarmed { fault } => Draft::new(
            LineKind::Fault,
            Noise,
            format!("{} is over", context.fault(*fault)),
        ),
        Event::Doubt { reason } => {
            Draft::new(LineKind::Trouble, Grave, format!("cannot tell: {reason}"))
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

/// Statements may be written over several lines.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// What queues take.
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
                format!("sent a copy to {}", context.bare(queue)),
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
                format!("it puts it into group {group} as {sequence}"),
            ),
            *call,
        ),
        _ => return None,
    })
}

/// What queues hand out, and what becomes of it.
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
                ", and was gone before it arrived"
            };
            Draft::new(
                LineKind::Delivered,
                Notable,
                format!("received a copy from {}{lost}", context.bare(queue)),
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
                Some(true) => "deleted its copy by a receipt that was over: the queue kept it",
                _ => "deleted its copy",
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
                0 => "gave its copy back".to_owned(),
                _ => format!("hides its copy for {seconds} s more"),
            };
            by(
                Draft::new(LineKind::Visible, Notable, what).about(message),
                *call,
            )
        }
        Event::Lengthened { seconds, .. } => Draft::new(
            LineKind::Injected,
            Notable,
            format!("its call hides for {seconds} s"),
        ),
        Event::Orphaned { receipts } => Draft::new(
            LineKind::Visible,
            Weight::Noise,
            format!("deliveries that nobody has any more: {}", receipts.len()),
        ),
        Event::Revoked { receipts } => Draft::new(
            LineKind::Visible,
            Weight::Noise,
            format!("deliveries taken from their receivers: {}", receipts.len()),
        ),
        Event::Expired { message, owner, .. } => Draft::new(
            LineKind::Visible,
            Notable,
            format!("makes the copy of {owner} visible at once"),
        )
        .about(message),
        _ => return None,
    })
}

/// What the client does, and what is known of its messages.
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
                .map_or_else(String::new, |role| format!(", and kills the {role}"));
            Draft::new(LineKind::Client, Noise, format!("is {kind}{kills}")).about([message])
        }
        Event::Submitting { message, .. } => Draft::new(LineKind::Client, Noise, "submits it")
            .by("client")
            .about([message]),
        Event::Accepted { message, job } => {
            Draft::new(LineKind::Client, Notable, format!("knows it as job {job}"))
                .by("client")
                .about([message])
        }
        Event::Refused { message, reason } => {
            Draft::new(LineKind::Client, Notable, format!("was refused: {reason}"))
                .by("client")
                .about([message])
        }
        Event::Alias { id, message } => {
            Draft::new(LineKind::Detail, Noise, format!("is also known as {id}")).about([message])
        }
        _ => return None,
    })
}

/// What is counted and read once everything is quiet.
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
                format!("counts {total}{of}: {value}"),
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
                Some(value) => format!("its {observation} reads {value:?}"),
                None => format!("there is no {observation} of it"),
            },
        )
        .by("system")
        .about([message]),
        Event::Exhausted { message, limit, .. } => Draft::new(
            LineKind::Counted,
            Plain,
            format!("has a record at the limit of {limit} attempts"),
        )
        .by("system")
        .about([message]),
        _ => return None,
    })
}

/// The scenario's own course.
fn of_course(event: &Event) -> Draft {
    use Weight::{Grave, Noise, Notable, Plain};
    match event {
        Event::Began { scenario, seed, .. } => Draft::new(
            LineKind::Course,
            Notable,
            format!("begins: {scenario} (seed {seed})"),
        ),
        Event::Step { text } => Draft::new(LineKind::Step, Notable, text),
        Event::Operator { command, code, .. } => {
            let code = code.map_or_else(String::new, |code| format!(" → {code}"));
            Draft::new(LineKind::Course, Plain, format!("{command}{code}")).by("operator")
        }
        Event::Consumption { mode, .. } => {
            Draft::new(LineKind::Course, Notable, format!("consumption is {mode}")).by("system")
        }
        Event::StopExpected => Draft::new(LineKind::Course, Plain, "consumption may stop now"),
        Event::DeathExpected { role, instance } => {
            let which = instance.map_or(String::new(), |instance| format!("-{instance}"));
            Draft::new(
                LineKind::Course,
                Plain,
                format!("the {role}{which} may die now"),
            )
        }
        Event::LeftStanding { incarnation } => {
            Draft::new(LineKind::Signal, Grave, "stands still for good").of_process(incarnation)
        }
        Event::CutOff { incarnation } => {
            Draft::new(LineKind::Fault, Grave, "is cut off").of_process(incarnation)
        }
        Event::Reached { role, instance } => {
            Draft::new(LineKind::Fault, Grave, "is reached again").by(format!("{role}-{instance}"))
        }
        Event::Redriven { from, to, message } => Draft::new(
            LineKind::Sent,
            Notable,
            format!("sends {from} again as {to}"),
        )
        .by("harness")
        .about(message),
        Event::Concluded { verdict, .. } => {
            Draft::new(LineKind::Course, Notable, format!("its steps: {verdict}"))
        }
        Event::Quiet => Draft::new(LineKind::Course, Notable, "everything is quiet"),
        Event::Lingers => Draft::new(LineKind::Course, Plain, "watches what comes later"),
        Event::Ended { .. } => Draft::new(LineKind::Course, Plain, "ended"),
        _ => Draft::new(LineKind::Detail, Noise, "something else"),
    }
}
