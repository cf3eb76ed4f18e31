use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use rehearsal_preload::stacks::Recorder;

use super::*;

const HOUR: Duration = Duration::from_hours(1);

struct Program(Child);

impl System for Program {
    fn processes(&mut self) -> Option<Vec<i32>> {
        let is_running = self.0.try_wait().unwrap().is_none();
        Some(Vec::from_iter(
            is_running.then(|| self.0.id().cast_signed()),
        ))
    }

    fn next_step(&mut self) -> Option<Step> {
        Some(Step::EXACT)
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn start(script: &str) -> (Arc<Clock>, Program, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let library = Library::install(directory.path().to_owned()).unwrap();
    let clock = Clock::new(&library, "one").unwrap();
    let mut variables = Variables::new();
    clock.attach(&mut variables);
    let mut command = Command::new("bash");
    command.args(["-c", script]).envs(variables);
    let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    (Arc::new(clock), Program(child.unwrap()), directory)
}

/// Runs `script` for three hours, and returns its output.
async fn run(script: &str) -> Result<Vec<String>, Obstacle> {
    let (clock, mut program, _directory) = start(script);
    clock.skip(clock.now() + 3 * HOUR, &mut program).await?;
    let lines = BufReader::new(program.0.stdout.take().unwrap()).lines();
    Ok(lines.map(Result::unwrap).collect())
}

#[tokio::test]
async fn timers_of_several_processes_fire_in_order() {
    let script = "for n in 3 1 2; do (sleep ${n}000; echo $((SECONDS / 1000))) & done; wait";
    assert_eq!(run(script).await.unwrap(), ["1", "2", "3"]);
}

#[tokio::test]
async fn wall_clock_and_timeouts_of_reads_follow() {
    let script = "a=$(date +%s); read -t 7200; echo $((($(date +%s) - a) / 3600))";
    assert_eq!(run(script).await.unwrap(), ["2"]);
}

#[tokio::test]
async fn child_without_the_library_is_an_obstacle() {
    let found = run("env -i cat; echo").await;
    assert_eq!(found, Err(Obstacle::NotLoaded("cat".to_owned())));
}

#[tokio::test]
async fn does_not_skip_while_a_process_computes_or_the_clock_is_held() {
    for (script, is_held) in [("while :; do :; done", false), ("read -t 60", true)] {
        let (clock, mut program, _directory) = start(script);
        let _hold = is_held.then(|| clock.hold());
        let end = clock.now() + Duration::from_millis(200);
        clock.skip(end, &mut program).await.unwrap();
        assert_eq!(clock.skipped(), Duration::ZERO, "{script}");
    }
}

/// Returns the files under `path` that a user can change who is neither their owner nor root.
fn open_to_others(path: &Path) -> Vec<PathBuf> {
    let mode = path.metadata().unwrap().mode();
    let mut found = Vec::from_iter((mode & 0o022 != 0).then(|| path.to_owned()));
    if path.is_dir() && mode & 0o011 != 0 {
        for entry in fs::read_dir(path).unwrap() {
            found.extend(open_to_others(&entry.unwrap().path()));
        }
    }
    found
}

#[test]
fn other_users_can_change_no_file_of_the_library() {
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o711)).unwrap();
    let library = Library::install(directory.path().to_owned()).unwrap();
    let clock = Clock::new(&library, "one").unwrap();
    clock.attach_database("shop", None).unwrap();
    let recorder = Recorder::create(&library, "stacks").unwrap();
    recorder
        .attach("worker", &[], &mut Variables::new())
        .unwrap();
    assert_eq!(open_to_others(directory.path()), Vec::<PathBuf>::new());
}

/// Allows one step, and then finds work.
struct OneStep(Program, Option<Duration>);

impl System for OneStep {
    fn processes(&mut self) -> Option<Vec<i32>> {
        self.0.processes()
    }

    fn next_step(&mut self) -> Option<Step> {
        self.1.take().map(Step::AtLeast)
    }
}

#[tokio::test]
async fn a_long_step_needs_a_second_look() {
    for (length, is_taken) in [(LONG_STEP / 2, true), (2 * LONG_STEP, false)] {
        let (clock, program, _directory) = start("read -t 7200");
        let mut system = OneStep(program, Some(Duration::ZERO));
        clock.skip(clock.now() + length, &mut system).await.unwrap();
        assert_eq!(!clock.skipped().is_zero(), is_taken, "{length:?}");
    }
}

#[test]
fn only_short_waits_can_be_late() {
    let millis = Duration::from_millis;
    let step = |waits: &[(u64, u64)], min_step| {
        let waits = waits.iter().map(|wait| (millis(wait.0), millis(wait.1)));
        step_length(waits, millis(min_step))
    };
    assert_eq!(step(&[(30, 100), (900, 30_000)], 0), millis(30));
    assert_eq!(step(&[(30, 100), (1900, 30_000)], 500), millis(500));
    assert_eq!(
        step(&[(30, 100), (900, 30_000)], 4000),
        millis(900).saturating_sub(HEAD_START)
    );
    assert_eq!(step(&[(20_000, 30_000)], 4000), millis(20_000));
}

#[test]
fn a_late_poll_ends_before_the_timeout_of_its_client() {
    let step = |timeout| {
        let waits = [(100, 100), (timeout, 5000)];
        let waits = waits
            .map(|(left, length)| (Duration::from_millis(left), Duration::from_millis(length)));
        step_length(waits.into_iter(), Duration::from_secs(15)).as_millis()
    };
    assert_eq!([step(5000), step(500)], [4500, 500]);
}

#[test]
fn a_leap_is_skipped_but_not_stepped() {
    let directory = tempfile::tempdir().unwrap();
    let library = Library::install(directory.path().to_owned()).unwrap();
    let clock = Clock::new(&library, "clock").unwrap();
    clock.advance(Duration::from_mins(1), false);
    clock.advance(Duration::from_hours(1), true);
    assert_eq!(clock.stepped(), Duration::from_mins(1));
    assert_eq!(clock.skipped(), Duration::from_mins(61));
}
