//! Runs jobs in parallel, each on its own thread.
//!
//! In this module, a *job* is one rehearsal, such as a scenario or the test of one crash point.
//! Each running job occupies one of a limited number of *slots*.

use std::collections::BTreeMap;
use std::io;
use std::num::NonZeroUsize;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::sync::{oneshot, watch};

use crate::spare_cpu::IdleSampler;

/// The maximum number of released jobs per slot. A *released* job has called [`Slot::release`] but
/// has not exited yet. Such jobs need a limit because their processes are still running.
const MAX_RELEASED_PER_SLOT: usize = 3;

/// How often interrupts and deadlines are checked if no message arrives.
pub const TICK: Duration = Duration::from_millis(100);

/// A message from a job to the thread that owns the scheduler.
#[derive(Debug)]
pub enum Message<E> {
    /// An event that the job sent through [`Scheduler::sender`].
    Event(E),
    /// The job with this ID has nothing left to do but wait, so another job may start.
    Released(usize),
    /// The thread of the job with this ID is about to exit.
    Exited(usize),
}

/// Limits how many jobs run at once and collects their results. A job returns a `T`, and can
/// send events of type `E` while it runs.
///
/// Dropping the scheduler cancels the remaining jobs and waits for their threads.
pub struct Scheduler<T, E = ()> {
    slots: NonZeroUsize,
    spare: usize,
    idle_sampler: IdleSampler,
    running: BTreeMap<usize, Job<T>>,
    sender: Sender<Message<E>>,
    messages: Receiver<Message<E>>,
    cancelled: watch::Sender<bool>,
}

struct Job<T> {
    thread: JoinHandle<T>,
    released: bool,
}

impl<T: Send + 'static, E: Send + 'static> Scheduler<T, E> {
    /// Creates a scheduler that runs `slots` jobs at a time, plus up to `spare` jobs while the
    /// machine has idle CPU time.
    pub fn new(slots: NonZeroUsize, spare: usize) -> Self {
        let (sender, messages) = channel();
        Self {
            slots,
            spare,
            idle_sampler: IdleSampler::new(),
            running: BTreeMap::new(),
            sender,
            messages,
            cancelled: watch::Sender::new(false),
        }
    }

    pub fn sender(&self) -> Sender<Message<E>> {
        self.sender.clone()
    }

    pub fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Returns whether another job may start now.
    pub fn has_free_slot(&mut self) -> bool {
        let max = self.slots.get().saturating_add(self.spare);
        let is_idle = self.idle_sampler.has_spare_cpu();
        let slots = if is_idle { max } else { self.slots.get() };
        let released = self.running.values().filter(|job| job.released).count();
        self.running.len() - released < slots
            && released < max.saturating_mul(MAX_RELEASED_PER_SLOT)
    }

    /// Starts `job` on a thread named `name`. It does not check `has_free_slot`.
    ///
    /// When the job returns or panics, its `Slot` is dropped, which sends `Message::Exited`. Call
    /// `join` then to get the result and free the slot.
    pub fn spawn(
        &mut self,
        id: usize,
        name: String,
        job: impl FnOnce(&Slot) -> T + Send + 'static,
    ) -> io::Result<()> {
        let sender = self.sender();
        let cancelled = self.cancelled.subscribe();
        let builder = std::thread::Builder::new().name(name);
        let thread = builder.spawn(move || {
            let notify = Box::new(move |is_exit| {
                let _ = sender.send(if is_exit {
                    Message::Exited(id)
                } else {
                    Message::Released(id)
                });
            });
            job(&Slot { notify, cancelled })
        })?;
        let released = false;
        self.running.insert(id, Job { thread, released });
        Ok(())
    }

    /// Returns the next message, or `None` if none arrives within `timeout`.
    pub fn receive(&mut self, timeout: Duration) -> Option<Message<E>> {
        let message = self.messages.recv_timeout(timeout).ok()?;
        if let Message::Released(id) = &message
            && let Some(job) = self.running.get_mut(id)
        {
            job.released = true;
        }
        Some(message)
    }

