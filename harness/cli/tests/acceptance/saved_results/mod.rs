//! Saved results never hide a bug, however it enters a project that has passed.

mod project;

use proptest::prelude::*;
use proptest::sample::select;
use rehearsal_run::Exit;

use self::project::Language::{self, Node, Python, Ruby};
use self::project::Project;
use crate::needs;

/// Explores a project after `setup`, and again after `bug`. Both are shell scripts.
fn finds(language: Language, policy: &str, setup: &str, bug: &str) {
    let has_interpreter = match language {
        Python => true,
        Ruby => needs::ruby(),
        Node => needs::node(),
    };
    if !has_interpreter || !needs::redis() {
        return;
    }
    let project = Project::new(language, policy);
    project.edit(setup);
    let first = project.explore();
    assert_eq!(first.exit, Exit::Passed, "{}{}", first.out, first.err);
    project.edit(bug);
    let second = project.explore();
    assert_eq!(second.exit, Exit::Failed, "{}{}", second.out, second.err);
    // Otherwise the first run may have saved nothing.
    assert!(
        second.out.contains("run again: "),
        "{}{}",
        first.out,
        second.out
    );
}

/// Returns a Python policy whose function has this `body`.
fn python(body: &str) -> String {
    let body = body.replace('\n', "\n    ");
    format!("import importlib, inspect, os, subprocess, rules\ndef retries(kind):\n    {body}\n")
}

const RULES: &str =
    "printf 'def other():\\n    \"yes\"\\n' > rules.py; mkdir data; echo yes > data/rule";
const CHANGE_RULE: &str = "echo no > data/rule";

#[test]
fn a_hook_that_is_found_by_name() {
    let policy = python("return getattr(rules, 'on_retry', lambda: True)()");
    finds(
        Python,
        &policy,
        RULES,
        "printf 'def on_retry():\\n    pass\\n' >> rules.py",
    );
}

#[test]
fn the_source_of_a_function_that_never_runs() {
    let policy = python("return 'pass' not in inspect.getsource(rules.other)");
    finds(Python, &policy, RULES, "echo '    pass' >> rules.py");
}

#[test]
fn the_docstring_of_a_function_that_never_runs() {
    let policy = python("return rules.other.__doc__ == 'yes'");
    finds(Python, &policy, RULES, "sed -i s/yes/no/ rules.py");
}

#[test]
fn a_function_that_becomes_a_generator() {
    let policy = python("return not inspect.isgeneratorfunction(rules.other)");
    finds(Python, &policy, RULES, "echo '    yield' >> rules.py");
}

#[test]
fn a_plugin_in_a_new_namespace() {
    let policy = python("try: import plugins.mail.drop\nexcept ImportError: return True");
    finds(
        Python,
        &policy,
        RULES,
        "mkdir -p plugins/mail; touch plugins/mail/drop.py",
    );
}

#[test]
fn the_mode_of_a_file() {
    let policy = python("return not os.access('data/rule', os.X_OK)");
    finds(Python, &policy, RULES, "chmod +x data/rule");
}

#[test]
fn a_file_that_is_read_under_a_new_name() {
    let policy = python(
        "os.rename('data', 'taken')\nrule = open('taken/rule').read()\nos.rename('taken', 'data')\nreturn 'yes' in rule",
    );
    finds(Python, &policy, RULES, CHANGE_RULE);
}

#[test]
fn a_file_that_is_read_through_a_link_of_the_job() {
    let policy = python(
        "os.symlink('data', 'link')\nrule = open('link/rule').read()\nos.remove('link')\nreturn 'yes' in rule",
    );
    finds(Python, &policy, RULES, CHANGE_RULE);
}

#[test]
fn a_file_that_is_read_through_proc() {
    let policy = python("return 'yes' in open('/proc/self/cwd/data/rule').read()");
    finds(Python, &policy, RULES, CHANGE_RULE);
}

#[test]
fn the_branch_of_the_repository() {
    let policy = python("return 'main' in open('.git/HEAD').read()");
    let setup = format!("{RULES}; git init --quiet --initial-branch main");
    finds(Python, &policy, &setup, "git checkout --quiet -b hotfix");
}

#[test]
fn the_interpreter_of_a_script() {
    let policy = python("return subprocess.call('./check') == 0");
    let setup =
        format!("{RULES}; cp /bin/true shell; echo \"#!$PWD/shell\" > check; chmod +x check");
    finds(Python, &policy, &setup, "cp /bin/false shell");
}

#[test]
fn a_method_that_runs_only_after_a_crash() {
    let policy = "require_relative 'rules'\ndef retries\n  rule\nend\n";
    let setup = "printf 'def rule\\n  true\\nend\\n' > rules.rb";
    finds(Ruby, policy, setup, "sed -i s/true/false/ rules.rb");
}

