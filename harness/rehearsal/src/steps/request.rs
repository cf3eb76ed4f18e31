//! Steps that count and check the requests to one service, whichever process sends them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::call::Side;
use rehearsal_core::ids::{DependencyName, MessageName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_core::url::match_path;
use rehearsal_engine::rehearsal::Rehearsal;
use rehearsal_gherkin::{
    Argument, DocString, Inputs, Row, StepDefinition, StepError, StepIssue, Table,
};
use rehearsal_manifest::protocol::http::{HTTP, is_read_only};
use rehearsal_manifest::{Manifest, Pattern, StageTrigger};
use rehearsal_proxy::call::ProtocolRequest as _;
use rehearsal_proxy::http::HttpRequest;

use super::content::{Check, Content, ContentRows, read_checks};
use super::count::Count;
use super::waiting::wait_for_count;
use super::{Messages, ScenarioWorld, Step, StepResult};

pub(super) const RECEIVED: &str =
    "the {dependency} received/receives {count} request(s) for {target}";
pub(super) const AWAITED: &str = "the {dependency} received/receives {int} request(s) for {target}";

pub(super) fn counts(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::then(RECEIVED)
            .alias("the {dependency} received/receives {count} request(s)")
            .alias("the {dependency} was called {count} time(s) for {target}")
            .alias("the {dependency} was called {count} time(s)")
            .doc("Counts the requests that the system sent to a service for each message, including \
             reads and failed requests. Without a message, it counts all requests, including health checks.")
            .example("Then the partner received 1 request for M1")
            .run(check_count)
            .with_check(manifest, |manifest: &Manifest, service: DependencyName, _: Count, _: MessageFilter| {
                check_is_service(manifest, &service)
            }),
        StepDefinition::when(AWAITED)
            .alias("the {dependency} received/receives {int} request(s)")
            .alias("the {dependency} has received {int} request(s) for {target}")
            .alias("the {dependency} has received {int} request(s)")
            .doc("Waits until the system has sent at least N requests to a service.")
            .example("When the partner has received 2 requests for M1")
            .run(wait_for_requests)
            .with_check(manifest, |manifest: &Manifest, service: DependencyName, _: usize, _: MessageFilter| {
                check_is_service(manifest, &service)
            }),
    ]
}

/// Returns the steps that check what the requests contain, and when they were sent.
pub(super) fn contents(manifest: &Arc<Manifest>) -> Vec<Step> {
    const REQUESTS: &str = "every/each/the/all/both request(s)/attempt(s)";
    const HAS: &str = "has/have/had/carries/carry/uses/use";
    const RECEIVED_IT: &str = "the {service} received/receives {content}";
    const EACH_TIME: &str = "on/in every/each attempt/request";
    let subjects = [
        format!("{REQUESTS} to the {{service}} for {{target}}"),
        format!("{REQUESTS} for {{target}} to the {{service}}"),
        format!("{REQUESTS} to the {{service}}"),
        format!("{REQUESTS} for {{target}}"),
        REQUESTS.to_owned(),
    ];
    let mut content = StepDefinition::then(format!("{} {HAS} {{content}}", subjects[0]));
    content.aliases.extend(
        subjects[1..]
            .iter()
            .map(|subject| format!("{subject} {HAS} {{content}}")),
    );
    content
        .aliases
        .extend(subjects.iter().map(|subject| format!("{subject} {HAS}")));
    for start in [RECEIVED_IT, "{content}"] {
        content.aliases.push(format!("{start} {EACH_TIME}"));
        content
            .aliases
            .push(format!("{start} {EACH_TIME} for {{target}}"));
    }
    content.aliases.push(RECEIVED_IT.to_owned());
    content
        .aliases
        .push(format!("{RECEIVED_IT} for {{target}}"));
    let apart = |subject: &String| format!("{subject} is/are at least {{duration}} apart");
    let mut gap = StepDefinition::then(apart(&subjects[0]));
    gap.aliases.extend(subjects[1..].iter().map(apart));
    vec![
        content
            .with_synonyms("header body field json payload idempotency key same sent contains")
            .doc(
                "Checks the [content](#check-content) of the requests to a service, including those \
                 that failed. The row `only` selects a route. Fails if there is no request.",
            )
            .example(format!(
                "Then every request to the {} for M1 has\n  \
                 | header Content-Type | application/json          |\n  \
                 | $.amount            | 100                       |\n  \
                 | idempotency key     | the same on every attempt |",
                example_service(manifest),
            ))
            .read_and_run(manifest, read_content_checks, check_contents),
        gap.alias("{target} is/are retried after at least {duration}")
            .with_synonyms("waits backoff retry retrying later second next sooner between")
            .doc(
                "Checks the time between the starts of two attempts of one request. If no request \
                 was repeated, the scenario is inconclusive.",
            )
            .example(format!("Then the requests to the {} for M1 are at least 2s apart", example_service(manifest)))
            .read_and_run(
                manifest,
                |manifest: &Manifest, service: Service, target: MessageFilter, minimum: Duration| {
                    Ok::<_, StepError>((service.selection(manifest, target, None)?, minimum))
                },
                check_gaps,
            ),
    ]
}

