//! The stacks that `c/stacks.c` and `hooks/` record at each write to a socket.
//!
//! A process appends one line for each write:
//!
//! ```text
//! OWN_PORT PEER_PORT LAYER START END CALLBACK STACK
//! ```
//!
//! `START` and `END` count the bytes of the connection. `LAYER` is `wire`, or `tls` if they count the
//! bytes before encryption. `STACK` has a `FILE␟LINE␟FUNCTION␞` for each frame, from the innermost
//! on. An empty frame precedes the *origin*: the frames that started this task or callback. Java's
//! `STACK` is what `Arrays.toString` makes of a stack trace. That of a compiled program is
//! `@EXECUTABLE␟` and its return addresses in hex.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::io::Write as _;
use std::ops::Range;
use std::path::PathBuf;

pub use crate::frame::Frame;
use crate::go::Tables;
use crate::library::NODE_STACK_HOOK;
use crate::library::{Library, Variables, append, create_directory, write};

/// The files of the frames that run Python's event loop.
const EVENT_LOOP: [&str; 2] = ["asyncio/events.py", "asyncio/runners.py"];

/// The frames of one write, each list from the innermost on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stack {
    pub frames: Vec<Frame>,
    /// The frames that started the task or callback. It is `None` if `frames` has the whole thread.
    pub origin: Option<Vec<Frame>>,
    /// In Node, the callback that wrote on behalf of the origin. It is 0 in any other case.
    pub callback: u64,
    /// What a compiled program records instead of `frames`.
    pub native: Option<NativeStack>,
}

/// A stack that only the debug information of its program can explain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NativeStack {
    pub program: PathBuf,
    /// The return addresses as the program's file has them. Those in a shared library lie outside that file.
    pub addresses: Vec<u64>,
}

/// The place of a request's last byte in its connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The ports of the client and of the proxy.
    pub ports: (u16, u16),
    /// Bytes on the wire, one of which is that byte or ends its TLS record.
    pub wire: Range<u64>,
    /// With TLS, the byte's offset before encryption.
    pub decrypted: Option<u64>,
}

/// The files to which the processes of one rehearsal write. Dropping this value removes them.
#[derive(Debug)]
pub struct Recorder {
    library: Library,
    /// Every user can read these, because Node does not start without its hook.
    hooks: PathBuf,
    stacks: PathBuf,
}

/// The writes of one process.
#[derive(Debug, Default)]
pub struct Writes(BTreeMap<(u16, u16), Vec<Write>>);

#[derive(Debug)]
struct Write {
    is_decrypted: bool,
    bytes: Range<u64>,
    stack: Stack,
}

impl Recorder {
    /// Creates the directory for the stacks, under a `name` that is unique in the run.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn create(library: &Library, name: &str) -> io::Result<Self> {
        let hooks = library.stack_hooks();
        let stacks = library.private_directory().join(name);
        create_directory(&stacks, 0o755)?;
        let library = library.clone();
        Ok(Self {
            library,
            hooks,
            stacks,
        })
    }

    /// Returns the directories that a container must have at the same paths.
    pub fn directories(&self) -> [PathBuf; 2] {
        [self.hooks.clone(), self.stacks.clone()]
    }

    /// Adds the variables that make `process` record its writes. `packages` are the installed
    /// packages that belong to the application.
    ///
    /// # Errors
    /// Fails if the process's file cannot be created.
    pub fn attach(
        &self,
        process: &str,
        packages: &[String],
        variables: &mut Variables,
    ) -> io::Result<()> {
        let file = self.stacks.join(process);
        write(&file, b"", 0o622)?;
        self.library.preload(variables);
        variables.insert("REHEARSE_STACKS".into(), file.into());
        variables.insert("REHEARSE_PACKAGES".into(), packages.join(" ").into());
        // The hook comes first, and then loads the program's own `sitecustomize`.
        let mut path = OsString::from(&self.hooks);
        if let Some(own) = variables.remove(&OsString::from("PYTHONPATH")) {
            append(&mut path, ":", &own);
        }
        variables.insert("PYTHONPATH".into(), path);
        let hook = self.hooks.join(NODE_STACK_HOOK);
        let options = format!("--enable-source-maps --require \"{}\"", hook.display());
        append(
            variables.entry("NODE_OPTIONS".into()).or_default(),
            " ",
            options.as_ref(),
        );
        Ok(())
    }

    /// Returns a function that records a write of `process` if that is a Go program. It takes the thread
    /// that is stopped in the write, the connection's ports, and the positions of the bytes.
    pub fn for_go(&self, process: &str) -> impl Fn(i32, (u16, u16), Range<u64>) + use<> {
        let file = self.stacks.join(process);
        move |thread, (own, peer), bytes| {
            let Some(tables) = Tables::open(thread) else {
                return;
            };
            let frames = tables.stack(thread).into_iter();
            let frames: Vec<String> = frames
                .map(|frame| format!("{}\x1f{}\x1f{}\x1e", frame.file, frame.line, frame.function))
                .collect();
            // The origin is unknown, because a goroutine can write on behalf of another.
            let line = format!(
                "{own} {peer} wire {} {} 0 {}\x1e\n",
                bytes.start,
                bytes.end,
                frames.concat()
            );
            // A failure only loses a source line.
            let log = fs::File::options().append(true).open(&file);
            let _ = log.and_then(|mut log| log.write_all(line.as_bytes()));
        }
    }

    /// Returns what `process` has recorded so far.
    pub fn read(&self, process: &str) -> Writes {
        let bytes = fs::read(self.stacks.join(process)).unwrap_or_default();
        Writes::parse(&String::from_utf8_lossy(&bytes))
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        // The run's final cleanup removes the parent directory in any case.
        let _ = fs::remove_dir_all(&self.stacks);
    }
}

