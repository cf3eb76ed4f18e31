//! A TLS session over a borrowed socket.
//!
//! A typical TLS stream buffers data and sends it later. Here, that could deliver a process's data
//! after the process was killed. This module keeps encrypted data inside the write future, so
//! dropping the future discards the data.
//!
//! Plaintext counts as written once the socket accepts its whole TLS record. The peer cannot
//! decrypt a partial record.

use std::io::{self, ErrorKind, Read, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use rustls::Connection;
use socket2::SockRef;
use tokio::net::TcpStream;

use super::Received;
use super::stream::write_plain;

/// The maximum plaintext length of one record (RFC 8446, 5.1).
pub(super) const MAX_RECORD_LEN: usize = 16 * 1024;

/// An established session. Clones share the same session.
#[derive(Clone, Debug)]
pub(super) struct Session(Arc<Mutex<SessionState>>);

#[derive(Debug)]
struct SessionState {
    connection: Connection,
    received: Received,
    /// Whether only part of a record has been written to the socket. If the write is cancelled at
    /// that point, no further record can be sent.
    is_mid_record: bool,
    /// Whether the proxy has shut down writing.
    finished: bool,
}

/// Returns whether an error comes from TLS itself rather than from the underlying connection.
pub(crate) fn is_tls_error(error: &io::Error) -> bool {
    error.kind() == ErrorKind::InvalidData
}

impl Session {
    pub(super) async fn handshake(
        connection: Connection,
        socket: &TcpStream,
        received: Received,
    ) -> io::Result<Self> {
        let mut state = SessionState {
            received,
            connection,
            is_mid_record: false,
            finished: false,
        };
        loop {
            // Write before the check, because the step that ends the handshake can leave output
            // behind.
            write_plain(socket, &state.outgoing()).await?;
            if !state.connection.is_handshaking() {
                return Ok(Self(Arc::new(Mutex::new(state))));
            }
            socket.readable().await?;
            match state.receive(&mut NonBlocking(socket)) {
                Ok(0) => {
                    let reason = "the connection was closed during the TLS handshake";
                    return Err(io::Error::new(ErrorKind::UnexpectedEof, reason));
                }
                Err(error) if error.kind() != ErrorKind::WouldBlock => {
                    // Send the TLS alert that `rustls` has queued, so that the peer learns why the
                    // handshake failed.
                    let _ = socket.try_write(&state.outgoing());
                    return Err(error);
                }
                _ => {}
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, SessionState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Passes up to `max_len` bytes of plaintext to `consume`. Returns 0 at the end of the stream.
    /// Never writes to the socket.
    pub(super) fn poll_read(
        &self,
        cx: &mut Context<'_>,
        socket: &TcpStream,
        max_len: usize,
        consume: impl FnOnce(&[u8]),
    ) -> Poll<io::Result<usize>> {
        let mut state = self.state();
        loop {
            let finished = state.finished;
            let mut reader = state.connection.reader();
            let is_closed = match io::BufRead::fill_buf(&mut reader) {
                // Both sides have ended the TLS session. Wait for the TCP close, because the peer
                // may hold resources until then.
                Ok([]) if finished => true,
                Ok(plain) => {
                    let count = plain.len().min(max_len);
                    consume(&plain[..count]);
                    io::BufRead::consume(&mut reader, count);
                    state.received.add_decrypted(count);
                    return Poll::Ready(Ok(count));
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => false,
                // Treat a missing `close_notify` as a normal close, because a killed process cannot
                // send one.
                Err(_) => return Poll::Ready(Ok(0)),
            };
            ready!(socket.poll_read_ready(cx))?;
            let read = if is_closed {
                socket.try_read(&mut [0; 512])
            } else {
                state.receive(&mut NonBlocking(socket))
            };
            match read {
                Ok(0) => return Poll::Ready(Ok(0)),
                Err(error) if error.kind() != ErrorKind::WouldBlock => {
                    return Poll::Ready(Err(error));
                }
                _ => {}
            }
        }
    }

    /// Returns `true` if the connection is still open and has no unread data. Checks the socket
    /// directly, because Tokio's cached readiness may be out of date.
    pub(super) fn is_idle(&self, socket: &TcpStream) -> bool {
        let mut state = self.state();
        loop {
            let next = state.connection.reader().into_first_chunk();
            if !next.is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
                return false;
            }
            match state.receive(&mut &*SockRef::from(socket)) {
                Ok(0) => return false,
                // The bytes may be a message of TLS itself, so check again for plaintext.
                Ok(_) => {}
                Err(error) => return error.kind() == ErrorKind::WouldBlock,
            }
        }
    }

    /// Writes all of `plain`. If the future is dropped, the bytes remaining in `plain` are never
    /// sent.
    pub(super) async fn write(&self, socket: &TcpStream, plain: &mut impl Buf) -> io::Result<()> {
        while plain.has_remaining() {
            let count = plain.chunk().len().min(MAX_RECORD_LEN);
            let record = self.state().seal(&plain.chunk()[..count])?;
            write_plain(socket, &record).await?;
            // A canceled write never gets here, so `seal` then refuses every later record.
            self.state().is_mid_record = false;
            plain.advance(count);
        }
        Ok(())
    }

    /// Encrypts `plain` into records, which the caller must write in order.
    pub(super) fn seal(&self, plain: &[u8], records: &mut BytesMut) -> io::Result<()> {
        let mut state = self.state();
        for part in plain.chunks(MAX_RECORD_LEN) {
            records.extend_from_slice(&state.seal(part)?);
            state.is_mid_record = false;
        }
        Ok(())
    }

    /// Sends `close_notify`, if that can be done without waiting.
    pub(super) fn finish(&self, socket: &TcpStream) {
        let mut state = self.state();
        // After a partial record, the peer would read the alert as the rest of that record.
        if !std::mem::replace(&mut state.finished, true) && !state.is_mid_record {
            state.connection.send_close_notify();
            let _ = socket.try_write(&state.outgoing());
        }
    }
}

impl SessionState {
    fn receive(&mut self, socket: &mut dyn Read) -> io::Result<usize> {
        let count = self.connection.read_tls(socket)?;
        self.received.add_wire(count);
        let was_handshaking = self.connection.is_handshaking();
        let processed = self.connection.process_new_packets();
        let state = processed.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
        if was_handshaking || state.plaintext_bytes_to_read() > 0 {
            self.received.complete_records();
        }
        Ok(count)
    }

    fn seal(&mut self, plain: &[u8]) -> io::Result<Vec<u8>> {
        // If the flag is still set, the previous record is incomplete and no other can follow it.
        if std::mem::replace(&mut self.is_mid_record, true) {
            return Err(ErrorKind::BrokenPipe.into());
        }
        self.connection.writer().write_all(plain)?;
        Ok(self.outgoing())
    }

    fn outgoing(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        while self.connection.wants_write() {
            let written = self.connection.write_tls(&mut bytes);
            written.expect("writing to a Vec cannot fail");
        }
        bytes
    }
}

/// Adapts a Tokio socket to `Read` without blocking.
struct NonBlocking<'s>(&'s TcpStream);

impl Read for NonBlocking<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(into)
    }
}
