//! A draft manifest and its YAML rendering.

use std::fmt::Write as _;

use indexmap::{IndexMap, IndexSet};
use rehearsal_core::env_file::required_variables;

/// The receives before a message goes to its dead-letter queue. The acceptance tests assume this limit.
const DEFAULT_MAX_RECEIVES: u32 = 3;

pub(super) type Environment = IndexMap<String, String>;

/// A manifest that `init` is generating.
#[derive(Clone, Debug, Default)]
pub struct Draft {
    pub(super) name: String,
    pub(super) in_containers: bool,
    pub(super) build: Vec<Vec<String>>,
    pub(super) prepare: Vec<Process>,
    pub(super) dependencies: Vec<Dependency>,
    pub(super) processes: Vec<Process>,
    /// The value of `messages.submit`. It is only a suggestion if `submit_gap` is set.
    pub(super) submit: Submit,
    pub(super) submit_gap: Option<String>,
    pub(super) todos: Vec<Todo>,
    /// Decisions that the user should know about, but that need no edit.
    pub(super) notes: IndexSet<String>,
    /// The secrets that must be saved beside the manifest, because no env file has them.
    pub(super) secrets: Environment,
}

/// How a message is submitted.
#[derive(Clone, Debug)]
pub(super) enum Submit {
    /// A request or a queue message, in YAML flow style.
    Inline(String),
    Command(Box<Process>),
}

impl Default for Submit {
    fn default() -> Self {
        Self::Inline(String::new())
    }
}

/// Writes the environments of commands. Equal ones share a YAML anchor, so that one edit changes
/// all of them.
struct EnvironmentWriter<'d> {
    all: Vec<&'d Environment>,
    anchored: Vec<&'d Environment>,
}

impl<'d> EnvironmentWriter<'d> {
    fn write(&mut self, text: &mut String, environment: &'d Environment) {
        if environment.is_empty() {
            return;
        }
        if let Some(index) = self
            .anchored
            .iter()
            .position(|anchored| *anchored == environment)
        {
            let _ = writeln!(text, "    environment: *env{}", index + 1);
            return;
        }
        if self
            .all
            .iter()
            .filter(|other| **other == environment)
            .count()
            > 1
        {
            self.anchored.push(environment);
            let _ = writeln!(text, "    environment: &env{}", self.anchored.len());
        } else {
            text.push_str("    environment:\n");
        }
        for (name, value) in environment {
            let key = quoted(name);
            let key = if name.starts_with('_') { name } else { &key };
            let _ = writeln!(text, "      {key}: {}", quoted(value));
        }
    }
}

/// A comment that asks the user to edit the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Todo {
    /// The system cannot run without this edit.
    Gap(String),
    /// A guess that may be wrong.
    Check(String),
}

/// A server that the processes reach through a proxy.
#[derive(Clone, Debug, Default)]
pub(super) struct Dependency {
    pub(super) name: String,
    pub(super) protocol: &'static str,
    /// The container image, or `None` for an embedded server or a stub.
    pub(super) image: Option<String>,
    pub(super) addresses: Vec<String>,
    pub(super) uses: Option<String>,
    /// The queues, as in `--queue`: `KEY`, `KEY+PROCESSING` or `KEY@GROUP`.
    pub(super) queues: IndexSet<String>,
    pub(super) comment: Option<String>,
}

