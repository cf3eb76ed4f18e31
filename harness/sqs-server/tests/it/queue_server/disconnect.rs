//! A client that disconnects during a long poll does not cause message loss.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;
use test_support::sqs::{TIMEOUT, call, counts, queue, request, sdk};

use super::server;

fn poll(address: std::net::SocketAddr, url: &str) -> TcpStream {
    let body = json!({ "QueueUrl": url, "WaitTimeSeconds": 20, "MaxNumberOfMessages": 10 });
    let mut stream = TcpStream::connect(address).unwrap();
    let request = request("ReceiveMessage", &body.to_string());
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

/// Dropping the stream is not enough: a process that another test just forked may still hold the
/// socket.
fn abort(poll: &TcpStream) {
    poll.shutdown(Shutdown::Both).unwrap();
}

/// A disconnected long poll must not get a message, even one sent microseconds after the
/// disconnect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn send_after_aborted_poll_stays_visible() {
    let server = server().await;
    let client = sdk(&server.endpoint());
    let url = queue(&client, "jobs").await;
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..400 {
        let stream = poll(server.address(), &url);
        let pause = Duration::from_micros(random.random_range(0..1_500));
        tokio::time::sleep(pause).await;
        abort(&stream);
        let send = json!({ "QueueUrl": url, "MessageBody": round.to_string() });
        let (status, _) = call(server.address(), "SendMessage", &send).await;
        assert_eq!(status, 200);
        assert_eq!(counts(&client, &url).await, (1, 0, 0), "round {round}");
        let received = client.receive_message().queue_url(&url).send().await;
        let message = received.unwrap().messages.unwrap().remove(0);
        assert_eq!(message.body.unwrap(), round.to_string());
        client
            .delete_message()
            .queue_url(&url)
            .receipt_handle(message.receipt_handle.unwrap())
            .send()
            .await
            .unwrap();
    }
    server.stop().await;
}

/// Aborts polls while messages are being sent. If the server replies just before a poll is aborted,
/// the message is not lost: it stays in flight until its visibility timeout expires.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_aborts_lose_no_messages() {
    let server = server().await;
    let client = sdk(&server.endpoint());
    let url = queue(&client, "jobs").await;
    let mut random = StdRng::seed_from_u64(2);
    let mut accepted = 0;
    let mut deleted = 0;
    for _ in 0..300 {
        let receive = client
            .receive_message()
            .queue_url(&url)
            .wait_time_seconds(20)
            .send();
        let poll_timeout = Duration::from_micros(random.random_range(0..4_000));
        let send_delay = Duration::from_micros(random.random_range(0..4_000));
        let send = async {
            tokio::time::sleep(send_delay).await;
            let send = client.send_message().queue_url(&url).message_body("x");
            send.send().await.unwrap();
        };
        let (received, ()) = tokio::join!(tokio::time::timeout(poll_timeout, receive), send);
        accepted += 1;
        for message in received
            .into_iter()
            .flat_map(|reply| reply.unwrap().messages.unwrap_or_default())
        {
            let handle = message.receipt_handle.unwrap();
            let delete = client.delete_message().queue_url(&url);
            delete.receipt_handle(handle).send().await.unwrap();
            deleted += 1;
        }
    }
    let (visible, in_flight, delayed) = counts(&client, &url).await;
    assert_eq!(deleted + visible + in_flight + delayed, accepted);
    assert!(
        deleted > 0 && deleted < accepted,
        "deleted {deleted} of {accepted} messages, so the race was never triggered"
    );
    println!("{accepted} sent, {deleted} deleted, {visible} visible, {in_flight} orphaned");
    server.stop().await;
}

#[tokio::test]
async fn half_close_ends_poll_and_connection() {
    let server = server().await;
    let client = sdk(&server.endpoint());
    let url = queue(&client, "jobs").await;
    let address = server.address();
    let elapsed = tokio::task::spawn_blocking(move || {
        let mut stream = poll(address, &url);
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        let start = Instant::now();
        let mut rest = Vec::new();
        stream
            .read_to_end(&mut rest)
            .expect("the server should close the connection");
        start.elapsed()
    });
    assert!(elapsed.await.unwrap() < TIMEOUT);
    server.stop().await;
}

#[tokio::test]
async fn aborted_poll_passes_message_to_next_poll() {
    let server = server().await;
    let client = sdk(&server.endpoint());
    let url = queue(&client, "jobs").await;
    for round in 0..50 {
        // This client polls first, so the server offers the next message to it first.
        let aborted = poll(server.address(), &url);
        let waiting = client
            .receive_message()
            .queue_url(&url)
            .wait_time_seconds(20)
            .send();
        let waiting = tokio::spawn(waiting);
        tokio::time::sleep(Duration::from_millis(2)).await;
        abort(&aborted);
        let send = client.send_message().queue_url(&url).message_body("x");
        send.send().await.unwrap();
        let reply = tokio::time::timeout(TIMEOUT, waiting)
            .await
            .unwrap_or_else(|_| {
                panic!("round {round}: the remaining poll did not get the message")
            });
        assert_eq!(reply.unwrap().unwrap().messages().len(), 1);
    }
    server.stop().await;
}
