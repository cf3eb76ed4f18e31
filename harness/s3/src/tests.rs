//! Tests of the parsers and the actions. The acceptance tests compare the server with others.

use std::io::Write as _;

use rand::prelude::*;
use rehearsal_clock::Time;
use rehearsal_manifest::protocol::s3::ACTIONS;
use tempfile::TempDir;

use crate::actions::{ActionRequest, Failure, Response, Service};
use crate::chunked::Decoder;
use crate::operation::Operation;
use crate::store::{NewContent, Store};
use crate::xml;

struct Fixture(Service, TempDir);

impl Fixture {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let store = Store {
            accepts_any_bucket: true,
            ..Store::default()
        };
        Self(
            Service::new(store, directory.path().to_owned(), Time::Real),
            directory,
        )
    }

    fn send(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Result<Response, Failure> {
        let (method, target) = line.split_once(' ').unwrap();
        let header = |name| {
            headers
                .iter()
                .find(|header| header.0 == name)
                .map(|header| header.1)
        };
        let operation =
            Operation::parse(method, target, header, &[]).map_err(|_| Failure(501, ""))?;
        assert!(ACTIONS.contains(&operation.action.to_string().as_str()));
        let mut content = NewContent::new(self.1.path()).unwrap();
        content.write_all(body.as_bytes()).unwrap();
        let headers = headers
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        self.0.perform(&ActionRequest {
            operation,
            headers,
            body: content.finish().unwrap(),
        })
    }

    fn paths(&self) -> Vec<String> {
        let store = self
            .0
            .store()
            .changes_since(&Store::default(), String::new())
            .unwrap();
        store
            .records
            .iter()
            .map(|record| record.fields["path"].as_str().unwrap().to_owned())
            .collect()
    }
}

#[test]
fn a_request_names_its_action_bucket_and_key() {
    for (method, host, target, expected) in [
        (
            "PUT",
            "127.0.0.1:9",
            "/b/a%20b/../c%2Bd+?X-Amz-Signature=1",
            "PutObject b/a b/../c+d+",
        ),
        (
            "GET",
            "my.b.s3.eu-west-1.amazonaws.com",
            "/k",
            "GetObject my.b/k",
        ),
        (
            "GET",
            "s3.amazonaws.com",
            "/b?list-type=2&prefix=",
            "ListObjectsV2 b/",
        ),
        (
            "POST",
            "known.example.net",
            "/k?uploads",
            "CreateMultipartUpload known/k",
        ),
        ("PUT", "minio:9000", "/b/k?tagging", "PutObjectTagging"),
        (
            "GET",
            "minio:9000",
            "/b/k?versionId=7",
            "GetObjectVersionId",
        ),
    ] {
        let parsed = Operation::parse(
            method,
            target,
            |name| (name == "host").then_some(host),
            &["known".to_owned()],
        );
        assert_eq!(
            parsed.map_or_else(
                |error| error,
                |operation| format!("{} {}", operation.action, operation.path())
            ),
            expected
        );
    }
}

#[test]
fn chunks_are_decoded_however_they_arrive_and_a_short_body_is_incomplete() {
    let body = b"2;chunk-signature=ab\r\nhe\r\n3\r\nl\no\r\n0\r\nx-amz-checksum-crc32:AA==\r\n\r\n";
    for size in 1..body.len() {
        let mut decoder = Decoder::new(Some("STREAMING-X"));
        let data: Vec<u8> = body
            .chunks(size)
            .flat_map(|chunk| decoder.decode(chunk).unwrap().concat())
            .collect();
        assert_eq!(
            (&data[..], decoder.finish().unwrap().len()),
            (&b"hel\no"[..], 1)
        );
    }
    let mut decoder = Decoder::new(Some("STREAMING-X"));
    decoder.decode(&body[..26]).unwrap();
    assert_eq!(decoder.finish(), None);
}

#[test]
fn an_upload_is_state_until_it_completes_and_can_be_completed_twice() {
    let s3 = Fixture::new();
    let id = xml::texts(
        &s3.send("POST /b/k?uploads", &[], "").unwrap().xml,
        "UploadId",
    )
    .remove(0);
    let part = s3
        .send(&format!("PUT /b/k?uploadId={id}&partNumber=1"), &[], "a")
        .unwrap();
    assert_eq!(s3.paths(), [".uploads"]);
    let list = format!(
        "<PartNumber>1</PartNumber>{}",
        xml::leaf("ETag", &part.headers["etag"])
    );
    for _ in 0..2 {
        assert!(
            s3.send(
                &format!("POST /b/k?uploadId={id}"),
                &[("if-none-match", "*")],
                &list
            )
            .is_ok()
        );
    }
    assert_eq!(s3.paths(), ["b/k"]);
}

