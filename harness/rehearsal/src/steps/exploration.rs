//! Steps that run a part of `rehearse explore`. They keep a finding as a scenario.
//!
//! The finding's own test would not do: a fix usually changes or removes its call. The steps
//! therefore test the finding's fault at every call of its process, and look for the same damage.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;

use rehearsal_core::ids::RoleName;
use rehearsal_engine::rehearsal::Environment;
use rehearsal_explore::{Exploration, ExploreError};
use rehearsal_gherkin::{
    Context, Parameters, RunOptions, StepDefinition, StepError, StepIssue, Table, new_run_id,
};
use rehearsal_manifest::{Manifest, sample};
use rehearsal_run::{Exit, Interrupt};
use rehearsal_verdict::judge::damage::damage_to_values;
use rehearsal_verdict::{
    DamageKey, Damaged, FaultKind, Finding, Mark, Owner, Phase, Request, findings,
};
use tokio::task::JoinHandle;

use super::checks::exploration::{CHECKS, INJECTS};
use super::{ScenarioWorld, Step, StepResult};

/// The values of `{damage}`.
const DAMAGE: [(&str, Mark); 4] = [
    ("lost", Mark::Lost),
    ("duplicated", Mark::Duplicated),
    ("stuck", Mark::Stuck),
    ("wrong", Mark::WrongState),
];

/// The default of `--pairs`.
const MAX_PAIRS: usize = 400;

/// Adds the values of `{fault}` and `{damage}`.
pub(super) fn with_names(names: Parameters) -> Parameters {
    names
        .with("fault", FaultKind::ALL)
        .with("damage", DAMAGE.map(|(name, _)| name))
}

pub(super) fn definitions(manifest: &Arc<Manifest>) -> Vec<Step> {
    let table = "An optional table can set `messages` (a number), `times` (`every`), `then` (a \
        second fault), `thorough` (`true`), `owner` (`application`, to ignore what a worker library itself \
        loses) and `sample` (the path of a sample, relative to the manifest, \
        to submit in place of the manifest's messages). The time limits of steps and scenarios do not apply.";
    let injects = |expression, example, doc| {
        let definition = StepDefinition::when(expression).untimed().example(example);
        definition.doc(format!("{doc} {table}"))
    };
    vec![
        injects(
            INJECTS[0],
            "When the fault kill is injected at each call of the worker",
            "Runs `rehearse explore` with this fault and this process.",
        )
        .read_and_run(
            manifest,
            |manifest: &Manifest, fault: String, role: RoleName, table: Option<Table>| {
                read_tests(manifest, &fault, Some(role), table.as_ref())
            },
            explore,
        ),
        injects(
            INJECTS[1],
            "When the fault race is injected at each call",
            "Runs `rehearse explore` with this fault.",
        )
        .read_and_run(
            manifest,
            |manifest: &Manifest, fault: String, table: Option<Table>| {
                read_tests(manifest, &fault, None, table.as_ref())
            },
            explore,
        ),
        StepDefinition::then(CHECKS[0])
            .doc(
                "Checks that no test of the exploration does this damage to this state. The state \
             is written as in `explore.ignore`, so a table includes its columns. A missing or extra \
             row is damage to the table, and not to a column.",
            )
            .example("Then \"partner/charges\" is never duplicated")
            .run(
                async |world: &mut ScenarioWorld, state: String, damage: String| {
                    check_compared(world.explorer().results()?, &state)?;
                    let is_inside = Damaged::from(state).scope();
                    let is_meant = |key: &DamageKey| {
                        is_inside(&key.state) && DAMAGE.contains(&(&damage, key.kind))
                    };
                    check_findings(world.explorer(), is_meant)
                },
            ),
        StepDefinition::then(CHECKS[1])
            .doc("Checks that the exploration has no finding.")
            .example("Then every test survives")
            .run(async |world: &mut ScenarioWorld| {
                check_findings(world.explorer(), |damage| damage.kind.is_failure())
            }),
    ]
}

