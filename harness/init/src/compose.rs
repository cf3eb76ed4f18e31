//! Reads the parts of Docker Compose files that a manifest needs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use indexmap::{IndexMap, IndexSet};
use rehearsal_core::env_file::{Variables, parse_env_file, referenced_variables, substitute};
use serde_json::Value;

use super::InitError;
use super::compose_tags::{Tags, remove};
use super::draft::Environment;

/// Deeper chains of `include` or `extends` are treated as cycles.
const MAX_DEPTH: usize = 16;
const FIX_HELP: &str = "correct the Compose file; `docker compose config` checks it";
/// The keys of a service that `init` applies.
const APPLIED_KEYS: &str = "build command container_name depends_on deploy entrypoint env_file environment expose \
    extends healthcheck hostname image links networks ports profiles restart scale volumes";

/// The keys that say nothing about what a process does: limits, labels, logging and the settings of Docker itself.
const IRRELEVANT_KEYS: &str = "annotations attach cpu_shares cpus cpuset develop init labels logging mem_limit \
    mem_reservation memswap_limit pids_limit platform pull_policy shm_size stdin_open tty ulimits";

/// A Compose project, with its variables, `include` and `extends` resolved.
#[derive(Debug, Default)]
pub(super) struct Compose {
    pub(super) name: String,
    pub(super) services: IndexMap<String, Service>,
    pub(super) profiles: Vec<String>,
    pub(super) notes: IndexSet<String>,
    /// The env files that were read.
    pub(super) env_files: IndexSet<PathBuf>,
    /// The names of the variables that the Compose files refer to.
    pub(super) substituted: BTreeSet<String>,
    variables: Variables,
    /// The definitions of each service that have been read, in the order in which they apply.
    layers: IndexMap<String, Vec<Layer>>,
}

/// One definition of a service. Later files and `extends` add more.
#[derive(Debug)]
struct Layer {
    keys: Value,
    /// The file and the service, for errors.
    place: String,
    /// The directory to which its paths are relative.
    directory: PathBuf,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Service {
    pub(super) image: Option<String>,
    pub(super) build: Option<Build>,
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) command: Option<Vec<String>>,
    pub(super) environment: Environment,
    /// The variables that `environment` names without giving them a value.
    pub(super) unset_variables: IndexSet<String>,
    pub(super) missing_env_files: Vec<String>,
    /// The container ports in `ports` and `expose`.
    pub(super) ports: Vec<u16>,
    /// The host path of each mount, by container path. A named volume has none.
    pub(super) volumes: IndexMap<String, Option<PathBuf>>,
    /// The services that start first, and whether each one must run to completion.
    pub(super) depends_on: IndexMap<String, bool>,
    /// The other host names of the service.
    pub(super) aliases: Vec<String>,
    pub(super) profiles: Vec<String>,
    pub(super) restart: Option<String>,
    /// The command of the health check.
    pub(super) health: Option<String>,
    pub(super) instances: Option<u64>,
    pub(super) stop_within: Option<Duration>,
    /// The keys that are not applied, although they can change what the process does. They may be misspelled.
    pub(super) unsupported_keys: IndexSet<String>,
}

/// The `build` section of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Build {
    pub(super) context: PathBuf,
    pub(super) dockerfile: Option<String>,
    /// The text of a Dockerfile that stands in the Compose file.
    pub(super) inline: Option<String>,
    pub(super) target: Option<String>,
    pub(super) arguments: Environment,
}

/// Returns the Compose file in the current directory, and its override file if there is one.
pub(super) fn find_default() -> Option<Vec<PathBuf>> {
    let names = [
        "compose.yaml",
        "compose.yml",
        "docker-compose.yaml",
        "docker-compose.yml",
    ];
    let find = |names: [String; 4]| {
        names
            .into_iter()
            .map(PathBuf::from)
            .find(|path| path.is_file())
    };
    let mut files = vec![find(names.map(str::to_owned))?];
    files.extend(find(names.map(|name| name.replace('.', ".override."))));
    Some(files)
}

