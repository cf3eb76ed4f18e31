//! Exchanges, queues and bindings as they were declared on the wire. No reply says which
//! queues took a message, so the harness routes it too.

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

/// What a method does to exchanges and queues.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Change {
    /// Without a kind it only asks whether the exchange exists.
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

impl Change {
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
    /// Exclusive or auto-delete: for replies and broadcasts, not for jobs.
    pub(super) temporary: bool,
    pub(super) arguments: Table,
}

/// Where a message goes.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Routing {
    pub(super) queues: BTreeSet<String>,
    /// An exchange on its way that is of a plugin's kind, or that nobody was seen to declare.
    pub(super) unknown: Option<String>,
}

#[derive(Default)]
pub(super) struct Topology {
    /// Kind and alternate exchange, by name.
    exchanges: BTreeMap<String, (String, Option<String>)>,
    pub(super) queues: BTreeMap<String, DeclaredQueue>,
    bindings: BTreeSet<Binding>,
}

impl Topology {
    /// Takes in what the broker has accepted.
    pub(super) fn apply(&mut self, change: Change) {
        match change {
            Change::Exchange { kind: None, .. } | Change::Purge(_) => {}
            Change::Exchange {
                name,
                kind: Some(kind),
                arguments,
            } => {
                let alternate = get(&arguments, "alternate-exchange");
                self.exchanges.insert(name, (kind, alternate));
            }
            Change::Queue {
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
            Change::Bind(binding) => _ = self.bindings.insert(binding),
            Change::Unbind(binding) => _ = self.bindings.remove(&binding),
            Change::Delete(target) => {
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

    pub(super) fn argument(&self, queue: &str, name: &str) -> Option<String> {
        get(&self.queues.get(queue)?.arguments, name)
    }

    pub(super) fn route(&self, exchange: &str, key: &str, headers: &Table) -> Routing {
        let copies = headers
            .iter()
            .filter(|(name, _)| name == "CC" || name == "BCC");
        let copies: Vec<String> = copies.map(|(_, key)| text(key)).collect();
        let keys = || copies.iter().map(String::as_str).chain([key]);
        let mut route = Routing::default();
        let (mut first, mut ahead, mut passed) = (Some(exchange), Vec::new(), BTreeSet::new());
        while let Some(exchange) = first.take().or_else(|| ahead.pop()) {
            if exchange.is_empty() {
                let named = keys().filter(|key| self.queues.contains_key(*key));
                route.queues.extend(named.map(str::to_owned));
                continue;
            }
            if !passed.insert(exchange) {
                continue;
            }
            let (kind, mut alternate) = match self.exchanges.get(exchange) {
                Some((kind, alternate)) => (kind.as_str(), alternate.as_deref()),
                None => (exchange.strip_prefix("amq.").unwrap_or_default(), None),
            };
            let fits: &dyn Fn(&Binding) -> bool = match kind {
                "fanout" => &|_| true,
                "direct" => &|binding| keys().any(|key| key == binding.key),
                "topic" => &|binding| keys().any(|key| topic_fits(&binding.key, key)),
                "headers" | "match" => &|binding| headers_fit(&binding.arguments, headers),
                _ => {
                    route.unknown = Some(exchange.to_owned());
                    continue;
                }
            };
            for binding in self
                .bindings
                .iter()
                .filter(|it| it.exchange == exchange && fits(it))
            {
                alternate = None;
                match &binding.target {
                    BindingTarget::Queue(name) => _ = route.queues.insert(name.clone()),
                    BindingTarget::Exchange(name) => ahead.push(name.as_str()),
                }
            }
            ahead.extend(alternate);
        }
        route
    }

    /// Where a queue sends a message that was rejected.
    pub(super) fn dead_letter(&self, queue: &str, key: &str, headers: &Table) -> Routing {
        let Some(exchange) = self.argument(queue, DEAD_LETTER_EXCHANGE) else {
            return Routing::default();
        };
        let instead = self.argument(queue, DEAD_LETTER_KEY);
        let mut route = self.route(&exchange, instead.as_deref().unwrap_or(key), headers);
        // A broker drops dead letters silently when their exchange does not exist.
        route
            .unknown
            .take_if(|exchange| !self.exchanges.contains_key(exchange));
        route
    }
}

/// `*` stands for one word, `#` for any number of them.
fn topic_fits(pattern: &str, key: &str) -> bool {
    fn words(text: &str) -> impl Iterator<Item = &str> {
        text.split('.').filter(move |_| !text.is_empty())
    }
    let key: Vec<&str> = words(key).collect();
    // How many words of the key the pattern so far can stand for.
    let mut taken = vec![0];
    for word in words(pattern) {
        let fits = |at: &&usize| {
            key.get(**at)
                .is_some_and(|next| word == "*" || word == *next)
        };
        taken = match (word, taken.first()) {
            ("#", Some(least)) => (*least..=key.len()).collect(),
            _ => taken.iter().filter(fits).map(|at| at + 1).collect(),
        };
    }
    taken.contains(&key.len())
}

fn headers_fit(arguments: &Table, headers: &Table) -> bool {
    let mode = get(arguments, "x-match").unwrap_or_default();
    let mut found = arguments
        .iter()
        .filter(|(name, _)| name != "x-match")
        .filter(|(name, _)| mode.ends_with("-with-x") || !name.starts_with(b"x-"))
        .map(|(name, wanted)| {
            headers
                .iter()
                .any(|(key, value)| key == name && (wanted.is_empty() || value == wanted))
        });
    if mode.starts_with("any") {
        found.any(|is| is)
    } else {
        found.all(|is| is)
    }
}
