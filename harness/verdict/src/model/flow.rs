//! The *flow*: the calls that one message causes without faults, each with what it does. Findings
//! use it to name the place of a fault, and to recognize the shape of a bug.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::call::{PartitionUse, ReplyKind};
use rehearsal_core::evidence::{AnsweredCall, Hit, Moment, interned, is_default};
use rehearsal_core::ids::{DependencyName, Incarnation, RoleName};
use rehearsal_core::normalized::{NormalizedCall, Signature, SqlDetail, StatementFacts, Verb};
use rehearsal_core::redact::redactor;
use rehearsal_core::state::StoreKind;
use rehearsal_core::url::match_path;
use rehearsal_manifest::presets::{KnownWindow, Library, Shape};
use rehearsal_manifest::protocol::{QueueOperation, queue_operation};
use rehearsal_manifest::sample::action_of;
use rehearsal_manifest::{Dependency, Manifest, Submit};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::compare::Difference;
use crate::model::fault_kind::{FaultClass, FaultKind};
use crate::model::point::{CrashPoint, Phase, TestCase};
use crate::model::routine::Routine;
use crate::model::trace::Trace;

/// Redis commands are named with their keys if that takes no more characters than this. A title
/// has two names, and should fit on one line.
const MAX_NAME_LEN: usize = 40;
/// A sequence keeps no more events than this, because a retry loop can make thousands of calls.
const MAX_EVENTS: usize = 500;

/// What a call does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CallKind {
    /// It changes nothing that outlives a crash of the caller.
    Read,
    /// It receives a message that stays in its queue.
    Receive,
    /// It receives a message and removes it.
    Take,
    /// It removes a message that was received earlier.
    Acknowledge,
    Enqueue,
    /// It is a write to a service that cannot recognize a repeat.
    Request,
    /// It is a write to a service that can recognize a repeat.
    IdempotentRequest,
    /// It takes a lock that a crash does not release.
    Lock,
    Write,
}

/// One call of a [`Flow`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlowCall {
    pub process: RoleName,
    pub call: NormalizedCall,
    pub reply: ReplyKind,
    pub kind: CallKind,
    /// See [`AnsweredCall::is_awaited`].
    pub is_awaited: bool,
    /// Whether the call contains an ID of its message.
    #[serde(default, skip_serializing_if = "is_default")]
    pub names_message: bool,
    /// It affects no ID, and no test's result. It can show that a finding is a library's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<Source>,
    /// Why `source` is not a line, if it was looked up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_line: Option<MissingLine>,
    /// The name of the job that the call enqueues, takes or finishes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// See [`AnsweredCall::partition`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<Box<PartitionUse>>,
}

/// The code that makes a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Source {
    Line {
        file: String,
        line: u32,
        function: String,
        excerpt: String,
        /// Whether the file is in an installed package, and so not in the repository.
        is_installed: bool,
    },
    /// The library with this name makes the call by itself.
    Library(String),
}

/// The reason why a call has no source line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MissingLine {
    /// The run that records stacks has failed.
    RunFailed,
    /// Its process has recorded no frame for any call.
    NoStacks,
    /// No stack of its process has a frame of the application.
    OnlyLibraries,
    /// Its own stack does not lead to the code that has asked for it.
    OtherTask,
    /// The run that records stacks has not made it, or has made it from several lines.
    Ambiguous,
}

/// One call of the run that records stacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SourcedCall {
    pub process: RoleName,
    #[serde(with = "interned::call")]
    pub call: Arc<NormalizedCall>,
    pub reply: ReplyKind,
    pub source: Option<Source>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_line: Option<MissingLine>,
}

impl Source {
    /// Returns a short text such as `views.py:12` or `inside Celery`.
    pub fn label(&self) -> String {
        match self {
            Self::Line { file, line, .. } => {
                format!("{}:{line}", file.rsplit('/').next().unwrap_or(file))
            }
            Self::Library(name) => format!("inside {name}"),
        }
    }
}

/// A worker library that the system uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedLibrary {
    pub name: String,
    pub(crate) dependency: DependencyName,
    /// The places in which the library is known to lose or repeat a job.
    pub(crate) windows: Vec<KnownWindow>,
    /// The addresses of the library's own state, such as `asynq:*` or `river_job.attempt`.
    pub(crate) bookkeeping: Vec<String>,
}

/// The calls that one message causes, and the facts about the system that explain them. It is saved
/// with the plan, so that `rehearse merge` needs no manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flow {
    /// See [`TestCase::kind`].
    pub kind: Option<String>,
    pub calls: Vec<FlowCall>,
    /// The processes that answer requests.
    pub servers: BTreeSet<RoleName>,
    pub databases: BTreeSet<DependencyName>,
    pub libraries: Vec<UsedLibrary>,
    /// The request that submits the message, such as `POST /orders/{}`, with the process that gets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<(RoleName, String)>,
    /// The manifest's `limits.outage`.
    #[serde(default)]
    pub outage: Duration,
    /// Whether a schedule submits the message again and again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_periodic: bool,
    /// Whether the work changes files, which no call shows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_files: bool,
}

