//! Checks that the jobs of a fault-free run succeed.
//!
//! Every test is compared with that run. If its job fails, a test in which the job fails in the same
//! way would pass.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::LazyLock;
use std::time::Duration;

use regex::Regex;
use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::ids::RoleName;
use rehearsal_core::normalized::Signature;
use rehearsal_core::stack_trace::FRAME;
use rehearsal_core::url::match_path;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::http::ReplyBody;
use serde::{Deserialize, Serialize};

use crate::model::flow::Flow;

/// The lines to show from each end of a trace. Python prints the error last, and the others first.
const SHOWN_LINES: usize = 6;

/// Returns the processes that run and do more than answer requests.
pub fn workers(manifest: &Manifest) -> impl Iterator<Item = &RoleName> {
    let running = manifest
        .processes
        .iter()
        .filter(|(_, process)| process.instances > 0);
    let workers = running.filter(|(_, process)| !process.listens || !process.consumes.is_empty());
    workers.map(|(role, _)| role)
}

/// Returns whether the system has workers, and none of them has made a call for any message.
pub(crate) fn are_workers_idle(manifest: &Manifest, flows: &[Flow]) -> bool {
    let has_worked = |role: &RoleName| {
        flows
            .iter()
            .any(|flow| flow.calls_of(role.as_str()).next().is_some())
    };
    workers(manifest).next().is_some() && !workers(manifest).any(has_worked)
}

/// Returns the line that introduces the frames after `lines`. Ruby puts an empty line, the faulty code and a
/// row of carets in between.
fn line_before<'a>(lines: &'a [&'a str]) -> Option<&'a &'a str> {
    match lines {
        [.., error, "", _, carets] if carets.trim_start().starts_with('^') => Some(error),
        _ => lines.last(),
    }
}

/// An exception that a process has printed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StackTrace {
    process: RoleName,
    /// The frames, with one line before and after them.
    lines: Vec<String>,
}

impl StackTrace {
    pub fn find_all(process: &RoleName, output: &str) -> Vec<Self> {
        // A JSON logger puts the whole trace in one string.
        let output = output
            .replace("\\n", "\n")
            .replace("\\t", "\t")
            .replace("\\\"", "\"");
        let lines: Vec<&str> = output.lines().collect();
        let is_inside = |line: &str| line.starts_with([' ', '\t']) || FRAME.is_match(line);
        let mut traces = Vec::new();
        let mut end = 0;
        while let Some(start) = (end..lines.len()).find(|index| FRAME.is_match(lines[*index])) {
            end = start
                + lines[start..]
                    .iter()
                    .take_while(|line| is_inside(line))
                    .count();
            let shown = &lines[start..lines.len().min(end + 1)];
            let shown = line_before(&lines[..start]).into_iter().chain(shown);
            traces.push(Self {
                process: process.clone(),
                lines: shown.map(ToString::to_string).collect(),
            });
        }
        traces.retain(|trace| !trace.is_only_a_stack() && !trace.is_warning());
        traces
    }

    /// Returns whether Python has printed where a warning came from. An exception has a standard heading,
    /// or at least its type after the frames.
    fn is_only_a_stack(&self) -> bool {
        let word = self.headline().split([':', '"']).next().unwrap_or_default();
        let is_type = word.starts_with(char::is_alphabetic) && !word.contains(' ');
        self.is_python()
            && !is_type
            && !self
                .lines
                .iter()
                .any(|line| line.contains("Traceback (most recent call last)"))
    }

