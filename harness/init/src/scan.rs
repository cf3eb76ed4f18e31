//! Scans source code for the environment variables that a program reads.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

/// Source files larger than this are skipped.
const MAX_FILE_BYTES: u64 = 1 << 20;
const MAX_FILES: usize = 200;

/// Matches an environment lookup in Python, JavaScript, Rust, Ruby, Go, Java or PHP.
static ENV_LOOKUP: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(concat!(
        r#"(?:environ(?:\.get)?\s*[\[(]|[gG]etenv\s*\(|env::var(?:_os)?\s*\(|ENV(?:\.fetch)?\s*[\[(]|"#,
        r#"process\.env\s*\[|Deno\.env\.get\s*\(|\benv(?:\.[a-z_]+)?\s*\()\s*["']([A-Za-z_][A-Za-z0-9_]*)["']"#,
        r"|process\.env\.([A-Za-z_][A-Za-z0-9_]*)"
    ))
    .expect("the pattern is valid")
});
static SHELL_VARIABLE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\$\{?([A-Z][A-Z0-9_]{2,})").expect("the pattern is valid"));
static SHELL_ASSIGNMENT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?m)(?:^|[;\s])([A-Z][A-Z0-9_]*)=|\bread\b[^\n;|]*?\b([A-Z][A-Z0-9_]*)")
        .expect("the pattern is valid")
});

/// Variables that the shell defines itself.
const SHELL_BUILTINS: &[&str] = &[
    "PATH",
    "HOME",
    "PWD",
    "OLDPWD",
    "USER",
    "IFS",
    "RANDOM",
    "SECONDS",
    "BASHPID",
    "PPID",
    "HOSTNAME",
    "SHELL",
    "TERM",
    "LANG",
    "LINENO",
    "TMPDIR",
    "PIPESTATUS",
    "REPLY",
    "UID",
    "EUID",
    "BASH_SOURCE",
    "OPTARG",
    "OPTIND",
];

/// Returns the environment variables that a command reads. Scans each source file that appears in
/// the command. Sibling files with the same extension are scanned too, except for shell scripts.
pub(super) fn variables(root: &Path, words: &[String]) -> BTreeSet<String> {
    let mut named: Vec<PathBuf> = Vec::new();
    for (index, word) in words.iter().enumerate() {
        let path = root.join(word);
        let module = index > 0 && words[index - 1] == "-m";
        if module {
            let dir = root.join(word.replace('.', "/"));
            named.extend([dir.join("__main__.py"), dir.with_extension("py")]);
        } else if path.is_file() {
            named.push(path);
        } else if index > 0 && word.starts_with(char::is_alphabetic) {
            // Servers and worker libraries take a Python module, as in `shop.tasks:app`.
            let module = word.split(':').next().unwrap_or_default().replace('.', "/");
            let dir = root.join(module);
            named.extend([dir.join("__init__.py"), dir.with_extension("py")]);
        }
    }
    let mut files: BTreeSet<PathBuf> = BTreeSet::new();
    for file in named.into_iter().filter(|file| file.is_file()) {
        let extension = file.extension().map(ToOwned::to_owned);
        let is_shell = extension
            .as_deref()
            .is_none_or(|suffix| suffix == "sh" || suffix == "bash");
        if let (false, Some(dir)) = (is_shell, file.parent()) {
            let siblings = fs::read_dir(dir).into_iter().flatten().flatten();
            let same_language = siblings
                .map(|entry| entry.path())
                .filter(|path| path.extension().map(ToOwned::to_owned) == extension);
            files.extend(same_language.take(MAX_FILES));
        }
        files.insert(file);
    }
    let sources = files.iter().filter_map(|file| text(file));
    sources
        .flat_map(|(file, text)| variables_in(file, &text))
        .collect()
}

fn text(file: &Path) -> Option<(&Path, String)> {
    let size = fs::metadata(file).ok()?.len();
    let text = (size <= MAX_FILE_BYTES).then(|| fs::read_to_string(file).ok())??;
    Some((file, text))
}

fn variables_in(file: &Path, text: &str) -> Vec<String> {
    let first = text.lines().next().unwrap_or_default();
    let is_shell = file
        .extension()
        .is_some_and(|suffix| suffix == "sh" || suffix == "bash")
        || (first.starts_with("#!") && first.ends_with("sh"));
    let names = |pattern: &Regex| -> BTreeSet<String> {
        let found = pattern.captures_iter(text);
        found
            .filter_map(|captures| {
                let name = captures.get(1).or_else(|| captures.get(2))?;
                Some(name.as_str().to_owned())
            })
            .collect()
    };
    if !is_shell {
        return names(&ENV_LOOKUP).into_iter().collect();
    }
    let assigned = names(&SHELL_ASSIGNMENT);
    names(&SHELL_VARIABLE)
        .into_iter()
        .filter(|name| !assigned.contains(name) && !SHELL_BUILTINS.contains(&name.as_str()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_variables_in_each_language() {
        for (file, text, names) in [
            (
                "a.py",
                "os.environ['A']; os.getenv(\"B\"); environ.get('C', 1)",
                vec!["A", "B", "C"],
            ),
            ("a.js", "process.env.A + process.env['B']", vec!["A", "B"]),
            ("a.rs", "std::env::var(\"A\")", vec!["A"]),
            ("a.rb", "ENV['A'] ENV.fetch('B')", vec!["A", "B"]),
            ("a.go", "os.Getenv(\"A\")", vec!["A"]),
            (
                "a.sh",
                "BODY=$(curl $QUEUE_URL)\necho $BODY ${DATABASE_URL} $PATH",
                vec!["DATABASE_URL", "QUEUE_URL"],
            ),
        ] {
            let found = variables_in(Path::new(file), text);
            assert_eq!(found, names, "{file}");
        }
    }
}