/// One event of a test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    Call {
        by: Incarnation,
        call: NormalizedCall,
        kind: CallKind,
    },
    /// The fault with the index `part` in the test was triggered for the first time.
    Fault { by: Incarnation, part: usize },
}

impl Event {
    /// Returns whether this is an occurrence of `call`.
    pub(crate) fn is(&self, call: &FlowCall) -> bool {
        // A poll that finds nothing is the same call as a delivery.
        matches!(self, Self::Call { by, call: made, kind }
            if by.role == call.process
                && call.call.covers(made)
                && (kind.is_delivery() || !call.kind.is_delivery()))
    }
}

impl CallKind {
    fn of(answered: &AnsweredCall, manifest: &Manifest) -> Self {
        let call = &answered.call.normalized;
        let dependency = manifest.dependencies.get(&call.dependency);
        let service = dependency.filter(|dependency| dependency.protocol.is_service());
        // A message is settled when it is deleted or released.
        match (answered.received > 0, answered.settled > 0) {
            (true, true) => Self::Take,
            (true, false) => Self::Receive,
            (false, true) => Self::Acknowledge,
            _ if answered.sent > 0 || is_unconfirmed_send(answered) => Self::Enqueue,
            _ => match service {
                Some(service) if answered.wrote => {
                    Self::of_request(manifest, service, &call.signature)
                }
                None if answered.call.takes_permanent_lock => Self::Lock,
                // Any other change to a message only extends its lease.
                None if answered.is_durable && answered.kind != ReplyKind::Messages => Self::Write,
                _ => Self::Read,
            },
        }
    }

    fn of_request(manifest: &Manifest, service: &Dependency, signature: &Signature) -> Self {
        let Signature::Request { method, path } = signature else {
            return Self::Request;
        };
        let route = service.routes().iter().find(|route| {
            ["*", method].contains(&route.method.as_str())
                && match_path(&route.path, path).is_some()
        });
        // A setting can leave the name empty, which turns deduplication off.
        let key_header = route
            .and_then(|route| route.key_header.as_ref())
            .map(|header| header.render(&|placeholder| manifest.default_of(placeholder)));
        if route.is_some_and(|route| !route.is_write(method) && !route.store) {
            Self::Read
        } else if key_header.is_some_and(|name| name.as_deref() != Ok(""))
            || matches!(method.as_str(), "PUT" | "DELETE")
        {
            Self::IdempotentRequest
        } else {
            Self::Request
        }
    }

    pub fn is_delivery(self) -> bool {
        matches!(self, Self::Receive | Self::Take)
    }

    pub(crate) fn is_request(self) -> bool {
        matches!(self, Self::Request | Self::IdempotentRequest)
    }
}

impl UsedLibrary {
    /// Returns whether the table `name`, or one of its columns, is bookkeeping.
    fn has_table(&self, name: &str) -> bool {
        self.bookkeeping
            .iter()
            .any(|address| match address.strip_suffix('*') {
                Some(prefix) => name.starts_with(prefix),
                None => address.split('.').next() == Some(name),
            })
    }

    /// Returns whether the key or function `name` is in the library's namespace.
    pub(crate) fn owns(&self, name: &str) -> bool {
        let mut prefixes = self
            .bookkeeping
            .iter()
            .filter_map(|address| address.split('*').next());
        let first_word = name.split(|c: char| !c.is_alphanumeric()).next();
        first_word.is_some_and(|word| self.name.eq_ignore_ascii_case(word))
            || prefixes.any(|prefix| !prefix.is_empty() && name.starts_with(prefix))
    }
}

impl FlowCall {
    pub(crate) fn of(answered: &AnsweredCall, manifest: &Manifest) -> Self {
        Self {
            process: answered.call.incarnation.role.clone(),
            call: (*answered.call.normalized).clone(),
            reply: answered.kind,
            kind: CallKind::of(answered, manifest),
            is_awaited: answered.is_awaited,
            names_message: answered.call.names_message,
            source: None,
            missing_line: None,
            job: answered.job.clone(),
            partition: answered.partition.clone(),
        }
    }

    /// Says what a library's call does, such as "takes the job `mail`". Returns `None` if the call's own
    /// name says more.
    pub(crate) fn purpose(&self) -> Option<String> {
        let verb = match self.kind {
            CallKind::Receive | CallKind::Take => "takes",
            // A commit is named after its statements, which may be the application's.
            _ if matches!(self.call.signature, Signature::Commit(_)) => return None,
            CallKind::Enqueue => "enqueues",
            CallKind::Acknowledge => "finishes",
            _ => return None,
        };
        match &self.job {
            Some(job) => Some(format!("{verb} the job `{job}`")),
            None => is_script(&self.call).then(|| format!("{verb} the job")),
        }
    }

