//! Runs each scenario as a separate test, with the same setup that a user's project would have.

#[path = "it/gherkin_toy/mod.rs"]
mod gherkin_toy;

use std::path::Path;
use std::process::ExitCode;

use rehearsal::test_target::{self, Target};

fn main() -> ExitCode {
    let features = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/gherkin_toy/features");
    let target = Target::new("gherkin_target", features).reports(env!("CARGO_TARGET_TMPDIR"));
    test_target::main(&target, || Ok(gherkin_toy::ToyProject::default()))
}
