//! Compares user-facing text with snapshots. Only these snapshots should depend on exact wording.
//! Other assertions should check IDs, error variants or values.

/// Compares `text` with `tests/it/snapshots/wording/NAME.snap` in the package under test. Details
/// that vary between runs are masked.
pub fn assert_wording(name: &str, text: &str) {
    // Cargo and nextest run each test in the root of its package.
    let package = std::env::current_dir().unwrap();
    let mut settings = insta::Settings::clone_current();
    settings.set_snapshot_path(package.join("tests/it/snapshots/wording"));
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.add_filter(r"(/[\w.-]+)*/\.tmp[A-Za-z0-9]{6}", "DIR");
    settings.add_filter(r"127\.0\.0\.1:\d+", "127.0.0.1:PORT");
    settings.add_filter(r"\d{8}-\d{6}-[0-9a-f]{6}", "RUN");
    settings.add_filter(r"\d+\.\d+ s\b", "TIME");
    settings.add_filter(r"os error \d+", "os error N");
    settings.bind(|| insta::assert_snapshot!(name, text));
}
