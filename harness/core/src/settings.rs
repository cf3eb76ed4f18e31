//! Finds the secrets in a system's own settings files, such as `config/secrets.yml`.
//!
//! A project has many other files in these formats, such as translations and schemas. A value therefore
//! counts only under a secret's name, and only if it does not read as a label or a template.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::SystemTime;

use regex::Regex;
use serde_json::Value;
use toml::de::{DeTable, DeValue};

use crate::env_file::possible_values;
use crate::redact::{Redactor, redactor};
use crate::secret::{NAME_HINTS, is_opaque, is_secret_field, is_secret_name, names_secret_url};

/// A larger file holds data.
const MAX_FILE_LEN: u64 = 1024 * 1024;
/// Directories whose files belong to libraries, or have texts such as `password: Passwort`.
const FOREIGN: [&str; 8] = [
    "dist-packages",
    "gems",
    "i18n",
    "locale",
    "locales",
    "node_modules",
    "site-packages",
    "translations",
];

#[derive(Clone, Copy)]
enum Syntax {
    Json,
    Yaml,
    Toml,
    /// Lines such as `name = value`.
    Lines,
}

impl Syntax {
    /// Also accepts a name such as `database.yml.erb` or `settings.json.local`.
    fn of(path: &Path) -> Option<Self> {
        let mut extensions = path.file_name()?.to_str()?.split('.').skip(1);
        extensions.find_map(|extension| match extension {
            "json" | "jsonc" | "json5" => Some(Self::Json),
            "yaml" | "yml" => Some(Self::Yaml),
            "toml" => Some(Self::Toml),
            "cfg" | "conf" | "ini" | "properties" => Some(Self::Lines),
            _ => None,
        })
    }

    fn parse(self, text: &str) -> Option<Value> {
        match self {
            Self::Json => serde_json::from_str(text).ok(),
            Self::Yaml => serde_yaml::from_multiple(text).ok().map(Value::Array),
            Self::Toml => Some(from_toml(&DeValue::Table(
                DeTable::parse(text).ok()?.into_inner(),
            ))),
            Self::Lines => None,
        }
    }
}

/// Keeps the strings, which are all that can be a secret.
fn from_toml(value: &DeValue<'_>) -> Value {
    match value {
        DeValue::String(text) => text.as_ref().into(),
        DeValue::Array(items) => items.iter().map(|item| from_toml(item.get_ref())).collect(),
        DeValue::Table(table) => table
            .iter()
            .map(|(name, value)| (name.get_ref().to_string(), from_toml(value.get_ref())))
            .collect(),
        _ => Value::Null,
    }
}

/// Returns whether `path` has the name of a settings file.
pub fn is_settings_file(path: &Path) -> bool {
    Syntax::of(path).is_some()
}

/// Returns whether a directory with this name holds no settings of the system.
pub fn is_foreign(directory: &Path) -> bool {
    FOREIGN.iter().any(|name| directory.ends_with(name))
}

/// Registers the secrets of a file that a process is about to open, if it is a settings file.
pub fn observe_opened(path: &Path) {
    // Each test starts processes that open the same files.
    static SEEN: Mutex<BTreeMap<PathBuf, SystemTime>> = Mutex::new(BTreeMap::new());
    if !is_settings_file(path) || path.ancestors().any(is_foreign) {
        return;
    }
    let Ok(modified) = path.metadata().and_then(|metadata| metadata.modified()) else {
        return;
    };
    // The lock is held until the secrets are known, so that no other process can print them before.
    let mut seen = SEEN.lock().unwrap_or_else(PoisonError::into_inner);
    if seen.insert(path.to_owned(), modified) != Some(modified) {
        register_file(redactor(), path);
    }
}

/// Registers the secrets in the file at `path`. Does nothing if that is not a readable settings file.
pub fn register_file(redactor: &Redactor, path: &Path) {
    // Reading a named pipe would block.
    let is_small_file =
        |metadata: fs::Metadata| metadata.is_file() && metadata.len() <= MAX_FILE_LEN;
    if is_settings_file(path)
        && path.metadata().is_ok_and(is_small_file)
        && let Ok(bytes) = fs::read(path)
    {
        register_text(redactor, path, &String::from_utf8_lossy(&bytes));
    }
}

fn register_text(redactor: &Redactor, path: &Path, text: &str) {
    // Most files have no such name, and need not be parsed.
    static HINT: LazyLock<Regex> = LazyLock::new(|| {
        let names = NAME_HINTS.join("|");
        Regex::new(&format!(
            r#"(?im-u)(?:{names}|hook|dsn)[\w-]*(?:["' \t]*[:=\].]|["',]|\s*$)|://[!-~]*@"#
        ))
        .expect("the pattern is valid")
    });
    let file = path.file_name().unwrap_or_default().to_string_lossy();
    let stem = file.split('.').find(|part| !part.is_empty());
    let mut names = Vec::from_iter(stem);
    if !HINT.is_match(text) && !stem.is_some_and(names_collection) {
        return;
    }
    let text = text.trim_start_matches('\u{feff}');
    if let Some(value) = Syntax::of(path).and_then(|syntax| syntax.parse(text)) {
        return register_value(redactor, &mut names, &value);
    }
    // The file may be a template, or have comments that its format lacks.
    redactor.observe_body(text.as_bytes());
    for (name, value) in possible_values(text) {
        let name = name.trim_matches(['"', '\'']);
        register_string(redactor, &[&names[..], &[name]].concat(), &value);
    }
}

