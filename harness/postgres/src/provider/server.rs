//! Starts, restarts and stops the embedded PostgreSQL server.

use std::fmt;
use std::fs;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rehearsal_core::redact::redactor;
use rehearsal_process::readiness::{Condition, max_timeout, wait_until_ready};
use rehearsal_process::{
    Account, Child, ExitOutcome, Leftover, Logs, Pid, ProcessSpec, ProcessState, Registry, Signal,
    Variables, default_base, kill_server, procfs,
};
use rehearsal_proxy::dependency::ProgressFn;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgSslMode};
use sqlx::{Connection, Executor};

use super::account;
use super::copy;
use super::data_dir::{DataDir, create_server_directory};
use super::error::DatabaseError;
use super::installation::{Installation, Version};
use super::search::Search;
use super::template::{self, PASSWORD_FILE, USER};

/// The server's name in logs and errors.
const NAME: &str = "postgres";
/// The time that the server may take to start, including crash recovery.
const START_TIMEOUT: Duration = Duration::from_mins(1);
/// The interval between connection attempts while the server starts.
const POLL_INTERVAL: Duration = Duration::from_millis(3);

/// The options for starting a server.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    pub search: Search,
    /// The port on 127.0.0.1, or `None` for any free port.
    pub port: Option<u16>,
    /// A persistent data directory, which is created if it is missing. If `None`, the data is
    /// temporary.
    pub data: Option<PathBuf>,
    /// The result of [`PostgresServer::save_data`], for a server that starts with that data.
    pub saved: Option<PathBuf>,
    /// The parent directory for temporary data. The default is an in-memory file system, if one is
    /// available.
    pub base: PathBuf,
    /// The log file. The server appends to this file, so a restart keeps the earlier output.
    pub log: PathBuf,
    /// Further environment variables of the server.
    pub variables: Variables,
}

impl ServerOptions {
    /// Creates options for a server with a free port and temporary data.
    pub fn new(search: Search, log: impl Into<PathBuf>) -> Self {
        Self {
            search,
            port: None,
            data: None,
            saved: None,
            base: default_base(),
            log: log.into(),
            variables: Variables::new(),
        }
    }
}

/// A running server. Stop it with [`PostgresServer::stop`]. Dropping it kills the server.
pub struct PostgresServer {
    launcher: Launcher,
    port: u16,
    child: Mutex<Child>,
}

/// The settings and resources for starting the server. A restart reuses them.
#[derive(Clone)]
struct Launcher {
    installation: Installation,
    account: Option<Account>,
    registry: Registry,
    data_dir: DataDir,
    password: String,
    log: PathBuf,
    variables: Variables,
}

impl PostgresServer {
    /// Finds an installation, starts a server and waits until it answers a query.
    ///
    /// # Errors
    /// Fails if no installation is found, the port is in use, or the server does not start. After a
    /// failure, no server process is left running.
    pub async fn start(
        options: ServerOptions,
        registry: &Registry,
        progress: ProgressFn,
    ) -> Result<Self, DatabaseError> {
        let ServerOptions {
            search,
            port,
            data,
            saved,
            base,
            log,
            variables,
        } = options;
        if let Some(port) = port {
            check_port(port)?;
        }
        let installation = blocking(move || search.find(&*progress)).await?;
        let account = account::for_server()?;
        let template = template::open_or_create(&installation, &base, account, registry).await?;
        let template_password = read_password(&template.path)?;
        let copied = saved.unwrap_or_else(|| template.path.clone());
        let data_dir = match data {
            Some(data) => DataDir::persistent(data, copied, &installation, account).await?,
            None => DataDir::temporary(&base, copied, account, registry).await?,
        };
        drop(template);
        let password = read_password(&data_dir.path)?;
        // Saved data keeps its password, because `prepare` may have given it to other roles.
        redactor().add_password(&password);
        let program = installation.postgres();
        registry.register(&Leftover::Server {
            name: NAME.to_owned(),
            program,
            directory: data_dir.path.clone(),
        })?;
        let mut launcher = Launcher {
            installation,
            account,
            registry: registry.clone(),
            data_dir,
            password,
            log,
            variables,
        };
        let (port, child) = launcher.start(port).await?;
        // All copies of a template start with the same password, so give this server its own.
        if launcher.password == template_password
            && let Err(error) = launcher.replace_password(port).await
        {
            child.kill().await;
            launcher.kill_sessions().await;
            return Err(error);
        }
        Ok(Self {
            launcher,
            port,
            child: Mutex::new(child),
        })
    }

    pub fn version(&self) -> &Version {
        &self.launcher.installation.version
    }

