//! Converts the services of a Compose file to a manifest.

use std::collections::BTreeSet;

use indexmap::IndexMap;
use rehearsal_manifest::protocol;

use super::compose::{Build, Compose, Service};
use super::draft::{Dependency, DependencyKind, Draft, Process, Program};
use super::image::{ImageCommand, from_dockerfile, inspect};
use super::values::{Address, Converted, Services};
use super::{InitError, submit};

/// The directory of scripts that the PostgreSQL image runs on its first start.
const INITDB_DIR: &str = "/docker-entrypoint-initdb.d";

/// How a Compose service is used in a rehearsal.
enum ServiceUsage {
    Dependency(DependencyKind),
    /// A service that runs once before the processes start, such as a migration.
    Preparation,
    Process,
    /// A server with an unsupported protocol.
    Unsupported(&'static str),
}

/// Generates a manifest from a Compose file.
///
/// # Errors
/// If a service is unsupported, or it is unclear how messages are submitted.
pub fn from_compose(compose: &Compose, submit_spec: Option<&str>) -> Result<Draft, InitError> {
    let mut converter = Converter::new(compose)?;
    for name in dependency_order(&compose.services) {
        let service = &compose.services[&name];
        match classify_service(service) {
            ServiceUsage::Process => converter.add_process(&name, service)?,
            ServiceUsage::Preparation => converter.add_preparation(&name, service)?,
            ServiceUsage::Dependency(_) | ServiceUsage::Unsupported(_) => {}
        }
    }
    let Converter {
        known, mut draft, ..
    } = converter;
    draft.dependencies = known.hosts.into_values().collect();
    for dependency in &draft.dependencies {
        if matches!(&dependency.kind, DependencyKind::Amqp(queues) if queues.is_empty()) {
            draft.notes.push(format!(
                "found no queue names for `{}` in the environment variables; list them under \
                 its `queues` key",
                dependency.name
            ));
        }
        if matches!(&dependency.kind, DependencyKind::Sqs(queues) if queues.is_empty()) {
            return Err(InitError::new(
                format!(
                    "found no queue names for `{}` in the services' environment variables",
                    dependency.name
                ),
                "add the queue URL to a service, such as QUEUE_URL=http://…/000000000000/orders",
            ));
        }
    }
    if draft.processes.is_empty() {
        return Err(InitError::new(
            "the Compose file has no application services to test",
            "",
        ));
    }
    (draft.submit, _) = submit::parse(&draft, submit_spec)?;
    Ok(draft)
}

struct Converter<'c> {
    compose: &'c Compose,
    known: Services,
    draft: Draft,
}

impl<'c> Converter<'c> {
    fn new(compose: &'c Compose) -> Result<Self, InitError> {
        let mut known = Services::default();
        let mut draft = Draft {
            name: compose.name.clone(),
            in_containers: true,
            notes: compose.notes.clone(),
            ..Draft::default()
        };
        for (name, service) in &compose.services {
            match classify_service(service) {
                ServiceUsage::Process => known.processes.push(name.clone()),
                ServiceUsage::Preparation => {}
                ServiceUsage::Unsupported(protocol_name) => {
                    return Err(InitError::new(
                        format!("cannot test service `{name}`: {protocol_name} is not supported"),
                        "the harness has no proxy for this protocol; see docs/reference/queues.md \
                         for the supported servers",
                    ));
                }
                ServiceUsage::Dependency(kind) => {
                    draft.prepare.extend(initdb_commands(name, &kind, service));
                    let dependency = dependency(name, kind, service);
                    known.hosts.insert(name.clone(), dependency);
                }
            }
        }
        Ok(Self {
            compose,
            known,
            draft,
        })
    }

    fn add_process(&mut self, name: &str, service: &Service) -> Result<(), InitError> {
        let (mut args, image) = self.program(name, service)?;
        let mut process = Process {
            name: name.to_owned(),
            instances: service.instances.filter(|count| *count != 1),
            ..Process::default()
        };
        let mut environment = Vec::new();
        for (variable, value) in &service.environment {
            if let Some(port) = listen_placeholder(variable, value, &service.ports) {
                process.listens = true;
                environment.push((variable.clone(), port.to_owned()));
            } else {
                environment.push((variable.clone(), self.convert_value(variable, value)));
            }
        }
        for word in &mut args {
            *word = self.known.convert_argument(word);
            if let Some(port) =
                listen_placeholder("", word, &service.ports).filter(|_| !process.listens)
            {
                process.listens = true;
                port.clone_into(word);
            }
        }
        if !service.ports.is_empty() && !process.listens {
            self.draft.notes.push(format!(
                "`{name}` listens on port {}, but no variable or argument sets that port; the \
                 harness cannot assign it a port and will not send it requests",
                service.ports.join(", ")
            ));
        }
        process.health = service.health.clone().filter(|_| process.listens);
        process.program = Program { args, environment };
        process.image = image;
        self.draft.processes.push(process);
        Ok(())
    }

