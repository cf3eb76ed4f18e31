//! Converts the services of a Compose file to dependencies, processes and `prepare` commands.
//!
//! Compose does not say what a service is for. The function `role` guesses that from the service's
//! name, command and image, and from how the others refer to it. Anything that cannot be converted
//! becomes a note or a to-do in the draft of the manifest.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use indexmap::IndexMap;
use rehearsal_core::env_file::Variables;
use rehearsal_manifest::{Endpoint, protocol};

use super::compose::{Build, Compose, Service};
use super::draft::{Draft, Listens, Process, Todo, literal, manifest_name};
use super::image::{ImageConfig, from_dockerfile, inspect};
use super::unproxied::{has_word, unproxied_message, unproxied_server};
use super::{embedded, library, listen};

/// Words in image names. `Protocol::images` lists the servers that have a proxy.
const MAIL_CATCHERS: &str = "mailpit mailhog maildev smtp4dev mailcatcher inbucket postfix smtp";
const POOLERS: &str = "pgbouncer pgpool pgcat";
const REVERSE_PROXIES: &str = "traefik haproxy envoy httpd varnish openresty portal";
const TOOLS: &str = "adminer pgadmin pgadmin4 phpmyadmin pgweb commander redisinsight flower \
    exporter express kibana kafdrop akhq grafana prometheus jaeger jaegertracing zipkin opentelemetry \
    portainer watchtower autoheal certbot companion ofelia selenium backup pgbackups";
/// Words in the name or command of a service that runs once.
const ONE_SHOT_NAMES: &str = "migrate migration migrations migrator init setup seed seeder schema";
const ONE_SHOT_COMMANDS: &str = "migrate db:migrate db:prepare db:setup upgrade";
const POSTGRES_DATA: &str = "/var/lib/postgresql";
/// The directory of scripts that the PostgreSQL image runs on its first start.
const INITDB_DIR: &str = "/docker-entrypoint-initdb.d";

