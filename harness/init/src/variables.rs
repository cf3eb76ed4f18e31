//! Guesses the meaning of an environment variable from its name.

use super::draft::{Dependency, Draft, Process, Todo, manifest_name};
use super::unproxied::unproxied_server;

/// The part of an address that a variable holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Url,
    Host,
    Port,
    User,
    Password,
    /// The name of a database.
    Name,
    Vhost,
}

/// The endings of variable names. An ending comes before any shorter one that it contains.
const SUFFIXES: &[(Part, &[&str])] = &[
    (Part::Vhost, &["VIRTUAL_HOST", "VHOST"]),
    (
        Part::Host,
        &["HOSTNAME", "HOST", "SERVER", "SERVICE", "ADDRESS", "ADDR"],
    ),
    (Part::Port, &["PORT"]),
    (Part::User, &["USERNAME", "USER"]),
    (Part::Password, &["PASSWORD", "PASSWD", "PASS", "PWD"]),
    (Part::Name, &["NAME", "DATABASE", "DB"]),
    (
        Part::Url,
        &["URL", "URI", "DSN", "ENDPOINT", "CONNECTION_STRING", "CONN"],
    ),
];
/// The words before the ending that show a variable's protocol.
const PROTOCOL_WORDS: &[(&str, &[&str])] = &[
    (
        "postgres",
        &[
            "POSTGRES",
            "POSTGRESQL",
            "POSTGRESDB",
            "PG",
            "DB",
            "DATABASE",
            "DATASOURCE",
            "JDBC",
        ],
    ),
    ("redis", &["REDIS", "VALKEY"]),
    ("amqp", &["AMQP", "RABBIT", "RABBITMQ"]),
    ("smtp", &["SMTP", "MAIL", "EMAIL", "MAILER"]),
];

/// Splits a name such as `DB_HOST` or `PGHOST` into its prefix and the part that it holds.
pub(super) fn split_name(name: &str) -> Option<(&str, Part)> {
    let upper = name.to_ascii_uppercase();
    SUFFIXES.iter().find_map(|(part, suffixes)| {
        let prefix = suffixes.iter().find_map(|it| upper.strip_suffix(it))?;
        let is_boundary =
            prefix.is_empty() || prefix.ends_with(['_', '.']) || protocol_of(prefix).is_some();
        is_boundary.then_some((&name[..prefix.len()], *part))
    })
}

/// Returns the protocol that a prefix such as `SHOP_DB_` refers to.
pub(super) fn protocol_of(prefix: &str) -> Option<&'static str> {
    let upper = prefix.to_ascii_uppercase();
    let words: Vec<&str> = upper
        .split(['_', '.'])
        .filter(|it| !it.is_empty())
        .collect();
    let find = |word: &&str| {
        PROTOCOL_WORDS
            .iter()
            .find(|(_, known)| known.contains(word))
    };
    let (last, _) = find(words.last()?)?;
    // In `REDIS_DB_` and `MYSQL_DATABASE_`, the earlier word names the server.
    if words.iter().any(|it| unproxied_server(it).is_some()) {
        return None;
    }
    let first = words.iter().find_map(find).map(|(protocol, _)| *protocol);
    Some(first.filter(|it| *it == "redis").unwrap_or(last))
}

/// Returns the value for one part of a dependency's address, if the harness chooses that part.
pub(super) fn part_value(dependency: &Dependency, part: Part) -> Option<String> {
    let placeholder = match (dependency.protocol, part) {
        (_, Part::Url) => "url",
        (_, Part::Host) => "host",
        (_, Part::Port) => "port",
        ("postgres" | "amqp", Part::User) => "user",
        ("postgres" | "amqp", Part::Password) => "password",
        ("postgres", Part::Name) => "name",
        ("amqp", Part::Vhost) => "vhost",
        // The proxy logs in to Redis by itself.
        ("redis", Part::User | Part::Password) => return Some(String::new()),
        _ => return None,
    };
    Some(dependency.placeholder(placeholder))
}

