//! The seccomp filter, which selects the system calls that the supervisor answers.
//!
//! It is assembled here because `seccompiler` has no action that asks a supervisor, and `libseccomp`
//! would make every user install a C library.

use std::mem::offset_of;

use nix::errno::Errno;
use nix::libc::{self, c_int, c_long, seccomp_data, sock_filter};

use super::files::{noted_calls, opening_calls};
use super::sockets::Access;
use super::writes::{Action, WRITE_FLAGS, write_calls};
use crate::policy::Table;

/// The `AUDIT_ARCH_*` value of this platform, from `linux/audit.h`.
const ARCHITECTURE: Option<u32> = if cfg!(target_arch = "x86_64") {
    Some(0xC000_003E)
} else if cfg!(all(target_arch = "aarch64", target_endian = "little")) {
    Some(0xC000_00B7)
} else {
    None
};
/// Marks a call of the x32 interface, which has the architecture of x86-64 but other numbers.
const X32_BIT: u32 = 0x4000_0000;
const NOTIFY: u32 = libc::SECCOMP_RET_USER_NOTIF;
const ANY: c_int = -1;

/// A condition on a call. A number is the index of an argument.
#[derive(Clone, Copy)]
enum When {
    Always,
    Equals(usize, c_int),
    HasBits(usize, c_int),
    /// The call comes from the first 4 GiB, where a program can be but no shared library.
    WithoutLibc,
}

const fn fail(error: Errno) -> u32 {
    libc::SECCOMP_RET_ERRNO | error as u32
}

/// Returns the action for each system call. The first rule that applies wins.
fn rules(access: Access) -> Vec<(c_long, When, u32)> {
    use When::{Always, Equals, HasBits};
    const UNSUPPORTED: u32 = fail(Errno::EOPNOTSUPP);
    let mut rules = vec![
        (libc::SYS_connect, Always, NOTIFY),
        (libc::SYS_bind, Always, NOTIFY),
        (libc::SYS_listen, Always, NOTIFY),
        // These would connect without `connect`. They fail as on a kernel that lacks them, so that
        // libraries fall back.
        (libc::SYS_io_uring_setup, Always, fail(Errno::ENOSYS)),
        (
            libc::SYS_sendto,
            HasBits(3, libc::MSG_FASTOPEN),
            UNSUPPORTED,
        ),
        (
            libc::SYS_sendmsg,
            HasBits(2, libc::MSG_FASTOPEN),
            UNSUPPORTED,
        ),
        (
            libc::SYS_sendmmsg,
            HasBits(3, libc::MSG_FASTOPEN),
            UNSUPPORTED,
        ),
        (
            libc::SYS_socket,
            Equals(2, libc::IPPROTO_SCTP),
            fail(Errno::EPROTONOSUPPORT),
        ),
        // A datagram has its own address. `send` and `recv` have none, and run at full speed.
        (libc::SYS_sendto, HasBits(5, ANY), NOTIFY),
        (libc::SYS_sendmsg, Always, NOTIFY),
        (libc::SYS_sendmmsg, Always, NOTIFY),
        // A resolver checks where a reply comes from. It passes no flags, unlike most other callers.
        (libc::SYS_recvfrom, HasBits(4, ANY), NOTIFY),
        (libc::SYS_recvmsg, Equals(2, 0), NOTIFY),
        // Go's runtime installs this handler before it starts a second thread.
        (libc::SYS_rt_sigaction, Equals(0, libc::SIGURG), NOTIFY),
    ];
    if access == Access::Supply {
        rules.push((libc::SYS_socket, Equals(0, libc::AF_INET), NOTIFY));
        rules.push((libc::SYS_socket, Equals(0, libc::AF_INET6), NOTIFY));
    }
    rules
}

/// Returns the filter as a classic BPF program, or `ENOSYS` on an unsupported architecture.
pub(super) fn program(access: Access) -> nix::Result<Vec<sock_filter>> {
    assemble(rules(access))
}