    /// Adds a `prepare` command for a service that runs only once, such as a migration.
    fn add_preparation(&mut self, name: &str, service: &Service) -> Result<(), InitError> {
        let (words, image) = self.program(name, service)?;
        let words: Vec<String> = words
            .iter()
            .map(|word| self.known.convert_argument(word))
            .collect();
        let mut environment = Vec::new();
        for (variable, value) in &service.environment {
            let value = self.convert_value(variable, value);
            let needs_other_server = self.known.hosts.values().any(|one| {
                !matches!(one.kind, DependencyKind::Postgres)
                    && value.contains(&format!("${{{}", one.name))
            });
            if !needs_other_server && !value.contains("${process.") {
                environment.push((variable.clone(), value));
            }
        }
        let args = match image {
            None => words,
            Some(image) => {
                let mut run: Vec<String> = ["docker", "run", "--rm", "--network", "host"]
                    .map(str::to_owned)
                    .to_vec();
                for (variable, _) in &environment {
                    run.extend(["--env".to_owned(), variable.clone()]);
                }
                let (first, rest) = words.split_first().expect("the command is not empty");
                run.extend(["--entrypoint".to_owned(), first.clone(), image]);
                run.extend(rest.iter().cloned());
                run
            }
        };
        self.draft.prepare.push(Program { args, environment });
        Ok(())
    }

    /// Replaces addresses in a variable's value with placeholders. Adds a stub if the value points
    /// to an unknown service.
    fn convert_value(&mut self, variable: &str, value: &str) -> String {
        match self.known.convert_value(variable, value) {
            Converted::Value(value) => value,
            Converted::External(name) => {
                let url = Address::parse(value);
                let host = url.as_ref().map_or(value, |url| url.host);
                let path = url
                    .as_ref()
                    .map_or("", |url| url.path.trim_end_matches('/'));
                let text = format!("${{{name}.url}}{path}");
                self.known.hosts.insert(
                    host.to_owned(),
                    Dependency {
                        name,
                        kind: DependencyKind::External,
                        image: None,
                        comment: Some(format!("Stub for {host}.")),
                    },
                );
                text
            }
        }
    }

    /// Returns the command and image of a service. The image is `None` if the service's executable
    /// is mounted from the host. The command then uses the executable's path on the host.
    fn program(
        &mut self,
        name: &str,
        service: &Service,
    ) -> Result<(Vec<String>, Option<String>), InitError> {
        let image = match (&service.image, &service.build) {
            (Some(image), _) => image.clone(),
            (None, _) => format!("{}-{name}:rehearsal", self.compose.name),
        };
        if let Some(build) = &service.build {
            let command = build_command(build, &image);
            if !self.draft.build.contains(&command) {
                self.draft.build.push(command);
            }
        }
        let overrides_image = service.entrypoint.is_some() && service.command.is_some();
        let image_command = match &service.build {
            _ if overrides_image => Some(ImageCommand::default()),
            Some(build) => from_dockerfile(build),
            None => inspect(&image),
        };
        let defaults = match (image_command, &service.entrypoint, &service.command) {
            (Some(defaults), ..) => defaults,
            (None, Some(_), _) => ImageCommand::default(),
            (None, None, Some(_) | None) => {
                return Err(InitError::new(
                    format!(
                        "cannot determine the command of `{name}`: the image {image} is not \
                     available locally"
                    ),
                    format!("pull the image, or set `entrypoint` and `command` for `{name}`"),
                ));
            }
        };
        let mut words = match (&service.entrypoint, &service.command) {
            (Some(entrypoint), command) => {
                [entrypoint.clone(), command.clone().unwrap_or_default()].concat()
            }
            (None, Some(command)) => [defaults.entrypoint, command.clone()].concat(),
            (None, None) => [defaults.entrypoint, defaults.command].concat(),
        };
        let Some(program) = words.first().cloned() else {
            return Err(InitError::new(
                format!("service `{name}` has no command"),
                "set its `command` in the Compose file",
            ));
        };
        let mounted = service
            .volumes
            .iter()
            .find_map(|(container_path, host_path)| {
                let rest = program.strip_prefix(container_path.as_str())?;
                (rest.is_empty() || rest.starts_with('/')).then(|| format!("{host_path}{rest}"))
            });
        if let Some(path) = mounted {
            words[0] = path;
            return Ok((words, None));
        }
        for (container_path, _) in &service.volumes {
            self.draft.notes.push(format!(
                "ignored the mount at {container_path} in service `{name}`; copy its contents into the image"
            ));
        }
        Ok((words, Some(image)))
    }
}

/// Returns `${port}` or `${listen}` if `value` is the port or address on which the service itself
/// listens.
fn listen_placeholder(variable: &str, value: &str, ports: &[String]) -> Option<&'static str> {
    let upper = variable.to_uppercase();
    let has_suffix = |words: &[&str]| {
        words
            .iter()
            .any(|word| upper == *word || upper.ends_with(&format!("_{word}")))
    };
    let is_port = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_digit());
    if is_port(value) {
        let is_own = upper == "PORT" || upper == "HTTP_PORT" || upper == "LISTEN_PORT";
        return (ports.iter().any(|port| port == value) || is_own).then_some("${port}");
    }
    let bare = value.strip_prefix(':').filter(|port| is_port(port));
    let address = Address::parse(value).filter(|_| !value.contains("://"));
    let (host, port) = match (bare, &address) {
        (Some(port), _) => ("", port),
        (None, Some(address)) => (address.host, address.port?),
        (None, None) => return None,
    };
    let is_own = ["", "0.0.0.0", "127.0.0.1", "localhost"].contains(&host);
    let has_listen_name = has_suffix(&["LISTEN", "BIND", "ADDR", "ADDRESS"]);
    (is_own && (has_listen_name || ports.iter().any(|exposed| exposed == port)))
        .then_some("${listen}")
}

