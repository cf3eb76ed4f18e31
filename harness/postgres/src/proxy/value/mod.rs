//! Converts values to the text that the server would print for them. Dates and times use the ISO
//! style and the UTC time zone.

mod array;
mod number;
mod time;

use bytes::Bytes;
use rehearsal_core::text::hex;

use super::message::{Format, Value};
use crate::proxy::Bind;

/// The OIDs of built-in types, which are the same on every server.
pub(in crate::proxy) mod oid {
    pub(in crate::proxy) const BOOL: u32 = 16;
    pub(in crate::proxy) const BYTEA: u32 = 17;
    pub(in crate::proxy) const CHAR: u32 = 18;
    pub(in crate::proxy) const NAME: u32 = 19;
    pub(in crate::proxy) const INT8: u32 = 20;
    pub(in crate::proxy) const INT2: u32 = 21;
    pub(in crate::proxy) const INT4: u32 = 23;
    pub(in crate::proxy) const TEXT: u32 = 25;
    pub(in crate::proxy) const OID: u32 = 26;
    pub(in crate::proxy) const JSON: u32 = 114;
    pub(in crate::proxy) const XML: u32 = 142;
    pub(in crate::proxy) const FLOAT4: u32 = 700;
    pub(in crate::proxy) const FLOAT8: u32 = 701;
    pub(in crate::proxy) const UNKNOWN: u32 = 705;
    pub(in crate::proxy) const BPCHAR: u32 = 1042;
    pub(in crate::proxy) const VARCHAR: u32 = 1043;
    pub(in crate::proxy) const DATE: u32 = 1082;
    pub(in crate::proxy) const TIME: u32 = 1083;
    pub(in crate::proxy) const TIMESTAMP: u32 = 1114;
    pub(in crate::proxy) const TIMESTAMPTZ: u32 = 1184;
    pub(in crate::proxy) const NUMERIC: u32 = 1700;
    pub(in crate::proxy) const UUID: u32 = 2950;
    pub(in crate::proxy) const JSONB: u32 = 3802;
    /// The types whose binary format is the same as their text format.
    pub(super) const TEXT_TYPES: [u32; 8] = [CHAR, NAME, TEXT, JSON, XML, UNKNOWN, BPCHAR, VARCHAR];
    /// The lowest OID that a user-defined type can have.
    pub(in crate::proxy) const FIRST_USER_DEFINED: u32 = 16_384;
    /// The OIDs of arrays whose elements have one of the types above.
    pub(in crate::proxy) const ARRAY_TYPES: [u32; 22] = [
        143, 199, 1000, 1001, 1002, 1003, 1005, 1007, 1009, 1014, 1015, 1016, 1021, 1022, 1028,
        1115, 1182, 1183, 1185, 1231, 2951, 3807,
    ];
}

/// Decodes a value of type `oid`. An `oid` of 0 means that the type is unknown.
pub(super) fn decode(oid: u32, value: Value<'_>) -> Bind {
    let Some(bytes) = value.bytes else {
        return Bind::Null;
    };
    let text = match value.format {
        Format::Text => from_text(oid, bytes),
        // The OID does not show whether a user-defined type is an array. Assume that it is if the
        // value starts like a binary array with one dimension.
        Format::Binary if oid >= oid::FIRST_USER_DEFINED && bytes.starts_with(&[0, 0, 0, 1]) => {
            array::text(bytes)
        }
        Format::Binary => from_binary(oid, bytes),
    };
    text.map_or_else(
        || Bind::Opaque {
            oid,
            bytes: Bytes::copy_from_slice(bytes),
        },
        Bind::Text,
    )
}

fn utf8(bytes: &[u8]) -> Option<String> {
    std::str::from_utf8(bytes).ok().map(ToOwned::to_owned)
}

/// Decodes a value in text format. UUIDs, booleans and byte strings are normalized to the form that
/// the server prints.
fn from_text(oid: u32, bytes: &[u8]) -> Option<String> {
    let text = utf8(bytes)?;
    Some(match oid {
        oid::UUID => {
            let digits: Vec<u8> = bytes
                .iter()
                .copied()
                .filter(u8::is_ascii_alphanumeric)
                .collect();
            match digits.as_slice() {
                digits if digits.len() == 32 => format_uuid(&digits.to_ascii_lowercase())?,
                _ => text,
            }
        }
        oid::BOOL => match text.trim().to_ascii_lowercase().as_str() {
            "t" | "true" | "y" | "yes" | "on" | "1" => "t".to_owned(),
            "f" | "false" | "n" | "no" | "off" | "0" => "f".to_owned(),
            _ => text,
        },
        oid::BYTEA if text.starts_with("\\x") => text.to_ascii_lowercase(),
        _ => text,
    })
}

fn format_uuid(digits: &[u8]) -> Option<String> {
    let digits = std::str::from_utf8(digits).ok()?;
    Some(
        [
            &digits[..8],
            &digits[8..12],
            &digits[12..16],
            &digits[16..20],
            &digits[20..],
        ]
        .join("-"),
    )
}

