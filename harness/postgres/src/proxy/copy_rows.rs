//! Parses the rows of a `COPY` as they are forwarded, to find the IDs in them.

use bytes::Bytes;
use rehearsal_core::sql::CopyFormat;

use super::message::{Format, Value};
use super::value;
use super::{Bind, CopiedRows};

/// The maximum number of rows to keep.
const MAX_ROWS: usize = 10_000;

/// The maximum total size of the rows to keep, in bytes.
const MAX_BYTES: usize = 4 << 20;

/// The signature at the start of a binary `COPY`.
const SIGNATURE: &[u8] = b"PGCOPY\n\xff\r\n\0";

/// An incremental parser for `COPY` data.
#[derive(Debug)]
pub(super) struct RowReader {
    format: CopyFormat,
    /// The bytes of an incomplete row.
    pending: Vec<u8>,
    /// The number of bytes at the start of `pending` that were already searched for the end of the
    /// row.
    scanned: usize,
    quoted: bool,
    is_past_header: bool,
    ended: bool,
    kept_bytes: usize,
    copied: CopiedRows,
}

/// The result of parsing the next row.
enum Next {
    /// A row and its length in bytes.
    Row(Vec<Bind>, usize),
    /// A header to skip, and its length in bytes.
    Skip(usize),
    /// More bytes are needed.
    Partial,
    /// The end-of-data marker.
    End,
    Malformed,
}

impl RowReader {
    pub(super) fn new(format: CopyFormat) -> Self {
        Self {
            format,
            pending: Vec::new(),
            scanned: 0,
            quoted: false,
            is_past_header: false,
            ended: false,
            kept_bytes: 0,
            copied: CopiedRows::default(),
        }
    }

    /// Parses the next bytes from the client.
    pub(super) fn push(&mut self, bytes: &[u8]) {
        if self.ended || self.copied.is_truncated {
            return;
        }
        self.pending.extend_from_slice(bytes);
        let mut read = 0;
        while !self.ended && !self.copied.is_truncated {
            match self.next(read) {
                Next::Partial => break,
                Next::End => self.ended = true,
                Next::Malformed => self.copied.is_truncated = true,
                Next::Skip(length) => read += length,
                Next::Row(row, length) => {
                    read += length;
                    self.kept_bytes += length;
                    self.copied.rows.push(row);
                    self.copied.is_truncated =
                        self.copied.rows.len() >= MAX_ROWS || self.kept_bytes >= MAX_BYTES;
                }
            }
        }
        self.pending.drain(..read);
        if self.copied.is_truncated || self.ended {
            self.pending = Vec::new();
        } else if self.pending.len() > MAX_BYTES {
            self.copied.is_truncated = true;
            self.pending = Vec::new();
        }
    }

    /// Returns all parsed rows.
    pub(super) fn finish(mut self) -> CopiedRows {
        // The last line may not end with a newline.
        if !self.pending.is_empty() && self.format != CopyFormat::Binary {
            self.push(b"\n");
        }
        self.copied.is_truncated |= !self.pending.is_empty();
        self.copied
    }

    fn next(&mut self, from: usize) -> Next {
        match self.format {
            CopyFormat::Binary => self.binary(from),
            CopyFormat::Text { delimiter } => match self.line(from, None) {
                None => Next::Partial,
                Some(end) => self.row(from, end, |line| text_fields(line, delimiter)),
            },
            CopyFormat::Csv {
                delimiter,
                quote,
                escape,
                header,
            } => match self.line(from, Some((quote, escape))) {
                None => Next::Partial,
                Some(end) if header && !self.is_past_header => {
                    self.is_past_header = true;
                    Next::Skip(end - from)
                }
                Some(end) => self.row(from, end, |line| csv_fields(line, delimiter, quote, escape)),
            },
        }
    }

    fn row(&self, from: usize, end: usize, fields: impl Fn(&str) -> Vec<Bind>) -> Next {
        let line = &self.pending[from..end - 1];
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if line == b"\\." {
            return Next::End;
        }
        match std::str::from_utf8(line) {
            Ok(line) => Next::Row(fields(line), end - from),
            Err(_) => Next::Malformed,
        }
    }

    /// Finds the end of the line that starts at `from`, resuming where the previous scan stopped.
    ///
    /// Returns the position after the newline. `quotes` holds the quote and escape characters of
    /// CSV, and is `None` for the text format, in which a backslash escapes the next byte. If an
    /// escape is the last byte so far, the scan stops before it.
    fn line(&mut self, from: usize, quotes: Option<(char, char)>) -> Option<usize> {
        let mut at = from + std::mem::take(&mut self.scanned);
        while let Some(byte) = self.pending.get(at) {
            match (quotes, *byte) {
                (None, b'\\') if at + 1 == self.pending.len() => break,
                (None, b'\\') => at += 1,
                (Some((quote, escape)), byte)
                    if self.quoted && escape != quote && char::from(byte) == escape =>
                {
                    if at + 1 == self.pending.len() {
                        break;
                    }
                    at += 1;
                }
                (Some((quote, _)), byte) if char::from(byte) == quote => {
                    self.quoted = !self.quoted;
                }
                (_, b'\n') if !self.quoted => return Some(at + 1),
                _ => {}
            }
            at += 1;
        }
        self.scanned = at - from;
        None
    }

