//! Keeps deployments running between tests, and chooses the next test so that it can use one.
//!
//! A deployment serves one [`Subject`]. It has the rows of that sample, and its processes report each
//! function only once for the saved results. A [`Ticket`] is a test's right to take a deployment, and to
//! leave one for the next test.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rehearsal_core::ids::RoleName;
use rehearsal_verdict::model::reuse::Kind;

use crate::system::clock::now;
use crate::system::file_logs::Subject;
use crate::system::standby::{MIN_START_COST, Standby, Warm};

/// A further deployment for a subject starts only if the tests that wait would take this many starts' time.
const STARTS_PER_WAIT: u32 = 8;
/// After this many failures, a kind stops reusing, unless it has had twice as many successes.
const MAX_FAILURES: usize = 3;

/// The role and the number of each process of a deployment.
pub(crate) type Instances = BTreeSet<(RoleName, u32)>;

/// What a test needs from a deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Need {
    pub(crate) subject: Subject,
    pub(crate) instances: Instances,
}

/// How the tests of one kind have fared on warm processes.
#[derive(Default)]
struct Record {
    successes: usize,
    failures: usize,
    is_stopped: bool,
}

/// All that the choice of a test depends on. Only unit tests have another `D`.
struct Ledger<D = Standby> {
    idle: Vec<(Need, D)>,
    /// When each open ticket was issued.
    tickets: Vec<(Subject, Instant)>,
    /// The CPU time of the slowest start.
    start_cost: Duration,
    /// The real time of the latest test of each subject.
    test_times: BTreeMap<Subject, Duration>,
    records: BTreeMap<Kind, Record>,
    /// The kinds that have stopped reusing, with the reason, until that is reported.
    stops: Vec<(Kind, String)>,
}

impl<D> Default for Ledger<D> {
    fn default() -> Self {
        Self {
            idle: Vec::new(),
            tickets: Vec::new(),
            start_cost: Duration::ZERO,
            test_times: BTreeMap::new(),
            records: BTreeMap::new(),
            stops: Vec::new(),
        }
    }
}

impl<D> Ledger<D> {
    fn is_reusing(&self, subject: &Subject) -> bool {
        let record = self.records.get(&subject.kind);
        self.start_cost >= MIN_START_COST && record.is_none_or(|record| !record.is_stopped)
    }

    /// Returns the position of the test to run next, or `None` if it is better to wait for a deployment.
    /// A test without a need cannot reuse one. `is_urgent` means that a core would be idle meanwhile.
    fn choose(&self, needs: &[Option<&Need>], is_urgent: bool, now: Instant) -> Option<usize> {
        let find = |accepts: &dyn Fn(&Need) -> bool| {
            needs.iter().position(|need| need.is_some_and(accepts))
        };
        let idle = || self.idle.iter().map(|(need, _)| need);
        let is_worth_a_start = |need: Option<&Need>| {
            need.is_none_or(|Need { subject, .. }| {
                let waiting = needs
                    .iter()
                    .flatten()
                    .filter(|other| other.subject == *subject);
                !self.is_reusing(subject) || self.is_worth_a_start(subject, waiting.count(), now)
            })
        };
        find(&|need| idle().any(|own| own == need))
            .or_else(|| find(&|need| idle().any(|own| own.subject == need.subject)))
            .or_else(|| needs.iter().copied().position(is_worth_a_start))
            .or((is_urgent && !needs.is_empty()).then_some(0))
    }

    fn is_worth_a_start(&self, subject: &Subject, waiting: usize, now: Instant) -> bool {
        let open = self.tickets.iter().filter(|(own, _)| own == subject);
        let ages: Vec<Duration> = open.map(|(_, issued)| now - *issued).collect();
        let test_time = ages
            .iter()
            .min()
            .into_iter()
            .chain(self.test_times.get(subject))
            .max();
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        ages.is_empty()
            || test_time.is_some_and(|time| {
                time.saturating_mul(count(waiting)) / count(ages.len())
                    > self.start_cost * STARTS_PER_WAIT
            })
    }

    /// Removes the idle deployment that is closest to `need`.
    fn take(&mut self, need: &Need) -> Option<D> {
        let mut idle = self.idle.iter().map(|(own, _)| own);
        let exact = idle.clone().position(|own| own == need);
        let position = exact.or_else(|| idle.position(|own| own.subject == need.subject))?;
        Some(self.idle.remove(position).1)
    }

    fn record_failure(&mut self, kind: &Kind, reason: String) {
        let record = self.records.entry(kind.clone()).or_default();
        record.failures += 1;
        let is_hopeless = record.failures >= MAX_FAILURES && record.successes < 2 * record.failures;
        if is_hopeless && !std::mem::replace(&mut record.is_stopped, true) {
            self.stops.push((kind.clone(), reason));
        }
    }
}

/// The deployments that the tests of one run share. Dropping the last clone ends them.
#[derive(Clone, Default)]
pub(crate) struct Pool(Arc<Mutex<Ledger>>);

impl Pool {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Chooses among the tests that wait, which are in the order of their priority. Returns the position of one,
    /// or `None` if it is better to ask again later. Up to `slots` tests start without delay.
    pub(crate) fn admit(
        &self,
        needs: &[Option<&Need>],
        slots: usize,
    ) -> Option<(usize, Option<Ticket>)> {
        let mut ledger = self.ledger();
        let is_wanted = |own: &Need| {
            needs
                .iter()
                .flatten()
                .any(|need| need.subject == own.subject)
        };
        let unwanted: Vec<_> = ledger
            .idle
            .extract_if(.., |(own, _)| !is_wanted(own))
            .collect();
        let position = ledger.choose(needs, ledger.tickets.len() < slots, now());
        let ticket = position.and_then(|position| needs[position]).map(|need| {
            let issued = now();
            ledger.tickets.push((need.subject.clone(), issued));
            Ticket {
                pool: self.clone(),
                need: need.clone(),
                issued,
                promised: Mutex::new(ledger.take(need)),
            }
        });
        // A deployment takes some time to end, in which others must be able to use the pool.
        drop(ledger);
        drop(unwanted);
        Some((position?, ticket))
    }

