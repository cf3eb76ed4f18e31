//! Makes a Go program follow the clock. Go does not call libc, so the harness does from outside what
//! the preloaded library does inside other programs.
//!
//! | To | The harness |
//! |---|---|
//! | Shift the time | Replaces `clock_gettime` in the process's copy of the vDSO, see vdso(7) |
//! | Find the next timer | Reads the timeout of the one thread that waits in `epoll_pwait` for all timers |
//! | Fire that timer | Sends that thread `SIGURG`, after which Go reads the time again |

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use nix::libc;

use crate::table::{Wait, vdso_clock_gettime};
use crate::thread::Thread;

/// The place of `e_shoff` in an ELF header. No loader reads the section headers, so the *patch* takes
/// their place. It has the clock's offset in nanoseconds, the inode of its table, and [`CODE`].
const SECTION_HEADERS: u64 = 0x28;
const INODE_AT: u64 = 8;
const CODE_AT: u64 = 16;
/// `EI_PAD`, an unused byte of the ELF header. It tells `clock.c` that the vDSO adds the offset.
const MARK_AT: u64 = 9;

/// `clock_gettime` for x86-64.
const CODE: &[&[u8]] = &[
    &[0xb8, 0xe4, 0, 0, 0],                      // mov eax, SYS_clock_gettime
    &[0x0f, 0x05],                               // syscall
    &[0x83, 0xff, 0x01],                         // cmp edi, CLOCK_MONOTONIC
    &[0x77, 0x1e],                               // ja to `ret`; Go reads only the first two clocks
    &[0x48, 0x8b, 0x05, 0xdd, 0xff, 0xff, 0xff], // mov rax, [the start of the patch]
    &[0x48, 0x03, 0x46, 0x08],                   // add rax, [rsi + tv_nsec]
    &[0x31, 0xd2],                               // xor edx, edx
    &[0xb9, 0x00, 0xca, 0x9a, 0x3b],             // mov ecx, 1000000000
    &[0x48, 0xf7, 0xf1],                         // div rcx
    &[0x48, 0x01, 0x06],                         // add [rsi + tv_sec], rax
    &[0x48, 0x89, 0x56, 0x08],                   // mov [rsi + tv_nsec], rdx
    &[0x31, 0xc0],                               // xor eax, eax
    &[0xc3],                                     // ret
];
/// The opcode of `jmp`. Four bytes follow, with the distance from the end of the instruction.
const JUMP: u8 = 0xe9;
const JUMP_LEN: u64 = 5;

/// Go rounds a timeout down to milliseconds, so its timer can be this much later.
const ROUNDING: Duration = Duration::from_millis(1);
/// The kernel does not say when a wait has begun. If the previous look is older than this, the thread is
/// woken, so that it begins a new one. A busy machine delays a timer just as much.
const MAX_UNCERTAINTY: Duration = Duration::from_millis(50);

/// The vDSO of another process.
struct Vdso {
    memory: File,
    start: u64,
    /// The address of the patch.
    patch: u64,
}

impl Vdso {
    fn open(process: i32) -> io::Result<Self> {
        let auxiliary = fs::read(format!("/proc/{process}/auxv"))?;
        let (words, _) = auxiliary.as_chunks::<8>();
        let entry = words
            .as_chunks::<2>()
            .0
            .iter()
            .find(|entry| u64::from_ne_bytes(entry[0]) == AT_SYSINFO_EHDR);
        let start = u64::from_ne_bytes(entry.ok_or(io::ErrorKind::Unsupported)?[1]);
        let memory = File::options()
            .read(true)
            .write(true)
            .open(format!("/proc/{process}/mem"))?;
        Ok(Self {
            patch: start.saturating_add(read_word(&memory, start + SECTION_HEADERS)?),
            memory,
            start,
        })
    }

    fn follows(&self, inode: u64) -> bool {
        read_word(&self.memory, self.patch + INODE_AT).is_ok_and(|found| found == inode)
    }

    fn set_offset(&self, offset: Duration) -> io::Result<()> {
        let nanos = u64::try_from(offset.as_nanos()).map_err(io::Error::other)?;
        self.memory.write_all_at(&nanos.to_ne_bytes(), self.patch)
    }
}

/// The key of the vDSO's address in getauxval(3).
const AT_SYSINFO_EHDR: u64 = 33;
/// The number of the system call `epoll_pwait` on x86-64, as `/proc` prints it.
const EPOLL_PWAIT: &str = "281";

fn read_word(memory: &File, address: u64) -> io::Result<u64> {
    let mut bytes = [0; 8];
    memory.read_exact_at(&mut bytes, address)?;
    Ok(u64::from_ne_bytes(bytes))
}

