//! `rehearsal.yaml`: what the harness knows of the system under rehearsal, and the
//! only place where it stands.
//!
//! ```text
//! text ── node ──▶ located values ── context ──▶ names ── one reader a section ──▶ Manifest
//!                                                                   └─ problems ─▶ ManifestError
//! ```
//!
//! Every value keeps its place until it is read, and all problems of a file are reported
//! at once. A section has one file, with its types and its reader; only checked values leave it.

mod attempts;
mod background;
mod command;
mod command_line;
mod consumption;
mod container;
pub(crate) mod context;
mod defects;
mod dependencies;
mod dependency;
mod edit;
mod error;
mod explore;
mod figures;
mod findings;
mod help;
mod json_path;
pub(crate) mod keys;
mod limits;
mod load;
pub mod lookup;
mod messages;
pub(crate) mod node;
mod noun;
mod operator;
pub(crate) mod pattern;
mod pipeline;
pub mod place;
pub(crate) mod placeholders;
mod problem;
mod processes;
mod profiles;
pub mod protocol;
mod query;
mod recognising;
mod reference;
mod remarks;
mod route;
mod schema;
mod secrets;
mod settings;
mod source;
mod stages;
mod submit;
mod subscribers;
mod suggestion;
pub(crate) mod table;
mod template;
mod tls;
mod totals;
pub(crate) mod value;

use std::path::PathBuf;
use std::time::Duration;

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, RoleName, StageName};
use rehearsal_core::url::match_path;

use crate::protocol::Protocol;
use crate::protocol::http::{HTTP, Route};

pub use background::{Background, Backlog, Tick};
pub use command::Command;
pub use command_line::CommandLineFault;
pub use command_line::split_command_line as split_command;
pub use consumption::Consumption;
pub use container::{Address, Container};
pub use defects::{Defects, OwnDefect};
pub use dependencies::Section;
pub use dependency::{Dependency, Provide};
pub use edit::{Editor, Entry, NotEditable, Put};
pub use error::{Invalid, ManifestError};
pub use explore::Explore;
pub use figures::{
    Attempts, Claim, Exhausted, Observed, Order, Terminal, Total, Witness, built_in_totals,
};
pub use findings::Findings;
pub use findings::Level;
pub use json_path::{JsonPathFault, PathStep, show_json_path};
pub use limits::Limits;
pub use messages::{MessageKind, Messages};
pub use noun::Noun;
pub use operator::{OPERATOR, Observation, OperatorCommand};
pub use pattern::{Pattern, RowChange};
pub use pipeline::{DECODERS, Pipeline, PipelineFault, Reading};
pub use place::{Holder, Place};
pub use problem::{Defect, Mistake};
pub use processes::MOST_INSTANCES;
pub use processes::{Process, Ready, Restart};
pub use profiles::Profile;
pub use query::{Query, Refusal};
pub use recognising::{BindPlace, Recognise};
pub use reference::REFERENCE;
pub use route::RouteFault;
pub use schema::schema;
pub use settings::Setting;
pub use source::{Span, Spot};
pub use stages::{Binding, CapturePlace, Stage};
pub use submit::{Submit, SubmitPut, SubmitRequest};
pub use subscribers::Subscriber;
pub use suggestion::nearest;
pub use template::{
    BodyError, Lookup, RenderedCommand, TemplateFault, UnknownPlaceholder, render_json,
    render_table,
};
pub use template::{Template, TemplatePart};
pub use tls::{TlsFault, TlsOptions, Verification, read_certificates};