    /// Returns whether this call may be the one that writes the record of `difference`.
    pub(crate) fn writes(&self, difference: &Difference) -> bool {
        may_name(&self.call, difference)
    }
}

/// Gives the name of a job to the calls that enqueue, deliver and finish it.
fn name_jobs(mut calls: Vec<FlowCall>) -> Vec<FlowCall> {
    // A queue of IDs shows the name only in the call that loads the job. Move it to the delivery.
    for index in 0..calls.len() {
        if !calls[index].kind.is_delivery()
            && let Some(name) = calls[index].job.take()
        {
            let process = calls[index].process.clone();
            let mut earlier = calls[..index].iter_mut();
            if let Some(delivery) =
                earlier.rfind(|call| call.process == process && call.kind.is_delivery())
            {
                delivery.job = Some(name);
            }
        }
    }
    // Copy it from there to the enqueue before the delivery, and to the acknowledgment after it.
    for index in 0..calls.len() {
        let (earlier, later) = calls.split_at(index);
        let call = &calls[index];
        let candidates = match call.kind {
            CallKind::Enqueue => later,
            CallKind::Acknowledge => earlier,
            _ => continue,
        };
        let mut names = candidates
            .iter()
            .filter(|other| {
                other.kind.is_delivery() && other.call.dependency == call.call.dependency
            })
            .map(|delivery| delivery.job.clone());
        // Jobs can overtake each other, so the order does not tell which of several is meant.
        let name = names
            .next()
            .filter(|first| names.all(|other| other == *first));
        calls[index].job = name.flatten();
    }
    calls
}

fn is_script(call: &NormalizedCall) -> bool {
    let Signature::Commands(commands) = &call.signature else {
        return false;
    };
    commands.iter().any(|command| command.starts_with("EVAL"))
}

/// Returns whether `call` may use the record of `difference`. A call has no values here, so it can
/// match only a path, a table or a whole server.
pub(crate) fn may_name(call: &NormalizedCall, difference: &Difference) -> bool {
    let is_same_server = call.dependency.as_str() == difference.store;
    match (difference.store_kind, &call.signature) {
        (StoreKind::Requests, Signature::Request { path, .. }) => {
            // The address `payments/charges/*` matches the path `/charges/{}`.
            let address = difference.address.split('/').skip(1);
            let segments = path.trim_start_matches('/').split('/');
            let fits = |(of_address, of_path): (&str, &str)| {
                of_address == of_path || of_address.contains('*') || of_path == "{}"
            };
            is_same_server
                && address.clone().count() == segments.clone().count()
                && address.zip(segments).all(fits)
        }
        (StoreKind::Requests | StoreKind::Keys | StoreKind::Objects, _) => is_same_server,
        (StoreKind::Table, _) => table_of(difference).is_some_and(|table| {
            let statements = call.facts.statements().iter();
            statements
                .flat_map(StatementFacts::tables)
                .any(|named| named == table)
        }),
        _ => false,
    }
}

/// Returns the table of `difference` as the facts of a call name it.
pub(crate) fn table_of(difference: &Difference) -> Option<String> {
    // The store's name can start with its database and schema.
    let table = difference.store.rsplit([':', '.']).next()?;
    (difference.store_kind == StoreKind::Table).then(|| table.to_lowercase())
}

/// No reply shows the effect of an AMQP publish without confirms, which is the default of most clients.
fn is_unconfirmed_send(answered: &AnsweredCall) -> bool {
    let Signature::Action {
        action,
        queue: Some(_),
    } = &answered.call.normalized.signature
    else {
        return false;
    };
    !answered.is_awaited && queue_operation(action) == Some(QueueOperation::Send)
}

/// Puts the calls of a request before those of its job, if one process makes both.
///
/// If that process enqueues inside a transaction, the job can be delivered before the commit:
/// `insert, enqueue, receive, commit`. The commit would then look like a call of the job, so this
/// returns `insert, enqueue, commit, receive`. Each call comes with whether it leaves a transaction open.
fn defer_own_deliveries(calls: impl Iterator<Item = (FlowCall, bool)>) -> Vec<FlowCall> {
    let mut ordered: Vec<FlowCall> = Vec::new();
    // The latest call of the open transaction, which gives its process and database.
    let mut transaction: Option<FlowCall> = None;
    let mut deferred = Vec::new();
    for (call, is_in_transaction) in calls {
        let open = transaction
            .as_ref()
            .filter(|open| open.process == call.process);
        let is_to_same_database =
            open.is_some_and(|open| open.call.dependency == call.call.dependency);
        let has_enqueued = ordered
            .iter()
            .any(|earlier| earlier.kind == CallKind::Enqueue && earlier.process == call.process);
        let is_own_delivery =
            open.is_some() && !is_to_same_database && has_enqueued && call.kind.is_delivery();
        let ends_transaction = is_to_same_database && !is_in_transaction;
        if is_own_delivery {
            deferred.push(call);
        } else if ends_transaction {
            transaction = None;
            ordered.push(call);
            ordered.append(&mut deferred);
        } else {
            // A deferred delivery waits for its own transaction, so no other may replace that one.
            if is_in_transaction && deferred.is_empty() {
                transaction = Some(call.clone());
            }
            ordered.push(call);
        }
    }
    ordered.append(&mut deferred);
    ordered
}

