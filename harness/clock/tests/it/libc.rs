//! Compares each function of the preloaded library with plain libc, through the program in
//! `tests/libc/`.

#![expect(clippy::unwrap_used, reason = "this is a test")]

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use rehearsal_clock::{Clock, Library, Obstacle, Step, System, Variables};
use rehearsal_preload::stacks::Recorder;
use tempfile::TempDir;
use test_support::needs::Requirement;

/// Longer than all waits of the program together.
const HORIZON: Duration = Duration::from_hours(1000);

const LIBPQ: [&str; 4] = [
    "PQconnectdb",
    "PQconnectdbParams",
    "PQconnectStart",
    "PQconnectStartParams",
];

/// A process group whose waits must all end on time.
struct Group(Child);

impl Group {
    fn is_running(&mut self) -> bool {
        self.0.try_wait().unwrap().is_none()
    }
}

impl System for Group {
    fn processes(&mut self) -> Option<Vec<i32>> {
        let id = self.0.id().cast_signed();
        Some(Vec::from_iter(self.is_running().then_some(id)))
    }

    fn next_step(&mut self) -> Option<Step> {
        self.is_running().then_some(Step::EXACT)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if self.is_running() {
            killpg(Pid::from_raw(self.0.id().cast_signed()), Signal::SIGKILL).unwrap();
            self.0.wait().unwrap();
        }
    }
}

struct Fixture {
    directory: TempDir,
    library: Library,
    clock: Clock,
    recorder: Recorder,
}

impl Fixture {
    /// Builds `./program` with a shell command that runs in `tests/`.
    fn build(compile: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let compiled = Command::new("sh")
            .args(["-c", &format!("{compile} -w -o \"$0\"")])
            .arg(directory.path().join("program"))
            .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests"))
            .status();
        assert!(compiled.unwrap().success());
        let library = Library::install(directory.path().to_owned()).unwrap();
        Self {
            clock: Clock::new(&library, "one").unwrap(),
            recorder: Recorder::create(&library, "stacks").unwrap(),
            directory,
            library,
        }
    }

    /// Returns the variables that turn on all parts of the library except the clock.
    fn without_clock(&self) -> Variables {
        let authorities = self.directory.path().join("authorities");
        fs::write(&authorities, "ours\n").unwrap();
        let mut variables = Variables::new();
        self.library.trust(&authorities, &mut variables);
        self.recorder.attach("one", &[], &mut variables).unwrap();
        variables
    }

    fn with_clock(&self) -> Variables {
        let mut variables = self.without_clock();
        self.clock.attach(&mut variables);
        variables
    }

    fn start(&self, script: &str, variables: Variables) -> Group {
        let child = Command::new("sh")
            .args(["-c", script])
            .envs(variables)
            .current_dir(&self.directory)
            .stdout(File::create(self.directory.path().join("output")).unwrap())
            .process_group(0)
            .spawn();
        Group(child.unwrap())
    }

    fn output(&self) -> String {
        fs::read_to_string(self.directory.path().join("output")).unwrap()
    }

    fn run(&self, script: &str, variables: Variables) -> String {
        assert!(self.start(script, variables).0.wait().unwrap().success());
        self.output()
    }

    async fn skip(&self, script: &str, length: Duration) -> Result<String, Obstacle> {
        let mut group = self.start(script, self.with_clock());
        let end = self.clock.now() + length;
        self.clock.skip(end, &mut group).await?;
        Ok(self.output())
    }

    fn exported_functions(&self) -> Vec<String> {
        let listed = Command::new("nm")
            .arg("-D")
            .arg(self.library.file())
            .output();
        let symbols = String::from_utf8(listed.unwrap().stdout).unwrap();
        let functions = symbols.lines().filter_map(|line| line.split_once(" T "));
        functions.map(|(_, name)| name.to_owned()).collect()
    }
}

fn assert_same(plain: &str, preloaded: &str, mode: &str) {
    let pairs = plain.lines().zip(preloaded.lines());
    let differences: Vec<String> = pairs
        .filter(|(expected, actual)| expected != actual)
        .map(|(expected, actual)| format!("- {expected}\n+ {actual}"))
        .collect();
    assert!(
        differences.is_empty(),
        "{mode}:\n{}",
        differences.join("\n")
    );
    assert_eq!(plain.lines().count(), preloaded.lines().count(), "{mode}");
}

#[tokio::test]
async fn every_wrapper_behaves_like_plain_libc() {
    let fixture = Fixture::build("cc -std=gnu23 -pthread libc/*.c");
    let script = "./program";
    let plain = fixture.run(script, Variables::new());
    for line in plain.lines() {
        assert!(line.ends_with(" status 0"), "{line}");
    }
    let skipping = fixture.skip(script, HORIZON).await.unwrap();
    assert_same(&plain, &skipping, "with a clock");
    let real_time = fixture.run(script, fixture.without_clock());
    assert_same(&plain, &real_time, "without a clock");

    let headings = plain.lines().filter_map(|line| line.split_once(':'));
    let tested: BTreeSet<&str> = headings.flat_map(|(names, _)| names.split(' ')).collect();
    let mut functions = fixture.exported_functions();
    assert!(!functions.is_empty());
    // The next test covers the functions of libpq.
    functions.retain(|name| !tested.contains(name.as_str()) && !LIBPQ.contains(&name.as_str()));
    assert!(functions.is_empty(), "these have no test: {functions:?}");
}