/// How a Compose service is used in a rehearsal.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Dependency(&'static str),
    /// A connection pooler or an unknown server with this protocol. Its clients connect to a
    /// dependency instead.
    Replaced(&'static str),
    /// A service that runs once before the processes start, such as a migration.
    Preparation,
    Process,
    Unproxied(&'static str, u16),
    /// Holds the reason.
    Skipped(&'static str),
}

const TOOL: Role = Role::Skipped("it is a monitoring or administration tool");

/// Returns the files of `mounts` in the order of their names in the container, in which an image runs them.
/// Each mount is a path in the container, and a file or a directory on the host.
fn in_mounted_order<'a>(mounts: impl Iterator<Item = (&'a Path, &'a Path)>) -> Vec<PathBuf> {
    let mut files = BTreeMap::new();
    for (target, source) in mounts {
        files.insert(target.to_owned(), source.to_owned());
        for entry in fs::read_dir(source).into_iter().flatten().flatten() {
            files.insert(target.join(entry.file_name()), entry.path());
        }
    }
    files.into_values().filter(|path| path.is_file()).collect()
}

/// Adds the services of `compose` to `draft`. Paths are made relative to `root`.
pub(super) fn convert(compose: &Compose, root: &Path, env: &Variables, draft: &mut Draft) {
    draft.name.clone_from(&compose.name);
    draft.notes.extend(compose.notes.iter().cloned());
    let order = dependency_order(&compose.services);
    let roles: IndexMap<&str, Role> = order
        .into_iter()
        .map(|name| (name, role(compose, name)))
        .collect();
    let mut converter = Converter {
        compose,
        root,
        env,
        draft,
        images: IndexMap::new(),
    };
    // Replaced services come last, so that they find the real server and do not add a second one.
    let (replaced, others): (Vec<_>, Vec<_>) = roles
        .iter()
        .partition(|entry| matches!(entry.1, Role::Replaced(_)));
    let mut preparations = Vec::new();
    for (name, role) in others.into_iter().chain(replaced) {
        let service = &compose.services[*name];
        let index = match *role {
            Role::Skipped(reason) => {
                converter
                    .draft
                    .notes
                    .insert(format!("skipped `{name}`: {reason}"));
                continue;
            }
            Role::Dependency(protocol) => converter.dependency(name, protocol),
            Role::Replaced(protocol) => {
                let index = converter.draft.find_or_add(protocol);
                let other = &converter.draft.dependencies[index].name;
                let note = format!("skipped `{name}`: its clients connect to `{other}` instead");
                converter.draft.notes.insert(note);
                index
            }
            Role::Preparation => {
                preparations.push((service, converter.program(name, *role)));
                continue;
            }
            Role::Process | Role::Unproxied(..) => {
                let process = converter.program(name, *role);
                converter.draft.processes.push(process);
                continue;
            }
        };
        // Only dependencies get here. The service's host names become addresses of the dependency.
        let dependencies = &mut converter.draft.dependencies;
        for host in [*name]
            .into_iter()
            .chain(service.aliases.iter().map(String::as_str))
        {
            // A name such as `localhost` or `5432` would stand for something else.
            let is_name = Endpoint::parse(host).is_some_and(|endpoint| !endpoint.is_local());
            if is_name
                && !dependencies
                    .iter()
                    .flat_map(|dependency| &dependency.addresses)
                    .any(|address| address.eq_ignore_ascii_case(host))
            {
                dependencies[index].addresses.push(host.to_owned());
            }
        }
    }
    // This needs the addresses of all databases, which are complete only now.
    for (service, command) in preparations {
        add_preparation(draft, service, command);
    }
    remove_unused_stubs(draft);
}

fn mark_unset_variables(service: &Service, process: &mut Process) {
    let unset = service.unset_variables.iter().map(String::as_str);
    let unset: Vec<&str> = unset
        .filter(|variable| {
            process
                .environment
                .get(*variable)
                .is_none_or(String::is_empty)
        })
        .collect();
    if !unset.is_empty() {
        process.todos.push(Todo::Check(format!(
            "found no value for {}; set any that are required under `environment`",
            unset.join(", ")
        )));
    }
}

/// Removes web servers that no process calls. They are reverse proxies or serve static files.
fn remove_unused_stubs(draft: &mut Draft) {
    draft.dependencies.retain(|one| {
        let mut texts = draft.processes.iter().flat_map(Process::texts);
        let is_needed = one.protocol != "http" || texts.any(|text| one.occurs_in(text));
        if !is_needed {
            let note = format!("skipped `{}`: no process sends requests to it", one.name);
            draft.notes.insert(note);
        }
        is_needed
    });
}

/// Adds a service that runs once as a `prepare` command. Only what it writes to a database is kept.
fn add_preparation(draft: &mut Draft, service: &Service, command: Process) {
    let mut databases = draft
        .dependencies
        .iter()
        .filter(|dependency| matches!(dependency.protocol, "postgres" | "mysql"));
    if databases.any(|one| {
        command.texts().any(|text| one.occurs_in(text))
            || service
                .depends_on
                .keys()
                .any(|host| one.addresses.contains(host))
    }) {
        draft.prepare.push(command);
    } else {
        draft.notes.insert(format!(
            "skipped `{}`: it runs once and uses no database",
            command.name
        ));
    }
}

const NO_COMMAND: &str = "fill in the `command` that the image runs";
const PULL: &str = "the image is not on this machine, so its entry point and default command are \
    unknown; run `docker compose pull` and then `rehearse init --force` again, or complete `command`";

pub(super) fn is_command_gap(todo: &Todo) -> bool {
    matches!(todo, Todo::Gap(text) if text == PULL || text == NO_COMMAND)
}

struct Converter<'c> {
    compose: &'c Compose,
    root: &'c Path,
    env: &'c Variables,
    draft: &'c mut Draft,
    /// The images that were inspected so far.
    images: IndexMap<String, Option<ImageConfig>>,
}

