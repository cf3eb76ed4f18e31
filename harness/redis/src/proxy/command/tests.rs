//! Tests for parsing and classifying commands.

use bytes::BytesMut;
use proptest::prelude::*;

use super::*;

fn command(line: &str) -> Command {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    Command::new(&words)
}

fn keys(line: &str) -> Vec<String> {
    let command = command(line);
    let keys = command.keys().into_iter();
    keys.map(|key| String::from_utf8_lossy(key).into_owned())
        .collect()
}

#[test]
fn finds_key_arguments() {
    assert_eq!(keys("LPUSH jobs a b"), ["jobs"]);
    assert_eq!(keys("BLPOP a b 0"), ["a", "b"]);
    assert_eq!(keys("LMOVE a b LEFT RIGHT"), ["a", "b"]);
    assert_eq!(keys("EVALSHA abc 2 a b c"), ["a", "b"]);
    assert_eq!(keys("EVAL script 0 c"), [""; 0]);
    assert_eq!(keys("EVAL script 9 c"), ["c"]);
    assert_eq!(
        keys("XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s t > >"),
        ["s", "t"]
    );
    assert_eq!(keys("ZUNIONSTORE d 2 a b WEIGHTS 1 2"), ["d", "a", "b"]);
    assert_eq!(keys("MSET a 1 b 2"), ["a", "b"]);
    assert_eq!(keys("XGROUP CREATE s g $"), ["s"]);
    assert_eq!(keys("PUBLISH channel text"), [""; 0]);
    assert_eq!(keys("DEL"), [""; 0]);
    assert_eq!(command("lpush jobs a").name, "LPUSH");
    let values: Vec<&[u8]> = vec![b"1", b"2"];
    assert_eq!(command("MSET a 1 b 2").values(), values);
}

#[test]
fn detects_writes_from_replies() {
    let wrote = |line: &str, reply: RespValue| command(line).wrote(&reply);
    assert!(wrote("SETNX a b", RespValue::Integer(1)));
    assert!(!wrote("SETNX a b", RespValue::Integer(0)));
    assert!(
        wrote("HSET a b c", RespValue::Integer(0)),
        "HSET returns 0 when it overwrites a field"
    );
    assert!(!wrote("SET a b NX", RespValue::Null));
    assert!(!wrote("LPOP a", RespValue::Null));
    let claimed = |entries| {
        let cursor = RespValue::Text(Bytes::from_static(b"0-0"));
        RespValue::List(vec![cursor, RespValue::List(entries)])
    };
    assert!(!wrote("XAUTOCLAIM s g c 0 0", claimed(Vec::new())));
    assert!(wrote(
        "XAUTOCLAIM s g c 0 0",
        claimed(vec![RespValue::Integer(1)])
    ));
    assert!(!wrote("GET a", RespValue::Text(Bytes::from_static(b"b"))));
    assert!(!wrote(
        "LPUSH a b",
        RespValue::Error(Bytes::from_static(b"OOM"))
    ));
    assert!(command("GET a").took_effect(&RespValue::Null));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100_000))]

    #[test]
    fn parses_split_commands(
        all in prop::collection::vec(
            prop::collection::vec(prop::collection::vec(any::<u8>(), 0..9), 1..5), 1..4),
        cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..6),
    ) {
        let mut bytes = Vec::new();
        for words in &all {
            bytes.extend(format!("*{}\r\n", words.len()).into_bytes());
            for word in words {
                bytes.extend(format!("${}\r\n", word.len()).into_bytes());
                bytes.extend(word);
                bytes.extend(b"\r\n");
            }
        }
        let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(bytes.len())).collect();
        cuts.sort_unstable();
        cuts.push(bytes.len());
        let (mut commands, mut buffer) = (CommandParser::default(), BytesMut::new());
        let (mut seen, mut found, mut from) = (Vec::new(), 0, 0);
        for cut in cuts {
            buffer.extend_from_slice(&bytes[from..cut]);
            from = cut;
            while let Some((raw, command)) = commands.next(&mut buffer).unwrap() {
                seen.extend_from_slice(&raw);
                let words: Vec<&[u8]> = all[found].iter().map(Vec::as_slice).collect();
                prop_assert_eq!(command.unwrap(), Command::new(&words));
                found += 1;
            }
        }
        prop_assert_eq!(found, all.len());
        prop_assert_eq!(seen, bytes, "parsing should preserve the raw bytes");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100_000))]

    #[test]
    fn parser_never_panics(
        bytes in prop_oneof![
            prop::collection::vec(any::<u8>(), 0..40),
            "[*$0-9a-cA-Z \"'\\\\\r\n]{0,40}".prop_map(String::into_bytes),
        ],
    ) {
        let mut buffer = BytesMut::from(bytes.as_slice());
        let mut commands = CommandParser::default();
        while let Ok(Some((_, command))) = commands.next(&mut buffer) {
            if let Some(command) = command {
                let _ = (command.keys(), command.values());
            }
        }
    }
}

#[test]
fn parses_inline_commands() {
    let mut buffer = BytesMut::from(&b"set a \"b \\\"c\"\r\n\r\nPING\n"[..]);
    let mut commands = CommandParser::default();
    let (_, first) = commands.next(&mut buffer).unwrap().unwrap();
    assert_eq!(first.unwrap(), Command::new(&[b"SET", b"a", b"b \"c"]));
    assert_eq!(commands.next(&mut buffer).unwrap().unwrap().1, None);
    assert_eq!(
        commands.next(&mut buffer).unwrap().unwrap().1.unwrap().name,
        "PING"
    );
    let mut unclosed = BytesMut::from(&b"set \"a\r\n"[..]);
    assert_eq!(commands.next(&mut unclosed), Err(MalformedResp::Quotes));
}
