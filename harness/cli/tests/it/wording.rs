//! Compares user-facing text with snapshots. Only these snapshots should depend on exact wording.
//! Other assertions should check IDs, error variants or values.

/// Compares `text` with `snapshots/wording/NAME.snap`. Details that vary between runs are masked.
pub(crate) fn assert_wording(name: &str, text: &str) {
    let mut settings = insta::Settings::clone_current();
    settings.set_snapshot_path("snapshots/wording");
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.add_filter(r"(/[\w.-]+)*/\.tmp[A-Za-z0-9]{6}", "DIR");
    settings.add_filter(r"127\.0\.0\.1:\d+", "127.0.0.1:PORT");
    settings.add_filter(r"\d{8}-\d{6}-[0-9a-f]{6}", "RUN");
    settings.add_filter(r"\d+\.\d+ s\b", "TIME");
    settings.add_filter(r"os error \d+", "os error N");
    settings.bind(|| insta::assert_snapshot!(name, text));
}
