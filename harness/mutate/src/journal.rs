//! Saves the progress of a run, so that it can be resumed or merged if it is killed.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rehearsal_gherkin::{RunInfo, Scenario};
use rehearsal_run::accepted::FileError;
use rehearsal_run::shards::ShardFile;

use crate::progress::Progress;
use crate::results::{MutantResult, Results};

/// The results so far, and the description of the shard, in a run's directory.
pub struct Journal {
    directory: PathBuf,
    shard: ShardFile,
    /// The scenarios and name filters, on which all shards must agree.
    selection: Vec<String>,
    results: Results,
}

impl Journal {
    /// Creates an empty journal without writing anything. `names` are the filters of `--mutant`.
    pub fn new(
        info: &RunInfo,
        shard: ShardFile,
        scenarios: &[Arc<Scenario>],
        names: &[String],
    ) -> Self {
        let fingerprints = scenarios.iter().map(|scenario| scenario.fingerprint());
        Self {
            directory: info.directory.clone(),
            shard,
            selection: fingerprints.chain(names.iter().cloned()).collect(),
            results: Results {
                system: info.system.clone(),
                ..Results::default()
            },
        }
    }

    /// Takes over the results that are still valid from the run in the directory `earlier`.
    ///
    /// # Errors
    /// If the results of that run cannot be read.
    pub fn resume(&mut self, earlier: &Path) -> Result<(), FileError> {
        let system = self.results.system.clone();
        self.results = Results {
            system,
            ..Results::read(earlier)?
        };
        self.results.retain_reusable(&self.selection);
        Ok(())
    }

    /// Returns the mutants that need no more runs.
    pub fn done(&self) -> &[MutantResult] {
        &self.results.mutants
    }

    /// Creates the run's directory.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn start(&self) -> Result<(), FileError> {
        self.results.save(&self.directory)?;
        self.shard.write(&self.directory)
    }

    /// Saves what a progress event has added.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn record(&mut self, progress: &Progress<'_>) -> Result<(), FileError> {
        match progress {
            Progress::Planned(keys) => {
                let work = self.selection.iter().chain(*keys).cloned();
                self.shard.clone().with_work(work).write(&self.directory)
            }
            Progress::Settled(result) => {
                let mutants = &mut self.results.mutants;
                mutants.retain(|mutant| mutant.key() != result.key());
                mutants.push((*result).clone());
                self.results.save(&self.directory).map(drop)
            }
            _ => Ok(()),
        }
    }
}
