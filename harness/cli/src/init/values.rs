//! Replaces the addresses in environment variables with manifest placeholders.

use indexmap::IndexMap;

use super::draft::{Dependency, DependencyKind};

/// The dependencies and processes of the system, by host name.
#[derive(Default)]
pub(super) struct Services {
    pub(super) hosts: IndexMap<String, Dependency>,
    /// The names of the processes, which are also their host names.
    pub(super) processes: Vec<String>,
}

/// The result of replacing the addresses in a value with placeholders.
pub(super) enum Converted {
    /// A value for the manifest.
    Value(String),
    /// The value is the address of an unknown service. Holds the name for the stub that will
    /// replace the service.
    External(String),
}

impl Services {
    /// Replaces the addresses in a variable's value with placeholders.
    pub(super) fn convert_value(&mut self, variable: &str, value: &str) -> Converted {
        let unchanged = || Converted::Value(value.replace('$', "$$"));
        if let Some(url) = Address::parse(value) {
            return self
                .convert_address(variable, value, &url)
                .unwrap_or_else(unchanged);
        }
        let upper = variable.to_uppercase();
        if let Some(dependency) = self.hosts.get(value) {
            let wants_name = upper.contains("NAME");
            if !wants_name {
                return Converted::Value(format!("${{{}.host}}", dependency.name));
            }
        }
        if self.processes.iter().any(|process| process == value) && upper.contains("HOST") {
            return Converted::Value(format!("${{process.{value}.host}}"));
        }
        self.convert_part(&upper, value).unwrap_or_else(unchanged)
    }

    /// If a command-line argument contains the URL of a known service, replaces the URL with a
    /// placeholder.
    pub(super) fn convert_argument(&mut self, word: &str) -> String {
        let option = word.find('=').filter(|_| word.starts_with("--"));
        let (option, value) = word.split_at(option.map_or(0, |at| at + 1));
        let is_url = value.contains("://") && !value.contains(char::is_whitespace);
        let url = Address::parse(value).filter(|_| is_url);
        match url.and_then(|url| self.convert_address("", value, &url)) {
            Some(Converted::Value(value)) => format!("{option}{value}"),
            _ => word.replace('$', "$$"),
        }
    }

    fn convert_address(
        &mut self,
        variable: &str,
        value: &str,
        url: &Address<'_>,
    ) -> Option<Converted> {
        let scheme = value.split_once("://").map(|(scheme, _)| scheme);
        if let Some(dependency) = self.hosts.get_mut(url.host) {
            let name = dependency.name.clone();
            let host_port = format!("${{{name}.host}}:${{{name}.port}}");
            let Some(scheme) = scheme else {
                return Some(Converted::Value(host_port));
            };
            // Keep the original scheme instead of using the `url` placeholder, which starts with
            // `postgres://`. The scheme may select a database driver, as in
            // `postgresql+asyncpg://`, and SQLAlchemy rejects `postgres://`.
            if dependency.kind == DependencyKind::Postgres && scheme != "postgres" {
                let login = format!("${{{name}.user}}:${{{name}.password}}@");
                let login = if value.contains('@') {
                    login.as_str()
                } else {
                    ""
                };
                return Some(Converted::Value(format!(
                    "{scheme}://{login}{host_port}/${{{name}.name}}"
                )));
            }
            if let DependencyKind::Sqs(queues) = &mut dependency.kind {
                let queue = url.path.rsplit('/').next().unwrap_or_default();
                if queue.is_empty() {
                    return Some(Converted::Value(format!("${{{name}.url}}")));
                }
                add_queue(queues, queue);
                return Some(Converted::Value(format!("${{{name}.{queue}.url}}")));
            }
            let rest = match dependency.kind {
                DependencyKind::External => url.path.trim_end_matches('/'),
                _ => "",
            };
            return Some(Converted::Value(format!("${{{name}.url}}{rest}")));
        }
        if self.processes.iter().any(|process| process == url.host) {
            let path = url.path;
            let scheme = scheme.map(|it| format!("{it}://")).unwrap_or_default();
            return Some(Converted::Value(format!(
                "{scheme}${{process.{}.address}}{path}",
                url.host
            )));
        }
        let is_local = ["localhost", "127.0.0.1", "0.0.0.0", "::"].contains(&url.host);
        let amazon = url.host.ends_with("amazonaws.com");
        if amazon && url.host.contains("sqs") {
            let queue = url.path.rsplit('/').next().unwrap_or_default().to_owned();
            let found = self.hosts.values_mut().find_map(|one| match &mut one.kind {
                DependencyKind::Sqs(queues) => Some((one.name.clone(), queues)),
                _ => None,
            });
            let (name, queues) = found?;
            add_queue(queues, &queue);
            return Some(Converted::Value(format!("${{{name}.{queue}.url}}")));
        }
        let http = value.starts_with("http://") || value.starts_with("https://");
        (http && !is_local && !amazon)
            .then(|| Converted::External(external_service_name(variable, url.host)))
    }

