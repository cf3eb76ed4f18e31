//! Where the time of an exploration has gone.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rehearsal_core::ids::Incarnation;

use crate::system::clock::now;

/// A part of an exploration. No part contains another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Controls,
    FurtherControls,
    Start,
    Reset,
    Fault,
    Settle,
    Watch,
    Horizon,
    CarefulHorizon,
    Stop,
    SourceLines,
}

impl Part {
    fn label(self) -> &'static str {
        match self {
            Self::Controls => "control runs",
            Self::FurtherControls => "further control runs",
            Self::Start => "start",
            Self::Reset => "reset",
            Self::Fault => "workload and fault",
            Self::Settle => "restart and settle",
            Self::Watch => "watch for late work",
            Self::Horizon => "horizon",
            Self::CarefulHorizon => "horizon, in careful steps",
            Self::Stop => "stop and check",
            Self::SourceLines => "source lines",
        }
    }
}

/// The real time and the CPU time that each phase took, summed over all tests. Its `Display` is the output of
/// `--timings`. Clones share their records.
#[derive(Clone, Debug, Default)]
pub struct Timings(Arc<Mutex<Records>>);

#[derive(Debug, Default)]
struct Records {
    parts: BTreeMap<Part, Vec<Duration>>,
    /// The CPU time of the system's processes, if it is measured.
    cpu: Option<BTreeMap<Part, Duration>>,
    /// The number of times that a process has started.
    starts: usize,
    /// Why each test began to skip to the horizon.
    horizons: BTreeMap<String, String>,
    /// How long each confirmation took, by test.
    confirmations: BTreeMap<String, Duration>,
}

/// Measures one part until it is dropped.
pub(crate) struct Timer<'a> {
    timings: &'a Timings,
    part: Part,
    started: Instant,
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        self.timings.add(self.part, now() - self.started);
    }
}

/// Divides the CPU time of one deployment among the parts.
pub(crate) struct CpuMeter {
    timings: Timings,
    /// The part that gets the time from now on.
    part: Cell<Part>,
    /// The time of each thread that has been counted.
    counted: RefCell<BTreeMap<u32, Duration>>,
    started: RefCell<BTreeSet<Incarnation>>,
}

impl CpuMeter {
    pub(crate) fn new(timings: &Timings, part: Part) -> Self {
        Self {
            timings: timings.clone(),
            part: Cell::new(part),
            counted: RefCell::default(),
            started: RefCell::default(),
        }
    }

    /// Ends the current part, and begins `next`. `read` returns the CPU time of each thread so far.
    pub(crate) fn switch<T>(&self, next: Part, read: impl FnOnce() -> T)
    where
        T: Iterator<Item = (u32, Duration)>,
    {
        let part = self.part.replace(next);
        if self.timings.records().cpu.is_none() {
            return;
        }
        let mut counted = self.counted.borrow_mut();
        let used = read()
            .map(|(id, time)| time.saturating_sub(counted.insert(id, time).unwrap_or_default()));
        let used: Duration = used.sum();
        if let Some(cpu) = &mut self.timings.records().cpu {
            *cpu.entry(part).or_default() += used;
        }
    }

    /// Counts the processes that have not been counted before.
    pub(crate) fn add_starts(&self, processes: impl Iterator<Item = Incarnation>) {
        let mut started = self.started.borrow_mut();
        let new = processes.filter(|process| started.insert(process.clone()));
        let count = new.count();
        self.timings.records().starts += count;
    }
}

impl Timings {
    pub(crate) fn new(measures_cpu: bool) -> Self {
        let timings = Self::default();
        timings.records().cpu = measures_cpu.then(BTreeMap::new);
        timings
    }

    pub(crate) fn begin(&self, part: Part) -> Timer<'_> {
        Timer {
            timings: self,
            part,
            started: now(),
        }
    }

    fn add(&self, part: Part, duration: Duration) {
        self.records().parts.entry(part).or_default().push(duration);
    }

    pub(crate) fn explain_horizon(&self, test: String, reason: String) {
        self.records().horizons.entry(test).or_insert(reason);
    }

    pub(crate) fn add_confirmation(&self, test: String, duration: Duration) {
        self.records().confirmations.insert(test, duration);
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Display for Timings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let records = self.records();
        let total: Duration = records.parts.values().flatten().sum();
        writeln!(f, "timings (tests that run in parallel add up):")?;
        for (part, durations) in &records.parts {
            let sum: Duration = durations.iter().sum();
            let percent = 100.0 * sum.div_duration_f64(total);
            let seconds = sum.as_secs_f64();
            let cpu = records.cpu.as_ref().and_then(|cpu| cpu.get(part));
            writeln!(
                f,
                "  {:26}{seconds:7.1} s{percent:4.0} %{:5}x{:7.1} s CPU",
                part.label(),
                durations.len(),
                cpu.map_or(0.0, Duration::as_secs_f64),
            )?;
        }
        writeln!(f, "process starts: {}", records.starts)?;
        for (test, reason) in &records.horizons {
            writeln!(f, "to the horizon: {test}, because {reason}")?;
        }
        for (test, duration) in &records.confirmations {
            let seconds = duration.as_secs_f64();
            writeln!(f, "run again to confirm: {test} ({seconds:.1} s)")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_each_part_and_names_each_test_once() {
        let timings = Timings::new(true);
        let meter = CpuMeter::new(&timings, Part::Start);
        let threads = |times: &'static [(u32, u64)]| {
            move || {
                times
                    .iter()
                    .map(|(id, time)| (*id, Duration::from_secs(*time)))
            }
        };
        meter.switch(Part::Horizon, threads(&[(1, 1)]));
        meter.switch(Part::Stop, threads(&[(1, 3), (2, 1)]));
        let start = |start| Incarnation {
            role: "worker".into(),
            instance: 1,
            start,
        };
        // The second test on a deployment has the same process.
        meter.add_starts([1, 2, 2].map(start).into_iter());
        for part in [Part::Horizon, Part::Start, Part::Horizon, Part::Horizon] {
            timings.clone().add(part, Duration::from_secs(2));
            timings.explain_horizon("kill".to_owned(), "orders differs".to_owned());
        }
        timings.add_confirmation("kill".to_owned(), Duration::from_secs(3));
        insta::assert_snapshot!(timings, @r"
        timings (tests that run in parallel add up):
          start                         2.0 s  25 %    1x    1.0 s CPU
          horizon                       6.0 s  75 %    3x    3.0 s CPU
        process starts: 2
        to the horizon: kill, because orders differs
        run again to confirm: kill (3.0 s)
        ");
    }
}
