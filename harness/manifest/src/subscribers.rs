//! Subscribers: those of whom each gets a copy of a job and ends it for itself. They are what
//! `of` in `terminal` names. It cannot be left to be seen: a job in two queues may as well be
//! one line of work that went astray, and who never got a job shows on no wire.

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, StageName};

use super::context::Context;
use super::problem::Defect;
use super::source::Span;
use super::{Manifest, Terminal};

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

impl Manifest {
    /// The place of the subscriber whose end this stage is said to be.
    pub fn subscriber_ending_at(&self, stage: &StageName) -> Option<usize> {
        let mut ends = self.terminal.values();
        ends.find(|end| end.stage == *stage)?.subscriber
    }

    /// The queue that a history calls so: by its name at the server, which may begin with the
    /// rehearsal's own prefix.
    pub fn queue_called(
        &self,
        of: Option<&DependencyName>,
        at_server: &str,
    ) -> Option<(&DependencyName, &String)> {
        let is_meant = |dependency: &DependencyName| of.is_none_or(|of| of == dependency);
        let mut dependencies = self.dependencies.iter().filter(|(name, _)| is_meant(name));
        let by_key =
            dependencies.find_map(|(name, it)| Some((name, it.config.queue_called(at_server)?)));
        let rest = at_server.strip_suffix(".fifo").unwrap_or(at_server);
        let ends_so = |name: &str| {
            let left = rest.strip_suffix(name.strip_suffix(".fifo").unwrap_or(name));
            left.is_some_and(|left| left.is_empty() || left.ends_with('-'))
        };
        by_key.or_else(|| {
            self.queues()
                .filter(|(dependency, name)| is_meant(dependency) && ends_so(name))
                .max_by_key(|(_, name)| name.len())
        })
    }
}
