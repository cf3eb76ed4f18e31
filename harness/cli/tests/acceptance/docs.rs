//! Runs the code blocks of Markdown pages, so that their commands and output cannot go stale.
//!
//! The blocks of a page run in order in one temporary directory. An HTML comment on the line before
//! a block says what to do with the block:
//!
//! | Comment | Action |
//! |---|---|
//! | `<!-- test: run -->` | Runs each `$ command` and compares its output with the lines below the command. This is the default for `console` blocks. |
//! | `<!-- test: write FILE -->` | Saves the block as a file. |
//! | `<!-- test: patch FILE -->` | Applies the block to the file as a diff with `-` and `+` lines. |
//! | `<!-- test: excerpt FILE -->` | Checks that the file contains the block, ignoring indentation. |
//! | `<!-- test: skip, because REASON -->` | Does nothing. |
//!
//! To use the root of the repository instead of the temporary directory, append `, in the
//! repository` to the action, as in `<!-- test: run, in the repository -->`.
//!
//! A command must exit with status 0, unless it is followed by `$ echo $?` and a different status.
//! In the expected output, `...` matches any text within a line. A line with only `...` matches any
//! number of lines. Differences in run IDs, durations and process IDs are ignored.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use regex::Regex;
use tempfile::TempDir;

use crate::python::PythonFixture;

/// The code blocks run in this fixture's Python virtual environment, which has the packages that
/// they need.
const PACKAGES: PythonFixture = PythonFixture {
    directory: "python_system",
    imports: "import boto3, psycopg",
};

/// Makes `rehearse` and `cargo rehearse` run the binary under test.
const SHELL_PRELUDE: &str = r#"
exec 2>&1
rehearse() { "$BINARY_UNDER_TEST" "$@"; }
cargo() { [ "$1" = rehearse ] && "$@"; }
"#;

/// A fenced code block.
struct Block {
    /// The position of the opening fence, as `PAGE:LINE`.
    location: String,
    action: String,
    text: String,
}

/// A command in a `console` block, with its expected result.
struct Example {
    command: String,
    output: String,
    exit_code: i32,
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn parse_blocks(page: &str, markdown: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut lines = markdown.lines().zip(1..);
    let mut previous = "";
    while let Some((line, number)) = lines.next() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            let location = format!("{page}:{number}");
            let action = previous
                .strip_prefix("<!-- test: ")
                .and_then(|rest| rest.strip_suffix(" -->"))
                .or((language == "console").then_some("run"))
                .unwrap_or_else(|| panic!("{location}: the block needs a `test:` comment"));
            let mut text = String::new();
            for (line, _) in lines.by_ref().take_while(|(line, _)| line.trim() != "```") {
                text.extend([line, "\n"]);
            }
            blocks.push(Block {
                location,
                action: action.to_owned(),
                text,
            });
        }
        previous = line;
    }
    blocks
}

fn parse_examples(text: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    let text = format!("\n{}", text.replace("\\\n", ""));
    let mut entries = text.trim_end().split("\n$ ");
    assert_eq!(entries.next(), Some(""), "expected `$ command`:{text}");
    for entry in entries {
        let (command, output) = entry.split_once('\n').unwrap_or((entry, ""));
        if command == "echo $?" {
            examples.last_mut().unwrap().exit_code = output.parse().unwrap();
        } else {
            examples.push(Example {
                command: command.to_owned(),
                output: output.to_owned(),
                exit_code: 0,
            });
        }
    }
    examples
}

/// Returns whether `actual` matches `expected`, allowing for `...` and values that vary by run.
fn matches(expected: &str, actual: &str) -> bool {
    let varying = Regex::new(r"\d{8}-\d{6}-[0-9a-f]{6}| *\b\d+(\.\d+)? m?s\b|pid \d+").unwrap();
    let mut pattern = String::new();
    let mut masked = String::new();
    for line in varying.replace_all(expected, "<varies>").lines() {
        if line.trim() == "..." {
            pattern.push_str("(?:.*\n)*");
        } else {
            let parts: Vec<_> = line.trim_end().split("...").map(regex::escape).collect();
            pattern.extend([&parts.join(".*"), "\n"]);
        }
    }
    for line in varying.replace_all(actual, "<varies>").lines() {
        masked.extend([line.trim_end(), "\n"]);
    }
    let pattern = Regex::new(&format!("^{pattern}$")).unwrap();
    pattern.is_match(&masked)
}

