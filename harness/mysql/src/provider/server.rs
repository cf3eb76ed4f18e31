//! The embedded server, which is the `mariadbd` or `mysqld` of this machine.

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use futures::future::BoxFuture;
use nix::unistd::{Pid, Uid};
use rehearsal_core::redact::redactor;
use rehearsal_process::readiness::Condition;
use rehearsal_process::{
    Child, Logs, Package, ProcessSpec, Registry, Signal, Variables, default_base, free_port,
};
use rehearsal_proxy::dependency::ServerProcess;
use rehearsal_proxy::dependency::{Login, ManagedServer, Server, ServerContext};

use crate::client::{Client, POLL_INTERVAL};

const PROGRAMS: [&str; 2] = ["mariadbd", "mysqld"];
/// Distributions keep servers out of an ordinary user's `PATH`.
const SEARCH_DIRECTORIES: [&str; 4] = [
    "/usr/sbin",
    "/usr/libexec",
    "/usr/bin",
    "/usr/local/mysql/bin",
];
const USER: &str = "rehearsal";
/// Includes crash recovery.
const START_TIMEOUT: Duration = Duration::from_mins(1);

/// Writes each commit to the file system without waiting for the disk. With 0, a kill of the server
/// would lose acknowledged commits, and `restart` would blame a correct worker.
pub(super) const DURABILITY: &str = "--innodb-flush-log-at-trx-commit=2";
/// The settings that make the data directory small, and the server quick to start. Each server
/// ignores the `loose` options of the other.
const SETTINGS: &str = "--innodb-doublewrite=0 --innodb-use-native-aio=0 --innodb-flush-method=fsync \
    --innodb-buffer-pool-size=64M --innodb-buffer-pool-load-at-startup=0 --loose-innodb-redo-log-capacity=8M \
    --loose-innodb-log-file-size=8M --skip-log-bin \
    --performance-schema=0 --loose-mysqlx=0 --loose-auto-generate-certs=0 --skip-name-resolve \
    --character-set-server=utf8mb4 --max-connections=300 --max-allowed-packet=64M";

type Error = Box<dyn std::error::Error + Send + Sync>;

pub(super) struct MySqlServer {
    directory: PathBuf,
    version: String,
    port: u16,
    password: String,
    registry: Registry,
    process: ServerProcess,
}

/// Returns the version of a server program, and whether it is MariaDB.
async fn read_version(program: &Path) -> Result<(String, bool), Error> {
    let mut command = tokio::process::Command::new(program);
    let output = command
        .args(["--no-defaults", "--version"])
        .output()
        .await?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let mut words = printed.split_whitespace().skip_while(|word| *word != "Ver");
    let version = words.nth(1).unwrap_or_default().to_owned();
    Ok((version, printed.contains("MariaDB")))
}

impl MySqlServer {
    /// Starts a server with a copy of `saved`, or else with new data.
    pub(super) async fn start(
        context: &ServerContext<'_>,
        saved: Option<&Path>,
    ) -> Result<Self, Error> {
        let registry = &context.resources.registry;
        let program = find_program(context)?;
        let (version, is_mariadb) = read_version(&program).await?;
        (context.progress)(if is_mariadb {
            "starting MariaDB"
        } else {
            "starting MySQL"
        });
        let directory = create_directory(registry)?;
        let data = directory.join("data");
        let password = uuid::Uuid::new_v4().simple().to_string();
        redactor().add_password(&password);
        // A server deletes the temporary files of any other that has the same directory.
        fs::create_dir(directory.join("tmp"))?;
        let path_option = |name: &str, file: &str| {
            OsString::from(format!("--{name}={}", directory.join(file).display()))
        };
        let mut spec = ProcessSpec {
            name: "MySQL".to_owned(),
            program,
            arguments: vec![
                "--no-defaults".into(),
                path_option("datadir", "data"),
                path_option("tmpdir", "tmp"),
                DURABILITY.into(),
            ],
            environment: Variables::new(),
            directory: directory.clone(),
            logs: Logs::combined(context.log_path("mysql")),
            account: None,
            memory: None,
            namespace: false,
            routes: None,
            files: None,
        };
        spec.arguments
            .extend(SETTINGS.split_whitespace().map(OsString::from));
        spec.arguments
            .extend(Uid::effective().is_root().then(|| "--user=root".into()));
        match saved {
            Some(saved) => copy(saved.to_owned(), data).await?,
            None => initialize(spec.clone(), is_mariadb, context).await?,
        }
        let account = format!("{USER}@'%'");
        let setup = format!(
            "create user if not exists {account};\nalter user {account} identified by '{password}';\n\
             grant all on *.* to {account} with grant option;\n"
        );
        fs::write(directory.join("setup.sql"), setup)?;
        let port = free_port()?;
        spec.arguments.extend([
            path_option("init-file", "setup.sql"),
            path_option("secure-file-priv", "tmp"),
        ]);
        // The path of a socket must be short, so it is relative to the data directory.
        let listening = format!(
            "--port={port} --bind-address=127.0.0.1 --socket=socket --pid-file=pid --default-time-zone=+00:00"
        );
        spec.arguments
            .extend(listening.split(' ').map(OsString::from));
        spec.environment = context.time.attach(spec.environment);
        let login = Login::new(USER, &password);
        let readiness = move |_: &Child| accepts_login(port, login.clone());
        let process = ServerProcess::start(spec, registry, START_TIMEOUT, readiness).await?;
        Ok(Self {
            directory,
            version,
            port,
            password,
            registry: registry.clone(),
            process,
        })
    }

