//! Runs each scenario in `features/` as a separate test: `cargo test --test rehearsals`.

use std::path::Path;
use std::process::ExitCode;

use rehearsal::Harness;

fn main() -> ExitCode {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    Harness::new(root.join("rehearsal.yaml"))
        .reports(root.join("reports"))
        .run_features(root.join("features"))
}