fn run_examples(block: &Block, directory: &Path, path: &OsStr, reports: &Path) {
    for example in parse_examples(&block.text) {
        let output = Command::new("bash")
            .args(["-c", &format!("{SHELL_PRELUDE}{}", example.command)])
            .current_dir(directory)
            .env("PATH", path)
            .env("BINARY_UNDER_TEST", env!("CARGO_BIN_EXE_rehearse"))
            .env("REHEARSE_REPORTS", reports)
            .env("REHEARSE_COLOR", "never")
            .env_remove("GITHUB_ACTIONS")
            .env_remove("GITHUB_STEP_SUMMARY")
            .output()
            .unwrap();
        let actual = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.code() == Some(example.exit_code) && matches(&example.output, &actual),
            "{}: `{}` differs from the page\n\nexpected (exit status: {}):\n{}\n\nactual ({}):\n{actual}",
            block.location,
            example.command,
            example.exit_code,
            example.output,
            output.status,
        );
    }
}

fn apply_patch(block: &Block, file: &Path) {
    let side = |sign: char| -> String {
        let lines = block.text.split_inclusive('\n');
        lines
            .filter_map(|line| line.strip_prefix([sign, ' ']))
            .collect()
    };
    let old = side('-');
    let new = side('+');
    let text = fs::read_to_string(file).unwrap();
    assert!(
        text.matches(&old).count() == 1,
        "{}: the patch must match exactly once in:\n{text}",
        block.location
    );
    fs::write(file, text.replace(&old, &new)).unwrap();
}

fn assert_excerpt(block: &Block, file: &Path) {
    let text = fs::read_to_string(file).unwrap();
    let lines: Vec<_> = text.lines().map(str::trim).collect();
    let excerpt: Vec<_> = block.text.lines().map(str::trim).collect();
    assert!(
        lines.windows(excerpt.len()).any(|window| window == excerpt),
        "{}: the excerpt was not found in:\n{text}",
        block.location
    );
}

fn check_page(page: &str) {
    let markdown = fs::read_to_string(repository().join(page)).unwrap();
    let blocks = parse_blocks(page, &markdown);
    assert!(!blocks.is_empty(), "{page} has no code blocks");
    let Some(path) = PACKAGES.path() else {
        return;
    };
    let temporary = TempDir::new().unwrap();
    // `rehearse init` names a system after its directory.
    let project = temporary.path().join("shop");
    fs::create_dir(&project).unwrap();
    for block in &blocks {
        let (action, directory) = match block.action.strip_suffix(", in the repository") {
            Some(action) => (action, repository()),
            None => (block.action.as_str(), project.clone()),
        };
        match action.split_once(' ').unwrap_or((action, "")) {
            ("run", "") => run_examples(block, &directory, &path, &project.join("reports")),
            ("write", file) => {
                let file = directory.join(file);
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, &block.text).unwrap();
            }
            ("patch", file) => apply_patch(block, &directory.join(file)),
            ("excerpt", file) => assert_excerpt(block, &directory.join(file)),
            ("skip,", reason) if reason.starts_with("because ") => {}
            _ => panic!("{}: unknown action `{action}`", block.location),
        }
    }
}

#[test]
fn readme() {
    check_page("README.md");
}

#[test]
fn installation() {
    check_page("docs/installation.md");
}

#[test]
fn stability() {
    check_page("docs/reference/stability.md");
}

#[test]
fn tutorial() {
    check_page("docs/tutorial.md");
}

#[test]
fn output_may_differ_only_in_elided_and_varying_parts() {
    let actual = "run 20260102-030405-abcdef\n3 passed  12.50 s\nkilled pid 7\n";
    for (expected, is_match) in [
        ("...\n3 passed  1.00 s\n...", true),
        ("run 20270101-000000-123456\n...\nkilled pid 99", true),
        ("run ...\n3 ...\n...", true),
        ("...\n4 passed  12.50 s\n...", false),
        ("...\n3 passed  12.50 s", false),
        ("...\nkilled pid 7\n...\n3 passed  12.50 s\n...", false),
        ("run ...", false),
        ("", false),
    ] {
        assert_eq!(matches(expected, actual), is_match, "{expected}");
    }
}

#[test]
#[should_panic(expected = "page.md:2")]
fn rejects_unmarked_blocks() {
    parse_blocks("page.md", "Text\n```sh\nrehearse\n```\n");
}
