//! Runs the reference system with its database and queue servers in containers. The scenarios
//! suspend, kill and restart these servers. The servers must keep every write that they reported as
//! successful, and no process may hang. Skipped without Docker.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::needs;
use crate::summary::counts;

/// Creates a project for the reference system, with its dependencies in containers. The manifest
/// has no build step, because the project is outside the Cargo workspace.
fn containerized_project(root: &Path) -> tempfile::TempDir {
    let project = tempfile::tempdir().unwrap();
    for name in ["features", "target"] {
        symlink(root.join(name), project.path().join(name)).unwrap();
    }
    let manifest = std::fs::read_to_string(root.join("rehearsal.yaml")).unwrap();
    let build = "build:\n  - cargo build --quiet --bin document-service\n";
    assert!(manifest.contains(build));
    assert_eq!(manifest.matches("provide: embedded").count(), 2);
    let manifest = manifest
        .replace(build, "")
        .replace("provide: embedded", "provide: container");
    std::fs::write(project.path().join("rehearsal.yaml"), manifest).unwrap();
    project
}

#[test]
fn containers_keep_data_across_outages() {
    if !needs::docker() {
        return;
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let root = root.canonicalize().unwrap();
    let built = Command::new(env!("CARGO"))
        .args(["build", "--quiet", "--bin", "document-service"])
        .current_dir(&root)
        .status();
    assert!(built.unwrap().success());
    let project = containerized_project(&root);
    let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .args(["features/quarantine/database-outage.feature"])
        .args(["features/quarantine/queue-outage.feature"])
        .current_dir(project.path())
        .output()
        .unwrap();
    let printed = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    assert_eq!(output.status.code(), Some(0), "{printed}");
    assert_eq!(counts(project.path()), json!({ "passed": 6 }), "{printed}");
}