/// Runs the explorations of one scenario, and keeps the results of the last.
pub(super) struct Explorer {
    environment: Arc<Environment>,
    interrupt: Interrupt,
    /// The run, the seed and the directory of the scenario.
    base: Request,
    count: u32,
    running: Option<JoinHandle<Result<Exploration, StepError>>>,
    results: Option<Exploration>,
    /// See the same field of [`Tests`].
    spares_library: bool,
}

impl Explorer {
    pub(super) fn new(context: &Context<Arc<Environment>>) -> Self {
        Self {
            environment: Arc::clone(&context.shared),
            interrupt: context.interrupt.clone(),
            base: Request {
                seed: context.run.seed,

                ..Request::new(context.run.id.to_string(), context.directory.clone())
            },
            count: 0,
            running: None,
            results: None,
            spares_library: false,
        }
    }

    pub(super) fn has_run(&self) -> bool {
        self.count > 0
    }

    /// Waits for an exploration whose step was interrupted, so that it can remove its deployments.
    pub(super) async fn finish(&mut self) {
        if let Some(running) = self.running.take() {
            let _ = running.await;
        }
    }

    fn results(&self) -> Result<&Exploration, StepError> {
        let results = self.results.as_ref();
        results.ok_or_else(|| {
            StepError::invalid("no fault was injected at each call before this step")
        })
    }
}

/// The tests that a step asks for.
struct Tests {
    request: Request,
    /// The manifest with the step's sample, if it has one.
    manifest: Option<Arc<Manifest>>,
    /// Whether to ignore the findings that a worker library owns.
    spares_library: bool,
}

async fn explore(world: &mut ScenarioWorld, tests: Tests) -> StepResult {
    let Tests {
        request,
        manifest,
        spares_library,
    } = tests;
    world.report_progress("exploring");
    let explorer = world.explorer();
    explorer.count += 1;
    explorer.spares_library = spares_library;
    let request = Request {
        run: explorer.base.run.clone(),
        seed: explorer.base.seed,
        directory: explorer
            .base
            .directory
            .join(format!("explore-{}", explorer.count)),
        jobs: RunOptions::default_jobs(),
        ..request
    };
    std::fs::create_dir_all(&request.directory).map_err(StepError::harness_error)?;
    let shared = Arc::clone(&explorer.environment);
    let interrupt = explorer.interrupt.clone();
    let runtime = tokio::runtime::Handle::current();
    let running = explorer
        .running
        .insert(tokio::task::spawn_blocking(move || {
            let explore = |environment: &Arc<Environment>, request: &Request| {
                rehearsal_explore::explore(environment, request, None, &interrupt, &mut |_| {})
                    .map_err(|error| to_step_error(&error))
            };
            let Some(manifest) = manifest else {
                return explore(&shared, &request);
            };
            let run = new_run_id();
            let request = Request {
                run: run.to_string(),
                ..request
            };
            let own =
                runtime.block_on(shared.open_beside(manifest, run, request.directory.clone()));
            let own = Arc::new(own.map_err(StepError::harness_error)?);
            let results = explore(&own, &request);
            match runtime.block_on(own.close()).as_slice() {
                [] => results,
                leftovers => Err(StepError::harness_error(leftovers.join("; "))),
            }
        }));
    let results = running.await;
    explorer.running = None;
    explorer.results = Some(results.map_err(StepError::harness_error)??);
    Ok(())
}

fn to_step_error(error: &ExploreError) -> StepError {
    match error.exit() {
        Exit::Failed => StepError::failed(error.to_string()),
        Exit::Invalid => StepError::invalid(error.to_string()),
        Exit::HarnessError => StepError::harness_error(error.to_string()),
        _ => StepError::inconclusive(error.to_string()),
    }
}

