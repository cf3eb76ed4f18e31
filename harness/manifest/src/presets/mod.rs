//! Presets describe how a worker library uses a broker or a database.
//!
//! A preset is a YAML file. A dependency names one with `uses`, and [`expand`] then adds the
//! library's queues to the manifest before it is validated.

mod expand;
mod shape;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use indexmap::IndexMap;
use regex::Regex;
use rehearsal_core::normalized::Signature;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

pub(crate) use self::expand::{Libraries, expand};
pub use self::shape::Shape;
use crate::error::problem::ManifestErrorKind;
use crate::protocol::Protocol;
use crate::suggestion::nearest;

/// Stands for the name of one of the library's queues.
const QUEUE: &str = "{queue}";
/// Stands for the start of all of the library's Redis keys.
const PREFIX: &str = "{prefix}";
/// A bookkeeping entry must start with this many literal characters, so that it cannot cover the
/// application's own state. A shorter prefix that `|` closes is enough, as in Sidekiq's `j|`.
const MIN_LITERAL_LEN: usize = 3;

macro_rules! files {
    ($($name:literal),*) => { [$(($name, include_str!(concat!($name, ".yaml")))),*] };
}

static BUILT_IN: LazyLock<Vec<Preset>> = LazyLock::new(|| {
    let files = files![
        "aio-pika",
        "apalis",
        "arq",
        "asynq",
        "bull",
        "bullmq",
        "celery",
        "db-scheduler",
        "dbos",
        "delayed-job",
        "django-q2",
        "django-tasks",
        "dramatiq",
        "good-job",
        "graphile-worker",
        "huey",
        "jobrunr",
        "laravel",
        "pg-boss",
        "pgqueuer",
        "procrastinate",
        "pyqs",
        "river",
        "rq",
        "saq",
        "sidekiq",
        "solid-queue",
        "spring-amqp",
        "sqs-consumer",
        "sqs-workers",
        "taskiq"
    ];
    let parse = |(name, text)| Preset::parse(name, text).expect("built-in presets are valid");
    files.map(parse).into()
});

/// The description of one worker library.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Preset {
    /// The value of `uses` that selects this preset.
    #[serde(skip)]
    pub name: String,
    /// The library's name, for messages.
    pub library: String,
    /// The versions that the preset is written for, such as `3 and 4`.
    pub versions: Option<String>,
    /// The words that show that a command line starts one of the library's workers.
    #[serde(default)]
    pub commands: Vec<String>,
    /// The names under which a project's list of dependencies has the library. They identify one whose calls
    /// have no signs.
    #[serde(default)]
    pub packages: Vec<String>,
    /// The options with which a worker's command line names its queues. `...` after an option means
    /// that it takes several values, and `...` alone stands for positional arguments.
    #[serde(default)]
    pub queue_arguments: Vec<String>,
    /// Whether one process can run several jobs at once, so that they share its memory.
    #[serde(default)]
    pub is_concurrent: bool,
    /// Whether the preloaded library can read the registered jobs from a worker.
    #[serde(default)]
    pub has_registry: bool,
    /// The variables for each instance of a worker after the first. `{instance}` stands for its number.
    #[serde(default)]
    instance_environment: BTreeMap<String, String>,
    default_queue: String,
    redis: Option<Transport>,
    postgres: Option<Transport>,
    mysql: Option<Transport>,
    amqp: Option<Transport>,
    sqs: Option<Transport>,
}

/// How a library uses one protocol.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Transport {
    default_queue: Option<String>,
    /// The value of [`PREFIX`], if the library lets an application choose another.
    default_prefix: Option<String>,
    /// The manifest's queues for one of the library's queues. [`QUEUE`] is the main one.
    queues: IndexMap<String, Map<String, Value>>,
    #[serde(default)]
    bookkeeping: Vec<String>,
    /// Texts of which at least one occurs in the library's normalized calls.
    #[serde(default)]
    signs: Vec<String>,
    #[serde(default, deserialize_with = "duration")]
    recovery: Option<Duration>,
    #[serde(default)]
    windows: Vec<KnownWindow>,
    /// Its first group is the name of a job.
    #[serde(default, deserialize_with = "pattern_with_group")]
    job_name: Option<Regex>,
}

