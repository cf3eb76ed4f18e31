//! Reads `totals`, `terminal`, `order` and `parked`.

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, StageName};

use super::processes::read_consumed;
use super::subscribers::{Subscriber, check_stage_not_shared, subscribe};
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::query::Query;
use crate::reader::table::Table;
use crate::reader::value::{child_path, item_path, list, named_entries, number, read_each, text};
use crate::values::noun::Noun;
use crate::yaml::node::Node;
use crate::yaml::source::Span;

/// The names of totals that every system has.
pub mod built_in_totals {
    /// The number of messages that are visible, in flight or delayed, in queues other than
    /// dead-letter queues and output queues.
    pub const LEFT_IN_QUEUE: &str = "left in queue";
    /// The number of messages in dead-letter queues.
    pub const DEAD_LETTERS: &str = "dead letters";
    /// The number of external writes that stubs performed.
    pub const EXTERNAL_REQUESTS: &str = "external requests";
    /// The number of external writes that stubs skipped because the idempotency key had been used
    /// before.
    pub const EXTERNAL_REPETITIONS: &str = "external repeats";

    pub const ALL: &[&str] = &[
        LEFT_IN_QUEUE,
        DEAD_LETTERS,
        EXTERNAL_REQUESTS,
        EXTERNAL_REPETITIONS,
    ];
}

/// The definition of a total.
#[derive(Clone, Debug)]
pub struct Total {
    /// How to count the total from observed stages.
    pub observed: Option<StageCount>,
    /// The query that returns the system's own count.
    pub reported: Option<SqlQuery>,
    /// The allowed labels, if the total is split into one count per label. Empty if the total is a
    /// single number.
    pub labels: Vec<String>,
    /// The value that the total must have whenever the system is idle.
    pub always: Option<i64>,
}

/// Defines a total by counting how often certain stages are reached during a rehearsal.
#[derive(Clone, Debug)]
pub struct StageCount {
    /// The stages that add one to the count each time they are reached.
    pub add: Vec<StageName>,
    /// The stages that subtract one from the count each time they are reached.
    pub subtract: Vec<StageName>,
    /// Whether to count each message at most once.
    pub distinct: bool,
    /// The name of a capture, such as `label`. If set, each captured value gets its own count.
    pub by: Option<String>,
}

impl StageCount {
    /// Returns how much the count changes when `stage` is reached.
    pub fn delta(&self, stage: &StageName) -> i64 {
        i64::from(self.add.contains(stage)) - i64::from(self.subtract.contains(stage))
    }
}

/// A query against a PostgreSQL dependency.
#[derive(Clone, Debug)]
pub struct SqlQuery {
    pub dependency: DependencyName,
    /// The SQL text. For a total with labels, the query returns one `(label, count)` row per label.
    /// A query about one message takes the job ID as `$1`.
    pub query: String,
}

/// A terminal state of a job.
#[derive(Clone, Debug)]
pub struct Terminal {
    /// The stage at which the system has stored this state durably.
    pub stage: StageName,
    /// The subscriber that this state belongs to, as an index into `Manifest::subscribers`.
    ///
    /// If unset, the queue that delivered the job determines the subscriber. If no subscriber lists
    /// that queue, the state applies to the whole job.
    pub subscriber: Option<usize>,
    /// Whether a job in this state must have made exactly one external write.
    pub requires_write: bool,
    /// The routes that the job must have written to, such as `POST /parcels`.
    pub writes: Vec<String>,
    /// The check to run for each message that reaches this state.
    pub expectation: Option<Expectation>,
}

/// An observation and the value that it must return for a finished message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expectation {
    pub observation: String,
    /// The expected value. If unset, any non-empty value is accepted.
    pub expected: Option<String>,
}

impl Expectation {
    /// Returns whether an observed value meets the expectation.
    pub fn is_met_by(&self, value: Option<&str>) -> bool {
        let value = value.map_or_default(str::trim);
        match &self.expected {
            Some(expected) => value == expected,
            None => !value.is_empty(),
        }
    }
}