/// A Compose file that has been loaded.
#[derive(Clone, Copy)]
struct ComposeFile<'a> {
    path: &'a Path,
    /// The directory to which the paths in the file are relative.
    directory: &'a Path,
    content: &'a Value,
    tags: &'a Tags,
}

impl Compose {
    /// Reads and merges `files`. Variables come from `env`, and from `.env` next to the first file.
    pub(super) fn read(files: &[PathBuf], env: &Variables) -> Result<Self, InitError> {
        let directory = directory_of(&files[0]);
        let mut compose = Self {
            name: directory_name(directory),
            variables: env.clone(),
            ..Self::default()
        };
        let dotenv = compose.read_env_file(&directory.join(".env"));
        compose.variables = dotenv.into_iter().flatten().chain(env.clone()).collect();
        let profiles = compose.variables.get("COMPOSE_PROFILES").into_iter();
        compose.profiles = profiles
            .flat_map(|list| list.split(','))
            .map(str::to_owned)
            .collect();
        for file in files {
            compose.add_file(file, directory, 0)?;
        }
        let mut links = Vec::new();
        for (name, layers) in std::mem::take(&mut compose.layers) {
            let mut service = Service::default();
            for layer in layers {
                compose.apply(&mut service, &layer)?;
                links.extend(strings(&layer.keys["links"]));
            }
            compose.services.insert(name, service);
        }
        for (name, alias) in links.iter().filter_map(|link| link.split_once(':')) {
            if let Some(service) = compose.services.get_mut(name) {
                service.aliases.push(alias.to_owned());
            }
        }
        Ok(compose)
    }

    fn add_file(&mut self, path: &Path, directory: &Path, depth: usize) -> Result<(), InitError> {
        let (file, tags) = self.load(path, depth)?;
        if !file["services"].is_object() && !file["include"].is_array() {
            return Err(InitError::new(
                format!("{}: the `services` key is missing", path.display()),
                "pass a Compose file to `--from`, or describe the system with `--process`",
            ));
        }
        for entry in file["include"].as_array().into_iter().flatten() {
            for included in strings(entry.get("path").unwrap_or(entry)) {
                let included = directory.join(included);
                let directory = directory_of(&included);
                for (name, value) in self
                    .read_env_file(&directory.join(".env"))
                    .unwrap_or_default()
                {
                    self.variables.entry(name).or_insert(value);
                }
                self.add_file(&included, directory, depth + 1)?;
            }
        }
        if let (Some(name), 0) = (file["name"].as_str(), depth) {
            name.clone_into(&mut self.name);
        }
        for replacement in &tags.0 {
            if let [section, name] = &replacement.path[..]
                && section == "services"
            {
                self.layers.shift_remove(name);
            }
        }
        for (name, _) in file["services"].as_object().into_iter().flatten() {
            let mut layers = std::mem::take(self.layers.entry(name.clone()).or_default());
            let file = ComposeFile {
                path,
                directory,
                content: &file,
                tags: &tags,
            };
            self.resolve(&mut layers, file, name, depth)?;
            self.layers.insert(name.clone(), layers);
        }
        Ok(())
    }

    fn load(&mut self, path: &Path, depth: usize) -> Result<(Value, Tags), InitError> {
        let error =
            |reason: String, help| InitError::new(format!("{}: {reason}", path.display()), help);
        if depth > MAX_DEPTH {
            return Err(error(
                "`include` or `extends` forms a cycle".to_owned(),
                FIX_HELP,
            ));
        }
        let text = rehearsal_core::text::read(path).map_err(|cause| {
            let help = "check the path in `--from`, `include` or `extends`";
            error(format!("cannot read the file: {cause}"), help)
        })?;
        self.substituted
            .extend(referenced_variables(&text).map(str::to_owned));
        let options = serde_yaml::options! {
            with_snippet: false,
            strict_booleans: true,
            leading_zero_numbers_as_strings: true,
            budget: serde_yaml::budget! { enforce_alias_anchor_ratio: false },
        };
        let invalid = |cause| error(format!("invalid YAML: {cause}"), FIX_HELP);
        let mut file: Value =
            serde_yaml::from_str_with_options(&text, options.clone()).map_err(invalid)?;
        let tags: Tags = serde_yaml::from_str_with_options(&text, options).map_err(invalid)?;
        for reset in tags.0.iter().filter(|tag| tag.is_reset) {
            remove(&mut file, &reset.path);
        }
        substitute_all(&mut file, &self.variables, "")
            .map_err(|message| error(message, FIX_HELP))?;
        Ok((file, tags))
    }

