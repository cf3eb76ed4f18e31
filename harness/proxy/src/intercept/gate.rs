//! A *gate* controls whether an incarnation's data may reach its dependencies. Once the gate is
//! closed, nothing more is forwarded.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::Poll;

use rehearsal_core::call::Extent;
use tokio::sync::watch;

/// A switch that stops all proxies of one incarnation from forwarding data.
///
/// After a process is killed, data that it had already written can still arrive from its socket
/// buffers. Closing the gate *before* killing the process ensures that this data is dropped.
#[derive(Debug)]
pub struct Gate {
    closed: watch::Sender<bool>,
    /// The number of writes that are waiting for a socket. Immediate writes are not counted, to
    /// avoid lock contention.
    active: watch::Sender<usize>,
    /// The gates of individual connections. Closing this gate closes them too.
    children: Mutex<Vec<Weak<Gate>>>,
}

impl Default for Gate {
    fn default() -> Self {
        Self {
            closed: watch::Sender::new(false),
            active: watch::Sender::new(0),
            children: Mutex::default(),
        }
    }
}

impl Gate {
    /// Creates an open gate.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a child gate for one connection. The child closes when this gate closes, and can
    /// also be closed on its own.
    pub(super) fn child(&self) -> Arc<Self> {
        // `close_now` holds this lock too, so a new child either starts closed or is in its list.
        let mut children = self.children.lock().unwrap_or_else(PoisonError::into_inner);
        let child = Arc::new(Self {
            closed: watch::Sender::new(self.is_closed()),
            // The count is shared, so that `close` on the parent waits for the child's writes.
            active: self.active.clone(),
            children: Mutex::default(),
        });
        children.retain(|child| child.strong_count() > 0);
        children.push(Arc::downgrade(&child));
        child
    }

    pub fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// Closes the gate without waiting. After this returns, writes in progress send no more data.
    pub fn close_now(&self) {
        let children = self.children.lock().unwrap_or_else(PoisonError::into_inner);
        for child in children.iter().filter_map(Weak::upgrade) {
            child.close_now();
        }
        self.closed.send_replace(true);
    }

    /// Closes the gate and waits until all writes in progress have been aborted.
    pub async fn close(&self) {
        self.close_now();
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
    /// Returns the error from `write`. The amount written is then unknown, so callers should assume
    /// [`Extent::Partial`].
    pub async fn forward<F>(&self, write: F) -> io::Result<Extent>
    where
        F: Future<Output = io::Result<()>>,
    {
        let mut active = None;
        let mut write = pin!(write);
        let mut closed = pin!(self.closed());
        poll_fn(|cx| {
            {
                // Borrowing the flag blocks `close_now`, so the gate cannot close while `write` is
                // polled.
                let is_closed = self.closed.borrow();
                if *is_closed {
                    let extent = if active.is_some() {
                        Extent::Partial
                    } else {
                        Extent::Nothing
                    };
                    return Poll::Ready(Ok(extent));
                }
                if let Poll::Ready(written) = write.as_mut().poll(cx) {
                    return Poll::Ready(written.map(|()| Extent::Full));
                }
                // Add the write to `self.active` while `is_closed` is still borrowed, so that
                // `close` waits for the write.
                active.get_or_insert_with(|| ActiveWrite::new(&self.active));
            }
            closed.as_mut().poll(cx).map(|()| Ok(Extent::Partial))
        })
        .await
    }
}

struct ActiveWrite<'a>(&'a watch::Sender<usize>);

impl<'a> ActiveWrite<'a> {
    fn new(count: &'a watch::Sender<usize>) -> Self {
        // `close` waits only for zero, so an increase needs to wake no task.
        count.send_if_modified(|count| {
            *count += 1;
            false
        });
        Self(count)
    }
}

impl Drop for ActiveWrite<'_> {
    fn drop(&mut self) {
        // Wake other tasks only if at least one is waiting, because the `watch` channel takes eight
        // locks to do so. A task that starts waiting later sees the new count anyway.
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
    fn child_closes_alone_or_with_parent() {
        let gate = Gate::new();
        let one = gate.child();
        let other = gate.child();
        one.close_now();
        assert!(one.is_closed() && !other.is_closed() && !gate.is_closed());
        gate.close_now();
        assert!(other.is_closed() && gate.child().is_closed());
    }

    #[tokio::test]
    async fn closed_gate_forwards_nothing() {
        let gate = Gate::new();
        gate.close().await;
        let extent = gate
            .forward(async { panic!("must not be polled") })
            .await
            .unwrap();
        assert_eq!(extent, Extent::Nothing);
    }

    #[tokio::test]
    async fn close_aborts_blocked_write() {
        let gate = Arc::new(Gate::new());
        let writing = tokio::spawn({
            let gate = Arc::clone(&gate);
            async move { gate.forward(std::future::pending()).await.unwrap() }
        });
        tokio::task::yield_now().await;
        gate.close().await;
        assert_eq!(writing.await.unwrap(), Extent::Partial);
    }

    #[tokio::test]
    async fn open_gate_forwards_everything() {
        assert_eq!(
            Gate::new().forward(async { Ok(()) }).await.unwrap(),
            Extent::Full
        );
    }

    /// Writes continuously on six connections, and checks that nothing more is sent after the gate
    /// closes.
    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn closed_gate_stops_flood_immediately() {
        const CONNECTIONS: usize = 6;
        for _ in 0..20 {
            let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = server.local_addr().unwrap();
            let gate = Arc::new(Gate::new());
            let sent = Arc::new(AtomicUsize::new(0));
            let mut reading = JoinSet::new();
            let mut writing = JoinSet::new();
            for _ in 0..CONNECTIONS {
                let client = TcpStream::connect(address).await.unwrap();
                let (mut seen, _) = server.accept().await.unwrap();
                reading.spawn(async move {
                    let mut all = 0;
                    let mut bytes = [0; 4096];
                    loop {
                        match seen.read(&mut bytes).await.unwrap() {
                            0 => return all,
                            count => all += count,
                        }
                    }
                });
                let gate = Arc::clone(&gate);
                let sent = Arc::clone(&sent);
                writing.spawn(async move {
                    let write = || async {
                        client.writable().await?;
                        match client.try_write(&[7; 100]) {
                            Ok(count) => sent.fetch_add(count, Ordering::SeqCst),
                            Err(_) => 0,
                        };
                        Ok(())
                    };
                    while gate.forward(write()).await.unwrap() == Extent::Full {
                        tokio::task::yield_now().await;
                    }
                });
            }
            while sent.load(Ordering::SeqCst) < 10_000 {
                tokio::task::yield_now().await;
            }
            gate.close_now();
            let sent_before_close = sent.load(Ordering::SeqCst);
            writing.join_all().await;
            let seen: usize = reading.join_all().await.into_iter().sum();
            assert_eq!(seen, sent_before_close);
        }
    }
}