    /// Returns the result of a job that has exited, or `None` if the job was abandoned. If the job
    /// panicked, this function panics with the same payload.
    pub fn join(&mut self, id: usize) -> Option<T> {
        let result = self.running.remove(&id)?.thread.join();
        Some(result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }

    /// Stops waiting for a job whose thread is blocked, and frees its slot.
    pub fn abandon(&mut self, id: usize) {
        self.running.remove(&id);
    }
}

impl<T: Send + 'static> Scheduler<T> {
    /// Runs `jobs` and returns an iterator over their results, in the order in which they finish.
    /// The iterator ends when all jobs have finished or `cancel` returns `true`.
    ///
    /// Job IDs must be unique. A job is taken from `jobs` only when it can start. While other jobs run,
    /// `jobs` is asked again after a `None`. If a job's thread cannot be started, its result is an error.
    pub fn run<J: FnOnce(&Slot) -> T + Send + 'static>(
        mut self,
        jobs: impl IntoIterator<Item = (usize, J)>,
        cancel: impl Fn() -> bool,
    ) -> impl Iterator<Item = (usize, io::Result<T>)> {
        let mut jobs = jobs.into_iter();
        std::iter::from_fn(move || {
            while !cancel() {
                while self.has_free_slot()
                    && let Some((id, job)) = jobs.next()
                {
                    if let Err(error) = self.spawn(id, "rehearsal".to_owned(), job) {
                        return Some((id, Err(error)));
                    }
                }
                if self.is_empty() {
                    break;
                }
                if let Some(Message::Exited(id)) = self.receive(TICK) {
                    return self.join(id).map(|result| (id, Ok(result)));
                }
            }
            None
        })
    }
}

impl<T, E> Drop for Scheduler<T, E> {
    fn drop(&mut self) {
        self.cancelled.send_replace(true);
        // Do not wait during a panic. Scenario jobs ignore `cancelled`, so the wait could take
        // forever.
        if std::thread::panicking() {
            return;
        }
        for job in std::mem::take(&mut self.running).into_values() {
            let _ = job.thread.join();
        }
    }
}

/// The handle through which a job communicates with the scheduler.
pub struct Slot {
    /// Sends [`Message::Exited`] if its argument is true, and [`Message::Released`] otherwise.
    notify: Box<dyn Fn(bool) + Send + Sync>,
    cancelled: watch::Receiver<bool>,
}

impl Slot {
    /// Frees the slot for another job. Call this when the current job has nothing left to do but
    /// wait.
    pub fn release(&self) {
        (self.notify)(false);
    }

    /// Runs a future on a fresh runtime. The future is dropped if the job is canceled.
    ///
    /// # Errors
    /// If the runtime cannot be started or the job is cancelled.
    pub fn block_on<F: Future>(&self, future: F) -> io::Result<F::Output> {
        block_on(self.unless_cancelled(future))?
    }

