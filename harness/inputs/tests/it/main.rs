//! Runs real interpreters with their hooks, and checks which edits make the result stale.

#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![expect(clippy::unwrap_used, reason = "a failure here fails the test")]

use std::process::Command;
use std::sync::Arc;
use std::{fs, thread};

use rehearsal_containment::{Scope, Table, contain_this_thread};
use rehearsal_inputs::{Checkout, FileLog, Freshness, Inputs};
use rehearsal_preload::{Library, Variables};
use test_support::needs;

/// Runs `main`, which loads `module`. That has a constant `'limit'`, a function with `'used'` that runs,
/// and one with `'spare'` that does not.
fn check(interpreter: &str, extension: &str, main: &str, module: &str) {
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
    let inputs = Inputs::new(&log.notes().unwrap(), "the-run-id", &mut checkout());
    fs::write(root.join("README.md"), "").unwrap();
    assert_eq!(inputs.compare(&mut checkout()), Freshness::Same);
    let results = ["'spare'", "'used'", "'limit'"].map(|text| {
        fs::write(&file, module.replace(text, "'other'")).unwrap();
        match inputs.compare(&mut checkout()) {
            Freshness::Stale(change) => change.to_string(),
            other => format!("{other:?}"),
        }
    });
    assert_eq!(
        results,
        [
            "Edited".to_owned(),
            format!("`charge` in jobs.{extension} has changed"),
            format!("the top level of jobs.{extension} has changed"),
        ]
    );
}

#[test]
fn python_reports_the_functions_of_every_thread() {
    let main = "import jobs, threading\nthreading.Thread(target=jobs.charge).start()\n";
    let module = "import functools\nLIMIT = 'limit'\n@functools.cache\ndef charge():\n    return 'used'\ndef refund():\n    return 'spare'\n";
    check("python3", "py", main, module);
}

#[test]
fn ruby_reports_the_methods_of_every_thread() {
    let main = "require_relative 'jobs'\nThread.new { Jobs.new.charge }.join\n";
    let module = "class Jobs\n  LIMIT = 'limit'\n  def charge\n    'used'\n  end\n  def refund\n    'spare'\n  end\nend\n";
    if needs::ruby() {
        check("ruby", "rb", main, module);
    }
}

#[test]
fn node_reports_the_functions_of_both_kinds_of_module() {
    let module = "const limit = 'limit'; // é\nfunction charge() {\n  return 'used';\n}\nfunction refund() {\n  return 'spare';\n}\n";
    if needs::node() {
        let exports = format!("{module}module.exports = {{ charge, refund }};\n");
        check("node", "js", "require('./jobs').charge();\n", &exports);
        let exports = format!("{module}export {{ charge, refund }};\n");
        let main = "import { charge } from './jobs.mjs';\ncharge();\n";
        check("node", "mjs", main, &exports);
    }
}
