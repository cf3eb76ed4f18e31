//! Replaces `exploration.rs` in a build without the feature `explore`. Its steps say that they need
//! that feature.

use std::sync::Arc;

use regex::Regex;
use rehearsal_engine::rehearsal::Environment;
use rehearsal_gherkin::{Context, Parameters, StepError, StepKind, StepText};
use rehearsal_manifest::Manifest;

use super::{ScenarioWorld, Step};

const PATTERNS: [(StepKind, &str); 2] = [
    (StepKind::When, r"^the fault \S+ is injected at each call"),
    (
        StepKind::Then,
        r#"^(?:every test survives|["'].+["'] is never \w+)$"#,
    ),
];

pub(super) fn with_names(names: Parameters) -> Parameters {
    names
}

pub(super) fn definitions(_: &Arc<Manifest>) -> Vec<Step> {
    let refuse = async |_: &mut ScenarioWorld, _: &StepText| {
        let error = StepError::invalid("this build cannot run an exploration");
        Err(error.with_help("add \"explore\" to the `features` of `rehearsal` in Cargo.toml"))
    };
    let step = |(kind, pattern)| {
        let regex = Regex::new(pattern).expect("the pattern is valid");
        Step::custom(kind, &regex, "Needs the Cargo feature `explore`.", refuse)
    };
    PATTERNS.map(step).into()
}

pub(super) struct Explorer;

#[expect(
    clippy::unused_self,
    clippy::unused_async,
    reason = "the methods have the signatures of the real ones"
)]
impl Explorer {
    pub(super) fn new(_: &Context<Arc<Environment>>) -> Self {
        Self
    }

    pub(super) fn has_run(&self) -> bool {
        false
    }

    pub(super) async fn finish(&mut self) {}
}