fn route_of(submit: &Submit) -> Option<(RoleName, String)> {
    let route = if let Submit::Request(request) = submit {
        let path = request.path.render(&|_| Some("{}".to_owned())).ok()?;
        format!("{} {}", request.method, path.split('?').next()?)
    } else {
        let request = submit.sample()?.head.request.as_ref()?;
        format!("{} {}", request.method, request.route())
    };
    Some((
        submit.role()?.clone(),
        redactor().stable(&route).into_owned(),
    ))
}

/// Returns when a call took effect. A broker can deliver a message before it answers the sender.
fn time_of(answered: &AnsweredCall) -> Moment {
    if answered.sent > 0 && answered.received == 0 {
        answered.call.began
    } else {
        answered.answered
    }
}

/// Returns the name of a call in a sentence, such as `insert into orders` or `DeleteMessage`.
pub(crate) fn short_name(call: &NormalizedCall) -> String {
    let text = call.to_string();
    match &call.signature {
        Signature::Statements(_) | Signature::Commit(_) => SqlDetail::Short.format_call(&text),
        Signature::Commands(_) if text.len() <= MAX_NAME_LEN => text,
        _ => call.names().swap_remove(0),
    }
}

impl Flow {
    /// Describes the calls of `trace`. `calls` are those of the run from which it was made.
    pub fn new(
        manifest: &Manifest,
        kind: Option<String>,
        trace: &Trace,
        calls: &[AnsweredCall],
        libraries: &[(DependencyName, Library)],
    ) -> Self {
        let calls = trace.steps.iter().filter_map(|step| {
            let answered = calls.iter().find(|answered| answered.call.id == step.id)?;
            let call = FlowCall {
                reply: step.point.reply?,
                call: step.point.call.clone(),
                ..FlowCall::of(answered, manifest)
            };
            Some((time_of(answered), (call, answered.is_in_transaction)))
        });
        let mut calls: Vec<_> = calls.collect();
        calls.sort_by_key(|(at, _)| *at);
        let servers = manifest
            .processes
            .iter()
            .filter(|(_, process)| process.listens);
        let databases = manifest.dependencies.iter();
        let databases = databases.filter(|(_, dependency)| dependency.protocol.is_database());
        let libraries = libraries.iter().map(|(dependency, library)| UsedLibrary {
            name: library.preset.library.clone(),
            dependency: dependency.clone(),
            windows: library.windows().to_vec(),
            bookkeeping: library.bookkeeping().into_iter().collect(),
        });
        Self {
            route: route_of(manifest.messages.submit_of(kind.as_deref())),
            outage: manifest.limits.outage,
            is_periodic: false,
            has_files: false,
            kind,
            calls: name_jobs(defer_own_deliveries(
                calls.into_iter().map(|(_, call)| call),
            )),
            servers: servers.map(|(name, _)| name.clone()).collect(),
            databases: databases.map(|(name, _)| name.clone()).collect(),
            libraries: libraries.collect(),
        }
    }

    /// Sets the source of each call that `sources` leave no doubt about.
    pub fn attach_sources(&mut self, sources: &[SourcedCall]) {
        let keys: Vec<_> = self
            .calls
            .iter()
            .map(|call| (call.process.clone(), call.call.clone(), call.reply))
            .collect();
        for (index, (key, target)) in keys.iter().zip(&mut self.calls).enumerate() {
            let (process, call, reply) = key;
            let same = sources.iter().filter(|traced| {
                traced.process == *process && traced.reply == *reply && call.covers(&traced.call)
            });
            let same: Vec<_> = same
                .map(|traced| (&traced.source, traced.missing_line))
                .collect();
            let count = |keys: &[_]| keys.iter().filter(|other| *other == key).count();
            // If all matching traced calls have one source, use it. Otherwise, pair the Nth call of the
            // flow with the Nth traced call, but only if both runs made the call equally often.
            let (source, missing_line) = match &same[..] {
                [first, rest @ ..] if rest.iter().all(|other| other.0 == first.0) => *first,
                all if all.len() == count(&keys) => all[count(&keys[..index])],
                _ => (&None, Some(MissingLine::Ambiguous)),
            };
            target.source.clone_from(source);
            target.missing_line = missing_line;
        }
    }

    /// Returns the source of a call, if all such calls of `process` have the same one.
    pub(crate) fn source_of(&self, process: &str, call: &NormalizedCall) -> Option<&Source> {
        let mut sources = self
            .calls_of(process)
            .filter(|candidate| candidate.call.covers(call))
            .map(|covering| covering.source.as_ref());
        let first = sources.next()?;
        let is_unanimous = sources.all(|source| source == first);
        if is_unanimous { first } else { None }
    }