/// An ordering constraint between two stages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// The later stage.
    pub stage: StageName,
    /// The stage that the same message must reach first.
    pub after: StageName,
}

/// The maximum value of the `always` key. It is far above any realistic total.
const MAX_TOTAL: u64 = 1_000_000_000;

pub(crate) fn read_totals<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<String, Total>> {
    let entries = named_entries(cx, node, "`totals`", Noun::Total, built_in_totals::ALL)?;
    read_each(entries, |(name, node)| {
        Some((name.to_owned(), read_total(cx, name, node)?))
    })
}

keys! {
    TotalKeys: "total", "Totals";

    /// Counts the total from the stages that rehearse observes. See `observed`.
    OBSERVED("observed") {
        shape: Table(ObservedKeys::ALL),
        default: Described("none"),
        example: "{ add: [packed], distinct: true }",
    }
    /// Reads the total from your system's database. If `observed` is also set, the two must match.
    /// See `query`.
    REPORTED("reported") { shape: Table(QueryKeys::ALL), default: Described("none") }
    /// The labels of a total that has one count per label. Steps can only use these labels. If any
    /// other label is counted, the verdict is `error`.
    LABELS("labels") {
        shape: List(&Text),
        default: Described("required if `observed` has `by`"),
        example: "[too many tries]",
    }
    /// The value that the total must have whenever the system is idle, in every scenario. Use this
    /// for invariants. For example, "results without a job" must always be 0.
    ALWAYS("always") { shape: Integer, default: Described("not checked"), example: "0" }
}

fn read_total<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Total> {
    let table = Table::read(cx, node, TotalKeys::ALL, child_path("`totals`", name))?;
    let observed = table.if_set(cx, TotalKeys::OBSERVED, read_stage_count);
    let reported = table.if_set(cx, TotalKeys::REPORTED, |cx, node, path| {
        Table::read(cx, node, QueryKeys::ALL, path)
            .and_then(|table| read_query(cx, &table, QueryLimits::GROUPED))
    });
    if table
        .get(TotalKeys::OBSERVED)
        .or(table.get(TotalKeys::REPORTED))
        .is_none()
    {
        let keys = vec![TotalKeys::OBSERVED, TotalKeys::REPORTED];
        let kind = ManifestErrorKind::MissingOneOf {
            keys,
            table: table.title.clone(),
        };
        return cx.fail(table.anchor, kind);
    }
    let observed = observed?;
    let reported = reported?;
    let labels = read_labels(cx, &table, observed.as_ref())?;
    let always = match table.get(TotalKeys::ALWAYS) {
        None => None,
        Some(node) => {
            let value = number(cx, node, table.key_path(TotalKeys::ALWAYS), (0, MAX_TOTAL))?;
            Some(i64::try_from(value).ok()?)
        }
    };
    Some(Total {
        observed,
        reported,
        labels,
        always,
    })
}

/// Reads `labels`. Labels must be declared so that a misspelled label in a scenario step can be
/// rejected. Otherwise, the step would silently get a count of 0.
fn read_labels<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    observed: Option<&StageCount>,
) -> Option<Vec<String>> {
    let by = observed.map(|observed| observed.by.is_some());
    let node = match (table.get(TotalKeys::LABELS), by) {
        (None, Some(true)) => table.require(cx, TotalKeys::LABELS)?,
        (None, _) => return Some(Vec::new()),
        (Some(node), Some(false)) => {
            let kind = ManifestErrorKind::KeyNotAllowed {
                key: TotalKeys::LABELS,
                table: table.title.clone(),
                applies_to: "a total with `observed.by`, or with only `reported`",
            };
            return cx.fail(node.span, kind);
        }
        (Some(node), _) => node,
    };
    let key_path = table.key_path(TotalKeys::LABELS);
    let labels: Option<Vec<String>> = list(cx, node, &key_path)?
        .iter()
        .map(|item| text(cx, item, &key_path).map(str::to_owned))
        .collect();
    let labels = labels?;
    if labels.is_empty() {
        return cx.fail_empty(node.span, &key_path);
    }
    Some(labels)
}

