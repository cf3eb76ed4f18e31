//! Tests killing a process under heavy traffic. The test performs 20 kills unless the environment
//! variable `REHEARSE_KILLS` sets another number.

use std::sync::atomic::{AtomicUsize, Ordering};

use rehearsal_core::call::Extent;
use rehearsal_proxy::intercept::Gate;
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::task::JoinSet;

use super::*;

const CONNECTIONS: usize = 6;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_bytes_pass_after_kill_triggers() {
    let kills = std::env::var("REHEARSE_KILLS").map_or(20, |count| count.parse().unwrap());
    for kill in 1..=kills {
        let (sent_before_trigger, received) = kill_under_load().await;
        assert_eq!(received, sent_before_trigger, "kill {kill} of {kills}");
    }
}

/// Returns the number of bytes that were written before the kill was triggered, and the number of
/// bytes that the server received.
async fn kill_under_load() -> (usize, usize) {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let gate = Arc::new(Gate::new());
    fixture
        .coordinator
        .processes()
        .register(&fixture.packer, &gate);
    let kill = fault(Signal::SIGKILL, "tried", None, Times::Every);
    fixture.coordinator.faults().arm(kill);
    let bytes_before_trigger = Arc::new(AtomicUsize::new(0));
    let mut servers = JoinSet::new();
    let mut clients = JoinSet::new();
    for _ in 0..CONNECTIONS {
        let (client, mut server) = UnixStream::pair().unwrap();
        servers.spawn(async move { server.read_to_end(&mut Vec::new()).await.unwrap() });
        let history = Arc::clone(fixture.coordinator.history());
        let gate = Arc::clone(&gate);
        clients.spawn(flood(
            client,
            gate,
            history,
            Arc::clone(&bytes_before_trigger),
        ));
    }
    while bytes_before_trigger.load(Ordering::SeqCst) < 10_000 {
        tokio::task::yield_now().await;
    }
    let _ = fixture
        .complete_call(&fixture.insert("tries", "job-M1"))
        .await;
    assert!(gate.is_closed());
    clients.join_all().await;
    let received = servers.join_all().await.into_iter().sum();
    (bytes_before_trigger.load(Ordering::SeqCst), received)
}

async fn flood(
    client: UnixStream,
    gate: Arc<Gate>,
    history: Arc<History>,
    bytes_before_trigger: Arc<AtomicUsize>,
) {
    let is_trigger = |entry: &Entry| matches!(entry.event, Event::Triggered { .. });
    let write = || async {
        client.writable().await?;
        let written = client.try_write(&[7; 100]).unwrap_or(0);
        // Look for the trigger after writing. If the kill was triggered during the write, these
        // bytes are not counted, and the test fails.
        if !history.read(|entries| entries.iter().any(is_trigger)) {
            bytes_before_trigger.fetch_add(written, Ordering::SeqCst);
        }
        Ok(())
    };
    while gate.forward(write()).await.unwrap() == Extent::Full {
        tokio::task::yield_now().await;
    }
}
