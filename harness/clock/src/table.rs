//! The memory that the harness shares with `clock.c`, and the system calls that `nix` lacks.

#![expect(
    unsafe_code,
    reason = "no crate offers shared atomics or `rt_tgsigqueueinfo` safely"
)]

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// `WAKE` in `wake.c`: a signal that glibc keeps programs from using.
pub(crate) const WAKE: i32 = 32;
const ALARM_OFFER: i64 = -1;
const CAPACITY: usize = 1024;
/// The kernel's IDs have at most 22 bits.
const ID_BITS: u32 = 24;

/// `struct table` in `clock.h`.
#[repr(C)]
struct Layout {
    offset: AtomicI64,
    /// How many processes have ever joined. `arrivals` is a ring of their IDs.
    arrived: AtomicI64,
    /// No entry of `waits` from this index on has ever been used.
    used: AtomicI64,
    overflowed: AtomicI64,
    /// [`ALARM_OFFER`], the process that has accepted the offer, or zero. It is -2 while a process
    /// writes the next two fields.
    alarm: AtomicI64,
    /// The signal of a POSIX timer, or zero for the `SIGALRM` of `alarm` and `setitimer`.
    alarm_signal: AtomicI64,
    /// The `si_value` of a POSIX timer.
    alarm_value: AtomicI64,
    /// Until this time, the kernel is about to send the signal of an overdue timer.
    busy_until: AtomicI64,
    /// The device number of the harness's `/proc`.
    proc_device: AtomicI64,
    /// The number of calls that are trying to skip time.
    skippers: AtomicI64,
    arrivals: [AtomicI64; CAPACITY],
    /// The thread, process, deadline and length of each wait, and whether it is a timer.
    waits: [[AtomicI64; 5]; CAPACITY],
}

/// How a process or a thread names itself in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Id {
    /// The ID that the harness sees.
    Global(i32),
    /// The ID inside a container, whose PID namespace has this inode number.
    Local { namespace: u64, id: i32 },
}

impl Id {
    fn parse(word: i64) -> Self {
        let id = i32::try_from(word & ((1 << ID_BITS) - 1)).expect("the mask fits");
        match word.cast_unsigned() >> ID_BITS {
            0 => Self::Global(id),
            namespace => Self::Local { namespace, id },
        }
    }
}

/// The signal of a timer that is due, which the harness sends in place of the kernel.
pub(crate) struct Alarm {
    pub(crate) process: Id,
    signal: i32,
    value: i64,
}

impl Alarm {
    /// Returns whether the signal was sent.
    pub(crate) fn send(&self, process: i32) -> bool {
        #[cfg(target_os = "linux")]
        if self.signal != 0 {
            let info = signal_info(libc::SI_TIMER, self.value);
            let call = libc::SYS_rt_sigqueueinfo;
            // SAFETY: The kernel only reads `info`, which has the size of a `siginfo_t`.
            return unsafe { libc::syscall(call, process, self.signal, info.as_ptr()) } == 0;
        }
        kill(Pid::from_raw(process), Signal::SIGALRM).is_ok()
    }
}

/// A timed wait of one thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Wait {
    /// `None` for a Go program, whose wait is not in the table.
    entry: Option<Entry>,
    /// `None` for a thread in a container that is gone or not known yet.
    pub(crate) thread: Option<i32>,
    pub(crate) process: i32,
    /// The end of the wait, as in [`Table::now`].
    pub(crate) deadline: Duration,
    pub(crate) length: Duration,
    /// Whether it is a timer in the kernel, which outlives the thread that has set it.
    pub(crate) is_timer: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Entry {
    index: usize,
    /// The entry's `thread`, as the library wrote it.
    owner: i64,
}

impl Wait {
    pub(crate) fn of_go(process: i32, thread: i32, deadline: Duration, length: Duration) -> Self {
        Self {
            entry: None,
            thread: Some(thread),
            process,
            deadline,
            length,
            is_timer: false,
        }
    }

    pub(crate) fn is_of_go(&self) -> bool {
        self.entry.is_none()
    }
}

pub(crate) struct Table(*mut Layout);

// SAFETY: The layout consists of atomics, and the mapping belongs to no thread.
unsafe impl Send for Table {}
// SAFETY: As above.
unsafe impl Sync for Table {}

