//! Finds the line of the application that makes each call.
//!
//! One more fault-free run records the stack of every call. A missing line is better than a wrong
//! one, so every rule here gives up when it is in doubt.

mod files;
mod native;
mod packages;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use rehearsal_core::call::ReplyKind;
use rehearsal_core::ids::RoleName;
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_engine::rehearsal::{Frame, Stack};

pub(crate) use self::files::Files;
use self::files::Owner;
pub(crate) use self::native::Programs;
use rehearsal_verdict::model::flow::{Flow, MissingLine, Source, SourcedCall};

/// One call of the run that records stacks.
#[derive(Clone)]
pub(crate) struct TracedCall {
    pub(crate) process: RoleName,
    pub(crate) call: NormalizedCall,
    pub(crate) reply: ReplyKind,
    /// The stack of each write that may have sent the call.
    pub(crate) stacks: Vec<Stack>,
    /// Whether the call came after the submission.
    pub(crate) is_work: bool,
    pub(crate) receives: bool,
    pub(crate) settles: bool,
}

/// A call with the frames that matter.
struct Attributed<'a> {
    traced: &'a TracedCall,
    stack: &'a Stack,
    /// The positions of the application's frames in the stack, from the innermost on.
    own: Vec<usize>,
}

impl Attributed<'_> {
    fn frame(&self, depth: usize) -> Option<&Frame> {
        self.own.get(depth).map(|at| &self.stack.frames[*at])
    }

    fn chain(&self, depth: usize) -> Vec<&Frame> {
        (depth..).map_while(|level| self.frame(level)).collect()
    }
}

/// Returns the calls that belong to the work of `flow`, each with its source if that is certain. `calls` is `None`
/// if the run that records stacks has failed.
pub(crate) fn find(flow: &Flow, calls: Option<&[TracedCall]>, files: &Files) -> Vec<SourcedCall> {
    let Some(calls) = calls else {
        let unknown = flow.calls.iter().map(|call| SourcedCall {
            process: call.process.clone(),
            call: Arc::new(call.call.clone()),
            reply: call.reply,
            source: None,
            missing_line: Some(MissingLine::RunFailed),
        });
        return unknown.collect();
    };
    let mut sources = Vec::new();
    for process in calls
        .iter()
        .map(|call| &call.process)
        .collect::<BTreeSet<_>>()
    {
        let own: Vec<&TracedCall> = calls
            .iter()
            .filter(|call| call.process == *process)
            .collect();
        let found = attribute(&own, flow, files);
        let of_process = missing_in_process(&own, files);
        let work = own.into_iter().zip(found).filter(|(call, _)| call.is_work);
        sources.extend(work.map(|(traced, source)| SourcedCall {
            process: traced.process.clone(),
            call: Arc::new(traced.call.clone()),
            reply: traced.reply,
            missing_line: of_process.or(match (&source, traced.stacks.len()) {
                (Some(_), _) => None,
                (None, 1) => Some(MissingLine::OtherTask),
                (None, _) => Some(MissingLine::Ambiguous),
            }),
            source,
        }));
    }
    sources
}

/// Returns the reason if none of the `calls` of one process can have a line.
fn missing_in_process(calls: &[&TracedCall], files: &Files) -> Option<MissingLine> {
    let stacks = calls.iter().flat_map(|call| &call.stacks);
    let frames = stacks.flat_map(|stack| stack.frames.iter().chain(stack.origin.iter().flatten()));
    let mut frames = frames.peekable();
    if frames.peek().is_none() {
        return Some(MissingLine::NoStacks);
    }
    let has_own = frames.any(|frame| matches!(files.owner(&frame.file), Owner::Application(_)));
    (!has_own).then_some(MissingLine::OnlyLibraries)
}

