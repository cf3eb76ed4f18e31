//! Which placeholders have a value where.

use super::context::DeclaredNames;
use crate::error::problem::Defect;
use crate::protocol::Protocol;
use crate::suggestion::nearest;

/// The first parts of placeholders, which no dependency may be named.
pub(crate) const RESERVED: &[&str] = &[
    "root",
    "port",
    "listen",
    "setting",
    "message",
    "argument",
    "checkpoint",
    "process",
];

/// The placeholders that have a value in one place of the manifest.
#[derive(Default)]
pub(crate) struct Placeholders {
    known: Vec<String>,
    /// Beginnings under which anything goes, because what defines them is in doubt.
    open: Vec<String>,
    /// What has no value because this process does not listen.
    deaf: Vec<(String, String)>,
}

impl Placeholders {
    /// In `build`.
    pub(crate) fn of_build() -> Self {
        Self::default().and(&["root"])
    }

    /// In `prepare`: the databases, before any rehearsal.
    pub(crate) fn of_prepare(names: &DeclaredNames<'_>) -> Self {
        Self::default()
            .and(&["root"])
            .dependencies(names, |protocol| protocol.is_none_or(Protocol::is_database))
    }

    /// In a process.
    pub(crate) fn of_process(names: &DeclaredNames<'_>, process: &str) -> Self {
        let listens = names
            .processes
            .get(process)
            .is_some_and(|process| process.listens);
        let own: &[&str] = &["port", "listen"];
        let mut placeholders = Self::default()
            .and(&["root", "checkpoint.url"])
            .and(if listens { own } else { &[] })
            .settings(names)
            .dependencies(names, |_| true)
            .processes(names);
        if !listens {
            let deaf = own
                .iter()
                .map(|&name| (name.to_owned(), process.to_owned()));
            placeholders.deaf.extend(deaf);
        }
        placeholders
    }

    /// Where nothing but settings is known.
    pub(crate) fn of_settings(names: &DeclaredNames<'_>) -> Self {
        Self::default().settings(names)
    }

    /// In the request that submits a message, which has no job yet.
    pub(crate) fn of_submit(names: &DeclaredNames<'_>) -> Self {
        Self::default()
            .and(&[
                "message.name",
                "message.key",
                "message.uuid",
                "message.kind",
            ])
            .settings(names)
    }

    /// In a command that tells what waits.
    pub(crate) fn of_backlog(names: &DeclaredNames<'_>) -> Self {
        Self::default()
            .and(&["root"])
            .settings(names)
            .processes(names)
    }

    /// In an operator command.
    pub(crate) fn of_operator(names: &DeclaredNames<'_>) -> Self {
        Self::default()
            .and(&[
                "root",
                "argument",
                "message.job",
                "message.name",
                "message.key",
                "message.uuid",
            ])
            .settings(names)
            .dependencies(names, |_| true)
            .processes(names)
    }

    /// In a request about one message.
    pub(crate) fn of_observation() -> Self {
        Self::default().and(&[
            "message.job",
            "message.name",
            "message.key",
            "message.uuid",
            "message.kind",
        ])
    }

    fn and(mut self, known: &[&str]) -> Self {
        self.known.extend(known.iter().map(|&name| name.to_owned()));
        self
    }

    fn settings(mut self, names: &DeclaredNames<'_>) -> Self {
        self.known
            .extend(names.settings.iter().map(|name| format!("setting.{name}")));
        self
    }

    fn dependencies(
        mut self,
        names: &DeclaredNames<'_>,
        included: impl Fn(Option<&'static dyn Protocol>) -> bool,
    ) -> Self {
        for (name, dependency) in &names.dependencies {
            if !included(dependency.protocol) {
                continue;
            }
            if dependency.protocol.is_none() {
                self.open.push(format!("{name}."));
            }
            let grammar = dependency.protocol.map(Protocol::grammar);
            let (more, of_queues) = grammar
                .map(|it| (it.placeholders, it.queue_placeholders))
                .unwrap_or_default();
            let parts = ["url", "host", "port"].iter().chain(more);
            let own = parts.map(|part| format!("{name}.{part}"));
            self.known.extend(own);
            if dependency.tls {
                self.known.push(format!("{name}.ca"));
            }
            for queue in &dependency.queues {
                let own = of_queues
                    .iter()
                    .map(|part| format!("{name}.{queue}.{part}"));
                self.known.extend(own);
            }
        }
        self
    }

    /// Where other processes are reached.
    fn processes(mut self, names: &DeclaredNames<'_>) -> Self {
        for (name, process) in &names.processes {
            let parts = ["address", "host", "port"].map(|part| format!("process.{name}.{part}"));
            if process.listens {
                self.known.extend(parts);
            } else {
                let deaf = parts.map(|part| (part, (*name).to_owned()));
                self.deaf.extend(deaf);
            }
        }
        self
    }

    pub(crate) fn accepts(&self, name: &str) -> bool {
        self.known.iter().any(|known| known == name)
            || self.open.iter().any(|open| name.starts_with(open))
    }

    /// Why a name is not accepted.
    pub(crate) fn refusal(&self, name: &str) -> Defect {
        match self.deaf.iter().find(|(deaf, _)| deaf == name) {
            Some((_, process)) => Defect::PortWithoutListening {
                name: name.to_owned(),
                process: process.clone(),
            },
            None => Defect::UnknownPlaceholder {
                name: name.to_owned(),
                nearest: nearest(name, self.known.iter().map(String::as_str)),
                known: self.known.clone(),
            },
        }
    }
}
