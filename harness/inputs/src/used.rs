//! Turns the paths that processes have asked for into the files that they have reached.
//!
//! | The processes | Also used |
//! |---|---|
//! | Followed a symbolic link | The link |
//! | Ran a script | The interpreter on its first line |
//! | Renamed a directory, or made a link to one | All that is in it |
//! | Did that, or anything else after which a path says too little | The whole repository |

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rehearsal_containment::{FileNote, FileNotes, FileUse, is_tool_cache};

use crate::checkout::{Checkout, End, SAMPLES};

/// To compare a directory with more files or bytes takes longer than most tests.
const MAX_FILES: usize = 50_000;
const MAX_BYTES: u64 = 1 << 30;
/// Linux reads this much of a script's first line.
const MAX_FIRST_LINE_LEN: u64 = 256;

/// Returns the files behind the `notes` of the run with the ID `run`. No path leads through a link.
///
/// # Errors
/// If a whole directory counts, and it is too large.
pub(crate) fn used_files(
    notes: &FileNotes,
    run: &str,
    checkout: &mut Checkout,
) -> io::Result<FileNotes> {
    let mut used = Used {
        checkout,
        run,
        files: FileNotes::new(),
        trees: Vec::new(),
    };
    for (path, note) in notes {
        used.add(path, note);
    }
    used.add_trees()?;
    Ok(used.files)
}

struct Used<'a> {
    checkout: &'a mut Checkout,
    run: &'a str,
    files: FileNotes,
    /// The directories whose whole content counts, until that has been added.
    trees: Vec<PathBuf>,
}

impl Used<'_> {
    fn add(&mut self, path: &Path, note: &FileNote) {
        if note.usage == FileUse::Appended || self.is_never_input(path) {
            return;
        }
        let route = self.checkout.follow(path);
        let is_link = route.stops.last().is_some_and(|last| last == path);
        for stop in route.stops {
            self.insert(stop, &FileNote::default());
        }
        let file = match route.end {
            End::File(file) => file,
            End::Ignored => return,
            End::Unknown => return self.trees.push(self.checkout.repository().to_owned()),
        };
        let found = self.checkout.metadata(&file);
        let is_directory = found.as_ref().is_some_and(std::fs::Metadata::is_dir);
        // A relative link means another file once it has moved, with its directory or without.
        let moves_links = note.usage == FileUse::Renamed && (is_directory || is_link);
        if moves_links || note.usage == FileUse::Linked {
            self.trees.push(self.checkout.repository().to_owned());
            self.trees.extend(is_directory.then(|| file.clone()));
        }
        let is_program = found.is_some_and(|found| found.is_file() && found.mode() & 0o111 != 0);
        let is_new = self.insert(file.clone(), note);
        if is_new
            && is_program
            && let Some(program) = interpreter(&file)
        {
            let program = self.checkout.root().join(program);
            self.add(&program, &FileNote::new(FileUse::Read));
        }
    }

    /// Returns whether `file` is an input that was not known.
    fn insert(&mut self, file: PathBuf, note: &FileNote) -> bool {
        // Resolving a path checks each directory above it.
        let is_above = self.checkout.root().starts_with(&file) && note.usage < FileUse::Read;
        // Every program changes the entries of this directory. The files that were used in it count by themselves.
        let is_shared = file == std::env::temp_dir();
        if is_above || is_shared || self.is_never_input(&file) {
            return false;
        }
        let is_new = !self.files.contains_key(&file);
        self.files.entry(file).or_default().merge(note);
        is_new
    }

    fn is_never_input(&self, path: &Path) -> bool {
        let own = self.checkout.name_of(path);
        // The harness's own files, such as its certificate, are new in each run.
        is_tool_cache(&own) || own.starts_with(SAMPLES) || own.to_string_lossy().contains(self.run)
    }

    fn add_trees(&mut self) -> io::Result<()> {
        let read = FileNote::new(FileUse::Read);
        let mut visited = BTreeSet::new();
        let mut files = 0;
        let mut bytes = 0;
        while let Some(top) = self.trees.pop() {
            let mut pending = vec![top.clone()];
            while let Some(path) = pending.pop() {
                self.add(&path, &read);
                let End::File(file) = self.checkout.follow(&path).end else {
                    continue;
                };
                if self.is_never_input(&file) || !visited.insert(file.clone()) {
                    continue;
                }
                files += 1;
                bytes += self.checkout.metadata(&file).map_or(0, |found| found.len());
                if files > MAX_FILES || bytes > MAX_BYTES {
                    return Err(io::Error::other(format!(
                        "after a link or a rename, all of {} counts, which has over {MAX_FILES} files or 1 GiB",
                        top.display()
                    )));
                }
                let entries = self.checkout.entries(&file).into_iter();
                pending.extend(entries.map(|name| file.join(name)));
            }
        }
        Ok(())
    }
}

/// Returns the program that the kernel loads for `script`. No system call names it.
fn interpreter(script: &Path) -> Option<PathBuf> {
    let mut start = Vec::new();
    let mut file = File::open(script).ok()?.take(MAX_FIRST_LINE_LEN);
    file.read_to_end(&mut start).ok()?;
    let line = start.strip_prefix(b"#!")?.trim_ascii_start();
    let program = line.split(u8::is_ascii_whitespace).next()?;
    Some(OsStr::from_bytes(program).into())
}