fn read_tests(
    manifest: &Manifest,
    fault: &str,
    role: Option<RoleName>,
    table: Option<&Table>,
) -> Result<Tests, Vec<StepIssue>> {
    let rows = table.and_then(Table::pairs).unwrap_or_default();
    let mut tests = Tests {
        request: read_request(fault, role, table)?,
        manifest: None,
        spares_library: rows.contains(&("owner", "application")),
    };
    for (row, (_, path)) in rows
        .into_iter()
        .enumerate()
        .filter(|(_, (name, _))| *name == "sample")
    {
        let with_sample = manifest
            .clone()
            .with_sample(Path::new(path))
            .map_err(|error| {
                vec![StepIssue::from(StepError::invalid(error.to_string())).at_row(row)]
            })?;
        tests.request.job_names = vec![sample::name_of(Path::new(path))];
        tests.manifest = Some(Arc::new(with_sample));
    }
    Ok(tests)
}

fn read_request(
    fault: &str,
    role: Option<RoleName>,
    table: Option<&Table>,
) -> Result<Request, Vec<StepIssue>> {
    let parse = |name: &str| name.parse::<FaultKind>().map_err(StepError::invalid);
    let mut request = Request {
        fault_kinds: vec![parse(fault)?],
        processes: Vec::from_iter(role),
        each_call: true,
        ..Request::new(String::new(), "".into())
    };
    let invalid = || {
        StepError::invalid("invalid option of an exploration").with_help(
            "use rows such as `| messages | 3 |`, `| times | every |`, `| then | kill |`, \
             `| thorough | true |` and `| sample | features/ship.json |`",
        )
    };
    let rows = table
        .map_or(Some(Vec::new()), Table::pairs)
        .ok_or_else(invalid)?;
    for (row, option) in rows.into_iter().enumerate() {
        let at_row = |error: StepError| vec![StepIssue::from(error).at_row(row)];
        match option {
            ("messages", count) => {
                let count = count.parse().ok().filter(|count| *count > 0);
                request.messages = Some(count.ok_or_else(|| at_row(invalid()))?);
            }
            ("times", "every") => request.every = true,
            ("thorough", "true") => request.thorough = true,
            ("sample", _) | ("owner", "application") => {}
            ("then", second) => {
                request.fault_kinds.push(parse(second).map_err(at_row)?);
                request.pairs = Some(MAX_PAIRS);
            }
            _ => return Err(at_row(invalid())),
        }
    }
    request.fault_kinds.sort_unstable();
    request.fault_kinds.dedup();
    Ok(request)
}

/// Checks that the tests have looked at `state`. If it was renamed, no damage to it could show.
fn check_compared(explored: &Exploration, state: &str) -> StepResult {
    let stores: Vec<&String> = explored.plan.coverage.compared.values().flatten().collect();
    let is_inside = |store: &&String| {
        let rest = state.strip_prefix(store.as_str());
        rest.is_some_and(|rest| {
            !rest.starts_with(|next: char| next.is_alphanumeric() || next == '_')
        })
    };
    if Damaged::from(state.to_owned()).address().is_none() || stores.iter().any(is_inside) {
        return Ok(());
    }
    let stores = rehearsal_core::text::short_list(stores);
    Err(StepError::inconclusive(format!(
        "`{state}` is not part of the compared state: {stores}"
    )))
}

/// Fails if a finding has damage that `is_meant` selects. Without one, the step passes only if no
/// test had an error or was inconclusive, and at least one test reached its crash point.
fn check_findings(explorer: &Explorer, is_meant: impl Fn(&DamageKey) -> bool) -> StepResult {
    let results = explorer.results()?;
    let mut all = findings(&results.plan, &results.outcomes);
    all.retain(|finding| {
        !explorer.spares_library || !matches!(finding.owner, Owner::Library { .. })
    });
    let has_meant_value = |finding: &Finding| {
        let outcomes = results.outcomes.iter();
        let own = outcomes.filter(|outcome| finding.tests.contains(&outcome.test));
        own.flat_map(damage_to_values).any(|key| is_meant(&key))
    };
    let meant = all
        .iter()
        .filter(|finding| finding.damage.iter().any(&is_meant) || has_meant_value(finding))
        .map(|finding| {
            let differences = finding
                .differences
                .iter()
                .map(|difference| format!("\n{difference}"));
            format!(
                "{}\ntest: {}{}",
                finding.title,
                finding.tests[0],
                differences.collect::<String>()
            )
        });
    let meant: Vec<String> = meant.collect();
    if !meant.is_empty() {
        return Err(StepError::failed(meant.join("\n")));
    }
    let with_mark = |mark| {
        let outcome = results
            .outcomes
            .iter()
            .find(|outcome| outcome.mark == mark)?;
        let reasons = outcome.reasons.iter().map(|reason| format!("\n{reason}"));
        Some(format!(
            "the test `{}` has no verdict{}",
            outcome.test,
            reasons.collect::<String>()
        ))
    };
    if let Some(error) = with_mark(Mark::Error) {
        return Err(StepError::harness_error(error));
    }
    let is_empty = results
        .outcomes
        .iter()
        .all(|outcome| outcome.mark == Mark::Unreached);
    let doubt = with_mark(Mark::Inconclusive).or_else(|| {
        is_empty.then(|| "none of the selected faults can happen in this system".to_owned())
    });
    doubt.map_or(Ok(()), |reason| Err(StepError::inconclusive(reason)))
}

