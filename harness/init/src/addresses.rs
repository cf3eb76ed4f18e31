//! Replaces the addresses in a service's command and variables with manifest placeholders.

use std::sync::LazyLock;

use indexmap::IndexMap;
use regex::{Captures, Regex};

use super::draft::{Dependency, Draft, Process, Todo};
use super::unproxied::{OTHER_BROKERS, unproxied_server};
use super::variables::{Part, external_service_name, part_value, protocol_of, split_name};

/// Matches a URL or `host:port`, anywhere in a text.
static ADDRESS: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(concat!(
        r#"(?<scheme>(?:jdbc:|r2dbc:)?[a-zA-Z][\w+.-]*)://(?<login>[^\s/"']*@)?(?<host>[\w.-]+)"#,
        r#"(?::(?<port>\d*))?(?<path>/[^\s?"',;]*)?(?<query>[?;][^\s"']+)?"#,
        r"|(?<bare>[\w.-]+):(?<bare_port>\d+)\b"
    ))
    .expect("the pattern is valid")
});
/// Matches a setting in a connection string or a query, as in `host=db` or `User Id=shop;`.
static SETTING: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        r"(?i)\b(host|server|port|user ?id|username|user|password|dbname|database)=([^\s;&,]*)",
    )
    .expect("the pattern is valid")
});
/// Matches a host that a command takes as an option. NUL separates the arguments.
static HOST_OPTION: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"([ \x00])(-h|--[\w-]*host|nc(?:[ \x00]-\w+)*)([ =\x00])([\w.-]+)")
        .expect("the pattern is valid")
});
/// Matches a setting that turns on TLS, such as `USE_TLS=true` or `sslmode=require`.
static TLS_SWITCH: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(concat!(
        r"(?i)^((use|enable|require)_)?(starttls|tls|ssl|secure|security|encryption)",
        r"(_?mode|_enabled?)?=(true|1|yes|on|starttls|tls|ssl|required?|verify.*)$"
    ))
    .expect("the pattern is valid")
});
const LOCAL_HOSTS: &[&str] = &["localhost", "127.0.0.1", "0.0.0.0"];

/// The server behind a host name.
#[derive(Clone, Debug)]
pub(super) enum Target {
    /// Holds the index in the draft.
    Dependency(usize),
    /// Holds the process's name and the port that it listens on, if known.
    Process(String, Option<u16>),
}

pub(super) struct Addresses<'d> {
    pub(super) draft: &'d mut Draft,
    pub(super) hosts: IndexMap<String, Target>,
}

