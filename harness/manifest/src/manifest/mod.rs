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

/// A validated manifest.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// The path of the manifest file.
    pub path: PathBuf,
    /// The manifest's directory. Commands run here, and relative paths are resolved against it.
    pub root: PathBuf,
    pub name: String,
    /// Commands that build the system. They run in order, once per run.
    pub build: Vec<Command>,
    /// Commands that set up the template database, once per run. Each rehearsal gets a copy of it.
    pub prepare: Vec<Command>,
    pub dependencies: IndexMap<DependencyName, Dependency>,
    /// The system's processes, in start order.
    pub processes: IndexMap<RoleName, Process>,
    /// Values that a scenario can override, with their defaults.
    pub settings: IndexMap<String, Setting>,
    pub messages: Messages,
    pub stages: IndexMap<StageName, Stage>,
    pub totals: IndexMap<String, Total>,
    /// The terminal states of a job. If this is empty, only `explore` can detect a lost message.
    pub terminal: IndexMap<String, Terminal>,
    /// The subscribers named in `terminal`, in order of first appearance.
    pub subscribers: Vec<Subscriber>,
    /// The stage that is reached when an operator replays a job.
    pub replay: Option<StageName>,
    /// Ordering constraints between stages.
    pub order: Vec<Order>,
    /// Stages at which a job leaves all queues and waits for an operator.
    pub resting: Vec<StageName>,
    pub attempts: Option<Attempts>,
    /// Operator commands, by name.
    pub operator: IndexMap<String, OperatorCommand>,
    /// Values that can be looked up for a single message, by name.
    pub observations: IndexMap<String, Observation>,
    /// Background tasks that must run before the system counts as idle.
    pub background: Vec<Background>,
    /// The time without any side effect after which the system counts as idle.
    pub settle: Option<Duration>,
    pub consumption: Option<Consumption>,
    /// The severity of checks that a correct system can also trigger.
    pub findings: Findings,
    pub explore: Explore,
    pub defects: Defects,
    pub limits: Limits,
    /// The default driver, which `--driver` overrides.
    pub driver: &'static str,
    /// Named sets of run options for `--profile`.
    pub profiles: Vec<Profile>,
    /// Settings that no placeholder refers to. Overriding one in a scenario would have no effect.
    pub unused_settings: Vec<String>,
    /// Warnings about the manifest, each prefixed with its location.
    pub remarks: Vec<String>,
    /// Problems that `rehearse check` rejects although a run is still possible, each prefixed with
    /// its location.
    pub objections: Vec<String>,
    /// The names of the values that logs and reports must not contain.
    secrets: Secrets,
    /// All SQL queries, kept so that a database can validate them.
    queries: Vec<Query>,
    /// The source text, with secrets masked.
    text: String,
}

impl Manifest {
    /// Reads and validates a manifest file.
    ///
    /// # Errors
    /// Fails if the file is unreadable or invalid. All validation errors are returned together.
    pub fn load(path: &Path) -> Result<Self, ManifestError> {
        let text =
            rehearsal_core::text::read(path).map_err(|source| ManifestError::Unreadable {
                path: path.to_owned(),
                source,
            })?;
        Self::parse(path, &text)
    }

    /// Validates manifest text. `path` is used in messages and to resolve relative paths, and need
    /// not exist.
    ///
    /// # Errors
    /// Returns all validation errors together.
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

    /// Returns the value of `${root}`. Commands run in the manifest's directory, so a relative root
    /// becomes `.`.
    pub fn root_for_commands(&self) -> String {
        if self.root.is_absolute() {
            self.root.display().to_string()
        } else {
            ".".to_owned()
        }
    }

    /// Returns whether reaching `stage` puts a job in a terminal state.
    pub fn is_end(&self, stage: &StageName) -> bool {
        self.terminal.values().any(|end| end.stage == *stage)
    }

    /// Returns a warning for each terminal state that is only inferred from network traffic.
    ///
    /// Traffic does not show whether a trigger blocked the write or a later statement undid it.
    pub fn unclaimed_ends(&self) -> Vec<String> {
        self.terminal
            .iter()
            .filter(|(_, end)| !self.is_backed(&end.stage))
            .map(|(name, end)| {
                format!(
                    "terminal state `{name}` (stage `{}`) is never verified against stored \
                     data; add an `observation` to it, or `reported` to a total that counts it",
                    end.stage
                )
            })
            .collect()
    }

    /// Returns a warning for each terminal state whose required write could be any of several
    /// routes.
    pub fn vague_ends(&self) -> Vec<String> {
        let routes = self.dependencies.values().flat_map(Dependency::routes);
        let writes: Vec<String> = routes.filter(|it| it.may_write()).map(Route::on).collect();
        let vague =
            |end: &Terminal| end.requires_write && end.writes.is_empty() && writes.len() > 1;
        let ends = self.terminal.iter().filter(|(_, end)| vague(end));
        ends.map(|(name, _)| {
            format!(
                "terminal state `{name}` accepts a write to any of {}; list the required routes \
                 under `writes`",
                writes.join(", ")
            )
        })
        .collect()
    }

    /// Returns whether a terminal stage is verified against the system's data, by an observation or
    /// a reported total.
    pub fn is_backed(&self, stage: &StageName) -> bool {
        self.is_observed(stage) || self.is_claimed(stage)
    }