impl Converter<'_> {
    /// Adds a service as a dependency, and returns its index in `draft.dependencies`. The SQL files
    /// that are mounted in `INITDB_DIR` become `prepare` commands.
    fn dependency(&mut self, name: &str, protocol: &'static str) -> usize {
        let service = &self.compose.services[name];
        let image = match protocol {
            // A stub replaces the service, so its image is not built.
            "http" | "smtp" | "sqs" | "s3" | "kafka" => {
                service.image.as_deref().unwrap_or(name).to_owned()
            }
            _ => self.image(name, service),
        };
        let index = self.draft.add(name, protocol);
        let in_containers = self.draft.in_containers;
        let dependency = &mut self.draft.dependencies[index];
        (dependency.image, dependency.comment) = match protocol {
            "http" | "smtp" => (None, Some(format!("Stub for {image}."))),
            _ if matches!(protocol, "sqs" | "s3" | "kafka") || !in_containers => {
                (None, Some(format!("The embedded server replaces {image}.")))
            }
            _ => {
                let (kept, comment) = choose_server(service, image, self.env);
                (kept, Some(comment))
            }
        };
        let url = dependency.placeholder("url");
        if dependency.image.is_some() && (has_own_command(service) || service.build.is_some()) {
            self.draft.todos.push(Todo::Check(format!(
                "`{name}` runs as a server with the harness's settings, so its own \
                 command and variables are ignored; remove it if it is not a server"
            )));
        }
        let mounts = service
            .volumes
            .iter()
            .filter(|(target, _)| target.starts_with(INITDB_DIR));
        let mounts =
            mounts.filter_map(|(target, path)| Some((Path::new(target), path.as_deref()?)));
        for file in in_mounted_order(mounts) {
            let path = relative(self.root, &file);
            if file.extension().is_none_or(|extension| extension != "sql") {
                self.draft.todos.push(Todo::Check(format!(
                    "{path} is not run; if it creates tables, add a command for it under `prepare`"
                )));
                continue;
            }
            let file = format!("--file={path}");
            let source = format!("--execute=source {path}");
            let mut args = vec!["psql", "--quiet", "--set=ON_ERROR_STOP=1", &url, &file];
            if protocol == "mysql" {
                // The address is redirected, and any login leads to the rehearsal's database.
                args = vec!["mysql", "--no-defaults", "--host", name, &source];
            }
            self.draft.prepare.push(Process {
                args: args.into_iter().map(str::to_owned).collect(),
                ..Process::default()
            });
        }
        index
    }

    /// Converts a service to a process or a `prepare` command. The image supplies the entry point,
    /// the command and the port if the service does not set them.
    fn program(&mut self, name: &str, role: Role) -> Process {
        let service = &self.compose.services[name];
        let image = self.image(name, service);
        let config = self.image_config(service, &image);
        let mut todos = Vec::new();
        let has_entrypoint = service.entrypoint.is_some();
        let in_containers = self.draft.in_containers;
        if config.is_none() && !has_entrypoint && service.build.is_none() && in_containers {
            todos.push(Todo::Gap(PULL.to_owned()));
        }
        let mut config = config.unwrap_or_default();
        // On the host, drop an entry point whose path does not exist. It is taken to be a script in
        // the image, which ends by running the command.
        if !in_containers
            && config
                .entrypoint
                .first()
                .is_some_and(|program| program.contains('/') && !self.root.join(program).is_file())
        {
            config.entrypoint.clear();
        }
        // In Compose, setting `entrypoint` also discards the image's default command.
        let default_command = (!has_entrypoint).then_some(config.command);
        let mut args = service.entrypoint.clone().unwrap_or(config.entrypoint);
        args.extend(
            service
                .command
                .clone()
                .or(default_command)
                .unwrap_or_default(),
        );
        if args.is_empty() && todos.is_empty() {
            todos.push(Todo::Gap(NO_COMMAND.to_owned()));
        }
        // Choose the port. That of the health check wins, unless the command starts a library's
        // worker. The image's port is a fallback only if the service runs the image's own command.
        let health = service.health.as_deref().and_then(listen::health_check);
        let mut port = service.ports.first().copied();
        if let Some((checked, _)) = health.as_ref()
            && library::detect(&args).is_none()
        {
            port = Some(*checked);
        } else if service.command.is_none() && !has_entrypoint {
            port = port.or(config.ports.first().copied());
        }
        if let Role::Unproxied(server, default_port) = role {
            todos.push(Todo::Check(unproxied_message(server)));
            port = Some(default_port);
        }
        for file in &service.missing_env_files {
            todos.push(Todo::Gap(format!(
                "the `env_file` {file} is missing; create it and run `rehearse init --force` \
                 again, or add its variables under `environment`"
            )));
        }
        let mut process = Process {
            name: manifest_name(name),
            args: args.iter().map(|argument| literal(argument)).collect(),
            environment: service
                .environment
                .iter()
                .map(|(name, value)| (name.clone(), literal(value)))
                .collect(),
            image: in_containers.then_some(image),
            listens: port.map(Listens::Fixed),
            instances: service.instances.filter(|count| *count != 1),
            stop_within: service.stop_within.filter(|_| role == Role::Process),
            health: health
                .map(|(_, path)| path)
                .filter(|_| role == Role::Process),
            is_unproxied: matches!(role, Role::Unproxied(..)),
            todos,
            ..Process::default()
        };
        if in_containers {
            self.apply_mounts(service, &mut process);
        } else {
            self.adapt_to_host(&mut process);
        }
        let ignored = service.unsupported_keys.iter();
        process.todos.extend(ignored.map(|key| {
            Todo::Check(format!(
                "ignored `{key}`; give the process what it needs in another way"
            ))
        }));
        mark_unset_variables(service, &mut process);
        process
    }

    /// Leaves a gap if the program exists only in the image.
    fn adapt_to_host(&self, process: &mut Process) {
        let is_missing =
            |program: &&String| program.contains('/') && !self.root.join(program).is_file();
        if process.args.first().as_ref().is_some_and(is_missing) {
            let line = std::mem::take(&mut process.args).join(" ");
            process.todos.push(Todo::Gap(NO_COMMAND.to_owned()));
            process.todos.push(Todo::Check(format!(
                "the image runs `{line}`, which is not on this machine"
            )));
        }
    }

    /// Runs a mounted executable from the host, and reports the other mounts.
    fn apply_mounts(&self, service: &Service, process: &mut Process) {
        let mut lost = Vec::new();
        for (target, source) in &service.volumes {
            match (source, process.args.first_mut()) {
                (Some(source), Some(program)) if program == target && is_binary(source) => {
                    *program = relative(self.root, source);
                    process.image = None;
                }
                (Some(_), _) => lost.push(format!("the mount at {target}")),
                (None, _) if process.is_unproxied => {}
                (None, _) => lost.push(format!("the volume at {target}")),
            }
        }
        if !lost.is_empty() {
            process.todos.push(Todo::Check(format!(
                "ignored {}; build anything that the process needs into its image",
                lost.join(", ")
            )));
        }
    }

    fn image_config(&mut self, service: &Service, image: &str) -> Option<ImageConfig> {
        // One service often builds the image that the others run.
        let mut builders = self
            .compose
            .services
            .values()
            .filter(|other| other.image.as_deref() == Some(image));
        let build = service.build.as_ref();
        let build = build.or_else(|| builders.find_map(|builder| builder.build.as_ref()));
        let known = self.images.entry(image.to_owned());
        let config =
            known.or_insert_with(|| build.and_then(from_dockerfile).or_else(|| inspect(image)));
        config.clone()
    }

    /// Returns the image of a service, and adds the command that builds it.
    fn image(&mut self, name: &str, service: &Service) -> String {
        let mut services = self.compose.services.iter();
        // Services with the same `build` share one tag, so that the image is built once.
        let first =
            services.find(|(_, other)| other.build == service.build && other.image.is_none());
        let image = service.image.clone().unwrap_or_else(|| {
            let name = first.map_or(name, |(name, _)| name);
            let project = manifest_name(&self.compose.name);
            format!("{project}-{name}:rehearsal").to_lowercase()
        });
        if let Some(build) = service.build.as_ref()
            && self.draft.in_containers
        {
            let command = self.build_command(build, &image);
            if !self.draft.build.contains(&command) {
                self.draft.build.push(command);
            }
        }
        image
    }

    fn build_command(&self, build: &Build, image: &str) -> Vec<String> {
        let mut words = ["docker", "build", "--quiet", "--tag", image]
            .map(str::to_owned)
            .to_vec();
        let file = build
            .dockerfile
            .iter()
            .map(|dockerfile| relative(self.root, &build.context.join(dockerfile)));
        words.extend(file.map(|file| format!("--file={file}")));
        words.extend(
            build
                .target
                .iter()
                .map(|target| format!("--target={target}")),
        );
        let arguments = build.arguments.iter();
        words.extend(arguments.map(|(name, value)| format!("--build-arg={name}={value}")));
        words.push(relative(self.root, &build.context));
        words.iter().map(|word| literal(word)).collect()
    }
}

