//! Defines the subscribers of a fan-out, in which one job is sent to several queues. Each
//! subscriber receives its own copy of the job and finishes that copy independently.
//!
//! The manifest must declare subscribers with `terminal.*.subscriber`. The harness cannot infer
//! them from traffic. A job in two queues could be a routing bug instead of a fan-out. Also, a
//! broken subscriber might cause no traffic at all.

use indexmap::IndexMap;
use rehearsal_core::ids::DependencyName;

use super::totals::Terminal;
use crate::error::problem::ManifestErrorKind;
use crate::reader::context::Context;
use crate::yaml::source::Span;

/// One of several recipients of a job, each with its own queue.
#[derive(Clone, Debug)]
pub struct Subscriber {
    /// The subscriber's name, which is the name of its first queue in the form `dependency/queue`.
    pub name: String,
    /// The queues that belong to this subscriber.
    pub queues: Vec<(DependencyName, String)>,
    /// Whether this subscriber must receive every job that another subscriber receives.
    pub every_job: bool,
}

/// Adds a subscriber to `all` and returns its index. If a subscriber with the same first queue
/// already exists, adds `queues` to that subscriber instead.
pub(crate) fn subscribe(
    cx: &mut Context<'_>,
    span: Span,
    all: &mut Vec<Subscriber>,
    (queues, every_job): (Vec<(DependencyName, String)>, bool),
) -> Option<usize> {
    let first = queues.first()?;
    let known = all
        .iter()
        .position(|subscriber| subscriber.queues[0] == *first);
    let mut others = all
        .iter()
        .filter(|subscriber| subscriber.queues[0] != *first);
    let shared = others.find_map(|other| other.queues.iter().find(|queue| queues.contains(queue)));
    if let Some((dependency, queue)) = shared {
        let key_path = format!("queue `{dependency}/{queue}`");
        return cx.fail(span, ManifestErrorKind::SharedBySubscribers { key_path });
    }
    let index = known.unwrap_or_else(|| {
        all.push(Subscriber {
            name: format!("{}/{}", first.0, first.1),
            queues: Vec::new(),
            every_job,
        });
        all.len() - 1
    });
    all[index].queues.extend(queues);
    all[index].every_job &= every_job;
    Some(index)
}

/// Reports an error if two subscribers use the same stage for their terminal states.
pub(crate) fn check_stage_not_shared(
    cx: &mut Context<'_>,
    span: Span,
    earlier: &IndexMap<String, Terminal>,
    terminal: Terminal,
) -> Option<Terminal> {
    let mut same = earlier
        .values()
        .filter(|other| other.stage == terminal.stage);
    if same.any(|other| other.subscriber != terminal.subscriber) {
        let key_path = format!("stage `{}`", terminal.stage);
        return cx.fail(span, ManifestErrorKind::SharedBySubscribers { key_path });
    }
    Some(terminal)
}