    /// Parses the header or the next row of the binary format. The header is `SIGNATURE`, 4 bytes
    /// of flags, and an extension with a 4-byte length. A row is a 2-byte count of fields, and each
    /// field has a 4-byte length. A negative count ends the data, and a negative length is `NULL`.
    fn binary(&mut self, from: usize) -> Next {
        let mut fields = Fields(&self.pending[from..]);
        let length = fields.0.len();
        if !self.is_past_header {
            let Some(extension) = fields.take(SIGNATURE.len() + 8) else {
                return Next::Partial;
            };
            let size = usize::try_from(
                Fields(&extension[SIGNATURE.len() + 4..])
                    .number()
                    .unwrap_or(0),
            );
            if !extension.starts_with(SIGNATURE) || size.is_err() {
                return Next::Malformed;
            }
            if fields.take(size.unwrap_or(0)).is_none() {
                return Next::Partial;
            }
            self.is_past_header = true;
            return Next::Skip(length - fields.0.len());
        }
        let Some(count) = fields.take(2) else {
            return Next::Partial;
        };
        let Ok(count) = usize::try_from(i16::from_be_bytes([count[0], count[1]])) else {
            return Next::End;
        };
        let mut row = Vec::with_capacity(count);
        for _ in 0..count {
            let Some(size) = fields.number() else {
                return Next::Partial;
            };
            let Ok(size) = usize::try_from(size) else {
                row.push(Bind::Null);
                continue;
            };
            let Some(field) = fields.take(size) else {
                return Next::Partial;
            };
            row.push(decode_untyped(field));
        }
        Next::Row(row, length - fields.0.len())
    }
}

/// The unread part of a binary row.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn number(&mut self) -> Option<i32> {
        let bytes = self.take(4)?;
        Some(i32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]))
    }
}

/// Decodes a binary field of unknown type. If the field is printable UTF-8, it is treated as text.
/// Otherwise its type is guessed from its length.
fn decode_untyped(field: &[u8]) -> Bind {
    let is_text = |text: &str| text.chars().all(|ch| !ch.is_control());
    if let Some(text) = std::str::from_utf8(field).ok().filter(|text| is_text(text)) {
        return Bind::Text(text.to_owned());
    }
    let oid = match field.len() {
        2 => value::oid::INT2,
        4 => value::oid::INT4,
        8 => value::oid::INT8,
        16 => value::oid::UUID,
        _ if field.first() == Some(&1) => value::oid::JSONB,
        _ => 0,
    };
    let read = Value {
        format: Format::Binary,
        bytes: Some(field),
    };
    match value::decode(oid, read) {
        Bind::Text(text) => Bind::Text(text),
        _ => Bind::Opaque {
            oid: 0,
            bytes: Bytes::copy_from_slice(field),
        },
    }
}

fn text_fields(line: &str, delimiter: char) -> Vec<Bind> {
    let mut fields = Vec::new();
    let mut field = String::new();
    let mut null = false;
    let mut chars = line.chars();
    let take = |field: &mut String, null: &mut bool| {
        let text = std::mem::take(field);
        if std::mem::take(null) {
            Bind::Null
        } else {
            Bind::Text(text)
        }
    };
    while let Some(ch) = chars.next() {
        if ch == delimiter {
            fields.push(take(&mut field, &mut null));
        } else if ch == '\\' {
            match chars.next() {
                Some('N') => null = true,
                Some('n') => field.push('\n'),
                Some('r') => field.push('\r'),
                Some('t') => field.push('\t'),
                Some('b') => field.push('\u{8}'),
                Some('f') => field.push('\u{c}'),
                Some('v') => field.push('\u{b}'),
                Some(ch) => field.push(ch),
                None => {}
            }
        } else {
            field.push(ch);
        }
    }
    fields.push(take(&mut field, &mut null));
    fields
}