/// Returns the stages that follow a write to an HTTP service, each with that service and its request.
///
/// The name of a terminal state is left out, and so is one that another step counts in the same words.
pub(super) fn write_stages(
    manifest: &Manifest,
) -> impl Iterator<Item = (&str, &DependencyName, &str, &str)> {
    manifest.stages.iter().filter_map(|(name, stage)| {
        let StageTrigger::Call {
            side: Side::After,
            dependency,
            pattern: Pattern::Request { method, path },
        } = &stage.trigger
        else {
            return None;
        };
        let name = name.as_str();
        let is_taken = manifest.terminal.contains_key(name)
            || ["received", "delivered", "sent"].contains(&name);
        let has_routes = manifest
            .dependencies
            .get(dependency)
            .is_some_and(|service| !service.routes().is_empty());
        (!is_taken && has_routes && !is_read_only(method)).then_some((
            name,
            dependency,
            method.as_str(),
            path.as_str(),
        ))
    })
}

/// Returns the step that counts how often a service did what a stage stands for.
pub(super) fn writes(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::then("the {service} {write} {messages} {count} time(s)")
            .alias("{messages} is/are {write} {count} time(s)")
            .with_synonyms("performed applied really service provider")
            .doc(
                "Counts how often a service performed the request of this stage. A request that it \
                 refused, or recognized as a repeat, does not count.",
            )
            .example("Then the provider charged M1 exactly 1 time")
            .read_and_run(manifest, read_writes, check_writes),
    ]
}

fn read_writes(
    manifest: &Manifest,
    Service(subject): Service,
    stage: String,
    messages: Messages,
    expected: Count,
) -> Result<(Messages, String, Count), StepError> {
    let is_own = |(name, service, ..): (&str, &DependencyName, &str, &str)| {
        name == stage && service.as_str().eq_ignore_ascii_case(&subject)
    };
    // `the worker charged M1 once` means the same as `the provider charged M1 once`.
    let is_process = manifest
        .processes
        .keys()
        .any(|role| role.as_str() == subject);
    if subject.is_empty() || is_process || write_stages(manifest).any(is_own) {
        return Ok((messages, stage, expected));
    }
    Err(StepError::invalid(format!(
        "stage `{stage}` is not a request to the {subject}"
    )))
}

async fn check_writes(
    world: &mut ScenarioWorld,
    (messages, stage, expected): (Messages, String, Count),
) -> StepResult {
    world.check_countable(&messages, expected).await?;
    let rehearsal = world.wait_until_idle().await?;
    let mut stages = write_stages(rehearsal.manifest());
    let (_, service, method, path) = stages
        .find(|(name, ..)| *name == stage)
        .expect("the parameter accepts only these stages");
    let is_of_stage = |event: &Event| {
        let Event::Performed {
            dependency,
            request,
            ..
        } = event
        else {
            return false;
        };
        let (own_method, own_path) = request.split_once(' ').unwrap_or_default();
        dependency == service
            && (method == "*" || method == own_method)
            && match_path(path, own_path).is_some()
    };
    rehearsal.observer().with_ledger(|evidence, ledger| {
        let entries = evidence
            .entries
            .iter()
            .filter(|entry| is_of_stage(&entry.event));
        let performed: BTreeSet<u64> = entries.map(|entry| entry.seq).collect();
        messages.iter().try_for_each(|message| {
            let writes = ledger
                .accounts
                .get(message)
                .into_iter()
                .flat_map(|account| &account.writes);
            let writes: Vec<u64> = writes
                .copied()
                .filter(|seq| performed.contains(seq))
                .collect();
            let result = expected.check(format!("times that {message} was {stage}"), writes.len());
            result.map_err(|error| error.with_entries(writes))
        })
    })
}

