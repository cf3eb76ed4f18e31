//! Runs shell commands in real confinements.

#![expect(unsafe_code, reason = "a child enters its confinement before `exec`")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use rehearsal_core::private_dir::remove_tree;
use tempfile::TempDir;
use test_support::needs::Requirement;

use super::*;
use crate::{Scope, Table, contain_this_thread};

/// A project, a home directory and a directory outside them, each with the file `mine`.
struct Machine {
    root: TempDir,
    layers: TempDir,
    views: Option<Arc<Views>>,
}

impl Machine {
    /// Returns `None` if this machine lacks the mechanism.
    fn new(has_views: bool) -> Option<Self> {
        let root = tempfile::tempdir().unwrap();
        for directory in ["project/media", "project", "home", "outside"] {
            fs::create_dir_all(root.path().join(directory)).unwrap();
            fs::write(root.path().join(directory).join("mine"), "mine\n").unwrap();
        }
        let layers = tempfile::tempdir_in("/var/tmp").unwrap();
        let [project, home] = ["project", "home"].map(|name| root.path().join(name));
        let views = has_views.then(|| Views::open(layers.path(), Some(&project), &[home]));
        let views = views
            .transpose()
            .inspect_err(|error| Requirement::Namespaces.report_missing(error));
        let views = views.ok()?.map(Arc::new);
        if views.is_none() && !has_landlock() {
            Requirement::Landlock.report_missing("the kernel does not have it");
            return None;
        }
        Some(Self {
            root,
            layers,
            views,
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn confine(&self, layers: Layers, allowed: &[&str]) -> Arc<Confinement> {
        let sharing = Sharing {
            allowed: allowed.iter().map(|name| self.path(name)).collect(),
            ..Sharing::default()
        };
        Arc::new(Confinement::new(self.views.as_ref(), layers, sharing).unwrap())
    }

    /// Returns the output of `script`, which starts in the project.
    fn run(&self, files: &Arc<Confinement>, script: &str) -> String {
        let routes = Scope::new(Arc::default()).add(Table {
            files: Some(Arc::clone(files)),
            ..Table::new("worker")
        });
        let mut command = Command::new("sh");
        command
            .arg("-c")
            .arg(format!("cd \"$0\" && {{ {script}\n}}"))
            .arg(self.path("project"));
        let files = Arc::clone(files);
        let enter = move || Ok(files.enter()?);
        // SAFETY: entering a confinement does not allocate.
        unsafe { command.process_group(0).pre_exec(enter) };
        let run = move || contain_this_thread(routes).and_then(|()| command.output());
        String::from_utf8(std::thread::spawn(run).join().unwrap().unwrap().stdout).unwrap()
    }

    fn assert_unchanged(&self) {
        for directory in ["project/media", "project", "home", "outside"] {
            let file = self.path(directory).join("mine");
            assert_eq!(fs::read_to_string(&file).unwrap(), "mine\n");
            assert!(!file.metadata().unwrap().permissions().readonly());
            let count = fs::read_dir(self.path(directory)).unwrap().count();
            assert_eq!(
                count,
                1 + usize::from(directory == "project"),
                "{directory}"
            );
        }
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        remove_tree(self.layers.path()).unwrap();
    }
}

fn refused(machine: &Machine, files: &Confinement) -> Vec<PathBuf> {
    let relative = |path: &Path| path.strip_prefix(machine.root.path()).unwrap().to_owned();
    files
        .refusals()
        .iter()
        .map(|refusal| relative(&refusal.path))
        .collect()
}

#[test]
fn each_view_has_its_own_changes() {
    let Some(machine) = Machine::new(true) else {
        return;
    };
    let [one, other] = [(); 2].map(|()| machine.confine(Layers::Prepared, &[]));
    machine.run(
        &one,
        "echo more >> mine; rm -r media; echo new > ../home/new",
    );
    let show = "cat mine ../home/new; ls";
    assert_eq!(machine.run(&one, show), "mine\nmore\nnew\nmine\n");
    assert_eq!(machine.run(&other, show), "mine\nmedia\nmine\n");
    let changes = one.view().unwrap().changes().unwrap();
    let paths: Vec<_> = changes.into_iter().map(|change| change.path).collect();
    assert_eq!(
        paths,
        ["home/new", "project/media", "project/mine"].map(|name| machine.path(name))
    );
    machine.assert_unchanged();
}

#[test]
fn every_other_write_is_refused_and_named() {
    for has_views in [true, false] {
        let Some(machine) = Machine::new(has_views) else {
            continue;
        };
        let files = machine.confine(Layers::Prepared, &[]);
        let script =
            "cd ../outside; echo a >> mine; mkdir -p . new; rm -f mine missing; chmod 400 mine
            ln -s mine alias; mv mine moved; echo done > /dev/stdout 2> /dev/null";
        assert_eq!(machine.run(&files, script), "done\n");
        assert_eq!(
            refused(&machine, &files),
            ["outside/mine", "outside/new", "outside/alias"].map(PathBuf::from)
        );
        let refusals = files.refusals().into_iter();
        assert_eq!(
            refusals
                .map(|refusal| refusal.is_self_contained)
                .collect::<Vec<_>>(),
            [true, true, false]
        );
        machine.assert_unchanged();
    }
}

#[test]
fn without_views_the_project_is_refused_too() {
    let Some(machine) = Machine::new(false) else {
        return;
    };
    let files = machine.confine(Layers::Prepared, &[]);
    machine.run(&files, "rm media/mine; : > mine; mkdir __pycache__");
    assert_eq!(
        refused(&machine, &files),
        ["project/media/mine", "project/mine"].map(PathBuf::from)
    );
    machine.assert_unchanged();
}

#[test]
fn an_allowed_directory_is_the_real_one() {
    for has_views in [true, false] {
        let Some(machine) = Machine::new(has_views) else {
            continue;
        };
        let files = machine.confine(Layers::Prepared, &["project/media"]);
        machine.run(&files, "echo new > media/new");
        assert!(machine.path("project/media/new").exists());
        assert_eq!(files.shared(), [machine.path("project/media")].into());
        assert_eq!(
            files.written_for_real(),
            [machine.path("project/media/new")].into()
        );
    }
}

#[test]
fn a_rename_works_although_an_overlay_cannot_make_it() {
    let Some(machine) = Machine::new(true) else {
        return;
    };
    let files = machine.confine(Layers::Prepared, &[]);
    // Unlike `mv`, Perl does not copy a file if the call fails.
    let script = r#"perl -e 'rename "media", "old" and rename "../home/mine", "old/theirs" or die'; ls old ../home"#;
    assert_eq!(
        machine.run(&files, script),
        "../home:\n\nold:\nmine\ntheirs\n"
    );
    machine.assert_unchanged();
}

#[test]
fn a_view_starts_from_the_preparation() {
    let Some(machine) = Machine::new(true) else {
        return;
    };
    let preparing = machine.confine(Layers::Preparing, &[]);
    machine.run(
        &preparing,
        "echo seeded >> mine; mkdir seeds; echo 1 > seeds/a",
    );
    preparing.discard().unwrap();
    drop(preparing);
    let files = machine.confine(Layers::Prepared, &[]);
    let start = machine.run(&files, "cat mine seeds/a media/mine");
    assert_eq!(start, "mine\nseeded\n1\nmine\n");
    machine.assert_unchanged();
}

#[test]
fn later_views_get_only_the_compiled_code() {
    let Some(machine) = Machine::new(true) else {
        return;
    };
    let first = machine.confine(Layers::Prepared, &[]);
    machine.run(&first, "mkdir -p media/__pycache__ new/__pycache__; touch media/b media/__pycache__/a new/__pycache__/a");
    first.discard().unwrap();
    let second = machine.confine(Layers::Prepared, &[]);
    let expected = ".\n./media\n./media/__pycache__\n./media/__pycache__/a\n./media/mine\n./mine\n";
    assert_eq!(machine.run(&second, "find . | LC_ALL=C sort"), expected);
}

#[test]
fn a_file_of_another_group_can_be_changed() {
    let Some(mut machine) = Machine::new(true) else {
        return;
    };
    let own = nix::unistd::getegid();
    let groups = nix::unistd::getgroups().unwrap();
    let other = groups
        .into_iter()
        .find(|group| *group != own)
        .map_or(1, nix::unistd::Gid::as_raw);
    for name in ["project/media", "project/media/mine"] {
        // An ordinary user without a second group cannot have such a file.
        let _ = std::os::unix::fs::chown(machine.path(name), None, Some(other));
    }
    fs::set_permissions(
        machine.path("project/media"),
        fs::Permissions::from_mode(0o2775),
    )
    .unwrap();
    let layers = machine.layers.path().join("again");
    fs::create_dir(&layers).unwrap();
    machine.views = Some(Arc::new(
        Views::open(&layers, Some(&machine.path("project")), &[]).unwrap(),
    ));
    let files = machine.confine(Layers::Prepared, &[]);
    assert_eq!(
        machine.run(&files, "echo more >> media/mine; cat media/mine"),
        "mine\nmore\n"
    );
    machine.assert_unchanged();
}
