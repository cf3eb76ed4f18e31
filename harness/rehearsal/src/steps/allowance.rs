//! Finds what a scenario allows by asserting it.
//!
//! A stop of consumption and a crash normally fail a scenario. They must not do so if a step checks
//! that they happen.

use std::collections::BTreeSet;

use rehearsal_core::ids::RoleName;
use rehearsal_engine::rehearsal::ExpectedExit;
use rehearsal_gherkin::{Arguments, ProcessRef, Value};
use rehearsal_manifest::Manifest;

use super::count::Count;
use super::{consumption, message, process};

/// Returns whether a step needs consumption to stop.
pub(super) fn asserts_stop(manifest: &Manifest, expression: &str, arguments: &Arguments) -> bool {
    let Some(declared) = &manifest.consumption else {
        return false;
    };
    let is_stop_stage = || declared.stopped.as_ref() == Some(&arguments.get(0));
    match expression {
        // The manifest does not say which of these modes follows a stop.
        consumption::MODE_IS | consumption::MODE_BECOMES => {
            declared.paused_modes.contains(&arguments.get(0))
        }
        consumption::STAGE_COUNT => is_stop_stage() && !arguments.get::<Count>(1).is_exactly(0),
        consumption::STAGE_VALUE => is_stop_stage(),
        _ => false,
    }
}

/// Reads the steps of a scenario in order, and finds the exits that they assert.
#[derive(Default)]
pub(super) struct AssertedExits {
    /// The processes that an earlier step makes exit. An assertion about one of them is about that
    /// exit, so any other exit still fails the scenario.
    caused: BTreeSet<RoleName>,
}

impl AssertedExits {
    /// Returns the exit that this step asserts, if the process has to exit by itself.
    pub(super) fn read(
        &mut self,
        manifest: &Manifest,
        expression: &str,
        arguments: &Arguments,
    ) -> Option<ExpectedExit> {
        if expression == message::SET_CONTENT {
            let kind = &manifest.messages.kinds[&arguments.get::<String>(1)];
            self.caused.extend(kind.kills.clone());
        }
        let Some(Value::Process(ProcessRef { role, instance })) = arguments.values().first() else {
            return None;
        };
        let is_asserted = match expression {
            process::EXIT_CODE => true,
            process::CRASH_COUNT => !arguments.get::<Count>(1).is_exactly(0),
            _ => {
                let effects = ["{signal}", "is killed", "is stopped", "is restarted"];
                if effects.iter().any(|effect| expression.contains(effect)) {
                    self.caused.insert(role.clone());
                }
                false
            }
        };
        (is_asserted && !self.caused.contains(role)).then(|| ExpectedExit {
            role: role.clone(),
            instance: *instance,
        })
    }
}
