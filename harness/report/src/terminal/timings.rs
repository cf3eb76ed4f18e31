//! Scenario durations from earlier runs, used to estimate the remaining time.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;

use crate::ScenarioInfo;

/// The number of recent runs to read.
const RECENT_RUNS: usize = 3;

/// The most recent duration of each scenario, by feature and name.
#[derive(Clone, Debug, Default)]
pub(super) struct Timings {
    durations: BTreeMap<(String, String), Duration>,
}

#[derive(Deserialize)]
struct PastRun {
    scenarios: Vec<PastScenario>,
}

#[derive(Deserialize)]
struct PastScenario {
    feature: String,
    name: String,
    #[serde(default)]
    ran: bool,
    #[serde(default)]
    duration: f64,
}

impl Timings {
    /// Loads durations from the latest runs in `reports`. Unreadable summaries are skipped.
    pub(super) fn load(reports: &Path) -> Self {
        let entries = fs::read_dir(reports).into_iter().flatten().flatten();
        let mut summaries: Vec<PathBuf> = entries
            .map(|entry| entry.path())
            .filter(|path| !path.is_symlink())
            .map(|path| path.join("summary.json"))
            .filter(|path| path.is_file())
            .collect();
        // Run IDs start with a timestamp, so this sorts by time.
        summaries.sort();
        let mut timings = Self::default();
        for summary in summaries.iter().rev().take(RECENT_RUNS) {
            let text = fs::read_to_string(summary).unwrap_or_default();
            let Ok(summary) = serde_json::from_str::<PastRun>(&text) else {
                continue;
            };
            for scenario in summary.scenarios.into_iter().filter(|past| past.ran) {
                let duration = Duration::try_from_secs_f64(scenario.duration).unwrap_or_default();
                let key = (scenario.feature, scenario.name);
                timings.durations.entry(key).or_insert(duration);
            }
        }
        timings
    }

    pub(super) fn get(&self, scenario: &ScenarioInfo) -> Option<Duration> {
        self.durations.get(&key(scenario)).copied()
    }

    pub(super) fn add(&mut self, scenario: &ScenarioInfo, duration: Duration) {
        self.durations.insert(key(scenario), duration);
    }

    /// Returns the mean duration, which is the estimate for scenarios that have not run before.
    pub(super) fn mean(&self) -> Option<Duration> {
        let count = u32::try_from(self.durations.len())
            .ok()
            .filter(|count| *count > 0)?;
        Some(self.durations.values().sum::<Duration>() / count)
    }
}

fn key(scenario: &ScenarioInfo) -> (String, String) {
    (scenario.feature.clone(), scenario.name.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_latest_duration() {
        let reports = tempfile::tempdir().unwrap();
        let write = |run: &str, text: &str| {
            fs::create_dir(reports.path().join(run)).unwrap();
            fs::write(reports.path().join(run).join("summary.json"), text).unwrap();
        };
        let scenario = |name: &str, duration: u32| {
            format!(r#"{{"feature":"F","name":"{name}","ran":true,"duration":{duration}.0}}"#)
        };
        let summary =
            |scenarios: &[String]| format!(r#"{{"scenarios":[{}]}}"#, scenarios.join(","));
        write(
            "20260101-000000-a",
            &summary(&[scenario("a", 9), scenario("b", 3)]),
        );
        write("20260102-000000-a", &summary(&[scenario("a", 5)]));
        write("20260103-000000-a", "truncated");
        let timings = Timings::load(reports.path());
        let duration = |name: &str| timings.durations[&("F".to_owned(), name.to_owned())];
        assert_eq!((duration("a").as_secs(), duration("b").as_secs()), (5, 3));
        assert_eq!(timings.mean(), Some(Duration::from_secs(4)));
        assert_eq!(Timings::load(Path::new("none")).mean(), None);
    }
}
