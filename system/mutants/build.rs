//! If the `mutants` feature is enabled, writes a copy of the source to `OUT_DIR`, with the patches
//! for all mutants applied. Otherwise, does nothing.

#[cfg(feature = "mutants")]
mod weave;

#[cfg(not(feature = "mutants"))]
fn main() {
    println!("cargo::rerun-if-changed=mutants/build.rs");
}

#[cfg(feature = "mutants")]
fn main() -> std::io::Result<()> {
    use std::fs;
    use std::path::{Path, PathBuf};

    for input in ["src", "migrations", "mutants"] {
        println!("cargo::rerun-if-changed={input}");
    }
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR"));
    let write = |path: &Path, text: &str| {
        let path = out.join(path);
        fs::create_dir_all(path.parent().expect("the path is inside OUT_DIR"))?;
        fs::write(path, text)
    };

    let woven = weave::package(Path::new("."))?;
    for error in &woven.errors {
        println!("cargo::error={error}");
    }
    for (path, text) in &woven.sources {
        write(&Path::new("src").join(path), text)?;
    }
    // Copy the migrations too, because the copied source includes them by a relative path.
    for (path, text) in weave::read_tree(Path::new("migrations"))? {
        write(&Path::new("migrations").join(path), &text)?;
    }

    // Strip inner attributes, including `//!` comments, because `include!` does not accept them.
    let library: Vec<&str> = woven.sources[Path::new("lib.rs")]
        .lines()
        .filter(|line| !line.starts_with("//!") && !line.starts_with("#!["))
        .collect();
    write(Path::new("src/lib.rs"), &library.join("\n"))?;
    let switch = include_str!("switch.rs");
    write(
        Path::new("root.rs"),
        &format!("{switch}\ninclude!(\"src/lib.rs\");\n"),
    )
}