/// A process of the system under test, or a `prepare` command.
#[derive(Clone, Debug, Default)]
pub(super) struct Process {
    pub(super) name: String,
    pub(super) args: Vec<String>,
    pub(super) environment: Environment,
    pub(super) image: Option<String>,
    pub(super) instances: Option<u64>,
    pub(super) stop_within: Option<std::time::Duration>,
    pub(super) listens: Option<Listens>,
    /// The URL path of the health check.
    pub(super) health: Option<String>,
    pub(super) consumes: Vec<String>,
    /// For a `prepare` command: the files that it reads.
    pub(super) inputs: Option<Vec<String>>,
    /// Whether this is a server whose protocol has no proxy.
    pub(super) is_unproxied: bool,
    pub(super) todos: Vec<Todo>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listens {
    Assigned,
    Fixed(u16),
}

impl Draft {
    /// Renders the manifest as YAML.
    pub fn to_yaml(&self) -> String {
        let mut text = String::new();
        let commands = self.prepare.iter().chain(&self.processes);
        let mut environments = EnvironmentWriter {
            all: commands.map(|command| &command.environment).collect(),
            anchored: Vec::new(),
        };
        if let Submit::Command(command) = &self.submit {
            environments.all.push(&command.environment);
        }
        write_todos(&mut text, &self.todos, "");
        let _ = writeln!(text, "version: 1\nname: {}", quoted(&self.name));
        if self.in_containers {
            text += "driver: containers\n";
        }
        if !self.build.is_empty() {
            text += "\nbuild:\n";
            for args in &self.build {
                let _ = writeln!(text, "  - {}", list(args));
            }
        }
        if !self.prepare.is_empty() {
            text += "\nprepare:\n";
            for command in &self.prepare {
                write_todos(&mut text, &command.todos, "  ");
                command.write_command(&mut text, "  - ", &mut environments);
            }
        }
        text += if self.dependencies.is_empty() {
            "\ndependencies: {}\n"
        } else {
            "\ndependencies:\n"
        };
        for dependency in &self.dependencies {
            dependency.write(&mut text);
        }
        text += "\nprocesses:\n";
        for process in &self.processes {
            write_todos(&mut text, &process.todos, "  ");
            let _ = writeln!(text, "  {}:", quoted(&process.name));
            process.write(&mut text, &mut environments);
        }
        if self.processes.iter().any(|process| process.is_unproxied) {
            text += "\n# Some traffic has no proxy, so the harness waits this long for it.\n";
            text += "background: { settle: 3s }\n";
        }
        text += "\nmessages:\n";
        if let Some(gap) = &self.submit_gap {
            write_todos(&mut text, &[Todo::Gap(gap.clone())], "  ");
        }
        // With a gap, the suggested `submit` is commented out, and `submit: none` follows it.
        let indent = self.submit_gap.as_ref().map_or("  ", |_| "  # ");
        let mut submit = "  submit:".to_owned();
        match &self.submit {
            Submit::Inline(value) => _ = write!(submit, " {value}"),
            Submit::Command(command) => {
                command.write_command(&mut submit, "\n    ", &mut environments);
            }
        }
        for line in submit.lines() {
            let _ = writeln!(text, "{}", line.replacen("  ", indent, 1));
        }
        if self.submit_gap.is_some() {
            text += "  submit: none\n";
        }
        text
    }

    /// Returns the decisions and guesses that the user should check.
    pub fn notes(&self) -> Vec<String> {
        let checks = self.list_todos(|todo| matches!(todo, Todo::Check(_)));
        self.notes.iter().cloned().chain(checks).collect()
    }

    /// Returns the edits without which the system cannot run.
    pub fn gaps(&self) -> Vec<String> {
        let mut gaps = self.list_todos(|todo| matches!(todo, Todo::Gap(_)));
        gaps.extend(self.submit_gap.clone());
        gaps
    }

    /// Lists each selected comment once, with the processes that it applies to.
    fn list_todos(&self, is_selected: fn(&Todo) -> bool) -> Vec<String> {
        let mut names: IndexMap<&str, Vec<String>> = IndexMap::new();
        for process in self.prepare.iter().chain(&self.processes) {
            for todo in process.todos.iter().filter(|todo| is_selected(todo)) {
                let name = format!("`{}`", process.name);
                let names = names.entry(todo.text()).or_default();
                names.push(name);
                names.dedup();
            }
        }
        let general = self.todos.iter().filter(|todo| is_selected(todo));
        let specific = names.iter();
        let specific = specific.map(|(text, names)| format!("{}: {text}", names.join(", ")));
        let general = general.map(|todo| todo.text().to_owned());
        general.chain(specific).collect()
    }

