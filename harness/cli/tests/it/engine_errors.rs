//! Container engine errors, tested against a small fake engine.
//!
//! Each error must be printed once, suggest an alternative and exit with code 3.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::thread;

use tempfile::TempDir;

use crate::wording::assert_wording;

const ALTERNATIVE: &str = "--driver processes";

/// Maps a request's method and path to a status and a body.
type Handler = dyn Fn(&str, &str) -> (u16, String) + Send + Sync;

/// A directory with a minimal system, a feature file and the fake engine's socket.
struct Fixture {
    root: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let root = TempDir::new().unwrap();
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge");
        fs::copy(fixtures.join("idle.yaml"), root.path().join("idle.yaml")).unwrap();
        fs::copy(fixtures.join("plain.txt"), root.path().join("plain.txt")).unwrap();
        let feature = "Feature: F\n  Scenario: S\n    Given the messages M1 to M2\n    When all messages are submitted\n";
        fs::write(root.path().join("a.feature"), feature).unwrap();
        Self { root }
    }

    /// Replaces text in the manifest.
    fn edit_manifest(&self, from: &str, to: &str) {
        let path = self.root.path().join("idle.yaml");
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains(from), "`{from}` not found in {text}");
        fs::write(path, text.replace(from, to)).unwrap();
    }

    fn socket(&self) -> PathBuf {
        self.root.path().join("engine.sock")
    }

    /// Starts a fake engine on the fixture's socket.
    fn start_engine(&self, handler: impl Fn(&str, &str) -> (u16, String) + Send + Sync + 'static) {
        let listener = UnixListener::bind(self.socket()).unwrap();
        let handler: Arc<Handler> = Arc::new(handler);
        thread::spawn(move || {
            for connection in listener.incoming().map_while(Result::ok) {
                let handler = Arc::clone(&handler);
                thread::spawn(move || serve(connection, &*handler));
            }
        });
    }

    fn command(&self, host: &str) -> Command {
        self.command_for(Path::new(env!("CARGO_BIN_EXE_rehearse")), host)
    }

    fn command_for(&self, program: &Path, host: &str) -> Command {
        let mut command = Command::new(program);
        command
            .args(["--manifest", "idle.yaml", "--driver", "containers"])
            .arg("a.feature")
            .current_dir(self.root.path())
            .env("TMPDIR", self.root.path())
            .env("DOCKER_HOST", host);
        command
    }

    /// Runs `rehearse` with the fixture's socket as its container engine. Returns the error output.
    fn run_expecting_error(&self) -> String {
        let host = format!("unix://{}", self.socket().display());
        harness_error(&self.command(&host).output().unwrap())
    }
}

/// Serves the requests of one connection in order.
fn serve(connection: UnixStream, handler: &Handler) {
    let mut reader = BufReader::new(connection.try_clone().unwrap());
    let mut connection = connection;
    loop {
        let mut request_line = String::new();
        if reader.read_line(&mut request_line).unwrap_or(0) == 0 {
            return;
        }
        let mut length = 0;
        loop {
            let mut line = String::new();
            reader.read_line(&mut line).unwrap();
            let line = line.trim().to_lowercase();
            if let Some(value) = line.strip_prefix("content-length:") {
                length = value.trim().parse().unwrap();
            }
            if line.is_empty() {
                break;
            }
        }
        let mut body = vec![0; length];
        reader.read_exact(&mut body).unwrap();
        let mut parts = request_line.split(' ');
        let method = parts.next().unwrap();
        let path = parts.next().unwrap();
        let (status, body) = handler(method, path);
        let length = body.len();
        let reply = format!(
            "HTTP/1.1 {status} Answer\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        if connection.write_all(reply.as_bytes()).is_err() {
            return;
        }
    }
}

/// Asserts that the run exited with code 3 and returns its output without line wrapping.
fn harness_error(output: &Output) -> String {
    let text = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    assert_eq!(output.status.code(), Some(3), "{text}");
    assert!(!text.contains("panicked"), "{text}");
    text.split_whitespace()
        .filter(|word| !matches!(*word, "│" | "×" | "help:"))
        .collect::<Vec<_>>()
        .join(" ")
}

/// Asserts that the output matches the snapshot `name`. [`ALTERNATIVE`] and each item of `data`
/// must appear exactly once.
fn assert_error(name: &str, text: &str, data: &[&str]) {
    for part in data.iter().chain(&[ALTERNATIVE]) {
        assert_eq!(
            text.matches(part).count(),
            1,
            "expected `{part}` exactly once in: {text}"
        );
    }
    assert_wording(&format!("engine_{name}"), text);
}