    /// Returns whether a warning has named its caller. Ruby prints that as one frame, without the class
    /// that it puts after the message of an exception. Node.js starts a warning with its PID.
    fn is_warning(&self) -> bool {
        static RUBY_CLASS: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"\([A-Z][\w:]*\)$").expect("the regex is valid"));
        let frames: BTreeSet<&String> = self
            .lines
            .iter()
            .filter(|line| FRAME.is_match(line))
            .collect();
        // A frame that is a line by itself belongs to a backtrace.
        let is_in_sentence = |line: &&String| {
            let line = line.trim();
            line.contains(".rb:") && !line.ends_with('\'') && !RUBY_CLASS.is_match(line)
        };
        frames.iter().all(is_in_sentence) || self.headline().starts_with("(node:")
    }

    fn is_python(&self) -> bool {
        self.lines.iter().any(|line| line.contains("File \""))
    }

    /// Returns whether one of `others` was raised at the same place. Its message may have other IDs.
    pub(crate) fn is_among(&self, others: &[Self]) -> bool {
        others
            .iter()
            .any(|other| other.process == self.process && other.frames().eq(self.frames()))
    }

    /// Returns the line with the error's type and message.
    pub(crate) fn headline(&self) -> &str {
        let line = if self.is_python() {
            self.lines.last()
        } else {
            self.lines.first()
        };
        line.map_or("", |line| line.trim())
    }

    pub(crate) fn process(&self) -> &RoleName {
        &self.process
    }

    pub(crate) fn mentions(&self, text: &str) -> bool {
        self.lines.iter().any(|line| line.contains(text))
    }

    fn frames(&self) -> impl Iterator<Item = &str> {
        self.lines
            .iter()
            .filter_map(|line| Some(FRAME.find(line)?.as_str()))
    }

    /// Describes the exception, and names the stub whose empty reply may have caused it.
    pub fn explain(&self, manifest: &Manifest, calls: &[AnsweredCall]) -> String {
        match self.last_empty_reply(manifest, calls) {
            Some(route) => format!(
                "{self}\nthe {route} has an empty reply; if the job reads it, give that route a `reply`"
            ),
            None => self.to_string(),
        }
    }

    /// Returns the route of the process's last request, if the stub answers it without any data.
    fn last_empty_reply(&self, manifest: &Manifest, calls: &[AnsweredCall]) -> Option<String> {
        let process_calls = calls
            .iter()
            .filter(|answered| answered.call.incarnation.role == self.process);
        let (service, method, path) = process_calls.rev().find_map(|answered| {
            let call = &answered.call.normalized;
            match &call.signature {
                Signature::Request { method, path } => Some((&call.dependency, method, path)),
                _ => None,
            }
        })?;
        let route = manifest
            .dependencies
            .get(service)?
            .routes()
            .iter()
            .find(|route| {
                ["*", method].contains(&route.method.as_str())
                    && match_path(&route.path, path).is_some()
            })?;
        let is_empty = !route.store
            && match &route.replies.first()?.body {
                ReplyBody::Empty => true,
                ReplyBody::Text(text) => text == "{}",
                ReplyBody::Message => false,
            };
        is_empty.then(|| format!("route `{} {}` of `{service}`", route.method, route.path))
    }
}

