//! Makes Cargo compile crates such as `regex` and `serde_json` once instead of twice.
//!
//! Cargo resolves the features of procedural macros and build scripts separately from those of the
//! program. It compiles a crate twice if the two sets differ. The `build-dependencies` of this
//! crate make them equal. Nothing depends on this crate, and it has no build script, so it adds
//! nothing to the build. `cargo tree --duplicates` lists the crates that are still compiled twice.
