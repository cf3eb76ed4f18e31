//! The members of consumer groups, and the broker's two timers for them.
//!
//! The broker removes a member that is silent for its session timeout, or that does not rejoin
//! within its rebalance timeout. It does not see skipped time, so both timers also run here.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rehearsal_core::ids::{Caller, ConnectionId};

/// A step of the clock covers at most this part of a session, because a client's heartbeat can be
/// late by a whole step. Kafka's manual advises the same ratio for heartbeats.
const CHECKS_PER_SESSION: u32 = 3;

/// The rebalance protocol of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupProtocol {
    Classic,
    /// KIP-848.
    Consumer,
}

#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) group: String,
    /// Empty until the broker has assigned one.
    pub(crate) id: String,
    /// The `group.instance.id` of a static member.
    pub(crate) instance: Option<String>,
    pub(crate) caller: Caller,
    pub(crate) protocol: GroupProtocol,
    pub(crate) session_timeout: Duration,
    pub(crate) rebalance_timeout: Duration,
    pub(crate) last_seen: Instant,
    /// Whether the fault `rebalance` has asked the member to give up its partitions.
    pub(crate) must_revoke: bool,
}

/// A request that the broker answers only when the other members have sent theirs.
struct Barrier {
    group: String,
    member: String,
    since: Instant,
}

#[derive(Default)]
pub(crate) struct Groups {
    members: Vec<Member>,
    barriers: BTreeMap<ConnectionId, Barrier>,
}

impl Groups {
    /// Adds a member. It replaces one with the same ID or the same static name.
    pub(crate) fn join(&mut self, new: Member) {
        self.remove(|old| {
            old.group == new.group
                && (old.id == new.id || old.instance.is_some() && old.instance == new.instance)
        });
        self.members.push(new);
    }

    pub(crate) fn remove(&mut self, is_selected: impl Fn(&Member) -> bool) -> Vec<Member> {
        self.members
            .extract_if(.., |member| is_selected(member))
            .collect()
    }

    pub(crate) fn members<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a Member> {
        self.members
            .iter()
            .filter(move |member| member.group == group)
    }

    /// Returns whether another process than `caller` is in `group`.
    pub(crate) fn has_peer(&self, group: &str, caller: &Caller) -> bool {
        self.members(group).any(|member| member.caller != *caller)
    }

    /// Starts a member's session again.
    pub(crate) fn touch(&mut self, group: &str, id: &str, now: Instant) {
        if let Some(member) = self
            .members
            .iter_mut()
            .find(|member| member.group == group && member.id == id)
        {
            member.last_seen = now;
        }
    }

    /// Asks the members in `caller` to give up their partitions. Returns whether there are any.
    pub(crate) fn ask_to_revoke(&mut self, caller: &Caller) -> bool {
        let mut has_member = false;
        for member in self
            .members
            .iter_mut()
            .filter(|member| member.caller == *caller)
        {
            member.must_revoke = true;
            has_member = true;
        }
        has_member
    }

    pub(crate) fn must_revoke(&self, group: &str, id: &str) -> bool {
        self.members(group)
            .any(|member| member.id == id && member.must_revoke)
    }

    pub(crate) fn enter_barrier(
        &mut self,
        connection: ConnectionId,
        group: &str,
        member: &str,
        now: Instant,
    ) {
        self.barriers.insert(
            connection,
            Barrier {
                group: group.to_owned(),
                member: member.to_owned(),
                since: now,
            },
        );
    }

    pub(crate) fn leave_barrier(&mut self, connection: ConnectionId, now: Instant) {
        if let Some(barrier) = self.barriers.remove(&connection) {
            self.touch(&barrier.group, &barrier.member, now);
        }
    }

    fn is_at_barrier(&self, member: &Member) -> bool {
        self.barriers
            .values()
            .any(|barrier| barrier.group == member.group && barrier.member == member.id)
    }

    /// Returns whether all members of a group wait for the broker, which then needs real time.
    pub(crate) fn await_broker(&self) -> bool {
        self.barriers.values().any(|barrier| {
            self.members(&barrier.group)
                .all(|member| self.is_at_barrier(member))
        })
    }

    /// Returns when `member` is removed, and the setting that decides this.
    fn deadline(&self, member: &Member) -> Option<(Instant, &'static str)> {
        if self.is_at_barrier(member) {
            return None;
        }
        let barriers = self
            .barriers
            .values()
            .filter(|barrier| barrier.group == member.group);
        let rebalances = barriers.map(|barrier| {
            (
                barrier.since + member.rebalance_timeout,
                "rebalance timeout",
            )
        });
        rebalances
            .chain([(member.last_seen + member.session_timeout, "session timeout")])
            .min()
    }

    /// Returns when the timers must be checked next.
    pub(crate) fn next_check(&self, now: Instant) -> Option<Instant> {
        let deadlines = self
            .members
            .iter()
            .filter_map(|member| Some(self.deadline(member)?.0));
        deadlines
            .chain(
                self.members
                    .iter()
                    .map(|member| now + member.session_timeout / CHECKS_PER_SESSION),
            )
            .min()
    }

    /// Removes a member whose time is up, and names the timeout.
    pub(crate) fn pop_expired(&mut self, now: Instant) -> Option<(Member, &'static str)> {
        let (index, timeout) = self
            .members
            .iter()
            .enumerate()
            .find_map(|(index, member)| {
                let (deadline, timeout) = self.deadline(member)?;
                (deadline <= now).then_some((index, timeout))
            })?;
        Some((self.members.remove(index), timeout))
    }

    /// Starts all timers again.
    pub(crate) fn restart_timers(&mut self, now: Instant) {
        for member in &mut self.members {
            member.last_seen = now;
        }
        for barrier in self.barriers.values_mut() {
            barrier.since = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn groups(ids: &[&str], instance: Option<&str>) -> (Groups, Instant) {
        let start = Instant::now();
        let mut groups = Groups::default();
        for id in ids {
            groups.join(Member {
                group: "billing".into(),
                id: (*id).into(),
                instance: instance.map(str::to_owned),
                caller: Caller::Client,
                protocol: GroupProtocol::Classic,
                session_timeout: 30 * SECOND,
                rebalance_timeout: 60 * SECOND,
                last_seen: start,
                must_revoke: false,
            });
        }
        (groups, start)
    }

    #[test]
    fn only_a_silent_member_expires() {
        let (mut groups, start) = groups(&["alive", "silent"], None);
        assert_eq!(groups.next_check(start), Some(start + 10 * SECOND));
        groups.touch("billing", "alive", start + 29 * SECOND);
        assert!(groups.pop_expired(start + 29 * SECOND).is_none());
        assert_eq!(
            groups.pop_expired(start + 30 * SECOND).unwrap().0.id,
            "silent"
        );
        assert!(groups.pop_expired(start + 30 * SECOND).is_none());
    }

    #[test]
    fn rebalance_waits_for_a_peer_until_its_timeout_and_then_for_the_broker() {
        let (mut groups, start) = groups(&["joining", "busy"], None);
        groups.enter_barrier(ConnectionId(1), "billing", "joining", start);
        groups.touch("billing", "busy", start + 59 * SECOND);
        assert!(!groups.await_broker());
        assert_eq!(
            groups.pop_expired(start + 60 * SECOND).unwrap().0.id,
            "busy"
        );
        assert!(groups.await_broker());
    }

    #[test]
    fn static_member_replaces_its_predecessor() {
        let (groups, _) = groups(&["old", "new"], Some("worker-1"));
        assert_eq!(groups.members("billing").count(), 1);
    }
}
