//! Options from environment variables, and paths that default to the manifest's directory.

use std::path::Path;
use std::process::{Command, Output};

use tempfile::TempDir;

fn rehearse(directory: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .args(arguments)
        .current_dir(directory)
        .env_remove("REHEARSE_MANIFEST")
        .envs(variables.iter().copied())
        .output()
        .unwrap()
}

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .unwrap()
}

#[test]
fn options_of_every_command_are_heard_from_the_environment() {
    let json = rehearse(repository(), &["steps"], &[("REHEARSE_JSON", "true")]);
    let asked = rehearse(repository(), &["steps", "--json"], &[]);
    assert_eq!(json.status.code(), Some(0));
    assert!(json.stdout == asked.stdout && json.stdout.starts_with(b"["));
    for (command, variable, value) in [
        ("explore", "REHEARSE_JOBS", "none"),
        ("explore", "REHEARSE_SEED", "none"),
        ("mutate", "REHEARSE_IDLE_TIMEOUT", "none"),
        ("mutate", "REHEARSE_ONLY", "none"),
        ("mutate", "REHEARSE_SHARD", "3/2"),
        ("check", "REHEARSE_STATIC", "none"),
        ("run", "REHEARSE_JOBS", "none"),
    ] {
        let done = rehearse(repository(), &[command], &[(variable, value)]);
        let told = String::from_utf8_lossy(&done.stderr).into_owned();
        assert_eq!(done.status.code(), Some(2), "{command} {variable}: {told}");
        assert!(told.contains(value), "{command} {variable}: {told}");
    }
    // A flag overrides its environment variable.
    let done = rehearse(
        repository(),
        &["explore", "--seed", "many"],
        &[("REHEARSE_SEED", "few")],
    );
    let told = String::from_utf8_lossy(&done.stderr).into_owned();
    assert!(told.contains("many") && !told.contains("few"), "{told}");
}

#[test]
fn the_list_of_proved_variants_stands_beside_the_manifest() {
    let elsewhere = TempDir::new().unwrap();
    let manifest = repository().join("harness/fixtures/judge/rehearsal.yaml");
    let beside = manifest.with_file_name("features/rehearsal-mutants.json");
    let given = ["mutate", "--manifest", manifest.to_str().unwrap(), "--check"];
    let done = rehearse(elsewhere.path(), &given, &[]);
    let told = String::from_utf8_lossy(&done.stderr).into_owned();
    let joined: String = told
        .split_whitespace()
        .filter(|word| *word != "│")
        .collect();
    assert_eq!(done.status.code(), Some(2), "{told}");
    assert!(joined.contains(beside.to_str().unwrap()), "{told}");
    let own = [&given[..], &["mine.json"]].concat();
    let told = rehearse(elsewhere.path(), &own, &[]).stderr;
    assert!(String::from_utf8_lossy(&told).contains("mine.json"));
    assert_eq!(elsewhere.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_proof_tells_where_a_feature_is_wrong_before_anything_is_built() {
    let elsewhere = TempDir::new().unwrap();
    let feature = "Feature: f\n  Scenario: s\n    When the moon rises\n";
    std::fs::write(elsewhere.path().join("moon.feature"), feature).unwrap();
    let manifest = repository().join("rehearsal.yaml");
    let manifest = manifest.to_str().unwrap();
    let given = ["mutate", "moon.feature", "--manifest", manifest];
    let done = rehearse(elsewhere.path(), &given, &[]);
    let told = String::from_utf8_lossy(&done.stderr);
    assert_eq!(done.status.code(), Some(2), "{told}");
    assert!(told.contains("moon.feature:3"), "{told}");
    assert!(done.stdout.is_empty());
}