#[test]
fn a_failed_condition_writes_nothing_and_a_key_is_not_a_path() {
    let s3 = Fixture::new();
    let put = |name, value| {
        s3.send("PUT /b/../../k", &[(name, value)], "a")
            .err()
            .map(|failure| failure.0)
    };
    assert_eq!(
        [
            put("if-match", "x"),
            put("if-none-match", "*"),
            put("if-none-match", "*"),
            put("if-match", "x")
        ],
        [Some(404), None, Some(412), Some(412)]
    );
    assert_eq!(s3.paths(), ["b/../../k"]);
    assert_eq!(s3.1.path().read_dir().unwrap().count(), 1);
}

/// `PROPTEST_CASES` overrides the number of inputs.
#[test]
fn no_input_panics() {
    let count = std::env::var("PROPTEST_CASES").map_or(5_000, |cases| cases.parse().unwrap());
    let parts: Vec<&str> = "/|b|é|%|%ff|?|&|=|-|0|1|ffffffffffffffff|18446744073709551615|\r\n|;|:|*|uploads|uploadId=|partNumber=|delete|max-keys=|prefix=|delimiter=|bytes=|<Key>|</Key>|&amp|.s3.".split('|').collect();
    let mut random = StdRng::seed_from_u64(1);
    let mut s3 = Fixture::new();
    for index in 0..count {
        let mut noise = |start: &[&str]| {
            let start = (*start.choose(&mut random).unwrap()).to_owned();
            (0..random.random_range(0..6))
                .fold(start, |text, _| text + parts.choose(&mut random).unwrap())
        };
        let line = noise(&["GET ", "PUT ", "POST ", "DELETE "]).replacen(' ', " /b", 1);
        let name = noise(&["range", "host", "x-amz-copy-source", "if-match"]);
        let value = noise(&["", "bytes=", "b/"]);
        let body = noise(&[""]);
        let _ = s3.send(&line, &[(&name, &value)], &body);
        Decoder::new(Some("STREAMING-")).decode(body.as_bytes());
        if index % 200 == 0 {
            s3 = Fixture::new();
        }
    }
}

#[test]
fn a_copy_keeps_the_metadata_but_not_the_settings() {
    let s3 = Fixture::new();
    let key = ("x-amz-server-side-encryption-customer-key", "secret");
    let headers = [("x-amz-acl", "private"), ("x-amz-meta-job", "7"), key];
    s3.send("PUT /b/one", &headers, "a").unwrap();
    let headers = [
        ("x-amz-copy-source", "b/one"),
        ("x-amz-storage-class", "GLACIER"),
    ];
    s3.send("PUT /b/two", &headers, "").unwrap();
    let names = |key: &str| {
        let store = s3.0.store();
        let names = store.buckets["b"][key].headers.keys();
        names.cloned().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(names("one"), "content-type x-amz-acl x-amz-meta-job");
    assert_eq!(
        names("two"),
        "content-type x-amz-meta-job x-amz-storage-class"
    );
}

#[test]
fn a_presigned_url_expires() {
    let fixture = Fixture::new();
    for (query, is_expired) in [
        ("X-Amz-Date=20200101T000000Z&X-Amz-Expires=60", true),
        ("X-Amz-Date=29990101T000000Z&X-Amz-Expires=60", false),
        ("Expires=1577836800", true),
        ("Expires=32472144000", false),
    ] {
        let failure = fixture
            .send(&format!("PUT /files/a?{query}"), &[], "text")
            .err();
        assert_eq!(
            failure,
            is_expired.then_some(Failure(403, "AccessDenied")),
            "{query}"
        );
    }
}

#[test]
fn a_wrong_checksum_stores_nothing() {
    // These are the checksums of `123456789`.
    for header in [
        ("content-md5", "JfnnlDI7RTiF9RgfG2JNCw=="),
        ("x-amz-checksum-crc32", "y/Q5Jg=="),
        ("x-amz-checksum-crc32c", "4waSgw=="),
        ("x-amz-checksum-crc64nvme", "rosUhgp5mIg="),
        ("x-amz-checksum-sha1", "98O8HYCOBHMq32eZZczDTKeuNEE="),
        (
            "x-amz-checksum-sha256",
            "FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU=",
        ),
    ] {
        let fixture = Fixture::new();
        let refused = fixture.send("PUT /files/a", &[header], "12345678");
        assert_eq!(refused.err(), Some(Failure(400, "BadDigest")), "{header:?}");
        assert!(!fixture.paths().iter().any(|path| path.ends_with("/a")));
        assert!(
            fixture.send("PUT /files/a", &[header], "123456789").is_ok(),
            "{header:?}"
        );
    }
}

#[test]
fn a_presigned_upload_has_its_metadata_in_the_query() {
    let fixture = Fixture::new();
    // The SDK for JavaScript adds the checksum of an empty body to the URL.
    let query = "X-Amz-Signature=secret&x-amz-meta-owner=Ann%20Lee&x-amz-meta-note=&x-amz-checksum-crc32=AAAAAA%3D%3D";
    assert!(
        fixture
            .send(&format!("PUT /files/a?{query}"), &[], "text")
            .is_ok()
    );
    let headers = fixture.send("HEAD /files/a", &[], "").unwrap().headers;
    assert_eq!(headers["x-amz-meta-owner"], "Ann Lee");
    assert_eq!(headers["x-amz-meta-note"], "");
}
