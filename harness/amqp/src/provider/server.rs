//! The embedded `RabbitMQ` server.
//!
//! The harness starts the Erlang port mapper (`epmd`) itself. Otherwise Erlang would start it as a
//! daemon that outlives the run.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use futures::future::BoxFuture;
use nix::unistd::Pid;
use rehearsal_process::readiness;
use rehearsal_process::{Child, Logs, ProcessSpec, Registry, Variables, free_port, procfs};
use rehearsal_proxy::dependency::ServerProcess;
use rehearsal_proxy::dependency::server::{ConnectionLog, Login, ManagedServer, Server};

use crate::proxy::{AmqpCredentials, BrokerError};

/// The directory in which Linux packages install the `rabbitmq-server` script. The packages also
/// install a wrapper in `/usr/sbin`. The harness avoids that wrapper, because it runs the server as
/// another user.
const PACKAGE_DIRECTORY: &str = "/usr/lib/rabbitmq/bin";
const WRAPPER_DIRECTORIES: [&str; 4] = ["/usr/sbin", "/sbin", "/usr/bin", "/bin"];
const START_TIMEOUT: Duration = Duration::from_mins(2);
/// The last log message of a start.
const STARTED_MESSAGE: &str = "Server startup complete";
/// Flags that make the Erlang VM use two scheduler threads, avoid busy waiting, and accept
/// connections from other Erlang nodes only on the loopback interface.
const ERLANG_FLAGS: &str = "+S 2:2 +sbwt none +sbwtdcpu none +sbwtdio none \
    -kernel inet_dist_use_interface {127,0,0,1}";
/// How long to wait for the server's child processes to exit after the server is killed.
const HELPER_EXIT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct RabbitServer {
    setup: Setup,
    mapper: ServerProcess,
    node: ServerProcess,
}

struct Setup {
    /// The directory for the configuration, the Erlang cookie and the data.
    home: PathBuf,
    log: PathBuf,
    registry: Registry,
    credentials: AmqpCredentials,
    port: u16,
    mapper_port: u16,
    distribution_port: u16,
    management_port: Option<u16>,
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

impl RabbitServer {
    /// Starts a server. The management API is enabled only if the server is `shared` between
    /// rehearsals.
    pub(super) async fn start(
        path: Option<&OsStr>,
        log: PathBuf,
        registry: &Registry,
        credentials: AmqpCredentials,
        shared: bool,
    ) -> Result<Self, BrokerError> {
        let program = find_program(path, "rabbitmq-server")?;
        let epmd = find_program(path, "epmd")?;
        let port = free_port()?;
        let setup = Setup {
            home: registry.create_directory(registry.directory(), &format!("rabbitmq-{port}"))?,
            log,
            registry: registry.clone(),
            credentials,
            port,
            mapper_port: free_port()?,
            distribution_port: free_port()?,
            management_port: shared.then(free_port).transpose()?,
        };
        setup.configure()?;
        let mapper = setup.launch("epmd", &epmd, setup.mapper_port).await?;
        match setup.launch("RabbitMQ", &program, port).await {
            Ok(node) => {
                if !shared {
                    // The port opens before the first start is complete.
                    let child = node.child();
                    let started = child.logs().line_containing(STARTED_MESSAGE);
                    let _ = tokio::time::timeout(START_TIMEOUT, started).await;
                }
                Ok(Self {
                    setup,
                    mapper,
                    node,
                })
            }
            Err(error) => {
                mapper.child().kill().await;
                Err(error)
            }
        }
    }

    /// Returns the address of the management API, if it is enabled.
    pub(super) fn management_address(&self) -> Option<SocketAddr> {
        self.setup.management_port.map(loopback)
    }
}

impl Server for RabbitServer {
    fn address(&self) -> SocketAddr {
        loopback(self.setup.port)
    }

    fn login(&self) -> Login {
        Login::new(
            &self.setup.credentials.user,
            &self.setup.credentials.password,
        )
    }

    fn connection_log(&self) -> ConnectionLog {
        ConnectionLog::File(self.setup.log.clone())
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            let killed = self.kill().await;
            self.mapper.child().kill().await;
            let _ = fs::remove_dir_all(&self.setup.home);
            killed.map(drop)
        })
    }
}

impl ManagedServer for RabbitServer {
    fn display_name(&self) -> &'static str {
        "the RabbitMQ server"
    }

    fn processes(&self) -> Vec<Pid> {
        self.node.pid().map_or_else(Vec::new, procfs::tree)
    }

    fn kill(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async {
            // The server's child processes run in their own sessions, so the kill does not reach
            // them. They exit when their pipes to the server close, so wait for that.
            let pids = self.processes().into_iter();
            let processes: Vec<_> = pids
                .filter_map(|pid| Some((pid, procfs::stat(pid)?.started)))
                .collect();
            let outcome = self.node.kill(self.display_name()).await;
            let all_exited = async {
                while processes
                    .iter()
                    .any(|(pid, started)| procfs::is_running(*pid, *started))
                {
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
            };
            // The cleanup at the end of the run kills and reports any process that remains.
            let _ = tokio::time::timeout(HELPER_EXIT_TIMEOUT, all_exited).await;
            Ok(outcome)
        })
    }

    fn restart(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.node.restart())
    }
}

