//! Tests embedded, containerized and external Redis servers, and the Redis proxy with a real client
//! library.

use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::foreign::run;
use crate::needs;
use crate::python::output_text;
use crate::redis_systems::REDIS;

/// A password that must be percent-encoded in a URL.
const PASSWORD: &str = "s3c/r@t";

/// An external Redis server, started by the test instead of the harness.
struct Server {
    child: Child,
    port: u16,
    _home: TempDir,
}

impl Server {
    fn start() -> Self {
        let home = TempDir::new().unwrap();
        let port = rehearsal_process::free_port().unwrap();
        let child = Command::new("redis-server")
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
            .args(["--save", "", "--requirepass", PASSWORD])
            .current_dir(home.path())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let mut server = Self {
            child,
            port,
            _home: home,
        };
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
            assert_eq!(server.child.try_wait().unwrap(), None);
            std::thread::sleep(Duration::from_millis(5));
        }
        server
    }

    fn url(&self) -> String {
        format!("redis://:s3c%2Fr%40t@127.0.0.1:{}", self.port)
    }

    fn query(&self, arguments: &[&str]) -> String {
        let output = Command::new("redis-cli")
            .args(["-p", &self.port.to_string()])
            .args(arguments)
            .env("REDISCLI_AUTH", PASSWORD)
            .output();
        output_text(&output.unwrap())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn assert_all_pass(case: &str, replacements: &[(&str, &str)]) {
    for scenario in run(&REDIS, case, replacements).unwrap_or_default() {
        assert_eq!(scenario["verdict"], "passed", "{scenario}");
    }
}

#[test]
fn embedded_server_keeps_data_across_outages() {
    if needs::redis() {
        assert_all_pass("server-outage", &[]);
    }
}

#[test]
fn container_keeps_data_across_outages() {
    if !needs::redis() || !needs::docker() {
        return;
    }
    let image = "rehearsal/redis:1";
    let inspected = Command::new("docker")
        .args(["image", "inspect", image])
        .output();
    if !inspected.unwrap().status.success() {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docker/build");
        let built = Command::new(script).arg("redis").output().unwrap();
        assert!(built.status.success(), "{}", output_text(&built));
    }
    let provide = format!("provide: container\n    image: {image}");
    assert_all_pass("server-outage", &[("provide: embedded", &provide)]);
}

#[test]
fn external_server_data_is_untouched() {
    if !needs::redis() {
        return;
    }
    let server = Server::start();
    server.query(&["RPUSH", "jobs", "theirs"]);
    let provide = format!("provide: external\n    url: {}", server.url());
    let scenarios = run(&REDIS, "scripted", &[("provide: embedded", &provide)]);
    for scenario in scenarios.unwrap_or_default() {
        let is_broken = scenario["name"].as_str().unwrap().contains("broken");
        let expected = if is_broken { "failed" } else { "passed" };
        assert_eq!(scenario["verdict"], expected, "{scenario}");
    }
    assert_eq!(server.query(&["LRANGE", "jobs", "0", "-1"]), "theirs\n");
    let databases = server.query(&["INFO", "keyspace"]);
    assert_eq!(databases.matches(":keys=").count(), 1, "{databases}");
}

#[test]
fn proxied_replies_match_direct_replies() {
    if needs::redis() {
        let server = Server::start();
        let url = server.url();
        let port = server.port.to_string();
        assert_all_pass(
            "conformance",
            &[("DIRECT_REDIS_URL", &url), ("DIRECT_REDIS_PORT", &port)],
        );
    }
}
