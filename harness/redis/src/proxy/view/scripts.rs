//! What a script did to queues. The difference between two readings is written as the
//! transaction of plain commands that makes it, and followed like any other.

use std::cell::LazyCell;
use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::sync::Arc;

use bytes::Bytes;
use rehearsal_core::ids::{Author, CallId, ConnectionId};
use rehearsal_manifest::protocol::redis::KeyPattern;
use rehearsal_manifest::protocol::redis::{KeyKind, RedisQueue};
use tokio::sync::{MutexGuard, OwnedMutexGuard};

use super::super::call::{RedisReply, RedisRequest};
use super::super::command::Command;
use super::super::script::{Member, Readings};
use super::super::value::RespValue;
use super::copies::Mark;
use super::texts::{Texts, stands_in};
use super::{QueueEffect, View};

/// Commands with their answers.
type Steps = Vec<(Command, RespValue)>;

impl View {
    /// The patterns of the keys that are read around a script.
    pub(in super::super) fn globs(&self) -> Vec<String> {
        let mut globs = Vec::new();
        for queue in self.queues.values() {
            match &queue.kind {
                KeyKind::Stream { .. } => continue,
                KeyKind::Sorted { claim, .. } => globs.extend(claim.iter().map(KeyPattern::glob)),
                KeyKind::List { .. } => {}
            }
            globs.push(KeyPattern::escaped(queue.key()));
            globs.extend(queue.processing.iter().map(KeyPattern::glob));
        }
        globs
    }

