//! TLS on both sides of the taps, with real servers and published clients (`tests/tls/`).

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::json;
use tempfile::TempDir;

use crate::mentions::assert_mentions;
use crate::needs::{self, Need};
use crate::postgres_server as server;
use crate::python::{Programs, copy, said};
use crate::summary::counts;

const TLS: Programs = Programs {
    folder: "tls",
    imports: "import asyncpg, boto3, psycopg, redis",
};
const REHEARSE: &str = env!("CARGO_BIN_EXE_rehearse");
const CREDENTIALS: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "key-id-of-the-test"),
    ("AWS_SECRET_ACCESS_KEY", "secret/of+the-test"),
    ("AWS_SESSION_TOKEN", "token/of+the-test=="),
];

/// A copy of the folder.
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
        copy(&TLS.source(), root.path());
        Some(Self {
            root,
            path,
            servers: None,
            ports: BTreeMap::new(),
        })
    }

    fn with_servers() -> Option<Self> {
        let Some(postgres) = server::find() else {
            Need::Postgres.is_missing("no server is installed");
            return None;
        };
        let mut project = Self::new()?;
        let mut command = project.command("python3");
        command.args(["servers.py", REHEARSE]).arg(postgres);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let servers = project.servers.insert(command.spawn().unwrap());
        let mut lines = BufReader::new(servers.stdout.take().unwrap()).lines();
        let ports = lines.next().expect("the servers start").unwrap();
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

    /// The command that rehearses a feature by a manifest in which some texts are replaced.
    fn rehearse(&self, manifest: &str, altered: &[(&str, &str)], feature: &str) -> Command {
        let mut text = fs::read_to_string(self.root.path().join(manifest)).unwrap();
        for (as_it_is, instead) in altered {
            assert!(text.contains(as_it_is), "{as_it_is}");
            text = text.replace(as_it_is, instead);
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
        // Waiting closes its input, which ends it.
        let _ = self.servers.as_mut().map(Child::wait);
    }
}

/// Runs the command, checks its exit code, and returns its output.
#[track_caller]
fn ends(command: &mut Command, code: i32) -> String {
    let done = command.output().unwrap();
    let seen = said(&done);
    assert_eq!(done.status.code(), Some(code), "{seen}");
    holds_no_credentials(&seen);
    seen
}

#[track_caller]
fn passes(command: &mut Command) {
    let seen = ends(command, 0);
    let project = command.get_current_dir().unwrap();
    assert_eq!(counts(project), json!({ "passed": 1 }), "{seen}");
}

fn holds_no_credentials(text: &str) {
    for (name, secret) in CREDENTIALS {
        assert!(!text.contains(secret), "{name} in\n{text}");
    }
}

fn no_file_holds_credentials(path: &Path) {
    match fs::read_dir(path) {
        Ok(entries) => entries.for_each(|entry| no_file_holds_credentials(&entry.unwrap().path())),
        Err(_) => holds_no_credentials(&String::from_utf8_lossy(&fs::read(path).unwrap())),
    }
}

#[test]
fn kills_are_exact_where_every_wire_is_encrypted() {
    let Some(project) = Project::with_servers() else {
        return;
    };
    passes(&mut project.rehearse("template.yaml", &[], "kills"));
    // The service's own record, which no tap has a part in.
    let charges = fs::read_to_string(project.root.path().join("charges")).unwrap();
    assert_eq!(charges.lines().count(), 3);
    no_file_holds_credentials(project.root.path());

    // The roots of the machine, a certificate under another name, a client in the clear.
    let altered = [
        (", ca: ca.pem", ""),
        ("localhost:POSTGRES_PORT", "127.0.0.1:POSTGRES_PORT"),
        ("verify-full&", "verify-ca&"),
        ("verify-full", "disable"),
    ];
    let mut other = project.rehearse("template.yaml", &altered, "one");
    passes(other.env("SSL_CERT_FILE", "ca.pem"));
}

#[test]
fn what_cannot_be_verified_is_an_error_and_never_a_verdict_on_the_system() {
    let Some(project) = Project::with_servers() else {
        return;
    };
    let distrust = "SSL_CERT_FILE: ca.pem\n      BANK: ";
    // Prose: TLS errors have no IDs, so some are identified by their wording.
    for (as_it_is, instead, cause) in [
        ("=ca.pem", "=self-signed.pem", "`ca`"),
        (", ca: ca.pem", "", "`ca`"),
        (
            "localhost:POSTGRES",
            "127.0.0.1:POSTGRES",
            "alternative names",
        ),
        ("localhost:BANK", "127.0.0.1:BANK", "alternative names"),
        ("AWS_PORT", "PLAIN_PORT", "speaks TLS at this port"),
        ("POSTGRES_PORT", "PLAIN_PORT", "declines TLS"),
        ("REDIS_PORT", "MUTUAL_PORT", "no client certificate"),
        ("pg%40secret", "mistaken", "password authentication failed"),
        ("eu-north-1", "eu-west-1", "token ***"),
        ("BANK: ", distrust, "${bank.ca}"),
    ] {
        let altered = [(as_it_is, instead), ("quiet: 30s", "quiet: 4s")];
        let seen = ends(&mut project.rehearse("template.yaml", &altered, "one"), 3);
        assert_mentions(&seen, &[cause]);
    }
    let mut unsigned = project.rehearse("template.yaml", &[], "one");
    let seen = ends(unsigned.env_remove("AWS_SECRET_ACCESS_KEY"), 3);
    assert_mentions(&seen, &["AWS_SECRET_ACCESS_KEY"]);
    no_file_holds_credentials(project.root.path());
}

#[test]
fn a_process_in_a_container_trusts_its_tap() {
    if let Some(project) = needs::docker().then(Project::new).flatten() {
        passes(&mut project.rehearse("containers.yaml", &[], "one"));
    }
}
