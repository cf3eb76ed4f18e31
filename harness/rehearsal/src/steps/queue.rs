//! Assertions on the messages that one queue holds or has received.

use std::collections::BTreeMap;
use std::sync::Arc;

use indexmap::IndexMap;
use rehearsal_checker::check::{Evidence, Ledger};
use rehearsal_checker::history::Event;
use rehearsal_core::ids::MessageName;
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::rehearsal::Observer;
use rehearsal_gherkin::{Argument, DocString, Inputs, StepDefinition, StepError, StepKind, Table};
use rehearsal_manifest::Manifest;

use super::content::{Check, Content, ContentRows, read_checks};
use super::count::Count;
use super::total::latest_entry;
use super::{Messages, Parsed, ScenarioWorld, Step, StepResult};

const HOLDS: &str = "holds/hold/contains/has";
const SENT: &str = "was/were sent/published to";

pub(super) fn definitions(manifest: &Arc<Manifest>) -> Vec<Step> {
    let holds = with_content(
        StepDefinition::then(format!(
            "{{place}} {HOLDS} {{count}} message(s) for {{target}} with {{content}}"
        )),
        &[
            format!("{{place}} {HOLDS} {{count}} message(s) for {{target}}"),
            format!("{{place}} {HOLDS} {{count}} message(s)"),
            format!("{{place}} {HOLDS} a/the message for {{target}}"),
            "{target} is/are in/on {place}".to_owned(),
        ],
    );
    let sent = with_content(
        StepDefinition::then(
            "{place} received/receives {count} message(s) for {target} with {content}",
        ),
        &[
            "{place} received/receives {count} message(s) for {target}".to_owned(),
            "{place} received/receives {count} message(s)".to_owned(),
            "{place} received/receives a message for {target}".to_owned(),
            format!("{{target}} {SENT} {{place}}"),
        ],
    );
    vec![
        holds
            .alias(format!("{{place}} {HOLDS} {{target}}"))
            .alias("{count} message(s) is/are in/on {place}")
            .with_synonyms("dlq moved output event result")
            .doc(
                "Counts the messages that a queue holds, for each message or in total. Without a \
                 count, it must hold at least one. A table or a doc string checks their \
                 [content](#check-content).",
            )
            .example("Then the dead-letter queue holds 1 message for M1")
            .read_and_run(manifest, expectation(Reading::Holds), check),
        sent.alias(format!("{{count}} message(s) {SENT} {{place}}"))
            .alias(format!(
                "{{count}} message(s) for {{target}} {SENT} {{place}}"
            ))
            .alias(format!("a message for {{target}} {SENT} {{place}}"))
            .alias(format!("{{target}} {SENT} {{place}} {{count}} time(s)"))
            .alias("{target} was/were sent/published {count} time(s) to {place}")
            .with_synonyms("output event result emitted forwarded")
            .doc(
                "Like the previous step, but also counts the messages that a consumer has since \
                 deleted.",
            )
            .example("Then the queue jobs received 1 message for M1")
            .read_and_run(manifest, expectation(Reading::Received), check),
        StepDefinition::then("{target} is/are not in/on {place}")
            .also(StepKind::When)
            .alias("{place} is empty")
            .alias("{place} does not hold/contain {target}")
            .with_synonyms("dlq nothing")
            .doc("Checks that a queue holds none of the messages, or no message at all.")
            .example("Then the dead-letter queue is empty")
            .read_and_run(
                manifest,
                |manifest: &Manifest, target: MessageFilter, place: Place| {
                    Expectation::new(manifest, place, Count::exactly(0), target)
                },
                check,
            ),
    ]
}

/// Returns the step that waits for a condition which [`definitions`] can check.
pub(super) fn conditions(manifest: &Arc<Manifest>) -> Vec<Step> {
    // Only the counts of an idle system tell which message is a dead letter.
    vec![
        StepDefinition::when("{messages} is/are in/on {place}")
            .doc("Waits until the system is idle. The queue must then hold each message.")
            .example("When M1 is in the dead-letter queue")
            .read_and_run(
                manifest,
                |manifest: &Manifest, messages: Messages, place: Place| {
                    Expectation::new(manifest, place, Count::SOME, MessageFilter::Only(messages))
                },
                check,
            ),
    ]
}