    /// Resolves once no script is under way.
    pub(in super::super) async fn turn(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.scripts).lock_owned().await
    }

    /// What a script pushes is known only with its answer, and the answer to a pop of it may come
    /// first. Without queues there is nothing to wait for.
    pub(in super::super) async fn turn_of_answer(&self) -> Option<MutexGuard<'_, ()>> {
        if self.queues.is_empty() {
            return None;
        }
        Some(self.scripts.lock().await)
    }

    /// A script was answered. One that fails keeps what it did until then.
    pub(in super::super) fn scripted(
        &self,
        author: &Author,
        at: (CallId, ConnectionId),
        (script, answer): (&Command, &RespValue),
        readings: Option<&Readings>,
    ) -> Vec<QueueEffect> {
        let unseen = |queue: &String| QueueEffect::Unseen {
            queue: queue.clone(),
            command: script.name.clone(),
        };
        let Some(steps) = readings.and_then(|readings| self.steps(author, readings, answer)) else {
            return self.queues.keys().map(unseen).collect();
        };
        let (commands, answers) = steps.into_iter().unzip();
        let request = RedisRequest {
            commands,
            transaction: true,
        };
        self.sending(author, at.0, &request);
        self.note_bodies(at.0, script);
        let reply = RedisReply {
            answers,
            ..RedisReply::default()
        };
        let mut effects = self.answered(author, at, &request, &reply);
        let streams = self.queues.iter().filter(|(_, queue)| {
            matches!(queue.kind, KeyKind::Stream { .. }) && script.reaches(queue.key())
        });
        effects.extend(streams.map(|(name, _)| unseen(name)));
        effects
    }

    /// An element may be only a reference to a body that is kept elsewhere: the argument of the
    /// script that mentions it.
    fn note_bodies(&self, call: CallId, script: &Command) {
        let values = LazyCell::new(|| Texts::of(script.values()));
        let copies = &mut self.state().copies;
        for number in copies.with(&Mark::PushedBy(call)).clone() {
            let copy = &copies[number];
            if copy.pushing == Some((call, None)) {
                let bodies = values
                    .all(&copy.text)
                    .filter(|(_, value)| stands_in(&copy.text, value));
                let fields = bodies
                    .map(|(_, body)| (Bytes::from_static(b"body"), body.clone()))
                    .collect();
                copies.change(number, |copy| copy.fields = fields);
            }
        }
    }

    /// Whether what stands in a processing key is in this author's hand.
    fn is_of(&self, author: &Author, member: &Member) -> bool {
        let state = self.state();
        let number = state.processing(&member.key, &member.name);
        number.is_some_and(|number| state.copies[number].owner.as_ref() == Some(author))
    }

    /// None where an element was taken and something that does not name it was kept instead.
    fn steps(
        &self,
        author: &Author,
        Readings { before, after }: &Readings,
        answer: &RespValue,
    ) -> Option<Steps> {
        let place = |member: &Member| (member.key.clone(), member.name.clone());
        let new = lacking(after, before, place);
        // A new score or value is written again.
        let written = lacking(after, before, Member::clone);
        let is_kept = |member: &&Member| !self.processed_at(&member.key).is_empty();
        let kept: Vec<&Member> = new.iter().copied().filter(is_kept).collect();
        let gone = lacking(before, after, place);
        let gone_names = Texts::of(gone.iter().map(|gone| &gone.name));
        let names_none = |text: &Bytes| gone_names.first(text).is_none();
        let stray = kept
            .iter()
            .any(|kept| names_none(&kept.name) && names_none(&kept.value));
        let kept_texts = Texts::of(kept.iter().flat_map(|kept| [&kept.name, &kept.value]));
        let kept_as = |name: &Bytes| kept.get(usize::try_from(kept_texts.first(name)? / 2).ok()?);
        let answered = LazyCell::new(|| Texts::of(answer.texts()));
        let queued = new.iter().filter(|to| self.queue_at(&to.key).is_some());
        let queued: HashSet<&[u8]> = queued.map(|to| &to.name[..]).collect();
        let mut steps = Steps::new();
        for member in gone {
            let Member { key, name, .. } = member;
            let taking = |words: &[&[u8]]| (Command::new(words), RespValue::Text(name.clone()));
            let removing = |member: &Member| (removal(member), RespValue::Integer(1));
            let is_answered = answered.first(name).is_some();
            let moves = queued.contains(&name[..]);
            let from = self.queue_at(key).filter(|queue| is_popped(queue));
            match (from, kept_as(name)) {
                // With its push, a removal is a move to a queue.
                _ if moves => steps.push(removing(member)),
                (Some(from), Some(to)) => {
                    // It may have passed through another queue on its way.
                    let of = self.processed_at(&to.key);
                    let last = if of.contains(&from) { from } else { of[0] };
                    if last != from {
                        steps.push(taking(&[b"LMOVE", key, last.key().as_bytes()]));
                    }
                    steps.push(taking(&[b"LPOP", last.key().as_bytes()]));
                }
                // It is taken over from another worker.
                (None, Some(to))
                    if is_kept(&member) && (is_answered || !self.is_of(author, member)) =>
                {
                    steps.push(taking(&[b"LMOVE", key, &to.key]));
                    if to.name != *name {
                        steps.push(removing(&Member {
                            name: name.clone(),
                            ..(*to).clone()
                        }));
                    }
                }
                (Some(_), None) if stray => return None,
                (Some(from), None) if is_answered || from.processing.is_empty() => {
                    steps.push(taking(&[b"LPOP", key]));
                }
                _ => steps.push(removing(member)),
            }
        }
        steps.extend(
            written
                .into_iter()
                .map(|member| (addition(member), RespValue::Integer(1))),
        );
        Some(steps)
    }
}

/// Whether a worker takes an element out of the queue to work on it.
fn is_popped(queue: &RedisQueue) -> bool {
    !matches!(queue.kind, KeyKind::Sorted { claim: Some(_), .. })
}

/// Those of `these` that `others` lack. Equal ones are counted.
fn lacking<'m, K: Eq + Hash>(
    these: &'m [Member],
    others: &[Member],
    by: impl Fn(&Member) -> K,
) -> Vec<&'m Member> {
    let mut counts: HashMap<K, isize> = HashMap::new();
    for other in others {
        *counts.entry(by(other)).or_default() += 1;
    }
    let lacks = |member: &&Member| {
        let count = counts.entry(by(member)).or_default();
        *count -= 1;
        *count < 0
    };
    these.iter().filter(lacks).collect()
}

