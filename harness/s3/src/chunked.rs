//! Decodes `aws-chunked` bodies, in which SDKs send signatures and checksums among the data.

/// A line has a size and a signature, or one trailer.
const MAX_LINE_LEN: usize = 4096;
const MAX_TRAILERS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    /// The body has no chunks.
    Plain,
    Size,
    Data(usize),
    EndOfData,
    Trailer,
}

pub(crate) struct Decoder {
    expected: Expected,
    line: Vec<u8>,
    trailers: Vec<(String, String)>,
}

impl Decoder {
    /// Takes the value of the header `x-amz-content-sha256`.
    pub(crate) fn new(content_hash: Option<&str>) -> Self {
        let is_chunked = content_hash.is_some_and(|hash| hash.starts_with("STREAMING-"));
        Self {
            expected: if is_chunked {
                Expected::Size
            } else {
                Expected::Plain
            },
            line: Vec::new(),
            trailers: Vec::new(),
        }
    }

    /// Returns the pieces of data in the next bytes of the body, or `None` if the body is malformed.
    pub(crate) fn decode<'a>(&mut self, mut bytes: &'a [u8]) -> Option<Vec<&'a [u8]>> {
        let mut pieces = Vec::new();
        while !bytes.is_empty() {
            match self.expected {
                Expected::Plain => return Some(vec![bytes]),
                Expected::Data(left) => {
                    let piece;
                    (piece, bytes) = bytes.split_at(left.min(bytes.len()));
                    pieces.push(piece);
                    self.expected = if piece.len() == left {
                        Expected::EndOfData
                    } else {
                        Expected::Data(left - piece.len())
                    };
                }
                _ if bytes[0] == b'\n' => {
                    bytes = &bytes[1..];
                    self.end_line()?;
                }
                _ => {
                    (self.line.len() < MAX_LINE_LEN).then(|| self.line.push(bytes[0]))?;
                    bytes = &bytes[1..];
                }
            }
        }
        Some(pieces)
    }

    fn end_line(&mut self) -> Option<()> {
        let line = String::from_utf8(std::mem::take(&mut self.line)).ok()?;
        self.expected = match (self.expected, line.trim()) {
            (Expected::Size, line) => {
                match usize::from_str_radix(line.split(';').next()?, 16).ok()? {
                    0 => Expected::Trailer,
                    size => Expected::Data(size),
                }
            }
            (Expected::EndOfData, "") => Expected::Size,
            (Expected::Trailer, line) if self.trailers.len() < MAX_TRAILERS => {
                self.trailers.extend(
                    line.split_once(':')
                        .map(|(name, value)| (name.to_lowercase(), value.trim().to_owned())),
                );
                Expected::Trailer
            }
            _ => return None,
        };
        Some(())
    }

    /// Returns the trailers, or `None` if the body was cut short.
    pub(crate) fn finish(self) -> Option<Vec<(String, String)>> {
        matches!(self.expected, Expected::Plain | Expected::Trailer).then_some(self.trailers)
    }
}
