//! One rehearsal's part of the broker. Its lease and all its connections share it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use rehearsal_clock::Time;
use rehearsal_core::ids::Caller;
use rehearsal_manifest::protocol::kafka::KafkaConfig;
use rehearsal_proxy::dependency::Partitioning;
use rehearsal_proxy::intercept::{Interceptor, ProxyEvent};
use tokio::sync::watch;

use crate::admin::{Admin, AdminError};
use crate::groups::{Groups, Member};
use crate::ledger::{Commit, Ledger};
use crate::partitioner::Partitioner;
use crate::readers::{Readers, Subscription};
use crate::records::{Partition, Record};

/// A check of the timers that is later than this follows a leap of the clock. No client could have
/// sent a heartbeat during that.
const MAX_LATENESS: Duration = Duration::from_secs(2);
/// The real time that the broker needs for work that it does after its reply. The markers of a
/// transaction took up to 90 ms on a busy machine.
const BACKGROUND_WORK: Duration = Duration::from_millis(100);
/// How long a process that has lost its partitions is kept out of its group at most. A peer learns
/// of the rebalance with its next heartbeat, which the common clients send within five seconds.
const MAX_HANDOVER: Duration = Duration::from_secs(15);

/// A producer that has a `transactional.id`.
pub(crate) struct Producer {
    pub(crate) caller: Caller,
    pub(crate) timeout: Duration,
    /// When its open transaction began.
    pub(crate) began: Option<Instant>,
}

pub(crate) struct State {
    pub(crate) ledger: Ledger,
    pub(crate) groups: Groups,
    pub(crate) readers: Readers,
    /// The topics that exist.
    pub(crate) topics: BTreeMap<String, Partitioner>,
    pub(crate) producers: BTreeMap<String, Producer>,
    /// The subscriptions that are in use, but that the manifest lacks.
    pub(crate) undeclared: BTreeSet<Subscription>,
    /// The queues for which each process has made a `Subscribe` call.
    pub(crate) announced: BTreeMap<Caller, BTreeSet<String>>,
    /// A *handover* keeps a process out of a group whose partitions it has lost, so that a peer
    /// gets them. This is the deadline of each, by process and group.
    handovers: BTreeMap<(Caller, String), Instant>,
    /// See [`BACKGROUND_WORK`].
    busy_until: Instant,
}

pub(crate) struct Cluster {
    pub(crate) config: KafkaConfig,
    pub(crate) partitioning: Partitioning,
    pub(crate) admin: Admin,
    pub(crate) time: Time,
    /// Held from a request for records or offsets until the ledger has its result. The ledger then
    /// has the broker's order, and no record is fetched before it is known.
    pub(crate) turn: tokio::sync::Mutex<()>,
    state: Mutex<State>,
    changes: watch::Sender<()>,
    interceptor: OnceLock<Arc<dyn Interceptor>>,
}

impl Cluster {
    pub(crate) fn new(
        config: KafkaConfig,
        partitioning: Partitioning,
        admin: Admin,
        time: Time,
    ) -> Self {
        let state = State {
            ledger: Ledger::new(config.queues.clone()),
            groups: Groups::default(),
            readers: Readers::default(),
            topics: BTreeMap::new(),
            producers: BTreeMap::new(),
            undeclared: BTreeSet::new(),
            announced: BTreeMap::new(),
            handovers: BTreeMap::new(),
            busy_until: Instant::now(),
        };
        Self {
            config,
            partitioning,
            admin,
            time,
            turn: tokio::sync::Mutex::default(),
            state: Mutex::new(state),
            changes: watch::Sender::new(()),
            interceptor: OnceLock::new(),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state, and wakes the waiting fetches and the timers.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state());
        self.changes.send_replace(());
        result
    }

    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    pub(crate) fn report_to(&self, interceptor: &Arc<dyn Interceptor>) {
        self.interceptor.get_or_init(|| Arc::clone(interceptor));
    }

    fn report(&self, event: ProxyEvent<'_>) {
        if let Some(interceptor) = self.interceptor.get() {
            interceptor.on_event(event);
        }
    }

    pub(crate) fn expect_background_work(&self) {
        self.state().busy_until = Instant::now() + BACKGROUND_WORK;
    }

