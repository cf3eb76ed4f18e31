//! Waits for the start of workers that have no readiness check yet.

use std::collections::BTreeSet;
use std::time::Duration;

use rehearsal_core::ids::RoleName;
use rehearsal_engine::rehearsal::Rehearsal;
use rehearsal_process::readiness::max_timeout;

/// A worker that only repeats earlier calls for this many seconds in a row is polling. One that is
/// still starting makes new calls, or none.
const POLLING_SECONDS: u32 = 5;

/// Waits until the processes stop using the CPU, or all workers poll. A worker that polls several
/// times a second never looks quiet.
pub(super) async fn wait_for_workers(rehearsal: &Rehearsal) {
    let processes = &rehearsal.manifest().processes;
    // A worker gets as long as it will with a readiness check. A JVM on a busy machine needs minutes.
    let timeouts = processes.values().map(|process| process.ready_within);
    let limit = max_timeout(timeouts.max().unwrap_or_default());
    let all_poll = async {
        for (role, process) in processes {
            if !process.listens && process.instances > 0 {
                wait_until_polling(rehearsal, role).await;
            }
        }
    };
    tokio::select! {
        () = rehearsal.wait_until_quiet(limit) => {}
        () = all_poll => {}
        // A client that keeps trying to connect never looks quiet either.
        () = rehearsal.wait_for_unknown_server() => {}
    }
}

async fn wait_until_polling(rehearsal: &Rehearsal, role: &RoleName) {
    let mut repetition = Repetition::new();
    let mut seen = 0;
    while !repetition.is_polling() {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let answered = rehearsal.answered_calls(seen);
        seen += answered.len();
        let calls = answered.into_iter().map(|answered| answered.call);
        let own = calls.filter(|call| call.incarnation.role == *role);
        repetition.add_second(own.map(|call| call.normalized).collect());
    }
}

/// Counts the seconds in a row in which a worker has made calls, but no new ones.
struct Repetition<Call> {
    known: BTreeSet<Call>,
    seconds: u32,
}

impl<Call: Ord> Repetition<Call> {
    fn new() -> Self {
        Self {
            known: BTreeSet::new(),
            seconds: 0,
        }
    }

    fn add_second(&mut self, calls: BTreeSet<Call>) {
        let is_repeat = !calls.is_empty() && calls.is_subset(&self.known);
        self.seconds = if is_repeat { self.seconds + 1 } else { 0 };
        self.known.extend(calls);
    }

    fn is_polling(&self) -> bool {
        self.seconds >= POLLING_SECONDS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a call, and a comma ends a second.
    fn is_polling(seconds: &str) -> bool {
        let mut repetition = Repetition::new();
        for calls in seconds.split(',') {
            repetition.add_second(calls.chars().collect());
        }
        repetition.is_polling()
    }

    #[test]
    fn a_new_call_or_a_silence_means_that_a_worker_is_still_starting() {
        assert!(is_polling("ab,a,b,ab,a,a"));
        assert!(!is_polling("ab,a,b,ac,a,a,a"));
        assert!(!is_polling("ab,a,b,,a,a,a"));
    }
}