fn jdbc_url(database: &Dependency) -> String {
    let [host, port, name, user, password] =
        ["host", "port", "name", "user", "password"].map(|it| database.placeholder(it));
    format!("jdbc:postgresql://{host}:{port}/{name}?user={user}&password={password}")
}

/// Guesses the value of a variable that a program reads. Adds a stub if the name looks like the URL
/// of an unknown service.
pub(super) fn guess(draft: &mut Draft, variable: &str) -> Option<String> {
    let upper = variable.to_uppercase();
    let words: Vec<&str> = upper.split('_').collect();
    let (prefix, part) = split_name(&upper).unwrap_or((&upper, Part::Url));
    let (prefix, part) = match (protocol_of(prefix), part) {
        (None, Part::Name) if protocol_of(&upper).is_some() => (upper.as_str(), Part::Url),
        _ => (prefix, part),
    };
    let protocol = match protocol_of(prefix) {
        None if upper == "DSN" => Some("postgres"),
        None if words.contains(&"BROKER") => ["amqp", "redis"]
            .into_iter()
            .find(|it| draft.find(it).is_some()),
        found => found,
    };
    if let Some(protocol) = protocol {
        if protocol == "smtp" && part == Part::Host {
            draft.find_or_add(protocol);
        }
        let one = &draft.dependencies[draft.find(protocol)?];
        if part == Part::Url && (words.contains(&"JDBC") || words.contains(&"DATASOURCE")) {
            return Some(jdbc_url(one));
        }
        return part_value(one, part);
    }
    if let Some(value) = guess_sqs_value(draft, &upper, &words) {
        return Some(value);
    }
    let name = external_service_name(variable, variable);
    let mut stubs = draft.dependencies.iter().filter(|it| it.protocol == "http");
    if let Some(stub) = stubs.find(|it| it.name.to_lowercase().replace('_', "-") == name) {
        return Some(stub.placeholder("url"));
    }
    let is_own =
        words.len() == 1 || ["HTTP", "APP", "API", "WEB", "SERVER", "LISTEN"].contains(&words[0]);
    let is_unproxied = words.iter().any(|it| unproxied_server(it).is_some());
    match *words.last()? {
        "PORT" if is_own => Some("${port}".to_owned()),
        "LISTEN" | "BIND" => Some("${listen}".to_owned()),
        "ADDR" if is_own => Some("${listen}".to_owned()),
        "URL" | "URI" | "ENDPOINT" | "BASE" | "ADDRESS" if words[0] != "AWS" && !is_unproxied => {
            let index = draft.add(&name, "http");
            let stub = &mut draft.dependencies[index];
            stub.comment = Some(format!("Stub for the external service in ${variable}."));
            Some(stub.placeholder("url"))
        }
        _ => None,
    }
}

/// Guesses the value of a variable that refers to the SQS endpoint or to a queue.
fn guess_sqs_value(draft: &mut Draft, upper: &str, words: &[&str]) -> Option<String> {
    let index = draft.find("sqs")?;
    let sqs = &mut draft.dependencies[index];
    let mentions_queue = words
        .iter()
        .any(|it| ["QUEUE", "SQS", "QUEUES"].contains(it));
    if (mentions_queue && words.contains(&"ENDPOINT")) || upper.starts_with("AWS_ENDPOINT_URL") {
        return Some(sqs.placeholder("url"));
    }
    let filler = ["QUEUE", "SQS", "URL", "NAME", "AWS"];
    let rest: Vec<&str> = words
        .iter()
        .copied()
        .filter(|it| !filler.contains(it))
        .collect();
    let rest = rest.join("-").to_lowercase();
    let known = sqs
        .queues
        .iter()
        .find(|it| it.to_lowercase().replace('_', "-") == rest);
    let queue = match (known, sqs.queues.first()) {
        (Some(queue), _) => queue.clone(),
        (None, _) if !mentions_queue => return None,
        (None, Some(first)) if rest.is_empty() || sqs.queues.len() == 1 => first.clone(),
        (None, None) if rest.is_empty() => "jobs".to_owned(),
        (None, _) => rest,
    };
    let part = if words.last() == Some(&"NAME") {
        "name"
    } else {
        "url"
    };
    let value = sqs.placeholder(&format!("{queue}.{part}"));
    sqs.queues.insert(queue);
    Some(value)
}

