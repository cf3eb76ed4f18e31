//! Captures panics, and runs futures with a timeout and an interrupt.

use std::any::Any;
use std::cell::RefCell;
use std::panic::AssertUnwindSafe;
use std::sync::Once;
use std::time::Duration;

use futures::FutureExt as _;

use super::interrupt::Interrupt;

thread_local! {
    /// The messages and locations of panics on this thread. `None` while capturing is off.
    static PANICS: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

static HOOK: Once = Once::new();

/// Installs a hook that captures panics on scenario threads for the report.
///
/// Panics on other threads go to the previous hook. Repeated calls have no effect.
pub fn keep_places_of_panics() {
    HOOK.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let text = payload(panic.payload());
            let place = panic
                .location()
                .map_or_else(String::new, |place| format!(" ({place})"));
            let kept = PANICS.try_with(|panics| {
                let Ok(mut panics) = panics.try_borrow_mut() else {
                    return false;
                };
                panics.as_mut().is_some_and(|panics| {
                    panics.push(format!("{text}{place}"));
                    true
                })
            });
            if !kept.unwrap_or(false) {
                before(panic);
            }
        }));
    });
}

/// Calls `run` and also returns the panics that occurred on this thread during the call.
pub(super) fn watching<T>(run: impl FnOnce() -> T) -> (T, Vec<String>) {
    PANICS.set(Some(Vec::new()));
    let result = run();
    (result, PANICS.take().unwrap_or_default())
}

/// Takes the panics captured since the last call.
pub(super) fn panics() -> Vec<String> {
    PANICS.with_borrow_mut(|panics| panics.as_mut().map(std::mem::take).unwrap_or_default())
}

/// Returns the message and location of a panic that a step caught in user code. The runner then no
/// longer reports it as a harness panic.
pub fn claim_panic(panic: &(dyn Any + Send)) -> String {
    let text = payload(panic);
    let kept =
        PANICS.with_borrow_mut(|panics| panics.as_mut()?.pop_if(|last| last.starts_with(&text)));
    kept.unwrap_or(text)
}

fn payload(payload: &(dyn Any + Send)) -> String {
    let text = payload
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned());
    text.or_else(|| payload.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "panic without a message".to_owned())
}

/// Describes a panic, including its location if it was captured.
pub(super) fn describe(panic: &(dyn Any + Send), kept: &[String], what: &str) -> String {
    let text = kept.last().cloned().unwrap_or_else(|| payload(panic));
    format!("the harness panicked in {what}: {text}")
}

/// The result of a guarded future.
pub(super) enum Ended<T> {
    Well(T),
    Panicked(Box<dyn Any + Send>),
    TooLate,
    Interrupted,
}

/// Awaits a future until it completes, panics, times out or is interrupted.
pub(super) async fn guarded<T>(
    future: impl Future<Output = T>,
    limit: Duration,
    interrupted: impl Future<Output = ()>,
) -> Ended<T> {
    let future = AssertUnwindSafe(future).catch_unwind();
    tokio::select! {
        biased;
        result = future => match result {
            Ok(value) => Ended::Well(value),
            Err(panic) => Ended::Panicked(panic),
        },
        () = interrupted => Ended::Interrupted,
        () = tokio::time::sleep(limit) => Ended::TooLate,
    }
}

/// The time that a future gets to shut down on its own after an interrupt.
pub(super) const COURTESY: Duration = Duration::from_secs(2);

/// Waits until the grace period after an interrupt has expired. A second interrupt ends it early.
pub(super) async fn ended(interrupt: &Interrupt) {
    interrupt.raised().await;
    tokio::select! {
        () = interrupt.urgent() => {}
        () = tokio::time::sleep(COURTESY) => {}
    }
}