    /// Returns the [purpose](FlowCall::purpose) of a call, if all such calls have the same one.
    pub(crate) fn purpose_of(&self, call: &NormalizedCall) -> Option<String> {
        let same = self.calls.iter().filter(|other| other.call.covers(call));
        let mut purposes = same.map(FlowCall::purpose);
        purposes
            .next()
            .filter(|first| purposes.all(|other| other == *first))?
    }

    /// Returns the names of the jobs that run.
    pub fn jobs(&self) -> impl Iterator<Item = &String> {
        self.calls
            .iter()
            .filter(|call| call.kind.is_delivery())
            .filter_map(|call| call.job.as_ref())
    }

    pub fn has_sources(&self) -> bool {
        self.calls.iter().any(|call| call.source.is_some())
    }

    pub(crate) fn calls_of(&self, process: &str) -> impl Iterator<Item = &FlowCall> {
        let calls = self.calls.iter();
        calls.filter(move |call| call.process.as_str() == process)
    }

    /// Returns whether `call` is certainly a worker library's, because it uses that library's keys,
    /// tables or functions.
    pub(crate) fn is_library_call(&self, call: &FlowCall) -> bool {
        self.is_plain_library_call(&call.call)
    }

    /// Returns whether `key` is one that a worker library keeps for itself.
    pub(crate) fn is_library_key(&self, key: &Difference) -> bool {
        // An address lacks the words that are joined to an ID, as in `celery-task-meta-ID`.
        let full_name = key.content.leaves.get("key").and_then(Value::as_str);
        let name = full_name.or_else(|| Some(key.address.split_once('/')?.1));
        // A key outside database 0 has a prefix such as `db1:`.
        let name = name.map(|name| {
            let parts = name
                .strip_prefix("db")
                .and_then(|rest| rest.split_once(':'));
            parts
                .filter(|(number, _)| number.parse::<u16>().is_ok())
                .map_or(name, |(_, rest)| rest)
        });
        self.libraries.iter().any(|library| {
            library.dependency.as_str() == key.store && name.is_some_and(|name| library.owns(name))
        })
    }

    /// Returns whether `call` is a library's own for certain, which a script never is.
    pub(crate) fn is_plain_library_call(&self, call: &NormalizedCall) -> bool {
        self.uses_library(call) && !is_script(call)
    }

    /// Returns whether `call` is the one with which a library receives its jobs.
    pub(crate) fn is_library_poll(&self, call: &NormalizedCall) -> bool {
        let mut libraries = self.libraries.iter();
        let mut calls = self.calls.iter();
        libraries.any(|library| library.dependency == call.dependency)
            && calls.any(|own| own.kind.is_delivery() && own.call == *call)
    }

    /// Like [`Self::is_library_call`], but also true for a script, which may be the application's.
    pub fn uses_library(&self, call: &NormalizedCall) -> bool {
        let mut libraries = self.libraries.iter();
        let Some(library) = libraries.find(|library| library.dependency == call.dependency) else {
            return false;
        };
        let is_own = |name: &str| library.owns(name);
        match &call.signature {
            Signature::Commands(commands) => {
                let mut keys = commands
                    .iter()
                    .flat_map(|command| command.split(' ').skip(1))
                    .peekable();
                // A command without keys, such as `PING`, cannot touch the application's state. One
                // key of the library is enough, because its queue has a key that the user has chosen.
                is_script(call) || keys.peek().is_none() || keys.any(is_own)
            }
            Signature::Statements(_) | Signature::Commit(_) => {
                let statements = call.facts.statements();
                !statements.is_empty()
                    && statements.iter().all(|statement| {
                        // A function is called as in `select graphile_worker.add_job (?)`.
                        statement.first_selected.as_deref().is_some_and(is_own)
                            || statement.sources.iter().any(|name| library.has_table(name))
                    })
            }
            _ => false,
        }
    }

    /// Returns whether `call` uses none of the application's state, in a system with a library.
    pub fn is_upkeep(&self, call: &NormalizedCall) -> bool {
        let is_control = match call.facts.statements() {
            [] => matches!(call.signature, Signature::Commit(_)),
            [only] => only.verb == Verb::Transaction,
            _ => false,
        };
        let is_stateless = call.is_preparation() || is_control;
        self.uses_library(call) || is_stateless && !self.libraries.is_empty()
    }

    /// Returns the window of a library that `opening` opens, if it has this `shape`.
    pub(crate) fn known_window(
        &self,
        shape: Shape,
        opening: &FlowCall,
    ) -> Option<(&UsedLibrary, &KnownWindow)> {
        let mut libraries = self.libraries.iter();
        let library = libraries.find(|library| library.dependency == opening.call.dependency)?;
        // A preset names a command, an action, or a part of the name of a table or a function.
        let names: Vec<String> = match opening.call.facts.statements() {
            [] => vec![opening.call.to_string()],
            statements => statements
                .iter()
                .flat_map(|facts| facts.sources.iter().chain(&facts.first_selected))
                .cloned()
                .collect(),
        };
        let is_named = |text: &String| names.iter().any(|name| name.contains(text));
        let window = library.windows.iter().find(|window| {
            window.shape == shape && (window.after.is_empty() || window.after.iter().any(is_named))
        })?;
        Some((library, window))
    }

