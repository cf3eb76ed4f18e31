//! Recognizes the programs on which the library has no effect.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// The type of the program header that names the dynamic loader, in elf(5).
const PT_INTERP: u64 = 3;

/// The reason why a program ignores the library.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unaffected {
    /// Go makes its own system calls, even if it also loads libc.
    #[error("it is a Go program")]
    Go,
    #[error("it is linked statically")]
    Static,
}

/// Returns why the executable at `path` ignores the library. Returns `None` for any other file.
pub fn inspect(path: &Path) -> Option<Unaffected> {
    let program = File::open(path).ok()?;
    let number = |at: u64, size: usize| {
        let mut bytes = [0; 8];
        program.read_exact_at(&mut bytes[..size], at).ok()?;
        Some(u64::from_le_bytes(bytes))
    };
    if number(0, 5)?.to_le_bytes()[..5] != *b"\x7fELF\x02" {
        return None;
    }
    let section_names = || {
        // elf(5): `e_shoff`, `e_shentsize` and `e_shstrndx`, and then `sh_offset` and `sh_size`.
        let header = number(0x28, 8)?.checked_add(number(0x3a, 2)? * number(0x3e, 2)?)?;
        let size = number(header.checked_add(0x20)?, 8)?.min(program.metadata().ok()?.len());
        let mut names = vec![0; size.try_into().ok()?];
        (program.read_exact_at(&mut names, number(header + 0x18, 8)?)).ok()?;
        Some(String::from_utf8_lossy(&names).into_owned())
    };
    if section_names()
        .is_some_and(|names| names.contains(".go.buildinfo") || names.contains(".gopclntab"))
    {
        return Some(Unaffected::Go);
    }
    // `e_phoff`, `e_phentsize` and `e_phnum`.
    let start = number(0x20, 8)?;
    let size = number(0x36, 2)?;
    let count = number(0x38, 2)?;
    let mut types = (0..count).map(|index| number(start.checked_add(index * size)?, 4));
    (!types.any(|segment_type| segment_type == Some(PT_INTERP))).then_some(Unaffected::Static)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_executable_without_a_loader_is_static() {
        let directory = tempfile::tempdir().unwrap();
        let inspect_bytes = |bytes: &[u8]| {
            std::fs::write(directory.path().join("program"), bytes).unwrap();
            inspect(&directory.path().join("program"))
        };
        let header = [&b"\x7fELF\x02"[..], &[0; 59]].concat();
        assert_eq!(inspect_bytes(&header), Some(Unaffected::Static));
        assert_eq!(inspect_bytes(b"#!/bin/sh\nexec worker\n"), None);
        assert_eq!(inspect(Path::new("/proc/self/exe")), None);
    }
}
