//! Builds the command that runs one test of an exploration again.

use std::collections::BTreeSet;

use rehearsal_run::command_line;
use rehearsal_verdict::{FaultKind, TestCase};

/// The way to run one test again.
#[derive(Clone)]
pub enum TestCommand {
    /// With `rehearse explore`. The arguments select the system and the options of this run, except
    /// for the faults.
    Command(Vec<String>),
    /// With the `command` that runs a Rust test, and an environment `variable` for the test's ID.
    Test {
        variable: &'static str,
        command: String,
    },
}

impl TestCommand {
    /// Returns the command that runs one test again.
    pub fn command(&self, test: &TestCase) -> String {
        let options = match self {
            Self::Command(options) => options,
            Self::Test { variable, command } => {
                return format!("{variable}={} {command}", test.id());
            }
        };
        let faults: BTreeSet<FaultKind> = test.parts().map(|part| part.fault).collect();
        let mut arguments = vec!["--point".to_owned(), test.id()];
        // These faults have more tests if they are asked for than they have by default.
        let narrowed = [FaultKind::Race, FaultKind::Hang, FaultKind::PermanentError];
        if !faults
            .iter()
            .all(|fault| FaultKind::DEFAULT.contains(fault) && !narrowed.contains(fault))
        {
            let faults: Vec<&str> = faults.into_iter().map(FaultKind::name).collect();
            arguments.extend(["--fault".to_owned(), faults.join(",")]);
        }
        // This spares the control runs of all other samples.
        let kinds = test.kind.iter().chain(&test.against);
        for sample in kinds.filter(|kind| rehearsal_manifest::sample::is_sample(kind)) {
            arguments.extend(["--job".to_owned(), sample.clone()]);
        }
        arguments.extend(options.iter().cloned());
        command_line("explore", &arguments)
    }
}
