//! The validated [`Manifest`] and its accessors.

mod env_files;
mod load;
mod names;
mod samples;
pub(crate) mod saved;
mod settings_files;
pub(crate) mod versions;
mod warnings;

pub(crate) use self::load::RootKeys;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, RoleName, StageName};
use rehearsal_core::normalized::Signature;
use rehearsal_core::redact::{self, Redactor};
use rehearsal_core::secret::{is_distinctive, is_opaque};
use rehearsal_core::text::short_list;
use rehearsal_core::url::match_path;

use self::load::{FileKind, read_file, read_manifest, read_mutants_file};
use self::versions::{Version, Versions};
use crate::error::problem::ManifestProblem;
use crate::error::{InvalidManifest, ManifestError};
use crate::presets;
use crate::protocol::http::{HTTP, Route};
use crate::protocol::{Protocol, ReceiveMode};
use crate::reader::query::{Query, QueryError};
use crate::sections::attempts::Attempts;
use crate::sections::background::Background;
use crate::sections::command::Command;
use crate::sections::consumption::Consumption;
use crate::sections::dependencies::{Dependency, Provide, UsedPreset};
use crate::sections::explore::Explore;
use crate::sections::files::Files;
use crate::sections::findings::Findings;
use crate::sections::limits::Limits;
use crate::sections::messages::Messages;
use crate::sections::mutants::{CodeMutant, Mutants};
use crate::sections::network::Network;
use crate::sections::operator::{Observation, OperatorCommand};
use crate::sections::pattern::Pattern;
use crate::sections::processes::Process;
use crate::sections::rollout::Rollout;
use crate::sections::secrets::Secrets;
use crate::sections::settings::Setting;
use crate::sections::stages::{Stage, StageTrigger};
use crate::sections::subscribers::Subscriber;
use crate::sections::totals::{Order, StageCount, Terminal, Total};
use crate::yaml::source::Source;

/// A validated manifest.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// The path of the manifest file.
    pub path: PathBuf,
    /// The manifest's directory. Commands run here, and relative paths are resolved against it.
    pub root: PathBuf,
    pub name: String,
    /// Commands that build the system. They run in order, once before the first rehearsal.
    pub build: Vec<Command>,
    /// Commands that set up the template database. Each rehearsal gets a copy of that database.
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
    /// The subscribers of the terminal states, in file order.
    pub subscribers: Vec<Subscriber>,
    /// The stage that is reached when an operator replays a job.
    pub replay: Option<StageName>,
    /// Ordering constraints between stages.
    pub order: Vec<Order>,
    /// Stages at which a job leaves all queues and waits for an operator.
    pub parked: Vec<StageName>,
    pub attempts: Option<Attempts>,
    /// Operator commands, by name.
    pub operator: IndexMap<String, OperatorCommand>,
    /// Values that can be looked up for a single message, by name.
    pub observations: IndexMap<String, Observation>,
    /// Background tasks that must run before the system counts as idle.
    pub background: Vec<Background>,
    /// How long the system must go without a side effect before it counts as idle.
    pub settle: Option<Duration>,
    pub consumption: Option<Consumption>,
    /// The severity of each kind of behavior that is not always a bug, such as redelivery.
    pub findings: Findings,
    pub explore: Explore,
    pub rollout: Rollout,
    pub mutants: Mutants,
    pub limits: Limits,
    pub network: Network,
    pub files: Files,
    /// The directories and installed packages that hold the application's code, if it names them.
    pub source: Option<Vec<String>>,
    /// The default driver, which `--driver` overrides.
    pub driver: &'static str,
    /// Settings that no placeholder refers to. Overriding one in a scenario would have no effect.
    pub unused_settings: Vec<String>,
    /// Whether any command refers to `${scratch}`.
    pub uses_scratch: bool,
    /// Warnings about the manifest, each prefixed with its location.
    pub warnings: Vec<String>,
    /// Problems that make `rehearse check` fail but do not prevent a run. Each starts with its
    /// location.
    pub lint_errors: Vec<String>,
    /// The names of the values that logs and reports must not contain.
    secrets: Secrets,
    /// The names and values of the `${env.…}` placeholders.
    env_values: Vec<(String, String)>,
    /// All SQL queries in the manifest. They are kept so that they can be validated against a
    /// database later.
    queries: Vec<Query>,
    /// The source text, with secrets masked.
    text: String,
    /// The source text as it was written.
    unmasked: Arc<str>,
    /// A digest of the text before masking.
    text_digest: u64,
    /// Set if this manifest [unites two versions](Self::with_old_version).
    versions: Option<Arc<Versions<Self>>>,
    saved: saved::SavedManifest,
}