/// Returns the image of a server that must stay in a container, and a comment on the choice.
fn choose_server(service: &Service, image: String, env: &Variables) -> (Option<String>, String) {
    let obstacle = embedded::find_obstacle(service, |program| embedded::is_installed(program, env));
    let Some(obstacle) = obstacle else {
        let comment = format!(
            "The embedded server replaces {image}, so that tests can skip time. It has the version \
             that is installed on this machine."
        );
        return (None, comment);
    };
    let comment = format!(
        "This server stays in a container, because {obstacle}. Tests then cannot skip time, so they \
         are slower, and inconclusive if a recovery takes long. An embedded server avoids that."
    );
    if image.contains("bitnami") {
        let comment = format!("Replaces {image}, which takes its settings differently. {comment}");
        return (Some(official_image(&image)), comment);
    }
    (Some(image), comment)
}

/// Returns a path that is valid in the manifest's directory, `root`.
pub(super) fn relative(root: &Path, path: &Path) -> String {
    let (Ok(root), Ok(absolute)) = (fs::canonicalize(root), fs::canonicalize(path)) else {
        return path.display().to_string();
    };
    let shared = root
        .ancestors()
        .position(|ancestor| absolute.starts_with(ancestor));
    let base = shared.and_then(|ups| Some((ups, root.ancestors().nth(ups)?)));
    match base.and_then(|(ups, base)| Some((ups, absolute.strip_prefix(base).ok()?))) {
        Some((0, rest)) => format!("./{}", rest.display()),
        Some((ups @ 1..=2, rest)) => format!("{}{}", "../".repeat(ups), rest.display()),
        _ => absolute.display().to_string(),
    }
}

