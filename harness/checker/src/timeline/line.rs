//! One line an entry.

mod queue;
mod scenario;
mod words;

use std::collections::HashMap;

use rehearsal_core::ids::{Author, CallId, FaultId, Incarnation, MessageName};
use serde::{Deserialize, Serialize};

use crate::history::{Entry, Event, List, Text};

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
    words::of_process(event, context)
        .or_else(|| words::of_call(event, context))
        .or_else(|| words::of_handling(event))
        .or_else(|| words::of_dependency(event))
        .or_else(|| queue::of_sending(event, context))
        .or_else(|| queue::of_queue(event, context))
        .or_else(|| scenario::of_client(event))
        .or_else(|| scenario::of_count(event))
        .or_else(|| words::of_fault(event, context))
        .unwrap_or_else(|| scenario::of_course(event))
}