/// Returns the source of each of the `calls` of one process.
///
/// A call normally gets one of the application's frames in its own stack. If it has none, it gets
/// one from the stack's *origin*, which is the code that started its task. A call that belongs to a
/// library's loop gets the name of that library instead.
fn attribute(calls: &[&TracedCall], flow: &Flow, files: &Files) -> Vec<Option<Source>> {
    let is_own = |frame: &Frame| matches!(files.owner(&frame.file), Owner::Application(_));
    let own_frames = |stack: &Stack| -> Vec<Frame> {
        stack
            .frames
            .iter()
            .chain(stack.origin.iter().flatten())
            .filter(|frame| is_own(frame))
            .cloned()
            .collect()
    };
    // A call has one stack from each run. If the application's frames differ, no line is certain.
    let attributed: Vec<Option<Attributed<'_>>> = calls
        .iter()
        .map(|traced| {
            let (stack, others) = traced.stacks.split_first()?;
            let own = (0..stack.frames.len())
                .filter(|at| is_own(&stack.frames[*at]))
                .collect();
            others
                .iter()
                .all(|other| own_frames(other) == own_frames(stack))
                .then_some(Attributed { traced, stack, own })
        })
        .collect();
    let all: Vec<&Attributed<'_>> = attributed.iter().flatten().collect();
    let origin = |call: &Attributed<'_>| {
        call.stack
            .origin
            .iter()
            .flatten()
            .find(|frame| is_own(frame))
            .cloned()
    };
    // A task that already ran before the submission is a library's loop, whoever has started it.
    // So is one that both takes and finishes a job.
    let is_loop = |call: &Attributed<'_>| {
        let finishes = |other: &&Attributed<'_>| {
            other.traced.settles && !other.traced.receives && origin(other) == origin(call)
        };
        !call.traced.is_work || call.traced.receives && all.iter().any(finishes)
    };
    // The lines that only start a library's loop. They do not explain the calls of that loop.
    let lasting: HashSet<Frame> = all
        .iter()
        .filter(|call| call.own.is_empty() && is_loop(call))
        .filter_map(|call| origin(call))
        .collect();
    let mut callbacks = HashSet::new();
    let source = |call: &Option<Attributed<'_>>| {
        let call = call.as_ref()?;
        // An origin explains only the first call of a callback. Later ones may be the library's
        // own.
        let is_first = call.stack.callback == 0 || callbacks.insert(call.stack.callback);
        let frame = match (call.own.is_empty(), origin(call)) {
            (false, _) if is_run_loop(call, &all, files) => {
                let is_complete = true;
                return library(call, flow, files, is_complete);
            }
            (false, _) => distinguishing_frame(call, &all).cloned(),
            (true, Some(frame)) if !lasting.contains(&frame) => is_first.then_some(frame),
            (true, origin) => {
                let is_complete = origin.is_some() || call.stack.origin.is_none();
                return library(call, flow, files, is_complete);
            }
        };
        frame
            .filter(|frame| frame.line > 0)
            .and_then(|frame| files.line(&frame))
    };
    let mut sources: Vec<_> = attributed.iter().map(source).collect();
    inherit_in_flushes(calls, &mut sources);
    sources
}

/// Hibernate sends its writes at the commit, after the application's method has returned. Each gets the
/// line of the previous call to its database.
fn inherit_in_flushes(calls: &[&TracedCall], sources: &mut [Option<Source>]) {
    let is_commit =
        |frame: &Frame| frame.file.starts_with("org/hibernate/") && frame.function == "commit";
    let mut previous = BTreeMap::new();
    for (traced, source) in calls.iter().zip(sources) {
        let line = previous.entry(&traced.call.dependency).or_insert(None);
        if source.is_none()
            && traced
                .stacks
                .iter()
                .flat_map(|stack| &stack.frames)
                .any(is_commit)
        {
            source.clone_from(line);
        }
        line.clone_from(source);
    }
}