keys! {
    ObservedKeys: "observed", "Observed counts";

    /// Stages that add one to the total each time they are reached.
    ADD("add") { shape: List(&Text), default: Required, example: "[packed]" }
    /// Stages that subtract one from the total each time they are reached.
    SUBTRACT("subtract") { shape: List(&Text), default: Described("none"), example: "[unpacked]" }
    /// Counts each message at most once. Stages that are reached without a message are then
    /// ignored.
    DISTINCT("distinct") { shape: Flag, default: Literal("false"), example: "true" }
    /// Keeps a separate count for each value of this capture. Every listed stage must capture it.
    BY("by") { shape: Text, default: Described("not split"), example: "label" }
}

fn read_stage_count<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<StageCount> {
    let table = Table::read(cx, node, ObservedKeys::ALL, title)?;
    let key_path = table.key_path(ObservedKeys::ADD);
    let add = table.require(cx, ObservedKeys::ADD).and_then(|node| {
        let stages = read_stage_names(cx, node, &key_path)?;
        if stages.is_empty() {
            return cx.fail_empty(node.span, &key_path);
        }
        Some(stages)
    });
    let subtract = table.or_default(cx, ObservedKeys::SUBTRACT, read_stage_names);
    let distinct = table.flag(cx, ObservedKeys::DISTINCT);
    let by = table.text(cx, ObservedKeys::BY);
    let add = add?;
    let subtract = subtract?;
    let by = by?.map(|(by, span)| {
        for stage in add.iter().chain(&subtract) {
            check_captured(cx, span, stage, by);
        }
        by.to_owned()
    });
    let names = |stages: Vec<NamedStage<'n>>| stages.into_iter().map(|stage| stage.name).collect();
    Some(StageCount {
        add: names(add),
        subtract: names(subtract),
        distinct: distinct?,
        by,
    })
}

/// A declared stage and the names of the values that it captures.
struct NamedStage<'n> {
    name: StageName,
    captured: Vec<&'n str>,
}

fn read_stage_names<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    key_path: &str,
) -> Option<Vec<NamedStage<'n>>> {
    read_each(list(cx, node, key_path)?, |item| {
        let name = text(cx, item, key_path)?;
        let captured = cx.stage(item.span, name)?;
        Some(NamedStage {
            name: name.into(),
            captured,
        })
    })
}

fn check_captured(cx: &mut Context<'_>, span: Span, stage: &NamedStage<'_>, by: &str) {
    if !stage.captured.contains(&by) {
        cx.report(
            span,
            ManifestErrorKind::NotCaptured {
                stage: stage.name.to_string(),
                name: by.to_owned(),
                captured: stage.captured.iter().map(|&name| name.to_owned()).collect(),
            },
        );
    }
}

/// Reads the name of a declared stage.
pub(crate) fn read_stage_name<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    key_path: &str,
) -> Option<StageName> {
    let name = text(cx, node, key_path)?;
    cx.stage(node.span, name)?;
    Some(name.into())
}

keys! {
    OrderKeys: "order", "Stage order";

    /// The later stage.
    STAGE("stage") { shape: Text, default: Required, example: "marked" }
    /// The stage that each message must reach first.
    AFTER("after") { shape: Text, default: Required, example: "accepted" }
}

pub(crate) fn read_order<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Vec<Order>> {
    let items = list(cx, node, "`order`")?;
    read_each(items.iter().enumerate(), |(index, item)| {
        let table = Table::read(cx, item, OrderKeys::ALL, item_path("`order`", index))?;
        let stage = table
            .require(cx, OrderKeys::STAGE)
            .and_then(|node| read_stage_name(cx, node, &table.key_path(OrderKeys::STAGE)));
        let after = table
            .require(cx, OrderKeys::AFTER)
            .and_then(|node| read_stage_name(cx, node, &table.key_path(OrderKeys::AFTER)));
        Some(Order {
            stage: stage?,
            after: after?,
        })
    })
}

