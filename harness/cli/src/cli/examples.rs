//! The examples at the end of each command's long help.

pub(super) const REHEARSE: &str = "\
Examples:
  rehearse demo                      Find a bug in an example worker
  rehearse init --from compose.yaml  Create a manifest
  rehearse explore                   Find bugs without writing scenarios
  rehearse                           Run the scenarios in features/";

pub(super) const RUN: &str = "\
Examples:
  rehearse run                            Run all scenarios
  rehearse run features/crash.feature:12  Run one scenario
  rehearse run @reports/rerun.txt         Rerun the scenarios that did not pass
  rehearse run --report junit=junit.xml   Also write a JUnit report";

pub(super) const EXPLORE: &str = "\
Examples:
  rehearse explore                               Test for races, crashes and errors
  rehearse explore --fault all --process worker  Inject every kind of fault into one process
  rehearse explore --depth 2 --for 10m           Also test pairs of faults; stop after 10 minutes";

pub(super) const ROLLOUT: &str = "\
Examples:
  rehearse rollout --from v1.4.0                       Test a deploy over the last release
  rehearse rollout --from origin/main --rollback       Also require that it can be rolled back
  rehearse rollout --from ../old --deploy stop         Take the old version from a directory
  rehearse rollout --from-image shop:1.4.0             Take it from an image";

pub(super) const DEMO: &str = "\
Examples:
  rehearse demo            Create rehearsal-demo/ and explore the worker in it
  rehearse demo try-again  Use another directory";

pub(super) const HARVEST: &str = "\
Examples:
  rehearse harvest -- pytest                 Collect samples from a test suite
  rehearse harvest -- python manage.py test  Do the same with Django's runner
  rehearse harvest --port 8000               Record the requests to localhost:8000
  rehearse harvest --replay                  Try all samples again after an edit";

pub(super) const INIT: &str = "\
Examples:
  rehearse init --from compose.yaml
  rehearse init --process 'worker=python3 worker.py' --queue sqs:orders --database postgres
  rehearse init            Add missing entries to the existing manifest
  rehearse init --dry-run  Only show those entries, and the calls of each process";

pub(super) const MUTATE: &str = "\
Examples:
  rehearse mutate --only controls  Check that each scenario depends on its faults
  rehearse mutate --accept         Test all mutants and save the results
  rehearse mutate --check          Fail if a result is worse than the saved one";

pub(super) const MERGE: &str = "\
Example:
  rehearse merge shard-1/ shard-2/ --check";

pub(super) const STEPS: &str = "\
Examples:
  rehearse steps                   List all steps
  rehearse steps the worker dies   Find the steps that come closest to these words";

pub(super) const SCENARIO: &str = "\
Examples:
  rehearse scenario                    Write the findings of the latest run as scenarios
  rehearse scenario --point 5f0c21ab   Write one of them
  rehearse scenario --acceptance       Write the five acceptance tests";

pub(super) const LSP: &str = "\
Example:
  rehearse lsp   Talk to an editor on standard input and output";

pub(super) const CHECK: &str = "\
Example:
  rehearse check features/crash.feature";

pub(super) const ANALYZE: &str = "\
Examples:
  rehearse analyze reports/latest                         Judge the last exploration again
  rehearse analyze reports/latest/SCENARIO/history.jsonl  Check one history";

pub(super) const SHOW: &str = "\
Examples:
  rehearse show reports/latest                        Show the failures of the last run
  rehearse show reports/latest/SCENARIO --message M3  Follow one message through a scenario";

pub(super) const EXPLAIN: &str = "\
Examples:
  rehearse explain               List all rules and diagnostics
  rehearse explain message-lost  Explain one rule";

pub(super) const SERVE: &str = "\
Example:
  rehearse serve database --port 5432";

pub(super) const SCHEMA: &str = "\
Example:
  rehearse schema > rehearsal.schema.json";

pub(super) const COMPLETIONS: &str = "\
Example:
  rehearse completions bash > ~/.local/share/bash-completion/completions/rehearse";

pub(super) const MAN: &str = "\
Example:
  rehearse man explore | man -l -";

pub(super) const HELP: &str = "\
Examples:
  rehearse help explore   Show the options of `explore`
  rehearse help manifest  Show every manifest key";
