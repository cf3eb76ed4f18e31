//! Test helpers for the rules that check how consumers pause, resume and stop.

use rehearsal_core::ids::{CallId, Incarnation};
use rehearsal_manifest::{Consumption, Manifest, SqlQuery, Template};

use crate::check::story::{HistoryBuilder, MANIFEST};
use crate::history::Event;

/// Returns the test manifest with a `consumption` section. The stage `tried` pauses consumption,
/// `tried-again` resumes it, and `put-aside` stops it.
pub(super) fn consumption_manifest() -> Manifest {
    let mut manifest = MANIFEST.clone();
    manifest.consumption = Some(Consumption {
        role: "packer".into(),
        mode: SqlQuery {
            dependency: "database".into(),
            query: String::new(),
        },
        orphaned_attempts: None,
        in_flight: Template { parts: Vec::new() },
        normal: "open".to_owned(),
        paused_modes: Vec::new(),
        paused: Some("tried".into()),
        resumed: vec!["tried-again".into()],
        stopped: Some("put-aside".into()),
        probes: 0,
    });
    manifest
}

pub(super) fn with_poll(
    history: HistoryBuilder,
    process: &Incarnation,
    max_messages: u32,
) -> HistoryBuilder {
    history.then(Event::Receiving {
        call: CallId(99),
        incarnation: process.clone(),
        max_messages,
        visibility_timeout: None,
    })
}

pub(super) fn ended_in(history: HistoryBuilder, mode: &str, configured: u32) -> HistoryBuilder {
    history
        .then(Event::Consumption {
            mode: mode.to_owned(),
            configured: Some(configured),
            overridden: Vec::new(),
        })
        .idle()
}