/// A place at which a library itself loses or strands a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownWindow {
    pub shape: Shape,
    /// Texts of which at least one occurs in the normalized call that opens the window. Without any,
    /// every call to the library's dependency can open it.
    #[serde(default)]
    pub after: Vec<String>,
    /// What the library does, as the rest of a sentence that starts with its name.
    pub behavior: String,
    /// The instruction that closes the window, or else a way to live with it.
    pub fix: String,
    /// Whether no setting closes the window. A finding in it is then only a warning.
    #[serde(default)]
    pub unavoidable: bool,
}

/// A preset as one dependency uses it.
#[derive(Clone, Debug)]
pub struct Library {
    pub preset: Preset,
    transport: Transport,
    /// The library's names of the queues.
    pub queues: Vec<String>,
    /// The manifest's name of each queue for which it differs from the library's.
    aliases: BTreeMap<String, String>,
    /// The start of its Redis keys, if that is not the default.
    pub prefix: Option<String>,
    /// The library as each queue with a `prefix` of its own uses it.
    prefixed: Vec<Library>,
}

/// Returns the presets that `uses` accepts by name.
pub fn built_in() -> &'static [Preset] {
    &BUILT_IN
}

/// Returns the built-in library that made these calls to a dependency, with the queues and the prefix that
/// the calls show.
pub fn recognize(protocol: &dyn Protocol, calls: &[&Signature]) -> Option<Library> {
    let texts: BTreeSet<String> = calls.iter().map(ToString::to_string).collect();
    let libraries = built_in().iter();
    let libraries = libraries.filter_map(|preset| preset.library_for(protocol.key()));
    let renamed = libraries.clone().flat_map(|library| {
        let prefixes = library.prefixes_in(calls).into_iter();
        prefixes.map(move |prefix| library.under(prefix))
    });
    let mut library = libraries
        .chain(renamed)
        .find(|library| library.has_sign_in(&texts))?;
    let queues = library.queues_in(calls);
    if !queues.is_empty() {
        library.queues = queues;
    }
    Some(library)
}

/// Returns the key and the YAML value that declare a library's `queue`, whose name may not be a valid key.
pub fn queue_entry(queue: &str) -> (String, String) {
    let words = queue.split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c));
    let mut key = words
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join("-");
    if !key.starts_with(char::is_alphabetic) {
        key.insert_str(0, "queue-");
    }
    if key == queue {
        return (key, "{}".to_owned());
    }
    (key, format!("{{ name: {} }}", Value::from(queue)))
}

/// The text of each preset file, by the path that the manifest has for it.
pub(crate) type PresetFiles = BTreeMap<String, String>;

/// Loads the preset that `uses` names. A file's path is relative to `root`. The file is read only if
/// `files` lacks it, and is then added.
fn load(uses: &str, root: &Path, files: &mut PresetFiles) -> Result<Preset, ManifestErrorKind> {
    if is_file(uses) {
        let text = match files.get(uses) {
            Some(text) => Ok(text.clone()),
            None => rehearsal_core::text::read(&root.join(uses)),
        };
        let preset = text
            .inspect(|text| _ = files.insert(uses.to_owned(), text.clone()))
            .map_err(|error| error.to_string());
        return preset
            .and_then(|text| Preset::parse(uses, &text))
            .map_err(|reason| ManifestErrorKind::PresetFile {
                path: uses.to_owned(),
                reason,
            });
    }
    let names = || built_in().iter().map(|preset| preset.name.as_str());
    let name = uses.replace('_', "-");
    let found = built_in().iter().find(|preset| preset.name == name);
    found
        .cloned()
        .ok_or_else(|| ManifestErrorKind::UnknownPreset {
            name: uses.to_owned(),
            nearest: nearest(uses, names()),
            known: names().collect(),
        })
}