/// Searches the server's `log` for connections to `vhost`, and returns their client ports.
pub(super) fn client_ports(log: &str, vhost: &str) -> BTreeSet<u16> {
    let granted = format!("granted access to vhost '{vhost}'");
    let lines = log.lines().filter(|line| line.contains(&granted));
    lines
        .filter_map(|line| line.split_once(" -> ")?.0.rsplit_once(':')?.1.parse().ok())
        .collect()
}

fn find_program(path: Option<&OsStr>, name: &'static str) -> Result<PathBuf, BrokerError> {
    let wrappers = WRAPPER_DIRECTORIES.map(PathBuf::from);
    let from_path = path
        .into_iter()
        .flat_map(std::env::split_paths)
        .filter(|directory| !wrappers.contains(directory));
    let directories = from_path
        .chain([PACKAGE_DIRECTORY.into()])
        .chain(wrappers.clone());
    let mut programs = directories.map(|directory| directory.join(name));
    programs
        .find(|program| program.is_file())
        .ok_or(BrokerError::ProgramNotFound(name))
}

impl Setup {
    fn configure(&self) -> io::Result<()> {
        let AmqpCredentials { user, password } = &self.credentials;
        let (plugins, management) = match self.management_port {
            None => ("[].", String::new()),
            Some(port) => (
                "[rabbitmq_management].",
                format!(
                    r#",{{rabbitmq_management, [{{tcp_config, [{{ip, "127.0.0.1"}}, {{port, {port}}}]}}]}}"#
                ),
            ),
        };
        // Use the Erlang term format, because the newer `.conf` format adds seconds to each start.
        // `RabbitMQ` includes a syslog client that opens a UDP socket even if syslog is not used.
        // Bind that socket to the loopback interface.
        let config = format!(
            r#"[{{rabbit, [{{tcp_listeners, [{{"127.0.0.1", {}}}]}},
                {{default_user, <<"{user}">>}}, {{default_pass, <<"{password}">>}}]}},
                {{syslog, [{{protocol, {{rfc3164, udp, [{{ip, {{127,0,0,1}}}}]}}}}]}}{management}]."#,
            self.port
        );
        fs::write(self.home.join("rabbitmq.config"), config)?;
        // The Erlang cookie is a password that lets its holder run code in the server. The default
        // cookie is guessable, so write a random one.
        let cookie = self.home.join(".erlang.cookie");
        fs::write(&cookie, uuid::Uuid::new_v4().simple().to_string())?;
        fs::set_permissions(&cookie, fs::Permissions::from_mode(0o400))?;
        fs::write(self.home.join("plugins"), plugins)
    }

    /// Returns an environment that isolates the server from the machine's configuration and data.
    fn environment(&self) -> Variables {
        let file = |name: &str| self.home.join(name).into_os_string();
        let variables: [(&str, OsString); 15] = [
            ("HOME", self.home.clone().into()),
            ("ERL_EPMD_ADDRESS", "127.0.0.1".into()),
            ("ERL_EPMD_PORT", self.mapper_port.to_string().into()),
            (
                "RABBITMQ_DIST_PORT",
                self.distribution_port.to_string().into(),
            ),
            ("RABBITMQ_NODENAME", "rehearsal@localhost".into()),
            ("RABBITMQ_CONF_ENV_FILE", file("none")),
            ("RABBITMQ_CONFIG_FILE", file("rabbitmq.config")),
            ("RABBITMQ_CONFIG_FILES", file("none")),
            ("RABBITMQ_ADVANCED_CONFIG_FILE", file("none.config")),
            ("RABBITMQ_ENABLED_PLUGINS_FILE", file("plugins")),
            ("RABBITMQ_MNESIA_BASE", file("data")),
            ("RABBITMQ_LOG_BASE", file("log")),
            ("RABBITMQ_LOGS", "-".into()),
            ("RABBITMQ_SERVER_ERL_ARGS", ERLANG_FLAGS.into()),
            // Makes the start script `exec` the Erlang VM instead of starting the VM as a child
            // process.
            ("RUNNING_UNDER_SYSTEMD", "true".into()),
        ];
        variables.map(|(name, value)| (name.into(), value)).into()
    }

    async fn launch(
        &self,
        name: &str,
        program: &Path,
        port: u16,
    ) -> Result<ServerProcess, BrokerError> {
        let spec = ProcessSpec {
            name: name.to_owned(),
            program: program.to_owned(),
            arguments: Vec::new(),
            environment: self.environment(),
            directory: self.home.clone(),
            logs: Logs::combined(self.log.clone()),
            account: None,
            memory: None,
            namespace: false,
            routes: None,
            files: None,
        };
        let readiness = move |_: &Child| readiness::listening(loopback(port));
        Ok(ServerProcess::start(spec, &self.registry, START_TIMEOUT, readiness).await?)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn parses_client_ports_for_vhost() {
        let line = |port, vhost| {
            format!(
                "12:00:00 [info] <0.1.0> connection <0.1.0> (127.0.0.1:{port} -> 127.0.0.1:5672): \
             user 'a' authenticated and granted access to vhost '{vhost}'\n"
            )
        };
        let log = line(7, "run-1") + &line(8, "run-10");
        assert_eq!(super::client_ports(&log, "run-1"), [7].into());
    }
}
