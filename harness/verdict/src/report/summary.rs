//! Decides the verdict of an exploration, of each of its tests and of each of its findings.

use std::collections::HashMap;
use std::time::Duration;

use indexmap::{IndexMap, IndexSet};
use rehearsal_core::ids::RoleName;
use rehearsal_core::text::plural;
use rehearsal_run::{Exit, Shard};

use crate::finding::diagram::diagrams;
use crate::finding::warning::Warning;
use crate::finding::{Finding, Piece, findings};
use crate::guarantees::{self, GuaranteeReport};
use crate::judge::damage::DamageKey;
use crate::model::fault_kind::FaultKind;
use crate::model::mark::Mark;
use crate::model::outcome::Outcome;
use crate::model::point::{TestCase, TestKey};
use crate::plan::TestPlan;
use crate::report::gate::{GateResult, Status};
use crate::report::reported::{Basis, FaultBasis, ReportedFinding};
use crate::report::safety::{self, JobReport};

/// The results of an exploration.
pub struct Summary<'a> {
    pub plan: &'a TestPlan,
    /// The outcomes, in plan order.
    pub outcomes: &'a [Outcome],
    findings: Vec<Finding>,
    /// The result of `--check`.
    gate: Option<GateResult>,
    denies_warnings: bool,
    shard: Option<Shard>,
}

/// The time that an exploration took.
#[derive(Clone, Copy, Debug, Default)]
pub struct Effort {
    /// The number of tests that ran, excluding results reused from an earlier run.
    pub tested: usize,
    /// The time taken to run the tests, excluding the control runs.
    pub duration: Duration,
    /// The duration of the control runs.
    pub control_time: Duration,
}

impl<'a> Summary<'a> {
    /// Groups `outcomes` into findings, of which only the errors fail the run.
    pub fn new(plan: &'a TestPlan, outcomes: &'a [Outcome]) -> Self {
        Self {
            plan,
            outcomes,
            findings: findings(plan, outcomes),
            gate: None,
            denies_warnings: false,
            shard: None,
        }
    }

    /// Limits the results to the tests of `shard`.
    #[must_use]
    pub fn with_shard(self, shard: Option<Shard>) -> Self {
        Self { shard, ..self }
    }

    /// Returns the tests that every report counts, each with the index of its outcome if it has run. Those are
    /// the planned tests, and the pairs of faults that were tested. A test that cannot happen is not among them.
    pub fn tests(&self) -> Vec<(&'a TestCase, Option<usize>)> {
        let outcomes = self.outcomes.iter();
        let indexes: HashMap<TestKey, usize> = outcomes
            .clone()
            .map(|outcome| outcome.test.key())
            .zip(0..)
            .collect();
        let pairs = outcomes
            .map(|outcome| &outcome.test)
            .filter(|test| test.then.is_some());
        let tests = self.plan.for_shard(self.shard).into_iter().chain(pairs);
        tests
            .map(|test| (test, indexes.get(&test.key()).copied()))
            .filter(|(_, index)| index.is_none_or(|at| self.outcomes[at].mark != Mark::Unreached))
            .collect()
    }

    /// Counts the [tests](Self::tests) that have not run.
    pub fn not_run(&self) -> usize {
        let tests = self.tests().into_iter();
        tests.filter(|(_, outcome)| outcome.is_none()).count()
    }

    /// Sets whether warnings fail the run too.
    #[must_use]
    pub fn with_denied_warnings(self, denies_warnings: bool) -> Self {
        Self {
            denies_warnings,
            ..self
        }
    }

    /// Sets the result of `--check`. Only new damage then fails the run.
    #[must_use]
    pub fn with_gate(self, gate: Option<GateResult>) -> Self {
        Self { gate, ..self }
    }

    pub fn gate(&self) -> Option<&GateResult> {
        self.gate.as_ref()
    }

    /// Returns the findings, starting with the most harmful.
    pub fn into_findings(self) -> Vec<Finding> {
        self.findings
    }

