//! Reading `totals` and `terminal`: how figures are counted and what ends a job.

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, StageName};

use super::processes::read_consumed;
use super::subscribers::{Subscriber, keep_apart, subscribe};
use crate::error::problem::Defect;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::query::Query;
use crate::reader::table::Table;
use crate::reader::value::{list, named_things, number, text};
use crate::values::noun::Noun;
use crate::yaml::node::Node;
use crate::yaml::source::Span;

/// The names of totals that every system has.
pub mod built_in_totals {
    /// What lies in source queues: visible, in flight and delayed.
    pub const LEFT_IN_QUEUE: &str = "left in queue";
    /// What lies in dead-letter queues.
    pub const DEAD_LETTERS: &str = "dead letters";
    /// Writes that services played by the harness performed.
    pub const OUTSIDE_REQUESTS: &str = "outside requests";
    /// Requests that such services did not perform, because they had performed one with
    /// the same idempotency key.
    pub const OUTSIDE_REPETITIONS: &str = "outside repetitions";

    /// All of them.
    pub const ALL: &[&str] = &[
        LEFT_IN_QUEUE,
        DEAD_LETTERS,
        OUTSIDE_REQUESTS,
        OUTSIDE_REPETITIONS,
    ];
}

/// How one total is counted.
#[derive(Clone, Debug)]
pub struct Total {
    /// Counted by the harness from what it witnessed.
    pub witness: Option<Witness>,
    /// The system's own claim: a query that gives one number, or rows of label and number.
    pub claim: Option<Claim>,
    /// The labels that it is split by; none where it is one figure.
    pub labels: Vec<String>,
    /// What it is in every scenario, whenever all is quiet.
    pub always: Option<i64>,
}

/// Counted from the history.
#[derive(Clone, Debug)]
pub struct Witness {
    /// Each passage of one of these stages adds one.
    pub add: Vec<StageName>,
    /// Each passage of one of these takes one away.
    pub subtract: Vec<StageName>,
    /// Count different messages instead of passages.
    pub distinct: bool,
    /// Split by the value captured under this name.
    pub by: Option<String>,
}

impl Witness {
    /// What a passage of this stage adds to the figure.
    pub fn step(&self, stage: &StageName) -> i64 {
        i64::from(self.add.contains(stage)) - i64::from(self.subtract.contains(stage))
    }
}

/// A query against a PostgreSQL dependency.
#[derive(Clone, Debug)]
pub struct Claim {
    pub dependency: DependencyName,
    /// One row with one number; or rows of (text, number) for a total that is split.
    /// `$1` is the job id where the claim is about one message.
    pub query: String,
}

/// What ends a job for good.
#[derive(Clone, Debug)]
pub struct Terminal {
    /// Its passage makes the end durable.
    pub stage: StageName,
    /// Whose end it is, by its place among the manifest's subscribers; none: the job's, or that
    /// of the subscriber whose copy its process received.
    pub subscriber: Option<usize>,
    /// Whether the job's outside write must have been performed (exactly once).
    pub requires_write: bool,
    /// The routes at each of which it must have been performed: `POST /parcels`.
    pub writes: Vec<String>,
    /// What is read of each message that ended so.
    pub observed: Option<Observed>,
}

/// What the system itself says of a message that has its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    pub observation: String,
    /// What it reads; none: anything but nothing.
    pub reads: Option<String>,
}

impl Observed {
    /// Whether this is what it reads of a message that ended.
    pub fn is_met_by(&self, value: Option<&str>) -> bool {
        let value = value.map(str::trim).unwrap_or_default();
        match &self.reads {
            Some(reads) => value == reads,
            None => !value.is_empty(),
        }
    }
}

/// A stage that nothing passes before another: sent before marked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// Each passage of this stage with a message …
    pub stage: StageName,
    /// … needs an earlier passage of this one with it.
    pub after: StageName,
}