    /// Returns the placeholder for a variable that holds one part of an address, such as `PGUSER`,
    /// `DB_PORT` or `QUEUE_NAME`.
    fn convert_part(&mut self, variable: &str, value: &str) -> Option<Converted> {
        let is_database = ["PG", "POSTGRES", "DB_", "DATABASE_"]
            .iter()
            .any(|word| variable.contains(word));
        let find_dependency = |kind: fn(&DependencyKind) -> bool| {
            let mut found = self.hosts.values().filter(|one| kind(&one.kind));
            found.next().map(|one| one.name.clone())
        };
        if is_database {
            let database = find_dependency(|kind| matches!(kind, DependencyKind::Postgres))?;
            let part = match variable {
                _ if variable.ends_with("HOST") => "host",
                _ if variable.ends_with("PORT") => "port",
                _ if variable.ends_with("USER") || variable.ends_with("USERNAME") => "user",
                _ if variable.ends_with("PASSWORD") => "password",
                _ if variable.ends_with("DATABASE")
                    || variable.ends_with("NAME")
                    || variable.ends_with("_DB") =>
                {
                    "name"
                }
                _ => return None,
            };
            return Some(Converted::Value(format!("${{{database}.{part}}}")));
        }
        if variable.contains("REDIS") && variable.ends_with("PORT") {
            let redis = find_dependency(|kind| matches!(kind, DependencyKind::Redis(_)))?;
            return Some(Converted::Value(format!("${{{redis}.port}}")));
        }
        if let Some(broker) = find_dependency(|kind| matches!(kind, DependencyKind::Amqp(_)))
            && let Some(part) = broker_placeholder(variable).filter(|part| *part != "url")
        {
            return Some(Converted::Value(format!("${{{broker}.{part}}}")));
        }
        let queue = variable.contains("QUEUE") && !value.is_empty();
        let is_name = value
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
            && value.starts_with(|c: char| c.is_ascii_alphabetic());
        if queue && is_name && (variable.ends_with("NAME") || variable.ends_with("QUEUE")) {
            for dependency in self.hosts.values_mut() {
                if let DependencyKind::Amqp(queues) = &mut dependency.kind {
                    add_queue(queues, value);
                }
            }
            let found = self.hosts.values_mut().find_map(|one| match &mut one.kind {
                DependencyKind::Sqs(queues) => Some((one.name.clone(), queues)),
                _ => None,
            });
            let (name, queues) = found?;
            add_queue(queues, value);
            return Some(Converted::Value(format!("${{{name}.{value}.name}}")));
        }
        None
    }
}

/// Guesses which AMQP broker setting a variable holds, such as `host` for `RABBITMQ_HOST`.
pub(super) fn broker_placeholder(variable: &str) -> Option<&'static str> {
    if !["AMQP", "RABBIT", "BROKER"]
        .iter()
        .any(|word| variable.contains(word))
    {
        return None;
    }
    Some(
        match variable
            .replace("VIRTUAL_HOST", "VHOST")
            .rsplit('_')
            .next()?
        {
            "HOST" => "host",
            "PORT" => "port",
            "VHOST" => "vhost",
            "USER" | "USERNAME" => "user",
            "PASS" | "PASSWORD" => "password",
            "URL" | "URI" | "DSN" | "BROKER" => "url",
            _ => return None,
        },
    )
}

