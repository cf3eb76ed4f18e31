//! Keeps secrets out of a new manifest, which its author will commit.
//!
//! No rule recognizes every secret, so a variable from an env file always becomes a placeholder that
//! names its source. Compose can put a variable anywhere, so this looks for the values in the finished
//! draft.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use rehearsal_core::env_file::{Variables, parse_env_file, required_variables};
use rehearsal_core::redact::Redactor;
use rehearsal_core::secret::{is_distinctive, is_secret_name};
use rehearsal_manifest::Template;

use super::CreateError;
use super::draft::{Draft, Environment, Submit, literal};
use super::services::relative;

/// The file for the secrets that were written in a Compose file or on the command line.
const OWN_FILE: &str = ".env.rehearsal";

struct Secret {
    name: String,
    /// The value as a template.
    value: String,
    placeholder: String,
}

impl Secret {
    fn new(name: &str, value: &str, file: Option<&str>) -> Self {
        let source = file.map_or_default(|file| format!("@{file}"));
        Self {
            name: name.to_owned(),
            value: literal(value),
            placeholder: format!("${{env.{name}{source}}}"),
        }
    }

    /// Returns whether the secret is at the start of `rest`, which follows `before`. A short value
    /// such as `postgres` counts only in the place of a password.
    fn starts(&self, before: &str, rest: &str) -> bool {
        let Some(after) = rest.strip_prefix(&self.value) else {
            return false;
        };
        let is_assigned = after.is_empty() && before.strip_suffix('=').is_some_and(is_secret_name);
        is_distinctive(&self.value)
            || is_assigned
            || before.ends_with(':') && after.starts_with('@')
    }
}

/// Returns whether reports would mask `value` or a part of it, wherever that appears. A short
/// password such as `postgres` is a well-known default.
fn has_long_secret(name: &str, value: &str) -> bool {
    let redactor = Redactor::default();
    redactor.guess_variable(name, value);
    // Without its scheme, a URL's password is masked only if it is long.
    let text = value.replace("://", " ");
    redactor.text(&text) != text || is_secret_name(name) && is_distinctive(value)
}

/// Returns the variables that must not appear in any text: those that look like secrets, and those
/// that Compose has `substituted`.
fn secrets_in(
    variables: &Variables,
    file: Option<&str>,
    substituted: &BTreeSet<String>,
) -> Vec<Secret> {
    let is_secret = |name: &str, value: &str| {
        let has_password = Redactor::default().text(value) != value;
        !value.is_empty()
            && (substituted.contains(name)
                || is_secret_name(name)
                || has_password
                || has_long_secret(name, value))
    };
    variables
        .iter()
        .filter(|(name, value)| is_secret(name, value) && required_variables(value).is_empty())
        .map(|(name, value)| Secret::new(name, value, file))
        .collect()
}

