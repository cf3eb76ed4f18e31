//! The validated [`Manifest`] and its accessors.

mod load;
mod names;
mod remarks;

pub(crate) use self::load::RootKeys;

use std::path::{Path, PathBuf};
use std::time::Duration;

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, RoleName, StageName};
use rehearsal_core::redact::Redactor;
use rehearsal_core::url::match_path;

use self::load::{read_defects_file, read_file, read_manifest};
use crate::error::problem::Mistake;
use crate::error::{Invalid, ManifestError};
use crate::old_keys;
use crate::protocol::http::{HTTP, Route};
use crate::protocol::{Protocol, Receiving};
use crate::reader::query::{Query, Refusal};
use crate::sections::attempts::Attempts;
use crate::sections::background::Background;
use crate::sections::command::Command;
use crate::sections::consumption::Consumption;
use crate::sections::defects::{Defects, OwnDefect};
use crate::sections::dependencies::{Dependency, Provide};
use crate::sections::explore::Explore;
use crate::sections::findings::Findings;
use crate::sections::limits::Limits;
use crate::sections::messages::Messages;
use crate::sections::operator::{Observation, OperatorCommand};
use crate::sections::pattern::Pattern;
use crate::sections::processes::Process;
use crate::sections::profiles::Profile;
use crate::sections::secrets::Secrets;
use crate::sections::settings::Setting;
use crate::sections::stages::{Binding, Stage};
use crate::sections::subscribers::Subscriber;
use crate::sections::totals::{Order, Terminal, Total, Witness};
use crate::yaml::source::Source;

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
    secrets: Secrets,
    /// All queries, for a database to look at.
    queries: Vec<Query>,
    /// The file's text, safe to show.
    text: String,
}

impl Manifest {
    /// Reads and checks a manifest. Nothing is started or changed.
    ///
    /// # Errors
    /// The file cannot be read, or holds mistakes: all of them are reported together.
    pub fn load(path: &Path) -> Result<Self, ManifestError> {
        let text =
            rehearsal_core::text::read(path).map_err(|source| ManifestError::Unreadable {
                path: path.to_owned(),
                source,
            })?;
        Self::parse(path, &text)
    }

    /// Checks the text of a manifest that stands, or would stand, at `path`.
    ///
    /// # Errors
    /// The text holds mistakes: all of them are reported together.
    pub fn parse(path: &Path, text: &str) -> Result<Self, ManifestError> {
        read_file(path, text, old_keys::MANIFEST, |cx, file| {
            read_manifest(cx, file, path)
        })
    }

    /// Registers the passwords and the `secrets` of this manifest.
    pub fn register_secrets(&self, redactor: &Redactor) {
        for (source, name) in &self.secrets.0 {
            redactor.add_name(*source, name);
        }
        for dependency in self.dependencies.values() {
            match &dependency.provide {
                Provide::External { url } => redactor.add_url_passwords(url),
                Provide::Container { environment, .. } => {
                    for (name, value) in environment {
                        redactor.observe_variable(name, value);
                    }
                }
                _ => {}
            }
        }
        let processes = self.processes.values().map(|it| &it.command);
        let operator = self.operator.values().map(|it| &it.command);
        let commands = processes.chain(operator).chain(&self.build);
        let default = |placeholder: &str| {
            let setting = self.settings.get(placeholder.strip_prefix("setting.")?);
            setting.map(|setting| setting.default.clone())
        };
        for command in commands.chain(&self.prepare) {
            // Values with other placeholders are registered when their process starts.
            for (name, template) in &command.environment {
                if let Ok(value) = template.render(&default) {
                    redactor.observe_variable(name, &value);
                }
            }
        }
    }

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

    /// What its author can do about a call of this wire whose message cannot be told.
    pub fn how_to_recognise(&self, dependency: &DependencyName) -> String {
        if self.messages.recognise.contains_key(dependency) {
            format!(
                "what `messages.correlate.{dependency}` names held no known id there: name the \
                 place in that call that does, or have the call carry the id"
            )
        } else {
            format!("say under `messages.correlate.{dependency}` where the id stands")
        }
    }