impl Table {
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        let mut options = File::options();
        options.read(true).write(true).create_new(true).mode(0o600);
        let mut file = options.open(path)?;
        let size = size_of::<Layout>();
        // A sparse file would get its blocks on first use. On a full disk, that raises SIGBUS in the
        // harness or in a process of the system.
        file.write_all(&vec![0; size])?;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let file = file.as_raw_fd();
        // SAFETY: This creates a new mapping, so it affects no existing memory.
        let memory = unsafe {
            libc::mmap(
                std::ptr::null_mut(),
                size,
                access,
                libc::MAP_SHARED,
                file,
                0,
            )
        };
        if memory == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let table = Self(memory.cast());
        let device = std::fs::metadata("/proc")?.dev().cast_signed();
        table.layout().proc_device.store(device, SeqCst);
        Ok(table)
    }

    fn layout(&self) -> &Layout {
        // SAFETY: The mapping lasts as long as `self`, and any bytes are a valid `Layout`.
        unsafe { &*self.0 }
    }

    pub(crate) fn offset(&self) -> Duration {
        duration(&self.layout().offset)
    }

    pub(crate) fn advance(&self, step: Duration) {
        let nanos = i64::try_from(step.as_nanos()).expect("a step is shorter than a century");
        self.layout().offset.fetch_add(nanos, SeqCst);
    }

    /// Returns the monotonic time that the processes see.
    pub(crate) fn now(&self) -> Duration {
        read_clock(libc::CLOCK_MONOTONIC).unwrap_or_default() + self.offset()
    }

    pub(crate) fn add_skippers(&self, count: i64) {
        // The library stretches very short, repeated waits only while this count is not zero.
        self.layout().skippers.fetch_add(count, SeqCst);
    }

    pub(crate) fn has_overflowed(&self) -> bool {
        self.layout().overflowed.load(SeqCst) != 0
    }

    pub(crate) fn is_timer_firing(&self) -> bool {
        self.now() < duration(&self.layout().busy_until)
    }

    /// Offers to send the signal for the next thread that is woken, if its timer is due.
    pub(crate) fn offer_alarm(&self) {
        self.layout().alarm.store(ALARM_OFFER, SeqCst);
    }

    /// Withdraws the offer, and returns the signal of the process that has accepted it.
    pub(crate) fn take_alarm(&self) -> Option<Alarm> {
        let process = self.layout().alarm.swap(0, SeqCst);
        (process > 0).then(|| Alarm {
            process: Id::parse(process),
            signal: number(&self.layout().alarm_signal),
            value: self.layout().alarm_value.load(SeqCst),
        })
    }

    /// Lets a process join that cannot do so itself.
    pub(crate) fn announce(&self, process: i32) {
        let count = self.layout().arrived.fetch_add(1, SeqCst);
        let index = usize::try_from(count).unwrap_or_default() % CAPACITY;
        self.layout().arrivals[index].store(process.into(), SeqCst);
    }

    /// Removes the processes that have joined from the ring, and adds their number to `taken`.
    pub(crate) fn take_arrivals(&self, taken: &mut usize) -> Vec<Id> {
        if *taken == number::<usize>(&self.layout().arrived) {
            return Vec::new();
        }
        // A process counts itself before it writes its ID, so the count cannot say which entries
        // are complete. An ID that is still missing keeps `taken` low until a later call finds it.
        let entries = self.layout().arrivals.iter();
        let complete = entries.filter(|entry| entry.load(SeqCst) != 0);
        let ids: Vec<_> = complete
            .map(|entry| Id::parse(entry.swap(0, SeqCst)))
            .collect();
        *taken += ids.len();
        ids
    }

    /// Returns the waits of the processes whose IDs `resolve` knows.
    pub(crate) fn waits(&self, resolve: impl Fn(Id) -> Option<i32>) -> Vec<Wait> {
        let used = self.layout().waits.iter().take(number(&self.layout().used));
        let waits = used.enumerate().filter_map(|(index, entry)| {
            let [thread, process, deadline, length, is_timer] = entry;
            // The library writes the deadline last, so it shows that the entry is complete.
            let deadline = Some(duration(deadline)).filter(|deadline| !deadline.is_zero())?;
            let owner = thread.load(SeqCst);
            Some(Wait {
                entry: Some(Entry { index, owner }),
                thread: resolve(Id::parse(owner)),
                process: resolve(Id::parse(process.load(SeqCst)))?,
                deadline,
                length: duration(length),
                is_timer: is_timer.load(SeqCst) != 0,
            })
        });
        waits.collect()
    }

    /// Frees the entry of a thread that no longer exists.
    pub(crate) fn remove(&self, wait: &Wait) {
        let Some(entry) = wait.entry else { return };
        let [thread, _, deadline, ..] = &self.layout().waits[entry.index];
        if thread.load(SeqCst) == entry.owner {
            // The deadline is cleared first, because another thread can claim the entry as soon as
            // `thread` is zero.
            deadline.store(0, SeqCst);
            thread.store(0, SeqCst);
        }
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        // SAFETY: No reference to the layout outlives `self`.
        unsafe { libc::munmap(self.0.cast(), size_of::<Layout>()) };
    }
}

