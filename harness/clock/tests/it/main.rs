//! Checks the table of runtimes in `docs/concepts/time.md`. A runtime that is not installed is skipped.

mod libc;

use std::io::{ErrorKind, Read as _};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rehearsal_clock::{Clock, Library, Obstacle, Step, System, Variables};

struct Program(Child);

impl System for Program {
    fn processes(&mut self) -> Option<Vec<i32>> {
        let is_running = matches!(self.0.try_wait(), Ok(None));
        Some(Vec::from_iter(
            is_running.then(|| self.0.id().cast_signed()),
        ))
    }

    fn next_step(&mut self) -> Option<Step> {
        let is_running = matches!(self.0.try_wait(), Ok(None));
        is_running.then_some(Step::AtLeast(Duration::from_mins(1)))
    }
}

/// Runs `program` on a file with `source` for up to two hours, and returns its output. Returns
/// `None` if the program is not installed.
#[expect(clippy::print_stderr, clippy::unwrap_used, reason = "this is a test")]
async fn run(program: &str, file: &str, source: &str) -> Option<Result<String, Obstacle>> {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join(file), source).unwrap();
    let library = Library::install(directory.path().to_owned()).unwrap();
    let clock = Clock::new(&library, "one").unwrap();
    let mut variables = Variables::new();
    clock.attach(&mut variables);
    let words: Vec<&str> = program.split(' ').chain([file]).collect();
    let mut command = Command::new(words[0]);
    command.args(&words[1..]).envs(variables);
    let mut program = match command
        .current_dir(&directory)
        .stdout(Stdio::piped())
        .spawn()
    {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            eprintln!("SKIPPED: {} is not installed", words[0]);
            return None;
        }
        started => Program(started.unwrap()),
    };
    let skipped = clock
        .skip(clock.now() + Duration::from_hours(2), &mut program)
        .await;
    program.0.kill().unwrap();
    program.0.wait().unwrap();
    Some(skipped.map(|()| {
        let mut output = String::new();
        program
            .0
            .stdout
            .unwrap()
            .read_to_string(&mut output)
            .unwrap();
        output.trim().to_owned()
    }))
}

/// Runs a program as a container does: as PID 1, with its own `/proc`.
const CONTAINED: &str = "unshare --pid --fork --mount-proc --kill-child";

/// Returns the command that runs `program` as in a container, if this machine allows that.
#[expect(clippy::print_stderr, reason = "this is a test")]
fn contained(program: &str) -> Option<String> {
    let probe = format!("{CONTAINED} true && command -v {program}");
    let output = Command::new("sh").args(["-c", &probe]).output();
    if output.is_ok_and(|output| output.status.success()) {
        return Some(format!("{CONTAINED} {program}"));
    }
    eprintln!("SKIPPED: cannot run {program} in a PID namespace");
    None
}

/// Each program waits for an hour in several ways, and prints how many hours its wall clock shows.
macro_rules! runtimes {
    ($($name:ident: $program:literal, $file:literal, $source:literal;)*) => {
        $(#[tokio::test]
        async fn $name() {
            for command in std::iter::once($program.to_owned()).chain(contained($program)) {
                if let Some(output) = run(&command, $file, $source).await {
                    assert_eq!(output.as_deref(), Ok("1"), "{command}");
                }
            }
        })*
    };
}

runtimes! {
    python: "python3", "a.py", "
import asyncio, os, signal, threading, time
start = time.time()
time.sleep(900)
threading.Event().wait(900)
asyncio.run(asyncio.sleep(900))
signal.signal(signal.SIGALRM, lambda *_: (print(int((time.time() - start) / 3600), flush=True), os._exit(0)))
signal.alarm(900)
os.read(os.pipe()[0], 1)";
    ticker_after_work: "python3", "a.py", "
import time
start = time.time()
while time.process_time() < 0.3: pass
for tick in range(3000):
    if time.time() < start + 3600: time.sleep(0.006)
print(int((time.time() - start) / 3600))";
    bash: "bash", "a.sh", "
start=$(date +%s)
(sleep 1800 &) | cat
sleep 1800
echo $((($(date +%s) - start) / 3600))";
    node: "node", "a.js", "
// The package `signal-exit`, which `npx` uses, does this too.
for (const name in require('os').constants.signals) try { process.on(name, () => process.exit(1)) } catch {}
const start = Date.now();
setTimeout(() => console.log(Math.round((Date.now() - start) / 3.6e6)), 3.6e6);";
    ruby: "ruby", "a.rb", "
start = Time.now
sleep 1200
Thread.new { IO.select([IO.pipe[0]], nil, nil, 1200) }.join
Mutex.new.then { |it| it.synchronize { ConditionVariable.new.wait(it, 1200) } }
puts ((Time.now - start) / 3600).round";
    php: "php", "a.php", "<?php
$start = time();
sleep(1800);
usleep(1800000000);
echo round((time() - $start) / 3600);";
    java: "java", "A.java", "
class A {
    public static void main(String[] arguments) throws Exception {
        long start = System.currentTimeMillis();
        Thread.sleep(1_800_000);
        new java.util.concurrent.CountDownLatch(1).await(30, java.util.concurrent.TimeUnit.MINUTES);
        System.out.println(Math.round((System.currentTimeMillis() - start) / 3.6e6));
    }
}";
}
