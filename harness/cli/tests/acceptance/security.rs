//! Checks the guarantees of `docs/concepts/security.md` end to end. The fixtures are in
//! `tests/security/`.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io::Read as _;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use base64::Engine as _;
use rehearsal_process::{Pid, Uid, admission, free_port, procfs};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::mentions::assert_mentions;
use crate::needs;
use crate::python::{PythonFixture, copy_dir, output_text};

const FIXTURES: PythonFixture = PythonFixture {
    directory: "security",
    imports: "import pika, psycopg, redis",
};
const UNPRIVILEGED_UID: u32 = 65534;

/// A copy of a fixture.
struct Project(TempDir);

/// A process that is killed when the test ends.
struct ChildGuard(Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A container image that is removed when the test ends.
struct Image(String);

impl Drop for Image {
    fn drop(&mut self) {
        let _ = Command::new("docker").args(["rmi", &self.0]).output();
    }
}

impl Project {
    fn new(fixture: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        copy_dir(&FIXTURES.source().join(fixture), directory.path());
        Self(directory)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn rehearse(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rehearse"));
        command.args(arguments).current_dir(self.0.path());
        command.env_remove("GITHUB_ACTIONS");
        command.env_remove("GITHUB_STEP_SUMMARY");
        command.env("NO_COLOR", "1");
        command.env("REHEARSE_RESULTS", self.0.path());
        command
    }

    /// Starts the Redis server that `manifest` expects, on a free port.
    fn external_redis(&self, manifest: &str) -> ChildGuard {
        let port = free_port().unwrap();
        let text = fs::read_to_string(self.path(manifest)).unwrap();
        fs::write(
            self.path(manifest),
            text.replace("36391", &port.to_string()),
        )
        .unwrap();
        let server = Command::new("redis-server")
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
            .args(["--requirepass", "CANARYexternal", "--save", ""])
            .stdout(Stdio::null())
            .spawn();
        let server = ChildGuard(server.unwrap());
        let deadline = Instant::now() + Duration::from_secs(30);
        while TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_err() {
            assert!(Instant::now() < deadline, "Redis did not start");
            std::thread::sleep(Duration::from_millis(10));
        }
        server
    }

    /// Asserts that neither `output` nor any report contains a secret. Also asserts that `output`
    /// has no terminal escapes or CI commands.
    ///
    /// This test cannot read the generated passwords directly, because the harness masks them. The
    /// fixture therefore also emits each password backward, as `reversed:...`, which is not masked.
    /// Returns the number of passwords that were found in this way.
    fn assert_clean(&self, output: &Output) -> usize {
        let text = output_text(output);
        for forbidden in ["\x1b", "\x07", "\u{9b}", "\u{202e}", "##["] {
            assert!(!text.contains(forbidden), "{forbidden:?} in {text:?}");
        }
        let mut lines = text.lines();
        assert!(!lines.any(|line| line.trim().starts_with("::")), "{text}");
        let mut contents = vec![(PathBuf::from("the output"), text)];
        read_all(&self.path("reports"), &mut contents);
        let texts = contents.iter().map(|(_, content)| content);
        let generated: BTreeSet<String> = texts
            .flat_map(|content| content.split("reversed:").skip(1))
            .filter_map(|rest| rest.split(|c: char| !c.is_ascii_alphanumeric()).next())
            .filter(|reversed| reversed.len() >= 32)
            // Search for only the first 10 characters, so that a truncated password is found too.
            .map(|reversed| reversed.chars().rev().take(10).collect())
            .collect();
        let canary_in_hex = "43414e415259";
        let secrets = generated.iter().map(String::as_str);
        for secret in secrets.chain(["CANARY", canary_in_hex]) {
            for (path, content) in &contents {
                let line = content.lines().find(|line| line.contains(secret));
                assert_eq!(line, None, "{secret} in {}", path.display());
            }
        }
        generated.len()
    }
}

/// Appends the text of every file under `directory` to `contents`. Also decompresses gzip data and
/// decodes base64 strings, since either could hide a secret.
fn read_all(directory: &Path, contents: &mut Vec<(PathBuf, String)>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_symlink() {
            continue;
        }
        if path.is_dir() {
            read_all(&path, contents);
            continue;
        }
        let text = unpack(&fs::read(&path).unwrap());
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '+' && c != '/');
        let decoded = words
            .filter(|word| word.len() >= 8)
            .filter_map(|word| base64::prelude::BASE64_STANDARD_NO_PAD.decode(word).ok());
        contents.extend(decoded.map(|bytes| (path.clone(), unpack(&bytes))));
        contents.push((path, text));
    }
}

fn unpack(bytes: &[u8]) -> String {
    let mut unpacked = Vec::new();
    match flate2::read::GzDecoder::new(bytes).read_to_end(&mut unpacked) {
        Ok(_) => String::from_utf8_lossy(&unpacked).into_owned(),
        Err(_) => String::from_utf8_lossy(bytes).into_owned(),
    }
}