    /// Returns whether `stage` is terminal and all of its terminal states have an observation.
    pub fn is_observed(&self, stage: &StageName) -> bool {
        let mut ends = self.terminal.values().filter(|end| end.stage == *stage);
        ends.next().is_some_and(|end| end.observed.is_some())
            && ends.all(|end| end.observed.is_some())
    }

    /// Returns whether hits of `stage` are compared with a total that the system reports.
    pub fn is_claimed(&self, stage: &StageName) -> bool {
        self.totals.values().any(|total| {
            let counts = |witness: &Witness| witness.add.contains(stage);
            total.claim.is_some() && total.witness.as_ref().is_some_and(counts)
        })
    }

    /// Returns the stage count for started attempts, if one is configured.
    pub fn attempts_witness(&self) -> Option<&Witness> {
        let total = self.attempts.as_ref()?.started.as_ref()?;
        self.totals.get(total)?.witness.as_ref()
    }

    /// Returns whether a request line matches a global stage that a total counts.
    ///
    /// Such a request belongs to no message and is checked through that total.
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

    /// Returns the protocol of a dependency. Any other name is a listening process, which uses
    /// HTTP.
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

    /// Returns the method and the normalized path of a request line.
    pub fn request_shape(&self, dependency: &DependencyName, request: &str) -> String {
        let (method, path) = request.split_once(' ').unwrap_or((request, ""));
        let path = path.split('?').next().unwrap_or_default();
        format!("{method} {}", self.path_shape(dependency, path))
    }

    /// Returns all dead-letter queues as `dependency/queue`.
    pub fn dead_letter_queues(&self) -> Vec<String> {
        self.queues()
            .filter(|(name, queue)| self.dependencies[*name].config.is_dead_letter(queue))
            .map(|(name, queue)| format!("{name}/{queue}"))
            .collect()
    }

    /// Returns all queues, each with its dependency.
    pub fn queues(&self) -> impl Iterator<Item = (&DependencyName, &String)> {
        self.dependencies.iter().flat_map(|(name, dependency)| {
            let queues = dependency.config.queues().into_iter();
            queues.map(move |queue| (name, queue))
        })
    }

    /// Returns a hint for a call to `dependency` that could not be correlated with a message.
    pub fn how_to_recognise(&self, dependency: &DependencyName) -> String {
        if self.messages.recognise.contains_key(dependency) {
            format!(
                "the selectors in `messages.correlate.{dependency}` found no known ID; add a \
                 selector that matches this call, or include the ID in the call"
            )
        } else {
            format!("set `messages.correlate.{dependency}` to the location of the job ID")
        }
    }

    /// Returns a hint for a hit of `stage` that could not be correlated with a message.
    pub fn how_to_recognise_at(&self, stage: &StageName) -> String {
        match self.stages.get(stage).map(|stage| &stage.binding) {
            Some(Binding::Boundary { dependency, .. }) => self.how_to_recognise(dependency),
            Some(Binding::Checkpoint(_)) | None => {
                "include the message ID in the checkpoint request".to_owned()
            }
        }
    }

    /// Returns all SQL queries in the manifest, in the order they were read.
    pub fn queries(&self) -> &[Query] {
        &self.queries
    }

    /// Returns the location and key path of a query, for use in messages.
    pub fn where_asked(&self, dependency: &DependencyName, sql: &str) -> Option<String> {
        let mut queries = self.queries.iter();
        let query = queries.find(|query| query.dependency == *dependency && query.sql == sql)?;
        let line = Source::new(&self.text).spot(query.span).line;
        let path = self.path.display();
        Some(format!("{path}:{line}, {}", query.title))
    }

    /// Converts database errors into manifest errors with source locations.
    ///
    /// Each error is paired with the index of its query in [`Manifest::queries`].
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

    /// Returns the mutants from both the manifest and the mutants file.
    ///
    /// # Errors
    /// Fails if the mutants file is unreadable or invalid.
    pub fn all_defects(&self) -> Result<IndexMap<String, OwnDefect>, ManifestError> {
        let mut all = self.defects.named.clone();
        if let Some(file) = &self.defects.file {
            all.extend(read_defects_file(&self.root.join(file))?);
        }
        Ok(all)
    }

    /// Returns the index of the subscriber that a terminal stage is declared for.
    pub fn subscriber_ending_at(&self, stage: &StageName) -> Option<usize> {
        let mut ends = self.terminal.values();
        ends.find(|end| end.stage == *stage)?.subscriber
    }

    /// Finds a queue by its name on the server, which may start with a per-rehearsal prefix.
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

    /// Returns a warning if the manifest gives no way to detect that the system is idle.
    ///
    /// SQS needs no configuration for this, because its consumers are detected from their polling.
    pub fn blind_to_quiet(&self) -> Option<&'static str> {
        let is_polled = |it: &Dependency| it.protocol.receiving() == Some(Receiving::Polled);
        let sees = self.settle.is_some()
            || !self.background.is_empty()
            || self.processes.values().any(|it| !it.consumes.is_empty())
            || self.dependencies.values().any(is_polled);
        (!sees).then_some(
            "cannot detect when the system is idle; add `consumes` to each worker, or add \
             `backlog` or `settle: 3s` to `background` if the broker has no proxy",
        )
    }
}
