//! If a connection bypasses the proxies, the harness cannot observe its calls. The verdict must
//! then be `error`.

use std::path::Path;
use std::process::Command;

use regex::Regex;
use rehearsal_checker::check::{CheckResult, FindingKind, Verdict};
use rehearsal_engine::rehearsal::EnvironmentError;
use rehearsal_process::testing::is_engine_missing;
use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::{Connection as _, Executor as _};
use test_support::needs;
use test_support::wording::assert_wording;

use crate::environment::{idle_manifest, idle_system_with, open, start};

/// Runs a rehearsal that submits no messages. While it runs, calls `action` with the log directory.
/// Returns `None` if the manifest needs a container engine and none is available.
async fn rehearse(
    run: &str,
    manifest: &Path,
    action: impl AsyncFnOnce(&Path),
) -> Option<CheckResult> {
    let directory = tempfile::tempdir().unwrap();
    let environment = match open(run, manifest, directory.path(), None).await {
        Ok(environment) => environment,
        Err(EnvironmentError::Engine(reason)) => {
            needs::skip_without_engine(Err::<(), _>(reason), is_engine_missing);
            return None;
        }
        Err(error) => panic!("{error}"),
    };
    let mut rehearsal = start(run, &environment, directory.path()).await.unwrap();
    action(&directory.path().join("reports/logs")).await;
    rehearsal.end().await;
    let result = rehearsal.check();
    environment.close().await;
    Some(result)
}

/// Asserts that the first error reports a connection that bypassed the proxy of `dependency`.
#[track_caller]
fn assert_bypassed(result: &CheckResult, dependency: &str) {
    assert_eq!(result.verdict, Verdict::Error, "{result:?}");
    let error = &result.errors[0];
    assert_eq!(error.kind, FindingKind::HarnessError, "{error}");
    let ports = Regex::new(r"\d+(, \d+)*").unwrap();
    let text = error
        .text
        .replace(&format!("`{dependency}`"), "`DEPENDENCY`");
    assert_wording("bypassed_proxy", &ports.replace_all(&text, "PORT"));
}

/// Reads the embedded queue server's address from its log.
fn queue_server_address(logs: &Path) -> String {
    let log = std::fs::read_to_string(logs.join("queue.log")).unwrap();
    let address = log
        .split_whitespace()
        .find(|word| word.starts_with("http://127.0.0.1:"));
    address.unwrap().trim_end_matches('/').to_owned()
}

async fn send(address: &str, queue: &str) {
    let body = serde_json::json!({
        "QueueUrl": format!("{address}/000000000000/{queue}"),
        "MessageBody": "{}",
    });
    let response = rehearsal_process::http_client()
        .build()
        .unwrap()
        .post(address)
        .header("x-amz-target", "AmazonSQS.SendMessage")
        .header("content-type", "application/x-amz-json-1.0")
        .body(body.to_string())
        .send()
        .await
        .unwrap();
    assert_eq!(response.status(), 200, "{}", response.text().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn bypassing_proxy_is_an_error() {
    let manifest = idle_manifest();
    let result = rehearse("bypass-1", &manifest, async |logs| {
        send(&queue_server_address(logs), "bypass-1-1-orders").await;
    });
    let result = result.await.unwrap();
    assert_bypassed(&result, "queue");
}

#[tokio::test(flavor = "multi_thread")]
async fn harness_calls_are_not_a_bypass() {
    let result = rehearse("bypass-2", &idle_manifest(), async |_| {})
        .await
        .unwrap();
    assert_eq!(result.errors, []);
    assert_eq!(result.verdict, Verdict::Inconclusive);
}

/// Returns a system whose process only sleeps, with a database and a queue in containers.
fn containerized_system() -> tempfile::TempDir {
    let queue = "queue: { protocol: sqs, provide: embedded,";
    let both = "database: { protocol: postgres, provide: container }\n  \
                queue: { protocol: sqs, provide: container,";
    idle_system_with(&[(queue, both)])
}

/// Inspects the container of `dependency`. Returns its IP address and the value of the environment
/// variable `variable`.
fn inspect_container(run: &str, dependency: &str, variable: &str) -> (String, String) {
    let docker = |arguments: &[&str]| {
        let output = Command::new("docker").args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    let prefix = format!("rehearsal-{run}-dependency-{dependency}");
    let address = docker(&[
        "inspect",
        "--format",
        "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}",
        &format!("{prefix}-pause-1"),
    ]);
    let variables = docker(&[
        "inspect",
        "--format",
        "{{range .Config.Env}}{{println .}}{{end}}",
        &format!("{prefix}-server"),
    ]);
    let value = variables
        .lines()
        .find_map(|line| line.strip_prefix(variable)?.strip_prefix('='));
    (address, value.unwrap_or_default().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn bypassing_proxy_to_queue_container_is_an_error() {
    let system = containerized_system();
    let manifest = system.path().join("idle.yaml");
    let result = rehearse("bypass-3", &manifest, async |_| {
        let (address, _) = inspect_container("bypass-3", "queue", "");
        send(&format!("http://{address}:9324"), "bypass-3-1-orders").await;
    });
    let Some(result) = result.await else {
        return;
    };
    assert_eq!(result.errors.len(), 1, "{:?}", result.errors);
    assert_bypassed(&result, "queue");
}

#[tokio::test(flavor = "multi_thread")]
async fn bypassing_proxy_to_database_container_is_an_error() {
    let system = containerized_system();
    let manifest = system.path().join("idle.yaml");
    let result = rehearse("bypass-4", &manifest, async |_| {
        let (address, password) = inspect_container("bypass-4", "database", "POSTGRES_PASSWORD");
        let options = PgConnectOptions::new_without_pgpass()
            .host(&address)
            .username("postgres")
            .password(&password)
            .database("bypass-4-1-database");
        let mut connection = PgConnection::connect_with(&options).await.unwrap();
        connection.execute("SELECT 1").await.unwrap();
        connection.close().await.unwrap();
    });
    let Some(result) = result.await else {
        return;
    };
    assert_eq!(result.errors.len(), 1, "{:?}", result.errors);
    assert_bypassed(&result, "database");
}

#[tokio::test(flavor = "multi_thread")]
async fn harness_calls_to_containers_are_not_a_bypass() {
    let system = containerized_system();
    let manifest = system.path().join("idle.yaml");
    let result = rehearse("bypass-5", &manifest, async |_| {});
    let Some(result) = result.await else {
        return;
    };
    assert_eq!(result.errors, []);
    assert_eq!(result.verdict, Verdict::Inconclusive);
}