/// Returns whether the innermost line of the application only starts a library's loop, such as
/// `worker.run()`. Every call of the library is then under that line.
fn is_run_loop(call: &Attributed<'_>, all: &[&Attributed<'_>], files: &Files) -> bool {
    let chain = call.chain(0);
    let direct = || {
        all.iter()
            .filter(|other| other.chain(0) == chain)
            .map(|other| other.traced)
    };
    // One line of an application does not both take a job and, in another call, finish it.
    let receives_and_settles = direct().any(|traced| traced.receives && !traced.settles)
        && direct().any(|traced| traced.settles && !traced.receives);
    // The same line is further out, with frames of a library between it and the application's handler.
    let calls_back = |other: &&&Attributed<'_>| {
        (1..other.own.len()).any(|depth| {
            let between = &other.stack.frames[other.own[depth - 1] + 1..other.own[depth]];
            other.chain(depth) == chain
                && between
                    .iter()
                    .any(|frame| matches!(files.owner(&frame.file), Owner::Package(_)))
        })
    };
    let inner = all.iter().filter(calls_back).count();
    let different = direct()
        .map(|traced| &traced.call)
        .collect::<HashSet<_>>()
        .len();
    // The weaker signs count only if most calls of the process are under this line.
    let is_under_most = (inner + direct().count()) * 2 > all.len();
    let polls_and_works = different > 1
        && direct().any(|traced| !traced.is_work)
        && direct().any(|traced| traced.receives);
    receives_and_settles || (is_under_most && (inner > 0 || polls_and_works))
}

/// Returns the innermost frame, unless it is a helper through which different lines make different
/// calls.
fn distinguishing_frame<'a>(
    call: &'a Attributed<'_>,
    all: &[&Attributed<'_>],
) -> Option<&'a Frame> {
    let is_shared = |depth: &usize| {
        all.iter().any(|other| {
            other.traced.call != call.traced.call
                && (0..=*depth).all(|level| other.frame(level) == call.frame(level))
                && other
                    .frame(depth + 1)
                    .zip(call.frame(depth + 1))
                    .is_some_and(|(one, two)| one != two)
        })
    };
    call.frame((0..call.own.len()).find(|depth| !is_shared(depth))?)
}

/// Names the library that has made a call by itself. `is_complete` says that no frame of the
/// application can be missing from the stack. Otherwise only a worker library is certain.
fn library(call: &Attributed<'_>, flow: &Flow, files: &Files, is_complete: bool) -> Option<Source> {
    let inner = &call.stack.frames[..call.own.first().copied().unwrap_or(call.stack.frames.len())];
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for frame in inner.iter().chain(call.stack.origin.iter().flatten()) {
        if let Owner::Package(name) = files.owner(&frame.file) {
            *counts.entry(name).or_default() += 1;
        }
    }
    let simple = |name: &str| name.to_lowercase().replace(['_', '-', ' '], "");
    let mut used = flow.libraries.iter().map(|library| &library.name);
    let named = used
        .find(|name| counts.keys().any(|package| simple(package) == simple(name)))
        .cloned();
    let most = counts
        .into_iter()
        .max_by_key(|(_, count)| *count)
        .map(|(name, _)| name);
    named.or(most.filter(|_| is_complete)).map(Source::Library)
}

#[cfg(test)]
mod tests {
    use rehearsal_core::normalized::Signature;
    use rehearsal_verdict::model::flow::{CallKind, FlowCall};

    use super::*;

    /// Returns the flow of a worker that makes these calls, which are separated by commas.
    fn flow(names: &str) -> Flow {
        let calls = names.split(", ").map(|name| FlowCall {
            names_message: false,
            process: "worker".into(),
            call: NormalizedCall::new("database".into(), Signature::Statements(name.to_owned())),
            reply: ReplyKind::Data,
            kind: CallKind::Write,
            is_awaited: true,
            source: None,
            missing_line: None,
            job: None,
            partition: None,
        });
        Flow {
            calls: calls.collect(),
            ..Flow::default()
        }
    }

