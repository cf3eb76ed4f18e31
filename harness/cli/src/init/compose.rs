//! Reads the parts of a Docker Compose file that a manifest needs.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use indexmap::IndexMap;
use serde_json::Value;

use super::substitute::{Variables, parse_env_file, substitute};

/// A Compose file with its variables substituted.
#[derive(Clone, Debug)]
pub struct Compose {
    pub(super) name: String,
    /// The base directory for relative paths.
    pub(super) directory: PathBuf,
    pub(super) services: IndexMap<String, Service>,
    /// Notes for the user about settings that were ignored.
    pub(super) notes: Vec<String>,
}

/// A Compose service.
#[derive(Clone, Debug, Default)]
pub(super) struct Service {
    pub(super) image: Option<String>,
    pub(super) build: Option<Build>,
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) command: Option<Vec<String>>,
    pub(super) environment: IndexMap<String, String>,
    /// The container ports that the service listens on.
    pub(super) ports: Vec<String>,
    /// Bind mounts, as (container path, host path).
    pub(super) volumes: Vec<(String, String)>,
    pub(super) depends_on: Vec<String>,
    /// Whether the service runs to completion, like a migration.
    pub(super) is_one_shot: bool,
    pub(super) health: Option<String>,
    pub(super) instances: Option<u32>,
}

/// The `build` section of a service.
#[derive(Clone, Debug, Default)]
pub(super) struct Build {
    pub(super) context: PathBuf,
    pub(super) dockerfile: Option<String>,
    pub(super) target: Option<String>,
    pub(super) arguments: IndexMap<String, String>,
}

/// An unreadable or unsupported Compose file.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", .path.display())]
pub struct ComposeError {
    pub path: PathBuf,
    pub reason: String,
}

/// Service keys that do not affect a rehearsal and are silently ignored.
const IGNORED_KEYS: &[&str] = &[
    "container_name",
    "hostname",
    "networks",
    "restart",
    "stop_signal",
    "stop_grace_period",
    "logging",
    "labels",
    "expose",
    "init",
    "tty",
    "stdin_open",
    "pull_policy",
    "platform",
    "cap_add",
    "cap_drop",
    "ulimits",
    "mem_limit",
    "cpus",
    "shm_size",
    "develop",
    "annotations",
];
const SUPPORTED_KEYS: &[&str] = &[
    "image",
    "build",
    "entrypoint",
    "command",
    "environment",
    "env_file",
    "ports",
    "volumes",
    "depends_on",
    "healthcheck",
    "deploy",
    "scale",
    "profiles",
];

