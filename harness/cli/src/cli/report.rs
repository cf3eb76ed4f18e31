//! `rehearse report`: regenerates the reports of an earlier run.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use rehearsal_gherkin::report;
use rehearsal_gherkin::report::{
    Destination, RecordedResults, ReportRequest, RerunCommand, Stream,
};
use rehearsal_run::Exit;

use super::{CommandError, Console};

#[derive(Clone, Debug, Args)]
pub(super) struct ReportArguments {
    /// Directory of the run, such as reports/latest
    #[arg(value_name = "RUN")]
    run: PathBuf,
    /// Write only this report (can be repeated)
    ///
    /// KIND is html, junit, json, markdown or sarif. For scenarios, it can also be messages (Cucumber
    /// Messages) or rerun (a list of those that did not pass). Use `-` as FILE to write to stdout.
    #[arg(long, value_name = "KIND=FILE")]
    report: Vec<String>,
}

pub(super) fn report(
    arguments: &ReportArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let requests = super::output::parse_report_requests(&arguments.report)?;
    let recorded = RecordedResults::read(&arguments.run).map_err(CommandError::invalid)?;
    if recorded.result.is_exploration() {
        super::output::check_for_exploration(&requests)?;
    }
    let rerun_command = RerunCommand::Recorded(Arc::new(recorded.rerun.clone()));
    let out = std::mem::replace(&mut console.out, Box::new(std::io::sink()));
    let out = Stream::new(out);
    console.out = Box::new(out.clone());
    let mut reports = if requests.is_empty() {
        report::standard_reports(&arguments.run, &rerun_command, false)
    } else {
        report::Reports::new()
    };
    let writes_default_reports = requests.is_empty();
    for ReportRequest { kind, path } in requests {
        let destination = match path {
            Some(path) => Destination::File(path),
            None => Destination::Stream(out.clone()),
        };
        report::add(&mut reports, kind, destination, &rerun_command);
    }
    recorded.replay(&mut reports);
    for error in reports.errors() {
        console.report(&miette::miette!("{error}"));
    }
    if !reports.errors().is_empty() {
        return Ok(Exit::HarnessError);
    }
    if writes_default_reports {
        let page = arguments.run.join("report.html");
        console.print(&format!("{}\n", page.display()));
    }
    Ok(Exit::Passed)
}
