//! Runs the code blocks of Markdown pages, so that their commands and output cannot go stale.
//!
//! The blocks of a page run in order in one temporary directory, and share their shell variables
//! and functions. An HTML comment on the line before a block says what to do with the block:
//!
//! | Comment | Action |
//! |---|---|
//! | `<!-- test: run -->` | Runs each `$ command` and compares its output with the lines below the command. This is the default for `console` blocks. |
//! | `<!-- test: write FILE -->` | Saves the block as a file. |
//! | `<!-- test: append FILE -->` | Adds the block to the end of a file. |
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

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use regex::Regex;
use tempfile::TempDir;

use crate::python::PythonFixture;

/// The code blocks run in this fixture's Python virtual environment, which has the packages that
/// they need.
const PACKAGES: PythonFixture = PythonFixture {
    directory: "python_system",
    imports: "import boto3, psycopg",
};

/// Makes `rehearse` and `cargo rehearse` run the binary under test. Also restores the variables and
/// functions of earlier commands, and saves them on exit. Bash's own variables are in upper case.
const SHELL_PRELUDE: &str = r#"
exec 2>&1
rehearse() { "$BINARY_UNDER_TEST" "$@"; }
cargo() { if [ "$1" = rehearse ]; then "$@"; else command cargo "$@"; fi; }
source "$SHELL_STATE"
trap '{ export -p; declare -f; declare -p | grep "^declare -- [a-z]"; } | grep -v "^declare -x PWD=" > "$SHELL_STATE"' EXIT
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

/// Runs commands as if they were typed into one terminal.
pub(crate) struct Shell {
    /// Holds the variables and functions between two commands.
    files: TempDir,
}

impl Shell {
    /// Creates a shell that runs `setup` before its first command.
    pub(crate) fn new(setup: &str) -> Self {
        let files = TempDir::new().unwrap();
        fs::write(files.path().join("state"), setup).unwrap();
        Self { files }
    }

    pub(crate) fn run(&self, command: &str, directory: &Path) -> Output {
        Command::new("bash")
            .args(["-c", &format!("{SHELL_PRELUDE}{command}")])
            .current_dir(directory)
            .env("SHELL_STATE", self.files.path().join("state"))
            .env("BINARY_UNDER_TEST", env!("CARGO_BIN_EXE_rehearse"))
            .env("REHEARSE_RESULTS", self.files.path())
            .env("REHEARSE_COLOR", "never")
            .env_remove("GITHUB_ACTIONS")
            .env_remove("GITHUB_STEP_SUMMARY")
            .output()
            .unwrap()
    }

    /// Performs the action of each block of `page` in the directory `project`.
    pub(crate) fn follow(&self, page: &str, project: &Path) {
        let markdown = fs::read_to_string(repository().join(page)).unwrap();
        let blocks = parse_blocks(page, &markdown);
        assert!(!blocks.is_empty(), "{page} has no code blocks");
        for block in &blocks {
            let (action, directory) = match block.action.strip_suffix(", in the repository") {
                Some(action) => (action, repository()),
                None => (block.action.as_str(), project.to_owned()),
            };
            match action.split_once(' ').unwrap_or((action, "")) {
                ("run", "") => run_examples(block, self, &directory),
                ("write", file) => save(&directory.join(file), &block.text),
                ("append", file) => {
                    let file = directory.join(file);
                    save(&file, &(fs::read_to_string(&file).unwrap() + &block.text));
                }
                ("patch", file) => apply_patch(block, &directory.join(file)),
                ("excerpt", file) => assert_excerpt(block, &directory.join(file)),
                ("skip,", reason) if reason.starts_with("because ") => {}
                _ => panic!("{}: unknown action `{action}`", block.location),
            }
        }
    }
}

pub(crate) fn repository() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    root.canonicalize().unwrap()
}

fn save(file: &Path, text: &str) {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, text).unwrap();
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

fn run_examples(block: &Block, shell: &Shell, directory: &Path) {
    for example in parse_examples(&block.text) {
        let output = shell.run(&example.command, directory);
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
    let Some(path) = PACKAGES.path() else {
        return;
    };
    let temporary = TempDir::new().unwrap();
    // `rehearse init` names a system after its directory.
    let project = temporary.path().join("shop");
    fs::create_dir(&project).unwrap();
    let setup = format!(
        "export PATH='{}' REHEARSE_REPORTS='{}'",
        path.display(),
        project.join("reports").display()
    );
    Shell::new(&setup).follow(page, &project);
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
fn commands_share_variables_and_functions() {
    let shell = Shell::new("export FIRST=1");
    shell.run(
        "second=2; third() { echo $FIRST $second 3; }",
        &repository(),
    );
    assert_eq!(shell.run("false", &repository()).status.code(), Some(1));
    assert_eq!(shell.run("third", &repository()).stdout, b"1 2 3\n");
}

#[test]
#[should_panic(expected = "page.md:2")]
fn rejects_unmarked_blocks() {
    parse_blocks("page.md", "Text\n```sh\nrehearse\n```\n");
}