/// Writes a run record into `state`, as if the harness had crashed and left `leftovers` behind.
fn write_run_record(state: &Path, leftovers: &[Value]) {
    let record = state.join("planted");
    fs::create_dir_all(&record).unwrap();
    let harness = json!({"pid": 1, "started": 1, "boot": procfs::boot_id().unwrap()});
    fs::write(record.join("harness"), harness.to_string()).unwrap();
    let lines: Vec<String> = leftovers.iter().map(Value::to_string).collect();
    fs::write(record.join("leftovers"), lines.join("\n") + "\n").unwrap();
}

#[test]
fn rejects_state_directory_of_another_user() {
    let mut attacks: Vec<fn(&Path)> = vec![
        |state| fs::set_permissions(state, fs::Permissions::from_mode(0o777)).unwrap(),
        |state| {
            let open = fs::Permissions::from_mode(0o777);
            fs::set_permissions(state.parent().unwrap(), open).unwrap();
        },
        |state| {
            fs::rename(state, state.with_file_name("elsewhere")).unwrap();
            symlink("elsewhere", state).unwrap();
        },
    ];
    if Uid::effective().is_root() {
        attacks.push(|state| chown(state, Some(UNPRIVILEGED_UID), Some(UNPRIVILEGED_UID)).unwrap());
    }
    for attack in attacks {
        let project = Project::new("planted");
        let data_directory = project.path("tmp/rehearse-planted-data");
        fs::create_dir_all(&data_directory).unwrap();
        let mut victim = ChildGuard(Command::new("sleep").arg("600").spawn().unwrap());
        let pid = i32::try_from(victim.0.id()).unwrap();
        let started = procfs::stat(Pid::from_raw(pid)).unwrap().started;
        let state = project.path(&format!("tmp/rehearsal-{}", Uid::current()));
        let directory = json!({"kind": "directory", "path": data_directory});
        let process = json!({"kind": "process", "name": "x", "pid": pid, "started": started});
        write_run_record(&state, &[directory, process]);
        attack(&state);
        for command in ["explore", "clean"] {
            let mut command = project.rehearse(&[command]);
            let output = command.env("TMPDIR", project.path("tmp")).output().unwrap();
            assert_eq!(output.status.code(), Some(3), "{}", output_text(&output));
            assert_mentions(&output_text(&output), &[state.to_str().unwrap()]);
            assert!(data_directory.exists());
            assert_eq!(victim.0.try_wait().unwrap(), None);
        }
    }
}

#[test]
fn cleanup_removes_only_harness_directories() {
    let project = Project::new("planted");
    let paths = [
        "tmp/rehearse-planted-data",
        "tmp/planted-data",
        "home/rehearse-planted-data",
    ];
    let paths = paths.map(|path| project.path(path));
    let leftovers = paths.each_ref().map(|path| {
        fs::create_dir_all(path).unwrap();
        json!({"kind": "directory", "path": path})
    });
    write_run_record(&project.path("tmp/state"), &leftovers);
    let report = rehearsal_process::sweep(&project.path("tmp/state")).unwrap();
    assert_eq!(report.swept[0].problems.len(), 2);
    assert_eq!(paths.map(|path| path.exists()), [false, true, true]);
}

#[test]
fn masks_external_server_password() {
    if !needs::redis() {
        return;
    }
    let project = Project::new("external");
    let _redis = project.external_redis("rehearsal.yaml");
    let output = project.rehearse(&[]).output().unwrap();
    let printed = output_text(&output);
    assert!(printed.contains("redis://rehearse_"), "{printed}");
    assert!(printed.contains("-1:***(#"), "{printed}");
    project.assert_clean(&output);
    let run = fs::metadata(project.path("reports/latest")).unwrap();
    assert_eq!(run.mode() & 0o777, 0o700);
}

#[test]
fn masks_container_output() {
    if !needs::redis() || !needs::docker() {
        return;
    }
    let project = Project::new("external");
    let _redis = project.external_redis("containers.yaml");
    let mut run = project.rehearse(&["--manifest", "containers.yaml"]);
    let output = run.output().unwrap();
    assert!(
        output_text(&output).contains("generated=***"),
        "{}",
        output_text(&output)
    );
    project.assert_clean(&output);
}

#[test]
fn unprivileged_process_can_read_ca_certificate() {
    let project = Project::new("external");
    let mut run = project.rehearse(&["--manifest", "certificates.yaml"]);
    let text = output_text(&run.output().unwrap());
    assert!(text.contains("read -----BEGIN CERTIFICATE"), "{text}");
}

#[test]
fn host_process_leaks_no_secrets() {
    if !needs::redis() || !needs::rabbitmq() {
        return;
    }
    let Some(path) = FIXTURES.path() else { return };
    assert_no_canary_leaks(&Project::new("canary"), &path, "processes");
}