impl Writes {
    fn parse(text: &str) -> Self {
        let mut writes = Self::default();
        // A line without its newline is still being written.
        let lines = text.split_inclusive('\n');
        for (ports, write) in lines.filter_map(|line| parse_write(line.strip_suffix('\n')?)) {
            writes.0.entry(ports).or_default().push(write);
        }
        writes
    }

    /// Returns the stack of each write that may have sent the byte at `position`.
    pub fn stacks_at(&self, position: &Position) -> Vec<Stack> {
        let has_byte = |write: &&Write| match (write.is_decrypted, position.decrypted) {
            (true, offset) => offset.is_some_and(|offset| write.bytes.contains(&offset)),
            (false, _) => {
                write.bytes.start.max(position.wire.start) < write.bytes.end.min(position.wire.end)
            }
        };
        let writes = self.0.get(&position.ports).into_iter().flatten();
        writes
            .filter(has_byte)
            .map(|write| write.stack.clone())
            .collect()
    }
}

fn parse_write(line: &str) -> Option<((u16, u16), Write)> {
    let [own, peer, layer, start, end, callback, frames] =
        line.splitn(7, ' ').collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let mut stack = match frames.strip_prefix('[') {
        Some(java) => Stack {
            frames: calling_thread(java)?
                .split(", ")
                .filter_map(parse_java_frame)
                .collect(),
            ..Stack::default()
        },
        None if let Some(native) = frames.strip_prefix('@') => Stack {
            native: Some(parse_native(native)?),
            ..Stack::default()
        },
        None => parse_stack(frames),
    };
    stack.callback = callback.parse().ok()?;
    let write = Write {
        is_decrypted: layer == "tls",
        bytes: start.parse().ok()?..end.parse().ok()?,
        stack,
    };
    Some(((own.parse().ok()?, peer.parse().ok()?), write))
}

fn parse_native(text: &str) -> Option<NativeStack> {
    let (program, addresses) = text.split_once('\x1f')?;
    let addresses = addresses.split_whitespace();
    let addresses = addresses.map(|digits| u64::from_str_radix(digits, 16).ok());
    Some(NativeStack {
        program: program.into(),
        addresses: addresses.collect::<Option<_>>()?,
    })
}

fn parse_stack(text: &str) -> Stack {
    let mut stack = Stack::default();
    for item in text.split_terminator('\x1e') {
        let [file, line, function] = item.split('\x1f').collect::<Vec<_>>()[..] else {
            stack.origin.get_or_insert_default();
            continue;
        };
        stack
            .origin
            .as_mut()
            .unwrap_or(&mut stack.frames)
            .push(Frame {
                file: file.to_owned(),
                line: line.parse().unwrap_or_default(),
                function: function.to_owned(),
            });
    }
    // The frames outside the loop, such as `asyncio.run(main())`, are under every call.
    let is_loop = |frame: &Frame| EVENT_LOOP.iter().any(|suffix| frame.file.ends_with(suffix));
    if let Some(at) = stack.frames.iter().position(is_loop) {
        stack.frames.truncate(at);
        stack.origin.get_or_insert_default();
    }
    stack
}