    /// Returns the verdict of the tests and of the gate, which fails if a part is no longer checked.
    pub fn verdict(&self) -> Exit {
        let mut lines = self.gate.iter().flat_map(|gate| &gate.lines);
        let has_blind_spot = lines.any(|(status, _)| status.is_blind_spot());
        let verdicts = (0..self.outcomes.len()).map(|index| self.verdict_of(index));
        let verdicts = verdicts.chain(has_blind_spot.then_some(Exit::Failed));
        verdicts.fold(Exit::Passed, Exit::max)
    }

    /// Like [`Self::verdict`], but a run with a [shortfall](Self::shortfall) does not pass.
    pub fn exit(&self) -> Exit {
        match self.verdict() {
            Exit::Passed if self.shortfall().is_some() => Exit::Inconclusive,
            verdict => verdict,
        }
    }

    /// Says why the run cannot pass, even if none of its tests has failed.
    pub fn shortfall(&self) -> Option<String> {
        let planned = self.tests().len();
        let finished = planned - self.not_run();
        if finished < planned {
            return Some(format!("only {finished} of {planned} tests ran"));
        }
        let postponed = self.plan.coverage.jobs.postponed().len();
        if postponed > 0 {
            return Some(format!("`--for` left out {}", plural(postponed, "sample")));
        }
        self.obstacle()
    }

    /// Says why the run could not pass even with more time.
    pub fn obstacle(&self) -> Option<String> {
        if let Some(gap) = self
            .plan
            .coverage
            .gaps
            .iter()
            .find(|gap| gap.prevents_pass())
        {
            return Some(gap.to_string());
        }
        let is_empty = self.shard.is_none() && self.tests().is_empty();
        is_empty.then(|| "none of the selected faults can happen in this system".to_owned())
    }

    fn pieces_of(&self, outcome: usize) -> impl Iterator<Item = &Piece> + Clone {
        let pieces = self.findings.iter().flat_map(|finding| &finding.pieces);
        pieces.filter(move |piece| piece.outcome == outcome)
    }

    /// Returns the status of `piece` under `--check`, unless it is a warning that does not count.
    fn status_of(&self, piece: &Piece) -> Option<&(Status, String)> {
        self.gate
            .as_ref()?
            .status_of(piece)
            .filter(|_| self.is_counted(piece))
    }

    fn is_counted(&self, piece: &Piece) -> bool {
        piece.warning.is_none() || self.denies_warnings
    }

    fn fails(&self, piece: &Piece) -> bool {
        self.is_counted(piece)
            && self
                .status_of(piece)
                .is_none_or(|(status, _)| *status == Status::New)
    }

    /// Returns the verdict of the test with this index. It has passed if all of its damage is known, or is
    /// only a warning.
    pub fn verdict_of(&self, outcome: usize) -> Exit {
        let mut pieces = self.pieces_of(outcome).peekable();
        if pieces.peek().is_some() && !pieces.any(|piece| self.fails(piece)) {
            Exit::Passed
        } else {
            self.outcomes[outcome].mark.exit()
        }
    }

    /// Returns whether the test with this index has damage, and all of it is a warning.
    pub fn is_warning(&self, outcome: usize) -> bool {
        let mut pieces = self.pieces_of(outcome).peekable();
        pieces.peek().is_some() && pieces.all(|piece| piece.warning.is_some())
    }

    /// Says which guarantees the system keeps. An accepted finding still breaks its guarantee.
    pub fn guarantees(&self) -> Vec<GuaranteeReport> {
        let is_harmful = |piece: &Piece| {
            matches!(
                piece.warning,
                None | Some(Warning::Unavoidable | Warning::StaysPending)
            )
        };
        let breaks = |outcome| self.pieces_of(outcome).any(is_harmful);
        guarantees::assess(self.plan, self.outcomes, breaks)
    }

