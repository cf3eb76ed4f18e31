//! Parses, selects and runs Gherkin scenarios. `rehearsal-report` turns the events into reports.
//!
//! ```text
//! PATH, tags … ─▶ selection ─▶ plan ─▶ runner ─▶ events ─▶ reports
//!                    ▲           ▲        │
//!                 features  step library  └─ one thread and one world per scenario
//! ```
//!
//! As in Cucumber, a *world* is the state that the steps of one scenario act on.
//!
//! All errors in the selected features are reported before any scenario starts.
//!
//! This crate uses the parser of the `cucumber` crate but not its runner, for two reasons:
//!
//! - The events of `cucumber` contain the world, so they cannot be sent between threads. This crate
//!   runs each scenario on its own thread, so that it can abandon a scenario that hangs.
//! - `cucumber` requires steps to be function pointers. This crate needs steps to be closures that
//!   capture values.

mod error;
mod feature;
mod known_failures;
mod library;
mod runner;
mod scenario;

pub use error::StepError;
pub use error::error_chain;
pub use feature::problem::{Problem, ProblemKind, Problems};
pub use feature::read;
pub use feature::selection::{Order, PathFilter, Selection, SelectionError, TagExpression};
pub use known_failures::KnownFailures;
pub use library::arguments::Arguments;
pub use library::definition::{Attachment, Step, StepCategory, StepDefinition, StepIssue};
pub use library::error::{DefinitionError, DefinitionErrors};
pub use library::parameter::{
    MESSAGES, ParameterType, Parameters, ProcessRef, Value, parse_messages,
};
pub use library::search::Suggestion;
pub use library::signature::{Action, Argument, Inputs, Reader, Signature};
pub use library::words::{Word, words_of_expression};
pub use library::{CompiledLibrary, ScenarioIssue, StepLibrary};
pub use rehearsal_report::{
    Evidence, FinalTotal, Listener, Row, RunEvent, RunInfo, RunResult, ScenarioId, ScenarioInfo,
    ScenarioOutcome, StepRecord, Warning,
};
pub use runner::close::CloseResult;
pub use runner::plan::Plan;
pub use runner::project::{Limits, Project, Shared};
pub use runner::run_id::new_run_id;
pub use runner::world::{Context, Notes, World};
pub use runner::{RunOptions, rehearse};
pub use scenario::{DocString, Feature, FeatureText, Scenario, StepKind, StepText, Table};
