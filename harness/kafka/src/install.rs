//! Finds Java and Kafka's jars. Maven downloads the jars if `KAFKA_HOME` is not set.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rehearsal_core::private_dir::{PrivateDir, PrivateDirError};
use rehearsal_process::{
    Child, ExitOutcome, Logs, ProcessSpec, Registry, Variables, cache_directory,
};
use rehearsal_proxy::dependency::ServerContext;

const VERSION: &str = "4.4.0";
/// Maven ends a failure with several lines of general advice.
const SHOWN_LINES: usize = 12;

#[derive(Debug, thiserror::Error)]
pub(crate) enum InstallError {
    #[error(
        "the embedded Kafka broker needs Java 17 or later, but `java` is in neither JAVA_HOME nor PATH; install it, or use `provide: container`"
    )]
    NoJava,
    #[error(
        "cannot download Kafka, because `mvn` is not in PATH; install Maven, or set KAFKA_HOME to an unpacked release of Kafka 4"
    )]
    NoMaven,
    #[error(
        "cannot download Kafka, because REHEARSE_NO_DOWNLOAD is set; set KAFKA_HOME to an unpacked release of Kafka 4"
    )]
    TurnedOff,
    #[error(
        "cannot download Kafka, because neither XDG_CACHE_HOME nor HOME is set; set one of them, or KAFKA_HOME"
    )]
    NoCache,
    #[error("KAFKA_HOME is {}, which has no `libs` directory; set it to an unpacked release of Kafka 4, or unset it", .0.display())]
    InvalidHome(PathBuf),
    #[error("cannot download Kafka {VERSION}; check Maven's settings, or set KAFKA_HOME: {0}")]
    Download(String),
    #[error("cannot write Kafka to the cache: {0}")]
    Io(#[from] io::Error),
    #[error(transparent)]
    Cache(#[from] PrivateDirError),
}

pub(crate) struct Installation {
    pub(crate) java: PathBuf,
    /// The directory with the jars.
    pub(crate) jars: PathBuf,
}

impl Installation {
    pub(crate) async fn find(context: &ServerContext<'_>) -> Result<Self, InstallError> {
        let variables = context.resources.registry.environment();
        let java = find_program(variables, "java", "JAVA_HOME").ok_or(InstallError::NoJava)?;
        let jars = match directory_in(variables, "KAFKA_HOME") {
            Some(home) if home.join("libs").is_dir() => home.join("libs"),
            Some(home) => return Err(InstallError::InvalidHome(home)),
            None => download(context).await?,
        };
        Ok(Self { java, jars })
    }
}

fn directory_in(variables: &Variables, name: &str) -> Option<PathBuf> {
    std::path::absolute(variables.get(OsStr::new(name))?).ok()
}

fn find_program(variables: &Variables, name: &str, home: &str) -> Option<PathBuf> {
    let path = variables
        .get(OsStr::new("PATH"))
        .into_iter()
        .flat_map(std::env::split_paths);
    let own = directory_in(variables, home).map(|home| home.join("bin"));
    own.into_iter()
        .chain(path)
        .map(|directory| directory.join(name))
        .find(|program| program.is_file())
}

/// Returns the directory of the jars in the cache, and fills it if necessary.
async fn download(context: &ServerContext<'_>) -> Result<PathBuf, InstallError> {
    let registry = &context.resources.registry;
    let cache = cache_directory(registry.environment())
        .ok_or(InstallError::NoCache)?
        .join("kafka");
    // The harness runs this code, so no other user may be able to change it.
    PrivateDir::create(&cache)?;
    let lock = fs::File::create(cache.join("lock"))?;
    let _lock = tokio::task::spawn_blocking(|| lock.lock().map(|()| lock))
        .await
        .map_err(io::Error::other)??;
    let jars = cache.join(VERSION);
    if jars.is_dir() {
        return Ok(jars);
    }
    let no_download = registry
        .environment()
        .get(OsStr::new("REHEARSE_NO_DOWNLOAD"));
    if no_download.is_some_and(|value| !value.is_empty()) {
        return Err(InstallError::TurnedOff);
    }
    let maven =
        find_program(registry.environment(), "mvn", "MAVEN_HOME").ok_or(InstallError::NoMaven)?;
    (context.progress)(&format!(
        "downloading Kafka {VERSION} (43 MB) with Maven to {}; set KAFKA_HOME to use your own",
        jars.display()
    ));
    // An interrupted download must not look complete.
    let unfinished = cache.join("unfinished");
    if unfinished.exists() {
        fs::remove_dir_all(&unfinished)?;
    }
    fs::create_dir(&unfinished)?;
    fs::write(unfinished.join("pom.xml"), include_str!("pom.xml"))?;
    let mut command = command(context, "Maven", &maven, &unfinished);
    let version = format!("-Dkafka.version={VERSION}");
    command.arguments = [
        "--batch-mode",
        "--quiet",
        "--strict-checksums",
        &version,
        "dependency:copy-dependencies",
    ]
    .map(Into::into)
    .into();
    // Maven needs the user's settings for mirrors and proxies.
    command.environment = registry.environment().clone();
    run(command, registry)
        .await
        .map_err(InstallError::Download)?;
    fs::rename(unfinished.join("target/dependency"), &jars)?;
    fs::remove_dir_all(unfinished)?;
    Ok(jars)
}

/// Returns a command without arguments that writes to the broker's log.
pub(crate) fn command(
    context: &ServerContext<'_>,
    name: &str,
    program: &Path,
    directory: &Path,
) -> ProcessSpec {
    ProcessSpec {
        name: name.to_owned(),
        program: program.to_owned(),
        arguments: Vec::new(),
        environment: Variables::new(),
        directory: directory.to_owned(),
        logs: Logs::combined(context.log_path("kafka")),
        account: None,
        memory: None,
        namespace: false,
        routes: None,
        files: None,
    }
}

/// Runs a command to its end. The error has the end of its output.
pub(crate) async fn run(command: ProcessSpec, registry: &Registry) -> Result<(), String> {
    let child = Child::start(command, registry)
        .await
        .map_err(|error| error.to_string())?;
    match child.exited().await {
        ExitOutcome::Code(0) => Ok(()),
        outcome => Err(format!(
            "{} {outcome}\n{}",
            child.name(),
            child.logs().last_lines(SHOWN_LINES).join("\n")
        )),
    }
}
