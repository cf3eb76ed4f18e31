//! Reads a project's lists of packages, which tell about its servers and libraries before it runs.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use rehearsal_engine::rehearsal::Sighting;
use rehearsal_manifest::presets::{self, Library};

const LISTS: [&str; 9] = [
    "package.json",
    "pom.xml",
    "build.gradle",
    "build.gradle.kts",
    "requirements.txt",
    "pyproject.toml",
    "go.mod",
    "Cargo.toml",
    "Gemfile",
];

/// Each protocol with its default port, and with the words that the names of its clients have.
const CLIENTS: [(&str, u16, &str); 3] = [
    (
        "postgres",
        5432,
        "asyncpg graphile pg pgx postgres postgresql pq psycopg",
    ),
    ("redis", 6379, "bull bullmq ioredis jedis redis rq sidekiq"),
    ("amqp", 5672, "amqplib pika rabbit rabbitmq"),
];

/// The text of all lists in one directory. It only leads to guesses, so it is not parsed.
pub(super) struct Packages(String);

impl Packages {
    pub(super) fn read(root: &Path) -> Self {
        let texts = LISTS.map(|list| fs::read_to_string(root.join(list)).unwrap_or_default());
        Self(texts.join("\n"))
    }

    /// Returns the worker library that the project uses for a broker with this `protocol`.
    pub(super) fn library(&self, protocol: &str) -> Option<Library> {
        let mut used = presets::built_in()
            .iter()
            .filter(|preset| preset.packages.iter().any(|name| self.0.contains(name)));
        used.find_map(|preset| preset.library_for(protocol))
    }

    /// Returns the connections that the project's clients make with their default settings,
    /// except those with a `known` protocol.
    pub(super) fn likely_connections(&self, known: &[&str]) -> BTreeSet<Sighting> {
        let words = self.0.split(|letter: char| !letter.is_ascii_alphabetic());
        let words: BTreeSet<&str> = words.collect();
        let used = CLIENTS.into_iter().filter(|(protocol, _, names)| {
            names.split(' ').any(|name| words.contains(name)) || self.library(protocol).is_some()
        });
        let new = used.filter(|(protocol, ..)| !known.contains(protocol));
        new.map(|(protocol, port, _)| Sighting::Connect {
            role: String::new(),
            address: format!("localhost:{port}"),
            protocol: Some(protocol.to_owned()),
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(text: &str) -> Vec<String> {
        let connections = Packages(text.to_owned()).likely_connections(&[]);
        let address = |sighting| match sighting {
            Sighting::Connect { address, .. } => Some(address),
            _ => None,
        };
        connections.into_iter().filter_map(address).collect()
    }

    #[test]
    fn a_client_suggests_its_default_address() {
        assert_eq!(
            addresses(r#"{"bullmq": "6", "pg": "8"}"#),
            ["localhost:5432", "localhost:6379"]
        );
        assert_eq!(addresses("psycopg2-binary==2.9"), ["localhost:5432"]);
        assert_eq!(addresses("spring-boot-starter-amqp"), ["localhost:5672"]);
    }

    #[test]
    fn other_packages_suggest_nothing() {
        // Celery installs `amqp` with any broker.
        assert!(addresses("gnupg\nbulletin\namqp==5.2").is_empty());
    }

    #[test]
    fn a_known_server_is_not_suggested_again() {
        assert!(
            Packages("pg".to_owned())
                .likely_connections(&["postgres"])
                .is_empty()
        );
    }
}