/// Returns a scenario that fails for as long as `finding` exists, indented for a feature file. `sample`
/// is the path of the sample that it needs, relative to the manifest.
pub fn finding_as_scenario(
    finding: &Finding,
    manifest: &Manifest,
    sample: Option<&Path>,
) -> String {
    let test = &finding.tests[0];
    let key = &finding.damage[0];
    let title = finding.title.replace('\n', " ");
    let mut scenario =
        format!("  # Found by the test `{test}`.\n  Scenario: it must not happen that {title}\n");
    // A submit command or a dependency is not a process, and a pair can span two processes.
    let is_process = manifest
        .processes
        .keys()
        .any(|role| role.as_str() == key.process)
        && test.then.is_none();
    let process = is_process.then(|| format!(" of the {}", key.process));
    let _ = writeln!(
        scenario,
        "    When the fault {} is injected at each call{}",
        test.fault,
        process.unwrap_or_default()
    );
    let is_idle = test
        .site
        .crash_point()
        .is_some_and(|point| matches!(point.phase, Phase::Startup | Phase::Idle));
    // A library's own window can do the same damage, and would keep the scenario failing after the fix.
    let spares_library = finding.owner == Owner::Application
        && manifest
            .dependencies
            .values()
            .any(|one| one.preset.is_some());
    let options = [
        spares_library.then(|| ("owner", "application".to_owned())),
        sample.map(|path| ("sample", path.display().to_string())),
        (test.messages > 1 && test.fault != FaultKind::Race)
            .then(|| ("messages", test.messages.to_string())),
        test.every.then(|| ("times", "every".to_owned())),
        test.then
            .as_ref()
            .map(|second| ("then", second.fault.to_string())),
        is_idle.then(|| ("thorough", "true".to_owned())),
    ];
    for (name, value) in options.into_iter().flatten() {
        let _ = writeln!(scenario, "      | {name} | {value} |");
    }
    let quote = if key.state.to_string().contains('"') {
        '\''
    } else {
        '"'
    };
    let _ = match DAMAGE.iter().find(|(_, mark)| *mark == key.kind) {
        Some((damage, _)) => writeln!(
            scenario,
            "    Then {quote}{}{quote} is never {damage}",
            key.state
        ),
        None => writeln!(scenario, "    Then {}", CHECKS[1]),
    };
    scenario
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_options_of_an_exploration() {
        let read = |rows: &[[&str; 2]]| {
            let rows = rows
                .iter()
                .map(|row| row.map(str::to_owned).into())
                .collect();
            read_request(
                "race",
                None,
                Some(&Table {
                    rows,
                    lines: Vec::new(),
                }),
            )
        };
        let request = read(&[["then", "kill"], ["messages", "3"]]).unwrap();
        assert_eq!(request.fault_kinds, [FaultKind::Kill, FaultKind::Race]);
        assert_eq!(
            (request.messages, request.pairs),
            (Some(3), Some(MAX_PAIRS))
        );
        for row in [["messages", "0"], ["then", "kil"], ["depth", "2"]] {
            assert_eq!(read(&[row]).unwrap_err()[0].row, Some(0));
        }
    }
}