    /// Records that a test of `kind` had to run again, or could not use its deployment.
    pub(crate) fn record_failure(&self, kind: &Kind, reason: String) {
        self.ledger().record_failure(kind, reason);
    }

    /// Returns the kinds that have stopped reusing since the last call, each with the reason.
    pub(crate) fn take_stops(&self) -> Vec<(Kind, String)> {
        std::mem::take(&mut self.ledger().stops)
    }
}

/// One test's access to the [`Pool`].
pub(crate) struct Ticket {
    pool: Pool,
    need: Need,
    issued: Instant,
    promised: Mutex<Option<Standby>>,
}

impl Ticket {
    /// Returns a deployment for this test, if one is idle.
    pub(crate) fn take(&self) -> Option<Warm> {
        let promised = self
            .promised
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let standby = promised.or_else(|| self.pool.ledger().take(&self.need))?;
        let is_reusing = self.pool.ledger().is_reusing(&self.need.subject);
        is_reusing.then(|| standby.wake())?
    }

    /// Records the CPU time of a start, and returns whether to keep that deployment.
    pub(crate) fn is_worth_keeping(&self, start_cost: Duration) -> bool {
        let mut ledger = self.pool.ledger();
        ledger.start_cost = ledger.start_cost.max(start_cost);
        ledger.is_reusing(&self.need.subject)
    }

    pub(crate) fn pool(&self) -> Pool {
        self.pool.clone()
    }

    /// Leaves a deployment for the next test.
    pub(crate) fn keep(&self, warm: Warm) {
        let standby = Standby::new(warm).map(|standby| (self.need.clone(), standby));
        self.pool.ledger().idle.extend(standby);
    }

    pub(crate) fn record_success(&self) {
        let mut ledger = self.pool.ledger();
        ledger
            .records
            .entry(self.need.subject.kind.clone())
            .or_default()
            .successes += 1;
    }

    /// See [`Pool::record_failure`].
    pub(crate) fn record_failure(&self, reason: String) {
        self.pool.record_failure(&self.need.subject.kind, reason);
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut ledger = self.pool.ledger();
        let own = (self.need.subject.clone(), self.issued);
        if let Some(position) = ledger.tickets.iter().position(|ticket| *ticket == own) {
            ledger.tickets.remove(position);
        }
        ledger.test_times.insert(own.0, now() - self.issued);
        // The test may have ended without a run, for lack of its controls.
        let unused = self
            .promised
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        ledger
            .idle
            .extend(unused.map(|standby| (self.need.clone(), standby)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn need(kind: &str, workers: u32) -> Need {
        Need {
            subject: Subject {
                kind: Some(kind.to_owned()),
                against: None,
            },
            instances: (1..=workers)
                .map(|number| ("worker".into(), number))
                .collect(),
        }
    }

    /// Returns a ledger in which a start takes a second, and a test of `pay` began at `issued`.
    fn ledger(issued: Instant) -> Ledger<()> {
        Ledger {
            start_cost: SECOND,
            tickets: vec![(need("pay", 1).subject, issued)],
            ..Ledger::default()
        }
    }

    #[test]
    fn an_idle_deployment_gets_the_test_that_fits_it_best() {
        let mut ledger = ledger(now());
        ledger.idle.push((need("ship", 2), ()));
        let [mail, ship, race] = [need("mail", 1), need("ship", 1), need("ship", 2)];
        let choose = |needs: &[&Need]| {
            let needs: Vec<_> = needs.iter().copied().map(Some).collect();
            ledger.choose(&needs, false, now())
        };
        assert_eq!(choose(&[&mail, &ship, &race]), Some(2));
        assert_eq!(choose(&[&mail, &ship]), Some(1));
        assert_eq!(choose(&[&mail]), Some(0));
    }

    #[test]
    fn a_test_waits_for_a_busy_deployment_unless_that_takes_too_long() {
        let issued = now();
        let mut ledger = ledger(issued);
        let pay = need("pay", 1);
        let needs = [Some(&pay); 2];
        assert_eq!(ledger.choose(&needs, false, issued + SECOND), None);
        assert_eq!(ledger.choose(&needs, true, issued + SECOND), Some(0));
        assert_eq!(ledger.choose(&needs, false, issued + 5 * SECOND), Some(0));
        assert_eq!(ledger.choose(&[Some(&pay), None], false, issued), Some(1));
        ledger.start_cost = MIN_START_COST / 2;
        assert_eq!(ledger.choose(&needs, false, issued), Some(0));
    }

    #[test]
    fn a_kind_stops_reusing_once_if_that_keeps_failing() {
        let mut ledger = ledger(now());
        let [pay, ship] = ["pay", "ship"].map(|kind| need(kind, 1).subject);
        ledger
            .records
            .entry(ship.kind.clone())
            .or_default()
            .successes = 8;
        for _ in 0..=MAX_FAILURES {
            ledger.record_failure(&pay.kind, String::new());
            ledger.record_failure(&ship.kind, String::new());
        }
        assert!(!ledger.is_reusing(&pay) && ledger.is_reusing(&ship));
        assert_eq!(ledger.stops.len(), 1);
    }
}