/// `names` has the name of the file, and those of the members that lead to `value`.
fn register_value<'v>(redactor: &Redactor, names: &mut Vec<&'v str>, value: &'v Value) {
    match value {
        Value::String(text) => register_string(redactor, names, text),
        Value::Array(items) => {
            for item in items {
                register_value(redactor, names, item);
            }
        }
        Value::Object(members) => {
            // A list of variables has entries such as `{ name: API_KEY, value: abc }`.
            let label = members.get("name").and_then(Value::as_str);
            for (name, member) in members {
                names.push(label.filter(|_| name == "value").unwrap_or(name));
                register_value(redactor, names, member);
                names.pop();
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn register_string(redactor: &Redactor, names: &[&str], value: &str) {
    let Some((name, parents)) = names.split_last() else {
        return;
    };
    let value = value.trim();
    if ["${", "{{", "<%"].iter().any(|start| value.contains(start)) {
        return;
    }
    redactor.add_url_passwords(value);
    if value.contains("://") {
        if names.iter().any(|name| names_secret_url(name)) {
            redactor.add_secret_url(name, value);
        }
        return;
    }
    let is_in_secrets = names.iter().any(|name| names_collection(name))
        || parents.last().is_some_and(|parent| is_secret_name(parent));
    let is_random = !value.contains(' ') && !value.starts_with(['/', '.']) && is_opaque(value);
    // A label such as `Forgot your password?` has spaces, or repeats its own name.
    let is_label = value.contains(' ') && !value.starts_with("-----BEGIN")
        || is_secret_name(value) && !value.contains(|letter: char| letter.is_ascii_digit());
    if is_secret_field(name, value) && !is_label || is_random && (is_in_secrets || *name == "key") {
        redactor.add_setting(name, value);
    } else if is_secret_name(name) {
        // The value has a scheme, as in `Bearer abc`, or is a passphrase.
        let is_phrase = name.to_ascii_lowercase().ends_with("passphrase");
        let parts = value
            .split(' ')
            .filter(|word| is_secret_field(name, word) && is_opaque(word));
        for part in parts.chain(is_phrase.then_some(value)) {
            redactor.add_setting(name, part);
        }
    } else {
        // A connection string, or a variable such as `API_KEY=abc`, has names of its own.
        redactor.observe_body(value.as_bytes());
    }
}

/// Returns whether the values below `name` are usually secrets, whatever their own names are.
fn names_collection(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    ["credentials", "keys", "passwords", "secrets", "tokens"]
        .iter()
        .any(|plural| name.ends_with(plural))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "Value7xK2mQ9pL4";

    fn redactor_of(file: &str, text: &str) -> Redactor {
        let redactor = Redactor::default();
        register_text(&redactor, Path::new(file), text);
        redactor
    }

    #[test]
    fn finds_the_secrets_of_a_settings_file() {
        let marked = Regex::new(r"\bS\b").unwrap();
        for (file, text) in [
            ("a.json", r#"{"mail": [{"apiKey": "S"}]}"#),
            ("a.json", "{\n  // A comment\n  \"token\": \"S\",\n}"),
            ("a.json", r#"{"stripe": {"key": "S"}}"#),
            ("a.json", r#"{"storage": "Name=a;AccountKey=S"}"#),
            ("secrets.json", r#"{"stripe": "S"}"#),
            ("a.yml", "a: 1\n---\nmail:\n  password: S # A comment\n"),
            ("a.yml", "client_secret: >\n  S\n"),
            ("a.yml", "private_key: |\n  -----BEGIN A-----\n  S\n"),
            ("a.yml", "api_keys: [S]\n"),
            ("a.yml", "env:\n  - name: API_KEY\n    value: S\n"),
            ("a.yml", "headers: { Authorization: Bearer S }"),
            ("a.yml", "slack:\n  webhook:\n    url: https://h/a/S\n"),
            ("a.yml", "url: postgres://u:S@h/d"),
            ("a.yml.erb", "<% a %>\nb: [\n  token: S\n"),
            ("a.toml", "[mail]\nauth = { token = '''S''' }"),
            ("a.toml", "[credentials]\nmail = \"S\""),
            ("a.ini", "[mail]\napi_key = S"),
        ] {
            let redactor = redactor_of(file, &marked.replace(text, SECRET));
            assert!(!redactor.text(SECRET).contains(SECRET), "{file}: {text}");
        }
    }

    #[test]
    fn leaves_other_values_alone() {
        for (name, value) in [
            ("password", "Password"),
            ("forgot_password", "Forgot your password?"),
            ("token", "${MAIL_TOKEN}"),
            ("token_url", "https://h/OAuth2Token"),
            ("routing_key", "Orders.Created"),
            ("template_key", "Welcome.Mail"),
            ("secret_name", "Production1"),
            ("sha", SECRET),
        ] {
            let redactor = redactor_of("a.yml", &format!("{name}: '{value}'\nkey: 1"));
            assert_eq!(redactor.text(value), value);
        }
    }
}