/// Returns a name for the `{service}` of an example, which any word would match.
fn example_service(manifest: &Manifest) -> &str {
    let mut dependencies = manifest.dependencies.iter();
    let written = dependencies.find(|(_, dependency)| {
        let mut routes = dependency.routes().iter();
        routes.any(|route| route.is_write(&route.method))
    });
    written.map_or("service", |(name, _)| name.as_str())
}

/// The `{service}` parameter. It is empty if the step leaves it out.
struct Service(String);

impl Argument for Service {
    const KINDS: &[&str] = &["service"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        Some(Self(inputs.text()?.to_owned()))
    }
}

/// The requests that a step is about.
struct Selection {
    service: DependencyName,
    target: MessageFilter,
    /// A method and a path, such as `POST /charges`.
    only: Option<String>,
}

impl Service {
    fn selection(
        self,
        manifest: &Manifest,
        target: MessageFilter,
        only: Option<String>,
    ) -> Result<Selection, StepError> {
        let names = manifest.dependencies.keys();
        let services: Vec<&str> = names
            .filter(|name| manifest.protocol_of(name).key() == HTTP.key())
            .map(DependencyName::as_str)
            .collect();
        let service = match (self.0.as_str(), services.as_slice()) {
            ("", [only]) => Ok(*only),
            ("", _) => Err("cannot tell which service this step means".to_owned()),
            (name, _) => (services.iter().copied())
                .find(|service| service.eq_ignore_ascii_case(name))
                .ok_or_else(|| format!("`{name}` is not an HTTP service")),
        };
        let help = format!(
            "write `every request to the NAME`; the HTTP services are: {}",
            services.join(", ")
        );
        let service = service.map_err(|error| StepError::invalid(error).with_help(help))?;
        Ok(Selection {
            service: service.into(),
            target,
            only,
        })
    }
}

fn read_content_checks(
    manifest: &Manifest,
    service: Service,
    target: MessageFilter,
    inline: ContentRows,
    table: Option<Table>,
    body: Option<DocString>,
) -> Result<(Selection, Vec<Check>), Vec<StepIssue>> {
    let mut only = None;
    let checks = read_checks(inline, table, body, |name, value| {
        only = only
            .take()
            .or_else(|| (name == "only").then(|| value.to_owned()));
        name == "only"
    })?;
    if checks.is_empty() {
        let error = StepError::invalid("this step requires a table or a doc string");
        return Err(error
            .with_help("add a row such as `| header Accept | text/plain |`")
            .into());
    }
    Ok((service.selection(manifest, target, only)?, checks))
}

/// Returns the requests to `service` that match the filter `only`. A request for several messages is
/// listed once for each.
pub(super) fn request_contents(
    rehearsal: &Rehearsal,
    service: &DependencyName,
    only: Option<&str>,
) -> Result<Vec<Content>, StepError> {
    let Some(requests) = rehearsal.observer().requests(service) else {
        let reason =
            format!("cannot check the requests to the {service}: there were too many to keep");
        return Err(StepError::inconclusive(reason));
    };
    let key_headers = rehearsal.key_headers(service);
    let routes = rehearsal.manifest().dependencies[service].routes();
    let mut contents = Vec::new();
    for recorded in requests {
        let request = recorded.call.request.get::<HttpRequest>();
        let Some(request) =
            request.filter(|request| only.is_none_or(|only| request.matches_filter(only)))
        else {
            continue;
        };
        if request.is_truncated {
            let reason =
                format!("cannot check the requests to the {service}: a body was too long to keep");
            return Err(StepError::inconclusive(reason));
        }
        let mut lines = routes
            .iter()
            .map(rehearsal_manifest::protocol::http::Route::request_line);
        let content = Content {
            entry: recorded.entry,
            message: None,
            destination: lines
                .find(|line| request.matches_filter(line))
                .unwrap_or_else(|| request.describe()),
            path: Some(request.path.clone()),
            headers: request.headers.to_vec(),
            key_headers: key_headers.clone(),
            body: request.body.to_vec(),
            is_read: is_read_only(&request.method),
        };
        contents.extend(recorded.messages.iter().map(|message| Content {
            message: Some(message.clone()),
            ..content.clone()
        }));
        contents.extend(recorded.messages.is_empty().then_some(content));
    }
    Ok(contents)
}

