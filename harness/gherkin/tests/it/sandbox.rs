//! Runs feature files with the toy project, and collects the terminal output and the reports.

use std::fs;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use insta::Settings;
use miette::Report;
use regex::Regex;
use rehearsal_gherkin::{Plan, Project as _, RunInfo, RunOptions, Selection, new_run_id, rehearse};
use rehearsal_report::diagnostic::diagnostic;
use rehearsal_report::{Ci, ReportOptions, Rerun, RerunCommand, Stream, Terminal, TerminalOptions};
use rehearsal_run::{Exit, Interrupt, Keep};

use crate::toy::{Toy, ToyProject};

/// Masks the parts of a snapshot that vary between runs, until the result is dropped.
pub(crate) fn snapshot_settings() -> impl Drop {
    let mut settings = Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.add_filter(r"\d{8}-\d{6}-[0-9a-f]{6}", "RUN");
    settings.add_filter(r"\d+\.\d+ s\b", "TIME");
    settings.add_filter(r#"time="[^"]*""#, r#"time="TIME""#);
    settings.add_filter(r#""duration": [0-9.e-]+"#, r#""duration": "TIME""#);
    settings.bind_to_scope()
}

/// The options of a run. By default, it runs every scenario once.
#[derive(Default)]
pub(crate) struct Options {
    /// Selects the scenarios in the rerun list instead of the feature file.
    pub(crate) rerun: bool,
    pub(crate) names: &'static [&'static str],
    pub(crate) repeat: Option<NonZeroUsize>,
    pub(crate) fail_fast: Option<NonZeroUsize>,
    pub(crate) quiet: bool,
    pub(crate) ci: Ci,
}

/// A temporary directory with one feature file. In output, `DIR` stands for the directory's path.
pub(crate) struct Sandbox {
    directory: tempfile::TempDir,
    feature: &'static str,
}

impl Sandbox {
    pub(crate) fn new(feature: &'static str, text: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(feature);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        Self { directory, feature }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        self.mask(&fs::read_to_string(self.path(name)).unwrap())
    }

    /// Reads the report `name` of the latest run.
    pub(crate) fn report(&self, name: &str) -> String {
        self.read(&format!("reports/latest/{name}"))
    }

    /// Returns the message that explains why the feature file is invalid.
    pub(crate) fn rejection(&self) -> String {
        let report = self.plan(&Options::default()).err().unwrap();
        // Wide enough that temporary paths are not wrapped.
        self.mask(&diagnostic(&report, false, Some(400)))
    }

    /// Runs scenarios one at a time. Returns the verdict and the terminal output.
    pub(crate) fn run(&self, options: Options) -> (Exit, String) {
        let project = Arc::new(ToyProject::default());
        let plan = self.plan(&options).unwrap();
        let id = new_run_id();
        let run = Arc::new(RunInfo {
            system: String::new(),
            is_full_suite: !options.rerun && options.names.is_empty(),
            directory: self.path("reports").join(id.as_str()),
            id,
            seed: 1,
            real_time: false,
            no_cache: false,
            driver: None,
            origin: None,
        });
        fs::create_dir_all(&run.directory).unwrap();
        let out = Stream::new(Box::new(fs::File::create(self.path("out")).unwrap()));
        let manifest = self.path("rehearsal.yaml").display().to_string();
        let rerun = RerunCommand::Rehearse {
            arguments: vec!["--manifest".to_owned(), manifest],
        };
        let terminal = TerminalOptions {
            color: false,
            live: false,
            width: || None,
            verbose: false,
            quiet: options.quiet,
            rerun: rerun.clone(),
        };
        let reports = ReportOptions {
            reports: self.path("reports"),
            rerun,
            keep: Keep::Failed,
            kept_runs: rehearsal_report::DEFAULT_KEPT_RUNS,
            ci: options.ci,
            requests: Vec::new(),
            out: out.clone(),
        };
        let mut reports = reports
            .into_reports(&run)
            .with(Rerun::new(self.path("reports/rerun.txt")).partial(!run.is_full_suite))
            .with(Terminal::new(out, terminal));
        let options = RunOptions {
            fail_fast: options.fail_fast,
            ..RunOptions::new(Some(NonZeroUsize::MIN), project.limits())
        };
        let result = rehearse(
            &project,
            &plan,
            &run,
            options,
            &Interrupt::new(),
            &mut reports,
        );
        assert!(reports.errors().is_empty(), "{:?}", reports.errors());
        (result.exit, self.read("out"))
    }

    fn plan(&self, options: &Options) -> Result<Plan<Toy>, Report> {
        let path = if options.rerun {
            format!("@{}", self.path("reports/rerun.txt").display())
        } else {
            self.path(self.feature).display().to_string()
        };
        let names = options.names.iter();
        let selection = Selection {
            paths: vec![path.parse()?],
            names: names.map(|name| Regex::new(name).unwrap()).collect(),
            ..Selection::default()
        };
        let library = ToyProject::default().step_library().compile().unwrap();
        let plan = Plan::new(&selection.select()?, &library, 1)?;
        Ok(plan.repeated(options.repeat.unwrap_or(NonZeroUsize::MIN)))
    }

    fn mask(&self, text: &str) -> String {
        text.replace(self.directory.path().to_str().unwrap(), "DIR")
    }
}
