//! Runs real interpreters with their hooks, and checks which edits make the result stale.

#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![expect(clippy::unwrap_used, reason = "a failure here fails the test")]

use std::process::Command;
use std::sync::Arc;
use std::{fs, thread};

use rehearsal_containment::{Scope, Table, contain_this_thread};
use rehearsal_inputs::{Change, Checkout, FileLog, Inputs};
use rehearsal_preload::{Library, Variables};
use test_support::needs;

/// Runs `main`, which loads `module`. That has a constant `'limit'`, a function with `'used'` that runs,
/// and one with `'spare'` that does not. Returns the change that an edit of each makes, in reverse order.
fn edit(interpreter: &str, extension: &str, main: &str, module: &str) -> [Option<Change>; 3] {
    let [project, own] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let root = project.path().canonicalize().unwrap();
    let [main_file, file] = ["main", "jobs"].map(|name| root.join(name).with_extension(extension));
    fs::write(&main_file, main).unwrap();
    fs::write(&file, module).unwrap();
    let mut variables = Variables::new();
    let library = Library::install(own.path().to_owned()).unwrap();
    library.ask_for_coverage(&mut variables);
    let log = FileLog::default();
    let routes = Scope::new(Arc::default()).add(Table {
        file_log: Some(log.clone()),
        ..Table::new("test")
    });
    let mut command = Command::new(interpreter);
    command.arg(main_file).envs(variables).current_dir(&root);
    let run = thread::spawn(move || {
        contain_this_thread(routes).unwrap();
        command.output().unwrap()
    });
    let output = run.join().unwrap();
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{output:?}"
    );

    let checkout = || Checkout::new(&root).unwrap();
    let inputs = Inputs::new(&log.notes().unwrap(), "the-run-id", &mut checkout()).unwrap();
    fs::write(root.join("README.md"), "").unwrap();
    assert_eq!(inputs.find_change(&mut checkout()), None);
    ["'spare'", "'used'", "'limit'"].map(|text| {
        fs::write(&file, module.replace(text, "'other'")).unwrap();
        inputs.find_change(&mut checkout())
    })
}

fn by_function(file: &str) -> [Option<Change>; 3] {
    [
        None,
        Some(Change::Function(file.into(), "charge".to_owned())),
        Some(Change::TopLevel(file.into())),
    ]
}

fn as_a_whole(file: &str) -> [Option<Change>; 3] {
    [(); 3].map(|()| Some(Change::Content(file.into())))
}

#[test]
fn python_reports_the_functions_of_every_thread() {
    let main = "import jobs, threading\nthreading.Thread(target=jobs.charge).start()\n";
    let module = "import functools\nLIMIT = 'limit'\n@functools.cache\ndef charge():\n    return 'used'\ndef refund():\n    return 'spare'\n";
    assert_eq!(edit("python3", "py", main, module), by_function("jobs.py"));
    let main = "import inspect, jobs\ninspect.getsource(jobs.refund)\n";
    assert_eq!(edit("python3", "py", main, module), as_a_whole("jobs.py"));
}

#[test]
fn ruby_reports_the_methods_of_every_thread() {
    let main = "require_relative 'jobs'\nThread.new { Jobs.new.charge }.join\n";
    let module = "class Jobs\n  LIMIT = 'limit'\n  def charge\n    'used'\n  end\n  def refund\n    'spare'\n  end\nend\n";
    if needs::ruby() {
        assert_eq!(edit("ruby", "rb", main, module), by_function("jobs.rb"));
    }
}

#[test]
fn a_module_of_node_counts_as_a_whole() {
    let module =
        "const limit = 'limit';\nexports.charge = () => 'used';\nexports.refund = () => 'spare';\n";
    if needs::node() {
        let main = "require('./jobs').charge();\n";
        assert_eq!(edit("node", "js", main, module), as_a_whole("jobs.js"));
    }
}