/// Waits until the system is idle, and checks that `place` holds `message`.
pub(super) async fn check_holds(
    world: &mut ScenarioWorld,
    place: Place,
    message: MessageName,
) -> StepResult {
    let target = MessageFilter::Only(vec![message]);
    let expectation = Expectation::new(world.manifest(), place, Count::SOME, target)?;
    check(world, expectation).await
}

/// Adds each wording as an alias: by itself, before a table, and with its content in the sentence.
fn with_content(mut definition: StepDefinition, wordings: &[String]) -> StepDefinition {
    for wording in wordings {
        for ending in ["", " with", " with {content}"] {
            let alias = format!("{wording}{ending}");
            if alias != definition.expression {
                definition = definition.alias(alias);
            }
        }
    }
    definition
}

/// The `{place}` parameter: one queue, or all queues of one kind.
#[derive(Clone, Debug)]
pub(super) struct Place(String);

impl Place {
    /// Returns the pattern of the parameter. Only a known name can come last, because any other word
    /// there may belong to the rest of the sentence, as in `the queue twice`.
    pub(super) fn pattern(manifest: &Manifest) -> String {
        const ANY_NAME: &str = r#"the "?[A-Za-z0-9_.-]+"? (?:queue|topic)"#;
        let known = manifest
            .queues()
            .map(|(_, name)| format!(r#"(?:the (?:queue|topic) )?"?{}"?"#, regex::escape(name)));
        let forms: Vec<String> = known.chain([ANY_NAME.to_owned()]).collect();
        format!("(?:{})", forms.join("|"))
    }

    /// Returns the name in the text of the parameter.
    pub(super) fn name(text: &str) -> Option<&str> {
        let words: Vec<&str> = text.split(' ').collect();
        let (["the", "queue" | "topic", name] | ["the", name, "queue" | "topic"] | [name]) = *words
        else {
            return None;
        };
        Some(name.trim_matches('"')).filter(|name| !name.is_empty())
    }

    pub(super) fn new(name: &str) -> Self {
        Self(name.to_owned())
    }

    /// Returns the names of the queues in the manifest.
    pub(super) fn queues(&self, manifest: &Manifest) -> Result<Vec<String>, StepError> {
        let name = self.0.as_str();
        let is_declared = manifest.queues().any(|(_, queue)| queue == name);
        let selected = manifest.queues().filter(|(dependency, queue)| {
            let is_dead = manifest.dependencies[*dependency]
                .config
                .is_dead_letter(queue);
            let is_output = manifest.is_output_queue(dependency, queue);
            match name {
                _ if is_declared => *queue == name,
                "dead-letter" => is_dead,
                "output" => is_output,
                "input" => !is_dead && !is_output,
                _ => false,
            }
        });
        let queues: Vec<String> = selected.map(|(_, queue)| queue.clone()).collect();
        if !queues.is_empty() {
            return Ok(queues);
        }
        let known: Vec<&str> = manifest.queues().map(|(_, queue)| queue.as_str()).collect();
        let help = match name {
            "dead-letter" => "set `dead_letter` on a queue in the manifest".to_owned(),
            "output" => "set `consumed: false` on a queue in the manifest".to_owned(),
            _ => format!("its queues are: {}", known.join(", ")),
        };
        Err(StepError::invalid(format!("the manifest has no `{name}` queue")).with_help(help))
    }
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the {} queue", self.0)
    }
}

impl Argument for Place {
    const KINDS: &[&str] = &["place"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        inputs.text().map(Self::new)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reading {
    Holds,
    Received,
}

struct Expectation {
    reading: Reading,
    place: Place,
    queues: Vec<String>,
    count: Count,
    target: MessageFilter,
    checks: Vec<Check>,
}

impl Expectation {
    fn new(
        manifest: &Manifest,
        place: Place,
        count: Count,
        target: MessageFilter,
    ) -> Result<Self, StepError> {
        Ok(Self {
            reading: Reading::Holds,
            queues: place.queues(manifest)?,
            place,
            count,
            target,
            checks: Vec::new(),
        })
    }
}

/// Returns the argument parser for a step that counts messages.
fn expectation(
    reading: Reading,
) -> impl Fn(
    &Manifest,
    Place,
    Count,
    MessageFilter,
    ContentRows,
    Option<Table>,
    Option<DocString>,
) -> Parsed<Expectation>
+ Clone {
    move |manifest, place, count, target, inline, table, body| {
        let checks = read_checks(inline, table, body, |_, _| false)?;
        if !checks.is_empty() && count.is_exactly(0) {
            let error = StepError::invalid("cannot check the content of 0 messages");
            return Err(error
                .with_help("every counted message must have this content")
                .into());
        }
        let expectation = Expectation::new(manifest, place, count, target)?;
        Ok(Expectation {
            reading,
            checks,
            ..expectation
        })
    }
}

/// A message that was sent to a queue.
#[derive(Debug)]
pub(super) struct Queued {
    /// The sequence number of the history entry for the send.
    pub(super) entry: u64,
    id: String,
    /// The scenario's messages that it belongs to.
    pub(super) owners: Vec<MessageName>,
    /// The queue that it was sent to, and the queue in which a call last showed it.
    pub(super) sent_to: String,
    seen_in: String,
    was_delivered: bool,
    is_deleted: bool,
}

/// Returns all queue messages in the order in which they were sent.
pub(super) fn queue_messages(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Queued> {
    let name_of = |queue: &str| {
        let found = evidence.manifest.find_queue(None, queue);
        found.map_or(queue, |(_, name)| name).to_owned()
    };
    let mut all: IndexMap<&str, Queued> = IndexMap::new();
    for entry in evidence.entries {
        let (id, queue, is_delivery) = match &entry.event {
            Event::Sent {
                message_id, queue, ..
            } => (message_id, queue, false),
            Event::Delivered {
                message_id, queue, ..
            } => (message_id, queue, true),
            Event::Deleted {
                message_id: Some(id),
                kept: None | Some(false),
                ..
            } => {
                all.entry(id).and_modify(|queued| queued.is_deleted = true);
                continue;
            }
            _ => continue,
        };
        let queued = all.entry(id).or_insert_with(|| Queued {
            entry: entry.seq,
            id: id.to_string(),
            owners: Vec::new(),
            sent_to: name_of(queue),
            seen_in: name_of(queue),
            was_delivered: false,
            is_deleted: false,
        });
        // The harness records its own send late, so only a delivery is newer than what is known.
        if is_delivery {
            queued.seen_in = name_of(queue);
            queued.was_delivered = true;
            queued.is_deleted = false;
        }
    }
    for (message, account) in &ledger.accounts {
        for id in account.sent.keys() {
            all.entry(id)
                .and_modify(|queued| queued.owners.push(message.clone()));
        }
    }
    all.into_values().collect()
}

impl Queued {
    /// Returns the queues that can hold the message now. `counts` has the size of each queue.
    ///
    /// No call shows that a server moves a message to a dead-letter queue. The message has moved if
    /// its own queue is empty, and has stayed if the dead-letter queue is. Otherwise both are possible.
    fn locations<'q>(
        &'q self,
        manifest: &'q Manifest,
        counts: &BTreeMap<String, i64>,
    ) -> Vec<&'q String> {
        if self.is_deleted {
            return Vec::new();
        }
        let has_messages = |queue: &&String| counts.get(*queue).is_some_and(|count| *count > 0);
        let own = Some(&self.seen_in).filter(has_messages);
        let owner = manifest.queues().find(|(_, queue)| **queue == self.seen_in);
        let config = owner.map(|(dependency, _)| &manifest.dependencies[dependency].config);
        let Some(config) = config.filter(|config| !config.is_dead_letter(&self.seen_in)) else {
            return Vec::from_iter(own);
        };
        let policy = config.redrive_policy(&self.seen_in);
        if own.is_some() && (!self.was_delivered || policy.is_none()) {
            return Vec::from_iter(own);
        }
        let dead = config.queues().into_iter().filter(|queue| {
            policy.map_or_else(
                || config.is_dead_letter(queue),
                |policy| policy.queue == **queue,
            )
        });
        own.into_iter().chain(dead.filter(has_messages)).collect()
    }
}

async fn check(world: &mut ScenarioWorld, expected: Expectation) -> StepResult {
    let Expectation {
        reading,
        place,
        queues,
        count,
        ..
    } = &expected;
    let messages = world.selected(&expected.target);
    world
        .check_countable(messages.as_deref().unwrap_or_default(), *count)
        .await?;
    let counts = world.snapshot().await?.queues;
    let manifest = Arc::clone(world.manifest());
    let observer = Arc::clone(world.running().await?.observer());
    let all = observer.with_ledger(queue_messages);
    let mut certain = Vec::new();
    let mut possible = Vec::new();
    for queued in &all {
        let locations = queued.locations(&manifest, &counts);
        let inside = locations
            .iter()
            .filter(|queue| queues.contains(queue))
            .count();
        let was_inside = queues.contains(&queued.sent_to) || queues.contains(&queued.seen_in);
        if *reading == Reading::Received && was_inside || inside > 0 && inside == locations.len() {
            certain.push(queued);
        } else if inside > 0 {
            possible.push(queued);
        }
    }
    let verb = if *reading == Reading::Holds {
        "in"
    } else {
        "sent to"
    };
    let name = format!("messages {verb} {place}");
    if messages.is_none() && *reading == Reading::Holds {
        let total: i64 = queues.iter().filter_map(|queue| counts.get(queue)).sum();
        let entries = certain.iter().map(|queued| queued.entry).collect();
        count
            .check(name.clone(), total)
            .map_err(|error| error.with_entries(entries))?;
    } else if messages.is_none() {
        count.check_uncertain(name.clone(), certain.len(), possible.len(), UNCERTAIN)?;
    }
    let unowned = certain
        .iter()
        .chain(&possible)
        .filter(|queued| queued.owners.is_empty())
        .count();
    for message in messages.iter().flatten() {
        let own = |list: &[&Queued]| {
            list.iter()
                .filter(|queued| queued.owners.contains(message))
                .count()
        };
        let name = format!("{name} for {message}");
        let result =
            count.check_uncertain(name, own(&certain), own(&possible) + unowned, UNCERTAIN);
        result.map_err(|error| error.with_entries(latest_entry(world, message)))?;
    }
    if expected.checks.is_empty() {
        return Ok(());
    }
    check_contents(
        &observer,
        &certain,
        messages.as_deref(),
        &expected.checks,
        &name,
    )
}

/// Checks the content of the queue messages in `all` that belong to `messages`. `name` describes them.
fn check_contents(
    observer: &Observer,
    all: &[&Queued],
    messages: Option<&[MessageName]>,
    checks: &[Check],
    name: &str,
) -> StepResult {
    let mut contents = Vec::new();
    for queued in all {
        let is_selected = |owner: &&MessageName| messages.is_none_or(|all| all.contains(owner));
        let message = queued.owners.iter().find(is_selected);
        if message.is_none() && messages.is_some() {
            continue;
        }
        let Some(sent) = observer.payloads().sent(&queued.id) else {
            return Err(StepError::inconclusive(format!(
                "cannot check the {name}: their content was not kept"
            )));
        };
        let headers = sent.attributes.iter().map(|attribute| {
            let value = String::from_utf8_lossy(&attribute.value).into_owned();
            (attribute.name.to_ascii_lowercase(), value)
        });
        contents.push(Content {
            entry: queued.entry,
            message: message.cloned(),
            destination: queued.sent_to.clone(),
            headers: headers.collect(),
            body: sent.body.into_bytes(),
            ..Content::default()
        });
    }
    if contents.is_empty() {
        return Err(StepError::inconclusive(format!(
            "there are no {name} whose content can be checked"
        )));
    }
    checks
        .iter()
        .try_for_each(|check| check.verify(&contents, "queue message"))
}

const UNCERTAIN: &str = "a queue message matches no message, or may have become a dead letter";

#[cfg(test)]
mod tests {
    use rehearsal_checker::check::story::HistoryBuilder;

    use super::*;

    #[test]
    fn locates_a_dead_letter_only_if_the_counts_prove_it() {
        let manifest = Manifest::load("../fixtures/judge/dead-letters.yaml".as_ref()).unwrap();
        let history = HistoryBuilder::new()
            .sent("M1", "a")
            .sent("M2", "b")
            .delivered("M2", "b");
        let entries = history.entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        let all = queue_messages(evidence, &Ledger::new(evidence));
        let source = &all[1].sent_to;
        let dead = &Place::new("dead-letter").queues(&manifest).unwrap()[0];
        let counts =
            |left, dead_letters| [(source.clone(), left), (dead.clone(), dead_letters)].into();
        assert_eq!(all[1].locations(&manifest, &counts(2, 0)), [source]);
        assert_eq!(all[1].locations(&manifest, &counts(0, 2)), [dead]);
        assert_eq!(all[1].locations(&manifest, &counts(1, 1)), [source, dead]);
        assert_eq!(all[0].locations(&manifest, &counts(1, 1)), [source]);
    }
}