fn is_file(uses: &str) -> bool {
    let extension = Path::new(uses).extension();
    extension.is_some_and(|extension| extension == "yaml" || extension == "yml")
}

impl Preset {
    fn parse(name: &str, text: &str) -> Result<Self, String> {
        let options = serde_yaml::options! { with_snippet: false };
        let preset = serde_yaml::from_str_with_options::<Self>(text, options);
        let mut preset = preset.map_err(|error| error.to_string())?;
        name.clone_into(&mut preset.name);
        for (protocol, transport) in preset.transports() {
            if !transport.queues.contains_key(QUEUE) {
                return Err(format!("`{protocol}.queues` has no entry `\"{QUEUE}\"`"));
            }
            let prefix = transport.default_prefix.as_deref().unwrap_or(PREFIX);
            let is_broad = |entry: &&String| {
                let entry = entry.replace(PREFIX, prefix);
                let wildcard = entry.find(['*', '{']);
                wildcard.is_some_and(|at| at < MIN_LITERAL_LEN && entry.get(1..at) != Some("|"))
            };
            if let Some(entry) = transport.bookkeeping.iter().find(is_broad) {
                return Err(format!(
                    "the bookkeeping entry `{entry}` could hide the application's own state; \
                     start it with the library's prefix"
                ));
            }
        }
        Ok(preset)
    }

    fn transports(&self) -> impl Iterator<Item = (&'static str, &Transport)> {
        let all = [
            ("redis", &self.redis),
            ("amqp", &self.amqp),
            ("sqs", &self.sqs),
            ("postgres", &self.postgres),
            ("mysql", &self.mysql),
        ];
        let all = all.into_iter();
        all.filter_map(|(protocol, transport)| Some((protocol, transport.as_ref()?)))
    }

    /// Returns the variables that a worker gets unless the manifest sets them. The first `instance` is 1.
    pub fn variables(&self, instance: u32) -> impl Iterator<Item = (&str, String)> {
        let variables = self
            .instance_environment
            .iter()
            .filter(move |_| instance > 1);
        variables.map(move |(name, value)| {
            (
                name.as_str(),
                value.replace("{instance}", &instance.to_string()),
            )
        })
    }

    /// Says what to do if the library's calls or tables are not those that the preset expects.
    pub fn version_advice(&self) -> String {
        let Self { name, library, .. } = self;
        let versions = self.versions.as_deref().unwrap_or("of another version");
        format!(
            "the preset `{name}` is for {library} {versions}; for another version or library, replace `uses` \
             with `queues` (docs/reference/queues.md)"
        )
    }

    /// Returns the protocols over which the library can work, such as `redis`.
    pub fn protocols(&self) -> Vec<&'static str> {
        self.transports().map(|(protocol, _)| protocol).collect()
    }

    /// Returns the library with its default queue, if it supports `protocol`.
    pub fn library_for(&self, protocol: &str) -> Option<Library> {
        let (_, transport) = self.transports().find(|(key, _)| *key == protocol)?;
        let queue = transport.default_queue.as_ref();
        Some(Library {
            preset: self.clone(),
            transport: transport.clone(),
            queues: vec![queue.unwrap_or(&self.default_queue).clone()],
            aliases: BTreeMap::new(),
            prefix: None,
            prefixed: Vec::new(),
        })
    }
}

impl Library {
    /// Returns the manifest's name of the library's `queue`.
    pub fn alias<'q>(&'q self, queue: &'q str) -> &'q str {
        self.aliases.get(queue).map_or(queue, String::as_str)
    }

    /// Returns the manifest's names of the library's queues, without those that the preset adds.
    pub fn main_queues(&self) -> Vec<&str> {
        let own = self.queues.iter().map(|queue| self.alias(queue));
        own.chain(self.prefixed.iter().flat_map(Self::main_queues))
            .collect()
    }

