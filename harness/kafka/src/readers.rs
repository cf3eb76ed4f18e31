//! Finds the group for which a client fetches. A fetch names no group, and usually has its own connection.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{Caller, ConnectionId};

/// One client object in a process.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Client {
    pub(crate) caller: Caller,
    /// The `client.id`, which several clients may share.
    pub(crate) id: String,
}

/// A topic, and the group for which a client reads it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subscription {
    pub(crate) topic: String,
    pub(crate) group: Option<String>,
}

#[derive(Default)]
pub(crate) struct Readers {
    subscriptions: BTreeSet<(Client, Subscription)>,
    /// The choice for each open connection and topic.
    bindings: BTreeMap<(ConnectionId, String), (Client, Subscription)>,
}

impl Readers {
    pub(crate) fn subscribe(&mut self, client: &Client, group: &str, topic: &str) {
        self.subscriptions.insert((
            client.clone(),
            Subscription {
                topic: topic.to_owned(),
                group: Some(group.to_owned()),
            },
        ));
    }

    pub(crate) fn of<'a>(&'a self, caller: &'a Caller) -> impl Iterator<Item = &'a Subscription> {
        let all = self.subscriptions.iter().chain(self.bindings.values());
        all.filter(move |(client, _)| client.caller == *caller)
            .map(|(_, subscription)| subscription)
    }

    /// Returns the subscription for which `connection` fetches `topic`. If a process has several
    /// groups under one client ID, each connection gets another one.
    pub(crate) fn bind(
        &mut self,
        connection: ConnectionId,
        client: &Client,
        topic: &str,
    ) -> Subscription {
        let key = (connection, topic.to_owned());
        if let Some((_, subscription)) = self.bindings.get(&key) {
            return subscription.clone();
        }
        let best = self
            .subscriptions
            .iter()
            .filter(|(other, subscription)| {
                other.caller == client.caller && subscription.topic == topic
            })
            .min_by_key(|candidate| {
                (
                    candidate.0.id != client.id,
                    self.bindings
                        .values()
                        .filter(|bound| bound == candidate)
                        .count(),
                )
            });
        let without_group = || {
            (
                client.clone(),
                Subscription {
                    topic: topic.to_owned(),
                    group: None,
                },
            )
        };
        let chosen = best.cloned().unwrap_or_else(without_group);
        self.bindings.insert(key, chosen.clone());
        chosen.1
    }

    pub(crate) fn unbind(&mut self, connection: ConnectionId) {
        self.bindings.retain(|(bound, _), _| *bound != connection);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(id: &str) -> Client {
        Client {
            caller: Caller::Client,
            id: id.to_owned(),
        }
    }

    fn group_of(readers: &mut Readers, connection: u64, id: &str) -> Option<String> {
        readers
            .bind(ConnectionId(connection), &client(id), "payments")
            .group
    }

    #[test]
    fn client_id_selects_the_group() {
        let mut readers = Readers::default();
        assert_eq!(group_of(&mut readers, 1, "manual"), None);
        readers.subscribe(&client("a"), "audit", "payments");
        readers.subscribe(&client("b"), "billing", "payments");
        assert_eq!(group_of(&mut readers, 2, "b").unwrap(), "billing");
    }

    #[test]
    fn groups_with_one_client_id_keep_a_connection_each() {
        let mut readers = Readers::default();
        readers.subscribe(&client("rdkafka"), "audit", "payments");
        readers.subscribe(&client("rdkafka"), "billing", "payments");
        let first = group_of(&mut readers, 1, "rdkafka");
        let second = group_of(&mut readers, 2, "rdkafka");
        assert_ne!(first, second);
        readers.unbind(ConnectionId(2));
        assert_eq!(group_of(&mut readers, 3, "rdkafka"), second);
    }
}