/// Patches a process whose threads are not reading the time. `inode` identifies the clock's table.
pub(crate) fn patch(process: i32, inode: u64, offset: Duration) -> io::Result<()> {
    let vdso = Vdso::open(process)?;
    // Between `vfork` and `exec`, a child has the memory of its running parent.
    if vdso.follows(inode) {
        return Ok(());
    }
    let function = vdso.start + vdso_clock_gettime().ok_or(io::ErrorKind::Unsupported)?;
    let code = vdso.patch + CODE_AT;
    let distance = code.wrapping_sub(function + JUMP_LEN).to_le_bytes();
    vdso.set_offset(offset)?;
    vdso.memory.write_all_at(&CODE.concat(), code)?;
    vdso.memory.write_all_at(&[1], vdso.start + MARK_AT)?;
    vdso.memory
        .write_all_at(&[&[JUMP], &distance[..4]].concat(), function)?;
    // This comes last, because it says that the patch is complete.
    vdso.memory
        .write_all_at(&inode.to_ne_bytes(), vdso.patch + INODE_AT)
}

/// A Go process that has been patched.
pub(crate) struct GoProcess {
    id: i32,
    vdso: Vdso,
    /// The wait for the next timer, and how often its thread had gone to sleep by then.
    wait: Option<(Wait, u64)>,
    /// The real time of the previous look.
    looked: Duration,
}

impl GoProcess {
    /// Returns `None` unless the process follows the clock whose table has this `inode`.
    pub(crate) fn open(id: i32, inode: u64) -> Option<Self> {
        let vdso = Vdso::open(id).ok().filter(|vdso| vdso.follows(inode))?;
        Some(Self {
            id,
            vdso,
            wait: None,
            looked: Duration::ZERO,
        })
    }

    pub(crate) fn set_offset(&self, offset: Duration) {
        // This fails only if the process has exited, or has become another program.
        let _ = self.vdso.set_offset(offset);
    }

    pub(crate) fn wait(&self) -> Option<Wait> {
        self.wait.map(|(wait, _)| wait)
    }

    /// Takes a *look*: reads from `/proc` which thread waits for the next timer, and for how long.
    /// `now` is the time that the process sees, which is `offset` ahead of the real time. `threads`
    /// is `None` if none of them has run since the previous look.
    pub(crate) fn look(&mut self, threads: Option<&[Thread]>, now: Duration, offset: Duration) {
        let real_time = now.saturating_sub(offset);
        let unobserved = real_time.saturating_sub(self.looked);
        self.looked = real_time;
        if let Some(threads) = threads {
            self.wait = threads
                .iter()
                .find_map(|thread| self.wait_of(thread, now, unobserved));
        }
    }

    /// Returns the timed wait of `thread`, if it is in one, and how often the thread has gone to
    /// sleep. An unchanged count means that the thread is still in the known wait.
    ///
    /// A new wait began at some point in `unobserved`, the real time since the previous look. If
    /// that is too uncertain, the deadline is zero. The wait is then due at once, so the thread is
    /// woken and begins a new one.
    fn wait_of(&self, thread: &Thread, now: Duration, unobserved: Duration) -> Option<(Wait, u64)> {
        let length = poll_timeout(&thread.system_call()?)?;
        let sleeps = thread.sleeps()?;
        if let Some((known, known_sleeps)) = self.wait
            && known.thread == Some(thread.id())
            && known_sleeps == sleeps
        {
            return self.wait;
        }
        // On a busy machine every look is late, so a thread is not woken twice in a row for that.
        let was_refreshed = self.wait().is_some_and(|known| known.deadline.is_zero());
        let deadline = if unobserved > MAX_UNCERTAINTY && !was_refreshed {
            Duration::ZERO
        } else {
            now + length + ROUNDING
        };
        Some((Wait::of_go(self.id, thread.id(), deadline, length), sleeps))
    }
}

/// Returns the timeout if `call`, a line of `proc_pid_syscall(5)`, is an `epoll_pwait` that has one.
fn poll_timeout(call: &str) -> Option<Duration> {
    let mut words = call.split(' ');
    words.next().filter(|number| *number == EPOLL_PWAIT)?;
    // An endless wait has -1, which is printed without a sign and so does not fit.
    let millis = libc::c_int::from_str_radix(words.nth(3)?.strip_prefix("0x")?, 16).ok()?;
    Some(Duration::from_millis(millis.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_poll_with_a_timeout_waits_for_a_timer() {
        let call =
            |number, timeout| poll_timeout(&format!("{number} 0x3 0x7f 0x80 {timeout} 0x0 0x0"));
        assert_eq!(call(281, "0x3e8"), Some(Duration::from_secs(1)));
        assert_eq!(call(281, "0xffffffff"), None);
        assert_eq!(call(281, "0xffffffffffffffff"), None);
        assert_eq!(call(202, "0x3e8"), None);
        assert_eq!(poll_timeout("running\n"), None);
    }
}
