//! Runs a decoding [`Pipeline`] on message content to extract IDs.

use std::io::Read as _;

use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use rehearsal_core::url::decode;
use serde_json::{Map, Value};

use crate::{PathStep, Pipeline, PipelineStep};

/// The limit on decompressed size in bytes, which guards against compression bombs.
const MAX_DECOMPRESSED_BYTES: u64 = 16 * 1024 * 1024;

/// The intermediate value between two pipeline steps.
#[derive(Clone, Debug, PartialEq)]
enum Decoded {
    Bytes(Vec<u8>),
    Json(Value),
}

/// Runs a pipeline and returns the resulting strings, numbers and booleans as text.
///
/// If the pipeline produces an array, each element is returned separately. The result is empty if
/// any step fails.
pub fn read(content: &[u8], pipeline: &Pipeline) -> Vec<String> {
    let mut contents = vec![Decoded::Bytes(content.to_vec())];
    for operation in &pipeline.0 {
        contents = contents
            .into_iter()
            .flat_map(|content| step(content, operation))
            .collect();
    }
    contents.into_iter().flat_map(texts).collect()
}

/// Runs a pipeline on a string. An empty pipeline returns the string unchanged, even if it looks
/// like JSON.
pub fn read_text(text: &str, pipeline: &Pipeline) -> Vec<String> {
    if pipeline.0.is_empty() {
        return vec![text.to_owned()];
    }
    read(text.as_bytes(), pipeline)
}

fn step(content: Decoded, operation: &PipelineStep) -> Vec<Decoded> {
    match operation {
        PipelineStep::Select(path) => select(content, path),
        PipelineStep::Json => json(content).map(Decoded::Json).into_iter().collect(),
        PipelineStep::Base64 => unpacked(content, |bytes| decode_base64(&bytes)),
        PipelineStep::Gzip => unpacked(content, |bytes| inflate(MultiGzDecoder::new(&bytes[..]))),
        PipelineStep::Zlib => unpacked(content, |bytes| inflate(ZlibDecoder::new(&bytes[..]))),
        PipelineStep::Form => match bytes(content) {
            Some(bytes) => vec![Decoded::Json(parse_form(&bytes))],
            None => Vec::new(),
        },
    }
}

fn unpacked(content: Decoded, decode: impl FnOnce(Vec<u8>) -> Option<Vec<u8>>) -> Vec<Decoded> {
    let unpacked = bytes(content).and_then(decode);
    unpacked.map(Decoded::Bytes).into_iter().collect()
}

/// Applies a JSON path. The path `$` returns the content unchanged, except that a JSON string loses
/// its quotes.
fn select(content: Decoded, path: &[PathStep]) -> Vec<Decoded> {
    let value = match content {
        Decoded::Json(value) => value,
        Decoded::Bytes(bytes) => match serde_json::from_slice(&bytes) {
            Ok(value) if !path.is_empty() || matches!(value, Value::String(_)) => value,
            _ if path.is_empty() => return vec![Decoded::Bytes(bytes)],
            _ => return Vec::new(),
        },
    };
    lookup_all(&value, path)
        .into_iter()
        .map(|found| Decoded::Json(found.clone()))
        .collect()
}

/// Returns all values that match `path`.
pub fn lookup_all<'v>(value: &'v Value, path: &[PathStep]) -> Vec<&'v Value> {
    let mut found = vec![value];
    for step in path {
        found = found
            .into_iter()
            .flat_map(|value| -> Vec<&Value> {
                match step {
                    PathStep::Member(name) => value.get(name).into_iter().collect(),
                    PathStep::Element(index) => value.get(index).into_iter().collect(),
                    PathStep::Each => value.as_array().into_iter().flatten().collect(),
                }
            })
            .collect();
    }
    found
}

