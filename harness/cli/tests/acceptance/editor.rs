//! Tests `rehearse lsp` with a real Neovim, on the reference system's manifest.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::needs;
use crate::python::output_text;

const FEATURE: &str = "\
Feature: Crashes
  Scenario: a crash
    Given the message M1
    And the worker is killed at procesing of M1
    When M1 is submitted
";

#[test]
fn neovim_shows_and_fixes_a_misspelled_stage() {
    if !needs::neovim() {
        return;
    }
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let directory = TempDir::new().unwrap();
    let feature = directory.path().join("crash.feature");
    fs::write(&feature, FEATURE).unwrap();
    let output = Command::new("nvim")
        .args(["--headless", "--clean", "-n", "-S"])
        .args([&package.join("tests/acceptance/editor.lua"), &feature])
        .env("HOME", directory.path())
        .env("REHEARSE", env!("CARGO_BIN_EXE_rehearse"))
        .env("REHEARSE_MANIFEST", package.join("../../rehearsal.yaml"))
        .stdin(Stdio::null())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", output_text(&output));
    let fixed = FEATURE.replace("procesing", "processing");
    assert_eq!(fs::read_to_string(&feature).unwrap(), fixed);
}