/// The processes can write anything into the table, so a value out of range counts as zero.
fn number<T: TryFrom<i64> + Default>(word: &AtomicI64) -> T {
    T::try_from(word.load(SeqCst)).unwrap_or_default()
}

fn duration(word: &AtomicI64) -> Duration {
    Duration::from_nanos(number(word))
}

fn read_clock(clock: libc::clockid_t) -> Option<Duration> {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is valid for writing.
    let result = unsafe { libc::clock_gettime(clock, &raw mut time) };
    let seconds = time.tv_sec.try_into().ok()?;
    let nanos = time.tv_nsec.try_into().ok()?;
    (result == 0).then(|| Duration::new(seconds, nanos))
}

/// Returns the CPU time of all threads of a process, or `None` if the process is gone.
pub(crate) fn cpu_time(process: i32) -> Option<Duration> {
    // This is how `clock_getcpuclockid` builds the ID on Linux.
    read_clock((!process << 3) | 2)
}

/// Returns the place of `clock_gettime` in the vDSO, which is the same in every process. Returns `None` on
/// any platform but x86-64 Linux.
pub(crate) fn vdso_clock_gettime() -> Option<u64> {
    if !cfg!(target_arch = "x86_64") {
        return None;
    }
    // SAFETY: Nothing is loaded, both names end with a zero, and `info` has only pointers.
    unsafe {
        let vdso = libc::dlopen(
            c"linux-vdso.so.1".as_ptr(),
            libc::RTLD_LAZY | libc::RTLD_NOLOAD,
        );
        let function = libc::dlsym(vdso, c"__vdso_clock_gettime".as_ptr());
        let mut info: libc::Dl_info = std::mem::zeroed();
        let is_found = libc::dladdr(function, &raw mut info) != 0;
        is_found.then(|| (function.addr() - info.dli_fbase.addr()) as u64)
    }
}

/// Returns a little-endian `siginfo_t` with `si_code` and `si_value`, for which `libc` has no setter.
#[cfg(target_os = "linux")]
fn signal_info(code: i32, value: i64) -> [i64; 16] {
    let mut info = [0; 16];
    info[1] = code.cast_unsigned().into();
    info[3] = value;
    info
}

/// Makes a `thread` of the wait's process compute its timeout again.
pub(crate) fn wake(wait: &Wait, thread: i32) {
    #[cfg(target_os = "linux")]
    {
        let Some(entry) = wait.entry else {
            // SAFETY: This call takes only numbers.
            unsafe { libc::syscall(libc::SYS_tgkill, wait.process, thread, libc::SIGURG) };
            return;
        };
        let index = i64::try_from(entry.index).expect("the table is small");
        let info = signal_info(libc::SI_QUEUE, index);
        let call = libc::SYS_rt_tgsigqueueinfo;
        // SAFETY: The kernel only reads `info`, which has the size of a `siginfo_t`.
        unsafe { libc::syscall(call, wait.process, thread, WAKE, info.as_ptr()) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> Table {
        let directory = tempfile::tempdir().unwrap();
        Table::create(&directory.path().join("table")).unwrap()
    }

    #[test]
    fn a_process_that_writes_its_id_late_is_not_missed() {
        let table = table();
        let mut taken = 0;
        table.layout().arrived.fetch_add(1, SeqCst);
        table.announce(8);
        assert_eq!(table.take_arrivals(&mut taken), [Id::Global(8)]);

        table.layout().arrivals[0].store(7, SeqCst);
        assert_eq!(table.take_arrivals(&mut taken), [Id::Global(7)]);
        assert_eq!(table.take_arrivals(&mut taken), []);
    }

    #[test]
    fn each_arrival_is_taken_once_when_the_ring_wraps() {
        let table = table();
        let mut taken = 0;
        for process in (1..).take(CAPACITY + 2) {
            table.announce(process);
            assert_eq!(table.take_arrivals(&mut taken), [Id::Global(process)]);
        }
    }
}
