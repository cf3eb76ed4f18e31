//! Connects one incarnation to the harness.
//!
//! Each incarnation gets a proxy for every dependency, a checkpoint server, and the values of its
//! command's placeholders. If it listens, it also gets a port with a proxy in front of it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use rehearsal_core::ids::{Author, DependencyName, Incarnation};
use rehearsal_manifest::{Command, Manifest};
use rehearsal_process::{Logs, Placement, Start, Variables};
use rehearsal_proxy::checkpoint;
use rehearsal_proxy::checkpoint::Checkpoint;
use rehearsal_proxy::tap::{Director, Gate, Tap, TapContext};
use rehearsal_proxy::tls::Tls;

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::overrides::Overrides;
use super::process_error::ProcessError;

/// The proxies and configuration of one incarnation.
pub(super) struct Wiring {
    pub(super) gate: Arc<Gate>,
    taps: Vec<Tap>,
    checkpoint: Checkpoint,
    /// The proxy between the client and the process.
    pub(super) front: Option<Tap>,
    values: BTreeMap<String, String>,
    /// The environment variables that make the process trust its proxies' certificates.
    trust: Variables,
    /// The environment variables that the scenario sets for this process only.
    variables: BTreeMap<String, String>,
}

impl Wiring {
    /// Opens all proxies for an incarnation. Also returns the process's own address if it listens.
    pub(super) async fn of_process(
        coordinator: &Coordinator,
        dependencies: &Dependencies,
        incarnation: &Incarnation,
        listens: bool,
        placement: &dyn Placement,
        near_side: IpAddr,
    ) -> Result<(Self, Option<SocketAddr>), ProcessError> {
        let mut around = Self::open(coordinator, dependencies, incarnation, near_side).await?;
        if !listens {
            return Ok((around, None));
        }
        let own = DependencyName::new(incarnation.role.as_str());
        let failed = |source| ProcessError::Tap {
            incarnation: incarnation.clone(),
            dependency: own.clone(),
            source,
        };
        let port = placement.port().map_err(failed)?;
        let context = TapContext {
            author: Author::Client,
            dependency: own.clone(),
            upstream: port.reached,
            near_side: Ipv4Addr::LOCALHOST.into(),
            director: Arc::new(coordinator.clone()) as Arc<dyn Director>,
            gate: Arc::new(Gate::new()),
            tls: Tls::default(),
        };
        around.front = Some(rehearsal_proxy::http::open(context).await.map_err(failed)?);
        let values = [
            ("listen", port.listen.to_string()),
            ("port", port.listen.port().to_string()),
        ];
        let values = values.map(|(name, value)| (name.to_owned(), value));
        around.values.extend(values);
        Ok((around, Some(port.reached)))
    }

    /// Opens the dependency proxies and the checkpoint server of an incarnation.
    pub(super) async fn open(
        coordinator: &Coordinator,
        dependencies: &Dependencies,
        incarnation: &Incarnation,
        near_side: IpAddr,
    ) -> Result<Self, ProcessError> {
        let gate = Arc::new(Gate::new());
        let author = Author::Process(incarnation.clone());
        let director: Arc<dyn Director> = Arc::new(coordinator.clone());
        let manifest = coordinator.manifest();
        let mut taps = Vec::new();
        let mut values = dependencies.settings().clone();
        values.insert("root".to_owned(), manifest.root_for_commands());
        let encryption = &dependencies.encryption;
        for (name, dependency) in &manifest.dependencies {
            let context = TapContext {
                author: author.clone(),
                dependency: name.clone(),
                upstream: encryption.relays().behind(dependencies.address(name)),
                near_side,
                director: Arc::clone(&director),
                gate: Arc::clone(&gate),
                tls: encryption.of(name),
            };
            let lease = &dependencies.provided[name].lease;
            let opened = lease
                .open_tap(crate::protocols::runtime(dependency.protocol), context)
                .await;
            let tap = opened.map_err(|source| ProcessError::Tap {
                incarnation: incarnation.clone(),
                dependency: name.clone(),
                source,
            })?;
            values.extend(dependencies.values(name, tap.address()));
            coordinator
                .outages()
                .attach(incarnation, name, tap.address(), tap.line())
                .await;
            taps.push(tap);
        }
        let checkpoint = Checkpoint::open_at(near_side, author, director, Arc::clone(&gate)).await;
        let checkpoint = checkpoint.map_err(|source| ProcessError::Tap {
            incarnation: incarnation.clone(),
            dependency: DependencyName::new(checkpoint::DEPENDENCY),
            source,
        })?;
        values.insert("checkpoint.url".to_owned(), checkpoint.url());
        Ok(Self {
            gate,
            taps,
            checkpoint,
            front: None,
            values,
            trust: encryption.variables(),
            variables: BTreeMap::new(),
        })
    }

    /// Applies the scenario's overrides for an incarnation.
    pub(super) fn give(&mut self, overrides: &Overrides, incarnation: &Incarnation) {
        let owned = |(name, value): (&String, &String)| (name.clone(), value.clone());
        self.values
            .extend(overrides.settings_of(incarnation).map(owned));
        self.variables
            .extend(overrides.variables_of(incarnation).map(owned));
    }

    /// Adds a value for a placeholder.
    pub(super) fn set(&mut self, name: &str, value: String) {
        self.values.insert(name.to_owned(), value);
    }

    /// Renders a command into the options for starting it.
    pub(super) fn start(
        &self,
        manifest: &Manifest,
        incarnation: &Incarnation,
        command: &Command,
        logs: Logs,
    ) -> Result<Start, ProcessError> {
        let value = |name: &str| self.values.get(name).cloned();
        let failed = |source| ProcessError::Placeholder {
            role: incarnation.role.clone(),
            source,
        };
        let words: Vec<String> = command
            .words
            .iter()
            .map(|word| word.render(&value))
            .collect::<Result<_, _>>()
            .map_err(failed)?;
        let mut environment = defaults(&self.values);
        environment.extend(self.trust.clone());
        for (name, template) in &command.environment {
            environment.insert(name.into(), template.render(&value).map_err(failed)?.into());
        }
        for (name, value) in &self.variables {
            environment.insert(name.into(), value.into());
        }
        let (program, arguments) = words.split_first().expect("a command has a program");
        Ok(Start {
            name: incarnation.to_string(),
            program: PathBuf::from(program),
            arguments: arguments.iter().map(OsString::from).collect(),
            environment,
            directory: manifest.root.clone(),
            logs,
            account: None,
            memory: None,
            namespace: false,
        })
    }

    /// Waits until every connection has closed on both sides. Call this after the process exits.
    pub(super) async fn drain(&self) {
        futures::future::join_all(self.taps.iter().map(Tap::drain)).await;
        self.checkpoint.drain().await;
        if let Some(front) = &self.front {
            front.close().await;
        }
    }
}

/// Returns the environment variables that every process gets: the checkpoint URL and dummy AWS
/// credentials.
fn defaults(values: &BTreeMap<String, String>) -> BTreeMap<OsString, OsString> {
    let checkpoint = values.get("checkpoint.url").cloned().unwrap_or_default();
    [
        (checkpoint::VARIABLE, checkpoint.as_str()),
        ("AWS_ACCESS_KEY_ID", "rehearsal"),
        ("AWS_SECRET_ACCESS_KEY", "rehearsal"),
        ("AWS_REGION", "us-east-1"),
        ("AWS_DEFAULT_REGION", "us-east-1"),
        ("AWS_EC2_METADATA_DISABLED", "true"),
    ]
    .into_iter()
    .map(|(name, value)| (name.into(), value.into()))
    .collect()
}
