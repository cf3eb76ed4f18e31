//! The gate of an incarnation. Once it is closed, no more of that incarnation's data reaches any
//! dependency.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::Poll;

use rehearsal_core::boundary::Extent;
use tokio::sync::watch;

/// A switch shared by all proxies of one incarnation. Data from a killed process can still arrive
/// from its socket buffers. Closing the gate *before* sending the signal ensures that this data is
/// dropped.
#[derive(Debug)]
pub struct Gate {
    closed: watch::Sender<bool>,
    /// The number of blocked writes. Writes that complete immediately are not counted, because all
    /// connections share this lock.
    active: watch::Sender<usize>,
    /// The gates of individual connections, which close with this one.
    parts: Mutex<Vec<Weak<Gate>>>,
}

impl Default for Gate {
    fn default() -> Self {
        Self {
            closed: watch::Sender::new(false),
            active: watch::Sender::new(0),
            parts: Mutex::default(),
        }
    }
}

impl Gate {
    /// Creates an open gate.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a gate for one connection. It closes with this gate, and can also be closed alone.
    pub(super) fn part(&self) -> Arc<Self> {
        let mut parts = self.parts.lock().unwrap_or_else(PoisonError::into_inner);
        let part = Arc::new(Self {
            closed: watch::Sender::new(self.is_closed()),
            active: self.active.clone(),
            parts: Mutex::default(),
        });
        parts.retain(|part| part.strong_count() > 0);
        parts.push(Arc::downgrade(&part));
        part
    }

    pub fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// Closes the gate without waiting. After this returns, writes in progress send no more data.
    pub fn shut(&self) {
        let parts = self.parts.lock().unwrap_or_else(PoisonError::into_inner);
        for part in parts.iter().filter_map(Weak::upgrade) {
            part.shut();
        }
        self.closed.send_replace(true);
    }

    /// Closes the gate and waits until all writes in progress have been aborted.
    pub async fn close(&self) {
        self.shut();
        let mut active = self.active.subscribe();
        // The sender lives in `self`, so waiting cannot fail.
        let _ = active.wait_for(|count| *count == 0).await;
    }

    /// Waits until the gate is closed.
    pub async fn closed(&self) {
        let mut closed = self.closed.subscribe();
        let _ = closed.wait_for(|closed| *closed).await;
    }

    /// Runs a write to the dependency, and aborts it if the gate closes.
    ///
    /// # Errors
    /// Returns the write's own error. The amount written is then unknown, so assume
    /// [`Extent::Partly`].
    pub async fn forward<F>(&self, write: F) -> io::Result<Extent>
    where
        F: Future<Output = io::Result<()>>,
    {
        let mut active = None;
        let mut write = pin!(write);
        let mut closed = pin!(self.closed());
        poll_fn(|cx| {
            {
                // Closing the gate blocks until this borrow ends, so no data can be written after
                // it has closed.
                let shut = self.closed.borrow();
                if *shut {
                    let extent = if active.is_some() {
                        Extent::Partly
                    } else {
                        Extent::Nothing
                    };
                    return Poll::Ready(Ok(extent));
                }
                if let Poll::Ready(written) = write.as_mut().poll(cx) {
                    return Poll::Ready(written.map(|()| Extent::Whole));
                }
                // Count the write while still holding the borrow, so that `close` waits for it.
                active.get_or_insert_with(|| Active::new(&self.active));
            }
            closed.as_mut().poll(cx).map(|()| Ok(Extent::Partly))
        })
        .await
    }
}

struct Active<'a>(&'a watch::Sender<usize>);

impl<'a> Active<'a> {
    fn new(count: &'a watch::Sender<usize>) -> Self {
        count.send_if_modified(|count| {
            *count += 1;
            false
        });
        Self(count)
    }
}

impl Drop for Active<'_> {
    fn drop(&mut self) {
        // Waking takes eight locks even without waiters. A later subscriber reads the new count
        // anyway.
        self.0.send_if_modified(|count| {
            *count -= 1;
            self.0.receiver_count() > 0
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::AsyncReadExt as _;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::task::JoinSet;

    use super::*;

    #[test]
    fn the_gate_of_a_connection_closes_alone_or_with_all() {
        let gate = Gate::new();
        let (one, other) = (gate.part(), gate.part());
        one.shut();
        assert!(one.is_closed() && !other.is_closed() && !gate.is_closed());
        gate.shut();
        assert!(other.is_closed() && gate.part().is_closed());
    }

    #[tokio::test]
    async fn a_closed_gate_forwards_nothing() {
        let gate = Gate::new();
        gate.close().await;
        let extent = gate
            .forward(async { panic!("must not be polled") })
            .await
            .unwrap();
        assert_eq!(extent, Extent::Nothing);
    }

    #[tokio::test]
    async fn closing_cuts_a_stuck_write_off() {
        let gate = Arc::new(Gate::new());
        let writing = tokio::spawn({
            let gate = Arc::clone(&gate);
            async move { gate.forward(std::future::pending()).await.unwrap() }
        });
        tokio::task::yield_now().await;
        gate.close().await;
        assert_eq!(writing.await.unwrap(), Extent::Partly);
    }

    #[tokio::test]
    async fn an_open_gate_forwards_whole() {
        assert_eq!(
            Gate::new().forward(async { Ok(()) }).await.unwrap(),
            Extent::Whole
        );
    }

    /// Floods six connections and checks that the server receives nothing after the gate closes.
    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn no_byte_of_a_flood_passes_a_gate_that_is_shut() {
        const CONNECTIONS: usize = 6;
        for _ in 0..20 {
            let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = server.local_addr().unwrap();
            let gate = Arc::new(Gate::new());
            let passed = Arc::new(AtomicUsize::new(0));
            let (mut reading, mut writing) = (JoinSet::new(), JoinSet::new());
            for _ in 0..CONNECTIONS {
                let client = TcpStream::connect(address).await.unwrap();
                let (mut seen, _) = server.accept().await.unwrap();
                reading.spawn(async move {
                    let (mut all, mut bytes) = (0, [0; 4096]);
                    loop {
                        match seen.read(&mut bytes).await.unwrap() {
                            0 => return all,
                            count => all += count,
                        }
                    }
                });
                let (gate, passed) = (Arc::clone(&gate), Arc::clone(&passed));
                writing.spawn(async move {
                    let write = || async {
                        client.writable().await?;
                        match client.try_write(&[7; 100]) {
                            Ok(count) => passed.fetch_add(count, Ordering::SeqCst),
                            Err(_) => 0,
                        };
                        Ok(())
                    };
                    while gate.forward(write()).await.unwrap() == Extent::Whole {
                        tokio::task::yield_now().await;
                    }
                });
            }
            while passed.load(Ordering::SeqCst) < 10_000 {
                tokio::task::yield_now().await;
            }
            gate.shut();
            let at_the_trigger = passed.load(Ordering::SeqCst);
            writing.join_all().await;
            let seen: usize = reading.join_all().await.into_iter().sum();
            assert_eq!(seen, at_the_trigger);
        }
    }
}