    /// Adds comments for the gaps that only the finished draft shows.
    pub(super) fn mark_gaps(&mut self) {
        let text = self.to_yaml();
        let mut gaps = Vec::new();
        let unset = required_variables(&text);
        if !unset.is_empty() {
            gaps.push(format!(
                "the Compose file requires values for {}; set these variables and run `rehearse \
                 init --force` again, or replace each value that starts with `TODO_`",
                unset.join(", ")
            ));
        }
        if self.processes.iter().all(|process| process.is_unproxied) {
            gaps.push("add your application's commands under `processes`".to_owned());
            let name = "application".to_owned();
            self.processes.push(Process {
                name,
                ..Process::default()
            });
        }
        self.todos.extend(gaps.into_iter().map(Todo::Gap));
        if self.prepare.is_empty() && self.find("postgres").or(self.find("mysql")).is_some() {
            self.todos.push(Todo::Check(
                "the database starts empty; if your processes do not create their tables, add \
                 the migration under `prepare`, or pass `--prepare COMMAND`"
                    .to_owned(),
            ));
        }
    }

    /// Returns the first consumer, or else the first of the application's processes.
    pub(super) fn worker(&self) -> Option<&Process> {
        let own = self
            .processes
            .iter()
            .filter(|process| !process.is_unproxied);
        own.min_by_key(|process| process.consumes.is_empty())
    }

    /// Returns a command that has the image and the variables of the worker.
    pub(super) fn command_like_worker(&self, name: &str, args: Vec<String>) -> Process {
        let worker = self.worker().cloned().unwrap_or_default();
        let mut environment = worker.environment;
        environment.retain(|_, value| !has_placeholder(value));
        Process {
            name: name.to_owned(),
            args,
            environment,
            image: worker.image,
            ..Process::default()
        }
    }

    /// Returns the index of the first dependency with this protocol.
    pub(super) fn find(&self, protocol: &str) -> Option<usize> {
        let mut dependencies = self.dependencies.iter();
        dependencies.position(|dependency| dependency.protocol == protocol)
    }

    /// Adds a dependency under a valid, unused name, and returns its index.
    pub(super) fn add(&mut self, name: &str, protocol: &'static str) -> usize {
        let mut name = manifest_name(name);
        while self
            .dependencies
            .iter()
            .any(|dependency| dependency.name == name)
        {
            name = format!("{name}-{protocol}");
        }
        self.dependencies.push(Dependency {
            name,
            protocol,
            ..Dependency::default()
        });
        self.dependencies.len() - 1
    }

    /// Returns the index of the first dependency with this protocol, and adds one if necessary.
    pub(super) fn find_or_add(&mut self, protocol: &'static str) -> usize {
        self.find(protocol)
            .unwrap_or_else(|| self.add(usual_name(protocol), protocol))
    }
}

impl Todo {
    fn text(&self) -> &str {
        let (Self::Gap(text) | Self::Check(text)) = self;
        text
    }
}

impl Dependency {
    /// Returns the placeholder for one part of the address, such as `${database.host}`.
    pub(super) fn placeholder(&self, part: &str) -> String {
        format!("${{{}.{part}}}", self.name)
    }

    /// Returns whether `text` has a placeholder or a host name of this dependency.
    pub(super) fn occurs_in(&self, text: &str) -> bool {
        text.contains(&format!("${{{}.", self.name))
            || self.addresses.iter().any(|address| mentions(text, address))
    }

    /// Returns a queue's name in the manifest.
    pub(super) fn queue_name(&self, queue: &str) -> String {
        let key = queue.split(['+', '@']).next().unwrap_or(queue);
        match self.protocol {
            "sqs" => key.to_owned(),
            _ => rehearsal_manifest::presets::queue_entry(key).0,
        }
    }

    /// Returns the YAML mapping that declares `queue`. For example, `jobs+doing` on Redis becomes
    /// `{ list: jobs, processing: doing }`.
    fn queue_keys(&self, queue: &str) -> String {
        let is_renamed = self.queue_name(queue) != queue;
        match (self.protocol, queue.split_once('@'), queue.split_once('+')) {
            ("redis", Some((key, group)), _) => {
                format!("{{ stream: {}, group: {} }}", quoted(key), quoted(group))
            }
            ("redis", _, Some((key, other))) => {
                format!("{{ list: {}, processing: {} }}", quoted(key), quoted(other))
            }
            ("redis", ..) if self.uses.is_none() => {
                format!("{{ list: {} }}", quoted(queue))
            }
            ("sqs", _, Some((_, dead))) => format!(
                "{{ dead_letter: {{ queue: {}, max_receives: {DEFAULT_MAX_RECEIVES} }} }}",
                quoted(dead)
            ),
            ("kafka", ..) => kafka_queue(&self.queue_name(queue), queue),
            ("amqp" | "redis", ..) if is_renamed => format!("{{ name: {} }}", quoted(queue)),
            _ => "{}".to_owned(),
        }
    }

