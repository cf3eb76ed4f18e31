//! A draft manifest and its YAML rendering.

use std::fmt::Write as _;

use rehearsal_manifest::protocol::Protocol;

/// A manifest that `init` is generating.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Draft {
    pub(super) name: String,
    pub(super) in_containers: bool,
    pub(super) build: Vec<Vec<String>>,
    pub(super) prepare: Vec<Program>,
    pub(super) dependencies: Vec<Dependency>,
    pub(super) processes: Vec<Process>,
    /// The YAML value of `messages.submit`.
    pub(super) submit: String,
    /// Notes that tell the user which settings were ignored and which values were guessed.
    pub(super) notes: Vec<String>,
}

/// A command and its environment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Program {
    pub(super) args: Vec<String>,
    pub(super) environment: Vec<(String, String)>,
}

/// A server that the processes connect to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Dependency {
    pub(super) name: String,
    pub(super) kind: DependencyKind,
    /// The container image, or `None` for the embedded server.
    pub(super) image: Option<String>,
    /// A comment that explains how the dependency is provided.
    pub(super) comment: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DependencyKind {
    Postgres,
    /// SQS, with its queue names.
    Sqs(Vec<String>),
    /// Redis, with its queues.
    Redis(Vec<RedisQueue>),
    /// An AMQP broker, with its queue names.
    Amqp(Vec<String>),
    /// An external HTTP service, replaced by a stub.
    External,
    /// A dependency with any other protocol. The user must add any queues to the manifest by hand.
    Other(&'static dyn Protocol),
}

impl DependencyKind {
    /// Returns the kind for a protocol, with no queues yet.
    pub(super) fn from_protocol(protocol: &'static dyn Protocol) -> Self {
        match protocol.key() {
            "postgres" => Self::Postgres,
            "sqs" => Self::Sqs(Vec::new()),
            "redis" => Self::Redis(Vec::new()),
            "amqp" => Self::Amqp(Vec::new()),
            "http" => Self::External,
            _ => Self::Other(protocol),
        }
    }
}

/// A Redis queue. It is a stream if `group` is set, and a list otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RedisQueue {
    pub(super) key: String,
    /// The Redis list to which a consumer moves an element while processing it.
    pub(super) processing: Option<String>,
    pub(super) group: Option<String>,
}

impl RedisQueue {
    /// Parses a list (`KEY`), a list with a processing list (`KEY+PROCESSING`), or a stream with a
    /// consumer group (`KEY@GROUP`).
    pub(super) fn parse(spec: &str) -> Self {
        let mut queue = Self {
            key: spec.to_owned(),
            processing: None,
            group: None,
        };
        if let Some((key, group)) = spec.split_once('@') {
            (queue.key, queue.group) = (key.to_owned(), Some(group.to_owned()));
        } else if let Some((key, processing)) = spec.split_once('+') {
            (queue.key, queue.processing) = (key.to_owned(), Some(processing.to_owned()));
        }
        queue
    }

    /// Returns the queue's name in the manifest.
    pub(super) fn name(&self) -> String {
        let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
        self.key.chars().map(plain).collect()
    }

    fn to_yaml(&self) -> String {
        let key = quoted(&self.key);
        match (&self.group, &self.processing) {
            (Some(group), _) => format!("{{ stream: {key}, group: {} }}", quoted(group)),
            (None, Some(other)) => format!("{{ list: {key}, processing: {} }}", quoted(other)),
            (None, None) => format!("{{ list: {key} }}"),
        }
    }
}

/// A process of the system under test.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) name: String,
    pub(super) program: Program,
    pub(super) image: Option<String>,
    pub(super) instances: Option<u32>,
    pub(super) listens: bool,
    /// The URL path of the health check.
    pub(super) health: Option<String>,
    pub(super) doc: Option<String>,
    /// The queues that the process consumes. Empty if they could not be determined.
    pub(super) consumes: Vec<String>,
}