impl Addresses<'_> {
    /// Converts the literal arguments and variables of `process` to templates.
    pub(super) fn convert(&mut self, process: &mut Process) {
        let literal = process.environment.clone();
        for (name, value) in &mut process.environment {
            *value = self.convert_text(name, &value.replace('$', "$$"));
        }
        if !process.args.is_empty() {
            let line = self.convert_options(&process.args.join("\0").replace('$', "$$"));
            let words = line.split('\0');
            process.args = words.map(|word| self.convert_text("", word)).collect();
        }
        if !process.is_unproxied {
            self.convert_parts(process, &literal);
        }
    }

    /// Converts options such as `-h db` and `--db-host=db`, and sets the option for the port.
    fn convert_options(&mut self, line: &str) -> String {
        let mut line = line.to_owned();
        let mut start = 0;
        while let Some(found) = HOST_OPTION.captures_at(&line, start) {
            let host = found.get(4).expect("the group is not optional");
            start = host.end();
            let Some(Target::Dependency(index)) = self.hosts.get(host.as_str()) else {
                continue;
            };
            let one = &self.draft.dependencies[*index];
            let option = match &found[2] {
                "-h" => "-p".to_owned(),
                long if long.starts_with("--") => long.replace("host", "port"),
                _ => String::new(),
            };
            let (before, after) = (&line[..host.start()], &line[host.end()..]);
            // The option belongs to this command only if no shell operator comes before it.
            let anchor = if option.is_empty() {
                "^"
            } else {
                "^[^;&|\n]*?"
            };
            let pattern = format!(r"({anchor}{}[ =\x00])\d+", regex::escape(&option));
            let pattern = Regex::new(&pattern).expect("the option is escaped");
            let port = one.placeholder("port");
            let after = match pattern.captures(after) {
                Some(it) => format!("{}{port}{}", &it[1], &after[it[0].len()..]),
                None if option.is_empty() => after.to_owned(),
                None => format!("{}{option}{}{port}{after}", &found[1], &found[3]),
            };
            start = before.len();
            line = format!("{before}{}{after}", one.placeholder("host"));
            if one.protocol == "postgres" && !option.is_empty() {
                let parts = ["user", "password", "name"].map(|it| one.placeholder(it));
                let text = format!(
                    "a command has the host of `{}` as an option; if it logs in, give it {}",
                    one.name,
                    parts.join(", ")
                );
                self.add_check(text);
            }
        }
        line
    }

    /// Converts the URLs, `host:port` pairs and connection strings in `text`.
    fn convert_text(&mut self, variable: &str, text: &str) -> String {
        let mut settings = SETTING.captures_iter(text);
        let host = settings.find(|it| ["host", "server"].contains(&it[1].to_lowercase().as_str()));
        let host = host.filter(|_| !text.contains("://") && !text.starts_with('-'));
        if let Some(index) = host.and_then(|it| self.connection_target(variable, text, &it[2])) {
            let one = &self.draft.dependencies[index];
            let mut text = convert_settings(text, one);
            if !text.to_lowercase().contains("port=") {
                let separator = if text.contains(';') { ';' } else { ' ' };
                text = format!("port={}{separator}{text}", one.placeholder("port"));
            }
            return text;
        }
        let convert = |found: &Captures<'_>| {
            let converted = self.convert_address(variable, &Address::new(found));
            converted.unwrap_or_else(|| found[0].to_owned())
        };
        ADDRESS.replace_all(text, convert).into_owned()
    }

    /// Returns the dependency for the `host` of a connection string such as `host=db dbname=shop`.
    fn connection_target(&mut self, variable: &str, text: &str, host: &str) -> Option<usize> {
        if let Some(Target::Dependency(index)) = self.hosts.get(host) {
            return Some(*index);
        }
        let mut settings = SETTING.captures_iter(text);
        let port = settings.find(|it| it[1].eq_ignore_ascii_case("port"));
        let protocol = port.and_then(|it| protocol_of_port(&it[2]));
        if protocol.is_none() && !variable.is_empty() {
            self.add_check(kept_host(variable));
        }
        Some(self.replace_server(protocol?, host))
    }

    fn add_check(&mut self, text: String) {
        let todo = Todo::Check(text);
        if !self.draft.todos.contains(&todo) {
            self.draft.todos.push(todo);
        }
    }

    fn convert_address(&mut self, variable: &str, url: &Address<'_>) -> Option<String> {
        if !self.hosts.contains_key(url.host) {
            let index = self.replace_unknown_host(variable, url)?;
            return Some(self.dependency_address(index, url));
        }
        match &mut self.hosts[url.host] {
            Target::Dependency(index) => {
                let index = *index;
                Some(self.dependency_address(index, url))
            }
            Target::Process(name, listens) => {
                let port = url.port.or((url.scheme == "http").then_some(80));
                *listens = listens.or(port);
                let address = match (port, *listens) {
                    (_, None) => return None,
                    (Some(port), Some(own)) if port != own => {
                        format!("${{process.{name}.host}}:{port}")
                    }
                    _ => format!("${{process.{name}.address}}"),
                };
                Some(url.with(url.login, &address, url.path, url.query))
            }
        }
    }

    /// Picks a dependency for a server outside the Compose file, so that no test reaches it.
    fn replace_unknown_host(&mut self, variable: &str, url: &Address<'_>) -> Option<usize> {
        let is_local = LOCAL_HOSTS.contains(&url.host);
        if let Some((server, _)) = unproxied_server(&url.scheme.replace(['+', ':'], "-")) {
            self.draft.notes.insert(format!(
                "kept the address of {server} at {}, which has no proxy; to run it as a process, see {OTHER_BROKERS}", url.host));
        }
        let is_address = matches!(split_name(variable), Some((_, Part::Url | Part::Host)));
        if url.scheme.is_empty() && is_address && !is_local {
            self.add_check(kept_host(variable));
        }
        let protocol = match url.protocol()? {
            "http" if url.host.starts_with("sqs.") => "sqs",
            "http" if is_local && !variable.is_empty() && url.port.is_some() => {
                self.add_check(format!(
                    "{variable} has a local address; if a process calls it, use the address of a process or a stub"
                ));
                return None;
            }
            "http" if is_local || variable.is_empty() || url.host.ends_with("amazonaws.com") => {
                return None;
            }
            "http" => {
                let index = self
                    .draft
                    .add(&external_service_name(variable, url.host), "http");
                self.draft.dependencies[index].comment =
                    Some(format!("Stub for {}://{}.", url.scheme, url.host));
                self.hosts
                    .insert(url.host.to_owned(), Target::Dependency(index));
                return Some(index);
            }
            protocol => protocol,
        };
        Some(self.replace_server(protocol, url.host))
    }

    fn replace_server(&mut self, protocol: &'static str, host: &str) -> usize {
        let index = self.draft.find_or_add(protocol);
        let name = &self.draft.dependencies[index].name;
        self.draft
            .notes
            .insert(format!("`{name}` replaces the {protocol} server at {host}"));
        index
    }

    /// Rebuilds `url` for a dependency. The harness chooses the host, the port, the login, and the
    /// database or virtual host. All other parts stay as they are.
    fn dependency_address(&mut self, index: usize, url: &Address<'_>) -> String {
        let one = &mut self.draft.dependencies[index];
        let address = format!("{}:{}", one.placeholder("host"), one.placeholder("port"));
        if url.scheme.is_empty() {
            return address;
        }
        one.tls |= url.requires_tls();
        let own_login = format!(
            "{}:{}@",
            one.placeholder("user"),
            one.placeholder("password")
        );
        let (first, rest) = url
            .path
            .get(1..)
            .unwrap_or_default()
            .split_once('/')
            .map_or(
                (url.path.trim_start_matches('/'), String::new()),
                |(first, rest)| (first, format!("/{rest}").trim_end_matches('/').to_owned()),
            );
        let plain = one.placeholder("url");
        match one.protocol {
            "postgres" => {
                let mut query = convert_settings(url.query, one);
                if url.scheme == "postgres" {
                    return plain + &rest + &query;
                }
                let mut login = own_login.as_str();
                if url.scheme.starts_with("jdbc:") {
                    login = "";
                    if !query.contains("user=") {
                        query.push(if query.is_empty() { '?' } else { '&' });
                        query += &convert_settings("user=&password=", one);
                    }
                }
                url.with(
                    login,
                    &address,
                    &format!("/{}{rest}", one.placeholder("name")),
                    &query,
                )
            }
            "amqp" if url.scheme == "amqp" => plain + &rest + url.query,
            "amqp" => url.with(
                &own_login,
                &address,
                &format!("/{}{rest}", one.placeholder("vhost")),
                url.query,
            ),
            "redis" if url.scheme == "redis" && ["", "0"].contains(&first) && rest.is_empty() => {
                plain + url.query
            }
            // The proxy logs in to Redis by itself.
            "redis" => url.with("", &address, url.path, url.query),
            "sqs" => match url.path.rsplit('/').next().filter(|it| !it.is_empty()) {
                Some(queue) if !rest.is_empty() => {
                    one.queues.insert(queue.to_owned());
                    one.placeholder(&format!("{queue}.url")) + url.query
                }
                _ if url.protocol() == Some("http") => plain + url.path + url.query,
                _ => url.with(url.login, &address, url.path, url.query),
            },
            "http" if url.scheme == "https" && !url.login.is_empty() => {
                one.tls = true;
                url.with(url.login, &address, url.path, url.query)
            }
            "smtp" => url.with(url.login, &address, url.path, url.query),
            _ if url.login.is_empty() && !url.scheme.starts_with("ws") => {
                plain + url.path + url.query
            }
            _ => url.with(url.login, &address, url.path, url.query),
        }
    }

    /// Converts variables that hold one part of an address. Variables with the same prefix belong
    /// together, such as `CACHE_HOST` and `CACHE_PORT`.
    fn convert_parts(&mut self, process: &mut Process, literal: &IndexMap<String, String>) {
        let mut groups: IndexMap<&str, Target> = IndexMap::new();
        for (name, value) in literal {
            let Some((prefix, Part::Host)) = split_name(name) else {
                continue;
            };
            let port = literal.get(&format!("{prefix}PORT")).map(String::as_str);
            // A service's own name selects its role, as in `SERVICE=api`.
            if *value == process.name && port.is_none() {
                continue;
            }
            if let Some(Target::Process(_, port @ None)) = self.hosts.get_mut(value) {
                *port = literal
                    .get(&format!("{prefix}PORT"))
                    .and_then(|it| it.parse().ok());
                process.todos.extend(port.is_none().then(|| Todo::Check(format!(
                    "{name} names `{value}`, whose port is unknown; add `listens` to that process and use `${{process.{value}.host}}`"
                ))));
            }
            let is_host = !value.is_empty() && !value.contains([':', '/', ',', '@', '*']);
            let target = self.hosts.get(value).cloned().or_else(|| {
                let by_port = port.and_then(protocol_of_port);
                let protocol = by_port.or(protocol_of(prefix)).filter(|_| is_host)?;
                // A name such as `DB_HOST` does not show the kind of server.
                let is_certain = by_port.is_some()
                    || protocol != "postgres"
                    || self.draft.find(protocol).is_some();
                is_certain.then(|| Target::Dependency(self.replace_server(protocol, value)))
            });
            if target.is_none() && is_host && value != "0.0.0.0" && name.ends_with("HOST") {
                process.todos.push(Todo::Check(kept_host(name)));
            }
            groups.extend(target.map(|target| (prefix, target)));
        }
        for (name, value) in literal {
            if let Some(converted) = self.convert_part(name, value, &groups) {
                process.environment.insert(name.clone(), converted);
            }
        }
        for (prefix, target) in groups {
            if let Target::Dependency(index) = target {
                let one = &mut self.draft.dependencies[index];
                complete_group(process, prefix, one);
                apply_tls_switches(process, prefix, one);
            }
        }
    }

    fn convert_part(
        &mut self,
        name: &str,
        value: &str,
        groups: &IndexMap<&str, Target>,
    ) -> Option<String> {
        let is_word = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if (name.ends_with("QUEUE") || name.ends_with("QUEUE_NAME"))
            && value.starts_with(char::is_alphabetic)
            && value.chars().all(is_word)
        {
            let index = self.draft.find("sqs").or(self.draft.find("amqp"))?;
            let one = &mut self.draft.dependencies[index];
            one.queues.insert(value.to_owned());
            return (one.protocol == "sqs").then(|| one.placeholder(&format!("{value}.name")));
        }
        let (prefix, part) = split_name(name).filter(|(_, part)| *part != Part::Url)?;
        let fallback = || Some(Target::Dependency(self.draft.find(protocol_of(prefix)?)?));
        let is_whole =
            !value.contains("://") && (part != Part::Host || groups.contains_key(prefix));
        match groups
            .get(prefix)
            .cloned()
            .or_else(fallback)
            .filter(|_| is_whole)?
        {
            Target::Dependency(index) => part_value(&self.draft.dependencies[index], part),
            Target::Process(process, listens) => match part {
                Part::Host if listens.is_some() => Some(format!("${{process.{process}.host}}")),
                Part::Port if listens == value.parse().ok() && listens.is_some() => {
                    Some(format!("${{process.{process}.port}}"))
                }
                _ => None,
            },
        }
    }
}

