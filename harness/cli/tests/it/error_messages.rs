//! Error messages must say what failed, why it failed and how to fix it. They must never contain
//! `Debug` output.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use regex::Regex;
use rehearsal_core::excerpt::LEGEND;
use tempfile::TempDir;

use crate::mentions::assert_mentions;
use crate::wording::assert_wording;

const FEATURE: &str = "\
Feature: F
  Scenario: S
    Given the messages M1 to M2
    When all messages are submitted
  Scenario: T
    Given the messages M1 to M2
    When all messages are submitted
";

/// Returns a pattern that matches `Debug` output, such as `Name { field: `, `Some(` or `Err(`.
fn debug_pattern() -> Regex {
    Regex::new(r"\b[A-Z][A-Za-z]+ \{ ?[a-z_]+:|\b(Some|Err|Ok)\(|\b[A-Z][A-Za-z]+Error\(").unwrap()
}

fn find_snapshots(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            find_snapshots(&path, found);
        } else if path
            .extension()
            .is_some_and(|extension| extension == "snap")
        {
            found.push(path);
        }
    }
}

#[test]
fn snapshots_contain_no_debug_output() {
    let mut paths = Vec::new();
    find_snapshots(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join(".."),
        &mut paths,
    );
    assert!(paths.len() > 50, "found too few snapshots");
    let pattern = debug_pattern();
    for path in paths {
        let text = fs::read_to_string(&path).unwrap();
        // Skip the snapshot's header.
        let printed = text.splitn(3, "---").nth(2).unwrap_or(&text);
        // A report can quote a traceback of the system under test.
        let mut own = printed
            .lines()
            .filter(|line| !line.trim_start().starts_with("raise "));
        let found = own
            .find_map(|line| pattern.find(line))
            .map(|found| found.as_str());
        assert_eq!(found, None, "{}", path.display());
    }
    assert!(debug_pattern().is_match("ConnectorError { kind: Io, source: hyper }"));
}

/// Creates a system with an unreachable external dependency, and returns the dependency's address.
fn with_external(dependency: &str) -> (TempDir, String) {
    let root = TempDir::new().unwrap();
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge");
    fs::copy(fixtures.join("plain.txt"), root.path().join("plain.txt")).unwrap();
    // Bind and release a port to get an address that refuses connections.
    let free = std::net::TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let manifest = fs::read_to_string(fixtures.join("idle.yaml")).unwrap();
    let external = dependency.replace("ADDRESS", &free.to_string());
    let (before, after) = manifest.split_once("dependencies:\n").unwrap();
    let manifest = format!("{before}dependencies:\n  remote: {external}\n{after}");
    fs::write(root.path().join("rehearsal.yaml"), manifest).unwrap();
    fs::write(root.path().join("a.feature"), FEATURE).unwrap();
    (root, free.to_string())
}

fn rehearse(root: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .arg("a.feature")
        .current_dir(root)
        .output()
        .unwrap()
}

#[test]
fn unreachable_dependency_error_has_address_cause_and_hint() {
    for dependency in [
        "{ protocol: postgres, provide: external, url: \"postgres://me:s3cret@ADDRESS/app\" }",
        "{ protocol: sqs, provide: external, url: \"http://ADDRESS\", queues: { orders: {} } }",
        "{ protocol: redis, provide: external, url: \"redis://:s3cret@ADDRESS/3\" }",
    ] {
        let (root, address) = with_external(dependency);
        let output = rehearse(root.path());
        let printed = String::from_utf8_lossy(&output.stdout).into_owned()
            + &String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(3), "{printed}");
        assert_mentions(&printed, &["`remote`", &address]);
        assert!(printed.contains("Connection refused"), "{printed}");
        assert!(printed.contains("manifest"), "{printed}");
        assert!(!printed.contains("s3cret"), "{printed}");
        let found = debug_pattern().find(&printed).map(|found| found.as_str());
        assert_eq!(found, None, "{printed}");
        let occurrences = printed.matches("Connection refused").count();
        assert_eq!(
            occurrences, 1,
            "the error should appear once per run:\n{printed}"
        );
    }
}