    pub(crate) fn is_broker_idle(&self) -> bool {
        let state = self.state();
        Instant::now() >= state.busy_until && !state.groups.await_broker()
    }

    /// Returns the queue that a subscription reads. A queue without a group also serves a group
    /// that keeps its offsets elsewhere.
    pub(crate) fn queue_of(&self, subscription: &Subscription) -> Option<&String> {
        let find = |group| self.config.queue_for(&subscription.topic, group);
        find(subscription.group.as_deref()).or_else(|| find(None))
    }

    /// Creates those of `topics` that do not exist yet.
    pub(crate) async fn create_topics(
        &self,
        mut topics: BTreeSet<String>,
    ) -> Result<(), AdminError> {
        topics.retain(|topic| !self.state().topics.contains_key(topic));
        if topics.is_empty() {
            return Ok(());
        }
        let with_count = |topic: String| {
            let queues = || {
                self.config
                    .queues
                    .values()
                    .filter(|queue| queue.topic == topic)
            };
            // A consumer without a group may have been assigned only partition 0.
            let races =
                self.partitioning == Partitioning::Apart && self.config.has_only_groups(&topic);
            let count = queues()
                .filter_map(|queue| queue.partitions)
                .max()
                .unwrap_or(if races { 2 } else { 1 });
            (topic, count)
        };
        let topics: Vec<_> = topics.into_iter().map(with_count).collect();
        self.admin.create_topics(&topics).await?;
        for (topic, count) in &topics {
            self.adopt_topic(topic, *count).await?;
        }
        Ok(())
    }

