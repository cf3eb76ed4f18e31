//! Reads `explore`: the accepted differences from the fault-free runs.

use std::collections::BTreeMap;
use std::time::Duration;

use rehearsal_core::state::is_file_address;

use super::command::{Command, CommandKeys, read_command};
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::{Table, duration};
use crate::reader::value::{child_path, list, mapping, read_each, text};
use crate::suggestion::nearest;
use crate::values::noun::Noun;
use crate::yaml::node::{Node, Value};

/// The `explore` section.
#[derive(Clone, Debug, Default)]
pub struct Explore {
    /// The terminal states in which the system sets a message aside.
    pub allowed: Vec<String>,
    /// The addresses of the stores in which each new record is a message that was set aside.
    pub set_aside: Vec<String>,
    /// The addresses of the state to ignore when a test is compared with the fault-free runs.
    pub ignore: Vec<String>,
    /// The addresses of files to compare although the system also writes them without any work.
    pub compare: Vec<String>,
    /// The kinds of message whose job is meant to fail without faults.
    pub may_fail: Vec<String>,
    /// The kinds of message that have no effect by themselves.
    pub may_do_nothing: Vec<String>,
    /// The application's job types. `None` leaves them to the registry of the worker's library.
    pub jobs: Option<JobList>,
    /// The time between two scheduled runs, by the name of a kind of message or of a sampled job.
    pub periodic: BTreeMap<String, Duration>,
}

/// The source of the names of all job types.
#[derive(Clone, Debug)]
pub enum JobList {
    Names(Vec<String>),
    /// A command that prints one name on each line.
    Command(Command),
}

keys! {
    ExploreKeys: "explore", "Accepted differences";

    /// The terminal states in which your system sets a message aside, as a dead-letter queue does. Such a
    /// state is correct if the fault has made the job impossible, or has left the outcome of a request
    /// unknown.
    ALLOWED("allowed") { shape: List(&Text), default: Described("none"), example: "[quarantined]" }
    /// The tables, keys and queues in which your system sets messages aside itself. Each new record
    /// counts as a dead letter. Write each as in `ignore`.
    SET_ASIDE("set_aside") { shape: List(&Text), default: Described("none"), example: "[quarantine]" }
    /// The addresses of state to exclude from the comparison: `table`, `table.column`,
    /// `table.column.member`, `redis/KEY`, `redis/KEY.field`, `dependency/queue`, `service`,
    /// `service/path`, or a file as `./path`, `~/path`, `/tmp/path` or `scratch/path`. Replace `redis` and `service` with the name of the
    /// dependency. An address covers everything inside it, and `*` matches any text.
    IGNORE("ignore") {
        shape: List(&Text),
        default: Described("none"),
        example: "[attempts, jobs.tries]",
    }
    /// The files to compare although your system also writes them at startup or while it is idle. Such
    /// a file otherwise counts as a log or a cache. Write each as in `ignore`.
    COMPARE("compare") { shape: List(&Text), default: Described("none"), example: "[./data/ledger.csv]" }
    /// The kinds of message whose job prints an exception, outlasts its lease or ends in a dead-letter
    /// queue even without faults. For any other kind, `rehearse explore` then stops. If the manifest has no
    /// `messages.kinds`, the only kind is `plain`.
    MAY_FAIL("may_fail") { shape: List(&Text), default: Described("none"), example: "[plain]" }
    /// The kinds of message that change nothing by themselves, such as a sweeper. For any other kind,
    /// `rehearse explore` then stops.
    MAY_DO_NOTHING("may_do_nothing") { shape: List(&Text), default: Described("none"), example: "[sweep]" }
    /// The names of all job types, or a command that prints one on each line. The results list those
    /// that never ran. See `command`.
    JOBS("jobs") {
        shape: AnyOf(&[List(&Text), Table(CommandKeys::ALL)]),
        default: Described("the registry of a Celery or Dramatiq worker"),
        example: "[ship, refund]",
    }
    /// The kinds of message and the sampled jobs that a schedule submits again with the same arguments,
    /// each with its period. If a test damages one, its next run gets a chance to repair that.
    PERIODIC("periodic") {
        shape: Map(&Text),
        default: Described("the `beat_schedule` of a Celery worker"),
        example: "{ purge: 24h }",
    }
}

pub(crate) fn read_explore<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Explore> {
    let table = Table::read(cx, node, ExploreKeys::ALL, "`explore`")?;
    let allowed = read_texts(cx, &table, ExploreKeys::ALLOWED, |cx, node, terminal| {
        if cx.names.terminals.contains_key(terminal) {
            return Some(());
        }
        let known: Vec<&str> = cx.names.terminals.keys().copied().collect();
        let kind = ManifestErrorKind::UnknownName {
            noun: Noun::Terminal,
            name: terminal.to_owned(),
            nearest: nearest(terminal, known.iter().copied()),
            known: known.iter().map(|&name| name.to_owned()).collect(),
        };
        cx.fail(node.span, kind)
    });
    // Table names cannot be checked until the database exists, so `rehearse explore` checks them
    // later.
    let ignore = read_texts(cx, &table, ExploreKeys::IGNORE, |_, _, _| Some(()));
    let set_aside = read_texts(cx, &table, ExploreKeys::SET_ASIDE, |_, _, _| Some(()));
    let compare = read_texts(cx, &table, ExploreKeys::COMPARE, |cx, node, address| {
        if is_file_address(address) {
            return Some(());
        }
        let written = address.to_owned();
        cx.fail(node.span, ManifestErrorKind::FileAddress { written })
    });
    // A misspelled kind excuses nothing, and `rehearse explore` then prints the right line.
    let may_fail = read_texts(cx, &table, ExploreKeys::MAY_FAIL, |_, _, _| Some(()));
    let may_do_nothing = read_texts(cx, &table, ExploreKeys::MAY_DO_NOTHING, |_, _, _| Some(()));
    let jobs = table.if_set(cx, ExploreKeys::JOBS, |cx, node, path| {
        if !matches!(node.value, Value::Table(_)) {
            return read_texts(cx, &table, ExploreKeys::JOBS, |_, _, _| Some(()))
                .map(JobList::Names);
        }
        let command = Table::read(cx, node, CommandKeys::ALL, path.to_owned())?;
        command.reject(cx, &[CommandKeys::INPUTS], "a command under `prepare`");
        read_command(cx, &command, &Placeholders::for_setup(&cx.names)).map(JobList::Command)
    });
    let periodic = table.if_set(cx, ExploreKeys::PERIODIC, |cx, node, path| {
        read_each(mapping(cx, node, path)?, |(name, _, period)| {
            Some((
                name.to_owned(),
                duration(cx, period, child_path(path, name))?,
            ))
        })
    });
    Some(Explore {
        periodic: periodic?.unwrap_or_default(),
        jobs: jobs?,
        allowed: allowed?,
        set_aside: set_aside?,
        ignore: ignore?,
        compare: compare?,
        may_fail: may_fail?,
        may_do_nothing: may_do_nothing?,
    })
}

pub(crate) fn read_texts<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &'static str,
    check: impl Fn(&mut Context<'n>, &'n Node, &str) -> Option<()>,
) -> Option<Vec<String>> {
    let Some(node) = table.get(key) else {
        return Some(Vec::new());
    };
    let key_path = table.key_path(key);
    read_each(list(cx, node, &key_path)?, |item| {
        let written = text(cx, item, &key_path)?;
        check(cx, item, written)?;
        Some(written.to_owned())
    })
}
