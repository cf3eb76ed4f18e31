//! Provides SQS to a rehearsal: runs the embedded server as a process and creates the rehearsal's
//! queues on it.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use indexmap::IndexMap;
use nix::unistd::Pid;
use rehearsal_clock::Time;
use rehearsal_manifest::Provide;
use rehearsal_manifest::protocol::sqs::Queue;
use rehearsal_process::{Child, Logs, ProcessSpec, Registry, Variables, readiness};
use rehearsal_proxy::dependency::server::running_pid;
use rehearsal_proxy::dependency::{
    BuiltinImage, ClockScope, ContainerSpec, Lease, LeaseRequest, ManagedServer, ProvideError,
    Provider, Server, ServerContext,
};

use super::lease::LeasedQueues;

/// The environment variable that makes the harness binary act as the embedded server.
pub const QUEUE_SERVER_VARIABLE: &str = "REHEARSAL_QUEUE_SERVER";

/// How long the server may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct SqsProvider {
    pub(crate) queues: IndexMap<String, Queue>,
}

impl Provider for SqsProvider {
    fn is_shared(&self, provide: &Provide) -> bool {
        matches!(provide, Provide::Embedded | Provide::Container { .. })
    }

    fn clock_scope(&self) -> Option<ClockScope> {
        Some(ClockScope::Server)
    }

    fn start_embedded<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        let log_directory = context
            .rehearsal
            .map(|_| context.resources.logs.join(context.label()));
        let launcher = Launcher {
            program: context.resources.program.clone(),
            // The journal contains message bodies with unmasked secrets, so keep it out of the
            // report directory.
            journal: log_directory.is_some().then(|| {
                context
                    .resources
                    .registry
                    .directory()
                    .join(format!("journal-{}", context.label()))
            }),
            directory: log_directory.unwrap_or_else(|| context.resources.logs.clone()),
            registry: context.resources.registry.clone(),
            time: context.time.clone(),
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

    fn container_spec(&self, context: &ServerContext<'_>, _: &str) -> ContainerSpec {
        if let Provide::Container { image: Some(_), .. } = context.provide() {
            return ContainerSpec::default();
        }
        ContainerSpec {
            image: BuiltinImage::Queue(context.resources.program.clone()),
            arguments: vec!["--data".to_owned(), "/data".to_owned()],
            variables: vec![(QUEUE_SERVER_VARIABLE.to_owned(), "1".to_owned())],
            ..ContainerSpec::default()
        }
    }

    fn lease<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        request: LeaseRequest<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        let has_admin_api = match context.provide() {
            Provide::Container { image, .. } => image.is_none(),
            provide => *provide == Provide::Embedded || !request.shared,
        };
        Box::pin(async move {
            let service = LeasedQueues::create(context, &request, &self.queues, has_admin_api);
            Ok(Box::new(service.await?) as _)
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
    /// The directory for the journal, which lets the server recover its state after it is killed.
    journal: Option<PathBuf>,
    registry: Registry,
    time: Time,
}

impl Launcher {
    /// Starts a server on `port`, or on a free port if `port` is 0.
    async fn launch(&self, port: u16) -> Result<(Child, SocketAddr), ProvideError> {
        let mut arguments: Vec<OsString> = ["serve", "queue", "--port"].map(OsString::from).into();
        arguments.push(port.to_string().into());
        if let Some(journal) = &self.journal {
            arguments.extend(["--data".into(), journal.into()]);
        }
        let spec = ProcessSpec {
            name: "queue server".to_owned(),
            program: self.program.clone(),
            arguments,
            environment: self.time.attach(Variables::from([(
                QUEUE_SERVER_VARIABLE.into(),
                "1".into(),
            )])),
            directory: self.directory.clone(),
            logs: Logs::combined(self.directory.join("queue.log")),
            account: None,
            memory: None,
            namespace: false,
            routes: None,
        };
        std::fs::create_dir_all(&self.directory).ok();
        let child = Child::start(spec, &self.registry).await;
        let child = child.map_err(ProvideError::QueueServer)?;
        let output = readiness::output(&child, "http://127.0.0.1:");
        let ready = readiness::wait_until_ready(
            &child,
            START_TIMEOUT,
            readiness::max_timeout(START_TIMEOUT),
            output,
        )
        .await;
        ready.map_err(|error| ProvideError::QueueNotReady(Box::new(error)))?;
        let lines = child.logs().last_lines(10);
        let address = lines.iter().find_map(|line| {
            let (_, rest) = line.split_once("http://")?;
            let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.' && c != ':');
            rest[..end.unwrap_or(rest.len())].parse().ok()
        });
        let address = address.ok_or_else(|| ProvideError::Address {
            dependency: "queue".into(),
            url: lines.join(" "),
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
    fn display_name(&self) -> &'static str {
        "the queue server"
    }

    fn processes(&self) -> Vec<Pid> {
        running_pid(&self.child()).into_iter().collect()
    }

    fn kill(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async {
            Ok(format!(
                "{} {}",
                self.display_name(),
                self.child().kill().await
            ))
        })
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