/// Derives a name for an external service, such as `partner` from the variable `PARTNER_URL`. Falls
/// back to the host name.
pub(super) fn external_service_name(variable: &str, host: &str) -> String {
    let lower = variable.to_lowercase();
    let suffixes = [
        "_base_url",
        "_api_url",
        "_service_url",
        "_endpoint",
        "_url",
        "_address",
        "_uri",
    ];
    let stem = suffixes.iter().find_map(|it| lower.strip_suffix(it));
    let name = stem.unwrap_or(host).to_lowercase().replace('_', "-");
    manifest_name(name.trim_matches('-'))
}

/// Gives each process the address of every dependency that it needs but has no variable for.
pub(super) fn add_missing(draft: &mut Draft) {
    for process in draft.processes.iter_mut().filter(|it| !it.is_unproxied) {
        let guessed = add_missing_to(process, &draft.dependencies);
        if !guessed.is_empty() {
            process.todos.push(Todo::Check(format!(
                "found no variable with the address of {}, so common names were added; keep the \
                 ones that your application reads, or rename them",
                guessed.join(", ")
            )));
        }
    }
}

/// Adds the usual variables for the dependencies that `process` has no address for. Returns the
/// names of these dependencies.
pub(super) fn add_missing_to(process: &mut Process, dependencies: &[Dependency]) -> Vec<String> {
    let mut guessed = Vec::new();
    for one in dependencies {
        // An SQS client needs the endpoint, even if it has the URL of a queue.
        let parts = [one.placeholder("host"), one.placeholder("url")];
        let has_address = process
            .texts()
            .any(|text| parts.iter().any(|it| text.contains(it)));
        let has_queue = one.protocol == "sqs" && process.texts().any(|it| one.occurs_in(it));
        // A stub that was added for one variable is only needed by the process that has it.
        let is_needed = process
            .needs
            .as_ref()
            .map_or(one.comment.is_none(), |it| it.contains(&one.name));
        if has_address || !(is_needed || has_queue) {
            continue;
        }
        let stub = format!("{}_URL", one.name.to_uppercase().replace('-', "_"));
        let names = match one.protocol {
            "postgres" => "DATABASE_URL DB_HOST DB_PORT DB_NAME DB_USER DB_PASSWORD",
            "redis" => "REDIS_URL REDIS_HOST REDIS_PORT",
            "amqp" => "AMQP_URL AMQP_HOST AMQP_PORT AMQP_USER AMQP_PASSWORD AMQP_VHOST",
            "smtp" => "SMTP_URL SMTP_HOST SMTP_PORT",
            "sqs" => "AWS_ENDPOINT_URL",
            _ => &stub,
        };
        let value = |name: &str| Some((name.to_owned(), part_value(one, split_name(name)?.1)?));
        let mut added: Vec<(String, String)> = names.split(' ').filter_map(value).collect();
        match (one.protocol, one.queues.first(), &one.uses) {
            ("postgres", ..) => added.push(("JDBC_URL".to_owned(), jdbc_url(one))),
            ("sqs", Some(queue), _) if !has_queue => added.push((
                "QUEUE_URL".to_owned(),
                one.placeholder(&format!("{queue}.url")),
            )),
            ("redis" | "amqp", _, Some(library)) => {
                let library = library.to_uppercase().replace('-', "_");
                added.push((format!("{library}_BROKER_URL"), one.placeholder("url")));
            }
            _ => {}
        }
        for (name, value) in added {
            process.environment.entry(name).or_insert(value);
        }
        guessed.push(format!("`{}`", one.name));
    }
    guessed
}