/// Adds the parts that an application must be told, because the harness does not use the
/// default port or login.
fn complete_group(process: &mut Process, prefix: &str, one: &Dependency) {
    let mut added = Vec::new();
    for (part, suffix) in [
        (Part::Port, "PORT"),
        (Part::Name, "NAME"),
        (Part::User, "USER"),
        (Part::Password, "PASSWORD"),
    ] {
        let value = part_value(one, part).filter(|it| !it.is_empty());
        let Some(value) = value else { continue };
        // Variables with another prefix may be meant for the server, in a shared `env_file`.
        let mut all = process.environment.iter();
        if !all.any(|(name, it)| name.starts_with(prefix) && *it == value) {
            let suffix = match part {
                Part::Name if prefix == "PG" => "DATABASE",
                Part::Password if prefix.ends_with("DB") => "PASS",
                _ => suffix,
            };
            added.push(format!("{prefix}{suffix}"));
            process
                .environment
                .insert(format!("{prefix}{suffix}"), value);
        }
    }
    if !added.is_empty() {
        process.todos.push(Todo::Check(format!(
            "added {}, because the harness chooses the port and login of `{}`; rename any \
                 that your application reads under another name",
            added.join(", "),
            one.name
        )));
    }
}

/// Enables TLS for `one` if a variable such as `EMAIL_USE_TLS` makes the client require it.
fn apply_tls_switches(process: &mut Process, prefix: &str, one: &mut Dependency) {
    for (name, value) in &process.environment {
        let (_, setting) = name.split_once(prefix).unwrap_or_default();
        if !TLS_SWITCH.is_match(&format!("{setting}={value}")) {
            continue;
        }
        one.tls = true;
        if one.protocol == "smtp" {
            process.todos.push(Todo::Check(format!(
                "`{}` offers STARTTLS; if {name} selects implicit TLS, turn it off",
                one.name
            )));
        }
    }
}

