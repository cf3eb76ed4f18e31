//! Checks that cleanup never removes a user's container, even if it shares the harness's image or
//! labels.

use std::path::Path;
use std::process::Command;

use rehearsal_process::container::{Engine, Image};
use rehearsal_process::sweep;
use rehearsal_process::testing::begin_run;
use test_support::wait::with_timeout;

use crate::needs;

fn docker(arguments: &[&str]) -> String {
    let output = Command::new("docker").args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// A container that does not belong to the harness. It is removed when dropped.
struct Foreign(String);

impl Foreign {
    fn start(image: &str, labels: &[String]) -> Self {
        let labels = labels.iter().map(|label| format!("--label={label}"));
        let labels: Vec<String> = labels.collect();
        let mut arguments = vec!["run", "--detach", "--network=none"];
        arguments.extend(labels.iter().map(String::as_str));
        arguments.extend(["--env=POSTGRES_PASSWORD=secret", image]);
        Self(docker(&arguments))
    }

    fn is_running(&self) -> bool {
        docker(&["inspect", "--format={{.State.Running}}", &self.0]) == "true"
    }
}

impl Drop for Foreign {
    fn drop(&mut self) {
        let mut command = Command::new("docker");
        let _ = command
            .args(["rm", "--force", "--volumes", &self.0])
            .output();
    }
}

fn image_labels(image: &str) -> String {
    docker(&[
        "image",
        "inspect",
        "--format={{json .Config.Labels}}",
        image,
    ])
}

#[tokio::test(flavor = "multi_thread")]
async fn cleanup_keeps_user_containers() {
    if !needs::docker() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let user = nix::unistd::Uid::current();
    let state_root = directory.path().join(format!("rehearsal-{user}"));
    let run = begin_run(&state_root, "foreign");
    let id = run.id().to_string();
    let engine = Engine::connect(run.registry()).await.unwrap();
    let program = Path::new(env!("CARGO_BIN_EXE_rehearse"));
    let mut images = Vec::new();
    for image in [Image::Process, Image::Postgres, Image::queue(program)] {
        image.ensure(&engine, &|_| {}).await.unwrap();
        let labels = image_labels(image.name());
        assert!(
            !labels.contains("rehearsal.run"),
            "{}: {labels}",
            image.name()
        );
        images.push(image.name().to_owned());
    }
    let inherited = [
        format!("rehearsal.run={id}"),
        format!("rehearsal.records={}", state_root.display()),
        "rehearsal.part=build".to_owned(),
    ];
    let mut foreign = Vec::new();
    for image in &images {
        foreign.push((image, Foreign::start(image, &[])));
        foreign.push((image, Foreign::start(image, &inherited)));
    }
    let own = format!("rehearsal-{id}-own");
    let labels = inherited.clone().map(|label| format!("--label={label}"));
    let mut create = vec!["create", "--network=none", "--name", &own];
    create.extend(labels.iter().map(String::as_str));
    create.push(&images[0]);
    docker(&create);

    let swept = with_timeout(run.finish()).await;
    assert_eq!(swept.killed, [format!("container {own}")]);
    assert_eq!(swept.problems, [""; 0]);
    assert!(sweep(&state_root).unwrap().swept.is_empty());
    docker(&create);
    // Keep another run alive, so that `clean` does not delete this machine's cached databases.
    let alive = begin_run(&state_root, "alive");
    let cleaned = Command::new(program)
        .arg("clean")
        .env("TMPDIR", directory.path())
        .env("XDG_CACHE_HOME", directory.path())
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&cleaned.stdout);
    let expected = format!(
        "skipped container {own} because it belongs to an unknown run; remove it with \
         `docker rm --force --volumes {own}`\n"
    );
    docker(&["rm", &own]);
    with_timeout(alive.finish()).await;
    assert_eq!(stdout, expected, "{cleaned:?}");
    for (image, container) in &foreign {
        assert!(container.is_running(), "{image}: {}", container.0);
    }
}

#[test]
fn built_image_has_no_run_labels() {
    if !needs::docker() {
        return;
    }
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docker/build");
    let image = format!("rehearsal/test-{}:1", std::process::id());
    let built = Command::new(script)
        .arg("postgres")
        .env("IMAGE", &image)
        .env(
            "LABELS",
            "--label rehearsal.run=test-run --label rehearsal.records=/test-records",
        )
        .env("REHEARSE_RUN_ID", format!("t{}-built", std::process::id()))
        .output()
        .unwrap();
    assert!(built.status.success(), "{built:?}");
    let labels = image_labels(&image);
    docker(&["rmi", &image]);
    assert!(
        !labels.contains("test-run") && !labels.contains("test-records"),
        "{labels}"
    );
    assert!(labels.contains("rehearsal.image"), "{labels}");
}