    pub fn installation(&self) -> &Installation {
        &self.launcher.installation
    }

    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    /// Returns the connection URL for a database, including the password.
    pub fn url_for(&self, database: &str) -> String {
        format!(
            "postgres://{USER}:{}@127.0.0.1:{}/{database}",
            self.launcher.password, self.port
        )
    }

    /// Returns the path of the server's log, which records connections.
    pub fn log(&self) -> &Path {
        &self.launcher.log
    }

    /// Returns the password. The caller must mask the password in all output.
    pub fn password(&self) -> &str {
        &self.launcher.password
    }

    /// Returns the server's current PID, which changes on restart.
    pub fn pid(&self) -> Pid {
        self.child().pid()
    }

    /// Returns the PIDs of the main server process and all of its child processes.
    pub fn processes(&self) -> Vec<Pid> {
        procfs::tree(self.pid())
    }

    /// Returns a handle to the current server process.
    pub fn child(&self) -> Child {
        self.child
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Kills the server abruptly. Committed data is preserved.
    pub async fn kill(&self) -> ExitOutcome {
        let outcome = self.child().kill().await;
        self.launcher.kill_sessions().await;
        outcome
    }

    /// Restarts the server with the same address and data.
    ///
    /// # Errors
    /// Fails if the server does not start.
    pub async fn restart(&self) -> Result<(), DatabaseError> {
        self.kill().await;
        let (_, child) = self.launcher.start(Some(self.port)).await?;
        *self.child.lock().unwrap_or_else(PoisonError::into_inner) = child;
        Ok(())
    }

    /// Copies the data to a directory that is removed after the run, and returns its path. The
    /// server shuts down cleanly for the copy, because crash recovery would empty unlogged tables.
    ///
    /// # Errors
    /// Fails if the data cannot be copied or the server does not start again.
    pub async fn save_data(&self) -> Result<PathBuf, DatabaseError> {
        self.shut_down(Signal::SIGINT, START_TIMEOUT).await;
        // Hold the port during the copy, so that no other socket takes it before the restart.
        let reserved_port = TcpListener::bind(self.address());
        let directory = create_server_directory(&default_base(), None, &self.launcher.registry)?;
        let saved = directory.join("data");
        let source = self.launcher.data_dir.path.clone();
        let target = saved.clone();
        blocking(move || copy::copy_tree(&source, &target, None)).await?;
        drop(reserved_port);
        self.restart().await?;
        Ok(saved)
    }

    /// Sends `request` to the server, and kills the server if it still runs after `grace`.
    async fn shut_down(&self, request: Signal, grace: Duration) -> ExitOutcome {
        let child = self.child();
        if child.state() == ProcessState::Running && child.signal(request).is_ok() {
            let _ = tokio::time::timeout(grace, child.exited()).await;
        }
        self.kill().await
    }

    /// Stops the server. A server with persistent data shuts down cleanly. A server with temporary
    /// data stops immediately, and its data is removed.
    ///
    /// # Errors
    /// Fails if the data cannot be removed.
    pub async fn stop(&self) -> Result<ExitOutcome, DatabaseError> {
        let (request, grace) = match self.launcher.data_dir.temporary {
            Some(_) => (Signal::SIGQUIT, Duration::from_secs(2)),
            None => (Signal::SIGINT, Duration::from_secs(10)),
        };
        let outcome = self.shut_down(request, grace).await;
        if let Some(directory) = self.launcher.data_dir.temporary.clone() {
            let removed = directory.clone();
            blocking(move || fs::remove_dir_all(removed))
                .await
                .map_err(DatabaseError::file("remove", &directory))?;
        }
        Ok(outcome)
    }
}

impl fmt::Debug for PostgresServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Leave out the password.
        let mut server = f.debug_struct("PostgresServer");
        server
            .field("version", self.version())
            .field("port", &self.port)
            .field("data", &self.launcher.data_dir.path);
        server.finish_non_exhaustive()
    }
}

