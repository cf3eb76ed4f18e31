//! Recognizes stack traces in the output of a process.

use std::sync::LazyLock;

use regex::Regex;

/// Matches one frame of a stack trace, as the runtimes print it.
pub static FRAME: LazyLock<Regex> = LazyLock::new(|| {
    let python = r#"^\s+File ".+", line \d+"#;
    let node_or_java = r"^\s+at .*[[:alpha:]]:\d+";
    let ruby = r"\.rb:\d+:in [`']";
    let go = r"^\t.+\.go:\d+";
    let php = r"^#\d+ .+\.php\(\d+\)";
    Regex::new(&[python, node_or_java, ruby, go, php].join("|")).expect("the regex is valid")
});