    /// Returns the delivery that a library has popped in a test's `events`, but has never recorded as
    /// in flight. Such a library fetches beside its jobs, so a crash at any call can catch it in between.
    pub(crate) fn unrecorded_delivery(&self, events: &[Event]) -> Option<&FlowCall> {
        let victim = events.iter().find_map(|event| match event {
            Event::Fault { by, .. } => Some(by),
            Event::Call { .. } => None,
        })?;
        let mut own = self.calls_of(victim.role.as_str());
        let delivery = own.find(|call| call.kind == CallKind::Receive)?;
        self.known_window(Shape::AcknowledgedTooEarly, delivery)?;
        let record = own.find(|call| call.kind == CallKind::Write && self.is_library_call(call))?;
        let count = |usual: &FlowCall| {
            let is_same = |event: &&Event| {
                matches!(event, Event::Call { by, call, kind }
                    if by == victim && *kind == usual.kind && usual.call.covers(call))
            };
            events.iter().filter(is_same).count()
        };
        (count(delivery) > count(record)).then_some(delivery)
    }

    /// Returns the calls of `process` whose effect outlives a crash.
    pub(crate) fn effects(&self, process: &str) -> Vec<&FlowCall> {
        let calls = self.calls_of(process);
        calls.filter(|call| call.kind != CallKind::Read).collect()
    }

    /// Returns the call of `point` and the calls of its process before it.
    pub(crate) fn up_to(&self, point: &CrashPoint) -> Option<Vec<&FlowCall>> {
        if point.phase != Phase::Work {
            return None;
        }
        let mut calls: Vec<&FlowCall> = self.calls_of(point.process.as_str()).collect();
        let fits = |call: &FlowCall| {
            call.call == point.call && point.reply.is_none_or(|r| r == call.reply)
        };
        let matches: Vec<usize> = (0..calls.len()).filter(|at| fits(calls[*at])).collect();
        // With several messages, the later occurrences repeat those of the first message.
        let occurrence = (point.nth as usize).checked_sub(1)?;
        calls.truncate(matches[occurrence.checked_rem(matches.len())?] + 1);
        Some(calls)
    }

    /// Returns the call at which `test` injects its fault.
    pub(crate) fn target(&self, test: &TestCase) -> Option<&FlowCall> {
        self.up_to(test.site.crash_point()?)?.pop()
    }

    /// Returns the call that has delivered the job which `test` hits.
    pub(crate) fn delivery_before(&self, test: &TestCase) -> Option<&FlowCall> {
        let calls = self.up_to(test.site.crash_point()?)?;
        calls.into_iter().rfind(|call| call.kind.is_delivery())
    }

    /// Returns the name of the job or the route that `test` hits. Without either, it is the name of the
    /// process. It does not depend on the number of a sample.
    pub(crate) fn job_at(&self, test: &TestCase) -> String {
        // An outage of the idle system lies before all calls, and shows in the first job.
        let first = self.calls.iter().find(|call| call.kind.is_delivery());
        let first =
            first.filter(|_| test.fault == FaultKind::Outage && test.site.crash_point().is_none());
        let process = first.map_or(test.site.owner(), |call| call.process.as_str());
        let delivery = first.or_else(|| self.delivery_before(test));
        let route = self.route.as_ref().filter(|(server, _)| {
            server.as_str() == process && delivery.is_none() && self.target(test).is_some()
        });
        let name = delivery
            .and_then(|call| call.job.as_ref())
            .or(route.map(|(_, route)| route));
        match (name, self.kind.as_deref()) {
            (Some(name), _) => name.clone(),
            (None, Some(kind)) => format!("{process} ({})", action_of(kind)),
            (None, None) => process.to_owned(),
        }
    }

    /// Returns the *position* of the fault of `test`: how many [effects](Self::effects) its process
    /// has had by then. It is `None` if the fault is not at a call of the flow.
    pub(crate) fn position(&self, test: &TestCase) -> Option<usize> {
        let point = test.site.crash_point()?;
        let mut calls = self.up_to(point)?;
        // A point without a reply lies before its call, which has had no effect yet. The first copy
        // of a duplicated call does take effect.
        if point.reply.is_none() && test.fault != FaultKind::Duplicated {
            calls.pop();
        }
        Some(
            calls
                .iter()
                .filter(|call| call.kind != CallKind::Read)
                .count(),
        )
    }