    /// Returns the same library with another prefix, which applies to all of its queues.
    fn under(&self, prefix: String) -> Self {
        Self {
            prefix: Some(prefix),
            aliases: BTreeMap::new(),
            prefixed: Vec::new(),
            ..self.clone()
        }
    }

    /// Returns the prefix and the name of each undeclared queue that `calls` use under another prefix.
    pub fn queues_under_other_prefixes(&self, calls: &[&Signature]) -> Vec<(String, String)> {
        let texts = calls.iter().map(ToString::to_string).collect();
        let mut prefixes = self.prefixes_in(calls);
        prefixes.extend(self.transport.default_prefix.clone());
        prefixes.remove(&self.with_prefix(PREFIX));
        let mut found = Vec::new();
        for prefix in prefixes {
            let other = self.under(prefix.clone());
            if !other.has_sign_in(&texts) {
                continue;
            }
            let is_declared = |queue: &String| {
                let mut declared = self.prefixed.iter();
                declared.any(|one| one.prefix == other.prefix && one.queues.contains(queue))
            };
            let queues = other.queues_in(calls).into_iter();
            let queues = queues.filter(|queue| !is_declared(queue));
            found.extend(queues.map(|queue| (prefix.clone(), queue)));
        }
        found
    }

    fn with_prefix(&self, text: &str) -> String {
        let prefix = self
            .prefix
            .as_ref()
            .or(self.transport.default_prefix.as_ref());
        text.replace(PREFIX, prefix.map_or(PREFIX, String::as_str))
    }

    /// Returns the tables, columns or Redis keys in which the library keeps its own records.
    pub fn bookkeeping(&self) -> BTreeSet<String> {
        let entries = self.transport.bookkeeping.iter();
        let for_each_queue = |entry: &String| -> Vec<String> {
            let queues = self.queues.iter();
            let entry = self.with_prefix(entry);
            queues.map(|queue| entry.replace(QUEUE, queue)).collect()
        };
        let others = self.prefixed.iter().flat_map(Self::bookkeeping);
        entries.flat_map(for_each_queue).chain(others).collect()
    }

    /// Returns how long the library takes by default to run a job again.
    pub fn recovery(&self) -> Option<Duration> {
        self.transport.recovery
    }

    /// Returns the places at which the library itself loses or strands a job.
    pub fn windows(&self) -> &[KnownWindow] {
        &self.transport.windows
    }

    /// Returns the name of a job, from the first of `texts` that has one.
    pub fn job_name(&self, mut texts: impl Iterator<Item = String>) -> Option<String> {
        let pattern = self.transport.job_name.as_ref()?;
        texts.find_map(|text| Some(pattern.captures(&text)?.get(1)?.as_str().to_owned()))
    }

    /// Returns whether the only queue is the library's default queue.
    pub fn is_default(&self) -> bool {
        let default = self.transport.default_queue.as_ref();
        self.queues == [default.unwrap_or(&self.preset.default_queue).as_str()]
    }

    /// Returns whether each of the library's queues is one queue of the server, with the same name.
    pub fn has_plain_queues(&self) -> bool {
        self.transport.queues.len() == 1 && self.transport.queues[QUEUE].is_empty()
    }

    /// Returns whether all of the library's queues are the same rows of one table.
    pub fn has_one_queue(&self) -> bool {
        let main = &self.transport.queues[QUEUE];
        let mut values = main.iter().filter(|(key, _)| *key != "dead_letter");
        main.contains_key("table") && !values.any(|(_, value)| value.to_string().contains(QUEUE))
    }

    /// Returns whether these calls can come from the library. Any calls can if its preset has no
    /// signs.
    pub fn matches(&self, calls: &[&Signature]) -> bool {
        let texts = calls.iter().map(ToString::to_string).collect();
        let is_own = |queue: &String| self.queues.contains(queue);
        self.transport.signs.is_empty()
            || self.has_sign_in(&texts)
            || self.queues_in(calls).iter().any(is_own)
            || self.prefixed.iter().any(|other| other.matches(calls))
    }

