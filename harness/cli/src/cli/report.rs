//! `rehearse report`: regenerates the reports of an earlier run.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use rehearsal_gherkin::Exit;
use rehearsal_gherkin::report;
use rehearsal_gherkin::report::{Destination, Recorded, Repeat, ReportRequest, Stream};

use super::{Halt, Surroundings};

#[derive(Clone, Debug, Args)]
pub(super) struct ReportArguments {
    /// Directory of the run, such as reports/latest
    #[arg(value_name = "RUN")]
    run: PathBuf,
    /// Write only this report: html, junit, json, markdown, messages or rerun (FILE `-` is stdout)
    #[arg(long, value_name = "KIND=FILE")]
    report: Vec<String>,
}

pub(super) fn report(
    arguments: &ReportArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let requests = super::run::requests(&arguments.report)?;
    let recorded = Recorded::read(&arguments.run).map_err(Halt::invalid)?;
    let repeat = Repeat::Recorded(Arc::new(recorded.repeat.clone()));
    let out = std::mem::replace(&mut surroundings.out, Box::new(std::io::sink()));
    let out = Stream::new(out);
    surroundings.out = Box::new(out.clone());
    let mut reports = if requests.is_empty() {
        report::files(&arguments.run, &repeat, false)
    } else {
        report::Reports::new()
    };
    let told = requests.is_empty();
    for ReportRequest { kind, path } in requests {
        let to = match path {
            Some(path) => Destination::File(path),
            None => Destination::Stream(out.clone()),
        };
        report::add(&mut reports, kind, to, &repeat);
    }
    recorded.tell(&mut reports);
    for error in reports.errors() {
        surroundings.report(&miette::miette!("{error}"));
    }
    if !reports.errors().is_empty() {
        return Ok(Exit::Broken);
    }
    if told {
        let page = arguments.run.join("report.html");
        surroundings.say(&format!("{}\n", page.display()));
    }
    Ok(Exit::Passed)
}
