//! Defines which `${…}` placeholders are available in each part of a manifest.

use super::context::DeclaredNames;
use crate::error::problem::ManifestErrorKind;
use crate::protocol::Protocol;
use crate::suggestion::nearest;

/// The built-in placeholder prefixes, which cannot be used as dependency names.
pub(crate) const RESERVED: &[&str] = &[
    "root",
    "env",
    "port",
    "listen",
    "setting",
    "message",
    "argument",
    "checkpoint",
    "process",
    "scratch",
];

/// The placeholders that are available in one part of the manifest.
#[derive(Default)]
pub(crate) struct Placeholders {
    known: Vec<String>,
    /// Prefixes under which every placeholder is accepted. A dependency with an invalid protocol
    /// has one, such as `database.`, to avoid follow-up errors. `setup.` is one too, because its
    /// names are not known until the `setup` command has run.
    open_prefixes: Vec<String>,
    /// Placeholders that are unavailable because a process does not listen on a port. Each is
    /// paired with that process's name, for the error message.
    unavailable: Vec<(String, String)>,
}

impl Placeholders {
    pub(crate) fn for_build() -> Self {
        Self::default().with(&["root"])
    }

    /// Returns `HOME` for the placeholder `env.HOME`. Returns `None` for other placeholders, and if
    /// `env.` is not available here. It is available wherever `root` is, which is in commands.
    pub(crate) fn env_reference<'t>(&self, name: &'t str) -> Option<&'t str> {
        name.strip_prefix("env.").filter(|_| self.accepts("root"))
    }

    /// Returns the placeholders for `prepare` commands, which run before any process.
    pub(crate) fn for_prepare(names: &DeclaredNames<'_>) -> Self {
        Self::default().with(&["root"]).dependencies(names)
    }

    pub(crate) fn for_process(names: &DeclaredNames<'_>, process: &str) -> Self {
        let listens = names
            .processes
            .get(process)
            .is_some_and(|process| process.listens);
        let entries: &[&str] = &["port", "listen"];
        let mut placeholders = Self::default()
            .with(&["root", "scratch", "checkpoint.url"])
            .with(if listens { entries } else { &[] })
            .settings(names)
            .dependencies(names)
            .processes(names);
        if !listens {
            let unavailable = entries
                .iter()
                .map(|&name| (name.to_owned(), process.to_owned()));
            placeholders.unavailable.extend(unavailable);
        }
        placeholders
    }

    pub(crate) fn settings_only(names: &DeclaredNames<'_>) -> Self {
        Self::default().settings(names)
    }

    /// Returns the placeholders for `submit`. `message.job` is not among them, because a message
    /// has no job ID until it is submitted.
    pub(crate) fn for_submit(names: &DeclaredNames<'_>) -> Self {
        let mut placeholders = Self::default()
            .with(&[
                "message.name",
                "message.key",
                "message.uuid",
                "message.slug",
                "message.kind",
            ])
            .settings(names);
        // Only the output of the command shows which names it sets.
        placeholders
            .open_prefixes
            .extend(names.has_setup.then(|| "setup.".to_owned()));
        placeholders
    }

    pub(crate) fn for_setup(names: &DeclaredNames<'_>) -> Self {
        Self::for_backlog(names).dependencies(names)
    }

    pub(crate) fn for_submit_command(names: &DeclaredNames<'_>) -> Self {
        Self::for_submit(names)
            .with(&["root", "scratch"])
            .dependencies(names)
            .processes(names)
    }

    pub(crate) fn for_backlog(names: &DeclaredNames<'_>) -> Self {
        Self::default()
            .with(&["root", "scratch"])
            .settings(names)
            .processes(names)
    }

    pub(crate) fn for_operator(names: &DeclaredNames<'_>) -> Self {
        Self::default()
            .with(&[
                "root",
                "scratch",
                "argument",
                "message.job",
                "message.name",
                "message.key",
                "message.uuid",
                "message.slug",
            ])
            .settings(names)
            .dependencies(names)
            .processes(names)
    }

    pub(crate) fn for_observation() -> Self {
        Self::default().with(&[
            "message.job",
            "message.name",
            "message.key",
            "message.uuid",
            "message.slug",
            "message.kind",
        ])
    }

    fn with(mut self, known: &[&str]) -> Self {
        self.known.extend(known.iter().map(|&name| name.to_owned()));
        self
    }

    fn settings(mut self, names: &DeclaredNames<'_>) -> Self {
        self.known
            .extend(names.settings.iter().map(|name| format!("setting.{name}")));
        self
    }

    fn dependencies(mut self, names: &DeclaredNames<'_>) -> Self {
        for (name, dependency) in &names.dependencies {
            if dependency.protocol.is_none() {
                self.open_prefixes.push(format!("{name}."));
            }
            let grammar = dependency.protocol.map(Protocol::syntax);
            let (extra_parts, queue_parts) = grammar
                .map_or_default(|grammar| (grammar.placeholders, grammar.queue_placeholders));
            let parts = ["url", "host", "port"].iter().chain(extra_parts);
            let entries = parts.map(|part| format!("{name}.{part}"));
            self.known.extend(entries);
            if dependency.tls {
                self.known.push(format!("{name}.ca"));
            }
            for queue in &dependency.queues {
                let entries = queue_parts
                    .iter()
                    .map(|part| format!("{name}.{queue}.{part}"));
                self.known.extend(entries);
            }
        }
        self
    }

    /// Adds the `address`, `host` and `port` placeholders of each process.
    fn processes(mut self, names: &DeclaredNames<'_>) -> Self {
        for (name, process) in &names.processes {
            let parts = ["address", "host", "port"].map(|part| format!("process.{name}.{part}"));
            if process.listens {
                self.known.extend(parts);
            } else {
                let unavailable = parts.map(|part| (part, (*name).to_owned()));
                self.unavailable.extend(unavailable);
            }
        }
        self
    }

    pub(crate) fn accepts(&self, name: &str) -> bool {
        self.known.iter().any(|known| known == name)
            || self
                .open_prefixes
                .iter()
                .any(|prefix| name.starts_with(prefix))
    }

    /// Returns the error for an unavailable placeholder.
    pub(crate) fn error_for(&self, name: &str) -> ManifestErrorKind {
        match self
            .unavailable
            .iter()
            .find(|(unavailable, _)| unavailable == name)
        {
            Some((_, process)) => ManifestErrorKind::PortWithoutListening {
                name: name.to_owned(),
                process: process.clone(),
            },
            None if name == "scratch" => ManifestErrorKind::ScratchUnavailable,
            None => ManifestErrorKind::UnknownPlaceholder {
                name: name.to_owned(),
                nearest: nearest(name, self.known.iter().map(String::as_str)),
                known: self.known.clone(),
            },
        }
    }
}
