//! Opens many simultaneous connections to one proxy and checks the replies and the memory use. The
//! `CROWD` environment variable sets the number of connections. The default is 1,200, which exceeds
//! the usual limit of 1,024 open files.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::python::{PythonFixture, copy_dir, output_text};

const CROWD: PythonFixture = PythonFixture {
    directory: "crowd",
    imports: "",
};

#[test]
fn serves_many_connections_with_default_file_limit() {
    let root = TempDir::new().unwrap();
    copy_dir(&CROWD.source(), root.path());
    if let Ok(size) = std::env::var("CROWD") {
        let manifest = root.path().join("rehearsal.yaml");
        let text = fs::read_to_string(&manifest).unwrap();
        let text = text.replace("default: 1200", &format!("default: {size}"));
        fs::write(manifest, text).unwrap();
    }
    let output = Command::new("sh")
        .args(["-c", "ulimit -S -n 1024 && exec \"$0\""])
        .arg(env!("CARGO_BIN_EXE_rehearse"))
        .current_dir(root.path())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
}
