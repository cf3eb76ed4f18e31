//! Parses the value of `--submit`. The value is either an HTTP request such as `POST /orders
//! {"item": "${message.name}"}`, or a queue name and a message body such as `orders {"id":
//! "${message.key}"}`.

use serde_json::Value;

use super::InitError;
use super::draft::{DependencyKind, Draft, RedisQueue, quoted};

const SUBMIT_HELP: &str = "use --submit 'POST /orders {\"item\": \"${message.name}\"}' for an HTTP request, \
    or --submit 'orders {\"id\": \"${message.key}\"}' for a queue";

/// Returns the YAML value of `messages.submit`. If messages are submitted over HTTP, also returns
/// the name of the process that receives them. `spec` is the value of `--submit`, and can be `None`
/// if there is exactly one queue and no process listens on a port.
pub(super) fn parse(
    draft: &Draft,
    spec: Option<&str>,
) -> Result<(String, Option<String>), InitError> {
    let queues: Vec<(String, String)> = queues(draft);
    let listeners: Vec<&String> = draft
        .processes
        .iter()
        .filter(|process| process.listens)
        .map(|process| &process.name)
        .collect();
    let Some(spec) = spec else {
        return match (queues.as_slice(), listeners.as_slice()) {
            ([(dependency, queue)], []) => Ok((
                format!("{{ queue: {dependency}/{queue}, body: {{ id: \"${{message.key}}\" }} }}"),
                None,
            )),
            _ => Err(InitError::new(
                "cannot determine how messages are submitted",
                SUBMIT_HELP,
            )),
        };
    };
    let (target, body) = match spec.find('{') {
        Some(at) => (spec[..at].trim(), Some(&spec[at..])),
        None => (spec.trim(), None),
    };
    let body = match body.map(serde_json::from_str::<Value>) {
        Some(Ok(body)) => Some(body),
        Some(Err(error)) => {
            return Err(InitError::new(
                format!("the body in `--submit` is not valid JSON: {error}"),
                SUBMIT_HELP,
            ));
        }
        None => None,
    };
    let words: Vec<&str> = target.split_whitespace().collect();
    match words.as_slice() {
        [method, path] if path.starts_with('/') => {
            let process = match listeners.as_slice() {
                [only] => *only,
                [] => {
                    return Err(InitError::new(
                        format!("cannot submit {method} {path}: no process listens on a port"),
                        "make the process read its port from an environment variable such as \
                         PORT or LISTEN",
                    ));
                }
                many => guess_api(many).ok_or_else(|| ambiguous(many))?,
            };
            let submit = request(process, method, path, body);
            Ok((submit, Some(process.clone())))
        }
        [process, method, path] if path.starts_with('/') => {
            let submit = request(process, method, path, body);
            Ok((submit, Some((*process).to_owned())))
        }
        [queue] => {
            let found = queues.iter().find(|(_, name)| name == queue);
            let Some((dependency, _)) = found else {
                let known: Vec<&str> = queues.iter().map(|(_, name)| name.as_str()).collect();
                let known = if known.is_empty() {
                    "name a queue with `--queue sqs:NAME` or `--queue redis:NAME`".to_owned()
                } else {
                    format!("available queues: {}", known.join(", "))
                };
                return Err(InitError::new(
                    format!("unknown queue `{queue}` in `--submit`"),
                    format!("{known}; {SUBMIT_HELP}"),
                ));
            };
            let body = body.unwrap_or_else(|| serde_json::json!({ "id": "${message.key}" }));
            let body = to_flow_yaml(&body);
            let submit = format!("{{ queue: {dependency}/{queue}, body: {body} }}");
            Ok((submit, None))
        }
        _ => Err(InitError::new(
            format!("invalid value `{spec}` for `--submit`: expected a request or a queue name"),
            SUBMIT_HELP,
        )),
    }
}

/// Returns the process whose name suggests an API, if there is exactly one.
fn guess_api<'d>(listeners: &[&'d String]) -> Option<&'d String> {
    let words = ["api", "web", "http", "server", "front", "gateway", "door"];
    let mut found = listeners
        .iter()
        .filter(|listener| words.iter().any(|word| listener.contains(word)));
    let first = found.next()?;
    found.next().is_none().then_some(*first)
}

fn ambiguous(listeners: &[&String]) -> InitError {
    let listeners: Vec<&str> = listeners.iter().map(|listener| listener.as_str()).collect();
    InitError::new(
        format!(
            "`--submit` is ambiguous, because several processes listen: {}",
            listeners.join(", ")
        ),
        format!(
            "put the process name before the method, as in --submit '{} POST /…'",
            listeners[0]
        ),
    )
}

fn request(process: &str, method: &str, path: &str, body: Option<Value>) -> String {
    let body = body.map_or_else(String::new, |body| {
        format!(", body: {}", to_flow_yaml(&body))
    });
    format!(
        "{{ process: {process}, request: {}, headers: {{ Idempotency-Key: \"${{message.key}}\" }}{body} }}",
        quoted(&format!("{method} {path}")),
    )
}

fn queues(draft: &Draft) -> Vec<(String, String)> {
    let mut queues = Vec::new();
    for dependency in &draft.dependencies {
        let names: Vec<String> = match &dependency.kind {
            DependencyKind::Sqs(names) | DependencyKind::Amqp(names) => names.clone(),
            DependencyKind::Redis(queues) => queues.iter().map(RedisQueue::name).collect(),
            _ => Vec::new(),
        };
        let own = names.into_iter();
        queues.extend(own.map(|name| (dependency.name.clone(), name)));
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