/// Waits until the system is idle, and returns the selected requests. Each message must have one.
async fn select(
    world: &mut ScenarioWorld,
    selection: &Selection,
) -> Result<Vec<Content>, StepError> {
    let Selection {
        service,
        target,
        only,
    } = selection;
    let messages = world.selected(target);
    world
        .check_submitted(messages.as_deref().unwrap_or_default())
        .await?;
    let mut requests = request_contents(world.wait_until_idle().await?, service, only.as_deref())?;
    let route = only
        .as_ref()
        .map_or_else(String::new, |only| format!(" `{only}`"));
    let name = format!("requests{route} to the {service}");
    let Some(messages) = messages else {
        Count::SOME.check(name, requests.len())?;
        return Ok(requests);
    };
    let count = |message| {
        requests
            .iter()
            .filter(|request| request.message.as_ref() == message)
            .count()
    };
    for message in &messages {
        let name = format!("{name} for {message}");
        Count::SOME.check_uncertain(
            name,
            count(Some(message)),
            count(None),
            "some requests match no message",
        )?;
    }
    requests.retain(|request| {
        request
            .message
            .as_ref()
            .is_some_and(|message| messages.contains(message))
    });
    Ok(requests)
}

async fn check_contents(
    world: &mut ScenarioWorld,
    (selection, checks): (Selection, Vec<Check>),
) -> StepResult {
    let requests = select(world, &selection).await?;
    checks
        .iter()
        .try_for_each(|check| check.verify(&requests, "request"))
}

async fn check_gaps(
    world: &mut ScenarioWorld,
    (selection, minimum): (Selection, Duration),
) -> StepResult {
    let requests = select(world, &selection).await?;
    let history = world.running().await?.history();
    history.read(|entries| {
        let time_of = |seq: u64| {
            let index = entries.binary_search_by_key(&seq, |entry| entry.seq).ok()?;
            Some(Duration::from_micros(entries[index].at_us))
        };
        check_minimum_gap(&requests, minimum, time_of)
    })
}

/// Checks the time between the attempts of each request. `time_of` reads the time of a history entry.
fn check_minimum_gap(
    requests: &[Content],
    minimum: Duration,
    time_of: impl Fn(u64) -> Option<Duration>,
) -> StepResult {
    let mut latest = BTreeMap::new();
    let mut is_repeated = false;
    for request in requests {
        let Some(message) = &request.message else {
            continue;
        };
        let Some(previous) = latest.insert((message, &request.destination), request.entry) else {
            continue;
        };
        let Some((from, to)) = time_of(previous).zip(time_of(request.entry)) else {
            return Err(StepError::inconclusive(
                "cannot time the requests: the history is too long",
            ));
        };
        is_repeated = true;
        let gap = to.saturating_sub(from);
        if gap < minimum {
            let name = format!("time between the requests for {message}");
            let row = Row::new(name, format!("at least {minimum:?}"), format!("{gap:.3?}"));
            let error = StepError::mismatch(
                format!("a request for {message} was repeated too soon"),
                vec![row],
            );
            return Err(error.with_entries(vec![previous, request.entry]));
        }
    }
    if is_repeated {
        return Ok(());
    }
    Err(StepError::inconclusive(
        "no request was repeated, so there is no interval to check",
    ))
}

fn check_is_service(manifest: &Manifest, name: &DependencyName) -> StepResult {
    if manifest.protocol_of(name).is_service() {
        return Ok(());
    }
    let error = StepError::invalid(format!("`{name}` is not a service"));
    let process = manifest.processes.keys().next();
    let process = process.map_or("PROCESS", |process| process.as_str());
    Err(error.with_help(format!(
        "count the calls of a process: `the {process} made 2 calls of \"CALL\"`"
    )))
}