impl Compose {
    /// Reads a Compose file and substitutes its variables. The values come from `env_vars` and from
    /// the `.env` file in the same directory as the Compose file.
    ///
    /// # Errors
    /// If the file cannot be read or is not a supported Compose file.
    pub fn read(path: &Path, env_vars: &BTreeMap<String, String>) -> Result<Self, ComposeError> {
        let to_error = |reason: String| ComposeError {
            path: path.to_owned(),
            reason,
        };
        let text = fs::read_to_string(path).map_err(|error| to_error(error.to_string()))?;
        let directory = match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
            _ => PathBuf::from("."),
        };
        let dotenv = fs::read_to_string(directory.join(".env")).unwrap_or_default();
        let mut variables = parse_env_file(&dotenv);
        variables.extend(env_vars.clone());
        let file: Value =
            serde_yaml::from_str(&text).map_err(|error| to_error(error.to_string()))?;
        let file = resolve_merge_keys(&substitute_all(&file, &variables).map_err(to_error)?);
        let services = file.get("services").and_then(Value::as_object);
        let services = services.ok_or_else(|| {
            to_error("not a Compose file: the `services` key is missing".to_owned())
        })?;
        let absolute = fs::canonicalize(&directory).unwrap_or_else(|_| directory.clone());
        let dir = absolute
            .file_name()
            .map_or("system".into(), |name| name.to_string_lossy());
        let name = file.get("name").and_then(Value::as_str).unwrap_or(&dir);
        let mut compose = Self {
            name: name.to_owned(),
            directory,
            services: IndexMap::new(),
            notes: Vec::new(),
        };
        if file.get("include").is_some() {
            return Err(to_error(
                "`include` is not supported; use the output of `docker compose config` instead"
                    .to_owned(),
            ));
        }
        for (name, service) in services {
            compose.add(name, service).map_err(to_error)?;
        }
        Ok(compose)
    }

    /// Overrides the project name.
    #[must_use]
    pub fn with_name(mut self, name: &str) -> Self {
        name.clone_into(&mut self.name);
        self
    }

    fn add(&mut self, name: &str, service: &Value) -> Result<(), String> {
        if service.get("extends").is_some() {
            return Err(format!(
                "`extends` in service `{name}` is not supported; use the output of `docker \
                 compose config` instead"
            ));
        }
        if service.get("profiles").is_some() {
            self.notes.push(format!(
                "skipped `{name}` because it belongs to a Compose profile"
            ));
            return Ok(());
        }
        for key in service.as_object().into_iter().flat_map(|keys| keys.keys()) {
            let known = |list: &[&str]| list.contains(&key.as_str()) || key.starts_with("x-");
            if !known(SUPPORTED_KEYS) && !known(IGNORED_KEYS) {
                self.notes
                    .push(format!("ignored `{key}` in service `{name}`"));
            }
        }
        let mut environment = IndexMap::new();
        for file in strings(service.get("env_file")) {
            let path = self.directory.join(&file);
            let text = fs::read_to_string(&path).map_err(|error| {
                format!("cannot read the `env_file` {file} of service `{name}`: {error}")
            })?;
            environment.extend(parse_env_file(&text));
        }
        environment.extend(pairs(service.get("environment")));
        let replicas = service.pointer("/deploy/replicas").or(service.get("scale"));
        let depends_on = match service.get("depends_on") {
            Some(Value::Object(services)) => services.keys().cloned().collect(),
            other => strings(other),
        };
        let parsed = Service {
            image: service
                .get("image")
                .and_then(Value::as_str)
                .map(str::to_owned),
            build: service.get("build").map(|build| self.build(build)),
            entrypoint: parse_command(service.get("entrypoint"))?,
            command: parse_command(service.get("command"))?,
            environment,
            ports: ports(service.get("ports")),
            volumes: volumes(service.get("volumes"), &self.directory),
            depends_on,
            is_one_shot: false,
            health: health(service.get("healthcheck")),
            instances: replicas
                .and_then(Value::as_u64)
                .and_then(|count| u32::try_from(count).ok()),
        };
        self.services.insert(name.to_owned(), parsed);
        // A service is one-shot (it runs once and exits) if another service waits for it to
        // complete. A service with `restart: no` and a name such as `migrate` is also assumed to be
        // one-shot.
        if let Some(Value::Object(services)) = service.get("depends_on") {
            for (other, condition) in services {
                let wait_condition = condition.get("condition").and_then(Value::as_str);
                if wait_condition == Some("service_completed_successfully")
                    && let Some(other) = self.services.get_mut(other)
                {
                    other.is_one_shot = true;
                }
            }
        }
        if service.get("restart").and_then(Value::as_str) == Some("no")
            && ["migrat", "init", "setup", "seed", "schema"]
                .iter()
                .any(|word| name.contains(word))
            && let Some(own) = self.services.get_mut(name)
        {
            own.is_one_shot = true;
        }
        Ok(())
    }

    fn build(&self, build: &Value) -> Build {
        let text = |key: &str| build.get(key).and_then(Value::as_str).map(str::to_owned);
        let context = build
            .as_str()
            .map(str::to_owned)
            .or_else(|| text("context"));
        Build {
            context: self.directory.join(context.as_deref().unwrap_or(".")),
            dockerfile: text("dockerfile"),
            target: text("target"),
            arguments: pairs(build.get("args")),
        }
    }
}

/// Substitutes variables in all strings, recursively.
fn substitute_all(value: &Value, variables: &Variables) -> Result<Value, String> {
    Ok(match value {
        Value::String(text) => Value::String(substitute(text, variables)?),
        Value::Array(items) => {
            let items: Result<Vec<_>, _> = items
                .iter()
                .map(|item| substitute_all(item, variables))
                .collect();
            Value::Array(items?)
        }
        Value::Object(members) => {
            let members: Result<serde_json::Map<_, _>, String> = members
                .iter()
                .map(|(key, member)| Ok((key.clone(), substitute_all(member, variables)?)))
                .collect();
            Value::Object(members?)
        }
        other => other.clone(),
    })
}