    /// Runs a future until the job is canceled.
    ///
    /// # Errors
    /// If the job is cancelled.
    pub async fn unless_cancelled<F: Future>(&self, future: F) -> io::Result<F::Output> {
        let mut cancelled = self.cancelled.clone();
        tokio::select! {
            output = future => Ok(output),
            _ = cancelled.wait_for(|cancelled| *cancelled) => {
                Err(io::ErrorKind::Interrupted.into())
            }
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        (self.notify)(true);
    }
}

/// Runs a future on a fresh runtime. Any tasks that are still running afterward are dropped.
pub fn block_on<F: Future>(future: F) -> io::Result<F::Output> {
    Ok(Runtime::new()?.block_on(future))
}

/// A runtime whose tasks advance only while a thread is in [`Self::block_on`]. It can move between threads.
/// Dropping it drops its tasks, and does not wait for blocking ones.
pub struct Runtime(Option<tokio::runtime::Runtime>);

impl Runtime {
    pub fn new() -> io::Result<Self> {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        Ok(Self(Some(builder.enable_all().build()?)))
    }

    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        let runtime = self.0.as_ref().expect("only `drop` takes the runtime");
        tokio::task::LocalSet::new().block_on(runtime, future)
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Runs `task` on a new thread with a fresh runtime. Dropping the future cancels the task and waits
/// for its thread, so that no process of the task outlives it.
///
/// # Errors
/// If the thread or its runtime cannot be started.
pub async fn on_new_thread<T: Send + 'static>(
    task: impl AsyncFnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (mut alive, exited) = oneshot::channel();
    let builder = std::thread::Builder::new().name("rehearsal".to_owned());
    let handle = builder.spawn(move || {
        block_on(async {
            tokio::select! {
                output = task() => Ok(output),
                () = alive.closed() => Err(io::ErrorKind::Interrupted.into()),
            }
        })?
    })?;
    let mut thread = TaskThread {
        handle: Some(handle),
        exited,
    };
    let _ = (&mut thread.exited).await;
    let handle = thread
        .handle
        .take()
        .expect("the thread has not been joined");
    handle
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// The thread of [`on_new_thread`].
struct TaskThread<T> {
    handle: Option<JoinHandle<T>>,
    /// Nothing is sent. The thread closes this channel when it exits, and its owner does so to cancel it.
    exited: oneshot::Receiver<()>,
}

impl<T> Drop for TaskThread<T> {
    fn drop(&mut self) {
        self.exited.close();
        if let Some(handle) = self.handle.take() {
            let _ = handle.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[test]
    fn released_slot_starts_next_job() {
        let barrier = Arc::new(tokio::sync::Barrier::new(2));
        let jobs = (0..2).map(|id| {
            let barrier = Arc::clone(&barrier);
            let job = move |slot: &Slot| {
                slot.release();
                let met = async { tokio::time::timeout(TICK * 600, barrier.wait()).await };
                slot.block_on(met).unwrap().is_ok()
            };
            (id, job)
        });
        let results = Scheduler::new(NonZeroUsize::MIN, 0).run(jobs, || false);
        let met: Vec<bool> = results.map(|(_, met)| met.unwrap()).collect();
        assert_eq!(met, [true, true]);
    }

    #[test]
    fn cancel_stops_running_and_pending_jobs() {
        let started = Arc::new(AtomicBool::new(false));
        let ended = Arc::default();
        let jobs = (0..2).map(|id| {
            assert_eq!(id, 0, "the only slot is taken");
            let started = Arc::clone(&started);
            let ended: Arc<AtomicBool> = Arc::clone(&ended);
            let job = move |slot: &Slot| {
                started.store(true, Ordering::SeqCst);
                let result = slot.block_on(std::future::pending::<()>());
                ended.store(result.is_err(), Ordering::SeqCst);
            };
            (id, job)
        });
        let scheduler = Scheduler::new(NonZeroUsize::MIN, 0);
        let results = scheduler.run(jobs, || started.load(Ordering::SeqCst));
        assert_eq!(results.count(), 0);
        assert!(ended.load(Ordering::SeqCst));
    }

    #[test]
    fn tasks_on_new_threads_can_block_at_the_same_time() {
        let (sender, receiver) = channel();
        let receiving = on_new_thread(async move || receiver.recv_timeout(TICK * 600));
        let sending = on_new_thread(async move || sender.send(7));
        let (result, _) = block_on(async { tokio::join!(receiving, sending) }).unwrap();
        assert_eq!(result.unwrap(), Ok(7));
    }

    #[test]
    fn canceled_task_has_released_its_resources() {
        let resource = Arc::new(());
        let held = Arc::clone(&resource);
        let (sender, started) = oneshot::channel();
        let task = on_new_thread(async move || {
            sender.send(()).unwrap();
            std::future::pending::<()>().await;
            drop(held);
        });
        block_on(async {
            tokio::select! {
                _ = task => unreachable!("the task never ends"),
                _ = started => {}
            }
        })
        .unwrap();
        assert_eq!(Arc::strong_count(&resource), 1);
    }
}