#[test]
fn libpq_gets_other_options_only_if_it_would_bind_to_a_proxy() {
    let fixture = Fixture::build(
        r#"cc -std=gnu23 -shared -fPIC -DLIBRARY it/libpq.c -o "$0-libpq.so" && cc -std=gnu23 it/libpq.c "$0-libpq.so""#,
    );
    let ordinary = "./program host=db";
    let plain = fixture.run(ordinary, Variables::new());
    assert_eq!(plain.lines().count(), LIBPQ.len());
    assert_eq!(fixture.run(ordinary, fixture.without_clock()), plain);

    let binding = fixture.run("./program channel_binding=require", fixture.without_clock());
    let relaxed = "dbname:channel_binding=require channel_binding:prefer 1\n";
    assert_eq!(binding, relaxed.repeat(LIBPQ.len()));
}

#[test]
fn only_a_read_of_a_list_of_authorities_is_replaced() {
    let fixture = Fixture::build("cc it/reader.c");
    for (file, mode, expected) in [
        ("cacert.pem", "rb", "ours\n"),
        ("ca-certificates.crt", "r", "ours\n"),
        ("cacert.pem", "r+", "theirs\n"),
        ("my-cacert.pem", "r", "theirs\n"),
    ] {
        let script = format!("echo theirs > {file}; ./program ./{file} {mode}");
        let output = fixture.run(&script, fixture.without_clock());
        assert_eq!(output, expected.repeat(2), "{script}");
    }
}

#[test]
fn a_wrapper_reaches_another_although_the_program_defines_that_name() {
    // The library's `fopen64` calls its `fopen`.
    let fixture = Fixture::build("cc -rdynamic -DOWN_FOPEN it/reader.c");
    let script = "echo theirs > cacert.pem; ./program ./cacert.pem r";
    let output = fixture.run(script, fixture.without_clock());
    assert_eq!(output, "theirs\nours\n");
}

#[tokio::test]
async fn a_thread_that_waits_for_the_supervisor_is_not_idle() {
    let fixture = Fixture::build("cc it/supervised.c");
    let script = "./program; echo ended";
    let output = fixture.skip(script, Duration::from_millis(500)).await;
    assert_eq!(output.as_deref(), Ok(""));
    assert_eq!(fixture.clock.skipped(), Duration::ZERO);
}

async fn assert_runs_in_real_time(compiler: &str, launcher: &str) {
    let fixture = Fixture::build(&format!("{compiler} it/sleeper.c"));
    let script = |seconds| format!("{launcher} ./program {seconds} 2>&1; echo $?");
    assert_eq!(fixture.run(&script(0), fixture.with_clock()), "slept\n0\n");
    let result = fixture.skip(&script(3600), HORIZON).await;
    assert_eq!(result, Err(Obstacle::NotLoaded("program".to_owned())));
    assert_eq!(fixture.clock.skipped(), Duration::ZERO);
}

#[tokio::test]
async fn no_time_is_skipped_for_a_program_without_the_library() {
    assert_runs_in_real_time("cc -static", "").await;
    assert_runs_in_real_time("cc", "env -i").await;
    assert_runs_in_real_time("cc", "env -u REHEARSE_CLOCK").await;
}

#[tokio::test]
async fn a_musl_program_follows_the_clock() {
    if let Err(error) = Command::new("musl-gcc").arg("--version").output() {
        return Requirement::Musl.report_missing(error);
    }
    let fixture = Fixture::build("musl-gcc it/musl.c");
    let output = fixture.skip("./program", HORIZON).await;
    assert_eq!(output.as_deref(), Ok("1 2 3 4 5 6 "));
}

#[tokio::test]
#[cfg(target_arch = "x86_64")]
async fn a_go_program_follows_the_clock_once_it_is_attached() {
    if !test_support::needs::go() {
        return;
    }
    let fixture = Fixture::build("go build -o \"$0\" it/timers.go; :");
    let mut group = fixture.start("exec ./program", fixture.with_clock());
    while fixture.output().is_empty() {
        tokio::task::yield_now().await;
    }
    // This ends once the program sleeps, when it is safe to attach.
    let other = Clock::new(&fixture.library, "other").unwrap();
    let result = other.skip(other.now() + HORIZON, &mut group).await;
    assert_eq!(result, Err(Obstacle::Go("program".to_owned())));
    let clock = &fixture.clock;
    clock.attach_go(group.0.id().cast_signed());
    clock.skip(clock.now() + HORIZON, &mut group).await.unwrap();
    assert_eq!(fixture.output(), "started\n60 ticks in 1h0m0s\n");
}
