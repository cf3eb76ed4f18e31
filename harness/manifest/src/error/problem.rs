//! What can be wrong with a manifest. Each kind of mistake is a variant of its own and
//! knows how it is mended.

use std::path::PathBuf;

use rehearsal_core::duration::DurationError;

use super::help;
use super::tls::TlsFault;
use crate::protocol::Protocol;
use crate::suggestion::any_of;
use crate::values::command_line::CommandLineFault;
use crate::values::json_path::JsonPathFault;
use crate::values::noun::Noun;
use crate::values::pipeline::PipelineFault;
use crate::values::route::RouteFault;
use crate::values::template::TemplateFault;
use crate::yaml::source::Spot;

/// One mistake and where it stands.
#[derive(Debug)]
pub struct Mistake {
    pub spot: Spot,
    pub defect: Defect,
    /// Where the thing stands that it clashes with, if there is one.
    pub earlier: Option<Spot>,
}

impl Defect {
    /// How it is mended.
    pub fn help(&self) -> String {
        miette::Diagnostic::help(self)
            .map(|help| help.to_string())
            .unwrap_or_default()
    }
}

/// What is wrong, and how it is mended.
#[derive(Debug, thiserror::Error, miette::Diagnostic)]
pub enum Defect {
    #[error("not readable as YAML: {}", yaml_message(.0))]
    #[diagnostic(help("{}", help::of_yaml(_0)))]
    Yaml(#[source] Box<serde_yaml::Error>),
    #[error("version `{0}` of the manifest is not known")]
    #[diagnostic(help("write `version: 1`"))]
    Version(String),
    #[error("unknown key `{key}` in {table}")]
    #[diagnostic(help("{}", help::meant(nearest.as_deref(), known, "known here")))]
    UnknownKey {
        key: String,
        table: String,
        nearest: Option<String>,
        known: &'static [&'static str],
    },
    #[error("`{key}` stands twice in {table}")]
    #[diagnostic(help("keep one of the two"))]
    DuplicateKey { key: String, table: String },
    #[error("both `{new}` and its old name `{old}` are set")]
    #[diagnostic(help("remove `{old}`"))]
    BothSpellings {
        old: &'static str,
        new: &'static str,
    },
    #[error("{table} has no `{key}`")]
    #[diagnostic(help("{}", help::of_missing(key)))]
    MissingKey { key: &'static str, table: String },
    #[error("{table} has none of {}", any_of(.keys))]
    #[diagnostic(help("add {}", any_of(keys)))]
    MissingOneOf {
        keys: Vec<&'static str>,
        table: String,
    },
    #[error("{table} has both `{first}` and `{second}`")]
    #[diagnostic(help("keep one of the two"))]
    Excluding {
        first: &'static str,
        second: &'static str,
        table: String,
    },
    #[error("`{key}` means nothing in {table}: it belongs to {belongs}")]
    #[diagnostic(help("remove `{key}`, or make this {belongs}"))]
    KeyDoesNotFit {
        key: &'static str,
        table: String,
        belongs: &'static str,
    },
    #[error("{what} must be {expected}, and this is {found}")]
    #[diagnostic(help("{}", help::of_type(what, expected, found)))]
    WrongType {
        what: String,
        expected: &'static str,
        found: &'static str,
    },
    #[error("{what} is empty")]
    #[diagnostic(help("put something in it"))]
    Empty { what: String },
    #[error("{what} must be a whole number from {least} to {most}, and this is `{written}`")]
    #[diagnostic(help("write a number from {least} to {most}"))]
    OutOfRange {
        what: String,
        written: String,
        least: u64,
        most: u64,
    },
    #[error("{what} cannot be `{written}`")]
    #[diagnostic(help("{}", help::meant(nearest.as_deref(), known, "known here")))]
    UnknownChoice {
        what: String,
        written: String,
        nearest: Option<String>,
        known: Vec<&'static str>,
    },
    #[error("there is no {noun} `{name}`")]
    #[diagnostic(help("{}", help::of_name(*noun, nearest.as_deref(), known)))]
    UnknownName {
        noun: Noun,
        name: String,
        nearest: Option<String>,
        known: Vec<String>,
    },
    #[error("`{name}` cannot be the name of {}", .noun.with_article())]
    #[diagnostic(help("{}", help::of_bad_name(*blanks)))]
    BadName {
        name: String,
        noun: Noun,
        blanks: bool,
    },
    #[error("`{name}` cannot be the name of {}: it has a meaning of its own", .noun.with_article())]
    #[diagnostic(help("choose another name"))]
    ReservedName { name: String, noun: Noun },
    #[error("`{written}` is no duration: it {fault}")]
    #[diagnostic(help("write a number with `ms`, `s`, `m` or `h`: `150ms`, `2s`, `15m`"))]
    Duration {
        written: String,
        fault: DurationError,
    },
    #[error("`{written}` is no JSON path: it {fault}")]
    #[diagnostic(help("write it like `$.order.lines[0].id`"))]
    JsonPath {
        written: String,
        fault: JsonPathFault,
    },
    #[error("`{written}` does not say where an id stands: it {fault}")]
    #[diagnostic(help("{}", help::of_pipeline(fault)))]
    Pipeline {
        written: String,
        fault: PipelineFault,
    },
    #[error("{what} must be one value, and `{written}` finds several")]
    #[diagnostic(help("name one element: `[0]` instead of `[*]`"))]
    SeveralValues { what: String, written: String },
    #[error("`{written}` is no request: it {fault}")]
    #[diagnostic(help("{}", help::of_route(fault)))]
    Route { written: String, fault: RouteFault },
    #[error("{fault} in `{written}`")]
    #[diagnostic(help("{}", help::of_template(*fault)))]
    Template {
        written: String,
        fault: TemplateFault,
    },
    #[error("`${{{name}}}` has no value here")]
    #[diagnostic(help("{}", help::of_placeholder(nearest.as_deref(), known)))]
    UnknownPlaceholder {
        name: String,
        nearest: Option<String>,
        known: Vec<String>,
    },
    #[error("`settle` stands in `background` twice")]
    #[diagnostic(help("keep one of them"))]
    SettleTwice,
    #[error("`${{{name}}}` has no value: process `{process}` does not listen")]
    #[diagnostic(help("add `listens: true`"))]
    PortWithoutListening { name: String, process: String },
    #[error("the command line {fault}")]
    #[diagnostic(help("{}", help::of_command_line(fault)))]
    CommandLine { fault: CommandLineFault },
    #[error("`{name}` cannot be the name of an environment variable")]
    #[diagnostic(help("use letters, digits and `_`, not a digit first"))]
    VariableName { name: String },
    #[error("`{name}` cannot be the name of a header")]
    #[diagnostic(help("use letters, digits and `-`"))]
    HeaderName { name: String },
    #[error("there is no queue attribute `{name}`")]
    #[diagnostic(help("{}", help::of_attribute(name, nearest.as_deref())))]
    QueueAttribute {
        name: String,
        nearest: Option<String>,
    },
    #[error("`{name}` means nothing at `{queue}`, which is a standard queue")]
    #[diagnostic(help("add `FifoQueue: true`, or end the queue's name in `.fifo`"))]
    FifoAttribute { name: String, queue: String },
    #[error("`FifoQueue` can only be `true`")]
    #[diagnostic(help("write `FifoQueue: true`; a queue without it is a standard queue"))]
    QueueType,
    #[error("`{queue}` and its dead-letter queue `{target}` are of different types")]
    #[diagnostic(help(
        "make both FIFO queues, or none: SQS takes dead letters of the same type only"
    ))]
    DeadLetterType { queue: String, target: String },
    #[error("queue `{queue}` is its own dead-letter queue")]
    #[diagnostic(help("name another queue"))]
    OwnDeadLetter { queue: String },
    #[error("nothing says how a message is put on the table of queue `{queue}`")]
    #[diagnostic(help(
        "give the queue `insert: insert into … values ($1::jsonb) returning id`, or let a process of the system submit"
    ))]
    NoPut { queue: String },
    #[error("what becomes of a row is known once it did")]
    #[diagnostic(help("write `after`, or bind it to the `statement` that does it"))]
    RowBefore,
    #[error("`{written}` is no `COLUMN = VALUE`")]
    #[diagnostic(help("write it like `status = succeeded`"))]
    Becomes { written: String },
    #[error("queue profile `{uses}`: {why}")]
    #[diagnostic(help(
        "write the name of one that is built in, or `FILE#NAME` for one of your own"
    ))]
    QueueProfile { uses: String, why: String },
    #[error("a dependency that speaks {protocol} cannot be `{provide}`")]
    #[diagnostic(help("it can be {}", any_of(protocol.grammar().provisions)))]
    ProvideDoesNotFit {
        provide: &'static str,
        protocol: &'static dyn Protocol,
    },
    #[error("`{key}` does not fit `{dependency}`, which speaks {protocol}")]
    #[diagnostic(help("use {} here", any_of(protocol.grammar().patterns)))]
    PatternDoesNotFit {
        key: &'static str,
        dependency: String,
        protocol: &'static dyn Protocol,
    },
    #[error("{what} needs a dependency that speaks {needed}, and `{dependency}` speaks {protocol}")]
    #[diagnostic(help("name a dependency with `protocol: {}`", needed.key()))]
    WrongProtocol {
        what: String,
        needed: &'static dyn Protocol,
        dependency: String,
        protocol: &'static dyn Protocol,
    },
    #[error("{what} cannot be a `{key}`: {holder} has none")]
    #[diagnostic(help("name a place that is there"))]
    PlaceDoesNotFit {
        what: String,
        key: &'static str,
        holder: &'static str,
    },
    #[error("no route of `{dependency}` has a segment `{{{segment}}}`")]
    #[diagnostic(help("name it in a route: `on: GET /items/{}`", format_args!("{{{segment}}}")))]
    SegmentNowhere { dependency: String, segment: String },
    #[error("this route cannot answer with a message: it does not say which one it is about")]
    #[diagnostic(help(
        "{}",
        "name the message in the path (`{message}` or `{job}`), or add `job:`"
    ))]
    ReplyWithoutMessage,
    #[error("{what} is no address of a dependency that speaks {protocol}")]
    #[diagnostic(help("{}", help::of_url(*protocol)))]
    Url {
        what: String,
        protocol: &'static dyn Protocol,
    },
    #[error("`{asked}` {fault}")]
    #[diagnostic(help("{}", fault.help()))]
    Encryption { asked: String, fault: TlsFault },
    #[error("dependency `{dependency}` is at `{host}`, which is not this machine")]
    #[diagnostic(help(
        "the harness kills processes and purges queues: add `allow_external: true` only if it may do so there"
    ))]
    NotLoopback { dependency: String, host: String },
    #[error("{what} asks process `{process}`, which does not listen")]
    #[diagnostic(help("add `listens: true` to `{process}`, or ask another process"))]
    NotListening { what: String, process: String },
    #[error("`{written}` is not a queue")]
    #[diagnostic(help("write the dependency and its queue: `queue/jobs`"))]
    Consumes { written: String },
    #[error("the key `{written}` has `{part}`, which is not known")]
    #[diagnostic(help("{}", "use `{job}` or `{message}` for the id, `*` for anything"))]
    KeyPattern { written: String, part: String },
    #[error("there is no file `{}`", .path.display())]
    #[diagnostic(help("create it, or correct the path; it is relative to the manifest"))]
    NoFile { path: PathBuf },
    #[error("there is no program `{}`", .path.display())]
    #[diagnostic(help(
        "correct the path (it is relative to the manifest), or add the command that builds it to `build`"
    ))]
    NoProgram { path: PathBuf },
    #[error("`{written}` is no media type")]
    #[diagnostic(help("write it like `text/plain`"))]
    MediaType { written: String },
    #[error("stage `{stage}` does not capture `{name}`")]
    #[diagnostic(help("{}", help::of_capture(stage, name, captured)))]
    NotCaptured {
        stage: String,
        name: String,
        captured: Vec<String>,
    },
    #[error("total `{total}` has no witness")]
    #[diagnostic(help("add a `witness` to the total, or name one that has it"))]
    NotWitnessed { total: String },
    #[error("stage `{stage}` is passed before its call, so nothing is durable there")]
    #[diagnostic(help(
        "bind the stage of an end to `after`: the job has ended once the call took effect"
    ))]
    EndBefore { stage: String },
    #[error("{what} is named for two subscribers")]
    #[diagnostic(help(
        "ends are of one subscriber if `of` begins with the same queue; give each subscriber stages of its own, and leave a queue that they share out of `of`"
    ))]
    OfTwoSubscribers { what: String },
    #[error("`{name}` is the only subscriber, so its end would answer for the whole job")]
    #[diagnostic(help("give the ends of the job's other queue an `of` too, or leave `of` out"))]
    OnlySubscriber { name: String },
    #[error("the query of {title} {fault}")]
    #[diagnostic(help("{}", help.as_deref().unwrap_or(help::OF_QUERY)))]
    Query {
        title: String,
        fault: String,
        help: Option<String>,
    },
    #[error("no route of any dependency is a write")]
    #[diagnostic(help(
        "add `write: true` to the route that takes the outside write, or remove `requires_write`"
    ))]
    NoWriteRoute,
}

/// What is said of a file beyond what a manifest needs.
pub(crate) const TOO_LARGE: &str = "it holds more than a manifest can";

/// What the parser says, without the place.
pub(crate) fn yaml_message(error: &serde_yaml::Error) -> String {
    use serde_yaml::MessageFormatter as _;
    let said = serde_yaml::UserMessageFormatter.format_message(error.without_snippet());
    // Its own words show the inside of a value.
    if said.starts_with("YAML ") && said.contains(" too large") {
        return TOO_LARGE.to_owned();
    }
    said.into_owned()
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_defect_says_how_it_is_mended() {
        let source = include_str!("problem.rs");
        let count = |attribute| {
            source
                .lines()
                .filter(|line| line.starts_with(attribute))
                .count()
        };
        assert_eq!(count("    #[error("), count("    #[diagnostic("));
    }
}