/// A whole manifest, checked.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// The file it was read from.
    pub path: PathBuf,
    /// The directory that relative paths and commands start from: the file's own.
    pub root: PathBuf,
    /// The system's name.
    pub name: String,
    /// Commands that build the system, run once per run, in order.
    pub build: Vec<Command>,
    /// Commands that prepare a fresh database (migrations). Run once per run against
    /// the template that every rehearsal's database is copied from.
    pub prepare: Vec<Command>,
    /// What processes talk to.
    pub dependencies: IndexMap<DependencyName, Dependency>,
    /// The system's processes, in the order in which they are started.
    pub processes: IndexMap<RoleName, Process>,
    /// Named values that a scenario may set, with their defaults.
    pub settings: IndexMap<String, Setting>,
    /// How a message is submitted and recognised.
    pub messages: Messages,
    /// Named points in a process's handling of a message.
    pub stages: IndexMap<StageName, Stage>,
    /// How the totals are counted.
    pub totals: IndexMap<String, Total>,
    /// What ends a job for good, and which stage witnesses it. Without any, what becomes of
    /// a message is judged by exploring alone.
    pub terminal: IndexMap<String, Terminal>,
    /// Those that `terminal` names, in their order there.
    pub subscribers: Vec<Subscriber>,
    /// The stage whose passage begins a new series for its message: an operator's replay.
    pub replay: Option<StageName>,
    /// Stages that a message must have passed before others.
    pub order: Vec<Order>,
    /// Stages with which a job comes to rest outside of all queues, where a person sees it.
    pub resting: Vec<StageName>,
    /// What is known of attempts, if the system has them.
    pub attempts: Option<Attempts>,
    /// What an operator can do, by name.
    pub operator: IndexMap<String, OperatorCommand>,
    /// What can be read about one message, by name.
    pub observations: IndexMap<String, Observation>,
    /// Timers of the system that must tick before it counts as quiet.
    pub background: Vec<Background>,
    /// How long nothing may have had an effect before it counts as quiet.
    pub settle: Option<Duration>,
    /// What consumers may do at a time, if the system says so.
    pub consumption: Option<Consumption>,
    /// What is told of a system that may be right all the same.
    pub findings: Findings,
    /// What exploring takes as it is.
    pub explore: Explore,
    /// Defects that the team builds in on purpose, to prove its suite.
    pub defects: Defects,
    /// How long things may take.
    pub limits: Limits,
    /// How processes are run, unless the command line says otherwise.
    pub driver: &'static str,
    /// Options of a run that `--profile` chooses, by name.
    pub profiles: Vec<Profile>,
    /// Settings that nothing uses: a scenario that sets one would change nothing.
    pub unused_settings: Vec<String>,
    /// What is no mistake and yet probably not meant, each with its place.
    pub remarks: Vec<String>,
    /// What can run and cannot be vouched for, each with its place: `check` refuses it.
    pub objections: Vec<String>,
    /// The names of the values that logs and reports must not contain.
    secrets: secrets::Secrets,
    /// All queries, for a database to look at.
    queries: Vec<Query>,
    /// The file's text, safe to show.
    text: String,
}

impl Manifest {
    /// `${root}`: the manifest's directory as its commands find it, which run there.
    pub fn root_for_commands(&self) -> String {
        if self.root.is_absolute() {
            self.root.display().to_string()
        } else {
            ".".to_owned()
        }
    }

    /// Whether passing this stage ends a message.
    pub fn is_end(&self, stage: &StageName) -> bool {
        self.terminal.values().any(|end| end.stage == *stage)
    }

    /// Ends that rest on what a wire shows alone, each as a warning: what another statement
    /// takes away later, or a trigger prevents, is seen by asking the system only.
    pub fn unclaimed_ends(&self) -> Vec<String> {
        self.terminal
            .iter()
            .filter(|(_, end)| !self.is_backed(&end.stage))
            .map(|(name, end)| {
                format!(
                    "nothing but the stage `{}` tells of the end `{name}`: name an `observation` \
                     of the end, or put a `claim` behind a total that counts it, so that what was \
                     written and is gone again is found",
                    end.stage
                )
            })
            .collect()
    }

    /// Ends that require a write where there are several, each as a warning.
    pub fn vague_ends(&self) -> Vec<String> {
        let routes = self.dependencies.values().flat_map(Dependency::routes);
        let writes: Vec<String> = routes.filter(|it| it.may_write()).map(Route::on).collect();
        let vague =
            |end: &Terminal| end.requires_write && end.writes.is_empty() && writes.len() > 1;
        let ends = self.terminal.iter().filter(|(_, end)| vague(end));
        ends.map(|(name, _)| {
            format!(
                "the end `{name}` requires a write, and any one of {} will do: name those that \
                 it needs under `writes`",
                writes.join(", ")
            )
        })
        .collect()
    }