/// Returns the frames of a Java write. If `stack` lists all threads, those are the frames of the only one that
/// waits for an HTTP response.
fn calling_thread(stack: &str) -> Option<&str> {
    const WAITS: [&str; 2] = [
        "HttpClientImpl.send(",
        "JdkClientHttpRequest.executeInternal(",
    ];
    let Some(threads) = stack.strip_prefix('[') else {
        return Some(stack);
    };
    let mut callers = threads
        .split("], [")
        .filter(|thread| WAITS.iter().any(|wait| thread.contains(wait)));
    match (callers.next(), callers.next()) {
        (Some(only), None) => Some(only),
        _ => None,
    }
}

/// Parses a frame such as `app//com.shop.Worker$1.run(Worker.java:12)`.
fn parse_java_frame(text: &str) -> Option<Frame> {
    let (method, place) = text.split_once('(')?;
    let (file, line) = place.split(')').next()?.split_once(':')?;
    let (class, function) = method.rsplit('/').next()?.rsplit_once('.')?;
    let package = class
        .rsplit_once('.')
        .map(|(package, _)| package.replace('.', "/") + "/");
    Some(Frame {
        file: package.unwrap_or_default() + file,
        line: line.parse().ok()?,
        function: function.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(frames: &[Frame]) -> Vec<String> {
        frames
            .iter()
            .map(|frame| format!("{}:{} {}", frame.file, frame.line, frame.function))
            .collect()
    }

    fn stack(text: &str) -> Stack {
        let text = text.replace(';', "\x1e").replace('|', "\x1f");
        parse_write(&format!("1 2 wire 0 9 0 {text}"))
            .unwrap()
            .1
            .stack
    }

    #[test]
    fn the_event_loop_ends_a_stack_but_not_its_origin() {
        let stack = stack(
            "/db.py|3|send;/lib/asyncio/events.py|80|_run;/app.py|9|<module>;;/app.py|5|ship;",
        );
        assert_eq!(places(&stack.frames), ["/db.py:3 send"]);
        assert_eq!(places(&stack.origin.unwrap()), ["/app.py:5 ship"]);
    }

    #[test]
    fn a_java_frame_gets_the_path_of_its_package() {
        let stack = stack(
            "[java.base/sun.nio.ch.Net.write0(Native Method), app//com.shop.Worker$1.run(Worker.java:12), App.main(App.java:4)]",
        );
        assert_eq!(
            places(&stack.frames),
            ["com/shop/Worker.java:12 run", "App.java:4 main"]
        );
        assert_eq!(stack.origin, None);
    }

    #[test]
    fn pipelined_requests_get_their_own_writes() {
        let writes =
            Writes::parse("1 2 wire 0 10 1 \n1 2 wire 10 20 2 \n1 3 tls 0 5 3 \n1 2 wire 20 30 4 ");
        let callbacks = |ports, wire, decrypted| {
            let stacks = writes.stacks_at(&Position {
                ports,
                wire,
                decrypted,
            });
            stacks
                .iter()
                .map(|stack| stack.callback)
                .collect::<Vec<_>>()
        };
        assert_eq!(callbacks((1, 2), 9..10, None), [1]);
        assert_eq!(callbacks((1, 2), 10..11, None), [2]);
        assert_eq!(callbacks((1, 2), 5..25, Some(0)), [1, 2]);
        assert_eq!(callbacks((1, 3), 700..800, Some(4)), [3]);
    }

    #[test]
    fn an_http_request_belongs_to_the_only_thread_that_awaits_one() {
        let caller = "HttpClientImpl.send(A.java:1), shop.Job.run(Job.java:7)";
        assert_eq!(
            calling_thread(&format!("[a.b(C.java:1)], [{caller}], []]")),
            Some(caller)
        );
        assert_eq!(calling_thread(&format!("[{caller}], [{caller}]]")), None);
    }
}