fn csv_fields(line: &str, delimiter: char, quote: char, escape: char) -> Vec<Bind> {
    let mut fields = Vec::new();
    let mut field = String::new();
    let mut was_quoted = false;
    let mut quoted = false;
    let mut chars = line.chars().peekable();
    let take = |field: &mut String, was_quoted: &mut bool| {
        let text = std::mem::take(field);
        if !std::mem::take(was_quoted) && text.is_empty() {
            Bind::Null
        } else {
            Bind::Text(text)
        }
    };
    while let Some(ch) = chars.next() {
        if quoted
            && ch == escape
            && chars
                .peek()
                .is_some_and(|next| *next == quote || *next == escape)
        {
            field.extend(chars.next());
        } else if ch == quote {
            quoted = !quoted;
            was_quoted = true;
        } else if ch == delimiter && !quoted {
            fields.push(take(&mut field, &mut was_quoted));
        } else {
            field.push(ch);
        }
    }
    fields.push(take(&mut field, &mut was_quoted));
    fields
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TEXT: CopyFormat = CopyFormat::Text { delimiter: '\t' };
    const CSV: CopyFormat = CopyFormat::Csv {
        delimiter: ',',
        quote: '"',
        escape: '"',
        header: true,
    };

    fn read(format: CopyFormat, chunks: &[&[u8]]) -> CopiedRows {
        let mut reader = RowReader::new(format);
        for chunk in chunks {
            reader.push(chunk);
        }
        reader.finish()
    }

    fn text(text: &str) -> Bind {
        Bind::Text(text.to_owned())
    }

    fn binary() -> Vec<u8> {
        let mut bytes = SIGNATURE.to_vec();
        bytes.extend([0; 8]);
        for job in [b"job-a", b"job-b"] {
            bytes.extend(3_i16.to_be_bytes());
            bytes.extend(5_i32.to_be_bytes());
            bytes.extend(job);
            bytes.extend(8_i32.to_be_bytes());
            bytes.extend(7_i64.to_be_bytes());
            bytes.extend((-1_i32).to_be_bytes());
        }
        bytes.extend((-1_i16).to_be_bytes());
        bytes
    }

    #[test]
    fn parses_text_rows() {
        let copied = read(TEXT, &[b"a\\tb\t\\N\n1\tx\\\\n\r\nlast\t2"]);
        assert_eq!(
            copied.rows,
            [
                vec![text("a\tb"), Bind::Null],
                vec![text("1"), text("x\\n")],
                vec![text("last"), text("2")],
            ]
        );
        assert!(!copied.is_truncated);
        assert_eq!(read(TEXT, &[b"1\n\\.\n2\n"]).rows.len(), 1);
    }

    #[test]
    fn parses_csv_rows() {
        let copied = read(CSV, &[b"job,note\na,\"x, \"\"y\"\"\n2\"\nb,\n\"\",c\n"]);
        assert_eq!(
            copied.rows,
            [
                vec![text("a"), text("x, \"y\"\n2")],
                vec![text("b"), Bind::Null],
                vec![text(""), text("c")],
            ]
        );
    }

    #[test]
    fn guesses_types_in_binary_rows() {
        let copied = read(CopyFormat::Binary, &[&binary()]);
        assert_eq!(copied.rows[1], [text("job-b"), text("7"), Bind::Null]);
        assert_eq!(copied.rows.len(), 2);
        assert!(!copied.is_truncated);
        assert_eq!(
            decode_untyped(&[0xA0; 16]),
            text("a0a0a0a0-a0a0-a0a0-a0a0-a0a0a0a0a0a0")
        );
    }

    #[test]
    fn flags_excess_and_malformed_rows() {
        let many = "row\n".repeat(MAX_ROWS + 1);
        let copied = read(TEXT, &[many.as_bytes()]);
        assert!(copied.is_truncated && copied.rows.len() == MAX_ROWS);
        assert!(read(TEXT, &[b"\xff\xff\n"]).is_truncated);
        assert!(read(CopyFormat::Binary, &[b"no signature at all"]).is_truncated);
        assert!(read(CopyFormat::Binary, &[&binary()[..40]]).is_truncated);
    }

    proptest! {
        #[test]
        fn chunking_does_not_affect_result(mut splits in prop::collection::vec(0_usize..80, 0..12), which in 0..3) {
            let binary = binary();
            let (format, whole) = match which {
                0 => (TEXT, &b"a\\tb\t\\N\n1\tx\\\\n\r\nlast\t2\nabc\\\\\t\xc3\xa4\n"[..]),
                1 => (CSV, &b"job,note\na,\"x, \"\"y\"\"\n2\"\nb,\n\"\",c\n"[..]),
                _ => (CopyFormat::Binary, &binary[..]),
            };
            splits.retain(|split| *split < whole.len());
            splits.sort_unstable();
            let mut chunks = Vec::new();
            let mut start = 0;
            for split in splits {
                chunks.push(&whole[start..split]);
                start = split;
            }
            chunks.push(&whole[start..]);
            prop_assert_eq!(read(format, &chunks), read(format, &[whole]));
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..120), which in 0_usize..3) {
            let format = [TEXT, CSV, CopyFormat::Binary][which];
            let half = bytes.len() / 2;
            read(format, &[&bytes[..half], &bytes[half..]]);
        }
    }
}
