//! Files of text that is appended in parts, each compressed by itself.
//!
//! Such a file is an ordinary gzip file. If its writer is killed, or its disk is full, only the last part
//! is cut off.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;

/// Compresses one part.
pub(crate) fn pack(text: &str) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    let written = packed.write_all(text.as_bytes());
    let packed = written.and_then(|()| packed.finish());
    packed.expect("memory takes every write")
}

/// Replaces the file at `path` in one step, and returns it for further parts.
pub(crate) fn replace<'a>(
    path: &Path,
    parts: impl IntoIterator<Item = &'a [u8]>,
) -> io::Result<File> {
    let unfinished = path.with_extension("partial");
    let write = || {
        let mut file = File::create(&unfinished)?;
        for part in parts {
            file.write_all(part)?;
        }
        fs::rename(&unfinished, path)?;
        Ok(file)
    };
    write().inspect_err(|_| drop(fs::remove_file(&unfinished)))
}

/// Returns the text of the file at `path`, without a last line that was cut off.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Err(error) = MultiGzDecoder::new(File::open(path)?).read_to_end(&mut bytes) {
        let end = bytes.iter().rposition(|byte| *byte == b'\n');
        let end = end.filter(|_| error.kind() == io::ErrorKind::UnexpectedEof);
        bytes.truncate(end.ok_or(error)? + 1);
    }
    String::from_utf8(bytes).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_cut_at_any_byte_has_its_whole_parts() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file.gz");
        let [first, second] = ["one\n", "twö\n"].map(pack);
        for length in 0..second.len() {
            replace(&path, [&first[..], &second[..length]]).unwrap();
            let text = read(&path).unwrap();
            assert!(text == "one\n" || text == "one\ntwö\n", "{length}: {text}");
        }
    }

    #[test]
    fn a_changed_byte_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file.gz");
        let mut parts = ["one\n", "two\n"].map(pack).concat();
        let checksum = parts.len() - 8;
        parts[checksum] ^= 1;
        replace(&path, [&parts[..]]).unwrap();
        assert!(read(&path).is_err());
    }
}