fn addition(member: &Member) -> Command {
    let Member {
        key, name, value, ..
    } = member;
    match member.kind.as_ref() {
        b"list" => Command::new(&[b"RPUSH", key, name]),
        b"set" => Command::new(&[b"SADD", key, name]),
        b"zset" => Command::new(&[b"ZADD", key, value, name]),
        b"hash" => Command::new(&[b"HSET", key, name, value]),
        _ => Command::new(&[b"SET", key, value]),
    }
}

fn removal(member: &Member) -> Command {
    let Member { key, name, .. } = member;
    match member.kind.as_ref() {
        b"list" => Command::new(&[b"LREM", key, b"1", name]),
        b"set" => Command::new(&[b"SREM", key, name]),
        b"zset" => Command::new(&[b"ZREM", key, name]),
        b"hash" => Command::new(&[b"HDEL", key, name]),
        _ => Command::new(&[b"DEL", key]),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{list, queue, shown, worker};
    use super::*;

    /// What scripts of different workers did that left these states: `type key member, …`.
    fn effects(states: &[&'static str]) -> Vec<String> {
        let sorted = |key: &str, claim: Option<&str>| {
            let claim = claim.map(|claim| KeyPattern::parse(claim).unwrap());
            queue(
                KeyKind::Sorted {
                    key: key.to_owned(),
                    claim,
                },
                &[],
            )
        };
        let queues = [
            list("jobs", &["kept*"]),
            sorted("later", None),
            sorted("due", Some("lock:{job}")),
        ];
        let view = View::new(queues.map(|queue| (queue.name(), queue)).into());
        let member = |line: &'static str| {
            let word = |at| Bytes::from(line.split(' ').nth(at).unwrap_or_default());
            Member {
                kind: word(0),
                key: word(1),
                name: word(2),
                value: "1".into(),
            }
        };
        let script = Command::new(&[b"EVAL", b"", b"0"]);
        let (mut before, mut all) = (Vec::new(), Vec::new());
        for (call, state) in (1_u32..).zip(states) {
            let after = state.split_terminator(", ").map(member).collect();
            let readings = Readings { before, after };
            let at = (CallId(call.into()), ConnectionId(1));
            let done = view.scripted(
                &worker(call),
                at,
                (&script, &RespValue::Null),
                Some(&readings),
            );
            all.push(done.iter().map(shown).collect::<Vec<_>>().join(", "));
            before = readings.after;
        }
        all
    }

    #[test]
    fn an_element_is_followed_from_its_delay_to_its_end() {
        assert_eq!(
            effects(&[
                "zset later a",
                "list jobs a",
                "set kept a",
                "list jobs a",
                "set kept a",
                ""
            ]),
            [
                "later got later-1",
                "jobs got later-1",
                "jobs gave later-1~1",
                "later-1~1 is back",
                "jobs gave later-1~2",
                "later-1~2 is done"
            ]
        );
    }

    #[test]
    fn equal_elements_are_counted_and_one_that_is_thrown_away_was_not_received() {
        assert_eq!(
            effects(&["list jobs a, list jobs a", "list jobs a", "list jobs a"]),
            ["jobs got jobs-1, jobs got jobs-2", "jobs-1~0 is done", ""]
        );
    }

    #[test]
    fn one_script_may_promote_and_take_or_restore_and_take() {
        assert_eq!(
            effects(&[
                "zset later job1",
                "set kept1 job1",
                "set kept2 job1",
                "set kept3 job1:x",
                ""
            ])[1..],
            [
                "jobs got later-1, jobs gave later-1~1",
                "jobs gave later-1~2",
                "jobs gave later-1~3",
                "later-1~3 is done"
            ]
        );
    }

    #[test]
    fn a_claim_is_a_delivery() {
        assert_eq!(
            effects(&["zset due a", "zset due a, string lock:a", ""]),
            ["due got due-1", "due gave due-1~1", "due-1~1 is done"]
        );
    }

    #[test]
    fn an_element_that_is_kept_altered_is_not_guessed() {
        let seen = effects(&["list jobs a", "set kept b"]);
        assert!(seen[1].starts_with("EVAL of jobs is not seen"), "{seen:?}");
    }
}
