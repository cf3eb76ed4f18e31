//! Runs an application whose addresses are stored or hard-coded, as `docs/guides/applications.md`
//! describes.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;

use rehearsal_process::free_port;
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
        let (path, root) = (SYSTEMS.path()?, TempDir::new().unwrap());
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

fn with_database_address(port: u16) -> Option<System> {
    let declared = format!("postgres, provide: embedded, address: {port}");
    let url = format!("postgres://shop:hard-coded@localhost:{port}/shop");
    System::new(&[
        ("postgres, provide: embedded", &declared),
        ("${database.url}", &url),
    ])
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

/// Returns a system that calls `url`, and uses `proxy` as its HTTP proxy.
fn with_proxy(url: &str, proxy: &str) -> Option<System> {
    let variables = format!("http_proxy: \"{proxy}\", https_proxy: \"{proxy}\", VARIANT");
    let other = "  other: { protocol: http, provide: stub, hosts: [other.example], \
                 routes: [{ on: GET / }] }\n  hook:\n    hosts: [hooks.example]\n";
    System::new(&[
        ("${hook.url}", url),
        ("VARIANT", &variables),
        ("  hook:\n", other),
    ])
}

#[test]
fn kills_are_exact_at_stored_address() {
    if let Some(system) = System::new(&[]) {
        system.assert_passes();
    }
}

#[test]
fn prepare_is_told_why_it_cannot_call_a_stub() {
    if let Some(system) = System::new(&[("migrate", "notify")]) {
        let printed = system.assert_exits(RUN, 3);
        assert_mentions(&printed, &["`hook`", "running rehearsal"]);
    }
}

#[test]
fn containers_reject_stable_address() {
    if let Some(system) = System::new(&[]) {
        let printed = system.assert_exits(&[RUN, &["--driver", "containers"]].concat(), 2);
        assert_mentions(&printed, &["`hook`", "--driver processes"]);
    }
}

#[test]
fn hard_coded_login_reaches_database_of_each_rehearsal() {
    if let Some(system) = with_database_address(free_port().unwrap()) {
        system.assert_passes();
    }
}

#[test]
fn port_in_use_names_its_key() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    for (system, key) in [
        (with_database_address(port), "dependencies.database.address"),
        (with_api(port, "fixed"), "processes.api.listens"),
    ] {
        let Some(system) = system else { return };
        assert_mentions(&system.assert_exits(RUN, 3), &[key, &port.to_string()]);
    }
}

#[test]
fn scenarios_take_turns_at_fixed_port() {
    if let Some(system) = with_api(free_port().unwrap(), "fixed") {
        let printed = system.assert_passes();
        assert_eq!(printed.matches("one at a time").count(), 1, "{printed}");
    }
}

#[test]
fn explore_finds_bug_at_fixed_port() {
    let Some(system) = with_api(free_port().unwrap(), "broken") else {
        return;
    };
    let printed = system.assert_exits(&["explore", "--fault", "kill", "--process", "worker"], 1);
    let failures = failures(&system.project());
    let marks: Vec<&str> = failures.iter().map(|(mark, _)| &**mark).collect();
    assert_eq!(marks, ["duplicated"], "{printed}");
}

#[test]
fn https_proxy_reaches_stub() {
    if let Some(system) = with_proxy("https://hooks.example", "${hook.url}") {
        system.assert_passes();
    }
}

#[test]
fn stubs_share_http_proxy_by_host() {
    for url in ["http://hooks.example", "https://hooks.example:8443"] {
        if let Some(system) = with_proxy(url, "${http_proxy.url}") {
            system.assert_passes();
        }
    }
}
