//! Follows `docs/guides/rust.md` in a new workspace. That workspace has no lock file of ours, so it
//! gets the newest version of every crate, as a user would.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use crate::docs::{Shell, repository};
use crate::python::output_text;

/// The worker's package before it uses the harness. `textwrap` and `url` are also dependencies of
/// the harness, and this repository locks old versions for both.
const PACKAGE: &str = r#"[package]
name = "packer"
edition = "2024"

[workspace]

[profile.dev]
debug = false

[dependencies]
aws-credential-types = { version = "1", features = ["hardcoded-credentials"] }
aws-sdk-sqs = { version = "1", default-features = false, features = ["behavior-version-latest", "rt-tokio"] }
aws-smithy-http-client = { version = "1", features = ["default-client"] }
reqwest = { version = "0.13", default-features = false, features = ["json"] }
rustls = { version = "0.23", default-features = false, features = ["ring"] }
serde_json = "1"
sqlx = { version = "0.9", default-features = false, features = ["postgres", "runtime-tokio"] }
textwrap = "0.16.4"
tokio = { version = "1", features = ["macros", "rt", "time"] }
url = "2"

"#;

/// The worker has no custom steps at first, so its first scenario uses only built-in ones.
const FIRST_FEATURE: &str = "Feature: Packing parcels

  Scenario: an order is packed
    Given the message M1
    When M1 is submitted
    Then M1 finished as completed
";

/// Creates the worker's package beside a view of this repository. The directory is always the same,
/// so that a later run can reuse the build.
fn create_package() -> PathBuf {
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join("rust-guide");
    let clone = root.join("rehearsal");
    let package = root.join("packer");
    for directory in [&clone, &package] {
        if directory.exists() {
            fs::remove_dir_all(directory).unwrap();
        }
        fs::create_dir_all(directory).unwrap();
    }
    // A link to the whole repository would form a cycle, because the repository contains `root`.
    for name in ["Cargo.toml", "harness"] {
        symlink(repository().join(name), clone.join(name)).unwrap();
    }
    for directory in ["src", "features"] {
        fs::create_dir(package.join(directory)).unwrap();
    }
    let example = repository().join("examples/rust-steps");
    for file in [
        "src/main.rs",
        "rehearsal.yaml",
        "courier.yaml",
        "early-delete.yaml",
    ] {
        fs::copy(example.join(file), package.join(file)).unwrap();
    }
    fs::write(package.join("Cargo.toml"), PACKAGE).unwrap();
    fs::write(package.join("features/parcels.feature"), FIRST_FEATURE).unwrap();
    package
}

#[test]
fn samples_run_and_change_nothing_that_ships() {
    let package = create_package();
    // One sample does not call `Harness::program`, so it finds the worker on the `PATH`.
    let shell = Shell::new("export CARGO_TARGET_DIR=../target PATH=$PWD/../target/debug:$PATH");
    let shipped_crates = || {
        let tree = "cargo tree --quiet --edges no-dev --format '{p} {f}'";
        let output = shell.run(tree, &package);
        assert!(output.status.success(), "{}", output_text(&output));
        output_text(&output)
    };
    let before = shipped_crates();
    shell.follow("docs/guides/rust.md", &package);
    assert_eq!(shipped_crates(), before);
}