/// No figure of a rehearsal comes near it.
const LARGEST: u64 = 1_000_000_000;

pub(crate) fn read_totals<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<String, Total>> {
    let entries = named_things(cx, node, "`totals`", Noun::Total, built_in_totals::ALL)?;
    let totals: Vec<_> = entries
        .into_iter()
        .map(|(name, node)| Some((name.to_owned(), read_total(cx, name, node)?)))
        .collect();
    totals.into_iter().collect()
}

keys! {
    TotalKeys: "total", "How one figure is counted";

    /// Counted by the harness from what it saw. See `witness`.
    OBSERVED("observed") {
        shape: Table(WitnessKeys::ALL),
        default: Described("none"),
        example: "{ add: [packed], distinct: true }",
    }
    /// The system's own figure. See `claim`.
    REPORTED("reported") { shape: Table(ClaimKeys::ALL), default: Described("none") }
    /// Every label by which the total is split; steps name no other, and a figure under another
    /// makes the verdict an error.
    LABELS("labels") {
        shape: List(&Text),
        default: Described("required with `by` in `witness`"),
        example: "[too many tries]",
    }
    /// The figure that it is in every scenario whenever all is quiet: another one breaks a rule,
    /// whatever the scenario asks. For promises that a query can tell: "results without a job" is
    /// always 0.
    ALWAYS("always") { shape: Integer, default: Described("any"), example: "0" }
}

fn read_total<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Total> {
    let table = Table::read(cx, node, TotalKeys::ALL, format!("total `{name}`"))?;
    let witness = match table.get(TotalKeys::OBSERVED) {
        None => Some(None),
        Some(node) => read_witness(cx, node, table.what(TotalKeys::OBSERVED)).map(Some),
    };
    let claim = match table.get(TotalKeys::REPORTED) {
        None => Some(None),
        Some(node) => Table::read(cx, node, ClaimKeys::ALL, table.what(TotalKeys::REPORTED))
            .and_then(|table| read_claim(cx, &table, (0, 2)))
            .map(Some),
    };
    if table
        .get(TotalKeys::OBSERVED)
        .or(table.get(TotalKeys::REPORTED))
        .is_none()
    {
        let keys = vec![TotalKeys::OBSERVED, TotalKeys::REPORTED];
        cx.report(
            table.anchor,
            Defect::MissingOneOf {
                keys,
                table: table.title.clone(),
            },
        );
        return None;
    }
    let (witness, claim) = (witness?, claim?);
    let labels = read_labels(cx, &table, witness.as_ref())?;
    let always = match table.get(TotalKeys::ALWAYS) {
        None => None,
        Some(node) => {
            let figure = number(cx, node, table.what(TotalKeys::ALWAYS), (0, LARGEST))?;
            Some(i64::try_from(figure).ok()?)
        }
    };
    Some(Total {
        witness,
        claim,
        labels,
        always,
    })
}

/// What a split total is split by. A label that nobody has would compare as 0, whatever
/// was meant.
fn read_labels<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    witness: Option<&Witness>,
) -> Option<Vec<String>> {
    let by = witness.map(|witness| witness.by.is_some());
    let node = match (table.get(TotalKeys::LABELS), by) {
        (None, Some(true)) => table.need(cx, TotalKeys::LABELS)?,
        (None, _) => return Some(Vec::new()),
        (Some(node), Some(false)) => {
            cx.report(
                node.span,
                Defect::KeyDoesNotFit {
                    key: TotalKeys::LABELS,
                    table: table.title.clone(),
                    belongs: "a total whose witness has `by`, or that has a claim alone",
                },
            );
            return None;
        }
        (Some(node), _) => node,
    };
    let what = table.what(TotalKeys::LABELS);
    let labels: Option<Vec<String>> = list(cx, node, &what)?
        .iter()
        .map(|item| text(cx, item, &what).map(str::to_owned))
        .collect();
    let labels = labels?;
    if labels.is_empty() {
        cx.report(node.span, Defect::Empty { what });
        return None;
    }
    Some(labels)
}