    /// Returns the request that even a correct sender repeats after the fault of `test`. This is a
    /// request without an idempotency key whose reply was lost, or whose success was not yet recorded.
    pub(crate) fn repeatable_request(&self, test: &TestCase) -> Option<&FlowCall> {
        let effects = self.effects(test.site.owner());
        let (done, rest) = effects.split_at(self.position(test)?);
        let target = self.target(test)?;
        let request = match test.fault {
            // Nothing fails in a race, so a lock would have prevented the repeat.
            FaultKind::Race => return None,
            // A request that has timed out may still arrive.
            FaultKind::Hang => target,
            // To the second instance, a request that is about to be sent looks like one before a crash.
            FaultKind::Redelivered if target.kind == CallKind::Request => target,
            _ => *done.last()?,
        };
        // A sender that fails on its way to the next request knows that the previous one has
        // succeeded, and has not tried to record that.
        let has_moved_on = test.fault.fails_call()
            && !std::ptr::eq(target, request)
            && rest.first().is_some_and(|next| next.kind.is_request());
        (request.kind == CallKind::Request && !has_moved_on).then_some(request)
    }

    /// Returns whether the fault of `test` can keep the system from knowing if a request has taken effect, although
    /// the service cannot recognize a repeat.
    pub(crate) fn has_unknown_outcome(&self, test: &TestCase) -> bool {
        let Some((position, target)) = self.position(test).zip(self.target(test)) else {
            return false;
        };
        let effects = self.effects(test.site.owner());
        let (done, rest) = effects.split_at(position);
        let is_request = |call: &&FlowCall| call.kind == CallKind::Request;
        let of_this_job = done.iter().rev();
        let has_requested = of_this_job
            .take_while(|call| !call.kind.is_delivery())
            .any(is_request);
        // A record that the request is about to be sent looks the same after a crash on either side of it.
        let may_have_begun = match test.fault {
            FaultKind::Rejected | FaultKind::Unavailable | FaultKind::RateLimited => false,
            FaultKind::LostReply | FaultKind::Unanswered => target.kind == CallKind::Write,
            fault => !fault.fails_call() || target.kind == CallKind::Request,
        };
        test.fault.class() != FaultClass::Race
            && (has_requested || may_have_begun && rest.first().is_some_and(is_request))
    }

    /// Returns the name of `call` in backticks, with its number if its process has made such a call
    /// before.
    pub(crate) fn quote(&self, call: &FlowCall) -> String {
        let name_of = |call: &FlowCall| match call.purpose() {
            Some(purpose) => format!("the call that {purpose}"),
            None => format!("`{}`", short_name(&call.call)),
        };
        let name = name_of(call);
        let own = self.calls_of(call.process.as_str());
        // Compare addresses, because a flow can contain equal calls. `call` must point into `self`.
        let earlier = own.take_while(|other| !std::ptr::eq(*other, call));
        let is_alike = |other: &&FlowCall| {
            (other.kind == CallKind::Read) == (call.kind == CallKind::Read)
                && name_of(other) == name
        };
        match earlier.filter(is_alike).count() {
            0 => name,
            earlier => format!("{name} (call {})", earlier + 1),
        }
    }