/// Formats a string, number or boolean as text. Strings are not quoted.
pub(super) fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(boolean) => Some(boolean.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

fn texts(content: Decoded) -> Vec<String> {
    match content {
        Decoded::Json(Value::Array(elements)) => elements.iter().filter_map(scalar).collect(),
        Decoded::Json(value) => scalar(&value).into_iter().collect(),
        // `select` does not parse the body if the path is just `$`, so these bytes may still be
        // JSON.
        Decoded::Bytes(bytes) => match serde_json::from_slice(&bytes) {
            Ok(value @ (Value::Array(_) | Value::Object(_) | Value::Null)) => {
                texts(Decoded::Json(value))
            }
            _ => String::from_utf8(bytes)
                .ok()
                .map(|text| text.trim().to_owned())
                .filter(|text| !text.is_empty())
                .into_iter()
                .collect(),
        },
    }
}

fn json(content: Decoded) -> Option<Value> {
    match content {
        Decoded::Json(Value::String(text)) => serde_json::from_str(&text).ok(),
        Decoded::Json(value) => Some(value),
        Decoded::Bytes(bytes) => serde_json::from_slice(&bytes).ok(),
    }
}

fn bytes(content: Decoded) -> Option<Vec<u8>> {
    match content {
        Decoded::Bytes(bytes) => Some(bytes),
        Decoded::Json(value) => scalar(&value).map(String::into_bytes),
    }
}

/// Decodes standard or URL-safe base64. Whitespace is ignored, and padding is optional.
pub fn decode_base64(text: &[u8]) -> Option<Vec<u8>> {
    const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true);
    static STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, LENIENT);
    static URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT);
    // Every value of every call is tried, and most are JSON or SQL, which this rejects early.
    if text
        .iter()
        .any(|byte| matches!(byte, b'{' | b'[' | b'(' | b'"' | b',' | b'.' | b':'))
    {
        return None;
    }
    let text: Vec<u8> = text
        .iter()
        .copied()
        .filter(|byte| !byte.is_ascii_whitespace())
        .collect();
    if text.is_empty() {
        return None;
    }
    let standard = STANDARD.decode(&text);
    standard.or_else(|_| URL_SAFE.decode(&text)).ok()
}

fn inflate(compressed: impl std::io::Read) -> Option<Vec<u8>> {
    let mut unpacked = Vec::new();
    let read = compressed
        .take(MAX_DECOMPRESSED_BYTES + 1)
        .read_to_end(&mut unpacked);
    let is_complete = read.is_ok() && unpacked.len() as u64 <= MAX_DECOMPRESSED_BYTES;
    is_complete.then_some(unpacked)
}

/// Detects gzip or zlib data and decompresses it. Returns `None` for other formats.
pub fn decompress(compressed: &[u8]) -> Option<(PipelineStep, Vec<u8>)> {
    match compressed {
        [0x1f, 0x8b, ..] => Some((
            PipelineStep::Gzip,
            inflate(MultiGzDecoder::new(compressed))?,
        )),
        [0x78, 0x01 | 0x5e | 0x9c | 0xda, ..] => {
            Some((PipelineStep::Zlib, inflate(ZlibDecoder::new(compressed))?))
        }
        _ => None,
    }
}

