//! The job types that an application has registered, and their schedules.
//!
//! A worker lists them in a file. Each line is the name of a job, or a [`Schedule`] as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rehearsal_manifest::Manifest;
use serde::Deserialize;

/// The job types of an application, as far as they are known.
#[derive(Debug, Default)]
pub struct JobRegistry {
    pub names: BTreeSet<String>,
    schedules: Vec<Schedule>,
}

/// A job that the library's scheduler enqueues again and again.
#[derive(Debug, Deserialize)]
struct Schedule {
    job: String,
    /// The longest time between two runs.
    seconds: f64,
    /// Its arguments, in each form in which the library writes them into a message.
    arguments: Vec<String>,
}

impl JobRegistry {
    pub(super) fn parse(text: &str) -> Self {
        let mut registry = Self::default();
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
            match serde_json::from_str(line) {
                Ok(schedule) => registry.schedules.push(schedule),
                Err(_) => _ = registry.names.insert(line.to_owned()),
            }
        }
        registry
    }

    /// Returns the period of each sample that a schedule repeats.
    pub fn periods(&self, manifest: &Manifest) -> BTreeMap<String, Duration> {
        let periods = manifest.messages.kinds.keys().filter_map(|kind| {
            let sample = &manifest.messages.submit_of(Some(kind)).sample()?.head;
            let period = self.period(sample.job.as_ref()?, &sample.message.as_ref()?.body)?;
            Some((kind.clone(), period))
        });
        periods.collect()
    }

    /// Returns the period of a message. No schedule repeats one that has other arguments than its own.
    pub fn period(&self, job: &str, body: &str) -> Option<Duration> {
        let own = self.schedules.iter().filter(|schedule| {
            schedule.job == job && schedule.arguments.iter().any(|form| contains(body, form))
        });
        own.filter_map(|schedule| Duration::try_from_secs_f64(schedule.seconds).ok())
            .min()
    }
}

/// Returns whether `needle` is in `text`, or in a part of it that is encoded as Base64.
fn contains(text: &str, needle: &str) -> bool {
    let words = text.split('"').filter(|word| !word.is_empty());
    let mut decoded =
        words.filter_map(|word| String::from_utf8(BASE64_STANDARD.decode(word).ok()?).ok());
    text.contains(needle) || decoded.any(|inner| contains(&inner, needle))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_applies_only_to_messages_with_its_arguments() {
        let registry = JobRegistry::parse(
            "purge\n{\"job\": \"purge\", \"seconds\": 60.0, \"arguments\": [\"[[90], {}\"]}\n",
        );
        assert_eq!(Vec::from_iter(&registry.names), ["purge"]);
        let message =
            |arguments: &str| format!(r#"{{"body": "{}"}}"#, BASE64_STANDARD.encode(arguments));
        let scheduled = message("[[90], {}, {}]");
        let minute = Some(Duration::from_mins(1));
        assert_eq!(registry.period("purge", &scheduled), minute);
        assert_eq!(
            registry.period("purge", &BASE64_STANDARD.encode(&scheduled)),
            minute
        );
        assert_eq!(registry.period("purge", &message("[[7], {}, {}]")), None);
        assert_eq!(registry.period("ship", &scheduled), None);
    }
}
