//! Parses the value of `--submit`. The value is either an HTTP request such as `POST /orders
//! {"item": "${message.name}"}`, or a queue name and a message body such as `orders {"id":
//! "${message.key}"}`.

use serde_json::{Map, Value, json};

use super::draft::{Draft, Process, Submit, Todo, manifest_name, quoted};
use super::{InitError, listen};

const SUBMIT_HELP: &str = "use --submit 'POST /orders {\"item\": \"${message.name}\"}' for an HTTP request, \
    --submit 'orders {\"id\": \"${message.key}\"}' for a queue, or --submit-command for a program";
/// Words in the names of processes that serve an API, with the most likely first.
const API_WORDS: &[&str] = &[
    "api", "web", "http", "server", "rails", "app", "back", "gateway",
];

/// Sets `messages.submit` from the values of `--submit` and `--header`.
pub(super) fn add(
    draft: &mut Draft,
    spec: Option<&str>,
    headers: &[String],
) -> Result<(), InitError> {
    let Some(spec) = spec else {
        suggest(draft);
        return Ok(());
    };
    // The brace of a placeholder does not start the body.
    let mut braces = spec.match_indices(['{', '[']).map(|(at, _)| at);
    let start = braces.find(|at| spec[..*at].ends_with(char::is_whitespace));
    let (target, body) = spec.split_at(start.unwrap_or(spec.len()));
    let body = start.map(|_| serde_json::from_str::<Value>(body));
    let body = body.transpose().map_err(|error| {
        let message = format!("the body in `--submit` is not valid JSON: {error}");
        InitError::new(message, SUBMIT_HELP)
    })?;
    let words: Vec<&str> = target.split_whitespace().collect();
    match words.as_slice() {
        [process @ .., method, path] if process.len() < 2 && path.starts_with('/') => {
            let index = match process.first() {
                Some(name) => Some(named_process(draft, name)?),
                None => choose_api(draft),
            };
            let name = index.map_or("api", |index| &draft.processes[index].name);
            let line = format!("{method} {path}");
            let headers = parse_headers(headers)?;
            draft.submit = request(name, &line, headers.as_ref(), body.as_ref());
            if let Some(index) = index {
                listen::make_entry_point(draft, index);
            }
        }
        [_] if !headers.is_empty() => {
            return Err(InitError::new(
                "`--header` needs an HTTP request, but `--submit` names a queue",
                "remove `--header`",
            ));
        }
        [queue] => {
            let queue = find_or_declare_queue(draft, queue)?;
            draft.submit = to_queue(&queue, body);
        }
        _ => {
            return Err(InitError::new(
                format!(
                    "invalid value `{spec}` for `--submit`: expected a request or a queue name, and then only a JSON body; \
                     for a form, set `messages.submit.form` in the manifest"
                ),
                SUBMIT_HELP,
            ));
        }
    }
    Ok(())
}

/// Submits to the only queue if that is safe to assume. Otherwise writes an example, and marks it as
/// a gap that the user must fill. A request is always a gap, because a wrong one can seem to work: a
/// redirect to a login page counts as an accepted message.
fn suggest(draft: &mut Draft) {
    let has_library = draft
        .dependencies
        .iter()
        .any(|dependency| dependency.uses.is_some());
    let queues = queues(draft);
    let missing = if let Some(api) = choose_listening_api(draft) {
        let body = json!({ "id": "${message.key}" });
        draft.submit = request(&api, "POST /path", None, Some(&body));
        "the request that starts a job"
    } else if let Some(queue) = queues.first()
        && !has_library
    {
        // A library would expect its own format instead of this plain body.
        draft.submit = to_queue(queue, None);
        if queues.len() == 1 {
            return;
        }
        "the queue and the body of a job"
    } else {
        draft.submit = command(
            draft,
            vec!["./enqueue".to_owned(), "${message.key}".to_owned()],
        );
        "a command that enqueues one job"
    };
    draft.submit_gap = Some(format!(
        "run `rehearse harvest`, or replace `messages.submit` with {missing}"
    ));
}

/// Like [`choose_api`], but returns the name of the process, and only if it listens.
fn choose_listening_api(draft: &mut Draft) -> Option<String> {
    let index = choose_api(draft)?;
    // Harvested requests need a process to go to. Only these names leave no doubt that one listens.
    if ["api", "web"].contains(&draft.processes[index].name.as_str()) {
        listen::make_entry_point(draft, index);
    }
    let process = &draft.processes[index];
    process.listens.is_some().then(|| process.name.clone())
}

/// Returns a submit command that has the variables of the worker.
pub(super) fn command(draft: &Draft, args: Vec<String>) -> Submit {
    Submit::Command(Box::new(draft.command_like_worker("submit", args)))
}

fn named_process(draft: &Draft, name: &str) -> Result<usize, InitError> {
    let names: Vec<&str> = draft
        .processes
        .iter()
        .map(|process| process.name.as_str())
        .collect();
    let found = names.iter().position(|known| *known == manifest_name(name));
    found.ok_or_else(|| {
        InitError::new(
            format!("unknown process `{name}` in `--submit`"),
            format!("use one of: {}", names.join(", ")),
        )
    })
}