    /// Copies the data to a directory that is removed after the run. The server shuts down for that,
    /// so that no copy needs crash recovery.
    pub(super) async fn save_data(&self) -> Result<PathBuf, Error> {
        self.process.child().signal(Signal::SIGTERM)?;
        tokio::time::timeout(START_TIMEOUT, self.process.child().exited()).await?;
        let saved = create_directory(&self.registry)?.join("data");
        copy(self.directory.join("data"), saved.clone()).await?;
        self.restart().await?;
        Ok(saved)
    }
}

fn create_directory(registry: &Registry) -> Result<PathBuf, Error> {
    let label = format!("mysql-{}", uuid::Uuid::new_v4().simple());
    Ok(registry.create_directory(&default_base().canonicalize()?, &label)?)
}

fn find_program(context: &ServerContext<'_>) -> Result<PathBuf, Error> {
    let directories = context
        .resources
        .path()
        .into_iter()
        .flat_map(std::env::split_paths);
    let directories = directories.chain(SEARCH_DIRECTORIES.map(PathBuf::from));
    let found = directories
        .flat_map(|directory| PROGRAMS.map(|name| directory.join(name)))
        .find(|path| path.is_file());
    // A server finds its other files relative to the path by which it was started.
    found.and_then(|path| path.canonicalize().ok()).ok_or_else(|| {
        let install = Package::MariaDb.install_command();
        format!("cannot find `mariadbd` or `mysqld`; run `{install}`, or set `provide: container` or `provide: external`").into()
    })
}

/// Creates the system tables. `spec` has the options of the server.
async fn initialize(
    mut spec: ProcessSpec,
    is_mariadb: bool,
    context: &ServerContext<'_>,
) -> Result<(), Error> {
    if is_mariadb {
        let program = spec.program.clone();
        let prefix = program.ancestors().nth(2).unwrap_or(&program);
        let scripts = [
            "bin/mariadb-install-db",
            "scripts/mariadb-install-db",
            "bin/mysql_install_db",
        ]
        .map(|script| prefix.join(script));
        let script = scripts.into_iter().find(|script| script.is_file());
        spec.program = script.ok_or_else(|| {
            format!(
                "cannot find `mariadb-install-db` under {}",
                prefix.display()
            )
        })?;
        // With `--user`, the script would also change the owners of files in the installation.
        spec.arguments.retain(|argument| argument != "--user=root");
        spec.arguments.extend([
            "--skip-test-db".into(),
            format!("--basedir={}", prefix.display()).into(),
        ]);
        spec.environment
            .insert("PATH".into(), "/usr/bin:/bin".into());
        spec.environment.extend(
            context
                .resources
                .path()
                .map(|path| ("PATH".into(), path.into())),
        );
    } else {
        // This `root` has no password, but can only use the socket, which is in a private directory.
        spec.arguments.push("--initialize-insecure".into());
    }
    let child = Child::start(spec, &context.resources.registry).await?;
    let outcome = child.exited().await;
    if outcome.is_success() {
        return Ok(());
    }
    let output = child.logs().last_lines(10).join("\n");
    Err(format!("cannot create the server's data directory: the program {outcome}; its output ends with:\n{output}").into())
}

fn accepts_login(port: u16, login: Login) -> Condition {
    let login = login.into();
    Condition::new(
        format!("a login at 127.0.0.1:{port}"),
        move |seen| async move {
            while let Err(error) = Client::connect((Ipv4Addr::LOCALHOST, port).into(), &login).await
            {
                seen.record(error.to_string());
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        },
    )
}

async fn copy(from: PathBuf, to: PathBuf) -> io::Result<()> {
    fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
        fs::create_dir(to)?;
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            match (entry.file_type()?, to.join(entry.file_name())) {
                (kind, target) if kind.is_dir() => copy_tree(&entry.path(), &target)?,
                (kind, target) if kind.is_file() => drop(fs::copy(entry.path(), target)?),
                _ => {}
            }
        }
        Ok(())
    }
    tokio::task::spawn_blocking(move || copy_tree(&from, &to)).await?
}

impl Server for MySqlServer {
    fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    fn login(&self) -> Login {
        Login::new(USER, &self.password)
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            self.process.child().kill().await;
            // The run's final cleanup removes and reports any leftovers.
            let _ = fs::remove_dir_all(&self.directory);
            Ok(())
        })
    }
}

impl ManagedServer for MySqlServer {
    fn display_name(&self) -> &'static str {
        "the database server"
    }

    fn version(&self) -> Option<(String, String)> {
        Some(("mysql".to_owned(), self.version.clone()))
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
