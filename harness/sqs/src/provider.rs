//! Provides SQS to a rehearsal: runs the embedded server as a process and leases queues on it.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use indexmap::IndexMap;
use nix::unistd::Pid;
use rehearsal_manifest::Provide;
use rehearsal_manifest::protocol::sqs::Queue;
use rehearsal_process::{Child, Logs, Registry, Start, Variables, readiness};
use rehearsal_proxy::dependency::server::living;
use rehearsal_proxy::dependency::{
    ContainerSpec, Lease, ManagedServer, OwnImage, ProvideError, Provider, Server, Site, Tenancy,
};

use super::lease::QueueService;

/// The environment variable that is set when the harness starts its own binary as the embedded
/// server.
pub const QUEUE_SERVER_VARIABLE: &str = "REHEARSAL_QUEUE_SERVER";

/// How long the server may take to start.
const START: Duration = Duration::from_secs(30);

pub(crate) struct QueueServices {
    pub(crate) queues: IndexMap<String, Queue>,
}

impl Provider for QueueServices {
    fn shares(&self, provide: &Provide) -> bool {
        matches!(provide, Provide::Embedded | Provide::Container { .. })
    }

    fn embedded<'a>(
        &'a self,
        site: &'a Site<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        let own = site.rehearsal.map(|_| site.means.logs.join(site.label()));
        let launcher = Launcher {
            program: site.means.program.clone(),
            // The journal holds unmasked bodies, so it stays out of the reports.
            journal: own.is_some().then(|| {
                site.means
                    .registry
                    .directory()
                    .join(format!("journal-{}", site.label()))
            }),
            directory: own.unwrap_or_else(|| site.means.logs.clone()),
            registry: site.means.registry.clone(),
        };
        Box::pin(async {
            let (child, address) = launcher.launch(0).await?;
            let child = Mutex::new(child);
            Ok(Arc::new(QueueProcess {
                launcher,
                address,
                child,
            }) as _)
        })
    }

    fn container(&self, site: &Site<'_>, _: &str) -> ContainerSpec {
        if let Provide::Container { image: Some(_), .. } = site.provide() {
            return ContainerSpec::default();
        }
        ContainerSpec {
            image: OwnImage::Queue(site.means.program.clone()),
            arguments: vec!["--data".to_owned(), "/data".to_owned()],
            variables: vec![(QUEUE_SERVER_VARIABLE.to_owned(), "1".to_owned())],
            ..ContainerSpec::default()
        }
    }

    fn lease<'a>(
        &'a self,
        site: &'a Site<'a>,
        tenancy: Tenancy<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        let is_ours = match site.provide() {
            Provide::Container { image, .. } => image.is_none(),
            provide => *provide == Provide::Embedded || !tenancy.shared,
        };
        Box::pin(async move {
            let made = QueueService::make(site, &tenancy, &self.queues, is_ours);
            Ok(Box::new(made.await?) as _)
        })
    }
}

/// The embedded server, in a process of its own.
struct QueueProcess {
    launcher: Launcher,
    address: SocketAddr,
    child: Mutex<Child>,
}

struct Launcher {
    program: PathBuf,
    /// The directory for the log.
    directory: PathBuf,
    /// The journal directory. With a journal, acknowledged changes survive a kill.
    journal: Option<PathBuf>,
    registry: Registry,
}

impl Launcher {
    /// Starts a server on `port`, or on a free port if `port` is 0.
    async fn launch(&self, port: u16) -> Result<(Child, SocketAddr), ProvideError> {
        let mut arguments: Vec<OsString> = ["serve", "queue", "--port"].map(OsString::from).into();
        arguments.push(port.to_string().into());
        if let Some(journal) = &self.journal {
            arguments.extend(["--data".into(), journal.into()]);
        }
        let start = Start {
            name: "queue server".to_owned(),
            program: self.program.clone(),
            arguments,
            environment: Variables::from([(QUEUE_SERVER_VARIABLE.into(), "1".into())]),
            directory: self.directory.clone(),
            logs: Logs::together(self.directory.join("queue.log")),
            account: None,
            memory: None,
            namespace: false,
        };
        std::fs::create_dir_all(&self.directory).ok();
        let child = Child::start(start, &self.registry).await;
        let child = child.map_err(ProvideError::QueueServer)?;
        let output = readiness::output(&child, "http://127.0.0.1:");
        let ready = readiness::ready(&child, START, readiness::at_most(START), output).await;
        ready.map_err(|error| ProvideError::QueueNotReady(Box::new(error)))?;
        let said = child.logs().last_lines(10);
        let address = said.iter().find_map(|line| {
            let (_, rest) = line.split_once("http://")?;
            let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.' && c != ':');
            rest[..end.unwrap_or(rest.len())].parse().ok()
        });
        let address = address.ok_or_else(|| ProvideError::Address {
            dependency: "queue".into(),
            url: said.join(" "),
            reason: "the embedded server did not print its address".to_owned(),
        });
        Ok((child, address?))
    }
}

impl QueueProcess {
    fn child(&self) -> Child {
        self.child
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

impl Server for QueueProcess {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.kill().await.map(drop) })
    }
}

impl ManagedServer for QueueProcess {
    fn title(&self) -> &'static str {
        "the queue server"
    }

    fn processes(&self) -> Vec<Pid> {
        living(&self.child()).into_iter().collect()
    }

    fn kill(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async { Ok(format!("{} {}", self.title(), self.child().kill().await)) })
    }

    fn restart(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            let launched = self.launcher.launch(self.address.port()).await;
            let (child, _) = launched.map_err(|error| error.to_string())?;
            *self.child.lock().unwrap_or_else(PoisonError::into_inner) = child;
            Ok(())
        })
    }
}
