//! Applies the search-and-replace entries in `patches/` to the source text, in memory. This is
//! called *weaving*. `README.md` in this directory describes the patch format.
//!
//! Every entry is matched against the original text, so entries do not depend on each other's
//! results. This module uses only `std`, because it is part of the build script.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The package's source after the patches for all mutants have been applied.
#[derive(Default)]
pub(crate) struct Woven {
    /// The text of each file, by its path relative to `src/`.
    pub(crate) sources: BTreeMap<PathBuf, String>,
    /// The names of all mutants that have an entry in a patch file.
    pub(crate) mutants: BTreeSet<String>,
    /// The entries that could not be applied.
    pub(crate) errors: Vec<Error>,
}

/// An entry that could not be applied.
#[derive(Debug)]
pub(crate) struct Error {
    pub(crate) kind: ErrorKind,
    mutants: Vec<String>,
    /// The source file, relative to `src/`.
    source: PathBuf,
    /// The line in the patch file, counted from 1.
    line: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    Malformed,
    NoSource,
    NoMatch,
    Ambiguous { matches: usize },
    NotInString,
    Overlap { line: usize },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let patch = self.source.with_extension("diff");
        write!(
            f,
            "cannot apply mutant `{}` (system/mutants/patches/{}:{}) to system/src/{}: ",
            self.mutants.join("`, `"),
            patch.display(),
            self.line,
            self.source.display(),
        )?;
        match self.kind {
            ErrorKind::Malformed => f.write_str(
                "the entry is malformed; write `@@ NAME`, then context, `-` lines, `+` lines and \
                 context, in that order",
            ),
            ErrorKind::NoSource => {
                f.write_str("the file does not exist; move the entry to where its code is now")
            }
            ErrorKind::NoMatch => f.write_str(
                "the search text was not found; update the entry's `-` and context lines to match \
                 the source",
            ),
            ErrorKind::Ambiguous { matches } => write!(
                f,
                "the search text matches {matches} places; add context until it matches one"
            ),
            ErrorKind::NotInString => f.write_str(
                "the search text is not inside a string literal; remove `sql` from the header or \
                 shorten the text",
            ),
            ErrorKind::Overlap { line } => write!(
                f,
                "the entry at line {line} replaces the same code; merge the two entries"
            ),
        }
    }
}

/// Reads the package at `root` and applies its patches to an in-memory copy of its source.
pub(crate) fn package(root: &Path) -> io::Result<Woven> {
    let sources = read_tree(&root.join("src"))?;
    let patches = read_tree(&root.join("mutants/patches"))?;
    Ok(weave(sources, &patches))
}

/// Reads all files under `root` into a map that is keyed by relative path. Skips hidden files.
pub(crate) fn read_tree(root: &Path) -> io::Result<BTreeMap<PathBuf, String>> {
    let mut files = BTreeMap::new();
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        for child in fs::read_dir(root.join(&directory))? {
            let child = child?;
            if child.file_name().as_encoded_bytes().starts_with(b".") {
                continue;
            }
            let path = directory.join(child.file_name());
            if child.path().is_dir() {
                directories.push(path);
            } else {
                files.insert(path, fs::read_to_string(child.path())?);
            }
        }
    }
    Ok(files)
}

/// Applies each patch `NAME.diff` to the source file `NAME.rs`.
pub(crate) fn weave(
    sources: BTreeMap<PathBuf, String>,
    patches: &BTreeMap<PathBuf, String>,
) -> Woven {
    let mut woven = Woven {
        sources,
        ..Woven::default()
    };
    for (path, patch) in patches {
        let path = path.with_extension("rs");
        let entries = parse(patch);
        let names = entries.iter().flat_map(|entry| entry.mutants.clone());
        woven.mutants.extend(names);
        let mut report = |entry: &Entry, kind| {
            woven.errors.push(Error {
                kind,
                mutants: entry.mutants.clone(),
                source: path.clone(),
                line: entry.line,
            });
        };
        match woven.sources.get_mut(&path) {
            Some(source) => *source = apply(source, &entries, report),
            None => {
                for entry in &entries {
                    report(entry, ErrorKind::NoSource);
                }
            }
        }
    }
    woven
}

/// One search-and-replace entry. The search text is `before`, `removed` and `after` together.
#[derive(Default)]
struct Entry {
    mutants: Vec<String>,
    line: usize,
    is_sql: bool,
    is_malformed: bool,
    before: String,
    removed: String,
    added: String,
    after: String,
}

fn parse(patch: &str) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    for (line, text) in (1..).zip(patch.lines()) {
        if text.trim().is_empty() || text.starts_with('#') {
            continue;
        }
        if let Some(header) = text.strip_prefix("@@ ") {
            let sql = header.strip_prefix("sql ");
            let names = sql.unwrap_or(header).split_whitespace();
            entries.push(Entry {
                mutants: names.map(str::to_owned).collect(),
                line,
                is_sql: sql.is_some(),
                ..Entry::default()
            });
        } else if let Some(entry) = entries.last_mut() {
            entry.push(text);
        } else {
            entries.push(Entry {
                line,
                is_malformed: true,
                ..Entry::default()
            });
        }
    }
    entries
}