#[test]
fn container_leaks_no_secrets() {
    if !needs::redis() || !needs::rabbitmq() || !needs::docker() {
        return;
    }
    let Some(path) = FIXTURES.path() else { return };
    let project = Project::new("canary");
    let image = Image(format!("rehearsal/test-canary:{}", std::process::id()));
    let mut build = Command::new("python3");
    build.arg(FIXTURES.source().join("image.py")).arg(&image.0);
    build.arg(project.path("worker.py")).env("PATH", &path);
    let output = build.output().unwrap();
    assert!(output.status.success(), "{}", output_text(&output));
    let manifest = fs::read_to_string(project.path("rehearsal.yaml")).unwrap();
    let manifest = manifest.replace("rehearsal/test-canary", &format!("\"{}\"", image.0));
    fs::write(project.path("rehearsal.yaml"), manifest).unwrap();
    assert_no_canary_leaks(&project, &path, "containers");
}

fn assert_no_canary_leaks(project: &Project, path: &OsStr, driver: &str) {
    let rehearse = |arguments: &[&str]| {
        let mut command = project.rehearse(arguments);
        let output = command.env("PATH", path).output().unwrap();
        // Expect five passwords: one for PostgreSQL, one for RabbitMQ and three for Redis, because
        // each scenario has its own Redis server.
        assert!(
            project.assert_clean(&output) >= 5,
            "{}",
            output_text(&output)
        );
        output
    };
    let output = rehearse(&["--driver", driver]);
    let summary = fs::read(project.path("reports/latest/summary.json")).unwrap();
    let summary: Value = serde_json::from_slice(&summary).unwrap();
    let scenarios = summary["scenarios"].as_array().unwrap();
    let verdicts: Vec<_> = scenarios
        .iter()
        .map(|scenario| &scenario["verdict"])
        .collect();
    assert_eq!(
        verdicts,
        ["passed", "failed", "failed"],
        "{}",
        output_text(&output)
    );
    for expected in ["digest:", "\\u{1b}"] {
        assert!(
            output_text(&output).contains(expected),
            "{}",
            output_text(&output)
        );
    }
    for (scenario, code) in [(0, 0), (2, 1)] {
        let history = scenarios[scenario]["history"].as_str().unwrap();
        let analyzed = rehearse(&["analyze", history]);
        assert_eq!(
            analyzed.status.code(),
            Some(code),
            "{}",
            output_text(&analyzed)
        );
        assert!(rehearse(&["show", "--all", history]).status.success());
    }
    assert!(rehearse(&["show", "reports/latest"]).status.success());
}

#[test]
fn explore_masks_secrets_in_differences() {
    if !needs::redis() {
        return;
    }
    let Some(path) = FIXTURES.path() else { return };
    let project = Project::new("difference");
    let mut explore = project.rehearse(&["explore", "--fault", "kill", "--keep", "all"]);
    let output = explore.env("PATH", path).output().unwrap();
    let text = output_text(&output);
    assert_eq!(output.status.code(), Some(1), "{text}");
    let is_masked_row = |line: &str| line.contains("visible") && line.contains("digest:");
    assert!(text.lines().any(is_masked_row), "{text}");
    project.assert_clean(&output);
}

#[test]
fn each_embedded_database_has_its_own_password() {
    let project = Project::new("planted");
    let passwords = [(); 2].map(|()| {
        let mut serve = project.rehearse(&["serve", "database"]);
        let mut server = ChildGuard(serve.stdout(Stdio::piped()).spawn().unwrap());
        let stdout = std::io::BufReader::new(server.0.stdout.take().unwrap());
        let mut lines = std::io::BufRead::lines(stdout).map(Result::unwrap);
        let url = lines.find(|line| line.starts_with("postgres://")).unwrap();
        let url = reqwest::Url::parse(&url).unwrap();
        url.password().unwrap().to_owned()
    });
    assert_ne!(passwords[0], passwords[1]);
}

#[test]
fn redis_proxy_distrusts_other_users() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    let client = TcpStream::connect(address).unwrap();
    let (_accepted, peer) = listener.accept().unwrap();
    assert!(admission::is_trusted((peer, address)));
    drop(client);
    if !Uid::effective().is_root() {
        return;
    }
    // Connect as another user. The connection must not belong to a descendant of this test, because
    // descendants are trusted. So `bash` exits at once and leaves it to an orphaned `cat`.
    let script = format!(
        "exec 3<>/dev/tcp/127.0.0.1/{}; cat <&3 >/dev/null 2>&1 &",
        address.port()
    );
    let mut other_user = Command::new("bash");
    std::os::unix::process::CommandExt::uid(&mut other_user, UNPRIVILEGED_UID);
    assert!(other_user.args(["-c", &script]).status().unwrap().success());
    let (_accepted, peer) = listener.accept().unwrap();
    assert!(!admission::is_trusted((peer, address)));
}