/// Like [`program`], but the supervisor also sees the optional calls that `table` asks for.
pub(super) fn program_for(access: Access, table: &Table) -> nix::Result<Vec<sock_filter>> {
    let mut rules = rules(access);
    if table.file_log.is_some() {
        // libc makes these calls for `fstat`, which names no file.
        let is_open_file = |flags| When::HasBits(flags, libc::AT_EMPTY_PATH);
        rules.extend([
            (
                libc::SYS_newfstatat,
                is_open_file(3),
                libc::SECCOMP_RET_ALLOW,
            ),
            (libc::SYS_statx, is_open_file(2), libc::SECCOMP_RET_ALLOW),
        ]);
        rules.extend(noted_calls().map(|call| (call, names_file(call), NOTIFY)));
    } else if !table.is_isolated {
        // Any file that a process opens may have secrets.
        rules.extend(opening_calls().map(|call| (call, When::Always, NOTIFY)));
    }
    if table.files.is_some() {
        rules.extend(write_calls().map(|call| {
            let when = match call.action {
                Action::Open(flags) => When::HasBits(flags, WRITE_FLAGS),
                _ => names_file(call.number),
            };
            (call.number, when, NOTIFY)
        }));
    }
    if table.go_hooks.on_write.is_some() && access == Access::Borrow {
        rules.push((libc::SYS_write, When::WithoutLibc, NOTIFY));
    }
    assemble(rules)
}

/// Returns the condition under which a system call that takes a path has one.
fn names_file(call: c_long) -> When {
    // Without a path, this call touches an open file. That is gunicorn's heartbeat.
    if call == libc::SYS_utimensat {
        When::HasBits(1, ANY)
    } else {
        When::Always
    }
}

fn assemble(rules: Vec<(c_long, When, u32)>) -> nix::Result<Vec<sock_filter>> {
    let number = load(offset_of!(seccomp_data, nr));
    // This is the lower half, on a little-endian machine.
    let argument = |index| load(offset_of!(seccomp_data, args) + index * size_of::<u64>());
    // A 32-bit program has other numbers for its calls, so the rules would not stop it.
    let mut program = vec![
        load(offset_of!(seccomp_data, arch)),
        skip_unless(libc::BPF_JEQ, ARCHITECTURE.ok_or(Errno::ENOSYS)?, 2),
        number,
        skip_unless(libc::BPF_JSET, X32_BIT, 1),
        finish(libc::SECCOMP_RET_KILL_PROCESS),
    ];
    for (call, when, action) in rules {
        let mut body = match when {
            When::Always => Vec::new(),
            When::WithoutLibc => {
                let upper_half = offset_of!(seccomp_data, instruction_pointer) + size_of::<u32>();
                vec![load(upper_half), skip_unless(libc::BPF_JEQ, 0, 1)]
            }
            When::Equals(index, value) => {
                vec![
                    argument(index),
                    skip_unless(libc::BPF_JEQ, value.cast_unsigned(), 1),
                ]
            }
            When::HasBits(index, bits) => {
                vec![
                    argument(index),
                    skip_unless(libc::BPF_JSET, bits.cast_unsigned(), 1),
                ]
            }
        };
        body.push(finish(action));
        let call = u32::try_from(call).expect("the number of a system call is small");
        program.extend([number, skip_unless(libc::BPF_JEQ, call, body.len())]);
        program.extend(body);
    }
    program.push(finish(libc::SECCOMP_RET_ALLOW));
    Ok(program)
}

fn load(offset: usize) -> sock_filter {
    let offset = u32::try_from(offset).expect("`seccomp_data` is small");
    instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset)
}

/// Skips `count` instructions unless the loaded word passes `test` against `value`.
fn skip_unless(test: u32, value: u32, count: usize) -> sock_filter {
    sock_filter {
        jf: u8::try_from(count).expect("a rule is short"),
        ..instruction(libc::BPF_JMP | test | libc::BPF_K, value)
    }
}

fn finish(action: u32) -> sock_filter {
    instruction(libc::BPF_RET | libc::BPF_K, action)
}

fn instruction(code: u32, operand: u32) -> sock_filter {
    sock_filter {
        code: u16::try_from(code).expect("an opcode has 16 bits"),
        jt: 0,
        jf: 0,
        k: operand,
    }
}