impl Manifest {
    /// Returns the default of the setting that a placeholder such as `setting.limit` names.
    pub fn default_of(&self, placeholder: &str) -> Option<String> {
        let setting = self.settings.get(placeholder.strip_prefix("setting.")?)?;
        Some(setting.default.clone())
    }

    /// Adds the samples beside the manifest as kinds of message.
    ///
    /// # Errors
    /// If a sample is invalid, or names a queue or a process that the manifest lacks.
    pub fn with_samples(mut self) -> Result<Self, crate::sample::SampleError> {
        for sample in samples::read_all(&self)? {
            self.add_sample(sample);
        }
        Ok(self)
    }

    /// Adds the sample at `path`, which is relative to the manifest, as a kind of message.
    ///
    /// # Errors
    /// See [`Self::with_samples`].
    pub fn with_sample(mut self, path: &Path) -> Result<Self, crate::sample::SampleError> {
        self.add_sample(samples::read(&self, self.root.join(path))?);
        Ok(self)
    }

    fn add_sample(&mut self, sample: crate::SubmitSample) {
        self.saved.add_sample(&sample.path, &sample.head);
        self.messages.add_sample(sample);
    }

    /// Returns the manifest of a deployment in which this version runs beside an `old` one. `checkout` is the
    /// directory with all files of the old version.
    ///
    /// # Errors
    /// If the two contradict each other, as when different dependencies have the same address.
    pub fn with_old_version(self, old: Self, checkout: PathBuf) -> Result<Self, ManifestError> {
        let kind = FileKind::United(&old);
        let mut united = read_file(&self.path, &self.unmasked, kind, |cx, file| {
            read_manifest(cx, file, &self.path)
        })?;
        united.warnings.clone_from(&self.warnings);
        united.lint_errors.clone_from(&self.lint_errors);
        united.messages = self.messages.clone();
        united.messages.add_old_kinds(&old.messages, &old.root);
        let versions = Versions {
            old,
            new: self,
            checkout,
        };
        united.versions = Some(Arc::new(versions));
        Ok(united)
    }

    /// Returns the manifest that one version has by itself. Without an old version, that is this one.
    pub fn of(&self, version: Version) -> &Self {
        match (&self.versions, version) {
            (None, _) => self,
            (Some(versions), Version::Old) => &versions.old,
            (Some(versions), Version::New) => &versions.new,
        }
    }

    /// Returns the directory with all files of the old version, if there is one.
    pub fn old_checkout(&self) -> Option<&Path> {
        Some(&self.versions.as_ref()?.checkout)
    }

    /// Returns how `version` submits a `kind` of message. A kind that it lacks is submitted as in the other one.
    pub fn submit_of(&self, version: Version, kind: Option<&str>) -> &crate::Submit {
        let own = &self.of(version).messages;
        let united = self.messages.submit_of(kind);
        let is_own = kind.is_none_or(|kind| own.kinds.contains_key(kind));
        match own.submit_of(kind) {
            crate::Submit::None => united,
            submit if is_own && united.sample().is_none() => submit,
            _ => united,
        }
    }

    /// Returns the commands that bring the database of an earlier version up to date.
    pub fn migration(&self) -> &[Command] {
        self.rollout.migrate.as_ref().unwrap_or(&self.prepare)
    }