async fn check_count(
    world: &mut ScenarioWorld,
    service: DependencyName,
    expected: Count,
    target: MessageFilter,
) -> StepResult {
    let total = total_requests(world.wait_until_idle().await?, &service);
    let Some(messages) = world.selected(&target) else {
        return expected.check(format!("requests to the {service}"), total);
    };
    world.check_countable(&messages, expected).await?;
    let history = world.running().await?.history();
    for message in &messages {
        let name = format!("requests to the {service} for {message}");
        let requests = history.read(|entries| Requests::count(entries, &service, message));
        // A long history drops routine calls from memory, but `total` comes from a tally that still
        // includes them. If the numbers differ, the count for this message may be too low.
        if requests.total < total {
            let reason = format!("cannot count the {name}: the history is too long");
            return Err(StepError::inconclusive(reason));
        }
        if requests.is_undecided(expected) {
            let reason = format!("cannot count the {name}: some requests match no message");
            return Err(StepError::inconclusive(reason));
        }
        expected.check(name, requests.own)?;
    }
    Ok(())
}

async fn wait_for_requests(
    world: &mut ScenarioWorld,
    service: DependencyName,
    minimum: usize,
    target: MessageFilter,
) -> StepResult {
    let name = format!("requests to the {service}");
    let Some(messages) = world.selected(&target) else {
        let count = |rehearsal: &Rehearsal| total_requests(rehearsal, &service);
        return wait_for_count(world, &name, minimum, count).await;
    };
    for message in &messages {
        let count = |rehearsal: &Rehearsal| {
            rehearsal
                .history()
                .read(|entries| Requests::count(entries, &service, message).own)
        };
        wait_for_count(world, &format!("{name} for {message}"), minimum, count).await?;
    }
    Ok(())
}

fn total_requests(rehearsal: &Rehearsal, service: &DependencyName) -> usize {
    rehearsal.history().tally(|tally| {
        tally
            .call_groups()
            .filter(|group| group.normalized.dependency == *service)
            .flat_map(|group| group.at_us.all())
            .count()
    })
}

/// The numbers of requests to one service.
#[derive(Default)]
struct Requests {
    total: usize,
    /// The requests for one message.
    own: usize,
    /// The requests that match no message.
    unattributed: usize,
}

impl Requests {
    fn count(entries: &[Entry], service: &DependencyName, subject: &MessageName) -> Self {
        let mut requests = Self::default();
        let mut performed = 0;
        for entry in entries {
            match &entry.event {
                Event::Called {
                    caller,
                    dependency,
                    messages,
                    ..
                } if dependency == service && caller.incarnation().is_some() => {
                    requests.total += 1;
                    requests.own += usize::from(messages.contains(subject));
                    requests.unattributed += usize::from(messages.is_empty());
                }
                Event::Performed {
                    dependency,
                    message: Some(message),
                    ..
                } if dependency == service && message == subject => performed += 1,
                _ => {}
            }
        }
        // If the job ID becomes known after a request, the `Called` entry lacks the message, and
        // only the stub's `Performed` entry has it. Use the higher of the two counts.
        requests.own = requests.own.max(performed);
        requests
    }

    /// Returns whether the unattributed requests could explain a count that is too low.
    fn is_undecided(&self, expected: Count) -> bool {
        let fits = |count: usize| expected.contains(i64::try_from(count).unwrap_or(i64::MAX));
        !fits(self.own) && (self.own..=self.own + self.unattributed).any(fits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_the_attempts_of_each_message() {
        let request = |message: &str, entry| Content {
            entry,
            message: Some(message.into()),
            ..Content::default()
        };
        let requests = [request("M1", 1), request("M2", 2), request("M1", 4)];
        let check = |requests: &[Content], seconds| {
            check_minimum_gap(requests, Duration::from_secs(seconds), |entry| {
                Some(Duration::from_secs(entry))
            })
        };
        assert!(check(&requests, 3).is_ok());
        assert!(matches!(check(&requests, 4), Err(StepError::Failed { .. })));
        assert!(matches!(
            check(&requests[..2], 1),
            Err(StepError::Inconclusive(_))
        ));
    }

    #[test]
    fn unattributed_request_excuses_only_a_count_that_it_could_complete() {
        let requests = Requests {
            total: 2,
            own: 1,
            unattributed: 1,
        };
        let undecided = [0, 1, 2, 3].map(|count| requests.is_undecided(Count::exactly(count)));
        assert_eq!(undecided, [false, false, true, false]);
    }
}