    fn has_sign_in(&self, calls: &BTreeSet<String>) -> bool {
        let signs = self.transport.signs.iter();
        let mut signs = signs.map(|sign| self.with_prefix(sign));
        signs.any(|sign| calls.iter().any(|call| call.contains(&sign)))
    }

    /// Returns the form of a queue's Redis key, such as `{prefix}:{queue}:wait`.
    fn key_template(&self) -> &str {
        let main = &self.transport.queues[QUEUE];
        let key = ["list", "stream", "sorted_set"].map(|kind| {
            let keys = main.get(kind)?;
            keys.get(0).unwrap_or(keys).as_str()
        });
        key.into_iter().flatten().next().unwrap_or(QUEUE)
    }

    /// Returns each prefix with which a key in `calls` would be that of a queue.
    fn prefixes_in(&self, calls: &[&Signature]) -> BTreeSet<String> {
        let form = self.key_template().strip_prefix(PREFIX);
        let Some((separator, suffix)) = form.and_then(|form| form.split_once(QUEUE)) else {
            return BTreeSet::new();
        };
        let mut prefixes = BTreeSet::new();
        if separator.is_empty() {
            // A queue's key does not show where the prefix ends, but the library's other keys do.
            let signs = self.transport.signs.iter();
            let texts: BTreeSet<String> = calls.iter().map(ToString::to_string).collect();
            for (_, rest) in signs.filter_map(|sign| sign.split_once(PREFIX)) {
                let words = texts.iter().flat_map(|text| text.split(' '));
                prefixes.extend(words.filter_map(|word| Some(word.split_once(rest)?.0.to_owned())));
            }
        } else {
            let keys = queue_keys(calls).into_iter();
            let parts =
                keys.filter_map(|(key, _)| key.strip_suffix(suffix)?.rsplit_once(separator));
            prefixes.extend(parts.map(|(prefix, _)| prefix.to_owned()));
        }
        prefixes.retain(|prefix| is_literal(prefix));
        prefixes
    }

    /// Returns the names of the library's queues that these calls use.
    ///
    /// The preset gives the form of a queue's Redis key, such as `queue:{queue}`. With that form,
    /// `BRPOP queue:mail` yields `mail`. For AMQP, the names come from `basic.consume`.
    pub fn queues_in(&self, calls: &[&Signature]) -> Vec<String> {
        let template = self.with_prefix(self.key_template());
        let (prefix, suffix) = template.split_once(QUEUE).unwrap_or((&template, ""));
        let is_bare = self
            .key_template()
            .trim_start_matches(PREFIX)
            .starts_with(QUEUE);
        let names = queue_keys(calls).into_iter().filter_map(|(key, role)| {
            let name = key.strip_prefix(prefix)?.strip_suffix(suffix)?;
            let is_word = |c: char| c.is_ascii_alphanumeric() || "-_{}".contains(c);
            let needed = if is_bare {
                // Any list would pass for a queue.
                KeyRole::Awaited
            } else if suffix.is_empty() && !name.chars().all(is_word) {
                // The library's other keys, such as `queues:mail:notify`, have that form too.
                KeyRole::Consumed
            } else {
                KeyRole::Used
            };
            // A library also listens on RabbitMQ queues of its own, such as `celery@host.pidbox`.
            let is_temporary = role == KeyRole::Subscribed && !name.chars().all(is_word);
            (role >= needed && is_literal(name) && !is_temporary).then_some(name)
        });
        let names: BTreeSet<&str> = names.collect();
        // Leave out what the preset derives from another name that was found.
        let mut derived = BTreeSet::new();
        for name in &names {
            for ((is_added, alias), keys) in self.templates(name) {
                derived.extend(is_added.then_some(alias));
                let values = keys.into_values().flat_map(|value| match value {
                    Value::Array(values) => values,
                    value => vec![value],
                });
                let inner = values.filter_map(|value| {
                    let key = value.as_str()?.strip_prefix(prefix)?.strip_suffix(suffix)?;
                    let is_derived = !is_bare || key.starts_with(name);
                    (key != *name && is_derived).then(|| key.to_owned())
                });
                derived.extend(inner);
            }
        }
        let main = names.into_iter().filter(|name| !derived.contains(*name));
        main.map(str::to_owned).collect()
    }

