//! Decides whether a release can be deployed while jobs are in flight, from a [`Journal`] alone.
//!
//! In a *reference*, one version does all the work. In a *mixed run*, the versions meet as they do in a deploy.
//! A mixed run fails if its work does not finish, or if its state contradicts what both references have.
//!
//! | Module | Result |
//! |---|---|
//! | `run` | The steps of each run |
//! | `recording` | What the runs have shown |
//! | `journal` | The recordings of one rollout, as they are stored |
//! | `judge` | An [`Outcome`] for each mixed run, and the runs that are still missing |
//! | `work` | What the message of one run has changed |
//! | `problem` | What has gone wrong in one run |
//! | `report` | The deploy plan, and one finding for each cause |

mod journal;
mod judge;
mod problem;
mod recording;
mod report;
mod run;
#[cfg(test)]
mod tests;
mod work;

pub use self::journal::{FILE, Journal, Writer};
pub use self::judge::{Judged, Outcome, RolloutError, judge};
pub use self::recording::{Failure, Form, Observation, Recording, Request, Subject};
pub use self::report::{Coverage, Gate, Mark, Report, TestedRun};
pub use self::run::{Call, Cut, Direction, Order, Prologue, Run, Script, Step, WARM_UPS, Wait};