/// A mounted script needs the interpreter in its image, so only a binary can run without it.
fn is_binary(path: &Path) -> bool {
    let mut magic = [0; 4];
    let read =
        fs::File::open(path).and_then(|mut file| std::io::Read::read_exact(&mut file, &mut magic));
    read.is_ok() && magic == *b"\x7fELF"
}

/// Returns the official image with the same major version as a Bitnami image.
fn official_image(image: &str) -> String {
    let name = image.rsplit('/').next().unwrap_or(image);
    let (name, tag) = name.split_once(':').unwrap_or((name, "latest"));
    let major = tag.split(['.', '-', '@']).next().unwrap_or(tag);
    match name.split('-').next().unwrap_or(name) {
        "postgresql" => format!("postgres:{major}"),
        "valkey" => format!("valkey/valkey:{major}"),
        name => format!("{name}:{major}"),
    }
}

/// Guesses what a service is for. The first rule that applies wins: services that do not run, then
/// those that run once, then workers. The image decides only for the rest.
fn role(compose: &Compose, name: &str) -> Role {
    let service = &compose.services[name];
    let others = || compose.services.values();
    let command =
        [&service.entrypoint, &service.command].map(|words| words.clone().unwrap_or_default());
    let command = command.concat();
    let is_enabled = |service: &Service| {
        service.profiles.is_empty()
            || service
                .profiles
                .iter()
                .any(|profile| compose.profiles.contains(profile))
    };
    let is_awaited = others().any(|other| other.depends_on.get(name) == Some(&true));
    let is_needed = others().any(|other| is_enabled(other) && other.depends_on.contains_key(name));
    let is_worker = library::detect(&command).is_some();
    // Teams often put workers and migrations in a profile, but the system needs them.
    let is_wanted = is_needed || is_worker || name.contains("migrat");
    if !is_enabled(service) && !is_wanted && others().any(is_enabled) {
        return Role::Skipped("its profile is not in $COMPOSE_PROFILES");
    }
    // Services such as `app-base` exist only for `extends`.
    let is_template =
        has_word(name, "base common") && command.is_empty() && service.ports.is_empty();
    if service.instances == Some(0) || (is_template && !is_needed) {
        return Role::Skipped("it is only a template for other services");
    }
    let may_exit = !matches!(
        service.restart.as_deref(),
        Some("always" | "unless-stopped")
    );
    let only_migrates = command
        .iter()
        .any(|argument| ONE_SHOT_COMMANDS.split(' ').any(|word| word == argument));
    let runs_once = only_migrates || (may_exit && has_word(name, ONE_SHOT_NAMES));
    // Others wait for it to complete, or it looks like a task that ends.
    if is_awaited || (runs_once && service.ports.is_empty()) {
        return Role::Preparation;
    }
    if is_worker {
        return Role::Process;
    }
    // Celery's dashboard has the application's image, so only its command gives it away.
    if command.iter().any(|word| word == "flower") {
        return TOOL;
    }
    let mut values = others().flat_map(|other| other.environment.values());
    match (
        role_by_image(name, service),
        values.find_map(|value| server_protocol(value, name)),
    ) {
        (Role::Unproxied("ZooKeeper", _), _) if first_kafka(compose).is_some() => {
            Role::Skipped("the embedded Kafka broker needs no ZooKeeper")
        }
        // One broker stands for the whole cluster.
        (Role::Dependency("kafka"), _) if first_kafka(compose) != Some(name) => {
            Role::Replaced("kafka")
        }
        // The image is unknown, but a URL shows that the service is used as a server.
        (Role::Process, Some(protocol)) => Role::Replaced(protocol),
        (Role::Dependency(protocol), None) if !is_needed && is_client(compose, name, protocol) => {
            Role::Skipped("it has the image of a server, but no service connects to it")
        }
        (role, _) => role,
    }
}