    /// Describes each job and route, with the least safe first and those that never ran last.
    pub fn jobs(&self, findings: &[ReportedFinding<'_>]) -> Vec<JobReport> {
        let coverage = &self.plan.coverage;
        let jobs = safety::of_jobs(self.plan, self.outcomes, |index| self.is_warning(index));
        let reports = jobs.into_iter().map(|job| JobReport {
            findings: (0..findings.len())
                .filter(|index| findings[*index].jobs.contains(&job.name))
                .collect(),
            ..job
        });
        let mut reports: Vec<JobReport> = reports.collect();
        reports.sort_by_key(|report| report.findings.first().copied().unwrap_or(usize::MAX));
        reports.extend(
            coverage
                .jobs
                .untested()
                .into_iter()
                .map(|(name, reason)| JobReport {
                    name: name.to_owned(),
                    never_ran: Some(reason.to_owned()),
                    ..JobReport::default()
                }),
        );
        reports
    }

    /// Returns the findings with their verdicts. Those that pass come last.
    pub fn findings(&self) -> Vec<ReportedFinding<'a>> {
        let mut findings: Vec<_> = self.findings.iter().map(|one| self.judge(one)).collect();
        findings.sort_by_key(|finding| finding.verdict == Exit::Passed);
        findings
    }

    fn judge(&self, finding: &Finding) -> ReportedFinding<'a> {
        let Finding {
            title,
            warnings,
            jobs,
            damage,
            shape,
            owner,
            tests: _,
            differences,
            pieces,
            explanation,
        } = finding;
        let mut tests: IndexMap<usize, Vec<DamageKey>> = IndexMap::new();
        for piece in pieces {
            tests
                .entry(piece.outcome)
                .or_default()
                .push(piece.key.clone());
        }
        let example = &self.outcomes[pieces[0].outcome];
        let statuses = pieces.iter().filter_map(|piece| self.status_of(piece));
        let status = statuses.clone().map(|(status, _)| *status).min();
        let notes = statuses.filter(|(own, text)| Some(*own) == status && !text.is_empty());
        let notes: IndexSet<String> = notes.map(|(_, text)| text.clone()).collect();
        let [with_fault, without_fault] = diagrams(self.plan.flow_of(&example.test), example);
        let state: IndexSet<String> = damage.iter().map(|key| key.state.to_string()).collect();
        let has_failed = pieces.iter().any(|piece| self.fails(piece));
        ReportedFinding {
            title: title.clone(),
            severity: finding.severity(),
            verdict: if has_failed {
                damage[0].kind.exit()
            } else {
                Exit::Passed
            },
            status,
            shape: *shape,
            owner: owner.clone(),
            jobs: jobs.clone(),
            state: state.into_iter().collect(),
            tests: tests.keys().copied().collect(),
            basis: Basis::Faults(Box::new(FaultBasis {
                tests: Vec::from_iter(
                    tests
                        .into_iter()
                        .map(|(index, keys)| (&self.outcomes[index], keys)),
                ),
                damage: damage.clone(),
                differences: differences.clone(),
                warnings: warnings.clone(),
                explanation: explanation.clone(),
                twin: twin(self.plan, &example.test),
                gate_notes: notes.into_iter().collect(),
                with_fault,
                without_fault,
            })),
        }
    }
}

/// Returns the process of a race that assumes a second instance: that of a periodic task, or at startup.
fn twin(plan: &TestPlan, test: &TestCase) -> Option<RoleName> {
    let flow = plan.flow_of(test);
    let process = &test.site.crash_point()?.process;
    let is_periodic = !flow.servers.contains(process)
        && process.as_str() != rehearsal_manifest::OPERATOR
        && !flow
            .calls_of(process.as_str())
            .any(|call| call.kind.is_delivery());
    let has_twin = test.races_at_startup()
        || test.fault == FaultKind::Race && test.against.is_none() && is_periodic;
    has_twin.then(|| process.clone())
}