/// Parses a URL-encoded form into a JSON object. A repeated field becomes an array.
pub fn parse_form(bytes: &[u8]) -> Value {
    let text = String::from_utf8_lossy(bytes);
    let mut fields = Map::new();
    for pair in text.trim().split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let decode_part = |part: &str| decode(&part.replace('+', " "));
        let value = Value::String(decode_part(value));
        match fields.entry(decode_part(name)) {
            serde_json::map::Entry::Vacant(entry) => {
                entry.insert(value);
            }
            serde_json::map::Entry::Occupied(mut entry) => match entry.get_mut() {
                Value::Array(values) => values.push(value),
                first => *first = Value::Array(vec![first.take(), value]),
            },
        }
    }
    Value::Object(fields)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::{GzEncoder, ZlibEncoder};
    use serde_json::json;

    use super::*;

    fn body(steps: Vec<PipelineStep>) -> Pipeline {
        Pipeline(steps)
    }

    fn at(path: &[&str]) -> PipelineStep {
        PipelineStep::Select(
            path.iter()
                .map(|name| PathStep::Member((*name).to_owned()))
                .collect(),
        )
    }

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    }

    fn base64(content: &[u8]) -> String {
        base64::engine::general_purpose::STANDARD.encode(content)
    }

    #[test]
    fn decodes_nested_json() {
        let envelope = json!({"Message": json!({"job": 7}).to_string()}).to_string();
        let pipeline = body(vec![at(&["Message"]), PipelineStep::Json, at(&["job"])]);
        assert_eq!(read(envelope.as_bytes(), &pipeline), ["7"]);
    }

    #[test]
    fn chains_decoders() {
        let inner = json!({"headers": {"id": "j"}}).to_string();
        let pipeline = body(vec![
            at(&[]),
            PipelineStep::Base64,
            PipelineStep::Json,
            at(&["headers", "id"]),
        ]);
        let plain = base64(inner.as_bytes());
        assert_eq!(read(plain.as_bytes(), &pipeline), ["j"]);
        assert_eq!(read(json!(plain).to_string().as_bytes(), &pipeline), ["j"]);
        let zipped = json!({"data": base64(&gzip(inner.as_bytes()))}).to_string();
        let pipeline = body(vec![
            at(&["data"]),
            PipelineStep::Base64,
            PipelineStep::Gzip,
            PipelineStep::Json,
            at(&["headers", "id"]),
        ]);
        assert_eq!(read(zipped.as_bytes(), &pipeline), ["j"]);
        let mut encoder = ZlibEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(inner.as_bytes()).unwrap();
        let pipeline = body(vec![
            at(&[]),
            PipelineStep::Zlib,
            PipelineStep::Json,
            at(&["headers", "id"]),
        ]);
        assert_eq!(read(&encoder.finish().unwrap(), &pipeline), ["j"]);
    }

    #[test]
    fn accepts_all_base64_variants() {
        for text in ["+/8=", "-_8=", "+/8", "-_8", "+/\n8="] {
            assert_eq!(
                decode_base64(text.as_bytes()),
                Some(vec![0xfb, 0xff]),
                "{text}"
            );
        }
        assert_eq!(decode_base64(b"{\"a\":1}"), None);
        assert_eq!(decode_base64(b""), None);
    }

    #[test]
    fn returns_each_array_element() {
        let content = json!({"jobs": [{"id": 1}, {"id": 2}], "ids": ["a", "b", null]});
        let content = content.to_string().into_bytes();
        let each = PipelineStep::Select(vec![
            PathStep::Member("jobs".to_owned()),
            PathStep::Each,
            PathStep::Member("id".to_owned()),
        ]);
        assert_eq!(read(&content, &body(vec![each])), ["1", "2"]);
        assert_eq!(read(&content, &body(vec![at(&["ids"])])), ["a", "b"]);
    }

    #[test]
    fn decodes_form_fields() {
        let pipeline = body(vec![at(&[]), PipelineStep::Form, at(&["job id"])]);
        assert_eq!(read(b"a=1&job+id=x%2Fy", &pipeline), ["x/y"]);
        let pipeline = body(vec![at(&[]), PipelineStep::Form, at(&["j"])]);
        assert_eq!(read(b"j=1&j=2&j=3", &pipeline), ["1", "2", "3"]);
    }

    #[test]
    fn invalid_content_yields_nothing() {
        let all = body(vec![
            at(&[]),
            PipelineStep::Base64,
            PipelineStep::Gzip,
            PipelineStep::Json,
            at(&["a"]),
        ]);
        for content in [&b"{}"[..], b"", b"\xff\xfe", b"null", b"[1]", b"AAAA"] {
            assert!(read(content, &all).is_empty(), "{content:?}");
        }
    }

    #[test]
    fn rejects_compression_bomb() {
        let bomb = gzip(&vec![
            0;
            usize::try_from(MAX_DECOMPRESSED_BYTES).unwrap() + 1
        ]);
        assert!(decompress(&bomb).is_none());
        let allowed = gzip(&vec![0; usize::try_from(MAX_DECOMPRESSED_BYTES).unwrap()]);
        assert!(decompress(&allowed).is_some());
    }

    #[test]
    fn reads_bare_values() {
        let whole = body(vec![at(&[])]);
        assert_eq!(read(b"\"j\"", &whole), ["j"]);
        assert_eq!(read(b" j\n", &whole), ["j"]);
        assert_eq!(read(b"007", &whole), ["007"]);
        assert_eq!(read(b"[\"a\",\"b\"]", &whole), ["a", "b"]);
        assert!(read(b"{}", &whole).is_empty());
    }
}
