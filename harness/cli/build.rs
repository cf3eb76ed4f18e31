//! Finds the commit that `rehearse --version` prints.
//!
//! Cargo recompiles this package whenever this script runs. The script therefore watches the source
//! code instead of Git's `HEAD`, and reports the commit at which the code was last compiled. To
//! name the commit yourself, set `REHEARSAL_COMMIT`.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

const COMMIT_LEN: usize = 9;

fn main() {
    println!("cargo::rerun-if-env-changed=REHEARSAL_COMMIT");
    let packaged = fs::read_to_string(".cargo_vcs_info.json").ok();
    let mut sources = vec![PathBuf::from("src")];
    if packaged.is_none() {
        let crates = fs::read_dir("..").into_iter().flatten().flatten();
        sources.extend(crates.map(|entry| entry.path().join("src")));
        sources.push("../../Cargo.lock".into());
    }
    // Cargo runs the script on every build if a watched path does not exist.
    for source in sources.iter().filter(|source| source.exists()) {
        println!("cargo::rerun-if-changed={}", source.display());
    }
    let commit = env::var("REHEARSAL_COMMIT")
        .ok()
        .filter(|commit| !commit.is_empty())
        .or_else(|| packaged.as_deref().map_or_else(from_git, from_package))
        .unwrap_or_else(|| "unknown commit".to_owned());
    println!("cargo::rustc-env=REHEARSAL_BUILT_FROM={commit}");
}

/// Reads the commit from the file that `cargo package` adds to a crate.
fn from_package(vcs_info: &str) -> Option<String> {
    let json: String = vcs_info.split_whitespace().collect();
    let (_, hash) = json.split_once(r#""sha1":""#)?;
    describe(hash, json.contains(r#""dirty":true"#))
}

fn from_git() -> Option<String> {
    // A source archive can be unpacked inside an unrelated repository.
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;
    let changes = git(&["status", "--porcelain", "--untracked-files=no"])?;
    describe(&git(&["rev-parse", "HEAD"])?, !changes.is_empty())
}

fn describe(hash: &str, is_dirty: bool) -> Option<String> {
    let suffix = if is_dirty { "-dirty" } else { "" };
    Some(format!("{}{suffix}", hash.get(..COMMIT_LEN)?))
}

fn git(arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    let output = command.arg("--no-optional-locks").args(arguments).output();
    let output = output.ok().filter(|output| output.status.success())?;
    String::from_utf8(output.stdout).ok()
}
