//! Runs the CLI inside the test process, using the toy project, and captures its output.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use rehearsal_cli::cli;
use rehearsal_cli::cli::{Application, Console};
use rehearsal_gherkin::StepError;
use rehearsal_gherkin::report::Ci;
use rehearsal_postgres::provider::Search;
use rehearsal_process::{RunError, RunGuard};
use rehearsal_run::{Exit, Interrupt};

use super::{EventLog, ToyProject};

/// An application that always loads the toy project. The manifest must exist, but its content is
/// ignored.
#[derive(Default)]
pub struct ToyApplication {
    pub log: Arc<EventLog>,
}

impl Application for ToyApplication {
    type Project = ToyProject;

    fn load(&self, manifest: &Path) -> Result<ToyProject, miette::Report> {
        if !manifest.exists() {
            return Err(miette::miette!(
                help = "create the file",
                "`{}` does not exist",
                manifest.display()
            ));
        }
        Ok(ToyProject {
            log: Arc::clone(&self.log),
            ..ToyProject::default()
        })
    }

    fn begin_serving(&self) -> Result<(RunGuard, Search), RunError> {
        unreachable!("these tests do not serve a database")
    }

    fn clean(&self, report: &mut dyn FnMut(&str)) -> Result<(), StepError> {
        report("removed the toy");
        Ok(())
    }
}

#[derive(Clone, Default)]
struct SharedBuffer(Arc<Mutex<Vec<u8>>>);

impl Write for SharedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SharedBuffer {
    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

/// The exit status and captured output of a command.
pub struct CommandOutput {
    pub exit: Exit,
    pub out: String,
    pub err: String,
}

/// A temporary directory with a manifest and feature files. In arguments and output, `DIR` stands
/// for the directory's path.
pub struct Sandbox {
    directory: tempfile::TempDir,
    pub ci: Ci,
}

impl Sandbox {
    pub fn new(features: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("rehearsal.yaml"), "version: 1\n").unwrap();
        for (name, text) in features {
            let path = directory.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        Self {
            directory,
            ci: Ci::default(),
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Runs the CLI with exactly these arguments.
    pub fn rehearse(&self, arguments: &[&str]) -> CommandOutput {
        let directory = self.directory.path().to_str().unwrap();
        let argv = arguments
            .iter()
            .map(|argument| argument.replace("DIR", directory).into());
        let (out, err) = (SharedBuffer::default(), SharedBuffer::default());
        let mut console = Console {
            out: Box::new(out.clone()),
            err: Box::new(err.clone()),
            out_is_terminal: false,
            live: false,
            err_is_terminal: false,
            color: None,
            // Wide enough that temporary paths are not wrapped.
            width: Some(400),
            interrupt: Interrupt::new(),
            ci: self.ci.clone(),
        };
        let argv = std::iter::once("rehearse".into()).chain(argv);
        let exit = cli::main(&ToyApplication::default(), argv, &mut console);
        let redact = |text: String| text.replace(directory, "DIR");
        CommandOutput {
            exit,
            out: redact(out.text()),
            err: redact(err.text()),
        }
    }

    /// Runs scenarios one at a time, using the sandbox's manifest and report directory.
    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        let mut argv = vec![
            "--manifest",
            "DIR/rehearsal.yaml",
            "--reports",
            "DIR/reports",
            "--jobs",
            "1",
        ];
        argv.extend(arguments);
        self.rehearse(&argv)
    }

    /// Reads the report `name` of the latest run.
    pub fn report(&self, name: &str) -> String {
        let text = std::fs::read_to_string(self.path("reports/latest").join(name)).unwrap();
        text.replace(self.directory.path().to_str().unwrap(), "DIR")
    }
}