fn build_command(build: &Build, image: &str) -> Vec<String> {
    let mut words: Vec<String> = ["docker", "build", "--quiet", "--tag", image]
        .map(str::to_owned)
        .to_vec();
    if let Some(file) = &build.dockerfile {
        let file = build.context.join(file);
        words.extend(["--file".to_owned(), file.display().to_string()]);
    }
    if let Some(target) = &build.target {
        words.extend(["--target".to_owned(), target.clone()]);
    }
    for (name, value) in &build.arguments {
        words.extend(["--build-arg".to_owned(), format!("{name}={value}")]);
    }
    words.push(build.context.display().to_string());
    words.iter().map(|word| word.replace('$', "$$")).collect()
}

/// Returns commands that run the SQL scripts in `INITDB_DIR`, as the PostgreSQL image does on its
/// first start.
fn initdb_commands(name: &str, kind: &DependencyKind, service: &Service) -> Vec<Program> {
    if !matches!(kind, DependencyKind::Postgres) {
        return Vec::new();
    }
    let mut files = BTreeSet::new();
    for (container_path, host_path) in &service.volumes {
        if container_path.starts_with(INITDB_DIR) {
            let entries = std::fs::read_dir(host_path).into_iter().flatten().flatten();
            let inner = entries.map(|entry| entry.path().display().to_string());
            files.extend(inner.chain([host_path.clone()]));
        }
    }
    files.retain(|file| {
        std::path::Path::new(file)
            .extension()
            .is_some_and(|suffix| suffix == "sql")
    });
    let programs = files.into_iter().map(|file| Program {
        args: vec![
            "psql".to_owned(),
            "--quiet".to_owned(),
            "--set=ON_ERROR_STOP=1".to_owned(),
            format!("${{{name}.url}}"),
            format!("--file={file}"),
        ],
        environment: Vec::new(),
    });
    programs.collect()
}

fn dependency(name: &str, kind: DependencyKind, service: &Service) -> Dependency {
    let image = service.image.clone();
    let (image, comment) = match &kind {
        DependencyKind::Postgres
        | DependencyKind::Redis(_)
        | DependencyKind::Amqp(_)
        | DependencyKind::Other(_) => (image, None),
        DependencyKind::Sqs(_) => (
            None,
            Some(format!(
                "The embedded SQS server replaces {}, because it starts faster and can tell \
                 which process made each call.",
                image.unwrap_or_default()
            )),
        ),
        DependencyKind::External => (
            None,
            Some(format!("Stub for {}.", image.unwrap_or_default())),
        ),
    };
    Dependency {
        name: name.to_owned(),
        kind,
        image,
        comment,
    }
}

fn classify_service(service: &Service) -> ServiceUsage {
    let image = service.image.clone().unwrap_or_default();
    let stem = image.rsplit('/').next().unwrap_or_default();
    let stem = stem
        .split([':', '@'])
        .next()
        .unwrap_or_default()
        .to_lowercase();
    let image_starts_with = |words: &[&str]| words.iter().any(|word| stem.starts_with(word));
    if service.build.is_some() {
    } else if let Some(protocol) =
        protocol::all().find(|protocol| image_starts_with(protocol.images()))
    {
        return ServiceUsage::Dependency(DependencyKind::from_protocol(protocol));
    } else if image_starts_with(&["kafka", "cp-kafka", "redpanda"]) {
        return ServiceUsage::Unsupported("Kafka");
    } else if image_starts_with(&["mysql", "mariadb"]) {
        return ServiceUsage::Unsupported("MySQL");
    } else if image_starts_with(&["mongo", "nats", "cassandra", "elasticsearch", "memcached"]) {
        return ServiceUsage::Unsupported("its protocol");
    }
    if service.is_one_shot {
        ServiceUsage::Preparation
    } else {
        ServiceUsage::Process
    }
}

/// Sorts the services so that each comes after its dependencies.
fn dependency_order(services: &IndexMap<String, Service>) -> Vec<String> {
    fn visit(
        name: &str,
        services: &IndexMap<String, Service>,
        order: &mut Vec<String>,
        depth: usize,
    ) {
        let Some(service) = services.get(name) else {
            return;
        };
        if order.iter().any(|visited| visited == name) || depth > services.len() {
            return;
        }
        for other in &service.depends_on {
            visit(other, services, order, depth + 1);
        }
        if !order.iter().any(|visited| visited == name) {
            order.push(name.to_owned());
        }
    }
    let mut order = Vec::new();
    for name in services.keys() {
        visit(name, services, &mut order, 0);
    }
    order
}
