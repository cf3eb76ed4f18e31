//! The timeline data for the HTML report. Each row of a timeline is called a *lane*. A lane shows
//! *spans*, which have a duration, and events that happen at a single point in time. The data is
//! small enough to keep for every scenario.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io::{self, Write as _};
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};

use super::final_locations::{self, MessageLocation};
use super::line::{Importance, Line, LineKind, describer};
use super::spans::{self, Span};
use crate::check::{Evidence, Ledger};
use crate::history::{CountSource, Event};
use rehearsal_core::ids::MessageName;
use rehearsal_core::redact::{printable, redactor};

/// The maximum number of messages to draw. Each message takes 5 kB of memory, or up to 30 kB if its
/// calls are drawn too.
const MAX_DRAWN_MESSAGES: usize = 500;

/// The timeline of one rehearsal.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    /// The version of this format.
    pub version: u32,
    /// The duration of the rehearsal in microseconds.
    pub(crate) took_us: u64,
    /// The number of entries in the history.
    pub entries: u64,
    /// All messages, in the order in which they first appear in the history. If there are too many
    /// to draw, the messages that are involved in a failure are moved to the front.
    pub messages: Vec<MessageName>,
    /// If this is `Some(n)`, only the first `n` elements of `messages` are drawn. If it is `None`,
    /// all messages are drawn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) drawn_messages: Option<usize>,
    /// The lanes, from top to bottom.
    pub(crate) lanes: Vec<Lane>,
    /// The events that have a duration.
    pub(crate) spans: Vec<Span>,
    /// The events that happen at a single point in time.
    pub(crate) marks: Vec<PointEvent>,
    /// The final location of every message.
    pub locations: Vec<MessageLocation>,
    /// The latest value of each total.
    pub totals: Vec<CountedTotal>,
    /// The last lines of output from each process.
    pub logs: Vec<Log>,
}

/// One row of the timeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lane {
    pub kind: LaneKind,
    pub name: String,
}

/// The part of the system whose events a lane shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LaneKind {
    /// The scenario and the harness.
    Harness,
    /// The client, and the commands that the scenario runs as an operator.
    Client,
    /// One incarnation of a process.
    Process,
    Queue,
    /// A dependency that is not a queue.
    Dependency,
}

/// An event that happens at a single point in time.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct PointEvent {
    seq: u64,
    at_us: u64,
    /// An index into `Record::lanes`.
    lane: usize,
    kind: LineKind,
    is_critical: bool,
    text: String,
    /// Indexes into `Record::messages`.
    messages: Vec<usize>,
}

/// An array saves space. The report's script reads it by position, and so does `Deserialize`.
impl Serialize for PointEvent {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (
            self.seq,
            self.at_us,
            self.lane,
            self.kind,
            self.is_critical,
            &self.text,
            &self.messages,
        )
            .serialize(serializer)
    }
}

/// The observed and the reported value of a total.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedTotal {
    /// The name of the total, followed by its label in parentheses if it has one.
    pub name: String,
    /// The value that the harness counted.
    pub observed: Option<i64>,
    /// The value that the system reported.
    pub reported: Option<i64>,
}

/// The last output of a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Log {
    /// The sequence number of the entry at which the output was read.
    pub seq: u64,
    pub process: String,
    /// The path of the complete log.
    pub path: String,
    pub lines: Vec<String>,
}

/// The lanes that have been added so far while a timeline is being built.
pub(super) struct Lanes {
    lanes: BTreeMap<(LaneKind, String), usize>,
    order: Vec<Lane>,
}

impl Lanes {
    fn new() -> Self {
        Self {
            lanes: BTreeMap::new(),
            order: Vec::new(),
        }
    }

    /// Returns the index of a lane, and adds the lane if it is new.
    pub(super) fn index_of(&mut self, kind: LaneKind, name: &str) -> usize {
        let key = (kind, name.to_owned());
        *self.lanes.entry(key).or_insert_with(|| {
            self.order.push(Lane {
                kind,
                name: name.to_owned(),
            });
            self.order.len() - 1
        })
    }
}

impl Record {
    /// Builds the timeline of a history.
    pub fn new(evidence: Evidence<'_>) -> Self {
        Self::with_calls(evidence, &Ledger::new(evidence), &[])
    }

    /// Like [`Record::new`], but uses an existing `Ledger`, which must cover the whole history.
    /// `cited` contains the sequence numbers of the entries that are evidence for a failure. If
    /// there are too many messages to draw, the messages in those entries take priority.
    pub fn with_calls(evidence: Evidence<'_>, ledger: &Ledger, cited: &[u64]) -> Self {
        Self::build(evidence, ledger, cited, |_| true)
    }