/// Resolves YAML merge keys (`<<`), recursively.
fn resolve_merge_keys(value: &Value) -> Value {
    match value {
        Value::Object(members) => {
            let mut result = serde_json::Map::new();
            let bases = match members.get("<<") {
                Some(Value::Array(bases)) => bases.iter().rev().map(resolve_merge_keys).collect(),
                Some(base) => vec![resolve_merge_keys(base)],
                None => Vec::new(),
            };
            for base in bases {
                if let Value::Object(base) = base {
                    result.extend(base);
                }
            }
            let own = members.iter().filter(|(key, _)| *key != "<<");
            result.extend(own.map(|(key, member)| (key.clone(), resolve_merge_keys(member))));
            Value::Object(result)
        }
        Value::Array(items) => Value::Array(items.iter().map(resolve_merge_keys).collect()),
        other => other.clone(),
    }
}

fn scalar(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

/// Reads a string or a list. Each list item is a string, or a mapping with a `path` key.
fn strings(value: Option<&Value>) -> Vec<String> {
    match value {
        Some(Value::Array(items)) => items
            .iter()
            .map(|item| scalar(item.get("path").unwrap_or(item)))
            .collect(),
        Some(value @ Value::String(_)) => vec![scalar(value)],
        _ => Vec::new(),
    }
}

/// Reads a mapping, or a list of `NAME=value` strings.
fn pairs(value: Option<&Value>) -> IndexMap<String, String> {
    match value {
        Some(Value::Object(members)) => members
            .iter()
            .map(|(name, value)| (name.clone(), scalar(value)))
            .collect(),
        Some(Value::Array(items)) => items
            .iter()
            .map(scalar)
            .map(|item| match item.split_once('=') {
                Some((name, value)) => (name.to_owned(), value.to_owned()),
                None => (item.clone(), std::env::var(&item).unwrap_or_default()),
            })
            .collect(),
        _ => IndexMap::new(),
    }
}

/// Reads a command given as a list or as a single string.
fn parse_command(value: Option<&Value>) -> Result<Option<Vec<String>>, String> {
    match value {
        Some(Value::Array(items)) => Ok(Some(items.iter().map(scalar).collect())),
        Some(Value::String(line)) => rehearsal_manifest::split_command(line)
            .map(Some)
            .map_err(|error| format!("invalid command `{line}`: {error}")),
        _ => Ok(None),
    }
}

/// Reads the container ports.
fn ports(value: Option<&Value>) -> Vec<String> {
    let items = value.and_then(Value::as_array);
    let items = items.into_iter().flatten();
    items
        .map(|item| {
            let mapping = scalar(item.get("target").unwrap_or(item));
            let inner = mapping.rsplit(':').next().unwrap_or_default();
            inner.split('/').next().unwrap_or_default().to_owned()
        })
        .collect()
}

/// Reads the bind mounts as (container path, host path).
fn volumes(value: Option<&Value>, directory: &Path) -> Vec<(String, String)> {
    let items = value.and_then(Value::as_array);
    let mut volumes = Vec::new();
    for item in items.into_iter().flatten() {
        let (source, target) = if item.is_object() {
            let text = |key: &str| item.get(key).map(scalar).unwrap_or_default();
            (text("source"), text("target"))
        } else {
            let mapping = scalar(item);
            let mut parts = mapping.split(':').map(str::to_owned);
            (
                parts.next().unwrap_or_default(),
                parts.next().unwrap_or_default(),
            )
        };
        // A source that is a path is a bind mount. Anything else is a named volume, which starts
        // empty and can be ignored.
        if source.starts_with('.') || source.starts_with('/') {
            let path = directory.join(&source);
            let path = fs::canonicalize(&path).unwrap_or(path);
            volumes.push((target, path.display().to_string()));
        }
    }
    volumes
}

/// Extracts the URL path from an HTTP health check.
fn health(check: Option<&Value>) -> Option<String> {
    let test = strings(check?.get("test")).join(" ");
    let at = test.find("http://")?;
    let address = test[at..].split([' ', '"', '\'']).next()?;
    let path = address.trim_start_matches("http://").find('/')?;
    Some(address.trim_start_matches("http://")[path..].to_owned())
}
