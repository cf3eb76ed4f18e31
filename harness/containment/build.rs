//! Compiles `c/launcher.c` into a static program, which `src/container.rs` embeds.

use std::path::PathBuf;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-changed=c");
    let variable = |name| env::var(name).expect("Cargo sets this variable");
    let output = PathBuf::from(variable("OUT_DIR")).join("launcher");
    let is_supported = variable("CARGO_CFG_TARGET_OS") == "linux"
        && ["x86_64", "aarch64"].contains(&variable("CARGO_CFG_TARGET_ARCH").as_str());
    if !is_supported {
        return fs::write(output, []).expect("the output directory is writable");
    }
    let mut build = cc::Build::new();
    build.std("gnu23").opt_level(2).debug(false);
    // Nothing sets up thread-local storage, which the stack protector reads.
    build.flags([
        "-ffreestanding",
        "-fno-stack-protector",
        "-U_FORTIFY_SOURCE",
    ]);
    // Linking is a separate step, because Zig, which builds the releases, finds no headers with `-nostdlib`.
    let objects = build.file("c/launcher.c").compile_intermediates();
    let mut linker = build.get_compiler().to_command();
    linker.args(["-nostdlib", "-static", "-s"]).args(objects);
    let status = linker.arg("-o").arg(output).status();
    assert!(
        status.as_ref().is_ok_and(std::process::ExitStatus::success),
        "cannot link the launcher: {status:?}"
    );
}