/// Returns the first Kafka broker. A service that only runs Kafka's tools depends on one.
fn first_kafka(compose: &Compose) -> Option<&str> {
    let mut names = dependency_order(&compose.services).into_iter();
    names.find(|name| role_by_image(name, &compose.services[*name]) == Role::Dependency("kafka"))
}

/// Returns the protocol of a URL in `text` that points to `host`, unless it is HTTP.
fn server_protocol(text: &str, host: &str) -> Option<&'static str> {
    let (scheme, rest) = text.split_once("://")?;
    let authority = rest.split(['/', '?']).next()?.rsplit('@').next()?;
    let mut words = scheme
        .split(['+', ':'])
        .filter(|_| authority.split(':').next() == Some(host));
    words.find_map(|word| match word {
        "postgres" | "postgresql" | "postgis" | "pgsql" | "psql" => Some("postgres"),
        "mysql" | "mysql2" | "mariadb" | "trilogy" => Some("mysql"),
        "redis" | "rediss" | "valkey" => Some("redis"),
        "amqp" | "amqps" | "pyamqp" => Some("amqp"),
        "smtp" | "smtps" | "submission" => Some("smtp"),
        _ => None,
    })
}

fn has_own_command(service: &Service) -> bool {
    let built = service.build.as_ref().and_then(from_dockerfile);
    service.command.is_some()
        || service.entrypoint.is_some()
        || built.is_some_and(|config| !config.command.is_empty() || !config.entrypoint.is_empty())
}