#[test]
fn readiness_timeout_names_unused_queue_address() {
    let root = TempDir::new().unwrap();
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge");
    fs::copy(fixtures.join("plain.txt"), root.path().join("plain.txt")).unwrap();
    let manifest = fs::read_to_string(fixtures.join("idle.yaml")).unwrap();
    let worker = "processes:\n  worker:\n    command: [sleep, \"600\"]\n    environment: { ORDERS: \"${queue.orders.url}\" }\n    consumes: queue/orders\n    ready_within: 1s\n";
    let manifest = manifest.replacen("processes:\n", worker, 1);
    fs::write(root.path().join("rehearsal.yaml"), manifest).unwrap();
    fs::write(root.path().join("a.feature"), FEATURE).unwrap();
    let output = rehearse(root.path());
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(3), "{printed}");
    assert_mentions(&printed, &["`worker-1#1`", "1s", "`queue`", "ORDERS"]);
    assert!(
        printed.contains(LEGEND) && printed.contains("/history.jsonl"),
        "{printed}"
    );
    // The second scenario points to the first scenario's error instead of repeating it.
    let referring = printed
        .lines()
        .filter(|line| line.contains("`worker-1#1`") && line.contains("a.feature:"));
    assert_eq!(referring.count(), 1, "{printed}");
}

#[test]
fn unresponsive_dependency_times_out() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let dependencies = [
        "{ protocol: postgres, provide: external, url: \"postgres://me:s3cret@ADDRESS/app\" }",
        "{ protocol: sqs, provide: external, url: \"http://ADDRESS\", queues: { orders: {} } }",
    ];
    let runs = dependencies.map(|dependency| {
        let address = address.clone();
        std::thread::spawn(move || {
            let (root, _) = with_external(&dependency.replace("ADDRESS", &address));
            let output = rehearse(root.path());
            let printed = String::from_utf8_lossy(&output.stdout).into_owned();
            assert_eq!(output.status.code(), Some(3), "{printed}");
            assert_mentions(&printed, &["`remote`", &address]);
            assert!(!printed.contains("s3cret"), "{printed}");
            let error = printed.lines().find(|line| line.contains(&address));
            error.unwrap().trim().to_owned()
        })
    });
    let errors = runs.map(|run| run.join().unwrap());
    assert_wording("unresponsive_dependency", &errors.join("\n"));
}

/// Creates a system with a process named `worker`. The argument is the YAML that defines this
/// process.
fn with_worker(worker: &str) -> TempDir {
    let root = TempDir::new().unwrap();
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge");
    fs::copy(fixtures.join("plain.txt"), root.path().join("plain.txt")).unwrap();
    let manifest = fs::read_to_string(fixtures.join("idle.yaml")).unwrap();
    let worker = format!("processes:\n  worker:\n    {worker}\n");
    let manifest = manifest.replacen("processes:\n", &worker, 1);
    fs::write(root.path().join("rehearsal.yaml"), manifest).unwrap();
    fs::write(root.path().join("a.feature"), FEATURE).unwrap();
    root
}

#[test]
fn start_failure_shows_cause() {
    use std::os::unix::fs::PermissionsExt as _;
    for (mode, cause) in [(0o755, "/usr/bin/no-such-interpreter"), (0o644, "chmod +x")] {
        let root = with_worker("command: [./run.sh]");
        let script = root.path().join("run.sh");
        fs::write(&script, "#!/usr/bin/no-such-interpreter -u\n").unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(mode)).unwrap();
        let output = rehearse(root.path());
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        assert_eq!(output.status.code(), Some(3), "{printed}");
        assert_mentions(&printed, &["`worker-1#1`", cause]);
    }
}

#[test]
fn failed_readiness_check_shows_status() {
    let root = with_worker(
        "command: [python3, -c, \"import os, http.server as h; h.ThreadingHTTPServer(('127.0.0.1', int(os.environ['PORT'])), h.SimpleHTTPRequestHandler).serve_forever()\"]\n    environment: { PORT: \"${port}\", ORDERS: \"${queue.orders.url}\" }\n    listens: true\n    ready: { http: /missing }\n    ready_within: 3s",
    );
    let output = rehearse(root.path());
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(3), "{printed}");
    assert_mentions(&printed, &["/missing", "2xx", "404"]);
    // The process never connected to the queue in `ORDERS`. But it did respond over HTTP, so the
    // hint must not blame that variable.
    assert!(!printed.contains("ORDERS"), "{printed}");
}