/// Replaces the `secrets` in `template`. `prefix` is the text that comes before it.
fn refer(prefix: &str, template: &str, secrets: &[Secret]) -> String {
    let mut text = prefix.to_owned();
    let mut rest = template;
    while let Some(first) = rest.chars().next() {
        let found = secrets.iter().filter(|secret| secret.starts(&text, rest));
        // The longest secret wins, because it may contain a shorter one. Among equally long ones,
        // prefer the secret with the name of the variable that is being assigned.
        let best = found.min_by_key(|secret| {
            (
                Reverse(secret.value.len()),
                prefix.strip_suffix('=') != Some(secret.name.as_str()),
            )
        });
        if let Some(secret) = best {
            text += &secret.placeholder;
            rest = &rest[secret.value.len()..];
        } else {
            text.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    text.split_off(prefix.len())
}

fn read(file: &Path, env: &Variables) -> Variables {
    parse_env_file(&rehearsal_core::text::read(file).unwrap_or_default(), env)
}

/// The places that the variables of a draft come from.
pub(super) struct Sources<'a> {
    pub(super) files: &'a [PathBuf],
    /// The names that the Compose files refer to.
    pub(super) substituted: &'a BTreeSet<String>,
    /// The user's own environment.
    pub(super) env: &'a Variables,
}

/// Replaces the secrets and the values of env files in the commands of `draft`. Secrets that none of
/// the `sources` has are moved to [`Draft::secrets`].
pub(super) fn replace(draft: &mut Draft, root: &Path, sources: &Sources<'_>) {
    let env = sources.env;
    let mut secrets = Vec::new();
    let mut in_files = Vec::new();
    for file in sources.files {
        let path = relative(root, file);
        let path = Some(path.trim_start_matches("./"));
        let mut variables = read(file, env);
        variables.retain(|_, value| required_variables(value).is_empty());
        secrets.extend(secrets_in(&variables, path, sources.substituted));
        in_files.extend(
            variables
                .iter()
                .map(|(name, value)| Secret::new(name, value, path)),
        );
    }
    secrets.extend(secrets_in(env, None, &BTreeSet::new()));
    let mut saved = read(&root.join(OWN_FILE), env);
    let mut commands: Vec<_> = draft
        .prepare
        .iter_mut()
        .chain(&mut draft.processes)
        .collect();
    if let Submit::Command(command) = &mut draft.submit {
        commands.push(command);
    }
    for (name, template) in commands
        .iter_mut()
        .flat_map(|command| &mut command.environment)
    {
        // A later file overrides an earlier one.
        let mut equal = in_files
            .iter()
            .rev()
            .filter(|other| other.value == *template);
        let own = equal.clone().find(|other| other.name == *name);
        let is_substituted =
            |other: &&Secret| !other.value.is_empty() && sources.substituted.contains(&other.name);
        if let Some(source) = own.or_else(|| equal.find(is_substituted)) {
            template.clone_from(&source.placeholder);
            continue;
        }
        // Replace the known secrets first. A secret that is still in the value after that has no
        // other source, so the whole value moves to `OWN_FILE`.
        *template = refer(&format!("{name}="), template, &secrets);
        if let Ok(parsed) = Template::parse(template)
            && let Ok(value) = parsed.render(&|_| None)
            && has_long_secret(name, &value)
            && required_variables(&value).is_empty()
        {
            // Two services can give one variable different values.
            let mut key = name.clone();
            while saved.get(&key).is_some_and(|other| *other != value) {
                key.push('_');
            }
            let secret = Secret::new(&key, &value, Some(OWN_FILE));
            template.clone_from(&secret.placeholder);
            secrets.push(secret);
            if saved.insert(key.clone(), value.clone()).is_none() {
                draft.secrets.insert(key, value);
            }
        }
    }
    // Arguments come last, because they can repeat a secret that the loop above has found.
    let arguments = commands.into_iter().map(|command| &mut command.args);
    for argument in arguments.chain(&mut draft.build).flatten() {
        *argument = refer("", argument, &secrets);
    }
    if !draft.secrets.is_empty() {
        draft.notes.insert(format!("the manifest reads secrets from {OWN_FILE}; commit that file only if they are test values"));
    }
}

/// Adds `secrets` to the file that [`replace`] has referred to.
pub(super) fn save(secrets: &Environment, root: &Path) -> Result<(), CreateError> {
    let path = root.join(OWN_FILE);
    let written = secrets.iter().try_for_each(|(name, value)| {
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .mode(0o600)
            .open(&path)?;
        if value.contains('\'') {
            let escaped = literal(value).replace('\\', "\\\\").replace('"', "\\\"");
            writeln!(file, "{name}=\"{escaped}\"")
        } else {
            writeln!(file, "{name}='{value}'")
        }
    });
    written.map_err(|error| CreateError::Write { path, error })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refers_to_secrets_wherever_compose_has_put_them() {
        let variables = parse_env_file(
            "DB_PASSWORD=shop\nA_KEY='Ab$cdef'\nHOST=Server1",
            &Variables::new(),
        );
        let secrets = secrets_in(&variables, Some("f"), &BTreeSet::new());
        for (prefix, template, expected) in [
            ("PGPASSWORD=", "shop", "${env.DB_PASSWORD@f}"),
            ("PGUSER=", "shop", "shop"),
            (
                "URL=",
                "pg://shop:shop@Server1/shop",
                "pg://shop:${env.DB_PASSWORD@f}@Server1/shop",
            ),
            ("", "run -k Ab$$cdef é", "run -k ${env.A_KEY@f} é"),
        ] {
            assert_eq!(refer(prefix, template, &secrets), expected);
        }
    }
}
