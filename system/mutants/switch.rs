/// The name of the active mutant. Empty if `MUTANT` is not set.
static ACTIVE_MUTANT: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
    let name = std::env::var("MUTANT").unwrap_or_default();
    tracing::warn!("this build contains mutants; active: `{name}`");
    name
});

/// Whether the mutant with this name is active.
macro_rules! mutant {
    ($name:literal) => {
        *crate::ACTIVE_MUTANT == $name
    };
}
