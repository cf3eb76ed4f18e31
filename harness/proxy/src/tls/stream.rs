//! A connection that may be encrypted.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, BytesMut};
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv};
use tokio::io::{AsyncRead, AsyncWriteExt, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use super::Received;
use super::session::{MAX_RECORD_LEN, Session};

/// The content type of a TLS handshake record.
const HANDSHAKE_RECORD: u8 = 0x16;

/// A plaintext or TLS connection. One read and one write can run concurrently.
#[derive(Debug)]
pub struct Stream {
    socket: TcpStream,
    session: Option<Session>,
    received: Received,
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Self {
        Self {
            socket,
            session: None,
            received: Received::default(),
        }
    }
}

impl Stream {
    pub(super) async fn encrypt(&mut self, connection: rustls::Connection) -> io::Result<()> {
        self.session = Some(Session::handshake(connection, &self.socket, self.received()).await?);
        Ok(())
    }

    pub(crate) fn received(&self) -> Received {
        self.received.clone()
    }

    pub fn is_encrypted(&self) -> bool {
        self.session.is_some()
    }

    /// Waits for the peer's first byte and returns whether it starts a TLS handshake.
    pub(crate) async fn begins_handshake(&self) -> bool {
        let mut first = [0];
        self.socket.peek(&mut first).await.is_ok() && first == [HANDSHAKE_RECORD]
    }

    /// Waits for unencrypted data, and copies it to `into` without consuming it.
    pub(crate) async fn peek(&self, into: &mut [u8]) -> io::Result<usize> {
        self.socket.peek(into).await
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.socket.peer_addr()
    }

    /// Makes the socket send a TCP reset (RST) when it is closed.
    pub fn reset_on_close(&self) -> io::Result<()> {
        self.socket.set_zero_linger()
    }

    /// Waits for data and appends it to `buffer`. Returns 0 at the end of the stream. This method
    /// is cancel safe.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn read(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        if let Some(session) = &self.session {
            let mut take = |plain: &[u8]| buffer.extend_from_slice(plain);
            return poll_fn(|cx| session.poll_read(cx, &self.socket, MAX_RECORD_LEN, &mut take))
                .await;
        }
        loop {
            self.socket.readable().await?;
            buffer.reserve(Self::READ_SIZE);
            match read_plain(&self.socket, buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                read => return read.inspect(|count| self.received.add_wire(*count)),
            }
        }
    }

    /// Appends unencrypted data to `buffer` until it has `length` bytes, and leaves the rest in the
    /// socket. A MySQL client sends its TLS handshake right after the packet that announces it.
    ///
    /// # Errors
    /// Fails if the connection ends first.
    pub async fn read_up_to(&mut self, buffer: &mut BytesMut, length: usize) -> io::Result<()> {
        let mut rest = vec![0; length.saturating_sub(buffer.len())];
        self.received
            .add_wire(tokio::io::AsyncReadExt::read_exact(&mut self.socket, &mut rest).await?);
        buffer.extend_from_slice(&rest);
        Ok(())
    }

    /// The capacity to reserve for each read.
    pub(crate) const READ_SIZE: usize = 32 * 1024;

    /// Writes all of `bytes`. Nothing more is sent once the future is dropped.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn write(&self, mut bytes: &[u8]) -> io::Result<()> {
        match &self.session {
            Some(session) => session.write(&self.socket, &mut bytes).await,
            None => write_plain(&self.socket, bytes).await,
        }
    }

    /// Writes any data that an earlier invocation left in `unsent`, and then all of `plain`. If the
    /// future is dropped, the remaining data stays in `unsent`. Do not use this method for data
    /// from a process, because such data must be discarded when the process is killed.
    pub async fn write_buffered(
        &self,
        plain: &mut BytesMut,
        unsent: &mut BytesMut,
    ) -> io::Result<()> {
        // Move everything before the first `await`, so that a cancellation cannot lose or repeat
        // data.
        match &self.session {
            Some(session) => session.seal(plain, unsent)?,
            None => unsent.extend_from_slice(plain),
        }
        plain.clear();
        while !unsent.is_empty() {
            match self.socket.try_write(unsent) {
                Ok(count) => unsent.advance(count),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.socket.writable().await?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Closes the write side.
    pub(crate) async fn shutdown(&mut self) -> io::Result<()> {
        if let Some(session) = &self.session {
            session.finish(&self.socket);
        }
        self.socket.shutdown().await
    }

    pub(crate) fn into_split(self) -> (ReadHalf, WriteHalf) {
        let (reading, writing) = self.socket.into_split();
        let reader = ReadHalf {
            half: reading,
            session: self.session.clone(),
            received: self.received,
        };
        let writer = WriteHalf {
            half: writing,
            session: self.session,
        };
        (reader, writer)
    }
}

pub(super) async fn write_plain(socket: &TcpStream, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match socket.try_write(bytes) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(count) => bytes = &bytes[count..],
            Err(error) if error.kind() == ErrorKind::WouldBlock => socket.writable().await?,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Reads from the socket. A short read means that the socket is empty. Marking the socket as not
/// ready then saves Tokio a system call.
fn read_plain(socket: &TcpStream, buffer: &mut BytesMut) -> io::Result<usize> {
    let spare = buffer.capacity() - buffer.len();
    let mut short = None;
    let read = socket.try_io(Interest::READABLE, || {
        match socket.try_read_buf(buffer)? {
            count if (1..spare).contains(&count) => {
                short = Some(count);
                // `try_io` clears the readiness only for this error, so the count is returned
                // separately.
                Err(ErrorKind::WouldBlock.into())
            }
            count => Ok(count),
        }
    });
    short.map_or(read, Ok)
}

/// The reading half of a [`Stream`].
pub(crate) struct ReadHalf {
    half: OwnedReadHalf,
    received: Received,
    session: Option<Session>,
}

impl ReadHalf {
    /// Returns `true` if the connection is still open and has no unread data. Checks the socket
    /// directly, because Tokio's cached readiness may be out of date.
    pub(crate) fn is_idle(&self) -> bool {
        let socket = self.half.as_ref();
        if let Some(session) = &self.session {
            return session.is_idle(socket);
        }
        let flags = MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT;
        recv(socket.as_raw_fd(), &mut [0], flags) == Err(Errno::EAGAIN)
    }
}

impl AsyncRead for ReadHalf {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self {
            half,
            session,
            received,
        } = self.get_mut();
        let Some(session) = session else {
            let before = into.filled().len();
            let read = Pin::new(half).poll_read(cx, into);
            return read.map_ok(|()| received.add_wire(into.filled().len() - before));
        };
        let max_len = into.remaining();
        let read = session.poll_read(cx, half.as_ref(), max_len, |plain| into.put_slice(plain));
        read.map_ok(|_| ())
    }
}

/// The writing half of a [`Stream`].
pub(crate) struct WriteHalf {
    half: OwnedWriteHalf,
    session: Option<Session>,
}

impl WriteHalf {
    /// Writes all of `bytes`. If the future is dropped, the remaining bytes are never sent.
    pub(crate) async fn write_all_buf(&mut self, bytes: &mut impl Buf) -> io::Result<()> {
        match &self.session {
            Some(session) => session.write(self.half.as_ref(), bytes).await,
            // If the data is one contiguous slice, use `write`, which makes a `send` system call.
            // `write_all_buf` would use `writev`, which is slower because the kernel performs extra
            // checks.
            None if bytes.chunk().len() == bytes.remaining() => {
                while bytes.has_remaining() {
                    match self.half.write(bytes.chunk()).await? {
                        0 => return Err(ErrorKind::WriteZero.into()),
                        count => bytes.advance(count),
                    }
                }
                Ok(())
            }
            None => self.half.write_all_buf(bytes).await,
        }
    }

    /// Closes the write side.
    pub(crate) async fn shutdown(&mut self) -> io::Result<()> {
        if let Some(session) = &self.session {
            session.finish(self.half.as_ref());
        }
        self.half.shutdown().await
    }

    /// Makes the connection end with a reset once the [`ReadHalf`] is dropped too.
    pub(crate) fn reset(self) {
        let _ = self.half.as_ref().set_zero_linger();
        // Dropping this half in the usual way would send a FIN first.
        self.half.forget();
    }
}