    /// Adds the definition of the service `name` in `file`, after the one that it extends.
    fn resolve(
        &mut self,
        layers: &mut Vec<Layer>,
        file: ComposeFile<'_>,
        name: &str,
        depth: usize,
    ) -> Result<(), InitError> {
        let ComposeFile {
            path,
            directory,
            content,
            tags,
        } = file;
        let place = format!("{}: services.{name}", path.display());
        let error = |reason: &str| InitError::new(format!("{place}: {reason}"), FIX_HELP);
        let keys = &content["services"][name];
        if !keys.is_object() {
            return Err(error("expected a service with keys such as `image`"));
        }
        if depth > MAX_DEPTH {
            return Err(error("`extends` forms a cycle"));
        }
        if let Some(extends) = keys.get("extends") {
            let base = extends.get("service").unwrap_or(extends).as_str();
            let base = base.ok_or_else(|| error("`extends` needs a `service`"))?;
            if let Some(other) = extends["file"].as_str() {
                let other = directory.join(other);
                let (content, tags) = &self.load(&other, depth + 1)?;
                let file = ComposeFile {
                    path: &other,
                    directory: directory_of(&other),
                    content,
                    tags,
                };
                self.resolve(layers, file, base, depth + 1)?;
            } else {
                self.resolve(layers, file, base, depth + 1)?;
            }
        }
        let service = ["services", name].map(str::to_owned);
        let replaced = tags.0.iter().map(|tag| tag.path.strip_prefix(&service));
        for path in replaced.flatten() {
            for layer in &mut *layers {
                remove(&mut layer.keys, path);
            }
        }
        layers.push(Layer {
            keys: keys.clone(),
            place,
            directory: directory.to_owned(),
        });
        Ok(())
    }

    fn apply(&mut self, service: &mut Service, layer: &Layer) -> Result<(), InitError> {
        let Layer {
            keys,
            place,
            directory,
        } = layer;
        let error = |reason: &str| InitError::new(format!("{place}: {reason}"), FIX_HELP);
        for (key, words) in [
            ("entrypoint", &mut service.entrypoint),
            ("command", &mut service.command),
        ] {
            match &keys[key] {
                Value::Null => {}
                Value::String(line) => {
                    let split = split_words(&remove_quoted_escapes(line));
                    *words = Some(
                        split.ok_or_else(|| error(&format!("`{key}` has an unclosed quote")))?,
                    );
                }
                other => *words = Some(strings(other)),
            }
        }
        self.apply_environment(service, keys, directory);
        self.apply_build(service, &keys["build"], directory);
        apply_other_keys(service, keys, directory);
        Ok(())
    }

    fn apply_environment(&mut self, service: &mut Service, keys: &Value, directory: &Path) {
        let files = keys["env_file"].as_array();
        for entry in files.map_or(std::slice::from_ref(&keys["env_file"]), Vec::as_slice) {
            let Some(file) = entry.get("path").unwrap_or(entry).as_str() else {
                continue;
            };
            match self.read_env_file(&directory.join(file)) {
                Some(variables) => service.environment.extend(variables),
                None if entry["required"] == false => {}
                None => service.missing_env_files.push(file.to_owned()),
            }
        }
        service.environment.extend(self.pairs(&keys["environment"]));
        let names = keys["environment"]
            .as_object()
            .into_iter()
            .flat_map(|mapping| mapping.keys().cloned());
        let items = strings(&keys["environment"]).into_iter();
        let items = items.filter_map(|assignment| Some(assignment.split('=').next()?.to_owned()));
        service.unset_variables.extend(names.chain(items));
        service
            .unset_variables
            .retain(|name| service.environment.get(name).is_none_or(String::is_empty));
    }