impl fmt::Display for StackTrace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` printed an exception:", self.process)?;
        let hidden = SHOWN_LINES..self.lines.len().saturating_sub(SHOWN_LINES);
        for (index, line) in self.lines.iter().enumerate() {
            if !hidden.contains(&index) {
                write!(f, "\n  {line}")?;
            } else if index == hidden.start {
                f.write_str("\n  ...")?;
            }
        }
        Ok(())
    }
}

/// The signs of a failed job in one fault-free run.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Symptoms {
    /// The exceptions that the workers have printed.
    pub exceptions: Vec<StackTrace>,
    /// A dead-letter queue that has a message.
    pub dead_letters: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overrun: Option<Overrun>,
    /// The longest time from a delivery with a lease to its acknowledgment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub longest_job: Option<Duration>,
    /// Whether a job has run for seconds under a lease whose length only the system knows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unknown_lease: bool,
}

/// A job that has run for longer than its lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overrun {
    /// The dependency of the queue.
    pub dependency: String,
    /// The time from the delivery to the end of its lease.
    pub lease: Duration,
    /// The time from the delivery to its acknowledgment.
    pub work: Duration,
}

impl Symptoms {
    /// Returns the last exception that the job causes: the `other` run has it too, and an `idle`
    /// system does not. In a chain of exceptions, the last one has the application's frames.
    pub(crate) fn exception_of_job(
        &self,
        other: &Self,
        idle: &[StackTrace],
    ) -> Option<&StackTrace> {
        self.exceptions
            .iter()
            .rfind(|trace| trace.is_among(&other.exceptions) && !trace.is_among(idle))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{flow, manifest};

    fn find(output: &str) -> Vec<StackTrace> {
        StackTrace::find_all(&"worker".into(), output)
    }

    #[test]
    fn finds_the_error_in_the_trace_of_each_runtime() {
        for output in [
            "Traceback (most recent call last):\n  File \"a.py\", line 3, in f\n    x[0]\nKeyError: boom\nnext",
            "TypeError: boom\n    at f (/a.js:3:9)\n    at async /b.js:1:1",
            "java.lang.Error: boom\n\tat a.B.f(B.java:3)\n\t... 3 more",
            "a.rb:3:in `f': boom (RuntimeError)\n\tfrom a.rb:5:in '<main>'",
            "main.boom()\n\t/src/main.go:3 +0x1d",
            "boom\n#0 /app/a.php(3): f()\n#1 {main}",
            r#"{"level":50,"stack":"Error: boom\n    at f (/a.js:3:9)"}"#,
        ] {
            let traces = find(output);
            assert!(
                matches!(&traces[..], [trace] if trace.to_string().contains("boom")),
                "{traces:?}"
            );
        }
    }

    #[test]
    fn ordinary_output_has_no_trace() {
        let output = "ERROR failed\n/a.py:3: DeprecationWarning: old\n  warn()\nstarted at 10:30\n   at 10:30:15\nmain.go:3: done";
        assert!(find(output).is_empty());
    }

    #[test]
    fn only_an_exception_of_both_runs_that_needs_a_message_is_the_jobs() {
        let run = |id| Symptoms {
            exceptions: find(&format!("Error: job {id}\n    at f (/a.js:3:9)")),
            ..Symptoms::default()
        };
        assert!(run(1).exception_of_job(&run(2), &[]).is_some());
        assert!(run(1).exception_of_job(&Symptoms::default(), &[]).is_none());
        assert!(
            run(1)
                .exception_of_job(&run(2), &run(3).exceptions)
                .is_none()
        );
    }

    #[test]
    fn the_calls_of_a_server_do_not_show_that_a_job_has_run() {
        let manifest = manifest("api: { command: api, listens: 80 }");
        let mut request = flow("insert into jobs");
        request.calls[0].process = "api".into();
        assert!(are_workers_idle(&manifest, std::slice::from_ref(&request)));
        assert!(!are_workers_idle(&manifest, &[request, flow("receive")]));
    }

    #[test]
    fn the_stack_of_a_warning_is_not_an_exception() {
        let find = |end: &str| {
            StackTrace::find_all(
                &"worker".into(),
                &format!("Stack:\n  File \"a.py\", line 1, in f\n    g()\n{end}"),
            )
        };
        assert!(find("2027-01-01 12:00 INFO done").is_empty());
        assert_eq!(find("KeyError: 1")[0].headline(), "KeyError: 1");
    }

    #[test]
    fn a_warning_that_names_its_caller_is_not_an_exception() {
        for output in [
            "`Redis#sadd` is deprecated.\n(called from: /app/a.rb:12:in `perform')\ndone",
            "a.rb:3:in `f': warning: this is old",
            "(node:7) DeprecationWarning: old\n    at f (/a.js:3:9)",
        ] {
            assert!(find(output).is_empty(), "{output}");
        }
        assert_eq!(find("a.rb:3:in `f': boom (Net::Timeout)").len(), 1);
        assert_eq!(find("KeyError: boom\n/app/a.rb:3:in `perform'").len(), 1);
    }

    #[test]
    fn highlighted_code_does_not_hide_a_ruby_error() {
        let output = "NameError: uninitialized constant Survey\n\n  Object.const_get(name)\n        ^^^^^^^^^^\n/app.rb:1:in `run'\n";
        let traces = StackTrace::find_all(&"worker".into(), output);
        assert_eq!(
            traces[0].headline(),
            "NameError: uninitialized constant Survey"
        );
    }
}
