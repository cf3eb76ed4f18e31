//! Runs the reference system (`system/`) in other deployments than that of its manifest.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use crate::docs::{Shell, repository};
use crate::mentions::assert_mentions;
use crate::needs;
use crate::python::output_text;
use crate::summary::counts;

const FIVE_MESSAGES: &str = "features/quarantine/five-messages.feature";
const BUILD_STEP: &str = "build:\n  - cargo build --quiet --bin document-service\n";

/// Returns a Cargo command without the variables that describe this test's package. The build script of `ring`
/// watches them, so they would make the next build start again from that crate.
fn cargo_command() -> Command {
    let mut command = Command::new(env!("CARGO"));
    let prefixes = ["CARGO_MANIFEST_", "CARGO_PKG_", "OUT_DIR"];
    for (name, _) in std::env::vars() {
        if prefixes.iter().any(|prefix| name.starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command
}

/// Returns a Cargo command that builds the service.
fn cargo_build() -> Command {
    let mut command = cargo_command();
    command
        .args(["build", "--quiet", "--bin", "document-service"])
        .current_dir(repository());
    command
}

/// Builds the service and returns its path.
pub(crate) fn build() -> PathBuf {
    assert!(cargo_build().status().unwrap().success());
    repository().join("target/debug/document-service")
}

/// Builds the images for programs and for PostgreSQL, unless they exist.
pub(crate) fn build_images() {
    for image in ["process", "postgres"] {
        let name = format!("rehearsal/{image}:1");
        let inspected = Command::new("docker")
            .args(["image", "inspect", &name])
            .output();
        if !inspected.unwrap().status.success() {
            let script = repository().join("docker/build");
            assert!(Command::new(script).arg(image).status().unwrap().success());
        }
    }
}

/// Creates a project that runs the service, with `replacements` in its manifest. The
/// manifest has no build step, because the project is outside the Cargo workspace.
fn project(replacements: &[(&str, &str)]) -> TempDir {
    build();
    let project = TempDir::new().unwrap();
    for name in ["features", "target"] {
        symlink(repository().join(name), project.path().join(name)).unwrap();
    }
    let mut manifest = fs::read_to_string(repository().join("rehearsal.yaml")).unwrap();
    for (original, replacement) in [(BUILD_STEP, "")].iter().chain(replacements) {
        assert!(manifest.contains(original), "{original}");
        manifest = manifest.replace(original, replacement);
    }
    fs::write(project.path().join("rehearsal.yaml"), manifest).unwrap();
    project
}

/// Runs `rehearse` in the project, checks its exit code, and returns its output.
#[track_caller]
fn rehearse(project: &TempDir, arguments: &[&str], code: i32) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .args(arguments)
        .current_dir(project.path())
        .output()
        .unwrap();
    let printed = output_text(&output);
    assert_eq!(output.status.code(), Some(code), "{printed}");
    printed
}

/// The scenarios suspend, kill and restart the servers. The servers must keep every write that they
/// reported as successful, and no process may hang.
#[test]
fn containers_keep_data_across_outages() {
    if !needs::docker() {
        return;
    }
    let project = project(&[("provide: embedded", "provide: container")]);
    let features = [
        "features/quarantine/database-outage.feature",
        "features/quarantine/queue-outage.feature",
    ];
    let printed = rehearse(&project, &features, 0);
    assert_eq!(counts(project.path()), json!({ "passed": 6 }), "{printed}");
}

/// Makes the URL of every dependency ask for TLS.
const OVER_TLS: [(&str, &str); 3] = [
    ("    provide: ", "    tls: true\n    provide: "),
    ("${database.url}", "${database.url}?sslmode=verify-full"),
    // Leaves a profile as the only source of credentials.
    (
        "      QUEUE_ENDPOINT:",
        "      AWS_ACCESS_KEY_ID: ''
      AWS_SECRET_ACCESS_KEY: ''
      AWS_SHARED_CREDENTIALS_FILE: credentials
      QUEUE_ENDPOINT:",
    ),
];

const PROFILE: &str = "[default]
aws_access_key_id = key-id-of-the-profile
aws_secret_access_key = secret-of-the-profile
";

#[test]
fn five_messages_pass_over_tls() {
    let project = project(&OVER_TLS);
    fs::write(project.path().join("credentials"), PROFILE).unwrap();
    let printed = rehearse(&project, &[FIVE_MESSAGES], 0);
    assert_eq!(counts(project.path()), json!({ "passed": 4 }), "{printed}");
}

/// The proxies also accept plain connections, so a pass alone does not show that `sslmode` is used.
#[test]
fn untrusted_database_certificate_is_rejected() {
    let no_roots = (
        "[target/debug/document-service, api]",
        "[env, -u, PGSSLROOTCERT, SSL_CERT_FILE=/dev/null, target/debug/document-service, api]",
    );
    let replacements = [OVER_TLS[0], OVER_TLS[1], no_roots];
    let project = project(&replacements);
    let printed = rehearse(&project, &[FIVE_MESSAGES, "--name", "harmless"], 3);
    assert_mentions(&printed, &["certificate"]);
}

/// Inside the workspace, the service also gets the Cargo features that other packages enable. Only
/// a build outside of it shows that the service asks for all that it needs.
#[test]
fn copy_builds_by_itself() {
    let project = TempDir::new().unwrap();
    let copy = || {
        let mut script = Command::new(repository().join("system/standalone/copy"));
        script.arg(project.path()).output().unwrap()
    };
    let copied = copy();
    assert!(copied.status.success(), "{}", output_text(&copied));
    assert_eq!(copy().status.code(), Some(2), "it overwrote a directory");

    // The base images need a registry, so build from the files that the Dockerfile copies.
    let context = TempDir::new().unwrap();
    let dockerfile = fs::read_to_string(project.path().join("Dockerfile")).unwrap();
    for line in dockerfile.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        if let ["COPY", sources @ .., _] = &words[..] {
            for name in sources.iter().take_while(|word| !word.starts_with("--")) {
                symlink(project.path().join(name), context.path().join(name)).unwrap();
            }
        }
    }
    // With the same profile and build directory, Cargo reuses the dependencies whose features match.
    let workspace = fs::read_to_string(repository().join("Cargo.toml")).unwrap();
    let profiles = context.path().join("profiles.toml");
    let start = workspace.find("[profile.dev]").unwrap();
    fs::write(&profiles, &workspace[start..]).unwrap();
    let cargo = |arguments: &[&str]| {
        let output = cargo_command()
            .args(arguments)
            .args(["--quiet", "--locked", "--config"])
            .arg(&profiles)
            .env("CARGO_BUILD_BUILD_DIR", repository().join("target"))
            .env("CARGO_TARGET_DIR", project.path().join("target"))
            .current_dir(context.path())
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", output_text(&output));
    };
    cargo(&["build"]);
    // The unit tests read the sample documents.
    let features = project.path().join("features");
    symlink(features, context.path().join("features")).unwrap();
    cargo(&["test", "--lib"]);

    let manifest = project.path().join("rehearsal.yaml");
    let text = fs::read_to_string(&manifest).unwrap();
    fs::write(&manifest, text.replace(BUILD_STEP, "")).unwrap();
    let printed = rehearse(&project, &[FIVE_MESSAGES], 0);
    assert_eq!(counts(project.path()), json!({ "passed": 4 }), "{printed}");
}

/// Removes the containers of the walk-through, even if it fails halfway.
struct Teardown<'a>(&'a Shell);

impl Drop for Teardown<'_> {
    fn drop(&mut self) {
        let down = "docker compose --file docker/compose.yaml down --volumes";
        self.0.run(down, &repository());
    }
}

#[test]
fn walkthrough_runs_with_compose() {
    let Some(compose) = needs::docker().then(needs::compose).flatten() else {
        return;
    };
    let built = cargo_build().args(["--example", "stand-in"]).status();
    assert!(built.unwrap().success());
    build_images();
    let setup = format!(
        r#"export COMPOSE_PROJECT_NAME=walkthrough-{}; docker() {{ shift; command {compose} "$@"; }}"#,
        std::process::id()
    );
    let shell = Shell::new(&setup);
    let _teardown = Teardown(&shell);
    shell.follow("system/WALKTHROUGH.md", &repository());
}