keys! {
    WitnessKeys: "witness", "Counted from what was seen";

    /// Each passage of one of these stages adds one.
    ADD("add") { shape: List(&Text), default: Required, example: "[packed]" }
    /// Each passage of one of these takes one away.
    SUBTRACT("subtract") { shape: List(&Text), default: Described("none"), example: "[unpacked]" }
    /// Count different messages, not passages. A passage that is nobody's does not count.
    DISTINCT("distinct") { shape: Flag, default: Literal("false"), example: "true" }
    /// Split by a value that each of the stages captures.
    BY("by") { shape: Text, default: Described("not split"), example: "label" }
}

fn read_witness<'n>(cx: &mut Context<'n>, node: &'n Node, title: String) -> Option<Witness> {
    let table = Table::read(cx, node, WitnessKeys::ALL, title)?;
    let what = table.what(WitnessKeys::ADD);
    let add = table.need(cx, WitnessKeys::ADD).and_then(|node| {
        let stages = read_stage_names(cx, node, &what)?;
        if stages.is_empty() {
            cx.report(node.span, Defect::Empty { what: what.clone() });
            return None;
        }
        Some(stages)
    });
    let subtract = match table.get(WitnessKeys::SUBTRACT) {
        None => Some(Vec::new()),
        Some(node) => read_stage_names(cx, node, &table.what(WitnessKeys::SUBTRACT)),
    };
    let distinct = table.flag(cx, WitnessKeys::DISTINCT);
    let by = table.text(cx, WitnessKeys::BY);
    let (add, subtract) = (add?, subtract?);
    let by = by?.map(|(by, span)| {
        for stage in add.iter().chain(&subtract) {
            check_captured(cx, span, stage, by);
        }
        by.to_owned()
    });
    let names = |stages: Vec<NamedStage<'n>>| stages.into_iter().map(|stage| stage.name).collect();
    Some(Witness {
        add: names(add),
        subtract: names(subtract),
        distinct: distinct?,
        by,
    })
}

/// A stage that is there, with what it captures.
struct NamedStage<'n> {
    name: StageName,
    captured: Vec<&'n str>,
}

fn read_stage_names<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    what: &str,
) -> Option<Vec<NamedStage<'n>>> {
    let stages: Vec<_> = list(cx, node, what)?
        .iter()
        .map(|item| {
            let name = text(cx, item, what)?;
            let captured = cx.stage(item.span, name)?;
            Some(NamedStage {
                name: name.into(),
                captured,
            })
        })
        .collect();
    stages.into_iter().collect()
}

fn check_captured(cx: &mut Context<'_>, span: Span, stage: &NamedStage<'_>, by: &str) {
    if !stage.captured.contains(&by) {
        cx.report(
            span,
            Defect::NotCaptured {
                stage: stage.name.to_string(),
                name: by.to_owned(),
                captured: stage.captured.iter().map(|&name| name.to_owned()).collect(),
            },
        );
    }
}

/// The name of a stage that is there.
pub(crate) fn read_stage_name<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    what: &str,
) -> Option<StageName> {
    let name = text(cx, node, what)?;
    cx.stage(node.span, name)?;
    Some(name.into())
}

keys! {
    OrderKeys: "order", "A stage that needs another one before it";

    /// The later stage.
    STAGE("stage") { shape: Text, default: Required, example: "marked" }
    /// The one that must come before it.
    AFTER("after") { shape: Text, default: Required, example: "accepted" }
}

