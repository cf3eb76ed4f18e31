use std::os::unix::fs::{PermissionsExt as _, symlink};

use rehearsal_containment::FileUse::{Appended, Checked, Linked, Read, Renamed, Written};
use rehearsal_containment::{FileLog, FileLogWriter};
use rehearsal_core::run_directory::RunDirectory;

use super::*;

const JOBS: &str = "LIMIT = 1\ndef setup():\n    a\ndef charge():\n    b\ndef unused():\n    c\n";
const RUN: &str = "the-run-id";

/// A repository with the project in `service`.
struct Project(tempfile::TempDir);

impl Project {
    fn new() -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        let sources = [
            "jobs.py",
            "untraced.py",
            "lazy.py",
            "out",
            "../libs/rules.py",
        ];
        for name in sources
            .into_iter()
            .chain(["one/a", "two/a", "../.git/HEAD"])
        {
            project.write(name, JOBS);
        }
        for directory in ["migrations", "reports"] {
            fs::create_dir(project.path(directory)).unwrap();
        }
        project.write("python", "");
        project.write(
            "run",
            &format!("#! {} -u", project.path("python").display()),
        );
        project.set_mode("run", 0o755);
        symlink("one", project.path("current")).unwrap();
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        let top = self.0.path().canonicalize().unwrap();
        top.join("service").join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path("")).unwrap();
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    fn set_mode(&self, name: &str, mode: u32) {
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(mode)).unwrap();
    }

    fn checkout(&self) -> Checkout {
        Checkout::new(&self.path("")).unwrap()
    }

    fn notes(&self, uses: &[(&str, FileUse)]) -> FileNotes {
        let log = FileLog::default();
        let mut writer = FileLogWriter::new(log.clone());
        for (name, usage) in uses {
            writer.note(1, self.path(name), *usage);
        }
        log.notes().unwrap()
    }

    fn inputs(&self, uses: &[(&str, FileUse)]) -> Inputs {
        Inputs::new(&self.notes(uses), RUN, &mut self.checkout()).unwrap()
    }

    /// Returns the inputs of the startup, and the additions of a job.
    fn record(&self) -> [Inputs; 2] {
        let startup = self.inputs(&STARTUP);
        let add = |uses: &[_]| startup.additions(&self.notes(uses), RUN, &mut self.checkout());
        assert_eq!(add(&STARTUP).unwrap().files, BTreeMap::new());
        let job = add(&[&STARTUP[..], &JOB].concat()).unwrap();
        [startup, job]
    }

    fn describe(&self, inputs: &Inputs) -> String {
        let change = inputs.find_change(&mut self.checkout());
        change.map_or_else(|| "same".to_owned(), |change| change.to_string())
    }
}

const STARTUP: [(&str, FileUse); 12] = [
    (".rehearse/searched", Checked),
    ("", Read),
    ("migrations", Read),
    ("run", Read),
    ("local.py", Checked),
    ("untraced.py", Checked),
    ("jobs.py", Checked),
    ("jobs.py/.rehearse/loaded", Checked),
    ("jobs.py/.rehearse/2", Checked),
    ("log", Appended),
    ("out", Written),
    ("the-run-id.pem", Read),
];
const JOB: [(&str, FileUse); 6] = [
    ("jobs.py/.rehearse/4", Checked),
    ("lazy.py", Checked),
    ("lazy.py/.rehearse/loaded", Checked),
    ("mail.txt", Read),
    ("../libs/rules.py", Read),
    ("../.git/HEAD", Read),
];

#[test]
fn a_change_affects_the_startup_or_a_job_or_nothing() {
    let whole = "jobs.py has changed";
    let top = "the top level of jobs.py has changed";
    let other = ["  c", "  d"];
    for (name, [old, new], expected) in [
        ("README.md", other, ["same", "same"]),
        ("migrations/__pycache__", other, ["same", "same"]),
        ("log", other, ["same", "same"]),
        ("out", other, ["same", "same"]),
        ("the-run-id.pem", other, ["same", "same"]),
        ("jobs.py", ["  b", "  d"], ["same", whole]),
        (
            "jobs.py",
            ["def unused", "def new():\n    d\ndef unused"],
            [top, whole],
        ),
        (
            "jobs.py",
            ["  a", "  d"],
            ["`setup` in jobs.py has changed", whole],
        ),
        ("jobs.py", ["= 1", "= 2"], [top, whole]),
        ("jobs.py", ["unused", "renamed"], [top, whole]),
        ("jobs.py", ["  c", "  (c"], [whole, whole]),
        ("untraced.py", other, ["untraced.py has changed", "same"]),
        ("python", other, ["python has changed", "same"]),
        ("lazy.py", other, ["same", "lazy.py has changed"]),
        (
            "../libs/rules.py",
            other,
            ["same", "../libs/rules.py has changed"],
        ),
        ("../.git/HEAD", other, ["same", "../.git/HEAD has changed"]),
        ("mail.txt", other, ["same", "mail.txt is new"]),
        ("local.py", other, ["local.py is new", "same"]),
        ("plugins/mail/retry.py", other, ["plugins is new", "same"]),
        (
            "migrations/2.sql",
            other,
            ["migrations/2.sql is new", "same"],
        ),
    ] {
        let recorded = Project::new().record();
        // This is another checkout, and the first one is gone.
        let project = Project::new();
        project.write(name, &JOBS.replace(old, new));
        let found = recorded.map(|inputs| project.describe(&inputs));
        assert_eq!(found, expected, "{name}: {new}");
    }
}

