//! Measures checker throughput on four kinds of history: `cargo bench --bench checker`.
//!
//! Each kind runs at two sizes. The two rates should be similar, because checking takes linear
//! time.

#![expect(
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a benchmark prints its results and may panic"
)]

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use rehearsal_checker::history::{Attribution, Blob, Entry, Event, SCHEMA, Text};
use rehearsal_checker::judge::{Evidence, judge};
use rehearsal_core::ids::{Author, CallId, ConnectionId, Incarnation, MessageName, StageName};
use rehearsal_manifest::Manifest;

/// The same allocator as `rehearse`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let manifest = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let manifest = Manifest::load(&manifest.join("../fixtures/judge/rehearsal.yaml")).unwrap();
    println!("entries checked per second");
    let kinds = [
        ("typical", Kind::Ordinary),
        ("many calls", Kind::ManyCalls),
        ("exhausted", Kind::AtTheLimit),
        ("all in flight", Kind::InOneHand),
    ];
    for (label, kind) in kinds {
        for wanted in [100_000, 1_000_000] {
            let entries = history(wanted, kind);
            let begun = Instant::now();
            let judgement = judge(Evidence {
                manifest: &manifest,
                entries: &entries,
            });
            let seconds = begun.elapsed().as_secs_f64();
            assert!(judgement.violations.is_empty());
            #[expect(clippy::cast_precision_loss, reason = "the rate is only displayed")]
            let rate = entries.len() as f64 / seconds;
            println!("{label:>15}  {:>9} entries  {rate:>10.0}", entries.len());
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Ordinary,
    /// About 50 calls per message, like the reference system. The other kinds have four to seven.
    ManyCalls,
    AtTheLimit,
    /// No message is deleted, as with a consumer that prefetches without a limit.
    InOneHand,
}

/// Builds a history in which messages are processed one at a time.
struct Told {
    entries: Vec<Entry>,
    calls: u64,
    /// The receipt handle of the latest delivery.
    receipt: Text,
}

fn history(wanted: usize, kind: Kind) -> Vec<Entry> {
    let at_the_limit = kind == Kind::AtTheLimit;
    let mut told = Told {
        entries: Vec::with_capacity(wanted + 64),
        calls: 0,
        receipt: Text::default(),
    };
    told.append(Event::Began {
        schema: SCHEMA,
        system: String::new(),
        run: "run".into(),
        scenario: "a bench".into(),
        place: "bench.feature:1".into(),
        seed: 1,
        versions: BTreeMap::new(),
    });
    let mut messages = Vec::new();
    while told.entries.len() < wanted {
        let message = MessageName::new(format!("M{}", messages.len()));
        told.one(&message, kind);
        messages.push(message);
    }
    told.append(Event::Quiet);
    for message in messages.into_iter().filter(|_| at_the_limit) {
        told.append(Event::Exhausted {
            message,
            limit: 2,
            counted: Some(2),
            content: Some(Blob::of(b"content").into()),
            last_stage: Some("weighing".to_owned()),
        });
    }
    told.entries
}

impl Told {
    fn append(&mut self, event: Event) {
        let seq = self.entries.len() as u64 + 1;
        self.entries.push(Entry {
            seq,
            at_us: seq,
            event,
        });
    }

    fn one(&mut self, message: &MessageName, kind: Kind) {
        let at_the_limit = kind == Kind::AtTheLimit;
        let (job, copy) = (format!("job-of-{message}"), format!("message-of-{message}"));
        self.append(Event::Declared {
            message: message.clone(),
            kind: "plain".to_owned(),
            kills: None,
            content: Blob::of(b"content").into(),
        });
        let of = || message.clone();
        self.append(Event::Submitting {
            message: of(),
            probe: false,
        });
        self.append(Event::Accepted {
            message: of(),
            job: job.as_str().into(),
        });
        let call = self.call("queue");
        self.append(Event::Sent {
            call,
            queue: "orders".into(),
            message_id: copy.as_str().into(),
            message: Some(of()),
            ids: Vec::new(),
        });
        for _ in 0..if at_the_limit { 2 } else { 1 } {
            self.delivered(message, &copy);
            self.call("database");
            self.passed("tried", message, BTreeMap::new());
        }
        for _ in 0..if kind == Kind::ManyCalls { 45 } else { 0 } {
            self.call("database");
        }
        if at_the_limit {
            self.delivered(message, &copy);
            let label = BTreeMap::from([("label".to_owned(), "worn out".to_owned())]);
            self.passed("put-aside", message, label);
        } else {
            self.append(Event::Performed {
                dependency: "carrier".into(),
                request: "POST /parcels".into(),
                write: true,
                repeated: false,
                message: Some(of()),
                job: Some(job.into()),
                others: Vec::new().into(),
                group: None,
                bare: false,
                status: 202,
                route: None,
            });
            self.passed("shipped", message, BTreeMap::new());
        }
        if kind == Kind::InOneHand {
            return;
        }
        let call = self.call("queue");
        let receipt = std::mem::take(&mut self.receipt);
        self.append(Event::Deleted {
            call,
            author: packer(),
            receipt,
            message_id: Some(copy.into()),
            message: Some(of()),
            kept: None,
        });
    }

    fn delivered(&mut self, message: &MessageName, copy: &str) {
        let call = self.call("queue");
        self.receipt = format!("{copy}-{}", self.calls).into();
        self.append(Event::Delivered {
            via: (ConnectionId(1), "queue".into()),
            call,
            author: packer(),
            queue: "orders".into(),
            message_id: copy.into(),
            receipt: self.receipt.as_str().into(),
            message: Some(message.clone()),
            deliverable: true,
            body: None,
        });
    }

    fn passed(&mut self, stage: &str, message: &MessageName, captured: BTreeMap<String, String>) {
        let Author::Process(incarnation) = packer() else {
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
            author: packer(),
            dependency: dependency.into(),
            summary: "a call".into(),
            messages: Vec::new().into(),
            attribution: Attribution::None,
            content: None,
            shape: None,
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

fn packer() -> Author {
    Author::Process(Incarnation {
        role: "packer".into(),
        instance: 1,
        start: 1,
    })
}