    /// The same of the calls that a stage is bound to.
    pub fn how_to_recognise_at(&self, stage: &StageName) -> String {
        match self.stages.get(stage).map(|stage| &stage.binding) {
            Some(Binding::Boundary { dependency, .. }) => self.how_to_recognise(dependency),
            Some(Binding::Checkpoint(_)) | None => {
                "announce it with an id of the message".to_owned()
            }
        }
    }

    /// All queries, in the order in which they stand in the file's sections.
    pub fn queries(&self) -> &[Query] {
        &self.queries
    }

    /// Where a query stands in the file, and what asks it: `rehearsal.yaml:12, …`.
    pub fn where_asked(&self, dependency: &DependencyName, sql: &str) -> Option<String> {
        let mut queries = self.queries.iter();
        let query = queries.find(|query| query.dependency == *dependency && query.sql == sql)?;
        let line = Source::new(&self.text).spot(query.span).line;
        let path = self.path.display();
        Some(format!("{path}:{line}, {}", query.title))
    }

    /// The mistakes that databases found in queries, each given by its position among
    /// [`Manifest::queries`], at their places in the file.
    pub fn refused(&self, refusals: &[(usize, Refusal)]) -> ManifestError {
        let source = Source::new(&self.text);
        let problems = refusals.iter().map(|(query, refusal)| {
            let query = &self.queries[*query];
            let byte = refusal.position.and_then(|position| {
                let mut places = query.sql.char_indices().map(|(at, _)| at);
                places.nth(position.saturating_sub(1))
            });
            let span = byte.map_or(query.span, |at| query.place(&source, at));
            Mistake {
                spot: source.spot(span),
                defect: query.defect(refusal.fault.clone(), refusal.help.clone()),
                earlier: None,
            }
        });
        let problems = problems.collect();
        let name = self.path.display().to_string();
        ManifestError::Invalid(Box::new(Invalid::new(name, self.text.clone(), problems)))
    }

    /// All defects, those of the file too.
    ///
    /// # Errors
    /// The file cannot be read, or holds mistakes.
    pub fn all_defects(&self) -> Result<IndexMap<String, OwnDefect>, ManifestError> {
        let mut all = self.defects.named.clone();
        if let Some(file) = &self.defects.file {
            all.extend(read_defects_file(&self.root.join(file))?);
        }
        Ok(all)
    }

    /// The place of the subscriber whose end this stage is said to be.
    pub fn subscriber_ending_at(&self, stage: &StageName) -> Option<usize> {
        let mut ends = self.terminal.values();
        ends.find(|end| end.stage == *stage)?.subscriber
    }

    /// The queue that a history calls so: by its name at the server, which may begin with the
    /// rehearsal's own prefix.
    pub fn queue_called(
        &self,
        of: Option<&DependencyName>,
        at_server: &str,
    ) -> Option<(&DependencyName, &String)> {
        let is_meant = |dependency: &DependencyName| of.is_none_or(|of| of == dependency);
        let mut dependencies = self.dependencies.iter().filter(|(name, _)| is_meant(name));
        let by_key =
            dependencies.find_map(|(name, it)| Some((name, it.config.queue_called(at_server)?)));
        let rest = at_server.strip_suffix(".fifo").unwrap_or(at_server);
        let ends_so = |name: &str| {
            let left = rest.strip_suffix(name.strip_suffix(".fifo").unwrap_or(name));
            left.is_some_and(|left| left.is_empty() || left.ends_with('-'))
        };
        by_key.or_else(|| {
            self.queues()
                .filter(|(dependency, name)| is_meant(dependency) && ends_so(name))
                .max_by_key(|(_, name)| name.len())
        })
    }

    /// Why nobody can tell when the system is done, if that is so. Who consumes an SQS queue is
    /// seen without being said.
    pub fn blind_to_quiet(&self) -> Option<&'static str> {
        let is_polled = |it: &Dependency| it.protocol.receiving() == Some(Receiving::Polled);
        let sees = self.settle.is_some()
            || !self.background.is_empty()
            || self.processes.values().any(|it| !it.consumes.is_empty())
            || self.dependencies.values().any(is_polled);
        (!sees).then_some(
            "nothing tells when the system is done, so quiet is not believed: say which process \
             `consumes` which queue, or, for a broker without a tap, give `background` a \
             `backlog` or `settle: 3s`",
        )
    }
}
