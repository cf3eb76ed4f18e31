//! Feature files: read, selected, matched with the vocabulary, run.
//!
//! ```text
//! PATH, tags … ─▶ selection ─▶ plan ─▶ runner ─▶ events ─▶ reports
//!                    ▲           ▲        │
//!                 features   vocabulary   └─ one thread and one world a scenario
//! ```
//!
//! Everything that can be wrong with the selected features is found before anything is
//! started. The files are read by the parser of `cucumber`. Its runner's trait does not
//! fit: its events carry the world in an `Arc` and cannot leave a thread, while here each
//! scenario has a thread of its own that may be abandoned; and its steps are plain
//! function pointers, where ours are values that can capture.

mod error;
mod exit;
mod feature;
pub mod report;
mod runner;
mod scenario;
mod vocabulary;

pub use error::chain;
pub use error::{Row, StepError};
pub use exit::Exit;
pub use feature::problem::{Problem, ProblemKind, Problems};
pub use feature::read;
pub use feature::selection::{Order, Selection, SelectionError, Selector, Shard, TagExpression};
pub use runner::event::{RunEvent, RunResult, ScenarioId};
pub use runner::interrupt::Interrupt;
pub use runner::outcome::{Closing, ClosingFigure, Evidence, ScenarioOutcome, StepRecord, Warning};
pub(crate) use runner::outcome::{from_seconds, seconds};
pub use runner::plan::Plan;
pub use runner::project::{Limits, ProfileOptions, Project, Shared};
pub use runner::run_id::new_run_id;
pub use runner::scheduler::{Scheduler, Slot};
pub use runner::world::{Context, Notes, RunInfo, ScenarioInfo, World};
pub use runner::{Listener, RunOptions, claim_panic, keep_places_of_panics, rehearse, with_shared};
pub use scenario::{DocString, Feature, FeatureText, Scenario, StepKind, StepText, Table};
pub use vocabulary::arguments::Arguments;
pub use vocabulary::error::{VocabularyError, VocabularyErrors};
pub use vocabulary::nearness::stem as word_stem;
pub use vocabulary::parameter::{Form, MESSAGES, Parameters, ProcessRef, Value, read_messages};
pub use vocabulary::phrase::{Below, Deed, Objection, Phrase, Step};
pub use vocabulary::signature::{Action, Argument, Inputs, Reader, Signature};
pub use vocabulary::{Compiled, Complaint, Vocabulary};
