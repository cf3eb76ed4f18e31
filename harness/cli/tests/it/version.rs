//! Tests `rehearse --version` and the build script that finds the commit.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn git(directory: &Path, arguments: &str) -> String {
    run(Command::new("git")
        .args(["-c", "user.name=Test", "-c", "user.email=test@example.com"])
        .args(arguments.split(' '))
        .env("GIT_CONFIG_GLOBAL", "/dev/null")
        .current_dir(directory))
}

#[test]
fn prints_the_version_and_the_commit() {
    let printed = run(Command::new(env!("CARGO_BIN_EXE_rehearse")).arg("--version"));
    let version = env!("CARGO_PKG_VERSION");
    let commit = env!("REHEARSAL_BUILT_FROM");
    assert_eq!(printed, format!("rehearse {version} ({commit})\n"));
}

#[test]
fn build_script_finds_the_commit_in_each_kind_of_source() {
    let root = TempDir::new().unwrap();
    let script = root.path().join("build");
    let package = root.path().join("harness/cli");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/build.rs");
    run(Command::new("rustc")
        .args(["--edition=2024", source, "-o"])
        .arg(&script));
    fs::create_dir_all(package.join("src")).unwrap();
    fs::write(package.join("Cargo.toml"), "").unwrap();
    let commit = |named: &str| {
        let mut command = Command::new(&script);
        let output = run(command.current_dir(&package).env("REHEARSAL_COMMIT", named));
        assert!(!output.contains(".git"), "watches Git's files: {output}");
        let (_, commit) = output.split_once("REHEARSAL_BUILT_FROM=").unwrap();
        commit.trim().to_owned()
    };

    assert_eq!(commit(""), "unknown commit");
    git(root.path(), "init");
    git(root.path(), "commit --allow-empty --message unrelated");
    assert_eq!(commit(""), "unknown commit");

    git(&package, "add Cargo.toml");
    git(&package, "commit --message package");
    let head = &git(&package, "rev-parse HEAD")[..9];
    assert_eq!(commit(""), head);
    fs::write(package.join("Cargo.toml"), "changed").unwrap();
    assert_eq!(commit(""), format!("{head}-dirty"));

    let vcs_info = r#"{ "git": { "sha1": "0123456789abcdef0123456789abcdef01234567" } }"#;
    fs::write(package.join(".cargo_vcs_info.json"), vcs_info).unwrap();
    assert_eq!(commit(""), "012345678");
    assert_eq!(commit("abcdef0"), "abcdef0");
}
