//! Every kind of error that a manifest can have, each with its message and hint.

use std::fmt;
use std::path::PathBuf;

use rehearsal_core::duration::DurationError;
use rehearsal_core::format::NewerFormat;

use super::help;
use super::tls::TlsOptionError;
use crate::protocol::Protocol;
use crate::suggestion::any_of;
use crate::values::command_line::CommandLineError;
use crate::values::json_path::JsonPathError;
use crate::values::noun::Noun;
use crate::values::pipeline::PipelineError;
use crate::values::route::RouteError;
use crate::values::template::TemplateError;
use crate::yaml::node::ValueKind;
use crate::yaml::source::SourceLocation;

/// One error in a manifest, with its location.
#[derive(Debug)]
pub struct ManifestProblem {
    pub location: SourceLocation,
    pub kind: ManifestErrorKind,
    /// The location of the earlier entry that this one conflicts with, if any.
    pub conflict: Option<SourceLocation>,
}

impl ManifestErrorKind {
    /// Returns a hint on how to fix the error.
    pub fn help(&self) -> String {
        miette::Diagnostic::help(self).map_or_default(|help| help.to_string())
    }
}

/// The type that a value should have had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    Boolean,
    Integer,
    String,
    /// Any other type, described by a noun phrase such as "a list".
    Other(&'static str),
}

impl From<&'static str> for Expected {
    fn from(description: &'static str) -> Self {
        Self::Other(description)
    }
}

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Boolean => "a boolean",
            Self::Integer => "an integer",
            Self::String => "a string",
            Self::Other(description) => description,
        })
    }
}