    /// Returns the image of each process and command that has one.
    pub fn images_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let processes = self.processes.values_mut();
        let processes = processes.map(|process| &mut process.container.settings.image);
        let operator = self.operator.values_mut().map(|one| &mut one.command);
        let commands = operator
            .chain(&mut self.prepare)
            .chain(self.messages.commands_mut());
        let commands = commands.map(|command| &mut command.image);
        processes.chain(commands).flatten()
    }

    /// Returns the form that a recording keeps. Mask its secrets before you write it.
    pub fn saved(&self) -> &saved::SavedManifest {
        &self.saved
    }

    /// Returns a text that changes with the manifest, its presets and its variables, but not
    /// with its samples. It has secrets, so keep only a digest of it.
    pub fn fingerprint(&self) -> String {
        format!(
            "{:?}",
            (self.text_digest, self.saved.presets(), &self.env_values)
        )
    }

    /// Returns whether one instance of `role` may run several jobs at once.
    pub fn is_concurrent(&self, role: &RoleName) -> bool {
        let queues = self
            .processes
            .get(role)
            .into_iter()
            .flat_map(|process| &process.consumes);
        let mut libraries =
            queues.filter_map(|(dependency, _)| self.dependencies[dependency].library());
        libraries.any(|library| library.preset.is_concurrent)
    }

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
        read_file(path, text, FileKind::Manifest, |cx, file| {
            read_manifest(cx, file, path)
        })
    }

    /// Tells `redactor` to mask the values listed under `secrets`, and those that it can recognize in
    /// the manifest and in the project's env files and settings files.
    pub fn register_secrets(&self, redactor: &Redactor) {
        for name in self.own_names() {
            redactor.add_public(&name);
        }
        for (source, name) in &self.secrets.0 {
            redactor.add_name(*source, name);
        }
        for (name, value) in &self.env_values {
            self.register_variable(redactor, name, value);
        }
        for dependency in self.dependencies.values() {
            match &dependency.provide {
                Provide::External { url } => redactor.add_url_passwords(url),
                Provide::Container { environment, .. } => {
                    for (name, value) in environment {
                        self.register_variable(redactor, name, value);
                    }
                }
                _ => {}
            }
        }
        let processes = self.processes.values().map(|process| &process.command);
        let operator = self
            .operator
            .values()
            .map(|operator_command| &operator_command.command);
        let commands = processes.chain(operator).chain(&self.build);
        let commands = commands.chain(self.messages.commands());
        let default = |placeholder: &str| self.default_of(placeholder);
        // With a dummy host in place of a URL placeholder, the literal rest of the URL can be
        // searched for secrets.
        let any_url = |placeholder: &str| {
            default(placeholder).or_else(|| {
                placeholder
                    .ends_with("url")
                    .then(|| "http://host".to_owned())
            })
        };
        let mut texts = Vec::new();
        let migration = self.rollout.migrate.iter().flatten();
        for command in commands.chain(&self.prepare).chain(migration) {
            let root = |placeholder: &str| (placeholder == "root").then(|| ".".to_owned());
            let templates = command.words.iter().chain(command.environment.values());
            texts.extend(templates.filter_map(|template| template.render(&root).ok()));
            // Only `${setting.…}` placeholders can be filled in at this point. A variable that uses
            // any other placeholder is passed to the redactor later, when the process starts.
            for (name, template) in &command.environment {
                if let Ok(value) = template.render(&default) {
                    self.register_variable(redactor, name, &value);
                } else if let Ok(url) = template.render(&any_url) {
                    redactor.guess_url_parts(name, &url);
                }
            }
        }
        self.register_files(redactor, &texts);
        if let Some(versions) = &self.versions {
            versions.old.register_secrets(redactor);
        }
    }

    /// Registers the secrets in the files that the system may load. `texts` has the arguments and
    /// the variables of its commands, which can name such a file, as in `--env-file=keys`.
    fn register_files(&self, redactor: &Redactor, texts: &[String]) {
        let words = texts
            .iter()
            .flat_map(|text| text.split([' ', '=', ',', ';', '"', '\'']));
        let words = words.collect();
        for (name, value) in env_files::variables(&self.root, &words) {
            // Such a file exists to hold secrets, so a value is suspect under any name.
            let is_one_word =
                !value.contains([' ', ':', '@', ',', '{']) && !value.starts_with(['/', '.']);
            if is_one_word && is_opaque(&value) && !self.has_name_with(&value) {
                redactor.add_name(redact::Source::Variable, &name);
            }
            self.register_variable(redactor, &name, &value);
        }
        for path in settings_files::find(&self.root, &words) {
            rehearsal_core::settings::register_file(redactor, &path);
        }
    }

    /// Passes a variable to `redactor`, which guesses whether it is a secret. There is no guess if
    /// the value is distinctive and occurs in one of the system's names.
    fn register_variable(&self, redactor: &Redactor, name: &str, value: &str) {
        if is_distinctive(value) && self.has_name_with(value) {
            redactor.observe_variable(name, value);
        } else {
            redactor.guess_variable(name, value);
        }
    }

    /// Returns whether `value` occurs in one of the system's [names](Self::own_names).
    fn has_name_with(&self, value: &str) -> bool {
        let is_queue = |dependency: &Dependency| dependency.config.find_queue(value).is_some();
        self.own_names().iter().any(|own| own.contains(value))
            || self.dependencies.values().any(is_queue)
    }

    /// Returns the names of the system, its directory, and its dependencies, processes, stages and
    /// queues. Saved results refer to these names, so a guess must not mask them.
    fn own_names(&self) -> Vec<String> {
        let root = std::path::absolute(Path::new(".").join(&self.root)).unwrap_or_default();
        let dependencies = self.dependencies.keys().map(DependencyName::as_str);
        let names = dependencies
            .chain(self.processes.keys().map(RoleName::as_str))
            .chain(self.stages.keys().map(StageName::as_str))
            .chain(self.queues().map(|(_, queue)| queue.as_str()))
            .chain([self.name.as_str()])
            .chain(root.to_str());
        names.map(str::to_owned).collect()
    }

    /// Returns the value of `${root}`, which is the manifest's directory. If that path is relative,
    /// returns `.` instead, because commands already run in that directory.
    pub fn root_for_commands(&self) -> String {
        if self.root.is_absolute() {
            self.root.display().to_string()
        } else {
            ".".to_owned()
        }
    }

    /// Returns whether `name` is a service whose address `command` gets. The command can store that
    /// address, for example in a job, so that another process connects to it.
    pub fn passes_service_to(&self, command: &Command, name: &DependencyName) -> bool {
        self.protocol_of(name).is_service() && self.given_to(command).any(|given| given == name)
    }

    /// Returns whether a dependency has an `address`, which only a redirected process can use.
    pub fn has_addresses(&self) -> bool {
        self.dependencies
            .values()
            .any(|dependency| !dependency.addresses.is_empty())
    }

    /// Returns the dependencies whose placeholders `command` has.
    pub fn given_to(&self, command: &Command) -> impl Iterator<Item = &DependencyName> {
        self.dependencies.keys().filter(move |name| {
            let mut placeholders = command.placeholders();
            placeholders.any(|placeholder| placeholder.split('.').next() == Some(name.as_str()))
        })
    }

    /// Returns the commands that run beside the processes, or before them.
    pub fn commands(&self) -> impl Iterator<Item = &Command> {
        let operator = self
            .operator
            .values()
            .map(|operator_command| &operator_command.command);
        let migration = self.rollout.migrate.iter().flatten();
        (self.prepare.iter().chain(migration).chain(operator)).chain(self.messages.commands())
    }

    /// Returns whether a process or an operator command is told to use an HTTP proxy.
    pub fn sets_proxy_variables(&self) -> bool {
        let processes = self.processes.values().map(|process| &process.command);
        let commands = processes.chain(
            self.operator
                .values()
                .map(|operator_command| &operator_command.command),
        );
        let mut names = commands.flat_map(|command| command.environment.keys());
        names.any(|name| {
            let known = ["http_proxy", "https_proxy", "all_proxy"];
            known
                .iter()
                .any(|variable| name.eq_ignore_ascii_case(variable))
        })
    }

    /// Returns whether reaching `stage` puts a job in a terminal state.
    pub fn is_terminal(&self, stage: &StageName) -> bool {
        self.terminal
            .values()
            .any(|terminal| terminal.stage == *stage)
    }

    /// Returns a warning for each terminal state that is never checked against stored data.
    ///
    /// Calls alone are not proof: a trigger can block a write, or a later statement can undo it.
    pub fn unverified_terminal_warnings(&self) -> Vec<String> {
        self.terminal
            .iter()
            .filter(|(_, terminal)| !self.is_verified(&terminal.stage))
            .map(|(name, terminal)| {
                format!(
                    "terminal state `{name}` (stage `{}`) is never verified against stored \
                     data; add an `observation` to the state, or add `reported` to a total that \
                     counts the stage",
                    terminal.stage
                )
            })
            .collect()
    }

    /// Returns a warning for each terminal state that has `requires_write` but no `writes`. There
    /// is no warning if only one route accepts writes.
    pub fn ambiguous_write_warnings(&self) -> Vec<String> {
        let routes = self.dependencies.values().flat_map(Dependency::routes);
        let writes: Vec<String> = routes
            .filter(|route| route.may_write())
            .map(Route::request_line)
            .collect();
        let is_ambiguous = |terminal: &Terminal| {
            terminal.requires_write && terminal.writes.is_empty() && writes.len() > 1
        };
        let terminals = self
            .terminal
            .iter()
            .filter(|(_, terminal)| is_ambiguous(terminal));
        terminals.map(|(name, _)| {
            format!(
                "terminal state `{name}` accepts a write to any of {}; list the required routes \
                 under `writes`",
                short_list(&writes)
            )
        })
        .collect()
    }

    /// Returns whether the manifest checks a terminal stage against the system's stored data. See
    /// [`Self::has_observation`] and [`Self::is_reported`] for the two ways to do that.
    pub fn is_verified(&self, stage: &StageName) -> bool {
        self.has_observation(stage) || self.is_reported(stage)
    }

    /// Returns whether at least one terminal state uses `stage`, and all such states have an
    /// `observation` key.
    pub fn has_observation(&self, stage: &StageName) -> bool {
        let mut terminals = self
            .terminal
            .values()
            .filter(|terminal| terminal.stage == *stage);
        terminals
            .next()
            .is_some_and(|terminal| terminal.expectation.is_some())
            && terminals.all(|terminal| terminal.expectation.is_some())
    }

    /// Returns whether a total with a `reported` query counts `stage`.
    pub fn is_reported(&self, stage: &StageName) -> bool {
        self.totals.values().any(|total| {
            let counts = |observed: &StageCount| observed.add.contains(stage);
            total.reported.is_some() && total.observed.as_ref().is_some_and(counts)
        })
    }

    /// Returns how started attempts are counted, if the manifest sets `attempts.started`.
    pub fn attempts_count(&self) -> Option<&StageCount> {
        let total = self.attempts.as_ref()?.started.as_ref()?;
        self.totals.get(total)?.observed.as_ref()
    }

    /// Returns whether a total counts `request` through a stage with `global: true`.
    ///
    /// Such a request belongs to no message, so only the total checks it.
    pub fn is_global_request(&self, dependency: &DependencyName, request: &str) -> bool {
        let Some((method, path)) = request.split_once(' ') else {
            return false;
        };
        let matches_request = |stage: &Stage| match &stage.trigger {
            StageTrigger::Call {
                dependency: owner,
                pattern:
                    Pattern::Request {
                        method: stage_method,
                        path: pattern,
                    },
                ..
            } => {
                owner == dependency
                    && (stage_method == "*" || stage_method.eq_ignore_ascii_case(method))
                    && match_path(pattern, path).is_some()
            }
            StageTrigger::Call {
                dependency: owner,
                pattern: Pattern::Action { action, .. },
                ..
            } => owner == dependency && action == method,
            _ => false,
        };
        let counted = |name: &StageName| {
            let mut counts = self
                .totals
                .values()
                .filter_map(|total| total.observed.as_ref());
            counts.any(|observed| observed.add.contains(name))
        };
        let mut stages = self.stages.iter();
        stages.any(|(name, stage)| stage.global && matches_request(stage) && counted(name))
    }

    /// Returns the protocol of a dependency. Any other name refers to a listening process, which
    /// uses HTTP.
    pub fn protocol_of(&self, dependency: &DependencyName) -> &'static dyn Protocol {
        let known = self.dependencies.get(dependency);
        known.map_or(HTTP, |known| known.protocol)
    }

    /// Replaces the IDs in a request's URL path with placeholders.
    pub fn normalize_path(&self, dependency: &DependencyName, path: &str) -> String {
        let routes = self
            .dependencies
            .get(dependency)
            .map_or(&[][..], Dependency::routes);
        rehearsal_core::normalized::path::without_ids(
            path,
            routes.iter().map(|route| route.path.as_str()),
        )
    }

    /// Returns all queues, each with its dependency.
    pub fn queues(&self) -> impl Iterator<Item = (&DependencyName, &String)> {
        self.dependencies.iter().flat_map(|(name, dependency)| {
            let queues = dependency.config.queues().into_iter();
            queues.map(move |queue| (name, queue))
        })
    }

    /// If the system recovers the jobs of `dependency` too late for `limits.idle`, says so.
    pub fn slow_recovery(&self, dependency: &DependencyName) -> Option<String> {
        let declared = self.dependencies.get(dependency)?;
        let time = declared
            .recovery
            .filter(|recovery| *recovery > self.limits.idle)?;
        let library = declared.preset.as_ref().map(|preset| &preset.library);
        let name = library.map_or("the system", |library| &library.preset.library);
        Some(format!(
            "{name} recovers a job after {}",
            rehearsal_core::duration::describe(time)
        ))
    }

    /// Describes how the calls to `dependency` contradict its preset, if they do.
    pub fn preset_mismatch(
        &self,
        dependency: &DependencyName,
        calls: &[&Signature],
    ) -> Option<String> {
        let declared = self.dependencies.get(dependency)?;
        let UsedPreset { library, line } = declared.preset.as_ref()?;
        let place = format!(
            "`uses: {}` ({}:{line})",
            library.preset.name,
            self.path.display()
        );
        // The library is right, but its queue can be wrong: the manifest relies on the default
        // queue, and the calls use only undeclared ones.
        if library.matches(calls) {
            let used = library.queues_in(calls);
            let is_declared = |queue: &String| library.queues.contains(queue);
            let entry = |queue: &String| {
                let (key, value) = presets::queue_entry(queue);
                format!("{key}: {value}")
            };
            let entries: Vec<String> = used.iter().map(entry).collect();
            return (!used.is_empty() && !used.iter().any(is_declared) && library.is_default())
                .then(|| {
                    format!(
                        "{place} declares the default queue, but the system uses others; add \
                         `queues: {{ {} }}` to `{dependency}`",
                        entries.join(", ")
                    )
                });
        }
        let fix = match presets::recognize(declared.protocol, calls) {
            Some(other) => {
                let prefix = other
                    .prefix
                    .map(|prefix| format!(" with `prefix: {prefix:?}`"));
                let prefix = prefix.unwrap_or_default();
                format!("they match `uses: {}`{prefix}", other.preset.name)
            }
            None => library.preset.version_advice(),
        };
        Some(format!(
            "no call to `{dependency}` has matched {place}; {fix}"
        ))
    }

    /// Returns whether the harness itself finds the IDs in calls to `dependency`.
    pub fn correlates_automatically(&self, dependency: &DependencyName) -> bool {
        self.dependencies.contains_key(dependency)
            && !self.messages.correlate.contains_key(dependency)
    }

    /// Returns whether any dependency needs the harness to follow the IDs that the system generates.
    pub fn follows_generated_ids(&self) -> bool {
        self.messages.correlate.len() < self.dependencies.len()
    }

    /// Returns a hint for a call to `dependency` that could not be correlated with a message.
    pub fn correlation_hint(&self, dependency: &DependencyName) -> String {
        if self.messages.correlate.contains_key(dependency) {
            format!(
                "the selectors in `messages.correlate.{dependency}` found no known ID; add a \
                 selector that matches this call, or include the ID in the call"
            )
        } else {
            format!(
                "the call has no ID of a message, and no value that appeared with one; include \
                 the job ID in the call, or set `messages.correlate.{dependency}`"
            )
        }
    }

    /// Returns a hint for when a process reaches `stage` with an unknown message.
    pub fn stage_correlation_hint(&self, stage: &StageName) -> String {
        match self.stages.get(stage).map(|stage| &stage.trigger) {
            Some(StageTrigger::Call { dependency, .. }) => self.correlation_hint(dependency),
            Some(StageTrigger::Checkpoint(_)) | None => {
                "include the message ID in the checkpoint request".to_owned()
            }
        }
    }

    /// Returns all SQL queries in the manifest, in the order they were read.
    pub fn queries(&self) -> &[Query] {
        &self.queries
    }

    /// Describes where a query is defined, for use in error messages. The text includes the file,
    /// the line and the manifest key.
    pub fn query_location(&self, dependency: &DependencyName, sql: &str) -> Option<String> {
        let mut queries = self.queries.iter();
        let query = queries.find(|query| query.dependency == *dependency && query.sql == sql)?;
        let line = Source::new(&self.text).locate(query.span).line;
        let path = self.path.display();
        Some(format!("{path}:{line}, {}", query.title))
    }

    /// Converts a database's query errors into a manifest error with source locations.
    ///
    /// Each entry of `errors` holds an index into [`Manifest::queries`] and the error for that
    /// query.
    pub fn query_errors(&self, errors: &[(usize, QueryError)]) -> ManifestError {
        let source = Source::new(&self.text);
        let problems = errors.iter().map(|(query, error)| {
            let query = &self.queries[*query];
            let byte = error.position.and_then(|position| {
                let mut offsets = query.sql.char_indices().map(|(at, _)| at);
                offsets.nth(position.saturating_sub(1))
            });
            let span = byte.map_or(query.span, |at| query.span_at(&source, at));
            ManifestProblem {
                location: source.locate(span),
                kind: query.to_error_kind(error.message.clone(), error.help.clone()),
                conflict: None,
            }
        });
        let problems = problems.collect();
        let name = self.path.display().to_string();
        ManifestError::Invalid(Box::new(InvalidManifest::new(
            name,
            self.text.clone(),
            problems,
        )))
    }

    /// Returns the mutants from both the manifest and the mutants file.
    ///
    /// # Errors
    /// Fails if the mutants file is unreadable or invalid.
    pub fn all_mutants(&self) -> Result<IndexMap<String, CodeMutant>, ManifestError> {
        let mut all = self.mutants.named.clone();
        if let Some(file) = &self.mutants.file {
            all.extend(read_mutants_file(&self.root.join(file))?);
        }
        Ok(all)
    }

    /// Returns the subscriber index for a terminal stage.
    pub fn subscriber_for_stage(&self, stage: &StageName) -> Option<usize> {
        let mut terminals = self.terminal.values();
        terminals
            .find(|terminal| terminal.stage == *stage)?
            .subscriber
    }

    /// Returns whether `queue` only collects the system's results. Its messages are not work that is
    /// left to do.
    pub fn is_output_queue(&self, dependency: &DependencyName, queue: &str) -> bool {
        let config = &self.dependencies[dependency].config;
        let is_input = |submit: &crate::Submit| matches!(submit, crate::Submit::Queue(to) if to.dependency == *dependency && to.queue == queue);
        config.is_unconsumed(queue)
            && !config.is_dead_letter(queue)
            && !self.messages.submits().any(is_input)
    }

    /// Finds a queue by its name on the server, which may start with a per-rehearsal prefix.
    pub fn find_queue(
        &self,
        owner: Option<&DependencyName>,
        server_name: &str,
    ) -> Option<(&DependencyName, &String)> {
        let is_selected =
            |dependency: &DependencyName| owner.is_none_or(|owner| owner == dependency);
        let mut dependencies = self
            .dependencies
            .iter()
            .filter(|(name, _)| is_selected(name));
        let by_key = dependencies.find_map(|(name, dependency)| {
            Some((name, dependency.config.find_queue(server_name)?))
        });
        // Otherwise accept `NAME` or `PREFIX-NAME`. The longest name wins, so `run1-big-orders` is
        // the queue `big-orders` and not `orders`.
        let rest = server_name.strip_suffix(".fifo").unwrap_or(server_name);
        let is_suffix = |name: &str| {
            let prefix = rest.strip_suffix(name.strip_suffix(".fifo").unwrap_or(name));
            prefix.is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('-'))
        };
        by_key.or_else(|| {
            self.queues()
                .filter(|(dependency, name)| is_selected(dependency) && is_suffix(name))
                .max_by_key(|(_, name)| name.len())
        })
    }

    /// Returns whether `role` consumes from a broker that assigns partitions to it.
    pub fn has_partitions(&self, role: &RoleName) -> bool {
        let mut queues = self
            .processes
            .get(role)
            .into_iter()
            .flat_map(|process| &process.consumes);
        queues.any(|(broker, _)| {
            self.protocol_of(broker).receive_mode() == Some(ReceiveMode::Assigned)
        })
    }

    /// Returns a warning if the manifest gives no way to detect that the system is idle.
    ///
    /// SQS needs no configuration for this, because its consumers are detected from their polling.
    pub fn idle_detection_warning(&self) -> Option<&'static str> {
        let is_polled = |dependency: &Dependency| {
            dependency.protocol.receive_mode() == Some(ReceiveMode::Polled)
        };
        let can_detect = self.settle.is_some()
            || !self.background.is_empty()
            || self
                .processes
                .values()
                .any(|process| !process.consumes.is_empty())
            || self.dependencies.values().any(is_polled);
        (!can_detect).then_some(
            "cannot detect when the system is idle; add `consumes` to each worker, or add \
             `backlog` or `settle: 3s` to `background` if the broker has no proxy",
        )
    }
}
