//! Tests options that are set by environment variables, and default paths that are relative to the
//! manifest's directory.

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
fn reads_options_from_environment() {
    let json = rehearse(repository(), &["steps"], &[("REHEARSE_JSON", "true")]);
    let with_flag = rehearse(repository(), &["steps", "--json"], &[]);
    assert_eq!(json.status.code(), Some(0));
    assert!(json.stdout == with_flag.stdout && json.stdout.starts_with(b"["));
    for (command, variable, value) in [
        ("explore", "REHEARSE_JOBS", "none"),
        ("explore", "REHEARSE_SEED", "none"),
        ("mutate", "REHEARSE_IDLE_TIMEOUT", "none"),
        ("mutate", "REHEARSE_ONLY", "none"),
        ("mutate", "REHEARSE_SHARD", "3/2"),
        ("check", "REHEARSE_STATIC", "none"),
        ("run", "REHEARSE_JOBS", "none"),
    ] {
        let output = rehearse(repository(), &[command], &[(variable, value)]);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(
            output.status.code(),
            Some(2),
            "{command} {variable}: {stderr}"
        );
        assert!(stderr.contains(value), "{command} {variable}: {stderr}");
    }
    // A flag overrides its environment variable.
    let output = rehearse(
        repository(),
        &["explore", "--seed", "many"],
        &[("REHEARSE_SEED", "few")],
    );
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        stderr.contains("many") && !stderr.contains("few"),
        "{stderr}"
    );
}

#[test]
fn mutation_baseline_path_is_relative_to_manifest() {
    let directory = TempDir::new().unwrap();
    let manifest = repository().join("harness/fixtures/judge/rehearsal.yaml");
    let default_path = manifest.with_file_name("features/rehearsal-mutants.json");
    let arguments = [
        "mutate",
        "--manifest",
        manifest.to_str().unwrap(),
        "--check",
    ];
    let output = rehearse(directory.path(), &arguments, &[]);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    let joined: String = stderr
        .split_whitespace()
        .filter(|word| *word != "│")
        .collect();
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(joined.contains(default_path.to_str().unwrap()), "{stderr}");
    let with_path = [&arguments[..], &["mine.json"]].concat();
    let stderr = rehearse(directory.path(), &with_path, &[]).stderr;
    assert!(String::from_utf8_lossy(&stderr).contains("mine.json"));
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
}

#[test]
fn mutate_reports_invalid_feature_before_building() {
    let directory = TempDir::new().unwrap();
    let feature = "Feature: f\n  Scenario: s\n    When the moon rises\n";
    std::fs::write(directory.path().join("moon.feature"), feature).unwrap();
    let manifest = repository().join("rehearsal.yaml");
    let manifest = manifest.to_str().unwrap();
    let arguments = ["mutate", "moon.feature", "--manifest", manifest];
    let output = rehearse(directory.path(), &arguments, &[]);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(stderr.contains("moon.feature:3"), "{stderr}");
    assert!(output.stdout.is_empty());
}