#[test]
fn a_new_file_that_a_glob_finds() {
    let policy = "def retries\n  Dir['rules/**/*.rb'].all? { |file| eval(File.read(file)) }\nend\n";
    let setup = "mkdir -p rules/mail; echo true > rules/all.rb";
    finds(Ruby, policy, setup, "echo false > rules/mail/new.rb");
}

#[test]
fn a_function_of_a_child_that_is_killed() {
    let policy = "const rule = require('./rule');
        if (process.send) process.on('message', () => process.send(rule()));
        exports.retries = () => new Promise((done) => {
          const child = require('child_process').fork(__filename);
          child.on('message', (answer) => { child.kill('SIGKILL'); done(answer); }).send('ask');
        });";
    let setup = "echo 'module.exports = () => true;' > rule.js";
    finds(Node, policy, setup, "sed -i s/true/false/ rule.js");
}

#[test]
fn a_package_whose_link_moves() {
    let policy = "exports.retries = () => require('rule');";
    let setup = "mkdir node_modules one two; ln -s ../one node_modules/rule
        echo 'module.exports = true;' > one/index.js; echo 'module.exports = false;' > two/index.js";
    finds(Node, policy, setup, "ln -sfn ../two node_modules/rule");
}

/// The time of a file is no input, so only the control run can show this bug.
#[test]
fn a_change_that_only_a_control_run_shows() {
    let policy = python("return os.path.getmtime('data/rule') > 0");
    let marks_job =
        "s/^        if not left/        policy.retries(kind) or redis('SADD', 'seen', job)\\n&/";
    let setup = format!("{RULES}; sed -i \"{marks_job}\" worker.py");
    finds(Python, &policy, &setup, "touch --date @0 data/rule");
}

const POLICY: &str =
    "import bill, ship\ndef retries(kind):\n    return globals()[kind].retries()\n";
const JOBS: &str = r#"mkdir one two ../libs; echo yes > one/rule; echo no > two/rule; ln -s one current
echo yes > ../libs/rule; touch hook README.md
printf 'LIMIT = 1\ndef shared():\n    return True\ndef unused():\n    return 1\n' > rules.py
cat > ship.py << END
import os, rules
def retries():
    return rules.shared() and "yes" in open("current/rule").read() and not os.access("hook", os.X_OK)
END
cat > bill.py << END
import os, rules
def retries():
    return rules.LIMIT and "yes" in open("../libs/rule").read() and not hasattr(rules, "drop") and not os.path.exists("off")
END"#;

/// Each edit comes with the one that undoes it. The last four add no bug.
const EDITS: [[&str; 2]; 12] = [
    [
        "sed -i s/True/None/ rules.py",
        "sed -i s/None/True/ rules.py",
    ],
    [
        "sed -i 's/T = 1/T = 0/' rules.py",
        "sed -i 's/T = 0/T = 1/' rules.py",
    ],
    [
        "echo 'def drop(): pass' >> rules.py",
        "sed -i /drop/d rules.py",
    ],
    ["ln -sfn two current", "ln -sfn one current"],
    ["echo no > one/rule", "echo yes > one/rule"],
    ["echo no > ../libs/rule", "echo yes > ../libs/rule"],
    ["chmod +x hook", "chmod -x hook"],
    ["touch off", "rm off"],
    ["echo more >> README.md", "true"],
    ["sed -i 's/return 1/return 1 + 1/' rules.py", "true"],
    ["echo '# A note' >> ship.py", "true"],
    ["echo never > two/rule", "true"],
];

proptest! {
    // A step takes seconds, so the sequence of a failure is not made shorter.
    #![proptest_config(ProptestConfig { cases: 1, max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_edits_get_the_same_verdict_without_the_cache(edits in prop::collection::vec(select(&EDITS[..]), 5)) {
        if !needs::redis() {
            return Ok(());
        }
        let project = Project::new(Python, POLICY);
        project.add_second_kind();
        project.edit(JOBS);
        let passed = project.verdict(&project.explore());
        prop_assert_eq!(passed.0, Exit::Passed);
        project.edit("echo first >> README.md");
        prop_assert!(project.explore().out.contains("reused: all tests"));
        for [edit, undo] in edits {
            project.edit(edit);
            let cached = project.verdict(&project.explore());
            prop_assert_eq!(cached, project.verdict(&project.explore_without_cache()), "{}", edit);
            project.edit(undo);
            prop_assert_eq!(&project.verdict(&project.explore()), &passed, "{}", undo);
        }
    }
}