impl Launcher {
    /// Starts the server on `port`, or on a free port if `port` is `None`.
    async fn start(&self, port: Option<u16>) -> Result<(u16, Child), DatabaseError> {
        let started_at = Instant::now();
        loop {
            // While the server restarts, any other socket could take an ephemeral port.
            let chosen = port.map_or_else(rehearsal_process::free_port, Ok);
            let chosen = chosen.map_err(DatabaseError::NoFreePort)?;
            let error = match self.launch(chosen).await {
                Ok(child) => return Ok((chosen, child)),
                Err(error) => error,
            };
            let DatabaseError::NotReady(not_ready) = &error else {
                return Err(error);
            };
            let output_contains =
                |text: &str| not_ready.output.iter().any(|line| line.contains(text));
            let is_port_in_use = output_contains("Address already in use");
            match port {
                Some(port) if is_port_in_use => return Err(DatabaseError::PortInUse { port }),
                // Retry, because the cause is temporary. Either another process took the port that
                // we picked, or processes of the previous server are still using its shared memory.
                _ if (is_port_in_use || output_contains("pre-existing shared memory block"))
                    && started_at.elapsed() < START_TIMEOUT =>
                {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                _ => return Err(error),
            }
        }
    }

    async fn launch(&self, port: u16) -> Result<Child, DatabaseError> {
        let spec = ProcessSpec {
            name: NAME.to_owned(),
            program: self.installation.postgres(),
            arguments: vec![
                "-D".into(),
                self.data_dir.path.clone().into(),
                "-p".into(),
                port.to_string().into(),
            ],
            environment: self.variables.clone(),
            directory: self.data_dir.path.clone(),
            logs: Logs::combined(&self.log),
            account: self.account,
            memory: None,
            namespace: true,
            routes: None,
            files: None,
        };
        let child = match Child::start(spec.clone(), &self.registry).await {
            Ok(child) => child,
            // PID namespaces may not be allowed on this machine, so retry without a namespace. If
            // the start failed for another reason, the retry reports that error.
            Err(_) => {
                Child::start(
                    ProcessSpec {
                        namespace: false,
                        ..spec
                    },
                    &self.registry,
                )
                .await?
            }
        };
        let options = self.connect_options(port);
        let condition = Condition::new(
            format!("a response to a query at 127.0.0.1:{port}"),
            |seen| async move {
                loop {
                    match ping(&options).await {
                        Ok(()) => return,
                        Err(error) => seen.record(error.to_string()),
                    }
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            },
        );
        let started =
            wait_until_ready(&child, START_TIMEOUT, max_timeout(START_TIMEOUT), condition).await;
        if started.is_err() {
            child.kill().await;
            self.kill_sessions().await;
        }
        started?;
        Ok(child)
    }

    fn connect_options(&self, port: u16) -> PgConnectOptions {
        PgConnectOptions::new_without_pgpass()
            .host("127.0.0.1")
            .port(port)
            .username(USER)
            .password(&self.password)
            .database("postgres")
            .application_name("rehearse")
            .ssl_mode(PgSslMode::Disable)
    }

    /// Replaces the template's password with a new random one.
    async fn replace_password(&mut self, port: u16) -> Result<(), DatabaseError> {
        let password = uuid::Uuid::new_v4().simple().to_string();
        redactor().add_password(&password);
        let options = self.connect_options(port);
        // Fewer SCRAM iterations than the default would make logins cheaper, but JDBC rejects them.
        let statement = format!("ALTER ROLE {USER} PASSWORD '{password}'");
        let altered = async {
            let mut connection = PgConnection::connect_with(&options).await?;
            connection.execute(sqlx::AssertSqlSafe(statement)).await?;
            connection.close().await
        };
        altered.await.map_err(DatabaseError::Password)?;
        let path = self.data_dir.path.join(PASSWORD_FILE);
        // The server's user could have replaced the password file with a symlink. Recreate the
        // file, so that no symlink is followed.
        fs::remove_file(&path)
            .and_then(|()| fs::File::create_new(&path)?.write_all(password.as_bytes()))
            .map_err(DatabaseError::file("write", &path))?;
        copy::set_owner(&path, self.account)?;
        self.password = password;
        Ok(())
    }

    /// Kills the child processes that serve client sessions. Each of them has its own process
    /// group, so killing the server's process group does not stop them. They die with the server
    /// only if the server runs in a PID namespace.
    async fn kill_sessions(&self) {
        let program = self.installation.postgres();
        let data = self.data_dir.path.clone();
        blocking(move || kill_server(&program, &data)).await;
    }
}

fn read_password(data: &Path) -> Result<String, DatabaseError> {
    let path = data.join(PASSWORD_FILE);
    fs::read_to_string(&path).map_err(DatabaseError::file("read", &path))
}

async fn ping(options: &PgConnectOptions) -> Result<(), sqlx::Error> {
    let mut connection = PgConnection::connect_with(options).await?;
    connection.execute("SELECT 1").await?;
    connection.close().await
}

/// Runs `work` on a blocking thread.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The task is only cancelled when the runtime shuts down, and then this future is never
            // polled again.
            Err(_) => std::future::pending().await,
        },
    }
}

fn check_port(port: u16) -> Result<(), DatabaseError> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .map(drop)
        .map_err(|_| DatabaseError::PortInUse { port })
}