fn version(api: &str) -> (u16, String) {
    let body = format!(r#"{{"Version": "20.10", "ApiVersion": "{api}", "MinAPIVersion": "1.12"}}"#);
    (200, body)
}

fn message(status: u16, text: &str) -> (u16, String) {
    (status, format!(r#"{{"message": "{text}"}}"#))
}

#[test]
fn reports_missing_engine() {
    let fixture = Fixture::new();
    assert_error("no_socket", &fixture.run_expecting_error(), &[]);
    drop(UnixListener::bind(fixture.socket()).unwrap());
    assert_error("connection_refused", &fixture.run_expecting_error(), &[]);
}

/// If this test runs as root, it runs `rehearse` as another user, because root ignores socket
/// permissions.
#[test]
fn reports_permission_denied() {
    const UNPRIVILEGED_ID: u32 = 65534;
    let fixture = Fixture::new();
    fixture.start_engine(|_, _| version("1.41"));
    fs::set_permissions(fixture.socket(), fs::Permissions::from_mode(0o0)).unwrap();
    let host = format!("unix://{}", fixture.socket().display());
    let mut command = fixture.command(&host);
    if nix::unistd::geteuid().is_root() {
        let program = fixture.root.path().join("rehearse");
        fs::copy(env!("CARGO_BIN_EXE_rehearse"), &program).unwrap();
        chown(
            fixture.root.path(),
            Some(UNPRIVILEGED_ID),
            Some(UNPRIVILEGED_ID),
        )
        .unwrap();
        command = fixture.command_for(&program, &host);
        command.uid(UNPRIVILEGED_ID).gid(UNPRIVILEGED_ID);
    }
    assert_error(
        "permission_denied",
        &harness_error(&command.output().unwrap()),
        &[],
    );
}

#[test]
fn reports_non_docker_server() {
    let fixture = Fixture::new();
    fixture.start_engine(|_, _| (200, "<html></html>".to_owned()));
    assert_error("other_server", &fixture.run_expecting_error(), &[]);
}

#[test]
fn reports_unresponsive_engine() {
    let fixture = Fixture::new();
    fixture.start_engine(|_, _| {
        loop {
            thread::park();
        }
    });
    assert_error("timeout", &fixture.run_expecting_error(), &["10s"]);
}

#[test]
fn rejects_old_engine() {
    let fixture = Fixture::new();
    fixture.start_engine(|_, _| version("1.40"));
    assert_error("too_old", &fixture.run_expecting_error(), &[]);
}

#[test]
fn rejects_remote_engine() {
    let fixture = Fixture::new();
    for (name, host) in [
        ("remote_tcp", "tcp://10.0.0.1:2375"),
        ("remote_ssh", "ssh://user@example.com"),
    ] {
        let text = harness_error(&fixture.command(host).output().unwrap());
        assert_error(name, &text, &[host, "unset DOCKER_HOST"]);
    }
}

#[test]
fn reports_image_that_cannot_be_built() {
    let fixture = Fixture::new();
    fixture.start_engine(|_, path| {
        if path.contains("/images/") {
            message(404, "No such image")
        } else {
            version("1.41")
        }
    });
    let host = format!("unix://{}", fixture.socket().display());
    let no_docker = fixture.root.path().join("bin");
    fs::create_dir(&no_docker).unwrap();
    std::os::unix::fs::symlink("/bin/sh", no_docker.join("sh")).unwrap();
    let output = fixture
        .command(&host)
        .env("PATH", &no_docker)
        .output()
        .unwrap();
    assert_error("no_docker_command", &harness_error(&output), &[]);
}

#[test]
fn reports_invalid_image_name() {
    let fixture = Fixture::new();
    fixture.edit_manifest(
        "listens: true",
        "listens: true\n    container: { image: \"No Such/Image\" }",
    );
    fixture.start_engine(|method, path| {
        if !path.contains("/images/") {
            version("1.41")
        } else if path.contains("rehearsal/process") {
            (200, "{}".to_owned())
        } else if method == "GET" {
            message(404, "No such image")
        } else {
            message(400, "invalid reference format")
        }
    });
    assert_error(
        "invalid_image",
        &fixture.run_expecting_error(),
        &["invalid reference format"],
    );
}

#[test]
fn reports_full_disk() {
    let fixture = Fixture::new();
    fixture.start_engine(|_, path| {
        if path.contains("/images/") {
            (200, "{}".to_owned())
        } else if path.contains("/networks/create") {
            message(500, "mkdir /var/lib/docker: no space left on device")
        } else {
            version("1.41")
        }
    });
    assert_error("no_space", &fixture.run_expecting_error(), &[]);
}
