//! Compiles the files in `c/` into a shared library, which `src/library.rs` embeds.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::{env, fs};

fn sources() -> BTreeSet<PathBuf> {
    let entries = fs::read_dir("c").expect("the package has this directory");
    let paths = entries.flatten().map(|entry| entry.path());
    paths
        .filter(|path| path.extension() == Some("c".as_ref()))
        .collect()
}

fn main() {
    println!("cargo::rerun-if-changed=c");
    let variable = |name| env::var(name).expect("Cargo sets this variable");
    let output = PathBuf::from(variable("OUT_DIR")).join("preload.so");
    let target = variable("TARGET");
    let targets = ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu"];
    if !targets.contains(&target.as_str()) {
        // An empty library means that the harness does without it.
        return fs::write(output, []).expect("the output directory is writable");
    }
    let mut build = cc::Build::new();
    let mut compiler = build
        .std("gnu23")
        .opt_level(2)
        .debug(false)
        .get_compiler()
        .to_command();
    // The fortified headers define some of the functions that the library replaces. The headers
    // also declare some pointers as never null, although programs pass null.
    compiler.args(["-U_FORTIFY_SOURCE", "-fno-delete-null-pointer-checks"]);
    // On ARM64, these two features need symbols that musl lacks.
    compiler.arg("-fno-stack-protector");
    if target.starts_with("aarch64") {
        compiler.arg("-mno-outline-atomics");
    }
    // One wrapper must reach another even if the program has a function of the same name. Zig,
    // which builds the releases, lacks `-Bsymbolic-functions`.
    compiler.arg("-Wl,-Bsymbolic");
    compiler.args(["-shared", "-fPIC", "-s", "-Wl,--entry=probe"]);
    compiler.args(sources());
    compiler.args(["-ldl", "-lpthread", "-o"]);
    let status = compiler.arg(output).status();
    assert!(
        status.as_ref().is_ok_and(std::process::ExitStatus::success),
        "cannot compile the preloaded library: {status:?}"
    );
}