    /// Returns `dead` for the SQS queue `orders+dead`.
    fn dead_letter_queues(&self) -> IndexSet<String> {
        let queues = self.queues.iter().filter(|_| self.protocol == "sqs");
        queues
            .filter_map(|queue| Some(queue.split_once('+')?.1.to_owned()))
            .collect()
    }

    fn write(&self, text: &mut String) {
        let mut keys = vec![format!("protocol: {}", self.protocol)];
        keys.push(match (&self.image, self.protocol) {
            (Some(image), _) => format!("provide: container, image: {}", quoted(image)),
            (None, "http") => "provide: stub, routes: []".to_owned(),
            (None, "smtp") => "provide: stub".to_owned(),
            (None, _) => "provide: embedded".to_owned(),
        });
        match &self.addresses[..] {
            [] => {}
            [only] => keys.push(format!("address: {}", quoted(only))),
            all => keys.push(format!("address: {}", list(all))),
        }
        keys.extend(
            self.uses
                .iter()
                .map(|preset| format!("uses: {}", quoted(preset))),
        );
        if !self.queues.is_empty() || self.protocol == "sqs" && self.uses.is_none() {
            let entry = |queue: &String| {
                let name = quoted(&self.queue_name(queue));
                format!("{name}: {}", self.queue_keys(queue))
            };
            let dead_letter_queues = self.dead_letter_queues();
            let queues = self.queues.union(&dead_letter_queues);
            let queues: Vec<String> = queues.map(entry).collect();
            keys.push(format!("queues: {{ {} }}", queues.join(", ")).replace("{  }", "{}"));
        }
        if let Some(comment) = &self.comment {
            write_comment(text, comment, "  ");
        }
        let _ = writeln!(text, "  {}: {{ {} }}", quoted(&self.name), keys.join(", "));
    }
}

impl Process {
    /// Returns the arguments and the values of the variables.
    pub(super) fn texts(&self) -> impl Iterator<Item = &String> {
        self.args.iter().chain(self.environment.values())
    }

    fn write_start<'d>(
        &'d self,
        text: &mut String,
        first_indent: &str,
        environments: &mut EnvironmentWriter<'d>,
    ) {
        let command = if self.args.is_empty() {
            unfinished_command(&format!("the command of {}", self.name))
        } else {
            list(&self.args)
        };
        let _ = writeln!(text, "{first_indent}command: {command}");
        environments.write(text, &self.environment);
    }

    /// Writes the keys of a `prepare` or `submit` command.
    fn write_command<'d>(
        &'d self,
        text: &mut String,
        first_indent: &str,
        environments: &mut EnvironmentWriter<'d>,
    ) {
        self.write_start(text, first_indent, environments);
        if let Some(image) = &self.image {
            let _ = writeln!(text, "    image: {}", quoted(image));
        }
        if let Some(inputs) = &self.inputs {
            let _ = writeln!(text, "    inputs: {}", list(inputs));
        }
    }

    fn write<'d>(&'d self, text: &mut String, environments: &mut EnvironmentWriter<'d>) {
        self.write_start(text, "    ", environments);
        let listens = self.listens.map(|listens| match listens {
            Listens::Assigned => "true".to_owned(),
            Listens::Fixed(port) => port.to_string(),
        });
        let mapping = |key: &str, value: &String| format!("{{ {key}: {} }}", quoted(value));
        let health = self.health.as_ref().filter(|_| listens.is_some());
        let consumes = match self.consumes.as_slice() {
            [] => None,
            [only] => Some(quoted(only)),
            all => Some(list(all)),
        };
        for (key, value) in [
            (
                "container",
                self.image.as_ref().map(|image| mapping("image", image)),
            ),
            ("instances", self.instances.map(|count| count.to_string())),
            (
                "stop_within",
                self.stop_within
                    .map(|time| format!("{}s", time.as_secs_f64())),
            ),
            ("listens", listens),
            ("consumes", consumes),
            ("ready", health.map(|path| mapping("http", path))),
            // A real application can take longer than the default while others start beside it.
            ("ready_within", Some("1m".to_owned())),
        ] {
            if let Some(value) = value {
                let _ = writeln!(text, "    {key}: {value}");
            }
        }
    }
}