    /// Builds a timeline that omits calls. This is used for scenarios that passed, where readers
    /// only need to see what happened to the messages.
    pub fn without_calls(evidence: Evidence<'_>, ledger: &Ledger) -> Self {
        Self::build(evidence, ledger, &[], |line| line.kind != LineKind::Call)
    }

    /// Builds a timeline from the lines for which `include` returns true. Lines whose importance is
    /// `Critical` are always included.
    fn build(
        evidence: Evidence<'_>,
        ledger: &Ledger,
        cited: &[u64],
        include: fn(&Line) -> bool,
    ) -> Self {
        let locations = final_locations::final_locations(evidence, ledger);
        let mut messages: Vec<MessageName> = Vec::new();
        let mut positions: HashMap<MessageName, usize> = HashMap::new();
        let mut lanes = Lanes::new();
        lanes.index_of(LaneKind::Harness, "harness");
        lanes.index_of(LaneKind::Client, "client");
        let mut marks = Vec::new();
        let describe = describer(evidence.entries);
        let mut register = |line: &Line, positions: &mut HashMap<MessageName, usize>| {
            for message in &line.messages {
                positions.entry(message.clone()).or_insert_with(|| {
                    messages.push(message.clone());
                    messages.len() - 1
                });
            }
        };
        // Only the first messages to be registered are drawn, so register the cited ones first.
        if ledger.accounts.len() > MAX_DRAWN_MESSAGES {
            for seq in cited {
                if let Ok(at) = evidence
                    .entries
                    .binary_search_by_key(seq, |entry| entry.seq)
                {
                    register(&describe(&evidence.entries[at]), &mut positions);
                }
            }
        }
        let is_cited: HashSet<&u64> = cited.iter().collect();
        for entry in evidence.entries {
            let line = describe(entry);
            register(&line, &mut positions);
            if line.importance > Importance::Noise || is_cited.contains(&entry.seq) {
                let mark = point_event(&line, &entry.event, evidence, &mut lanes, &positions);
                let is_wanted = include(&line) && is_drawn(&mark.messages);
                marks
                    .extend((is_wanted || line.importance == Importance::Critical).then_some(mark));
            }
        }
        let spans = spans::build(evidence, ledger.deliveries(), &mut lanes, &positions);
        let mut record = Self {
            version: 1,
            took_us: evidence.entries.last().map_or(0, |entry| entry.at_us),
            entries: evidence.entries.len() as u64,
            drawn_messages: (MAX_DRAWN_MESSAGES < messages.len()).then_some(MAX_DRAWN_MESSAGES),
            messages,
            lanes: lanes.order,
            spans,
            marks,
            locations,
            totals: totals(evidence),
            logs: logs(evidence),
        };
        record.sort_lanes();
        record
    }

    /// Sorts the lanes into this order: the harness, the client, processes, queues and other
    /// dependencies. Lanes of the same kind are sorted by name.
    fn sort_lanes(&mut self) {
        let mut order: Vec<usize> = (0..self.lanes.len()).collect();
        let key = |lane: &Lane| {
            let (process, start) = lane.name.split_once('#').unwrap_or((&lane.name, "0"));
            (
                lane.kind,
                process.to_owned(),
                start.parse::<u32>().unwrap_or(0),
            )
        };
        order.sort_by_key(|index| key(&self.lanes[*index]));
        let mut new = vec![0; order.len()];
        for (position, index) in order.iter().enumerate() {
            new[*index] = position;
        }
        self.lanes = order
            .iter()
            .map(|index| self.lanes[*index].clone())
            .collect();
        for mark in &mut self.marks {
            mark.lane = new[mark.lane];
        }
        for span in &mut self.spans {
            span.lane = new[span.lane];
        }
    }

    /// Adds the last lines of each incarnation's log file.
    #[must_use]
    pub fn with_output(mut self, processes: &Path) -> Self {
        const LINES: usize = 15;
        let logged: HashSet<String> = self.logs.iter().map(|log| log.process.clone()).collect();
        let mut exited_at: HashMap<&str, u64> = HashMap::new();
        for mark in self
            .marks
            .iter()
            .filter(|mark| mark.kind == LineKind::Exited)
        {
            exited_at
                .entry(&self.lanes[mark.lane].name)
                .or_insert(mark.seq);
        }
        for lane in self
            .lanes
            .iter()
            .filter(|lane| lane.kind == LaneKind::Process)
        {
            let path = processes.join(format!("{}.log", lane.name));
            let Ok(output) = std::fs::read(&path) else {
                continue;
            };
            if logged.contains(&lane.name) || output.is_empty() {
                continue;
            }
            let output = String::from_utf8_lossy(&output);
            let mut lines: Vec<String> = output.lines().rev().take(LINES).map(printable).collect();
            lines.reverse();
            self.logs.push(Log {
                seq: exited_at.get(lane.name.as_str()).copied().unwrap_or(0),
                process: lane.name.clone(),
                path: path.display().to_string(),
                lines,
            });
        }
        self
    }