pub(crate) fn read_order<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Vec<Order>> {
    let orders: Vec<_> = list(cx, node, "`order`")?
        .iter()
        .map(|item| {
            let table = Table::read(cx, item, OrderKeys::ALL, "`order`")?;
            let stage = table
                .need(cx, OrderKeys::STAGE)
                .and_then(|node| read_stage_name(cx, node, "`stage`"));
            let after = table
                .need(cx, OrderKeys::AFTER)
                .and_then(|node| read_stage_name(cx, node, "`after`"));
            Some(Order {
                stage: stage?,
                after: after?,
            })
        })
        .collect();
    orders.into_iter().collect()
}

pub(crate) fn read_resting<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Vec<StageName>> {
    let stages = read_stage_names(cx, node, "`resting`")?;
    Some(stages.into_iter().map(|stage| stage.name).collect())
}

keys! {
    ClaimKeys: "claim", "The system's own figure";

    /// A database.
    DEPENDENCY("dependency") { shape: Text, default: Required, example: "database" }
    /// One number; or rows of a text and a number for a total that is split.
    QUERY("query") { shape: Text, default: Required, example: "select count(*) from parcels" }
}

/// The keys `dependency` and `query`. The query is given so many values and has so many
/// columns at most.
pub(crate) fn read_claim<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    shape: (usize, usize),
) -> Option<Claim> {
    let dependency = table
        .need_text(cx, ClaimKeys::DEPENDENCY)
        .and_then(|(name, span)| {
            cx.dependency_speaking(
                span,
                name,
                crate::protocol::postgres::POSTGRES,
                &table.title,
            )?;
            Some(name.into())
        });
    let written = table.need_text(cx, ClaimKeys::QUERY);
    let (dependency, written): (DependencyName, _) = (dependency?, written?);
    let query = Query::new((&table.title, dependency.clone()), written, shape);
    query.check(cx);
    cx.queries.push(query);
    Some(Claim {
        dependency,
        query: written.0.to_owned(),
    })
}

/// The keys `observation` and `reads`.
#[expect(
    clippy::option_option,
    reason = "like every reader: none after a mistake, and then none if the keys are missing"
)]
fn read_observed<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Option<Observed>> {
    let reads = table.text(cx, TerminalKeys::EXPECTED)?;
    let Some((name, span)) = table.text(cx, TerminalKeys::OBSERVATION)? else {
        if let Some((_, span)) = reads {
            cx.report(
                span,
                Defect::KeyDoesNotFit {
                    key: TerminalKeys::EXPECTED,
                    table: table.title.clone(),
                    belongs: "an end with `observation`",
                },
            );
            return None;
        }
        return Some(None);
    };
    let known = cx.names.observations.clone();
    cx.one_of(span, Noun::Observation, name, &known)?;
    Some(Some(Observed {
        observation: name.to_owned(),
        reads: reads.map(|(reads, _)| reads.to_owned()),
    }))
}

/// Routes that take writes, each as `METHOD /path`.
fn read_writes<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Vec<String>> {
    let dependencies = cx.names.dependencies.values();
    let known: Vec<&str> = dependencies.flat_map(|it| it.writes.clone()).collect();
    let routes: Vec<Option<String>> = list(cx, node, "`writes`")?
        .iter()
        .map(|item| {
            let route = text(cx, item, "a route of `writes`")?;
            cx.one_of(item.span, Noun::WriteRoute, route, &known)?;
            let (method, path) = route.trim().split_once(char::is_whitespace)?;
            Some(format!("{} {}", method.to_ascii_uppercase(), path.trim()))
        })
        .collect();
    routes.into_iter().collect()
}

pub(crate) fn read_terminal<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<(IndexMap<String, Terminal>, Vec<Subscriber>)> {
    let entries = named_things(cx, node, "`terminal`", Noun::End, &[])?;
    if entries.is_empty() {
        cx.report(
            node.anchor(),
            Defect::Empty {
                what: "`terminal`".to_owned(),
            },
        );
        return None;
    }
    let (mut ends, mut subscribers) = (IndexMap::new(), Vec::new());
    let count = entries.len();
    for (name, node) in entries {
        let end = read_end(cx, name, node, &mut subscribers);
        if let Some(end) = end.and_then(|end| keep_apart(cx, node.anchor(), &ends, end)) {
            ends.insert(name.to_owned(), end);
        }
    }
    if ends.len() < count {
        return None;
    }
    if let [only] = &subscribers[..] {
        let name = only.name.clone();
        cx.report(node.anchor(), Defect::OnlySubscriber { name });
        return None;
    }
    Some((ends, subscribers))
}