pub(crate) fn read_parked<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Vec<StageName>> {
    let stages = read_stage_names(cx, node, "`parked`")?;
    Some(stages.into_iter().map(|stage| stage.name).collect())
}

keys! {
    QueryKeys: "query", "SQL queries";

    /// The database to query.
    DEPENDENCY("dependency") { shape: Text, default: Required, example: "database" }
    /// An SQL query that returns one value. For a total with labels, it returns one `(label,
    /// count)` row per label.
    QUERY("query") { shape: Text, default: Required, example: "select count(*) from parcels" }
}

/// How many parameters a query has, and how many columns it may return.
#[derive(Clone, Copy)]
pub(crate) struct QueryLimits {
    parameter_count: usize,
    max_columns: usize,
}

impl QueryLimits {
    pub(super) const SINGLE_VALUE: Self = Self {
        parameter_count: 0,
        max_columns: 1,
    };
    /// Each value can have a key beside it.
    pub(super) const GROUPED: Self = Self {
        parameter_count: 0,
        max_columns: 2,
    };
    /// The parameter is the job ID.
    pub(super) const PER_JOB: Self = Self {
        parameter_count: 1,
        max_columns: 1,
    };
}

/// Reads `dependency` and `query`.
pub(crate) fn read_query<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    limits: QueryLimits,
) -> Option<SqlQuery> {
    let dependency = table
        .require_text(cx, QueryKeys::DEPENDENCY)
        .and_then(|(name, span)| {
            cx.check_protocol(
                span,
                name,
                crate::protocol::postgres::POSTGRES,
                &table.title,
            )?;
            Some(name.into())
        });
    let written = table.require_text(cx, QueryKeys::QUERY);
    let dependency: DependencyName = dependency?;
    let (sql, span) = written?;
    let query = Query {
        title: table.title.clone(),
        dependency: dependency.clone(),
        sql: sql.to_owned(),
        parameter_count: limits.parameter_count,
        max_columns: limits.max_columns,
        span,
    };
    query.check(cx);
    cx.queries.push(query);
    Some(SqlQuery {
        dependency,
        query: sql.to_owned(),
    })
}

/// Reads `observation` and `expected`.
#[expect(
    clippy::option_option,
    reason = "distinguishes an invalid key from an absent one"
)]
fn read_expectation<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Option<Expectation>> {
    let expected = table.text(cx, TerminalKeys::EXPECTED)?;
    let Some((name, span)) = table.text(cx, TerminalKeys::OBSERVATION)? else {
        if let Some((_, span)) = expected {
            let kind = ManifestErrorKind::KeyNotAllowed {
                key: TerminalKeys::EXPECTED,
                table: table.title.clone(),
                applies_to: "a terminal state with `observation`",
            };
            return cx.fail(span, kind);
        }
        return Some(None);
    };
    let known = cx.names.observations.clone();
    cx.check_name(span, Noun::Observation, name, &known)?;
    Some(Some(Expectation {
        observation: name.to_owned(),
        expected: expected.map(|(expected, _)| expected.to_owned()),
    }))
}

/// Reads `writes`, which lists HTTP routes in the form `METHOD /path`, or `MAIL`. Each route must be
/// one that counts as an external write.
fn read_writes<'n>(cx: &mut Context<'n>, node: &'n Node, key_path: &str) -> Option<Vec<String>> {
    let dependencies = cx.names.dependencies.values();
    let known: Vec<&str> = dependencies
        .flat_map(|dependency| dependency.writes.clone())
        .collect();
    read_each(list(cx, node, key_path)?, |item| {
        let route = text(cx, item, key_path)?;
        cx.check_name(item.span, Noun::WriteRoute, route, &known)?;
        let Some((method, path)) = route.trim().split_once(char::is_whitespace) else {
            return Some(route.to_owned());
        };
        Some(format!("{} {}", method.to_ascii_uppercase(), path.trim()))
    })
}

