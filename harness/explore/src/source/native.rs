//! Turns the return addresses of a compiled program into frames, with its debug information.

use std::collections::HashMap;
use std::path::PathBuf;

use addr2line::Loader;
use rehearsal_engine::rehearsal::{Frame, Stack};

/// The end of the path of the file in which tokio polls a task.
const TASK_POLL: &str = "/src/runtime/task/core.rs";

/// The programs that have been read so far.
#[derive(Default)]
pub(crate) struct Programs(HashMap<PathBuf, Option<Loader>>);

impl Programs {
    /// Fills in the frames of a native `stack`. Without debug information, it gets none.
    pub(crate) fn resolve(&mut self, stack: &mut Stack) {
        let Some(native) = stack.native.take() else {
            return;
        };
        let program = self.0.entry(native.program);
        let Some(program) = program.or_insert_with_key(|path| Loader::new(path).ok()) else {
            return;
        };
        // A return address is that of the next instruction, which can be on another line.
        let calls = native.addresses.iter().map(|next| next.saturating_sub(1));
        let frames = calls.flat_map(|address| frames_at(program, address));
        // The frames outside a task, such as those of `main`, are under the calls of every task.
        stack.frames = frames
            .take_while(|frame| !frame.file.ends_with(TASK_POLL))
            .collect();
        // The origin is unknown, because a task can write on behalf of another.
        stack.origin = Some(Vec::new());
    }
}

/// Returns the frames of the functions that are inlined at `address`, and then that of their caller.
fn frames_at(program: &Loader, address: u64) -> Vec<Frame> {
    let Ok(mut found) = program.find_frames(address) else {
        return Vec::new();
    };
    let frames = std::iter::from_fn(|| found.next().ok()?).filter_map(|frame| {
        let location = frame.location?;
        let name = frame
            .function
            .as_ref()
            .and_then(|name| name.demangle().ok());
        Some(Frame {
            file: location.file?.to_owned(),
            line: location.line.unwrap_or_default(),
            function: short_name(&name.unwrap_or_default()),
        })
    });
    frames.collect()
}

/// Returns the name of a function without its path and its types. A closure or an `async` body gets the name of the
/// function around it.
fn short_name(name: &str) -> String {
    let mut depth = 0_usize;
    let mut plain = name.replace("->", "");
    plain.retain(|letter| {
        depth += usize::from(letter == '<');
        let is_outside = depth == 0;
        depth = depth.saturating_sub(usize::from(letter == '>'));
        is_outside
    });
    let mut parts = plain.rsplit("::");
    let own = parts.find(|part| !part.is_empty() && !part.starts_with('{'));
    own.unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_has_the_name_that_its_source_shows() {
        for name in [
            "shop::save",
            "shop::save::{{closure}}",
            "<shop::Store<a::B> as shop::Orders>::save::{closure#0}",
            "shop::save::<fn() -> a::B>::{closure#0}",
        ] {
            assert_eq!(short_name(name), "save", "{name}");
        }
    }
}
