//! Captures panics, and runs futures so that a timeout or an interrupt can cancel them.

use std::any::Any;
use std::cell::RefCell;
use std::panic::AssertUnwindSafe;
use std::sync::Once;
use std::time::Duration;

use futures::FutureExt as _;

use crate::interrupt::Interrupt;

thread_local! {
    /// The messages and locations of the panics on this thread. It is `None` outside of
    /// `capture_panics`.
    static PANICS: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

static HOOK: Once = Once::new();

/// Installs a hook that captures panics on scenario threads, so that reports can include them.
///
/// Panics on other threads go to the hook that was installed before. Calling this function again
/// has no effect.
pub fn install_panic_hook() {
    HOOK.call_once(|| {
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let text = payload(panic.payload());
            let location = panic
                .location()
                .map_or_else(String::new, |location| format!(" ({location})"));
            let captured = PANICS.try_with(|panics| {
                let Ok(mut panics) = panics.try_borrow_mut() else {
                    return false;
                };
                panics.as_mut().is_some_and(|panics| {
                    panics.push(format!("{text}{location}"));
                    true
                })
            });
            if !captured.unwrap_or(false) {
                previous_hook(panic);
            }
        }));
    });
}

/// Calls `run` and also returns the panics that occurred on this thread during the call.
pub fn capture_panics<T>(run: impl FnOnce() -> T) -> (T, Vec<String>) {
    PANICS.set(Some(Vec::new()));
    let result = run();
    (result, PANICS.take().unwrap_or_default())
}

/// Removes and returns the panics that have been captured on this thread so far.
pub fn panics() -> Vec<String> {
    PANICS.with_borrow_mut(|panics| panics.as_mut().map_or_default(std::mem::take))
}

/// Returns the message and location of a panic in the user's own code. Call this from a step that
/// has caught such a panic.
///
/// The panic is removed from the captured list, so that it is not also reported as a bug in the
/// harness.
pub fn claim_panic(panic: &(dyn Any + Send)) -> String {
    let text = payload(panic);
    let captured =
        PANICS.with_borrow_mut(|panics| panics.as_mut()?.pop_if(|last| last.starts_with(&text)));
    captured.unwrap_or(text)
}

fn payload(payload: &(dyn Any + Send)) -> String {
    let text = payload
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned());
    text.or_else(|| payload.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "panic without a message".to_owned())
}

/// Returns the error message for a panic. The message includes the source location if the panic
/// hook recorded it in `captured`.
pub fn describe_panic(panic: &(dyn Any + Send), captured: &[String], phase: &str) -> String {
    let text = captured.last().cloned().unwrap_or_else(|| payload(panic));
    format!("the harness panicked in {phase}: {text}")
}

/// The result of [`guarded`].
pub enum Guarded<T> {
    Completed(T),
    Panicked(Box<dyn Any + Send>),
    TimedOut,
    Interrupted,
}

/// Awaits a future until it completes, panics, times out or is interrupted.
pub async fn guarded<T>(
    future: impl Future<Output = T>,
    limit: Duration,
    interrupted: impl Future<Output = ()>,
) -> Guarded<T> {
    let future = AssertUnwindSafe(future).catch_unwind();
    tokio::select! {
        biased;
        result = future => match result {
            Ok(value) => Guarded::Completed(value),
            Err(panic) => Guarded::Panicked(panic),
        },
        () = interrupted => Guarded::Interrupted,
        () = tokio::time::sleep(limit) => Guarded::TimedOut,
    }
}

/// How long a future may keep running after an interrupt, so that it can shut down cleanly.
pub const INTERRUPT_GRACE: Duration = Duration::from_secs(2);

/// Waits until the run is interrupted and [`INTERRUPT_GRACE`] has then passed. A second interrupt
/// ends the wait early.
pub async fn interrupt_grace_expired(interrupt: &Interrupt) {
    interrupt.raised().await;
    tokio::select! {
        () = interrupt.urgent() => {}
        () = tokio::time::sleep(INTERRUPT_GRACE) => {}
    }
}
