//! Runs a command on a schedule.
//!
//! The schedule is a shell loop, so the rest of the harness sees an ordinary process. Its pauses
//! follow the rehearsal's clock, and a kill ends the current run together with the loop.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// Like cron, this goes on after a run has failed. The codes 126 and 127 mean that the shell cannot
/// execute the program, which must show as a process that cannot start.
const LOOP: &str = r#"command -v "$1" > /dev/null || exec "$@"
while sleep "$0"; do "$@"; case $? in 126 | 127) exit 127 ;; esac; done"#;

/// Replaces a command with one that runs it again and again, with `pause` before each run.
pub(super) fn repeat(program: &mut PathBuf, arguments: &mut Vec<OsString>, pause: Duration) {
    let original = std::mem::replace(program, "sh".into());
    let seconds = pause.as_secs_f64().to_string();
    arguments.splice(
        0..0,
        ["-c".into(), LOOP.into(), seconds.into(), original.into()],
    );
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::process::{Command, Stdio};

    use super::*;

    fn scheduled(words: &[&str], pause: Duration) -> Command {
        let mut program = PathBuf::from(words[0]);
        let mut arguments = words[1..].iter().map(OsString::from).collect();
        repeat(&mut program, &mut arguments, pause);
        let mut command = Command::new(program);
        command.args(arguments);
        command
    }

    #[test]
    fn a_failed_run_does_not_end_the_schedule() {
        let mut command = scheduled(
            &["sh", "-c", "echo 'a  b'; exit 1"],
            Duration::from_millis(1),
        );
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let lines: Vec<String> = lines.take(2).map(Result::unwrap).collect();
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(lines, ["a  b", "a  b"]);
    }

    #[test]
    fn a_missing_program_fails_before_the_first_pause() {
        let output = scheduled(&["./missing"], Duration::from_hours(1)).output();
        assert_eq!(output.unwrap().status.code(), Some(127));
    }
}