/// Adds a queue name unless it is already listed.
pub(super) fn add_queue(queues: &mut Vec<String>, queue: &str) {
    if !queues.iter().any(|known| known == queue) {
        queues.push(queue.to_owned());
    }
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
    let stem = suffixes
        .iter()
        .find_map(|suffix| lower.strip_suffix(suffix));
    let name = stem.unwrap_or_else(|| host.split('.').next().unwrap_or(host));
    let name: String = name
        .chars()
        .map(|c| if c.is_ascii_alphanumeric() { c } else { '-' })
        .collect();
    let name = name.trim_matches('-').to_owned();
    match name.as_str() {
        "" | "root" | "port" | "listen" | "process" | "setting" | "message" | "argument"
        | "checkpoint" | "scratch" | "client" => format!("{name}service"),
        _ if name.starts_with(|c: char| c.is_ascii_digit()) => format!("service-{name}"),
        _ => name,
    }
}

/// The parts of a network address.
pub(super) struct Address<'t> {
    pub(super) host: &'t str,
    pub(super) port: Option<&'t str>,
    pub(super) path: &'t str,
}

impl<'t> Address<'t> {
    /// Parses `scheme://user:password@host:port/path` or `host:port`.
    pub(super) fn parse(value: &'t str) -> Option<Self> {
        let Some((_, rest)) = value.split_once("://") else {
            let (host, port) = value.split_once(':')?;
            let digits = !port.is_empty() && port.chars().all(|c| c.is_ascii_digit());
            return (digits && !host.is_empty()).then_some(Self {
                host,
                port: Some(port),
                path: "",
            });
        };
        let suffix = rest.find(['/', '?']).unwrap_or(rest.len());
        let (authority, path) = rest.split_at(suffix);
        let authority = authority.rsplit('@').next().unwrap_or(authority);
        let (host, port) = match authority.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (authority, None),
        };
        Some(Self { host, port, path })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known() -> Services {
        let dependency = |name: &str, kind| Dependency {
            name: name.to_owned(),
            kind,
            image: None,
            comment: None,
        };
        Services {
            hosts: IndexMap::from([
                ("db".to_owned(), dependency("db", DependencyKind::Postgres)),
                (
                    "aws".to_owned(),
                    dependency("queue", DependencyKind::Sqs(Vec::new())),
                ),
                (
                    "cache".to_owned(),
                    dependency("cache", DependencyKind::Redis(Vec::new())),
                ),
            ]),
            processes: vec!["api".to_owned()],
        }
    }

    #[test]
    fn converts_known_addresses_to_placeholders() {
        let mut known = known();
        for (variable, value, expected) in [
            ("DATABASE_URL", "postgres://a:b@db:5432/app", "${db.url}"),
            (
                "QUEUE_URL",
                "http://aws:4566/000000000000/orders",
                "${queue.orders.url}",
            ),
            ("AWS_ENDPOINT_URL", "http://aws:4566", "${queue.url}"),
            ("ORDERS_QUEUE_NAME", "orders", "${queue.orders.name}"),
            ("REDIS_URL", "redis://cache:6379/0", "${cache.url}"),
            ("PGHOST", "db", "${db.host}"),
            ("PGPASSWORD", "secret", "${db.password}"),
            (
                "API",
                "http://api:8080/v1",
                "http://${process.api.address}/v1",
            ),
            ("REDIS_ADDR", "cache:6379", "${cache.host}:${cache.port}"),
            ("BROKER", "nats://api:4222", "nats://${process.api.address}"),
            (
                "DSN",
                "postgresql+asyncpg://a:b@db/app",
                "postgresql+asyncpg://${db.user}:${db.password}@${db.host}:${db.port}/${db.name}",
            ),
            ("PRICE", "5$", "5$$"),
        ] {
            let Converted::Value(value) = known.convert_value(variable, value) else {
                panic!("{variable}")
            };
            assert_eq!(value, expected);
        }
        assert_eq!(
            known.convert_argument("--url=redis://cache"),
            "--url=${cache.url}"
        );
        assert_eq!(known.convert_argument("db"), "db");
        let external = known.convert_value("PARTNER_URL", "https://api.partner.example/v2");
        assert!(matches!(external, Converted::External(name) if name == "partner"));
        let DependencyKind::Sqs(queues) = &known.hosts["aws"].kind else {
            panic!()
        };
        assert_eq!(queues, &["orders"]);
    }
}
