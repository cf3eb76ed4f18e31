//! Subscribers: those of whom each gets a copy of a job and ends it for itself. They are what
//! `of` in `terminal` names. It cannot be left to be seen: a job in two queues may as well be
//! one line of work that went astray, and who never got a job shows on no wire.

use indexmap::IndexMap;
use rehearsal_core::ids::DependencyName;

use super::totals::Terminal;
use crate::error::problem::Defect;
use crate::reader::context::Context;
use crate::yaml::source::Span;

/// One of several to whom a job is given, each in a queue of its own.
#[derive(Clone, Debug)]
pub struct Subscriber {
    /// Its first queue, as `dependency/queue`.
    pub name: String,
    /// The queues whose copies are its own.
    pub queues: Vec<(DependencyName, String)>,
    /// Whether a job that another subscriber got is lost if it does not get it too.
    pub every_job: bool,
}

/// Enters what an end says of its subscriber, and gives the place of that one.
pub(crate) fn subscribe(
    cx: &mut Context<'_>,
    span: Span,
    all: &mut Vec<Subscriber>,
    (queues, every_job): (Vec<(DependencyName, String)>, bool),
) -> Option<usize> {
    let first = queues.first()?;
    let known = all.iter().position(|it| it.queues[0] == *first);
    let mut others = all.iter().filter(|it| it.queues[0] != *first);
    let shared = others.find_map(|it| it.queues.iter().find(|queue| queues.contains(queue)));
    if let Some((dependency, queue)) = shared {
        let what = format!("queue `{dependency}/{queue}`");
        cx.report(span, Defect::OfTwoSubscribers { what });
        return None;
    }
    let place = known.unwrap_or_else(|| {
        all.push(Subscriber {
            name: format!("{}/{}", first.0, first.1),
            queues: Vec::new(),
            every_job,
        });
        all.len() - 1
    });
    all[place].queues.extend(queues);
    all[place].every_job &= every_job;
    Some(place)
}

/// Refuses an end whose stage ends a job for another subscriber already.
pub(crate) fn keep_apart(
    cx: &mut Context<'_>,
    span: Span,
    earlier: &IndexMap<String, Terminal>,
    end: Terminal,
) -> Option<Terminal> {
    let mut same = earlier.values().filter(|it| it.stage == end.stage);
    if same.any(|it| it.subscriber != end.subscriber) {
        let what = format!("stage `{}`", end.stage);
        cx.report(span, Defect::OfTwoSubscribers { what });
        return None;
    }
    Some(end)
}