impl Entry {
    fn push(&mut self, line: &str) {
        let (part, text) = match line.split_at_checked(1) {
            Some((" ", text)) if !self.has_change() => (&mut self.before, text),
            Some((" ", text)) => (&mut self.after, text),
            Some(("-", text)) if self.after.is_empty() => (&mut self.removed, text),
            Some(("+", text)) if self.after.is_empty() => (&mut self.added, text),
            _ => {
                self.is_malformed = true;
                return;
            }
        };
        part.push_str(text);
        part.push('\n');
    }

    fn has_change(&self) -> bool {
        !self.removed.is_empty() || !self.added.is_empty()
    }

    /// Finds the bytes of the source that this entry replaces.
    fn locate(&self, source: &Compact) -> Result<Range<usize>, ErrorKind> {
        let [before, removed, after] =
            [&self.before, &self.removed, &self.after].map(|part| Compact::new(part).bytes);
        let search = [before.as_slice(), &removed, &after].concat();
        let is_incomplete = self.mutants.is_empty() || search.is_empty() || !self.has_change();
        if self.is_malformed || is_incomplete {
            return Err(ErrorKind::Malformed);
        }
        let matches: Vec<usize> = (0..)
            .zip(source.bytes.windows(search.len()))
            .filter_map(|(index, window)| (window == search).then_some(index))
            .collect();
        let start = match matches[..] {
            [] => return Err(ErrorKind::NoMatch),
            [index] => index + before.len(),
            _ => {
                let matches = matches.len();
                return Err(ErrorKind::Ambiguous { matches });
            }
        };
        let first = source.offsets[start];
        Ok(match removed.len() {
            0 => first..first,
            length => first..source.offsets[start + length - 1] + 1,
        })
    }
}

/// Text with all whitespace removed, so that indentation and line breaks do not affect a match.
struct Compact {
    bytes: Vec<u8>,
    /// For each element of `bytes`, its offset in the original text. One extra element at the end
    /// holds the length of the original text.
    offsets: Vec<usize>,
}

impl Compact {
    fn new(text: &str) -> Self {
        let (mut offsets, bytes): (Vec<_>, Vec<_>) = text
            .bytes()
            .enumerate()
            .filter(|(_, byte)| !byte.is_ascii_whitespace())
            .unzip();
        offsets.push(text.len());
        Self { bytes, offsets }
    }
}

/// A range of the source and the text that takes its place.
struct Edit<'a> {
    entry: &'a Entry,
    range: Range<usize>,
    text: String,
}

fn apply(source: &str, entries: &[Entry], mut report: impl FnMut(&Entry, ErrorKind)) -> String {
    let compact = Compact::new(source);
    let mut edits: Vec<Edit<'_>> = Vec::new();
    for entry in entries {
        let outcome = entry.locate(&compact).and_then(|range| {
            if entry.is_sql {
                return add_statement(source, entry, range, &mut edits);
            }
            let text = format!("\n{}", entry.added);
            edits.push(Edit { entry, range, text });
            Ok(())
        });
        if let Err(kind) = outcome {
            report(entry, kind);
        }
    }
    // The sort is stable, so insertions at the same position stay in the order in which the patch
    // file lists them.
    edits.sort_by_key(|edit| (edit.range.start, edit.range.end));

    let mut woven = String::new();
    let (mut end, mut line) = (0, 0);
    for edit in edits {
        if edit.range.start < end {
            report(edit.entry, ErrorKind::Overlap { line });
            continue;
        }
        woven += &source[end..edit.range.start];
        woven += &edit.text;
        (end, line) = (edit.range.end, edit.entry.line);
    }
    woven + &source[end..]
}

/// Turns the string literal around `range` into `if mutant!(..) { "mutated" } else { "original" }`.
/// Each additional mutant that changes the same literal adds another `if` branch.
fn add_statement<'a>(
    source: &str,
    entry: &'a Entry,
    range: Range<usize>,
    edits: &mut Vec<Edit<'a>>,
) -> Result<(), ErrorKind> {
    let (head, tail) = (&source[..range.start], &source[range.end..]);
    let quotes = head.matches('"').count() - head.matches("\\\"").count();
    let is_inside = quotes % 2 == 1 && !entry.removed.contains('"');
    let (Some(open), Some(close), true) = (head.rfind('"'), tail.find('"'), is_inside) else {
        return Err(ErrorKind::NotInString);
    };
    let literal = open..range.end + close + 1;
    let mutated = [&head[open..], entry.added.trim(), &tail[..=close]].concat();
    let mut branches = String::new();
    for name in &entry.mutants {
        write!(branches, "if mutant!({name:?}) {{ {mutated} }} else ").expect("a string can grow");
    }
    let is_same = |edit: &&mut Edit<'_>| edit.entry.is_sql && edit.range == literal;
    match edits.iter_mut().find(is_same) {
        Some(edit) => edit.text.insert_str(0, &branches),
        None => edits.push(Edit {
            entry,
            text: format!("{branches}{{ {} }}", &source[literal.clone()]),
            range: literal,
        }),
    }
    Ok(())
}