/// Converts a slice of exactly `N` bytes to an array.
fn fixed<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    bytes.try_into().ok()
}

/// Decodes an enum label. Its binary format is the same as its text format.
fn decode_enum_label(bytes: &[u8]) -> Option<String> {
    utf8(bytes).filter(|decode_enum_label| !decode_enum_label.contains(char::is_control))
}

fn from_binary(oid: u32, bytes: &[u8]) -> Option<String> {
    Some(match oid {
        oid::BOOL => if fixed::<1>(bytes)? == [0] { "f" } else { "t" }.to_owned(),
        oid::INT2 => i16::from_be_bytes(fixed(bytes)?).to_string(),
        oid::INT4 => i32::from_be_bytes(fixed(bytes)?).to_string(),
        oid::INT8 => i64::from_be_bytes(fixed(bytes)?).to_string(),
        oid::OID => u32::from_be_bytes(fixed(bytes)?).to_string(),
        oid::FLOAT4 => number::float4(f32::from_be_bytes(fixed(bytes)?)),
        oid::FLOAT8 => number::float8(f64::from_be_bytes(fixed(bytes)?)),
        oid::NUMERIC => number::numeric(bytes)?,
        _ if oid::TEXT_TYPES.contains(&oid) => utf8(bytes)?,
        oid::JSONB => match bytes {
            [1, json @ ..] => utf8(json)?,
            _ => return None,
        },
        oid::UUID => uuid::Uuid::from_bytes(fixed(bytes)?).to_string(),
        oid::BYTEA => format!("\\x{}", hex(bytes)),
        oid::DATE => time::date(i32::from_be_bytes(fixed(bytes)?)),
        oid::TIME => time::time_of_day(i64::from_be_bytes(fixed(bytes)?))?,
        oid::TIMESTAMP => time::timestamp(i64::from_be_bytes(fixed(bytes)?), ""),
        oid::TIMESTAMPTZ => time::timestamp(i64::from_be_bytes(fixed(bytes)?), "+00"),
        _ if oid::ARRAY_TYPES.contains(&oid) => array::text(bytes)?,
        oid::FIRST_USER_DEFINED.. => decode_enum_label(bytes)?,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn binary(oid: u32, bytes: &[u8]) -> Bind {
        decode(
            oid,
            Value {
                format: Format::Binary,
                bytes: Some(bytes),
            },
        )
    }

    fn text(oid: u32, text: &str) -> Bind {
        decode(
            oid,
            Value {
                format: Format::Text,
                bytes: Some(text.as_bytes()),
            },
        )
    }

    #[test]
    fn formats_binary_values_like_the_server() {
        for (oid, bytes, printed) in [
            (oid::BOOL, vec![1], "t"),
            (oid::INT2, vec![0xff, 0xfe], "-2"),
            (oid::INT4, vec![0, 0, 1, 0], "256"),
            (oid::INT8, 7_i64.to_be_bytes().to_vec(), "7"),
            (oid::TEXT, "grün".as_bytes().to_vec(), "grün"),
            (oid::JSONB, b"\x01{\"a\": 1}".to_vec(), "{\"a\": 1}"),
            (oid::BYTEA, vec![0xde, 0xad, 0], "\\xdead00"),
            (
                oid::UUID,
                (0..16).collect(),
                "00010203-0405-0607-0809-0a0b0c0d0e0f",
            ),
        ] {
            assert_eq!(binary(oid, &bytes), Bind::Text(printed.into()));
        }
    }

    #[test]
    fn unknown_types_stay_opaque() {
        let bytes = Bytes::from_static(&[0, 1]);
        for oid in [0, 1186, 16_500, oid::INT4] {
            assert_eq!(
                binary(oid, &bytes),
                Bind::Opaque {
                    oid,
                    bytes: bytes.clone()
                }
            );
        }
        assert_eq!(text(0, "abc"), Bind::Text("abc".into()));
        assert_eq!(
            decode(
                0,
                Value {
                    format: Format::Binary,
                    bytes: None
                }
            ),
            Bind::Null
        );
    }

    #[test]
    fn normalizes_text_values() {
        let upper = "{A0EEBC99-9C0B4EF8-BB6D6BB9-BD380A11}";
        assert_eq!(
            text(oid::UUID, upper),
            Bind::Text("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11".into())
        );
        assert_eq!(text(oid::BOOL, "TRUE"), Bind::Text("t".into()));
        assert_eq!(text(oid::BYTEA, "\\xAB"), Bind::Text("\\xab".into()));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(
            oid in prop_oneof![0_u32..4000, prop::sample::select(oid::ARRAY_TYPES.to_vec())],
            bytes in prop::collection::vec(any::<u8>(), 0..40),
            binary: bool,
        ) {
            let format = if binary { Format::Binary } else { Format::Text };
            decode(oid, Value { format, bytes: Some(&bytes) });
        }
    }
}
