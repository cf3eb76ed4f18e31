//! The kinds of bug that a finding or a library's known window can have.

use serde::{Deserialize, Serialize};

macro_rules! shapes {
    ($($(#[$doc:meta])* $name:ident $id:literal;)*) => {
        /// A common kind of bug. `rehearse explain` has a page for each.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Shape {
            $($(#[$doc])* #[serde(rename = $id)] $name,)*
        }

        impl Shape {
            /// All shapes, in the order in which `rehearse explain` lists them.
            pub const ALL: [Self; [$($id),*].len()] = [$(Self::$name),*];

            /// Returns the stable ID, such as `not-idempotent`.
            pub fn id(self) -> &'static str {
                match self {
                    $(Self::$name => $id,)*
                }
            }
        }
    };
}

shapes! {
    /// The message leaves its queue before the work is done.
    AcknowledgedTooEarly "acknowledged-too-early";
    /// A write marks the work as done before it is.
    MarkedTooEarly "marked-too-early";
    /// Two writes to one store are not in one transaction.
    TwoWrites "two-writes";
    /// A write is committed, but the job that belongs to it is never enqueued.
    CommitWithoutEnqueue "commit-without-enqueue";
    /// A write takes effect again if it is repeated.
    NotIdempotent "not-idempotent";
    /// A claim or lock outlives the process that took it.
    ClaimNotReleased "claim-not-released";
    /// A call fails, and neither it nor its job is tried again.
    ErrorNotRetried "error-not-retried";
    /// A call waits for its reply without a time limit.
    NoTimeout "no-timeout";
    /// A job that cannot succeed keeps later jobs from running.
    BlockedQueue "blocked-queue";
    /// A worker stays alive after an outage, but does no more work.
    NotResumed "not-resumed";
    /// A message kills its worker at every attempt, and nothing limits the attempts.
    CrashLoop "crash-loop";
    /// Only an attempt that ends in an error is counted, so a crash never is.
    CountedTooLate "counted-too-late";
    /// Good messages fail because a bad one is beside them.
    SharedFate "shared-fate";
    /// A job that cannot succeed is dropped without a record.
    FailureDropped "failure-dropped";
    /// A message is a dead letter, but its status still says that it waits.
    StaysPending "stays-pending";
    /// A request is repeated with another idempotency key.
    KeyChanges "key-changes";
    /// A graceful shutdown loses work that a crash would not.
    LostAtShutdown "lost-at-shutdown";
    /// Two actors read a value, and each writes back its own change.
    LostUpdate "lost-update";
    /// An actor acts on a condition that another one has changed.
    CheckThenAct "check-then-act";
    /// Two actors each miss the other's uncommitted write.
    WriteSkew "write-skew";
    /// A job can run before the data that it needs is committed.
    EnqueueBeforeCommit "enqueue-before-commit";
    /// A slow actor replaces a newer value with an older one.
    StaleOverwrite "stale-overwrite";
    /// A job writes back a copy that it got in its arguments.
    StaleArgument "stale-argument";
    /// Two actors wait for each other, and the one that is aborted does not recover.
    Deadlock "deadlock";
    /// A reader remembers its position, and passes a row that is committed late.
    SkippedCommit "skipped-commit";
}