    /// Returns the manifest's queues for the library's queue `queue`, starting with the main one.
    ///
    /// Each key is `(is_added, name)`. `is_added` is `false` only for the main queue, which
    /// therefore sorts first. Each value holds the queue's manifest keys.
    fn templates(&self, queue: &str) -> BTreeMap<(bool, String), Map<String, Value>> {
        let alias = self.alias(queue);
        let templates = self.transport.queues.iter().map(|(name, keys)| {
            let keys = keys.iter().map(|(key, value)| {
                let queue = if key == "dead_letter" { alias } else { queue };
                let fill = |text: &str| self.with_prefix(text).replace(QUEUE, queue);
                (key.clone(), substitute(value, &fill))
            });
            ((name != QUEUE, name.replace(QUEUE, alias)), keys.collect())
        });
        templates.collect()
    }
}

/// How much a call says for a key being a queue.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum KeyRole {
    Used,
    Consumed,
    /// A consumer blocks on it.
    Awaited,
    /// It is a queue on `RabbitMQ` that has a consumer.
    Subscribed,
}

/// Returns the keys of those `calls` that could fill or empty a queue.
fn queue_keys<'c>(calls: &[&'c Signature]) -> BTreeSet<(&'c str, KeyRole)> {
    let mut keys = BTreeSet::new();
    for call in calls {
        match call {
            Signature::Commands(commands) => {
                for mut words in commands.iter().map(|command| command.split(' ')) {
                    let name = words.next().unwrap_or_default();
                    let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
                    let role = if has(&["BRPOP", "BLPOP", "XREADGROUP"]) {
                        KeyRole::Awaited
                    } else if has(&["POP", "MOVE"]) {
                        KeyRole::Consumed
                    } else if has(&["PUSH", "XREAD", "ZRANGE", "EVAL"]) {
                        KeyRole::Used
                    } else {
                        continue;
                    };
                    keys.extend(words.map(|key| (key, role)));
                }
            }
            Signature::Action { action, queue } if action == "basic.consume" => {
                keys.extend(queue.as_deref().map(|queue| (queue, KeyRole::Subscribed)));
            }
            _ => {}
        }
    }
    keys
}

/// Returns whether `name` is the same in every run, and is printable. A normalized key has `{}` for an ID.
fn is_literal(name: &str) -> bool {
    !name.is_empty() && !name.contains("{}") && name.chars().all(|c| !c.is_control() && c != '\\')
}

fn substitute(value: &Value, fill: &impl Fn(&str) -> String) -> Value {
    match value {
        Value::String(text) => fill(text).into(),
        Value::Array(items) => items
            .iter()
            .map(|element| substitute(element, fill))
            .collect(),
        Value::Object(members) => {
            let member = |(key, value): (&String, _)| (key.clone(), substitute(value, fill));
            Value::Object(members.iter().map(member).collect())
        }
        other => other.clone(),
    }
}

fn pattern_with_group<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Regex>, D::Error> {
    let pattern =
        Regex::new(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)?;
    if pattern.captures_len() < 2 {
        return Err(serde::de::Error::custom(
            "`job_name` needs parentheses around the name",
        ));
    }
    Ok(Some(pattern))
}

fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(deserializer)?;
    let parsed = rehearsal_core::duration::parse_nonzero(&text);
    parsed.map(Some).map_err(serde::de::Error::custom)
}

#[cfg(test)]
mod tests;
