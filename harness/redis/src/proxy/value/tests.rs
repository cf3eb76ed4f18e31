//! Tests for the RESP parser.

use proptest::prelude::*;

use super::*;

fn encode(value: &RespValue, into: &mut Vec<u8>) {
    let line = |into: &mut Vec<u8>, kind: char, text: &[u8]| {
        into.push(kind as u8);
        into.extend_from_slice(text);
        into.extend_from_slice(b"\r\n");
    };
    let count = |into: &mut Vec<u8>, kind: char, count: usize| {
        line(into, kind, count.to_string().as_bytes());
    };
    match value {
        RespValue::Status(text) => line(into, '+', text),
        RespValue::Error(text) => line(into, '-', text),
        RespValue::Integer(number) => line(into, ':', number.to_string().as_bytes()),
        RespValue::Scalar(text) => line(into, ',', text),
        RespValue::Null => line(into, '_', b""),
        RespValue::Text(text) => {
            count(into, '$', text.len());
            into.extend_from_slice(text);
            into.extend_from_slice(b"\r\n");
        }
        RespValue::List(items) | RespValue::Push(items) => {
            let kind = if matches!(value, RespValue::Push(_)) {
                '>'
            } else {
                '*'
            };
            count(into, kind, items.len());
            for item in items {
                encode(item, into);
            }
        }
        RespValue::Map(pairs) => {
            count(into, '%', pairs.len());
            for (key, value) in pairs {
                encode(key, into);
                encode(value, into);
            }
        }
    }
}

fn values() -> impl Strategy<Value = RespValue> {
    let text = || prop::collection::vec(any::<u8>(), 0..12).prop_map(Bytes::from);
    let plain = || "[ -~]{0,12}".prop_map(|text: String| Bytes::from(text));
    let leaf = prop_oneof![
        plain().prop_map(RespValue::Status),
        plain().prop_map(RespValue::Error),
        any::<i64>().prop_map(RespValue::Integer),
        text().prop_map(RespValue::Text),
        Just(RespValue::Null),
        Just(RespValue::Scalar(Bytes::from_static(b"1.5"))),
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(RespValue::List),
            prop::collection::vec(inner.clone(), 0..4).prop_map(RespValue::Push),
            prop::collection::vec((inner.clone(), inner), 0..3).prop_map(RespValue::Map),
        ]
    })
}

proptest! {
    // Values are expensive to generate, so each case splits its bytes in ten different ways. That
    // gives 100,000 inputs in total.
    #![proptest_config(ProptestConfig::with_cases(10_000))]

    #[test]
    fn parses_split_frames(
        all in prop::collection::vec(values(), 1..4),
        ways in prop::collection::vec(prop::collection::vec(any::<prop::sample::Index>(), 0..6), 10),
    ) {
        let mut bytes = Vec::new();
        for value in &all {
            encode(value, &mut bytes);
        }
        for cuts in ways {
            let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(bytes.len())).collect();
            cuts.sort_unstable();
            cuts.push(bytes.len());
            let (mut buffer, mut scanner, mut found) = (Vec::new(), Scanner::default(), Vec::new());
            let mut from = 0;
            for cut in cuts {
                buffer.extend_from_slice(&bytes[from..cut]);
                from = cut;
                while !buffer.is_empty() {
                    let Some(length) = scanner.frame(&buffer).unwrap() else { break };
                    let frame: Vec<u8> = buffer.drain(..length).collect();
                    found.push(RespValue::parse(&Bytes::from(frame)).unwrap());
                }
            }
            prop_assert_eq!(&found, &all);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100_000))]

    #[test]
    fn parser_never_panics(
        bytes in prop_oneof![
            prop::collection::vec(any::<u8>(), 0..40),
            "[-+:$*%>~|_#,(!= 0-9a-c\r\n]{0,40}".prop_map(String::into_bytes),
        ],
    ) {
        let mut scanner = Scanner::default();
        if let Ok(Some(length)) = scanner.frame(&bytes) {
            let _ = RespValue::parse(&Bytes::copy_from_slice(&bytes[..length]));
        }
    }
}

fn read(text: &str) -> RespValue {
    let mut scanner = Scanner::default();
    assert_eq!(
        scanner.frame(text.as_bytes()),
        Ok(Some(text.len())),
        "{text}"
    );
    RespValue::parse(&Bytes::copy_from_slice(text.as_bytes())).unwrap()
}

#[test]
fn parses_resp2_and_resp3() {
    let pair = RespValue::List(vec![
        RespValue::Text(Bytes::from_static(b"a")),
        RespValue::Integer(1),
    ]);
    assert_eq!(read("*2\r\n$1\r\na\r\n:1\r\n"), pair);
    assert_eq!(read("%1\r\n$1\r\na\r\n:1\r\n").pairs().len(), 1);
    assert_eq!(pair.pairs().len(), 1);
    assert_eq!(read("$-1\r\n"), RespValue::Null);
    assert_eq!(read("*-1\r\n"), RespValue::Null);
    assert_eq!(read("_\r\n"), RespValue::Null);
    assert_eq!(
        read("=5\r\ntxt:a\r\n"),
        RespValue::Text(Bytes::from_static(b"a"))
    );
    assert_eq!(read("|1\r\n+ttl\r\n:3\r\n:7\r\n"), RespValue::Integer(7));
    assert_eq!(read("!5\r\nERR x\r\n").error().as_deref(), Some("ERR x"));
    assert!(read("*0\r\n").is_empty());
}

#[test]
fn rejects_malformed_frames() {
    let scan = |text: &str| Scanner::default().frame(text.as_bytes());
    assert_eq!(scan("x\r\n"), Err(MalformedResp::Kind(b'x')));
    assert_eq!(scan("$x\r\n"), Err(MalformedResp::Length));
    assert_eq!(scan("$-2\r\n"), Err(MalformedResp::Length));
    assert_eq!(scan("$1\r\nabc"), Err(MalformedResp::End));
    assert_eq!(scan("\r\n"), Err(MalformedResp::Line));
    assert_eq!(scan(&"*1\r\n".repeat(100)), Err(MalformedResp::Depth));
    assert_eq!(scan("*99999999999\r\n"), Err(MalformedResp::Length));
}