/// The kinds of manifest error.
///
/// The `table` and `key_path` fields are already formatted for display, including their backticks.
#[derive(Debug, thiserror::Error, miette::Diagnostic)]
pub enum ManifestErrorKind {
    #[error("invalid YAML: {}", yaml_message(.0))]
    #[diagnostic(help("{}", help::for_yaml(_0)))]
    Yaml(#[source] Box<serde_yaml::Error>),
    #[error("expected a mapping at the top level of the manifest, found {0}")]
    #[diagnostic(help(
        "run `rehearse init` to create a manifest, or `rehearse help manifest` to list its keys"
    ))]
    RootType(ValueKind),
    #[error("unsupported manifest version `{0}`")]
    #[diagnostic(help("use `version: 1`"))]
    Version(String),
    #[error("{0}")]
    #[diagnostic(help("install the latest release, as docs/installation.md describes"))]
    Newer(NewerFormat),
    #[error("unknown key `{key}` in {table}")]
    #[diagnostic(help("{}", help::suggest(nearest.as_deref(), known, "expected one of")))]
    UnknownKey {
        key: String,
        table: String,
        nearest: Option<String>,
        known: &'static [&'static str],
    },
    #[error("duplicate key `{key}` in {table}")]
    #[diagnostic(help("remove one of them"))]
    DuplicateKey { key: String, table: String },
    #[error("missing key `{key}` in {table}")]
    #[diagnostic(help("{}", help::for_missing_key(key)))]
    MissingKey { key: &'static str, table: String },
    #[error("a required key is missing in {table}")]
    #[diagnostic(help("add {}", any_of(keys)))]
    MissingOneOf {
        keys: Vec<&'static str>,
        table: String,
    },
    #[error("`{first}` and `{second}` cannot be used together in {table}")]
    #[diagnostic(help("remove one of them"))]
    ConflictingKeys {
        first: &'static str,
        second: &'static str,
        table: String,
    },
    #[error("`{key}` is not allowed in {table}")]
    #[diagnostic(help("remove `{key}`; it only applies to {applies_to}"))]
    KeyNotAllowed {
        key: &'static str,
        table: String,
        applies_to: &'static str,
    },
    #[error("{key_path}: expected {expected}, found {found}")]
    #[diagnostic(help("{}", help::for_type(*expected, *found)))]
    WrongType {
        key_path: String,
        expected: Expected,
        found: ValueKind,
    },
    #[error("{key_path} must not be empty")]
    #[diagnostic(help("add a value"))]
    Empty { key_path: String },
    #[error("{key_path}: expected an integer from {min} to {max}, found `{written}`")]
    #[diagnostic(help("use an integer in that range"))]
    OutOfRange {
        key_path: String,
        written: String,
        min: u64,
        max: u64,
    },
    #[error("{key_path}: invalid value `{written}`")]
    #[diagnostic(help("{}", help::suggest(nearest.as_deref(), known, "expected one of")))]
    UnknownChoice {
        key_path: String,
        written: String,
        nearest: Option<String>,
        known: Vec<&'static str>,
    },
    #[error("unknown {noun} `{name}`")]
    #[diagnostic(help("{}", help::for_unknown_name(*noun, nearest.as_deref(), known)))]
    UnknownName {
        noun: Noun,
        name: String,
        nearest: Option<String>,
        known: Vec<String>,
    },
    #[error("invalid {noun} name `{name}`")]
    #[diagnostic(help("{}", help::for_invalid_name(*allows_spaces)))]
    InvalidName {
        name: String,
        noun: Noun,
        allows_spaces: bool,
    },
    #[error("the {noun} name `{name}` is reserved")]
    #[diagnostic(help("choose another name"))]
    ReservedName { name: String, noun: Noun },
    #[error("invalid duration `{written}`: {}", help::duration_reason(*.error))]
    #[diagnostic(help("use a value such as `150ms`, `2s`, `15m` or `1h`"))]
    Duration {
        written: String,
        error: DurationError,
    },
    #[error("invalid JSON path `{written}`: {error}")]
    #[diagnostic(help("use a path such as `$.order.lines[0].id`"))]
    JsonPath {
        written: String,
        error: JsonPathError,
    },
    #[error("invalid selector `{written}`: {error}")]
    #[diagnostic(help("{}", help::for_pipeline(error)))]
    Pipeline {
        written: String,
        error: PipelineError,
    },
    #[error("{key_path} must select a single value, but `{written}` can match several")]
    #[diagnostic(help("select one element, such as `[0]`, instead of `[*]`"))]
    MultipleValues { key_path: String, written: String },
    #[error("invalid request `{written}`: {error}")]
    #[diagnostic(help("{}", help::for_route(error)))]
    Route { written: String, error: RouteError },
    #[error("{error} in `{written}`")]
    #[diagnostic(help("{}", help::for_template(*error)))]
    Template {
        written: String,
        error: TemplateError,
    },
    #[error("placeholder `${{{name}}}` is not defined here")]
    #[diagnostic(help("{}", help::for_placeholder(nearest.as_deref(), known)))]
    UnknownPlaceholder {
        name: String,
        nearest: Option<String>,
        known: Vec<String>,
    },
    #[error("`{written}` is not a plain path")]
    #[diagnostic(help("name a file or a directory, without `*` or a placeholder"))]
    AllowedPath { written: String },
    #[error("`{written}` is not the address of a file")]
    #[diagnostic(help("start it with `./` for the project, `~/`, `/tmp/` or `scratch/`"))]
    FileAddress { written: String },
    #[error("`${{scratch}}` is not available here")]
    #[diagnostic(help(
        "each rehearsal gets its own empty directory after `build` and `prepare` have run; use it \
         in processes, operator commands and `backlog` commands"
    ))]
    ScratchUnavailable,
    #[error("`background` has more than one `settle`")]
    #[diagnostic(help("keep only one"))]
    DuplicateSettle,
    #[error("`${{{name}}}` is not available because process `{process}` does not listen on a port")]
    #[diagnostic(help("add `listens: true` to `{process}`"))]
    PortWithoutListening { name: String, process: String },
    #[error("invalid command: {error}")]
    #[diagnostic(help("{}", help::for_command_line(error)))]
    CommandLine { error: CommandLineError },
    #[error("invalid environment variable name `{name}`")]
    #[diagnostic(help("use letters, digits, `_` and `.`; start with a letter or `_`"))]
    VariableName { name: String },
    #[error("the variable `{name}` is not set")]
    #[diagnostic(help(
        "export it, or set it in the env file after `@`, whose path is relative to the manifest"
    ))]
    UnsetVariable { name: String },
    #[error("invalid header name `{name}`")]
    #[diagnostic(help("use letters, digits and `-`"))]
    HeaderName { name: String },
    #[error("unknown queue attribute `{name}`")]
    #[diagnostic(help("{}", help::for_attribute(name, nearest.as_deref())))]
    QueueAttribute {
        name: String,
        nearest: Option<String>,
    },
    #[error("`{name}` requires a FIFO queue, but `{queue}` is a standard queue")]
    #[diagnostic(help("add `FifoQueue: true`, or add `.fifo` to the queue name"))]
    FifoAttribute { name: String, queue: String },
    #[error("`FifoQueue` can only be `true`")]
    #[diagnostic(help(
        "use `FifoQueue: true` for a FIFO queue, or remove the attribute for a standard queue"
    ))]
    QueueType,
    #[error("queue `{queue}` and its dead-letter queue `{target}` have different types")]
    #[diagnostic(help(
        "in SQS, a queue and its dead-letter queue must both be FIFO or both be \
        standard"
    ))]
    DeadLetterType { queue: String, target: String },
    #[error("queue `{queue}` cannot be its own dead-letter queue")]
    #[diagnostic(help("use a different queue"))]
    SelfDeadLetter { queue: String },
    #[error("invalid topic name `{topic}`")]
    #[diagnostic(help("use up to {max_len} letters, digits, dots, underscores and hyphens"))]
    TopicName { topic: String, max_len: usize },
    #[error("the queues `{first}` and `{second}` have the same topic and group")]
    #[diagnostic(help("remove one of them, or give it another `group`"))]
    SameTopicAndGroup { first: String, second: String },
    #[error("cannot submit messages to queue `{queue}`: it has no `insert` statement")]
    #[diagnostic(help(
        "add `insert: insert into … values ($1::jsonb) returning id` to the queue, or submit \
         through a process"
    ))]
    MissingInsert { queue: String },
    #[error(
        "`row` cannot be used with `before`: the harness cannot detect a row change in \
        advance"
    )]
    #[diagnostic(help("use `after`, or match the `statement` that changes the row"))]
    RowBefore,
    #[error("invalid condition `{written}`: expected `COLUMN = VALUE`")]
    #[diagnostic(help("use a condition such as `status = succeeded`"))]
    Becomes { written: String },
    #[error("unknown preset `{name}`")]
    #[diagnostic(help("{}", help::for_unknown_preset(nearest.as_deref(), known)))]
    UnknownPreset {
        name: String,
        nearest: Option<String>,
        known: Vec<&'static str>,
    },
    #[error("cannot load the preset `{path}`: {reason}")]
    #[diagnostic(help(
        "the path is relative to the manifest; see docs/reference/presets.md for the format"
    ))]
    PresetFile { path: String, reason: String },
    #[error("the preset `{preset}` does not support `protocol: {protocol}`")]
    #[diagnostic(help("move `uses` to a dependency whose protocol is {}", any_of(supported)))]
    PresetProtocol {
        preset: String,
        protocol: &'static str,
        supported: Vec<&'static str>,
    },
    #[error("the preset `{preset}` treats the library's whole table as one queue")]
    #[diagnostic(help("list at most one of the library's queues under `queues`"))]
    PresetQueues { preset: String },
    #[error("the preset `{preset}` has no queue `{part}`")]
    #[diagnostic(help("set `uses: {preset}` on the dependency to declare all of its queues"))]
    PresetPart { preset: String, part: String },
    #[error("`provide: {provide}` is not supported for {protocol} dependencies")]
    #[diagnostic(help("use {}", any_of(protocol.syntax().provide_values)))]
    UnsupportedProvide {
        provide: &'static str,
        protocol: &'static dyn Protocol,
    },
    #[error("`{key}` cannot be used with `{dependency}`, whose protocol is {protocol}")]
    #[diagnostic(help("use {} instead", any_of(protocol.syntax().patterns)))]
    UnsupportedPattern {
        key: &'static str,
        dependency: String,
        protocol: &'static dyn Protocol,
    },
    #[error("{key_path} requires the {needed} protocol, but `{dependency}` uses {protocol}")]
    #[diagnostic(help("use a dependency with `protocol: {}`", needed.key()))]
    WrongProtocol {
        key_path: String,
        needed: &'static dyn Protocol,
        dependency: String,
        protocol: &'static dyn Protocol,
    },
    #[error("{key_path}: cannot select `{key}` from {holder}")]
    #[diagnostic(help("use a different selector, such as `body`"))]
    UnsupportedSelector {
        key_path: String,
        key: &'static str,
        holder: &'static str,
    },
    #[error("no route of `{dependency}` contains the path segment `{{{segment}}}`")]
    #[diagnostic(help("add the segment to a route, as in `on: GET /items/{}`", format_args!("{{{segment}}}")))]
    UnknownSegment { dependency: String, segment: String },
    #[error("cannot reply with `body: message`: requests to this route do not identify a message")]
    #[diagnostic(help(
        "{}",
        "add `{message}` or `{job}` to the path, or add `job` to the route"
    ))]
    ReplyWithoutMessage,
    #[error("{key_path} is not a valid {protocol} URL")]
    #[diagnostic(help("{}", help::for_url(*protocol)))]
    Url {
        key_path: String,
        protocol: &'static dyn Protocol,
    },
    #[error("`{option}` {error}")]
    #[diagnostic(help("{}", error.help()))]
    Encryption {
        option: String,
        error: TlsOptionError,
    },
    #[error("dependency `{dependency}` points to the remote host `{host}`")]
    #[diagnostic(help(
        "rehearse injects faults and purges queues; add `allow_external: true` only if that is \
         safe for this host"
    ))]
    NotLoopback { dependency: String, host: String },
    #[error("{key_path} requires process `{process}` to listen on a port")]
    #[diagnostic(help("add `listens: true` to `{process}`, or use another process"))]
    NotListening { key_path: String, process: String },
    #[error("invalid address `{written}`")]
    #[diagnostic(help(
        "write a host and a port such as `db:5432`, a host other than `localhost`, or the path of \
         a Unix socket"
    ))]
    Address { written: String },
    #[error("the address `{address}` is used twice")]
    #[diagnostic(help("an address can lead to only one server; remove one of the two"))]
    DuplicateAddress { address: String },
    #[error("invalid queue reference `{written}`")]
    #[diagnostic(help(
        "use the form `DEPENDENCY/QUEUE`, such as `queue/jobs`; `consumes` can also name a \
         dependency that has queues"
    ))]
    Consumes { written: String },
    #[error("the Redis key pattern `{written}` does not contain an ID")]
    #[diagnostic(help("{}", "mark the position of the ID with `{job}` or `{message}`"))]
    KeyWithoutId { written: String },
    #[error("invalid placeholder `{part}` in the Redis key pattern `{written}`")]
    #[diagnostic(help(
        "{}",
        "use `{job}` or `{message}` to match the ID, and `*` to match any text"
    ))]
    KeyPattern { written: String, part: String },
    #[error("file `{}` does not exist", .path.display())]
    #[diagnostic(help("create the file or fix the path, which is relative to the manifest"))]
    FileNotFound { path: PathBuf },
    #[error("program `{}` does not exist", .path.display())]
    #[diagnostic(help(
        "fix the path, which is relative to the manifest, or add a `build` command that creates \
         the program"
    ))]
    ProgramNotFound { path: PathBuf },
    #[error("invalid media type `{written}`")]
    #[diagnostic(help("use a media type such as `text/plain`"))]
    MediaType { written: String },
    #[error("stage `{stage}` does not capture `{name}`")]
    #[diagnostic(help("{}", help::for_capture(stage, name, captured)))]
    NotCaptured {
        stage: String,
        name: String,
        captured: Vec<String>,
    },
    #[error("total `{total}` has no `observed` key")]
    #[diagnostic(help(
        "add `observed` to this total, or choose a total that already has that key"
    ))]
    NotObserved { total: String },
    #[error(
        "stage `{stage}` cannot be a terminal state because the stage is reached before its call \
         takes effect"
    )]
    #[diagnostic(help("define the stage with `after` instead of `before`"))]
    TerminalBeforeCall { stage: String },
    #[error("{key_path} belongs to two subscribers")]
    #[diagnostic(help(
        "give each subscriber its own stages and queues; a subscriber is identified by the \
         first queue in its `subscriber` key"
    ))]
    SharedBySubscribers { key_path: String },
    #[error("`{name}` is the only subscriber, but a fan-out needs at least two")]
    #[diagnostic(help(
        "add `subscriber` to the terminal states for the other queues, or remove the existing \
         `subscriber` key"
    ))]
    SingleSubscriber { name: String },
    #[error("the query in {title} {error}")]
    #[diagnostic(help("{}", help.as_deref().unwrap_or(help::FOR_QUERY)))]
    Query {
        title: String,
        error: String,
        help: Option<String>,
    },
    #[error("`requires_write` is set, but no route counts as an external write")]
    #[diagnostic(help(
        "add `write: true` to the route that receives the external write, or remove `requires_write`"
    ))]
    NoWriteRoute,
}

/// The message for YAML that exceeds the parser's size limits.
pub(crate) const TOO_LARGE: &str =
    "the file is nested more than 16 levels deep, or expands to more than 50,000 values";

/// Returns the parser's error message without its location.
pub(crate) fn yaml_message(error: &serde_yaml::Error) -> String {
    use serde_yaml::MessageFormatter as _;
    let message = serde_yaml::UserMessageFormatter.format_message(error.without_snippet());
    // The parser's own "too large" message mentions its internal data structures, so replace it.
    if message.starts_with("YAML ") && message.contains(" too large") {
        return TOO_LARGE.to_owned();
    }
    message.into_owned()
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_error_has_a_hint() {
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
