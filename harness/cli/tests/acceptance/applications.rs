//! Runs an application whose addresses are stored or hard-coded, as `docs/guides/applications.md`
//! describes.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::mentions::assert_mentions;
use crate::python::{PythonFixture, copy_dir, output_text};
use crate::summary::{counts, failures};

const SYSTEMS: PythonFixture = PythonFixture {
    directory: "explore",
    imports: "import psycopg",
};

const RUN: &[&str] = &["run", "-j", "2", "hooks.feature"];

struct System {
    root: TempDir,
    path: std::ffi::OsString,
}

impl System {
    /// Copies the fixture, and replaces text in its manifest. Returns `None` without Python.
    fn new(edits: &[(&str, &str)]) -> Option<Self> {
        let path = SYSTEMS.path()?;
        let root = TempDir::new().unwrap();
        let system = Self { root, path };
        copy_dir(&SYSTEMS.source().join("hard-coded"), &system.project());
        let kit = SYSTEMS.source().join("kit.py");
        fs::copy(kit, system.root.path().join("kit.py")).unwrap();
        let manifest = system.project().join("rehearsal.yaml");
        let mut text = fs::read_to_string(&manifest).unwrap();
        for (old, new) in edits {
            assert!(text.contains(old), "{old}");
            text = text.replace(old, new);
        }
        fs::write(manifest, text).unwrap();
        Some(system)
    }

    fn project(&self) -> PathBuf {
        self.root.path().join("system")
    }

    fn assert_exits(&self, arguments: &[&str], code: i32) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rehearse"));
        command.args(arguments).current_dir(self.project());
        let output = command.env("PATH", &self.path).output().unwrap();
        let printed = output_text(&output);
        assert_eq!(output.status.code(), Some(code), "{printed}");
        printed
    }

    fn assert_passes(&self) -> String {
        let printed = self.assert_exits(RUN, 0);
        assert_eq!(counts(&self.project())["passed"], 2, "{printed}");
        printed
    }
}

/// Returns a system whose database has `address`, and whose processes are given `host`.
fn with_database_at(address: &str, host: &str) -> Option<System> {
    let declared = format!("postgres, provide: embedded, address: \"{address}\"");
    let url = format!("postgres://shop:hard-coded@{host}/shop");
    System::new(&[
        ("postgres, provide: embedded", &declared),
        ("${database.url}", &url),
    ])
}

/// Returns a port on which a server of the developer listens, and that server.
fn taken_port() -> (u16, TcpListener) {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();
    (server.local_addr().unwrap().port(), server)
}

fn with_api(port: u16, variant: &str) -> Option<System> {
    let api = format!(
        "processes:\n  api:\n    command: [python3, app.py, api, {port}]\n    listens: {port}\n    \
         environment: {{ ORDERS: \"${{queue.orders.url}}\" }}\n    ready_within: 60s\n"
    );
    let submit = "process: api, request: POST /orders, job: { body: $.id },";
    System::new(&[
        ("processes:\n", &api),
        ("queue: queue/orders,", submit),
        ("fixed", variant),
    ])
}

#[test]
fn kills_are_exact_at_stored_address() {
    if let Some(system) = System::new(&[]) {
        system.assert_passes();
    }
}

#[test]
fn prepare_can_call_a_stub() {
    let notify = "prepare:\n  - [python3, app.py, notify, \"${hook.url}/events\"]\n";
    if let Some(system) = System::new(&[("prepare:\n", notify)]) {
        system.assert_passes();
    }
}

#[test]
fn hard_coded_login_reaches_database_of_each_rehearsal() {
    let (port, own_server) = taken_port();
    let local = format!("localhost:{port}");
    // Without a host, libpq uses its default socket.
    for (address, host) in [(&*local, &*local), ("db", "db"), ("5432", "")] {
        let Some(system) = with_database_at(address, host) else {
            return;
        };
        system.assert_passes();
    }
    assert!(own_server.accept().is_err());
}

#[test]
fn undeclared_address_is_refused_first() {
    let (port, own_server) = taken_port();
    let local = format!("localhost:{port}");
    let in_prepare = with_database_at("db", &local);
    let in_worker = System::new(&[("http://hook.example", &format!("http://{local}"))]);
    for system in [in_prepare, in_worker] {
        let Some(system) = system else { return };
        assert_mentions(
            &system.assert_exits(RUN, 3),
            &["refused a connection", &local, "allow"],
        );
    }
    assert!(own_server.accept().is_err());
}

#[test]
fn rehearsals_share_a_fixed_port_with_each_other_and_the_machine() {
    let (port, own_server) = taken_port();
    if let Some(system) = with_api(port, "fixed") {
        system.assert_passes();
    }
    assert!(own_server.accept().is_err());
}

#[test]
fn explore_finds_bug_at_fixed_port() {
    let Some(system) = with_api(8000, "broken") else {
        return;
    };
    let printed = system.assert_exits(&["explore", "--fault", "kill", "--process", "worker"], 1);
    let failures = failures(&system.project());
    let marks: Vec<&str> = failures.iter().map(|(mark, _)| &**mark).collect();
    assert_eq!(marks, ["duplicated"], "{printed}");
    assert_mentions(&printed, &["app.py:20 in notify", "urlopen(request"]);
}

#[test]
fn https_proxy_reaches_stub() {
    let variables = "https_proxy: \"${hook.url}\", VARIANT";
    if let Some(system) = System::new(&[
        ("http://hook.example", "https://hooks.example"),
        ("VARIANT", variables),
    ]) {
        system.assert_passes();
    }
}

#[test]
fn hard_coded_https_url_reaches_stub() {
    if let Some(system) = System::new(&[("http://hook.example", "https://hook.example:8443")]) {
        system.assert_passes();
    }
}
