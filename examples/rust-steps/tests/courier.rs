//! Runs the five acceptance tests, as `rehearse scenario --acceptance` wrote them.

fn main() -> std::process::ExitCode {
    rehearsal::Harness::new("courier.yaml")
        .program(env!("CARGO_BIN_EXE_packer"))
        .reports(env!("CARGO_TARGET_TMPDIR"))
        .run_features("acceptance")
}