impl Draft {
    /// Renders the manifest as YAML.
    pub fn to_yaml(&self) -> String {
        let mut text = format!("version: 1\nname: {}\n", quoted(&self.name));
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
            for program in &self.prepare {
                let _ = writeln!(text, "  - command: {}", list(&program.args));
                environment(&mut text, &program.environment, 4);
            }
        }
        text += "\ndependencies:\n";
        for dependency in &self.dependencies {
            if let Some(comment) = &dependency.comment {
                let _ = writeln!(text, "  # {comment}");
            }
            let _ = writeln!(text, "  {}: {}", dependency.name, dependency.to_yaml());
        }
        text += "\nprocesses:\n";
        for process in &self.processes {
            process.write(&mut text);
        }
        let _ = write!(text, "\nmessages:\n  submit: {}\n", self.submit);
        text
    }

    /// Returns the notes for the user.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }
}

impl Dependency {
    fn to_yaml(&self) -> String {
        let provide = match &self.image {
            Some(image) => format!("provide: container, image: {}", quoted(image)),
            None => "provide: embedded".to_owned(),
        };
        match &self.kind {
            DependencyKind::Postgres => format!("{{ protocol: postgres, {provide} }}"),
            DependencyKind::Redis(queues) if queues.is_empty() => {
                format!("{{ protocol: redis, {provide} }}")
            }
            DependencyKind::Redis(queues) => {
                let queues = queues.iter();
                let queues: Vec<String> = queues
                    .map(|queue| format!("{}: {}", queue.name(), queue.to_yaml()))
                    .collect();
                format!(
                    "{{ protocol: redis, {provide}, queues: {{ {} }} }}",
                    queues.join(", ")
                )
            }
            DependencyKind::Amqp(queues) if queues.is_empty() => {
                format!("{{ protocol: amqp, {provide} }}")
            }
            DependencyKind::Sqs(queues) | DependencyKind::Amqp(queues) => {
                let protocol = if matches!(self.kind, DependencyKind::Sqs(_)) {
                    "sqs"
                } else {
                    "amqp"
                };
                let queues: Vec<String> = queues
                    .iter()
                    .map(|queue| format!("{queue}: {{}}"))
                    .collect();
                format!(
                    "{{ protocol: {protocol}, {provide}, queues: {{ {} }} }}",
                    queues.join(", ")
                )
            }
            DependencyKind::Other(protocol) => {
                format!("{{ protocol: {}, {provide} }}", protocol.key())
            }
            DependencyKind::External => "{ protocol: http, provide: stub, routes: [] }".to_owned(),
        }
    }
}

impl Process {
    fn write(&self, text: &mut String) {
        if let Some(doc) = &self.doc {
            let _ = writeln!(text, "  # {doc}");
        }
        let _ = writeln!(text, "  {}:", self.name);
        let _ = writeln!(text, "    command: {}", list(&self.program.args));
        environment(text, &self.program.environment, 4);
        if let Some(image) = &self.image {
            let _ = writeln!(text, "    container: {{ image: {} }}", quoted(image));
        }
        if let Some(instances) = self.instances {
            let _ = writeln!(text, "    instances: {instances}");
        }
        if self.listens {
            text.push_str("    listens: true\n");
        }
        if !self.consumes.is_empty() {
            let _ = writeln!(text, "    consumes: [{}]", self.consumes.join(", "));
        }
        if let Some(path) = &self.health {
            let _ = writeln!(text, "    ready: {{ http: {} }}", quoted(path));
        }
    }
}

fn environment(text: &mut String, variables: &[(String, String)], column: usize) {
    if variables.is_empty() {
        return;
    }
    let _ = writeln!(text, "{:column$}environment:", "");
    let inner = column + 2;
    for (name, value) in variables {
        let _ = writeln!(text, "{:inner$}{name}: {}", "", quoted(value));
    }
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