    fn apply_build(&self, service: &mut Service, keys: &Value, directory: &Path) {
        if keys.is_null() {
            return;
        }
        let build = service.build.get_or_insert_with(|| Build {
            context: directory.to_owned(),
            ..Build::default()
        });
        match keys.get("context").unwrap_or(keys).as_str() {
            Some(url) if url.contains("://") => build.context = url.into(),
            Some(context) => build.context = directory.join(context),
            None => {}
        }
        set(&mut build.dockerfile, &keys["dockerfile"]);
        set(&mut build.inline, &keys["dockerfile_inline"]);
        set(&mut build.target, &keys["target"]);
        build.arguments.extend(self.pairs(&keys["args"]));
    }

    /// Reads an environment file. A fresh clone often has only an example of it.
    fn read_env_file(&mut self, path: &Path) -> Option<Variables> {
        let words = ["example", "sample", "template", "dist"];
        let examples =
            words.map(|word| ['.', '-', '_'].map(|separator| format!("{separator}{word}")));
        let mut suffixes = std::iter::once(String::new()).chain(examples.concat());
        suffixes.find_map(|suffix| {
            let file = format!("{}{suffix}", path.display());
            let text = match rehearsal_core::text::read(file.as_ref()) {
                Ok(text) => text,
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
                Err(error) => {
                    // Neither an example nor `required: false` may hide a file that exists.
                    self.notes
                        .insert(format!("left out the variables of {file}: {error}"));
                    return Some(Variables::new());
                }
            };
            if !suffix.is_empty() {
                let file = file.trim_start_matches("./");
                self.notes.insert(format!(
                    "read the example file {file}, because the real one is missing"
                ));
            }
            self.env_files.insert(file.into());
            Some(parse_env_file(&text, &self.variables))
        })
    }

    /// Reads a mapping, or a list of `NAME=value` strings. A name without a value is inherited.
    fn pairs(&self, value: &Value) -> Environment {
        let inherit = |name: &str| Some((name.to_owned(), self.variables.get(name)?.clone()));
        let Value::Object(members) = value else {
            let pair = |item: String| match item.split_once('=') {
                Some((name, value)) => Some((name.to_owned(), value.to_owned())),
                None => inherit(&item),
            };
            return strings(value).into_iter().filter_map(pair).collect();
        };
        let pair = |(name, value): (&String, &Value)| match value {
            Value::Null => inherit(name),
            _ => Some((name.clone(), scalar(value))),
        };
        members.iter().filter_map(pair).collect()
    }
}

fn apply_other_keys(service: &mut Service, keys: &Value, directory: &Path) {
    set(&mut service.image, &keys["image"]);
    set(&mut service.restart, &keys["restart"]);
    for port in items(&keys["ports"]).chain(items(&keys["expose"])) {
        let port = scalar(port.get("target").unwrap_or(port));
        service.ports.extend(parse_port(&port));
    }
    for volume in items(&keys["volumes"]) {
        let text = match volume.as_str() {
            Some(text) => text.to_owned(),
            None => format!(
                "{}:{}",
                scalar(&volume["source"]),
                scalar(&volume["target"])
            ),
        };
        let mut parts = text.split(':');
        if let (Some(source), Some(target)) = (parts.next(), parts.next()) {
            let path = source
                .starts_with(['.', '/'])
                .then(|| directory.join(source));
            service.volumes.insert(target.to_owned(), path);
        }
    }
    let links = strings(&keys["links"]).into_iter();
    let links = links.filter_map(|link| Some(link.split(':').next()?.to_owned()));
    let names = strings(&keys["depends_on"]).into_iter().chain(links);
    service.depends_on.extend(names.map(|name| (name, false)));
    for (name, wait) in keys["depends_on"].as_object().into_iter().flatten() {
        let completes = wait["condition"] == "service_completed_successfully";
        service.depends_on.insert(name.clone(), completes);
    }
    let networks = keys["networks"].as_object().into_iter().flatten();
    let aliases = networks.map(|(_, network)| &network["aliases"]);
    let aliases = aliases.chain([&keys["hostname"], &keys["container_name"]]);
    service.aliases.extend(aliases.flat_map(strings));
    service.profiles.extend(strings(&keys["profiles"]));
    if let Some(check) = keys.get("healthcheck") {
        let test = strings(&check["test"]).join(" ");
        service.health = (check["disable"] != true).then_some(test);
    }
    let replicas = keys.pointer("/deploy/replicas").or(keys.get("scale"));
    let replicas = replicas.and_then(|count| scalar(count).parse().ok());
    service.instances = replicas.or(service.instances);
    let grace_period = keys["stop_grace_period"].as_str();
    let grace_period = grace_period.and_then(|text| rehearsal_core::duration::parse(text).ok());
    service.stop_within = grace_period.or(service.stop_within);
    let is_handled = |key: &str| {
        let mut known = APPLIED_KEYS.split(' ').chain(IRRELEVANT_KEYS.split(' '));
        known.any(|known| known == key)
            || key.starts_with("x-")
            || key == "stop_grace_period" && grace_period.is_some()
            || key == "stop_signal" && keys[key] == "SIGTERM"
    };
    let others = keys.as_object().into_iter().flatten();
    let others = others.filter(|(key, value)| !value.is_null() && !is_handled(key));
    service
        .unsupported_keys
        .extend(others.map(|(key, _)| key.clone()));
}