    /// Whether the system itself is asked for what ends at a stage: for each message, or for
    /// their number.
    pub fn is_backed(&self, stage: &StageName) -> bool {
        self.is_observed(stage) || self.is_claimed(stage)
    }

    /// Whether it is read of each message that ended at a stage.
    pub fn is_observed(&self, stage: &StageName) -> bool {
        let mut ends = self.terminal.values().filter(|end| end.stage == *stage);
        ends.next().is_some_and(|end| end.observed.is_some())
            && ends.all(|end| end.observed.is_some())
    }

    /// Whether the system's own claim is compared with the passages of a stage.
    pub fn is_claimed(&self, stage: &StageName) -> bool {
        self.totals.values().any(|total| {
            let counts = |witness: &Witness| witness.add.contains(stage);
            total.claim.is_some() && total.witness.as_ref().is_some_and(counts)
        })
    }

    /// How attempts that start are counted, if the manifest says so.
    pub fn attempts_witness(&self) -> Option<&Witness> {
        let total = self.attempts.as_ref()?.started.as_ref()?;
        self.totals.get(total)?.witness.as_ref()
    }

    /// Whether a request, as a line, passes a stage of the fleet that some total counts: it
    /// concerns no single message, and is held to that total.
    pub fn is_the_fleets(&self, dependency: &DependencyName, request: &str) -> bool {
        let Some((method, path)) = request.split_once(' ') else {
            return false;
        };
        let passes = |stage: &Stage| match &stage.binding {
            Binding::Boundary {
                dependency: of,
                pattern:
                    Pattern::Request {
                        method: wanted,
                        path: pattern,
                    },
                ..
            } => {
                of == dependency
                    && (wanted == "*" || wanted.eq_ignore_ascii_case(method))
                    && match_path(pattern, path).is_some()
            }
            _ => false,
        };
        let counted = |name: &StageName| {
            let mut witnesses = self
                .totals
                .values()
                .filter_map(|total| total.witness.as_ref());
            witnesses.any(|witness| witness.add.contains(name))
        };
        let mut stages = self.stages.iter();
        stages.any(|(name, stage)| stage.fleet && passes(stage) && counted(name))
    }

    /// Which protocol is spoken with a dependency, or with a process that listens.
    pub fn protocol_of(&self, dependency: &DependencyName) -> &'static dyn Protocol {
        let known = self.dependencies.get(dependency);
        known.map_or(HTTP, |known| known.protocol)
    }

    /// Returns the path of a request to a service, with its IDs replaced by placeholders.
    pub fn path_shape(&self, dependency: &DependencyName, path: &str) -> String {
        let routes = self
            .dependencies
            .get(dependency)
            .map_or(&[][..], Dependency::routes);
        rehearsal_core::shape::path::without_ids(
            path,
            routes.iter().map(|route| route.path.as_str()),
        )
    }

    /// Returns the method and the [`path_shape`](Self::path_shape) of a request line.
    pub fn request_shape(&self, dependency: &DependencyName, request: &str) -> String {
        let (method, path) = request.split_once(' ').unwrap_or((request, ""));
        let path = path.split('?').next().unwrap_or_default();
        format!("{method} {}", self.path_shape(dependency, path))
    }

    /// The queues that take what was given up, as `dependency/queue`.
    pub fn dead_letter_queues(&self) -> Vec<String> {
        self.queues()
            .filter(|(name, queue)| self.dependencies[*name].config.is_dead_letter(queue))
            .map(|(name, queue)| format!("{name}/{queue}"))
            .collect()
    }

    /// All queues, each with its dependency.
    pub fn queues(&self) -> impl Iterator<Item = (&DependencyName, &String)> {
        self.dependencies.iter().flat_map(|(name, dependency)| {
            let queues = dependency.config.queues().into_iter();
            queues.map(move |queue| (name, queue))
        })
    }
}