    /// Each row is a call and its stack. `a:3` is a line of the application, a word is a package, and
    /// the frames after `|` are the origin. A call with `?` comes before the submission.
    fn traced(rows: &[(&str, &str)]) -> Flow {
        let frames = |text: &str| -> Vec<Frame> {
            let frame = |word: &str| Frame {
                file: word
                    .split_once(':')
                    .map_or(format!("/x/site-packages/{word}/m.py"), |parts| {
                        format!("/app/{}", parts.0)
                    }),
                line: word
                    .split_once(':')
                    .map_or(1, |parts| parts.1.parse().unwrap()),
                function: "f".to_owned(),
            };
            text.split_whitespace().map(frame).collect()
        };
        let work: Vec<&str> = rows
            .iter()
            .map(|row| row.0)
            .filter(|name| !name.ends_with('?'))
            .collect();
        let calls = rows.iter().map(|(name, stack)| {
            let (own, origin) = stack
                .split_once('|')
                .map_or((*stack, None), |parts| (parts.0, Some(parts.1)));
            let call = flow(name.trim_end_matches('?')).calls.remove(0);
            TracedCall {
                stacks: vec![Stack {
                    frames: frames(own),
                    origin: origin.map(frames),
                    ..Stack::default()
                }],
                is_work: !name.ends_with('?'),
                receives: name.starts_with("receive"),
                settles: name.starts_with("delete"),
                process: call.process,
                call: call.call,
                reply: call.reply,
            }
        });
        let mut flow = flow(&work.join(", "));
        flow.attach_sources(&find(
            &flow,
            Some(&calls.collect::<Vec<_>>()),
            &Files::at("/app"),
        ));
        flow
    }

    fn sources(rows: &[(&str, &str)]) -> Vec<String> {
        traced(rows)
            .calls
            .iter()
            .map(|call| call.source.as_ref().map_or("-".to_owned(), Source::label))
            .collect()
    }

    #[test]
    fn the_line_that_starts_a_library_s_loop_is_not_blamed_for_its_calls() {
        let rows = [
            ("receive", "redis jobs jobs a:30"),
            ("insert", "psycopg a:7 jobs a:30"),
            ("delete", "redis jobs jobs a:30"),
        ];
        assert_eq!(sources(&rows), ["inside jobs", "a:7", "inside jobs"]);
    }

    #[test]
    fn a_call_without_a_line_has_a_reason() {
        let reason = |rows| traced(rows).calls[0].missing_line;
        assert_eq!(reason(&[("insert", "pg a:7")]), None);
        assert_eq!(reason(&[("insert", "")]), Some(MissingLine::NoStacks));
        assert_eq!(
            reason(&[("insert", "pg jobs")]),
            Some(MissingLine::OnlyLibraries)
        );
        assert_eq!(
            reason(&[("post", "http |"), ("insert", "pg a:7")]),
            Some(MissingLine::OtherTask)
        );
        let failed = find(&flow("insert"), None, &Files::at("/app"));
        assert_eq!(failed[0].missing_line, Some(MissingLine::RunFailed));
    }

    #[test]
    fn a_loop_of_the_application_keeps_its_own_lines() {
        let rows = [
            ("receive", "redis a:20 a:30"),
            ("insert", "psycopg a:7 a:21 a:30"),
            ("delete", "redis a:22 a:30"),
        ];
        assert_eq!(sources(&rows), ["a:20", "a:7", "a:22"]);
    }

    #[test]
    fn a_shared_helper_gives_way_to_its_caller() {
        assert_eq!(
            sources(&[("insert", "pg db:2 a:7"), ("update", "pg db:2 a:8")]),
            ["a:7", "a:8"]
        );
    }

    #[test]
    fn equal_calls_from_different_lines_are_matched_in_order() {
        assert_eq!(
            sources(&[("insert", "pg a:7"), ("insert", "pg a:9")]),
            ["a:7", "a:9"]
        );
    }

    #[test]
    fn an_origin_counts_only_while_it_waits_for_the_call() {
        let rows = [
            ("receive?", "jobs | a:30"),
            ("receive", "jobs | a:30"),
            ("insert", "pg | a:7"),
            ("update", "pg | a:0"),
            ("delete", "pg |"),
        ];
        assert_eq!(sources(&rows), ["inside jobs", "a:7", "-", "-"]);
    }
}
