//! A connection that bypasses the proxies makes the verdict an error, because its calls were not
//! observed.

use std::path::Path;
use std::process::Command;

use regex::Regex;
use rehearsal_checker::judge::{FindingKind, Judgement, Verdict};
use rehearsal_engine::rehearsal::EnvironmentError;
use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::{Connection as _, Executor as _};

use crate::environment::{idle, idle_but, open, start};
use crate::needs;
use crate::wording::assert_wording;

/// Runs an empty rehearsal and calls `action` with the log directory while it is running. Returns
/// `None` if the manifest needs a container engine and none is available.
async fn rehearse(
    run: &str,
    manifest: &Path,
    meanwhile: impl AsyncFnOnce(&Path),
) -> Option<Judgement> {
    let directory = tempfile::tempdir().unwrap();
    let environment = match open(run, manifest, directory.path(), None).await {
        Ok(environment) => environment,
        Err(EnvironmentError::Engine(reason)) => {
            needs::of_engine::<()>(Err(reason));
            return None;
        }
        Err(error) => panic!("{error}"),
    };
    let mut rehearsal = start(run, &environment, directory.path()).await.unwrap();
    meanwhile(&directory.path().join("reports/logs")).await;
    rehearsal.end().await;
    let judgement = rehearsal.judgement();
    environment.close().await;
    Some(judgement)
}

/// Asserts that the first error reports a connection that bypassed the proxy of `dependency`.
#[track_caller]
fn assert_bypassed(judgement: &Judgement, dependency: &str) {
    assert_eq!(judgement.verdict, Verdict::Error, "{judgement:?}");
    let error = &judgement.errors[0];
    assert_eq!(error.kind, FindingKind::HarnessError, "{error}");
    let ports = Regex::new(r"\d+(, \d+)*").unwrap();
    let text = error
        .text
        .replace(&format!("`{dependency}`"), "`DEPENDENCY`");
    assert_wording("bypassed_proxy", &ports.replace_all(&text, "PORT"));
}

/// Reads the embedded queue server's address from its log.
fn queue_server(logs: &Path) -> String {
    let said = std::fs::read_to_string(logs.join("queue.log")).unwrap();
    let address = said
        .split_whitespace()
        .find(|word| word.starts_with("http://127.0.0.1:"));
    address.unwrap().trim_end_matches('/').to_owned()
}

async fn send(address: &str, queue: &str) {
    let body = serde_json::json!({
        "QueueUrl": format!("{address}/000000000000/{queue}"),
        "MessageBody": "{}",
    });
    let sent = reqwest::Client::new()
        .post(address)
        .header("x-amz-target", "AmazonSQS.SendMessage")
        .header("content-type", "application/x-amz-json-1.0")
        .body(body.to_string())
        .send()
        .await
        .unwrap();
    assert_eq!(sent.status(), 200, "{}", sent.text().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_past_the_taps_is_an_error() {
    let manifest = idle();
    let judgement = rehearse("bypass-1", &manifest, async |logs| {
        send(&queue_server(logs), "bypass-1-1-orders").await;
    });
    let judgement = judgement.await.unwrap();
    assert_bypassed(&judgement, "queue");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_harness_s_own_calls_are_no_error() {
    let judgement = rehearse("bypass-2", &idle(), async |_| {}).await.unwrap();
    assert_eq!(judgement.errors, []);
    assert_eq!(judgement.verdict, Verdict::Unproven);
}

/// Returns the idle system with a database and a queue that run in containers.
fn contained() -> tempfile::TempDir {
    let queue = "queue: { protocol: sqs, provide: embedded,";
    let both = "database: { protocol: postgres, provide: container }\n  \
                queue: { protocol: sqs, provide: container,";
    idle_but(&[(queue, both)])
}

/// Returns the IP address of a dependency's container and the value of one of its environment
/// variables.
fn container(run: &str, dependency: &str, variable: &str) -> (String, String) {
    let docker = |words: &[&str]| {
        let done = Command::new("docker").args(words).output().unwrap();
        assert!(done.status.success(), "{done:?}");
        String::from_utf8(done.stdout).unwrap().trim().to_owned()
    };
    let part = format!("rehearsal-{run}-dependency-{dependency}");
    let address = docker(&[
        "inspect",
        "--format",
        "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}",
        &format!("{part}-seat-1"),
    ]);
    let variables = docker(&[
        "inspect",
        "--format",
        "{{range .Config.Env}}{{println .}}{{end}}",
        &format!("{part}-server"),
    ]);
    let value = variables
        .lines()
        .find_map(|line| line.strip_prefix(variable)?.strip_prefix('='));
    (address, value.unwrap_or_default().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_past_the_taps_to_a_queue_in_a_container_is_an_error() {
    let place = contained();
    let manifest = place.path().join("idle.yaml");
    let judgement = rehearse("bypass-3", &manifest, async |_| {
        let (address, _) = container("bypass-3", "queue", "");
        send(&format!("http://{address}:9324"), "bypass-3-1-orders").await;
    });
    let Some(judgement) = judgement.await else {
        return;
    };
    assert_eq!(judgement.errors.len(), 1, "{:?}", judgement.errors);
    assert_bypassed(&judgement, "queue");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_past_the_taps_to_a_database_in_a_container_is_an_error() {
    let place = contained();
    let manifest = place.path().join("idle.yaml");
    let judgement = rehearse("bypass-4", &manifest, async |_| {
        let (address, password) = container("bypass-4", "database", "POSTGRES_PASSWORD");
        let options = PgConnectOptions::new_without_pgpass()
            .host(&address)
            .username("postgres")
            .password(&password)
            .database("bypass-4-1-database");
        let mut connection = PgConnection::connect_with(&options).await.unwrap();
        connection.execute("SELECT 1").await.unwrap();
        connection.close().await.unwrap();
    });
    let Some(judgement) = judgement.await else {
        return;
    };
    assert_eq!(judgement.errors.len(), 1, "{:?}", judgement.errors);
    assert_bypassed(&judgement, "database");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_harness_s_own_calls_to_containers_are_no_error() {
    let place = contained();
    let manifest = place.path().join("idle.yaml");
    let judgement = rehearse("bypass-5", &manifest, async |_| {});
    let Some(judgement) = judgement.await else {
        return;
    };
    assert_eq!(judgement.errors, []);
    assert_eq!(judgement.verdict, Verdict::Unproven);
}
