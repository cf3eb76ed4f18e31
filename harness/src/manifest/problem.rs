//! What can be wrong with a manifest. Each kind of mistake is a variant of its own and
//! knows how it is mended.

use std::fmt;
use std::path::PathBuf;

use super::command_line::CommandLineFault;
use super::duration::DurationFault;
use super::json_path::JsonPathFault;
use super::noun::Noun;
use super::pipeline::PipelineFault;
use super::route::RouteFault;
use super::source::Spot;
use super::suggestion::any_of;
use super::template::TemplateFault;

/// One mistake and where it stands.
#[derive(Debug)]
pub struct Problem {
    /// Where.
    pub spot: Spot,
    /// What.
    pub defect: Defect,
    /// Where the thing stands that it clashes with, if there is one.
    pub earlier: Option<Spot>,
}

/// What is wrong.
#[derive(Debug, thiserror::Error)]
pub enum Defect {
    /// Not YAML, or YAML beyond what a manifest needs.
    #[error("not readable as YAML: {}", yaml_message(.0))]
    Yaml(#[source] Box<serde_yaml::Error>),
    /// A manifest for another version of the harness.
    #[error("version `{0}` of the manifest is not known")]
    Version(String),
    /// A key that means nothing here.
    #[error("unknown key `{key}` in {table}")]
    UnknownKey {
        key: String,
        table: String,
        nearest: Option<String>,
        known: &'static [&'static str],
    },
    /// A key that stands twice in one table.
    #[error("`{key}` stands twice in {table}")]
    DuplicateKey { key: String, table: String },
    /// A key that must be there.
    #[error("{table} has no `{key}`")]
    MissingKey { key: &'static str, table: String },
    /// None of several keys, of which one must be there.
    #[error("{table} has none of {}", any_of(.keys))]
    MissingOneOf {
        keys: Vec<&'static str>,
        table: String,
    },
    /// Two keys that exclude each other.
    #[error("{table} has both `{first}` and `{second}`")]
    Excluding {
        first: &'static str,
        second: &'static str,
        table: String,
    },
    /// A key that means nothing beside the others.
    #[error("`{key}` means nothing in {table}: it belongs to {belongs}")]
    KeyDoesNotFit {
        key: &'static str,
        table: String,
        belongs: &'static str,
    },
    /// A value of another type.
    #[error("{what} must be {expected}, and this is {found}")]
    WrongType {
        what: String,
        expected: &'static str,
        found: &'static str,
    },
    /// A text with nothing in it.
    #[error("{what} is empty")]
    Empty { what: String },
    /// A number that is no whole number, or too small or large.
    #[error("{what} must be a whole number from {least} to {most}, and this is `{written}`")]
    OutOfRange {
        what: String,
        written: String,
        least: u64,
        most: u64,
    },
    /// A word that is not one of the few that are known.
    #[error("{what} cannot be `{written}`")]
    UnknownChoice {
        what: String,
        written: String,
        nearest: Option<String>,
        known: &'static [&'static str],
    },
    /// A name that nothing carries.
    #[error("there is no {noun} `{name}`")]
    UnknownName {
        noun: Noun,
        name: String,
        nearest: Option<String>,
        known: Vec<String>,
    },
    /// A name with characters that names may not have.
    #[error("`{name}` cannot be the name of {}", .noun.with_article())]
    BadName {
        name: String,
        noun: Noun,
        blanks: bool,
    },
    /// A name that has a meaning of its own.
    #[error("`{name}` cannot be the name of {}: it has a meaning of its own", .noun.with_article())]
    ReservedName { name: String, noun: Noun },
    /// A duration that cannot be read.
    #[error("`{written}` is no duration: it {fault}")]
    Duration {
        written: String,
        fault: DurationFault,
    },
    /// A JSON path that cannot be read.
    #[error("`{written}` is no JSON path: it {fault}")]
    JsonPath {
        written: String,
        fault: JsonPathFault,
    },
    /// Where an id stands, in a way that cannot be read.
    #[error("`{written}` does not say where an id stands: it {fault}")]
    Pipeline {
        written: String,
        fault: PipelineFault,
    },
    /// A place with several values where one is wanted.
    #[error("{what} must be one value, and `{written}` finds several")]
    SeveralValues { what: String, written: String },
    /// A request that cannot be read.
    #[error("`{written}` is no request: it {fault}")]
    Route { written: String, fault: RouteFault },
    /// A template that cannot be read.
    #[error("{fault} in `{written}`")]
    Template {
        written: String,
        fault: TemplateFault,
    },
    /// A placeholder that has no value where it stands.
    #[error("`${{{name}}}` has no value here")]
    UnknownPlaceholder {
        name: String,
        nearest: Option<String>,
        known: Vec<String>,
    },
    /// A second settle time.
    #[error("`settle` stands in `background` twice")]
    SettleTwice,
    /// An address of a process that does not listen.
    #[error("`${{{name}}}` has no value: process `{process}` does not listen")]
    PortWithoutListening { name: String, process: String },
    /// A command line that cannot be split.
    #[error("the command line {fault}")]
    CommandLine { fault: CommandLineFault },
    /// A variable's name that no environment can hold.
    #[error("`{name}` cannot be the name of an environment variable")]
    VariableName { name: String },
    /// A header's name that HTTP does not allow.
    #[error("`{name}` cannot be the name of a header")]
    HeaderName { name: String },
    /// A queue attribute that SQS does not have, or that is written elsewhere.
    #[error("there is no queue attribute `{name}`")]
    QueueAttribute {
        name: String,
        nearest: Option<String>,
    },
    /// An attribute of FIFO queues at another one.
    #[error("`{name}` means nothing at `{queue}`, which is a standard queue")]
    FifoAttribute { name: String, queue: String },
    /// `FifoQueue` with something else than true.
    #[error("`FifoQueue` can only be `true`")]
    QueueType,
    /// A dead-letter queue of the other type.
    #[error("`{queue}` and its dead-letter queue `{target}` are of different types")]
    DeadLetterType { queue: String, target: String },
    /// A queue that is its own dead-letter queue.
    #[error("queue `{queue}` is its own dead-letter queue")]
    OwnDeadLetter { queue: String },
    /// A table that the harness is to put something on, and nobody says how.
    #[error("nothing says how a message is put on the table of queue `{queue}`")]
    NoPut { queue: String },
    /// A stage before a change that nobody knows of before.
    #[error("what becomes of a row is known once it did")]
    RowBefore,
    /// What a row is to become, and cannot be read.
    #[error("`{written}` is no `COLUMN = VALUE`")]
    Becomes { written: String },
    /// A profile of a queue that cannot be had.
    #[error("queue profile `{uses}`: {why}")]
    QueueProfile { uses: String, why: String },
    /// A provision that the protocol does not have.
    #[error("a dependency that speaks {protocol} cannot be `{provide}`")]
    ProvideDoesNotFit {
        provide: &'static str,
        protocol: ProtocolName,
    },
    /// A pattern of another protocol.
    #[error("`{key}` does not fit `{dependency}`, which speaks {protocol}")]
    PatternDoesNotFit {
        key: &'static str,
        dependency: String,
        protocol: ProtocolName,
    },
    /// A reference to a dependency of the wrong protocol.
    #[error("{what} needs a dependency that speaks {needed}, and `{dependency}` speaks {protocol}")]
    WrongProtocol {
        what: String,
        needed: ProtocolName,
        dependency: String,
        protocol: ProtocolName,
    },
    /// A place that calls to this dependency do not have.
    #[error("{what} cannot be a `{key}`: {holder} has none")]
    PlaceDoesNotFit {
        what: String,
        key: &'static str,
        holder: &'static str,
    },
    /// A segment that no route names.
    #[error("no route of `{dependency}` has a segment `{{{segment}}}`")]
    SegmentNowhere { dependency: String, segment: String },
    /// A route that answers with a message's content without knowing the message.
    #[error("this route cannot answer with a message: it does not say which one it is about")]
    ReplyWithoutMessage,
    /// An address that cannot be read.
    #[error("{what} is no address of a dependency that speaks {protocol}")]
    Url {
        what: String,
        protocol: ProtocolName,
    },
    /// Encryption, which would not be kept.
    #[error("`{asked}` {fault}")]
    Encryption {
        asked: String,
        fault: super::TlsFault,
    },
    /// An address beyond this machine without a word that this is meant.
    #[error("dependency `{dependency}` is at `{host}`, which is not this machine")]
    NotLoopback { dependency: String, host: String },
    /// A process that is asked over HTTP and does not listen.
    #[error("{what} asks process `{process}`, which does not listen")]
    NotListening { what: String, process: String },
    /// `consumes:` in another form.
    #[error("`{written}` is not a queue")]
    Consumes { written: String },
    /// A pattern of keys with something unknown in braces.
    #[error("the key `{written}` has `{part}`, which is not known")]
    KeyPattern { written: String, part: String },
    /// A file that is not there.
    #[error("there is no file `{}`", .path.display())]
    NoFile { path: PathBuf },
    /// A program that is not there and that no build command could make.
    #[error("there is no program `{}`", .path.display())]
    NoProgram { path: PathBuf },
    /// Something that is no media type.
    #[error("`{written}` is no media type")]
    MediaType { written: String },
    /// A total split by something that its stages do not capture.
    #[error("stage `{stage}` does not capture `{name}`")]
    NotCaptured {
        stage: String,
        name: String,
        captured: Vec<String>,
    },
    /// A total that is only claimed where it must be seen.
    #[error("total `{total}` has no witness")]
    NotWitnessed { total: String },
    /// An end at a stage whose calls have not taken effect.
    #[error("stage `{stage}` is passed before its call, so nothing is durable there")]
    EndBefore { stage: String },
    /// A query that cannot be asked.
    #[error("the query of {title} {fault}")]
    Query {
        title: String,
        fault: String,
        help: Option<String>,
    },
    /// An end that requires a write where no route is one.
    #[error("no route of any dependency is a write")]
    NoWriteRoute,
}

