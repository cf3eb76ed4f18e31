//! Helpers for reading and formatting text.

use std::fmt::Display;
use std::io;
use std::path::Path;

/// Reads a UTF-8 text file that a person has written, without its byte order mark and with `\n` as its line end.
///
/// # Errors
/// Fails if the file cannot be read or is not valid UTF-8. For invalid UTF-8, the error includes
/// the line number.
pub fn read(path: &Path) -> io::Result<String> {
    let bytes = std::fs::read(path)?;
    let text = String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let utf16_boms = [&[0xff, 0xfe][..], &[0xfe, 0xff]];
        let reason = if utf16_boms
            .iter()
            .any(|mark| error.as_bytes().starts_with(mark))
        {
            "the file is UTF-16; convert it to UTF-8".to_owned()
        } else {
            let line = valid.split(|byte| *byte == b'\n').count();
            format!("line {line} is not valid UTF-8")
        };
        io::Error::new(io::ErrorKind::InvalidData, reason)
    })?;
    Ok(text
        .trim_start_matches('\u{feff}')
        .replace("\r\n", "\n")
        .replace('\r', "\n"))
}

/// Formats a count and a noun, such as `1 message` or `2 messages`. The plural is formed by adding
/// `s`.
pub fn plural<N: Copy + Display + PartialEq + From<u8>>(count: N, noun: &str) -> String {
    let suffix = if count == N::from(1) { "" } else { "s" };
    format!("{count} {noun}{suffix}")
}

/// Joins items with commas. A long list is truncated, as in `a, b, c, d and 3 more`.
pub fn short_list(items: impl IntoIterator<Item: Display>) -> String {
    const MAX_ITEMS: usize = 4;
    let mut items = items.into_iter();
    let shown = items.by_ref().take(MAX_ITEMS).map(|item| item.to_string());
    let shown = shown.collect::<Vec<_>>().join(", ");
    match items.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

pub fn hex(bytes: &[u8]) -> String {
    let digit = |nibble: u8| char::from(b"0123456789abcdef"[usize::from(nibble)]);
    let mut hex = String::with_capacity(bytes.len() * 2);
    for byte in bytes {
        hex.extend([digit(byte >> 4), digit(byte & 0xf)]);
    }
    hex
}

/// Returns the message of the innermost source error. The outer errors of an HTTP client often only
/// repeat the URL.
pub fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_any_line_end_and_no_byte_order_mark() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "\u{feff}a\r\nb\rc\n").unwrap();
        assert_eq!(read(file.path()).unwrap(), "a\nb\nc\n");
    }

    #[test]
    fn reports_line_of_invalid_utf8() {
        let directory = tempfile::tempdir().unwrap();
        let read_bytes = |bytes: &[u8]| {
            let path = directory.path().join("it");
            std::fs::write(&path, bytes).unwrap();
            read(&path).map_err(|error| error.to_string())
        };
        assert_eq!(read_bytes("a\nü\n".as_bytes()), Ok("a\nü\n".to_owned()));
        let second = read_bytes(b"a\n\xfcber\n").unwrap_err();
        assert_eq!(second, "line 2 is not valid UTF-8");
        assert_eq!(
            read_bytes(b"\xff\xfea\0").unwrap_err(),
            "the file is UTF-16; convert it to UTF-8"
        );
    }
}
