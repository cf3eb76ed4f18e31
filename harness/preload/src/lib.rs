//! The library that is preloaded into the system's processes, and the files that it shares with the
//! harness. The library is written in C, and has four independent parts:
//!
//! | Part | Job | The harness's side |
//! |---|---|---|
//! | `c/clock.h` and the files that it lists | Follows a clock that skips time | The `clock` crate |
//! | `c/trust.c` | Trusts the certificates of the proxies | [`Library::trust`] |
//! | `c/stacks.c`, `hooks/` | Records the stack of each write to a socket | [`stacks`] |
//! | `c/coverage.c`, `hooks/coverage.rb` | Reports the functions that run | [`Library::ask_for_coverage`] |
//!
//! The library holds no policy. It reads what the harness has decided, and reports what it has seen.

mod frame;
pub mod go;
mod library;
pub mod stacks;

pub use library::{Library, Variables};
