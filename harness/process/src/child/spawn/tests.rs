//! Tests for spawning processes.

use std::io::Seek as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use super::*;

fn launch(command: &[&str], directory: &Path, path: Option<&str>) -> Launch {
    let output = tempfile::tempfile().unwrap();
    Launch {
        program: command[0].into(),
        arguments: command[1..].iter().map(OsString::from).collect(),
        variables: path
            .iter()
            .map(|path| ("PATH".into(), path.into()))
            .collect(),
        directory: directory.to_owned(),
        stdin: File::open("/dev/null").unwrap().into(),
        stdout: output.try_clone().unwrap(),
        stderr: output,
        account: None,
        memory: None,
        marker: None,
        isolation: Isolation::Group,
        files: None,
    }
}

fn output(launch: Launch) -> io::Result<String> {
    let mut output = launch.stdout.try_clone()?;
    assert_eq!(reap(launch.spawn()?), ExitOutcome::Code(0));
    output.rewind()?;
    io::read_to_string(output)
}

fn script(path: &Path, text: &str, mode: u32) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    // Let another process write the script. If this process opened the file, a child of a
    // concurrent test could inherit the descriptor, and running the script would fail with
    // `ETXTBSY`.
    let write = [
        "sh",
        "-c",
        r#"echo "$1" > "$0""#,
        path.to_str().unwrap(),
        text,
    ];
    output(launch(&write, "/".as_ref(), None)).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

#[test]
fn searches_child_path_and_directory() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    script(
        &directory.join("locked/tool"),
        "#!/bin/sh\necho locked",
        0o644,
    );
    script(&directory.join("open/tool"), "#!/bin/sh\necho open", 0o755);
    script(&directory.join("tool"), "echo for the shell", 0o755);
    let found = |path| output(launch(&["tool"], directory, path)).map_err(|error| error.kind());
    assert_eq!(found(Some("absent:tool:locked:open")).unwrap(), "open\n");
    assert_eq!(found(Some("absent:")).unwrap(), "for the shell\n");
    assert_eq!(
        found(Some("locked:absent")),
        Err(io::ErrorKind::PermissionDenied)
    );
    assert_eq!(found(None), Err(io::ErrorKind::NotFound));
}

#[test]
fn failed_spawn_leaves_no_child() {
    let kind = |launch: Launch| launch.spawn().unwrap_err().kind();
    let missing_directory = launch(&["true"], "/no/such/directory".as_ref(), None);
    assert_eq!(kind(missing_directory), io::ErrorKind::NotFound);
    let nul = launch(&["true", "a\0b"], "/".as_ref(), None);
    assert_eq!(kind(nul), io::ErrorKind::InvalidInput);
    // Some kernels do not provide `/proc/thread-self/children`.
    let children = fs::read_to_string("/proc/thread-self/children");
    assert_eq!(children.unwrap_or_default(), "");
}

#[test]
fn resets_signals_in_child_only() {
    let mask = SigSet::from(Signal::SIGUSR1);
    mask.thread_set_mask().unwrap();
    let command = ["grep", "-E", "^Sig(Blk|Ign)", "/proc/self/status"];
    let sets = output(launch(&command, "/".as_ref(), None)).unwrap();
    let sets = sets.lines().map(|line| &line[line.len() - 7..]);
    assert_eq!(sets.collect::<Vec<_>>(), ["0000000", "0000000"]);
    assert_eq!(SigSet::thread_get_mask().unwrap(), mask);
}

#[test]
fn script_without_shebang_accepts_many_arguments() {
    let directory = tempfile::tempdir().unwrap();
    script(&directory.path().join("count"), "echo $#", 0o755);
    let mut command = vec!["x"; 50_001];
    command[0] = "./count";
    let counted = output(launch(&command, directory.path(), None));
    assert_eq!(counted.unwrap(), "50000\n");
}