/// Returns the protocol of a URL in `text` that points to `host`, unless it is HTTP.
pub(super) fn server_protocol(text: &str, host: &str) -> Option<&'static str> {
    let urls = ADDRESS
        .captures_iter(text)
        .map(|found| Address::new(&found));
    let mut protocols = urls
        .filter(|url| url.host == host)
        .filter_map(|url| url.protocol());
    protocols.find(|protocol| *protocol != "http")
}

fn kept_host(variable: &str) -> String {
    format!(
        "kept the host in {variable}; if a process connects to it, use the address of a dependency"
    )
}

fn protocol_of_port(port: &str) -> Option<&'static str> {
    match port {
        "5432" => Some("postgres"),
        "6379" => Some("redis"),
        "5672" => Some("amqp"),
        "25" | "465" | "587" => Some("smtp"),
        _ => None,
    }
}

fn convert_settings(text: &str, dependency: &Dependency) -> String {
    let convert = |found: &Captures<'_>| {
        let part = match found[1].to_lowercase().as_str() {
            "host" | "server" => Part::Host,
            "port" => Part::Port,
            "password" => Part::Password,
            "dbname" | "database" => Part::Name,
            _ => Part::User,
        };
        let value = part_value(dependency, part);
        format!("{}={}", &found[1], value.as_deref().unwrap_or(&found[2]))
    };
    SETTING.replace_all(text, convert).into_owned()
}