    /// Prepares a topic that has just been created, or has grown to `count` partitions.
    pub(crate) async fn adopt_topic(&self, topic: &str, count: i32) -> Result<(), AdminError> {
        self.admin.wait_for_topic(topic, count).await?;
        let previous = self
            .state()
            .topics
            .entry(topic.to_owned())
            .or_default()
            .set_count(count);
        for queue in self.config.queues.values() {
            let Some(group) = queue
                .group
                .as_ref()
                .filter(|_| queue.topic == topic && !queue.is_new_group)
            else {
                continue;
            };
            // In production, the group has committed before. Without an offset, a correct consumer
            // would pass over its first record after a crash (`inbox-table`).
            for index in previous..count {
                let commit = Commit {
                    group: group.clone(),
                    partition: Partition::new(topic, index),
                    offset: 0,
                };
                match self.admin.commit(&commit).await {
                    Ok(()) => drop(self.state().ledger.commit(&commit)),
                    // The system has added partitions while the group has members.
                    Err(AdminError::Refused { .. }) if previous > 0 => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    pub(crate) fn choose_partition(&self, topic: &str, batch: &[Record]) -> i32 {
        match self.state().topics.get_mut(topic) {
            Some(partitioner) if self.partitioning != Partitioning::Together => {
                partitioner.spread(batch)
            }
            _ => 0,
        }
    }

    /// Does at once what the broker would do after the timeouts of a process that has exited.
    pub(crate) async fn forget(&self, caller: &Caller) -> Result<(), AdminError> {
        while let Some(transaction) =
            self.find_transaction(|producer, _| producer.caller == *caller)
        {
            self.abort(&transaction).await?;
        }
        self.evict(|member| member.caller == *caller).await
    }

    /// Takes the partitions of `group` from a running process. Returns the receipts of the records
    /// that the process loses.
    pub(crate) async fn hand_over(
        &self,
        caller: &Caller,
        group: &str,
    ) -> Result<Vec<String>, AdminError> {
        let _hold = self.time.hold();
        self.state().handovers.insert(
            (caller.clone(), group.to_owned()),
            self.time.now() + MAX_HANDOVER,
        );
        let receipts = self.state().ledger.release(caller, Some(group));
        self.evict(|member| member.caller == *caller && member.group == group)
            .await?;
        Ok(receipts)
    }

    /// Waits until a peer has finished the records that `caller` has lost. If `caller` rejoined
    /// earlier, it could get the same partition again.
    pub(crate) async fn wait_for_handover(&self, caller: &Caller, group: &str) {
        let mut changes = self.changes();
        let key = (caller.clone(), group.to_owned());
        let Some(deadline) = self.state().handovers.get(&key).copied() else {
            return;
        };
        let is_done = |(): &()| {
            let mut state = self.state();
            !state.groups.has_peer(group, caller) || !state.ledger.has_work_for(group)
        };
        tokio::select! {
            _ = changes.wait_for(is_done) => {}
            () = self.time.sleep_until(deadline) => {}
        }
        self.state().handovers.remove(&key);
    }

    async fn evict(&self, is_selected: impl Fn(&Member) -> bool) -> Result<(), AdminError> {
        for member in self.update(|state| state.groups.remove(is_selected)) {
            self.admin.evict(&member).await?;
        }
        Ok(())
    }

    /// Returns the ID of an open transaction. `is_selected` gets its producer and its start.
    fn find_transaction(&self, is_selected: impl Fn(&Producer, Instant) -> bool) -> Option<String> {
        let state = self.state();
        let (id, _) = state.producers.iter().find(|(_, producer)| {
            producer
                .began
                .is_some_and(|began| is_selected(producer, began))
        })?;
        Some(id.clone())
    }

    async fn abort(&self, transaction: &str) -> Result<(), AdminError> {
        let _turn = self.turn.lock().await;
        self.state().producers.remove(transaction);
        self.admin.fence(transaction).await?;
        let is_commit = false;
        self.update(|state| state.ledger.end_transaction(transaction, is_commit));
        Ok(())
    }

    /// Ends sessions and transactions when their time on the rehearsal's clock is up.
    pub(crate) async fn run_timers(self: Arc<Self>) {
        let mut changes = self.changes();
        loop {
            let Some(due) = self.next_check() else {
                // The sender lives in `self`, so waiting cannot fail.
                let _ = changes.changed().await;
                continue;
            };
            tokio::select! {
                _ = changes.changed() => {}
                () = self.time.sleep_exactly_until(due) => {}
            }
            let now = self.time.now();
            if now > due + MAX_LATENESS {
                self.state().groups.restart_timers(now);
            }
            let _hold = self.time.hold();
            // A broker that a fault has stopped runs its own timers again after its restart.
            if let Err(error @ AdminError::Refused { .. }) = self.expire(now).await {
                self.report(ProxyEvent::ConnectionError(&error.to_string()));
            }
        }
    }

    fn next_check(&self) -> Option<Instant> {
        let state = self.state();
        let transactions = state
            .producers
            .values()
            .filter_map(|producer| Some(producer.began? + producer.timeout));
        transactions
            .chain(state.groups.next_check(self.time.now()))
            .min()
    }

    async fn expire(&self, now: Instant) -> Result<(), AdminError> {
        if let Some(transaction) =
            self.find_transaction(|producer, began| began + producer.timeout <= now)
        {
            self.abort(&transaction).await?;
        }
        let Some((member, timeout)) = self.state().groups.pop_expired(now) else {
            return Ok(());
        };
        let receipts =
            self.update(|state| state.ledger.release(&member.caller, Some(&member.group)));
        let reason = format!("its {timeout} in the group `{}` has passed", member.group);
        self.report(ProxyEvent::Evicted {
            caller: &member.caller,
            reason,
            receipts,
        });
        self.admin.evict(&member).await
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use rehearsal_manifest::protocol::kafka::KafkaQueue;

    use super::*;
    use crate::for_tests::Recorder;
    use crate::groups::GroupProtocol;

    const TIMEOUT: Duration = Duration::from_secs(45);

    fn billing() -> KafkaQueue {
        KafkaQueue {
            topic: "payments".into(),
            group: Some("billing".into()),
            ..KafkaQueue::default()
        }
    }

    async fn cluster(queue: KafkaQueue, partitioning: Partitioning) -> (Cluster, Recorder) {
        let (recorder, admin) = Recorder::start(1).await;
        let config = KafkaConfig {
            queues: [("payments".to_owned(), queue)].into(),
        };
        (
            Cluster::new(config, partitioning, admin, Time::Real),
            recorder,
        )
    }

    async fn changes_at_creation(queue: KafkaQueue, partitioning: Partitioning) -> Vec<String> {
        let (cluster, recorder) = cluster(queue, partitioning).await;
        cluster
            .create_topics(["payments".into()].into())
            .await
            .unwrap();
        recorder.take_changes()
    }

    /// Adds a process that is in the group `billing` and has an open transaction. Its member and
    /// its transaction are both called `name`.
    fn add_worker(cluster: &Cluster, name: &str, since: Instant) -> Caller {
        let caller = Caller::Process(format!("{name}-1#1").try_into().unwrap());
        let mut state = cluster.state();
        state.groups.join(Member {
            group: "billing".into(),
            id: name.into(),
            instance: None,
            caller: caller.clone(),
            protocol: GroupProtocol::Classic,
            session_timeout: TIMEOUT,
            rebalance_timeout: TIMEOUT,
            last_seen: since,
            must_revoke: false,
        });
        let producer = Producer {
            caller: caller.clone(),
            timeout: TIMEOUT,
            began: Some(since),
        };
        state.producers.insert(name.into(), producer);
        caller
    }

    #[tokio::test]
    async fn race_gets_two_partitions_with_a_commit_each() {
        assert_eq!(
            changes_at_creation(billing(), Partitioning::Apart).await,
            [
                "create t.payments with 2",
                "commit t.payments/0 for t.billing",
                "commit t.payments/1 for t.billing",
            ]
        );
    }

    #[tokio::test]
    async fn race_keeps_one_partition_if_it_is_declared_or_there_is_no_group() {
        let declared = KafkaQueue {
            partitions: Some(1),
            ..billing()
        };
        let without_group = KafkaQueue {
            group: None,
            ..billing()
        };
        for queue in [declared, without_group] {
            let changes = changes_at_creation(queue, Partitioning::Apart).await;
            assert_eq!(changes[0], "create t.payments with 1");
        }
    }

    #[tokio::test]
    async fn new_group_gets_no_commit() {
        let queue = KafkaQueue {
            is_new_group: true,
            ..billing()
        };
        assert_eq!(
            changes_at_creation(queue, Partitioning::Natural).await,
            ["create t.payments with 1"]
        );
    }

    #[tokio::test]
    async fn existing_partition_is_not_set_back_to_its_start() {
        let (cluster, recorder) = cluster(billing(), Partitioning::Natural).await;
        cluster.adopt_topic("payments", 1).await.unwrap();
        recorder.take_changes();

        cluster
            .create_topics(["payments".into()].into())
            .await
            .unwrap();
        cluster.adopt_topic("payments", 2).await.unwrap();
        assert_eq!(
            recorder.take_changes(),
            ["commit t.payments/1 for t.billing"]
        );
    }

    #[tokio::test]
    async fn exit_ends_only_the_transaction_and_membership_of_that_process() {
        let (cluster, recorder) = cluster(billing(), Partitioning::Natural).await;
        let dead = add_worker(&cluster, "dead", Instant::now());
        add_worker(&cluster, "alive", Instant::now());
        cluster.forget(&dead).await.unwrap();
        assert_eq!(recorder.take_changes(), ["fence t.dead", "evict dead"]);
    }

    #[tokio::test]
    async fn transaction_and_session_end_at_their_timeouts() {
        let (cluster, recorder) = cluster(billing(), Partitioning::Natural).await;
        let start = Instant::now();
        add_worker(&cluster, "silent", start);
        cluster.expire(start + TIMEOUT / 2).await.unwrap();
        assert!(recorder.take_changes().is_empty());

        cluster.expire(start + TIMEOUT).await.unwrap();
        assert_eq!(recorder.take_changes(), ["fence t.silent", "evict silent"]);
        assert_eq!(cluster.next_check(), None);
    }

    #[tokio::test]
    async fn handover_lasts_until_the_peer_has_committed() {
        let (cluster, recorder) = cluster(billing(), Partitioning::Natural).await;
        let loser = add_worker(&cluster, "loser", Instant::now());
        add_worker(&cluster, "peer", Instant::now());
        let partition = Partition::new("payments", 0);
        cluster
            .state()
            .ledger
            .append(&partition, 0, Record::default(), None);
        cluster.hand_over(&loser, "billing").await.unwrap();
        assert_eq!(recorder.take_changes(), ["evict loser"]);

        let mut handover = Box::pin(cluster.wait_for_handover(&loser, "billing"));
        assert!(handover.as_mut().now_or_never().is_none());
        let commit = Commit {
            group: "billing".into(),
            partition,
            offset: 1,
        };
        cluster.update(|state| state.ledger.commit(&commit));
        assert!(handover.now_or_never().is_some());
    }
}
