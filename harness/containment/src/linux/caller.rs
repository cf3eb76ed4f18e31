//! Reaches into the thread that has made a system call. This needs the permission to trace it.

use std::ffi::{CStr, OsStr};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::fd::{OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::libc;
use socket2::{Domain, Socket, Type};

use super::address::{Address, UnixName};
use super::inspector::{Inspector, Item};
use crate::files::Tree;

/// A range of the caller's memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Buffer {
    pub(super) start: u64,
    pub(super) length: usize,
}

impl Buffer {
    pub(super) fn new(start: u64, length: impl TryInto<usize>) -> Self {
        Self {
            start,
            // The kernel rejects a negative length.
            length: length.try_into().unwrap_or(0),
        }
    }
}

/// A Unix socket, as the policy knows it.
pub(super) struct UnixSocket {
    /// An absolute path. An abstract name is written as `/@NAME`, so that a manifest can list it.
    pub(super) path: String,
    pub(super) exists: bool,
}

pub(super) struct Caller {
    thread: i32,
    memory: File,
    inspector: Inspector,
}

impl Caller {
    pub(super) fn open(thread: i32, inspector: &Inspector) -> io::Result<Self> {
        Ok(Self {
            thread,
            memory: inspector.open(thread, Item::Memory)?.into(),
            inspector: inspector.clone(),
        })
    }

    /// Reads the first bytes of `buffer`, but no more than `limit`.
    pub(super) fn read(&self, buffer: Buffer, limit: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; buffer.length.min(limit)];
        let read = self.memory.read_exact_at(&mut bytes, buffer.start);
        read.map_err(|_| Errno::EFAULT)?;
        Ok(bytes)
    }

    pub(super) fn read_array<const N: usize>(&self, start: u64) -> io::Result<[u8; N]> {
        let bytes = self.read(Buffer::new(start, N), N)?;
        Ok(bytes.try_into().expect("N bytes were read"))
    }

    pub(super) fn read_address(&self, buffer: Buffer) -> io::Result<Address> {
        if buffer.start == 0 {
            return Ok(Address::Other);
        }
        let bytes = self.read(buffer, size_of::<libc::sockaddr_storage>())?;
        Ok(Address::parse(&bytes))
    }

    /// Reads a path. Returns `None` if it is empty, or the kernel will reject it.
    pub(super) fn read_path(&self, start: u64) -> Option<PathBuf> {
        let mut bytes = [0; libc::PATH_MAX as usize];
        // The read is short if the string is near the end of its mapping.
        let length = self.memory.read_at(&mut bytes, start).ok()?;
        let path = CStr::from_bytes_until_nul(&bytes[..length])
            .ok()?
            .to_bytes();
        (!path.is_empty()).then(|| OsStr::from_bytes(path).into())
    }

    /// Like [`Self::read_path`], but a relative path starts at the open `directory`.
    pub(super) fn absolute_path(
        &self,
        directory: RawFd,
        start: u64,
    ) -> io::Result<Option<PathBuf>> {
        Ok(match self.read_path(start) {
            Some(path) if path.is_relative() => Some(self.directory(directory)?.join(path)),
            path => path,
        })
    }

    /// Returns the path of an open directory, or of the working directory for `AT_FDCWD`.
    fn directory(&self, descriptor: RawFd) -> io::Result<PathBuf> {
        match descriptor {
            libc::AT_FDCWD => fs::read_link(self.entry("cwd")),
            _ => fs::read_link(self.entry(&format!("fd/{descriptor}"))),
        }
    }

    /// Writes as much of `bytes` as `buffer` holds, and returns that number.
    pub(super) fn write(&self, buffer: Buffer, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(buffer.length);
        let written = self.memory.write_all_at(&bytes[..length], buffer.start);
        written.map_err(|_| Errno::EFAULT)?;
        Ok(length)
    }

    /// Returns the ID of the process that the thread belongs to.
    pub(super) fn process(&self) -> io::Result<i32> {
        field(File::open(self.entry("status"))?, "Tgid:", 10)
    }

    /// Returns a second descriptor for one of the caller's open files.
    pub(super) fn borrow(&self, descriptor: RawFd) -> io::Result<OwnedFd> {
        self.inspector
            .open(self.process()?, Item::OpenFile(descriptor))
    }

    pub(super) fn inode(&self, descriptor: RawFd) -> io::Result<u64> {
        let metadata = fs::metadata(self.entry(&format!("fd/{descriptor}")));
        Ok(metadata.map_err(|_| Errno::EBADF)?.ino())
    }

    /// Returns the open(2) flags of a descriptor, including `O_CLOEXEC`.
    pub(super) fn flags(&self, descriptor: RawFd) -> io::Result<libc::c_int> {
        let info = self
            .inspector
            .open(self.thread, Item::FileInfo(descriptor))?;
        field(info.into(), "flags:", 8)
    }

    /// Creates a TCP socket in the caller's network, so that a partition affects it.
    pub(super) fn new_socket(&self, is_isolated: bool) -> io::Result<Socket> {
        if is_isolated {
            return Ok(self.inspector.open(self.thread, Item::NewSocket)?.into());
        }
        Socket::new(Domain::IPV4, Type::STREAM, None)
    }

    /// Finds the socket that `name` refers to.
    pub(super) fn find_socket(&self, name: &UnixName, is_isolated: bool) -> io::Result<UnixSocket> {
        let path = match name {
            // A container's files include no server of this machine, so the name is enough.
            UnixName::Path(path) if is_isolated => {
                return Ok(UnixSocket {
                    path: Path::new("/").join(path).to_string_lossy().into_owned(),
                    exists: false,
                });
            }
            UnixName::Path(path) if path.is_absolute() => path.clone(),
            UnixName::Path(path) => self.directory(libc::AT_FDCWD)?.join(path),
            UnixName::Abstract(name) => {
                let table = fs::read(self.entry("net/unix"))?;
                return Ok(UnixSocket {
                    path: format!("/{name}"),
                    exists: String::from_utf8_lossy(&table).contains(&format!(" {name}\n")),
                });
            }
        };
        let tree = Tree::new(self.entry("root"));
        Ok(UnixSocket {
            exists: tree.metadata(&tree.resolve(&path, true)).is_some(),
            // This gives the path one spelling, both before and after its file exists.
            path: tree.resolve(&path, false).to_string_lossy().into_owned(),
        })
    }

    fn entry(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.thread).into()
    }
}

fn field(mut file: File, key: &str, radix: u32) -> io::Result<i32> {
    // The name of a thread need not be UTF-8.
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let value = text.lines().find_map(|line| line.strip_prefix(key));
    i32::from_str_radix(value.unwrap_or_default().trim(), radix).map_err(io::Error::other)
}
