//! Makes the starts of Java and Node processes cheaper, because each test starts its own.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rehearsal_core::ids::RoleName;
use rehearsal_preload::Library;
use rehearsal_process::{JAVA_OPTIONS, Pid, ProcessSpec};

/// A test is over before the optimizing compiler pays off. The last option selects the serial collector,
/// but unlike `UseSerialGC` does not conflict with another that the user has chosen.
const QUICK_START: &str =
    "-XX:+IgnoreUnrecognizedVMOptions -XX:TieredStopAtLevel=1 -XX:+NeverActAsServerClassMachine";
/// With an option that has one of these texts, a JVM may refuse to start if it has to record its classes.
const CONFLICTS: [&str; 9] = [
    "Archive",
    "AOT",
    "-Xshare",
    "agent",
    "-module",
    "Compressed",
    "Compact",
    "ZGC",
    "@",
];
/// The archive of a large application takes about ten seconds.
const MAX_DUMP_TIME: Duration = Duration::from_mins(1);

/// The compiled code (Node) and the class archives (Java) of one run.
///
/// The first JVMs of a role record the classes that they load. `save` has one of them write those
/// to an archive, and later JVMs of the role start from that archive.
pub(super) struct StartCache {
    library: Library,
    archives: Mutex<BTreeMap<RoleName, Archive>>,
}

enum Archive {
    /// The process records its classes, and this `jcmd` can ask it to write them.
    Recording(PathBuf),
    /// It is being written, or that has failed.
    Requested,
    Written,
}

impl StartCache {
    pub(super) fn new(library: Library) -> Self {
        Self {
            library,
            archives: Mutex::default(),
        }
    }

    /// Adds the variables for a host process. The user's own options come later, and so take precedence.
    pub(super) fn attach(&self, role: &RoleName, spec: &mut ProcessSpec) {
        let mut options = QUICK_START.to_owned();
        if let Some(jcmd) = find_jcmd(spec) {
            match self
                .archives()
                .entry(role.clone())
                .or_insert(Archive::Recording(jcmd))
            {
                Archive::Recording(_) => options += " -XX:+RecordDynamicDumpInfo",
                Archive::Requested => {}
                Archive::Written => {
                    options += " -XX:SharedArchiveFile=";
                    options += &self.file(role).to_string_lossy();
                }
            }
        }
        let java_options = spec.environment.entry(JAVA_OPTIONS.into()).or_default();
        *java_options = format!("{options} {}", java_options.display()).into();
        self.library.cache_node_code(&mut spec.environment);
    }

    /// Archives the classes that `process` has loaded, unless that was tried for its role before.
    pub(super) async fn save(&self, role: &RoleName, process: Pid) {
        let jcmd = {
            let mut archives = self.archives();
            let Some(Archive::Recording(jcmd)) = archives.get(role) else {
                return;
            };
            let jcmd = jcmd.clone();
            archives.insert(role.clone(), Archive::Requested);
            jcmd
        };
        let dump = tokio::process::Command::new(jcmd)
            .args([&process.to_string(), "VM.cds", "dynamic_dump"])
            .arg(self.file(role))
            .kill_on_drop(true)
            .output();
        // A failure only leaves the starts as slow as they were.
        let result = tokio::time::timeout(MAX_DUMP_TIME, dump).await;
        if matches!(result, Ok(Ok(output)) if output.status.success()) && self.file(role).exists() {
            self.archives().insert(role.clone(), Archive::Written);
        }
    }

    fn file(&self, role: &RoleName) -> PathBuf {
        self.library.private_directory().join(format!("{role}.jsa"))
    }

    fn archives(&self) -> MutexGuard<'_, BTreeMap<RoleName, Archive>> {
        self.archives.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the `jcmd` of the JDK that `spec` starts, if that JVM can write an archive.
fn find_jcmd(spec: &ProcessSpec) -> Option<PathBuf> {
    let variable = |name: &str| spec.environment.get(&OsString::from(name));
    let options = [JAVA_OPTIONS, "JDK_JAVA_OPTIONS"]
        .into_iter()
        .filter_map(variable);
    if !allows_archive(&spec.program, spec.arguments.iter().chain(options))
        || !has_only_jars(&spec.arguments)
    {
        return None;
    }
    let path = variable("PATH").cloned().or_else(|| env::var_os("PATH"))?;
    let java = env::split_paths(&path)
        .find_map(|directory| directory.join(&spec.program).canonicalize().ok())?;
    // An application's archive extends that of the JDK.
    let has_base = java.with_file_name("../lib/server/classes.jsa").exists();
    Some(java.with_file_name("jcmd")).filter(|jcmd| has_base && jcmd.exists())
}

/// Java 17 exits if it is asked for an archive while its class path has a directory.
fn has_only_jars(arguments: &[OsString]) -> bool {
    let is_jars = |entry: PathBuf| {
        entry.ends_with("*")
            || entry
                .extension()
                .is_some_and(|extension| extension == "jar")
    };
    arguments.windows(2).any(|pair| match pair[0].to_str() {
        Some("-jar") => true,
        Some("-cp" | "-classpath" | "--class-path") => env::split_paths(&pair[1]).all(is_jars),
        _ => false,
    })
}

fn allows_archive<'a>(program: &Path, options: impl Iterator<Item = &'a OsString>) -> bool {
    let mut options = options.map(|option| option.to_string_lossy());
    program.ends_with("java")
        && !options.any(|option| CONFLICTS.iter().any(|text| option.contains(text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_jvm_gets_an_archive() {
        let allows =
            |program: &str, option: &str| allows_archive(program.as_ref(), [option.into()].iter());
        assert!(allows("/opt/jdk/bin/java", "-Xmx256m"));
        assert!(!allows("java", "-XX:SharedArchiveFile=own.jsa"));
        assert!(!allows("java", "-javaagent:tracing.jar"));
        assert!(!allows("mvn", "spring-boot:run"));
    }

    #[test]
    fn directory_in_the_class_path_rules_an_archive_out() {
        assert!(has_only_jars(&["-cp".into(), "shop.jar:libs/*".into()]));
        assert!(!has_only_jars(&["-cp".into(), "classes:libs/*".into()]));
    }
}