/// A protocol by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolName {
    /// PostgreSQL v3.
    Postgres,
    /// SQS, JSON protocol.
    Sqs,
    /// HTTP/1.1.
    Http,
    /// Redis.
    Redis,
    /// AMQP 0-9-1.
    Amqp,
}

impl ProtocolName {
    /// How a manifest writes it.
    pub fn key(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::Sqs => "sqs",
            Self::Http => "http",
            Self::Redis => "redis",
            Self::Amqp => "amqp",
        }
    }

    /// The keys that describe its calls.
    pub fn patterns(self) -> &'static [&'static str] {
        match self {
            Self::Postgres => &["statement", "transaction", "row"],
            Self::Sqs | Self::Amqp => &["action"],
            Self::Http => &["request"],
            Self::Redis => &["command"],
        }
    }

    /// Whether it has queues that processes consume.
    pub fn has_queues(self) -> bool {
        self != Self::Http
    }

    /// How it can be provided.
    pub fn provisions(self) -> &'static [&'static str] {
        match self {
            Self::Postgres | Self::Sqs | Self::Redis | Self::Amqp => {
                &["embedded", "container", "external"]
            }
            Self::Http => &["stub", "process", "container", "external"],
        }
    }
}

impl fmt::Display for ProtocolName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Postgres => "PostgreSQL",
            Self::Sqs => "SQS",
            Self::Http => "HTTP",
            Self::Redis => "Redis",
            Self::Amqp => "AMQP",
        })
    }
}

/// What is said of a file beyond what a manifest needs.
pub(super) const TOO_LARGE: &str = "it holds more than a manifest can";

/// What the parser says, without the place.
pub(super) fn yaml_message(error: &serde_yaml::Error) -> String {
    use serde_yaml::MessageFormatter as _;
    let said = serde_yaml::UserMessageFormatter.format_message(error.without_snippet());
    // Its own words show the inside of a value.
    if said.starts_with("YAML ") && said.contains(" too large") {
        return TOO_LARGE.to_owned();
    }
    said.into_owned()
}
