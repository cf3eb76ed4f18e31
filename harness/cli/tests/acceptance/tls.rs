//! Tests TLS from client to proxy and from proxy to server, with real servers and client libraries
//! (`tests/tls/`).

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::json;
use tempfile::TempDir;
use test_support::postgres as server;

use crate::mentions::assert_mentions;
use crate::needs::{self, Requirement};
use crate::python::{PythonFixture, copy_dir, output_text};
use crate::summary::counts;
use crate::wording::assert_wording;

const TLS: PythonFixture = PythonFixture {
    directory: "tls",
    imports: "import asyncpg, boto3, psycopg, redis",
};
const REHEARSE: &str = env!("CARGO_BIN_EXE_rehearse");
const CREDENTIALS: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "key-id-of-the-test"),
    ("AWS_SECRET_ACCESS_KEY", "secret/of+the-test"),
    ("AWS_SESSION_TOKEN", "token/of+the-test=="),
];

/// A temporary copy of the fixture.
struct Project {
    root: TempDir,
    path: OsString,
    servers: Option<Child>,
    ports: BTreeMap<String, u16>,
}

impl Project {
    fn new() -> Option<Self> {
        let path = TLS.path()?;
        let root = TempDir::new().unwrap();
        copy_dir(&TLS.source(), root.path());
        Some(Self {
            root,
            path,
            servers: None,
            ports: BTreeMap::new(),
        })
    }

    fn with_servers() -> Option<Self> {
        let Some(postgres) = server::find() else {
            Requirement::Postgres.report_missing("no server is installed");
            return None;
        };
        let mut project = Self::new()?;
        let mut command = project.command("python3");
        command.args(["servers.py", REHEARSE]).arg(postgres);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let servers = project.servers.insert(command.spawn().unwrap());
        let mut lines = BufReader::new(servers.stdout.take().unwrap()).lines();
        let ports = lines.next().expect("the servers failed to start").unwrap();
        project.ports = serde_json::from_str(&ports).unwrap();
        Some(project)
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command
            .current_dir(self.root.path())
            .env("PATH", &self.path)
            .envs(CREDENTIALS);
        command
    }

    /// Applies the replacements to `manifest` and returns the command that runs `feature` with it.
    fn rehearse(&self, manifest: &str, replacements: &[(&str, &str)], feature: &str) -> Command {
        let mut text = fs::read_to_string(self.root.path().join(manifest)).unwrap();
        for (original, replacement) in replacements {
            assert!(text.contains(original), "{original}");
            text = text.replace(original, replacement);
        }
        for (name, port) in &self.ports {
            text = text.replace(name, &port.to_string());
        }
        fs::write(self.root.path().join("rehearsal.yaml"), text).unwrap();
        let mut command = self.command(REHEARSE);
        command.arg(format!("features/{feature}.feature"));
        command
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        // `wait` closes the script's standard input, which makes it exit.
        let _ = self.servers.as_mut().map(Child::wait);
    }
}

/// Runs the command, checks its exit code, and returns its output.
#[track_caller]
fn expect_exit(command: &mut Command, code: i32) -> String {
    let output = command.output().unwrap();
    let printed = output_text(&output);
    assert_eq!(output.status.code(), Some(code), "{printed}");
    assert_no_credentials(&printed);
    printed
}

#[track_caller]
fn assert_passes(command: &mut Command) {
    let printed = expect_exit(command, 0);
    let project = command.get_current_dir().unwrap();
    assert_eq!(counts(project), json!({ "passed": 1 }), "{printed}");
}

fn assert_no_credentials(text: &str) {
    for (name, secret) in CREDENTIALS {
        assert!(!text.contains(secret), "{name} in\n{text}");
    }
}

fn assert_no_credentials_in_files(path: &Path) {
    match fs::read_dir(path) {
        Ok(entries) => {
            entries.for_each(|entry| assert_no_credentials_in_files(&entry.unwrap().path()));
        }
        Err(_) => assert_no_credentials(&String::from_utf8_lossy(&fs::read(path).unwrap())),
    }
}

#[test]
fn kills_are_exact_over_tls() {
    let Some(project) = Project::with_servers() else {
        return;
    };
    assert_passes(&mut project.rehearse("template.yaml", &[], "kills"));
    // The fake bank appends a line to this file for each charge, so this count does not rely on the
    // proxies.
    let charges = fs::read_to_string(project.root.path().join("charges")).unwrap();
    assert_eq!(charges.lines().count(), 3);
    assert_no_credentials_in_files(project.root.path());

    // Run again with three changes:
    // - Trust `SSL_CERT_FILE` instead of `ca`.
    // - Use a host name that does not match the certificate.
    // - Let one client connect without TLS.
    let replacements = [
        (", ca: ca.pem", ""),
        ("localhost:POSTGRES_PORT", "127.0.0.1:POSTGRES_PORT"),
        ("verify-full&", "verify-ca&"),
        ("verify-full", "disable"),
    ];
    let mut other = project.rehearse("template.yaml", &replacements, "one");
    assert_passes(other.env("SSL_CERT_FILE", "ca.pem"));
}

#[test]
fn connection_failures_are_harness_errors() {
    let Some(project) = Project::with_servers() else {
        return;
    };
    let untrusted_ca = "SSL_CERT_FILE: ca.pem\n      BANK: ";
    let fail = |original: &str, replacement: &str| {
        let replacements = [(original, replacement), ("idle: 30s", "idle: 4s")];
        expect_exit(
            &mut project.rehearse("template.yaml", &replacements, "one"),
            3,
        )
    };
    for (original, replacement, cause) in [
        ("=ca.pem", "=self-signed.pem", "`ca`"),
        (", ca: ca.pem", "", "`ca`"),
        ("pg%40secret", "incorrect", "password authentication failed"),
        ("eu-north-1", "eu-west-1", "token ***"),
        ("BANK: ", untrusted_ca, "${bank.ca}"),
    ] {
        assert_mentions(&fail(original, replacement), &[cause]);
    }
    // These errors differ only in their wording, so compare them with a snapshot. Remove the TLS
    // library's own text, but keep the hint.
    let from_cause = "TLS: ";
    let from_hint = "; ";
    let errors = [
        ("localhost:POSTGRES", "127.0.0.1:POSTGRES", from_hint),
        ("localhost:BANK", "127.0.0.1:BANK", from_hint),
        ("AWS_PORT", "PLAIN_PORT", from_hint),
        ("POSTGRES_PORT", "PLAIN_PORT", from_cause),
        ("REDIS_PORT", "MUTUAL_PORT", from_hint),
    ]
    .map(|(original, replacement, start)| {
        let printed = fail(original, replacement);
        let line = printed.lines().find(|line| line.contains(from_cause));
        let (_, text) = line
            .and_then(|line| line.split_once(start))
            .expect(&printed);
        format!("{original}: {text}")
    });
    assert_wording("tls_connection_failures", &errors.join("\n"));
    let mut unsigned = project.rehearse("template.yaml", &[], "one");
    let printed = expect_exit(unsigned.env_remove("AWS_SECRET_ACCESS_KEY"), 3);
    assert_mentions(&printed, &["AWS_SECRET_ACCESS_KEY"]);
    assert_no_credentials_in_files(project.root.path());
}

#[test]
fn container_trusts_proxy_certificate() {
    if let Some(project) = needs::docker().then(Project::new).flatten() {
        assert_passes(&mut project.rehearse("containers.yaml", &[], "one"));
    }
}