/// Returns the keys of the Kafka queue `name`. `queue` is `TOPIC` or `TOPIC@GROUP`.
pub(super) fn kafka_queue(name: &str, queue: &str) -> String {
    let (topic, group) = queue.split_once('@').unwrap_or((queue, ""));
    let mut keys = Vec::from_iter((topic != name).then(|| format!("topic: {}", quoted(topic))));
    keys.extend((!group.is_empty()).then(|| format!("group: {}", quoted(group))));
    format!("{{ {} }}", keys.join(", ")).replace("{  }", "{}")
}

fn write_todos(text: &mut String, todos: &[Todo], indent: &str) {
    for todo in todos {
        let label = match todo {
            Todo::Gap(_) => "TODO",
            Todo::Check(_) => "CHECK",
        };
        write_comment(text, &format!("{label}: {}", todo.text()), indent);
    }
}

fn write_comment(text: &mut String, comment: &str, indent: &str) {
    let mut line = format!("{indent}#");
    for word in comment.split_whitespace() {
        if line.len() + word.len() >= 100 {
            let _ = writeln!(text, "{line}");
            line = format!("{indent}#");
        }
        let _ = write!(line, " {word}");
    }
    let _ = writeln!(text, "{line}");
}

/// Returns a command that keeps the manifest valid until the user fills in `key`.
fn unfinished_command(key: &str) -> String {
    format!("[sh, -c, \"echo fill in {key} in the manifest >&2; exit 2\"]")
}

/// Returns the name for the first dependency with this protocol.
pub(super) fn usual_name(protocol: &str) -> &str {
    match protocol {
        "postgres" | "mysql" => "database",
        "s3" => "files",
        "sqs" => "queue",
        "amqp" => "broker",
        "smtp" => "mail",
        other => other,
    }
}

/// Returns whether `text` has the port that the harness assigns to a process.
pub(super) fn has_placeholder(text: &str) -> bool {
    text.contains("${port}") || text.contains("${listen}")
}

/// Returns the template that stands for exactly this text.
pub(super) fn literal(text: &str) -> String {
    text.replace('$', "$$")
}

/// Returns whether `host` is a word of `text`.
pub(super) fn mentions(text: &str, host: &str) -> bool {
    text.split(|c| !is_name_character(c) && c != '.')
        .any(|word| word == host)
}

fn is_name_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '-' || c == '_'
}

/// Converts the name of a service to a valid name for a process or dependency.
pub(super) fn manifest_name(name: &str) -> String {
    let reserved = "root port listen process setting message argument checkpoint scratch client";
    let name = name.replace(|c| !is_name_character(c), "-");
    if reserved.split(' ').any(|word| word == name) || !name.starts_with(char::is_alphabetic) {
        return format!("service-{name}");
    }
    name
}

fn list(args: &[String]) -> String {
    let args: Vec<String> = args.iter().map(|word| quoted(word)).collect();
    format!("[{}]", args.join(", "))
}

/// Quotes a string for YAML, unless the string is known to be safe without quotes.
pub(super) fn quoted(text: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-./".contains(c);
    let has_safe_start = text
        .chars()
        .next()
        .is_some_and(|c| c.is_ascii_alphabetic() || c == '/');
    let reserved = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    if has_safe_start
        && text.chars().all(plain)
        && !reserved.contains(&text.to_lowercase().as_str())
    {
        return text.to_owned();
    }
    serde_json::Value::from(text).to_string()
}