/// Returns the process that most likely serves the API. Asks the user to check a tie.
fn choose_api(draft: &mut Draft) -> Option<usize> {
    // The lowest rank wins.
    let rank = |process: &Process| {
        let word = API_WORDS
            .iter()
            .position(|word| process.name.contains(word));
        let is_consumer = !process.consumes.is_empty() || process.name.contains("worker");
        (
            is_consumer,
            process.listens.is_none(),
            word.unwrap_or(usize::MAX),
        )
    };
    let candidates = draft.processes.iter().enumerate();
    let candidates = candidates.filter(|(_, process)| !process.is_unproxied);
    let mut ranked: Vec<_> = candidates
        .map(|(index, process)| (rank(process), index))
        .collect();
    ranked.sort_unstable();
    if let [(first, index), (second, _), ..] = ranked.as_slice()
        && first == second
        && draft.processes[*index].listens.is_some()
    {
        draft.processes[*index].todos.push(Todo::Check(
            "several processes listen, and `messages.submit` uses this one".to_owned(),
        ));
    }
    ranked.first().map(|(_, index)| *index)
}

/// Returns the queue as `dependency/queue`. Declares it if only one dependency can have it.
fn find_or_declare_queue(draft: &mut Draft, name: &str) -> Result<String, InitError> {
    let known = queues(draft);
    let has_name = |queue: &&String| *queue == name || queue.ends_with(&format!("/{name}"));
    let matching: Vec<&str> = known.iter().filter(has_name).map(String::as_str).collect();
    match matching[..] {
        [] => {}
        [queue] => return Ok(queue.to_owned()),
        _ => {
            return Err(InitError::new(
                format!("several dependencies have the queue `{name}` in `--submit`"),
                format!("use one of: {}", matching.join(", ")),
            ));
        }
    }
    let brokers = draft.dependencies.iter_mut();
    let mut brokers = brokers
        .filter(|dependency| ["sqs", "redis", "amqp", "kafka"].contains(&dependency.protocol));
    if known.is_empty()
        && let Some(broker) = brokers.next()
        && brokers.next().is_none()
    {
        let name = name
            .strip_prefix(&format!("{}/", broker.name))
            .unwrap_or(name);
        broker.queues.insert(name.to_owned());
        return Ok(format!("{}/{}", broker.name, broker.queue_name(name)));
    }
    let help = if known.is_empty() {
        "name a queue with `--queue sqs:NAME` or `--queue redis:NAME`".to_owned()
    } else {
        format!("available queues: {}", known.join(", "))
    };
    Err(InitError::new(
        format!("unknown queue `{name}` in `--submit`"),
        format!("{help}; {SUBMIT_HELP}"),
    ))
}

fn parse_headers(headers: &[String]) -> Result<Option<Value>, InitError> {
    let mut members = Map::new();
    for header in headers {
        let (name, value) = header.split_once(':').ok_or_else(|| {
            InitError::new(
                "a `--header` has no `:` after its name",
                "use `--header 'NAME: VALUE'`",
            )
        })?;
        members.insert(name.trim().to_owned(), value.trim().into());
    }
    Ok((!members.is_empty()).then_some(Value::Object(members)))
}

fn request(process: &str, request: &str, headers: Option<&Value>, body: Option<&Value>) -> Submit {
    let parts = [("headers", headers), ("body", body)];
    let parts = parts.map(|(key, value)| Some(format!(", {key}: {}", to_flow_yaml(value?))));
    let parts: String = parts.into_iter().flatten().collect();
    let request = quoted(request);
    Submit::Inline(format!(
        "{{ process: {process}, request: {request}{parts} }}"
    ))
}

fn to_queue(queue: &str, body: Option<Value>) -> Submit {
    let body = body.unwrap_or_else(|| json!({ "id": "${message.key}" }));
    Submit::Inline(format!(
        "{{ queue: {queue}, body: {} }}",
        to_flow_yaml(&body)
    ))
}

/// Returns the declared queues, each as `dependency/queue`.
fn queues(draft: &Draft) -> Vec<String> {
    let mut queues = Vec::new();
    for one in &draft.dependencies {
        let names = one.queues.iter().map(|queue| one.queue_name(queue));
        queues.extend(names.map(|name| format!("{}/{name}", one.name)));
    }
    queues
}

/// Formats JSON in YAML flow style.
fn to_flow_yaml(value: &Value) -> String {
    match value {
        Value::Object(members) => {
            let members: Vec<String> = members
                .iter()
                .map(|(name, member)| format!("{}: {}", quoted(name), to_flow_yaml(member)))
                .collect();
            format!("{{ {} }}", members.join(", "))
        }
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(to_flow_yaml).collect();
            format!("[{}]", items.join(", "))
        }
        Value::String(text) => quoted(text),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queue_is_declared_without_its_dependency() {
        let mut draft = Draft::default();
        draft.find_or_add("redis");
        assert_eq!(
            find_or_declare_queue(&mut draft, "redis/jobs").unwrap(),
            "redis/jobs"
        );
    }

    #[test]
    fn queue_of_two_brokers_needs_its_dependency() {
        let mut draft = Draft::default();
        for protocol in ["redis", "amqp"] {
            let index = draft.find_or_add(protocol);
            draft.dependencies[index].queues.insert("jobs".to_owned());
        }
        assert!(find_or_declare_queue(&mut draft, "jobs").is_err());
        assert!(find_or_declare_queue(&mut draft, "redis/jobs").is_ok());
    }
}