    /// Serializes the timeline as gzipped JSON, with secrets masked.
    ///
    /// # Errors
    /// Fails if serialization or compression fails.
    pub fn to_gzip(&self) -> io::Result<Vec<u8>> {
        let json = serde_json::to_string(self)?;
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(redactor().json(&json).as_bytes())?;
        encoder.finish()
    }
}

/// Returns whether to draw an event. `positions` lists the event's messages as indexes into
/// `Record::messages`.
pub(super) fn is_drawn(positions: &[usize]) -> bool {
    positions.is_empty()
        || positions
            .iter()
            .any(|position| *position < MAX_DRAWN_MESSAGES)
}

fn point_event(
    line: &Line,
    event: &Event,
    evidence: Evidence<'_>,
    lanes: &mut Lanes,
    positions: &HashMap<MessageName, usize>,
) -> PointEvent {
    let lane_index = match event {
        Event::Armed {
            outage: Some(dependency),
            ..
        }
        | Event::Performed { dependency, .. } => {
            spans::dependency_lane(evidence, lanes, dependency)
        }
        _ => match &line.process {
            Some(process) => lanes.index_of(LaneKind::Process, &process.to_string()),
            None if line.actor == "client" || line.actor == "operator" => {
                lanes.index_of(LaneKind::Client, "client")
            }
            None => lanes.index_of(LaneKind::Harness, "harness"),
        },
    };
    let messages = line.messages.iter().map(|message| positions[message]);
    let is_critical = line.importance == Importance::Critical;
    PointEvent {
        seq: line.seq,
        at_us: line.at_us,
        lane: lane_index,
        kind: line.kind,
        is_critical,
        text: line.text.clone(),
        messages: messages.collect(),
    }
}

fn totals(evidence: Evidence<'_>) -> Vec<CountedTotal> {
    let mut totals: Vec<CountedTotal> = Vec::new();
    for entry in evidence.entries {
        let Event::Counted {
            total,
            label,
            source,
            value,
        } = &entry.event
        else {
            if matches!(entry.event, Event::Idle) {
                totals.clear();
            }
            continue;
        };
        let name = match label {
            Some(label) => format!("{total} ({label})"),
            None => total.clone(),
        };
        let position = totals.iter().position(|counted| counted.name == name);
        let position = position.unwrap_or_else(|| {
            totals.push(CountedTotal {
                name,
                ..CountedTotal::default()
            });
            totals.len() - 1
        });
        let side = match source {
            CountSource::Reported => &mut totals[position].reported,
            CountSource::Observed => &mut totals[position].observed,
        };
        *side = Some(*value);
    }
    totals
}

fn logs(evidence: Evidence<'_>) -> Vec<Log> {
    let entries = evidence.entries.iter();
    entries
        .filter_map(|entry| match &entry.event {
            Event::OutputTail {
                incarnation,
                lines,
                log,
            } => Some(Log {
                seq: entry.seq,
                process: incarnation.to_string(),
                path: log.clone(),
                lines: lines.clone(),
            }),
            _ => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, MANIFEST};

    #[test]
    fn draws_cited_and_first_messages_of_large_run() {
        let names = (0..=MAX_DRAWN_MESSAGES).map(|number| format!("M{number}"));
        let history = names.fold(HistoryBuilder::new(), |history, name| {
            history
                .accepted(&name)
                .sent(&name, &format!("copy-of-{name}"))
        });
        let entries = history.entries();
        let evidence = Evidence {
            manifest: &MANIFEST,
            entries: &entries,
        };
        let is_drawn_at = |record: &Record, position: usize| {
            let has_mark = record.marks.iter().any(|mark| mark.messages == [position]);
            (
                has_mark,
                record.spans.iter().any(|span| span.messages == [position]),
            )
        };
        let ledger = Ledger::new(evidence);
        let passed = Record::without_calls(evidence, &ledger);
        let failed = Record::with_calls(evidence, &ledger, &[entries.len() as u64]);
        for record in [&passed, &failed] {
            assert_eq!(record.drawn_messages, Some(MAX_DRAWN_MESSAGES));
            assert_eq!(is_drawn_at(record, 0), (true, true));
            assert_eq!(is_drawn_at(record, MAX_DRAWN_MESSAGES - 1), (true, true));
            assert_eq!(is_drawn_at(record, MAX_DRAWN_MESSAGES), (false, false));
        }
        assert_eq!(passed.messages[0].as_str(), "M0");
        assert_eq!(failed.messages[0], passed.messages[MAX_DRAWN_MESSAGES]);
        assert_eq!(passed.locations, failed.locations);
    }
}
