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

const INSTEAD: &str = "--driver processes";

/// Maps a request's method and path to a status and a body.
type Answer = dyn Fn(&str, &str) -> (u16, String) + Send + Sync;

/// A directory with an idle system, a feature and the fake engine's socket.
struct Desk {
    root: TempDir,
}

impl Desk {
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
    fn change(&self, from: &str, to: &str) {
        let path = self.root.path().join("idle.yaml");
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains(from), "`{from}` not found in {text}");
        fs::write(path, text.replace(from, to)).unwrap();
    }

    fn socket(&self) -> PathBuf {
        self.root.path().join("engine.sock")
    }

    /// Starts a fake engine on the fixture's socket.
    fn engine(&self, answer: impl Fn(&str, &str) -> (u16, String) + Send + Sync + 'static) {
        let listener = UnixListener::bind(self.socket()).unwrap();
        let answer: Arc<Answer> = Arc::new(answer);
        thread::spawn(move || {
            for connection in listener.incoming().map_while(Result::ok) {
                let answer = Arc::clone(&answer);
                thread::spawn(move || serve(connection, &*answer));
            }
        });
    }

    fn run(&self, host: &str) -> Command {
        self.run_program(Path::new(env!("CARGO_BIN_EXE_rehearse")), host)
    }

    fn run_program(&self, program: &Path, host: &str) -> Command {
        let mut command = Command::new(program);
        command
            .args(["--manifest", "idle.yaml", "--driver", "containers"])
            .arg("a.feature")
            .current_dir(self.root.path())
            .env("TMPDIR", self.root.path())
            .env("DOCKER_HOST", host);
        command
    }

    /// Runs against the fixture's socket and returns the error output.
    fn refused(&self) -> String {
        let host = format!("unix://{}", self.socket().display());
        broken(&self.run(&host).output().unwrap())
    }
}

/// Serves the requests of one connection in order.
fn serve(connection: UnixStream, answer: &Answer) {
    let mut reader = BufReader::new(connection.try_clone().unwrap());
    let mut connection = connection;
    loop {
        let mut first = String::new();
        if reader.read_line(&mut first).unwrap_or(0) == 0 {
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
        let mut words = first.split(' ');
        let (method, path) = (words.next().unwrap(), words.next().unwrap());
        let (status, body) = answer(method, path);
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
fn broken(output: &Output) -> String {
    let said = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    assert_eq!(output.status.code(), Some(3), "{said}");
    assert!(!said.contains("panicked"), "{said}");
    said.split_whitespace()
        .filter(|word| !matches!(*word, "│" | "×" | "help:"))
        .collect::<Vec<_>>()
        .join(" ")
}

/// Asserts that the output matches the snapshot `name` and contains the alternative and each item
/// of `data` exactly once.
fn says(name: &str, said: &str, data: &[&str]) {
    for part in data.iter().chain(&[INSTEAD]) {
        assert_eq!(said.matches(part).count(), 1, "expected `{part}` exactly once in: {said}");
    }
    assert_wording(&format!("engine_{name}"), said);
}

fn version(api: &str) -> (u16, String) {
    let answer =
        format!(r#"{{"Version": "20.10", "ApiVersion": "{api}", "MinAPIVersion": "1.12"}}"#);
    (200, answer)
}

fn message(status: u16, text: &str) -> (u16, String) {
    (status, format!(r#"{{"message": "{text}"}}"#))
}

#[test]
fn no_engine_at_all() {
    let desk = Desk::new();
    says("no_socket", &desk.refused(), &[]);
    drop(UnixListener::bind(desk.socket()).unwrap());
    says("connection_refused", &desk.refused(), &[]);
}

/// Root can use a socket regardless of its permissions, so under root this test switches users.
#[test]
fn an_engine_that_one_may_not_use() {
    const NOBODY: u32 = 65534;
    let desk = Desk::new();
    desk.engine(|_, _| version("1.41"));
    fs::set_permissions(desk.socket(), fs::Permissions::from_mode(0o0)).unwrap();
    let host = format!("unix://{}", desk.socket().display());
    let mut command = desk.run(&host);
    if nix::unistd::geteuid().is_root() {
        let program = desk.root.path().join("rehearse");
        fs::copy(env!("CARGO_BIN_EXE_rehearse"), &program).unwrap();
        chown(desk.root.path(), Some(NOBODY), Some(NOBODY)).unwrap();
        command = desk.run_program(&program, &host);
        command.uid(NOBODY).gid(NOBODY);
    }
    says(
        "permission_denied",
        &broken(&command.output().unwrap()),
        &[],
    );
}

#[test]
fn something_else_answers() {
    let desk = Desk::new();
    desk.engine(|_, _| (200, "<html></html>".to_owned()));
    says("other_server", &desk.refused(), &[]);
}

#[test]
fn an_engine_that_is_silent() {
    let desk = Desk::new();
    desk.engine(|_, _| {
        loop {
            thread::park();
        }
    });
    says("timeout", &desk.refused(), &["10s"]);
}

#[test]
fn an_engine_that_is_too_old() {
    let desk = Desk::new();
    desk.engine(|_, _| version("1.40"));
    says("too_old", &desk.refused(), &[]);
}

#[test]
fn an_engine_elsewhere() {
    let desk = Desk::new();
    for (name, host) in [
        ("remote_tcp", "tcp://10.0.0.1:2375"),
        ("remote_ssh", "ssh://user@example.com"),
    ] {
        let said = broken(&desk.run(host).output().unwrap());
        says(name, &said, &[host, "unset DOCKER_HOST"]);
    }
}

#[test]
fn an_image_that_is_missing_and_cannot_be_built() {
    let desk = Desk::new();
    desk.engine(|_, path| {
        if path.contains("/images/") {
            message(404, "No such image")
        } else {
            version("1.41")
        }
    });
    let host = format!("unix://{}", desk.socket().display());
    let no_docker = desk.root.path().join("bin");
    fs::create_dir(&no_docker).unwrap();
    std::os::unix::fs::symlink("/bin/sh", no_docker.join("sh")).unwrap();
    let done = desk.run(&host).env("PATH", &no_docker).output().unwrap();
    says("no_docker_command", &broken(&done), &[]);
}

#[test]
fn an_image_with_a_name_that_is_none() {
    let desk = Desk::new();
    desk.change(
        "listens: true",
        "listens: true\n    container: { image: \"No Such/Image\" }",
    );
    desk.engine(|method, path| {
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
    says(
        "invalid_image",
        &desk.refused(),
        &["invalid reference format"],
    );
}

#[test]
fn no_space_is_left() {
    let desk = Desk::new();
    desk.engine(|_, path| {
        if path.contains("/images/") {
            (200, "{}".to_owned())
        } else if path.contains("/networks/create") {
            message(500, "mkdir /var/lib/docker: no space left on device")
        } else {
            version("1.41")
        }
    });
    says("no_space", &desk.refused(), &[]);
}