    /// Returns the work and the faults of a test in order. `hits` has the first hit of each fault.
    /// Reads matter only in a race.
    pub(crate) fn sequence(
        &self,
        manifest: &Manifest,
        routine: &Routine,
        calls: &[AnsweredCall],
        hits: &[Option<Hit>],
        with_reads: bool,
    ) -> Vec<Event> {
        let calls = calls.iter().filter_map(|answered| {
            let by = &answered.call.incarnation;
            let call = &*answered.call.normalized;
            let kind = CallKind::of(answered, manifest);
            let mut own = self.calls_of(by.role.as_str());
            let is_effect = kind != CallKind::Read;
            // An idle process gets the same reply, as for a poll that finds nothing.
            let is_idle = routine.is_idle_reply(answered);
            let is_shown = match own.position(|known| known.call.covers(call)) {
                // A call of the fault-free run. Its first call shows that the work has started again,
                // even if it is a read.
                Some(index) => {
                    let matters = is_effect || with_reads || index == 0;
                    let has_changed_state = is_effect && answered.kind != ReplyKind::Empty;
                    matters && (has_changed_state || !is_idle)
                }
                // Any other call belongs to an error path, a restart or the idle loop.
                None if with_reads => !is_idle,
                None => {
                    is_effect && routine.is_work(answered) && !routine.is_startup_reply(answered)
                }
            };
            let (by, call) = is_shown.then(|| (by.clone(), call.clone()))?;
            Some((time_of(answered), Event::Call { by, call, kind }))
        });
        let faults = hits.iter().enumerate().filter_map(|(part, hit)| {
            let hit = hit.as_ref()?;
            let by = hit.incarnation.clone();
            Some((hit.at, Event::Fault { by, part }))
        });
        // The limit applies only to calls, so that a late fault is still shown.
        let mut events: Vec<_> = calls.take(MAX_EVENTS).chain(faults).collect();
        events.sort_by_key(|(at, _)| *at);
        events.into_iter().map(|(_, event)| event).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::DifferenceKind::Duplicate;
    use crate::for_tests::{after, call, damaged, delete, flow, manifest, receive, test};
    use crate::model::fault_kind::FaultKind::{Duplicated, Kill, LostReply, Rejected};

    #[test]
    fn tells_what_a_call_does() {
        let sent = AnsweredCall {
            sent: 1,
            ..call("SEND", 0)
        };
        let extended = AnsweredCall {
            kind: ReplyKind::Messages,
            ..call("EXTEND", 0)
        };
        for (call, kind) in [
            (receive(0), CallKind::Receive),
            (delete(0), CallKind::Acknowledge),
            (sent, CallKind::Enqueue),
            (extended, CallKind::Read),
            (call("select", 0), CallKind::Read),
            (call("INSERT", 0), CallKind::Write),
        ] {
            assert_eq!(CallKind::of(&call, &manifest("")), kind, "{call:?}");
        }
    }

    #[test]
    fn position_counts_the_effects_before_the_fault() {
        let flow = flow("receive, select, insert a, ack");
        for (test, position) in [
            (test(Rejected, "select"), Some(1)),
            (test(Rejected, "insert a"), Some(1)),
            (test(Duplicated, "insert a"), Some(2)),
            (after(Kill, "insert a"), Some(2)),
            (after(Kill, "other"), None),
        ] {
            assert_eq!(flow.position(&test), position, "{test}");
        }
    }

    #[test]
    fn request_is_repeatable_only_until_the_next_durable_write() {
        let flow = flow("receive, POST /a, POST /b, select, insert a, PUT /c, ack");
        for (test, request) in [
            (after(Kill, "POST /a"), Some("POST /a")),
            (after(LostReply, "POST /b"), Some("POST /b")),
            (test(Rejected, "select"), Some("POST /b")),
            (test(Rejected, "insert a"), Some("POST /b")),
            (test(Rejected, "POST /b"), None),
            (after(Kill, "insert a"), None),
            (after(Kill, "PUT /c"), None),
        ] {
            let found = flow
                .repeatable_request(&test)
                .map(|found| found.call.to_string());
            assert_eq!(found.as_deref(), request, "{test}");
        }
    }

    #[test]
    fn call_writes_only_its_own_table_or_path() {
        let flow = flow("insert orders_log, POST /orders/{}");
        let writes = |address| [0, 1].map(|at| flow.calls[at].writes(&damaged(Duplicate, address)));
        assert_eq!(writes("orders_log"), [true, false]);
        assert_eq!(writes("partner/orders/*"), [false, true]);
        assert_eq!(
            [writes("orders"), writes("partner/orders")],
            [[false; 2]; 2]
        );
    }

    #[test]
    fn neither_a_race_nor_a_later_error_in_a_batch_excuses_a_repeat() {
        let flow = flow("receive, POST /a, select, POST /b, insert a");
        for (test, request) in [
            (test(FaultKind::Race, "insert a"), None),
            (test(Rejected, "select"), None),
            (test(FaultKind::Hang, "POST /b"), Some("POST /b")),
            (test(FaultKind::Redelivered, "POST /a"), Some("POST /a")),
        ] {
            let found = flow
                .repeatable_request(&test)
                .map(|request| request.call.to_string());
            assert_eq!(found.as_deref(), request, "{test}");
        }
    }

    #[test]
    fn a_call_gets_the_name_of_a_job_unless_that_is_in_doubt() {
        let mut calls = crate::for_tests::flow("send, receive, ack, receive, ack").calls;
        calls[1].job = Some("mail".to_owned());
        calls[3].job = Some("ship".to_owned());
        let named = name_jobs(calls);
        assert_eq!(named[2].purpose().unwrap(), "finishes the job `mail`");
        assert_eq!([named[0].purpose(), named[4].purpose()], [None, None]);
    }

    #[test]
    fn upkeep_uses_only_the_tables_of_a_library() {
        let mut flow = Flow::default();
        flow.libraries.push(UsedLibrary {
            name: "River".to_owned(),
            dependency: "database".into(),
            windows: Vec::new(),
            bookkeeping: vec!["river_job".to_owned()],
        });
        let is_upkeep = |sql| flow.is_upkeep(&crate::for_tests::normalized(sql));
        assert!(
            [
                "update river_job set a = ?",
                "begin",
                "set application_name = ?"
            ]
            .into_iter()
            .all(is_upkeep)
        );
        assert!(
            ![
                "update river_levels set a = ?",
                "insert into orders; insert into river_job"
            ]
            .into_iter()
            .any(is_upkeep)
        );
    }

    #[test]
    fn delivery_does_not_split_the_transaction_that_enqueues_it() {
        let order = |names, open: [bool; 5]| {
            defer_own_deliveries(crate::for_tests::flow(names).calls.into_iter().zip(open))
        };
        let early = "insert a, send, receive, insert b, ack";
        assert_eq!(
            order(early, [true, false, false, false, false]),
            order("insert a, send, insert b, receive, ack", [false; 5])
        );
        assert_eq!(
            order(early, [false; 5]),
            crate::for_tests::flow(early).calls
        );
    }
}
