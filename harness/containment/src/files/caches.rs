//! The directories that compilers and runtimes fill by themselves. They never hold a job's effect.

use std::path::Path;
use std::sync::LazyLock;

use regex::Regex;

/// Globs for caches whose entries are valid in any rehearsal, because the tool checks them against
/// their source. Without sharing them, each test would compile the application again.
const COMPILED: [&str; 7] = [
    "__pycache__",
    "go-build",
    "node-compile-cache*",
    "tsx-cache*",
    // The number is the ID of the user.
    "tmp/tsx-[0-9]*",
    "node_modules/.cache",
    "tmp/cache/bootsnap*",
];
/// Globs for the files that belong to one run of a tool.
const TEMPORARY: [&str; 8] = [
    ".pytest_cache",
    "go-build[0-9]*",
    "hsperfdata_*",
    ".java_pid*",
    ".attach_pid*",
    "perf-[0-9]*.map",
    // The rest of `.npm` counts, because `npx` runs programs from there.
    ".npm/_logs",
    ".npm/_update-notifier-last-checked",
];
/// Globs for the files that a runtime does without if it cannot write them.
const OPTIONAL: [&str; 4] = ["__pycache__", "hsperfdata_*", ".java_pid*", ".npm"];

/// Returns whether a tool keeps `path`, or a directory around it, for itself.
pub fn is_tool_cache(path: &Path) -> bool {
    static PATTERN: LazyLock<Regex> =
        LazyLock::new(|| compile(&[&COMPILED[..], &TEMPORARY].concat()));
    PATTERN.is_match(&path.to_string_lossy())
}

pub(super) fn is_compiled(path: &Path) -> bool {
    static PATTERN: LazyLock<Regex> = LazyLock::new(|| compile(&COMPILED));
    PATTERN.is_match(&path.to_string_lossy())
}

/// Returns whether a refused write to `path` can only cost time.
pub(crate) fn is_optional(path: &Path) -> bool {
    static PATTERN: LazyLock<Regex> = LazyLock::new(|| compile(&OPTIONAL));
    PATTERN.is_match(&path.to_string_lossy())
}

fn compile(globs: &[&str]) -> Regex {
    let globs = globs.join("|").replace('.', r"\.").replace('*', "[^/]*");
    Regex::new(&format!("(^|/)({globs})(/|$)")).expect("the globs are valid")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_name_is_a_cache() {
        for (path, expected) in [
            ("/app/shop/__pycache__/tasks.pyc", true),
            ("/tmp/node-compile-cache/v24/1", true),
            ("/tmp/tsx-0/12.pipe", true),
            ("/home/a/.npm/_logs/1.log", true),
            ("/home/a/.npm/_npx/1/cli.js", false),
            ("/home/a/.cache/shop/ledger", false),
            ("/app/_logs/1.sql", false),
            ("/app/go-builder/ledger", false),
            ("/app/node_modules/tsx-4/cli.js", false),
        ] {
            assert_eq!(is_tool_cache(Path::new(path)), expected, "{path}");
        }
    }

    #[test]
    fn the_work_directory_of_a_compiler_is_not_shared() {
        assert!(is_compiled(Path::new("/home/a/.cache/go-build/0a/1-d")));
        assert!(!is_compiled(Path::new("/tmp/go-build123/b001/exe")));
    }
}