#[test]
fn a_mode_is_an_input_but_the_umask_is_not() {
    let project = Project::new();
    project.set_mode("out", 0o644);
    let inputs = project.inputs(&[("out", Checked)]);
    project.set_mode("out", 0o664);
    assert_eq!(project.describe(&inputs), "same");
    project.set_mode("out", 0o755);
    assert_eq!(project.describe(&inputs), "the mode of out has changed");
}

#[test]
fn the_target_of_each_link_on_the_way_is_an_input() {
    for path in ["current", "current/a", "two/../current/missing"] {
        let project = Project::new();
        let inputs = project.inputs(&[(path, Checked)]);
        fs::remove_file(project.path("current")).unwrap();
        symlink("two", project.path("current")).unwrap();
        assert_eq!(project.describe(&inputs), "current has changed", "{path}");
    }
}

#[test]
fn a_loop_of_links_ends() {
    let project = Project::new();
    symlink("loop", project.path("loop")).unwrap();
    assert_eq!(
        project.describe(&project.inputs(&[("loop/a", Read)])),
        "same"
    );
}

#[test]
fn a_use_that_cannot_be_followed_makes_the_whole_repository_an_input() {
    for (path, usage, is_whole) in [
        ("out", Renamed, false),
        ("made-by-the-job", Renamed, false),
        ("/proc/self/fd/3", Read, false),
        ("one", Renamed, true),
        ("current", Renamed, true),
        ("out", Linked, true),
        ("/proc/self/cwd/out", Read, true),
        ("/dev/fd/3/out", Read, true),
    ] {
        let project = Project::new();
        let inputs = project.inputs(&[(path, usage)]);
        assert_eq!(project.describe(&inputs), "same");
        project.write("../libs/rules.py", "");
        assert_eq!(project.describe(&inputs) != "same", is_whole, "{path}");
    }
}

#[test]
fn a_copy_without_git_is_compared_with_its_own_neighbors() {
    let [first, copy] = [Project::new(), Project::new()];
    for project in [&first, &copy] {
        fs::remove_dir_all(project.path("../.git")).unwrap();
    }
    let inputs = first.inputs(&[("../libs/rules.py", Read), ("/etc/passwd", Read)]);
    assert_eq!(copy.describe(&inputs), "same");
    fs::remove_file(copy.path("../libs/rules.py")).unwrap();
    assert_eq!(copy.describe(&inputs), "../libs/rules.py is gone");
}

#[test]
fn the_entries_of_the_temporary_directory_are_no_input() {
    let project = Project::new();
    let directory = std::env::temp_dir();
    let inputs = project.inputs(&[(directory.to_str().unwrap(), Read)]);
    let _other = tempfile::tempdir().unwrap();
    assert_eq!(project.describe(&inputs), "same");
}

#[test]
fn samples_are_no_input_of_a_process_that_lists_them() {
    let project = Project::new();
    project.write("rehearsal-samples/old.json", "");
    let inputs = project.inputs(&[("", Read), ("rehearsal-samples", Read)]);
    project.write("rehearsal-samples/new.json", "");
    assert_eq!(project.describe(&inputs), "same");
}

#[test]
fn reports_are_no_input_but_other_files_beside_them_are() {
    let project = Project::new();
    let run = |name: &str| {
        drop(RunDirectory::create(&project.path("reports").join(name)).unwrap());
        project.write(&format!("reports/{name}/report.txt"), name);
        let _ = fs::remove_file(project.path("reports/latest"));
        symlink(name, project.path("reports/latest")).unwrap();
    };
    run("20270101-000000-aaaaaa");
    let inputs = project.inputs(&[("out", Linked), ("reports/latest/report.txt", Read)]);
    run("20270102-000000-bbbbbb");
    assert_eq!(project.describe(&inputs), "same");
    project.write("reports/tasks.py", "");
    assert_eq!(project.describe(&inputs), "reports/tasks.py is new");
}

#[test]
fn a_file_or_a_function_outside_the_inputs_is_unknown() {
    let project = Project::new();
    let [startup, job] = project.record();
    let find = |known: &[&Inputs], further: &[_]| {
        let notes = project.notes(&[&STARTUP[..], further].concat());
        let found = Inputs::find_unknown(known, &notes, RUN, &mut project.checkout());
        found.unwrap().map(|path| path.display().to_string())
    };
    assert_eq!(find(&[&startup, &job], &JOB), None);
    assert_eq!(find(&[&startup], &[("missing", Read)]), None);
    assert_eq!(find(&[&startup], &JOB[..1]).unwrap(), "jobs.py");
    assert_eq!(
        find(&[&startup, &job], &[("current/a", Read)]).unwrap(),
        "one/a"
    );
}

#[test]
fn a_file_that_changes_during_the_run_rules_out_the_cache() {
    let project = Project::new();
    let [startup, _] = project.record();
    assert!(startup.check_unchanged_since(SystemTime::now()).is_ok());
    let file = fs::File::open(project.path("jobs.py")).unwrap();
    file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let inputs = project.inputs(&[("jobs.py", Read)]);
    let started = SystemTime::UNIX_EPOCH + Duration::from_secs(1);
    assert!(inputs.check_unchanged_since(started).is_err());
}
