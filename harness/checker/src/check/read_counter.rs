//! Counts the entries that the checker reads, so that tests can assert that checking takes linear
//! time.

#[cfg(test)]
thread_local! {
    static ENTRIES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Counts one entry. Does nothing outside of tests.
#[inline]
pub(super) fn increment() {
    #[cfg(test)]
    ENTRIES.set(ENTRIES.get() + 1);
}

/// Returns the number of entries that this thread reads during `run`.
#[cfg(test)]
pub(super) fn during(run: impl FnOnce()) -> usize {
    let before = ENTRIES.get();
    run();
    ENTRIES.get() - before
}
