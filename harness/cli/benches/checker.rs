//! Measures checker throughput on four kinds of history: `cargo bench --bench checker`.
//!
//! Each kind of history is checked at two sizes. The rate should be similar for both sizes, because
//! checking takes linear time.

#![expect(
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a benchmark prints its results and may panic"
)]

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use rehearsal_checker::check::{Evidence, check_history};
use rehearsal_checker::history::{Attribution, Blob, Entry, Event, SCHEMA, Text};
use rehearsal_core::ids::{CallId, Caller, ConnectionId, Incarnation, MessageName, StageName};
use rehearsal_manifest::Manifest;

/// Use the same allocator as the `rehearse` binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let manifest = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let manifest = Manifest::load(&manifest.join("../fixtures/judge/rehearsal.yaml")).unwrap();
    println!("entries checked per second");
    let kinds = [
        ("typical", Kind::Typical),
        ("many calls", Kind::ManyCalls),
        ("exhausted", Kind::Exhausted),
        ("all in flight", Kind::AllInFlight),
    ];
    for (label, kind) in kinds {
        for min_entries in [100_000, 1_000_000] {
            let entries = history(min_entries, kind);
            let start = Instant::now();
            let result = check_history(Evidence {
                manifest: &manifest,
                entries: &entries,
            });
            let seconds = start.elapsed().as_secs_f64();
            assert!(result.violations.is_empty());
            #[expect(clippy::cast_precision_loss, reason = "the rate is only displayed")]
            let rate = entries.len() as f64 / seconds;
            println!("{label:>15}  {:>9} entries  {rate:>10.0}", entries.len());
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Typical,
    /// A history with about 50 calls per message, as in the reference system. The other kinds of
    /// history have four to seven calls per message.
    ManyCalls,
    Exhausted,
    /// A history in which no message is ever deleted. This resembles a consumer that prefetches an
    /// unlimited number of messages.
    AllInFlight,
}

/// Builds a history in which messages are processed one at a time.
struct HistoryBuilder {
    entries: Vec<Entry>,
    calls: u64,
    /// The receipt handle of the latest delivery.
    receipt: Text,
}

fn history(min_entries: usize, kind: Kind) -> Vec<Entry> {
    let is_exhausted = kind == Kind::Exhausted;
    let mut builder = HistoryBuilder {
        entries: Vec::with_capacity(min_entries + 64),
        calls: 0,
        receipt: Text::default(),
    };
    builder.append(Event::Began {
        schema: SCHEMA,
        system: String::new(),
        run: "run".into(),
        scenario: "a bench".into(),
        location: "bench.feature:1".into(),
        seed: 1,
        versions: BTreeMap::new(),
    });
    let mut messages = Vec::new();
    while builder.entries.len() < min_entries {
        let message = MessageName::new(format!("M{}", messages.len()));
        builder.add_message(&message, kind);
        messages.push(message);
    }
    builder.append(Event::Idle);
    for message in messages.into_iter().filter(|_| is_exhausted) {
        builder.append(Event::Exhausted {
            message,
            limit: 2,
            counted: Some(2),
            content: Some(Blob::new(b"content").into()),
            last_stage: Some("weighing".to_owned()),
        });
    }
    builder.entries
}

impl HistoryBuilder {
    fn append(&mut self, event: Event) {
        let seq = self.entries.len() as u64 + 1;
        self.entries.push(Entry {
            seq,
            at_us: seq,
            event,
        });
    }

    fn add_message(&mut self, message: &MessageName, kind: Kind) {
        let is_exhausted = kind == Kind::Exhausted;
        let job = format!("job-of-{message}");
        let queue_id = format!("message-of-{message}");
        self.append(Event::Declared {
            message: message.clone(),
            kind: "plain".to_owned(),
            kills: None,
            content: Blob::new(b"content").into(),
        });
        let name = || message.clone();
        self.append(Event::Submitting {
            message: name(),
            probe: false,
        });
        self.append(Event::Accepted {
            message: name(),
            job: job.as_str().into(),
        });
        let call = self.call("queue");
        self.append(Event::Sent {
            call,
            queue: "orders".into(),
            message_id: queue_id.as_str().into(),
            message: Some(name()),
            ids: Vec::new(),
        });
        for _ in 0..if is_exhausted { 2 } else { 1 } {
            self.deliver(message, &queue_id);
            self.call("database");
            self.reach_stage("tried", message, BTreeMap::new());
        }
        for _ in 0..if kind == Kind::ManyCalls { 45 } else { 0 } {
            self.call("database");
        }
        if is_exhausted {
            self.deliver(message, &queue_id);
            let label = BTreeMap::from([("label".to_owned(), "worn out".to_owned())]);
            self.reach_stage("put-aside", message, label);
        } else {
            self.append(Event::Performed {
                dependency: "carrier".into(),
                request: "POST /parcels".into(),
                write: true,
                repeated: false,
                message: Some(name()),
                job: Some(job.into()),
                others: Vec::new().into(),
                group: None,
                bare: false,
                digest: None,
                status: 202,
                route: None,
            });
            self.reach_stage("shipped", message, BTreeMap::new());
        }
        if kind == Kind::AllInFlight {
            return;
        }
        let call = self.call("queue");
        let receipt = std::mem::take(&mut self.receipt);
        self.append(Event::Deleted {
            call,
            caller: packer(),
            receipt,
            message_id: Some(queue_id.into()),
            message: Some(name()),
            kept: None,
        });
    }

    fn deliver(&mut self, message: &MessageName, queue_id: &str) {
        let call = self.call("queue");
        self.receipt = format!("{queue_id}-{}", self.calls).into();
        self.append(Event::Delivered {
            via: (ConnectionId(1), "queue".into()),
            call,
            caller: packer(),
            queue: "orders".into(),
            message_id: queue_id.into(),
            receipt: self.receipt.as_str().into(),
            message: Some(message.clone()),
            deliverable: true,
            body: None,
        });
    }

    fn reach_stage(
        &mut self,
        stage: &str,
        message: &MessageName,
        captured: BTreeMap<String, String>,
    ) {
        let Caller::Process(incarnation) = packer() else {
            return;
        };
        self.append(Event::Stage {
            stage: StageName::from(stage),
            incarnation,
            call: CallId(self.calls),
            message: Some(message.clone()),
            captured: captured.into(),
            repeats: false,
        });
    }

    fn call(&mut self, dependency: &str) -> CallId {
        self.calls += 1;
        let call = CallId(self.calls);
        self.append(Event::Called {
            kind: None,
            actions: Vec::new().into(),
            receipts: Vec::new().into(),
            call,
            connection: ConnectionId(1),
            caller: packer(),
            dependency: dependency.into(),
            summary: "a call".into(),
            messages: Vec::new().into(),
            attribution: Attribution::None,
            content: None,
            normalized: None,
        });
        self.append(Event::Replied {
            transaction: None,
            status: None,
            wrote: false,
            call,
            summary: "200".into(),
            deliverable: true,
            ok: true,
            content: None,
        });
        call
    }
}

fn packer() -> Caller {
    Caller::Process(Incarnation {
        role: "packer".into(),
        instance: 1,
        start: 1,
    })
}