fn directory_of(file: &Path) -> &Path {
    let parent = file
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

/// Substitutes variables in all strings, recursively. `place` is the path of keys to `value`.
fn substitute_all(value: &mut Value, variables: &Variables, place: &str) -> Result<(), String> {
    match value {
        Value::String(text) => {
            let place = place.trim_start_matches('.');
            *text = substitute(text, variables).map_err(|reason| format!("{place}: {reason}"))?;
        }
        Value::Array(items) => {
            for item in items {
                substitute_all(item, variables, place)?;
            }
        }
        Value::Object(members) => {
            for (key, member) in members {
                substitute_all(member, variables, &format!("{place}.{key}"))?;
            }
        }
        _ => {}
    }
    Ok(())
}

/// Inside double quotes, Compose removes most backslashes, whereas a shell keeps them.
fn remove_quoted_escapes(line: &str) -> String {
    let mut text = String::new();
    let mut quote = None;
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match (c, quote) {
            ('\\', None | Some('"')) => {
                let escaped = chars.next();
                text.extend(
                    (quote.is_none() || matches!(escaped, Some('"' | '\\' | 'n' | 't')))
                        .then_some(c),
                );
                text.extend(escaped);
                continue;
            }
            ('"' | '\'', None) => quote = Some(c),
            _ if quote == Some(c) => quote = None,
            _ => {}
        }
        text.push(c);
    }
    text
}

/// Splits a command into words. A command with shell operators is given to a shell.
pub(super) fn split_words(line: &str) -> Option<Vec<String>> {
    use rehearsal_manifest::CommandLineError::{Empty, Shell, UnclosedQuote};
    match rehearsal_manifest::split_command(line) {
        Ok(words) => Some(words),
        Err(Empty) => Some(Vec::new()),
        Err(Shell(_)) => Some(["sh", "-c", line.trim()].map(str::to_owned).into()),
        Err(UnclosedQuote) => None,
    }
}

/// Returns the container port of a TCP mapping such as `127.0.0.1:80:8000/tcp`.
pub(super) fn parse_port(mapping: &str) -> Option<u16> {
    let port = mapping.rsplit(':').next()?.trim_end_matches("/tcp");
    port.split('-').next()?.parse().ok()
}

fn set(field: &mut Option<String>, value: &Value) {
    if !value.is_null() {
        *field = Some(scalar(value));
    }
}

fn scalar(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Reads a string or a list of strings.
pub(super) fn strings(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text.clone()],
        other => items(other).map(scalar).collect(),
    }
}

/// Returns the name of `directory`, which is the default name of a system.
pub(super) fn directory_name(directory: &Path) -> String {
    let absolute = std::fs::canonicalize(directory).unwrap_or_default();
    let name = absolute.file_name().unwrap_or("system".as_ref());
    name.to_string_lossy().into_owned()
}
