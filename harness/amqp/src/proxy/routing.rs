//! A model of the exchanges, queues and bindings that clients have declared.
//!
//! The broker never reports which queues received a message, so the harness computes the route
//! itself.

use std::collections::{BTreeMap, BTreeSet};

use super::field::{Table, get, text};

pub(super) const DEAD_LETTER_EXCHANGE: &str = "x-dead-letter-exchange";
pub(super) const DEAD_LETTER_KEY: &str = "x-dead-letter-routing-key";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BindingTarget {
    Queue(String),
    Exchange(String),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Binding {
    pub(super) exchange: String,
    pub(super) key: String,
    pub(super) arguments: Table,
    pub(super) target: BindingTarget,
}

/// A change to an exchange, a queue or a binding.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum TopologyChange {
    /// An exchange declaration. `kind` is `None` for a passive declaration, which only checks that
    /// the exchange exists.
    Exchange {
        name: String,
        kind: Option<String>,
        arguments: Table,
    },
    Queue {
        name: String,
        passive: bool,
        temporary: bool,
        arguments: Table,
    },
    Bind(Binding),
    Unbind(Binding),
    Purge(String),
    Delete(BindingTarget),
}

impl TopologyChange {
    pub(super) fn queue_mut(&mut self) -> Option<&mut String> {
        let target = match self {
            Self::Exchange { .. } => return None,
            Self::Queue { name, .. } | Self::Purge(name) => return Some(name),
            Self::Bind(binding) | Self::Unbind(binding) => &mut binding.target,
            Self::Delete(target) => target,
        };
        match target {
            BindingTarget::Queue(name) => Some(name),
            BindingTarget::Exchange(_) => None,
        }
    }
}

#[derive(Default)]
pub(super) struct DeclaredQueue {
    /// Whether the queue is exclusive or auto-delete. The harness assumes that such queues carry
    /// replies and broadcasts instead of jobs.
    pub(super) temporary: bool,
    pub(super) arguments: Table,
}

/// The destinations of a message.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Route {
    pub(super) queues: BTreeSet<String>,
    /// The routing key, which a queue reuses if it dead-letters the message.
    pub(super) key: String,
    /// An exchange on this route whose behavior the harness cannot predict. Either a plugin defines
    /// its type, or the proxy did not see its declaration.
    pub(super) unknown: Option<String>,
}

#[derive(Default)]
pub(super) struct Topology {
    /// The type and the alternate exchange of each exchange, by name.
    exchanges: BTreeMap<String, (String, Option<String>)>,
    pub(super) queues: BTreeMap<String, DeclaredQueue>,
    bindings: BTreeSet<Binding>,
}

impl Topology {
    /// Applies a change that the broker has accepted.
    pub(super) fn apply(&mut self, change: TopologyChange) {
        match change {
            TopologyChange::Exchange { kind: None, .. } | TopologyChange::Purge(_) => {}
            TopologyChange::Exchange {
                name,
                kind: Some(kind),
                arguments,
            } => {
                let alternate = get(&arguments, "alternate-exchange");
                self.exchanges.insert(name, (kind, alternate));
            }
            TopologyChange::Queue {
                name,
                passive,
                temporary,
                arguments,
            } => {
                let queue = self.queues.entry(name).or_default();
                if !passive {
                    *queue = DeclaredQueue {
                        temporary,
                        arguments,
                    };
                }
            }
            TopologyChange::Bind(binding) => _ = self.bindings.insert(binding),
            TopologyChange::Unbind(binding) => _ = self.bindings.remove(&binding),
            TopologyChange::Delete(target) => {
                self.bindings.retain(|binding| binding.target != target);
                match target {
                    BindingTarget::Queue(name) => _ = self.queues.remove(&name),
                    BindingTarget::Exchange(name) => {
                        self.exchanges.remove(&name);
                        self.bindings.retain(|binding| binding.exchange != name);
                    }
                }
            }
        }
    }

    /// Describes the bindings of `queue`.
    pub(super) fn bindings_of(&self, queue: &str) -> impl Iterator<Item = String> {
        let target = BindingTarget::Queue(queue.to_owned());
        let bindings = self
            .bindings
            .iter()
            .filter(move |binding| binding.target == target);
        bindings.map(|binding| {
            let mut words = vec![format!("exchange={} key={}", binding.exchange, binding.key)];
            let arguments = binding.arguments.iter();
            words.extend(arguments.map(|(name, value)| format!("{}={}", text(name), text(value))));
            words.join(" ")
        })
    }

    pub(super) fn argument(&self, queue: &str, name: &str) -> Option<String> {
        get(&self.queues.get(queue)?.arguments, name)
    }