keys! {
    TerminalKeys: "terminal", "What ends a job for good";

    /// Its passage makes the end durable; it is passed after its call, or announced.
    STAGE("stage") { shape: Text, default: Required, example: "packed" }
    /// Whether the job's outside write must have been performed, exactly once. Some route must be a
    /// write; of several any will do.
    REQUIRES_WRITE("requires_write") { shape: Flag, default: Literal("false"), example: "true" }
    /// Routes, as `on` names them, at each of which the job's write must have been performed,
    /// exactly once.
    WRITES("writes") {
        shape: List(&Text),
        default: Described("none"),
        example: "[POST /charges, POST /mails]",
    }
    /// An observation that is made of each message that ended so, once all is quiet: the end must
    /// show there. It says of which message a row is, which a claim that counts rows does not.
    OBSERVATION("observation") {
        shape: Text,
        default: Described("not asked"),
        example: "state on record",
    }
    /// What the observation reads then.
    EXPECTED("expected") { shape: Text, default: Described("anything but nothing"), example: "packed" }
    /// The queue of the subscriber whose end it is, where a job is given to several; or a list that
    /// begins with it, of queues whose copies are that subscriber's. Ends that name the same queue
    /// first are of one subscriber.
    SUBSCRIBER("subscriber") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("the job's, or of the subscriber whose copy its process has"),
        example: "broker/audit",
    }
    /// With `of`: whether a job that another subscriber got is lost if this one never gets it.
    EVERY_JOB("every_job") { shape: Flag, default: Literal("true"), example: "false" }
}

fn read_end<'n>(
    cx: &mut Context<'n>,
    name: &str,
    node: &'n Node,
    subscribers: &mut Vec<Subscriber>,
) -> Option<Terminal> {
    let table = Table::read(cx, node, TerminalKeys::ALL, format!("end `{name}`"))?;
    let stage = table
        .need_text(cx, TerminalKeys::STAGE)
        .and_then(|(stage, span)| {
            cx.stage(span, stage)?;
            if cx.names.passed_before.contains(&stage) {
                let stage = stage.to_owned();
                cx.report(span, Defect::EndBefore { stage });
                return None;
            }
            Some(StageName::new(stage))
        });
    let requires_write = table.flag(cx, TerminalKeys::REQUIRES_WRITE);
    if let (Some(true), Some(node)) = (requires_write, table.get(TerminalKeys::REQUIRES_WRITE))
        && !cx
            .names
            .dependencies
            .values()
            .any(|dependency| !dependency.writes.is_empty())
    {
        cx.report(node.anchor(), Defect::NoWriteRoute);
    }
    let writes = table.optional(cx, TerminalKeys::WRITES, read_writes);
    let observed = read_observed(cx, &table);
    let subscriber = if let Some(node) = table.get(TerminalKeys::SUBSCRIBER) {
        let queues = read_consumed(cx, node, &table.what(TerminalKeys::SUBSCRIBER));
        let said = queues.zip(table.flag(cx, TerminalKeys::EVERY_JOB))?;
        Some(subscribe(cx, node.anchor(), subscribers, said)?)
    } else {
        table.refuse(cx, &[TerminalKeys::EVERY_JOB], "an end with `of`");
        None
    };
    Some(Terminal {
        stage: stage?,
        subscriber,
        requires_write: requires_write?,
        writes: writes?,
        observed: observed?,
    })
}
