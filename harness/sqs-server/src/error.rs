//! Errors that prevent the queue server from starting.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// A failure to start the queue server.
#[derive(Debug, thiserror::Error)]
pub enum QueueError {
    #[error("the queue server cannot listen on {address}: {reason}; use port 0 to pick a free one")]
    Listen {
        address: SocketAddr,
        #[source]
        reason: io::Error,
    },
    #[error(
        "the queue server cannot listen on {address}: it does not check credentials, so it only \
         accepts loopback addresses; use 127.0.0.1"
    )]
    NotLoopback { address: SocketAddr },
    #[error("`{0}` is not a valid account ID; use twelve digits, such as 000000000000")]
    Account(String),
    #[error(
        "the journal in {directory} is in use by another queue server; stop that server or use \
         another directory"
    )]
    InUse { directory: PathBuf },
    #[error(
        "cannot replay the journal in {directory}: {reason}; move the directory elsewhere to \
         start with empty queues"
    )]
    Damaged {
        directory: PathBuf,
        /// The line number and the problem with that line.
        reason: String,
    },
    #[error("cannot open the journal in {directory}: {reason}; use a writable directory")]
    Journal {
        directory: PathBuf,
        #[source]
        reason: io::Error,
    },
}