    /// Returns the queues that a message reaches if it is published to `exchange` with the routing
    /// key `key`. Follows bindings to other exchanges, and alternate exchanges.
    pub(super) fn route(&self, exchange: &str, key: &str, headers: &Table) -> Route {
        // RabbitMQ routes by the `CC` and `BCC` headers as well as by the routing key.
        let cc_keys = headers
            .iter()
            .filter(|(name, _)| name == "CC" || name == "BCC");
        let cc_keys: Vec<String> = cc_keys.map(|(_, key)| text(key)).collect();
        let keys = || cc_keys.iter().map(String::as_str).chain([key]);
        let mut route = Route {
            key: key.to_owned(),
            ..Route::default()
        };
        let mut pending = vec![exchange];
        let mut visited = BTreeSet::new();
        while let Some(exchange) = pending.pop() {
            // The default exchange sends to the queue that the key names.
            if exchange.is_empty() {
                let named = keys().filter(|key| self.queues.contains_key(*key));
                route.queues.extend(named.map(str::to_owned));
                continue;
            }
            // Bindings between exchanges can form a cycle.
            if !visited.insert(exchange) {
                continue;
            }
            let (kind, mut alternate) = match self.exchanges.get(exchange) {
                Some((kind, alternate)) => (kind.as_str(), alternate.as_deref()),
                // The built-in exchanges, such as `amq.topic`, are named after their kind.
                None => (exchange.strip_prefix("amq.").unwrap_or_default(), None),
            };
            let is_match: &dyn Fn(&Binding) -> bool = match kind {
                "fanout" => &|_| true,
                "direct" => &|binding| keys().any(|key| key == binding.key),
                "topic" => &|binding| keys().any(|key| topic_matches(&binding.key, key)),
                "headers" | "match" => &|binding| headers_match(&binding.arguments, headers),
                _ => {
                    route.unknown = Some(exchange.to_owned());
                    continue;
                }
            };
            for binding in self
                .bindings
                .iter()
                .filter(|binding| binding.exchange == exchange && is_match(binding))
            {
                // The alternate exchange gets only what no binding matches.
                alternate = None;
                match &binding.target {
                    BindingTarget::Queue(name) => _ = route.queues.insert(name.clone()),
                    BindingTarget::Exchange(name) => pending.push(name.as_str()),
                }
            }
            pending.extend(alternate);
        }
        route
    }

    /// Returns where the broker sends a message that was rejected from `queue`.
    pub(super) fn dead_letter(&self, queue: &str, key: &str, headers: &Table) -> Route {
        let Some(exchange) = self.argument(queue, DEAD_LETTER_EXCHANGE) else {
            return Route::default();
        };
        let override_key = self.argument(queue, DEAD_LETTER_KEY);
        let mut route = self.route(&exchange, override_key.as_deref().unwrap_or(key), headers);
        // If the dead-letter exchange does not exist, the broker silently drops the message. The
        // route is then empty instead of unknown.
        route
            .unknown
            .take_if(|exchange| !self.exchanges.contains_key(exchange));
        route
    }
}

/// Matches a topic pattern, in which `*` matches one word and `#` matches zero or more.
fn topic_matches(pattern: &str, key: &str) -> bool {
    fn words(text: &str) -> impl Iterator<Item = &str> {
        text.split('.').filter(move |_| !text.is_empty())
    }
    let key: Vec<&str> = words(key).collect();
    // Each element is a number of leading words of `key` that the pattern so far can match. There
    // can be several elements, because `#` matches any number of words.
    let mut matched = vec![0];
    for word in words(pattern) {
        let is_match = |position: &&usize| {
            key.get(**position)
                .is_some_and(|next| word == "*" || word == *next)
        };
        matched = match (word, matched.first()) {
            ("#", Some(shortest)) => (*shortest..=key.len()).collect(),
            _ => matched
                .iter()
                .filter(is_match)
                .map(|position| position + 1)
                .collect(),
        };
    }
    matched.contains(&key.len())
}

/// Returns whether `headers` satisfy the `arguments` of a binding to a headers exchange.
///
/// All arguments must match, unless `x-match` starts with `any`. Arguments that start with `x-`
/// count only if `x-match` ends with `-with-x`. An argument with an empty value requires only that
/// the header exists.
fn headers_match(arguments: &Table, headers: &Table) -> bool {
    let mode = get(arguments, "x-match").unwrap_or_default();
    let mut found = arguments
        .iter()
        .filter(|(name, _)| name != "x-match")
        .filter(|(name, _)| mode.ends_with("-with-x") || !name.starts_with(b"x-"))
        .map(|(name, expected)| {
            headers
                .iter()
                .any(|(key, value)| key == name && (expected.is_empty() || value == expected))
        });
    if mode.starts_with("any") {
        found.any(|matched| matched)
    } else {
        found.all(|matched| matched)
    }
}
