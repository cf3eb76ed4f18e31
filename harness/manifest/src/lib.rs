//! Loads and validates `rehearsal.yaml`, which describes the system under test. All errors in a
//! file are reported at once, each with its location.
//!
//! The modules form layers. Each layer imports only from the layers above it in this table.
//!
//! | modules | purpose |
//! |---|---|
//! | `suggestion`, `keys`, `yaml` | spelling suggestions, the `keys!` macro, YAML parsing |
//! | `values` | templates, JSON paths, command lines and other value types |
//! | `protocol`, `lookup` | protocol descriptions; finding IDs in message content |
//! | `error` | every error that a manifest can have |
//! | `presets` | descriptions of worker libraries, and their expansion into a manifest |
//! | `sample` | the files that `rehearse harvest` saves |
//! | `reader` | typed access to YAML values, name lookup and error reporting |
//! | `sections` | the types, keys and parsing code for each section of the manifest |
//! | `manifest` | [`Manifest`], loading, and the checks that involve several sections |
//! | `reference`, `edit` | the JSON Schema and reference page; editing a manifest in place |

mod edit;
mod error;
mod keys;
pub mod lookup;
mod manifest;
pub mod presets;
pub mod protocol;
mod reader;
mod reference;
pub mod sample;
mod sections;
mod suggestion;
mod values;
mod yaml;

pub use edit::{EditError, Editor, Entry, NewValue};
pub use error::problem::{Expected, ManifestErrorKind, ManifestProblem};
pub use error::tls::TlsOptionError;
pub use error::{InvalidManifest, ManifestError};
pub use manifest::Manifest;
pub use manifest::saved::{RestoreError, SavedManifest};
pub use manifest::versions::Version;
pub use reader::query::{Query, QueryError};
pub use reference::{reference_page, schema};
pub use rehearsal_core::endpoint::Endpoint;
pub use sections::attempts::{Attempts, Exhausted};
pub use sections::background::{Background, BackgroundCall, Backlog};
pub use sections::command::{Command, RenderedCommand};
pub use sections::consumption::Consumption;
pub use sections::container::{Address, Container};
pub use sections::dependencies::tls::{TlsOptions, Verification, read_certificates};
pub use sections::dependencies::{Dependency, Provide, UsedPreset};
pub use sections::explore::{Explore, JobList};
pub use sections::files::Files;
pub use sections::findings::{Findings, Level};
pub use sections::limits::Limits;
pub use sections::messages::{
    CorrelationRule, MessageKind, Messages, Submit, SubmitCommand, SubmitRequest, SubmitSample,
    SubmitToQueue,
};
pub use sections::mutants::{CodeMutant, Mutants};
pub use sections::network::Network;
pub use sections::operator::{OPERATOR, Observation, OperatorCommand};
pub use sections::pattern::{Pattern, RowChange};
pub use sections::processes::{MAX_INSTANCES, Process, Ready, Restart};
pub use sections::rollout::Rollout;
pub use sections::selector::{BindSelector, CaptureSource};
pub use sections::settings::Setting;
pub use sections::stages::{Stage, StageTrigger, similar_calls_hint};
pub use sections::subscribers::Subscriber;
pub use sections::totals::{
    Expectation, Order, SqlQuery, StageCount, Terminal, Total, built_in_totals,
};
pub use suggestion::nearest;
pub use values::command_line::{CommandLineError, split_command_line as split_command};
pub use values::json_path::{JsonPathError, PathStep, format_json_path, parse_json_path};
pub use values::noun::Noun;
pub use values::pipeline::{DECODERS, Pipeline, PipelineError, PipelineStep};
pub use values::route::RouteError;
pub use values::selector::{Selector, SelectorTarget};
pub use values::template::{
    BodyError, Lookup, Template, TemplateError, TemplatePart, UnknownPlaceholder, render_json,
    render_table,
};
pub use yaml::node::ValueKind;
pub use yaml::source::{SourceLocation, Span};
