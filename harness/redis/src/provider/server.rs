//! The embedded Redis server. It recovers all completed writes if it is killed and restarted.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use futures::future::BoxFuture;
use nix::unistd::Pid;
use rehearsal_clock::Time;
use rehearsal_core::redact::redactor;
use rehearsal_process::readiness;
use rehearsal_process::{Child, Logs, ProcessSpec, Registry, RegistryError, Variables, free_port};
use rehearsal_proxy::dependency::server::{ConnectionLog, Login, ManagedServer, Server};
use rehearsal_proxy::dependency::{LaunchError, ServerProcess};

/// The server programs, in order of preference.
const PROGRAMS: [&str; 2] = ["redis-server", "valkey-server"];
/// Directories to search in addition to `PATH`.
const SEARCH_DIRECTORIES: [&str; 4] = [
    "/usr/bin",
    "/usr/sbin",
    "/usr/local/bin",
    "/opt/homebrew/bin",
];
const CONFIG: &str = "redis.conf";
pub(super) const CONTAINER_CONFIG: &str = "/rehearse-redis.conf";
/// How long the server may take to start, including loading its data.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The log text that signals readiness. The first letter of "ready" is omitted because it can be in
/// upper or lower case.
const READY_MESSAGE: &str = "eady to accept connections";
/// The log text that precedes the address of each new connection.
const ACCEPTED_PREFIX: &str = "Accepted ";

/// A failure to start the embedded server.
#[derive(Debug, thiserror::Error)]
pub(super) enum ServerError {
    #[error(
        "cannot find `{}`; run `{}`, or set `provide: container` or `provide: external`",
        PROGRAMS.join("` or `"),
        rehearsal_process::Package::Redis.install_command()
    )]
    ProgramNotFound,
    #[error("cannot find a free port: {0}")]
    Port(#[source] std::io::Error),
    #[error(transparent)]
    Directory(#[from] RegistryError),
    #[error("cannot write the server configuration: {0}")]
    Config(#[source] std::io::Error),
    #[error(transparent)]
    Launch(#[from] LaunchError),
}

pub(super) struct RedisServer {
    /// The directory for the configuration file and the data files. It is separate from the log
    /// directory, so that these files do not end up in a report.
    data: PathBuf,
    password: String,
    port: u16,
    process: ServerProcess,
}

impl RedisServer {
    /// Starts a server with its own data directory. The log goes to `directory`.
    pub(super) async fn start(
        path: Option<&OsStr>,
        directory: PathBuf,
        registry: Registry,
        time: Time,
    ) -> Result<Self, ServerError> {
        let program = find_program(path).ok_or(ServerError::ProgramNotFound)?;
        let port = free_port().map_err(ServerError::Port)?;
        let label = format!("redis-{}", uuid::Uuid::new_v4().simple());
        let data = registry.create_directory(registry.directory(), &label)?;
        let password = uuid::Uuid::new_v4().simple().to_string();
        redactor().add_password(&password);
        std::fs::write(data.join(CONFIG), config(&password)).map_err(ServerError::Config)?;
        let spec = ProcessSpec {
            name: "Redis".to_owned(),
            program,
            arguments: arguments(port),
            environment: time.attach(Variables::default()),
            directory: data.clone(),
            logs: Logs::combined(directory.join("redis.log")),
            account: None,
            memory: None,
            namespace: false,
            routes: None,
            files: None,
        };
        let readiness = |child: &Child| readiness::output(child, READY_MESSAGE);
        let process = ServerProcess::start(spec, &registry, START_TIMEOUT, readiness).await?;
        Ok(Self {
            data,
            password,
            port,
            process,
        })
    }
}

impl Server for RedisServer {
    fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    fn login(&self) -> Login {
        Login {
            password: Some(self.password.clone()),
            ..Login::default()
        }
    }

    fn connection_log(&self) -> ConnectionLog {
        ConnectionLog::File(self.process.child().logs().stdout.clone())
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            self.process.child().kill().await;
            let _ = std::fs::remove_dir_all(&self.data);
            Ok(())
        })
    }
}

impl ManagedServer for RedisServer {
    fn display_name(&self) -> &'static str {
        "the Redis server"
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

/// Returns the source ports of all connections in the server's log.
pub(super) fn client_ports(log: &str) -> BTreeSet<u16> {
    let ports = log.lines().filter_map(|line| {
        let (_, address) = line.split_once(ACCEPTED_PREFIX)?;
        address.trim().rsplit_once(':')?.1.parse().ok()
    });
    ports.collect()
}

fn find_program(path: Option<&OsStr>) -> Option<PathBuf> {
    let directories = path.into_iter().flat_map(std::env::split_paths);
    let directories: Vec<PathBuf> = directories
        .chain(SEARCH_DIRECTORIES.map(PathBuf::from))
        .collect();
    let mut programs = PROGRAMS.iter().flat_map(|program| {
        let candidates = directories.iter();
        candidates.map(move |directory| directory.join(program))
    });
    programs.find(|program| program.is_file())
}

fn arguments(port: u16) -> Vec<OsString> {
    let port = port.to_string();
    let settings: [(&str, &OsStr); 9] = [
        ("--port", port.as_ref()),
        ("--bind", "127.0.0.1".as_ref()),
        // The working directory is the data directory.
        ("--dir", ".".as_ref()),
        // Redis writes each change to its append-only file before it replies. Without fsync, the
        // change survives a crash of the server process but not of the machine.
        ("--appendonly", "yes".as_ref()),
        ("--appendfsync", "no".as_ref()),
        ("--save", "".as_ref()),
        ("--daemonize", "no".as_ref()),
        // At this level, Redis logs each connection.
        ("--loglevel", "verbose".as_ref()),
        ("--logfile", "".as_ref()),
    ];
    let flags = settings
        .iter()
        .flat_map(|(name, value)| [OsStr::new(name), value]);
    std::iter::once(OsStr::new(CONFIG))
        .chain(flags)
        .map(OsStr::to_owned)
        .collect()
}

/// Returns the content of the configuration file. The password is passed in a file, because other
/// users can read command-line arguments.
pub(super) fn config(password: &str) -> String {
    format!("requirepass {password}\n")
}

/// Returns the arguments for a Redis or Valkey container.
pub(super) fn container_arguments() -> Vec<String> {
    [
        "--appendonly",
        "yes",
        "--appendfsync",
        "no",
        "--save",
        "",
        "--loglevel",
        "verbose",
        // The proxies connect from outside the container.
        "--protected-mode",
        "no",
        "--include",
        CONTAINER_CONFIG,
    ]
    .map(str::to_owned)
    .to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_client_ports() {
        let log = "1:M 01 Dec 2026 - Accepted 127.0.0.1:41324\n\
            1:M 01 Dec 2026 - DB 0: 1 keys\n1:M - Accepted 127.0.0.1:7\n";
        assert_eq!(client_ports(log), BTreeSet::from([7, 41324]));
    }

    #[test]
    fn missing_server_error_names_package() {
        let message = ServerError::ProgramNotFound.to_string();
        assert!(
            message.contains(&rehearsal_process::Package::Redis.install_command()),
            "{message}"
        );
    }
}