/// Returns whether a service uses a server's image only for its tools, as a backup job does.
fn is_client(compose: &Compose, name: &str, protocol: &'static str) -> bool {
    let service = &compose.services[name];
    // Another service depends on it, or has its host name in a setting.
    let is_used = |name: &str| {
        let aliases = &compose.services[name].aliases;
        let mut others = compose.services.iter().filter(|(other, _)| *other != name);
        others.any(|(_, service)| {
            let texts = service
                .environment
                .values()
                .chain(service.command.iter().flatten());
            let mut words = texts.flat_map(|text| text.split([' ', '=', '/', '@', ':', ';', ',']));
            service.depends_on.contains_key(name)
                || words.any(|word| word == name || aliases.iter().any(|alias| alias == word))
        })
    };
    let is_server = |(other, service): (&String, &Service)| {
        role_by_image(other, service) == Role::Dependency(protocol) && is_used(other)
    };
    has_own_command(service)
        && service.ports.is_empty()
        && !is_used(name)
        && compose.services.iter().any(is_server)
}

fn role_by_image(name: &str, service: &Service) -> Role {
    // The name of a built image says little, but its base image can be a server.
    let base = service
        .build
        .as_ref()
        .and_then(from_dockerfile)
        .map(|config| config.base);
    // A base that contains a build argument does not name an image yet.
    let base = base.filter(|base| !base.contains('$'));
    let image = base
        .as_deref()
        .or(service.image.as_deref())
        .unwrap_or_default();
    let path = image.split('@').next().unwrap_or_default();
    let stem = path.rsplit('/').next().unwrap_or_default();
    let stem = stem.split(':').next().unwrap_or_default();
    let proxied = protocol::all().find(|protocol| has_word(stem, &protocol.images().join(" ")));
    let unproxied = unproxied_server(if path.contains("mssql") {
        "mssql"
    } else {
        stem
    });
    // The first match wins. Applications and tools precede servers, because a name such as
    // `redis-exporter` contains that of a server.
    if has_word(stem, "worker consumer producer app api") {
        Role::Process
    } else if has_word(stem, TOOLS) || stem.ends_with("-ui") || has_word(name, "flower") {
        TOOL
    } else if has_word(stem, POOLERS) {
        Role::Replaced("postgres")
    } else if has_word(stem, MAIL_CATCHERS) {
        Role::Dependency("smtp")
    } else if let Some(protocol) = proxied {
        Role::Dependency(protocol.key())
    } else if service
        .volumes
        .keys()
        .any(|mount_point| mount_point.starts_with(POSTGRES_DATA))
    {
        Role::Dependency("postgres")
    } else if has_word(stem, REVERSE_PROXIES) || has_word(name, "nginx caddy traefik") {
        Role::Dependency("http")
    } else if let Some((server, port)) = unproxied {
        Role::Unproxied(server, port)
    } else {
        Role::Process
    }
}

/// Sorts the services so that each comes after its dependencies.
fn dependency_order(services: &IndexMap<String, Service>) -> Vec<&str> {
    let mut order = Vec::new();
    let mut waiting: Vec<&str> = services.keys().map(String::as_str).collect();
    while !waiting.is_empty() {
        let is_ready = |name: &&str| {
            let mut needs = services[*name].depends_on.keys();
            !needs.any(|other| waiting.contains(&other.as_str()))
        };
        // In a cycle no service is ready. Take the first, so that the loop ends.
        let next = waiting.iter().position(is_ready).unwrap_or(0);
        order.push(waiting.remove(next));
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_run_in_the_order_of_their_mounted_names() {
        let directory = tempfile::tempdir().unwrap();
        let schema = directory.path().join("schema.sql");
        let data = directory.path().join("data.sql");
        fs::write(&schema, "").unwrap();
        fs::write(&data, "").unwrap();
        let mounts = [(Path::new("2.sql"), &*data), (Path::new("1.sql"), &*schema)];
        assert_eq!(in_mounted_order(mounts.into_iter()), [&*schema, &*data]);
    }
}
