//! Tests `COPY FROM STDIN` and `COPY TO STDOUT` with small and large amounts of data.

use super::fixture::Fixture;
use super::raw;
use super::recorder::TIMEOUT;

#[tokio::test]
async fn copies_rows_in_and_out() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    let mut copy = proxied.copy_in_raw("COPY t (id) FROM STDIN").await.unwrap();
    copy.send(&b"1\n2\n"[..]).await.unwrap();
    assert_eq!(copy.finish().await.unwrap(), 2);
    assert_eq!(fixture.recorder.durable(), ["COPY t (id) FROM STDIN"]);
    let mut copy = proxied.copy_in_raw("COPY t (id) FROM STDIN").await.unwrap();
    copy.send(&b"not a number\n"[..]).await.unwrap();
    copy.finish().await.unwrap_err();
    let out = {
        use futures::TryStreamExt;
        let out = proxied.copy_out_raw("COPY t (id) TO STDOUT").await.unwrap();
        out.try_collect::<Vec<_>>().await.unwrap().concat()
    };
    assert_eq!(out, b"1\n2\n");
    // In the extended query protocol, the server ignores a `Sync` message that arrives before the
    // `COPY` data.
    let mut raw = fixture.raw().await;
    let copy = "COPY t (id) FROM STDIN";
    raw.send(
        &[
            raw::parse("", copy),
            raw::bind("", &[]),
            raw::execute(),
            raw::sync(),
        ]
        .concat(),
    )
    .await;
    assert_eq!(raw.tags_until(b'G').await, "12G");
    let rows = [raw::frame(b'd', b"7\n"), raw::frame(b'c', b""), raw::sync()].concat();
    raw.send(&[rows, raw::query("SELECT 1")].concat()).await;
    assert_eq!(raw.tags_until(b'Z').await, "CZ");
    assert_eq!(raw.tags_until(b'Z').await, "TDCZ");
    assert_eq!(fixture.rows().await, [1, 2, 7]);
}

/// A size in bytes that exceeds both the proxy's pipeline buffer and its read size.
const LARGE_COPY_LEN: usize = 24 << 20;

/// Builds rows of `width` bytes, then splits the data into frames of `length` bytes. A frame can
/// end in the middle of a row.
fn rows(width: usize, length: usize) -> Vec<u8> {
    let row: Vec<u8> = (1..width).map(|_| b'x').chain(*b"\n").collect();
    let text: Vec<u8> = row
        .iter()
        .copied()
        .cycle()
        .take(LARGE_COPY_LEN / width * width)
        .collect();
    text.chunks(length)
        .flat_map(|part| raw::frame(b'd', part))
        .collect()
}

#[tokio::test]
async fn large_copy_completes_with_any_frame_size() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    raw.query("CREATE TABLE long (line text)").await;
    for (width, length) in [
        (100, 8191),
        (1000, 3 << 20),
        (9 << 20, 64),
        (5000, usize::MAX),
    ] {
        let length = length.min(LARGE_COPY_LEN);
        raw.send(&raw::query("COPY long FROM STDIN")).await;
        assert_eq!(raw.tags_until(b'G').await, "G");
        let rows = [rows(width, length), raw::frame(b'c', b"")].concat();
        tokio::time::timeout(TIMEOUT, raw.send(&rows))
            .await
            .unwrap();
        assert_eq!(raw.tags_until(b'Z').await, "CZ");
        raw.send(&raw::query("COPY long TO STDOUT")).await;
        let out = raw.until(b'Z').await;
        let copied = out.iter().filter(|message| message.0 == b'd').count();
        assert_eq!(
            copied,
            LARGE_COPY_LEN / width,
            "rows of {width} in frames of {length}"
        );
        raw.query("TRUNCATE long").await;
    }
}

#[tokio::test]
async fn rejected_rows_do_not_affect_next_call() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    raw.send(&raw::query("COPY t (id) FROM STDIN")).await;
    raw.tags_until(b'G').await;
    let bad = raw::frame(b'd', b"not a number\n");
    // Split the second frame, so that data keeps arriving after the server has reported the error.
    let second = raw::frame(b'd', b"4\n5\n");
    raw.send(&[&bad[..], &second[..7]].concat()).await;
    assert_eq!(raw.tags_until(b'Z').await, "EZ");
    raw.send(&second[7..]).await;
    raw.send(&rows(500, 4096)).await;
    raw.send(&raw::frame(b'c', b"")).await;
    assert_eq!(raw.query("INSERT INTO t VALUES (1)").await, (None, 'I'));
    assert_eq!(fixture.rows().await, [1]);
    assert_eq!(fixture.recorder.durable(), ["INSERT INTO t VALUES (1)"]);
}

#[tokio::test]
async fn sync_commits_flushed_copy() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    let copy = "COPY t (id) FROM STDIN";
    let start = [
        raw::parse("", copy),
        raw::bind("", &[]),
        raw::execute(),
        raw::flush(),
    ];
    raw.send(&start.concat()).await;
    assert_eq!(raw.tags_until(b'G').await, "12G");
    let rows = [raw::frame(b'd', b"7\n"), raw::frame(b'c', b""), raw::sync()];
    raw.send(&rows.concat()).await;
    assert_eq!(raw.tags_until(b'Z').await, "CZ");
    assert_eq!(fixture.recorder.durable(), [copy]);
}