/// The parts of a URL or of `host:port`. Missing parts are empty.
struct Address<'t> {
    scheme: &'t str,
    /// Includes the `@`.
    login: &'t str,
    host: &'t str,
    port: Option<u16>,
    path: &'t str,
    /// Includes the `?`.
    query: &'t str,
}

impl<'t> Address<'t> {
    fn new(found: &Captures<'t>) -> Self {
        let text = |names: &[&str]| {
            let group = names.iter().find_map(|name| found.name(name));
            group.map_or("", |it| it.as_str())
        };
        Self {
            scheme: text(&["scheme"]),
            login: text(&["login"]),
            host: text(&["host", "bare"]),
            port: text(&["port", "bare_port"]).parse().ok(),
            path: text(&["path"]),
            query: text(&["query"]),
        }
    }

    /// Returns the protocol that a scheme such as `postgresql+psycopg` selects.
    fn protocol(&self) -> Option<&'static str> {
        self.scheme.split(['+', ':']).find_map(|word| match word {
            "postgres" | "postgresql" | "postgis" | "pgsql" | "psql" => Some("postgres"),
            "redis" | "rediss" | "valkey" => Some("redis"),
            "amqp" | "amqps" | "pyamqp" => Some("amqp"),
            "smtp" | "smtps" | "submission" => Some("smtp"),
            "http" | "https" => Some("http"),
            _ => None,
        })
    }

    fn requires_tls(&self) -> bool {
        let is_secure = |word| ["rediss", "amqps", "submission", "tls"].contains(&word);
        let mut settings = self.query.split(['?', '&', ';']);
        self.scheme.split('+').any(is_secure) || settings.any(|it| TLS_SWITCH.is_match(it))
    }

    /// Returns a URL with the same scheme and the given parts.
    fn with(&self, login: &str, address: &str, path: &str, query: &str) -> String {
        match self.scheme {
            "" => address.to_owned(),
            scheme => format!("{scheme}://{login}{address}{path}{query}"),
        }
    }
}
