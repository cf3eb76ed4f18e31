//! Provides SQS to a rehearsal: runs the embedded server as a process and creates the rehearsal's
//! queues on it.

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use indexmap::IndexMap;
use nix::unistd::Pid;
use rehearsal_manifest::Provide;
use rehearsal_manifest::protocol::sqs::Queue;
use rehearsal_process::{Child, Logs, ProcessSpec, Variables, free_port, readiness};
use rehearsal_proxy::dependency::ServerProcess;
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
        Box::pin(async {
            let port = free_port().map_err(|error| context.error(error))?;
            let spec = server_spec(context, port);
            std::fs::create_dir_all(&spec.directory).map_err(|error| context.error(error))?;
            let readiness = |child: &Child| readiness::output(child, "http://127.0.0.1:");
            let process =
                ServerProcess::start(spec, &context.resources.registry, START_TIMEOUT, readiness)
                    .await
                    .map_err(ProvideError::QueueServer)?;
            let address = (Ipv4Addr::LOCALHOST, port).into();
            Ok(Arc::new(QueueProcess { address, process }) as _)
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

fn server_spec(context: &ServerContext<'_>, port: u16) -> ProcessSpec {
    let resources = context.resources;
    let mut arguments =
        Vec::from(["serve", "queue", "--port", &port.to_string()].map(OsString::from));
    let mut directory = resources.logs.clone();
    // Only the server of one rehearsal can be killed, so only that needs a journal.
    if context.rehearsal.is_some() {
        directory.push(context.label());
        // The journal has message bodies with unmasked secrets, so it stays out of the reports.
        let journal = resources
            .registry
            .directory()
            .join(format!("journal-{}", context.label()));
        arguments.extend(["--data".into(), journal.into()]);
    }
    let variables = Variables::from([(QUEUE_SERVER_VARIABLE.into(), "1".into())]);
    ProcessSpec {
        name: "queue server".to_owned(),
        program: resources.program.clone(),
        arguments,
        environment: context.time.attach(variables),
        logs: Logs::combined(directory.join("queue.log")),
        directory,
        account: None,
        memory: None,
        namespace: false,
        routes: None,
        files: None,
    }
}

/// The embedded server, in a process of its own.
struct QueueProcess {
    address: SocketAddr,
    process: ServerProcess,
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
        Vec::from_iter(self.process.pid())
    }

    fn kill(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async { Ok(self.process.kill(self.display_name()).await) })
    }

    fn restart(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.process.restart())
    }
}
