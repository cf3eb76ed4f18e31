//! The embedded Apache Kafka broker.

use std::error::Error;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use futures::future::BoxFuture;
use rehearsal_process::{Child, Pid, free_port, readiness};
use rehearsal_proxy::dependency::{ManagedServer, Server, ServerContext, ServerProcess};

use crate::admin::Admin;
use crate::install::{self, Installation};

/// Any 16 bytes in Base64 will do, because the broker never meets another one.
pub(crate) const CLUSTER_ID: &str = "cmVoZWFyc2FsLWthZmthIQ";
const START_TIMEOUT: Duration = Duration::from_mins(2);
const SETTINGS_FILE: &str = "server.properties";
/// A small heap and no optimizing compiler, because the broker lives for minutes and mostly waits.
/// The performance counters are a file that a killed JVM would leave behind.
const JAVA_OPTIONS: [&str; 5] = [
    "-Xms64m",
    "-Xmx512m",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-XX:-UsePerfData",
];

pub(crate) struct Listeners {
    pub(crate) host: &'static str,
    pub(crate) client: u16,
    pub(crate) controller: u16,
}

/// Returns the broker's settings in the format of a properties file.
pub(crate) fn settings(
    Listeners {
        host,
        client,
        controller,
    }: &Listeners,
) -> String {
    format!(
        "{}\n\
         listeners=PLAINTEXT://{host}:{client},CONTROLLER://127.0.0.1:{controller}\n\
         advertised.listeners=PLAINTEXT://127.0.0.1:{client}\n\
         controller.quorum.voters=1@127.0.0.1:{controller}\n",
        include_str!("broker.properties")
    )
}

pub(crate) struct Broker {
    address: SocketAddr,
    directory: PathBuf,
    process: ServerProcess,
}

impl Broker {
    pub(crate) async fn start(
        context: &ServerContext<'_>,
    ) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let installation = Installation::find(context).await?;
        (context.progress)("starting Kafka");
        let registry = &context.resources.registry;
        let listeners = Listeners {
            host: "127.0.0.1",
            client: free_port()?,
            controller: free_port()?,
        };
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, listeners.client));
        let directory = registry
            .create_directory(registry.directory(), &format!("kafka-{}", listeners.client))?;
        fs::write(
            directory.join(SETTINGS_FILE),
            settings(&listeners) + "log.dirs=data\n",
        )?;

        let java = |arguments: &[&str]| {
            let mut command = install::command(context, "Kafka", &installation.java, &directory);
            command.arguments.extend(JAVA_OPTIONS.map(Into::into));
            // The compression libraries unpack themselves into the temporary directory.
            command
                .arguments
                .push(format!("-Djava.io.tmpdir={}", directory.display()).into());
            command
                .arguments
                .extend(["-cp".into(), installation.jars.join("*").into()]);
            command.arguments.extend(arguments.iter().map(Into::into));
            command
        };
        let format = java(&[
            "kafka.tools.StorageTool",
            "format",
            "-t",
            CLUSTER_ID,
            "-c",
            SETTINGS_FILE,
        ]);
        install::run(format, registry).await.map_err(|reason| {
            format!("cannot set up Kafka, which needs Java 17 or later: {reason}")
        })?;
        let is_ready = move |_: &Child| readiness::listening(address);
        let process = ServerProcess::start(
            java(&["kafka.Kafka", SETTINGS_FILE]),
            registry,
            START_TIMEOUT,
            is_ready,
        )
        .await?;
        let broker = Self {
            address,
            directory,
            process,
        };
        if let Err(error) = Admin::new(address, String::new()).wait_for_start().await {
            broker.stop().await?;
            return Err(error.into());
        }
        Ok(broker)
    }
}

impl Server for Broker {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            self.kill().await?;
            fs::remove_dir_all(&self.directory).map_err(|error| error.to_string())
        })
    }
}

impl ManagedServer for Broker {
    fn display_name(&self) -> &'static str {
        "the Kafka broker"
    }

    fn processes(&self) -> Vec<Pid> {
        self.process.pid().into_iter().collect()
    }

    fn kill(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async { Ok(self.process.kill(self.display_name()).await) })
    }

    fn restart(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.process.restart())
    }
}
