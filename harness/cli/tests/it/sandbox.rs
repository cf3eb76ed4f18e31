//! Runs the `rehearse` binary in a temporary project whose worker does nothing.

use std::path::PathBuf;
use std::process::Command;

use rehearsal_run::Exit;

/// The operator command `missing` cannot be started, which is a harness error.
const MANIFEST: &str = r#"version: 1
name: sandbox
dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { jobs: { consumed: false } } }
  partner: { protocol: http, provide: stub, routes: [{ on: GET /ping }] }
settings:
  attempt limit: { default: 3 }
processes:
  worker:
    command: [python3, worker.py, "${partner.url}/ping"]
    environment: { QUEUE: "${queue.jobs.url}", LIMIT: "${setting.attempt limit}" }
    ready: { call: { dependency: partner, request: GET /ping } }
operator:
  mark: { command: [touch, marked] }
  missing: { command: ["${scratch}/missing"] }
messages:
  submit: { queue: queue/jobs, body: { id: "${message.key}" } }
limits: { observe: 0s }
files: { allow: [.] }
"#;

/// Makes one call, because a scenario without calls is inconclusive.
const WORKER: &str = "\
import signal, sys, urllib.request
urllib.request.urlopen(sys.argv[1]).read()
signal.pause()
";

/// The exit status and captured output of a command.
pub struct CommandOutput {
    pub exit: Exit,
    pub out: String,
    pub err: String,
}

/// A temporary directory with a manifest and feature files. In arguments and output, `DIR` stands
/// for the directory's path.
pub struct Sandbox {
    directory: tempfile::TempDir,
}

impl Sandbox {
    pub fn new(features: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("rehearsal.yaml"), MANIFEST).unwrap();
        std::fs::write(directory.path().join("worker.py"), WORKER).unwrap();
        for (name, text) in features {
            let path = directory.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        Self { directory }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns a command that runs in the sandbox, with exactly these arguments.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let directory = self.directory.path().to_str().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_rehearse"));
        command
            .args(
                arguments
                    .iter()
                    .map(|argument| argument.replace("DIR", directory)),
            )
            .current_dir(directory);
        for (name, _) in std::env::vars_os() {
            let prefixes = ["REHEARSE_", "GITHUB_", "CLICOLOR"];
            if prefixes
                .iter()
                .any(|prefix| name.to_string_lossy().starts_with(prefix))
            {
                command.env_remove(name);
            }
        }
        command.env("REHEARSE_RESULTS", directory);
        command
    }

    /// Runs `rehearse` with exactly these arguments.
    pub fn rehearse(&self, arguments: &[&str]) -> CommandOutput {
        let output = self.command(arguments).output().unwrap();
        let has_code = |exit: &Exit| output.status.code() == Some(exit.code().into());
        let exit = Exit::ALL.into_iter().find(has_code);
        let directory = self.directory.path().to_str().unwrap();
        let mask = |bytes: &[u8]| String::from_utf8_lossy(bytes).replace(directory, "DIR");
        CommandOutput {
            exit: exit.unwrap_or_else(|| panic!("unexpected exit status: {output:?}")),
            out: mask(&output.stdout),
            err: mask(&output.stderr),
        }
    }

    /// Runs scenarios one at a time.
    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        let paths = [
            "--manifest",
            "DIR/rehearsal.yaml",
            "--reports",
            "DIR/reports",
        ];
        self.rehearse(&[&paths[..], &["--jobs", "1"], arguments].concat())
    }

    /// Reads the report `name` of the latest run.
    pub fn report(&self, name: &str) -> String {
        let text = std::fs::read_to_string(self.path("reports/latest").join(name)).unwrap();
        text.replace(self.directory.path().to_str().unwrap(), "DIR")
    }
}
