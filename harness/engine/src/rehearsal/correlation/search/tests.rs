use std::io::Write as _;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;

use super::*;

const JOB: &str = "0198c9ae-77aa-7d51-b0c8-1d4f0e3a2b11";

fn known() -> KnownIds {
    KnownIds::from([
        (JOB.to_owned(), "M1".into()),
        ("M1".to_owned(), "M1".into()),
        ("7".to_owned(), "M2".into()),
    ])
}

fn selectors(root: &Root, content: &[u8]) -> Vec<String> {
    let found = rank(find(&known(), root, content));
    found.into_iter().map(|find| find.selector).collect()
}

fn gzip(content: &str) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(content.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn finds_selector_through_nested_encodings() {
    let inner = json!({"job": JOB}).to_string();
    let celery = json!({"body": BASE64_STANDARD.encode(json!([[JOB], {}]).to_string())});
    let celery = BASE64_STANDARD.encode(celery.to_string());
    let packed = json!({"data": BASE64_STANDARD.encode(gzip(&inner))}).to_string();
    for (content, selector) in [
        (inner.clone(), "{ body: $.job }"),
        (
            json!({"Message": inner}).to_string(),
            r#"{ body: "$.Message | json | $.job" }"#,
        ),
        (JOB.to_owned(), "{ body: $ }"),
        (json!(JOB).to_string(), "{ body: $ }"),
        (
            BASE64_STANDARD.encode(&inner),
            r#"{ body: "$ | base64 | json | $.job" }"#,
        ),
        (
            celery,
            r#"{ body: "$ | base64 | json | $.body | base64 | json | $[0][0]" }"#,
        ),
        (
            packed,
            r#"{ body: "$.data | base64 | gzip | json | $.job" }"#,
        ),
        (
            format!("kind=a&job={JOB}"),
            r#"{ body: "$ | form | $.job" }"#,
        ),
        (json!({"n": 7}).to_string(), "{ body: $.n }"),
    ] {
        assert_eq!(
            selectors(&Root::Body, content.as_bytes()),
            [selector],
            "{content}"
        );
    }
    let attribute = Root::Named("attribute", "job".to_owned());
    assert_eq!(
        selectors(&attribute, JOB.as_bytes()),
        ["{ attribute: job }"]
    );
    assert_eq!(
        selectors(&attribute, inner.as_bytes()),
        [r#"{ attribute: "job | json | $.job" }"#]
    );
}

#[test]
fn prefers_exact_match_to_embedded() {
    let pickled = [
        b"\x80\x04\x95}\x94\x8c\x03job\x94\x8c$",
        JOB.as_bytes(),
        b"\x94s.",
    ]
    .concat();
    let found = find(&known(), &Root::Body, &pickled);
    assert_eq!(found.len(), 1);
    assert!(!found[0].exact);
    let wrapped = BASE64_STANDARD.encode(&pickled);
    let found = find(&known(), &Root::Body, wrapped.as_bytes());
    assert_eq!(found[0].selector, r#"{ body: "$ | base64" }"#);
    let both = json!({"job": JOB, "note": format!("about {JOB}")}).to_string();
    assert_eq!(selectors(&Root::Body, both.as_bytes()), ["{ body: $.job }"]);
}

#[test]
fn ranks_selectors_by_message_count() {
    let known = KnownIds::from([("1".to_owned(), "M1".into()), ("2".to_owned(), "M2".into())]);
    let bodies = [json!({"v": 1, "job": 1}), json!({"v": 1, "job": 2})];
    let matches = bodies
        .iter()
        .flat_map(|body| find(&known, &Root::Body, body.to_string().as_bytes()))
        .collect();
    assert_eq!(rank(matches)[0].selector, "{ body: $.job }");
}

#[test]
fn structure_hides_values() {
    let body = json!({"job": JOB, "secret": "hunter2", "n": 1, "more": {"a": [true]}});
    assert_eq!(
        describe_structure(&known(), body.to_string().as_bytes()),
        format!(
            r#"{{"job": "{JOB}" (M1), "more": {{"a": [boolean]}}, "n": number, "secret": <string, 7 characters>}}"#
        )
    );
    let wrapped = BASE64_STANDARD.encode(json!({"a": 1}).to_string());
    assert_eq!(
        describe_structure(&known(), wrapped.as_bytes()),
        r#"base64 of JSON text {"a": number}"#
    );
    assert_eq!(describe_structure(&known(), b"\xff\x00"), "2 bytes");
}

#[test]
fn limits_search_depth() {
    let deep = "[".repeat(100_000) + &"]".repeat(100_000);
    assert!(find(&known(), &Root::Body, deep.as_bytes()).is_empty());
    assert!(describe_structure(&known(), deep.as_bytes()).starts_with("<string, "));
    let mut wrapped = JOB.to_owned();
    for _ in 0..20 {
        wrapped = BASE64_STANDARD.encode(wrapped);
    }
    assert!(find(&known(), &Root::Body, wrapped.as_bytes()).is_empty());
}

#[test]
fn json_with_too_many_values_is_searched_as_text() {
    let export = |rows| format!(r#"[{}"{JOB}"]"#, "0,".repeat(rows));
    let is_exact = |rows| find(&known(), &Root::Body, export(rows).as_bytes())[0].exact;
    assert!(is_exact(10));
    assert!(!is_exact(MAX_VALUES + 1));
}