pub(crate) fn read_terminal<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<(IndexMap<String, Terminal>, Vec<Subscriber>)> {
    let entries = named_entries(cx, node, "`terminal`", Noun::Terminal, &[])?;
    if entries.is_empty() {
        return cx.fail_empty(node.anchor(), "`terminal`");
    }
    let mut terminals = IndexMap::new();
    let mut subscribers = Vec::new();
    let count = entries.len();
    for (name, node) in entries {
        let terminal = read_terminal_state(cx, name, node, &mut subscribers);
        if let Some(terminal) = terminal
            .and_then(|terminal| check_stage_not_shared(cx, node.anchor(), &terminals, terminal))
        {
            terminals.insert(name.to_owned(), terminal);
        }
    }
    if terminals.len() < count {
        return None;
    }
    if let [only] = &subscribers[..] {
        let name = only.name.clone();
        return cx.fail(node.anchor(), ManifestErrorKind::SingleSubscriber { name });
    }
    Some((terminals, subscribers))
}

keys! {
    TerminalKeys: "terminal", "Terminal states";

    /// The stage at which this state becomes durable. It must use `after` or `checkpoint`. An HTTP
    /// error reply does not reach it.
    STAGE("stage") { shape: Text, default: Required, example: "packed" }
    /// Requires the job to have performed an external write exactly once. A write to any route
    /// satisfies this. Use `writes` to require specific routes.
    REQUIRES_WRITE("requires_write") { shape: Flag, default: Literal("false"), example: "true" }
    /// Routes that the job must have written to, exactly once each. List each route as it appears
    /// in its `on` key.
    WRITES("writes") {
        shape: List(&Text),
        default: Described("none"),
        example: "[POST /charges, POST /mails]",
    }
    /// An observation that confirms this state. Once the system is idle, the observation runs for
    /// each message in this state. Unlike a total, it verifies that the stored data belongs to the
    /// right message.
    OBSERVATION("observation") {
        shape: Text,
        default: Described("not checked"),
        example: "stored state",
    }
    /// The value that `observation` must return.
    EXPECTED("expected") { shape: Text, default: Described("any non-empty value"), example: "packed" }
    /// For a fan-out: the subscriber that this state belongs to. Give the subscriber's queue, or a
    /// list of its queues. The first queue identifies the subscriber.
    SUBSCRIBER("subscriber") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("the whole job, or the subscriber whose message the process received"),
        example: "broker/audit",
    }
    /// With `subscriber`: whether this subscriber must receive every job that another subscriber
    /// receives.
    EVERY_JOB("every_job") { shape: Flag, default: Literal("true"), example: "false" }
}

fn read_terminal_state<'n>(
    cx: &mut Context<'n>,
    name: &str,
    node: &'n Node,
    subscribers: &mut Vec<Subscriber>,
) -> Option<Terminal> {
    let table = Table::read(cx, node, TerminalKeys::ALL, child_path("`terminal`", name))?;
    let stage = table
        .require_text(cx, TerminalKeys::STAGE)
        .and_then(|(stage, span)| {
            cx.stage(span, stage)?;
            if cx.names.before_stages.contains(&stage) {
                let stage = stage.to_owned();
                return cx.fail(span, ManifestErrorKind::TerminalBeforeCall { stage });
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
        cx.report(node.anchor(), ManifestErrorKind::NoWriteRoute);
    }
    let writes = table.or_default(cx, TerminalKeys::WRITES, read_writes);
    let expectation = read_expectation(cx, &table);
    let subscriber = if let Some(node) = table.get(TerminalKeys::SUBSCRIBER) {
        let queues = read_consumed(cx, node, &table.key_path(TerminalKeys::SUBSCRIBER));
        let declaration = queues.zip(table.flag(cx, TerminalKeys::EVERY_JOB))?;
        Some(subscribe(cx, node.anchor(), subscribers, declaration)?)
    } else {
        table.reject(
            cx,
            &[TerminalKeys::EVERY_JOB],
            "a terminal state with `subscriber`",
        );
        None
    };
    Some(Terminal {
        stage: stage?,
        subscriber,
        requires_write: requires_write?,
        writes: writes?,
        expectation: expectation?,
    })
}
