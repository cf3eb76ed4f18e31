//! A worker that drops a job after a crash, unless its `policy` says to retry it.
//!
//! The policy runs only after a crash. No control run can show a bug in it, so only the saved inputs do.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use rehearsal_run::Exit;
use serde_json::Value;

use crate::sandbox::{CommandOutput, Sandbox};

const MANIFEST: &str = r#"version: 1
name: shop
dependencies:
  redis: { protocol: redis, provide: embedded, address: 6379, queues: { jobs: { list: jobs, processing: busy } } }
processes:
  worker: { command: COMMAND, consumes: redis/jobs }
messages:
  submit: { queue: redis/jobs, body: { kind: ship, id: "${message.key}" } }
"#;
/// Each kind has other calls, so that neither stands for the other.
const SECOND_KIND: &str = r#"  kinds:
    ship: {}
    bill: { submit: { queue: redis/jobs, body: { kind: bill, id: "${message.key}" } } }
"#;

const PYTHON: &str = r#"import json, socket, sys
sys.dont_write_bytecode = True
import policy
link = socket.create_connection(("localhost", 6379)).makefile("rwb")
def redis(*words):
    link.write(("*%d\r\n" % len(words) + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode())
    link.flush()
    head = link.readline()
    return link.readline().decode().strip() if head[:1] == b"$" and head[1:2] != b"-" else None
while True:
    left = redis("LINDEX", "busy", "0")
    if job := left or redis("BRPOPLPUSH", "jobs", "busy", "20"):
        kind = json.loads(job)["kind"]
        if not left or policy.retries(kind):
            redis("SADD", kind, job)
        redis("LREM", "busy", "1", job)
"#;

const RUBY: &str = r#"require "socket"
require_relative "policy"
LINK = TCPSocket.new("localhost", 6379)
def redis(*words)
  LINK.write("*#{words.size}\r\n" + words.map { |word| "$#{word.size}\r\n#{word}\r\n" }.join)
  LINK.gets.strip if LINK.gets.match?(/\A\$\d/)
end
loop do
  left = redis("LINDEX", "busy", "0")
  job = left || redis("BRPOPLPUSH", "jobs", "busy", "20") or next
  redis("SADD", "ship", job) if !left || retries
  redis("LREM", "busy", "1", job)
end
"#;

const NODE: &str = r#"const policy = require("./policy");
const link = require("net").connect(6379, "127.0.0.1");
const redis = (...words) => new Promise((done) => {
  link.once("data", (data) => done(String(data).split("\r\n")[1]));
  link.write(`*${words.length}\r\n` + words.map((word) => `$${word.length}\r\n${word}\r\n`).join(""));
});
(async () => {
  for (;;) {
    const left = await redis("LINDEX", "busy", "0");
    const job = left || await redis("BRPOPLPUSH", "jobs", "busy", "20");
    if (!job) continue;
    if (!left || await policy.retries()) await redis("SADD", "ship", job);
    await redis("LREM", "busy", "1", job);
  }
})();
"#;

#[derive(Clone, Copy)]
pub enum Language {
    Python,
    Ruby,
    Node,
}

/// A sandbox whose project is in `app`, beside its saved results.
pub struct Project(Sandbox);

/// The exit code of an exploration, and the mark of each test.
pub type Verdict = (Exit, BTreeMap<String, String>);

impl Project {
    pub fn new(language: Language, policy: &str) -> Self {
        let (interpreter, extension, worker) = match language {
            Language::Python => ("python3", "py", PYTHON),
            Language::Ruby => ("ruby", "rb", RUBY),
            Language::Node => ("node", "js", NODE),
        };
        let manifest = MANIFEST.replace("COMMAND", &format!("{interpreter} worker.{extension}"));
        Self(Sandbox::new(&[
            ("app/rehearsal.yaml", &manifest),
            (&format!("app/worker.{extension}"), worker),
            (&format!("app/policy.{extension}"), policy),
        ]))
    }

    pub fn add_second_kind(&self) {
        let path = self.0.path("app/rehearsal.yaml");
        fs::write(&path, fs::read_to_string(&path).unwrap() + SECOND_KIND).unwrap();
    }

    /// Runs a shell script in the project.
    pub fn edit(&self, script: &str) {
        let mut shell = Command::new("sh");
        let shell = shell.args(["-ec", script]).current_dir(self.0.path("app"));
        assert!(shell.status().unwrap().success(), "{script}");
    }

    pub fn explore(&self) -> CommandOutput {
        self.explore_with(&[])
    }

    pub fn explore_without_cache(&self) -> CommandOutput {
        // The first option also removes the saved results, but only those of runs with the second.
        self.explore_with(&["--no-cache", "--no-reuse"])
    }

    fn explore_with(&self, options: &[&str]) -> CommandOutput {
        let system = [
            "--manifest",
            "DIR/app/rehearsal.yaml",
            "--reports",
            "DIR/reports",
        ];
        let arguments = [&["explore", "--fault", "kill"][..], &system, options];
        self.0.rehearse(&arguments.concat())
    }

    /// Returns the verdict of the latest run, which has ended with `output`.
    pub fn verdict(&self, output: &CommandOutput) -> Verdict {
        let points = self.0.report("points.jsonl");
        let marks = points.lines().map(|line| {
            let point: Value = serde_json::from_str(line).unwrap();
            let test = format!("{} {}", point["test"]["kind"], point["test"]["location"]);
            (test, point["mark"].to_string())
        });
        (output.exit, marks.collect())
    }
}
